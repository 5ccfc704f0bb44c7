//! Histories: the record of what clients saw, whatever store they used, and the verdict on it.
//!
//! A history is a list of [`RecordedOp`]s. Each key is a register that has no value at first. A key is *linearizable* if
//! its operations can be put in one order, so that each takes effect between its start and its end, and each read
//! returns the value of the write before it (Herlihy and Wing, 1990).
//!
//! | module | purpose |
//! |---|---|
//! | `recorder` | records the history of a session |
//! | `file`, `writer` | read and write a history in Jepsen's EDN or in JSON |
//! | `verdict` | judges it key by key, with the modules below |
//! | `anomalies` | finds stale reads and lost writes, of a register and of a counter |
//! | `outage` | finds the longest time without a success |
//! | `proof` | reduces a key that is not linearizable to a few operations |
//! | `search` | decides whether a key is linearizable, within a budget |
//! | `zones` | decides that quickly, if each write has its own value |
//! | `register` | the form of a key's operations that these checks work on |
//!
//! Caveat: a verdict is about the history alone. A store that passes may still break its promise in another run.
//!
//! Tests: the `tests.rs` beside the files compare with a search of all orders. `tests/integration/cli/check.rs` runs
//! `kvsim check`, also on histories that Jepsen recorded.

mod anomalies;
mod file;
mod outage;
mod proof;
mod recorder;
mod register;
mod search;
#[cfg(test)]
mod testing;
mod verdict;
mod writer;
mod zones;

pub use anomalies::Anomalies;
pub use file::read;
pub use outage::Outage;
pub use recorder::{HistoryRecorder, Ownership, RecordedHistory, Ticket};
pub use verdict::{Omissions, Proof, Verdict, judge};
pub use writer::{HistoryFormat, write};

use std::collections::BTreeSet;

use crate::api::recording::Label;
pub use crate::api::stats::OpStatus;
use kvsim_core::types::{Duration, Time, Value};

use crate::api::workload::FaultPeriod;

/// One request of a client, and its outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordedOp {
    /// The number of the client.
    pub client: u64,
    /// The node that the request was sent to, if that is known. No verdict depends on it.
    pub node: Option<Label>,
    /// The key; `None` in a history of a single register.
    pub key: Option<Value>,
    pub action: Action,
    pub outcome: OpStatus,
    /// The moment of the request.
    pub start: Moment,
    /// The moment of the answer, or at which the client gave up. Without either, the end of the history.
    pub end: Moment,
    /// The line of the request in the history's file, from 1.
    pub line: usize,
}

impl RecordedOp {
    /// Returns an operation between two ticks of any one clock, for a caller that knows no more. Ticks begin at 0.
    pub fn between(start: u64, end: u64, key: &[u8], action: Action, outcome: OpStatus) -> RecordedOp {
        let [start, end] = [start, end].map(|tick| Moment { tick: tick + 1, time: None });
        RecordedOp { client: 0, node: None, key: Some(key.into()), action, outcome, start, end, line: 0 }
    }
}

/// The action of a [`RecordedOp`]. A value of `None` means that the key has no value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// A read, with the value that it returned if it is done.
    Read(Option<Value>),
    /// A write, or without a value a delete.
    Write(Option<Value>),
    /// Writes `new` if the key has the value `expected`.
    CompareAndSet { expected: Option<Value>, new: Option<Value> },
    /// Adds to the key's number, and has returned the `sum` if it is done. A key without a value counts as 0.
    Increment { by: i64, sum: Option<i64> },
    /// No request, but a value that the key may have had when the history began. It is judged as a write.
    Initial(Option<Value>),
}

impl Action {
    /// Returns true for a request that changes its key, or tries to.
    pub(crate) fn is_write(&self) -> bool {
        !matches!(self, Action::Read(_) | Action::Initial(_))
    }

    /// Returns the value that it has found, if it is done and tells. An increment that found 0 may have found no value.
    fn found(&self) -> Option<Option<Value>> {
        match self {
            Action::Read(value) | Action::CompareAndSet { expected: value, .. } => Some(value.clone()),
            Action::Increment { by, sum } => Some(number_value(sum.as_ref()?.checked_sub(*by)?)),
            Action::Write(_) | Action::Initial(_) => None,
        }
    }

    /// Returns the value that it writes, if it writes one that is known.
    fn written(&self) -> Option<Option<Value>> {
        match self {
            Action::Read(_) => None,
            Action::Write(value) | Action::Initial(value) | Action::CompareAndSet { new: value, .. } => {
                Some(value.clone())
            }
            Action::Increment { sum, .. } => sum.map(number_value),
        }
    }
}

fn number_value(number: i64) -> Option<Value> {
    Some(number.to_string().as_bytes().into())
}

/// A fault, with the moments at which it began and ended. No verdict depends on it.
pub type HistoryFault = FaultPeriod<Moment>;

/// The names of the nodes, which millions of operations share.
#[derive(Debug, Default)]
struct NodeNames(BTreeSet<Label>);

impl NodeNames {
    fn share(&mut self, name: &str) -> Label {
        self.0.get(name).cloned().unwrap_or_else(|| {
            let label = Label::from(name);
            self.0.insert(label.clone());
            label
        })
    }
}

/// A point in a history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Moment {
    /// Its place in the order of all moments, at least 1. Operations that touch in one tick are concurrent.
    pub tick: u64,
    /// The time, if the history has times.
    pub time: Option<Time>,
}

impl Moment {
    /// Returns the time that has passed since an `earlier` moment, if the history has times.
    fn since(self, earlier: Moment) -> Option<Duration> {
        Some(self.time?.since(earlier.time?))
    }
}

/// The field `f` of the nemesis's events that kvsim writes. Their value is the name of the fault.
const START_FAULT: &str = "start-fault";
const STOP_FAULT: &str = "stop-fault";
/// Their `f` if they say that a key, or the end of the session, is missing. Such a history must not pass.
const LEFT_OUT: &str = "left-out";
const FULL: &str = "history-full";
