//! The state that all clones of a store share, and the path from a call to its result.
//!
//! A put or a get takes three steps:
//!
//! 1. The driver starts it with a *plan*: the replicas to ask, and how many must reply. If there
//!    are too few servers, the result is [`NoPlan`].
//! 2. [`StoreInner::run`] drives it to its outcome, on the calling thread.
//! 3. [`StoreInner::stored`] turns the outcome of a put into a result. [`StoreInner::found`] and
//!    [`StoreInner::visible`] do so for a get.
//!
//! A single get skips these steps if its replicas [agree](InlineDriver::get_agreed).

use std::slice;

use super::inline::{FinishedOp, InlineDriver, NoAgreement, RunningOp};
use super::locks::{LockStripes, RingGuard, RingLock};
use super::reservations::Reservations;
use super::settings::StoreSettings;
use crate::error::Error;
use crate::error::outcome::{self, NodeFacts, ReadOrWrite};
use crate::protocol::operation::{Outcome, Unavailable};
use crate::ring::topology::{NoPlan, Topology};
use crate::storage::StorageError;
use crate::storage::directory::Directory;
use crate::storage::disk::Disk;
use crate::storage::wal::SyncPolicy;
use crate::types::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use crate::types::sync::process::OwnerProcess;
use crate::types::sync::{Arc, RwLock};
use crate::types::{CacheMode, Duration, Entry, Key, LimitError, NodeId, Time, Value};

/// The state behind a [`KeyValueStore`](super::KeyValueStore).
#[derive(Debug)]
pub struct StoreInner {
    pub driver: InlineDriver,
    pub settings: StoreSettings,
    pub stripes: LockStripes,
    pub reservations: Reservations,
    /// Committing transactions hold this lock shared. A clear takes it exclusively to wait for
    /// them, and so does a get that finds an *intent*: a transaction's pending write.
    pub commits: RwLock<()>,
    pub ring_lock: RingLock,
    /// The files of all servers.
    pub disk: Arc<dyn Disk>,
    /// The data directory, locked until the last clone is gone; `None` in memory.
    pub directory: Option<Directory>,
    /// The process that opened the store. No other may use it.
    pub owner: OwnerProcess,
    /// The problems that recovery found.
    pub notes: Vec<String>,
    /// The epoch in which a full count last found every key on all of its replicas; `u64::MAX`
    /// before the first. In that epoch, keys can be counted from the servers' totals.
    pub complete_at: AtomicU64,
    /// The progress of the current ring change, in percent.
    pub progress: AtomicU8,
    /// True if the files will be thrown away, so that dropping the store need not sync them.
    pub is_scratch: AtomicBool,
}

impl StoreInner {
    /// Returns a store without servers.
    pub fn new(
        settings: StoreSettings,
        disk: Arc<dyn Disk>,
        directory: Option<Directory>,
    ) -> StoreInner {
        let topology = Topology::empty(settings.replicas, settings.vnodes);
        StoreInner {
            driver: InlineDriver::new(Arc::new(topology)),
            settings,
            stripes: LockStripes::new(),
            reservations: Reservations::new(),
            commits: RwLock::new(()),
            ring_lock: RingLock::default(),
            disk,
            directory,
            owner: OwnerProcess::current(),
            notes: Vec::new(),
            complete_at: AtomicU64::new(u64::MAX),
            progress: AtomicU8::new(0),
            is_scratch: AtomicBool::new(false),
        }
    }

    /// Returns an owned handle to the current topology.
    pub fn topology(&self) -> Arc<Topology> {
        Arc::clone(&self.driver.topology())
    }

    /// Returns the store's time, in microseconds since 1970.
    pub fn now(&self) -> Time {
        self.driver.clock().now()
    }

    /// Takes the ring lock. Fails with E301 while another caller holds it.
    pub fn try_ring_lock(&self) -> Result<RingGuard<'_>, Error> {
        self.ring_lock.try_lock().ok_or_else(|| Error::ChangeInProgress {
            percent: self.progress(),
            awaited: Vec::new(),
        })
    }

    pub fn progress(&self) -> u8 {
        self.progress.load(Ordering::Relaxed)
    }

    /// Copies a value. Fails with E131 if it is too large.
    pub fn check_value(&self, value: &[u8]) -> Result<Value, Error> {
        let max = self.settings.max_value;
        if value.len() > max {
            return Err(LimitError::Value { len: value.len(), max }.into());
        }
        Ok(Value::from(value))
    }

    /// Returns an entry whose version is above all earlier ones.
    pub fn entry(&self, value: Option<Value>, ttl: Option<Duration>) -> Entry {
        let version = self.driver.clock().version();
        Entry::new(value, version, ttl.map(|ttl| version.time + ttl))
    }

    /// Writes one entry. The caller must hold the key's lock in `stripes`.
    #[inline]
    pub fn put(&self, key: Key, entry: Entry) -> Result<(), Error> {
        let mut put = self.driver.start_put(key, entry, self.settings.write_level);
        self.stored(self.run(&mut put))
    }

    /// Returns the newest entry of a key, if it has a visible value.
    #[inline]
    pub fn get(&self, key: Key, cache: CacheMode) -> Result<Option<Entry>, Error> {
        match self.driver.get_agreed(&key, self.settings.read_level, cache) {
            Ok(entry) => Ok(entry.filter(|entry| self.is_visible(entry))),
            Err(NoAgreement { cache }) => self.get_by_operation(key, cache),
        }
    }

    /// Like [`StoreInner::get`], without the fast path.
    #[inline(never)]
    pub(super) fn get_by_operation(
        &self,
        key: Key,
        cache: CacheMode,
    ) -> Result<Option<Entry>, Error> {
        let mut get = self.driver.start_get(key, self.settings.read_level, cache);
        self.visible(self.run(&mut get))
    }

    /// Runs one operation to its outcome. It is borrowed, because it is too large to be moved on a
    /// hot path.
    #[inline]
    pub fn run<'a>(&self, started: &'a mut Result<RunningOp, NoPlan>) -> FinishedOp<'a> {
        let op = started.as_mut().map_err(|no_plan| *no_plan)?;
        self.driver.run(slice::from_mut(op));
        Ok(op)
    }

    /// Like [`StoreInner::put`] for each entry in order, with one commit per WAL.
    pub fn put_all(&self, puts: impl Iterator<Item = (Key, Entry)>) -> Result<(), Error> {
        let level = self.settings.write_level;
        let puts = puts.map(|(key, entry)| self.driver.start_put(key, entry, level));
        self.driver.start_and_run(puts, |op| self.stored(op)).into_iter().collect()
    }

    /// Like [`StoreInner::get`] for each key, as one batch.
    pub fn get_all(&self, keys: &[Key], cache: CacheMode) -> Result<Vec<Option<Entry>>, Error> {
        let level = self.settings.read_level;
        let gets = keys.iter().map(|key| self.driver.start_get(key.clone(), level, cache));
        self.driver.start_and_run(gets, |op| self.visible(op)).into_iter().collect()
    }

    /// Returns the result of a put.
    pub fn stored(&self, op: FinishedOp) -> Result<(), Error> {
        let op = planned(op, ReadOrWrite::Write)?;
        match op.take_outcome() {
            Ok(Outcome::Stored { .. }) => Ok(()),
            failed => Err(self.error(op, &failed, ReadOrWrite::Write)),
        }
    }

    /// Returns the result of a get: the newest entry, even if it is a tombstone or has expired.
    pub fn found(&self, op: FinishedOp) -> Result<Option<Entry>, Error> {
        let op = planned(op, ReadOrWrite::Read)?;
        match op.take_outcome() {
            Ok(Outcome::Found { entry: Some(entry), .. }) if entry.intent().is_some() => {
                self.read_past_intent(op.key())
            }
            Ok(Outcome::Found { entry, .. }) => Ok(entry),
            failed => Err(self.error(op, &failed, ReadOrWrite::Read)),
        }
    }

    /// Returns the result of a get: the newest entry, if it has a visible value.
    pub fn visible(&self, op: FinishedOp) -> Result<Option<Entry>, Error> {
        Ok(self.found(op)?.filter(|entry| self.is_visible(entry)))
    }

    /// Returns true if the entry has a value that has not expired.
    pub fn is_visible(&self, entry: &Entry) -> bool {
        // Few values have a TTL, and reading the clock is a significant part of a cached read's
        // cost.
        entry.value.is_some() && (entry.expires.is_none() || entry.visible(self.now()).is_some())
    }

    /// Returns the error of an operation that has `failed`.
    pub fn error(
        &self,
        op: &RunningOp,
        failed: &Result<Outcome, Unavailable>,
        kind: ReadOrWrite,
    ) -> Error {
        outcome::error(failed, kind, op.coordinator(), &self.driver)
    }

    /// Syncs every WAL, whatever the policy. Tries all of them, and returns the first error.
    pub fn sync(&self) -> Result<(), StorageError> {
        let mut result: Result<(), StorageError> = Ok(());
        for replica in self.driver.nodes().iter() {
            result = result.and(replica.store().sync());
        }
        result
    }
}

impl Drop for StoreInner {
    fn drop(&mut self) {
        // A forked child must not write to the files, which its parent still uses.
        if !self.owner.is_current() {
            return;
        }

        let now = self.now();
        let may_sync = self.settings.store.wal.sync != SyncPolicy::Never
            && !self.is_scratch.load(Ordering::Relaxed);
        for store in self.driver.nodes().iter().map(|replica| replica.store()) {
            // Errors cannot be reported here. A caller that must know calls `KeyValueStore::sync`
            // first.
            if may_sync {
                let _ = store.sync();
                let _ = store.log_close(now);
            }
            // While writes are acknowledged without an fsync, the WAL holds the machine's boot id,
            // so that recovery can tell if the machine went down. Erase the id, but only if it is
            // this boot's: after a failed open, the next recovery must still see the earlier one.
            if store.boot() == self.settings.boot {
                // A WAL that ends with this record is complete, even without an fsync.
                let position = store.log_boot(None);
                if may_sync {
                    let _ = store.sync();
                } else if let Ok(position) = position {
                    let _ = store.commit(position);
                }
            }
        }

        // The next open compares each WAL with its saved synced position, or *mark*. If this open
        // failed before it had compared them all, there are no servers, and the old marks stay.
        if may_sync && self.driver.nodes().iter().next().is_some() {
            self.note_closed();
        }
    }
}

/// Fails if the operation had no plan: with E135, or with E201 if its level needs more replicas
/// than there are.
pub fn planned(op: FinishedOp<'_>, kind: ReadOrWrite) -> Result<&mut RunningOp, Error> {
    let is_write = kind == ReadOrWrite::Write;
    op.map_err(|no_plan| match no_plan {
        NoPlan::NoNodes => Error::NoNodes,
        NoPlan::TooFewReplicas { need, replicas } => Error::NoQuorum {
            is_write,
            needed: usize::from(need),
            reachable: replicas.len(),
            missing: Vec::new(),
        },
    })
}

impl NodeFacts for InlineDriver {
    fn name(&self, node: NodeId) -> String {
        match self.topology().name(node) {
            Some(name) => name.to_string(),
            None => "a node that left".to_owned(),
        }
    }

    fn is_alive(&self, _: NodeId) -> bool {
        true
    }
}
