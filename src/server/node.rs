//! `kvsim node`: runs one node of a cluster as a separate process.
//!
//! This is the same [`Node`](kvsim_core::node::Node) as in the simulator, with the system clock and
//! real files. An acknowledged write survives `kill -9` under every sync policy, and by default
//! also a power loss. On graceful shutdown the node notifies its peers, finishes its operations and
//! fsyncs its WAL.
//!
//! A single-threaded event loop does all the work, with one group commit per batch of inputs.
//! Clients and peers reach it over HTTP. Outgoing messages are [`wire`](kvsim_core::protocol::wire)
//! frames, sent best-effort over one persistent connection per peer.
//!
//! # A new node
//! Without a data directory and without `--join`, a node is *undecided*: it writes nothing, and
//! serves no keys. Another node's `--join` makes it found a cluster, and `kvsim client` tells it to
//! found or join one. The main thread takes these [decisions](Decision) one at a time, and the
//! first that succeeds is final: a node never changes its cluster.
//!
//! ```text
//!           +--> Undecided --founds--------+
//!           |      |    ^                  v
//! Starting -+      v    | refused       Running
//!           +-->  Joining --gets an ID-->  ^
//!           +--has a member's directory----+
//! ```
//!
//! # Caveats
//! - Loopback only, without encryption. Every program of the node's [`Users`] can use the cluster.
//! - All clocks are this machine's.
//!
//! Tests: `tests/integration/processes.rs` and `tests/integration/processes/`, which start real
//! processes.

mod address_book;
mod data_dir;
mod empty_node;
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
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::Duration;

use log::{info, warn};
use tokio::runtime::Builder;
use tokio::sync::oneshot;

pub use self::error::NodeError;
use kvsim_core::types::check_name;
use kvsim_sim::api::{ClusterConfig, Error};

use self::data_dir::NodeDir;
use self::empty_node::EmptyNode;
use self::event_loop::{NodeExit, NodeInput, NodeLoop, QueuedDecision};
use self::handle::NodeHandle;
use self::joining::{Identified, Startup};
use super::catch_termination;
use super::http::{HttpLimits, HttpServer};
use super::service::Phase;
use crate::engine::live::connecting::OtherUser;
use crate::engine::live::messages::Decision;
use crate::engine::live::{NodeRequest, is_node_address, parse_peer, peer_agent};
use crate::users::{self, Users};

/// The flags of `kvsim node` itself.
#[derive(clap::Args, Clone, Debug)]
pub struct NodeFlags {
    /// The port to listen on, at 127.0.0.1
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub port: u16,

    /// The node's name [default: the port]
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub id: Option<String>,

    /// A node of the cluster to join. Without it, a new node waits for `kvsim client`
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
    /// `--replicas`, if it was given. The data directory and the cluster must agree with it.
    pub replicas: Option<u8>,
    /// `--vnodes`, if it was given. The data directory and the cluster must agree with it.
    pub vnodes: Option<u16>,
    /// The WAL, cache and request settings. The ring settings apply only to a new cluster.
    pub config: ClusterConfig,
    /// `--recover alone`: the operator says that no other node of its cluster runs, or ever will.
    pub is_alone: bool,
    /// The users that it serves, and whose nodes it talks to.
    pub users: Users,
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

/// Runs a node until it receives a termination signal or leaves the ring.
///
/// A signal during startup exits immediately, because no operation is running yet.
pub fn run(settings: &NodeSettings) -> Result<(), NodeError> {
    let port = settings.flags.port;
    let port_error = |error| NodeError::Port(port, error);
    let _ = writeln!(io::stdout(), "Starting Node on Port {port}...");
    let _flush = logger::start(port).map_err(port_error)?;
    info!("starting kvsim {} with its data in {}", env!("CARGO_PKG_VERSION"), settings.location());

    let local_address = format!("127.0.0.1:{port}");
    let address = settings.flags.advertise.clone().unwrap_or_else(|| local_address.clone());
    // A node that joins through itself would wait for its own answer.
    if let Some(join) = &settings.flags.join
        && [&local_address, &address].contains(&join)
    {
        return Err(NodeError::OwnAddress { address: join.clone() });
    }

    let (handle, inputs) =
        NodeHandle::new(EmptyNode::new(settings, &address), settings.users.clone());
    let runtime =
        Builder::new_multi_thread().worker_threads(2).enable_all().build().map_err(port_error)?;
    let termination = runtime.block_on(async { catch_termination() }).map_err(port_error)?;
    runtime.spawn(stop_on_signal(termination, handle.clone()));

    let listener =
        runtime.block_on(async { listen(port) }).map_err(|error| listen_error(settings, error))?;
    if let Some(warning) = settings.users.warning() {
        warn!("{warning}");
    }
    let limits = HttpLimits { max_value: settings.config.max_value, ..HttpLimits::default() };
    let server =
        HttpServer::for_node(handle.clone(), settings.users.clone(), limits.within_system());
    let mut phase = handle.phase.subscribe();
    let (stop_server, stopped) = oneshot::channel::<()>();
    let serving = runtime.spawn(async move {
        _ = phase.wait_for(|phase| *phase != Phase::Starting).await;
        // Scripts wait for this line, so it does not depend on `RUST_LOG`.
        let _ = writeln!(io::stdout(), "listening on http://{local_address}");
        server.serve(listener, async { _ = stopped.await }).await
    });

    // Serve HTTP until the event loop ends, because its last operations still need messages from
    // the peers.
    let exit = run_event_loop(settings, &address, &handle, inputs);
    drop(stop_server);
    if *handle.phase.borrow() != Phase::Starting {
        // This sends the last responses, which may report the error that has ended the node.
        _ = runtime.block_on(serving);
    }
    log_exit(exit?, settings);
    Ok(())
}

/// Binds the port. Must be called within a tokio runtime.
fn listen(port: u16) -> io::Result<tokio::net::TcpListener> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    listener.set_nonblocking(true)?;
    tokio::net::TcpListener::from_std(listener)
}

/// Returns the error for a port that cannot be bound.
fn listen_error(settings: &NodeSettings, error: io::Error) -> NodeError {
    let port = settings.flags.port;
    if error.kind() != io::ErrorKind::AddrInUse || !is_of_other_user(port) {
        return NodeError::Port(port, error);
    }
    let has_data = NodeDir::exists(settings).is_ok_and(|exists| exists);
    NodeError::PortOfOtherUser { port, directory: has_data.then(|| settings.location()) }
}

/// Returns true if another user listens on `port`.
fn is_of_other_user(port: u16) -> bool {
    let address = format!("127.0.0.1:{port}");
    if !users::of_strangers([&*address]).is_empty() {
        return true;
    }
    // Root is nobody's stranger, but its nodes refuse other users too.
    let agent = peer_agent(HOLDER_TIMEOUT, &Users::All);
    let response = NodeRequest::new("GET", "/status").send(&agent, &address, None);
    response.is_err_and(|error| OtherUser::is_cause_of(&error))
}

/// Starts the node, and runs it until it exits. Starts it again if the cluster aborts its join.
fn run_event_loop(
    settings: &NodeSettings,
    address: &str,
    handle: &NodeHandle,
    inputs: Receiver<NodeInput>,
) -> Result<NodeExit, NodeError> {
    let mut startup = Startup { settings, address, phase: &handle.phase, rejoins: false };
    let join = settings.flags.join.clone();
    let mut decision = join.map(|contact| Decision::Join { contact, cluster: None });

    loop {
        let event_loop = match (startup.open_existing()?, &decision) {
            (Some(identified), _) => start(&startup, identified)?,
            (None, Some(decision)) => start(&startup, startup.create(decision)?)?,
            (None, None) => {
                let (event_loop, made) = await_decision(&startup, &inputs)?;
                // A node in memory has no other record of its cluster.
                decision = Some(made);
                event_loop
            }
        };

        // Ask the `--join` node for the peers' addresses in the background, because it may be down
        // now.
        if let Some(contact) = settings.flags.join.clone() {
            let cluster = event_loop.identity().cluster;
            let node = handle.clone();
            thread::Builder::new()
                .spawn(move || joining::poll_contact(&contact, cluster, &node))
                .map_err(|error| NodeError::Port(settings.flags.port, error))?;
        }

        let exit = event_loop.run(&inputs)?;
        if exit != NodeExit::JoinAborted {
            return Ok(exit);
        }
        warn!("retrying the join, because a node did not respond in time");
        startup.phase.send_replace(Phase::Joining);
        startup.rejoins = true;
        #[expect(
            clippy::disallowed_methods,
            reason = "only trying again shows that a node is back"
        )]
        thread::sleep(REJOIN_DELAY);
    }
}

/// Stays undecided until a decision succeeds. Returns the started node, and that decision.
///
/// # Errors
/// A decision has failed after it created the data directory, which binds the node to a cluster.
fn await_decision(
    startup: &Startup,
    inputs: &Receiver<NodeInput>,
) -> Result<(NodeLoop, Decision), NodeError> {
    info!("waiting for `kvsim client`, because this node is not in a cluster yet");
    startup.phase.send_replace(Phase::Undecided);

    loop {
        let input = inputs.recv().expect("the HTTP server keeps the queue open");
        // Other inputs are queued only for a running node.
        let NodeInput::Decide(QueuedDecision { decision, client, reply }) = input else { continue };
        // A client that has given up may since have chosen another cluster.
        if let Err(error) = client.check_open() {
            _ = reply.send(Err(error));
            continue;
        }

        match startup.create(&decision).and_then(|identified| start(startup, identified)) {
            Ok(event_loop) => {
                _ = reply.send(Ok(()));
                return Ok((event_loop, decision));
            }
            Err(error) => {
                let response = Err(Error::External(error.diagnostic()));
                if NodeDir::exists(startup.settings).is_ok_and(|exists| exists) {
                    _ = reply.send(response);
                    return Err(error);
                }
                warn!("still not in a cluster: {error}");
                startup.phase.send_replace(Phase::Undecided);
                _ = reply.send(response);
            }
        }
    }
}

/// Opens the node, and tells the HTTP server to pass requests on to it.
fn start(startup: &Startup, (dir, id): Identified) -> Result<NodeLoop, NodeError> {
    let directory_notes = dir.directory.finish_recovery();
    for note in dir.recovery_note.iter().chain(&directory_notes) {
        warn!("{note}");
    }
    let event_loop = NodeLoop::open(dir, id, startup.address)?;
    startup.phase.send_replace(Phase::Running(event_loop.identity()));
    Ok(event_loop)
}

/// Waits for a signal, then asks the node to stop. Exits the process if no node is running.
async fn stop_on_signal(signal: impl Future<Output = ()>, handle: NodeHandle) {
    signal.await;
    let mut phases = handle.phase.subscribe();
    let (message, exit_code) = loop {
        let phase = *phases.borrow_and_update();
        match phase {
            Phase::Running(_) => tokio::task::block_in_place(|| handle.stop()),
            Phase::Undecided => break ("the node has stopped", 0),
            Phase::Starting | Phase::Joining => {
                break ("stopped during startup", INTERRUPTED_EXIT_CODE);
            }
        }
        // The event loop may have ended already, in order to retry an aborted join.
        _ = phases.changed().await;
    };
    info!("{message}");
    log::logger().flush();
    std::process::exit(exit_code);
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

/// The exit code for a signal during startup: 128 + SIGINT.
const INTERRUPTED_EXIT_CODE: i32 = 130;
/// How long a node waits for the program that has its port, which need not speak HTTP.
const HOLDER_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after an aborted join. While a node that it needs is down, a join is aborted at once,
/// so the ring would otherwise never be at rest.
const REJOIN_DELAY: Duration = Duration::from_secs(2);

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
