//! The library's transaction API, and the driver for the
//! [commit protocol](crate::protocol::transaction).
//!
//! [`KeyValueStore::transaction`] runs the user's closure on a [`Txn`], which remembers what it
//! read and buffers its writes. `StoreInner::commit` then checks that the keys that were read are
//! unchanged, and applies the writes. If one has changed, the closure runs again.
//!
//! The protocol puts an *intent*, the new value, beside the old value of each written key. The
//! transaction's *record*, a hidden key, decides whether the intents count. After a crash, recovery
//! finishes what the intents and the record describe, so the commit is atomic.
//!
//! A *stripe* is one of the store's key locks. A commit locks the stripes of all its keys
//! exclusively, so it needs no Paxos: each change of a key is just a get and a put. A get takes no
//! stripe. If it meets an intent, it waits for the running commits, and reads again.

use std::collections::BTreeMap;

use super::closure::ClosureRun;
use super::inline::FinishedOp;
use super::inner::{StoreInner, planned};
use super::reservations::Retries;
use super::{Error, KeyValueStore};
use crate::error::Error as ClusterError;
use crate::error::outcome::{self, ReadOrWrite};
use crate::protocol::operation::{Outcome, Unavailable};
use crate::protocol::transaction::{
    Blocker, Clocks, Demand, KeyStep, Procedure, StepFailure, StepResult, StepSuccess,
    TransactionError, WINDOW,
};
use crate::types::sync::{Arc, PoisonError};
use crate::types::{
    CacheMode, Duration, Entry, Expiry, Found, Key, KeyChange, KeyWrite, Level, NodeId, Token,
    Transaction, TransactionDraft, TransactionId, escape, parse_integer,
};

/// The reads and writes of one run of a [transaction](KeyValueStore::transaction).
///
/// A key is read from the store at most once. Writes are buffered until commit; later reads in the
/// same run see them.
///
/// Each call is a *step*. Once a step has failed, all later steps fail with E141, and the
/// transaction writes nothing, even if the closure ignores the errors.
#[derive(Debug)]
pub struct Txn<'a> {
    inner: &'a StoreInner,
    draft: TransactionDraft,
    run: ClosureRun,
}

impl Txn<'_> {
    /// Returns the value of `key`, or `None` if it has none.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`].
    pub fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        self.step("get", key.as_ref(), |txn, key| {
            Ok(txn.read(&key, CacheMode::Fill)?.value.map(|value| value.to_vec()))
        })
    }

    /// Returns true if `key` has a value.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`].
    pub fn exists(&mut self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        self.step("exists", key.as_ref(), |txn, key| {
            Ok(txn.read(&key, CacheMode::Fill)?.value.is_some())
        })
    }

    /// Returns the time until `key` expires: `None` if it has no value, `Some(None)` if it does not
    /// expire. A TTL set by this transaction is returned in full, because it starts at the commit.
    ///
    /// # Errors
    /// As [`KeyValueStore::get`].
    pub fn ttl(
        &mut self,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Option<std::time::Duration>>, Error> {
        self.step("ttl", key.as_ref(), |txn, key| {
            let found = txn.read(&key, CacheMode::Fill)?;
            let now = txn.inner.now();
            let time_left = found.expires(now).map(|at| at.since(now).into());
            if found.value.is_some() { Ok(Some(time_left)) } else { Ok(None) }
        })
    }

    /// Writes `value` under `key` at the commit. The value has no TTL.
    ///
    /// # Errors
    /// E130, E131: the key or value is outside the limits.
    pub fn set(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.step("set", key.as_ref(), |txn, key| txn.write(key, value.as_ref(), Expiry::Never))
    }

    /// Like [`Txn::set`], but the value expires `ttl` after the commit.
    ///
    /// # Errors
    /// As [`Txn::set`].
    pub fn set_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: std::time::Duration,
    ) -> Result<(), Error> {
        self.step("set_with_ttl", key.as_ref(), |txn, key| {
            txn.write(key, value.as_ref(), Expiry::After(ttl.into()))
        })
    }

    /// Like [`Txn::set`], but keeps the key's current expiry, like `KEEPTTL` in Redis. This counts
    /// as a read of the key.
    ///
    /// # Errors
    /// As [`Txn::get`] and [`Txn::set`].
    pub fn set_keep_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<(), Error> {
        self.step("set_keep_ttl", key.as_ref(), |txn, key| {
            let expiry = txn.read(&key, CacheMode::Peek)?.expiry;
            txn.write(key, value.as_ref(), expiry)
        })
    }

    /// Adds `by` to the number under `key` at the commit, and returns the sum. An absent key counts
    /// as 0, and any TTL is preserved, as for [`KeyValueStore::increment`].
    ///
    /// # Errors
    /// E137: the value is not a 64-bit integer, or the sum would overflow. Others as for
    /// [`Txn::get`] and [`Txn::set`].
    pub fn increment(&mut self, key: impl AsRef<[u8]>, by: i64) -> Result<i64, Error> {
        self.step("increment", key.as_ref(), |txn, key| {
            txn.read(&key, CacheMode::Peek)?;
            let changed = txn.draft.changed(&key, &KeyChange::Increment(by), None);
            let KeyWrite { value, expiry } =
                changed.map_err(|reason| ClusterError::unchanged(&key, reason))?;
            let text = value.expect("an increment writes a value");
            let sum = parse_integer(&text).expect("an increment writes an integer");
            txn.write(key, &text, expiry)?;
            Ok(sum)
        })
    }

    /// Deletes `key` at the commit.
    ///
    /// # Errors
    /// E130: the key is outside the limits.
    pub fn remove(&mut self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        self.step("remove", key.as_ref(), |txn, key| {
            txn.draft.write(key, KeyWrite::DELETE);
            Ok(())
        })
    }

    /// Does the `work` of `method`, unless an earlier step has failed. Every public method
    /// goes through here, so that no error can be ignored.
    fn step<T>(
        &mut self,
        method: &str,
        key: &[u8],
        work: impl FnOnce(&mut Self, Key) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.run.check()?;
        let result = match Key::new(key) {
            Ok(key) => work(self, key),
            Err(error) => Err(error.into()),
        };
        if let Err(cause) = &result {
            self.run.fail(&format!("{method} {}", escape::abbreviated(key)), cause);
        }
        result
    }

    /// Returns the key's value as the transaction sees it. It asks the servers only the first time.
    fn read(&mut self, key: &Key, cache: CacheMode) -> Result<KeyWrite, Error> {
        if !self.draft.knows(key) {
            let mut get = self.inner.driver.start_get(key.clone(), self.inner.majority(), cache);
            let entry = self.inner.visible(self.inner.run(&mut get))?;

            let expires = entry.as_ref().and_then(|entry| entry.expires);
            let found = entry.and_then(|entry| Some((entry.value.clone()?, entry.id())));
            self.draft.observe(key.clone(), found, expires);
        }
        Ok(self.draft.get(key))
    }

    fn write(&mut self, key: Key, value: &[u8], expiry: Expiry) -> Result<(), Error> {
        self.draft.write(key, KeyWrite { value: Some(self.inner.check_value(value)?), expiry });
        Ok(())
    }
}

impl KeyValueStore {
    /// Runs `body` as a transaction, and returns its result. Its reads and writes are atomic, even
    /// if the process is killed. Under the default [sync policy](crate::Builder::sync) that also
    /// holds for a power loss.
    ///
    /// Nothing is written if `body` returns an error or panics, or if a step of its [`Txn`] has
    /// failed.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// store.set("ann", "100")?;
    /// let has_paid = store.transaction(|txn| {
    ///     if txn.exists("paid:17")? {
    ///         return Ok(false);
    ///     }
    ///     txn.increment("ann", -30)?;
    ///     txn.increment("bob", 30)?;
    ///     txn.set("paid:17", "")?;
    ///     Ok::<_, kvsim_core::Error>(true)
    /// })?;
    /// assert!(has_paid);
    /// assert_eq!(store.get("ann")?, Some(b"70".to_vec()));
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    ///
    /// # Conflicts
    /// If a key that `body` has read changes before the commit, `body` runs again, even if it
    /// returned an error. It must therefore have no side effects. A discarded run may see an
    /// inconsistent snapshot.
    ///
    /// The store holds no lock while `body` runs. After four conflicts the transaction reserves its
    /// keys: other writes of these keys wait until it ends, but at most one second for each
    /// reservation. It gives up when three reservations have run out. So a `body` that uses busy
    /// keys should take well under a second.
    ///
    /// # Calls on the store
    /// `body` must reach keys through its `Txn`. The store and its clones refuse with E401 every
    /// call from `body` that reads or writes keys or changes the servers, including `transaction`
    /// and an [`Iter`](crate::Iter) that was made earlier. The refusal is a failed step.
    /// [`len`](KeyValueStore::len) and [`is_empty`](KeyValueStore::is_empty) still answer, but are
    /// failed steps too. Calls that only inspect, such as [`stats`](KeyValueStore::stats) and
    /// [`servers`](KeyValueStore::servers), are allowed, and so is [`sync`](KeyValueStore::sync).
    ///
    /// Two kinds of calls are neither refused nor part of the transaction: calls on another store,
    /// and calls from another thread, even one that `body` has started. The commit does not check
    /// their reads. Their writes happen once in each run, and stay if the transaction fails. To
    /// take part, a scoped thread can borrow the `Txn`.
    ///
    /// # Errors
    /// The error from `body`. E141: `body` ignored a failed step, which the error names. E131: the
    /// transaction uses more than 100,000 keys. E201, E120: a key has no majority of working
    /// servers. E203: too many conflicts. In all these cases nothing was written.
    ///
    /// E202: it may have committed. The example above is safe to repeat then, because it marks
    /// itself as done: see [`Error::is_indeterminate`].
    pub fn transaction<T, E: From<Error>>(
        &self,
        mut body: impl FnMut(&mut Txn) -> Result<T, E>,
    ) -> Result<T, E> {
        let inner = self.enter("transaction")?;
        let mut retries = Retries::new(&inner.reservations);
        loop {
            let run = ClosureRun::new("transaction");
            let mut txn = Txn { inner, draft: TransactionDraft::default(), run: run.clone() };
            let result = run.call(inner, || body(&mut txn));
            let step_result = run.check();

            // A failed run commits too, but without its writes. That checks its reads: if another
            // writer changed a key meanwhile, the error may be due to an inconsistent snapshot.
            let mut transaction = txn.draft.into_transaction();
            if result.is_err() || step_result.is_err() {
                transaction.writes.clear();
            }

            let tokens: Vec<Token> = transaction.keys().into_iter().map(Key::token).collect();
            // Wait for any other transaction that has reserved one of the written keys.
            retries.wait_to_write(transaction.writes.keys().map(Key::token));
            // The stripes are released before the user's code converts an error or drops a result.
            let commit_result = {
                let _stripes = inner.stripes.lock_each_exclusive(tokens.iter().copied());
                inner.commit(transaction)
            };

            // After a conflict, run the closure again.
            if let Err(ClusterError::ConditionFailed { .. }) = commit_result {
                retries.on_conflict(tokens)?;
                continue;
            }

            // A failed step takes precedence over a commit error. If the closure propagated the
            // failure, its own error is returned.
            if let Err(failure) = step_result {
                return result.and_then(|_| Err(failure.into()));
            }
            commit_result.map_err(Error::from)?;
            return result;
        }
    }
}

impl StoreInner {
    /// Commits a transaction, and returns the values that it read. The caller must exclude other
    /// writes to its keys.
    pub fn commit(&self, transaction: Transaction) -> Result<Vec<Found>, ClusterError> {
        transaction.check_limits(self.settings.max_value)?;
        let _running = self.commits.read().unwrap_or_else(PoisonError::into_inner);
        // No other commit is running on these keys. An intent on them was therefore left by a
        // failed transaction, and waiting for that one would not help.
        let max_wait = Duration::ZERO;
        let procedure = Procedure::commit(Arc::new(transaction), max_wait, WINDOW);
        let conclusion = self.run_procedure(procedure);
        conclusion.map_err(|error| self.transaction_error(error))
    }

    /// Reads a key again after a get has found an intent on it. If the intent is still there,
    /// returns its value if its transaction has committed, and otherwise the old entry.
    #[cold]
    pub fn read_past_intent(&self, key: &Key) -> Result<Option<Entry>, ClusterError> {
        // Wait for the running commits. They already hold their stripes when they take this lock,
        // so this cannot deadlock even if the caller holds a stripe.
        let _no_commits = self.commits.write().unwrap_or_else(PoisonError::into_inner);
        let mut get = self.driver.start_get(key.clone(), self.majority(), CacheMode::Peek);
        let op = planned(self.run(&mut get), ReadOrWrite::Read)?;
        let entry = match op.take_outcome() {
            Ok(Outcome::Found { entry, .. }) => entry,
            failed => return Err(self.error(op, &failed, ReadOrWrite::Read)),
        };
        let Some(entry) = entry else { return Ok(None) };
        let Some(intent) = entry.intent() else { return Ok(Some(entry)) };

        // The intent has outlived its commit, so a disk has failed. Find out whether it counts, but
        // leave it in place, because writing the key would need its stripe.
        let decision = self.run_procedure(Procedure::decide(intent.transaction));
        let is_committed = decision.map_err(|failure| self.transaction_error(failure.into()))?;
        if !is_committed {
            return Ok(Some(entry));
        }
        Ok(Some(Entry::new(intent.value.clone(), entry.version, intent.expires)))
    }

    /// Finishes the transactions that a crash has interrupted. Nothing else may write meanwhile.
    pub fn finish_transactions(&self) -> Result<(), ClusterError> {
        // Collect the unfinished transactions and their keys from all servers.
        let mut transactions: BTreeMap<TransactionId, Vec<Key>> = BTreeMap::new();
        for store in self.driver.nodes().iter().map(|replica| replica.store()) {
            let unfinished = store.unfinished();
            for (transaction, keys) in
                store.transactions_of(unfinished.iter().map(|(key, _)| key))?
            {
                transactions.entry(transaction).or_default().extend(keys);
            }
        }
        // If a disk fails, the intents stay. Reads get past them, and the next write reports the
        // failure.
        let _ = self.run_procedure(Procedure::finish(transactions));
        Ok(())
    }

    /// Returns the consistency level of a transaction's gets and puts: at least a quorum.
    fn majority(&self) -> Level {
        self.settings.write_level.or_quorum(self.settings.replicas)
    }

    fn transaction_error(&self, error: TransactionError) -> ClusterError {
        // All servers reach each other, so none is named as the coordinator.
        outcome::transaction_error(error, NodeId(0), &self.driver)
    }

    /// Runs a procedure of the commit protocol to completion: carries out each [`Demand`], and
    /// resumes the procedure with the results.
    fn run_procedure<T>(&self, mut procedure: Procedure<T>) -> T {
        let mut results = Vec::new();
        loop {
            let version = self.driver.clock().version();
            results = match procedure.resume(Clocks { now: self.now(), version }, results) {
                Demand::Run(_, steps) => self.run_steps(&steps),
                // Another transaction's intents are in the way, so resolve them first.
                Demand::Unblock(blocker) => {
                    Blocker::results(&self.run_procedure(Procedure::unblock(blocker)))
                }
                // Pauses are skipped, and background clean-up is dropped. Clean-up is left over
                // only if a disk has failed, and the next opening of the store finishes it.
                Demand::Pause(_) | Demand::Defer(_) => Vec::new(),
                Demand::Done(output) => return output,
            };
        }
    }

    /// Runs the protocol's operations on single keys, and returns one result for each. Reads all
    /// keys as one batch, then writes the changed ones as another.
    fn run_steps(&self, steps: &[(Key, KeyStep)]) -> Vec<StepResult> {
        let level = self.majority();
        let gets =
            steps.iter().map(|(key, _)| self.driver.start_get(key.clone(), level, CacheMode::Peek));
        let reads = self.driver.start_and_run(gets, get_result);

        // Apply each step to the entry that it has read, assuming that its write will succeed.
        let mut results = Vec::with_capacity(steps.len());
        let mut writes = Vec::new();
        for (index, ((key, step), read)) in steps.iter().zip(reads).enumerate() {
            let old = match read {
                Ok(old) => old,
                Err(outcome) => {
                    let failure = StepFailure { key: key.clone(), outcome: *outcome };
                    results.push(Err(Box::new(failure)));
                    continue;
                }
            };
            let success = match self.apply_step(step, &old) {
                Some(next) => {
                    writes.push((index, key.clone(), next.clone()));
                    StepSuccess { entry: next, has_written: true }
                }
                None => StepSuccess { entry: old, has_written: false },
            };
            results.push(Ok(success));
        }

        // The writes run as one batch. A write that fails replaces its step's result.
        let puts = writes
            .iter()
            .map(|(_, key, entry)| self.driver.start_put(key.clone(), entry.clone(), level));
        let outcomes = self.driver.start_and_run(puts, put_result);
        for ((index, key, _), outcome) in writes.into_iter().zip(outcomes) {
            if let Err(outcome) = outcome {
                results[index] = Err(Box::new(StepFailure { key, outcome: *outcome }));
            }
        }
        results
    }

    /// Returns the entry that a step writes in place of `old`, or `None` if it writes nothing.
    fn apply_step(&self, step: &KeyStep, old: &Entry) -> Option<Entry> {
        let (value, expires) = match step {
            KeyStep::Get => return None,
            KeyStep::Put { value, expires } => (value.clone(), *expires),
            KeyStep::Change { .. } if old.intent().is_some() => return None,
            KeyStep::Change { change, expires } => {
                change.apply(Some(old), self.now(), *expires).ok()?
            }
            KeyStep::Intent(change) => {
                let mut next = change.apply(old, self.driver.clock().version())?;
                // A lineage tells a retried write whether it has taken effect, but the embedded
                // store never retries a step. So a newly written value, whose id is its version,
                // needs no lineage. Without one it can be cached.
                if next.id() == next.version {
                    next.lineage = None;
                }
                return Some(next);
            }
        };
        Some(Entry::new(value, self.driver.clock().version(), expires))
    }
}

/// The outcome of an operation that has failed.
type Failure = Box<Result<Outcome, Unavailable>>;

/// Returns the entry that a get has found. For a missing key it returns a tombstone at the key's
/// [floor](crate::protocol#terms), the version up to which tombstones may have been purged.
fn get_result(op: FinishedOp) -> Result<Entry, Failure> {
    let op = op.map_err(|no_plan| Box::new(Err(no_plan.into())))?;
    match op.take_outcome() {
        Ok(Outcome::Found { entry, .. }) => Ok(entry.unwrap_or(Entry::new(None, op.floor(), None))),
        // The get has timed out. The step has written nothing yet, so it has definitely failed.
        Ok(Outcome::Indeterminate(missing)) => Err(Box::new(Ok(Outcome::Failed(missing)))),
        failed => Err(Box::new(failed)),
    }
}

fn put_result(op: FinishedOp) -> Result<(), Failure> {
    let op = op.map_err(|no_plan| Box::new(Err(no_plan.into())))?;
    match op.take_outcome() {
        Ok(Outcome::Stored { .. }) => Ok(()),
        failed => Err(Box::new(failed)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Intent, IntentChange};

    #[test]
    fn corrupt_record_blocks_a_key_until_it_is_set() {
        let store = KeyValueStore::builder().build().unwrap();
        store.add_server("node1").unwrap();
        let inner = store.enter("test").unwrap();
        let transaction = TransactionId::new(inner.driver.clock().version(), Token(1));
        let corrupt = KeyStep::Put { value: Some([7].as_slice().into()), expires: None };
        let intent = Intent { transaction, value: Some(b"new".as_slice().into()), expires: None };
        inner.run_steps(&[
            (Key::record(transaction), corrupt),
            (Key::new("a").unwrap(), KeyStep::Intent(IntentChange::Place(intent))),
        ]);

        assert_eq!(store.get("a").unwrap_err().code(), "KV-E101");

        store.set("a", "1").unwrap();
        assert_eq!(store.get("a").unwrap().as_deref(), Some(b"1".as_slice()));
    }
}
