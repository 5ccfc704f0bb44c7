//! Records the history of a session: each request with its node, its times and its outcome, and the
//! faults.
//!
//! The caller brackets each request with [`HistoryRecorder::begin`], which returns a [`Ticket`],
//! and [`HistoryRecorder::end`]. Each start and end gets the next *tick*, a counter that orders all
//! events. [`HistoryRecorder::history`] then returns the operations in a form that can be checked.
//!
//! Each request is assigned the lowest idle client number. As in Jepsen, a client is retired after
//! an indeterminate request, because that request may still be in flight.

mod origins;

use std::collections::{BTreeMap, BTreeSet, HashMap};

pub use self::origins::Ownership;
use kvsim_core::storage::key_map::KeyMap;
use kvsim_core::types::{Condition, Duration, Key, KeyChange, Time, Value, Version, parse_integer};

use super::{
    Action, HistoryFault, Moment, NodeNames, Omissions, OpStatus, RecordedOp, Verdict, judge,
};
use crate::api::{AnomalyCounts, Error, ErrorCode, KeyAction, OpReport};

/// Records a history. The default recorder has zero capacity and records nothing.
#[derive(Debug, Default)]
pub struct HistoryRecorder {
    /// The operations in the order of their starts. Until one is answered, its end equals its
    /// start.
    operations: Vec<RecordedOp>,
    faults: Vec<HistoryFault>,
    node_names: NodeNames,
    /// The latest moment of the history.
    last: Option<Moment>,
    idle_clients: BTreeSet<u64>,
    /// The number of clients so far, including the retired ones.
    clients: u64,
    /// Interned keys. Sharing them makes a pass over a long history much faster.
    keys: KeyMap<Value>,
    /// The keys with a write that a history cannot express: a TTL, a transaction, or an if-exists
    /// condition.
    inexpressible: BTreeSet<Value>,
    /// For each operation, the version of the value that it has read or written, or zero.
    versions: Vec<Version>,
    /// The expected version of each version-conditional write, by operation index.
    expected_versions: BTreeMap<usize, Version>,
    ownership: Ownership,
    /// True after a [restart](HistoryRecorder::restart). A key may then have a value when the
    /// history begins, because a client may have written it again since all keys were deleted.
    begins_late: bool,
    /// The estimated memory use and its limit, in bytes.
    bytes: usize,
    max_bytes: usize,
}

/// A handle to an in-flight request.
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    /// The index of its operation, until the history is restarted.
    index: usize,
    /// The tick of its start. After a restart, it tells the ticket from a new one with that index.
    tick: u64,
}

/// The checkable part of a session's history.
#[derive(Debug, Default)]
pub struct RecordedHistory {
    /// The operations, with their line numbers in a [saved file](super::write).
    pub operations: Vec<RecordedOp>,
    /// The faults, sorted by start.
    pub faults: Vec<HistoryFault>,
    pub omissions: Omissions,
    /// True if the history was restarted when the session deleted all keys.
    pub begins_late: bool,
    /// The anomalies that a simulated cluster has counted in the same period.
    pub observed: Option<AnomalyCounts>,
}

impl RecordedHistory {
    /// Calls [`judge`]. A history with omissions can fail, but cannot pass.
    pub fn judge(&self) -> Verdict {
        let mut verdict = Verdict { omissions: self.omissions.clone(), ..judge(&self.operations) };
        if let Some(observed) = &self.observed {
            verdict.anomalies.include(observed);
        }
        verdict
    }
}

impl HistoryRecorder {
    /// Returns a recorder that stops when its operations take about `max_bytes`.
    pub fn new(max_bytes: usize, ownership: Ownership) -> HistoryRecorder {
        HistoryRecorder { max_bytes, ownership, ..HistoryRecorder::default() }
    }

    /// Clears the history after all keys were deleted, keeping only the writes that may still take
    /// effect.
    pub fn restart(&mut self) {
        let faults = self.faults.extract_if(.., |fault| fault.to.is_none()).collect();
        // Keep counting ticks, so that an old ticket cannot match a new request.
        let new = HistoryRecorder {
            last: self.last,
            clients: self.clients,
            faults,
            begins_late: true,
            ..HistoryRecorder::new(self.max_bytes, self.ownership.clone())
        };
        let old = std::mem::replace(self, new);

        // The indeterminate writes begin again, at the start of the new history.
        let now = old.last.map(|last| last.time).unwrap_or_default();
        for (index, mut operation) in old.operations.into_iter().enumerate() {
            if operation.outcome != OpStatus::Indeterminate || !operation.action.is_write() {
                continue;
            }
            // The store failed this request in the old history, so it is no outage in the new one.
            operation.is_unavailable = false;
            operation.start = self.next_moment(now);
            operation.end = self.next_moment(now);
            // A condition on a version is checked by that version's value, which only the old
            // history knew. So treat the write as unconditional.
            if old.expected_versions.contains_key(&index) {
                operation.action = Action::Write(operation.action.written().flatten());
            }
            if old.inexpressible.contains(&operation.key) {
                self.inexpressible.insert(operation.key.clone());
            }
            self.push(operation);
        }
    }

    /// Records a request. Call it before the request is sent. Returns `None` if the request is not
    /// recorded, because the history is full or the request is a transaction.
    pub fn begin(
        &mut self,
        key: &Key,
        action: &KeyAction,
        ttl: Option<Duration>,
        now: Time,
    ) -> Option<Ticket> {
        if self.is_full() {
            return None;
        }

        // A history cannot express a transaction, so it only notes the keys to leave out.
        if let KeyAction::Transaction(transaction) = action {
            for key in transaction.writes.keys() {
                if self.inexpressible.insert(key.bytes().into()) {
                    self.bytes += KEY_BYTES + key.bytes().len();
                }
            }
            return None;
        }

        let key = Value::clone(self.keys.get_or_insert_with(key, || {
            self.bytes += KEY_BYTES + key.bytes().len();
            key.bytes().into()
        }));
        if ttl.is_some() {
            self.inexpressible.insert(key.clone());
        }

        let action = match self.convert_action(action) {
            Some(action) => action,
            None => {
                // The action is only a placeholder, because `history` leaves this key out.
                self.inexpressible.insert(key.clone());
                Action::Write(None)
            }
        };

        let client = match self.idle_clients.pop_first() {
            Some(client) => client,
            None => {
                self.clients += 1;
                self.clients - 1
            }
        };

        // Until it is answered, an operation is indeterminate and ends at its start.
        let start = self.next_moment(now);
        let ticket = Ticket { index: self.operations.len(), tick: start.tick };
        self.push(RecordedOp {
            client,
            node: None,
            key,
            action,
            outcome: OpStatus::Indeterminate,
            is_unavailable: false,
            start,
            end: start,
            line: 0,
        });
        Some(ticket)
    }

    /// Converts the action of the operation that is recorded next. Returns `None` if a history
    /// cannot express it.
    fn convert_action(&mut self, action: &KeyAction) -> Option<Action> {
        Some(match action {
            KeyAction::Get => Action::Read(None),
            KeyAction::Delete => Action::Write(None),
            KeyAction::Put(value) => Action::Write(Some(value.clone())),
            KeyAction::Change(KeyChange::Write { value, condition }) => {
                let expected = match condition {
                    Condition::Absent => None,
                    Condition::Value(value) => Some(value.clone()),
                    // `replace_versions` fills in the value later.
                    Condition::Version(version) => {
                        self.expected_versions.insert(self.operations.len(), *version);
                        None
                    }
                    Condition::Present => return None,
                };
                Action::CompareAndSet { expected, new: value.clone() }
            }
            KeyAction::Change(KeyChange::Increment(by)) => Action::Increment { by: *by, sum: None },
            KeyAction::Transaction(_) => return None,
        })
    }

    fn push(&mut self, operation: RecordedOp) {
        let length = |value: &Option<Value>| value.as_ref().map_or(0, |value| value.len());
        self.bytes += OPERATION_BYTES;
        self.bytes += match &operation.action {
            Action::Write(value) => length(value),
            Action::CompareAndSet { expected, new } => length(expected) + length(new),
            _ => 0,
        };
        self.operations.push(operation);
        self.versions.push(Version::ZERO);
    }

    /// Returns the index of a ticket's operation, unless it has ended or predates a restart.
    fn unanswered(&self, ticket: Option<Ticket>) -> Option<usize> {
        let Ticket { index, tick } = ticket?;
        let operation = self.operations.get(index)?;
        let has_ended = operation.end != operation.start;
        if operation.start.tick == tick && !has_ended { Some(index) } else { None }
    }

    /// Records the response to a request. Call it after the response arrives.
    pub fn end(&mut self, ticket: Option<Ticket>, answer: Result<&OpReport, &Error>, now: Time) {
        // A full history misses later writes. A read that returned one of them would look like a
        // violation, so record no more responses.
        if self.is_full() {
            return;
        }
        let Some(index) = self.unanswered(ticket) else { return };

        let end = self.next_moment(now);
        let operation = &mut self.operations[index];
        operation.end = end;
        operation.is_unavailable = answer.is_err_and(|error| !is_about_request(error));

        match answer {
            Ok(OpReport::Read(read)) => {
                self.bytes += read.value.as_ref().map_or(0, |value| value.len());
                operation.outcome = OpStatus::Ok;
                operation.action = Action::Read(read.value.clone());
                self.versions[index] = read.version.unwrap_or(Version::ZERO);
            }
            Ok(OpReport::Written(written)) => {
                if let Action::Increment { sum, .. } = &mut operation.action {
                    *sum = written.value.as_deref().and_then(parse_integer);
                    // Without its sum, the increment stays indeterminate.
                    if sum.is_none() {
                        return;
                    }
                }
                operation.outcome = OpStatus::Ok;
                self.versions[index] = written.version;
            }
            Ok(OpReport::Committed(_)) => operation.outcome = OpStatus::Ok,
            // A write whose condition failed changed nothing, but has seen the key's value. So it
            // becomes a successful read.
            Err(Error::ConditionFailed { found, .. }) => {
                let (value, version) = match found {
                    Some((value, version)) => (Some(value.clone()), *version),
                    None => (None, Version::ZERO),
                };
                self.bytes += value.as_ref().map_or(0, |value| value.len());
                operation.outcome = OpStatus::Ok;
                operation.action = Action::Read(value);
                self.versions[index] = version;
                self.expected_versions.remove(&index);
            }
            Err(error) if OpStatus::from_error(error) == OpStatus::Indeterminate => return,
            Err(_) => operation.outcome = OpStatus::Failed,
        }

        // Only a definite outcome frees the client.
        self.idle_clients.insert(operation.client);
    }

    /// Returns the keys of the operations, in byte order.
    pub fn keys(&self) -> Vec<Value> {
        let mut keys: Vec<Value> = self.keys.iter().map(|(_, bytes)| bytes.clone()).collect();
        keys.sort_unstable();
        keys
    }

    /// Returns what the last successful read of `key` has found, if one has begun `since`. Unlike
    /// [`HistoryRecorder::history`], it leaves no key out.
    pub(crate) fn last_read(&self, key: &[u8], since: Time) -> Option<Option<Value>> {
        let recent = self.operations.iter().rev().take_while(|op| op.start.time >= since);
        let mut successes = recent.filter(|op| *op.key == *key && op.outcome == OpStatus::Ok);
        successes.find_map(|op| match &op.action {
            Action::Read(value) => Some(value.clone()),
            _ => None,
        })
    }

    /// Returns the history so far. A request without a response is indeterminate.
    pub fn history(&self) -> RecordedHistory {
        let mut operations = self.operations.clone();
        let mut inexpressible = self.inexpressible.clone();
        inexpressible.extend(self.replace_versions(&mut operations));
        operations.retain(|operation| !inexpressible.contains(&operation.key));

        // Add the values that keys had at the start, and drop the keys that others have written.
        let shared_keys = self.ownership.explain_values(&mut operations, self.begins_late);
        self.number_lines(&mut operations);
        let inexpressible_keys = inexpressible.into_iter().collect();
        RecordedHistory {
            operations,
            faults: self.faults.clone(),
            begins_late: self.begins_late,
            observed: None,
            omissions: Omissions { inexpressible_keys, shared_keys, is_full: self.is_full() },
        }
    }

    /// Rewrites "write if the version is V" as "write if the value is that of V", because a history
    /// has no versions. Returns the keys for which that value is unknown. `operations` is a copy of
    /// the recorder's own.
    fn replace_versions(&self, operations: &mut [RecordedOp]) -> Vec<Value> {
        if self.expected_versions.is_empty() {
            return Vec::new();
        }

        // Learn the value of each version from the operations that wrote or read it.
        let mut values: HashMap<(&Value, Version), Option<Value>> = HashMap::new();
        for (operation, &version) in self.operations.iter().zip(&self.versions) {
            if version == Version::ZERO {
                continue;
            }
            let action = &operation.action;
            if let Some(value) = action.written().or_else(|| action.found()) {
                values.insert((&operation.key, version), value);
            }
        }

        let mut unknown_keys = Vec::new();
        for (index, version) in &self.expected_versions {
            let operation = &mut operations[*index];
            let value = values.get(&(&self.operations[*index].key, *version));
            if let Some(value) = value
                && let Action::CompareAndSet { expected, .. } = &mut operation.action
            {
                expected.clone_from(value);
            } else if operation.outcome != OpStatus::Failed {
                // Only a write that may have had an effect needs its condition.
                unknown_keys.push(operation.key.clone());
            }
        }
        unknown_keys
    }

    /// Makes unanswered operations end last, and assigns line numbers.
    fn number_lines(&self, operations: &mut [RecordedOp]) {
        let Some(last) = self.last else { return };
        for operation in operations.iter_mut() {
            if operation.end == operation.start {
                // The operation is unanswered. Adding its start tick keeps these ends distinct.
                operation.end = Moment { tick: last.tick + operation.start.tick, ..last };
            }
        }

        // A saved file has one line per tick, in order. An operation's line is that of its start.
        let mut ticks: Vec<u64> =
            operations.iter().flat_map(|op| [op.start.tick, op.end.tick]).collect();
        // The start and the end of a fault take a line too.
        for fault in &self.faults {
            ticks.push(fault.from.tick);
            ticks.extend(fault.to.map(|to| to.tick));
        }
        ticks.sort_unstable();
        for operation in operations {
            operation.line = ticks.partition_point(|tick| *tick <= operation.start.tick);
        }
    }

    /// Records the node that a request was sent to. Call it before [`HistoryRecorder::end`].
    pub fn note_node(&mut self, ticket: Option<Ticket>, name: &str) {
        if let Some(index) = self.unanswered(ticket) {
            self.operations[index].node = Some(self.node_names.share(name));
        }
    }

    /// Records that exactly these `faults` are active from `now`.
    pub fn note_faults(&mut self, faults: Vec<String>, now: Time) {
        let last = self.last;
        let moment = self.next_moment(now);
        // Take the moment back if no fault has begun or ended. Unanswered requests end at the last
        // moment, so an unused one would make them look longer.
        if self.is_full() || !HistoryFault::update(&mut self.faults, moment, faults) {
            self.last = last;
        }
    }

    /// Returns true if the recorder has reached its size limit.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= self.max_bytes
    }

    fn next_moment(&mut self, now: Time) -> Moment {
        let tick = match self.last {
            Some(last) => last.tick + 1,
            None => FIRST_TICK,
        };
        let moment = Moment { tick, time: now };
        self.last = Some(moment);
        moment
    }
}

/// Returns true for an error that a healthy store would return too.
fn is_about_request(error: &Error) -> bool {
    matches!(
        error.code(),
        ErrorCode::InvalidKey
            | ErrorCode::TooLarge
            | ErrorCode::InvalidName
            | ErrorCode::UnknownNode
            | ErrorCode::NotANumber
            | ErrorCode::KeyExists
            | ErrorCode::ConditionFailed
            | ErrorCode::Unsupported
    )
}

/// The approximate overhead per operation and per key. Fixed, so that the limit is
/// platform-independent.
const OPERATION_BYTES: usize = 160;
const KEY_BYTES: usize = 48;
/// The ticks before this one are for initial values.
const FIRST_TICK: u64 = 1 << 40;

#[cfg(test)]
mod tests;
