//! The clients of the profile `transactions`: transactions, conditional writes and plain requests
//! on a few keys (KV-15).
//!
//! There are two sets of keys. Each write of a *register* has a value of its own, and the history
//! must have no [cycle of dependencies](super::dependencies). *Accounts* begin empty, may be
//! overdrawn, and are deleted when they are empty; every transaction that reads them all must find
//! the sum 0.
//!
//! As for [hot keys](super::updates), a condition is the last value that any client has seen, and
//! each period in which the promise holds has keys of its own.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{
    Duration, Invariant, Key, Level, Limits, Time, Value, Violation, parse_integer,
};
use kvsim_sim::api::{
    Condition, Error, KeyAction, KeyChange, KeyRequest, KeyWrite, OpReport, RequestOptions,
    Transaction,
};
use kvsim_sim::cluster::Cluster;

use super::dependencies::{ObservedTransaction, find_isolation_anomaly};
use super::draw::pick;
use super::plan::{PlanOp, PlanRequest, PlanStep, SeedPlan, TransactionOp, number_of, value_of};
use super::updates::{EXPIRING, Periods, expires, ttl_of};
use crate::watcher::Watch;

/// Turns many requests of a plan into requests for registers and accounts.
pub(super) fn add_to(plan: &mut SeedPlan, rng: &mut Rng) {
    // An entry with an intent has two values, and a record has a long key and lists others.
    let limits = &mut plan.test_options.limits;
    limits.frame_bytes =
        limits.frame_bytes.max(MAX_ENTRY_BYTES).max(limits.page_keys * MAX_KEY_BYTES);
    let routed = pick(rng, &[0, 30, 100]);
    // With a high share most transactions end in conflicts; with a low one, few meet.
    let share = pick(rng, &[15, 40, 75]);
    let is_kept =
        |kind: &TransactionOp| matches!(kind, TransactionOp::ReadWrite | TransactionOp::Audit);
    let kinds: Vec<_> =
        TransactionOp::ALL.into_iter().filter(|kind| is_kept(kind) || rng.below(3) > 0).collect();

    let has_ttls = rng.below(2) == 0;
    let nodes = plan.config.nodes as u64;
    for (number, step) in (1..).zip(&mut plan.steps) {
        if let PlanStep::Request(request) = step
            && rng.below(100) < share
        {
            let via = if rng.below(100) < routed {
                Some(format!("node{}", 1 + rng.below(nodes)))
            } else {
                None
            };
            let kind = pick(rng, &kinds);
            *request = PlanRequest { via, ..plan_request(kind, number) };
            if has_ttls && !kind.is_on_accounts() && rng.below(4) == 0 {
                request.key = EXPIRING.to_owned();
            }
        }
    }
}

/// Returns true if a frame has room for the messages of transactions.
pub(super) fn has_room_for_intents(limits: &Limits) -> bool {
    limits.frame_bytes >= MAX_ENTRY_BYTES.max(limits.page_keys * MAX_KEY_BYTES)
}

/// Returns the step of a plan for a request. `number` chooses its keys, and the value that it
/// writes.
pub(super) fn plan_request(kind: TransactionOp, number: u64) -> PlanRequest {
    let key = if kind.is_on_accounts() { ACCOUNTS } else { REGISTERS }.to_owned();
    PlanRequest { key, op: PlanOp::Transaction(kind, number), level: Level::Quorum, via: None }
}

/// Returns true for a register or an account.
pub(super) fn is_of_transactions(key: &str) -> bool {
    key.starts_with(REGISTERS) || key.starts_with(ACCOUNTS)
}

/// The requests for registers and accounts so far.
#[derive(Debug, Default)]
pub(super) struct TransactionClients {
    open: BTreeMap<OperationId, SentRequest>,
    /// The requests for registers that have not failed, by the start of their period.
    histories: BTreeMap<Time, Vec<ObservedTransaction>>,
    /// The last value that a client has seen of each key.
    seen: BTreeMap<Key, Value>,
    periods: Periods,
    /// The first audit that has found a wrong sum.
    wrong_sum: Option<(Time, i64)>,
    /// The number of acknowledged transactions that have written one key, used another, and are
    /// judged.
    pub judged_commits: u64,
}

#[derive(Debug)]
struct SentRequest {
    kind: TransactionOp,
    /// The request as a transaction, even if it is a plain one.
    transaction: Transaction,
    /// The keys of its set. The history names each by its index.
    keys: Vec<Key>,
    start: Time,
    period: Time,
    is_judged: bool,
}

impl TransactionClients {
    /// Returns the keys of the set `name` in the present period.
    pub fn keys(&mut self, cluster: &Cluster, name: &str) -> Vec<String> {
        (0..KEYS).map(|index| self.periods.key(cluster, &format!("{name}{index}"))).collect()
    }

    /// Starts a request for some of `keys`.
    pub fn start(
        &mut self,
        cluster: &mut Cluster,
        keys: &[String],
        (kind, number): (TransactionOp, u64),
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        let is_judged = !keys.iter().any(|key| expires(key));
        let ttl = keys.first().and_then(|key| ttl_of(key, number));
        let keys = keys.iter().map(Key::new).collect::<Result<Vec<_>, _>>()?;
        let transaction = self.draw(&keys, (kind, number), ttl);
        let mut request =
            KeyRequest::transaction(transaction.clone(), options).ok_or(Error::NoNodes)?;
        // A plain request has its time to live among its options.
        request.options.ttl = match kind {
            TransactionOp::Put | TransactionOp::PutIf => ttl.map(Into::into),
            _ => None,
        };
        let value = || transaction.writes.values().find_map(|write| write.value.clone());
        match (kind, transaction.conditions.values().next()) {
            (TransactionOp::Get, _) => request.action = KeyAction::Get,
            (TransactionOp::Put, _) => request.action = KeyAction::Put(value().unwrap_or_default()),
            (TransactionOp::PutIf, Some(condition)) => {
                request.action = KeyAction::Change(KeyChange::Write {
                    value: value(),
                    condition: condition.clone(),
                });
            }
            _ => {}
        }

        let period = cluster.linearizable_since();
        let id = cluster.start(request)?;
        self.open.insert(
            id,
            SentRequest { kind, transaction, keys, start: cluster.now(), period, is_judged },
        );
        Ok(id)
    }

    fn draw(
        &self,
        keys: &[Key],
        (kind, number): (TransactionOp, u64),
        ttl: Option<Duration>,
    ) -> Transaction {
        let mut rng = Rng::from_seed(number);
        let first = rng.below(KEYS);
        let one = &keys[first as usize];
        let other = &keys[((first + 1 + rng.below(KEYS - 1)) % KEYS) as usize];
        let some_more: Vec<_> =
            keys.iter().filter(|key| *key == other || rng.below(3) == 0).cloned().collect();
        let as_seen = |key: &Key| match self.seen.get(key) {
            Some(value) => (key.clone(), Condition::Value(value.clone())),
            None => (key.clone(), Condition::Absent),
        };
        let put = |key: &Key| (key.clone(), KeyWrite::put(value_of(number).as_bytes().into(), ttl));
        let add = |key: &Key, amount: i64| match balance(self.seen.get(key)) + amount {
            0 => (key.clone(), KeyWrite::DELETE),
            sum => (key.clone(), KeyWrite::put(sum.to_string().as_bytes().into(), None)),
        };

        let (conditions, reads, writes) = match kind {
            TransactionOp::Get | TransactionOp::ReadOne => (vec![], vec![one.clone()], vec![]),
            TransactionOp::Put | TransactionOp::WriteOne => (vec![], vec![], vec![put(one)]),
            TransactionOp::Swap => (vec![], vec![one.clone()], vec![put(one)]),
            TransactionOp::PutIf => (vec![as_seen(one)], vec![], vec![put(one)]),
            TransactionOp::ReadAll | TransactionOp::Audit => (vec![], keys.to_vec(), vec![]),
            TransactionOp::ReadWrite => {
                (vec![], vec![one.clone()], some_more.iter().map(put).collect())
            }
            TransactionOp::WriteAll => (vec![], vec![], vec![put(one), put(other)]),
            TransactionOp::WriteIf => {
                (vec![as_seen(one)], vec![], some_more.iter().map(put).collect())
            }
            TransactionOp::Transfer => {
                (vec![as_seen(one), as_seen(other)], vec![], vec![add(one, -1), add(other, 1)])
            }
        };
        Transaction {
            conditions: conditions.into_iter().collect(),
            reads,
            writes: writes.into_iter().collect(),
        }
    }

    /// Notes the answer to a request, if it is for registers or accounts.
    pub fn end(&mut self, cluster: &Cluster, id: OperationId, answer: &Result<OpReport, Error>) {
        let Some(mut request) = self.open.remove(&id) else { return };
        let (found, end) = match answer {
            Ok(OpReport::Read(read)) => {
                (vec![read.value.clone()], Some(request.start + read.took.into()))
            }
            Ok(OpReport::Written(write)) => (Vec::new(), Some(request.start + write.took.into())),
            Ok(OpReport::Committed(report)) => {
                let values =
                    report.values.iter().map(|found| found.clone().map(|(value, _)| value));
                (values.collect(), Some(request.start + report.took.into()))
            }
            // It has read that key, and no more.
            Err(Error::ConditionFailed { key, found }) => {
                let reads = request
                    .keys
                    .iter()
                    .filter(|known| known.bytes() == key.as_bytes())
                    .cloned()
                    .collect();
                request.transaction = Transaction { reads, ..Transaction::default() };
                (vec![found.clone().map(|(value, _)| value)], Some(cluster.now()))
            }
            Err(error) if error.is_indeterminate() => (Vec::new(), None),
            Err(_) => return,
        };

        // An answer after the end of its period may rest on lost data.
        if end.is_none() || cluster.linearizable_since() != request.period {
            return self.record(&request, &[], None);
        }
        let written = request.transaction.writes.iter().map(|(key, write)| (key, &write.value));
        for (key, value) in request.transaction.reads.iter().zip(&found).chain(written) {
            match value {
                Some(value) => self.seen.insert(key.clone(), value.clone()),
                None => self.seen.remove(key),
            };
        }
        self.record(&request, &found, end);
    }

    /// Enters a request in the history of its period. It has `found` the values of its reads.
    fn record(&mut self, request: &SentRequest, found: &[Option<Value>], end: Option<Time>) {
        if !request.is_judged || request.period > request.start {
            return;
        }

        let transaction = &request.transaction;
        if end.is_some() && !transaction.writes.is_empty() && transaction.keys().len() > 1 {
            self.judged_commits += 1;
        }
        match (request.kind, end) {
            (TransactionOp::Audit, Some(end)) => {
                let sum: i64 = found.iter().map(|value| balance(value.as_ref())).sum();
                if sum != 0 && self.wrong_sum.is_none() {
                    self.wrong_sum = Some((end, sum));
                }
            }
            (kind, _) if kind.is_on_accounts() => {}
            _ => self
                .histories
                .entry(request.period)
                .or_default()
                .push(observed(request, found, end)),
        }
    }

    /// Judges the audits, and then the history of each period.
    pub fn check(&self) -> Result<(), Violation> {
        if let Some((at, sum)) = self.wrong_sum {
            let found = format!("the sum {sum}");
            let violation = Violation::new(Invariant::Kv15, "a read of all accounts", found, 0);
            return Err(violation.happened_at(at));
        }

        for (period, ended) in &self.histories {
            let mut history = ended.clone();
            for request in self.open.values() {
                if request.is_judged && request.period == *period && !request.kind.is_on_accounts()
                {
                    history.push(observed(request, &[], None));
                }
            }

            let Some(anomaly) = find_isolation_anomaly(&history) else { continue };
            let last = anomaly
                .transactions()
                .into_iter()
                .map(|index| history[index].end.unwrap_or(history[index].start))
                .max()
                .expect("an anomaly has a transaction");
            let subject = "the history of the registers";
            let violation = Violation::new(Invariant::Kv15, subject, anomaly, "a serial order");
            return Err(violation.happened_at(Time(last)));
        }
        Ok(())
    }
}

/// Returns what a request for registers has read and written. A condition that holds is a read too.
fn observed(
    request: &SentRequest,
    found: &[Option<Value>],
    end: Option<Time>,
) -> ObservedTransaction {
    let Transaction { conditions, reads, writes } = &request.transaction;
    let index = |key: &Key| {
        let position = request.keys.iter().position(|known| known == key);
        position.expect("a transaction uses only the keys of its request") as u64
    };
    let expected = conditions.iter().map(|(key, condition)| match condition {
        Condition::Value(value) => (key, Some(value)),
        _ => (key, None),
    });
    let found = reads.iter().zip(found.iter().map(Option::as_ref));
    ObservedTransaction {
        reads: expected
            .chain(found)
            .map(|(key, value)| (index(key), value.map(|value| number_of(value))))
            .collect(),
        writes: writes
            .iter()
            .filter_map(|(key, write)| Some((index(key), number_of(write.value.as_ref()?))))
            .collect(),
        start: request.start.0,
        end: end.map(|end| end.0),
    }
}

fn balance(value: Option<&Value>) -> i64 {
    value.and_then(|value| parse_integer(value)).unwrap_or(0)
}

/// The prefixes of the keys.
const REGISTERS: &str = "hotregister";
const ACCOUNTS: &str = "hotaccount";
/// The number of registers, and of accounts.
const KEYS: u64 = 3;
/// The bytes of the key of a record.
const MAX_KEY_BYTES: usize = 48;
/// The bytes of a key and its values.
const MAX_ENTRY_BYTES: usize = 120;
