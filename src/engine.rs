//! Real key-value stores behind the prompt: etcd, Valkey, Redis, and kvsim's own processes.
//!
//! An [`EngineCluster`] is a [`Backend`](crate::api::Backend). Either it has started its nodes on this machine, and can
//! break them, or it is connected to nodes that somebody else runs. It records every request in a history.
//!
//! | module | purpose |
//! |---|---|
//! | `cluster` | the backend: requests, the history, failovers, nodes that join and leave |
//! | `workload` | clients that work in the background |
//! | `read_back` | the last read of every key, before a verdict |
//! | `local` | the nodes on this machine, and their faults |
//! | `process`, `proxy` | their processes; the proxies that cut and delay their links |
//! | `etcd`, `valkey`, `kvsim` | the adapters |
//! | `tls` | encrypted connections |
//! | `adapter` | the traits that an adapter implements |
//!
//! Nothing is retried unseen. An adapter sends a request again only if it knows that the first had no effect.
//!
//! Caveats: nodes on this machine share one clock, one disk and its cores, and all their traffic passes a proxy.
//!
//! Tests: `tests/engines.rs` runs the real programs. The `tests` beside the files need none.

mod adapter;
mod cluster;
mod etcd;
mod kvsim;
mod local;
mod process;
mod proxy;
mod read_back;
#[cfg(feature = "tls")]
mod tls;
mod valkey;
mod workload;

use std::fmt;

use self::adapter::Engine;
pub use self::cluster::{EngineCluster, EngineNode, EngineSettings, Movement, PutMode};
use crate::types::named_enum;

named_enum! {
    /// A store that kvsim can start.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum EngineKind {
        /// etcd 3.4 or later.
        Etcd = "etcd",
        /// Valkey 7.2 or later, in cluster mode.
        Valkey = "valkey",
        /// Redis 7 or later, in cluster mode.
        Redis = "redis",
        /// Processes of `kvsim node`.
        Kvsim = "kvsim",
    }
}

impl EngineKind {
    fn adapter(self) -> &'static dyn Engine {
        match self {
            EngineKind::Etcd => &etcd::Etcd,
            EngineKind::Valkey => &valkey::VALKEY,
            EngineKind::Redis => &valkey::REDIS,
            EngineKind::Kvsim => &kvsim::Kvsim,
        }
    }
}

/// A node of a cluster that somebody else runs: `etcd://HOST:PORT`, or `etcds://HOST:PORT` with TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EngineUrl {
    kind: EngineKind,
    address: String,
    uses_tls: bool,
}

impl EngineUrl {
    /// Parses a URL. Without a port it takes the engine's usual one. The error never repeats the text, which may hold a
    /// password.
    pub fn parse(text: &str) -> Result<EngineUrl, &'static str> {
        const FORM: &str =
            "expected etcd://HOST:PORT, valkey://HOST:PORT or redis://HOST:PORT; with TLS, etcds:// and so on";
        if text.contains('@') {
            return Err("a URL must have no password: set KVSIM_PASSWORD, and KVSIM_USER if it needs one");
        }
        let (scheme, address) = text.split_once("://").ok_or(FORM)?;
        let (name, uses_tls) = match scheme {
            "etcds" | "valkeys" | "rediss" => (&scheme[..scheme.len() - 1], true),
            _ => (scheme, false),
        };
        if uses_tls && !cfg!(feature = "tls") {
            return Err("this build has no TLS: use a release, or cargo install --locked --path . --features tls");
        }
        let (kind, usual_port) = match name {
            "etcd" => (EngineKind::Etcd, 2379),
            "valkey" => (EngineKind::Valkey, 6379),
            "redis" => (EngineKind::Redis, 6379),
            _ => return Err(FORM),
        };

        let address = address.strip_suffix('/').unwrap_or(address);
        // An IPv6 address has colons of its own, inside brackets.
        let (host, port) = match address.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')) {
            Some((host, port)) => (host, port.parse::<u16>().map_err(|_| FORM)?),
            None => (address, usual_port),
        };
        let is_host = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_[]:".contains(c));
        if is_host && port > 0 {
            Ok(EngineUrl { kind, address: format!("{host}:{port}"), uses_tls })
        } else {
            Err(FORM)
        }
    }
}

impl fmt::Display for EngineUrl {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}://{}", self.kind.name(), if self.uses_tls { "s" } else { "" }, self.address)
    }
}

/// Checks that a text is the prefix of a session's own keys, such as `kvsim:0123abcd:`. No other keys may be removed.
pub fn parse_prefix(text: &str) -> Result<String, &'static str> {
    let number = text.strip_prefix("kvsim:").and_then(|rest| rest.strip_suffix(':'));
    if number.is_some_and(|number| number.len() == 8 && number.bytes().all(|digit| digit.is_ascii_hexdigit())) {
        Ok(text.to_owned())
    } else {
        Err("expected the prefix that a session has shown in its first line, such as kvsim:0123abcd:")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_gets_usual_port() {
        let parsed = |text| EngineUrl::parse(text).unwrap().address;
        assert_eq!(parsed("etcd://db.example.org"), "db.example.org:2379");
        assert_eq!(parsed("valkey://10.0.0.1:7000/"), "10.0.0.1:7000");
        assert_eq!(parsed("redis://[::1]"), "[::1]:6379");
    }

    #[test]
    fn invalid_url_is_refused() {
        for wrong in ["", "etcd", "etcd://", "http://a:1", "redis://a:0", "redis://a:x", "redis://a/3"] {
            assert!(EngineUrl::parse(wrong).is_err(), "{wrong}");
        }
        assert!(EngineUrl::parse("redis://me:secret@a").unwrap_err().contains("KVSIM_PASSWORD"));
        assert_eq!(EngineUrl::parse("rediss://a").is_ok(), cfg!(feature = "tls"));
    }
}
