//! Explains the values that a session has found, but not written.
//!
//! The first value that it finds on a key may be older than the session. A later one may come from another program, if
//! that can write the key. Any other is the store's fault, and stays in the history for the verdict to find.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use crate::history::{Action, Moment, Operation, Outcome};
use crate::types::{Time, Value, parse_integer};

/// The session's knowledge of who else writes the store's keys. By default nobody does, and nobody has.
#[derive(Clone, Debug, Default)]
pub struct Ownership {
    /// Only the session writes the keys that begin with this. The others are *shared*.
    pub own_prefix: String,
    /// True if its own keys may have values when the history begins, as shared keys always may.
    pub has_old_values: bool,
}

impl Ownership {
    /// Puts initial values before the `operations`. Removes the shared keys that another program has changed, and returns
    /// these in byte order.
    pub(super) fn explain_values(&self, operations: &mut Vec<Operation>) -> Vec<Value> {
        let is_shared = |key: &Value| !key.starts_with(self.own_prefix.as_bytes());
        let mut by_key: HashMap<&Value, Vec<&Operation>> = HashMap::new();
        for operation in operations.iter() {
            if let Some(key) = operation.key.as_ref().filter(|key| self.has_old_values || is_shared(key)) {
                by_key.entry(key).or_default().push(operation);
            }
        }

        let mut changed = BTreeSet::new();
        let mut initial = Vec::new();
        for (key, operations) in BTreeMap::from_iter(by_key) {
            let values = initial_values(&operations);
            if is_shared(key) && has_foreign_value(&operations, &values) {
                changed.insert(key.clone());
            } else if values.iter().any(Option::is_some) {
                initial.extend(values.into_iter().map(|value| (key.clone(), value)));
            }
        }

        // They all overlap, so any of a key's values may be the one that stays. Each needs a client of its own for that.
        let count = initial.len() as u64;
        let first_client = operations.iter().map(|operation| operation.client + 1).max().unwrap_or(0);
        let moment = |tick| Moment { tick, time: Some(Time(0)) };
        let initial = (0..).zip(initial).map(|(nth, (key, value))| Operation {
            client: first_client + nth,
            node: None,
            key: Some(key),
            action: Action::Initial(value),
            outcome: Outcome::Done,
            start: moment(1 + nth),
            end: moment(1 + nth + count),
            line: 0,
        });
        operations.retain(|operation| operation.key.as_ref().is_none_or(|key| !changed.contains(key)));
        operations.splice(..0, initial);
        changed.into_iter().collect()
    }
}

/// Returns the values that a key may have had at first: those found by an operation that may be its first.
fn initial_values(operations: &[&Operation]) -> BTreeSet<Option<Value>> {
    let done = || operations.iter().filter(|operation| operation.outcome == Outcome::Done);
    let first_end = done().map(|operation| operation.end).min();
    done().filter(|operation| Some(operation.start) <= first_end).filter_map(|operation| found(operation)).collect()
}

/// Returns true if an operation has found a value that is not an `initial` one, and that no other has tried to write.
fn has_foreign_value(operations: &[&Operation], initial: &BTreeSet<Option<Value>>) -> bool {
    let mut known: HashSet<Option<Value>> = operations.iter().filter_map(|it| it.action.written()).collect();
    known.extend(initial.iter().cloned());
    // If the first operation is a write, to find no value means that the store has lost it.
    known.extend(initial.is_empty().then_some(None));
    let has_unknown_sum = operations.iter().any(|it| matches!(it.action, Action::Increment { sum: None, .. }));

    let is_known = |value: &Option<Value>| {
        known.contains(value) || (has_unknown_sum && value.as_deref().and_then(parse_integer).is_some())
    };
    let mut done = operations.iter().filter(|operation| operation.outcome == Outcome::Done);
    done.any(|it| [it.action.found(), found(it)].into_iter().all(|value| value.is_some_and(|value| !is_known(&value))))
}

/// Returns the value that a done operation has found. An increment from 0 needs none.
fn found(operation: &Operation) -> Option<Option<Value>> {
    match operation.action {
        Action::Increment { by, sum } if sum == Some(by) => Some(None),
        _ => operation.action.found(),
    }
}
