//! Checks a whole history, key by key.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use kvsim_core::types::Value;

use super::anomalies::{Anomalies, Evidence};
use super::outage::{Outage, longest_outage};
use super::search::{Budget, Decision, decide};
use super::{Action, OpStatus, RecordedOp, proof, register};

/// The verdict on a history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verdict {
    /// The numbers of operations, by outcome.
    pub done: u64,
    pub failed: u64,
    pub indeterminate: u64,
    /// The successful and indeterminate writes.
    pub done_writes: u64,
    pub indeterminate_writes: u64,
    /// The successful operations that reveal their key's value. Without any, every store would
    /// pass.
    pub observations: u64,
    /// The number of keys.
    pub keys: u64,
    /// The keys that are not linearizable, in byte order.
    pub violated: Vec<Value>,
    /// The keys on which the search gave up, in byte order.
    pub undecided: Vec<Value>,
    /// The proofs for the first three violated keys.
    pub violations: Vec<Proof>,
    pub anomalies: Anomalies,
    /// The longest read outage, if a read has failed.
    pub read_outage: Option<Outage>,
    /// The longest write outage, if a write has failed.
    pub write_outage: Option<Outage>,
    /// The requests of a session that are not in its history.
    pub omissions: Omissions,
}

/// The requests that are missing from a session's history. Keys are in byte order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Omissions {
    /// The keys with a write that a history cannot express: a TTL, a transaction, or a condition on
    /// an unknown version.
    pub inexpressible_keys: Vec<Value>,
    /// The shared keys that had a value which the session cannot account for.
    pub shared_keys: Vec<Value>,
    /// True if the history reached its size limit, so later requests were not recorded.
    pub is_full: bool,
}

/// The proof that a key is not linearizable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proof {
    pub key: Value,
    /// Operations on the key, sorted by start. No ordering of them explains the values read,
    /// regardless of the rest of the history.
    pub operations: Vec<RecordedOp>,
}

impl Verdict {
    /// Returns `Some(false)` on any violation; otherwise `None` if a part is undecided or omitted,
    /// or nothing was read.
    pub fn is_linearizable(&self) -> Option<bool> {
        if !self.violated.is_empty() {
            return Some(false);
        }
        let is_complete = self.undecided.is_empty() && self.omissions == Omissions::default();
        if is_complete && self.observations > 0 { Some(true) } else { None }
    }
}

/// Checks a history.
///
/// Takes O(n log n) for a key with unique, unconditional writes. Other keys may take several
/// seconds.
pub fn judge(history: &[RecordedOp]) -> Verdict {
    let mut verdict = Verdict {
        read_outage: longest_outage(history, |action| matches!(action, Action::Read(_))),
        write_outage: longest_outage(history, Action::is_write),
        ..Verdict::default()
    };
    for operation in history {
        count(operation, &mut verdict);
    }

    let mut by_key: HashMap<&Value, Vec<&RecordedOp>> = HashMap::new();
    for operation in history {
        by_key.entry(&operation.key).or_default().push(operation);
    }

    // The verdict lists keys in byte order.
    let by_key: BTreeMap<_, _> = by_key.into_iter().collect();
    for (key, operations) in by_key {
        judge_key(key, &operations, &mut verdict);
    }
    verdict
}

/// Counts an operation by its outcome. An initial value is not a request, so it does not count.
fn count(operation: &RecordedOp, verdict: &mut Verdict) {
    if matches!(operation.action, Action::Initial(_)) {
        return;
    }
    let is_write = operation.action.is_write();
    match operation.outcome {
        OpStatus::Ok => {
            verdict.done += 1;
            if is_write {
                verdict.done_writes += 1;
            }
            // Everything but a plain write reveals the value that the key had.
            if !matches!(operation.action, Action::Write(_)) {
                verdict.observations += 1;
            }
        }
        OpStatus::Failed => verdict.failed += 1,
        OpStatus::Indeterminate => {
            verdict.indeterminate += 1;
            if is_write {
                verdict.indeterminate_writes += 1;
            }
        }
    }
}

/// Decides whether the `operations` of one key are linearizable, and adds the result to `verdict`.
fn judge_key(key: &Value, operations: &[&RecordedOp], verdict: &mut Verdict) {
    // An access is an operation in the form that the checks use.
    let accesses = register::accesses(operations);
    let evidence = verdict.anomalies.add_key(operations, &accesses);
    verdict.keys += 1;

    // An anomaly already proves a violation, so skip the search.
    let decision = match evidence {
        None => decide(&accesses, &mut Budget::for_accesses(accesses.len())),
        Some(_) => Decision::NotLinearizable,
    };
    match decision {
        Decision::Linearizable => {}
        Decision::Undecided => verdict.undecided.push(key.clone()),
        Decision::NotLinearizable => {
            verdict.violated.push(key.clone());
            if verdict.violations.len() < MAX_PROOFS {
                let operations = prove(evidence, operations, &accesses);
                verdict.violations.push(Proof { key: key.clone(), operations });
            }
        }
    }
}

/// Returns a few operations, sorted by start, that prove that their key is not linearizable.
/// `evidence` is `None` if the search found the violation, and no anomaly points to it.
fn prove(
    evidence: Option<Evidence>,
    operations: &[&RecordedOp],
    accesses: &[register::Access],
) -> Vec<RecordedOp> {
    let indices = match evidence {
        Some(Evidence::Counter(pair)) => BTreeSet::from(pair.map(|access| access.index)),
        Some(Evidence::WrongRead(suspects)) => {
            with_origins(proof::find(accesses, suspects), operations)
        }
        None => with_origins(proof::find(accesses, Vec::new()), operations),
    };
    let mut proof: Vec<_> = indices.into_iter().map(|index| operations[index].clone()).collect();
    proof.sort_by_key(|operation| operation.start);
    proof
}

/// Adds the nearest write, even a failed one, of each value that `proof` reads but never writes.
/// That shows where the value came from. `proof` holds indices into `operations`.
fn with_origins(mut proof: BTreeSet<usize>, operations: &[&RecordedOp]) -> BTreeSet<usize> {
    let mut explained_values: BTreeSet<_> =
        proof.iter().filter_map(|index| operations[*index].action.written()).collect();
    for index in proof.clone().into_iter().take(MAX_ORIGINS) {
        let reader = operations[index];
        let Some(value) = reader.action.found() else { continue };
        if !explained_values.insert(value.clone()) {
            continue;
        }

        let writes = (0..operations.len())
            .filter(|index| operations[*index].action.written().as_ref() == Some(&value));
        // Prefer a write that began before the read ended, then one that did not fail, then the one
        // that began closest to the end of the read. `false` sorts first.
        let distance = |index: &usize| {
            let write = operations[*index];
            (
                write.start > reader.end,
                write.outcome == OpStatus::Failed,
                write.start.tick.abs_diff(reader.end.tick),
            )
        };
        proof.extend(writes.min_by_key(distance));
    }
    proof
}

/// The maximum number of keys that get a proof, because each takes many searches.
const MAX_PROOFS: usize = 3;
/// The maximum origin lookups per proof. Each scans the key's operations.
const MAX_ORIGINS: usize = 20;

#[cfg(test)]
mod tests;
