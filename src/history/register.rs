//! The operations of one key, reduced to what decides whether it is linearizable.

use std::collections::HashMap;

use super::{Action, Operation, Outcome};
use crate::types::Value;

/// The number that stands for a value of one key.
pub type ValueId = u32;

/// The number that stands for "no value", which a key has at first.
pub const NIL: ValueId = 0;

/// An operation that has taken effect, or may have. A compare-and-set both reads and writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Access {
    /// The value that the key must have at that moment.
    pub reads: Option<ValueId>,
    /// The value that it has afterwards.
    pub writes: Option<ValueId>,
    /// The tick of the request.
    pub start: u64,
    /// The tick by which it has taken effect; [`NEVER`] if it is indeterminate.
    pub end: u64,
    /// The index of its operation among those of the key.
    pub index: usize,
}

/// The end of an indeterminate access.
pub const NEVER: u64 = u64::MAX;

impl Access {
    pub fn is_done(&self) -> bool {
        self.end != NEVER
    }
}

/// Returns the accesses of a key's operations. Failed operations and unanswered reads say nothing, and are left out.
pub fn accesses(operations: &[&Operation]) -> Vec<Access> {
    let mut ids: HashMap<&Value, ValueId> = HashMap::new();
    let mut id_of = |value| {
        let Some(value) = value else { return NIL };
        let next = ids.len() as ValueId + 1;
        *ids.entry(value).or_insert(next)
    };

    let mut accesses = Vec::with_capacity(operations.len());
    for (index, operation) in operations.iter().enumerate() {
        let end = match (operation.outcome, &operation.action) {
            (Outcome::Done, _) => operation.end.tick,
            (Outcome::Failed, _) | (Outcome::Indeterminate, Action::Read(_)) => continue,
            (Outcome::Indeterminate, _) => NEVER,
        };
        let (reads, writes) = match &operation.action {
            Action::Read(value) => (Some(id_of(value.as_ref())), None),
            Action::Write(value) => (None, Some(id_of(value.as_ref()))),
            Action::CompareAndSet { expected, new } => (Some(id_of(expected.as_ref())), Some(id_of(new.as_ref()))),
        };
        accesses.push(Access { reads, writes, start: operation.start.tick, end, index });
    }
    accesses
}

/// The writes of each value, in the order of their starts.
#[derive(Debug)]
pub struct WritesByValue(Vec<Access>);

impl WritesByValue {
    pub fn new(accesses: &[Access]) -> WritesByValue {
        let mut writes: Vec<Access> = accesses.iter().copied().filter(|access| access.writes.is_some()).collect();
        writes.sort_by_key(|write| (write.writes, write.start));
        WritesByValue(writes)
    }

    /// Returns the writes of `value`, in O(log n).
    pub fn of(&self, value: ValueId) -> &[Access] {
        let first = self.0.partition_point(|write| write.writes < Some(value));
        let end = self.0.partition_point(|write| write.writes <= Some(value));
        &self.0[first..end]
    }
}

/// The done writes of a key. Each replaces the values that were written before it began.
#[derive(Debug)]
pub struct DoneWrites {
    /// The writes, in the order of their ends.
    by_end: Vec<Access>,
    /// For each of them, the latest start among it and the earlier ones.
    latest_starts: Vec<u64>,
}

impl DoneWrites {
    pub fn new(accesses: &[Access]) -> DoneWrites {
        let is_done_write = |access: &Access| access.writes.is_some() && access.is_done();
        let mut by_end: Vec<Access> = accesses.iter().copied().filter(is_done_write).collect();
        by_end.sort_by_key(|write| write.end);
        let latest_starts = running_max(by_end.iter().map(|write| write.start));
        DoneWrites { by_end, latest_starts }
    }

    /// Returns the writes that ended before `tick`.
    pub fn before(&self, tick: u64) -> &[Access] {
        &self.by_end[..self.by_end.partition_point(|write| write.end < tick)]
    }

    /// Returns the latest start of a write that ended before `tick`, or 0. A read that starts at `tick` may not return
    /// the value of a write that ended earlier than this.
    pub fn latest_start_before(&self, tick: u64) -> u64 {
        self.latest_starts[..self.before(tick).len()].last().copied().unwrap_or(0)
    }

    /// Returns the first write to end among those that began after `tick`.
    pub fn first_after(&self, tick: u64) -> Option<&Access> {
        self.by_end.get(self.latest_starts.partition_point(|start| *start <= tick))
    }
}

/// Returns, for each tick, the highest among it and the earlier ones.
pub fn running_max(ticks: impl Iterator<Item = u64>) -> Vec<u64> {
    let mut highest = 0;
    let raise = |tick| {
        highest = highest.max(tick);
        highest
    };
    ticks.map(raise).collect()
}
