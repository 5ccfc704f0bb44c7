use kvsim_core::types::rng::Rng;

use super::*;
use crate::history::register::accesses;
use crate::history::testing::{
    ended, is_linearizable, operation, played, read, short, value, write,
};
use crate::history::{Action, OpStatus, RecordedOp};

fn decide_with(history: &[RecordedOp], mut budget: Budget) -> Decision {
    decide(&accesses(&history.iter().collect::<Vec<_>>()), &mut budget)
}

fn decision(history: &[RecordedOp]) -> Decision {
    decide_with(history, Budget::for_accesses(history.len()))
}

#[test]
fn matches_search_of_all_orders() {
    let mut rng = Rng::from_seed(1);
    let mut violated = 0;
    for _ in 0..20_000 {
        let history = short(&mut rng);
        let expected = if is_linearizable(&history) {
            Decision::Linearizable
        } else {
            Decision::NotLinearizable
        };
        assert_eq!(decision(&history), expected, "{history:#?}");
        violated += u32::from(expected == Decision::NotLinearizable);
    }

    assert!((4_000..16_000).contains(&violated), "{violated}");
}

#[test]
fn indeterminate_writes_form_chain() {
    let cas = |from, to| {
        operation(
            Action::CompareAndSet { expected: value(from), new: value(to) },
            OpStatus::Indeterminate,
            1,
            2,
        )
    };
    let first = ended(OpStatus::Indeterminate, write(1, 1, 2));

    assert_eq!(decision(&[cas(2, 3), cas(1, 2), first, read(3, 8, 9)]), Decision::Linearizable);
    assert_eq!(decision(&[cas(2, 3), cas(1, 2), read(3, 8, 9)]), Decision::NotLinearizable);
}

#[test]
fn indeterminate_write_takes_effect_once() {
    let unsure = ended(OpStatus::Indeterminate, write(1, 1, 2));
    let mut history = vec![unsure.clone(), read(1, 3, 4), write(0, 5, 6), read(1, 7, 8)];
    assert_eq!(decision(&history), Decision::NotLinearizable);
    history.push(unsure);
    assert_eq!(decision(&history), Decision::Linearizable);
}

#[test]
fn long_history_with_repeated_values_is_decided() {
    let history = played(&mut Rng::from_seed(1), 20_000, 3, Some(5));
    assert_eq!(decision(&history), Decision::Linearizable);
}

/// The search has to try every subset of the concurrent writes before it can reject the read.
#[test]
fn hard_history_is_undecided() {
    let hard = |writes| {
        (0..writes).map(|number| write(number, 1, 2)).chain([read(99, 3, 4)]).collect::<Vec<_>>()
    };
    assert_eq!(decide_with(&hard(5), Budget { units: 100_000 }), Decision::NotLinearizable);
    assert_eq!(decide_with(&hard(40), Budget { units: 100_000 }), Decision::Undecided);
}

#[test]
fn unique_values_need_no_search() {
    let history = played(&mut Rng::from_seed(1), 5_000, 100, None);
    assert_eq!(decide_with(&history, Budget { units: 0 }), Decision::Linearizable);
}
