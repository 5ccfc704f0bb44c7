//! Throttles background work, so that it yields to client requests but still finishes. That work is
//! the delivery of [hints](super::hints), and the *streams* that copy ranges page by page in a
//! [ring change](super::ring_change) or a repair.
//!
//! A replica serves requests in arrival order. A fixed limit on the requests in flight (a *window*)
//! does not protect its clients: a sender with a window of W takes all spare capacity, and delays
//! every request by W / (spare capacity). Near saturation that delay exceeds the client timeout. If
//! each late write then leaves a hint, the overload sustains itself.
//!
//! So a sender treats a slow reply as a sign of queueing, like LEDBAT (RFC 6817). It then sends one
//! request at a time, and pauses after each reply for a multiple of its latency. The pause is
//! capped at [`MAX_PAUSE`], so background work makes progress under any load.
//!
//! Pacing only delays requests, as the network may. No guarantee about data depends on it.

use std::collections::BTreeMap;

use crate::types::{Duration, NodeId, Time};

/// Returns the pause that follows a reply with this `latency` from a busy replica.
fn pause_after(latency: Duration) -> Duration {
    (latency * PAUSE_FACTOR).min(MAX_PAUSE)
}

/// The pace of one node's hints to one replica.
///
/// Every node may have hints for that replica, and they do not coordinate. So each starts with a
/// window of one hint, and grows it by one with every reply that shows no queueing.
#[derive(Debug)]
pub(crate) struct HintPace {
    /// The maximum number of hints in flight.
    window: usize,
    resume_at: Time,
    /// The lowest latency seen, which is attributed to the network rather than to queueing.
    min_latency: Duration,
}

impl Default for HintPace {
    fn default() -> HintPace {
        HintPace { window: 1, resume_at: Time(0), min_latency: Duration::MAX }
    }
}

impl HintPace {
    /// Returns the number of hints that may be in flight `now`.
    pub(crate) fn window(&self, now: Time) -> usize {
        if now < self.resume_at { 0 } else { self.window }
    }

    /// Returns the end of the last pause.
    pub(crate) fn resume_at(&self) -> Time {
        self.resume_at
    }

    /// Records the latency of a reply to a hint. The window grows to at most `max_window`.
    pub(crate) fn on_answer(&mut self, now: Time, latency: Duration, max_window: usize) {
        self.min_latency = self.min_latency.min(latency);
        // The threshold scales with latency, because a slow network has more jitter.
        let threshold = QUICK_ANSWER.max(self.min_latency / JITTER_DIVISOR);
        let has_queued = latency - self.min_latency > threshold;
        self.window = if has_queued { 1 } else { max_window.min(self.window + 1) };

        // If the hints began during an overload, `min_latency` includes queueing time, and
        // `has_queued` misses the queue. So the pause depends on the absolute latency.
        self.resume_at = if latency > QUICK_ANSWER { now + pause_after(latency) } else { now };
    }

    /// Records that a hint has timed out.
    pub(crate) fn on_silence(&mut self) {
        self.window = 1;
    }
}

/// The pace of the streams of one ring change or repair.
///
/// A large page is slow on an idle node too, so a node counts as *busy* only after a slow reply to
/// a client's request. Without clients, streams run at full speed. The leader, which runs the
/// streams, sees only the client requests that it coordinates itself.
#[derive(Debug, Default)]
pub(crate) struct StreamPace {
    nodes: BTreeMap<NodeId, NodePace>,
}

#[derive(Debug)]
struct NodePace {
    /// The lowest latency seen during the change.
    min_latency: Duration,
    /// The time until which the node counts as busy.
    busy_until: Time,
    /// The time of its next request, if it is busy.
    resume_at: Time,
}

impl StreamPace {
    /// Returns true if a stream may send a new request to `node`, and records it as sent.
    pub(crate) fn admit(&mut self, now: Time, node: NodeId) -> bool {
        let Some(pace) = self.nodes.get_mut(&node) else { return true };
        if now < pace.busy_until && now < pace.resume_at {
            return false;
        }
        // The reply will set the real pause. Until then, no other request goes to a busy node.
        pace.resume_at = now + MAX_PAUSE;
        true
    }

    /// Records the latency of one of the change's own requests.
    pub(crate) fn on_answer(&mut self, now: Time, node: NodeId, latency: Duration) {
        self.measure(node, latency).resume_at = now + pause_after(latency);
    }

    /// Records the latency of a client request.
    pub(crate) fn on_client_answer(&mut self, now: Time, node: NodeId, latency: Duration) {
        let pace = self.measure(node, latency);
        // The threshold scales with latency, because a slow network has more jitter.
        let threshold = MAX_CLIENT_DELAY.max(pace.min_latency);
        if latency - pace.min_latency > threshold {
            pace.busy_until = now + BUSY_FOR;
        }
    }

    /// Updates the minimum latency of `node`, and returns its pace.
    fn measure(&mut self, node: NodeId, latency: Duration) -> &mut NodePace {
        let pace = self.nodes.entry(node).or_insert(NodePace {
            min_latency: latency,
            busy_until: Time(0),
            resume_at: Time(0),
        });
        pace.min_latency = pace.min_latency.min(latency);
        pace
    }
}

/// The queueing delay at which streams yield to clients: a tenth of the default timeout, or a few
/// pages' worth.
const MAX_CLIENT_DELAY: Duration = Duration::from_millis(100);
/// How long streams yield after a slow client reply, so that the queue can drain.
const BUSY_FOR: Duration = Duration::SECOND;
/// A reply within this time causes no pause. It allows for a round trip and an fsync.
pub const QUICK_ANSWER: Duration = Duration::from_millis(25);
/// The maximum pause, reached when a reply takes as long as the default client timeout.
pub const MAX_PAUSE: Duration = Duration::SECOND.times(PAUSE_FACTOR);
/// Each sender keeps a request outstanding at a busy replica for a fifth of the time.
const PAUSE_FACTOR: u64 = 4;
/// Latency up to a quarter above the minimum counts as jitter, not as queueing.
const JITTER_DIVISOR: u64 = 4;

#[cfg(test)]
mod tests;
