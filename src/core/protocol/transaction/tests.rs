//! Runs the procedures on linearizable keys under random schedules, and checks that a serial order
//! exists.
//!
//! Coordinators die, steps fail with or without effect, and tombstones are purged. Scheduling
//! follows PCT (Burckhardt et al., 2010): the highest-priority client runs, and priorities change
//! at a few random moments.

use super::*;
use crate::protocol::operation::Outcome;
use crate::types::rng::Rng;
use crate::types::{Token, Value};

fn key(name: &str) -> Key {
    Key::new(name).unwrap()
}

fn put(text: &str) -> KeyWrite {
    KeyWrite::put(text.as_bytes().into(), None)
}

/// Linearizable keys, and a clock that every step advances.
#[derive(Default)]
struct Keys {
    entries: BTreeMap<Key, Entry>,
    floor: u64,
    now: u64,
}

impl Keys {
    fn tick(&mut self) -> Clocks {
        self.now += 1;
        Clocks { now: Time(self.now), version: Version { time: Time(self.now), ..Version::ZERO } }
    }

    fn run(&mut self, key: &Key, step: &KeyStep) -> StepSuccess {
        let Clocks { now, version } = self.tick();
        let missing = Entry::new(None, Version { time: Time(self.floor), ..Version::ZERO }, None);
        let old = self.entries.get(key).cloned().unwrap_or(missing);
        let new = match step {
            KeyStep::Get => None,
            KeyStep::Put { value, expires } => Some(Entry::new(value.clone(), version, *expires)),
            KeyStep::Change { .. } if old.intent().is_some() => None,
            KeyStep::Change { change, expires } => change
                .apply(Some(&old), now, *expires)
                .ok()
                .map(|(value, expires)| Entry::new(value, version, expires)),
            KeyStep::Intent(change) => change.apply(&old, version),
        };
        self.entries.extend(new.clone().map(|entry| (key.clone(), entry)));
        StepSuccess { has_written: new.is_some(), entry: new.unwrap_or(old) }
    }

    fn purge(&mut self) {
        self.entries.retain(|_, entry| entry.value.is_some() || entry.intent().is_some());
        self.floor = self.now;
    }

    /// Runs a procedure in isolation. Returns its conclusion, and the phase and round trips of each
    /// demand.
    fn run_alone(
        &mut self,
        mut procedure: Procedure<Conclusion>,
    ) -> (Conclusion, Vec<(Phase, u8)>) {
        let (mut results, mut phases) = (Vec::new(), Vec::new());
        loop {
            results = match procedure.resume(self.tick(), results) {
                Demand::Run(phase, steps) => {
                    phases.push((phase, steps[0].1.round_trips()));
                    steps.iter().map(|(key, step)| Ok(self.run(key, step))).collect()
                }
                Demand::Unblock(blocker) => {
                    Blocker::results(&self.run_alone(Procedure::unblock(blocker)).0)
                }
                Demand::Pause(_) | Demand::Defer(_) => Vec::new(),
                Demand::Done(conclusion) => return (conclusion, phases),
            };
        }
    }

    fn commit(&mut self, transaction: Transaction) -> (Conclusion, Vec<(Phase, u8)>) {
        self.run_alone(Procedure::commit(Arc::new(transaction), Duration::ZERO, WINDOW))
    }

    fn unfinished(&self) -> BTreeMap<TransactionId, Vec<Key>> {
        let mut transactions: BTreeMap<TransactionId, Vec<Key>> = BTreeMap::new();
        for (key, entry) in &self.entries {
            if let Some(id) = key.transaction()
                && entry.value.is_some()
            {
                transactions.entry(id).or_default();
            } else if let Some(intent) = entry.intent() {
                transactions.entry(intent.transaction).or_default().push(key.clone());
            }
        }
        transactions
    }
}

struct Client {
    transaction: Transaction,
    /// `None` once it has ended or died.
    procedure: Option<Procedure<Conclusion>>,
    /// The procedure that waits for the running one to unblock it.
    blocked: Option<Procedure<Conclusion>>,
    /// The client's deferred clean-up.
    deferred: Option<Procedure<Conclusion>>,
    /// The steps that have not run, with their numbers. Those of a dead client still arrive.
    due: Vec<(usize, Key, KeyStep)>,
    results: BTreeMap<usize, StepResult>,
    priority: u64,
    start: Option<u64>,
    end: Option<(u64, Conclusion)>,
}

impl Client {
    fn new(transaction: Transaction, procedure: Procedure<Conclusion>, priority: u64) -> Client {
        Client {
            transaction,
            procedure: Some(procedure),
            blocked: None,
            deferred: None,
            due: Vec::new(),
            results: BTreeMap::new(),
            priority,
            start: None,
            end: None,
        }
    }

    /// Runs one step, or resumes the procedure. One step in `failure_odds` fails.
    fn advance(&mut self, keys: &mut Keys, rng: &mut Rng, failure_odds: u64) {
        self.start.get_or_insert(keys.tick().now.0);
        if !self.due.is_empty() {
            let (number, key, step) =
                self.due.swap_remove(rng.below(self.due.len() as u64) as usize);
            let result = if rng.below(failure_odds) == 0 {
                let has_run = rng.below(2) == 0;
                if has_run {
                    keys.run(&key, &step);
                }
                let outcome =
                    Ok(Outcome::Contended { may_have_written: has_run || rng.below(2) == 0 });
                Err(Box::new(StepFailure { key, outcome }))
            } else {
                Ok(keys.run(&key, &step))
            };
            self.results.insert(number, result);
        } else if let Some(procedure) = &mut self.procedure {
            match procedure
                .resume(keys.tick(), std::mem::take(&mut self.results).into_values().collect())
            {
                Demand::Run(_, steps) => {
                    self.due = (0..).zip(steps).map(|(at, (key, step))| (at, key, step)).collect()
                }
                Demand::Pause(_) => self.priority = rng.below(PRIORITIES),
                Demand::Unblock(blocker) => {
                    self.blocked = self.procedure.replace(Procedure::unblock(blocker))
                }
                Demand::Defer(clean_up) => self.deferred = Some(clean_up),
                Demand::Done(conclusion) if self.blocked.is_some() => {
                    self.results = Blocker::results(&conclusion).into_iter().enumerate().collect();
                    self.procedure = self.blocked.take();
                }
                Demand::Done(conclusion) => {
                    self.end = Some((keys.now, conclusion));
                    self.procedure = None;
                }
            }
        }
    }

    /// Returns `true` if the transaction definitely failed.
    fn has_failed(&self) -> bool {
        matches!(self.end, Some((_, Err(TransactionError::Conflict | TransactionError::Failed(_)))))
    }

    /// Returns when the client got a definite outcome, if it did.
    fn certain_at(&self) -> Option<u64> {
        self.end
            .as_ref()
            .filter(|(_, it)| !matches!(it, Err(TransactionError::Indeterminate(_))))
            .map(|(at, _)| *at)
    }

    /// Returns the state after this client's transaction, or `None` if its answer does not fit
    /// `state`.
    fn applied_to(&self, state: &State) -> Option<State> {
        let Transaction { conditions, reads, writes } = &self.transaction;
        let is_stored =
            |key: &Key, found: &Found| state.get(key) == found.as_ref().map(|(value, _)| value);
        match &self.end {
            Some((_, Err(TransactionError::Condition { key, found }))) => {
                return if is_stored(key, found) { Some(state.clone()) } else { None };
            }
            Some((_, Ok(values)))
                if !reads.iter().zip(values).all(|(key, found)| is_stored(key, found)) =>
            {
                return None;
            }
            _ => {}
        }
        let found = |key: &Key| state.get(key).map(|value| (value.clone(), Version::ZERO));
        if !conditions.iter().all(|(key, condition)| condition.holds(found(key).as_ref())) {
            return None;
        }

        let mut next = state.clone();
        for (key, write) in writes {
            match &write.value {
                Some(value) => next.insert(key.clone(), value.clone()),
                None => next.remove(key),
            };
        }
        Some(next)
    }
}

type State = BTreeMap<Key, Value>;

/// Returns `true` if a serial order exists that respects real time. Indeterminate transactions may
/// be omitted.
fn has_serial_order(state: &State, clients: &[&Client]) -> bool {
    let Some(first_end) = clients.iter().filter_map(|client| client.certain_at()).min() else {
        return true;
    };
    (0..clients.len()).filter(|index| clients[*index].start <= Some(first_end)).any(|index| {
        let mut rest = clients.to_vec();
        rest.swap_remove(index).applied_to(state).is_some_and(|next| has_serial_order(&next, &rest))
    })
}

/// Draws a transaction on the keys x and y. On one key it is a plain get or put, or a conditional
/// write.
fn draw_transaction(rng: &mut Rng, number: u64) -> Transaction {
    let mut transaction = Transaction::default();
    let only = ["x", "y"].get(rng.below(5) as usize);
    let is_read_only = rng.below(4) == 0;
    for name in ["x", "y"].iter().filter(|name| only.is_none_or(|only| only == *name)) {
        if is_read_only || rng.below(2) == 0 {
            transaction.reads.push(key(name));
        } else if rng.below(4) == 0 {
            transaction.conditions.insert(key(name), Condition::Absent);
        }
        if !is_read_only && rng.below(4) > 0 {
            let write = if rng.below(6) == 0 { KeyWrite::DELETE } else { put(&number.to_string()) };
            transaction.writes.insert(key(name), write);
        }
    }
    transaction
}

/// Runs a few transactions at once, then a sweep and a read of all keys. Returns the clients.
fn run_schedule(seed: u64) -> Vec<Client> {
    let (mut rng, mut keys) = (Rng::from_seed(seed), Keys::default());
    let max_wait = Duration::from_millis([0, 10][rng.below(2) as usize]);
    let failure_odds = [20, u64::MAX][rng.below(2) as usize];
    let switch_odds = 3 + rng.below(12);
    let mut clients: Vec<_> = (0..3 + rng.below(2))
        .map(|number| {
            let transaction = draw_transaction(&mut rng, number);
            Client::new(
                transaction.clone(),
                Procedure::commit(Arc::new(transaction), max_wait, WINDOW),
                rng.below(PRIORITIES),
            )
        })
        .collect();

    let is_running = |client: &&mut Client| client.procedure.is_some() || !client.due.is_empty();
    while let Some(client) =
        clients.iter_mut().filter(is_running).max_by_key(|client| client.priority)
    {
        client.advance(&mut keys, &mut rng, failure_odds);
        if rng.below(switch_odds) == 0 {
            client.priority = rng.below(client.priority + 1);
        }
        let deferred = client.deferred.take();
        match rng.below(200) {
            0 => client.procedure = None,
            1 | 2 => keys.purge(),
            3 => clients.push(Client::new(
                Transaction::default(),
                Procedure::finish(keys.unfinished()),
                PRIORITIES,
            )),
            _ => {}
        }
        clients.extend(
            deferred.map(|clean_up| {
                Client::new(Transaction::default(), clean_up, rng.below(PRIORITIES))
            }),
        );
    }

    keys.run_alone(Procedure::finish(keys.unfinished())).0.unwrap();
    assert_eq!(keys.unfinished(), BTreeMap::new(), "seed {seed}");
    let read_all = Transaction { reads: vec![key("x"), key("y")], ..Transaction::default() };
    let mut last =
        Client::new(read_all.clone(), Procedure::commit(Arc::new(read_all), max_wait, WINDOW), 0);
    while last.procedure.is_some() {
        last.advance(&mut keys, &mut rng, u64::MAX);
    }
    clients.push(last);
    clients
}

#[test]
#[ignore = "slow"]
fn random_schedules_are_strictly_serializable() {
    for seed in 0..30_000 {
        let clients = run_schedule(seed);
        let judged: Vec<_> = clients.iter().filter(|client| !client.has_failed()).collect();
        let history =
            || clients.iter().map(|it| (it.start, &it.transaction, &it.end)).collect::<Vec<_>>();
        assert!(has_serial_order(&State::new(), &judged), "seed {seed}: {:#?}", history());
    }
}

#[test]
fn each_kind_takes_its_round_trips() {
    let round_trips = |reads: &[&str], writes: &[&str]| {
        let reads = reads.iter().map(|name| key(name)).collect();
        let writes = writes.iter().map(|name| (key(name), put("1"))).collect();
        let (conclusion, phases) =
            Keys::default().commit(Transaction { reads, writes, ..Transaction::default() });
        conclusion.unwrap();
        phases.iter().map(|(_, round_trips)| round_trips).sum::<u8>()
    };

    assert_eq!(
        [round_trips(&[], &[]), round_trips(&["x"], &[]), round_trips(&["x", "y"], &[])],
        [0, 1, 2]
    );
    assert_eq!([round_trips(&[], &["x"]), round_trips(&["x"], &["x"])], [1, 3]);
    assert_eq!([round_trips(&[], &["x", "y"]), round_trips(&["x"], &["x", "y"])], [10, 11]);
}

#[test]
fn failed_condition_writes_nothing() {
    let mut keys = Keys::default();
    let conditions = [(key("x"), Condition::Present)].into();
    let writes = [(key("x"), put("1")), (key("y"), put("1"))].into();
    let (conclusion, _) = keys.commit(Transaction { conditions, reads: Vec::new(), writes });
    assert!(matches!(conclusion, Err(TransactionError::Condition { found: None, .. })));
    assert!(keys.entries.is_empty());
}

#[test]
fn repeated_reads_count_towards_the_limit() {
    let mut keys = Keys::default();
    keys.run(&key("x"), &KeyStep::Put { value: Some(vec![0; 1 << 20].into()), expires: None });
    let read = |times| Transaction { reads: vec![key("x"); times], ..Transaction::default() };
    assert_eq!(keys.commit(read(32)).0.unwrap().len(), 32);
    assert!(matches!(keys.commit(read(33)).0, Err(TransactionError::TooLarge(_))));
}

#[test]
fn record_survives_encoding_and_rejects_truncation() {
    let record = Record { is_committed: true, keys: vec![key("x"), key("apple")], read_windows: 0 };
    let bytes = record.encode();
    assert_eq!(&bytes[..], b"\x01\x01\x00x\x05\x00apple");
    assert_eq!(Record::decode(&bytes), Some(record));
    assert!(
        [&bytes[..0], &bytes[..2], &bytes[..8], b"\x02"]
            .iter()
            .all(|bytes| Record::decode(bytes).is_none())
    );
}

#[test]
fn only_a_pending_record_counts_its_reads() {
    let pending = Record { is_committed: false, keys: vec![key("x")], read_windows: 3 };
    assert_eq!(Record::decode(&pending.encode()).as_ref(), Some(&pending));
    let round_trip = Duration::SECOND;
    assert_eq!(pending_timeout(FIRST_PAUSE, round_trip, &pending), round_trip * 22);
    assert_eq!(pending_timeout(Duration::ZERO, round_trip, &pending), Duration::ZERO);
    assert_eq!(&Record { is_committed: true, ..pending }.encode()[..], b"\x01\x01\x00x");
}

#[test]
fn record_key_names_its_transaction() {
    let id = TransactionId::new(Keys::default().tick().version, Token(u64::MAX));
    let record = Key::record(id);
    assert_eq!((record.transaction(), record.token().0 >> 32), (Some(id), u64::MAX >> 32));
    assert_eq!(Key::decode(record.ballot().kind(), record.bytes()), Some(record.ballot()));
    assert_ne!(Key::new(record.bytes()).unwrap(), record, "no client can name it");
}

const PRIORITIES: u64 = 1 << 40;

/// The transaction may have committed. If it counted as aborted, some of its writes would be lost.
#[test]
fn corrupt_record_decides_nothing() {
    let mut keys = Keys::default();
    let transaction = TransactionId::new(keys.tick().version, Token(1));
    let truncated = KeyStep::Put { value: Some([1, 5].as_slice().into()), expires: None };
    keys.run(&Key::record(transaction), &truncated);
    let intent = Intent { transaction, value: put("new").value, expires: None };
    keys.run(&key("a"), &KeyStep::Intent(IntentChange::Place(intent.clone())));
    let read = Transaction { reads: vec![key("a")], ..Transaction::default() };

    let (conclusion, _) = keys.commit(read);
    assert!(matches!(conclusion, Err(TransactionError::Failed(_))), "{conclusion:?}");

    keys.run_alone(Procedure::sweep(keys.unfinished(), WINDOW)).0.unwrap_err();
    assert_eq!(keys.entries[&key("a")].intent(), Some(&intent));
}
