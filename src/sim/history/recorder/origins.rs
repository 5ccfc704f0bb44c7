//! Accounts for values that a session read but never wrote.
//!
//! The checker assumes that each key begins empty, and that the history has all of its writes. On a
//! key that the session shares with others, a correct store would then look faulty:
//!
//! - The first get returns 5, which was there before the session. The history gets an *initial*
//!   write of 5.
//! - A later get returns 7, which the session never wrote. This *foreign* value may come from
//!   another program, or from an earlier session's indeterminate write. The history drops the key.
//!
//! If the key is not shared, it stays in the history, so that the checker reports the 7.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use kvsim_core::types::{Time, Value, parse_integer};

use crate::history::{Action, Moment, OpStatus, RecordedOp};

/// Describes which keys may be changed from outside the session. Such keys are *shared*.
#[derive(Clone, Debug, Default)]
pub enum Ownership {
    /// No keys are shared: the store is new, and only the session can reach it.
    #[default]
    Exclusive,
    /// All keys are shared, because an earlier session wrote the data directory.
    Inherited,
    /// The session has started the store. Other programs may write the keys that lack this prefix.
    Host(String),
    /// The session has connected to a running store. Other programs use the keys that lack this
    /// prefix, and may also delete such a key at any time.
    Guest(String),
}

impl Ownership {
    fn is_shared(&self, key: &[u8]) -> bool {
        match self {
            Ownership::Exclusive => false,
            Ownership::Inherited => true,
            Ownership::Host(prefix) | Ownership::Guest(prefix) => {
                !key.starts_with(prefix.as_bytes())
            }
        }
    }

    /// Prepends initial writes to `operations`, and removes the shared keys that had a foreign
    /// value. Returns the removed keys in byte order.
    ///
    /// If the history `begins_late`, because it was restarted during the session, keys that are not
    /// shared may have initial values too.
    pub(super) fn explain_values(
        &self,
        operations: &mut Vec<RecordedOp>,
        begins_late: bool,
    ) -> Vec<Value> {
        let mut by_key: HashMap<&Value, Vec<&RecordedOp>> = HashMap::new();
        for operation in operations.iter() {
            if begins_late || self.is_shared(&operation.key) {
                by_key.entry(&operation.key).or_default().push(operation);
            }
        }

        // Visit the keys in order, so that the initial writes always get the same clients.
        let by_key: BTreeMap<_, _> = by_key.into_iter().collect();
        let mut foreign_keys = BTreeSet::new();
        let mut initial_values = Vec::new();
        for (key, operations) in by_key {
            let values = self.initial_values(&operations);
            if self.is_shared(key) && self.has_foreign_value(&operations, &values) {
                foreign_keys.insert(key.clone());
            } else if values.iter().any(Option::is_some) {
                // Only a key that may have begun with a value needs initial writes.
                initial_values.extend(values.into_iter().map(|value| (key.clone(), value)));
            }
        }

        let initial_writes = initial_writes(initial_values, operations);
        operations.retain(|operation| !foreign_keys.contains(&operation.key));
        operations.splice(..0, initial_writes);
        foreign_keys.into_iter().collect()
    }

    /// Returns the values that a key may have begun with, where `None` means no value. These are
    /// the values found by the successful operations that began before any other had ended. The set
    /// is empty if those operations are all plain writes, which find nothing.
    fn initial_values(&self, operations: &[&RecordedOp]) -> BTreeSet<Option<Value>> {
        let successes = || operations.iter().filter(|operation| operation.outcome == OpStatus::Ok);
        let Some(first_end) = successes().map(|operation| operation.end).min() else {
            return BTreeSet::new();
        };

        let mut values = BTreeSet::new();
        for operation in successes().filter(|operation| operation.start <= first_end) {
            // An increment does not tell 0 from no value. On a store that the session has started,
            // no value is likelier.
            if matches!(self, Ownership::Host(_)) && is_increment_from_zero(operation) {
                values.insert(None);
            } else if let Some(value) = operation.action.found() {
                values.insert(value);
            }
        }
        values
    }

    /// Returns true if one of a key's `operations` found a value, or the lack of one, that neither
    /// the `initial` values nor the session's own attempted writes explain.
    fn has_foreign_value(
        &self,
        operations: &[&RecordedOp],
        initial: &BTreeSet<Option<Value>>,
    ) -> bool {
        let written_values: HashSet<Option<Value>> =
            operations.iter().filter_map(|op| op.action.written()).collect();
        let has_unknown_sum =
            operations.iter().any(|op| matches!(op.action, Action::Increment { sum: None, .. }));
        let successes = || operations.iter().filter(|operation| operation.outcome == OpStatus::Ok);
        let first_write_end =
            successes().filter(|op| op.action.is_write()).map(|write| write.end).min();

        let may_find_value = |value: Value| {
            // An increment with an unknown sum may have written any number.
            let may_be_sum = has_unknown_sum && parse_integer(&value).is_some();
            let value = Some(value);
            written_values.contains(&value) || initial.contains(&value) || may_be_sum
        };
        let may_find_nothing = |operation: &RecordedOp| {
            let follows_write = first_write_end.is_some_and(|end| operation.start >= end);
            written_values.contains(&None) || !self.is_foreign_delete(initial, follows_write)
        };

        for operation in successes() {
            let Some(found) = operation.action.found() else { continue };
            let is_explained = match found {
                Some(value) => {
                    may_find_value(value)
                        || (is_increment_from_zero(operation) && may_find_nothing(operation))
                }
                None => may_find_nothing(operation),
            };
            if !is_explained {
                return true;
            }
        }
        false
    }

    /// An operation has found no value, although the session never deleted the key. Returns true if
    /// the cause may lie outside the session. Otherwise the checker judges whether a write is lost.
    ///
    /// The operation `follows_write` if it began after one of the session's writes had succeeded.
    fn is_foreign_delete(&self, initial: &BTreeSet<Option<Value>>, follows_write: bool) -> bool {
        let may_have_begun_empty = initial.contains(&None);
        match self {
            // Another program may delete the key at any time.
            Ownership::Guest(_) => follows_write || !may_have_begun_empty,
            // The key is known to have begun with a value, to which an earlier session may have
            // given a TTL.
            _ => !initial.is_empty() && !may_have_begun_empty,
        }
    }
}

/// Returns a write for each key and each value that it may have begun with.
///
/// All of them start before the first one ends, so that any of a key's values may win. Overlapping
/// operations need different clients, so each write gets one that `operations` do not have.
fn initial_writes(
    values: Vec<(Value, Option<Value>)>,
    operations: &[RecordedOp],
) -> Vec<RecordedOp> {
    let count = values.len() as u64;
    let first_client = operations.iter().map(|operation| operation.client + 1).max().unwrap_or(0);
    let moment = |tick| Moment { tick, time: Time(0) };
    let writes = (0..).zip(values).map(|(nth, (key, value))| RecordedOp {
        client: first_client + nth,
        node: None,
        key,
        action: Action::Initial(value),
        outcome: OpStatus::Ok,
        is_unavailable: false,
        start: moment(1 + nth),
        end: moment(1 + nth + count),
        line: 0,
    });
    writes.collect()
}

/// Returns true for an increment whose sum is its own amount, so that it found 0 or no value.
fn is_increment_from_zero(operation: &RecordedOp) -> bool {
    matches!(operation.action, Action::Increment { by, sum } if sum == Some(by))
}
