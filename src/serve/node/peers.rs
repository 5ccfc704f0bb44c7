//! The ways to the other nodes: for each a thread that posts what is for it, batch by batch, over one connection that is kept.
//!
//! # Promise
//! What is sent never waits for anybody. What cannot be brought at once is lost, and so is what comes while a peer has too much
//! waiting: every message may be lost, and whoever needs it says it again.
//!
//! # Caveats
//! A peer that takes a connection and does not answer holds its batch up to [`PATIENCE`], or twice that if it does not even
//! read; what waits behind it is dropped.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;

use super::backlog::{ByteBudget, BytePermit};
use super::peer_connection::{PeerConnection, TAKEN};
use crate::serve::http::Identity;
use crate::types::NodeId;
use crate::wire::PeerAddr;

/// The other nodes, as far as their addresses are known.
#[derive(Debug)]
pub(super) struct Peers {
    cluster: u64,
    links: BTreeMap<NodeId, Link>,
    /// Takes what there is to say of peers: a sentence each.
    notes: UnboundedSender<String>,
}

#[derive(Debug)]
struct Link {
    address: String,
    /// Its end ends the thread, once what waits is brought.
    queue: SyncSender<(Vec<u8>, BytePermit)>,
    backlog: ByteBudget,
    thread: JoinHandle<()>,
}

impl Peers {
    /// Nobody, of the cluster with this number.
    pub(super) fn new(cluster: u64, notes: UnboundedSender<String>) -> Peers {
        Peers { cluster, links: BTreeMap::new(), notes }
    }

    /// From here on a node is reached where its listing says.
    pub(super) fn set_address(&mut self, listing: &PeerAddr) {
        let PeerAddr { node, address, .. } = listing;
        if self.links.get(node).is_some_and(|link| link.address == *address) {
            return;
        }
        let (queue, waiting) = sync_channel(MAX_WAITING);
        let courier = PeerConnection::new(address, Identity { cluster: self.cluster, node: Some(*node) }, PATIENCE);
        let (listing, notes) = (listing.clone(), self.notes.clone());
        let thread = thread::spawn(move || carry(&waiting, courier, &listing, &notes));
        self.links.insert(*node, Link { address: address.clone(), queue, backlog: ByteBudget::new(), thread });
    }

    /// Nobody is sent anything any more who `is_gone`.
    pub(super) fn forget(&mut self, is_gone: impl Fn(NodeId) -> bool) {
        self.links.retain(|node, _| !is_gone(*node));
    }

    /// Sends frames to a node. Lost where nobody knows where that is, or where too much waits.
    pub(super) fn send(&self, to: NodeId, frames: Vec<u8>) {
        let link = self.links.get(&to).filter(|_| !frames.is_empty());
        if let Some(link) = link
            && let Some(place) = link.backlog.enter(frames.len())
        {
            let _ = link.queue.try_send((frames, place));
        }
    }

    /// Brings what still waits, and ends.
    pub(super) fn finish(self) {
        let threads: Vec<JoinHandle<()>> = self.links.into_values().map(|link| link.thread).collect();
        for thread in threads {
            // One that panicked has nothing more to bring.
            let _ = thread.join();
        }
    }

    /// Sends a frame to all.
    pub(super) fn send_to_all(&self, frame: &[u8]) {
        self.links.keys().for_each(|node| self.send(*node, frame.to_vec()));
    }
}

/// Brings what waits to a peer, until nobody sends any more. Why it does not take that is noted once.
fn carry(
    waiting: &Receiver<(Vec<u8>, BytePermit)>,
    mut courier: PeerConnection,
    peer: &PeerAddr,
    notes: &UnboundedSender<String>,
) {
    let mut last = TAKEN;
    while let Ok((mut batch, _)) = waiting.recv() {
        while batch.len() < BATCH_BYTES
            && let Ok((more, _)) = waiting.try_recv()
        {
            batch.extend_from_slice(&more);
        }
        let Ok(status) = courier.post(&batch) else {
            // What has waited meanwhile would come as late.
            while waiting.try_recv().is_ok() {}
            continue;
        };
        if std::mem::replace(&mut last, status) != status
            && let Some(why) = refusal(status)
        {
            // Nobody listens to a node that ends.
            let _ = notes.send(format!("node {} ({}) does not answer: {why}", peer.label, peer.address));
        }
    }
}

/// What a peer's answer says that another try will not change.
fn refusal(status: u16) -> Option<&'static str> {
    match status {
        400 => Some("what listens there does not understand this node; run the same version of kvsim on all nodes"),
        421 => Some("another node listens there"),
        _ => None,
    }
}

/// Batches that wait for a peer.
const MAX_WAITING: usize = 4_096;
/// A batch takes no more frames from here on.
pub(super) const BATCH_BYTES: usize = 1 << 20;
/// How long a peer may take for a step of a batch: as long as an operation has by default.
const PATIENCE: Duration = Duration::from_secs(1);
