//! Sizes each batch of writes by the time that the last one took.
//!
//! A large batch shares its fsyncs and its messages. But a node starts all its writes at once, so
//! other clients wait behind them. If they outlast the interval of resends, they are sent twice.

use kvsim_core::protocol::operation::RETRY_EVERY;
use kvsim_core::types::Duration;

use crate::engine::live::bulk::MAX_WRITES;

#[derive(Debug)]
pub(in crate::engine::live) struct Pace {
    /// The number of writes in the next batch.
    pub size: usize,
    /// The shortest time of any batch, which estimates the part that a smaller one would not save.
    fastest: Option<Duration>,
}

impl Pace {
    pub fn new() -> Pace {
        Pace { size: FIRST_SIZE, fastest: None }
    }

    /// Takes the time of a batch of so many `writes`, each of which may take `timeout`.
    pub fn observe(&mut self, writes: usize, took: Duration, timeout: Duration) {
        let fastest = self.fastest.map_or(took, |fastest| fastest.min(took));
        self.fastest = Some(fastest);

        // On a slow disk or network even one write takes long, and small batches would not help.
        let target = RETRY_EVERY.max(fastest * 2).min(timeout / 4);
        let fitting = writes as u64 * target.as_micros() / took.as_micros().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(MAX_WRITES);
        if took > target {
            self.size = fitting.clamp(MIN_SIZE, self.size);
        } else if writes >= self.size {
            self.size = fitting.min(2 * self.size).min(MAX_WRITES);
        }
    }
}

const FIRST_SIZE: usize = 256;
const MIN_SIZE: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size after many batches, each of which takes `fixed` and `each` microseconds.
    fn settled(pace: &mut Pace, fixed: u64, each: u64) -> usize {
        for _ in 0..20 {
            let took = Duration::from_micros(fixed + each * pace.size as u64);
            pace.observe(pace.size, took, Duration::from_secs(2));
        }
        pace.size
    }

    #[test]
    fn size_follows_the_speed_of_the_nodes() {
        let mut pace = Pace::new();
        assert_eq!(settled(&mut pace, 1_000, 5), MAX_WRITES);
        assert_eq!(settled(&mut pace, 0, 100), 500);
        assert_eq!(settled(&mut pace, 0, 100_000), MIN_SIZE);
        assert_eq!(settled(&mut pace, 1_000, 5), MAX_WRITES);
    }

    #[test]
    fn latency_does_not_shrink_batches_unless_they_near_the_timeout() {
        assert_eq!(settled(&mut Pace::new(), 200_000, 5), MAX_WRITES);
        assert_eq!(settled(&mut Pace::new(), 900_000, 5), MIN_SIZE);
    }
}
