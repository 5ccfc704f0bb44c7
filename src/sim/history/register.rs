//! One key's operations, reduced to the fields that linearizability depends on.
//!
//! Times are *ticks*: positions in the order of all starts and ends in the history. An operation is
//! *done* if it was acknowledged, and *indeterminate* if its client never learned the outcome.

use std::collections::HashMap;

use kvsim_core::types::{Value, parse_integer};

use super::{Action, OpStatus, RecordedOp};

/// A compact id for one of a key's values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ValueId {
    /// No value, the initial state.
    Nil,
    /// An integer, if the key has increments.
    Number(i64),
    /// Any other value. Equal values have the same index.
    Other(u32),
}

impl ValueId {
    /// Returns the number that an increment adds to.
    pub fn number(self) -> Option<i64> {
        match self {
            ValueId::Nil => Some(0),
            ValueId::Number(number) => Some(number),
            ValueId::Other(_) => None,
        }
    }
}

/// An operation that has taken effect, or may have. A compare-and-set both reads and writes, and so
/// does an increment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Access {
    /// The value that the key must have when the access takes effect.
    pub reads: Option<ValueId>,
    /// The value that it has afterwards.
    pub writes: Option<ValueId>,
    /// The amount of an increment. For an indeterminate increment, `reads` and `writes` are
    /// unknown.
    pub adds: Option<i64>,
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

    /// Returns true for an indeterminate increment. It may have read and written any number.
    pub fn has_unknown_sum(&self) -> bool {
        self.adds.is_some() && !self.is_done()
    }

    /// Returns the values that the access may have observed, if known. An increment cannot tell 0
    /// from no value.
    pub fn found(&self) -> impl Iterator<Item = ValueId> + use<> {
        let is_from_zero = self.adds.is_some() && self.reads == Some(ValueId::Number(0));
        let alternative = if is_from_zero { Some(ValueId::Nil) } else { None };
        self.reads.into_iter().chain(alternative)
    }

    /// Returns the key's value after the access, or `None` if the access cannot apply to `value`.
    pub fn apply(&self, value: ValueId) -> Option<ValueId> {
        if self.reads.is_some() && self.found().all(|found| found != value) {
            return None;
        }
        match self.adds {
            Some(by) => value.number()?.checked_add(by).map(ValueId::Number),
            None => Some(self.writes.unwrap_or(value)),
        }
    }
}

/// Converts a key's operations to accesses, omitting failed operations and unanswered reads.
pub fn accesses(operations: &[&RecordedOp]) -> Vec<Access> {
    let has_increments =
        operations.iter().any(|operation| matches!(operation.action, Action::Increment { .. }));
    let mut ids = ValueIds { has_increments, indices: HashMap::new() };

    let mut accesses = Vec::with_capacity(operations.len());
    for (index, operation) in operations.iter().enumerate() {
        let end = match operation.outcome {
            OpStatus::Ok => operation.end.tick,
            OpStatus::Failed => continue,
            OpStatus::Indeterminate if matches!(operation.action, Action::Read(_)) => continue,
            OpStatus::Indeterminate => NEVER,
        };

        let start = operation.start.tick;
        let mut access = Access { reads: None, writes: None, adds: None, start, end, index };
        match &operation.action {
            Action::Read(value) => access.reads = Some(ids.id_of(value)),
            Action::Write(value) | Action::Initial(value) => access.writes = Some(ids.id_of(value)),
            Action::CompareAndSet { expected, new } => {
                access.reads = Some(ids.id_of(expected));
                access.writes = Some(ids.id_of(new));
            }
            &Action::Increment { by, sum } => {
                access.adds = Some(by);
                if access.is_done()
                    && let Some(sum) = sum
                {
                    // If this wraps, the increment overflows, and so can never take effect.
                    access.reads = Some(ValueId::Number(sum.wrapping_sub(by)));
                    access.writes = Some(ValueId::Number(sum));
                }
            }
        }
        accesses.push(access);
    }
    accesses
}

/// Assigns ids to the values of one key.
struct ValueIds<'a> {
    has_increments: bool,
    indices: HashMap<&'a Value, u32>,
}

impl<'a> ValueIds<'a> {
    fn id_of(&mut self, value: &'a Option<Value>) -> ValueId {
        let Some(value) = value else { return ValueId::Nil };
        if self.has_increments
            && let Some(number) = parse_integer(value)
        {
            return ValueId::Number(number);
        }
        let next_index = self.indices.len() as u32;
        ValueId::Other(*self.indices.entry(value).or_insert(next_index))
    }
}

/// The writes of each value, sorted by start.
#[derive(Debug)]
pub struct WritesByValue(Vec<Access>);

impl WritesByValue {
    pub fn new(accesses: &[Access]) -> WritesByValue {
        let mut writes: Vec<Access> =
            accesses.iter().copied().filter(|access| access.writes.is_some()).collect();
        writes.sort_by_key(|write| (write.writes, write.start));
        WritesByValue(writes)
    }

    /// Returns the writes of `value`, in O(log n).
    pub fn with_value(&self, value: ValueId) -> &[Access] {
        let first = self.0.partition_point(|write| write.writes < Some(value));
        let end = self.0.partition_point(|write| write.writes <= Some(value));
        &self.0[first..end]
    }
}

/// The acknowledged writes of a key. Each replaces the values that were written before it began.
#[derive(Debug)]
pub struct DoneWrites {
    /// The writes, sorted by end.
    by_end: Vec<Access>,
    /// The running maximum of their starts.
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

    /// Returns the latest start of a write that ended before `tick`, or 0.
    ///
    /// If write A ended before that start, another write came wholly between A and `tick`. So a
    /// read that starts at `tick` cannot see A.
    pub fn latest_start_before(&self, tick: u64) -> u64 {
        let ended = self.before(tick).len();
        self.latest_starts[..ended].last().copied().unwrap_or(0)
    }

    /// Returns the first write to end among those that began after `tick`.
    pub fn first_after(&self, tick: u64) -> Option<&Access> {
        // The running maximum first exceeds `tick` at the first write whose own start does.
        self.by_end.get(self.latest_starts.partition_point(|start| *start <= tick))
    }
}

/// Returns the maximum of each prefix of `numbers`.
pub fn running_max<T: Ord + Copy>(numbers: impl Iterator<Item = T>) -> Vec<T> {
    let mut maxima: Vec<T> = numbers.collect();
    for index in 1..maxima.len() {
        maxima[index] = maxima[index - 1].max(maxima[index]);
    }
    maxima
}
