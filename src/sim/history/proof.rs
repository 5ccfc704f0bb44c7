//! Shrinks a non-linearizable key's history to a few operations that prove the violation.
//!
//! A set of [accesses](Access) *fails* if it is not linearizable. Not every subset that fails is a
//! proof: without the write that a read saw, even a correct history fails. A proof is therefore a
//! failing set of *chosen* accesses together with their *sources*: every write whose value a chosen
//! access could have read. Adding the remaining accesses cannot make it linearizable, because no
//! chosen access could read the remaining writes, and the remaining reads only add constraints.
//!
//! Say that A writes 1, then B writes 2, and then C reads 1. If only C is chosen, A is its source,
//! and the two do not fail. If B is chosen too, A is no source, because B had replaced its value
//! before C began. B and C fail, and are a proof.
//!
//! A stale read and the write that it missed are usually a proof. Otherwise all accesses are chosen
//! at first. Delta debugging then removes ever smaller runs of them while the rest still fails
//! (Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002).

use std::collections::{BTreeMap, BTreeSet};

use super::register::{Access, DoneWrites, ValueId, WritesByValue, running_max};
use super::search::{Budget, Decision, decide};

/// Returns the indices of the operations that prove that `accesses` are not linearizable,
/// ascending.
///
/// `suspects`, such as a stale read and the write that it missed, are tried first. The work is
/// bounded, so the proof for a hard history may be longer than necessary.
pub fn find(accesses: &[Access], suspects: Vec<Access>) -> BTreeSet<usize> {
    let key = KeyAccesses::new(accesses);
    let mut budget = Budget::for_accesses(accesses.len());
    let suspects_fail = fails(&with_sources(&suspects, &key), &mut budget);
    let chosen = if suspects_fail { suspects } else { accesses.to_vec() };
    let proof = shrink(chosen, &key, &mut budget);
    proof.iter().map(|access| access.index).collect()
}

/// The accesses of a key, arranged to find sources.
struct KeyAccesses<'a> {
    all: &'a [Access],
    writes: WritesByValue,
    /// The start of the first indeterminate increment.
    first_unknown_sum: Option<u64>,
}

impl KeyAccesses<'_> {
    fn new(all: &[Access]) -> KeyAccesses<'_> {
        let first_unknown_sum =
            all.iter().filter(|access| access.has_unknown_sum()).map(|access| access.start).min();
        KeyAccesses { all, writes: WritesByValue::new(all), first_unknown_sum }
    }
}

/// Removes `chosen` accesses as long as the rest still fails. Returns the rest with its sources.
fn shrink(mut chosen: Vec<Access>, key: &KeyAccesses, budget: &mut Budget) -> Vec<Access> {
    chosen.sort_by_key(|access| access.start);
    let mut proof = with_sources(&chosen, key);

    // Try to remove halves, then quarters, and so on down to single accesses.
    let mut run_length = chosen.len();
    while run_length > 1 {
        run_length = run_length.min(chosen.len()).div_ceil(2);
        // Remove from the end, to keep the earliest violation.
        for run_start in (0..chosen.len()).step_by(run_length).rev() {
            if budget.units == 0 {
                return proof;
            }

            let run_end = chosen.len().min(run_start + run_length);
            let rest = [&chosen[..run_start], &chosen[run_end..]].concat();
            let attempt = with_sources(&rest, key);
            // Without a chosen write, the older writes that it replaced may become sources. So the
            // attempt can be longer than the proof so far.
            if fails(&attempt, budget) && attempt.len() <= proof.len() {
                chosen = rest;
                proof = attempt;
            }
        }
    }
    proof
}

/// Returns true if `accesses` are certain not to be linearizable.
fn fails(accesses: &[Access], budget: &mut Budget) -> bool {
    // One hard attempt must not exhaust the whole budget.
    let allowance = budget.units / ATTEMPT_SHARE;
    let mut attempt_budget = Budget { units: allowance };
    let decision = decide(accesses, &mut attempt_budget);

    let search_cost = allowance - attempt_budget.units;
    budget.spend(search_cost + ACCESS_COST * accesses.len());
    decision == Decision::NotLinearizable
}

/// Returns the `chosen` accesses and their sources. A source counts as a plain write, whatever it
/// has read.
fn with_sources(chosen: &[Access], key: &KeyAccesses) -> Vec<Access> {
    let chosen_indices: BTreeSet<usize> = chosen.iter().map(|access| access.index).collect();
    let sources = sources(chosen, key).into_iter();
    let added = sources.filter(|write| !chosen_indices.contains(&write.index)).map(as_source);
    chosen.iter().copied().chain(added).collect()
}

/// Returns the writes whose value a `chosen` access could have read.
fn sources<'a>(chosen: &[Access], key: &'a KeyAccesses) -> Vec<&'a Access> {
    let last_end =
        chosen.iter().filter(|access| access.is_done()).map(|access| access.end).max().unwrap_or(0);
    let has_unknown_sum = key.first_unknown_sum.is_some_and(|start| start <= last_end);
    if !has_unknown_sum {
        return writes_in_windows(chosen, key);
    }

    // An indeterminate increment has begun, and may have turned any number into the one that a
    // chosen access read. So every write that has begun is a source.
    let writes = key.all.iter().filter(|access| access.writes.is_some() || access.adds.is_some());
    writes.filter(|write| write.start <= last_end).collect()
}

/// Returns the writes that overlap the [`Window`] of a `chosen` read of their value.
fn writes_in_windows<'a>(chosen: &[Access], key: &'a KeyAccesses) -> Vec<&'a Access> {
    let mut writes = Vec::new();
    for (value, mut windows) in read_windows(chosen) {
        // Sort by start. `latest_ends[n]` is then the latest end among `windows[..=n]`.
        windows.sort_unstable();
        let latest_ends = running_max(windows.iter().map(|window| window.end));
        for write in key.writes.with_value(value) {
            // Of the windows that open before the write ends, one must close after it starts.
            let opened_count = windows.partition_point(|window| window.start <= write.end);
            let last_closing = latest_ends[..opened_count].last();
            if last_closing.is_some_and(|end| write.start <= *end) {
                writes.push(write);
            }
        }
    }
    writes
}

/// The ticks that a write must overlap for a read to see it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Window {
    /// The latest start of a chosen write that ended before the read began. That write has replaced
    /// the value of every write that ended before this tick.
    start: u64,
    /// The end of the read.
    end: u64,
}

/// Returns the window of each `chosen` access that reads, by the value that it found.
fn read_windows(chosen: &[Access]) -> BTreeMap<ValueId, Vec<Window>> {
    let chosen_writes = DoneWrites::new(chosen);
    let mut windows: BTreeMap<ValueId, Vec<Window>> = BTreeMap::new();
    for access in chosen {
        for value in access.found() {
            let start = chosen_writes.latest_start_before(access.start);
            windows.entry(value).or_default().push(Window { start, end: access.end });
        }
    }
    windows
}

/// Returns `write` without its condition. Only an indeterminate increment keeps its amount, because
/// its sum is unknown.
fn as_source(write: &Access) -> Access {
    let adds = if write.is_done() { None } else { write.adds };
    Access { reads: None, adds, ..*write }
}

/// One attempt may spend the remaining budget divided by this.
const ATTEMPT_SHARE: usize = 8;
/// An attempt's cost per access, in addition to its search.
const ACCESS_COST: usize = 10;
