//! `kvsim node`: runs one node of a cluster as a separate process.
//!
//! This is the same [`Node`](kvsim_core::node::Node) as in the simulator, with the system clock and
//! real files. An acknowledged write survives `kill -9` under every sync policy. On graceful
//! shutdown the node notifies its peers, finishes its operations and fsyncs its WAL.
//!
//! A single-threaded event loop does all the work, with one group commit per batch of inputs.
//! Clients and peers reach it over HTTP. Outgoing messages are [`wire`](kvsim_core::protocol::wire)
//! frames, sent best-effort over one persistent connection per peer.
//!
//! # Caveats
//! - Loopback only, without encryption or users: every program on this machine can use the cluster.
//! - All clocks are this machine's.
//!
//! Tests: `tests/integration/processes.rs` and `tests/integration/processes/`, which start real
//! processes.

mod address_book;
mod data_dir;
mod error;
mod event_loop;
mod handle;
mod joining;
mod logger;
mod peers;
mod rpc;

use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use log::{info, warn};
use tokio::runtime::{Builder, Runtime};

pub use self::error::NodeError;
use kvsim_core::types::check_name;
use kvsim_sim::api::ClusterSettings;

use self::event_loop::{NodeExit, NodeLoop};
use self::handle::NodeHandle;
use super::catch_termination;
use super::http::{HttpLimits, HttpServer};
use crate::engine::live::{is_node_address, parse_peer};

/// The flags of `kvsim node` itself.
#[derive(clap::Args, Clone, Debug)]
pub struct NodeFlags {
    /// The port to listen on, at 127.0.0.1
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub port: u16,

    /// The node's name [default: the port]
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub id: Option<String>,

    /// A node of the cluster to join. Without it, a new directory starts a new cluster
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    pub join: Option<String>,

    /// The address at which the others reach this node, if a proxy is in front of it [default:
    /// 127.0.0.1:PORT]
    #[arg(long, value_name = "127.0.0.1:PORT", value_parser = parse_address)]
    pub advertise: Option<String>,
}

fn parse_name(text: &str) -> Result<String, String> {
    check_name(text).map_err(|error| error.to_string())?;
    Ok(text.to_owned())
}

/// Parses the `HOST:PORT` of a node, and returns it as `127.0.0.1:PORT`.
fn parse_address(text: &str) -> Result<String, &'static str> {
    let address = parse_peer(text)?.address;
    if !is_node_address(&address) {
        return Err("nodes listen on 127.0.0.1 only, so use 127.0.0.1:PORT");
    }
    Ok(address)
}

/// The settings of a node.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// Its port, its name and the node through which it joins.
    pub flags: NodeFlags,
    /// The data directory; `None` keeps the data in memory.
    pub data_dir: Option<PathBuf>,
    /// `--replicas`, if it was given. The data directory must agree with it.
    pub replicas: Option<u8>,
    /// `--vnodes`, if it was given. The data directory must agree with it.
    pub vnodes: Option<u16>,
    /// The WAL, cache and request settings. The ring settings apply only to a new cluster.
    pub config: ClusterSettings,
    /// `--recover alone`: the operator says that no other node of its cluster runs, or ever will.
    pub is_alone: bool,
}

impl NodeSettings {
    /// Returns the name of a new node.
    fn name(&self) -> String {
        self.flags.id.clone().unwrap_or_else(|| self.flags.port.to_string())
    }

    /// Returns the data directory's name for messages.
    fn location(&self) -> String {
        match &self.data_dir {
            Some(path) => path.display().to_string(),
            None => "memory".to_owned(),
        }
    }
}

/// The state that the signal handler shares with the main thread.
#[derive(Default)]
struct ProcessState {
    /// False during startup, when a signal ends the process at once.
    is_serving: AtomicBool,
    /// Set by a signal after startup. `serve` then stops the event loop gracefully.
    must_stop: AtomicBool,
}

/// Runs a node until it receives a termination signal or leaves the ring.
///
/// A signal during startup exits immediately, because no operation is running yet.
pub fn run(settings: &NodeSettings) -> Result<(), NodeError> {
    let port = settings.flags.port;
    let port_error = |error| NodeError::Port(port, error);
    let _ = writeln!(io::stdout(), "Starting Node on Port {port}...");
    let _flush = logger::start(port).map_err(port_error)?;
    info!("starting kvsim {} with its data in {}", env!("CARGO_PKG_VERSION"), settings.location());

    let runtime =
        Builder::new_multi_thread().worker_threads(2).enable_all().build().map_err(port_error)?;
    let termination = runtime.block_on(async { catch_termination() }).map_err(port_error)?;
    let state = Arc::new(ProcessState::default());
    runtime.spawn(stop_on_signal(termination, Arc::clone(&state)));

    let mut rejoins = false;
    loop {
        let exit = serve(settings, &runtime, &state, rejoins)?;
        if exit != NodeExit::JoinAborted {
            log_exit(exit, settings);
            return Ok(());
        }
        state.is_serving.store(false, Ordering::SeqCst);
        warn!("retrying the join, because a node did not respond in time");
        rejoins = true;
    }
}

/// Waits for a signal, then asks the node to stop. Exits the process if the node is still starting.
async fn stop_on_signal(signal: impl Future<Output = ()>, state: Arc<ProcessState>) {
    signal.await;
    if !state.is_serving.load(Ordering::SeqCst) {
        info!("stopped during startup");
        log::logger().flush();
        std::process::exit(INTERRUPTED_EXIT_CODE);
    }
    state.must_stop.store(true, Ordering::SeqCst);
}

/// Logs why the node exits, and what has become of its data.
fn log_exit(exit: NodeExit, settings: &NodeSettings) {
    let left = "the node has left its cluster and is exiting";
    match (exit, &settings.data_dir) {
        (NodeExit::Left, Some(path)) => {
            info!("{left}; remove {} to use it for a new node", path.display());
        }
        (NodeExit::Left, None) => info!("{left}"),
        (_, Some(path)) => {
            info!("the node has stopped, and its log is synced in {}", path.display())
        }
        (_, None) => {
            info!("the node has stopped, and its data is gone because it was only in memory")
        }
    }
}

/// Starts the node and serves until it exits. A node `rejoins` after the cluster has aborted its
/// join, and then ignores the ID in its WAL.
fn serve(
    settings: &NodeSettings,
    runtime: &Runtime,
    state: &ProcessState,
    rejoins: bool,
) -> Result<NodeExit, NodeError> {
    let port = settings.flags.port;
    let port_error = |error: io::Error| NodeError::Port(port, error);

    // A node that joins through itself would wait for its own answer.
    if let Some(join) = &settings.flags.join
        && (join.ends_with(&format!(":{port}")) || settings.flags.advertise.as_ref() == Some(join))
    {
        return Err(NodeError::OwnAddress { address: join.clone() });
    }

    let limits = HttpLimits { max_value: settings.config.max_value, ..HttpLimits::default() }
        .within_system();
    // The port is bound before the join, because the other nodes connect to it as soon as the join
    // begins.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(port_error)?;
    let local_address = listener.local_addr().map_err(port_error)?.to_string();
    let address = settings.flags.advertise.clone().unwrap_or_else(|| local_address.clone());

    // Open the data directory, and join the cluster if necessary.
    let (dir, id) = joining::find_identity(settings, &address, rejoins)?;
    let directory_notes = dir.directory.finish_recovery();
    for note in dir.recovery_note.iter().chain(&directory_notes) {
        warn!("{note}");
    }

    // Start the event loop on its own thread.
    let (event_loop, inputs) = NodeLoop::open(dir, id, &address)?;
    let handle = NodeHandle::new(event_loop.identity(), inputs);
    state.is_serving.store(true, Ordering::SeqCst);
    if !rejoins {
        // Scripts wait for this line, so it does not depend on `RUST_LOG`.
        let _ = writeln!(io::stdout(), "listening on http://{local_address}");
    }
    let thread = thread::Builder::new()
        .name("node".to_owned())
        .spawn(|| event_loop.run())
        .map_err(port_error)?;

    // Ask the `--join` node for the peers' addresses in the background, because it may be down now.
    if let Some(contact) = settings.flags.join.clone() {
        let node = handle.clone();
        thread::Builder::new()
            .spawn(move || joining::poll_contact(&contact, &node))
            .map_err(port_error)?;
    }

    // Serve HTTP until the event loop ends, because its last operations still need messages from
    // the peers. Meanwhile, pass a termination signal on to it.
    let event_loop_end = async {
        let mut is_stopping = false;
        while !thread.is_finished() {
            // Only once: `stop` blocks while the queue of the event loop is full.
            if !is_stopping && state.must_stop.load(Ordering::SeqCst) {
                is_stopping = true;
                handle.stop();
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let result = runtime.block_on(async {
        listener.set_nonblocking(true)?;
        let server = HttpServer::for_node(handle.clone(), limits);
        server.serve(tokio::net::TcpListener::from_std(listener)?, event_loop_end).await
    });

    // If the server has failed, the event loop still runs.
    handle.stop();
    result.map_err(port_error)?;
    Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?)
}

/// The exit code for a signal during startup: 128 + SIGINT.
const INTERRUPTED_EXIT_CODE: i32 = 130;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_port_is_named_as_the_problem() {
        for address in ["127.0.0.1:0", "127.0.0.1:70000", "127.0.0.1:http"] {
            let expected = Err("the port must be a number from 1 to 65535");
            assert_eq!(parse_address(address), expected, "{address}");
        }
    }

    #[test]
    fn join_address_must_be_local() {
        assert_eq!(parse_address("127.0.0.1:8081").unwrap(), "127.0.0.1:8081");
        assert_eq!(parse_address("localhost:1").unwrap(), "127.0.0.1:1");
        for wrong in [
            "",
            "8081",
            "127.0.0.1",
            "127.0.0.1:0",
            "127.0.0.1:70000",
            "10.0.0.1:8081",
            "example.org:80",
            "[::1]:8081",
        ] {
            assert!(parse_address(wrong).is_err(), "{wrong}");
        }
    }
}
