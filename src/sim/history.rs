//! Records the operations that clients observed, on any store, and checks them for linearizability.
//!
//! A history is a list of [`RecordedOp`]s. Each key is an initially empty register. A key is
//! *linearizable* if its operations can be put in a total order in which each takes effect between
//! its start and its end, and each read returns the value of the preceding write (Herlihy and Wing,
//! 1990).
//!
//! | module | purpose |
//! |---|---|
//! | `recorder` | records the history of a session |
//! | `writer` | writes a history in Jepsen's EDN or in JSON Lines |
//! | `verdict` | checks a history key by key, using the modules below |
//! | `anomalies` | finds stale reads and lost writes in registers and counters |
//! | `outage` | finds the longest time in which requests failed |
//! | `proof` | reduces a key that is not linearizable to a few operations |
//! | `search` | decides whether a key is linearizable, within a budget |
//! | `zones` | the fast path for keys whose written values are unique |
//! | `register` | the per-key representation that these checks use |
//!
//! Caveat: a verdict covers only this history. A store that passes may still violate
//! linearizability in another run.
//!
//! Tests: the `tests.rs` beside the files compare with a brute-force search.
//! `tests/integration/histories.rs` checks histories that Jepsen recorded, and reads saved
//! histories back.

mod anomalies;
mod outage;
mod proof;
mod recorder;
mod register;
mod search;
mod stand_ins;
#[cfg(test)]
mod testing;
mod verdict;
mod writer;
mod zones;

pub use anomalies::Anomalies;
pub use outage::Outage;
pub use recorder::{HistoryRecorder, Ownership, RecordedHistory, Ticket};
pub use verdict::{Omissions, Proof, Verdict, judge};
pub use writer::{HistoryFormat, write};

use std::collections::BTreeSet;

use crate::api::recording::NodeName;
pub use crate::api::stats::OpStatus;
use kvsim_core::types::{Duration, Time, Value};

use crate::api::workload::FaultPeriod;

/// A client request and its outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordedOp {
    /// The number of the client.
    pub client: u64,
    /// The node that the request was sent to, if that is known. No verdict depends on it.
    pub node: Option<NodeName>,
    /// The key.
    pub key: Value,
    pub action: Action,
    pub outcome: OpStatus,
    /// True if the store could not serve the request. False for a request that is still in flight,
    /// or that was invalid.
    pub is_unavailable: bool,
    /// The invocation.
    pub start: Moment,
    /// The response, or the moment that the client gave up. If neither occurred, the end of the
    /// history.
    pub end: Moment,
    /// The line of the request in the history's file, from 1.
    pub line: usize,
}

impl RecordedOp {
    /// Creates an operation from just its start and end ticks, which may come from any single
    /// zero-based clock. A tick counts as a microsecond.
    pub fn between(
        start: u64,
        end: u64,
        key: &[u8],
        action: Action,
        outcome: OpStatus,
    ) -> RecordedOp {
        // The ticks of a history begin at 1.
        let [start, end] = [start, end].map(|tick| Moment { tick: tick + 1, time: Time(tick) });
        RecordedOp {
            client: 0,
            node: None,
            key: key.into(),
            action,
            outcome,
            is_unavailable: outcome != OpStatus::Ok,
            start,
            end,
            line: 0,
        }
    }
}

/// The action of a [`RecordedOp`]. A value of `None` means that the key has no value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// A read, with the returned value if it succeeded.
    Read(Option<Value>),
    /// A write, or a delete if the value is `None`.
    Write(Option<Value>),
    /// Writes `new` if the key has the value `expected`.
    CompareAndSet { expected: Option<Value>, new: Option<Value> },
    /// Adds `by` to the key's number, with the returned `sum` if it succeeded. A missing value
    /// counts as 0.
    Increment { by: i64, sum: Option<i64> },
    /// A value that the key may have had when the history began. It is not a request, but is
    /// checked as a write.
    Initial(Option<Value>),
}

impl Action {
    /// Returns true for a request that changes its key, or tries to.
    pub(crate) fn is_write(&self) -> bool {
        !matches!(self, Action::Read(_) | Action::Initial(_))
    }

    /// Returns the value observed on success, if any: `Some(None)` if the key had no value. For an
    /// increment, 0 may also mean no value.
    fn found(&self) -> Option<Option<Value>> {
        match self {
            Action::Read(value) | Action::CompareAndSet { expected: value, .. } => {
                Some(value.clone())
            }
            Action::Increment { by, sum: Some(sum) } => sum.checked_sub(*by).map(number_value),
            Action::Increment { sum: None, .. } | Action::Write(_) | Action::Initial(_) => None,
        }
    }

    /// Returns the value written, if known: `Some(None)` for a delete.
    fn written(&self) -> Option<Option<Value>> {
        match self {
            Action::Read(_) => None,
            Action::Write(value)
            | Action::Initial(value)
            | Action::CompareAndSet { new: value, .. } => Some(value.clone()),
            Action::Increment { sum, .. } => sum.map(number_value),
        }
    }
}

fn number_value(number: i64) -> Option<Value> {
    Some(number.to_string().as_bytes().into())
}

/// A fault, with the moments at which it began and ended. No verdict depends on it.
pub type HistoryFault = FaultPeriod<Moment>;

/// Interned node names, shared by millions of operations.
#[derive(Debug, Default)]
struct NodeNames(BTreeSet<NodeName>);

impl NodeNames {
    fn share(&mut self, name: &str) -> NodeName {
        if let Some(shared_name) = self.0.get(name) {
            return shared_name.clone();
        }
        let shared_name = NodeName::from(name);
        self.0.insert(shared_name.clone());
        shared_name
    }
}

/// A point in a history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Moment {
    /// The position in the order of all moments, from 1. Operations that share a tick are
    /// concurrent.
    pub tick: u64,
    /// The time on the session's clock.
    pub time: Time,
}

impl Moment {
    /// Returns the time that has passed since an `earlier` moment.
    fn since(self, earlier: Moment) -> Duration {
        self.time.since(earlier.time)
    }
}
