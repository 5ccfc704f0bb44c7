//! The compaction policy: chooses which segments to compact, and when to close the open segment
//! early.
//!
//! A compaction copies the needed records of a *run* of adjacent closed segments into one new
//! segment. The rest is *garbage*. These records can be garbage:
//!
//! - A *hidden* entry, which a later record has replaced or discarded. It is always garbage, and so
//!   is an outdated [control record](super::control), such as an old topology.
//! - A [*droppable*](super#floors-and-promises) entry: a tombstone or an expired value that repair
//!   has released. It is garbage only if the segments before the run are *clean*, which means
//!   without hidden entries. Otherwise a replay could bring back the value that it has replaced.
//! - A *discard*, the record that drops the entries of token ranges. It is garbage only if the run
//!   begins with the oldest segment, because it may still apply to entries in older ones.
//!
//! [`choose`] takes the first of these steps that applies:
//!
//! 1. Compact the run with the most garbage, among those that are at least half garbage.
//! 2. If the table is *cluttered* with droppable entries, which use memory too, compact the oldest
//!    segments that hold such entries or are not clean, however little garbage they have.
//! 3. Close the open segment, if that lets step 1 or 2 reach its garbage.
//!
//! Step 1 skips the newest closed segment, unless the WAL is *wasteful*: several times the size of
//! its live records. That happens after a clear or a mass delete, and further writes may never come
//! to start newer segments.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

/// A segment's space usage, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct SegmentUsage {
    /// The ordinal, which identifies the segment.
    pub segment: u32,
    /// `true` if it takes no more records.
    pub closed: bool,
    /// All records, without the segment header.
    pub payload: u64,
    /// The records that every compaction keeps.
    pub kept: u64,
    /// The droppable entries.
    pub droppable: u64,
    /// The discards. Only a compaction that begins with the oldest segment drops them.
    pub discards: u64,
    /// The entries that a later record has replaced or discarded.
    pub hidden: u64,
}

/// The next action of compaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CompactionChoice {
    /// Compact the adjacent segments `run`, oldest first. `is_clean_before` is `true` if no older
    /// segment has a hidden entry, so droppable entries can be purged.
    Compaction { run: Vec<u32>, is_clean_before: bool },
    /// Close the open segment.
    Close,
    /// Nothing is worth doing.
    Wait,
}

/// Chooses the next action. `segments` are all segments, oldest first, and `capacity` is the size
/// limit of one, in bytes. `is_cluttered` means that the table has too many droppable entries.
pub fn choose(segments: &[SegmentUsage], capacity: u64, is_cluttered: bool) -> CompactionChoice {
    let closed_count = segments.iter().take_while(|usage| usage.closed).count();
    let (closed, open) = segments.split_at(closed_count);

    let live: u64 = segments.iter().map(|usage| usage.kept).sum();
    let payload: u64 = segments.iter().map(|usage| usage.payload).sum();
    let negligible_bytes = capacity / NEGLIGIBLE_PARTS;
    let is_wasteful = payload > negligible_bytes.max(live * WASTEFUL_TIMES_LIVE);

    // The records of the youngest closed segment are often the next to be overwritten (Rosenblum
    // and Ousterhout, "The Design and Implementation of a Log-Structured File System", 1992).
    let candidates = if is_wasteful { closed } else { &closed[..closed_count.saturating_sub(1)] };
    let mut best_run = most_garbage(candidates, capacity);
    if best_run.is_none() && is_cluttered {
        best_run = oldest_clutter(closed, capacity);
    }
    if let Some(indexes) = best_run {
        let is_clean_before = is_clean(&closed[..*indexes.start()]);
        let run = closed[indexes].iter().map(|usage| usage.segment).collect();
        return CompactionChoice::Compaction { run, is_clean_before };
    }

    // Only closed segments are compacted, so garbage in the open one stays until it is closed.
    let is_worth_closing = |open: &SegmentUsage| {
        let holds_clutter = is_cluttered && open.droppable > 0;
        // At twice the live bytes the segment is half garbage, so it will qualify for compaction.
        let holds_waste = is_wasteful && open.payload > negligible_bytes.max(live * 2);
        holds_clutter || holds_waste
    };
    if open.iter().any(is_worth_closing) { CompactionChoice::Close } else { CompactionChoice::Wait }
}

/// Returns `true` if none of the segments has a hidden entry.
fn is_clean(older: &[SegmentUsage]) -> bool {
    older.iter().all(|usage| usage.hidden == 0)
}

/// Returns the indexes of the run with the most garbage. Only runs count that are at least half
/// garbage, and whose other records fit one segment.
///
/// Each such compaction at least halves its input, so repeated compaction terminates.
fn most_garbage(candidates: &[SegmentUsage], capacity: u64) -> Option<RangeInclusive<usize>> {
    let mut best_run = None;
    let mut best_rank: Option<RunRank> = None;
    for start in 0..candidates.len() {
        let is_clean_before = is_clean(&candidates[..start]);
        let mut payload = 0_u64;
        let mut copied = 0_u64;
        for (end, usage) in candidates.iter().enumerate().skip(start).take(RUN_SEGMENTS) {
            payload += usage.payload;
            // Droppable entries and discards are copied too, if older segments still need them.
            copied += usage.kept;
            if !is_clean_before {
                copied += usage.droppable;
            }
            if start > 0 {
                copied += usage.discards;
            }
            if copied > capacity || payload > RUN_BYTES {
                break;
            }

            let garbage = payload.saturating_sub(copied);
            if garbage > 0 && garbage * 2 >= payload {
                let rank = RunRank {
                    garbage,
                    copied: Reverse(copied),
                    segments: end - start + 1,
                    start: Reverse(start),
                };
                if best_rank.as_ref().is_none_or(|best_rank| rank > *best_rank) {
                    best_rank = Some(rank);
                    best_run = Some(start..=end);
                }
            }
        }
    }
    best_run
}

/// Orders runs, the best last: by more garbage, then by less to copy, then by more segments (which
/// takes empty ones along), then by age.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RunRank {
    garbage: u64,
    copied: Reverse<u64>,
    segments: usize,
    start: Reverse<usize>,
}

/// Returns the oldest segment with hidden or droppable entries, plus as many successors as fit in
/// one output segment.
///
/// All segments before it are clean, so the compaction removes both kinds of entry. Repeated
/// compaction therefore terminates here too.
fn oldest_clutter(closed: &[SegmentUsage], capacity: u64) -> Option<RangeInclusive<usize>> {
    let start = closed.iter().position(|usage| usage.hidden + usage.droppable > 0)?;

    // The first segment is in the run even if it does not fit by itself.
    let mut end = start;
    let mut payload = 0;
    let mut copied = 0;
    for (index, usage) in closed.iter().enumerate().skip(start).take(RUN_SEGMENTS) {
        payload += usage.payload;
        copied += usage.kept + usage.discards;
        if copied > capacity || payload > RUN_BYTES {
            break;
        }
        end = index;
    }
    Some(start..=end)
}

/// The longest run. It keeps the search cheap, however long the WAL is.
const RUN_SEGMENTS: usize = 64;
/// The largest run, in bytes of records. Even with headers, offsets then fit in a `u32`.
const RUN_BYTES: u64 = 2 << 30;
/// A WAL is wasteful if it holds more than this many times its live bytes. So a small store has a
/// small WAL.
const WASTEFUL_TIMES_LIVE: u64 = 4;
/// A WAL of up to one eighth of a segment is never wasteful.
const NEGLIGIBLE_PARTS: u64 = 8;

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds closed segments from (total, kept, droppable) bytes, followed by an empty open
    /// segment.
    fn contents(closed: &[(u64, u64, u64)]) -> Vec<SegmentUsage> {
        let content =
            |(index, (payload, kept, droppable)): (usize, &(u64, u64, u64))| SegmentUsage {
                segment: index as u32,
                closed: index != closed.len(),
                payload: *payload,
                kept: *kept,
                droppable: *droppable,
                hidden: payload - kept - droppable,
                ..SegmentUsage::default()
            };
        closed.iter().chain(&[(0, 0, 0)]).enumerate().map(content).collect()
    }

    fn run(closed: &[(u64, u64, u64)], is_cluttered: bool) -> Option<Vec<u32>> {
        match choose(&contents(closed), 1_000, is_cluttered) {
            CompactionChoice::Compaction { run, .. } => Some(run),
            _ => None,
        }
    }

    /// A run qualifies only if at least half of it is garbage.
    #[test]
    fn chooses_run_with_most_garbage() {
        let run = |closed| run(closed, false);

        // A run never includes the open segment or the newest closed one.
        assert_eq!(run(&[(1_000, 501, 0), (1_000, 0, 0)]), None);
        assert_eq!(run(&[(1_000, 500, 0), (1_000, 0, 0)]), Some(vec![0]));

        // Unless the whole WAL is wasteful.
        assert_eq!(run(&[(1_000, 250, 0)]), None);
        assert_eq!(run(&[(1_000, 249, 0)]), Some(vec![0]));

        // Droppable entries count as garbage only if no older segment has hidden entries.
        assert_eq!(run(&[(1_000, 400, 600), (500, 0, 0)]), Some(vec![0]));
        assert_eq!(run(&[(1_000, 1_000, 0), (1_000, 400, 600), (9, 9, 0)]), Some(vec![1]));
        assert_eq!(run(&[(1_000, 900, 0), (1_000, 400, 600), (9, 9, 0)]), None);

        // The live records must fit one segment, and the run must be contiguous.
        assert_eq!(run(&[(1_000, 500, 0), (1_000, 500, 0), (9, 9, 0)]), Some(vec![0, 1]));
        assert_eq!(
            run(&[(1_000, 400, 0), (1_000, 400, 0), (1_000, 400, 0), (9, 9, 0)]),
            Some(vec![0, 1])
        );
        assert_eq!(
            run(&[(1_000, 100, 0), (1_000, 999, 0), (1_000, 100, 0), (9, 9, 0)]),
            Some(vec![0])
        );

        // Nothing is copied without need, and empty segments go with their neighbours, but never
        // alone.
        assert_eq!(run(&[(500, 500, 0), (1_000, 0, 0), (500, 500, 0), (9, 9, 0)]), Some(vec![1]));
        assert_eq!(run(&[(0, 0, 0), (1_000, 0, 0), (0, 0, 0), (900, 900, 0)]), Some(vec![0, 1, 2]));
        assert_eq!(run(&[(0, 0, 0), (0, 0, 0), (9, 9, 0)]), None);
    }

    #[test]
    fn cluttered_wal_compacts_oldest_garbage_first() {
        let run = |closed| run(closed, true);
        assert_eq!(run(&[(1_000, 1_000, 0), (1_000, 900, 0), (1_000, 900, 100)]), Some(vec![1]));
        assert_eq!(run(&[(1_000, 1_000, 0), (1_000, 1_000, 0), (1_000, 900, 100)]), Some(vec![2]));
        assert_eq!(run(&[(300, 200, 100), (300, 200, 100), (900, 900, 0)]), Some(vec![0, 1]));
        assert_eq!(run(&[(1_000, 1_000, 0)]), None);
    }

    #[test]
    fn cluttered_or_wasteful_open_segment_closes() {
        let choose = |payload, kept, droppable, is_cluttered| {
            let open = SegmentUsage { payload, kept, droppable, ..SegmentUsage::default() };
            choose(&[open], 1_000, is_cluttered)
        };
        assert_eq!(choose(100, 10, 10, false), CompactionChoice::Wait);
        assert_eq!(choose(100, 10, 10, true), CompactionChoice::Close);
        assert_eq!(choose(100, 10, 0, true), CompactionChoice::Wait);
        assert_eq!(choose(126, 31, 0, false), CompactionChoice::Close);
        assert_eq!(choose(126, 32, 0, false), CompactionChoice::Wait);
    }
}
