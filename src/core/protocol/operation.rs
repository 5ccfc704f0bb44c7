//! One put, get or update, from its plan to its outcome. [`Operation`] is a state machine: a driver polls it for the next
//! [`Step`], and feeds it replies and time.
//!
//! # Guarantees
//! An operation gives exactly one [`Step::Answer`], at its deadline at the latest.
//!
//! - A put is `Stored` only if a quorum of distinct replicas in each set of its plan has acknowledged (KV-2, MOVE-1).
//! - A put is `Failed` only if no replica has stored it and none ever will (KV-6).
//! - A put is not `Stored` below a version from the future that a replica has reported (KV-10): see `put.rs`.
//! - A get finds the newest version that was acknowledged before it began, or a newer one, if read and write quorums
//!   overlap (KV-3). If its level is a majority, that version is on a write quorum before the answer (KV-5). This is
//!   **read repair**: see `get.rs`.
//! - An update reads and writes its key at one moment, and takes effect at most once (KV-14): see `update.rs`.
//!
//! # Driving it
//! Call `poll` and carry out each step until [`Step::Wait`]. Pass every reply to `on_reply`, in any order and as often
//! as it arrives. Call `on_time` at `wake_at` or later. Poll again after both. Go on until [`Step::Drained`], because
//! replies after the answer still complete repairs. A driver whose replicas answer at once needs no timer and no queue.
//!
//! Until the answer, a silent replica gets the request again every [`RETRY_EVERY`]. A read first asks further replicas,
//! after [`WIDEN_AFTER`]. Replicas that are believed dead are asked only when others are silent. The driver keeps hints
//! for the replicas that a put did not reach. It may [withhold](Operation::withhold) any request that a timer has
//! caused: see [`resends`](super::resends).
//!
//! A replica in another epoch refuses. If the replica is behind, the driver sends it the topology, and it is asked
//! again. If the plan is behind, the driver calls [`Operation::replan_put`] or [`Operation::replan_get`].
//!
//! # Caveats
//! The answers to two copies of one request look the same. So a refusal proves that a replica has not applied a put
//! only if a single copy was sent to it. A refusal that a later copy might not get (a replica that is behind) proves
//! nothing, and leaves the put indeterminate.
//!
//! One case remains. A network that duplicates a put may deliver one copy, and the other after the replica has raised
//! its epoch or collected a tombstone. If the first answer is lost and all other replicas refuse too, the put fails or
//! takes a new version although it was applied.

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
use crate::types::{Duration, Entry, Key, MAX_COPIES, NodeId, NodeSet, Time, Version};

/// The time after which a silent replica gets the request again: 50 ms, about fifty round trips on a local network.
/// That allows twenty attempts within the default deadline of a second, and does not flood a slow replica.
pub const RETRY_EVERY: Duration = Duration::from_millis(50);
/// The default time after which a read asks further replicas: 10 ms, several times what a healthy replica needs. Asking one
/// replica too many is cheap; waiting delays the client.
pub const WIDEN_AFTER: Duration = Duration::from_millis(10);

/// The most nodes in one plan: an old and a new replica set without a common node.
const MAX_PLAN_NODES: usize = 2 * MAX_COPIES;

/// Some of the nodes of one plan.
pub type NodeList = NodeSet<MAX_PLAN_NODES>;

/// A running put, get or update. [`Operation::put`], [`Operation::get`] and [`Operation::update`] create one.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "an operation lives on the stack; a box would cost an allocation")]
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

    /// Makes a put or a get at a majority count only replies that are votes, and end with [`Step::Outvoted`] if it lacks
    /// them. Every driver must call it that can run beside an update.
    pub(crate) fn heed_ballots(&mut self) {
        match self {
            Operation::Put(put) => put.write.heeds_ballots = true,
            Operation::Get(get) => get.heeds_ballots = true,
            Operation::Update(_) => {}
        }
    }

    /// Returns the next step. Equal inputs give equal steps.
    #[inline]
    pub fn poll(&mut self) -> Step<'_> {
        match self {
            Operation::Put(put) => put.poll(),
            Operation::Get(get) => get.poll(),
            Operation::Update(update) => update.poll(),
        }
    }

    /// Handles the answer of a replica. Late and repeated answers are harmless. A reply about another key is ignored.
    #[inline]
    pub fn on_reply(&mut self, from: NodeId, answer: Result<Reply, Refusal>) {
        let served = answer.as_ref().ok().and_then(Reply::token);
        let is_foreign = served.is_some_and(|token| token != self.key().token());
        match self {
            _ if is_foreign => {}
            Operation::Put(put) => put.on_reply(from, answer),
            Operation::Get(get) => get.on_reply(from, answer),
            Operation::Update(update) => update.on_reply(from, answer),
        }
    }

    /// Returns the replicas for which a get or an update is waiting, unless it is held up by a rival.
    pub(crate) fn missing(&self) -> Option<MissingReplicas> {
        match self {
            Operation::Put(_) => None,
            Operation::Get(get) => get.is_open().then(|| get.missing()),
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

    /// Handles the passing of time: asks further replicas, repeats unanswered requests, and stops at the deadline.
    pub(crate) fn on_time(&mut self, now: Time) {
        match self {
            Operation::Put(put) => put.on_time(now),
            Operation::Get(get) => get.on_time(now),
            Operation::Update(update) => update.on_time(now),
        }
    }
}

/// The next thing that the driver must do.
#[derive(Debug)]
pub enum Step<'a> {
    /// Send `request` to a replica. The operation counts it as sent.
    Send { to: NodeId, request: &'a Request },
    /// Send the driver's topology in a [`Request::Fence`] to a replica that is behind, and pass on its reply.
    SendTopology { to: NodeId },
    /// The plan is out of date: plan with this topology, and call [`Operation::replan_put`],
    /// [`Operation::replan_get`] or [`Operation::replan_update`]. Returned once for each newer topology.
    Replan(Arc<Topology>),
    /// Keep the put's entry as a hint for `target`, which is believed dead, was silent, or could not write. A hint does
    /// not count towards the quorum. A failed put leaves no hints.
    Hint { target: NodeId },
    /// Floors have refused the put, and no replica has applied it; or a version from the future would hide it. Call
    /// [`Operation::set_version`] with a version `above` that one.
    NewVersion { above: Version },
    /// The ballot of an update keeps the put or get from its majority. Replace it by an [update](Operation::update) with
    /// this goal, and drop the answers to earlier sends. Or wait for that update, and read.
    Outvoted(Goal),
    /// An update begins an attempt. Call [`Operation::prepare`] with a new version `above` that one.
    NewBallot { above: Version },
    /// An update is about to ask the replicas to accept this entry.
    Propose(Entry),
    /// Answer the client. Returned exactly once. Keep passing on replies until `Drained`.
    Answer(Outcome),
    /// Wait for a reply, or until [`Operation::wake_at`].
    Wait,
    /// The operation is over: drop it.
    Drained,
}

/// The result of an operation. Lists of replicas are in the order of their replies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A quorum has the put's `version`. The replicas in `acks` acknowledged before the answer. If one of them has a
    /// `newer` version, this write is already invisible.
    Stored { version: Version, acks: NodeList, newer: Option<Version> },
    /// A quorum has answered the get. `entry` is the newest entry, which may be a tombstone. `acks` begins with the
    /// replica that sent it, unless a ring change has replaced that one. The replicas in `repaired` were found stale, and
    /// updated before the answer.
    Found { entry: Option<Entry>, acks: NodeList, repaired: NodeList },
    /// E201. No replica has stored the put, and none will; or so many replicas refuse the get that no quorum is left.
    Failed(MissingReplicas),
    /// E202. The put may or may not take effect later; or the get has timed out.
    Indeterminate(MissingReplicas),
    /// Other writes of the key have kept an update from its end. E202 if it `may_have_written`, otherwise E203.
    Contended { may_have_written: bool },
}

/// The details of a quorum that was not reached.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MissingReplicas {
    /// The quorum size of the first replica set that fell short.
    pub needed: u8,
    /// The replicas that answered.
    pub acks: NodeList,
    /// The replicas that did not, in the plan's order.
    pub missing: Vec<(NodeId, FailureReason)>,
}

/// The reason why a replica did not count towards the quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureReason {
    /// It did not answer before the deadline; or, in a failed operation, it was not waited for.
    NoAnswer,
    /// It did not answer a failed update before the deadline.
    TimedOut,
    /// Its disk is full.
    ReadOnly,
    /// A write or a sync has failed there.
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
    /// The coordinator believes that fewer replicas of this set are alive than must answer (KV-6).
    TooFewAlive(Need),
}

impl From<NoPlan> for Unavailable {
    fn from(no_plan: NoPlan) -> Unavailable {
        Unavailable::NoPlan(no_plan)
    }
}

/// Returns the replicas of `current`, followed by those that only `next` has.
pub(crate) fn all_replicas(current: &Need, next: Option<&Need>) -> NodeList {
    let mut nodes = NodeList::from_iter(current.replicas.as_slice().iter().copied());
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

        let alive = replicas.iter().filter(|node| !dead.contains(**node)).count();
        if alive < usize::from(set.need) {
            return Err(Unavailable::TooFewAlive(*set));
        }
    }
    Ok(dead)
}
