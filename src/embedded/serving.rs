//! The calls that `kvsim serve --fast` needs beyond the public API.
//!
//! Its clients are served in [`ExclusiveBatch`]es. A single [`KeyRequest`] may name a coordinator and a level, and
//! reports which servers answered.

use super::KeyValueStore;
use super::inline::{FinishedOp, RunningOp};
use super::inner::{StoreInner, planned};
use super::listing::{PAGE, StoreScan};
use crate::api::error::outcome::ReadOrWrite;
use crate::api::error::{DISK_FULL, disk_hint};
use crate::api::{Error, KeyAction, KeyRequest, OpReport, ReadReport, RequestOptions, TransactionReport, WriteReport};
use crate::node::Replica;
use crate::protocol::operation::Outcome;
use crate::protocol::ring_change::TransferStats;
use crate::ring::topology::Topology;
use crate::storage::StorageError;
use crate::types::sync::atomic::Ordering;
use crate::types::sync::{Arc, RwLockReadGuard};
use crate::types::{
    Entry, Key, KeyChange, KeyCounts, Level, Levels, NodeId, Time, Token, TokenRange, Transaction, Value,
};

/// Every batch shares the stripe of this token, so a thread that owns it shuts all batches out.
const BATCHES: Token = Token(0);

/// The right to read and then write, with no single request in between, until it is dropped.
pub struct ExclusiveBatch<'a> {
    inner: &'a StoreInner,
    _writing: RwLockReadGuard<'a, ()>,
}

/// One write of an [`ExclusiveBatch`].
pub struct BatchWrite {
    pub key: Key,
    /// `None` writes a tombstone.
    pub value: Option<Value>,
    /// By the store's clock.
    pub expires: Option<Time>,
}

/// A store's servers and what they hold.
#[derive(Default)]
pub struct StoreSizes {
    pub nodes: usize,
    /// The servers with a working log.
    pub up: usize,
    /// The reason why some log has stopped.
    pub failure: Option<Error>,
    /// The number of replicas of each key.
    pub copies: u8,
    /// The keys with a value, summed over all servers.
    pub held: KeyCounts,
    /// The same sum over the servers with a working log.
    pub served: KeyCounts,
    pub log_bytes: u64,
    pub is_on_disk: bool,
}

impl KeyValueStore {
    /// Begins a batch. It is exclusive only if the caller is the only one that writes values, single requests aside.
    pub(crate) fn batch(&self) -> ExclusiveBatch<'_> {
        let inner = self.inner();
        ExclusiveBatch { inner, _writing: inner.stripes.share(BATCHES) }
    }

    /// Carries out a request, and reports which servers answered. A delete writes a tombstone even if the key was not
    /// there. The coordinator must be a server (E133), but makes no difference: all of them reach each other.
    pub(super) fn request(&self, KeyRequest { key, action, options }: KeyRequest) -> Result<OpReport, Error> {
        let inner = self.try_inner()?;
        let value = match action {
            KeyAction::Get => return inner.reported_get(key, &options).map(OpReport::Read),
            KeyAction::Put(value) => Some(inner.check_value(&value)?),
            KeyAction::Delete => None,
            KeyAction::Change(change) => return inner.reported_change(key, &change, options).map(OpReport::Written),
            KeyAction::Transaction(transaction) => {
                inner.check_coordinator(&options)?;
                let _alone = inner.stripes.own_each(transaction.keys().into_iter().map(Key::token).chain([BATCHES]));
                let values = inner.commit(Arc::unwrap_or_clone(transaction)).map_err(reword_restart)?;
                return Ok(OpReport::Committed(TransactionReport { values, took: Time(0) }));
            }
        };

        // No batch may come between the read and the write of a delete, or between its own read and a put.
        let _alone = inner.stripes.own_each([BATCHES, key.token()]);
        let existed = value.is_none() && inner.reported_get(key.clone(), &options)?.value.is_some();
        let ttl = if value.is_some() { options.ttl } else { None };
        let report = inner.reported_put(key, inner.entry(value, ttl), &options)?;
        Ok(OpReport::Written(WriteReport { existed, ..report }))
    }

    /// Like [`clear_data`](KeyValueStore::clear_data), but fails with E301 instead of waiting for a ring change.
    pub(crate) fn try_clear_data(&self) -> Result<(), Error> {
        let inner = self.try_inner()?;
        inner.clear_data(&inner.try_ring_lock()?)
    }

    /// Makes the servers of every range equal. Afterwards they may purge the tombstones and expired values that all of
    /// them have. Fails if there is no server (E135), or the ring is changing (E301).
    pub(crate) fn repair(&self) -> Result<TransferStats, Error> {
        let inner = self.try_inner()?;
        inner.repair(&inner.try_ring_lock()?)
    }

    /// Looks at about `limit` keys from the token `from` on, in (token, key) order. Returns those with a value, and the
    /// token to go on from. All keys of one token are in one page.
    pub(crate) fn page(&self, from: Token, limit: usize) -> (Vec<Key>, Option<Token>) {
        let mut keys = Vec::new();
        let mut last = None;
        let rest = TokenRange { first: from, ..TokenRange::ALL };
        for (seen, newest) in StoreScan::new(self.inner(), rest, None, limit.saturating_add(1)).enumerate() {
            let token = Some(newest.key.token());
            // The cursor is only a token, so a page cannot end between two keys of one token.
            if seen >= limit && last != token {
                return (keys, token);
            }
            last = token;
            if newest.visible {
                keys.push(newest.key);
            }
        }
        (keys, None)
    }

    /// Returns every key with a value, in (token, key) order, and the servers that hold one. Takes O(keys).
    pub(crate) fn key_holders(&self) -> impl Iterator<Item = (Key, Vec<NodeId>)> {
        let mut scan = StoreScan::new(self.inner(), TokenRange::ALL, None, PAGE);
        std::iter::from_fn(move || {
            let newest = scan.find(|newest| newest.visible)?;
            Some((newest.key, scan.holders()))
        })
    }

    /// Returns the figures that need no look at each key.
    pub(crate) fn sizes(&self) -> StoreSizes {
        let StoreInner { driver, settings, directory, .. } = self.inner();
        let topology = driver.topology();
        let nodes = driver.nodes();
        let mut sizes = StoreSizes {
            nodes: topology.nodes().len(),
            copies: settings.copies,
            is_on_disk: directory.is_some(),
            ..Default::default()
        };

        for replica in nodes.iter() {
            let stats = replica.store().stats();
            let failure = replica.store().failure();
            let serves = failure.is_none();
            if sizes.failure.is_none() {
                sizes.failure = failure.map(|failure| reword_restart(failure.into()));
            }
            sizes.up += usize::from(serves);
            sizes.held.add(&stats.databases);
            // A server that has not yet heard of a clear still has the old data.
            if serves && replica.topology().record().cleared_before >= topology.record().cleared_before {
                sizes.served.add(&stats.databases);
            }
            sizes.log_bytes += stats.log_bytes;
        }
        sizes
    }

    /// Returns the store's time, in microseconds since 1970.
    pub(crate) fn now(&self) -> Time {
        self.inner().now()
    }

    pub(crate) fn topology(&self) -> Arc<Topology> {
        self.inner().topology()
    }

    /// Returns a server's replica.
    pub(crate) fn replica(&self, node: NodeId) -> Option<Arc<Replica>> {
        self.inner().driver.nodes().get(node).cloned()
    }

    /// Returns the levels of requests that name none.
    pub(crate) fn levels(&self) -> Levels {
        Levels { read: self.inner().read_level(), write: self.inner().write_level() }
    }

    pub(crate) fn set_levels(&self, levels: Levels) {
        let [read, write] = &self.inner().levels;
        read.store(levels.read as u8, Ordering::Relaxed);
        write.store(levels.write as u8, Ordering::Relaxed);
    }

    /// Returns the id in every header of the log of the server `label`.
    pub(crate) fn host_id(&self, label: &str) -> u64 {
        self.inner().log_identity(label).uid
    }

    /// Returns the size of the largest value, in bytes.
    pub(crate) fn max_value(&self) -> usize {
        self.inner().settings.max_value
    }

    /// Declares that the files will be thrown away. Dropping the store then skips the sync, which can take long.
    pub(crate) fn skip_final_sync(&self) {
        self.inner().is_scratch.store(true, Ordering::Relaxed);
    }
}

impl ExclusiveBatch<'_> {
    /// Returns the server that is asked for the value of `key`.
    pub fn first_replica(&self, key: &Key) -> Option<NodeId> {
        self.inner.driver.topology().replicas(key.token()).as_slice().first().copied()
    }

    /// Returns the newest entry of each key, even if it is a tombstone or has expired.
    pub fn read(&self, keys: &[Key]) -> Vec<Result<Option<Entry>, Error>> {
        self.inner.get_all(keys, |op| self.inner.found(op).map_err(reword_restart))
    }

    /// Writes in order, with one commit of each log, and returns the result of each write.
    pub fn write(&self, writes: impl Iterator<Item = BatchWrite>) -> Vec<Result<(), Error>> {
        let puts = writes.map(|write| self.with_version(write));
        self.inner.put_all(puts, |op| self.inner.stored(op).map_err(reword_restart))
    }

    /// Makes all writes of a transaction, or none.
    pub fn commit(&self, transaction: Transaction) -> Result<(), Error> {
        self.inner.commit(transaction).map(drop).map_err(reword_restart)
    }

    /// Like [`ExclusiveBatch::read`], with the servers that answered.
    pub fn read_with_acks(&self, keys: &[Key]) -> Vec<Result<ReadReport, Error>> {
        self.inner.get_all(keys, |op| self.inner.read_report(op))
    }

    /// Like [`ExclusiveBatch::write`], with the versions and the servers that answered.
    pub fn write_with_acks(&self, writes: Vec<BatchWrite>) -> Vec<Result<WriteReport, Error>> {
        let puts = writes.into_iter().map(|write| self.with_version(write));
        self.inner.put_all(puts, |op| self.inner.write_report(op))
    }

    fn with_version(&self, BatchWrite { key, value, expires }: BatchWrite) -> (Key, Entry) {
        (key, Entry::new(value, self.inner.driver.clock().version(), expires))
    }
}

impl StoreInner {
    fn reported_get(&self, key: Key, options: &RequestOptions) -> Result<ReadReport, Error> {
        self.check_coordinator(options)?;
        let level = options.level.unwrap_or(self.read_level());
        self.read_report(self.run(&mut self.driver.start_get(key, level)))
    }

    fn reported_put(&self, key: Key, entry: Entry, options: &RequestOptions) -> Result<WriteReport, Error> {
        self.check_coordinator(options)?;
        let level = options.level.unwrap_or(self.write_level());
        self.write_report(self.run(&mut self.driver.start_put(key, entry, level)))
    }

    /// Reads and writes a key under its lock, each at a majority.
    fn reported_change(&self, key: Key, change: &KeyChange, options: RequestOptions) -> Result<WriteReport, Error> {
        let level = options.level.unwrap_or(self.write_level());
        let is_minority = self.driver.topology().write_plan(key.token(), level).is_ok_and(|plan| !plan.is_majority());
        let options = RequestOptions { level: Some(if is_minority { Level::Quorum } else { level }), ..options };
        if let KeyChange::Write { value: Some(value), .. } = change {
            self.check_value(value)?;
        }

        let _alone = self.stripes.own_each([BATCHES, key.token()]);
        let read = self.reported_get(key.clone(), &options)?;
        let existed = read.value.is_some();
        let old = read.version.map(|version| Entry::new(read.value, version, read.expires));
        let now = self.now();
        let applied = change.apply(old.as_ref(), now, options.ttl.map(|ttl| now.plus(ttl)));
        let (value, expires) = applied.map_err(|reason| Error::unchanged(&key, reason))?;
        let report = self.reported_put(key, Entry { expires, ..self.entry(value.clone(), None) }, &options)?;
        Ok(WriteReport { value, existed, ..report })
    }

    fn write_report(&self, op: FinishedOp) -> Result<WriteReport, Error> {
        let op = planned(op, ReadOrWrite::Write)?;
        match op.take_outcome() {
            Ok(Outcome::Stored { version, acks, newer }) => {
                let (replicas, needed) = self.quorum(op);
                let acks = self.labels(acks.as_slice());
                Ok(WriteReport { replicas, acks, needed, newer, ..WriteReport::new(op.key(), version) })
            }
            failed => Err(reword_restart(self.error(op, &failed, ReadOrWrite::Write))),
        }
    }

    fn read_report(&self, op: FinishedOp) -> Result<ReadReport, Error> {
        let op = planned(op, ReadOrWrite::Read)?;
        match op.take_outcome() {
            Ok(Outcome::Found { mut entry, acks, repaired }) => {
                if entry.as_ref().is_some_and(|entry| entry.intent().is_some()) {
                    entry = self.read_past_intent(op.key()).map_err(reword_restart)?;
                }
                let (replicas, needed) = self.quorum(op);
                Ok(ReadReport {
                    key: op.key().bytes().to_vec(),
                    version: entry.as_ref().and_then(Entry::written_at),
                    expires: entry.as_ref().and_then(|entry| entry.expires),
                    value: entry.filter(|entry| self.is_visible(entry)).and_then(|entry| entry.value),
                    replicas,
                    acks: self.labels(acks.as_slice()),
                    needed,
                    repaired: self.labels(repaired.as_slice()),
                    ..ReadReport::default()
                })
            }
            failed => Err(reword_restart(self.error(op, &failed, ReadOrWrite::Read))),
        }
    }

    fn check_coordinator(&self, options: &RequestOptions) -> Result<(), Error> {
        if let Some(label) = &options.via {
            self.member(label)?;
        }
        Ok(())
    }

    /// Returns the servers of an operation, and how many had to answer. Names none if the ring has shrunk too far
    /// meanwhile.
    fn quorum(&self, op: &RunningOp) -> (Vec<String>, usize) {
        match self.driver.topology().read_plan(op.key().token(), op.level()) {
            Ok(plan) => (self.labels(plan.current.replicas.as_slice()), plan.current.need.into()),
            Err(_) => (Vec::new(), 0),
        }
    }

    fn labels(&self, nodes: &[NodeId]) -> Vec<String> {
        let topology = self.driver.topology();
        nodes.iter().filter_map(|node| Some(topology.label(*node)?.to_string())).collect()
    }
}

/// Rewords a hint that says to restart nodes. The nodes of `kvsim serve --fast` start and stop only with its process.
fn reword_restart(error: Error) -> Error {
    let restart = "start kvsim serve again";
    let hint = match &error {
        Error::ReplicaDisks { is_full, is_write, .. } => disk_hint(*is_full, *is_write, restart),
        Error::WriteTimeout { missing, .. } if missing.iter().any(|(_, why)| why == DISK_FULL) => {
            format!("free some space, {restart}, then read the key, or write it again")
        }
        Error::NoMajority { is_disk_full, .. } => disk_hint(*is_disk_full, true, restart),
        Error::Storage(StorageError::DiskFull { .. }) => format!("free some space, then {restart}"),
        Error::Storage(StorageError::FlushFailed { .. }) => format!("check the disk, then {restart}"),
        _ => return error,
    };
    Error::Relayed(error.diagnostic().hint(hint))
}
