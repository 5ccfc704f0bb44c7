//! A host: a disk, and perhaps a node that runs on it. What a node reads when it starts is on the disk, and nowhere else.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::OperationId;
use super::ack_history::WriteStart;
use crate::node::{Node, Replica};
use crate::protocol::agent::Agent;
use crate::sim::queue::EventId;
use crate::storage::StorageError;
use crate::topology::Topology;
use crate::types::{Key, Time, Version};

/// See the module's page.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) label: Arc<str>,
    pub(super) process: Option<HostProcess>,
    /// Counts the processes: events of an earlier one mean nothing to the next.
    pub(super) generation: u64,
    /// The topology in force and what it held when its power failed, until it is started again.
    pub(super) held_at_power_loss: Option<(Arc<Topology>, BTreeMap<Key, Version>)>,
    /// Whether its disk was damaged since its last start.
    pub(super) was_disk_damaged: bool,
    /// Whether what its damaged log lacked was once taken for what a crash had cut off: it does not know what it lost.
    pub(super) has_lost_unnoticed: bool,
    /// It has left the ring, and only ends the operations it coordinates.
    pub(super) is_retiring: bool,
    /// When the last commit ends that its disk began while it was slow.
    pub(super) slow_until: Time,
}

/// A running node, and what observers know of it. Dropped when it is killed.
#[derive(Debug)]
pub(super) struct HostProcess {
    pub(super) node: Node,
    /// When the node wants to be called.
    pub(super) timer: Option<EventId>,
    /// Whether it is in the ring that it knows: then it answers clients.
    pub(super) is_serving: bool,
    /// What the writes that it coordinates found when they began: for the ledger.
    pub(super) beginnings: BTreeMap<OperationId, WriteStart>,
    /// Reads of values it has served: the store counts them too (STAT-1).
    pub(super) values_read: u64,
    /// Damaged messages that it was given: its agent counts them too (MEM-5).
    pub(super) damaged_heard: u64,
    pub(super) started: Time,
}

impl Host {
    pub(super) fn new(label: Arc<str>) -> Host {
        Host {
            label,
            process: None,
            generation: 0,
            held_at_power_loss: None,
            was_disk_damaged: false,
            has_lost_unnoticed: false,
            is_retiring: false,
            slow_until: Time(0),
        }
    }

    pub(super) fn start(&mut self, node: Node, started: Time) {
        self.generation += 1;
        let mut process = HostProcess {
            node,
            timer: None,
            is_serving: false,
            beginnings: BTreeMap::new(),
            values_read: 0,
            damaged_heard: 0,
            started,
        };
        process.look_at_ring();
        self.process = Some(process);
    }

    /// The process, if it is still the one of that number.
    pub(super) fn of_life(&mut self, life: u64) -> Option<&mut HostProcess> {
        self.process.as_mut().filter(|_| self.generation == life)
    }

    /// Whether it is up and has yet to get back what it lost.
    pub(super) fn is_recovering(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.replica().is_recovering())
    }

    /// Why its log takes nothing more, if its disk is full: it can still be read.
    pub(super) fn full_disk(&self) -> Option<StorageError> {
        let failure = self.process.as_ref()?.replica().store().failure();
        failure.filter(|failure| matches!(failure, StorageError::DiskFull { .. }))
    }

    pub(super) fn is_serving(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.is_serving)
    }
}

impl HostProcess {
    pub(super) fn replica(&self) -> &Replica {
        self.node.replica()
    }

    pub(super) fn agent(&self) -> &Agent {
        self.node.agent()
    }

    /// The node has adopted a topology.
    pub(super) fn look_at_ring(&mut self) {
        self.is_serving = self.replica().topology().label(self.node.id()).is_some();
    }
}
