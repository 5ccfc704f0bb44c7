//! The coordinator's side of one put, get or update. [`Operation`] is a state machine without I/O:
//! its *driver*, a node or the embedded store, polls it for the next [`Step`], and feeds it replies
//! and time.
//!
//! A *plan* names the replicas to ask and the quorum to reach. While a key is moving, its plan has
//! two replica *sets*, the old owners and the new. An *update* is an atomic read-modify-write that
//! runs Paxos. While its ballot is pending, it can *outvote* a put or a get of the same key.
//!
//! ```text
//! running --Step::Answer--> answered (handles late replies, hints and repairs) --> Step::Drained
//!    +------Step::Outvoted--> the driver continues with another operation
//! ```
//!
//! # Guarantees
//! Unless it is outvoted, an operation answers its client exactly once, no later than its deadline.
//! Codes such as KV-2 name the invariants of `kvsim guide testing`.
//!
//! - A put is `Stored` only if a quorum of distinct replicas in each set of its plan has
//!   acknowledged (KV-2, MOVE-1).
//! - A put is `Failed` only if no replica has stored it and none ever will (KV-6).
//! - A put is not `Stored` if a replica has reported a version from the future, which reads would
//!   return instead of the put (KV-10): see `put.rs`.
//! - A get finds the newest version that was acknowledged before it began, or a newer one, if read
//!   and write quorums overlap (KV-3). If its level is a majority, that version is on a write
//!   quorum before the answer (KV-5). This is **read repair**: see `get.rs`.
//! - An update reads and writes its key atomically, and takes effect at most once (KV-14): see
//!   `update.rs`.
//!
//! # Driving it
//! Call `poll` and execute each step until [`Step::Wait`]. Pass every reply to `on_reply`,
//! duplicates included, and call `on_time` at `wake_at` or later. Poll again after either call.
//! Continue until [`Step::Drained`], because late replies decide about hints. A driver whose
//! replicas reply synchronously needs no timer and no queue.
//!
//! Until the client is answered, requests to silent replicas are resent every [`RETRY_EVERY`]. A
//! read first *hedges*: it asks additional replicas after [`WIDEN_AFTER`]. Replicas that are
//! believed dead are asked last. The driver keeps hints for replicas that a put did not reach, and
//! may [withhold](Operation::withhold) any resend or hedge: see [`resends`](super::resends).
//!
//! A replica refuses requests from another epoch. If the replica is behind, the driver sends it the
//! topology before the retry. If the plan is behind, the driver calls [`Operation::replan_put`] or
//! [`Operation::replan_get`].
//!
//! # Caveats
//! Replies to two copies of a request are indistinguishable, so a refusal proves that a replica has
//! not applied a put only if a single copy was sent. A temporary refusal, as from a replica that is
//! behind, proves nothing and leaves the put indeterminate.
//!
//! The network can still defeat this rule by duplicating a put. The replica applies the first copy,
//! and its reply is lost. It then raises its epoch or purges a tombstone, and refuses the second
//! copy. If all other replicas refuse too, the put fails or takes a new version although it was
//! applied.

mod get;
mod progress;
mod put;
mod read;
#[cfg(test)]
mod tests;
mod update;
mod write;

use std::sync::Arc;

pub use put::MAX_NEW_VERSIONS;
pub use update::Effect;
pub(crate) use update::Goal;

use super::message::{Refusal, Reply, Request};
use crate::ring::topology::{Need, NoPlan, Topology};
use crate::types::{Duration, Entry, Key, MAX_REPLICAS, NodeId, NodeSet, Time, Version};

/// The resend interval: about fifty round trips on a local network. It allows twenty attempts
/// within the default timeout of one second, without flooding a slow replica.
pub const RETRY_EVERY: Duration = Duration::from_millis(50);
/// The default delay before a read hedges: several times the latency of a healthy replica. An
/// unnecessary request is cheap, whereas waiting delays the client.
pub const WIDEN_AFTER: Duration = Duration::from_millis(10);

/// The maximum number of nodes in a plan: two disjoint replica sets, old and new.
const MAX_PLAN_NODES: usize = 2 * MAX_REPLICAS;

/// A subset of a plan's nodes.
pub type NodeList = NodeSet<MAX_PLAN_NODES>;

/// A running put, get or update. [`Operation::put`], [`Operation::get`] and [`Operation::update`]
/// create one.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "an operation lives on the stack; a box would cost an allocation"
)]
pub enum Operation {
    Put(put::Put),
    Get(get::Get),
    Update(Box<update::Update>),
}

impl Operation {
    /// Returns the key that is written or read.
    pub(crate) fn key(&self) -> &Key {
        match self {
            Operation::Put(put) => put.write.key(),
            Operation::Get(get) => &get.read.key,
            Operation::Update(update) => &update.key,
        }
    }

    /// Lets a put or a get that needs a majority end with [`Step::Outvoted`]. A put does so if it
    /// has no quorum without the replies whose ballot is above its version. A get does so if a
    /// reply's ballot is above both the newest version found and the floor, or if its read repair
    /// is outvoted.
    ///
    /// Required whenever updates can run concurrently: see `update.rs`.
    pub(crate) fn heed_ballots(&mut self) {
        match self {
            Operation::Put(put) => put.write.heeds_ballots = true,
            Operation::Get(get) => get.heeds_ballots = true,
            Operation::Update(_) => {}
        }
    }

    /// Returns the next step. The result depends only on the inputs so far.
    #[inline]
    pub fn poll(&mut self) -> Step<'_> {
        match self {
            Operation::Put(put) => put.poll(),
            Operation::Get(get) => get.poll(),
            Operation::Update(update) => update.poll(),
        }
    }

    /// Handles a replica's reply. Late and duplicate replies are harmless, and replies about other
    /// keys are ignored.
    #[inline]
    pub fn on_reply(&mut self, from: NodeId, answer: Result<Reply, Refusal>) {
        if let Ok(reply) = &answer
            && let Some(token) = reply.token()
            && token != self.key().token()
        {
            return;
        }

        match self {
            Operation::Put(put) => put.on_reply(from, answer),
            Operation::Get(get) => get.on_reply(from, answer),
            Operation::Update(update) => update.on_reply(from, answer),
        }
    }

    /// Returns the replicas that a get or an update is waiting for, unless a competing update is
    /// blocking it.
    pub(crate) fn missing(&self) -> Option<MissingReplicas> {
        match self {
            Operation::Put(_) => None,
            Operation::Get(get) if get.is_open() => Some(get.missing()),
            Operation::Get(_) => None,
            Operation::Update(update) => update.missing(),
        }
    }

    /// Returns the time at which [`Operation::on_time`] is due.
    pub(crate) fn wake_at(&self) -> Time {
        match self {
            Operation::Put(put) => put.wake_at(),
            Operation::Get(get) => get.wake_at(),
            Operation::Update(update) => update.wake_at(),
        }
    }

    /// Fires the timers that are due: hedges, resends and the deadline.
    pub(crate) fn on_time(&mut self, now: Time) {
        match self {
            Operation::Put(put) => put.on_time(now),
            Operation::Get(get) => get.on_time(now),
            Operation::Update(update) => update.on_time(now),
        }
    }
}

/// The driver's next action.
#[derive(Debug)]
pub enum Step<'a> {
    /// Send `request` to a replica. The operation counts it as sent.
    Send { to: NodeId, request: &'a Request },
    /// Send the driver's topology in a [`Request::Fence`] to a replica that is behind, and pass on
    /// its reply.
    SendTopology { to: NodeId },
    /// The plan is out of date: plan with this topology, and call [`Operation::replan_put`],
    /// [`Operation::replan_get`] or [`Operation::replan_update`]. Returned once for each newer
    /// topology.
    Replan(Arc<Topology>),
    /// Keep the put's entry as a hint for `target`, which is believed dead, was silent, or could
    /// not write. A hint does not count towards the quorum. A failed put leaves no hints.
    Hint { target: NodeId },
    /// The put's version is too low: [floors](super#terms) refused it before any replica applied
    /// it, or a version from the future would hide it. Call [`Operation::set_version`] with a
    /// version higher than `above`.
    NewVersion { above: Version },
    /// A concurrent update's ballot denies this put or get its majority. Replace it with an
    /// [update](Operation::update) that has this goal, and drop replies to earlier sends. A get may
    /// instead wait and read again.
    Outvoted(Goal),
    /// An update begins an attempt. Call [`Operation::prepare`] with a new version higher than
    /// `above`.
    NewBallot { above: Version },
    /// An update is about to ask the replicas to accept this entry.
    Propose(Entry),
    /// Answer the client. Returned at most once. Keep passing on replies until `Drained`.
    Answer(Outcome),
    /// Wait for a reply, or until [`Operation::wake_at`].
    Wait,
    /// The operation is over: drop it.
    Drained,
}

/// The result of an operation. Lists of replicas are in the order of their replies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A quorum has the put's `version`. The replicas in `acks` acknowledged before the answer. If
    /// one of them has a `newer` version, this write is already invisible.
    Stored { version: Version, acks: NodeList, newer: Option<Version> },
    /// A quorum has answered the get. `entry` is the newest entry, which may be a tombstone. `acks`
    /// begins with the replica that sent it, unless a ring change has replaced that one. The
    /// replicas in `repaired` were found stale, and updated before the answer.
    Found { entry: Option<Entry>, acks: NodeList, repaired: NodeList },
    /// E201. No replica has stored the put, and none will; or so many replicas refuse the get that
    /// no quorum is left.
    Failed(MissingReplicas),
    /// E202. The put may or may not take effect later; or the get has timed out.
    Indeterminate(MissingReplicas),
    /// Concurrent writes kept an update from finishing. E202 if it `may_have_written`, otherwise
    /// E203.
    Contended { may_have_written: bool },
}

/// The details of a quorum that was not reached.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissingReplicas {
    /// The quorum size of the first replica set that fell short.
    pub needed: u8,
    /// The replicas that answered.
    pub acks: NodeList,
    /// The replicas that did not count towards the quorum, in the plan's order.
    pub missing: Vec<(NodeId, FailureReason)>,
}

/// The reason why a replica did not count towards the quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureReason {
    /// It did not reply before the deadline, or the operation failed without waiting for it.
    NoAnswer,
    /// It was not sent the request: the operation ended before it turned to this replica, or the
    /// retry budget withheld the request.
    NotAsked,
    /// An update timed out waiting for it.
    TimedOut,
    /// Its disk is full.
    ReadOnly,
    /// A disk write or an fsync has failed there.
    Stopped,
    /// It has lost data, and may not answer reads yet.
    Recovering,
    /// It refused the version, the key or the epoch.
    Refused,
}

/// The reason why an operation cannot start. Nothing was sent, and nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unavailable {
    /// The coordinator's topology has no plan for it.
    NoPlan(NoPlan),
    /// The coordinator believes that too few replicas of this set are alive to form a quorum.
    TooFewAlive(Need),
    /// The operation would resolve a transaction's intent, but the transaction's record is corrupt.
    CorruptRecord,
}

impl From<NoPlan> for Unavailable {
    fn from(no_plan: NoPlan) -> Unavailable {
        Unavailable::NoPlan(no_plan)
    }
}

/// Returns the replicas of `current`, followed by those that only `next` has.
pub(crate) fn all_replicas(current: &Need, next: Option<&Need>) -> NodeList {
    let mut nodes: NodeList = current.replicas.as_slice().iter().copied().collect();
    if let Some(next) = next {
        nodes.extend(next.replicas.as_slice().iter().copied());
    }
    nodes
}

/// Returns the replicas of both sets that are not alive.
///
/// # Errors
/// [`Unavailable::TooFewAlive`] with the first set that has no quorum without them.
pub(crate) fn believed_dead(
    current: &Need,
    next: Option<&Need>,
    is_alive: impl Fn(NodeId) -> bool,
) -> Result<NodeList, Unavailable> {
    let mut dead = NodeList::NONE;
    for set in std::iter::once(current).chain(next) {
        let replicas = set.replicas.as_slice();
        dead.extend(replicas.iter().copied().filter(|node| !is_alive(*node)));

        let alive_count = replicas.iter().filter(|node| !dead.contains(**node)).count();
        if alive_count < usize::from(set.need) {
            return Err(Unavailable::TooFewAlive(*set));
        }
    }
    Ok(dead)
}
