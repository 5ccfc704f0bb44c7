//! The stream of observations: the steps of the world, in order.
//!
//! The world hands each observation to a [`Sink`], and learns nothing in return. It does not know who reads them.
//! The cluster adds its own steps: the events that it plays, the answers to clients, and the operator's commands.
//!
//! Observations are not buffered, because a reader also looks at the world, and must see it as it is at that moment.
//! Where the state before a step matters, there is a pair, such as `Crashing` and `Crashed`.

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
    /// Time is about to move.
    Stepping,
    /// The next event has been played, deferred or lost.
    Stepped,
    /// An event is about to be played.
    Playing(&'a SimEvent),
    /// The event has been played, and all outputs that it caused have been carried out.
    Played,

    /// A message leaves a node, perhaps for the node itself. Messages are numbered from 1.
    Sent { envelope: &'a Envelope, number: u64 },
    /// The network will deliver the message twice.
    Duplicated(&'a Envelope),
    /// A message does not reach its receiver.
    Lost { envelope: &'a Envelope, number: u64, cause: LossCause },
    /// A message is about to be given to its receiver, which ignores the content unless it `is_trusted`.
    Receiving { envelope: &'a Envelope, number: u64, is_damaged: bool, is_trusted: bool },
    /// The node has handled that message. Its outputs have not left yet.
    Received(NodeId),
    /// A node's disk has finished a commit. The replies have not left yet.
    Committed { node: NodeId, result: &'a CommitResult },
    /// A node reports an event of its own.
    Reported { node: NodeId, event: &'a NodeEvent },

    /// Simulated clients have begun, and begin requests `until` then. Without a time, the last of them has ended.
    Clients { until: Option<Time> },
    /// No node takes a client's operation.
    Refused(&'a ClientOp),
    /// A client sends a request to its coordinator.
    Requested { id: OperationId, client: &'a PendingClient },
    /// A coordinator has the outcome of an operation. Its client may have given up already.
    Decided { node: NodeId, answer: &'a ClientAnswer },
    /// A client gets its answer, or gives up.
    Answered { id: OperationId, client: &'a PendingClient, answer: &'a Result<OpReport, Error> },

    /// There is a new host, without a process. Its id may have belonged to a node that never joined.
    HostAdded(NodeId),
    /// A host that has left the cluster is about to be stopped, and to lose its files.
    HostRemoving(NodeId),
    /// That host is gone. A host whose first start fails goes without this.
    HostRemoved(NodeId),
    /// A process has opened its log, and found versions up to `newest`. Its first outputs have not left yet.
    ProcessStarted { node: NodeId, newest: Version },
    /// A process is about to end.
    ProcessEnding(NodeId),
    /// The process has ended, with these counts of its hints.
    ProcessEnded { node: NodeId, hints: &'a HintCounts },
    /// A new node runs.
    Created(&'a Member),
    /// A node of a cluster that is being opened runs.
    Recovered { node: NodeId, log: &'a WalRecovery },
    /// A node that was down runs again. It `is_unaware` if its disk was damaged, and it has not noticed.
    Restarted { node: NodeId, log: &'a WalRecovery, is_unaware: bool },
    /// A node that was down does not start.
    RestartFailed { node: NodeId, error: &'a Error },

    /// A node is about to die.
    Crashing { node: NodeId, crash: Crash },
    /// The node has died. Its disk has lost nothing yet.
    Crashed { node: NodeId, crash: Crash },
    /// The disk of a running node is about to be damaged.
    Damaging(NodeId),
    /// The node has crashed, and its disk is damaged.
    Damaged { node: NodeId, damage: DiskCorruption },
    /// The network has been cut.
    Partitioned(&'a Partition),
    /// Another fault has begun or ended, at one node or at all. Only an `amount` with a `unit` is shown.
    FaultChanged { node: Option<NodeId>, name: &'static str, amount: u64, unit: Option<FaultUnit>, is_on: bool },
    /// The clock of a node steps back.
    ClockSetBack(NodeId),
    /// A trap has got the message or the sync that it waited for.
    TrapSprung { node: NodeId, trap: &'a Trap },
    /// A trap has killed its node.
    TrapKilled,

    /// The operator has given an empty cluster its first node, or started the only node on a log that has lost records.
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
    ChangeEnded { leader: NodeId, origin: &'a ChangeOrigin, outcome: &'a ChangeOutcome, started: Time },
    /// A forced removal is complete, and the data of these nodes is about to be given up.
    WritingOff(&'a [NodeId]),
    /// A join or a removal is complete, and has its report. `stored` has the keys after it.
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
    /// A fault has taken it, or its receiver is down.
    Dropped,
    /// A partition has cut its link.
    Cut,
    /// It does not fit into a frame.
    TooLong,
    /// Its receiver was paused, and has died or has no room for it.
    Unread,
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
    /// It is killed, and its files lose synced records: they are replaced by a backup, or have rotted.
    Rollback,
}

/// The reason why a leader runs a change.
#[derive(Clone, Debug)]
pub enum ChangeOrigin {
    /// The operator has asked for this change.
    Operator(Change),
    /// The leader has found it in the topology, and no job knows of it.
    Resumed,
    /// The leader has begun this task on its own.
    Task(LeaderTask),
}

impl ChangeOrigin {
    pub(crate) fn is_repair(&self) -> bool {
        matches!(self, ChangeOrigin::Operator(Change::Repair) | ChangeOrigin::Task(LeaderTask::Repair))
    }

    pub(crate) fn is_clear(&self) -> bool {
        matches!(self, ChangeOrigin::Operator(Change::Clear(_)))
    }

    pub(crate) fn is_task(&self) -> bool {
        matches!(self, ChangeOrigin::Task(_))
    }
}
