//! Power losses: a node's process dies, and its disk keeps what was synced.
//!
//! Each node has a disk of its own around the cluster's, with an account of what the node has synced by its policy and
//! in virtual time; the host's syncs are not among it. A power loss cuts the files to that, and may leave a torn tail.
//! Under a policy other than `always` something acknowledged may be gone. The node finds that the machine has booted since, as
//! on a real one, and is recovering: it takes writes and counts for them, but answers no reads until it has merged each of its ranges with as many
//! sound replicas as every write quorum meets. Where there are not so many, because others have lost data too, it
//! waits until all its fellow replicas are up, and merges what each of them still has.
//!
//! Caveat: the ledger learns what was lost when the node is started again; until then its copies cannot be judged.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ack_history::UnsyncedLoss;
use super::report::PowerLossReport;
use super::{Cluster, NodeId, Simulation};
use crate::error::Error;
use crate::sim::trace::TraceEvent;
use crate::storage::StorageError;
use crate::types::{Key, Level, TokenRange, Version};

impl Cluster {
    /// Kills a node by taking its power: its process dies, and its files lose what was not synced, but for a random
    /// part of it whose end may be garbage.
    ///
    /// E136 when it is down. An error of the disk leaves the node down, with its files as far as they were cut.
    pub fn power_loss(&mut self, label: &str) -> Result<PowerLossReport, Error> {
        let id = self.find(label)?;
        if self.simulation.nodes.get(&id).is_none_or(|node| node.process.is_none()) {
            return Err(Error::NodeDown { label: label.to_owned() });
        }
        let held = self.versions_at(id);
        self.checkers.probe_crash(&self.simulation, id);
        self.stop_process(id);
        self.checkers.on_power_loss(id);
        if let Some(node) = self.simulation.nodes.get_mut(&id) {
            node.held_at_power_loss = Some((Arc::clone(&self.simulation.topology), held));
        }
        self.note(TraceEvent { node: Some(id), what: "power loss", ..self.event("kill") });
        self.end_pause(id);
        self.orphan_clients_of(id);
        let disk = self.simulation.dir.disk_of(label);
        // What fails is the node's own use of its disk, and that is over.
        disk.clear_faults();
        // First: a node that has lost something and does not know it would answer reads.
        self.simulation.dir.note_power_loss(label)?;
        let crash = &mut self.crash;
        let cut = disk.power_loss_torn(&mut || crash.next_u64());
        let unsynced_bytes = cut.map_err(|error| StorageError::writing(label, &error))?;
        self.simulation.apply_disk_fault(id);
        Ok(PowerLossReport { node: label.to_owned(), unsynced_bytes })
    }

    /// A node was started: what its log has no more, its power loss destroyed.
    pub(super) fn account_for_power_loss(&mut self, id: NodeId) {
        let Some(node) = self.simulation.nodes.get_mut(&id) else { return };
        let Some((topology, had)) = node.held_at_power_loss.take() else { return };
        node.was_disk_damaged = false;
        let kept = self.versions_at(id);
        for (key, had) in had {
            let kept = kept.get(&key).copied().unwrap_or(Version::ZERO);
            let quorum = Level::Quorum.need(topology.replicas(key.token()).len());
            self.checkers.acks.on_power_loss(key, UnsyncedLoss { node: id, had, kept, quorum });
        }
    }
}

impl Simulation {
    /// The newest version of each key that a node which is up has in its table.
    pub(super) fn versions_at(&self, id: NodeId) -> BTreeMap<Key, Version> {
        let store = self.process(id).map(|process| process.replica().store());
        store.into_iter().flat_map(|store| store.versions(&[TokenRange::ALL], None, usize::MAX).0).collect()
    }
}
