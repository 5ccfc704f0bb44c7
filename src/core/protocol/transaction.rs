//! Multi-key transactions: atomic and strictly serializable.
//!
//! They are built on gets, puts and [updates](super::operation) of single keys, which are
//! linearizable. A transaction leaves an *intent*, its tentative new value, beside the old value of
//! each key that it writes. Its *record*, a hidden key, decides whether the intents count. The
//! scheme is that of Percolator (Peng and Dabek, 2010) and CockroachDB, with one version of each
//! key and optimistic validation (Kung and Robinson, 1981).
//!
//! ```text
//! no record --create--> pending --commit--> committed --apply intents, then delete--> no record
//!                          +------abort---> no record (remaining intents count as aborted)
//! ```
//!
//! 1. **Read** the keys, and check the conditions.
//! 2. **Create the record**, as pending. It lists the written keys.
//! 3. **Place an intent** on each written key. The key's [*id*](Entry::id), the version of its last
//!    write as readers see it, does not change.
//! 4. **Validate.** Each key that was read must have the same id, and each written key must still
//!    have the intent, which a concurrent plain put would have replaced. If the transaction
//!    commits, its place in the serial order is the moment between steps 3 and 4.
//! 5. **Commit**: change the record from pending to committed. To abort is to delete a pending
//!    record.
//! 6. **Resolve** each intent into a value, and delete the record last.
//!
//! A transaction that only reads needs steps 1 and 4. One that names a single key needs step 1 and
//! one write. A transaction with many keys handles them in batches, called *windows*.
//!
//! # Dead coordinators
//! A request may find the intent of another transaction, the *blocker*, whose coordinator may be
//! slow or dead. To [unblock](Procedure::unblock) itself, the request:
//!
//! 1. **Decides** the blocker by reading its record. If the record is pending, the request leaves
//!    the blocker enough time for its round trips, and then aborts it.
//! 2. **Resolves** the intent: applies it if the blocker has committed, and removes it otherwise.
//! 3. Reads the key again.
//!
//! A transaction that holds intents itself aborts a younger blocker without waiting, which prevents
//! deadlock ("wound-wait", Rosenkrantz et al., 1978). For intents that no request finds, each
//! replica periodically runs a [*sweep*](Procedure::sweep). Safety never depends on a timeout: the
//! record alone decides.
//!
//! # Clean-up
//! On a slow network, step 6 takes longer than the request timeout, so it would never finish if it
//! ended with the request. Instead it can run as a separate procedure. A blocked request only waits
//! for that procedure ([`Demand::Unblock`]), and a commit that runs out of time leaves it to the
//! background ([`Demand::Defer`]).
//!
//! Several nodes may clean up the same key at once. An update that loses to another is *contended*:
//! it backs off, and then checks whether it is still needed.
//!
//! # Driving it
//! A [`Procedure`] does no I/O. Call [`Procedure::resume`], carry out its [`Demand`], and resume it
//! with the results.

mod coroutine;
mod record;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use self::coroutine::Context;
pub use self::coroutine::Phase;
pub(crate) use self::coroutine::{
    Blocker, Clocks, Demand, KeyStep, Procedure, StepFailure, StepResult, StepSuccess,
};
use self::record::Record;
pub use self::record::is_committed;
use crate::types::sync::Arc;
use crate::types::{
    Condition, Duration, Entry, Found, Intent, IntentChange, Key, KeyChange, KeyWrite, LimitError,
    Limits, MAX_TRANSACTION_READ_BYTES, Time, Transaction, TransactionId, Version,
};

/// The result of a [`Procedure`]: for a transaction, the values of its reads.
pub type Conclusion = Result<Vec<Found>, TransactionError>;

/// Why a [`Procedure`] failed. The transaction has no effect, unless the error is `Indeterminate`.
#[derive(Clone, Debug)]
pub enum TransactionError {
    /// The condition on `key` does not hold.
    Condition { key: Key, found: Found },
    /// Every attempt conflicted with other requests.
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
    /// Runs a transaction, and repeats it after a conflict. It takes `window` keys at a time, and
    /// gives a pending blocker [`max_wait`](Blocker::max_wait) to finish.
    pub fn commit(transaction: Arc<Transaction>, max_wait: Duration, window: usize) -> Self {
        Procedure::new(|context| async move {
            Coordinator { context, max_wait, window }.run(&transaction).await
        })
    }

    /// Waits until a blocker's intents are resolved, so that a request can continue.
    pub(crate) fn wait_for(blocker: Blocker) -> Self {
        Procedure::new(|context| async move { conclusion(context.unblock(blocker).await) })
    }

    /// Decides a blocker, and resolves its intents on `keys`.
    ///
    /// The caller must read the keys again, because a missing record does not prove an abort: the
    /// blocker may have committed and cleaned up since the caller saw its intent.
    pub(crate) fn unblock(Blocker { transaction, keys, max_wait }: Blocker) -> Self {
        Procedure::new(|context| async move {
            let coordinator = Coordinator::new(context, max_wait);
            let record = coordinator.decide(transaction, max_wait).await?;
            conclusion(coordinator.resolve(transaction, record.is_committed, &keys).await)
        })
    }

    /// Decides abandoned transactions without waiting, and cleans up after them. Each comes with
    /// the keys known to hold its intents.
    pub(crate) fn finish(transactions: BTreeMap<TransactionId, Vec<Key>>) -> Self {
        Procedure::new(|context| async move {
            Coordinator::new(context, Duration::ZERO).finish_all(transactions).await
        })
    }

    /// Like [`Procedure::finish`], but runs alongside clients: it handles a few keys at a time, and
    /// waits for transactions that are merely slow.
    pub(crate) fn sweep(transactions: BTreeMap<TransactionId, Vec<Key>>, window: usize) -> Self {
        Procedure::new(|context| async move {
            Coordinator::in_background(context, max_wait(Duration::MAX), window)
                .finish_all(transactions)
                .await
        })
    }

    /// Decides and cleans up a transaction on `keys` whose commit was indeterminate.
    fn settle(id: TransactionId, keys: Vec<Key>, window: usize) -> Self {
        Procedure::new(|context| async move {
            let coordinator = Coordinator::in_background(context, Duration::ZERO, window);
            conclusion(coordinator.finish(id, keys).await)
        })
    }

    /// Cleans up after a transaction that has committed, or never will, as its `record` says.
    fn clean_up(id: TransactionId, record: Record, window: usize) -> Self {
        Procedure::new(|context| async move {
            let coordinator = Coordinator::in_background(context, Duration::ZERO, window);
            conclusion(coordinator.clean_up(id, &record, &record.keys).await)
        })
    }
}

/// Returns the conclusion of a procedure that reads nothing for a client.
fn conclusion(result: Result<(), Box<StepFailure>>) -> Conclusion {
    result.map(|()| Vec::new()).map_err(TransactionError::Failed)
}

impl Procedure<Result<bool, Box<StepFailure>>> {
    /// Returns whether a transaction has committed, aborting it if it is still pending.
    pub(crate) fn decide(transaction: TransactionId) -> Self {
        Procedure::new(|context| async move {
            let coordinator = Coordinator::new(context, Duration::ZERO);
            let record = coordinator.decide(transaction, Duration::ZERO).await?;
            Ok(record.is_committed)
        })
    }
}

/// Runs the steps of the protocol for a [`Procedure`]. Each `await` hands a [`Demand`] to the
/// driver.
struct Coordinator {
    context: Context,
    /// See [`Blocker::max_wait`].
    max_wait: Duration,
    /// The maximum number of keys whose steps run at once.
    window: usize,
}

/// The state of a key that validation compares: its [id](Entry::id), and whether it has a value.
///
/// A missing key's id is its range's [floor](super#terms). Suppose that the key is written, deleted
/// and purged between two reads. Both reads miss it, but the purge needed a higher floor, so the
/// ids differ.
#[derive(Clone, Copy, PartialEq, Eq)]
struct KeyState {
    id: Version,
    has_value: bool,
}

impl KeyState {
    fn new(entry: &Entry, now: Time) -> KeyState {
        KeyState { id: entry.id(), has_value: entry.visible(now).is_some() }
    }
}

impl Coordinator {
    fn new(context: Context, max_wait: Duration) -> Coordinator {
        Coordinator { context, max_wait, window: WINDOW }
    }

    /// Returns a coordinator for work that no client waits for.
    fn in_background(context: Context, max_wait: Duration, window: usize) -> Coordinator {
        Coordinator { context, max_wait, window: window.min(BACKGROUND_WINDOW) }
    }

    /// Attempts the transaction until it does not conflict, each time under a new id.
    async fn run(&self, transaction: &Transaction) -> Conclusion {
        let Some(first_key) = transaction.first_key() else { return Ok(Vec::new()) };
        for conflicts in 0..MAX_ATTEMPTS {
            let id = TransactionId::new(self.context.clocks().version, first_key.token());
            match self.attempt(id, transaction).await {
                Err(TransactionError::Conflict) => {
                    self.context.pause(conflict_backoff(id, conflicts)).await
                }
                conclusion => return conclusion,
            }
        }
        Err(TransactionError::Conflict)
    }

    /// Runs the steps that the transaction needs, once. Returns the values of its reads.
    async fn attempt(&self, id: TransactionId, transaction: &Transaction) -> Conclusion {
        let (read_states, values) = self.read(transaction).await?;
        let is_on_one_key = transaction.keys().len() == 1;
        match transaction.writes.first_key_value() {
            // A single read is linearizable on its own, so it needs no validation.
            None if is_on_one_key => {}
            // A read-only transaction places no intents.
            None => self.validate(None, &read_states, &[]).await?,
            Some((key, write)) if is_on_one_key => {
                self.write_one(key, write, read_states.get(key)).await?
            }
            Some(_) => self.write_all(id, transaction, &read_states).await?,
        }
        Ok(values)
    }

    /// Step 1. Returns the state of each key that is read or has a condition, and the values of the
    /// reads.
    async fn read(
        &self,
        transaction: &Transaction,
    ) -> Result<(BTreeMap<Key, KeyState>, Vec<Found>), TransactionError> {
        let mut values: BTreeMap<&Key, Found> =
            transaction.reads.iter().map(|key| (key, None)).collect();
        let keys: BTreeSet<Key> =
            transaction.conditions.keys().chain(&transaction.reads).cloned().collect();
        let mut read_states = BTreeMap::new();
        let mut size = 0;

        // Check each entry as it arrives, so that a failed condition or an oversized result ends
        // the read early.
        let on_entry = |key: &Key, entry: &Entry, now: Time| {
            let found = entry.visible(now).map(|value| (value.clone(), entry.id()));
            if let Some(condition) = transaction.conditions.get(key)
                && !condition.holds(found.as_ref())
            {
                return Err(TransactionError::Condition { key: key.clone(), found });
            }
            read_states
                .insert(key.clone(), KeyState { id: entry.id(), has_value: found.is_some() });

            // A key that only has a condition returns no value.
            if let Some(slot) = values.get_mut(key) {
                if let Some((value, _)) = &found {
                    size += value.len();
                }
                *slot = found;
            }
            check_read_size(size)
        };
        let keys: Vec<Key> = keys.into_iter().collect();
        self.each_key(Phase::Read, &keys, None, |_| KeyStep::Get, on_entry).await?;

        // Return the values in the order of the reads. A key may be named many times, so check the
        // size again.
        let values: Vec<Found> = transaction.reads.iter().map(|key| values[key].clone()).collect();
        check_read_size(values.iter().flatten().map(|(value, _)| value.len()).sum())?;
        Ok((read_states, values))
    }

    /// Writes a transaction's only key. If step 1 has read the key, the write takes effect only if
    /// the key still has that `read_state`.
    async fn write_one(
        &self,
        key: &Key,
        write: &KeyWrite,
        read_state: Option<&KeyState>,
    ) -> Result<(), TransactionError> {
        let value = write.value.clone();
        let expires = write.expires(self.context.clocks().now);
        let step = match read_state {
            None => KeyStep::Put { value, expires },
            Some(&KeyState { id, has_value }) => {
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
        read_states: &BTreeMap<Key, KeyState>,
    ) -> Result<(), TransactionError> {
        let record_key = Key::record(id);
        let keys = transaction.writes.keys().cloned().collect();
        let read_windows = u16::try_from(read_states.len() / self.window).unwrap_or(u16::MAX);
        let mut record = Record { is_committed: false, keys, read_windows };
        // The record comes first, because a request that finds an intent without a record takes the
        // transaction for aborted.
        let create = KeyStep::Put { value: Some(record.encode()), expires: None };
        self.context.run_one(Phase::CreateRecord, &record_key, create).await?;

        // Steps 3 to 5 stop at the first error, but the clean-up below must still run.
        let mut result = self.place_intents(id, transaction, &record.keys).await;
        if result.is_ok() {
            result = self.validate(Some(id), read_states, &record.keys).await;
        }
        if result.is_ok() {
            // The condition fails if another request has aborted the transaction.
            result = self.take_effect(&record_key, record.commit()).await;
        }

        // Only the record can tell whether an indeterminate commit has taken effect.
        if let Err(TransactionError::Indeterminate(_)) = result {
            self.context.defer(Procedure::settle(id, record.keys, self.window)).await;
            return result;
        }

        // The outcome is now final, even if the clean-up fails.
        record.is_committed = result.is_ok();
        if self.clean_up(id, &record, &record.keys).await.is_err() {
            self.context.defer(Procedure::clean_up(id, record, self.window)).await;
        }
        result
    }

    /// Step 3: places an intent on each written key.
    async fn place_intents(
        &self,
        id: TransactionId,
        transaction: &Transaction,
        written_keys: &[Key],
    ) -> Result<(), TransactionError> {
        let now = self.context.clocks().now;
        let place = |key: &Key| {
            let write = &transaction.writes[key];
            let intent =
                Intent { transaction: id, value: write.value.clone(), expires: write.expires(now) };
            KeyStep::Intent(IntentChange::Place(intent))
        };
        self.each_key(Phase::PlaceIntents, written_keys, Some(id), place, |_, _, _| Ok(())).await
    }

    /// Step 4: checks that the keys in `read_states` are unchanged, and that the sorted
    /// `written_keys` still have the intents of `own_id`, which is `None` if there are no writes.
    async fn validate(
        &self,
        own_id: Option<TransactionId>,
        read_states: &BTreeMap<Key, KeyState>,
        written_keys: &[Key],
    ) -> Result<(), TransactionError> {
        let keys: BTreeSet<Key> = read_states.keys().chain(written_keys).cloned().collect();
        let check = |key: &Key, entry: &Entry, now: Time| {
            let has_changed =
                read_states.get(key).is_some_and(|state| *state != KeyState::new(entry, now));
            let has_lost_intent =
                entry.intent().is_none() && written_keys.binary_search(key).is_ok();
            if has_changed || has_lost_intent { Err(TransactionError::Conflict) } else { Ok(()) }
        };
        let keys: Vec<Key> = keys.into_iter().collect();
        self.each_key(Phase::Validate, &keys, own_id, |_| KeyStep::Get, check).await
    }

    /// Step 5: runs the one write by which a transaction takes effect.
    async fn take_effect(&self, key: &Key, step: KeyStep) -> Result<(), TransactionError> {
        match self.context.run_one(Phase::Commit, key, step).await {
            Ok(StepSuccess { has_written: true, .. }) => Ok(()),
            Ok(_) => Err(TransactionError::Conflict),
            Err(failure) if failure.may_have_written() => {
                Err(TransactionError::Indeterminate(failure))
            }
            Err(failure) => Err(TransactionError::Failed(failure)),
        }
    }

    /// Step 6, for a transaction that has committed, or never will. `keys` are those that may have
    /// its intent.
    async fn clean_up(
        &self,
        id: TransactionId,
        record: &Record,
        keys: &[Key],
    ) -> Result<(), Box<StepFailure>> {
        let result = self.resolve(id, record.is_committed, keys).await;
        // An intent without a record counts as aborted, so a committed record must outlast all its
        // intents.
        if result.is_ok() || !record.is_committed {
            // Delete the record even if it seems gone, because some replicas may have missed the
            // earlier deletion.
            self.context.run_one(Phase::DeleteRecord, &Key::record(id), record.delete()).await?;
        }
        result
    }

    /// Resolves the intents on `keys`. Goes on after a window fails, and returns the first failure.
    async fn resolve(
        &self,
        id: TransactionId,
        is_committed: bool,
        keys: &[Key],
    ) -> Result<(), Box<StepFailure>> {
        let mut result = Ok(());
        for window in keys.chunks(self.window) {
            result = result.and(self.resolve_window(id, is_committed, window.to_vec()).await);
        }
        result
    }

    /// Resolves the intents on `keys` all at once, and retries the keys that were contended.
    async fn resolve_window(
        &self,
        id: TransactionId,
        is_committed: bool,
        mut keys: Vec<Key>,
    ) -> Result<(), Box<StepFailure>> {
        let step = KeyStep::Intent(IntentChange::Resolve { transaction: id, is_committed });
        let phase = if is_committed { Phase::ApplyIntents } else { Phase::RemoveIntents };
        let mut retries = 0;
        while !keys.is_empty() {
            let started = self.context.clocks().now;
            let steps = keys.drain(..).map(|key| (key, step.clone())).collect();
            let results = self.context.run(phase, steps).await;

            // Only contention is worth a retry.
            let mut contended_keys = Vec::new();
            for result in results {
                let Err(failure) = result else { continue };
                if !failure.is_contended() || retries == MAX_CONTENDED_RETRIES {
                    return Err(failure);
                }
                contended_keys.push(failure.key);
            }
            if contended_keys.is_empty() {
                break;
            }

            self.back_off(started, retries).await;
            retries += 1;

            // The competing node may have resolved these intents. Check with gets, which unlike
            // updates take no Paxos ballot, and so do not disturb the competitor.
            let gets = contended_keys.iter().map(|key| (key.clone(), KeyStep::Get)).collect();
            let results = self.context.run(Phase::Read, gets).await;
            for (key, result) in contended_keys.into_iter().zip(results) {
                if result?.entry.intent().is_some_and(|intent| intent.transaction == id) {
                    keys.push(key);
                }
            }
        }
        Ok(())
    }

    /// Pauses for a random time after a contended step that began at `started`. The longest pause
    /// is the step's duration, doubled for each of the earlier `retries`.
    async fn back_off(&self, started: Time, retries: u32) {
        let Clocks { now, version } = self.context.clocks();
        let limit = (now.since(started).max(FIRST_PAUSE) * (1 << retries)).min(MAX_CONTENDED_PAUSE);
        // No other node has this version, so its hash is as good as a random number.
        let random = xxh3_64(version.to_string().as_bytes());
        self.context.pause(Duration::from_micros(1 + random % limit.as_micros())).await;
    }

    /// Runs `step` on each key, and passes the entry and the time to `visit`. If the entry has an
    /// intent of a transaction other than `own_id`, resolves the intent and repeats the step.
    async fn each_key(
        &self,
        phase: Phase,
        keys: &[Key],
        own_id: Option<TransactionId>,
        step: impl Fn(&Key) -> KeyStep,
        mut visit: impl FnMut(&Key, &Entry, Time) -> Result<(), TransactionError>,
    ) -> Result<(), TransactionError> {
        for window in keys.chunks(self.window) {
            let mut remaining_keys = window.to_vec();
            while !remaining_keys.is_empty() {
                let steps = remaining_keys.iter().map(|key| (key.clone(), step(key))).collect();
                let results = self.context.run(phase, steps).await;
                let now = self.context.clocks().now;

                // Visit the keys that are free, and group the others by the blocking transaction.
                let mut blocked_keys: BTreeMap<TransactionId, Vec<Key>> = BTreeMap::new();
                for (key, result) in remaining_keys.drain(..).zip(results) {
                    let entry = result?.entry;
                    match entry.intent() {
                        Some(intent) if Some(intent.transaction) != own_id => {
                            blocked_keys.entry(intent.transaction).or_default().push(key)
                        }
                        _ => visit(&key, &entry, now)?,
                    }
                }

                for (transaction, keys) in blocked_keys {
                    // Wound-wait: only the younger transaction waits, so two can never wait for
                    // each other.
                    let is_older = own_id.is_some_and(|id| id < transaction);
                    let max_wait = if is_older { Duration::ZERO } else { self.max_wait };
                    let blocker = Blocker { transaction, keys: keys.clone(), max_wait };
                    self.context.unblock(blocker).await?;
                    remaining_keys.extend(keys);
                }
            }
        }
        Ok(())
    }

    /// Finishes each transaction in turn, and returns the first failure.
    async fn finish_all(&self, transactions: BTreeMap<TransactionId, Vec<Key>>) -> Conclusion {
        let mut result = Ok(());
        // A transaction that lacks a quorum must not block the others.
        for (transaction, keys) in transactions {
            result = result.and(self.finish(transaction, keys).await);
        }
        conclusion(result)
    }

    /// Decides a transaction, and cleans up after it. `known_keys` have its intent.
    async fn finish(
        &self,
        id: TransactionId,
        known_keys: Vec<Key>,
    ) -> Result<(), Box<StepFailure>> {
        let record = self.decide(id, self.max_wait).await?;
        let keys: BTreeSet<Key> = record.keys.iter().cloned().chain(known_keys).collect();
        let keys: Vec<Key> = keys.into_iter().collect();
        self.clean_up(id, &record, &keys).await
    }

    /// Waits for a transaction to end, and aborts it if it is still pending after its
    /// [`pending_timeout`]. Unless the returned record is committed, the transaction's remaining
    /// intents count as aborted.
    async fn decide(
        &self,
        id: TransactionId,
        max_wait: Duration,
    ) -> Result<Record, Box<StepFailure>> {
        let key = Key::record(id);
        // The id's time is from the clock of the transaction's coordinator. If that clock is ahead,
        // the age would stay zero. So compute it only once, and then add the time that passes here.
        let mut age = self.context.clocks().now.since(id.version.time);
        let mut pause = FIRST_PAUSE;
        let mut reads = 0;
        let mut read_time = Duration::ZERO;
        let mut retries = 0;
        loop {
            // A record that is missing or committed is final.
            let started = self.context.clocks().now;
            let entry = self.context.run_one(Phase::ReadRecord, &key, KeyStep::Get).await?.entry;
            let Some(bytes) = &entry.value else { return Ok(Record::default()) };
            let Some(record) = Record::decode(bytes) else {
                // It may have committed, so guessing could apply only some of its writes.
                return Err(StepFailure::corrupt_record(key));
            };
            if record.is_committed {
                return Ok(record);
            }

            // The transaction is pending. Keep polling until its timeout, which grows with the
            // mean latency of these reads.
            let now = self.context.clocks().now;
            reads += 1;
            read_time += now.since(started);
            age += now.since(started);
            let time_left = pending_timeout(max_wait, read_time / reads, &record) - age;
            if time_left > Duration::ZERO {
                self.context.pause(pause.min(time_left)).await;
                age += pause.min(time_left);
                pause = (pause + pause).min(MAX_PAUSE);
                continue;
            }

            // Abort it. The condition fails if the transaction has just committed, and the next
            // read shows the outcome either way.
            match self.context.run_one(Phase::Abort, &key, record.delete()).await {
                Ok(StepSuccess { has_written: true, .. }) => return Ok(record),
                Ok(_) => {}
                Err(failure) if !failure.is_contended() || retries == MAX_CONTENDED_RETRIES => {
                    return Err(failure);
                }
                Err(_) => {
                    self.back_off(now, retries).await;
                    retries += 1;
                }
            }
        }
    }
}

fn check_read_size(size: usize) -> Result<(), TransactionError> {
    let max = MAX_TRANSACTION_READ_BYTES;
    let too_large = LimitError::Transaction { size, max, unit: "bytes read" };
    if size > max { Err(TransactionError::TooLarge(too_large)) } else { Ok(()) }
}

/// Returns a random backoff whose limit doubles with each conflict. The hash of the unique id
/// supplies the randomness.
fn conflict_backoff(id: TransactionId, conflicts: u32) -> Duration {
    let limit = FIRST_PAUSE.as_micros() << conflicts.min(MAX_DOUBLINGS);
    Duration::from_micros(1 + xxh3_64(&id.token.0.to_le_bytes()) % limit)
}

/// Returns the age up to which a transaction may stay pending, if a read of its record takes
/// `round_trip`.
fn pending_timeout(max_wait: Duration, round_trip: Duration, record: &Record) -> Duration {
    if max_wait == Duration::ZERO {
        return Duration::ZERO;
    }
    let extra_windows = (record.keys.len() / WINDOW) as u64 + u64::from(record.read_windows);
    max_wait.max(round_trip * (PENDING_ROUND_TRIPS + extra_windows * ROUND_TRIPS_PER_WINDOW))
}

/// Returns the [`Blocker::max_wait`] of a request with this `timeout`: a quarter, at most 250 ms.
pub(crate) fn max_wait(timeout: Duration) -> Duration {
    timeout.min(Duration::SECOND) / 4
}

/// The default limit on keys whose steps run concurrently.
pub(crate) const WINDOW: usize = Limits::DEFAULT.transaction_window;
/// The limit for background clean-up. It is small because client requests queue behind every
/// replica's sweep.
const BACKGROUND_WINDOW: usize = 8;
/// The round trips that a pending transaction is given. It needs seven to commit, and some may have
/// to be repeated.
const PENDING_ROUND_TRIPS: u64 = 10;
/// The round trips that it is given for each extra window. A window of written keys needs three,
/// and a window of read keys two.
const ROUND_TRIPS_PER_WINDOW: u64 = 4;
/// The retry limit for a contended clean-up step. The next request or sweep starts over.
const MAX_CONTENDED_RETRIES: u32 = 6;
/// The maximum backoff after a contended step: half the sweep interval.
const MAX_CONTENDED_PAUSE: Duration = Duration::from_secs(5);
/// The first wait for another transaction: about the time of one of its steps.
const FIRST_PAUSE: Duration = Duration::from_millis(4);
/// The maximum interval for polling a pending record.
const MAX_PAUSE: Duration = Duration::from_millis(32);
/// Caps the backoff after a conflict at 128 ms.
const MAX_DOUBLINGS: u32 = 5;
/// More attempts than fit into the default timeout. The limit matters only if the driver has no
/// deadline.
const MAX_ATTEMPTS: u32 = 64;
