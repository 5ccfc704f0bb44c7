//! The clients of a run: their requests, the answers, and whether a single copy of the data could have given them.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::{PlanOp, PlanRequest, value_of};
use crate::api::{Error, OpReport, ReadReport, RequestOptions, WriteReport};
use crate::cluster::check::rules::violation;
use crate::cluster::{Cluster, OperationId};
use crate::history::zones::{self, HistoryAction, HistoryEntry};
use crate::types::{Time, Value};

/// The requests of a plan that were started so far.
#[derive(Debug, Default)]
pub(super) struct PlanClients {
    /// The requests without an answer, each with its start.
    pub open: BTreeMap<OperationId, (PlanRequest, Time)>,
    /// The operations on the keys that are [checked for linearizability](PlanRequest::is_in_history).
    history: Vec<HistoryEntry<String>>,
    /// Every key of a request.
    pub keys: BTreeSet<String>,
    /// True once a fault has ended the promise of KV-5: later reads are not checked.
    pub is_history_over: bool,
    /// The most that a clock was wrong.
    pub max_skew: Time,
    /// The sum of the latencies of the operations that succeeded.
    pub latency: Time,
    /// The number of answers by error code, and under `ok` the successes.
    pub answers: BTreeMap<&'static str, u64>,
}

impl PlanClients {
    /// Starts a request, and does not wait for its answer.
    pub fn start(&mut self, cluster: &mut Cluster, request: &PlanRequest) {
        let ttl = if let PlanOp::Put(_, ttl) = request.op { ttl } else { None };
        let options = RequestOptions { level: Some(request.level), via: request.via.clone(), ttl };
        if !self.keys.contains(&request.key) {
            self.keys.insert(request.key.clone());
        }

        let started = match request.op {
            PlanOp::Put(number, _) => cluster.start_put(request.key.as_bytes(), value_of(number).as_bytes(), &options),
            PlanOp::Get => cluster.start_get(request.key.as_bytes(), &options),
            PlanOp::Delete => cluster.start_delete(request.key.as_bytes(), &options),
        };
        match started {
            Ok(id) => {
                self.open.insert(id, (request.clone(), cluster.now()));
            }
            Err(error) => *self.answers.entry(error.code().name()).or_default() += 1,
        }
    }

    /// Takes the answers that have arrived. Returns a violation if one of them is wrong or overdue.
    pub fn collect(&mut self, cluster: &mut Cluster) -> Option<String> {
        let now = cluster.now();
        for (id, answer) in cluster.take_answers(|_| true) {
            let Some((request, start)) = self.open.remove(&id) else { continue };
            match &answer {
                Ok(OpReport::Read(read)) if self.ignores_expiry(read, start) => {
                    let (found, expected) = match read.value {
                        Some(_) => ("an expired value", "none"),
                        None => ("no value", "one that has not expired yet"),
                    };
                    return Some(violation("KV-4", format!("a read of {}", request.key), found, expected));
                }
                Ok(OpReport::Read(ReadReport { took, .. }) | OpReport::Written(WriteReport { took, .. })) => {
                    self.latency = self.latency.plus(*took);
                }
                Err(_) => {}
            }
            let code = answer.as_ref().map_or_else(|error| error.code().name(), |_| "ok");
            *self.answers.entry(code).or_default() += 1;

            if !request.is_in_history() {
                continue;
            }
            let (action, finish) = match (request.op, answer) {
                (PlanOp::Put(value, _), Ok(_)) => (HistoryAction::Write(value), Some(now.0)),
                // It may have taken effect, or may do so later.
                (PlanOp::Put(value, _), Err(Error::WriteTimeout { .. } | Error::ReplicaDisks { .. })) => {
                    (HistoryAction::Write(value), None)
                }
                (PlanOp::Get, Ok(OpReport::Read(read))) if !self.is_history_over => {
                    (HistoryAction::Read(read.value.map(number_of)), Some(now.0))
                }
                _ => continue,
            };
            self.history.push(HistoryEntry { key: request.key, start: start.0, finish, action });
        }

        // The oldest request is the first to be overdue.
        let (oldest, start) = self.open.values().next()?;
        let is_overdue = start.plus(cluster.config().timeout).plus(GRACE) < now;
        is_overdue
            .then(|| violation("KV-11", format!("a client of {}", oldest.key), "no answer", "one by its deadline"))
    }

    /// KV-5: checks that the history is linearizable. Returns the time of the first read that is not, and the violation.
    pub fn check_history(&self) -> Option<(Time, String)> {
        let mut all: Vec<HistoryEntry<String>> = self.history.clone();
        // A write without an answer may have been read.
        for (request, start) in self.open.values() {
            if request.is_in_history()
                && let PlanOp::Put(value, _) = request.op
            {
                let action = HistoryAction::Write(value);
                all.push(HistoryEntry { key: request.key.clone(), start: start.0, finish: None, action });
            }
        }
        if zones::check(&all).is_empty() {
            return None;
        }

        // A binary search finds the time of the first anomaly. Only reads are left out: a read may have seen a write
        // that finished after it.
        let anomaly_by = |time: u64| {
            let earlier =
                all.iter().filter(|op| matches!(op.action, HistoryAction::Write(_)) || op.finish <= Some(time));
            zones::check(&earlier.cloned().collect::<Vec<_>>()).into_iter().next()
        };
        let times: Vec<u64> = all.iter().filter_map(|op| op.finish).collect();
        let first_wrong = times.partition_point(|time| anomaly_by(*time).is_none());
        let time = *times.get(first_wrong)?;
        let found = format!("an anomaly ({})", anomaly_by(time)?);
        Some((Time(time), violation("KV-5", "the history of the clients", found, "a linearizable one")))
    }

    fn ignores_expiry(&self, read: &ReadReport, start: Time) -> bool {
        let answered = start.plus(read.took);
        // A node decides on expiry by its own clock, which may be wrong by `max_skew` in either direction.
        read.expires.is_some_and(|expires| match read.value {
            Some(_) => expires.plus(self.max_skew) <= answered,
            None => expires > answered.plus(self.max_skew),
        })
    }
}

/// The inverse of [`value_of`]. Any other value gives a number that no put writes.
fn number_of(value: Value) -> u64 {
    std::str::from_utf8(&value).ok().and_then(|text| text.trim_end_matches('.').parse().ok()).unwrap_or(u64::MAX)
}

/// A client whose coordinator has died learns of that shortly after its deadline.
const GRACE: Time = Time(1_000_000);
