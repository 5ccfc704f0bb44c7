//! `kvsim serve`: a whole cluster in one process behind the Redis protocol, so that applications can be tested against its faults.
//!
//! # Promise
//! The commands in `commands` are answered as Redis answers them. An acknowledged write is on a quorum of its replicas. Each
//! key is linearizable, because all clients come through this process: a command has its keys to itself while it reads,
//! decides and writes. No other client's command runs in the middle of an `EXEC`. The writes of one
//! command or `EXEC` take effect together or not at all, whatever is killed.
//!
//! `KVSIM` runs any command of the prompt, as in
//! `KVSIM kill node2`; `--fast` has no faults. With `--http` the same cluster is served over HTTP too.
//!
//! # How it works
//! One thread runs the `event_loop`. In each turn it reads the requests of all clients, `dispatch`es them to the `engine` as
//! jobs, and sends the replies. The `fast` engine, on the embedded store, finishes all jobs within the turn and commits each log
//! once for all of them. The `realtime` engine runs them as operations of the simulated cluster, paced by the wall clock.
//!
//! # Caveats
//! - It listens on the loopback only, without passwords: every user of the machine can use the cluster.
//! - Strings are the only type.
//! - At the prompt and over HTTP, the keys of databases 1 to 15 have a [prefix](crate::types::stored_key): `@db1:apple`.
//! - An `EXEC` with a command on the whole store, such as `KEYS`, runs step by step. It is isolated, but not atomic.
//!
//! Tests: `tests/` in this folder (sockets), the `tests` of `commands`, `fast` and `realtime`; `tests/redis/oracle.rs` (compares
//! with redis-server), `tests/redis/clients.rs` (real client libraries), `tests/redis/http.rs`.

mod batch;
mod commands;
mod connection;
mod engine;
mod event_loop;
mod fast;
mod glob;
mod http;
mod keyspace;
mod prompt;
mod realtime;
pub mod resp;
mod session;
#[cfg(test)]
mod tests;
mod watched_keys;
mod working_set;

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::{io, thread};

use tokio::net::TcpListener;

use self::engine::RedisEngine;
use self::event_loop::RespListener;
use self::fast::FastEngine;
use self::realtime::RealtimeEngine;
use super::Termination;
use super::http::{HttpLimits, HttpServer};
use super::limits::descriptors_for_connections;
use crate::api::Error;
use crate::cluster::{Backing, Cluster, ClusterConfig};
use crate::command::numbers::counted;
use crate::embedded::KeyValueStore;
use crate::storage::directory::LockedDir;
use crate::types::clock::boot_id;
use crate::types::clock::time::MonotonicClock;
use crate::types::{Diagnostic, ErrorCode, Limits, error_with_diagnostic};

/// The flags of `kvsim serve` itself.
#[derive(clap::Args, Clone, Debug)]
pub struct ServeFlags {
    /// Local address for Redis clients; port 0 picks a free port
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6379", value_parser = loopback_address)]
    pub redis: SocketAddr,

    /// Also serve HTTP on this local address
    #[arg(long, value_name = "HOST:PORT", value_parser = loopback_address)]
    pub http: Option<SocketAddr>,

    /// Run the simulated cluster in real time, with its latencies (default)
    #[arg(long, conflicts_with = "fast")]
    pub realtime: bool,

    /// Run the embedded store, without simulated latency
    #[arg(long)]
    pub fast: bool,

    /// Maximum number of connected clients
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=MAX_CLIENTS))]
    pub max_clients: u32,
}

/// Parses an address, which must be on the loopback.
fn loopback_address(text: &str) -> Result<SocketAddr, String> {
    let malformed = || "expected HOST:PORT, such as 127.0.0.1:6379".to_owned();
    let (host, port) = text.rsplit_once(':').ok_or_else(malformed)?;
    let port: u16 = port.parse().map_err(|_| malformed())?;
    if !["127.0.0.1", "localhost", "[::1]"].contains(&host) {
        return Err("the server listens on localhost only: use 127.0.0.1:PORT".to_owned());
    }

    let mut found = (host.trim_matches(['[', ']']), port).to_socket_addrs().map_err(|error| error.to_string())?;
    found.next().ok_or_else(malformed)
}

/// The settings of `kvsim serve`.
#[derive(Clone, Debug)]
pub struct ServeSettings {
    /// Its addresses, its engine and its limit of clients.
    pub flags: ServeFlags,
    /// The data directory; `None` keeps the data in memory.
    pub data_dir: Option<PathBuf>,
    /// The number of replicas of each key, if it was given.
    pub copies: Option<u8>,
    /// The number of virtual nodes of each node, if it was given.
    pub vnodes: Option<u16>,
    /// True if the number of cached values was given. Otherwise the embedded store limits its caches by bytes.
    pub limits_cache_entries: bool,
    /// The configuration of the cluster. The embedded store ignores the timeout, the seed and the latency.
    pub config: ClusterConfig,
}

/// The reason why `kvsim serve` does not start, or stops.
#[derive(Debug)]
pub enum ServeError {
    /// An error of the store.
    Store(Error),
    /// An address cannot be bound. Nothing was changed.
    Address {
        /// The address.
        address: SocketAddr,
        /// The operating system's error.
        why: io::Error,
    },
    /// Waiting for events has failed. Acknowledged writes are as safe as the sync policy says.
    Events(io::Error),
}

error_with_diagnostic!(ServeError, Store(Error), Events(io::Error));

impl ServeError {
    /// Describes the error for a user.
    pub fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Store(inner) => inner.diagnostic(),
            Self::Address { address, why } => {
                Diagnostic::new(ErrorCode::CannotListen, format!("cannot listen on {address}: {why}"))
                    .hint("stop the process that uses it, or choose another address")
            }
            Self::Events(why) => Diagnostic::new(
                ErrorCode::WriteFailed,
                format!("the event loop failed: {why}: acknowledged writes are kept"),
            )
            .hint("restart the server"),
        }
    }
}

/// Serves until the process gets a signal to end. Passes each line for the user to `print`.
///
/// # Errors
/// If an address is taken, the data directory cannot be opened or synced, or the event loop fails.
pub fn run(settings: &ServeSettings, print: &mut dyn FnMut(&str)) -> Result<(), ServeError> {
    let ServeSettings { flags, config, .. } = settings;
    let (max_clients, limits) = connection_limits(settings);

    // The addresses are bound first, so that a taken port leaves the data directory unchanged.
    let listener = RespListener::bind(flags.redis)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let bind =
        |address| runtime.block_on(TcpListener::bind(address)).map_err(|why| ServeError::Address { address, why });
    let http = flags.http.map(bind).transpose()?;
    let http_url = match &http {
        Some(http) => format!(", http://{}", http.local_addr()?),
        None => String::new(),
    };

    let (engine, nodes): (Box<dyn RedisEngine>, _) = if flags.fast {
        let store = open_store(settings)?;
        for note in store.recovery_notes() {
            print(&note);
        }
        let nodes = store.server_count();
        let handle = listener.handle.clone();
        (Box::new(FastEngine::new(store, config.max_value, move || handle.wake())), nodes)
    } else {
        let cluster = open_cluster(settings, print)?;
        let nodes = cluster.members().len();
        (Box::new(RealtimeEngine::new(cluster, MonotonicClock::start(), config.max_value)), nodes)
    };

    let termination = runtime.block_on(async { Termination::catch() })?;
    let handle = listener.handle.clone();
    thread::spawn(move || {
        match http {
            Some(http) => _ = runtime.block_on(HttpServer::new(handle.clone(), limits).serve(http, termination.wait())),
            None => runtime.block_on(termination.wait()),
        }
        // The loop stops after the HTTP server, whose last requests need it.
        handle.stop();
    });

    let place = settings.data_dir.as_ref().map_or_else(|| "memory".to_owned(), |path| path.display().to_string());
    let size = describe_size(nodes, engine.stats().copies);
    print(&format!("{size}, in {place}; redis://{}{http_url}", listener.address));
    if max_clients < flags.max_clients as usize {
        print(&format!("note: the open-file limit allows only {max_clients} clients (see ulimit -n)"));
    }

    let synced_logs = listener.serve(engine, max_clients, config.max_value)?;
    print(&last_line(synced_logs));
    Ok(())
}

/// Returns the most Redis clients, and the limits of HTTP. If file descriptors are short, both get the same share of theirs.
fn connection_limits(ServeSettings { flags, config, .. }: &ServeSettings) -> (usize, HttpLimits) {
    let http = HttpLimits { max_value: config.max_value, peer_connections: 0, ..HttpLimits::default() };
    let for_redis = flags.max_clients as usize;
    let for_http = if flags.http.is_some() { http.descriptors() } else { 0 };
    let available = descriptors_for_connections(for_redis + for_http);
    let max_clients = (for_redis * available / (for_redis + for_http)).max(1);
    (max_clients, http.within(available.saturating_sub(max_clients)))
}

/// Describes the numbers of nodes and replicas. There are no more replicas than nodes.
fn describe_size(nodes: usize, wanted: u8) -> String {
    let nodes = nodes as u64;
    let wanted = u64::from(wanted);
    let short = if nodes < wanted { format!(" ({wanted} wanted)") } else { String::new() };
    format!("{}, {}{short}", counted(nodes, "node"), counted(nodes.min(wanted), "replica"))
}

fn last_line(synced_logs: Option<usize>) -> String {
    match synced_logs {
        Some(logs) => counted(logs as u64, "log") + " synced",
        None => "stopped; the in-memory data is discarded".to_owned(),
    }
}

fn open_cluster(settings: &ServeSettings, print: &mut dyn FnMut(&str)) -> Result<Cluster, Error> {
    let config = ClusterConfig {
        segment_bytes: SEGMENT_BYTES,
        table_shards: TABLE_SHARDS,
        limits: Limits::REAL_TIME,
        ..settings.config.clone()
    };
    let locked = settings.data_dir.as_deref().map(LockedDir::lock).transpose()?;
    let ServeSettings { copies, vnodes, .. } = *settings;
    let backing = match locked {
        Some(locked) => Backing::Directory { locked, replicas: copies, vnodes, new_uid: boot_id::random() },
        None => Backing::Memory,
    };

    let (cluster, opened) = Cluster::open(config, backing)?;
    for note in &opened.notes {
        print(note);
    }
    Ok(cluster)
}

/// Opens the embedded store, and adds the nodes if it is new.
fn open_store(settings: &ServeSettings) -> Result<KeyValueStore, Error> {
    let config = &settings.config;
    let mut builder = KeyValueStore::builder()
        .sync(config.sync)
        .read_level(config.levels.read)
        .write_level(config.levels.write)
        .max_value(config.max_value)
        .recover_prefix(config.recover_prefix);
    if let Some(path) = &settings.data_dir {
        builder = builder.directory(path);
    }
    if settings.limits_cache_entries {
        builder = builder.cache_entries(config.cache_entries);
    }
    if let Some(copies) = settings.copies {
        builder = builder.replicas(copies);
    }

    let store = builder.vnodes(config.vnodes).build()?;
    if store.server_count() == 0 {
        for number in 1..=config.nodes {
            store.add_server(&format!("node{number}"))?;
        }
    }
    Ok(store)
}

/// The limit of `--max-clients`. Most systems give a process no more file descriptors.
const MAX_CLIENTS: i64 = 10_000;
/// The size of a simulated node's log segments. Garbage stays until its segment is merged, and in memory that costs memory.
const SEGMENT_BYTES: u32 = 8 << 20;
/// A page of keys costs as much as the shard that it is from, so shards are small.
const TABLE_SHARDS: usize = 1_024;
