//! Judges the history of a run's plain reads and writes (KV-5).
//!
//! Wrong clocks, a clear and lost data suspend that promise. So the history is checked in periods,
//! each from the end of one such fault to the next. Within a period, all that was acknowledged
//! before counts as the initial value.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Invariant, Key, Time, Violation};
use kvsim_sim::api::{Error, KeyAction, OpReport};
use kvsim_sim::history::{
    Action, HistoryRecorder, OpStatus, Ownership, RecordedOp, Ticket, Verdict, judge,
};

use crate::counted;

/// The puts and gets so far. Each put has its own value.
#[derive(Debug)]
pub(super) struct PeriodHistory {
    recorder: HistoryRecorder,
    /// The requests without an answer, each with its index in the history and its start.
    open: BTreeMap<OperationId, (Option<Ticket>, usize, Time)>,
    requests: usize,
    /// The indices of the reads that lie in one period, by its start.
    reads: BTreeMap<Time, Vec<usize>>,
}

impl Default for PeriodHistory {
    fn default() -> PeriodHistory {
        let recorder = HistoryRecorder::new(usize::MAX, Ownership::Exclusive);
        PeriodHistory { recorder, open: BTreeMap::new(), requests: 0, reads: BTreeMap::new() }
    }
}

impl PeriodHistory {
    pub fn begin(&mut self, id: OperationId, key: &Key, action: &KeyAction, now: Time) {
        self.open.insert(id, (self.recorder.begin(key, action, None, now), self.requests, now));
        self.requests += 1;
    }

    /// Notes the answer to a request, if it has begun here. `period` is the start of the present
    /// one.
    pub fn end(
        &mut self,
        id: OperationId,
        answer: &Result<OpReport, Error>,
        (now, period): (Time, Time),
    ) {
        let Some((ticket, index, start)) = self.open.remove(&id) else { return };
        self.recorder.end(ticket, answer.as_ref(), now);
        if matches!(answer, Ok(OpReport::Read(_))) && period <= start {
            self.reads.entry(period).or_default().push(index);
        }
    }

    /// Judges every period, as [`judge_keys`] does.
    pub fn check(&self) -> Result<usize, Violation> {
        let all = self.recorder.history().operations;
        let mut undecided = 0;
        for (start, reads) in &self.reads {
            let period = period_from(*start, &all, reads.iter().map(|index| &all[*index]));
            undecided += judge_keys(Invariant::Kv5, &period)?;
        }
        Ok(undecided)
    }
}

/// Returns the history of the period that begins at `start`, given its reads.
fn period_from<'a>(
    start: Time,
    all: &[RecordedOp],
    reads: impl Iterator<Item = &'a RecordedOp>,
) -> Vec<RecordedOp> {
    let mut history = Vec::new();
    // True for each earlier value that was acknowledged before the period.
    let mut earlier = BTreeMap::new();
    for write in all.iter().filter(|operation| operation.outcome != OpStatus::Failed) {
        let Action::Write(value) = &write.action else { continue };
        if write.start.time >= start {
            history.push(write.clone());
        } else {
            earlier.insert(value, write.outcome == OpStatus::Ok && write.end.time <= start);
        }
    }

    for read in reads {
        let Action::Read(value) = &read.action else { continue };
        match earlier.get(value) {
            None => history.push(read.clone()),
            Some(true) => history.push(RecordedOp { action: Action::Read(None), ..read.clone() }),
            // That write may have taken effect at any time, and may be lost.
            Some(false) => {}
        }
    }
    history
}

/// Returns the number of keys on which the search for an order gave up. They are unchecked, but no
/// violation: the problem is NP-complete, and about one seed in a hundred of the profile `updates`
/// exhausts its budget.
///
/// # Errors
/// A violation of `invariant`, with the time by which the history is known not to be linearizable.
pub(super) fn judge_keys(invariant: Invariant, history: &[RecordedOp]) -> Result<usize, Violation> {
    undecided_keys(invariant, &judge(history))
}

fn undecided_keys(invariant: Invariant, verdict: &Verdict) -> Result<usize, Violation> {
    let known_by = |operations: &[RecordedOp]| {
        operations
            .iter()
            .filter(|it| it.outcome == OpStatus::Ok)
            .map(|it| it.end.time)
            .max()
            .unwrap_or_default()
    };
    let Some(proof) = verdict.violations.iter().min_by_key(|proof| known_by(&proof.operations))
    else {
        return Ok(verdict.undecided.len());
    };
    let subject = format!("the history of {}", String::from_utf8_lossy(&proof.key));
    let found = format!("no order for {}", counted(proof.operations.len() as u64, "operation"));
    Err(Violation::new(invariant, subject, found, "a linearizable one")
        .happened_at(known_by(&proof.operations)))
}

#[cfg(test)]
mod tests {
    use kvsim_sim::api::{ReadReport, WriteReport};

    use super::*;

    /// Checks the period from time 100. Value 1 was written before it, 2 across its start, and 3
    /// within it.
    fn is_linearizable(read_values: &[Option<u8>]) -> bool {
        let key = &Key::new("a").unwrap();
        let written = Ok(OpReport::Written(WriteReport::default()));
        let mut history = PeriodHistory::default();
        for (value, start, end) in [(1, 10, Some(20)), (2, 90, Some(110)), (3, 120, None)] {
            history.begin(OperationId(start), key, &KeyAction::Put([value].into()), Time(start));
            if let Some(end) = end {
                history.end(OperationId(start), &written, (Time(end), Time(0)));
            }
        }
        for (start, value) in (200..).zip(read_values) {
            history.begin(OperationId(start), key, &KeyAction::Get, Time(start));
            let read =
                ReadReport { value: value.map(|value| [value].into()), ..ReadReport::default() };
            history.end(OperationId(start), &Ok(OpReport::Read(read)), (Time(start), Time(100)));
        }
        history.check() == Ok(0)
    }

    #[test]
    fn period_excuses_only_earlier_writes() {
        assert!(is_linearizable(&[Some(1), None, Some(2), Some(1), Some(3), Some(2)]));
        assert!(!is_linearizable(&[Some(3), Some(1)]));
        assert!(!is_linearizable(&[Some(3), None]));
        assert!(!is_linearizable(&[Some(4)]));
    }

    #[test]
    fn undecided_keys_are_counted() {
        let verdict = Verdict { undecided: vec![b"hot1".as_slice().into()], ..Verdict::default() };
        assert_eq!(undecided_keys(Invariant::Kv14, &verdict), Ok(1));
    }
}
