//! Transactions over several keys: strictly serializable, and all or nothing.
//!
//! They are built on gets, puts and [updates](super::operation) of single keys, which are linearizable. A transaction
//! leaves an *intent* beside the old value of each key that it writes. Its *record*, a hidden key, decides whether the
//! intents count. The scheme is that of Percolator (Peng and Dabek, 2010) and CockroachDB, with one version of each key
//! and optimistic validation (Kung and Robinson, 1981).
//!
//! 1. **Read** the keys, and check the conditions.
//! 2. **Create the record**, as pending. It lists the written keys.
//! 3. **Place an intent** on each written key. The key's id stays as it is.
//! 4. **Validate.** Each key that was read must have the same id, and each written key must still have the intent: a
//!    plain put replaces it. The transaction takes effect between steps 3 and 4.
//! 5. **Commit**: change the record from pending to committed. To abort is to delete a pending record.
//! 6. **Resolve** each intent into a value, and delete the record last.
//!
//! A transaction that only reads needs steps 1 and 4. One that names a single key needs step 1 and one write.
//!
//! # Dead coordinators
//! A request that meets an intent reads the record. If that is pending, it waits briefly, and then aborts the transaction.
//! It resolves the intent, and reads the key again. An older transaction that has intents of its own does not wait, so
//! there is no deadlock ("wound-wait", Rosenkrantz et al., 1978). Replicas [finish](Procedure::finish) the other transactions.
//!
//! # Driving it
//! A [`Procedure`] does no I/O. Call [`Procedure::resume`], carry out its [`Demand`], and resume it with the results.

mod coroutine;
mod record;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use self::coroutine::Context;
pub use self::coroutine::{Clocks, Demand, KeyStep, Phase, Procedure, StepFailure, StepResult, StepSuccess};
use self::record::Record;
pub use self::record::is_committed;
use crate::types::sync::Arc;
use crate::types::{
    Condition, Duration, Entry, Found, Intent, IntentChange, Key, KeyChange, KeyWrite, LimitError,
    MAX_TRANSACTION_READ_BYTES, Time, Transaction, TransactionId, Version,
};

/// The result of a [`Procedure`]: for a transaction, the values of its reads.
pub type Conclusion = Result<Vec<Found>, TransactionError>;

/// The reason why a [`Procedure`] has not succeeded. Only after `Indeterminate` may a transaction have written anything.
#[derive(Clone, Debug)]
pub enum TransactionError {
    /// The condition on `key` does not hold.
    Condition { key: Key, found: Found },
    /// Other requests came between the steps of every attempt.
    Conflict,
    /// The values that it reads are too large.
    TooLarge(LimitError),
    /// A step before the commit has failed.
    Failed(Box<StepFailure>),
    /// The commit itself may or may not have taken effect.
    Indeterminate(Box<StepFailure>),
}

impl From<Box<StepFailure>> for TransactionError {
    fn from(failure: Box<StepFailure>) -> TransactionError {
        TransactionError::Failed(failure)
    }
}

impl Procedure<Conclusion> {
    /// Runs a transaction, and repeats it after a conflict. It waits up to `max_wait` for another that is pending.
    pub fn commit(transaction: Arc<Transaction>, max_wait: Duration) -> Self {
        Procedure::new(|context| async move { Coordinator { context, max_wait }.run(&transaction).await })
    }

    /// Removes the intent of `transaction` from `key`, so that a request can go on.
    pub fn unblock(transaction: TransactionId, key: Key, max_wait: Duration) -> Self {
        Procedure::new(|context| async move {
            Coordinator { context, max_wait }.unblock(transaction, &[key], max_wait).await?;
            Ok(Vec::new())
        })
    }

    /// Ends transactions that their coordinators have left. Each comes with keys that are known to have its intent.
    pub fn finish(transactions: BTreeMap<TransactionId, Vec<Key>>) -> Self {
        Procedure::new(|context| async move {
            let coordinator = Coordinator { context, max_wait: Duration::ZERO };
            let mut conclusion = Ok(Vec::new());
            // One that lacks a quorum must not hold up the others.
            for (transaction, keys) in transactions {
                if let Err(failure) = coordinator.finish(transaction, keys).await {
                    conclusion = Err(failure.into());
                }
            }
            conclusion
        })
    }
}

impl Procedure<Result<bool, Box<StepFailure>>> {
    /// Returns whether a transaction has committed. One that is pending is aborted.
    pub fn decide(transaction: TransactionId) -> Self {
        Procedure::new(|context| async move {
            let record = Coordinator { context, max_wait: Duration::ZERO }.decide(transaction, Duration::ZERO).await?;
            Ok(record.is_committed)
        })
    }
}

/// The steps of the protocol.
struct Coordinator {
    context: Context,
    /// The longest wait for a pending transaction.
    max_wait: Duration,
}

/// The state of a key that validation compares: its id, and whether it has a value. A missing key's id is its floor, so
/// that a write is noticed even if it was deleted and purged since.
type KeyState = (Version, bool);

impl Coordinator {
    async fn run(&self, transaction: &Transaction) -> Conclusion {
        let Some(first_key) = transaction.first_key() else { return Ok(Vec::new()) };
        for conflicts in 0..MAX_ATTEMPTS {
            let id = TransactionId::new(self.context.clocks().version, first_key.token());
            match self.attempt(id, transaction).await {
                Err(TransactionError::Conflict) => self.context.pause(backoff(id, conflicts)).await,
                conclusion => return conclusion,
            }
        }
        Err(TransactionError::Conflict)
    }

    async fn attempt(&self, id: TransactionId, transaction: &Transaction) -> Conclusion {
        let (seen, values) = self.read(transaction).await?;
        let is_on_one_key = transaction.keys().len() == 1;
        match transaction.writes.first_key_value() {
            None if is_on_one_key => {}
            None => self.validate(None, &seen, &[]).await?,
            Some((key, write)) if is_on_one_key => self.write_one(key, write, seen.get(key)).await?,
            Some(_) => self.write_all(id, transaction, &seen).await?,
        }
        Ok(values)
    }

    /// Step 1. Returns the state of each key that is read or has a condition, and the values of the reads.
    async fn read(&self, transaction: &Transaction) -> Result<(BTreeMap<Key, KeyState>, Vec<Found>), TransactionError> {
        let mut values: BTreeMap<&Key, Found> = transaction.reads.iter().map(|key| (key, None)).collect();
        let keys: BTreeSet<Key> = transaction.conditions.keys().chain(&transaction.reads).cloned().collect();
        let mut seen = BTreeMap::new();
        let mut size = 0;

        let note = |key: &Key, entry: &Entry, now: Time| {
            let found = entry.visible(now).map(|value| (value.clone(), entry.id()));
            if transaction.conditions.get(key).is_some_and(|condition| !condition.holds(found.as_ref())) {
                return Err(TransactionError::Condition { key: key.clone(), found });
            }
            seen.insert(key.clone(), (entry.id(), found.is_some()));
            if let Some(wanted) = values.get_mut(key) {
                size += found.as_ref().map_or(0, |(value, _)| value.len());
                *wanted = found;
            }
            check_read_size(size)
        };
        self.each_key(Phase::Read, &Vec::from_iter(keys), None, |_| KeyStep::Get, note).await?;

        let values: Vec<Found> = transaction.reads.iter().map(|key| values.get(key).cloned().flatten()).collect();
        // A key may be named many times.
        check_read_size(values.iter().flatten().map(|(value, _)| value.len()).sum())?;
        Ok((seen, values))
    }

    /// Writes the only key of a transaction, if it is still as it was `seen`.
    async fn write_one(&self, key: &Key, write: &KeyWrite, seen: Option<&KeyState>) -> Result<(), TransactionError> {
        let value = write.value.clone();
        let expires = write.expires(self.context.clocks().now);
        let step = match seen {
            None => KeyStep::Put { value, expires },
            Some(&(id, has_value)) => {
                let condition = if has_value { Condition::Version(id) } else { Condition::Absent };
                KeyStep::Change { change: KeyChange::Write { value, condition }, expires }
            }
        };
        self.take_effect(key, step).await
    }

    /// Steps 2 to 6.
    async fn write_all(
        &self,
        id: TransactionId,
        transaction: &Transaction,
        seen: &BTreeMap<Key, KeyState>,
    ) -> Result<(), TransactionError> {
        let record_key = Key::record(id);
        let mut record = Record { is_committed: false, keys: transaction.writes.keys().cloned().collect() };
        // The record comes first: a request that finds none removes the intent.
        let create = KeyStep::Put { value: Some(record.encode()), expires: None };
        self.context.run_one(Phase::CreateRecord, &record_key, create).await?;

        let mut result = self.place_intents(id, transaction, &record.keys).await;
        if result.is_ok() {
            result = self.validate(Some(id), seen, &record.keys).await;
        }
        if result.is_ok() {
            // The condition fails if another request has aborted the transaction.
            result = self.take_effect(&record_key, record.commit()).await;
        }
        if let Err(TransactionError::Indeterminate(_)) = result {
            return result;
        }

        // The outcome is certain now. If the rest fails, the replicas finish it.
        record.is_committed = result.is_ok();
        let _ = self.clean_up(id, &record, &record.keys).await;
        result
    }

    /// Step 3.
    async fn place_intents(
        &self,
        id: TransactionId,
        transaction: &Transaction,
        written: &[Key],
    ) -> Result<(), TransactionError> {
        let now = self.context.clocks().now;
        let place = |key: &Key| {
            let write = &transaction.writes[key];
            let intent = Intent { transaction: id, value: write.value.clone(), expires: write.expires(now) };
            KeyStep::Intent(IntentChange::Place(intent))
        };
        self.each_key(Phase::PlaceIntents, written, Some(id), place, |_, _, _| Ok(())).await
    }

    /// Step 4. The `written` keys are in order, and have intents of the transaction `own`.
    async fn validate(
        &self,
        own: Option<TransactionId>,
        seen: &BTreeMap<Key, KeyState>,
        written: &[Key],
    ) -> Result<(), TransactionError> {
        let keys: BTreeSet<Key> = seen.keys().chain(written).cloned().collect();
        let check = |key: &Key, entry: &Entry, now: Time| {
            let has_changed = seen.get(key).is_some_and(|state| *state != (entry.id(), entry.visible(now).is_some()));
            let has_lost_intent = entry.intent().is_none() && written.binary_search(key).is_ok();
            if has_changed || has_lost_intent { Err(TransactionError::Conflict) } else { Ok(()) }
        };
        self.each_key(Phase::Validate, &Vec::from_iter(keys), own, |_| KeyStep::Get, check).await
    }

    /// Step 5: runs the one write by which a transaction takes effect.
    async fn take_effect(&self, key: &Key, step: KeyStep) -> Result<(), TransactionError> {
        match self.context.run_one(Phase::Commit, key, step).await {
            Ok(StepSuccess { has_written: true, .. }) => Ok(()),
            Ok(_) => Err(TransactionError::Conflict),
            Err(failure) if failure.may_have_written() => Err(TransactionError::Indeterminate(failure)),
            Err(failure) => Err(TransactionError::Failed(failure)),
        }
    }

    /// Step 6, for a transaction that has committed, or never will. `keys` are those that may have its intent.
    async fn clean_up(&self, id: TransactionId, record: &Record, keys: &[Key]) -> Result<(), Box<StepFailure>> {
        let resolved = self.resolve(id, record.is_committed, keys).await;
        // An intent without a record counts as aborted, so a committed record must outlast all its intents.
        if resolved.is_ok() || !record.is_committed {
            // If the record is gone already, this still tells the replicas that have missed that.
            self.context.run_one(Phase::DeleteRecord, &Key::record(id), record.delete()).await?;
        }
        resolved
    }

    /// Resolves as many of the intents on `keys` as it can.
    async fn resolve(&self, id: TransactionId, is_committed: bool, keys: &[Key]) -> Result<(), Box<StepFailure>> {
        let step = KeyStep::Intent(IntentChange::Resolve { transaction: id, is_committed });
        let phase = if is_committed { Phase::ApplyIntents } else { Phase::RemoveIntents };
        let mut failure = None;
        for window in keys.chunks(WINDOW) {
            let steps = window.iter().map(|key| (key.clone(), step.clone())).collect();
            let results = self.context.run(phase, steps).await;
            failure = failure.or(results.into_iter().find_map(Result::err));
        }
        failure.map_or(Ok(()), Err)
    }

    /// Runs a `step` on each key, and passes its entry and the time to `visit`. If an entry has an intent that is not its
    /// `own`, that is resolved, and the step runs again.
    async fn each_key(
        &self,
        phase: Phase,
        keys: &[Key],
        own: Option<TransactionId>,
        step: impl Fn(&Key) -> KeyStep,
        mut visit: impl FnMut(&Key, &Entry, Time) -> Result<(), TransactionError>,
    ) -> Result<(), TransactionError> {
        for window in keys.chunks(WINDOW) {
            let mut open = window.to_vec();
            while !open.is_empty() {
                let steps = open.iter().map(|key| (key.clone(), step(key))).collect();
                let results = self.context.run(phase, steps).await;
                let now = self.context.clocks().now;

                let mut blocked: BTreeMap<TransactionId, Vec<Key>> = BTreeMap::new();
                for (key, result) in open.drain(..).zip(results) {
                    let entry = result?.entry;
                    match entry.intent().map(|intent| intent.transaction) {
                        Some(other) if Some(other) != own => blocked.entry(other).or_default().push(key),
                        _ => visit(&key, &entry, now)?,
                    }
                }
                for (other, keys) in blocked {
                    let is_older = own.is_some_and(|own| own < other);
                    self.unblock(other, &keys, if is_older { Duration::ZERO } else { self.max_wait }).await?;
                    open.extend(keys);
                }
            }
        }
        Ok(())
    }

    /// Decides a transaction, and resolves its intents on `keys`. The caller must read them again: if the record is
    /// missing, the transaction may also have committed and cleaned up meanwhile.
    async fn unblock(&self, id: TransactionId, keys: &[Key], max_wait: Duration) -> Result<(), Box<StepFailure>> {
        let record = self.decide(id, max_wait).await?;
        self.resolve(id, record.is_committed, keys).await
    }

    /// Decides a transaction, and cleans up after it. `known` are keys that have its intent.
    async fn finish(&self, id: TransactionId, known: Vec<Key>) -> Result<(), Box<StepFailure>> {
        let record = self.decide(id, Duration::ZERO).await?;
        let keys: BTreeSet<Key> = record.keys.iter().cloned().chain(known).collect();
        self.clean_up(id, &record, &Vec::from_iter(keys)).await
    }

    /// Returns the final record of a transaction. Aborts it if it is still pending at the age of `max_wait`.
    async fn decide(&self, id: TransactionId, max_wait: Duration) -> Result<Record, Box<StepFailure>> {
        let key = Key::record(id);
        // The other coordinator's clock may be ahead.
        let mut left = max_wait.min(id.version.time.plus(max_wait).since(self.context.clocks().now));
        let mut pause = FIRST_PAUSE;
        loop {
            let entry = self.context.run_one(Phase::ReadRecord, &key, KeyStep::Get).await?.entry;
            let Some(record) = entry.value.as_deref().and_then(Record::decode) else { return Ok(Record::default()) };
            if record.is_committed {
                return Ok(record);
            }

            if left > Duration::ZERO {
                self.context.pause(pause.min(left)).await;
                left = left.minus(pause);
                pause = pause.plus(pause).min(MAX_PAUSE);
                continue;
            }
            // The condition fails if the transaction has just committed. The next read tells, also after a lost answer.
            match self.context.run_one(Phase::Abort, &key, record.delete()).await {
                Ok(StepSuccess { has_written: true, .. }) => return Ok(record),
                Err(failure) if !failure.is_contended() => return Err(failure),
                _ => {}
            }
        }
    }
}

fn check_read_size(size: usize) -> Result<(), TransactionError> {
    let max = MAX_TRANSACTION_READ_BYTES;
    let too_large = LimitError::Transaction { size, max, unit: "bytes read" };
    if size > max { Err(TransactionError::TooLarge(too_large)) } else { Ok(()) }
}

/// Returns a random pause whose limit doubles with the number of `conflicts`. The hash of a unique id serves as chance.
fn backoff(id: TransactionId, conflicts: u32) -> Duration {
    let limit = FIRST_PAUSE.as_micros() << conflicts.min(MAX_DOUBLINGS);
    Duration::from_micros(1 + xxh3_64(&id.token.0.to_le_bytes()) % limit)
}

/// Returns the time for which a request with this `timeout` waits for a pending transaction: a quarter, at most 250 ms.
pub fn max_wait(timeout: Duration) -> Duration {
    timeout.min(Duration::SECOND).divided_by(4)
}

/// The most keys whose steps run at once. It bounds the memory for their old values, and the burst of messages.
const WINDOW: usize = 256;
/// The first wait for another transaction: about the time of one of its steps.
const FIRST_PAUSE: Duration = Duration::from_millis(4);
/// The longest time between two looks at a pending record.
const MAX_PAUSE: Duration = Duration::from_millis(32);
/// The limit of a backoff stops at 128 ms.
const MAX_DOUBLINGS: u32 = 5;
/// More attempts than fit into the usual timeout. They end a transaction whose driver has no deadline.
const MAX_ATTEMPTS: u32 = 64;
