//! Hosts: the simulated machines. A host has a disk and may run a node, which starts from that disk alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::OperationId;
use super::check::ack_history::WriteStart;
use crate::cluster::queue::EventId;
use crate::node::{Node, Replica};
use crate::protocol::agent::Agent;
use crate::ring::topology::Topology;
use crate::storage::StorageError;
use crate::types::{Epoch, Key, NodeId, Time, Version};

/// A simulated machine. It outlives the processes that run on it.
#[derive(Debug, Default)]
pub(super) struct Host {
    pub(super) label: Arc<str>,
    pub(super) process: Option<HostProcess>,
    /// Counts the processes started here. A process ignores the events of earlier generations.
    pub(super) generation: u64,
    /// The topology and the host's versions at the moment of a power loss. Kept until the next start.
    pub(super) held_at_power_loss: Option<(Arc<Topology>, BTreeMap<Key, Version>)>,
    /// The last backup of its files, and the epoch of its topology then.
    pub(super) backup: Option<(Epoch, BTreeMap<String, Vec<u8>>)>,
    /// The topology in which an operator last appointed voters. Each new process of the node must adopt it.
    pub(super) appointment: Option<Arc<Topology>>,
    /// True if its disk was corrupted since its last start.
    pub(super) was_disk_damaged: bool,
    /// True if it once lost data without knowing it: it mistook a corrupt log for a torn tail, or started from a
    /// backup.
    pub(super) has_lost_unnoticed: bool,
    /// True if it has left the ring and only finishes the operations that it coordinates.
    pub(super) is_retiring: bool,
    /// The end of the last commit that began while its disk was slow.
    pub(super) slow_until: Time,
}

/// A running node, and the simulator's notes about it. Dropped when the node is killed.
#[derive(Debug)]
pub(super) struct HostProcess {
    pub(super) node: Node,
    /// The node's next wake-up in the event queue.
    pub(super) timer: Option<EventId>,
    /// True if the node is part of its own topology. Only then does it answer clients.
    pub(super) is_serving: bool,
    /// The state of the ack history at the start of each write that the node coordinates.
    pub(super) write_starts: BTreeMap<OperationId, WriteStart>,
    /// The reads of values that it has served. STAT-1 compares this with the store's own count.
    pub(super) values_read: u64,
    /// The damaged messages that it has received. MEM-5 compares this with the agent's own count.
    pub(super) damaged_heard: u64,
    pub(super) started: Time,
}

impl Host {
    pub(super) fn start(&mut self, node: Node, started: Time) {
        self.generation += 1;
        let is_serving = is_in_own_topology(&node);
        self.process = Some(HostProcess {
            node,
            timer: None,
            is_serving,
            write_starts: BTreeMap::new(),
            values_read: 0,
            damaged_heard: 0,
            started,
        });
    }

    /// Returns true if it is up and has lost data that is not restored yet.
    pub(super) fn is_recovering(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.replica().is_recovering())
    }

    /// Returns the error of its log, if the cause is a full disk. Such a log can still be read.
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
}

pub(super) fn is_in_own_topology(node: &Node) -> bool {
    node.replica().topology().label(node.id()).is_some()
}

/// The hosts, sorted by node id.
///
/// Each event looks up hosts a dozen times, so the ids are stored densely, apart from the large hosts.
#[derive(Debug, Default)]
pub(super) struct NodeMap {
    ids: Vec<NodeId>,
    hosts: Vec<Host>,
}

impl NodeMap {
    pub(super) fn get(&self, id: &NodeId) -> Option<&Host> {
        self.hosts.get(self.index(id)?)
    }

    pub(super) fn get_mut(&mut self, id: &NodeId) -> Option<&mut Host> {
        let index = self.index(id)?;
        self.hosts.get_mut(index)
    }

    /// Returns the position of a host in both vectors.
    #[inline]
    fn index(&self, id: &NodeId) -> Option<usize> {
        // Until a node leaves, node n is the n-th, and no search is needed.
        let guess = (id.0 as usize).wrapping_sub(1);
        if self.ids.get(guess) == Some(id) { Some(guess) } else { self.ids.binary_search(id).ok() }
    }

    pub(super) fn contains_key(&self, id: &NodeId) -> bool {
        self.index(id).is_some()
    }

    /// Adds a host, replacing any that has the same id.
    pub(super) fn insert(&mut self, id: NodeId, host: Host) {
        self.remove(&id);
        let index = self.ids.partition_point(|other| *other < id);
        self.ids.insert(index, id);
        self.hosts.insert(index, host);
    }

    pub(super) fn remove(&mut self, id: &NodeId) -> Option<Host> {
        let index = self.index(id)?;
        self.ids.remove(index);
        Some(self.hosts.remove(index))
    }

    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (&NodeId, &Host)> {
        self.keys().zip(self.values())
    }

    pub(super) fn keys(&self) -> std::slice::Iter<'_, NodeId> {
        self.ids.iter()
    }

    pub(super) fn values(&self) -> std::slice::Iter<'_, Host> {
        self.hosts.iter()
    }

    /// Returns the nodes that are up.
    pub(super) fn running_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.hosts.iter_mut().filter_map(|host| Some(&mut host.process.as_mut()?.node))
    }
}
