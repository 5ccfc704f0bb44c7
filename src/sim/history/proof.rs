//! Shrinks a non-linearizable key's history to a few operations that prove the violation.
//!
//! Not every subset is a proof: without the write that a read saw, even a correct history fails. A
//! proof is therefore a set of *chosen* accesses together with their *sources*: every write whose
//! value a chosen access could have read. The other writes cannot help, and the other reads only
//! add constraints. If the whole key were linearizable, the proof would be too.
//!
//! An indeterminate increment may have read and written any number, so once one has begun, every
//! write that has begun is a source.
//!
//! A stale read and the write that it missed are usually a proof. Otherwise all accesses are chosen
//! at first. Delta debugging then removes ever smaller runs while the rest still fails (Zeller and
//! Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002).

use std::collections::{BTreeMap, BTreeSet};

use super::register::{Access, DoneWrites, ValueId, WritesByValue, running_max};
use super::search::{Budget, Decision, decide};

/// Returns the indices of the operations that prove that `accesses` are not linearizable,
/// ascending.
///
/// `suspects` are tried first. The work is bounded, so the proof for a hard history may be longer
/// than necessary.
pub fn find(accesses: &[Access], suspects: Vec<Access>) -> BTreeSet<usize> {
    let key = KeyAccesses::new(accesses);
    let mut budget = Budget::for_accesses(accesses.len());
    let suspects_fail = fails(&with_sources(&suspects, &key), &mut budget);
    let chosen = if suspects_fail { suspects } else { accesses.to_vec() };
    shrink(chosen, &key, &mut budget).iter().map(|access| access.index).collect()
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
        for first in (0..chosen.len()).step_by(run_length).rev() {
            if budget.0 == 0 {
                return proof;
            }

            let end = chosen.len().min(first + run_length);
            let rest = [&chosen[..first], &chosen[end..]].concat();
            let attempt = with_sources(&rest, key);
            // Removing a write can turn many older ones into sources, which enlarges the proof.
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
    let allowance = budget.0 / ATTEMPT_SHARE;
    let mut attempt_budget = Budget(allowance);
    let decision = decide(accesses, &mut attempt_budget);

    let search_cost = allowance - attempt_budget.0;
    budget.spend(search_cost + ACCESS_COST * accesses.len());
    decision == Decision::NotLinearizable
}

/// Returns the `chosen` accesses and their sources. A source counts as a plain write, whatever it
/// has read.
fn with_sources(chosen: &[Access], key: &KeyAccesses) -> Vec<Access> {
    let chosen_indices: BTreeSet<usize> = chosen.iter().map(|access| access.index).collect();
    let mut proof = chosen.to_vec();

    let last_end =
        chosen.iter().filter(|access| access.is_done()).map(|access| access.end).max().unwrap_or(0);
    if key.first_unknown_sum.is_some_and(|start| start <= last_end) {
        // An indeterminate increment may have read any number, so every earlier write is a source.
        for access in key.all {
            let is_write = access.writes.is_some() || access.adds.is_some();
            if is_write && access.start <= last_end && !chosen_indices.contains(&access.index) {
                proof.push(as_source(access));
            }
        }
        return proof;
    }

    // A read can see a write that starts before the read ends, and that no chosen write has
    // replaced when it starts. These two ticks bound the read's *window*.
    let chosen_writes = DoneWrites::new(chosen);
    let mut windows: BTreeMap<ValueId, Vec<(u64, u64)>> = BTreeMap::new();
    for access in chosen {
        for value in access.found() {
            let from = chosen_writes.latest_start_before(access.start);
            windows.entry(value).or_default().push((from, access.end));
        }
    }

    // A write is a source if it overlaps a window of its value.
    for (value, mut windows) in windows {
        windows.sort_unstable();
        let latest_ends = running_max(windows.iter().map(|(_, end)| *end));
        for write in key.writes.with_value(value) {
            // Of the windows that open before the write ends, one must close after it starts.
            let open_count = windows.partition_point(|(from, _)| *from <= write.end);
            let is_source = latest_ends[..open_count].last().is_some_and(|end| write.start <= *end);
            if is_source && !chosen_indices.contains(&write.index) {
                proof.push(as_source(write));
            }
        }
    }
    proof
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
