//! The requests of a trace: what they do, when they arrive, and the values that they write.

use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Key, Time, Value};

use super::padded;
use crate::api::latency::exponential;

/// One row of a trace.
#[derive(Debug)]
pub struct TracedRequest {
    /// Its key.
    pub key: Key,
    /// What it does with that.
    pub action: TracedAction,
    /// When it arrives, if the trace has times.
    pub slot: Option<Slot>,
}

/// What a row of a trace does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TracedAction {
    /// Reads the key.
    Get,
    /// Writes a made-up value.
    Put {
        /// Its bytes; `None` for as many as make it unique.
        size: Option<usize>,
    },
    /// Deletes the key.
    Delete,
}

/// A span of a run, over which some requests arrive at random, in their order.
#[derive(Clone, Copy, Default, Debug)]
pub struct Slot {
    /// Its start.
    pub from_us: f64,
    /// Its end, before which they arrive.
    pub to_us: f64,
    /// The number of those that are still to come, with this one.
    pub rows: u64,
}

impl Slot {
    /// Draws the next arrival, which follows the one at `last_us`. It is the earliest of `rows`
    /// uniform points in the rest of the slot.
    pub(super) fn draw(self, last_us: f64, rng: &mut Rng) -> f64 {
        let start = self.from_us.max(last_us);
        let share = -libm::expm1(-exponential(rng) / self.rows as f64);
        (start + share * (self.to_us - start)).min(self.to_us.next_down()).max(start)
    }
}

/// Returns the value of the `nth` write of a run that has `started` at this time. It has exactly
/// `size` bytes. If those are too few for a unique id, it still differs from its neighbours.
pub(crate) fn made_up_value(started: Time, nth: u64, size: Option<usize>) -> Value {
    const DIGITS: &[u8; 62] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let id = format!("{}.{nth}", started.0);
    match size {
        Some(size) if size < id.len() => {
            let numbers = std::iter::successors(Some(started.0 + nth), |rest| Some(rest / 62));
            numbers.take(size).map(|rest| DIGITS[(rest % 62) as usize]).collect::<Vec<_>>().into()
        }
        _ => padded(id, size.unwrap_or(0)),
    }
}
