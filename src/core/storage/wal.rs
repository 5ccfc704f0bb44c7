//! The write-ahead log (WAL) of one node. Every change is appended to it as a record, and a restart
//! replays it.
//!
//! As in Bitcask, the WAL is also the data file: reads fetch values from it ([`lookup`]). It is
//! split into *segment* files, each named after its first sequence number. Only the last segment
//! takes appends; [`compaction`] rewrites older ones without their obsolete records. In memory, a
//! segment is identified by its *ordinal*, a number that ascends in WAL order.
//!
//! # Record layout
//! A segment has a 64-byte header, followed by records. Integers are little-endian; [`record`] has
//! the encoding.
//!
//! ```text
//! +----------+--------+----------+--------+-------+------+------+
//! | checksum | length | sequence | synced | epoch | kind | body |
//! +----------+--------+----------+--------+-------+------+------+
//!      8         4         8         8        8      1     rest   bytes
//! ```
//!
//! The checksum (xxh3) covers the rest of the record. `synced` is the highest sequence number that
//! had been fsynced when the record was appended. The body of a put holds its version, key and
//! value. A delete has no value.
//!
//! # Durability
//! ```text
//!   append            write                      fsync
//! ---------> staged ---------> written -----------------------> synced
//!            in our buffer     in the OS page cache             on disk
//!                              survives a process crash         survives a power loss
//! ```
//!
//! A node acknowledges a write after [`Wal::commit`], which writes all staged records at once
//! (group commit). Under [`SyncPolicy::Always`] it also calls fsync. [`SyncPolicy::Interval`]
//! fsyncs every 100 ms instead, so a power loss can drop the most recent acknowledged writes from
//! this node.
//!
//! A failed write or fsync *stops* the WAL: it still serves reads, but acknowledges nothing until
//! it is reopened. A retry would be unsafe, because the OS may have discarded the dirty pages and
//! would then report success.
//!
//! # Recovery
//! [`Wal::open`] replays the segments in order, up to the first invalid record. That record is one
//! of two things:
//!
//! - **Corruption**, if it is known to have been fsynced: it is in a closed segment, or the
//!   `synced` field of a later record covers it. Opening fails, unless `--recover prefix` allows
//!   dropping the rest of the WAL.
//! - A **torn write** from a crash, otherwise. Recovery truncates the WAL there.
//!
//! So corruption of the very last records looks like a torn write. [`recovery`] has the complete
//! rules.

mod compaction;
pub(super) mod files;
mod lookup;
mod reader;
mod recovery;
mod rescan;
mod segments;

use std::collections::BTreeMap;
use std::{fmt, io, mem};

use super::disk::{Disk, DiskFile};
use super::record::{self, HEADER_BYTES, MAX_RECORD_BYTES, Record, RecordBody, SegmentHeader};
use super::{StorageError, lock, try_lock};
use crate::types::sync::atomic::{AtomicU64, Ordering};
use crate::types::sync::{Arc, InterruptFlag, Mutex, OnceLock};
use crate::types::{Duration, Epoch, Time, named_enum};
pub(crate) use compaction::CompactionWriter;
pub use recovery::{TornTail, WalRecovery};
pub use rescan::{NewRecords, WalFollower, WalSize};
pub use segments::SegmentInfo;
use segments::{Segment, SegmentMap};

named_enum! {
    /// When the WAL calls fsync. This determines which acknowledged writes survive a power loss.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub enum SyncPolicy {
        /// Before every write is acknowledged.
        #[default]
        Always = "always",
        /// Every 100 ms.
        Interval = "interval",
        /// Only on open, segment rollover, compaction or request. Otherwise the OS decides when to
        /// flush.
        Never = "never",
    }
}

/// A thread-safe write-ahead log.
///
/// The lock order is `writer`, `syncing`, `staging`, `segments`. Only the first two are held during
/// I/O, so other threads can keep appending.
#[derive(Debug)]
pub struct Wal {
    disk: Arc<dyn Disk>,
    identity: WalIdentity,
    options: WalOptions,
    segments: Mutex<SegmentMap>,
    staging: Mutex<Staging>,
    writer: Mutex<WalWriter>,
    /// Serializes fsyncs. The OS reports an error to only one of two concurrent calls; the other
    /// would succeed.
    syncing: Mutex<()>,
    /// The [`WalPosition`] up to which records have been written to the OS.
    written: AtomicU64,
    /// The [`WalPosition`] up to which records have been fsynced.
    synced: AtomicU64,
    /// The sequence number of the last fsynced record.
    synced_sequence: AtomicU64,
    /// The time of the last periodic fsync.
    last_sync: AtomicU64,
    /// The bytes of the records that were written since the WAL was opened, and of the segments
    /// that compactions have completed.
    bytes_written: AtomicU64,
    failure: OnceLock<StorageError>,
}

impl Wal {
    /// Opens or creates the WAL, and passes every record to `replay` in order. The replayed records
    /// are durable on return, unless [`WalRecovery::failure`] is set.
    ///
    /// # Errors
    /// Fails if the WAL is corrupt, foreign or unreadable. The caller must then discard the
    /// replayed records. A rejected WAL is left unmodified, though an empty directory may have been
    /// created.
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: WalIdentity,
        options: WalOptions,
        replay: &mut dyn FnMut(Location, Record),
    ) -> Result<(Wal, WalRecovery), StorageError> {
        let (closed, end, report) = recovery::recover(&*disk, &identity, &options, replay)?;
        let segment = end.segment.clone();
        let last_sequence = end.last_sequence;
        let mut all: BTreeMap<u32, Segment> =
            closed.into_iter().map(|segment| (segment.ordinal, segment)).collect();
        all.insert(segment.ordinal, segment.clone());

        let failure = match &report.failure {
            Some(failure) => OnceLock::from(failure.clone()),
            None => OnceLock::new(),
        };

        // Recovery fsyncs everything it keeps, so both positions start at the end of the WAL.
        let wal = Wal {
            disk,
            identity,
            options,
            written: AtomicU64::new(segment.end().0),
            synced: AtomicU64::new(segment.end().0),
            synced_sequence: AtomicU64::new(last_sequence),
            segments: Mutex::new(SegmentMap {
                all,
                files: vec![(segment.ordinal, Arc::clone(&end.file))],
            }),
            staging: Mutex::new(Staging {
                batch: StagedBatch::default(),
                segment,
                last_sequence,
                must_roll: false,
            }),
            writer: Mutex::new(WalWriter { end, spare: Vec::new() }),
            syncing: Mutex::new(()),
            last_sync: AtomicU64::new(0),
            bytes_written: AtomicU64::new(0),
            failure,
        };
        Ok((wal, report))
    }

    /// Stages a record: assigns its sequence number and location, and buffers its bytes. Does no
    /// I/O.
    ///
    /// # Errors
    /// The error that stopped the WAL, if any; E131 if the record is too large.
    pub fn append(&self, epoch: Epoch, body: &RecordBody) -> Result<Location, StorageError> {
        self.check()?;
        let len = record::encoded_len(body);
        if len > MAX_RECORD_BYTES {
            return Err(StorageError::RecordTooLarge { len, max: MAX_RECORD_BYTES });
        }

        let Staging { batch, segment, last_sequence, must_roll } = &mut *lock(&self.staging);
        let max_bytes = self.options.segment_bytes.min(MAX_SEGMENT_BYTES);
        let fits = segment.bytes.saturating_add(len as u32) <= max_bytes;
        // Roll over to a new segment if necessary, but never from an empty one: its successor would
        // have the same first sequence number, and so the same name.
        let has_records = segment.bytes > HEADER_BYTES as u32;
        if has_records && (*must_roll || !fits) {
            let header = SegmentHeader::after(self.identity.uid, *last_sequence, epoch);
            // The low bits of an ordinal are left for compaction.
            let next_ordinal = segment.ordinal + (1 << GENERATION_BITS);
            *segment = Segment::new(&self.identity.directory, next_ordinal, header);
            *must_roll = false;
            batch.rolls.push(Roll { at: batch.bytes.len(), next: segment.clone() });
        }

        *last_sequence += 1;
        record::encode(
            &mut batch.bytes,
            segment.seed,
            *last_sequence,
            self.synced_sequence(),
            epoch,
            body,
        );
        Ok(segment.allocate(len as u32))
    }

    /// Writes the staged records, unless `position` is already committed. Also fsyncs under
    /// [`SyncPolicy::Always`].
    ///
    /// Concurrent callers share one write (group commit).
    ///
    /// # Errors
    /// The first failure stops the WAL. All later calls return that error, even for positions
    /// committed earlier.
    pub fn commit(&self, position: WalPosition) -> Result<(), StorageError> {
        if self.committed() < position {
            self.commit_locked(&mut lock(&self.writer), position)?;
        }
        // Check last, so that nothing is acknowledged after another thread has failed.
        self.check()
    }

    /// Like [`Wal::commit`], but returns `None` instead of waiting for another writer.
    pub(crate) fn try_commit(&self, position: WalPosition) -> Option<Result<(), StorageError>> {
        if self.committed() < position {
            let mut writer = try_lock(&self.writer)?;
            if let Err(error) = self.commit_locked(&mut writer, position) {
                return Some(Err(error));
            }
        }
        Some(self.check())
    }

    /// Returns true if [`Wal::commit`] would wait for an fsync.
    #[inline]
    pub(crate) fn awaits_fsync(&self, position: WalPosition) -> bool {
        self.syncs_on_commit() && self.committed() < position && self.failure.get().is_none()
    }

    fn commit_locked(
        &self,
        writer: &mut WalWriter,
        position: WalPosition,
    ) -> Result<(), StorageError> {
        // The previous lock holder may have committed this position along with its own.
        if self.committed() >= position {
            return Ok(());
        }
        self.write_staged(writer)?;
        if self.syncs_on_commit() {
            self.sync_upto(&writer.end)?;
        }
        Ok(())
    }

    /// Writes all staged records, without an fsync.
    pub(crate) fn write(&self) -> Result<(), StorageError> {
        self.write_staged(&mut lock(&self.writer))
    }

    /// Writes and fsyncs all staged records, under every policy.
    pub fn sync(&self) -> Result<(), StorageError> {
        let mut writer = lock(&self.writer);
        self.write_staged(&mut writer)?;
        self.sync_upto(&writer.end)
    }

    /// Runs the periodic fsync if it is due at `now`, or if the clock went backwards.
    pub fn maintain(&self, now: Time) -> Result<(), StorageError> {
        let last = self.last_sync.load(Ordering::Acquire);
        let is_due = now < Time(last) || now >= Time(last) + SYNC_INTERVAL;
        if self.options.sync != SyncPolicy::Interval || !is_due {
            return self.check();
        }

        // If several threads find the fsync due, only the one that wins the compare-exchange runs
        // it.
        match self.last_sync.compare_exchange(last, now.0, Ordering::AcqRel, Ordering::Acquire) {
            Ok(_) => self.periodic_sync(),
            Err(_) => self.check(),
        }
    }

    /// Fsyncs the written records under [`SyncPolicy::Interval`], without blocking appends or
    /// commits.
    pub(crate) fn periodic_sync(&self) -> Result<(), StorageError> {
        if self.options.sync != SyncPolicy::Interval {
            return self.check();
        }
        // Clone, so that the writer lock is not held during the fsync.
        let end = lock(&self.writer).end.clone();
        self.sync_upto(&end)
    }

    pub(crate) fn bytes_written(&self) -> u64 {
        self.bytes_written.load(Ordering::Relaxed)
    }

    fn syncs_on_commit(&self) -> bool {
        self.options.sync == SyncPolicy::Always
    }

    /// Returns the position up to which records have been written to the OS.
    #[inline]
    fn written(&self) -> WalPosition {
        WalPosition(self.written.load(Ordering::Acquire))
    }

    /// Returns the position up to which writes may be acknowledged.
    fn committed(&self) -> WalPosition {
        let position = if self.syncs_on_commit() { &self.synced } else { &self.written };
        WalPosition(position.load(Ordering::Acquire))
    }

    fn write_staged(&self, writer: &mut WalWriter) -> Result<(), StorageError> {
        self.check()?;
        let WalWriter { end, spare } = writer;

        // The lock is held only for the swap, so that other threads can stage records during the
        // I/O.
        let mut staging = lock(&self.staging);
        let empty_batch = StagedBatch { bytes: mem::take(spare), rolls: Vec::new() };
        let batch = mem::replace(&mut staging.batch, empty_batch);
        let last_sequence = staging.last_sequence;
        drop(staging);

        // A batch may span segments. Each one is finished before the next is created.
        let mut start = 0;
        for Roll { at, next } in batch.rolls {
            self.write_bytes(end, &batch.bytes[start..at], next.header.previous_last)?;
            self.roll(end, next)?;
            start = at;
        }
        self.write_bytes(end, &batch.bytes[start..], last_sequence)?;

        // Keep the buffer, so that the next batch need not allocate.
        *spare = batch.bytes;
        spare.clear();
        spare.shrink_to(MAX_SPARE_BYTES);
        Ok(())
    }

    /// Appends whole records to the last segment. The last of them has the number `last_sequence`.
    fn write_bytes(
        &self,
        end: &mut WrittenEnd,
        bytes: &[u8],
        last_sequence: u64,
    ) -> Result<(), StorageError> {
        if bytes.is_empty() {
            return Ok(());
        }

        if let Err(error) = end.file.append(bytes) {
            let failure = StorageError::writing(&end.segment.name, &error);
            if matches!(failure, StorageError::DiskFull { .. }) {
                // Remove the partial write, or recovery would report it as torn. If this fails,
                // recovery truncates it.
                let _ = end.file.truncate(end.segment.bytes.into());
                // Earlier records may be acknowledged, and this is the last chance to fsync them
                // before the WAL stops.
                let _ = self.sync_upto(end);
            }
            return Err(self.fail(failure));
        }

        end.segment.bytes += bytes.len() as u32;
        end.last_sequence = last_sequence;
        self.bytes_written.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.written.store(end.segment.end().0, Ordering::Release);
        Ok(())
    }

    /// Closes the last segment and creates the next one.
    fn roll(&self, end: &mut WrittenEnd, next: Segment) -> Result<(), StorageError> {
        // Fsync under every policy, because recovery treats an invalid record in a closed segment
        // as corruption.
        self.sync_upto(end)?;
        lock(&self.segments).all.insert(end.segment.ordinal, end.segment.clone());

        end.file =
            next.create(&*self.disk, &self.identity.directory).map_err(|error| self.fail(error))?;
        let previous = end.segment.header.first_sequence;
        end.segment = next;
        lock(&self.segments).insert(&end.segment, &end.file);

        // A marker file names the newest segment, so that recovery notices if it is missing. Write
        // it last: if it named a segment that a crash lost, recovery would reject the WAL.
        let newest = end.segment.header.first_sequence;
        files::mark_newest(&*self.disk, &self.identity.directory, newest, &[previous])
            .map_err(|error| self.fail(error))
    }

    /// Fsyncs the WAL up to `end`. Needs no writer lock, because earlier segments were fsynced when
    /// they were closed.
    fn sync_upto(&self, end: &WrittenEnd) -> Result<(), StorageError> {
        let _exclusive = lock(&self.syncing);
        // Check under the lock: once another thread's fsync has failed, a later success proves
        // nothing.
        self.check()?;
        if self.synced.load(Ordering::Acquire) < end.segment.end().0 {
            end.file.sync().map_err(|error| self.stop_unsynced(&end.segment.name, &error))?;
            self.synced.store(end.segment.end().0, Ordering::Release);
            self.synced_sequence.store(end.last_sequence, Ordering::Release);
        }
        Ok(())
    }

    /// Makes the next record begin a new segment, however small the current one is.
    pub(crate) fn close_segment(&self) {
        lock(&self.staging).must_roll = true;
    }

    /// Sets the policy for later commits. Call [`Wal::sync`] first, or earlier commits keep only
    /// the old guarantee.
    pub(crate) fn set_sync(&mut self, policy: SyncPolicy) {
        self.options.sync = policy;
    }

    /// Returns `true` if the record at `at` is not committed yet, so a response that depends on it
    /// must wait. Under [`SyncPolicy::Always`] that includes a written record until its fsync.
    pub fn is_staged(&self, at: Location) -> bool {
        self.committed() < WalPosition::from(at)
    }

    /// Returns the last sequence number that is certain to survive a power loss.
    pub(crate) fn synced_sequence(&self) -> u64 {
        self.synced_sequence.load(Ordering::Acquire)
    }

    /// Returns how far the WAL is appended, written and synced.
    pub(crate) fn progress(&self) -> WalProgress {
        let writer = lock(&self.writer);
        let appended = lock(&self.staging).last_sequence;
        WalProgress { appended, written: writer.end.last_sequence, synced: self.synced_sequence() }
    }

    /// Stops the WAL after a failed write to the file `name`. Returns the error that all later
    /// writes will get.
    pub(crate) fn stop(&self, name: &str, error: &io::Error) -> StorageError {
        self.fail(StorageError::writing(name, error))
    }

    /// Like [`Wal::stop`], for a failed fsync. Leaves a marker file, so that recovery treats a torn
    /// write as data loss.
    pub(crate) fn stop_unsynced(&self, name: &str, error: &io::Error) -> StorageError {
        // Write the marker first, because the process may exit as soon as another thread sees the
        // failure.
        files::mark_unsynced(&*self.disk, &self.identity.directory);
        self.stop(name, error)
    }

    /// Stops the WAL if `error` reports corruption, because recovery would drop any record appended
    /// after it.
    #[cold]
    pub(super) fn stop_if_damaged(&self, error: &StorageError) {
        if matches!(error, StorageError::Damaged { .. }) {
            self.fail(error.clone());
        }
    }

    /// Returns the error that stopped the WAL.
    pub(crate) fn failure(&self) -> Option<StorageError> {
        self.failure.get().cloned()
    }

    /// Returns an error if the WAL has stopped.
    #[inline]
    pub(super) fn check(&self) -> Result<(), StorageError> {
        match self.failure.get() {
            Some(failure) => Err(failure.clone()),
            None => Ok(()),
        }
    }

    /// Stops the WAL until it is reopened. Only the first failure is kept, and it is returned.
    pub(super) fn fail(&self, failure: StorageError) -> StorageError {
        let failure = match failure {
            // Report these as write failures, because their usual hints do not help a stopped WAL.
            StorageError::Permission { path, why } => StorageError::FlushFailed { file: path, why },
            StorageError::Unreadable { path, why } => StorageError::FlushFailed {
                file: path,
                why: format!("it needed a read, which failed: {why}"),
            },
            other => other,
        };
        self.failure.get_or_init(|| failure).clone()
    }
}

/// The settings of a WAL.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// The sync policy.
    pub sync: SyncPolicy,
    /// The size limit of a segment (64 MiB by default). A larger record gets a segment of its own.
    pub segment_bytes: u32,
    /// `--recover prefix`: open a corrupt WAL anyway, and keep the records before the corruption.
    pub recover_prefix: bool,
    /// Setting this flag aborts a long replay with [`StorageError::Interrupted`].
    pub interrupt: InterruptFlag,
    /// The last sequence number at a clean shutdown, which has synced all files. A WAL that still
    /// ends there opens without an fsync.
    pub closed_at: Option<u64>,
}

impl Default for WalOptions {
    fn default() -> WalOptions {
        WalOptions {
            sync: SyncPolicy::default(),
            segment_bytes: 64 << 20,
            recover_prefix: false,
            interrupt: Default::default(),
            closed_at: None,
        }
    }
}

/// The node that a WAL belongs to.
#[derive(Clone, Debug)]
pub struct WalIdentity {
    /// The node's directory, relative to the data directory. It has the name of the node.
    pub directory: String,
    /// The node's unique id, which is stored in every segment header and seeds every checksum.
    pub uid: u64,
}

/// The location of a record. Locations sort in WAL order.
///
/// The output of a compaction gets a new ordinal, which sorts in place of the first segment that it
/// replaces. A location from before the compaction therefore never points into the new file:
/// reading it fails with [`StorageError::SegmentReplaced`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Location {
    /// The segment's ordinal, which is valid only in this process.
    pub segment: u32,
    /// The offset of the record's first byte in the segment.
    pub offset: u32,
    /// The length of the whole record, in bytes.
    pub length: u32,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "byte {} of segment {}", self.offset, self.segment)
    }
}

/// A position between two records. Committing it commits every record before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct WalPosition(u64);

impl WalPosition {
    /// Packs a segment's ordinal and an offset into one word, so that it fits an atomic.
    fn new(segment: u32, offset: u32) -> WalPosition {
        WalPosition(u64::from(segment) << 32 | u64::from(offset))
    }

    fn segment(self) -> u32 {
        (self.0 >> 32) as u32
    }

    fn offset(self) -> u32 {
        self.0 as u32
    }
}

impl From<Location> for WalPosition {
    /// Returns the end of the record.
    fn from(at: Location) -> WalPosition {
        WalPosition::new(at.segment, at.offset.saturating_add(at.length))
    }
}

/// The highest sequence number at each stage of the write path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WalProgress {
    /// Appended in memory.
    pub appended: u64,
    /// Written to the OS, so safe from a process crash.
    pub written: u64,
    /// Fsynced, so safe from a power loss.
    pub synced: u64,
}

/// Records that have a sequence number and a location, but are not written yet. Callers commit what
/// they append, so the operations in flight bound the buffer.
#[derive(Debug)]
struct Staging {
    batch: StagedBatch,
    /// The segment that takes the next record. Its length includes the staged records.
    segment: Segment,
    last_sequence: u64,
    /// If `true`, the next record begins a new segment.
    must_roll: bool,
}

/// The bytes of the next write.
#[derive(Debug, Default)]
struct StagedBatch {
    bytes: Vec<u8>,
    rolls: Vec<Roll>,
}

/// A rollover to a new segment within a [`StagedBatch`].
#[derive(Debug)]
struct Roll {
    /// The index in the batch's bytes at which the records of `next` begin.
    at: usize,
    next: Segment,
}

/// The state of the write path. Only the thread that holds its lock appends to the open segment.
#[derive(Debug)]
struct WalWriter {
    end: WrittenEnd,
    /// An empty buffer to swap with the staging buffer.
    spare: Vec<u8>,
}

/// The end of the written WAL: its last segment and its last record.
#[derive(Clone, Debug)]
struct WrittenEnd {
    segment: Segment,
    file: Arc<dyn DiskFile>,
    last_sequence: u64,
}

/// Returns the initial ordinal of the segment at `index`.
fn ordinal(index: usize) -> u32 {
    (index as u32) << GENERATION_BITS
}

/// The time between fsyncs under [`SyncPolicy::Interval`].
pub const SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// The low bits of an ordinal count compactions. The other 28 number the segments: 16 PiB of full
/// ones per process.
const GENERATION_BITS: u32 = 4;
/// No segment grows beyond this, whatever the options say, so that offsets fit into a `u32`.
const MAX_SEGMENT_BYTES: u32 = 1 << 31;
/// The capacity that a buffer keeps between commits: enough for a burst, but not for the largest
/// value ever seen.
const MAX_SPARE_BYTES: usize = 1 << 20;

#[cfg(test)]
pub(super) mod testing;
#[cfg(test)]
mod tests;
