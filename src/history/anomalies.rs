//! Finds the effects that users notice: stale reads, lost writes, values that vanish, and outages.
//!
//! Only certain cases count. A value is *replaced* once a write has been acknowledged that began after the value was
//! stored. If several writes could have stored the value that a read returned, the latest of them is assumed. So a key
//! with an anomaly is never linearizable, but a key without one need not be.

use std::collections::{BTreeMap, BTreeSet};

use super::register::{Access, DoneWrites, NIL, ValueId, WritesByValue, running_max};
use super::{Action, Moment, Operation, Outcome};
use crate::types::Time;

/// The anomalies of a history.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Anomalies {
    /// Reads that returned a value which was replaced before they began.
    pub stale_reads: u64,
    /// The longest time from such a replacement to the start of the read, if the history has times.
    pub max_staleness: Option<Time>,
    /// Acknowledged writes that the last read of their key missed: it began after them, and returned an older value.
    pub lost_writes: u64,
    /// Values that a read returned, and that the last read of their key missed in the same way.
    pub vanished_values: u64,
    /// Keys on which neither loss can be seen: they have no read, or their last read has no answer.
    pub unread_keys: u64,
}

impl Anomalies {
    /// Adds the anomalies of one key, in O(n log n). `accesses` are those of its `operations`.
    ///
    /// Returns the first wrong read: a stale one with the write that it missed, or one of a value that nobody had
    /// written. Returns nothing if there is none.
    pub(super) fn add_key(&mut self, operations: &[&Operation], accesses: &[Access]) -> Vec<Access> {
        let done_writes = DoneWrites::new(accesses);
        let writes = WritesByValue::new(accesses);
        let reads = reads_with_origins(accesses, &writes);

        let mut wrong = Vec::new();
        for Read { access, stored_by, .. } in &reads {
            let Some(stored_by) = *stored_by else {
                wrong.push(vec![*access]);
                continue;
            };
            if let Some(newer) = done_writes.first_after(stored_by).filter(|write| write.end < access.start) {
                let staleness = operations[access.index].start.since(operations[newer.index].end);
                self.stale_reads += 1;
                self.max_staleness = self.max_staleness.max(staleness);
                wrong.push(vec![*access, *newer]);
            }
        }

        // If the last read has no answer, the one before it may only have been stale.
        let tries = operations.iter().filter(|operation| matches!(operation.action, Action::Read(_)));
        if tries.max_by_key(|read| read.start).is_some_and(|last| last.outcome == Outcome::Done) {
            self.add_losses(&reads, &done_writes, &writes);
        } else {
            self.unread_keys += 1;
        }
        wrong.into_iter().min_by_key(|accesses| accesses[0].start).unwrap_or_default()
    }

    /// Counts the writes and the values that the last of a key's `reads` has missed.
    fn add_losses(&mut self, reads: &[Read], done_writes: &DoneWrites, writes: &WritesByValue) {
        let Some(last) = reads.iter().max_by_key(|read| read.access.start) else { return };
        let Some(stored_by) = last.stored_by else { return };
        let is_newer = |write: &Access| write.start > stored_by;
        self.lost_writes += done_writes.before(last.access.start).iter().filter(|write| is_newer(write)).count() as u64;

        let earlier_reads = reads.iter().filter(|read| read.access.end < last.access.start);
        let seen: BTreeSet<ValueId> = earlier_reads.map(|read| read.value).collect();
        let has_vanished =
            |value: &&ValueId| ![NIL, last.value].contains(value) && writes.of(**value).first().is_some_and(is_newer);
        self.vanished_values += seen.iter().filter(has_vanished).count() as u64;
    }
}

/// A read, and the origin of its value.
struct Read {
    access: Access,
    value: ValueId,
    /// The tick by which the value had been stored. It is 0 if the key never had one, and `None` if nobody had written it.
    stored_by: Option<u64>,
}

fn reads_with_origins(accesses: &[Access], writes: &WritesByValue) -> Vec<Read> {
    let mut by_value: BTreeMap<ValueId, Vec<Access>> = BTreeMap::new();
    for access in accesses {
        if let (Some(value), None) = (access.reads, access.writes) {
            by_value.entry(value).or_default().push(*access);
        }
    }

    let mut all = Vec::new();
    for (value, reads) in by_value {
        let writes = writes.of(value);
        let mut latest_ends = running_max(writes.iter().map(|write| write.end));
        // The only write of a value has taken effect once a read has seen it, even if the write is indeterminate.
        if let [end] = &mut latest_ends[..]
            && value != NIL
        {
            let seen = reads.iter().map(|read| read.end).filter(|seen| *seen >= writes[0].start);
            *end = seen.fold(*end, u64::min);
        }

        for access in reads {
            let begun = writes.partition_point(|write| write.start <= access.end);
            let initial = (value == NIL).then_some(0);
            all.push(Read { access, value, stored_by: latest_ends[..begun].last().copied().or(initial) });
        }
    }
    all
}

/// A time in which clients tried, and no request succeeded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outage {
    /// The time of its start, on the clock of the history.
    pub from: Time,
    pub length: Time,
}

/// Returns the longest outage of `operations`, or `None` if there are none or they have no times.
///
/// An outage lies between two successes. It lacks the time before the first request, and if no client is waiting at the
/// last failure, the time after that: nobody has seen the store then.
pub(super) fn longest_outage<'a>(operations: impl Iterator<Item = &'a Operation>) -> Option<Outage> {
    let mut by_end: Vec<&Operation> = operations.collect();
    by_end.sort_by_key(|operation| operation.end);

    // A request that is answered after the outage may have been waiting during it. So the walk goes back in time.
    let mut longest: Option<Outage> = None;
    let mut first_request: Option<Moment> = None;
    let mut periods = by_end.split_inclusive(|operation| operation.outcome == Outcome::Done).rev().peekable();
    while let Some(period) = periods.next() {
        let last_success = periods.peek().and_then(|earlier| earlier.last()).map(|operation| operation.end);
        let (last, failures) = period.split_last()?;
        let waiting_since = first_request.map_or(last.start, |first| first.min(last.start));
        first_request = failures.iter().map(|operation| operation.start).chain([waiting_since]).min();

        let spans = match failures.last() {
            Some(failure) if last.outcome == Outcome::Done && failure.end < waiting_since => {
                &[(waiting_since, last.end), (first_request?, failure.end)][..]
            }
            _ => &[(first_request?, last.end)],
        };
        for (from, until) in spans {
            let from = last_success.map_or(*from, |success| success.max(*from));
            let outage = Outage { from: from.time?, length: until.since(from)? };
            if longest.is_none_or(|longest| outage.length >= longest.length) {
                longest = Some(outage);
            }
        }
    }
    longest
}

#[cfg(test)]
mod tests;
