//! The budget for a coordinator's extra requests: re-sends to a silent replica, and hedged reads to a further one.
//!
//! An extra request helps if a message was lost, or if one replica is dead or slow. If all replicas are busy it only adds
//! load, and late answers cause still more extra requests (Bronson et al., "Metastable Failures in Distributed Systems",
//! 2021). A fixed share of extra requests would prevent that, but it would also fail most reads of a replica that has just
//! died. So the budget applies only to replicas that may be busy:
//!
//! | the replica | an extra request to it is free if |
//! |---|---|
//! | has answered within [`RECENT`] | the operation has waited [`IDLE_FACTOR`] times as long as that answer was delayed |
//! | the same, in the second half of the operation's time | it has waited as long as that answer took, and as much time is left |
//! | has not | it was sent nothing for [`RETRY_EVERY`]: the request is a probe |
//!
//! The delay of an answer is its time above the replica's fastest answer, as in TCP Vegas, so a slow network does not look
//! like a queue. A network that has become slower does. The second row lets operations succeed there all the same.
//!
//! Any other extra request takes a token of that replica. Each first request earns a share of a token, as in Finagle's
//! retry budget. Without a token the request is not sent. To the operation that is a lost message, so no guarantee
//! depends on the budget, and the operation's next timer tries again.
//!
//! A request carries the time of its sending, and its answer returns it, like a TCP timestamp (RFC 7323). Otherwise a late
//! answer to the first copy would look like a quick answer to the last.
//!
//! Hints and ring changes need no budget, because their windows bound them.

use std::collections::BTreeMap;

use super::message::Request;
use super::operation::{NodeList, RETRY_EVERY, WIDEN_AFTER};
use crate::types::{Duration, NodeId, Time};

/// The settings of a coordinator's hedged reads and re-sends.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ResendOptions {
    /// The time after which a read asks further replicas. With `None` it never does.
    pub hedge: Option<Duration>,
    /// The extra requests that a busy replica may get, as a share of its first requests, from 0 to 1. `None` is no limit.
    pub budget: Option<f64>,
}

impl Default for ResendOptions {
    fn default() -> ResendOptions {
        ResendOptions { hedge: Some(WIDEN_AFTER), budget: Some(0.1) }
    }
}

/// The budget of one coordinator. All times are monotonic.
#[derive(Debug)]
pub struct ResendBudget {
    share: Option<f64>,
    replicas: BTreeMap<NodeId, ReplicaLoad>,
}

/// The coordinator's knowledge of how busy a replica is.
#[derive(Debug)]
struct ReplicaLoad {
    tokens: f64,
    last_sent: Time,
    /// The newest request that it has answered: the time of the sending, and that of the answer.
    answered: Option<(Time, Time)>,
    /// The shortest time that an answer has taken.
    fastest: Duration,
}

/// The requests that one operation has sent.
#[derive(Debug)]
pub struct SentRequests {
    /// The replicas that have got a request in this attempt.
    asked: NodeList,
    /// The time of the last request that no timer has caused.
    asked_at: Time,
    /// The last extra request to each replica since then.
    extra: Vec<(NodeId, Time)>,
    started: Time,
    deadline: Time,
}

impl ResendBudget {
    /// Returns a full budget. `share` is [`ResendOptions::budget`].
    pub fn new(share: Option<f64>) -> ResendBudget {
        ResendBudget { share, replicas: BTreeMap::new() }
    }

    /// Returns true if an operation may send `request`, and notes it as sent. `is_retry` says that the operation's timer
    /// has caused it.
    #[inline]
    pub fn admit(&mut self, now: Time, sent: &mut SentRequests, to: NodeId, request: &Request, is_retry: bool) -> bool {
        let Some(share) = self.share else { return true };
        let unknown = ReplicaLoad { tokens: MAX_TOKENS, last_sent: Time(0), answered: None, fastest: Duration::MAX };
        let replica = self.replicas.entry(to).or_insert(unknown);

        // Every replica needs a write once, also one that was believed dead at first.
        if is_retry && (sent.asked.contains(to) || !matches!(request, Request::Put { .. })) {
            if !replica.is_free(now, now.since(sent.last_to(to)), sent) {
                if replica.tokens < 1.0 {
                    return false;
                }
                replica.tokens -= 1.0;
            }
            sent.extra.retain(|(node, _)| *node != to);
            sent.extra.push((to, now));
        } else {
            replica.tokens = MAX_TOKENS.min(replica.tokens + share);
            if !is_retry {
                sent.asked_at = now;
                sent.extra.clear();
            }
        }
        sent.asked.push(to);
        replica.last_sent = now;
        true
    }

    /// Notes the answer to a request that was `sent` at that time. Its operation may have ended.
    #[inline]
    pub fn on_answer(&mut self, now: Time, from: NodeId, sent: Time) {
        // An answer that others have overtaken says nothing about the replica's present queue.
        if let Some(replica) = self.replicas.get_mut(&from)
            && replica.answered.is_none_or(|(newest, _)| newest < sent)
        {
            replica.answered = Some((sent, now));
            replica.fastest = replica.fastest.min(now.since(sent));
        }
    }
}

impl ReplicaLoad {
    /// Returns true if an operation that has `waited` so long since its last request needs no token for another.
    fn is_free(&self, now: Time, waited: Duration, operation: &SentRequests) -> bool {
        let Some((sent, at)) = self.answered.filter(|(_, at)| now.since(*at) < RECENT) else {
            return now.since(self.last_sent) >= RETRY_EVERY;
        };
        let took = at.since(sent);
        let is_idle = waited.divided_by(IDLE_FACTOR) >= took.minus(self.fastest);

        // Under overload this is rare: an operation waits so long only if the answers take longer than the time left.
        let left = operation.deadline.since(now);
        let is_last_chance = left <= now.since(operation.started) && took <= waited && took < left;
        is_idle || is_last_chance
    }
}

impl SentRequests {
    /// Returns the state of an operation that begins `now`.
    pub fn new(now: Time, deadline: Time) -> SentRequests {
        SentRequests { asked: NodeList::NONE, asked_at: now, extra: Vec::new(), started: now, deadline }
    }

    /// Begins an attempt, in which the requests so far do not count.
    pub fn next_attempt(&mut self) {
        self.asked = NodeList::NONE;
    }

    fn last_to(&self, replica: NodeId) -> Time {
        self.extra.iter().find(|(node, _)| *node == replica).map_or(self.asked_at, |(_, at)| *at)
    }
}

/// Enough for the retries of a few operations, and too few to keep a replica busy.
const MAX_TOKENS: f64 = 10.0;
/// Waits in a queue vary widely. With a smaller factor, hedges make the queues of a nearly full cluster longer.
pub const IDLE_FACTOR: u64 = 4;
/// The time for which an answer tells how busy its replica is: a quarter of the default timeout.
pub const RECENT: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests;
