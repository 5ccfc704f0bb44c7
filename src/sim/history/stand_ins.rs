//! Keeps the data of earlier sessions and other programs out of a saved history.
//!
//! Reads can return values that the session never wrote, and `dump` reads every key. Each such text
//! is replaced by a *stand-in* that no other text equals. A check only compares values, so its
//! verdict stays the same.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::types::{Value, parse_integer};

use super::{Action, OpStatus, RecordedHistory};

impl RecordedHistory {
    /// Replaces the keys and values that the history did not write. Returns their number.
    pub fn replace_older_data(&mut self) -> usize {
        let mut keys = StandIns::new("old-key");
        let mut values = StandIns::new("old-value");
        // An increment calculates with a number, so that must stay. Its sum tells it anyway.
        let mut operands = BTreeSet::new();
        let mut has_unknown_sum = BTreeSet::new();
        for operation in &self.operations {
            let key = &operation.key;
            match &operation.action {
                Action::Read(_) | Action::Initial(_) => continue,
                Action::Write(new) | Action::CompareAndSet { new, .. } => {
                    values.own.extend(new.clone());
                }
                Action::Increment { by, sum: Some(sum) } => {
                    operands.extend([*sum, sum.wrapping_sub(*by)].map(|it| (key.clone(), it)));
                }
                Action::Increment { .. } if operation.outcome == OpStatus::Failed => {}
                Action::Increment { .. } => {
                    has_unknown_sum.insert(key.clone());
                }
            }
            keys.own.insert(key.clone());
        }

        for operation in &mut self.operations {
            let (Action::Read(Some(value))
            | Action::Initial(Some(value))
            | Action::CompareAndSet { expected: Some(value), .. }) = &mut operation.action
            else {
                continue;
            };
            let key = &operation.key;
            let is_operand = parse_integer(value).is_some_and(|number| {
                has_unknown_sum.contains(key) || operands.contains(&(key.clone(), number))
            });
            if !is_operand {
                values.replace(value);
            }
        }

        // If no read has found older data, a key that was only read is one that the user typed.
        if !values.replaced.is_empty() {
            self.operations.iter_mut().for_each(|operation| keys.replace(&mut operation.key));
        }
        self.omissions.shared_keys.iter_mut().for_each(|key| keys.replace(key));
        keys.replaced.len() + values.replaced.len()
    }
}

struct StandIns {
    prefix: &'static str,
    /// The texts that stay.
    own: BTreeSet<Value>,
    replaced: BTreeMap<Value, Value>,
    last_number: u64,
}

impl StandIns {
    fn new(prefix: &'static str) -> StandIns {
        StandIns { prefix, own: BTreeSet::new(), replaced: BTreeMap::new(), last_number: 0 }
    }

    fn replace(&mut self, text: &mut Value) {
        if self.own.contains(text) {
            return;
        }
        let unused = || loop {
            self.last_number += 1;
            let name = Value::from(format!("{}-{}", self.prefix, self.last_number).as_bytes());
            if !self.own.contains(&name) {
                break name;
            }
        };
        *text = self.replaced.entry(text.clone()).or_insert_with(unused).clone();
    }
}
