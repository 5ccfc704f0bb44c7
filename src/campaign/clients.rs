//! The clients of a run: what they asked, what they were told, and whether one copy of the data could have told it.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::{PlanOp, PlanRequest, value_of};
use crate::cluster::{Cluster, OpReport, OperationId, ReadReport, RequestOptions};
use crate::error::Error;
use crate::sim::checkers::history::{self, HistoryAction, Observation};
use crate::types::{Time, Value};

/// What is waited for, and what was answered.
#[derive(Debug, Default)]
pub(super) struct PlanClients {
    open: BTreeMap<OperationId, OpenRequest>,
    /// Of the keys without deletes that are read and written at quorum.
    history: Vec<Observation<String>>,
    /// Every key that was asked for.
    keys: BTreeSet<String>,
    /// Whether a fault has ended the promise of KV-5: later reads are not checked.
    pub(super) is_history_over: bool,
    /// The most that a clock was wrong.
    pub(super) max_skew: Time,
    /// Answers by their code, `ok` for those without.
    pub(super) answers: BTreeMap<&'static str, u64>,
}

#[derive(Debug)]
struct OpenRequest {
    ask: PlanRequest,
    start: Time,
}

impl PlanClients {
    /// A client asks.
    pub(super) fn ask(&mut self, cluster: &mut Cluster, ask: &PlanRequest) {
        let options = RequestOptions { level: Some(ask.level), via: ask.via.clone(), ttl: None };
        let key = ask.key.as_bytes();
        if !self.keys.contains(&ask.key) {
            self.keys.insert(ask.key.clone());
        }
        let started = match ask.op {
            PlanOp::Put(number, ttl) => {
                cluster.start_put(key, value_of(number).as_bytes(), &RequestOptions { ttl, ..options })
            }
            PlanOp::Get => cluster.start_get(key, &options),
            PlanOp::Delete => cluster.start_delete(key, &options),
        };
        match started {
            Ok(id) => drop(self.open.insert(id, OpenRequest { ask: ask.clone(), start: cluster.now() })),
            Err(error) => self.count(error.code()),
        }
    }

    /// Takes the answers that are there. `None`, or the violation that one of them is.
    pub(super) fn collect(&mut self, cluster: &mut Cluster) -> Option<String> {
        let now = cluster.now();
        for (id, answer) in cluster.take_answers(|_| true) {
            if let Some(open) = self.open.remove(&id) {
                if matches!(&answer, Ok(OpReport::Read(read)) if self.ignores_expiry(read, open.start)) {
                    return Some(format!(
                        "KV-4 {}: a read shows an expired value, or hides one too early",
                        open.ask.key
                    ));
                }
                self.note(open, answer, now);
            }
        }
        // Whoever asked first is late first.
        let first = self.open.values().next();
        let late = first.filter(|open| open.start.plus(cluster.config().timeout).plus(GRACE) < now);
        late.map(|open| format!("KV-11 {}: a client has no answer though its deadline is over", open.ask.key))
    }

    /// Whether nobody waits any more.
    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    /// Every key.
    pub(super) fn keys(&self) -> &BTreeSet<String> {
        &self.keys
    }

    /// KV-5: whether one copy of the data could have given the answers at quorum. Returns the first read that it could
    /// not have given: when it was answered, and why.
    pub(super) fn judge(&self) -> Option<(Time, String)> {
        // What has no answer yet may have been read.
        let open = self.open.values().filter_map(|OpenRequest { ask, start }| match ask.op {
            PlanOp::Put(value, _) if ask.is_in_history() => {
                let key = ask.key.clone();
                Some(Observation { key, start: start.0, finish: None, action: HistoryAction::Write(value) })
            }
            _ => None,
        });
        let history: Vec<Observation<String>> = self.history.iter().cloned().chain(open).collect();
        history::check(&history).first()?;
        let is_read = |observation: &Observation<String>| matches!(observation.action, HistoryAction::Read(_));
        let until = |time: u64| {
            let earlier =
                history.iter().filter(|observation| !is_read(observation) || observation.finish <= Some(time));
            history::check(&earlier.cloned().collect::<Vec<_>>()).into_iter().next()
        };
        let times: Vec<u64> = history.iter().filter_map(|observation| observation.finish).collect();
        let time = *times.get(times.partition_point(|time| until(*time).is_none()))?;
        Some((Time(time), format!("KV-5 {}", until(time)?)))
    }

    fn ignores_expiry(&self, read: &ReadReport, start: Time) -> bool {
        let answered = start.plus(read.took);
        read.expires.is_some_and(|expires| match read.value {
            Some(_) => expires.plus(self.max_skew) <= answered,
            None => expires > answered.plus(self.max_skew),
        })
    }

    fn note(&mut self, open: OpenRequest, answer: Result<OpReport, Error>, now: Time) {
        self.count(answer.as_ref().map_or_else(Error::code, |_| "ok"));
        let OpenRequest { ask, start } = open;
        if !ask.is_in_history() {
            return;
        }
        let (action, finish) = match (ask.op, answer) {
            (PlanOp::Put(value, _), Ok(_)) => (HistoryAction::Write(value), Some(now.0)),
            // It may have taken effect, or will.
            (PlanOp::Put(value, _), Err(Error::WriteTimeout { .. })) => (HistoryAction::Write(value), None),
            (PlanOp::Get, Ok(OpReport::Read(report))) if !self.is_history_over => {
                let number = |value: Value| std::str::from_utf8(&value).ok()?.trim_end_matches('.').parse().ok();
                // What is no number nobody wrote.
                (HistoryAction::Read(report.value.map(|value| number(value).unwrap_or(u64::MAX))), Some(now.0))
            }
            _ => return,
        };
        self.history.push(Observation { key: ask.key, start: start.0, finish, action });
    }

    fn count(&mut self, answer: &'static str) {
        *self.answers.entry(answer).or_default() += 1;
    }
}

/// A client whose coordinator died hears of it a moment after its deadline.
const GRACE: Time = Time(1_000_000);
