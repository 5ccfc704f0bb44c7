//! Observations: an ordered stream of everything that happens in the world.
//!
//! The world passes each observation to a [`Sink`] and gets nothing back. The cluster adds its own
//! observations for events, client replies and admin commands.
//!
//! Observations are not buffered, because observers also inspect the world and must see its state
//! at that moment. Where the state before a step matters, there is a pair, such as `Crashing` and
//! `Crashed`. Pairs can nest. The arrival of a message, for example, is observed as:
//!
//! ```text
//! Stepping               before the next event is taken from the queue
//!   Playing              unless the event is dropped or deferred
//!     Receiving
//!     Received
//!     Sent, Reported..   the node's outputs
//!   Played
//! Stepped
//! ```
//!
//! A *host* is a simulated machine with its disk, and a *process* is one run of a node on it. A new
//! node is observed as `HostAdded`, `ProcessStarted`, then `Created`. A *change* is work that the
//! leader runs, such as a join, a removal or a repair.

use kvsim_core::node::{ClientAnswer, ClientOp, CommitResult, NodeEvent};
use kvsim_core::protocol::agent::LeaderTask;
use kvsim_core::protocol::envelope::{Envelope, OperationId};
use kvsim_core::protocol::hints::HintCounts;
use kvsim_core::protocol::ring_change::{Change, ChangeOutcome};
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::Topology;
use kvsim_core::storage::wal::WalRecovery;
use kvsim_core::types::{NodeId, Partition, Time, Version};

use super::World;
use super::clients::PendingClient;
use super::event::SimEvent;
use super::trap::Trap;
use crate::api::movement::MoveTracker;
use crate::api::{DiskCorruption, Error, OpReport, RingChangeReport};

/// Takes the observations of a world.
pub(crate) trait Sink {
    fn observe(&mut self, world: &World, observation: Observation);
}

/// Something that happens in the world.
#[derive(Clone, Copy, Debug)]
pub enum Observation<'a> {
    /// Time is about to move, to the next event or to the end of a wait.
    Stepping,
    /// The next event has been run, deferred or dropped.
    Stepped,
    /// An event is about to run.
    Playing(&'a SimEvent),
    /// The event has run, and all its outputs have been handled.
    Played,

    /// A message leaves a node, perhaps for the node itself. Messages are numbered from 1.
    Sent { envelope: &'a Envelope, number: u64 },
    /// The network will deliver the message twice.
    Duplicated(&'a Envelope),
    /// A message does not reach its receiver.
    Lost { envelope: &'a Envelope, number: u64, cause: LossCause },
    /// A message is about to be given to its receiver. It `is_damaged` if the network has corrupted
    /// it. Unless it `is_trusted`, the receiver will ignore its content.
    Receiving { envelope: &'a Envelope, number: u64, is_damaged: bool, is_trusted: bool },
    /// The node has handled that message. Its outputs have not left yet.
    Received(NodeId),
    /// A node's disk has finished a commit. The replies have not left yet.
    Committed { node: NodeId, result: &'a CommitResult },
    /// A node reports an event of its own.
    Reported { node: NodeId, event: &'a NodeEvent },

    /// Simulated clients have started, and issue requests up to `until`. `None` means that the last
    /// one has finished.
    Clients { until: Option<Time> },
    /// No node accepts a client's operation.
    Refused(&'a ClientOp),
    /// A client sends a request to its coordinator.
    Requested { id: OperationId, client: &'a PendingClient },
    /// A coordinator has the outcome of an operation. Its client may have given up already.
    Decided { node: NodeId, answer: &'a ClientAnswer },
    /// A client gets its reply, or gives up.
    Answered { id: OperationId, client: &'a PendingClient, answer: &'a Result<OpReport, Error> },

    /// There is a new host, without a process. Its id may have belonged to a node that never
    /// joined.
    HostAdded(NodeId),
    /// A host that has left the cluster is about to be stopped, and to lose its files.
    HostRemoving(NodeId),
    /// The host has been removed. Not emitted for a host whose first start fails.
    HostRemoved(NodeId),
    /// A process has opened its WAL and found versions up to `newest`. Its first outputs have not
    /// left yet.
    ProcessStarted { node: NodeId, newest: Version },
    /// A process is about to end.
    ProcessEnding(NodeId),
    /// The process has ended, with its final hint counts.
    ProcessEnded { node: NodeId, hints: &'a HintCounts },
    /// A new node has started for the first time, with an empty WAL.
    Created(&'a Member),
    /// A node has started because the cluster was reopened from its data directory.
    Recovered { node: NodeId, log: &'a WalRecovery },
    /// A node has restarted. It `is_unaware` if its disk is corrupt and it has not noticed.
    Restarted { node: NodeId, log: &'a WalRecovery, is_unaware: bool },
    /// A node has failed to restart.
    RestartFailed { node: NodeId, error: &'a Error },

    /// A node is about to die.
    Crashing { node: NodeId, crash: Crash },
    /// The node has died. Its disk has lost nothing yet.
    Crashed { node: NodeId, crash: Crash },
    /// A running node's disk is about to be corrupted.
    Damaging(NodeId),
    /// The node has crashed, and its disk is corrupt.
    Damaged { node: NodeId, damage: DiskCorruption },
    /// The network has been cut.
    Partitioned(&'a Partition),
    /// Any other fault has begun or ended, on one node or cluster-wide. `amount` is shown only if
    /// it has a `unit`.
    FaultChanged {
        node: Option<NodeId>,
        name: &'static str,
        amount: u64,
        unit: Option<FaultUnit>,
        is_on: bool,
    },
    /// The clock of a node steps back.
    ClockSetBack(NodeId),
    /// A message or an fsync has triggered a *trap*: a fault that was waiting for that event.
    TrapSprung { node: NodeId, trap: &'a Trap },
    /// A trap has killed its node.
    TrapKilled,

    /// Election terms start over, because the operator has added the first node to an empty
    /// cluster, or started the only node on a WAL that lost records.
    Founded,
    /// This node has appointed new voters, as the operator asked it to.
    VotersAppointed(NodeId),
    /// The operator has asked the leader to remove this node.
    Leaving(NodeId),
    /// `node` is the first to learn that the successor of the topology `before` is committed.
    TopologyChanged { node: NodeId, before: &'a Topology },
    /// A change passes to a new leader.
    ChangeTakenOver { leader: NodeId, from: NodeId },
    /// The new `leader` has found no trace of a join or a removal that its predecessor had begun.
    ChangeLost { leader: NodeId, origin: &'a ChangeOrigin },
    /// A change has completed or aborted.
    ChangeEnded {
        leader: NodeId,
        origin: &'a ChangeOrigin,
        outcome: &'a ChangeOutcome,
        started: Time,
    },
    /// A forced removal is complete, and these nodes' data is about to be recorded as lost.
    WritingOff(&'a [NodeId]),
    /// A join or a removal is complete, and its report is ready.
    Moved { tracker: &'a MoveTracker, report: &'a RingChangeReport },
}

/// The unit of the amount of a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultUnit {
    /// A probability, in millionths.
    Probability,
    /// A factor, in millionths.
    Factor,
    /// The offset of a clock, in microseconds.
    Offset,
    /// The number of a partition's side.
    Side,
}

/// The reason why a message is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LossCause {
    /// A fault dropped it, or its receiver is down.
    Dropped,
    /// A partition has cut its link.
    Cut,
    /// It does not fit into a frame.
    TooLong,
    /// Its receiver was paused, and has died or has a full inbox.
    Unread,
    /// Its sender has died while the message waited for a [disk read](super::disk_reads).
    Unsent,
    /// It repeats a get whose reply waits for a disk read.
    Redundant,
    /// The [queue](super::capacity) of its receiver has dropped it.
    Queue,
}

/// The way in which a node dies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Crash {
    /// Its files stay as they are.
    Kill,
    /// Its files lose bytes that were not synced.
    PowerLoss,
    /// It is killed and loses fsynced records, through a restored backup or bit rot.
    Rollback,
}

/// The reason why a leader runs a change.
#[derive(Clone, Debug)]
pub enum ChangeOrigin {
    /// The operator has asked for this change.
    Operator(Change),
    /// A new leader has found it unfinished in the topology, and no admin command waits for it.
    Resumed,
    /// The leader has begun this task on its own.
    Task(LeaderTask),
}

impl ChangeOrigin {
    pub(crate) fn is_repair(&self) -> bool {
        matches!(
            self,
            ChangeOrigin::Operator(Change::Repair) | ChangeOrigin::Task(LeaderTask::Repair)
        )
    }

    pub(crate) fn is_clear(&self) -> bool {
        matches!(self, ChangeOrigin::Operator(Change::Clear(_)))
    }

    pub(crate) fn is_task(&self) -> bool {
        matches!(self, ChangeOrigin::Task(_))
    }
}
