//! The state of all checkers of a cluster, and the read-only queries by which they look at nodes and disks.
//!
//! | module | checks | when |
//! |---|---|---|
//! | [`ack_history`](super::ack_history) | nothing; it records the answers to clients | always |
//! | [`observer`](super::observer) | each event as it happens | answers always, the rest after [`Cluster::watch`](crate::cluster::Cluster::watch) |
//! | [`check`](crate::cluster::check) | the present state | on [`Cluster::check`](crate::cluster::Cluster::check) |
//!
//! To see what a disk holds, a checker opens an image of what a power loss would leave. That is slow, so it happens
//! only when a node claims something that was not seen on its disk before. A disk whose image cannot be opened is left
//! to WAL-3.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::ack_history::{AckHistory, MAX_FINDINGS};
use super::observe::{EventNotes, ProcessNotes};
use super::observer::Observer;
use super::rules::Finding;
use super::rules::election::VoterPromises;
use super::rules::values::ValueChecker;
use crate::api::CheckReport;
use crate::cluster::world::World;
use crate::protocol::election::HardState;
use crate::ring::topology::Topology;
use crate::storage::store::Store;
use crate::types::{Epoch, Key, NodeId, Time, TokenRange, Version};

/// Checks a run from outside. It reads the observations of the world, and changes nothing.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Checkers {
    /// The start and the epoch of the last repair that reached every node.
    pub equal_since: Option<(Time, Epoch)>,
    /// The last time that a replica got a write from a client or a hint. Replicas may differ after that.
    pub last_put: Time,
    pub acks: AckHistory,
    /// The last topology whose ring was checked, and the result.
    pub checked_ring: Option<(Arc<Topology>, CheckReport)>,
    pub values: ValueChecker,
    pub violations: ViolationLog,
    pub observer: Option<Box<Observer>>,
    /// The highest incarnation on each disk that was later corrupted or removed. The id of a failed joiner is reused.
    pub had_incarnations: BTreeMap<NodeId, u64>,
    pub processes: BTreeMap<NodeId, ProcessNotes>,
    pub event: EventNotes,
}

/// The first [`MAX_FINDINGS`] violations that were found as they happened, each with its time.
#[derive(Debug, Default)]
pub(in crate::cluster) struct ViolationLog(pub Vec<(Time, String)>);

impl ViolationLog {
    pub fn report(&mut self, world: &World, findings: impl IntoIterator<Item = Finding>) {
        let room = MAX_FINDINGS - self.0.len();
        for finding in findings.into_iter().take(room) {
            self.0.push((world.now, finding.describe(|node| world.label(node))));
        }
    }
}

impl World {
    /// Returns a function that gives the version of a key on a node's disk. It reads each disk at most once.
    pub(in crate::cluster) fn durable_versions(&self) -> impl Fn(NodeId, &Key) -> Option<Version> {
        let disks: RefCell<BTreeMap<NodeId, BTreeMap<Key, Version>>> = RefCell::default();
        move |node: NodeId, key: &Key| {
            let all = |(store, ..): (Store, _, _)| store.versions(&[TokenRange::ALL], None, usize::MAX).0;
            let read = || self.on_disk(node).into_iter().flat_map(all).collect();
            disks.borrow_mut().entry(node).or_insert_with(read).get(key).copied()
        }
    }

    /// Returns the promises on a node's disk. If the last of them is synced, no image has to be opened.
    pub(in crate::cluster) fn promises_on_disk(&self, node: NodeId) -> Option<VoterPromises> {
        let synced = self.store(node).filter(|store| self.is_synced(node, store.ballot_end()));
        synced.and_then(written_promises).or_else(|| self.on_disk(node).map(|(_, promises, _)| promises))
    }

    /// Returns the incarnation on a node's disk. A node with a full disk may gossip a higher one, which counts too.
    pub(in crate::cluster) fn incarnation_on_disk(&self, node: NodeId) -> Option<u64> {
        let is_full = self.nodes.get(&node).is_some_and(|host| host.full_disk().is_some());
        let gossiped = if is_full { self.agent(node).map(|agent| agent.membership().incarnation()) } else { None };

        // If the last incarnation is synced, no image has to be opened.
        let synced = self.store(node).filter(|store| self.is_synced(node, store.incarnation_end()));
        let durable = match synced {
            Some(store) => Some(store.incarnation()),
            None => self.on_disk(node).map(|(.., incarnation)| incarnation),
        };
        durable.max(gossiped)
    }

    /// Returns the data, the promises and the incarnation that a node would find if its power failed now.
    fn on_disk(&self, node: NodeId) -> Option<(Store, VoterPromises, u64)> {
        let (store, state) = self.dir.after_power_loss(&self.nodes.get(&node)?.label, &self.config)?;
        let promises = state.ballot.as_deref().and_then(decode_promises).unwrap_or_default();
        Some((store, promises, state.incarnation))
    }

    /// Returns true if a node's log is synced up to `end`: a file, and an offset in it.
    fn is_synced(&self, node: NodeId, end: Option<(Arc<str>, u64)>) -> bool {
        let (Some(host), Some((file, offset))) = (self.nodes.get(&node), end) else { return false };
        self.dir.synced(&host.label, &file) >= Some(offset)
    }
}

/// Returns the promises that a store has handed to the operating system; `None` while newer ones are staged.
pub(in crate::cluster) fn written_promises(store: &Store) -> Option<VoterPromises> {
    decode_promises(&store.written_ballot().ok()??)
}

fn decode_promises(bytes: &[u8]) -> Option<VoterPromises> {
    let (term, vote, accepted) = HardState::decode_positions(bytes)?;
    Some(VoterPromises { term, vote, accepted: accepted.map(|accepted| (accepted.term, accepted.epoch)) })
}
