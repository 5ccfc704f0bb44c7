//! The retry budget, which limits a coordinator's *extra requests*: resends, hedged reads, and
//! the speculative write-backs that follow from a hedge.
//!
//! An extra request helps if a message was lost, or if one replica is dead or slow. If all replicas
//! are busy it only adds load, and late replies cause still more extra requests (Bronson et al.,
//! "Metastable Failures in Distributed Systems", 2021). A fixed share of extra requests would
//! prevent that, but it would also fail most reads of a replica that has just died. So the budget
//! applies only to replicas that may be busy. An extra request is free in these cases:
//!
//! - The replica has answered within [`RECENT`], and the operation has waited [`IDLE_FACTOR`] times
//!   as long as that reply was delayed.
//! - The replica has answered that recently, the operation is in the second half of its time, it
//!   has waited as long as that reply took, and as much time is left.
//! - The replica has not answered that recently, and it was sent nothing for [`RETRY_EVERY`]: the
//!   request is a probe.
//!
//! A reply's *delay* is its latency minus the replica's minimum latency, as in TCP Vegas, so a slow
//! network is not mistaken for a queue. A later slowdown does look like a queue, but the second
//! case still lets operations succeed.
//!
//! A coordinator that starts during an overload makes the opposite error, and mistakes the queue
//! for a slow network. So a responsive replica gets no extra request until the operation has waited
//! for its minimum latency. The only exception is a hedge for a replica that has not replied within
//! [`RECENT`].
//!
//! Any other extra request costs a token from the replica's bucket. Each first request earns a
//! fraction of a token, as in Finagle's retry budget. Without a token the request is dropped, which
//! the operation treats as a lost message, so no guarantee depends on the budget. Its next timer
//! tries again, and a hedge is [tried sooner](SentRequests::next_try).
//!
//! Tokens alone would sustain an overload if the spare capacity is below that fraction. So a token
//! is spent on a responsive replica only after the operation has waited [`TOKEN_FACTOR`] times the
//! last delay. The replica with the longest queue then gets almost no extra requests, and its queue
//! drains.
//!
//! Each request carries its send time and the reply echoes it, like a TCP timestamp (RFC 7323).
//! Otherwise a late reply to the first copy would look like a quick reply to the last.
//!
//! Hints and ring changes have no budget. They are [paced](super::pacing).

use std::collections::BTreeMap;

use super::message::{Origin, Request};
use super::operation::{NodeList, RETRY_EVERY};
use crate::types::{Duration, NodeId, Time};

/// The budget of one coordinator. All times are monotonic.
#[derive(Debug, Default)]
pub(crate) struct ResendBudget {
    replicas: BTreeMap<NodeId, ReplicaLoad>,
}

/// The coordinator's knowledge of how busy a replica is.
#[derive(Debug)]
struct ReplicaLoad {
    tokens: f64,
    last_sent: Time,
    /// The send time and the reply time of the newest answered request.
    answered: Option<(Time, Time)>,
    /// The lowest latency seen.
    fastest: Duration,
}

/// The requests that one operation has sent.
#[derive(Debug)]
pub(crate) struct SentRequests {
    /// The replicas contacted in this attempt.
    asked: NodeList,
    /// The send time of the last request that was not a resend or a hedge.
    asked_at: Time,
    /// The last extra request to each replica since then.
    extra: Vec<(NodeId, Time)>,
    started: Time,
    deadline: Time,
}

impl ResendBudget {
    /// Returns true if an operation may send `request`, and records it as sent. `is_extra` marks
    /// resends, hedges and speculative write-backs.
    #[inline]
    pub(crate) fn admit(
        &mut self,
        now: Time,
        sent: &mut SentRequests,
        to: NodeId,
        request: &Request,
        is_extra: bool,
    ) -> bool {
        let unknown = ReplicaLoad {
            tokens: MAX_TOKENS,
            last_sent: Time(0),
            answered: None,
            fastest: Duration::MAX,
        };
        let replaces_silent =
            is_extra && !sent.asked.contains(to) && self.has_silent(now, sent.asked);
        let replica = self.replicas.entry(to).or_insert(unknown);

        // The first copy of a client's write is never an extra request, even to a replica that was
        // initially believed dead.
        let is_client_write =
            matches!(request, Request::Put { origin, .. } if *origin != Origin::ReadRepair);
        if is_extra && (sent.asked.contains(to) || !is_client_write) {
            let waited = now.since(sent.last_to(to));
            if replica.is_early(now, waited) && !replaces_silent {
                return false;
            }
            if !replica.is_free(now, waited, sent) {
                if replica.tokens < 1.0 || !replica.is_worth_a_token(now, waited) {
                    return false;
                }
                replica.tokens -= 1.0;
            }
            sent.extra.retain(|(node, _)| *node != to);
            sent.extra.push((to, now));
        } else {
            replica.tokens = MAX_TOKENS.min(replica.tokens + TOKENS_PER_REQUEST);
            if !is_extra {
                sent.asked_at = now;
                sent.extra.clear();
            }
        }
        sent.asked.push(to);
        replica.last_sent = now;
        true
    }

    /// Returns true if one of `replicas` has not answered within [`RECENT`].
    fn has_silent(&self, now: Time, replicas: NodeList) -> bool {
        let is_silent = |node| {
            self.replicas.get(node).is_none_or(|replica| replica.recent_answer(now).is_none())
        };
        replicas.as_slice().iter().any(is_silent)
    }

    /// Records the latency of a reply. Its operation may already have ended.
    #[inline]
    pub(crate) fn on_answer(&mut self, now: Time, from: NodeId, sent: Time) {
        // A reordered reply says nothing about the replica's current queue.
        if let Some(replica) = self.replicas.get_mut(&from)
            && replica.answered.is_none_or(|(newest, _)| newest < sent)
        {
            replica.answered = Some((sent, now));
            replica.fastest = replica.fastest.min(now.since(sent));
        }
    }
}

impl ReplicaLoad {
    /// Returns true if an extra request needs no token. `waited` is the time since the operation's
    /// last request.
    fn is_free(&self, now: Time, waited: Duration, operation: &SentRequests) -> bool {
        let Some(took) = self.recent_answer(now) else {
            return now.since(self.last_sent) >= RETRY_EVERY;
        };
        let is_idle = waited / IDLE_FACTOR >= took - self.fastest;

        // Under overload this is rare: an operation waits so long only if the replies take longer
        // than the time left.
        let left = operation.deadline.since(now);
        let is_last_chance = left <= now.since(operation.started) && took <= waited && took < left;
        is_idle || is_last_chance
    }

    /// Returns true if the replica is responsive, and `waited` is still below its minimum latency.
    fn is_early(&self, now: Time, waited: Duration) -> bool {
        waited < self.fastest && self.recent_answer(now).is_some()
    }

    /// Returns false if an extra request would wait in the queue for much of the time that the
    /// operation has `waited`.
    fn is_worth_a_token(&self, now: Time, waited: Duration) -> bool {
        self.recent_answer(now).is_none_or(|took| waited / TOKEN_FACTOR >= took - self.fastest)
    }

    /// Returns the latency of the newest reply, if it arrived within [`RECENT`].
    fn recent_answer(&self, now: Time) -> Option<Duration> {
        let (sent, at) = self.answered?;
        if now.since(at) < RECENT { Some(at.since(sent)) } else { None }
    }
}

impl SentRequests {
    /// Returns the state of an operation that begins `now`.
    pub fn new(now: Time, deadline: Time) -> SentRequests {
        SentRequests {
            asked: NodeList::NONE,
            asked_at: now,
            extra: Vec::new(),
            started: now,
            deadline,
        }
    }

    /// Starts a new attempt, forgetting which replicas were contacted.
    pub(crate) fn next_attempt(&mut self) {
        self.asked = NodeList::NONE;
    }

    /// Returns when to retry a withheld hedge. The interval grows with the wait, so an operation
    /// needs few timers.
    pub(crate) fn next_try(&self, now: Time) -> Time {
        now + (now.since(self.asked_at) / NEXT_TRY_DIVISOR).max(Duration::MILLISECOND)
    }

    fn last_to(&self, replica: NodeId) -> Time {
        match self.extra.iter().find(|(node, _)| *node == replica) {
            Some((_, sent_at)) => *sent_at,
            None => self.asked_at,
        }
    }
}

/// A busy replica gets one extra request for every ten first requests.
const TOKENS_PER_REQUEST: f64 = 0.1;
/// Enough for the retries of a few operations, and too few to keep a replica busy.
const MAX_TOKENS: f64 = 10.0;
/// Queueing delay varies widely. With a smaller factor, hedges lengthen the queues of a nearly
/// saturated cluster.
pub(crate) const IDLE_FACTOR: u64 = 4;
/// The last reply understates a queue that grows. With a factor of 1, extra requests would keep it
/// growing.
pub(crate) const TOKEN_FACTOR: u64 = 2;
/// A withheld hedge is retried after a quarter of the time that its operation has already waited.
const NEXT_TRY_DIVISOR: u64 = 4;
/// How long a reply remains evidence of its replica's load: a quarter of the default timeout.
pub(crate) const RECENT: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests;
