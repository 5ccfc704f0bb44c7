//! Commands on the server: `INFO` and `CONFIG`.

use std::fmt::Display;

use bytes::Bytes;

use super::{RespCounters, ServerInfo};
use crate::server::redis::commands::{OK, RespResult, SYNTAX, is, map, shown};
use crate::server::redis::glob;
use crate::server::redis::resp::Resp;
use crate::types::{DATABASES, KeyCount, Time};

pub fn info(args: &[Bytes], server: &ServerInfo) -> Resp {
    let is_named = |name| args[1..].iter().any(|arg| is(arg, name));
    let wants_all = args.len() == 1 || ["default", "all", "everything"].into_iter().any(is_named);
    let sections = sections(server).into_iter().filter(|(name, _)| wants_all || is_named(name));
    let texts = sections.map(|(name, lines)| format!("# {name}\r\n{}", lines.concat()));
    Resp::Text(texts.collect::<Vec<_>>().join("\r\n"))
}

/// Returns the sections of `INFO`, each with its name and its lines.
fn sections(server: &ServerInfo) -> [(&'static str, Vec<String>); 9] {
    let ServerInfo { address, max_clients, max_value, now, clients, counters, engine } = server;
    let line = |name: &str, value: &dyn Display| format!("{name}:{value}\r\n");
    let general = vec![
        line("redis_version", &REDIS_VERSION),
        line("redis_mode", &"standalone"),
        line("kvsim_version", &env!("CARGO_PKG_VERSION")),
        line("os", &std::env::consts::OS),
        line("arch_bits", &usize::BITS),
        line("process_id", &std::process::id()),
        line("tcp_port", &address.port()),
        line("uptime_in_seconds", &(now.0 / Time::SECOND.0)),
        line("uptime_in_days", &(now.0 / Time::SECOND.0 / SECONDS_PER_DAY)),
    ];
    let stats = vec![
        line("total_connections_received", &counters.connections),
        line("total_commands_processed", &counters.commands),
        line("total_net_input_bytes", &counters.received_bytes),
        line("total_net_output_bytes", &counters.sent_bytes),
        line("rejected_connections", &counters.rejected),
        line("evicted_clients", &counters.evicted),
        line("total_error_replies", &counters.errors),
        line("malformed_requests", &counters.malformed),
        line("http_requests_closed", &counters.http),
        line("clients_held_back", &counters.held_back),
        line("eventloop_turns", &counters.turns),
    ];
    let keyspace = engine.databases.iter().map(|(database, KeyCount { keys, expiring })| {
        format!("db{database}:keys={keys},expires={expiring},avg_ttl=0\r\n")
    });
    let cluster = vec![
        line("mode", &engine.mode),
        line("nodes", &engine.nodes),
        line("nodes_up", &engine.nodes_up),
        line("copies", &engine.copies),
        line("behind_us", &engine.lag.0),
    ];

    [
        ("Server", general),
        ("Clients", vec![line("connected_clients", clients), line("maxclients", max_clients)]),
        ("Memory", vec![line("maxmemory", &0), line("maxmemory_policy", &"noeviction"), line("max_value", max_value)]),
        ("Persistence", vec![line("loading", &0), line("log_bytes", &engine.log_bytes)]),
        ("Stats", stats),
        ("Replication", vec![line("role", &"master"), line("connected_slaves", &0)]),
        ("Cluster", vec![line("cluster_enabled", &0)]),
        ("Keyspace", keyspace.collect()),
        ("Kvsim", cluster),
    ]
}

pub fn config_get(args: &[Bytes], server: &ServerInfo) -> Resp {
    let patterns: Vec<_> = args[2..].iter().map(|arg| arg.to_ascii_lowercase()).collect();
    let is_wanted = |name: &str| patterns.iter().any(|pattern| glob::matches(pattern, name.as_bytes()));
    let wanted = settings(server).into_iter().filter(|(name, _)| is_wanted(name));
    map(wanted.map(|(name, value)| (name, Resp::bulk(value))))
}

/// `CONFIG SET` always fails, with the error that Redis gives for an unknown or an immutable setting.
pub fn config_set(args: &[Bytes], server: &ServerInfo) -> Resp {
    let (pairs, []) = args[2..].as_chunks::<2>() else { return Resp::Error(SYNTAX.to_owned()) };
    let settings = settings(server);
    let first = shown(&args[2]);
    let unknown = pairs.iter().find(|[name, _]| !settings.iter().any(|(known, _)| is(name, known)));
    Resp::Error(match unknown {
        Some([name, _]) => format!("ERR Unknown option or number of arguments for CONFIG SET - '{}'", shown(name)),
        None => format!("ERR CONFIG SET failed (possibly related to argument '{first}') - can't set immutable config"),
    })
}

/// Returns the settings that clients and tools commonly ask for.
fn settings(server: &ServerInfo) -> [(&'static str, String); 10] {
    [
        ("appendonly", if server.engine.is_on_disk { "yes" } else { "no" }.to_owned()),
        ("bind", server.address.ip().to_string()),
        ("databases", DATABASES.to_string()),
        ("maxclients", server.max_clients.to_string()),
        ("maxmemory", "0".to_owned()),
        ("maxmemory-policy", "noeviction".to_owned()),
        ("port", server.address.port().to_string()),
        ("proto-max-bulk-len", server.max_value.to_string()),
        ("save", String::new()),
        ("timeout", "0".to_owned()),
    ]
}

pub fn config_resetstat(server: &mut ServerInfo) -> RespResult {
    server.counters = RespCounters::default();
    Ok(OK)
}

pub const NO_CONFIG_FILE: &str = "ERR The server is running without a config file";
/// The Redis version whose commands, options and errors this server imitates. Clients choose features by it.
pub const REDIS_VERSION: &str = "7.0.15";
const SECONDS_PER_DAY: u64 = 86_400;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::redis::engine::EngineStats;
    use crate::types::KeyCounts;

    /// A server without keys.
    fn server() -> ServerInfo {
        let facts = EngineStats {
            mode: "fast",
            nodes: 5,
            nodes_up: 5,
            failure: None,
            copies: 3,
            databases: KeyCounts::default(),
            log_bytes: 0,
            is_on_disk: false,
            lag: Time(0),
        };
        ServerInfo {
            address: (std::net::Ipv4Addr::LOCALHOST, 1).into(),
            max_clients: 1,
            max_value: 100,
            now: Time(0),
            clients: 1,
            counters: RespCounters::default(),
            engine: facts,
        }
    }

    #[test]
    fn config_appendonly_reflects_persistence() {
        let mut server = server();
        for (is_on_disk, told) in [(false, "no"), (true, "yes")] {
            server.engine.is_on_disk = is_on_disk;
            let pair = (Resp::bulk("appendonly"), Resp::bulk(told));
            assert_eq!(config_get(&["config", "get", "appendonly"].map(Bytes::from), &server), Resp::Map(vec![pair]));
        }
    }
}
