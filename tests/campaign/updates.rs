//! The clients of the profile `updates`: conditional writes, increments and plain requests on a few hot keys (KV-14).
//!
//! A plan names only the kind of each request. Its condition is the last value or version that any client has seen, so
//! that it often holds, and is often a little too old.
//!
//! Wrong clocks, a clear and lost data suspend the promise. So each period without them has keys of its own, and an
//! answer that comes after the end of its period counts as indeterminate.

use std::collections::BTreeMap;

use kvsim::internals::api::{Backend, Condition, KeyAction, KeyChange, KeyRequest};
use kvsim::internals::cluster::violation;
use kvsim::internals::command::counted;
use kvsim::internals::history::{Action, Moment, OpStatus, Operation, judge};
use kvsim::internals::types::{Rng, Version, parse_integer};
use kvsim::simulator::{Error, OpReport, OperationId, RequestOptions};
use kvsim::{Cluster, Level, Time, Value};

use super::plan::{HotOp, PlanOp, PlanStep, SeedPlan, value_of};
use crate::watcher::Watch;

/// Turns most requests of a plan into requests for hot keys.
pub(super) fn add_to(plan: &mut SeedPlan, rng: &mut Rng) {
    let keys = 1 + rng.below(3);
    let routed = [0, 30, 100][rng.below(3) as usize];
    // Each seed leaves out some kinds. Without plain writes, for example, fewer outcomes are indeterminate.
    let kinds: Vec<HotOp> = HotOp::ALL.into_iter().filter(|kind| *kind == HotOp::IfValue || rng.below(3) > 0).collect();

    let nodes = plan.config.nodes as u64;
    for (number, step) in (1..).zip(&mut plan.steps) {
        let PlanStep::Request(request) = step else { continue };
        if rng.below(4) == 0 {
            continue;
        }
        let kind = kinds[rng.below(kinds.len() as u64) as usize];
        request.key = format!("{}{}", if kind == HotOp::Increment { "counter" } else { "hot" }, rng.below(keys));
        request.level = Level::Quorum;
        request.op = PlanOp::Hot(kind, number);
        request.via = (rng.below(100) < routed).then(|| format!("node{}", 1 + rng.below(nodes)));
    }
}

/// Returns true for a key that may have a ballot: one of this profile, or of the profile `transactions`.
pub(super) fn is_hot(key: &str) -> bool {
    key.starts_with("hot") || key.starts_with("counter")
}

/// The requests for hot keys so far.
#[derive(Debug, Default)]
pub(super) struct HotClients {
    /// The requests without an answer.
    open: BTreeMap<OperationId, HotRequest>,
    /// The others, if they are judged.
    ended: Vec<(HotRequest, Ending)>,
    /// The last value that a client has seen of each key, with its version.
    seen: BTreeMap<String, (Value, Version)>,
    pub periods: Periods,
}

/// The starts of the periods so far.
#[derive(Debug, Default)]
pub(super) struct Periods(Vec<Time>);

#[derive(Clone, Debug)]
struct HotRequest {
    key: String,
    /// `None` for an increment.
    action: Option<Action>,
    start: Time,
    period: Time,
}

#[derive(Clone, Debug)]
enum Ending {
    /// It has taken effect by this time. The value is the one that it has found, or the sum of an increment.
    Done(Time, Option<Value>),
    /// Its condition did not hold, because the key had this value.
    Refused(Time, Option<Value>),
    Indeterminate,
}

impl Periods {
    /// Returns the key that a plan's `name` stands for in the present period.
    pub fn key(&mut self, cluster: &Cluster, name: &str) -> String {
        let period = cluster.linearizable_since();
        if period > cluster.now() {
            return name.to_owned();
        }
        if !self.0.contains(&period) {
            self.0.push(period);
        }
        format!("{name}p{}", self.0.iter().position(|known| *known == period).unwrap_or_default())
    }
}

impl HotClients {
    /// Starts a request. `number` gives a value that no other request writes.
    pub fn start(
        &mut self,
        cluster: &mut Cluster,
        key: String,
        (kind, number): (HotOp, u64),
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        let period = cluster.linearizable_since();
        let new = Value::from(value_of(number).as_bytes());
        let seen = self.seen.get(&key).cloned();
        let write = |value: Option<Value>, condition| {
            let expected = if condition == Condition::Absent { None } else { seen.clone().map(|(value, _)| value) };
            let action = Action::CompareAndSet { expected, new: value.clone() };
            (KeyAction::Change(KeyChange::Write { value, condition }), Some(action))
        };
        let (request, action) = match (kind, seen.clone()) {
            (HotOp::Get, _) => (KeyAction::Get, Some(Action::Read(None))),
            (HotOp::Put, _) => (KeyAction::Put(new.clone()), Some(Action::Write(Some(new)))),
            (HotOp::Delete, _) => (KeyAction::Delete, Some(Action::Write(None))),
            (HotOp::Increment, _) => (KeyAction::Change(KeyChange::Increment(1)), None),
            (HotOp::IfValue, Some((value, _))) => write(Some(new), Condition::Value(value)),
            (HotOp::IfVersion, Some((_, version))) => write(Some(new), Condition::Version(version)),
            (HotOp::DeleteIfValue, Some((value, _))) => write(None, Condition::Value(value)),
            (HotOp::IfAbsent, _) | (_, None) => write(Some(new), Condition::Absent),
        };

        let id = cluster.start(KeyRequest::new(key.as_bytes(), request, options)?)?;
        self.open.insert(id, HotRequest { key, action, start: cluster.now(), period });
        Ok(id)
    }

    /// Notes the answer to a request, if it is for a hot key.
    pub fn end(&mut self, cluster: &Cluster, id: OperationId, answer: &Result<OpReport, Error>) {
        let Some(request) = self.open.remove(&id) else { return };
        let (ending, seen) = match answer {
            Ok(OpReport::Read(read)) => {
                (Ending::Done(request.start.plus(read.took), read.value.clone()), read.value.clone().zip(read.version))
            }
            Ok(OpReport::Written(write)) => {
                let seen = write.value.clone().map(|value| (value, write.version));
                (Ending::Done(request.start.plus(write.took), write.value.clone()), seen)
            }
            Err(Error::ConditionFailed { found, .. }) => {
                (Ending::Refused(cluster.now(), found.clone().map(|(value, _)| value)), found.clone())
            }
            Err(error) if error.is_indeterminate() => (Ending::Indeterminate, None),
            Ok(OpReport::Committed(_)) | Err(_) => return,
        };

        if let Some(seen) = seen {
            self.seen.insert(request.key.clone(), seen);
        }
        let is_in_period = cluster.linearizable_since() == request.period;
        self.ended.push((request, if is_in_period { ending } else { Ending::Indeterminate }));
    }

    /// Returns the time of a violation, and its text.
    pub fn check(&self) -> Option<(Time, String)> {
        let ended = self.ended.iter().map(|(request, ending)| (request, ending));
        let all = ended.chain(self.open.values().map(|request| (request, &Ending::Indeterminate)));
        let mut by_key: BTreeMap<&str, Vec<(&HotRequest, &Ending)>> = BTreeMap::new();
        for (request, ending) in all.filter(|(request, _)| request.period <= request.start) {
            by_key.entry(&request.key).or_default().push((request, ending));
        }

        by_key.into_iter().find_map(|(key, requests)| {
            let (at, found, expected) = wrong_sum(&requests).or_else(|| wrong_order(&requests))?;
            Some((at, violation("KV-14", format!("the history of {key}"), found, expected)))
        })
    }
}

/// Describes an increment whose sum is not among those that the other increments allow.
fn wrong_sum(requests: &[(&HotRequest, &Ending)]) -> Option<(Time, String, String)> {
    let increments = || requests.iter().filter(|(request, _)| request.action.is_none());
    let done = increments().filter_map(|(request, ending)| match ending {
        Ending::Done(end, sum) => Some((request.start, *end, sum.as_deref().and_then(parse_integer).unwrap_or(0))),
        _ => None,
    });
    let done: Vec<(Time, Time, i64)> = done.collect();

    done.iter().find_map(|&(start, end, sum)| {
        let least = 1 + done.iter().filter(|other| other.1 < start).map(|other| other.2).max().unwrap_or(0);
        let most = increments().filter(|(request, _)| request.start <= end).count() as i64;
        if done.iter().filter(|other| other.2 == sum).count() > 1 {
            Some((end, format!("two increments with the sum {sum}"), "one".to_owned()))
        } else {
            (!(least..=most).contains(&sum)).then(|| (end, format!("the sum {sum}"), format!("{least} to {most}")))
        }
    })
}

/// Describes a history of one key that is not linearizable.
fn wrong_order(requests: &[(&HotRequest, &Ending)]) -> Option<(Time, String, String)> {
    let moment = |time: Time| Moment { tick: time.0.saturating_add(1), time: Some(time) };
    let operation = |(client, (request, ending)): (u64, &(&HotRequest, &Ending))| {
        let (action, outcome, end) = match (request.action.clone()?, ending) {
            (Action::Read(_), Ending::Done(end, found)) | (_, Ending::Refused(end, found)) => {
                (Action::Read(found.clone()), OpStatus::Ok, *end)
            }
            (action, Ending::Done(end, _)) => (action, OpStatus::Ok, *end),
            (action, Ending::Indeterminate) => (action, OpStatus::Indeterminate, request.start),
        };
        Some(Operation {
            client,
            node: None,
            key: None,
            action,
            outcome,
            start: moment(request.start),
            end: moment(end),
            line: 1,
        })
    };
    let operations: Vec<Operation> = (0..).zip(requests).filter_map(operation).collect();

    // A condition is refused wrongly if the value that it reports is the expected one. As a read it would pass.
    let refused_wrongly = requests.iter().find_map(|(request, ending)| match (&request.action, ending) {
        (Some(Action::CompareAndSet { expected, .. }), Ending::Refused(end, found)) if expected == found => Some(*end),
        _ => None,
    });
    if let Some(at) = refused_wrongly {
        return Some((at, "a refused condition that holds".to_owned(), "a write".to_owned()));
    }

    let proof = judge(&operations, &mut |_| {}).violations.into_iter().next()?.operations;
    let at = proof.iter().filter_map(|operation| operation.end.time).max()?;
    Some((at, format!("no order for {}", counted(proof.len() as u64, "operation")), "a linearizable one".to_owned()))
}

#[cfg(test)]
mod tests;
