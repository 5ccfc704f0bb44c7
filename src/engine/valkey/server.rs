//! Server information. ACLs class `INFO` as dangerous, so many users cannot run it, but anyone can
//! run `HELLO`.

use kvsim_sim::api::Error;

use super::connection::{Connection, Reply, field};
use crate::engine::adapter::unsupported;

pub struct Server {
    /// The reply to `INFO`.
    pub info: Option<String>,
    pub version: Option<String>,
    pub is_cluster: bool,
    pub is_replica: Option<bool>,
}

impl Server {
    /// Asks a server. A Sentinel is an error.
    pub fn ask(connection: &mut Connection) -> Result<Server, Error> {
        let info = connection.text_if_allowed(&["INFO"])?;
        let (mode, version, role) = match &info {
            Some(info) => {
                // Valkey also reports the version of Redis that it is compatible with.
                let text = |name| field(info, name).map(str::to_owned);
                let mode = text("server_mode").or(text("redis_mode"));
                let version = text("valkey_version").or(text("redis_version"));
                (mode, version, text("role"))
            }
            None => {
                let hello = connection.ask_if_allowed(&["HELLO", "2"])?;
                let text = |name| entry(hello.as_ref()?, name);
                (text("mode"), text("version"), text("role"))
            }
        };

        if mode.as_deref() == Some("sentinel") {
            let message = format!("{} is a Sentinel, which holds no keys", connection.node.name);
            return Err(unsupported(
                message,
                "pass `--connect` the primary's address, which `SENTINEL MASTERS` shows",
            ));
        }
        let is_cluster = mode.as_deref() == Some("cluster");
        Ok(Server { info, version, is_cluster, is_replica: role.map(|role| role != "master") })
    }
}

/// Returns the text after `name` in a list of names and values.
fn entry(list: &Reply, name: &str) -> Option<String> {
    let Reply::Array(list) = list else { return None };
    list.chunks(2).find_map(|pair| match pair {
        [Reply::BulkString(found), Reply::BulkString(text)] if found == name.as_bytes() => {
            Some(String::from_utf8_lossy(text).into_owned())
        }
        _ => None,
    })
}
