use kvsim_core::types::rng::Rng;

use super::*;
use crate::history::testing::{
    counted, ended, increment, is_linearizable, played, read, short, value, write,
};

fn proof(history: &[RecordedOp]) -> Vec<RecordedOp> {
    judge(history).violations.remove(0).operations
}

#[test]
fn keys_are_judged_apart() {
    let at = |key, operation| RecordedOp { key: value(key).unwrap(), ..operation };
    let mut history = vec![at(9, write(1, 1, 2)), at(8, read(0, 3, 4))];
    assert_eq!(judge(&history).is_linearizable(), Some(true));

    history.extend((1..=5).map(|key| at(key, read(1, 3, 4))));
    let verdict = judge(&history);
    assert_eq!((verdict.is_linearizable(), verdict.keys), (Some(false), 7));
    assert_eq!(verdict.violated, (1..=5).filter_map(value).collect::<Vec<_>>());
    assert_eq!(verdict.violations.len(), MAX_PROOFS);
}

#[test]
fn proof_shows_origin_of_value() {
    let replaced = [write(1, 1, 2), write(2, 3, 4), read(1, 5, 6)];
    assert_eq!(proof(&replaced), replaced);
    let failed = [ended(OpStatus::Failed, write(1, 1, 2)), read(1, 3, 4)];
    assert_eq!(proof(&failed), failed);
    let from_future = [read(1, 1, 2), write(1, 3, 4)];
    assert_eq!(proof(&from_future), from_future);
}

/// A proof is wrong if it merely leaves out the write that a read saw. So it must fail with all
/// other writes too.
#[test]
fn other_writes_cannot_refute_proof() {
    let mut rng = Rng::from_seed(3);
    let mut proofs = 0;
    for _ in 0..10_000 {
        let history = short(&mut rng);
        let verdict = judge(&history);
        assert_eq!(
            (verdict.violated.is_empty(), verdict.undecided.len()),
            (is_linearizable(&history), 0),
            "{history:#?}"
        );
        let Some(Proof { operations, .. }) = verdict.violations.first() else { continue };

        let unconditional = |operation: &RecordedOp| match operation.action {
            // The proof for a counter relies on all its increments adding to it.
            Action::Increment { .. } => Some(operation.clone()),
            _ => Some(RecordedOp {
                action: Action::Write(operation.action.written()?),
                ..operation.clone()
            }),
        };
        let others = history
            .iter()
            .filter(|operation| !operations.contains(operation))
            .filter_map(unconditional);
        assert!(
            !is_linearizable(&others.chain(operations.clone()).collect::<Vec<_>>()),
            "{operations:#?} of {history:#?}"
        );
        proofs += 1;
    }

    assert!(proofs > 2_000, "{proofs}");
}

#[test]
fn long_history_has_short_proof() {
    for values in [None, Some(40)] {
        let mut history = played(&mut Rng::from_seed(4), 3_000, 3, values);
        let late =
            [write(7_001, 3_000, 3_001), write(7_002, 3_002, 3_003), read(7_001, 3_004, 3_005)];
        history.extend(late);
        assert_eq!(proof(&history).len(), 3, "{values:?}");
    }
}

/// The search alone would give up on the forty concurrent writes.
#[test]
fn stale_read_decides_hard_history() {
    let mut history: Vec<_> = (0..40).map(|number| write(number, 1, 2)).collect();
    history.extend([write(50, 3, 4), read(1, 5, 6)]);
    assert_eq!(proof(&history), [write(1, 1, 2), write(50, 3, 4), read(1, 5, 6)]);
}

#[test]
fn unwritten_value_decides_hard_history() {
    let history: Vec<_> =
        (0..40).map(|number| write(number, 1, 2)).chain([read(99, 3, 4)]).collect();
    assert_eq!(proof(&history), [read(99, 3, 4)]);
}

#[test]
fn history_without_a_read_is_undecided() {
    let unanswered = ended(OpStatus::Indeterminate, read(0, 3, 4));
    for history in
        [&[][..], &[ended(OpStatus::Failed, write(1, 1, 2))], &[write(1, 1, 2), unanswered]]
    {
        assert_eq!(judge(history).is_linearizable(), None, "{history:?}");
    }

    assert_eq!(judge(&[increment(Some(1), 1, 2)]).is_linearizable(), Some(true));
}

#[test]
fn long_counter_is_decided_and_has_short_proof() {
    let mut history = counted(&mut Rng::from_seed(5), 4_000, 3, true);
    assert_eq!(judge(&history).is_linearizable(), Some(true));
    history.push(read(1, 9_000, 9_001));
    assert_eq!(proof(&history).len(), 2);
}
