//! Splits a measurement into *rounds* of 100 ms, to show how much its throughput varies.
//!
//! The workers do not pause between rounds, because background work such as fsyncs would catch up
//! in the pauses. Each operation counts in the round in which it ends. So a fixed number of
//! operations has rounds too, as many as fit into its time.

use std::time::Duration;

use crate::command::numbers::grouped;

/// The number of successful operations in each round.
#[derive(Debug, Default)]
pub struct RoundCounts(pub Vec<u64>);

impl RoundCounts {
    /// Counts an operation that ended this long after the start of the measurement.
    pub fn record(&mut self, ended: Duration) {
        self.add(whole_rounds(ended), 1);
    }

    /// Adds the counts of another thread.
    pub fn merge(&mut self, other: &RoundCounts) {
        for (round, ops) in other.0.iter().enumerate() {
            self.add(round, *ops);
        }
    }

    fn add(&mut self, round: usize, ops: u64) {
        if round >= self.0.len() {
            self.0.resize(round + 1, 0);
        }
        self.0[round] += ops;
    }

    /// Returns the spread of a measurement in which `ops` operations succeeded in the `elapsed`
    /// time. Returns `None` if it had fewer than two rounds, or if none were counted.
    pub fn spread(&self, ops: u64, elapsed: Duration) -> Option<Spread> {
        let rounds = whole_rounds(elapsed);
        if rounds < 2 || self.0.is_empty() {
            return None;
        }

        // The last round includes the remaining time, which may be too short for a rate of its own.
        // The rounds then cover the whole measurement, so its mean lies within their range.
        let earlier = (0..rounds - 1).map(|round| self.0.get(round).copied().unwrap_or(0));
        let last_ops = ops - earlier.clone().sum::<u64>();
        let last_time = elapsed - ROUND * (rounds - 1) as u32;
        let last_rate = last_ops as f64 / last_time.as_secs_f64();

        let rates = earlier.map(|ops| ops as f64 / ROUND.as_secs_f64());
        let min = rates.clone().fold(last_rate, f64::min);
        let max = rates.fold(last_rate, f64::max);
        Some(Spread { min: min.round() as u64, max: max.round() as u64 })
    }
}

/// The operations per second of the slowest round and of the fastest.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Spread {
    pub min: u64,
    pub max: u64,
}

impl Spread {
    /// The heading of the column that follows the mean.
    pub const HEADING: &str = "(min to max)";

    /// Returns the cell under [`Spread::HEADING`] for a measurement of `ops` successful operations.
    pub fn cell(spread: Option<Spread>, ops: u64) -> String {
        match spread {
            _ if ops == 0 => "-".to_owned(),
            Some(Spread { min, max }) => format!("({} to {})", grouped(min), grouped(max)),
            None => "(run too short)".to_owned(),
        }
    }
}

fn whole_rounds(time: Duration) -> usize {
    (time.as_millis() as u64 / ROUND.as_millis() as u64) as usize
}

/// A default measurement has ten rounds, and each includes one periodic fsync.
pub const ROUND: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests;
