//! The clients of the profile `updates`: conditional writes, increments and plain requests on a few
//! hot keys (KV-14).
//!
//! A plan names only the kind of each request. Its condition is the last value or version that any
//! client has seen, so that it often holds, and is often a little too old.
//!
//! Wrong clocks, a clear and lost data suspend the promise. So each period without them has keys of
//! its own, and an answer that comes after the end of its period counts as indeterminate.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Duration, Invariant, Key, Level, Time, Value, Version, Violation};
use kvsim_sim::api::{
    Condition, Error, KeyAction, KeyChange, KeyRequest, OpReport, RequestOptions,
};
use kvsim_sim::cluster::Cluster;
use kvsim_sim::history::{HistoryRecorder, Ownership, Ticket};

use super::draw::pick;
use super::history::judge_keys;
use super::plan::{HotOp, PlanOp, PlanStep, SeedPlan, value_of};
use crate::watcher::Watch;

/// Turns most requests of a plan into requests for hot keys.
pub(super) fn add_to(plan: &mut SeedPlan, rng: &mut Rng) {
    // A frame must have room for a page of versions, and these keys are longer than the others.
    let limits = &mut plan.test_options.limits;
    limits.frame_bytes = limits.frame_bytes.max(limits.page_keys * MAX_KEY_BYTES);

    let keys = 1 + rng.below(3);
    let routed = pick(rng, &[0, 30, 100]);
    // Each seed leaves out some kinds. Without plain writes, for example, fewer outcomes are
    // indeterminate.
    let kinds: Vec<HotOp> =
        HotOp::ALL.into_iter().filter(|kind| *kind == HotOp::IfValue || rng.below(3) > 0).collect();

    let has_ttls = rng.below(2) == 0;
    let nodes = plan.config.nodes as u64;
    for (number, step) in (1..).zip(&mut plan.steps) {
        let PlanStep::Request(request) = step else { continue };
        if rng.below(4) == 0 {
            continue;
        }
        let kind = pick(rng, &kinds);
        let name = match kind {
            _ if has_ttls && rng.below(4) == 0 => EXPIRING,
            HotOp::Increment => "counter",
            _ => "hot",
        };
        request.key = format!("{name}{}", rng.below(keys));
        request.level = Level::Quorum;
        request.op = PlanOp::Hot(kind, number);
        request.via = if rng.below(100) < routed {
            Some(format!("node{}", 1 + rng.below(nodes)))
        } else {
            None
        };
    }
}

/// Returns true for a key that may have a ballot: one of this profile, or of the profile
/// `transactions`.
pub(super) fn is_hot(key: &str) -> bool {
    key.starts_with("hot") || key.starts_with("counter")
}

/// Returns the time to live of the write with this number. Only the values of some keys expire, and
/// no model judges the histories of those. The watcher still checks each of their messages, and the
/// client their expiry.
pub(super) fn ttl_of(key: &str, number: u64) -> Option<Duration> {
    let ms = [1, 20, 300, 0][number as usize % 4];
    if expires(key) && ms > 0 { Some(Duration::from_millis(ms)) } else { None }
}

/// Returns true for a key whose values may expire.
pub(super) fn expires(key: &str) -> bool {
    key.starts_with(EXPIRING)
}

/// The requests for hot keys so far.
#[derive(Debug)]
pub(super) struct HotClients {
    /// The requests without an answer.
    open: BTreeMap<OperationId, HotRequest>,
    history: HistoryRecorder,
    /// The time at which a condition that holds was first refused, and its key. As a read, that
    /// would pass.
    wrong_refusal: Option<(Time, String)>,
    /// The last value that a client has seen of each key, with its version.
    seen: BTreeMap<String, (Value, Version)>,
    pub periods: Periods,
}

/// The starts of the periods so far.
#[derive(Debug, Default)]
pub(super) struct Periods(Vec<Time>);

#[derive(Debug)]
struct HotRequest {
    key: String,
    /// The value that its condition expects, if it has one.
    expected: Option<Option<Value>>,
    /// `None` outside all periods.
    ticket: Option<Ticket>,
    period: Time,
}

impl Default for HotClients {
    fn default() -> HotClients {
        let history = HistoryRecorder::new(usize::MAX, Ownership::Exclusive);
        HotClients {
            open: BTreeMap::new(),
            history,
            wrong_refusal: None,
            seen: BTreeMap::new(),
            periods: Periods::default(),
        }
    }
}

impl Periods {
    /// Returns the key that a plan's `name` stands for in the present period.
    pub fn key(&mut self, cluster: &Cluster, name: &str) -> String {
        let period = cluster.linearizable_since();
        if period > cluster.now() {
            return name.to_owned();
        }
        let index = match self.0.iter().position(|known| *known == period) {
            Some(index) => index,
            None => {
                self.0.push(period);
                self.0.len() - 1
            }
        };
        format!("{name}p{index}")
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
        let new = Value::from(value_of(number).as_bytes());
        let seen = self.seen.get(&key).cloned();
        let write = |value, condition| KeyAction::Change(KeyChange::Write { value, condition });
        let action = match (kind, seen.clone()) {
            (HotOp::Get, _) => KeyAction::Get,
            (HotOp::Put, _) => KeyAction::Put(new),
            (HotOp::Delete, _) => KeyAction::Delete,
            (HotOp::Increment, _) => KeyAction::Change(KeyChange::Increment(1)),
            (HotOp::IfValue, Some((value, _))) => write(Some(new), Condition::Value(value)),
            (HotOp::IfVersion, Some((_, version))) => write(Some(new), Condition::Version(version)),
            (HotOp::DeleteIfValue, Some((value, _))) => write(None, Condition::Value(value)),
            (HotOp::IfAbsent, _) | (_, None) => write(Some(new), Condition::Absent),
        };

        // The answer that has named a version may be outside the period. The key would then be left
        // out.
        let recorded = match (&action, seen) {
            (
                KeyAction::Change(KeyChange::Write { value, condition: Condition::Version(_) }),
                Some((seen, _)),
            ) => write(value.clone(), Condition::Value(seen)),
            _ => action.clone(),
        };
        let period = cluster.linearizable_since();
        let ttl = if action.value().is_some() { ttl_of(&key, number) } else { None };
        let options = &RequestOptions { ttl: ttl.map(Into::into), ..options.clone() };
        let id = cluster.start(KeyRequest::new(key.as_bytes(), action, options)?)?;
        self.on_start(id, key, &recorded, (cluster.now(), period))?;
        Ok(id)
    }

    fn on_start(
        &mut self,
        id: OperationId,
        key: String,
        action: &KeyAction,
        (now, period): (Time, Time),
    ) -> Result<(), Error> {
        let expected = match action {
            KeyAction::Change(KeyChange::Write { condition: Condition::Value(value), .. }) => {
                Some(Some(value.clone()))
            }
            KeyAction::Change(KeyChange::Write { .. }) => Some(None),
            _ => None,
        };
        let is_judged = period <= now && !expires(&key);
        let ticket =
            if is_judged { self.history.begin(&Key::new(&key)?, action, None, now) } else { None };
        self.open.insert(id, HotRequest { key, expected, ticket, period });
        Ok(())
    }

    /// Notes the answer to a request, if it is for a hot key. `period` is the start of the present
    /// one.
    pub fn end(
        &mut self,
        id: OperationId,
        answer: &Result<OpReport, Error>,
        (now, period): (Time, Time),
    ) {
        let Some(request) = self.open.remove(&id) else { return };
        let seen = match answer {
            Ok(OpReport::Read(read)) => read.value.clone().zip(read.version),
            Ok(OpReport::Written(write)) => write.value.clone().map(|value| (value, write.version)),
            Err(Error::ConditionFailed { found, .. }) => found.clone(),
            Ok(OpReport::Committed(_)) | Err(_) => None,
        };
        if let Some(seen) = &seen {
            self.seen.insert(request.key.clone(), seen.clone());
        }

        let is_refused = matches!(answer, Err(Error::ConditionFailed { .. }));
        let has_failed =
            !is_refused && answer.as_ref().is_err_and(|error| !error.is_indeterminate());
        if period == request.period || has_failed {
            self.history.end(request.ticket, answer.as_ref(), now);
            if is_refused
                && request.ticket.is_some()
                && request.expected == Some(seen.map(|(value, _)| value))
            {
                self.wrong_refusal.get_or_insert((now, request.key));
            }
        }
    }

    /// Judges the refusals, and then the history as [`judge_keys`] does.
    pub fn check(&self) -> Result<usize, Violation> {
        if let Some((at, key)) = &self.wrong_refusal {
            let subject = format!("the history of {key}");
            let refusal = Violation::new(
                Invariant::Kv14,
                subject,
                "a refused condition that holds",
                "a write",
            );
            return Err(refusal.happened_at(*at));
        }
        judge_keys(Invariant::Kv14, &self.history.history().operations)
    }
}

/// The prefix of the keys whose values expire.
pub(super) const EXPIRING: &str = "hotttl";
/// A hot key with the number of its period is no longer than this.
const MAX_KEY_BYTES: usize = 12;

#[cfg(test)]
mod tests;
