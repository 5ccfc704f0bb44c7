//! Sends frames to the other nodes. Each peer has a thread that posts batches over one persistent connection.
//!
//! Sending never blocks. A batch is lost if it cannot be delivered at once, or if too much waits for its peer. The
//! protocol allows for that: every message may be lost, and is sent again if it is needed.
//!
//! A peer that accepts a connection and does not answer holds its batch up to [`TIMEOUT`], or twice that if it does not
//! even read. The batches behind it are dropped.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;

use super::peer_connection::{ACCEPTED, PeerConnection};
use crate::protocol::wire::{FrameError, PeerAddr};
use crate::remote::Identity;
use crate::server::limits::ByteBudget;
use crate::types::NodeId;

/// The other nodes whose addresses are known.
pub struct Peers {
    pub cluster: u64,
    pub links: BTreeMap<NodeId, PeerLink>,
    /// Prints a line about a peer for the user.
    pub print: fn(&str),
}

/// The queue to one peer. When it is dropped, the thread sends what still waits and ends.
pub struct PeerLink {
    address: String,
    queue: SyncSender<QueuedFrames>,
    budget: ByteBudget,
    /// Set once the user knows that a message to this peer could not be encoded.
    has_reported_unsent: Cell<bool>,
    thread: JoinHandle<()>,
}

type QueuedFrames = (Vec<u8>, OwnedSemaphorePermit);

impl Peers {
    /// Sends to the peer at this address from now on.
    pub fn set_address(&mut self, peer: PeerAddr) {
        let node = peer.node;
        let address = peer.address.clone();
        if self.links.get(&node).is_some_and(|link| link.address == address) {
            return;
        }

        let (queue, waiting) = sync_channel(MAX_QUEUED_BATCHES);
        let connection = PeerConnection::new(&address, Identity { cluster: self.cluster, node: Some(node) }, TIMEOUT);
        let print = self.print;
        let thread = thread::spawn(move || deliver(&waiting, connection, &peer, print));
        let budget = ByteBudget::new(MAX_QUEUED_BYTES);
        // This drops the link to the old address, whose thread then ends.
        self.links.insert(node, PeerLink { address, queue, budget, has_reported_unsent: Cell::new(false), thread });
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

    /// Tells the user that a message to a node could not be encoded. It does so once, because the message is repeated.
    pub fn report_unsent(&self, to: NodeId, label: &str, error: FrameError) {
        if let Some(link) = self.links.get(&to)
            && !link.has_reported_unsent.get()
        {
            link.has_reported_unsent.set(true);
            (self.print)(&format!("a message to node {label} was not sent: {error}"));
        }
    }

    /// Sends what still waits, and ends the threads.
    pub fn finish(self) {
        // All queues are closed first, so that the threads finish at the same time.
        let threads: Vec<JoinHandle<()>> = self.links.into_values().map(|link| link.thread).collect();
        for thread in threads {
            let _ = thread.join();
        }
    }
}

/// Posts the queued frames to a peer until the queue is closed. A lasting refusal is printed once.
fn deliver(queue: &Receiver<QueuedFrames>, mut connection: PeerConnection, peer: &PeerAddr, print: fn(&str)) {
    let mut last_status = ACCEPTED;
    while let Ok((mut batch, _)) = queue.recv() {
        while batch.len() < BATCH_BYTES
            && let Ok((more, _)) = queue.try_recv()
        {
            batch.extend_from_slice(&more);
        }

        let Ok(status) = connection.post(&batch) else {
            // The frames that have waited meanwhile would come too late as well.
            queue.try_iter().for_each(drop);
            continue;
        };
        if status == last_status {
            continue;
        }
        last_status = status;

        let why = match status {
            400 => "it cannot decode this node's messages; run the same version of kvsim on all nodes",
            421 => "a different node is listening at that address",
            _ => continue,
        };
        print(&format!("node {} ({}) does not answer: {why}", peer.label, peer.address));
    }
}

/// The limit of the keys, values and frames in one queue.
pub const MAX_QUEUED_BYTES: usize = 64 << 20;
const MAX_QUEUED_BATCHES: usize = 4_096;
/// The size from which a batch takes no more frames.
pub const BATCH_BYTES: usize = 1 << 20;
/// The time that a peer may take for each step of a batch: an operation's default timeout.
const TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsent_message_is_reported_once() {
        static LINES: std::sync::Mutex<Vec<String>> = std::sync::Mutex::new(Vec::new());
        let print = |line: &str| LINES.lock().unwrap().push(line.to_owned());
        let (mut peers, node) = (Peers { cluster: 1, links: BTreeMap::new(), print }, NodeId(2));
        let since = crate::types::Time(0);
        peers.set_address(PeerAddr { node, label: "b".into(), address: "127.0.0.1:1".into(), since });
        (0..2).for_each(|_| peers.report_unsent(node, "b", FrameError::TooLong));
        assert_eq!(*LINES.lock().unwrap(), [format!("a message to node b was not sent: {}", FrameError::TooLong)]);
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
