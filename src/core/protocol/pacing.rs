//! The pace of background work: hints and the pages of a stream yield to clients, and still end.
//!
//! A replica serves its requests in the order of their arrival. A window alone does not protect its clients: a sender that
//! keeps W requests in flight takes all spare capacity, and makes every request wait for W / (spare capacity). Near
//! capacity that is longer than a client's timeout. If each late write then leaves a hint, the overload keeps itself alive.
//!
//! So a sender treats a slow answer as a sign of a queue, as LEDBAT does (RFC 6817). It then sends one request at a time,
//! and after each answer pauses for longer than that answer took. The longer the queue, the less it sends.
//! The pause is at most [`MAX_PAUSE`], so the work goes on under any load.
//!
//! Pacing only delays requests, as the network may. No guarantee about data depends on it.

use std::collections::BTreeMap;

use crate::types::{Duration, NodeId, Time};

/// Returns the pause after a request to a busy replica whose answer `took` so long.
fn pause_after(took: Duration) -> Duration {
    took.times(PAUSE_FACTOR).min(MAX_PAUSE)
}

/// The pace of one node's hints to one replica.
///
/// Every node may have hints for that replica, and none knows of the others. So each begins with one hint, and gets room
/// for one more with every answer that shows no queue.
#[derive(Debug)]
pub(crate) struct HintPace {
    /// The most hints in flight.
    window: usize,
    resume_at: Time,
    /// The shortest time that an answer has taken. It is the network's share, and no sign of a queue.
    fastest: Duration,
}

impl Default for HintPace {
    fn default() -> HintPace {
        HintPace { window: 1, resume_at: Time(0), fastest: Duration::MAX }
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

    /// Notes the answer to a hint, which `took` so long. The window grows to at most `max_window`.
    pub(crate) fn on_answer(&mut self, now: Time, took: Duration, max_window: usize) {
        self.fastest = self.fastest.min(took);
        // A slow network also varies more.
        let has_queued = took.minus(self.fastest) > QUICK_ANSWER.max(self.fastest.divided_by(JITTER_DIVISOR));
        self.window = if has_queued { 1 } else { max_window.min(self.window + 1) };

        // The pause does not depend on `fastest`: hints that begin during an overload take its queue for the network.
        self.resume_at = if took > QUICK_ANSWER { now.plus(pause_after(took)) } else { now };
    }

    /// Notes that a hint has got no answer.
    pub(crate) fn on_silence(&mut self) {
        self.window = 1;
    }
}

/// The pace of the streams of one ring change or repair.
///
/// A large page is slow on an idle node too, so here the sign of a queue is a slow answer to a client's request. Without
/// clients, streams run at full speed. The leader sees only the requests that it coordinates itself.
#[derive(Debug, Default)]
pub(crate) struct StreamPace {
    nodes: BTreeMap<NodeId, NodePace>,
}

#[derive(Debug)]
struct NodePace {
    /// The shortest time that an answer has taken during the change.
    fastest: Duration,
    /// The time until which the node counts as busy.
    busy_until: Time,
    /// The time of its next request, if it is busy.
    resume_at: Time,
}

impl StreamPace {
    /// Returns true if a stream may send a new request to `node`, and notes it as sent.
    pub(crate) fn admit(&mut self, now: Time, node: NodeId) -> bool {
        let Some(pace) = self.nodes.get_mut(&node) else { return true };
        if now < pace.busy_until && now < pace.resume_at {
            return false;
        }
        // The answer will set the real pause. Until then, no other request goes to a busy node.
        pace.resume_at = now.plus(MAX_PAUSE);
        true
    }

    /// Notes the answer to a request of the change, which `took` so long.
    pub(crate) fn on_answer(&mut self, now: Time, node: NodeId, took: Duration) {
        self.measure(node, took).resume_at = now.plus(pause_after(took));
    }

    /// Notes the answer to a client's request, which `took` so long.
    pub(crate) fn on_client_answer(&mut self, now: Time, node: NodeId, took: Duration) {
        let pace = self.measure(node, took);
        // A slow network also varies more.
        if took.minus(pace.fastest) > MAX_CLIENT_DELAY.max(pace.fastest) {
            pace.busy_until = now.plus(BUSY_FOR);
        }
    }

    fn measure(&mut self, node: NodeId, took: Duration) -> &mut NodePace {
        let pace =
            self.nodes.entry(node).or_insert(NodePace { fastest: took, busy_until: Time(0), resume_at: Time(0) });
        pace.fastest = pace.fastest.min(took);
        pace
    }
}

/// Streams yield once a client's request has waited so long: a tenth of the default timeout, and the time of a few pages.
const MAX_CLIENT_DELAY: Duration = Duration::from_millis(100);
/// The time for which streams yield after that. It lets the queue drain before they try full speed again.
const BUSY_FOR: Duration = Duration::SECOND;
/// An answer within this time causes no pause. It allows for a round trip and a sync.
pub const QUICK_ANSWER: Duration = Duration::from_millis(25);
/// The longest pause: that after an answer which took a client's default timeout.
pub const MAX_PAUSE: Duration = Duration::SECOND.times(PAUSE_FACTOR);
/// A busy replica has a request of one sender for a fifth of the time.
const PAUSE_FACTOR: u64 = 4;
/// An answer that takes up to a quarter longer than the fastest one shows no queue.
const JITTER_DIVISOR: u64 = 4;

#[cfg(test)]
mod tests;
