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
    last_reply: Option<(Time, Time)>,
    /// The lowest latency seen.
    min_latency: Duration,
}

/// The requests that one operation has sent.
#[derive(Debug)]
pub(crate) struct SentRequests {
    /// The replicas contacted in this attempt.
    contacted: NodeList,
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
        let was_contacted = sent.contacted.contains(to);
        let replaces_silent = is_extra && !was_contacted && self.has_silent(now, sent.contacted);
        let replica = self.replicas.entry(to).or_insert(ReplicaLoad::UNKNOWN);

        // The first copy of a client's write is never an extra request, even to a replica that was
        // initially believed dead.
        let is_first_client_write = !was_contacted
            && matches!(request, Request::Put { origin, .. } if *origin != Origin::ReadRepair);
        if is_extra && !is_first_client_write {
            let waited = now.since(sent.last_to(to));
            if replica.is_early(now, waited) && !replaces_silent {
                return false;
            }
            if !replica.is_free(now, waited, sent) && !replica.try_spend_token(now, waited) {
                return false;
            }
            sent.extra.retain(|(node, _)| *node != to);
            sent.extra.push((to, now));
        } else {
            // A first request earns a fraction of a token.
            replica.tokens = MAX_TOKENS.min(replica.tokens + TOKENS_PER_REQUEST);
            if !is_extra {
                sent.asked_at = now;
                sent.extra.clear();
            }
        }

        sent.contacted.push(to);
        replica.last_sent = now;
        true
    }

    /// Returns true if one of `replicas` has not answered within [`RECENT`].
    fn has_silent(&self, now: Time, replicas: NodeList) -> bool {
        let is_silent = |node| {
            self.replicas.get(node).is_none_or(|replica| replica.recent_latency(now).is_none())
        };
        replicas.as_slice().iter().any(is_silent)
    }

    /// Records the latency of a reply. Its operation may already have ended.
    #[inline]
    pub(crate) fn on_answer(&mut self, now: Time, from: NodeId, sent: Time) {
        // A reordered reply says nothing about the replica's current queue.
        if let Some(replica) = self.replicas.get_mut(&from)
            && replica.last_reply.is_none_or(|(newest, _)| newest < sent)
        {
            replica.last_reply = Some((sent, now));
            replica.min_latency = replica.min_latency.min(now.since(sent));
        }
    }
}

impl ReplicaLoad {
    /// A replica that has not been sent anything yet.
    const UNKNOWN: ReplicaLoad = ReplicaLoad {
        tokens: MAX_TOKENS,
        last_sent: Time(0),
        last_reply: None,
        min_latency: Duration::MAX,
    };

    /// Returns true if an extra request needs no token. `waited` is the time since the operation's
    /// last request.
    fn is_free(&self, now: Time, waited: Duration, operation: &SentRequests) -> bool {
        let Some(latency) = self.recent_latency(now) else {
            return now.since(self.last_sent) >= RETRY_EVERY;
        };
        let is_idle = waited / IDLE_FACTOR >= latency - self.min_latency;

        // Under overload this is rare: an operation waits so long only if the replies take longer
        // than the time left.
        let time_left = operation.deadline.since(now);
        let is_last_chance =
            time_left <= now.since(operation.started) && latency <= waited && latency < time_left;
        is_idle || is_last_chance
    }

    /// Returns true if the replica is responsive, and `waited` is still below its minimum latency.
    fn is_early(&self, now: Time, waited: Duration) -> bool {
        waited < self.min_latency && self.recent_latency(now).is_some()
    }

    /// Spends a token on an extra request. Returns false if there is none, or if the request would
    /// wait in the queue for much of the time that the operation has `waited`.
    fn try_spend_token(&mut self, now: Time, waited: Duration) -> bool {
        if self.tokens < 1.0 {
            return false;
        }
        if let Some(latency) = self.recent_latency(now)
            && waited / TOKEN_FACTOR < latency - self.min_latency
        {
            return false;
        }
        self.tokens -= 1.0;
        true
    }

    /// Returns the latency of the newest reply, if it arrived within [`RECENT`].
    fn recent_latency(&self, now: Time) -> Option<Duration> {
        let (sent_at, replied_at) = self.last_reply?;
        if now.since(replied_at) < RECENT { Some(replied_at.since(sent_at)) } else { None }
    }
}

impl SentRequests {
    /// Returns the state of an operation that begins `now`.
    pub fn new(now: Time, deadline: Time) -> SentRequests {
        SentRequests {
            contacted: NodeList::NONE,
            asked_at: now,
            extra: Vec::new(),
            started: now,
            deadline,
        }
    }

    /// Starts a new attempt, forgetting which replicas were contacted.
    pub(crate) fn next_attempt(&mut self) {
        self.contacted = NodeList::NONE;
    }

    /// Returns when to retry a withheld hedge. The interval grows with the wait, so an operation
    /// needs few timers.
    pub(crate) fn next_try(&self, now: Time) -> Time {
        now + (now.since(self.asked_at) / NEXT_TRY_DIVISOR).max(Duration::MILLISECOND)
    }

    /// Returns when the operation began to wait for `replica`.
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
