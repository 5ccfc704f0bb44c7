//! Judges a whole history, key by key.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::anomalies::{Anomalies, Outage, longest_outage};
use super::search::{Budget, Decision, decide};
use super::{Action, Operation, Outcome, proof, register};
use crate::types::Value;

/// The verdict on a history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verdict {
    /// The numbers of operations, by outcome.
    pub done: u64,
    pub failed: u64,
    pub indeterminate: u64,
    /// The same for the operations that are no reads.
    pub done_writes: u64,
    pub indeterminate_writes: u64,
    /// The number of keys.
    pub keys: u64,
    /// The keys that are not linearizable, in byte order.
    pub violated: Vec<Option<Value>>,
    /// The keys on which the search gave up, in byte order.
    pub undecided: Vec<Option<Value>>,
    /// The proofs for the first three violated keys.
    pub violations: Vec<Violation>,
    pub anomalies: Anomalies,
    /// The longest outage of reads, if the history has times.
    pub read_outage: Option<Outage>,
    /// The same for all other operations.
    pub write_outage: Option<Outage>,
}

/// The proof that a key is not linearizable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    pub key: Option<Value>,
    /// Operations of the key, in the order of their starts. No order of them explains the values that they read, and
    /// the other operations of the history cannot help.
    pub operations: Vec<Operation>,
}

impl Verdict {
    /// Returns whether all keys are linearizable, or `None` if that is undecided.
    pub fn is_linearizable(&self) -> Option<bool> {
        if !self.violated.is_empty() {
            return Some(false);
        }
        self.undecided.is_empty().then_some(true)
    }
}

/// Judges a history. After each key, `progress` gets the number of operations that are judged so far.
///
/// A key takes O(n log n) if each of its writes has its own value. Any other key may take some seconds.
pub fn judge(history: &[Operation], progress: &mut dyn FnMut(usize)) -> Verdict {
    let count = |outcome| history.iter().filter(|operation| operation.outcome == outcome).count() as u64;
    let is_read = |operation: &&Operation| matches!(operation.action, Action::Read(_));
    let writes = |outcome| history.iter().filter(|it| !is_read(it) && it.outcome == outcome).count() as u64;
    let mut verdict = Verdict {
        done_writes: writes(Outcome::Done),
        indeterminate_writes: writes(Outcome::Indeterminate),
        done: count(Outcome::Done),
        failed: count(Outcome::Failed),
        indeterminate: count(Outcome::Indeterminate),
        read_outage: longest_outage(history.iter().filter(is_read)),
        write_outage: longest_outage(history.iter().filter(|operation| !is_read(operation))),
        ..Verdict::default()
    };

    let mut by_key: HashMap<&Option<Value>, Vec<&Operation>> = HashMap::new();
    for operation in history {
        by_key.entry(&operation.key).or_default().push(operation);
    }

    let mut judged = 0;
    for (key, operations) in BTreeMap::from_iter(by_key) {
        judge_key(key, &operations, &mut verdict);
        judged += operations.len();
        progress(judged);
    }
    verdict
}

fn judge_key(key: &Option<Value>, operations: &[&Operation], verdict: &mut Verdict) {
    let accesses = register::accesses(operations);
    let losses = |anomalies: &Anomalies| anomalies.lost_writes + anomalies.vanished_values;
    let losses_before = losses(&verdict.anomalies);
    let wrong_read = verdict.anomalies.add_key(operations, &accesses);
    verdict.keys += 1;

    // An anomaly decides the key, however hard the search would be.
    let decision = if wrong_read.is_empty() && losses(&verdict.anomalies) == losses_before {
        decide(&accesses, &mut Budget::for_accesses(accesses.len()))
    } else {
        Decision::NotLinearizable
    };
    match decision {
        Decision::Linearizable => {}
        Decision::Undecided => verdict.undecided.push(key.clone()),
        Decision::NotLinearizable => {
            verdict.violated.push(key.clone());
            if verdict.violations.len() < MAX_PROOFS {
                let operations = with_origins(proof::find(&accesses, wrong_read), operations);
                verdict.violations.push(Violation { key: key.clone(), operations });
            }
        }
    }
}

/// Returns the operations of a `proof`. If it lacks any write of a value that it reads, the nearest such write is added,
/// even a failed one: a reader wants to see where the value came from.
fn with_origins(mut proof: BTreeSet<usize>, operations: &[&Operation]) -> Vec<Operation> {
    let mut shown: BTreeSet<_> = proof.iter().filter_map(|index| written(operations[*index])).collect();
    for reader in proof.clone().into_iter().map(|index| operations[index]).take(MAX_ORIGINS) {
        let (Action::Read(value) | Action::CompareAndSet { expected: value, .. }) = &reader.action else { continue };
        if !shown.insert(value) {
            continue;
        }
        let writes = (0..operations.len()).filter(|index| written(operations[*index]) == Some(value));
        let distance = |index: &usize| {
            let write = operations[*index];
            (write.start > reader.end, write.outcome == Outcome::Failed, write.start.tick.abs_diff(reader.end.tick))
        };
        proof.extend(writes.min_by_key(distance));
    }

    let mut all: Vec<Operation> = proof.into_iter().map(|index| operations[index].clone()).collect();
    all.sort_by_key(|operation| operation.start);
    all
}

fn written(operation: &Operation) -> Option<&Option<Value>> {
    match &operation.action {
        Action::Read(_) => None,
        Action::Write(value) | Action::CompareAndSet { new: value, .. } => Some(value),
    }
}

/// The number of keys that get a proof. Nobody reads more, and each takes many searches.
const MAX_PROOFS: usize = 3;
/// The number of operations of a proof whose origins are looked up. Each takes a pass over the key.
const MAX_ORIGINS: usize = 20;

#[cfg(test)]
mod tests;
