//! What all clones of a store share, and its path from a call to an outcome.

use std::slice;

use super::builder::StoreSettings;
use super::failure::{self, ReadOrWrite};
use super::locks::LockStripes;
use super::ring_lock::{RingGuard, RingLock};
use crate::embedded::inline::{InlineDriver, RunningOp};
use crate::error::Error;
use crate::protocol::operation::Outcome;
use crate::storage::StorageError;
use crate::storage::directory::Directory;
use crate::storage::disk::Disk;
use crate::storage::log::SyncPolicy;
use crate::sync::Arc;
use crate::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use crate::sync::process::OwnerProcess;
use crate::types::{Entry, Key, Level, LimitError, Time, Value};

/// See the module's page.
#[derive(Debug)]
pub(super) struct StoreInner {
    pub(super) inline: InlineDriver,
    pub(super) options: StoreSettings,
    pub(super) stripes: LockStripes,
    pub(super) home: StoreLocation,
    /// The process that opened the store, and the only one that may use it.
    pub(super) owner: OwnerProcess,
    /// What recovery has to tell.
    pub(super) notes: Vec<String>,
    levels: AtomicLevels,
    pub(super) ring_lock: RingLock,
    /// The epoch in which all copies of all keys were found in place.
    pub(super) complete_at: AtomicU64,
    /// How far the ring change under way has come, 0 to 100.
    progress: AtomicU8,
    /// Whether the files are thrown away, so that the end need not sync them.
    pub(super) is_scratch: AtomicBool,
}

/// Where the nodes' files are.
#[derive(Debug)]
pub(super) enum StoreLocation {
    Memory(Arc<dyn Disk>),
    /// Locked until the last clone is gone.
    Directory(Directory),
}

impl StoreLocation {
    pub(super) fn disk(&self) -> Arc<dyn Disk> {
        match self {
            StoreLocation::Memory(disk) => Arc::clone(disk),
            StoreLocation::Directory(directory) => Arc::clone(&directory.disk),
        }
    }

    /// See [`Directory::set_has_nodes`].
    pub(super) fn note_nodes(&self, has_nodes: bool) -> Result<(), StorageError> {
        match self {
            StoreLocation::Memory(_) => Ok(()),
            StoreLocation::Directory(directory) => directory.set_has_nodes(has_nodes),
        }
    }

    /// See [`Directory::expect_no_nodes`].
    pub(super) fn expect_none(&self) -> Result<(), StorageError> {
        match self {
            StoreLocation::Memory(_) => Ok(()),
            StoreLocation::Directory(directory) => directory.expect_no_nodes(),
        }
    }

    pub(super) fn cluster_uid(&self) -> u64 {
        match self {
            StoreLocation::Memory(_) => 0,
            StoreLocation::Directory(directory) => directory.format.cluster_uid,
        }
    }
}

impl StoreInner {
    pub(super) fn new(inline: InlineDriver, options: StoreSettings, home: StoreLocation) -> StoreInner {
        StoreInner {
            inline,
            stripes: LockStripes::new(),
            home,
            owner: OwnerProcess::current(),
            notes: Vec::new(),
            levels: AtomicLevels::of(&options),
            options,
            ring_lock: RingLock::default(),
            complete_at: AtomicU64::new(u64::MAX),
            progress: AtomicU8::new(0),
            is_scratch: AtomicBool::new(false),
        }
    }

    /// Of reads that name none.
    #[inline]
    pub(super) fn read_level(&self) -> Level {
        level(&self.levels.read)
    }

    /// Of writes that name none.
    #[inline]
    pub(super) fn write_level(&self) -> Level {
        level(&self.levels.write)
    }

    /// Sets the levels of requests that name none.
    #[cfg(feature = "cli")]
    pub(super) fn set_levels(&self, levels: crate::types::Levels) {
        self.levels.read.store(place(levels.read), Ordering::Relaxed);
        self.levels.write.store(place(levels.write), Ordering::Relaxed);
    }

    /// Whether a read sees every write that was acknowledged before it (R + W > N).
    pub(super) fn reads_see_writes(&self) -> bool {
        let (read, write) = (self.read_level(), self.write_level());
        (1..=usize::from(self.options.copies)).all(|n| read.need(n) + write.need(n) > n)
    }

    /// Takes the right to change the ring; E301 while another change has it.
    pub(super) fn try_ring_lock(&self) -> Result<RingGuard<'_>, Error> {
        self.ring_lock.try_().ok_or_else(|| Error::ChangeInProgress { percent: self.progress() })
    }

    /// How far the ring change under way has come.
    pub(super) fn progress(&self) -> u8 {
        self.progress.load(Ordering::Relaxed)
    }

    pub(super) fn set_progress(&self, percent: u8) {
        self.progress.store(percent, Ordering::Relaxed);
    }

    /// A value within the limit; E131 otherwise.
    pub(super) fn check_value(&self, value: &[u8]) -> Result<Value, Error> {
        let max = self.options.max_value;
        if value.len() > max {
            return Err(LimitError::Value { len: value.len(), max }.into());
        }
        Ok(Value::from(value))
    }

    /// A version that is newer than every one before.
    pub(super) fn entry(&self, value: Option<Value>, ttl: Option<Time>) -> Entry {
        let version = self.inline.clock().version();
        Entry { value, version, expires: ttl.map(|ttl| version.time.plus(ttl)) }
    }

    #[inline]
    pub(super) fn put(&self, key: Key, entry: Entry) -> Result<(), Error> {
        // A flight is large: it stays where it was made.
        match &mut self.inline.start_put(key, entry, self.write_level(), None) {
            Ok(flight) => {
                self.inline.run(slice::from_mut(flight));
                self.written(flight)
            }
            Err(no_plan) => Err(failure::no_plan(ReadOrWrite::Write)(*no_plan)),
        }
    }

    /// The newest version of a key, if a client may see its value now.
    #[inline]
    pub(super) fn get(&self, key: Key) -> Result<Option<Entry>, Error> {
        match &mut self.inline.start_get(key, self.read_level(), None) {
            Ok(flight) => {
                self.inline.run(slice::from_mut(flight));
                self.read(flight)
            }
            Err(no_plan) => Err(failure::no_plan(ReadOrWrite::Read)(*no_plan)),
        }
    }

    /// A put for a batch.
    #[inline]
    pub(super) fn start_put(&self, key: Key, entry: Entry) -> Result<RunningOp, Error> {
        self.inline.start_put(key, entry, self.write_level(), None).map_err(failure::no_plan(ReadOrWrite::Write))
    }

    /// A get for a batch.
    #[inline]
    pub(super) fn start_get(&self, key: Key) -> Result<RunningOp, Error> {
        self.inline.start_get(key, self.read_level(), None).map_err(failure::no_plan(ReadOrWrite::Read))
    }

    /// How a put ended.
    pub(super) fn written(&self, flight: &mut RunningOp) -> Result<(), Error> {
        match flight.take_outcome() {
            Ok(Outcome::Stored { .. }) => Ok(()),
            other => Err(failure::error(other, ReadOrWrite::Write, flight.coordinator(), &self.inline)),
        }
    }

    /// How a get ended: with the newest version, if a client may see its value now.
    pub(super) fn read(&self, flight: &mut RunningOp) -> Result<Option<Entry>, Error> {
        Ok(self.found(flight)?.filter(|entry| entry.value.is_some() && self.is_visible(entry)))
    }

    /// How a get ended: with the newest version, whatever it is.
    pub(super) fn found(&self, flight: &mut RunningOp) -> Result<Option<Entry>, Error> {
        match flight.take_outcome() {
            Ok(Outcome::Found { entry, .. }) => Ok(entry),
            other => Err(failure::error(other, ReadOrWrite::Read, flight.coordinator(), &self.inline)),
        }
    }

    /// Whether a client may see that version now.
    pub(super) fn is_visible(&self, entry: &Entry) -> bool {
        // Few values expire, and to ask for the time takes as long as a good part of a cached read.
        entry.expires.is_none() || entry.visible(self.inline.clock().now()).is_some()
    }

    /// Some steps of upkeep on every node. A log that fails here tells so to whoever writes next.
    pub(super) fn maintain(&self) {
        let now = self.inline.clock().now();
        for replica in self.inline.nodes().iter() {
            let _ = (0..UPKEEP_STEPS).try_for_each(|_| replica.store().maintain(now));
        }
    }

    /// Writes and syncs every log, whatever the policy; the first failure once all were tried.
    pub(super) fn sync(&self) -> Result<(), StorageError> {
        let results: Vec<_> = self.inline.nodes().iter().map(|replica| replica.store().sync()).collect();
        results.into_iter().collect()
    }
}

impl Drop for StoreInner {
    fn drop(&mut self) {
        if !self.owner.is_current() {
            return;
        }
        let now = self.inline.clock().now();
        let may_sync = self.options.sync != SyncPolicy::Never && !self.is_scratch.load(Ordering::Relaxed);
        for replica in self.inline.nodes().iter() {
            let store = replica.store();
            // Nobody is left to be told of a failure. Whoever must know calls `KeyValueStore::sync` before.
            if may_sync {
                let _ = store.sync();
                // One more record, which says that all before it was synced: damage there is then told from a torn tail.
                let _ = store.log_clock(now);
            }
            if store.boot() != self.options.boot {
                // An opening that failed: what an earlier process has left to be told is not its to take back.
                continue;
            }
            // Whoever finds this word behind all others knows that nothing is missing before it, synced or not.
            let ended = store.log_boot(None);
            let _ = if may_sync { store.sync() } else { ended.map_or(Ok(()), |end| store.commit(end)) };
        }
    }
}

/// The levels in force, by their places in [`Level::ALL`].
#[derive(Debug)]
struct AtomicLevels {
    read: AtomicU8,
    write: AtomicU8,
}

impl AtomicLevels {
    fn of(options: &StoreSettings) -> AtomicLevels {
        AtomicLevels {
            read: AtomicU8::new(place(options.read_level)),
            write: AtomicU8::new(place(options.write_level)),
        }
    }
}

#[inline]
fn level(place: &AtomicU8) -> Level {
    Level::ALL.get(usize::from(place.load(Ordering::Relaxed))).copied().unwrap_or_default()
}

fn place(level: Level) -> u8 {
    let place = Level::ALL.iter().position(|known| *known == level);
    place.and_then(|place| u8::try_from(place).ok()).unwrap_or(u8::MAX)
}

/// Steps of a thousand records: so many at a time that merging keeps up with the fastest writers.
const UPKEEP_STEPS: usize = 16;
