//! Records the history of a session: each request, its times, and whether it was done, failed or indeterminate.
//!
//! A request gets the lowest number of a client that is not waiting. As in Jepsen, a client whose request was
//! indeterminate is never used again, because that request may still be under way.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::{Action, Moment, Operation, Outcome};
use crate::api::{Error, ErrorCode, KeyAction, OpReport};
use crate::storage::key_map::KeyMap;
use crate::types::{Condition, Key, KeyChange, Time, Value};

/// A history that grows. The default has no room, and records nothing.
#[derive(Debug, Default)]
pub struct HistoryRecorder {
    operations: Vec<Operation>,
    /// The index of each operation that has no answer yet, by the tick of its start.
    open: BTreeMap<u64, usize>,
    last: Option<Moment>,
    /// The clients that are not waiting, and the number of all clients so far.
    idle: BTreeSet<u64>,
    clients: u64,
    /// The keys of the operations, which share them. That makes a pass over a long history much faster.
    keys: KeyMap<Value>,
    /// The keys with a write that a history cannot express: a TTL, an increment, a transaction, or a condition on no
    /// value.
    inexpressible: BTreeSet<Value>,
    /// The bytes of memory that the operations take, and that they may take.
    bytes: usize,
    max_bytes: usize,
}

/// Stands for a request until it ends.
#[derive(Clone, Copy, Debug)]
pub struct Ticket(u64);

/// The part of a session's history that can be judged.
#[derive(Debug, Default)]
pub struct RecordedHistory {
    /// The operations, with the lines that they have in a [saved file](super::write).
    pub operations: Vec<Operation>,
    /// The keys that are left out, because the session has not made all their changes.
    pub foreign_keys: Vec<Value>,
    /// True if later requests were not recorded for lack of memory.
    pub is_full: bool,
}

impl HistoryRecorder {
    /// Returns a recorder that stops when its operations take about `max_bytes`.
    pub fn new(max_bytes: usize) -> HistoryRecorder {
        HistoryRecorder { max_bytes, ..HistoryRecorder::default() }
    }

    /// Forgets all operations, after all keys were deleted.
    pub fn restart(&mut self) {
        // The ticks go on, so that an old ticket cannot stand for a new request.
        *self = HistoryRecorder { last: self.last, ..HistoryRecorder::new(self.max_bytes) };
    }

    /// Records a request, unless the history is full. Call it before the request is sent.
    pub fn begin(&mut self, key: &Key, action: &KeyAction, ttl: Option<Time>, now: Time) -> Option<Ticket> {
        if self.is_full() {
            return None;
        }
        if let KeyAction::Transaction(transaction) = action {
            for key in transaction.writes.keys() {
                if self.inexpressible.insert(key.bytes().into()) {
                    self.bytes += size_of::<Value>() + key.bytes().len();
                }
            }
            return None;
        }
        let key = Value::clone(self.keys.get_or_insert_with(key, || {
            self.bytes += size_of::<(Key, Value)>() + key.bytes().len();
            key.bytes().into()
        }));
        if ttl.is_some() {
            self.inexpressible.insert(key.clone());
        }
        self.bytes += size_of::<Operation>();
        let action = match action {
            KeyAction::Get => Action::Read(None),
            KeyAction::Delete => Action::Write(None),
            KeyAction::Put(value) => {
                self.bytes += value.len();
                Action::Write(Some(value.clone()))
            }
            KeyAction::Change(KeyChange::Write { value, condition: Condition::Absent }) => {
                self.compare_and_set(None, value)
            }
            KeyAction::Change(KeyChange::Write { value, condition: Condition::Value(expected) }) => {
                self.compare_and_set(Some(expected), value)
            }
            KeyAction::Change(_) | KeyAction::Transaction(_) => {
                self.inexpressible.insert(key.clone());
                Action::Write(None)
            }
        };

        let client = self.idle.pop_first().unwrap_or(self.clients);
        self.clients = self.clients.max(client + 1);
        let start = self.next_moment(now);
        self.open.insert(start.tick, self.operations.len());
        let outcome = Outcome::Indeterminate;
        self.operations.push(Operation { client, key: Some(key), action, outcome, start, end: start, line: 0 });
        Some(Ticket(start.tick))
    }

    fn compare_and_set(&mut self, expected: Option<&Value>, new: &Option<Value>) -> Action {
        self.bytes += expected.into_iter().chain(new).map(|value| value.len()).sum::<usize>();
        Action::CompareAndSet { expected: expected.cloned(), new: new.clone() }
    }

    /// Records the answer to a request. Call it after the answer has come.
    pub fn end(&mut self, ticket: Option<Ticket>, answer: Result<&OpReport, &Error>, now: Time) {
        // In a full history, a read may have found a write that was not recorded. So it stays without an answer.
        if self.is_full() {
            return;
        }
        let Some(index) = ticket.and_then(|Ticket(tick)| self.open.remove(&tick)) else { return };
        let end = self.next_moment(now);
        let operation = &mut self.operations[index];
        operation.end = end;
        match answer {
            Ok(report) => {
                operation.outcome = Outcome::Done;
                if let OpReport::Read(read) = report {
                    self.bytes += read.value.as_ref().map_or(0, |value| value.len());
                    operation.action = Action::Read(read.value.clone());
                }
            }
            // It has read the key, and no more.
            Err(Error::ConditionFailed { found, .. }) => {
                self.bytes += found.as_ref().map_or(0, |(value, _)| value.len());
                operation.outcome = Outcome::Done;
                operation.action = Action::Read(found.clone().map(|(value, _)| value));
            }
            // A read that timed out has no effect, but the report of `clients` calls it indeterminate too.
            Err(error) if error.is_indeterminate() || error.code() == ErrorCode::Timeout => return,
            Err(_) => operation.outcome = Outcome::Failed,
        }
        self.idle.insert(operation.client);
    }

    /// Returns the keys of the operations, in byte order.
    pub fn keys(&self) -> Vec<Value> {
        BTreeSet::from_iter(self.keys.iter().map(|(_, bytes)| bytes)).into_iter().cloned().collect()
    }

    /// Returns the history so far. A request without an answer is indeterminate.
    ///
    /// A key is left out if it has a write that a history cannot express, or if a read found a value that the session never wrote. That value may be
    /// older than the session, or come from another program, so the store cannot be blamed for it.
    pub fn history(&self) -> RecordedHistory {
        let writes = self.operations.iter().filter_map(|operation| match &operation.action {
            Action::Write(Some(value)) | Action::CompareAndSet { new: Some(value), .. } => {
                Some((&operation.key, value))
            }
            _ => None,
        });
        let written: HashSet<(&Option<Value>, &Value)> = writes.collect();
        let mut foreign = self.inexpressible.clone();
        for operation in &self.operations {
            if let (Action::Read(Some(value)), _) | (Action::CompareAndSet { expected: Some(value), .. }, Outcome::Done) =
                (&operation.action, operation.outcome)
                && !written.contains(&(&operation.key, value))
            {
                foreign.extend(operation.key.clone());
            }
        }

        let is_own = |operation: &&Operation| operation.key.as_ref().is_none_or(|key| !foreign.contains(key));
        let mut operations: Vec<Operation> = self.operations.iter().filter(is_own).cloned().collect();
        self.number_lines(&mut operations);
        RecordedHistory { operations, foreign_keys: foreign.into_iter().collect(), is_full: self.is_full() }
    }

    /// Lets the operations without an answer end last, and gives each the line of its request.
    fn number_lines(&self, operations: &mut [Operation]) {
        let Some(last) = self.last else { return };
        for operation in operations.iter_mut().filter(|operation| operation.end == operation.start) {
            operation.end = Moment { tick: last.tick + operation.start.tick, ..last };
        }
        let mut ticks: Vec<u64> = operations.iter().flat_map(|it| [it.start.tick, it.end.tick]).collect();
        ticks.sort_unstable();
        for operation in operations {
            operation.line = ticks.partition_point(|tick| *tick <= operation.start.tick);
        }
    }

    fn is_full(&self) -> bool {
        self.bytes >= self.max_bytes
    }

    fn next_moment(&mut self, now: Time) -> Moment {
        *self.last.insert(Moment { tick: self.last.map_or(1, |last| last.tick + 1), time: Some(now) })
    }
}

#[cfg(test)]
mod tests;
