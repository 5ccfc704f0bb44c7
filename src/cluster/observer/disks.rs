//! What a power loss would leave on the disks of nodes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::super::{NodeId, Simulation};
use crate::protocol::election::HardState;
use crate::sim::checkers::election::VoterPromises;
use crate::storage::store::Store;
use crate::types::{Key, TokenRange, Version};

/// Where in its log a store has the end of something: the file, and the offset.
type RecordEnd = fn(&Store) -> Option<(Arc<str>, u64)>;

/// What nodes' disks would have after a power loss: of each key its newest version. Each is read when it is first asked for.
pub(super) struct DurableVersions<'a> {
    pub(super) simulation: &'a Simulation,
    pub(super) read: RefCell<BTreeMap<NodeId, BTreeMap<Key, Version>>>,
}

impl DurableVersions<'_> {
    pub(super) fn of(simulation: &Simulation) -> DurableVersions<'_> {
        DurableVersions { simulation, read: RefCell::default() }
    }

    /// The version of `key` on the disk of `node`.
    pub(super) fn version(&self, node: NodeId, key: &Key) -> Option<Version> {
        let mut read = self.read.borrow_mut();
        let versions = read.entry(node).or_insert_with(|| {
            let store = self.simulation.on_disk(node).map(|(store, ..)| store);
            let all = store.map(|store| store.versions(&[TokenRange::ALL], None, usize::MAX).0);
            all.into_iter().flatten().collect()
        });
        versions.get(key).copied()
    }
}

impl Simulation {
    /// What a start after a power loss would find at `node`, if it came now: its data, its promises, its incarnation.
    pub(in crate::cluster) fn on_disk(&self, node: NodeId) -> Option<(Store, VoterPromises, u64)> {
        let label = &self.nodes.get(&node)?.label;
        let (store, restored) = self.dir.after_power_loss(label, &self.config)?;
        Some((store, restored.ballot.as_deref().and_then(promises).unwrap_or_default(), restored.incarnation))
    }

    /// The promises alone. Where the last of them is synced, nothing else has to be read.
    pub(super) fn promised_on_disk(&self, node: NodeId) -> Option<VoterPromises> {
        self.synced_promises(node).or_else(|| self.on_disk(node).map(|(_, promised, _)| promised))
    }

    fn synced_promises(&self, node: NodeId) -> Option<VoterPromises> {
        let store = self.synced_store(node, Store::ballot_end)?;
        let ballot = store.written_ballot().ok()??;
        promises(&ballot)
    }

    /// The incarnation alone; where the disk is full also the one that the node tells without it.
    pub(in crate::cluster) fn incarnation_on_disk(&self, node: NodeId) -> Option<u64> {
        let is_full = self.nodes.get(&node).is_some_and(|host| host.full_disk().is_some());
        let told = self.agent(node).filter(|_| is_full).map(|agent| agent.membership().incarnation());
        let synced = self.synced_store(node, Store::incarnation_end).map(Store::incarnation);
        synced.or_else(|| self.on_disk(node).map(|(_, _, incarnation)| incarnation)).max(told)
    }

    /// The store of a node that is up, if its disk has what ends there.
    fn synced_store(&self, node: NodeId, end: RecordEnd) -> Option<&Store> {
        let node = self.nodes.get(&node)?;
        let store = node.process.as_ref()?.replica().store();
        let (file, end) = end(store)?;
        let synced = self.dir.synced(&node.label, &file)?;
        Some(store).filter(|_| synced >= end)
    }
}

/// What an encoded ballot says that was promised; `None` where it is none.
pub(in crate::cluster) fn promises(ballot: &[u8]) -> Option<VoterPromises> {
    let (term, vote, accepted) = HardState::decode_positions(ballot)?;
    Some(VoterPromises { term, vote, accepted: accepted.map(|accepted| (accepted.term, accepted.epoch)) })
}
