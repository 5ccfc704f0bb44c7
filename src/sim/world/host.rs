//! Hosts: the simulated machines. A host has a disk and may run a node, which starts from that disk
//! alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::node::{Node, Replica};
use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::envelope::{OperationId, RequestId};
use kvsim_core::storage::StorageError;
use kvsim_core::storage::record::Record;
use kvsim_core::storage::wal::TornTail;
use kvsim_core::types::{Epoch, NodeId, Time, Token};

use super::capacity::RequestQueue;
use super::queue::EventId;

/// A simulated machine. It outlives the processes that run on it.
///
/// # Invariants
/// - It runs at most one process, and is down exactly while `process` is `None`.
/// - `generation` grows by one with each start. A scheduled event, such as a timer or the end of a
///   disk commit, carries the generation of its process, and has no effect on a later process.
/// - A process that ends is dropped with all its memory and its queued requests. The disk stays.
/// - `in_flight` is at most `MAX_IN_FLIGHT`: a request beyond that is refused before anything is
///   sent.
#[derive(Debug, Default)]
pub(crate) struct Host {
    pub(crate) name: Arc<str>,
    /// Its size as a multiple of the usual machine, which scales its capacity and its cache.
    pub(crate) weight: f64,
    /// The time at which it was added to the world.
    pub(crate) added_at: Time,
    pub(crate) process: Option<HostProcess>,
    /// The number of processes started here.
    pub(crate) generation: u64,
    /// The last backup of its files.
    pub(crate) backup: Option<Backup>,
    /// True once a forced removal has abandoned this node. The operator never restarts it.
    pub(crate) is_given_up: bool,
    /// True if its disk was corrupted since its last start.
    pub(crate) was_disk_damaged: bool,
    /// True if a disk fault was ever injected. Otherwise a failure of its log comes from the real
    /// disk.
    pub(crate) had_disk_fault: bool,
    /// True if it once lost data without knowing it: it mistook a corrupt log for a torn tail, or
    /// started from a backup.
    pub(crate) has_lost_unnoticed: bool,
    /// The end of its log before its last crash.
    pub(crate) crashed_log: Option<CrashedWal>,
    /// The torn write that recovery cut off the end of its log at the last start.
    pub(crate) torn: Option<TornTail>,
    /// True if it has left the ring and only finishes the operations that it coordinates.
    pub(crate) is_retiring: bool,
    /// The end of the last commit or read that began while its disk was slow.
    pub(crate) slow_until: Time,
    /// The requests that wait for its process, if nodes have a capacity.
    pub(crate) queue: RequestQueue,
    /// The number of clients that wait for it as their coordinator.
    pub(crate) in_flight: usize,
}

#[derive(Debug)]
pub(crate) struct Backup {
    /// The epoch of the node's topology when the backup was taken.
    pub(crate) epoch: Epoch,
    pub(crate) files: BTreeMap<String, Vec<u8>>,
}

/// The end of a log just before a crash. The simulator keeps it to show which records the crash has
/// lost, because the files cannot tell afterwards.
#[derive(Debug)]
pub(crate) struct CrashedWal {
    pub(crate) at: Time,
    pub(crate) is_power_loss: bool,
    /// The sequence number of the last record, even if that was still only in memory.
    pub(crate) appended: u64,
    /// The last records, if the crash may have lost any.
    pub(crate) records: Vec<Record>,
    /// The sequence number of the last record that survived. `None` until the node starts again.
    pub(crate) recovered: Option<u64>,
}

/// A running node and the simulator's bookkeeping for it. Dropped when the node is killed.
#[derive(Debug)]
pub struct HostProcess {
    pub node: Node,
    /// The node's next wake-up in the event queue.
    pub(crate) timer: Option<EventId>,
    /// The time at which its disk has finished all commits and reads.
    pub(crate) disk_idle_at: Time,
    /// The end of the latest [disk read](super::disk_reads) of each key that is being read.
    pub(crate) disk_reads: BTreeMap<Token, Time>,
    /// The gets whose replies wait for those reads, by sender and id, and the end of each wait.
    pub(crate) waiting_gets: BTreeMap<(NodeId, RequestId), Time>,
    /// True if the node is part of its own topology. Only then does it answer clients.
    pub(crate) is_serving: bool,
    /// True once it takes no new requests of clients, and only finishes those that it has.
    pub(crate) is_stopping: bool,
    pub started: Time,
}

impl Host {
    /// Returns the size of its cache, if the usual machine has `usual` entries.
    pub(crate) fn cache_entries(&self, usual: usize) -> usize {
        (usual as f64 * self.weight).ceil() as usize
    }

    /// Returns the node, if it is up.
    pub(crate) fn node_mut(&mut self) -> Option<&mut Node> {
        self.process.as_mut().map(|process| &mut process.node)
    }

    pub(super) fn start(&mut self, node: Node, started: Time) {
        self.generation += 1;
        let is_serving = is_in_own_topology(&node);
        self.process = Some(HostProcess {
            node,
            timer: None,
            disk_idle_at: started,
            disk_reads: BTreeMap::new(),
            waiting_gets: BTreeMap::new(),
            is_serving,
            is_stopping: false,
            started,
        });
    }

    /// Returns true if it is up and has lost data that is not restored yet.
    pub(crate) fn is_recovering(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.replica().is_recovering())
    }

    /// Returns the error of its log, if the cause is a full disk. Such a log can still be read.
    pub(crate) fn full_disk(&self) -> Option<StorageError> {
        let failure = self.process.as_ref()?.replica().store().failure();
        failure.filter(|failure| matches!(failure, StorageError::DiskFull { .. }))
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.is_serving && !process.is_stopping)
    }

    /// Returns true while a client waits for it, or it waits for the slower replicas of a request.
    pub(crate) fn is_coordinating(&self) -> bool {
        let mut operations = self.process.iter().flat_map(|process| process.node.operations());
        self.in_flight > 0 || operations.any(|operation| operation != OperationId::BACKGROUND)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.is_stopping)
    }
}

impl HostProcess {
    pub fn replica(&self) -> &Replica {
        self.node.replica()
    }

    pub fn agent(&self) -> &Agent {
        self.node.agent()
    }

    /// Returns true if the reply to `request` is meant for an earlier process of this node.
    pub fn is_late(&self, request: RequestId) -> bool {
        request.run().is_some_and(|run| run != self.node.run())
    }
}

pub(crate) fn is_in_own_topology(node: &Node) -> bool {
    node.replica().topology().name(node.id()).is_some()
}
