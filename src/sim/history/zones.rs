//! Checks that the reads and writes of a key are linearizable, in O(n log n): the zone check of
//! Gibbons and Korach ("Testing Shared Memories", 1997).
//!
//! Written values must be unique. Take a write and the reads that returned its value, with f their
//! earliest finish and s their latest start. If f < s, the value must have been the newest one from
//! f to s: a forward zone. Otherwise some moment between s and f is enough: a backward zone. The
//! history is legal if and only if no read finished before its write began, no two forward zones
//! overlap, and no backward zone lies inside a forward one.
//!
//! An indeterminate write may take effect at any time, or never, so it counts as finishing at the
//! end of time.

use std::collections::BTreeMap;

use super::register::{Access, ValueId};

/// Returns whether the accesses are linearizable, or `None` unless all writes are unconditional and
/// their values unique.
pub fn is_linearizable(accesses: &[Access]) -> Option<bool> {
    // Model the initial nil as a write at tick 0.
    let mut zones = BTreeMap::from([(ValueId::Nil, ValueZone::default())]);
    for write in accesses.iter().filter(|access| access.writes.is_some() || access.adds.is_some()) {
        // The check cannot handle a condition, or an increment whose sum is unknown.
        if write.reads.is_some() {
            return None;
        }
        let value = write.writes?;

        let zone = ValueZone {
            write_start: write.start,
            earliest_finish: write.end,
            latest_start: write.start,
        };
        if zones.insert(value, zone).is_some() {
            return None;
        }
    }

    // Reads need a pass of their own, since a read may come before its write in the history.
    for read in accesses {
        let Some(value) = read.reads else { continue };
        let Some(zone) = zones.get_mut(&value) else { return Some(false) };
        if read.end < zone.write_start {
            return Some(false);
        }
        zone.earliest_finish = zone.earliest_finish.min(read.end);
        zone.latest_start = zone.latest_start.max(read.start);
    }
    Some(!contradict(zones.into_values()))
}

#[derive(Clone, Copy, Debug, Default)]
struct ValueZone {
    write_start: u64,
    earliest_finish: u64,
    latest_start: u64,
}

/// Returns true if two forward zones overlap, or a backward zone lies inside a forward one.
fn contradict(zones: impl Iterator<Item = ValueZone>) -> bool {
    let (mut forward, backward): (Vec<_>, Vec<_>) =
        zones.partition(|zone| zone.earliest_finish < zone.latest_start);
    forward.sort_by_key(|zone| zone.earliest_finish);

    // In this order, if any two forward zones overlap, then two neighbours do.
    if forward.windows(2).any(|pair| pair[1].earliest_finish < pair[0].latest_start) {
        return true;
    }

    // If no forward zones overlap, only the last one that begins before a backward zone can
    // surround it.
    backward.iter().any(|inner| {
        let earlier = forward.partition_point(|zone| zone.earliest_finish < inner.latest_start);
        forward[..earlier].last().is_some_and(|outer| inner.earliest_finish < outer.latest_start)
    })
}

#[cfg(test)]
mod tests {
    use kvsim_core::types::rng::Rng;

    use super::*;
    use crate::history::Action;
    use crate::history::register::accesses;
    use crate::history::testing::{self, played, value};

    #[test]
    fn matches_search_of_all_orders() {
        let rng = &mut Rng::from_seed(1);
        let mut violated = 0;
        for _ in 0..30_000 {
            let (length, overlap) = (1 + rng.below(8), 1 + rng.below(4));
            let mut history = played(rng, length, overlap, None);
            for _ in 0..rng.below(6) {
                if let Action::Read(read) = &mut history[rng.below(length) as usize].action {
                    *read = value(rng.below(length + 1));
                }
            }

            let expected = testing::is_linearizable(&history);
            assert_eq!(
                is_linearizable(&accesses(&history.iter().collect::<Vec<_>>())),
                Some(expected),
                "{history:#?}"
            );
            violated += u32::from(!expected);
        }
        assert!((5_000..25_000).contains(&violated), "{violated}");
    }
}
