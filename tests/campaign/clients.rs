//! The clients of a run: their requests, the answers, and whether a single copy of the data could have given them.
//!
//! Wrong clocks, a clear and lost data suspend that promise (KV-5). So the history is checked in periods, each from the
//! end of one such fault to the next. Within a period, all that was acknowledged before counts as the initial value.

use std::collections::{BTreeMap, BTreeSet};

use kvsim::internals::cluster::{Rig, violation};
use kvsim::internals::history::{HistoryAction, HistoryEntry, check_zones};
use kvsim::simulator::{Error, OpReport, OperationId, ReadReport, RequestOptions, TransactionReport, WriteReport};
use kvsim::{Cluster, Time};

use super::plan::{PlanOp, PlanRequest, number_of, value_of};
use super::transactions::TransactionClients;
use super::updates::HotClients;
use crate::watcher::Watch;

/// The requests of a plan that were started so far.
#[derive(Debug, Default)]
pub(super) struct PlanClients {
    /// The requests without an answer, each with its start.
    pub open: BTreeMap<OperationId, (PlanRequest, Time)>,
    /// The answered puts of the keys that are [checked for linearizability](PlanRequest::is_in_history).
    writes: Vec<HistoryEntry<String>>,
    /// The reads of those keys, by the start of their period.
    reads: BTreeMap<Time, Vec<HistoryEntry<String>>>,
    /// The requests for hot keys, which have checks of their own.
    hot: HotClients,
    transactions: TransactionClients,
    /// Every key of a request.
    pub keys: BTreeSet<String>,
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
            PlanOp::Hot(kind, number) => {
                let key = self.hot.periods.key(cluster, &request.key);
                self.keys.insert(key.clone());
                self.hot.start(cluster, key, (kind, number), &options)
            }
            PlanOp::Transaction(kind, number) => {
                let keys = self.transactions.keys(cluster, &request.key);
                self.keys.extend(keys.iter().cloned());
                self.transactions.start(cluster, &keys, (kind, number), &options)
            }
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
        let period = cluster.linearizable_since();
        for (id, answer) in cluster.take_answers() {
            let Some((request, start)) = self.open.remove(&id) else { continue };
            self.hot.end(cluster, id, &answer);
            self.transactions.end(cluster, id, &answer);
            match &answer {
                Ok(OpReport::Read(read)) if ignores_expiry(cluster, read, start) => {
                    let (found, expected) = match read.value {
                        Some(_) => ("an expired value", "none"),
                        None => ("no value", "one that has not expired yet"),
                    };
                    return Some(violation("KV-4", format!("a read of {}", request.key), found, expected));
                }
                Ok(
                    OpReport::Read(ReadReport { took, .. })
                    | OpReport::Written(WriteReport { took, .. })
                    | OpReport::Committed(TransactionReport { took, .. }),
                ) => {
                    self.latency = self.latency.plus(*took);
                }
                Err(_) => {}
            }
            let code = answer.as_ref().map_or_else(|error| error.code().name(), |_| "ok");
            *self.answers.entry(code).or_default() += 1;

            if !request.is_in_history() {
                continue;
            }
            let entry = |action, finish| HistoryEntry { key: request.key.clone(), start: start.0, finish, action };
            match (request.op, answer) {
                (PlanOp::Put(value, _), Ok(_)) => self.writes.push(entry(HistoryAction::Write(value), Some(now.0))),
                // It may have taken effect, or may do so later.
                (PlanOp::Put(value, _), Err(Error::WriteTimeout { .. } | Error::ReplicaDisks { .. })) => {
                    self.writes.push(entry(HistoryAction::Write(value), None));
                }
                (PlanOp::Get, Ok(OpReport::Read(read))) if period <= start => {
                    let read = entry(HistoryAction::Read(read.value.as_deref().map(number_of)), Some(now.0));
                    self.reads.entry(period).or_default().push(read);
                }
                _ => {}
            }
        }

        // The oldest request is the first to be overdue.
        let (oldest, start) = self.open.values().next()?;
        let is_overdue = start.plus(cluster.config().timeout).plus(GRACE) < now;
        is_overdue
            .then(|| violation("KV-11", format!("a client of {}", oldest.key), "no answer", "one by its deadline"))
    }

    /// KV-5, KV-14 and KV-15: checks that the history is linearizable. Returns the time of the first read that is not, and the violation.
    pub fn check_history(&self) -> Option<(Time, String)> {
        let mut writes = self.writes.clone();
        // A write without an answer may have been read.
        for (request, start) in self.open.values() {
            if request.is_in_history()
                && let PlanOp::Put(value, _) = request.op
            {
                let action = HistoryAction::Write(value);
                writes.push(HistoryEntry { key: request.key.clone(), start: start.0, finish: None, action });
            }
        }
        let anomaly =
            self.reads.iter().find_map(|(start, reads)| first_anomaly(&history_since(*start, &writes, reads)));
        anomaly.or_else(|| self.hot.check()).or_else(|| self.transactions.check())
    }
}

/// Returns the history of the period that begins at `start`, given its reads.
fn history_since(
    start: Time,
    writes: &[HistoryEntry<String>],
    reads: &[HistoryEntry<String>],
) -> Vec<HistoryEntry<String>> {
    let mut history = Vec::new();
    // True for each earlier value that was acknowledged before the period.
    let mut earlier = BTreeMap::new();
    for write in writes {
        if write.start >= start.0 {
            history.push(write.clone());
        } else if let HistoryAction::Write(value) = write.action {
            earlier.insert(value, write.finish.is_some_and(|finish| finish <= start.0));
        }
    }

    for read in reads {
        let value = if let HistoryAction::Read(value) = read.action { value } else { None };
        match value.and_then(|value| earlier.get(&value)) {
            None => history.push(read.clone()),
            Some(true) => history.push(HistoryEntry { action: HistoryAction::Read(None), ..read.clone() }),
            // That write may have taken effect at any time, and may be lost.
            Some(false) => {}
        }
    }
    history
}

/// Returns the time of the first read that is not linearizable, and the violation.
fn first_anomaly(history: &[HistoryEntry<String>]) -> Option<(Time, String)> {
    if check_zones(history).is_empty() {
        return None;
    }

    // A binary search finds the time. Only reads are left out: a read may have seen a write that finished after it.
    let anomaly_by = |time: u64| {
        let earlier =
            history.iter().filter(|op| matches!(op.action, HistoryAction::Write(_)) || op.finish <= Some(time));
        check_zones(&earlier.cloned().collect::<Vec<_>>()).into_iter().next()
    };
    let mut times: Vec<u64> = history.iter().filter_map(|op| op.finish).collect();
    times.sort_unstable();
    let first_wrong = times.partition_point(|time| anomaly_by(*time).is_none());
    let time = *times.get(first_wrong)?;
    let found = format!("an anomaly ({})", anomaly_by(time)?);
    Some((Time(time), violation("KV-5", "the history of the clients", found, "a linearizable one")))
}

fn ignores_expiry(cluster: &Cluster, read: &ReadReport, start: Time) -> bool {
    // A node decides on expiry by its own clock, which may be wrong in either direction.
    let (behind, ahead) = cluster.world_view().skew_since(start);
    let answered = start.plus(read.took);
    read.expires.is_some_and(|expires| match read.value {
        Some(_) => expires.plus(Time(behind.unsigned_abs())) <= answered,
        None => expires > answered.plus(Time(ahead.unsigned_abs())),
    })
}

/// A client whose coordinator has died learns of that shortly after its deadline.
const GRACE: Time = Time(1_000_000);

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the period from time 100. Value 1 was written before it, 2 across its start, and 3 within it.
    fn is_linearizable(read_values: &[Option<u64>]) -> bool {
        let entry = |start, finish, action| HistoryEntry { key: "a".to_owned(), start, finish: Some(finish), action };
        let writes = [(1, 10, 20), (2, 90, 110), (3, 120, 900)]
            .map(|(value, start, finish)| entry(start, finish, HistoryAction::Write(value)));
        let read = |(start, value): (u64, &Option<u64>)| entry(start, start + 1, HistoryAction::Read(*value));
        let reads: Vec<_> = (200..).step_by(10).zip(read_values).map(read).collect();
        first_anomaly(&history_since(Time(100), &writes, &reads)).is_none()
    }

    #[test]
    fn period_excuses_only_earlier_writes() {
        assert!(is_linearizable(&[Some(1), None, Some(2), Some(1), Some(3), Some(2)]));
        assert!(!is_linearizable(&[Some(3), Some(1)]));
        assert!(!is_linearizable(&[Some(3), None]));
        assert!(!is_linearizable(&[Some(4)]));
    }
}
