//! Finds the longest outage: a period in which requests failed and none succeeded, overall or on
//! one key. A request that is only slow is no outage.
//!
//! An outage usually lasts from the first failing request to the next success (A). If no client was
//! waiting after the last failure, nobody saw the outage go on, so it ends with that failure (B):
//!
//! ```text
//! A   [ok]   [fail]   [fail]          B   [ok]   [fail]   [fail]        [ok]
//!                       [---ok---]
//!            |------outage-------|               |----outage---|
//! ```
//!
//! A sharded store can serve most keys while some are unavailable. A history does not record
//! shards, so each key is also measured separately.
//!
//! Two failures on a rarely used key may stem from different faults, so they belong to separate
//! outages if a *calm* period lies between them: a second or more in which some request succeeds,
//! and none of the measured kind fails.

use std::collections::{BTreeMap, HashMap};

use kvsim_core::types::{Duration, Time, Value};

use super::{Action, Moment, OpStatus, RecordedOp};

/// A period in which requests failed and none succeeded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outage {
    /// The start time, on the history's clock.
    pub from: Time,
    pub length: Duration,
    /// The affected key, if its outage was longer than the overall outage.
    pub key: Option<Value>,
}

/// Returns the longest outage of the requests of one kind, or `None` if all were served.
pub(super) fn longest_outage(
    history: &[RecordedOp],
    is_of_kind: fn(&Action) -> bool,
) -> Option<Outage> {
    // Keep the successes, and the failures for which the store was unavailable.
    let mut by_end: Vec<_> = history.iter().filter(|op| is_of_kind(&op.action)).collect();
    by_end.retain(|operation| operation.outcome == OpStatus::Ok || operation.is_unavailable);
    by_end.sort_by_key(|operation| operation.end);
    let calm_ends = calm_ends(history, &by_end);

    // Each operation is measured twice: together with all keys, and with its own key only.
    let mut groups: HashMap<Group, Vec<&RecordedOp>> = HashMap::new();
    for operation in by_end {
        let calms_before = calm_ends.partition_point(|end| *end <= operation.start);
        for key in [None, Some(&operation.key)] {
            groups.entry(Group { key, calms_before }).or_default().push(operation);
        }
    }

    // Visit the groups in order, so that a tie always has the same winner.
    let groups: BTreeMap<_, _> = groups.into_iter().collect();
    let mut longest: Option<Outage> = None;
    for (group, operations) in groups {
        let Some(outage) = longest_in_group(&operations) else { continue };
        if longest.as_ref().is_none_or(|longest| outage.length > longest.length) {
            longest = Some(Outage { key: group.key.cloned(), ..outage });
        }
    }
    longest
}

/// Identifies operations that are measured together.
#[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Group<'a> {
    /// Their key, or `None` for all keys. That sorts first, so the overall outage wins a tie.
    key: Option<&'a Value>,
    /// The number of calm periods before them. It keeps an outage from spanning one.
    calms_before: usize,
}

/// Returns the moments at which calm periods end, ascending. Each is the start of a failure among
/// the `measured` operations. A success of any kind in `history` can make a period calm.
fn calm_ends(history: &[RecordedOp], measured: &[&RecordedOp]) -> Vec<Moment> {
    let mut successes: Vec<_> =
        history.iter().filter(|op| op.outcome == OpStatus::Ok).map(|op| op.end).collect();
    successes.sort_unstable();
    let mut failures: Vec<_> = measured.iter().filter(|op| op.outcome != OpStatus::Ok).collect();
    failures.sort_by_key(|failure| failure.start);

    let mut ends = Vec::new();
    // The latest end of the failures so far.
    let mut failing_until: Option<Moment> = None;
    for failure in failures {
        if let Some(from) = failing_until
            && failure.start.since(from) >= MIN_CALM
        {
            // The gap between the failures is calm only if a request succeeded in it.
            let next_success = successes.get(successes.partition_point(|success| *success <= from));
            if next_success.is_some_and(|success| *success < failure.start) {
                ends.push(failure.start);
            }
        }
        failing_until = Some(failing_until.map_or(failure.end, |until| until.max(failure.end)));
    }
    ends
}

/// Returns the longest outage among operations sorted by end.
fn longest_in_group(by_end: &[&RecordedOp]) -> Option<Outage> {
    let mut longest: Option<Outage> = None;
    let mut previous_success: Option<Moment> = None;

    // A *streak* is any number of failures and the success that follows them. Only the final streak
    // may end with a failure. Each streak has at most one outage.
    for streak in waits(by_end).split_inclusive(|wait| wait.operation.outcome == OpStatus::Ok) {
        let (last, failures) = streak.split_last().expect("`split_inclusive` yields no empty part");
        if let Some(until) = outage_end(failures, last) {
            // The outage begins with the first request, but not before the previous success.
            let first_request = streak[0].since;
            let from = previous_success.map_or(first_request, |end| end.max(first_request));
            let length = until.since(from);
            if longest.as_ref().is_none_or(|longest| length > longest.length) {
                longest = Some(Outage { from: from.time, length, key: None });
            }
        }
        previous_success = Some(last.operation.end);
    }
    longest
}

/// A period in which some client is waiting for a reply. It lasts until `operation` ends.
struct Wait<'a> {
    operation: &'a RecordedOp,
    /// The earliest start among `operation` and the operations that end after it.
    since: Moment,
}

/// Returns the wait that ends with each operation.
fn waits<'a>(by_end: &[&'a RecordedOp]) -> Vec<Wait<'a>> {
    let mut waits: Vec<_> =
        by_end.iter().map(|&operation| Wait { operation, since: operation.start }).collect();
    for later in (1..waits.len()).rev() {
        waits[later - 1].since = waits[later - 1].since.min(waits[later].since);
    }
    waits
}

/// Returns the end of the outage in a streak of `failures` and one `last` operation, or `None` if
/// no request failed in it.
fn outage_end(failures: &[Wait], last: &Wait) -> Option<Moment> {
    // `last` has failed too, so the group ends during the outage.
    if last.operation.is_unavailable {
        return Some(last.operation.end);
    }

    // These are cases A and B of the module docs.
    let failure_end = failures.last()?.operation.end;
    let was_client_waiting = last.since <= failure_end;
    if was_client_waiting { Some(last.operation.end) } else { Some(failure_end) }
}

const MIN_CALM: Duration = Duration::SECOND;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::testing::{ended, read, value, write};

    fn failed(start: u64, end: u64) -> RecordedOp {
        ended(OpStatus::Failed, write(1, start, end))
    }

    #[test]
    fn outage_lasts_until_next_success() {
        let outage = |history: &[RecordedOp]| {
            longest_outage(history, Action::is_write)
                .map(|outage| (outage.from.0, outage.length.as_micros()))
        };

        assert_eq!(outage(&[]), None);
        assert_eq!(
            outage(&[write(1, 1, 2), failed(10, 11), failed(20, 21), write(1, 20, 30)]),
            Some((10, 20))
        );

        let idle = [write(1, 1, 2), failed(10, 11), failed(20, 21), write(1, 99, 100)];
        assert_eq!(outage(&idle), Some((10, 11)), "nobody tried after the last failure");
        assert_eq!(outage(&[write(1, 1, 4), write(1, 100, 101)]), None, "latency is no outage");
        assert_eq!(
            outage(&[write(1, 1, 2), failed(10, 11), failed(20, 50)]),
            Some((10, 40)),
            "it ends with the history"
        );
        assert_eq!(
            outage(&[write(1, 1, 60), write(1, 2, 3), failed(20, 21), write(1, 49, 50)]),
            Some((3, 47)),
            "the first one waits"
        );
    }

    /// Key 1 fails in each tenth of a second that `fails`, and key 2 always succeeds.
    fn outage_of_key(fails: fn(u64) -> bool) -> Outage {
        let mut history = Vec::new();
        for tenth in 1..100 {
            let start = tenth * 100_000;
            if fails(tenth) {
                history.push(RecordedOp { key: value(1).unwrap(), ..failed(start, start + 1) });
            }
            history.push(RecordedOp { key: value(2).unwrap(), ..write(1, start + 2, start + 3) });
        }
        longest_outage(&history, Action::is_write).unwrap()
    }

    #[test]
    fn other_keys_do_not_hide_an_outage() {
        let outage = outage_of_key(|nth| (10..=90).contains(&nth));
        assert_eq!(
            outage,
            Outage {
                from: Time::after_start(Duration::SECOND),
                length: Duration::from_micros(8_000_001),
                key: value(1)
            }
        );
    }

    #[test]
    fn rare_failures_are_not_one_outage() {
        let history = [failed(1, 2), read(0, 5_000_000, 5_000_001), failed(9_000_000, 9_000_001)];
        assert_eq!(
            longest_outage(&history, Action::is_write).unwrap().length,
            Duration::from_micros(1)
        );
    }

    #[test]
    fn two_faults_are_not_one_outage() {
        let outage = outage_of_key(|nth| (10..=12).contains(&nth) || (85..=90).contains(&nth));
        assert_eq!((outage.from, outage.length), (Time(8_500_000), Duration::from_micros(500_001)));
    }
}
