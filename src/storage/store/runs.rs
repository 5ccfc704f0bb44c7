//! Which segments to merge, and when the open one is closed so that it can be.
//!
//! Mostly the run that gives back the most, if half of it is garbage. But what is [droppable](super::merge) takes memory as
//! well, and can lie among much that lives: where there is too much of it, the segments that hold it, or that keep it from
//! being dropped, are rewritten whatever else they hold, oldest first.

use std::cmp::Reverse;

use super::super::record::HEADER_BYTES;

/// What is in a segment, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SegmentUsage {
    /// Which.
    pub(super) segment: u32,
    /// Whether it takes no more records.
    pub(super) closed: bool,
    /// All records.
    pub(super) payload: u64,
    /// Those that every merge keeps.
    pub(super) kept: u64,
    /// Versions that are droppable.
    pub(super) droppable: u64,
    /// Discards, which only a merge from the oldest segment on leaves out.
    pub(super) discards: u64,
    /// Versions that the table does not mean: a later record hides them.
    pub(super) hidden: u64,
}

/// What to do next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum MergeChoice {
    /// Merge these adjacent segments.
    Merge {
        /// Oldest first.
        run: Vec<u32>,
        /// Whether nothing that is hidden lies before them. Then what is droppable in them hides nothing that a merge would
        /// leave, and goes.
        is_clean_before: bool,
    },
    /// Close the open segment.
    Close,
    /// Nothing is worth it.
    Wait,
}

/// `room` is what a segment holds; `is_cluttered` whether there is too much that is droppable.
pub(super) fn choose(contents: &[SegmentUsage], room: u64, is_cluttered: bool) -> MergeChoice {
    let (closed, open) = contents.split_at(contents.iter().take_while(|content| content.closed).count());
    let chosen = most_garbage(closed, room).or_else(|| oldest_clutter(closed, room).filter(|_| is_cluttered));
    if let Some((start, end)) = chosen {
        let run = closed[start..=end].iter().map(|content| content.segment).collect();
        return MergeChoice::Merge { run, is_clean_before: is_clean(&closed[..start]) };
    }
    let live: u64 = contents.iter().map(|content| content.kept).sum();
    let is_worth_closing = |open: &SegmentUsage| {
        is_cluttered && open.droppable > 0 || open.payload > (room / OPEN_PARTS).max(live * OPEN_TIMES_LIVE)
    };
    if open.iter().any(is_worth_closing) { MergeChoice::Close } else { MergeChoice::Wait }
}

fn is_clean(older: &[SegmentUsage]) -> bool {
    older.iter().all(|content| content.hidden == 0)
}

/// The run with the most garbage, at least half of what it holds, whose live records fit one segment. The youngest closed
/// segment is never in it. Each merge then at least halves what there is, so merging comes to an end.
fn most_garbage(closed: &[SegmentUsage], room: u64) -> Option<(usize, usize)> {
    let settled = closed.split_last().map_or(closed, |(_youngest, settled)| settled);
    let mut best = None;
    for start in 0..settled.len() {
        let is_clean_before = is_clean(&settled[..start]);
        let (mut payload, mut live) = (0_u64, 0_u64);
        for (end, content) in settled.iter().enumerate().skip(start).take(RUN_SEGMENTS) {
            payload += content.payload;
            live += content.kept;
            live += if is_clean_before { 0 } else { content.droppable };
            live += if start == 0 { 0 } else { content.discards };
            if live > room || payload > RUN_BYTES {
                break;
            }
            let garbage = payload.saturating_sub(live);
            // Of two runs with the same garbage the one with less to copy, and then the one with more empty segments.
            let rank = (garbage, Reverse(live), end - start);
            if garbage > 0
                && garbage * 2 >= payload
                && best.as_ref().is_none_or(|(rank_of_best, _)| rank > *rank_of_best)
            {
                best = Some((rank, (start, end)));
            }
        }
    }
    best.map(|(_, run)| run)
}

/// The oldest segment that hides something or holds something droppable, with those behind it that fit one segment with it.
/// After its merge it does neither, so this comes to an end too.
fn oldest_clutter(closed: &[SegmentUsage], room: u64) -> Option<(usize, usize)> {
    let start = closed.iter().position(|content| content.hidden + content.droppable > 0)?;
    let (mut payload, mut live) = (0, 0);
    let fit = closed[start..].iter().take(RUN_SEGMENTS).take_while(|content| {
        payload += content.payload;
        live += content.kept + content.discards;
        live <= room && payload <= RUN_BYTES
    });
    Some((start, start + fit.count().saturating_sub(1)))
}

/// The most segments of one run, so that looking for one stays cheap however long the log is.
const RUN_SEGMENTS: usize = 64;
/// The most bytes of records in one run: with their headers they stay below what one segment can ever hold.
const RUN_BYTES: u64 = 2 << 30;
/// What a segment holds beside its records.
pub(super) const HEADER: u64 = HEADER_BYTES as u64;
/// The open segment is closed early when it holds so many times what lives in the whole log, and this part of a segment: a
/// small store then has a small log.
const OPEN_TIMES_LIVE: u64 = 4;
const OPEN_PARTS: u64 = 8;

#[cfg(test)]
mod tests {
    use super::*;

    /// Closed segments with so many bytes of records, of which so many are kept and so many droppable, and an open one.
    fn contents(closed: &[(u64, u64, u64)]) -> Vec<SegmentUsage> {
        let content = |(index, (payload, kept, droppable)): (usize, &(u64, u64, u64))| SegmentUsage {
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
            MergeChoice::Merge { run, .. } => Some(run),
            _ => None,
        }
    }

    #[test]
    fn the_run_with_the_most_garbage_is_chosen_if_half_of_it_is() {
        let run = |closed| run(closed, false);
        // The open segment is never in it, nor the youngest of the closed ones, whatever they waste.
        assert_eq!(run(&[(1_000, 501, 0), (1_000, 0, 0)]), None);
        assert_eq!(run(&[(1_000, 500, 0), (1_000, 0, 0)]), Some(vec![0]));
        // Only where nothing is hidden before it does what is droppable count as garbage.
        assert_eq!(run(&[(1_000, 400, 600), (1_000, 0, 0)]), Some(vec![0]));
        assert_eq!(run(&[(1_000, 1_000, 0), (1_000, 400, 600), (9, 9, 0)]), Some(vec![1]));
        assert_eq!(run(&[(1_000, 900, 0), (1_000, 400, 600), (9, 9, 0)]), None);
        // What is live must fit one segment, and the run is adjacent.
        assert_eq!(run(&[(1_000, 500, 0), (1_000, 500, 0), (9, 9, 0)]), Some(vec![0, 1]));
        assert_eq!(run(&[(1_000, 400, 0), (1_000, 400, 0), (1_000, 400, 0), (9, 9, 0)]), Some(vec![0, 1]));
        assert_eq!(run(&[(1_000, 100, 0), (1_000, 999, 0), (1_000, 100, 0), (9, 9, 0)]), Some(vec![0]));
        // Nothing is copied without need, and empty segments go with their neighbours, but never alone.
        assert_eq!(run(&[(500, 500, 0), (1_000, 0, 0), (500, 500, 0), (9, 9, 0)]), Some(vec![1]));
        assert_eq!(run(&[(0, 0, 0), (1_000, 0, 0), (0, 0, 0), (9, 9, 0)]), Some(vec![0, 1, 2]));
        assert_eq!(run(&[(0, 0, 0), (0, 0, 0), (9, 9, 0)]), None);
    }

    #[test]
    fn clutter_is_cleared_away_from_the_oldest_segment_on() {
        let run = |closed| run(closed, true);
        assert_eq!(run(&[(1_000, 1_000, 0), (1_000, 900, 0), (1_000, 900, 100)]), Some(vec![1]));
        assert_eq!(run(&[(1_000, 1_000, 0), (1_000, 1_000, 0), (1_000, 900, 100)]), Some(vec![2]));
        assert_eq!(run(&[(300, 200, 100), (300, 200, 100), (900, 900, 0)]), Some(vec![0, 1]));
        assert_eq!(run(&[(1_000, 1_000, 0)]), None);
    }

    #[test]
    fn the_open_segment_is_closed_for_its_clutter_or_when_it_outgrows_what_lives() {
        let choose = |payload, kept, droppable, is_cluttered| {
            let open = SegmentUsage { payload, kept, droppable, ..SegmentUsage::default() };
            choose(&[open], 1_000, is_cluttered)
        };
        assert_eq!(choose(100, 10, 10, false), MergeChoice::Wait);
        assert_eq!(choose(100, 10, 10, true), MergeChoice::Close);
        assert_eq!(choose(100, 10, 0, true), MergeChoice::Wait);
        assert_eq!(choose(126, 31, 0, false), MergeChoice::Close);
        assert_eq!(choose(126, 32, 0, false), MergeChoice::Wait);
    }
}
