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

use crate::types::{Duration, Time};

/// Returns the pause after a request to a busy replica whose answer `took` so long.
fn pause_after(took: Duration) -> Duration {
    took.times(PAUSE_FACTOR).min(MAX_PAUSE)
}

/// The pace of one node's hints to one replica.
///
/// Every node may have hints for that replica, and none knows of the others. So each begins with one hint, and gets room
/// for one more with every answer that shows no queue.
#[derive(Debug)]
pub struct HintPace {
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
    pub fn window(&self, now: Time) -> usize {
        if now < self.resume_at { 0 } else { self.window }
    }

    /// Returns the end of the last pause.
    pub fn resume_at(&self) -> Time {
        self.resume_at
    }

    /// Notes the answer to a hint, which `took` so long. The window grows to at most `max_window`.
    pub fn on_answer(&mut self, now: Time, took: Duration, max_window: usize) {
        self.fastest = self.fastest.min(took);
        // A slow network also varies more.
        let has_queued = took.minus(self.fastest) > QUICK_ANSWER.max(self.fastest.divided_by(JITTER_DIVISOR));
        self.window = if has_queued { 1 } else { max_window.min(self.window + 1) };

        // The pause does not depend on `fastest`: hints that begin during an overload take its queue for the network.
        self.resume_at = if took > QUICK_ANSWER { now.plus(pause_after(took)) } else { now };
    }

    /// Notes that a hint has got no answer.
    pub fn on_silence(&mut self) {
        self.window = 1;
    }
}

/// An answer within this time causes no pause. It allows for a round trip and a sync.
pub const QUICK_ANSWER: Duration = Duration::from_millis(25);
/// The longest pause: that after an answer which took a client's default timeout.
pub const MAX_PAUSE: Duration = Duration::SECOND.times(PAUSE_FACTOR);
/// A busy replica has a request of one sender for a fifth of the time.
const PAUSE_FACTOR: u64 = 4;
/// An answer that takes up to a quarter longer than the fastest one shows no queue.
const JITTER_DIVISOR: u64 = 4;
