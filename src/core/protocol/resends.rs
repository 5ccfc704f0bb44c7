//! The retry budget, which decides whether a coordinator may send a request to a replica.
//!
//! *Regular* requests are always sent. The budget limits *extra* requests: resends, hedges (reads
//! of one more replica, because another is slow), and *speculative* read repairs, which a get sends
//! while it still expects a reply that may make them unnecessary. One kind of extra request is
//! exempt: see [`RequestClass`]. Hints and ring changes are [paced](super::pacing) instead.
//!
//! # Measurements
//! - A replica is *responsive* if it has replied within [`RECENT`], and otherwise *silent*.
//! - Its *latency* is that of its last reply. Its *delay* is the latency minus the lowest latency
//!   ever seen. As in TCP Vegas, this estimates the time in its queue, apart from the network.
//! - An operation's *wait* for a replica starts with its last regular request, and again with each
//!   extra request to that replica.
//!
//! # Rules
//! The first rule that matches an extra request applies:
//!
//! | rule | replica | condition | request |
//! |---|---|---|---|
//! | 1. too early | responsive | wait < lowest latency | withheld |
//! | 2. idle | responsive | delay <= wait / [`IDLE_FACTOR`] | sent |
//! | 3. last chance | responsive | half the timeout gone, latency <= wait and < time left | sent |
//! | 4. probe | silent | it was sent nothing for [`RETRY_EVERY`] | sent |
//! | 5. paid | responsive | it has a token, and delay <= wait / [`TOKEN_FACTOR`] | sent |
//! | | silent | it has a token | sent |
//! | 6. otherwise | | | withheld |
//!
//! Rule 1 is skipped if the request goes to a new replica, in place of a silent one. Rule 5 spends
//! the token. Each regular request earns its replica a fraction of a token, as in Finagle.
//!
//! The operation treats a withheld request as a lost message, so no guarantee depends on the
//! budget. Its next timer tries again, and a hedge is [tried sooner](SentRequests::next_try).
//!
//! # Reasons
//! An extra request helps if a message was lost, or if one replica is dead or slow. If all replicas
//! are busy it only adds load, and late replies cause still more extra requests (Bronson et al.,
//! "Metastable Failures in Distributed Systems", 2021). Tokens alone would limit that, but would
//! also fail most reads of a replica that has just died. So rules 2 to 4 need no token.
//!
//! - Rule 1: a coordinator that starts during an overload sees only slow replies. It measures no
//!   delay, so rule 2 would admit everything.
//! - Rule 3: a network that becomes slower looks like a queue, but operations should still succeed.
//! - Rule 5: if the spare capacity is below the fraction that a request earns, paid requests alone
//!   would sustain an overload. With the condition on the delay, the replica with the longest queue
//!   gets almost no extra requests, and its queue drains.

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
    /// When any operation last sent the replica a request.
    last_sent: Time,
    /// The newest request that the replica has answered.
    last_reply: Option<RoundTrip>,
    /// The lowest latency seen.
    min_latency: Duration,
}

#[derive(Clone, Copy, Debug)]
struct RoundTrip {
    sent_at: Time,
    replied_at: Time,
}

/// The requests that one operation has sent.
#[derive(Debug)]
pub(crate) struct SentRequests {
    /// The replicas contacted in this attempt.
    contacted: NodeList,
    /// The send time of the last regular request, to any replica.
    last_regular_at: Time,
    /// The last extra request to each replica since then.
    extra: Vec<(NodeId, Time)>,
    started: Time,
    deadline: Time,
}

/// How the budget treats a request.
#[derive(Clone, Copy, Debug)]
enum RequestClass {
    /// Not an extra request. It is always sent, and earns a fraction of a token.
    Regular,
    /// An extra request that is sent only if the [rules](self#rules) allow it.
    Limited,
    /// An extra request that is the first copy of a put for its replica, which was perhaps believed
    /// dead at first. Any put but a read repair qualifies. It is treated like a regular request,
    /// except that it restarts no wait.
    FirstWrite,
}

impl RequestClass {
    /// Classifies `request`. `was_contacted` is true if this attempt has sent to its replica.
    #[inline]
    fn new(request: &Request, is_extra: bool, was_contacted: bool) -> RequestClass {
        match request {
            _ if !is_extra => RequestClass::Regular,
            Request::Put { origin: Origin::ReadRepair, .. } => RequestClass::Limited,
            Request::Put { .. } if !was_contacted => RequestClass::FirstWrite,
            _ => RequestClass::Limited,
        }
    }
}

impl ResendBudget {
    /// Returns true if an operation may send `request`, and then records it as sent.
    #[inline]
    pub(crate) fn admit(
        &mut self,
        now: Time,
        operation: &mut SentRequests,
        to: NodeId,
        request: &Request,
        is_extra: bool,
    ) -> bool {
        let was_contacted = operation.contacted.contains(to);
        let replaces_silent =
            is_extra && !was_contacted && self.has_silent(now, operation.contacted);
        let replica = self.replicas.entry(to).or_insert(ReplicaLoad::UNKNOWN);

        match RequestClass::new(request, is_extra, was_contacted) {
            RequestClass::Regular => {
                replica.earn_tokens();
                operation.restart_all_waits(now);
            }
            RequestClass::Limited => {
                let waited = now.since(operation.wait_start(to));
                if replica.is_too_early(now, waited) && !replaces_silent {
                    return false;
                }
                let is_allowed =
                    replica.is_free(now, waited, operation) || replica.try_spend_token(now, waited);
                if !is_allowed {
                    return false;
                }
                operation.restart_wait(now, to);
            }
            RequestClass::FirstWrite => replica.earn_tokens(),
        }

        operation.contacted.push(to);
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
    ///
    /// The reply echoes its request's `sent_at`, like a TCP timestamp (RFC 7323). Otherwise a late
    /// reply to the first copy would look like a quick reply to the last.
    #[inline]
    pub(crate) fn on_answer(&mut self, now: Time, from: NodeId, sent_at: Time) {
        // A reordered reply says nothing about the replica's current queue.
        if let Some(replica) = self.replicas.get_mut(&from)
            && replica.last_reply.is_none_or(|last| last.sent_at < sent_at)
        {
            replica.last_reply = Some(RoundTrip { sent_at, replied_at: now });
            replica.min_latency = replica.min_latency.min(now.since(sent_at));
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

    /// Returns true if the replica is responsive, but has never replied this fast (rule 1).
    fn is_too_early(&self, now: Time, waited: Duration) -> bool {
        waited < self.min_latency && self.recent_latency(now).is_some()
    }

    /// Returns true if an extra request needs no token (rules 2 to 4).
    fn is_free(&self, now: Time, waited: Duration, operation: &SentRequests) -> bool {
        let Some(latency) = self.recent_latency(now) else {
            // The replica is silent, so only a probe is free.
            return now.since(self.last_sent) >= RETRY_EVERY;
        };
        let delay = latency - self.min_latency;
        let is_idle = delay <= waited / IDLE_FACTOR;

        // Under overload a last chance is rare: an operation waits so long only if the replies take
        // longer than the time left.
        let time_left = operation.deadline.since(now);
        let is_in_second_half = time_left <= now.since(operation.started);
        let is_last_chance = is_in_second_half && latency <= waited && latency < time_left;
        is_idle || is_last_chance
    }

    /// Spends a token on an extra request (rule 5). Returns false if there is none, or if the
    /// operation has not `waited` long enough for the replica's delay.
    fn try_spend_token(&mut self, now: Time, waited: Duration) -> bool {
        if self.tokens < 1.0 {
            return false;
        }
        if let Some(latency) = self.recent_latency(now) {
            let delay = latency - self.min_latency;
            if delay > waited / TOKEN_FACTOR {
                return false;
            }
        }
        self.tokens -= 1.0;
        true
    }

    fn earn_tokens(&mut self) {
        self.tokens = MAX_TOKENS.min(self.tokens + TOKENS_PER_REQUEST);
    }

    /// Returns the latency of the newest reply, or `None` if the replica is silent.
    fn recent_latency(&self, now: Time) -> Option<Duration> {
        let RoundTrip { sent_at, replied_at } = self.last_reply?;
        if now.since(replied_at) < RECENT { Some(replied_at.since(sent_at)) } else { None }
    }
}

impl SentRequests {
    /// Returns the state of an operation that begins `now`.
    pub fn new(now: Time, deadline: Time) -> SentRequests {
        SentRequests {
            contacted: NodeList::NONE,
            last_regular_at: now,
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
        now + (now.since(self.last_regular_at) / NEXT_TRY_DIVISOR).max(Duration::MILLISECOND)
    }

    /// Returns the time of the last extra request to `replica`, or else of the last regular one.
    fn wait_start(&self, replica: NodeId) -> Time {
        match self.extra.iter().find(|(node, _)| *node == replica) {
            Some((_, sent_at)) => *sent_at,
            None => self.last_regular_at,
        }
    }

    fn restart_wait(&mut self, now: Time, replica: NodeId) {
        self.extra.retain(|(node, _)| *node != replica);
        self.extra.push((replica, now));
    }

    fn restart_all_waits(&mut self, now: Time) {
        self.last_regular_at = now;
        self.extra.clear();
    }
}

/// A busy replica gets one extra request for every ten regular requests.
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
