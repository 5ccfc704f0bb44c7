//! The events of the simulation.
//!
//! A `generation` counts the starts of a node's process. If the node has restarted since an event
//! was scheduled, the generation differs and the event is ignored. A *trap* is a fault that waits
//! for a chosen message or fsync.

use kvsim_core::protocol::envelope::{Envelope, OperationId};
use kvsim_core::types::{Duration, NodeId};

use crate::api::workload::WorkloadRequest;

/// An entry of the event queue.
#[derive(Debug)]
pub enum SimEvent {
    /// A message reaches its receiver. It `is_damaged` if the network has corrupted it, which the
    /// receiver is not told. `number` identifies the message, and is the same in a duplicate.
    ///
    /// The box costs less than moving a large envelope into the queue and out again.
    Arrive { envelope: Box<Envelope>, is_damaged: bool, number: u64 },
    /// A node of limited [capacity](super::capacity) has spent the time that a request, or the
    /// reply to it, costs.
    Served { node: NodeId },
    /// The disk has finished a commit: a write of the node's WAL, perhaps with an fsync.
    Committed { node: NodeId, generation: u64 },
    /// The disk has [read](super::disk_reads) the value for which this reply has waited.
    DiskRead { envelope: Box<Envelope>, number: u64 },
    /// A node's timer fires.
    Timer { node: NodeId, generation: u64 },
    /// A ring change has reached the stage at which this node is to die.
    ScheduledKill { node: NodeId },
    /// A trap kills a node.
    Crash { node: NodeId, power_loss: bool, down_for: Duration },
    /// A node that a trap has killed restarts.
    Reboot { node: NodeId },
    /// The client of a dead or paused coordinator gives up.
    ClientTimeout(OperationId),
    /// A client's request reaches a coordinator that was paused.
    ClientRequest { node: NodeId, operation: OperationId },
    /// A simulated client retries this request, or with `None` begins a new one.
    ClientTurn(Option<Box<WorkloadRequest>>),
    /// An interval of the simulated clients' report ends.
    ClientInterval,
}

impl SimEvent {
    /// Returns the node whose process handles the event. The simulator handles kills and clients
    /// itself.
    pub fn node(&self) -> Option<NodeId> {
        match *self {
            Self::Arrive { ref envelope, .. } => Some(envelope.to),
            Self::DiskRead { ref envelope, .. } => Some(envelope.from),
            Self::Served { node } => Some(node),
            Self::Committed { node, .. }
            | Self::Timer { node, .. }
            | Self::ClientRequest { node, .. } => Some(node),
            _ => None,
        }
    }

    /// Returns true for a message that is on its way through the network.
    pub(crate) fn is_in_flight(&self) -> bool {
        matches!(self, SimEvent::Arrive { envelope, .. } if envelope.travels())
    }
}
