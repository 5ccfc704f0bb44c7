//! Sends [frames](kvsim_core::protocol::wire), which are encoded messages, to the other nodes. Each
//! peer has a queue, and a thread that posts the queued frames in batches over one persistent HTTP
//! connection.
//!
//! Sending never blocks. A batch is dropped if it cannot be delivered immediately, or if the peer's
//! queue is full. That is safe, because the protocol tolerates message loss and resends what it
//! needs.
//!
//! An unresponsive peer stalls a batch for up to [`TIMEOUT`], or twice that if it does not even
//! read. The batches queued behind it are dropped.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kvsim_core::protocol::wire::{FrameError, PeerAddr};
use kvsim_core::types::NodeId;
use log::warn;
use tokio::sync::OwnedSemaphorePermit;
use ureq::Agent;

use crate::engine::live::connecting::OtherUser;
use crate::engine::live::{Identity, NodeRequest, sender_agent};
use crate::server::limits::ByteBudget;
use crate::users::Users;

/// The other nodes whose addresses are known.
pub struct Peers {
    pub cluster: u64,
    /// The address that this node advertises.
    pub own_address: String,
    pub users: Users,
    pub links: BTreeMap<NodeId, PeerLink>,
}

/// The send queue for one peer. When it is dropped, its thread drains the queue and exits.
pub struct PeerLink {
    address: String,
    queue: SyncSender<QueuedFrames>,
    budget: ByteBudget,
    /// True once an encoding error for this peer has been reported.
    has_reported_unsent: Cell<bool>,
    thread: JoinHandle<()>,
}

/// Frames, and their reservation in the link's `budget`. Dropping the permit frees the reservation.
type QueuedFrames = (Vec<u8>, OwnedSemaphorePermit);

impl Peers {
    /// Sets a peer's address.
    pub fn set_address(&mut self, peer: PeerAddr) {
        let node = peer.node;
        let address = peer.address.clone();
        if self.links.get(&node).is_some_and(|link| link.address == address) {
            return;
        }

        let (queue, receiver) = sync_channel(MAX_QUEUED_BATCHES);
        let identity = Identity { cluster: self.cluster, node: Some(node) };
        let agent = sender_agent(TIMEOUT, &self.users, &self.own_address);
        let thread = thread::spawn(move || deliver(&agent, &receiver, &peer, identity));
        let budget = ByteBudget::new(MAX_QUEUED_BYTES);
        // This drops the link to the old address, whose thread then ends.
        self.links.insert(
            node,
            PeerLink { address, queue, budget, has_reported_unsent: Cell::new(false), thread },
        );
    }

    /// Queues frames for a node. They are lost if its address is unknown or its queue is full.
    pub fn send(&self, to: NodeId, frames: Vec<u8>) {
        if frames.is_empty() {
            return;
        }
        let Some(link) = self.links.get(&to) else { return };
        let Some(permit) = link.budget.reserve(frames.len()) else { return };
        let _ = link.queue.try_send((frames, permit));
    }

    /// Warns that a message could not be encoded. Warns only once per peer, because every resend of
    /// the message would fail in the same way.
    pub fn report_unsent(&self, to: NodeId, name: &str, error: FrameError) {
        if let Some(link) = self.links.get(&to)
            && !link.has_reported_unsent.get()
        {
            link.has_reported_unsent.set(true);
            warn!("a message to node {name} was not sent: {error}");
        }
    }

    /// Drains the queues, and stops the threads.
    pub fn finish(self) {
        // All queues are closed first, so that the threads finish at the same time.
        let threads: Vec<JoinHandle<()>> =
            self.links.into_values().map(|link| link.thread).collect();
        for thread in threads {
            let _ = thread.join();
        }
    }
}

/// Posts queued frames to a peer until the queue is closed. Repeated rejections are printed once.
fn deliver(agent: &Agent, queue: &Receiver<QueuedFrames>, peer: &PeerAddr, identity: Identity) {
    let mut last_rejection = None;
    while let Ok((mut batch, _)) = queue.recv() {
        // Send whatever else is queued in the same request.
        while batch.len() < BATCH_BYTES
            && let Ok((more, _)) = queue.try_recv()
        {
            batch.extend_from_slice(&more);
        }

        let result = post(agent, &peer.address, identity, batch);
        if result.is_err() {
            // Drop the backlog too, because it is stale by now.
            queue.try_iter().for_each(drop);
        }
        let rejection = match result {
            Ok(400) => Some(
                "it cannot decode this node's messages, so run the same version of kvsim on all \
                 nodes"
                    .to_owned(),
            ),
            Ok(421) => Some("a different node is listening at that address".to_owned()),
            Ok(_) => None,
            Err(error) if OtherUser::is_cause_of(&error) => Some(OtherUser.to_string()),
            Err(_) => continue,
        };

        if rejection != last_rejection
            && let Some(why) = &rejection
        {
            warn!("cannot reach node {} at {}: {why}", peer.name, peer.address);
        }
        last_rejection = rejection;
    }
}

/// Posts a batch, and returns the HTTP status of the answer. After an error the peer may or may not
/// have the batch.
fn post(
    agent: &Agent,
    address: &str,
    identity: Identity,
    batch: Vec<u8>,
) -> Result<u16, ureq::Error> {
    let request = NodeRequest { body: batch, ..NodeRequest::new("POST", "/peer/frames") };
    let send = || request.send(agent, address, Some(identity));
    let response = match send() {
        // The peer may have just closed the idle connection. Retry, since duplicate frames are
        // harmless.
        Err(ureq::Error::Io(error)) if CLOSED.contains(&error.kind()) => send()?,
        result => result?,
    };
    Ok(response.status)
}

/// The errors of a connection that the other side has closed.
const CLOSED: [ErrorKind; 4] = [
    ErrorKind::UnexpectedEof,
    ErrorKind::ConnectionReset,
    ErrorKind::ConnectionAborted,
    ErrorKind::BrokenPipe,
];
/// The maximum total size of the keys, values and frames in one queue.
pub const MAX_QUEUED_BYTES: usize = 64 << 20;
const MAX_QUEUED_BATCHES: usize = 4_096;
/// The size at which a batch is full.
pub const BATCH_BYTES: usize = 1 << 20;
/// The time that a peer may take for each step of a batch: an operation's default timeout.
const TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::engine::live::peer_agent;

    const NODE: Identity = Identity { cluster: 0xc1, node: Some(NodeId(3)) };
    const ACCEPTED: u16 = 204;
    const LONG_TIMEOUT: Duration = Duration::from_secs(60);
    const ANSWER: &[u8] = b"HTTP/1.1 204 No Content\r\ndate: now\r\n\r\n";

    fn listener() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        (listener, address)
    }

    /// Reads a request that must have this `body`, and returns its head.
    fn expect_request(connection: &mut TcpStream, body: &[u8]) -> String {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            connection.read_exact(&mut byte).unwrap();
            head.extend(byte);
        }
        let mut received = vec![0; body.len()];
        connection.read_exact(&mut received).unwrap();
        assert_eq!(received, body);
        String::from_utf8(head).unwrap()
    }

    #[test]
    fn batches_reuse_one_connection() {
        const BATCHES: [&[u8]; 2] = [b"one", &[7; 300_000]];
        let (listener, address) = listener();
        let peer = thread::spawn(move || {
            let (mut connection, _) = listener.accept().unwrap();
            for batch in BATCHES {
                let head = expect_request(&mut connection, batch);
                assert!(head.starts_with("POST /peer/frames HTTP/1.1\r\n"), "{head}");
                // A node would close the connection after a chunked body.
                let length = format!("content-length: {}", batch.len());
                for header in ["kvsim-cluster: 00000000000000c1", "kvsim-node: 3", &length] {
                    assert!(head.lines().any(|line| line == header), "{head}");
                }
                connection.write_all(ANSWER).unwrap();
            }
        });

        let agent = peer_agent(LONG_TIMEOUT, &Users::All);
        for batch in BATCHES {
            assert_eq!(post(&agent, &address, NODE, batch.to_vec()).unwrap(), ACCEPTED);
        }
        peer.join().unwrap();
    }

    #[test]
    fn reconnects_after_close_or_error_status() {
        let (listener, address) = listener();
        let peer = thread::spawn(move || {
            let refusal: &[u8] =
                b"HTTP/1.1 400 Bad Request\r\ncontent-length: 2\r\nconnection: close\r\n\r\nno";
            for (batch, answer) in [(b"1", ANSWER), (b"2", refusal), (b"3", ANSWER)] {
                let (mut connection, _) = listener.accept().unwrap();
                expect_request(&mut connection, batch);
                connection.write_all(answer).unwrap();
            }
        });

        let agent = peer_agent(LONG_TIMEOUT, &Users::All);
        let send = |batch: &str| post(&agent, &address, NODE, batch.into());
        assert_eq!(["1", "2", "3"].map(|batch| send(batch).unwrap()), [204, 400, 204]);
        peer.join().unwrap();
        assert!(send("4").is_err(), "the peer no longer listens");
    }

    #[test]
    fn unanswered_batch_is_repeated_once() {
        let (listener, address) = listener();
        let peer = thread::spawn(move || {
            for (batch, answer) in [(b"1", &[][..]), (b"1", &[]), (b"2", ANSWER)] {
                let (mut connection, _) = listener.accept().unwrap();
                expect_request(&mut connection, batch);
                connection.write_all(answer).unwrap();
            }
        });

        let agent = peer_agent(LONG_TIMEOUT, &Users::All);
        assert!(post(&agent, &address, NODE, "1".into()).is_err());
        assert_eq!(post(&agent, &address, NODE, "2".into()).unwrap(), ACCEPTED);
        peer.join().unwrap();
    }

    #[test]
    fn silent_peer_times_out() {
        let (_listener, address) = listener();
        let agent = peer_agent(Duration::from_millis(50), &Users::All);
        // The larger batch does not fit into the buffers of the sockets, so it times out while it
        // is sent.
        for length in [1, 16 << 20] {
            let error = post(&agent, &address, NODE, vec![0; length]).unwrap_err();
            assert!(matches!(error, ureq::Error::Timeout(_)), "{error}");
        }
    }

    #[test]
    fn unsent_message_is_reported_once() {
        static LINES: std::sync::Mutex<Vec<String>> = std::sync::Mutex::new(Vec::new());
        struct Capture;
        impl log::Log for Capture {
            fn enabled(&self, metadata: &log::Metadata) -> bool {
                metadata.target() == "kvsim::server::node::peers"
            }
            fn log(&self, record: &log::Record) {
                if self.enabled(record.metadata()) {
                    LINES.lock().unwrap().push(record.args().to_string());
                }
            }
            fn flush(&self) {}
        }
        log::set_logger(&Capture).unwrap();
        log::set_max_level(log::LevelFilter::Warn);

        let (mut peers, node) = (
            Peers {
                cluster: 1,
                own_address: String::new(),
                users: Users::All,
                links: BTreeMap::new(),
            },
            NodeId(2),
        );
        let since = kvsim_core::types::Time(0);
        peers.set_address(PeerAddr {
            node,
            name: "b".into(),
            address: "127.0.0.1:1".into(),
            since,
        });
        (0..2).for_each(|_| peers.report_unsent(node, "b", FrameError::TooLong));
        assert_eq!(
            *LINES.lock().unwrap(),
            [format!("a message to node b was not sent: {}", FrameError::TooLong)]
        );
    }

    #[test]
    fn byte_budget_limits_queue() {
        let budget = ByteBudget::new(MAX_QUEUED_BYTES);
        let first = budget.reserve(MAX_QUEUED_BYTES - 10).unwrap();
        let second = budget.reserve(10).unwrap();
        assert!(budget.reserve(1).is_none());
        drop(second);
        assert!(budget.reserve(11).is_none());
        assert!(budget.reserve(10).is_some());
        drop(first);
        assert!(budget.reserve(MAX_QUEUED_BYTES + 1).is_some(), "alone");
    }
}
