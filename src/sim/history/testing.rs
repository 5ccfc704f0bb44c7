//! Histories for tests, and a checker that tries every order.

use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Time, Value, parse_integer};

use super::{Action, Moment, OpStatus, RecordedOp, number_value};

/// Returns an operation whose ticks are also its microseconds.
pub fn operation(action: Action, outcome: OpStatus, start: u64, end: u64) -> RecordedOp {
    let moment = |tick| Moment { tick, time: Time(tick) };
    RecordedOp {
        client: 0,
        node: None,
        key: (*b"k").into(),
        action,
        outcome,
        is_unavailable: outcome != OpStatus::Ok,
        start: moment(start),
        end: moment(end),
        line: 0,
    }
}

/// The value 0 stands for none.
pub fn value(number: u64) -> Option<Value> {
    if number == 0 { None } else { Some(number.to_string().into_bytes().into()) }
}

pub fn write(number: u64, start: u64, end: u64) -> RecordedOp {
    operation(Action::Write(value(number)), OpStatus::Ok, start, end)
}

pub fn read(number: u64, start: u64, end: u64) -> RecordedOp {
    operation(Action::Read(value(number)), OpStatus::Ok, start, end)
}

/// Adds 1. Without a `sum` it is indeterminate.
pub fn increment(sum: Option<i64>, start: u64, end: u64) -> RecordedOp {
    let outcome = if sum.is_some() { OpStatus::Ok } else { OpStatus::Indeterminate };
    operation(Action::Increment { by: 1, sum }, outcome, start, end)
}

fn number(held: &Option<Value>) -> i64 {
    held.as_deref().and_then(parse_integer).unwrap_or(0)
}

pub fn ended(outcome: OpStatus, operation: RecordedOp) -> RecordedOp {
    RecordedOp { outcome, is_unavailable: outcome != OpStatus::Ok, ..operation }
}

/// Returns a history that a correct register could produce. An operation overlaps about `overlap`
/// others.
///
/// The values are below `values`. Without a limit, each write has its own, and there is no
/// compare-and-set.
pub fn played(rng: &mut Rng, length: u64, overlap: u64, values: Option<u64>) -> Vec<RecordedOp> {
    played_by(rng, length, overlap, |rng, number, held| {
        let mut draw = || value(values.map_or(number, |values| rng.below(values)));
        let (expected, new) = (draw(), draw());
        match rng.below(if values.is_some() { 6 } else { 4 }) {
            0 | 1 => Action::Read(held.clone()),
            2 | 3 => Action::Write(new),
            4 => Action::CompareAndSet { expected: held.clone(), new },
            _ => Action::CompareAndSet { expected, new },
        }
    })
}

/// Returns a history that a correct counter could produce. Unless it `only_rises`, it has other
/// writes too.
pub fn counted(rng: &mut Rng, length: u64, overlap: u64, only_rises: bool) -> Vec<RecordedOp> {
    played_by(rng, length, overlap, |rng, _, held| {
        let add = |by| Action::Increment { by, sum: Some(number(held) + by) };
        match rng.below(if only_rises { 5 } else { 9 }) {
            0 | 1 => Action::Read(held.clone()),
            2 | 3 => add(1),
            4 => add(2),
            5 => add(-(rng.below(2) as i64)),
            6 | 7 => Action::Write(value(rng.below(3))),
            _ => Action::CompareAndSet { expected: held.clone(), new: value(rng.below(3)) },
        }
    })
}

/// Plays the actions that `draw` chooses, given their number and the key's value.
fn played_by(
    rng: &mut Rng,
    length: u64,
    overlap: u64,
    draw: impl Fn(&mut Rng, u64, &Option<Value>) -> Action,
) -> Vec<RecordedOp> {
    let mut held = None;
    let mut history = Vec::new();
    for number in 1..=length {
        let mut action = draw(rng, number, &held);
        let is_possible =
            !matches!(&action, Action::CompareAndSet { expected, .. } if *expected != held);
        let is_unanswered = rng.below(length.clamp(4, 50)) == 0;
        let has_effect = is_possible && (!is_unanswered || rng.below(2) == 0);
        if has_effect && let Some(new) = action.written() {
            held = new;
        }
        if is_unanswered && let Action::Increment { sum, .. } = &mut action {
            *sum = None;
        }

        // The operation takes effect at this tick. A client may have given up before it.
        let tick = 2 * (number + overlap);
        let start = tick - rng.below(2 * overlap);
        let (outcome, end) = match (is_unanswered, has_effect) {
            (true, _) => (OpStatus::Indeterminate, start + rng.below(3)),
            (false, true) => (OpStatus::Ok, tick + rng.below(2 * overlap)),
            (false, false) => (OpStatus::Failed, tick),
        };
        history
            .push(RecordedOp { line: number as usize, ..operation(action, outcome, start, end) });
    }
    history
}

/// Returns a short history in which a few operations read a different value than a register would
/// return.
pub fn short(rng: &mut Rng) -> Vec<RecordedOp> {
    let length = 2 + rng.below(9);
    let values = (rng.below(4) > 0).then(|| 2 + rng.below(4));
    let overlap = 1 + rng.below(3);
    let mut history = match rng.below(4) {
        kind @ (0 | 1) => counted(rng, length, overlap, kind == 0),
        _ => played(rng, length, overlap, values),
    };
    for _ in 0..rng.below(5) {
        let other = value(rng.below(values.unwrap_or(length)));
        match &mut history[rng.below(length) as usize].action {
            Action::Read(read) | Action::CompareAndSet { expected: read, .. } => *read = other,
            Action::Increment { sum: Some(sum), .. } => *sum = number(&other),
            _ => {}
        }
    }
    history
}

/// Tries every order that respects time, with every subset of the indeterminate operations.
pub fn is_linearizable(history: &[RecordedOp]) -> bool {
    let rest: Vec<&RecordedOp> =
        history.iter().filter(|operation| operation.outcome != OpStatus::Failed).collect();
    can_finish(&rest, &None)
}

fn can_finish(rest: &[&RecordedOp], held: &Option<Value>) -> bool {
    let done = rest.iter().filter(|operation| operation.outcome == OpStatus::Ok);
    let Some(first_end) = done.map(|operation| operation.end.tick).min() else { return true };
    (0..rest.len()).filter(|index| rest[*index].start.tick <= first_end).any(|index| {
        let others = [&rest[..index], &rest[index + 1..]].concat();
        match &rest[index].action {
            Action::Read(value) => value == held && can_finish(&others, held),
            Action::Write(value) | Action::Initial(value) => can_finish(&others, value),
            Action::Increment { by, sum } => {
                let found = number(held) + by;
                sum.is_none_or(|sum| sum == found) && can_finish(&others, &number_value(found))
            }
            Action::CompareAndSet { expected, new } => expected == held && can_finish(&others, new),
        }
    })
}
