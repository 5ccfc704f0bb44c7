//! Finds user-visible anomalies: stale reads, lost writes and vanished values.
//!
//! Each key is judged alone, from its [accesses](super::register): the operations that have or may
//! have taken effect, timed in *ticks*. Take two acknowledged writes and a read:
//!
//! ```text
//! |-- put A --|   |-- put B --|   |-- get returns A --|
//! ```
//!
//! B began after A was stored, so A is *replaced* once B is acknowledged. The get began later, so
//! it is a **stale read**. If it is the key's last read, B is also a **lost write**. If in addition
//! an earlier read returned B, then B is a **vanished value**, even if it was never acknowledged.
//!
//! Only provable cases count: if several writes could have stored the value that a read returned,
//! the latest is assumed. An anomaly therefore rules out linearizability, but the absence of
//! anomalies does not prove it. Keys that only grow by increments have their own rules, in
//! [`counter`]. A simulated cluster then [adds](Anomalies::include) the cases that its clients
//! could not prove.

mod counter;

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::types::Duration;

use super::register::{Access, DoneWrites, ValueId, WritesByValue, running_max};
use super::{Action, RecordedOp};
use crate::api::AnomalyCounts;

/// The anomalies of a history.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Anomalies {
    /// Conflicts, which only a simulated cluster can count.
    pub conflicts: Option<u64>,
    /// Reads that returned a value which was replaced before they began.
    pub stale_reads: u64,
    /// The longest time from such a replacement to the start of the read, if a read was stale.
    pub max_staleness: Option<Duration>,
    /// Acknowledged writes that the last read of their key missed: it began after them, and
    /// returned an older value.
    pub lost_writes: u64,
    /// Values that a read returned, and that the last read of their key missed in the same way.
    pub vanished_values: u64,
    /// Keys that cannot be checked for loss, because they were never read or their last read got no
    /// response.
    pub unread_keys: u64,
    /// Acknowledged writes that their key's last read shows to be neither kept nor lost, for
    /// example because a later write replaced them.
    pub unchecked_writes: u64,
    /// Acknowledged writes that are their key's only write, and are shown to be kept or lost. No
    /// later write can hide the loss of such a write.
    pub sole_writes: u64,
    /// The number of `sole_writes` that were lost.
    pub lost_sole_writes: u64,
}

/// Operations that are known to make a key not linearizable.
pub(super) enum Evidence {
    /// The accesses from which to search for a proof: a stale read with the write that it missed,
    /// or a read of a value that was never written. Empty if only a vanished value was found.
    WrongRead(Vec<Access>),
    /// Two counter accesses that form a complete proof.
    Counter([Access; 2]),
}

impl Anomalies {
    /// Includes the anomalies that a simulator has `observed`. It sees more than the clients, such
    /// as a lost write whose key was written again. Anomalies that the history proves are kept.
    pub(super) fn include(&mut self, observed: &AnomalyCounts) {
        let unproved_losses = observed.lost_writes.saturating_sub(self.lost_writes);
        self.lost_writes += unproved_losses;
        self.unchecked_writes = self.unchecked_writes.saturating_sub(unproved_losses);
        self.stale_reads = self.stale_reads.max(observed.stale_reads);
        self.max_staleness = self.max_staleness.max(observed.max_staleness.map(Duration::from));
        self.conflicts = Some(observed.conflicts);
    }

    /// Adds the anomalies of one key, in O(n log n). `accesses` are those of its `operations`.
    ///
    /// Returns `None` if the key has no anomalies.
    pub(super) fn add_key(
        &mut self,
        operations: &[&RecordedOp],
        accesses: &[Access],
    ) -> Option<Evidence> {
        // The last read decides which writes are lost. If it failed, it has no access, and the key
        // counts as unread. An earlier read is no substitute, as it may merely have been stale.
        let reads =
            operations.iter().enumerate().filter(|(_, op)| matches!(op.action, Action::Read(_)));
        let last_index = reads.max_by_key(|(_, read)| read.start).map(|(index, _)| index);
        let last_read = accesses.iter().find(|access| Some(access.index) == last_index);
        if last_read.is_none() {
            self.unread_keys += 1;
        }

        let mut findings = match counter::findings(accesses, last_read) {
            Some(findings) => findings,
            // An indeterminate increment may have written any number, so the origin of a value is
            // never certain.
            None if accesses.iter().any(Access::has_unknown_sum) => KeyFindings::default(),
            None => register_findings(accesses, last_read),
        };
        for (read, missed_write) in &findings.stale {
            self.stale_reads += 1;
            let staleness = operations[*read].start.since(operations[*missed_write].end);
            self.max_staleness = self.max_staleness.max(Some(staleness));
        }

        // Count only the clients' writes. The initial value of a key is a writing access too.
        let is_write = |index: &usize| operations[*index].action.is_write();
        findings.lost.retain(is_write);
        let lost = findings.lost.len() as u64;
        let checked = lost + findings.kept.into_iter().filter(is_write).count() as u64;
        let writes = || accesses.iter().filter(|access| is_write(&access.index));
        let acknowledged = writes().filter(|write| write.is_done()).count() as u64;

        self.lost_writes += lost;
        self.vanished_values += findings.vanished;
        self.unchecked_writes += acknowledged - checked;
        if writes().count() == 1 {
            self.sole_writes += checked;
            self.lost_sole_writes += lost;
        }
        findings.evidence
    }
}

/// The anomalies of one key, as operation indices.
#[derive(Default)]
struct KeyFindings {
    /// Each stale read, with the first write that it has missed.
    stale: Vec<(usize, usize)>,
    /// The acknowledged writes that are lost.
    lost: Vec<usize>,
    /// The acknowledged writes that the last read shows.
    kept: Vec<usize>,
    /// The number of vanished values.
    vanished: u64,
    /// The operations from which to prove that the key is not linearizable.
    evidence: Option<Evidence>,
}

/// Returns the anomalies of a key that is not a counter.
fn register_findings(accesses: &[Access], last_read: Option<&Access>) -> KeyFindings {
    let done_writes = DoneWrites::new(accesses);
    let writes = WritesByValue::new(accesses);
    let reads = reads_with_storage_ticks(accesses, &writes);

    // A read is wrong if no write could have stored its value, or if the value was replaced.
    let mut findings = KeyFindings::default();
    let mut wrong_reads = Vec::new();
    for Read { access, stored_by, .. } in &reads {
        let Some(stored_by) = *stored_by else {
            wrong_reads.push(vec![*access]);
            continue;
        };
        if let Some(replacement) = done_writes.first_after(stored_by)
            && replacement.end < access.start
        {
            findings.stale.push((access.index, replacement.index));
            wrong_reads.push(vec![*access, *replacement]);
        }
    }

    // A write is lost if it began after the last read's value was stored, and was acknowledged
    // before that read began.
    if let Some(last) = reads.iter().find(|read| Some(&read.access) == last_read)
        && let Some(stored_by) = last.stored_by
    {
        let is_newer = |write: &&Access| write.start > stored_by;
        let acknowledged = done_writes.before(last.access.start);
        findings.lost.extend(acknowledged.iter().filter(is_newer).map(|write| write.index));

        // The last write that could have stored the value counts as kept.
        let origin =
            writes.with_value(last.value).iter().rfind(|write| write.start <= last.access.end);
        if let Some(origin) = origin
            && origin.is_done()
        {
            findings.kept.push(origin.index);
        }

        // Look for vanished values among those that earlier reads returned.
        let earlier_reads = reads.iter().filter(|read| read.access.end < last.access.start);
        let earlier_values: BTreeSet<ValueId> = earlier_reads.map(|read| read.value).collect();
        for value in earlier_values {
            if value == ValueId::Nil || value == last.value {
                continue;
            }
            // The value has vanished if even its first write is newer than the last read's value.
            if let Some(first_write) = writes.with_value(value).first()
                && is_newer(&first_write)
            {
                findings.vanished += 1;
            }
        }
    }

    // The earliest wrong read serves as evidence. Each list of accesses begins with its read.
    let first_wrong = wrong_reads.into_iter().min_by_key(|accesses| accesses[0].start);
    findings.evidence = match first_wrong {
        Some(accesses) => Some(Evidence::WrongRead(accesses)),
        None if findings.vanished > 0 => Some(Evidence::WrongRead(Vec::new())),
        None => None,
    };
    findings
}

/// A read, and how late its value can have been stored.
struct Read {
    access: Access,
    value: ValueId,
    /// The tick by which the value was stored: 0 for the initial nil, or `None` if no write could
    /// have stored it.
    stored_by: Option<u64>,
}

/// Returns the accesses that only read, each with the latest tick by which its value can have been
/// stored.
fn reads_with_storage_ticks(accesses: &[Access], writes: &WritesByValue) -> Vec<Read> {
    let mut by_value: BTreeMap<ValueId, Vec<Access>> = BTreeMap::new();
    for access in accesses {
        if let Some(value) = access.reads
            && access.writes.is_none()
        {
            by_value.entry(value).or_default().push(*access);
        }
    }

    let mut all_reads = Vec::new();
    for (value, reads) in by_value {
        let writes = writes.with_value(value);
        // The writes are sorted by start. `latest_ends[n]` is the latest end among `writes[..=n]`.
        let mut latest_ends = running_max(writes.iter().map(|write| write.end));

        // If the value has only one write, that write took effect before any read of the value
        // ended, even if it was never acknowledged. Nil is excluded: a read may also have seen it
        // as the initial state.
        if let [end] = &mut latest_ends[..]
            && value != ValueId::Nil
        {
            for read in reads.iter().filter(|read| read.end >= writes[0].start) {
                *end = read.end.min(*end);
            }
        }

        // A read may have seen any write that began before the read ended.
        for access in reads {
            let begun_count = writes.partition_point(|write| write.start <= access.end);
            let stored_by = match latest_ends[..begun_count].last() {
                Some(&end) => Some(end),
                None if value == ValueId::Nil => Some(0),
                None => None,
            };
            all_reads.push(Read { access, value, stored_by });
        }
    }
    all_reads
}

#[cfg(test)]
mod tests;
