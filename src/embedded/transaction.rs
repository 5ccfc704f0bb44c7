//! Transactions: the library's call, and the driver of their [procedures](crate::protocol::transaction).
//!
//! A commit owns the stripes of all its keys, so no other write comes between its steps, and an update is a read and a put.
//! The intents and the record make it atomic across a crash: opening the store finishes what they describe.
//!
//! A get takes no stripe. If it meets an intent, it waits for the running commits, and reads again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::inline::FinishedOp;
use super::inner::{StoreInner, planned};
use super::{Error, KeyValueStore, locks, micros};
use crate::api::Error as ClusterError;
use crate::api::error::outcome::{self, ReadOrWrite};
use crate::protocol::operation::{Outcome, Unavailable};
use crate::protocol::transaction::{
    Clocks, Demand, KeyStep, Procedure, StepFailure, StepResult, StepSuccess, TransactionError,
};
use crate::types::sync::{Arc, PoisonError};
use crate::types::{Entry, Found, Key, KeyWrite, Level, NodeId, Time, Transaction, TransactionDraft, TransactionId};

/// The reads and writes of one run of a [transaction](KeyValueStore::transaction).
///
/// A key is read from the store at most once. Writes wait for the commit, and later reads of the same run see them.
#[derive(Debug)]
pub struct Txn<'a> {
    inner: &'a StoreInner,
    draft: TransactionDraft,
}

impl Txn<'_> {
    /// Returns the value of `key`, or `None` if it has none.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`].
    pub fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        let key = Key::new(key.as_ref())?;
        if !self.draft.knows(&key) {
            let started = &mut self.inner.driver.start_get(key.clone(), self.inner.majority());
            let entry = self.inner.visible(self.inner.run(started))?;
            let found = entry.and_then(|entry| Some((entry.value.clone()?, entry.id())));
            self.draft.observe(key.clone(), found, None);
        }
        Ok(self.draft.get(&key).value.map(|value| value.to_vec()))
    }

    /// Writes `value` under `key` at the commit.
    ///
    /// # Errors
    /// E130, E131: the key or value is outside the limits.
    pub fn set(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.write(key.as_ref(), value.as_ref(), None)
    }

    /// Like [`Txn::set`], but the value expires `ttl` after the commit.
    ///
    /// # Errors
    /// As [`Txn::set`].
    pub fn set_with_ttl(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> Result<(), Error> {
        self.write(key.as_ref(), value.as_ref(), Some(micros(ttl)))
    }

    /// Deletes `key` at the commit.
    ///
    /// # Errors
    /// E130: the key is outside the limits.
    pub fn remove(&mut self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        self.draft.write(Key::new(key.as_ref())?, KeyWrite::DELETE);
        Ok(())
    }

    fn write(&mut self, key: &[u8], value: &[u8], ttl: Option<Time>) -> Result<(), Error> {
        self.draft.write(Key::new(key)?, KeyWrite::put(self.inner.check_value(value)?, ttl));
        Ok(())
    }
}

impl KeyValueStore {
    /// Runs `body` as a transaction, and returns its result. All its reads and writes take effect at one moment, or none
    /// does, even if the process is killed. After a power loss that holds only with [`SyncPolicy::Always`](crate::SyncPolicy).
    ///
    /// If a key that `body` has read changes before the commit, `body` runs again. So it must have no other effects, and a
    /// run that is discarded may see values that never held together. If `body` returns an error, nothing is written.
    ///
    /// After eight conflicts, all other writes wait while `body` runs, so that every transaction ends.
    ///
    /// # Panics
    /// If `body` writes to a store other than through its [`Txn`], or changes its servers.
    ///
    /// # Errors
    /// The error of `body`. E131: it names more than 100,000 keys. E201, E120: a key has no majority of working servers;
    /// nothing was written. E202: it may have committed; open the store again, and read its keys.
    ///
    /// ```
    /// # let store = kvsim::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("todo", "water the plants")?;
    /// let has_moved = store.transaction(|txn| {
    ///     let Some(task) = txn.get("todo")? else { return Ok(false) };
    ///     txn.remove("todo")?;
    ///     txn.set("done", task)?;
    ///     Ok::<_, kvsim::Error>(true)
    /// })?;
    /// assert!(has_moved && store.exists("done")? && !store.exists("todo")?);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn transaction<T, E: From<Error>>(&self, mut body: impl FnMut(&mut Txn) -> Result<T, E>) -> Result<T, E> {
        let inner = self.try_inner().map_err(Error::from)?;
        for conflicts in 0..MAX_CONFLICTS {
            let all_stripes = (conflicts >= OPTIMISTIC_RUNS).then(|| inner.stripes.own_all());
            let mut txn = Txn { inner, draft: TransactionDraft::default() };
            let result = locks::without_writes(|| body(&mut txn));

            let mut transaction = txn.draft.into_transaction();
            // An error is validated too: it may come from values that never held together.
            if result.is_err() {
                transaction.writes.clear();
            }
            let tokens = || transaction.keys().into_iter().map(Key::token);
            let _alone = all_stripes.unwrap_or_else(|| inner.stripes.own_each(tokens()));
            match inner.commit(transaction) {
                Ok(_) => return result,
                Err(ClusterError::ConditionFailed { .. }) => {}
                Err(error) => return Err(Error::from(error).into()),
            }
        }
        // Only values that expire can still change.
        Err(Error::from(ClusterError::Contended { may_have_written: false }).into())
    }
}

impl StoreInner {
    /// Commits a transaction, and returns the values of its reads. The caller keeps other writes of its keys away.
    pub fn commit(&self, transaction: Transaction) -> Result<Vec<Found>, ClusterError> {
        transaction.check_limits(self.settings.max_value)?;
        let _running = self.commits.read().unwrap_or_else(PoisonError::into_inner);
        // An intent on a key of this transaction was left by one that has failed, so waiting would not help.
        let conclusion = self.run_procedure(Procedure::commit(Arc::new(transaction), Time(0)));
        conclusion.map_err(|error| self.transaction_error(error))
    }

    /// Reads a key again that had an intent. Returns its entry as it is once that intent is resolved.
    #[cold]
    pub fn read_past_intent(&self, key: &Key) -> Result<Option<Entry>, ClusterError> {
        // A commit takes this lock after its stripes, so the caller may hold any stripe.
        let _no_commits = self.commits.write().unwrap_or_else(PoisonError::into_inner);
        let started = &mut self.driver.start_get(key.clone(), self.majority());
        let op = planned(self.run(started), ReadOrWrite::Read)?;
        let entry = match op.take_outcome() {
            Ok(Outcome::Found { entry, .. }) => entry,
            failed => return Err(self.error(op, &failed, ReadOrWrite::Read)),
        };
        let Some(entry) = entry else { return Ok(None) };
        let Some(intent) = entry.intent() else { return Ok(Some(entry)) };

        // A disk has failed during its commit. The intent stays, because writing the key would need its stripe.
        let decided = self.run_procedure(Procedure::decide(intent.transaction));
        let is_committed = decided.map_err(|failure| self.transaction_error(failure.into()))?;
        Ok(Some(if is_committed { Entry::new(intent.value.clone(), entry.version, intent.expires) } else { entry }))
    }

    /// Finishes the transactions that a crash has interrupted. Nothing else may write meanwhile.
    pub fn finish_transactions(&self) -> Result<(), ClusterError> {
        let mut transactions: BTreeMap<TransactionId, Vec<Key>> = BTreeMap::new();
        for store in self.driver.nodes().iter().map(|replica| replica.store()) {
            for (transaction, keys) in store.transactions_of(store.unfinished().iter().map(|(key, _)| key))? {
                transactions.entry(transaction).or_default().extend(keys);
            }
        }
        // If a disk fails, the intents stay. Reads get past them, and the next write reports the failure.
        let _ = self.run_procedure(Procedure::finish(transactions));
        Ok(())
    }

    /// Returns the level of a transaction's steps.
    fn majority(&self) -> Level {
        self.settings.write_level.or_quorum(self.settings.copies)
    }

    fn transaction_error(&self, error: TransactionError) -> ClusterError {
        // All servers reach each other, so none is named as the coordinator.
        outcome::transaction_error(error, NodeId(0), &self.driver)
    }

    /// Runs a procedure to its end.
    fn run_procedure<T>(&self, mut procedure: Procedure<T>) -> T {
        let mut results = Vec::new();
        loop {
            let version = self.driver.clock().version();
            results = match procedure.resume(Clocks { now: self.now(), version }, results) {
                Demand::Run(_, steps) => self.run_steps(&steps),
                Demand::Pause(_) => Vec::new(),
                Demand::Done(output) => return output,
            };
        }
    }

    /// Reads the keys of all steps, and then writes those that change, with one commit of each log.
    fn run_steps(&self, steps: &[(Key, KeyStep)]) -> Vec<StepResult> {
        let level = self.majority();
        let gets = steps.iter().map(|(key, _)| self.driver.start_get(key.clone(), level));
        let olds = self.driver.start_and_run(gets, found);

        let mut results = Vec::with_capacity(steps.len());
        let mut writes = Vec::new();
        for ((key, step), old) in steps.iter().zip(olds) {
            let next = old.as_ref().ok().and_then(|old| self.successor_by(step, old));
            let has_written = next.is_some();
            if let Some(next) = &next {
                writes.push((results.len(), key.clone(), next.clone()));
            }
            let failure = |outcome: Failure| Box::new(StepFailure { key: key.clone(), outcome: *outcome });
            results.push(old.map(|old| StepSuccess { entry: next.unwrap_or(old), has_written }).map_err(failure));
        }

        let puts = writes.iter().map(|(_, key, entry)| self.driver.start_put(key.clone(), entry.clone(), level));
        let outcomes = self.driver.start_and_run(puts, stored);
        for ((index, key, _), outcome) in writes.into_iter().zip(outcomes) {
            if let Err(outcome) = outcome {
                results[index] = Err(Box::new(StepFailure { key, outcome: *outcome }));
            }
        }
        results
    }

    /// Returns the entry that a step writes in place of `old`.
    fn successor_by(&self, step: &KeyStep, old: &Entry) -> Option<Entry> {
        let (value, expires) = match step {
            KeyStep::Get => return None,
            KeyStep::Put { value, expires } => (value.clone(), *expires),
            KeyStep::Change { .. } if old.intent().is_some() => return None,
            KeyStep::Change { change, expires } => change.apply(Some(old), self.now(), *expires).ok()?,
            KeyStep::Intent(change) => {
                let next = change.apply(old, self.driver.clock().version())?;
                // Nothing is repeated here, so a new value needs no lineage. Without one it can be cached.
                return Some(if next.id() == next.version { Entry { lineage: None, ..next } } else { next });
            }
        };
        Some(Entry::new(value, self.driver.clock().version(), expires))
    }
}

/// The outcome of an operation that has failed.
type Failure = Box<Result<Outcome, Unavailable>>;

/// Returns the entry that a get has found; for a missing key, a tombstone at its floor.
fn found(op: FinishedOp) -> Result<Entry, Failure> {
    let op = op.map_err(|no_plan| Box::new(Err(no_plan.into())))?;
    match op.take_outcome() {
        Ok(Outcome::Found { entry, .. }) => Ok(entry.unwrap_or(Entry::new(None, op.floor(), None))),
        // The step has written nothing, even if its read has timed out.
        Ok(Outcome::Indeterminate(missing)) => Err(Box::new(Ok(Outcome::Failed(missing)))),
        failed => Err(Box::new(failed)),
    }
}

fn stored(op: FinishedOp) -> Result<(), Failure> {
    match op.map_err(|no_plan| Box::new(Err(no_plan.into())))?.take_outcome() {
        Ok(Outcome::Stored { .. }) => Ok(()),
        failed => Err(Box::new(failed)),
    }
}

/// The runs of a body beside other writes.
const OPTIMISTIC_RUNS: u32 = 8;
/// The runs after which a transaction gives up.
const MAX_CONFLICTS: u32 = 100;
