//! Client requests and their responses.
//!
//! A *change* is a client's request for an atomic read-modify-write, such as a compare-and-set or
//! an increment. An *update* is the [operation](crate::protocol::operation) that carries it out, by
//! running Paxos on the key. A put or a get can become an update too. That happens if it is
//! *outvoted*: its replicas report a higher Paxos ballot from a concurrent update of the key.

use crate::protocol::envelope::OperationId;
use crate::protocol::operation::{Effect, NodeList, Outcome, Unavailable, all_replicas};
use crate::ring::topology::Need;
use crate::types::sync::Arc;
use crate::types::{
    CacheMode, Duration, Entry, Epoch, Key, KeyChange, Level, Replicas, Time, Transaction, Value,
};

/// A client's request to a node.
#[derive(Clone, Debug)]
pub struct ClientRequest {
    pub key: Key,
    pub op: ClientOp,
    /// The consistency level: how many replicas must answer.
    pub level: Level,
    /// How a get affects the replicas' caches.
    pub cache: CacheMode,
    /// The monotonic time at which the client gives up.
    pub deadline: Time,
}

/// The action of a [`ClientRequest`].
#[derive(Clone, Debug)]
pub enum ClientOp {
    /// Reads the key.
    Get,
    /// Writes `value`, or a tombstone for `None`, without reading the key first. `expires` is a
    /// [wall-clock](crate::node::Now::wall) time.
    Put { value: Option<Value>, expires: Option<Time> },
    /// Reads the key, then writes a tombstone. The response says whether the key existed.
    Delete,
    /// Runs an atomic read-modify-write. It needs a majority, even at a lower consistency level.
    /// `expires` is as for a put.
    Change { change: KeyChange, expires: Option<Time> },
    /// Runs a transaction, which also needs a majority. The request's key is unused.
    Transaction(Arc<Transaction>),
}

impl ClientOp {
    /// Returns `true` if the operation may write.
    pub fn is_write(&self) -> bool {
        match self {
            ClientOp::Get => false,
            ClientOp::Transaction(transaction) => !transaction.writes.is_empty(),
            _ => true,
        }
    }

    /// Returns this operation's timeout, given the `timeout` for a single-key request.
    pub fn timeout(&self, timeout: Duration) -> Duration {
        if let ClientOp::Transaction(transaction) = self {
            transaction.timeout(timeout)
        } else {
            timeout
        }
    }
}

/// The response to a [`ClientRequest`].
#[derive(Clone, Debug)]
pub struct ClientAnswer {
    pub operation: OperationId,
    /// The outcome, or an error if the operation could not start.
    pub outcome: Result<Outcome, Unavailable>,
    pub key: Key,
    pub level: Level,
    /// Set for a put or a change. A delete continues as a put once it has read the key, so this is
    /// unset for a delete whose read failed.
    pub is_write: bool,
    /// Set if the request ran as an update: it is a change, or a put or a get that was outvoted by
    /// a concurrent update of its key.
    pub is_update: bool,
    /// Says whether a successful update wrote the key, left it unchanged or only read it.
    pub effect: Option<Effect>,
    /// The written entry with its final version; `None` for a read, or a write that could not
    /// start. For an update, the last entry sent, unless the update failed.
    pub written: Option<Entry>,
    /// Set if a delete has found a value.
    pub existed: bool,
    /// Set if the put was retried with a higher version, because a replica held a version from a
    /// fast clock that would have won over the put.
    pub retried_for_skew: bool,
    /// The replicas and the quorum of the operation's last attempt.
    pub planned: PlanSummary,
    /// The replicas that have confirmed the write.
    pub confirmed: NodeList,
    /// The replicas for which a hint is kept.
    pub hinted: NodeList,
    /// The replicas whose hint was dropped at once, such as for lack of room.
    pub hint_dropped: NodeList,
    /// The number of distinct versions that a read has seen.
    pub versions_seen: usize,
}

/// A summary of an operation's *plan*: the replicas to ask, and the quorum to reach.
#[derive(Clone, Copy, Debug)]
pub struct PlanSummary {
    /// The epoch of the topology that the plan is based on.
    pub epoch: Epoch,
    /// The key's replicas, in preference order.
    pub replicas: Replicas,
    /// How many of them must reply.
    pub needed: u8,
    /// The `replicas`, and during a ring change also the key's replicas in the next ring.
    pub all_replicas: NodeList,
}

impl PlanSummary {
    pub(super) fn new(epoch: Epoch, current: &Need, next: Option<&Need>) -> PlanSummary {
        let all_replicas = all_replicas(current, next);
        PlanSummary { epoch, replicas: current.replicas, needed: current.need, all_replicas }
    }

    pub(super) fn is_majority(&self) -> bool {
        2 * usize::from(self.needed) > self.replicas.len()
    }
}
