//! The clients that are waiting for a reply. Each is co-located with its coordinator, so there is
//! no network delay.

use std::collections::BTreeMap;
use std::ops::Range;

use kvsim_core::node::ClientRequest;
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Duration, Epoch, NodeId, Time};

use super::BOOTED_BEFORE;
use super::event::SimEvent;
use super::queue::EventQueue;
use crate::api::{OperationCounts, ValueSource};

/// The number of operations that may wait for one coordinator at once. It bounds memory.
pub const MAX_IN_FLIGHT: usize = 4_096;

/// The operations in flight, and the counts of all operations.
#[derive(Debug, Default)]
pub(crate) struct PendingClients {
    /// The operations whose client has no reply yet.
    pub(crate) open: BTreeMap<OperationId, Box<PendingClient>>,
    pub(crate) counts: OperationCounts,
    pub(crate) next_operation: u64,
    /// The ids of the puts that wrote the initial keys of the latest simulated clients.
    pub(crate) preload: Range<u64>,
    /// True once a client has sent a write that needs less than a majority of its replicas.
    pub(crate) has_weak_write: bool,
}

/// A client that is waiting for its reply.
#[derive(Debug)]
pub struct PendingClient {
    pub coordinator: NodeId,
    pub request: ClientRequest,
    /// The time to live of a put. It counts from the moment at which the coordinator gets the
    /// request.
    pub(crate) ttl: Option<Duration>,
    pub started: Time,
    /// The coordinator's epoch at the start.
    pub epoch: Epoch,
    /// The replicas that have looked up the value of a get, and where each has found it.
    pub(crate) sources: Vec<(NodeId, ValueSource)>,
}

impl PendingClient {
    /// Returns where `replica` has found the value, if it has looked it up.
    pub(crate) fn source_at(&self, replica: NodeId) -> Option<ValueSource> {
        self.sources.iter().find(|(node, _)| *node == replica).map(|(_, source)| *source)
    }

    /// Returns the timeout with which the request started. The cluster's may have changed since.
    pub(crate) fn timeout(&self) -> Duration {
        // The deadline is on the coordinator's monotonic clock, which is ahead of virtual time.
        self.request.deadline.since(self.started + BOOTED_BEFORE)
    }
}

impl PendingClients {
    pub(crate) fn counts(&self) -> OperationCounts {
        OperationCounts { in_flight: self.open.len() as u64, ..self.counts }
    }

    /// Returns the open operations of a coordinator, with their start times.
    pub(crate) fn coordinated_by(&self, node: NodeId) -> impl Iterator<Item = (OperationId, Time)> {
        self.open
            .iter()
            .filter(move |(_, client)| client.coordinator == node)
            .map(|(id, client)| (*id, client.started))
    }

    /// Schedules timeouts for the clients of a coordinator that has died or is paused.
    pub(super) fn orphan(&self, node: NodeId, now: Time, queue: &mut EventQueue<SimEvent>) {
        for (id, started) in self.coordinated_by(node) {
            let deadline = started + self.open[&id].timeout();
            queue.schedule(deadline.max(now), SimEvent::ClientTimeout(id));
        }
    }
}
