//! `kvsim node`: one node of a cluster as a process of its own.
//!
//! # Promise
//! The node that is here is the one of the simulation: the same replica, operations, agent and hints, driven by the machine's
//! clock, on real files. A write that was acknowledged survives `kill -9` under every sync policy. A graceful end tells the
//! others, lets what is under way end, and syncs.
//!
//! # How it works
//! The engine is one thread that does all of the node's work and commits for all that has arrived. Clients and other
//! nodes come over HTTP; what the node says to others goes out over one kept connection to each. Messages are frames
//! of [`wire`](crate::wire), and may be lost.
//!
//! # Caveats
//! - Loopback only, without encryption or names of users: whoever may use this machine's loopback may use the cluster.
//! - All clocks are this machine's. A node whose log was lost to `--recover prefix` while it was alone votes no more.

mod address_book;
mod backlog;
mod changes;
mod data_dir;
mod error;
mod event_loop;
mod flags;
mod handle;
mod joining;
mod operations;
mod peer_connection;
mod peers;
mod rpc;
mod status;
mod words;

use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use self::data_dir::NodeDir;
pub use self::error::NodeError;
use self::event_loop::{NodeExit, NodeLoop};
pub use self::flags::NodeFlags;
use self::handle::{INPUTS, NodeHandle};
use self::joining::find_home;
use super::Termination;
use super::http::{self, Identity};
use crate::clock::time::{MonotonicClock, ProcessClock};
use crate::error::Error;
use crate::storage::log::SyncPolicy;
use crate::sync::Arc;
use crate::types::{Levels, NodeId, Time};

/// What a node is started with.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// Where it listens, on the loopback.
    pub port: u16,
    /// Its name; the port, where none is given.
    pub label: Option<String>,
    /// Through whom it joins, as `host:port`.
    pub join: Option<String>,
    /// Where its files are; `None` for memory.
    pub data_dir: Option<PathBuf>,
    /// Copies of each key, where it founds a cluster.
    pub copies: Option<u8>,
    /// Tokens of a node, where it founds a cluster.
    pub vnodes: Option<u16>,
    /// Values in its cache.
    pub cache_entries: usize,
    /// When its log is synced.
    pub sync: SyncPolicy,
    /// Level of requests that name none.
    pub levels: Levels,
    /// Time an operation has.
    pub timeout: Time,
    /// The largest value, in bytes.
    pub max_value: usize,
    /// Keep the good prefix of a damaged log.
    pub recover_prefix: bool,
}

/// Runs a node until the process is told to end, or the node has left its ring. `say` hears what there is to tell, a line each.
///
/// A process that is told to end before it serves ends at once: nothing is under way then.
pub fn run(settings: &NodeSettings, say: &mut dyn FnMut(&str)) -> Result<(), NodeError> {
    let port = settings.port;
    say(&format!("Starting Node on Port {port}..."));
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(2).enable_all().build().map_err(|error| refused(port, &error))?;
    let process = Arc::new(ProcessState::default());
    let told = Arc::clone(&process);
    let termination = {
        let _entered = runtime.enter();
        Termination::catch().map_err(|error| refused(port, &error))?
    };
    runtime.spawn(async move {
        termination.wait().await;
        if !told.serves.load(Ordering::SeqCst) {
            std::process::exit(ENDED_EARLY);
        }
        told.is_to_end.store(true, Ordering::SeqCst);
    });
    let mut is_called_off = false;
    loop {
        match serve(settings, &runtime, (&process, is_called_off), say)? {
            NodeExit::CalledOff => is_called_off = true,
            NodeExit::Left => {
                let place = settings.place();
                say(&format!("the node has left its cluster and ends; remove {place} to use it for a new one"));
                return Ok(());
            }
            NodeExit::Stopped => {
                say(&format!("the log is synced in {}", settings.place()));
                return Ok(());
            }
        }
        process.serves.store(false, Ordering::SeqCst);
        say("the join was called off: somebody did not answer in time; asking again");
    }
}

/// What this process is about, and was told.
#[derive(Debug, Default)]
struct ProcessState {
    serves: AtomicBool,
    is_to_end: AtomicBool,
}

/// Serves as one node until that has ended. `is_called_off`: whoever its log says that it is, is out of the ring.
fn serve(
    settings: &NodeSettings,
    runtime: &Runtime,
    (process, is_called_off): (&ProcessState, bool),
    say: &mut dyn FnMut(&str),
) -> Result<NodeExit, NodeError> {
    let port = settings.port;
    let refused = |error| refused(port, &error);
    // It listens by then, and would wait for its own answer.
    if let Some(address) = settings.join.clone().filter(|join| join.ends_with(&format!(":{port}"))) {
        return Err(NodeError::NoContact { address, why: "that is this node itself".to_owned() });
    }
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(refused)?;
    let address = listener.local_addr().map_err(refused)?.to_string();
    let (home, number, founds) = find_home(settings, &address, is_called_off, say)?;
    home.note.iter().for_each(|note| say(note));
    let (notes, mut noted) = unbounded_channel();
    let (handle, engine) = start(settings, home, (number, founds), &address, notes)?;
    process.serves.store(true, Ordering::SeqCst);
    say(&format!("listening on http://{address}"));
    let served = runtime.block_on(async {
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let options = http::HttpLimits { max_value: settings.max_value, ..http::HttpLimits::default() };
        let endpoint = http::HttpServer::for_node(handle.clone(), options);
        let telling = async {
            while let Some(note) = noted.recv().await {
                say(&note);
            }
            std::future::pending().await
        };
        tokio::select! {
            served = endpoint.serve(listener, ended(&engine, &handle, &process.is_to_end)) => served,
            never = telling => never,
        }
    });
    handle.stop();
    served.map_err(refused)?;
    match engine.join() {
        Ok(ended) => Ok(ended?),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

fn refused(port: u16, error: &std::io::Error) -> NodeError {
    NodeError::Port { port, why: error.to_string() }
}

/// Starts the node's thread.
fn start(
    settings: &NodeSettings,
    home: NodeDir,
    (number, founds): (NodeId, bool),
    address: &str,
    notes: UnboundedSender<String>,
) -> Result<(NodeHandle, JoinHandle<Result<NodeExit, Error>>), NodeError> {
    let mut addresses = home.addresses()?;
    addresses.settle(number, &home.label, address, ProcessClock::new().now());
    let contact = addresses.iter().map(|listing| listing.node).find(|node| *node != number);
    let steady = MonotonicClock::start();
    let node = home.open_node(settings, number, founds, contact, steady.now())?;
    let (inputs, queue) = sync_channel(INPUTS);
    let handle = NodeHandle::new(Identity { cluster: home.directory.format.cluster_uid, node: Some(number) }, inputs);
    let engine =
        NodeLoop::new(node, home.label, home.directory, addresses, Arc::new(settings.clone()), (queue, notes), steady);
    let thread = thread::Builder::new().name("node".to_owned()).spawn(move || engine.run());
    let port = settings.port;
    Ok((handle, thread.map_err(|error| refused(port, &error))?))
}

/// Ends when the node has: by itself, or because the process was told to. What is under way needs the endpoint to its end.
async fn ended(engine: &JoinHandle<Result<NodeExit, Error>>, handle: &NodeHandle, is_told: &AtomicBool) {
    let mut is_stopping = false;
    while !engine.is_finished() {
        if !is_stopping && is_told.load(Ordering::SeqCst) {
            is_stopping = true;
            handle.stop();
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// What a process that is told to end before it serves returns: 128 and the number of SIGINT.
const ENDED_EARLY: i32 = 130;
