//! A node's write-ahead log. Records are staged in memory, written by a commit, and synced as the policy says.
//!
//! [`Wal::append`] encodes a record into a buffer, without I/O. [`Wal::commit`] takes that buffer and writes it. Other
//! threads stage into a second buffer meanwhile, and one write then serves them all (group commit). The buffers need no
//! limit: callers commit what they append, so the operations in flight bound them.
//!
//! Two rules let recovery tell a crash from damage. A full segment is synced before the next one is created. And every
//! record carries the highest sequence number that was known to be synced when it was staged.
//!
//! After the first failed write or sync the log has *failed* for good. It acknowledges nothing more, not even records
//! that were committed before, because a failed sync may have lost bytes that the system had accepted. Reads go on.
//!
//! The lock order is `writer`, `syncing`, `staging`, `segments`. Only the first two are held during I/O, and the sync of
//! the policy `interval` holds only `syncing`.

mod compaction;
pub(super) mod files;
mod lookup;
mod reader;
mod recovery;
mod rescan;
mod segments;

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
    /// The policy for syncing the log to the disk. It decides which acknowledged writes survive a power loss.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub enum SyncPolicy {
        /// Before every acknowledgement.
        Always = "always",
        /// Every 100 ms.
        #[default]
        Interval = "interval",
        /// Only when a segment is full, when the log is opened, and on request. The operating system decides about the
        /// rest.
        Never = "never",
    }
}

/// The log of one node. It is thread-safe.
#[derive(Debug)]
pub struct Wal {
    disk: Arc<dyn Disk>,
    identity: WalIdentity,
    options: WalOptions,
    segments: Mutex<SegmentMap>,
    staging: Mutex<Staging>,
    writer: Mutex<WalWriter>,
    /// Held during every sync. Of two concurrent syncs only one is told of an error; the other would report success.
    syncing: Mutex<()>,
    /// The [`WalPosition`] up to which the operating system has the log.
    written: AtomicU64,
    /// The [`WalPosition`] up to which the disk has the log.
    synced: AtomicU64,
    /// The last sequence number that the disk has.
    synced_sequence: AtomicU64,
    /// The time of the last sync of the policy `interval`.
    last_sync: AtomicU64,
    failure: OnceLock<StorageError>,
}

impl Wal {
    /// Opens or creates the log, and passes every record to `replay` in order. They are durable when this returns,
    /// unless [`WalRecovery::failure`] is set.
    ///
    /// # Errors
    /// If the log is refused, nothing on disk has changed, except that an empty directory may have been created. The
    /// caller must forget the records that `replay` got.
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: WalIdentity,
        options: WalOptions,
        replay: &mut dyn FnMut(Location, Record),
    ) -> Result<(Wal, WalRecovery), StorageError> {
        let (closed, end, report) = recovery::recover(&*disk, &identity, &options, replay)?;
        let segment = end.segment.clone();
        let last_sequence = end.last_sequence;
        let all = closed.into_iter().chain([segment.clone()]).map(|segment| (segment.ordinal, segment)).collect();

        // Recovery has synced all that it kept, so the log starts out written and synced to its end.
        let wal = Wal {
            disk,
            identity,
            options,
            written: AtomicU64::new(segment.end().0),
            synced: AtomicU64::new(segment.end().0),
            synced_sequence: AtomicU64::new(last_sequence),
            segments: Mutex::new(SegmentMap { all, files: vec![(segment.ordinal, Arc::clone(&end.file))] }),
            staging: Mutex::new(Staging { batch: StagedBatch::default(), segment, last_sequence, is_full: false }),
            writer: Mutex::new(WalWriter { end, spare: Vec::new() }),
            syncing: Mutex::new(()),
            last_sync: AtomicU64::new(0),
            failure: report.failure.clone().map_or_else(OnceLock::new, OnceLock::from),
        };
        Ok((wal, report))
    }

    /// Stages a record: assigns its sequence number and location, and buffers its bytes. Does no I/O.
    ///
    /// # Errors
    /// E120 or E121 if the log has failed, E131 if the record is too large.
    pub fn append(&self, epoch: Epoch, body: &RecordBody) -> Result<Location, StorageError> {
        self.check()?;
        let len = record::encoded_len(body);
        if len > MAX_RECORD_BYTES {
            return Err(StorageError::RecordTooLarge { len, max: MAX_RECORD_BYTES });
        }

        let Staging { batch, segment, last_sequence, is_full } = &mut *lock(&self.staging);
        let fits = segment.bytes.saturating_add(len as u32) <= self.options.segment_bytes.min(MAX_SEGMENT_BYTES);
        // An empty segment takes any record. Its successor would begin at the same number, and so have the same name.
        let has_records = segment.bytes > HEADER_BYTES as u32;
        if has_records && (*is_full || !fits) {
            let header = SegmentHeader::after(self.identity.uid, *last_sequence, epoch);
            *segment = Segment::new(&self.identity.directory, segment.ordinal + (1 << GENERATION_BITS), header);
            *is_full = false;
            batch.rolls.push((batch.bytes.len(), segment.clone()));
        }

        *last_sequence += 1;
        record::encode(&mut batch.bytes, segment.seed, *last_sequence, self.synced_sequence(), epoch, body);
        Ok(segment.allocate(len as u32))
    }

    /// Writes the staged records, unless `position` is committed already. Under the policy `always` it syncs them too.
    ///
    /// Concurrent callers share one write (group commit).
    ///
    /// # Errors
    /// The first failure stops the log. Every later call returns it too, even for a position that was committed before.
    pub fn commit(&self, position: WalPosition) -> Result<(), StorageError> {
        if self.committed() < position {
            self.commit_as(&mut lock(&self.writer), position)?;
        }
        // Checked last: nothing may be acknowledged after another thread has met a failure.
        self.check()
    }

    /// Like [`Wal::commit`], but returns `None` instead of waiting for another writer.
    pub(crate) fn try_commit(&self, position: WalPosition) -> Option<Result<(), StorageError>> {
        if self.committed() < position {
            let mut writer = try_lock(&self.writer)?;
            if let Err(error) = self.commit_as(&mut writer, position) {
                return Some(Err(error));
            }
        }
        Some(self.check())
    }

    fn commit_as(&self, writer: &mut WalWriter, position: WalPosition) -> Result<(), StorageError> {
        // The previous holder of the writer may have committed this position along with its own.
        if self.committed() >= position {
            return Ok(());
        }
        self.write_staged(writer)?;
        if self.syncs_on_commit() { self.sync_upto(&writer.end) } else { Ok(()) }
    }

    /// Writes all staged records, without a sync.
    pub(crate) fn write(&self) -> Result<(), StorageError> {
        self.write_staged(&mut lock(&self.writer))
    }

    /// Writes and syncs all staged records, under every policy.
    pub fn sync(&self) -> Result<(), StorageError> {
        let mut writer = lock(&self.writer);
        self.write_staged(&mut writer)?;
        self.sync_upto(&writer.end)
    }

    /// Runs the sync of the policy `interval` if it is due at `now`. It is due at once if the clock went backwards.
    pub fn maintain(&self, now: Time) -> Result<(), StorageError> {
        let last = self.last_sync.load(Ordering::Acquire);
        // Of several threads that find the sync due, only the one that wins the exchange runs it.
        let is_due = self.options.sync == SyncPolicy::Interval
            && !(last..last.saturating_add(SYNC_INTERVAL.as_micros())).contains(&now.0)
            && self.last_sync.compare_exchange(last, now.0, Ordering::AcqRel, Ordering::Acquire).is_ok();
        if is_due { self.end_interval() } else { self.check() }
    }

    /// Syncs the written records if the policy is `interval`. Appends and commits go on meanwhile.
    pub(crate) fn end_interval(&self) -> Result<(), StorageError> {
        if self.options.sync != SyncPolicy::Interval {
            return self.check();
        }
        // A copy of the end, so that the writer is not locked during the sync.
        let end = lock(&self.writer).end.clone();
        self.sync_upto(&end)
    }

    fn syncs_on_commit(&self) -> bool {
        self.options.sync == SyncPolicy::Always
    }

    fn committed(&self) -> WalPosition {
        let position = if self.syncs_on_commit() { &self.synced } else { &self.written };
        WalPosition(position.load(Ordering::Acquire))
    }

    fn write_staged(&self, WalWriter { end, spare }: &mut WalWriter) -> Result<(), StorageError> {
        self.check()?;

        // The lock is held only for the swap, so that other threads can stage records during the I/O.
        let mut staging = lock(&self.staging);
        let batch = mem::replace(&mut staging.batch, StagedBatch { bytes: mem::take(spare), rolls: Vec::new() });
        let last_sequence = staging.last_sequence;
        drop(staging);

        let mut start = 0;
        for (roll_at, next) in batch.rolls {
            self.write_bytes(end, &batch.bytes[start..roll_at], next.header.previous_last)?;
            self.roll(end, next)?;
            start = roll_at;
        }
        self.write_bytes(end, &batch.bytes[start..], last_sequence)?;

        *spare = batch.bytes;
        spare.clear();
        spare.shrink_to(MAX_SPARE_BYTES);
        Ok(())
    }

    /// Appends whole records to the last segment. The last of them has the number `last_sequence`.
    fn write_bytes(&self, end: &mut WrittenEnd, bytes: &[u8], last_sequence: u64) -> Result<(), StorageError> {
        if bytes.is_empty() {
            return Ok(());
        }

        if let Err(error) = end.file.append(bytes) {
            let failure = StorageError::writing(&end.segment.name, &error);
            if matches!(failure, StorageError::DiskFull { .. }) {
                // The next start would report the part that did fit as a torn write. If this fails, that start cuts it.
                let _ = end.file.truncate(end.segment.bytes.into());
                // A stopped log syncs no more, and earlier records may be acknowledged. A failure stops the log too.
                let _ = self.sync_upto(end);
            }
            return Err(self.fail(failure));
        }

        end.segment.bytes += bytes.len() as u32;
        end.last_sequence = last_sequence;
        self.written.store(end.segment.end().0, Ordering::Release);
        Ok(())
    }

    /// Closes the last segment and creates the next one.
    fn roll(&self, end: &mut WrittenEnd, next: Segment) -> Result<(), StorageError> {
        // Under every policy, because recovery takes a bad record in a closed segment for damage.
        self.sync_upto(end)?;
        lock(&self.segments).all.insert(end.segment.ordinal, end.segment.clone());

        end.file = next.create(&*self.disk, &self.identity.directory).map_err(|error| self.fail(error))?;
        let closed = mem::replace(&mut end.segment, next).header.first_sequence;
        lock(&self.segments).insert(&end.segment, &end.file);

        // The marker comes last: if it named a segment that a crash has taken, recovery would refuse the log.
        let newest = end.segment.header.first_sequence;
        files::mark_newest(&*self.disk, &self.identity.directory, newest, &[closed]).map_err(|error| self.fail(error))
    }

    /// Syncs the log up to `end`. It needs no lock on the writer: earlier segments were synced when they were closed.
    fn sync_upto(&self, end: &WrittenEnd) -> Result<(), StorageError> {
        let _exclusive = lock(&self.syncing);
        // Checked under the lock: after another thread's sync has failed, a success of this one would prove nothing.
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
        lock(&self.staging).is_full = true;
    }

    /// Changes the policy of later commits. Sync first, or earlier commits keep only what the old policy has promised.
    pub(crate) fn set_sync(&mut self, policy: SyncPolicy) {
        self.options.sync = policy;
    }

    /// Returns `true` if the record at `at` is not committed yet. An answer that depends on it must wait for its commit.
    pub fn is_staged(&self, at: Location) -> bool {
        self.committed() < WalPosition::from(at)
    }

    /// Returns the last sequence number that is certain to survive a power loss.
    pub(crate) fn synced_sequence(&self) -> u64 {
        self.synced_sequence.load(Ordering::Acquire)
    }

    /// Returns how far the log is appended, written and synced.
    pub(crate) fn progress(&self) -> WalProgress {
        let writer = lock(&self.writer);
        let appended = lock(&self.staging).last_sequence;
        WalProgress { appended, written: writer.end.last_sequence, synced: self.synced_sequence() }
    }

    /// Stops the log because the file `name` cannot be written. Returns the log's error from now on.
    pub(crate) fn stop(&self, name: &str, error: &io::Error) -> StorageError {
        self.fail(StorageError::writing(name, error))
    }

    /// Like [`Wal::stop`], after a sync has failed. The next start then takes a torn end for lost writes.
    pub(crate) fn stop_unsynced(&self, name: &str, error: &io::Error) -> StorageError {
        // The marker comes first, because the process may end as soon as another thread sees the failure.
        files::mark_unsynced(&*self.disk, &self.identity.directory);
        self.stop(name, error)
    }

    /// Stops the log if `error` says that it is damaged. The next start would keep no record behind the damage.
    #[cold]
    pub(super) fn stop_if_damaged(&self, error: &StorageError) {
        if matches!(error, StorageError::Damaged { .. }) {
            self.fail(error.clone());
        }
    }

    /// Returns the error that stopped the log.
    pub(crate) fn failure(&self) -> Option<StorageError> {
        self.failure.get().cloned()
    }

    /// Returns an error if the log has failed.
    #[inline]
    pub(super) fn check(&self) -> Result<(), StorageError> {
        match self.failure.get() {
            Some(failure) => Err(failure.clone()),
            None => Ok(()),
        }
    }

    /// Stops the log for good. The first failure is the one that is kept and returned.
    pub(super) fn fail(&self, failure: StorageError) -> StorageError {
        let failure = match failure {
            // A running log stops on this as on any other failure. Advice about `--data-dir` would not help.
            StorageError::Permission { path, why } => StorageError::FlushFailed { file: path, why },
            // Nor would another try, which is the advice for a failed read.
            StorageError::Unreadable { path, why } => {
                StorageError::FlushFailed { file: path, why: format!("it needed a read, which failed: {why}") }
            }
            other => other,
        };
        self.failure.get_or_init(|| failure).clone()
    }
}

/// The settings of a log.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// The sync policy.
    pub sync: SyncPolicy,
    /// The size limit of a segment (64 MiB by default). A larger record gets a segment of its own.
    pub segment_bytes: u32,
    /// `--recover prefix`: keep the good prefix of a damaged log instead of refusing to open it.
    pub recover_prefix: bool,
    /// Once this is set, a long replay ends with [`StorageError::Interrupted`].
    pub interrupt: InterruptFlag,
}

impl Default for WalOptions {
    fn default() -> WalOptions {
        WalOptions {
            sync: SyncPolicy::default(),
            segment_bytes: 64 << 20,
            recover_prefix: false,
            interrupt: Default::default(),
        }
    }
}

/// The node that a log belongs to.
#[derive(Clone, Debug)]
pub struct WalIdentity {
    /// The node's directory below the disk's root: its label.
    pub directory: String,
    /// The node's unique number. It is in every header and seeds every checksum.
    pub uid: u64,
}

/// The location of a record. Locations are ordered as the log is.
///
/// A merged segment gets a new ordinal that sorts where its first input did. So a stale location never points into the
/// output: reading it fails with [`StorageError::SegmentReplaced`].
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
    fn new(segment: u32, offset: u32) -> WalPosition {
        WalPosition(u64::from(segment) << 32 | u64::from(offset))
    }
}

impl From<Location> for WalPosition {
    /// Returns the end of the record.
    fn from(at: Location) -> WalPosition {
        WalPosition::new(at.segment, at.offset.saturating_add(at.length))
    }
}

/// The last sequence number at each step of a record's way to the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WalProgress {
    /// The process has the records up to here.
    pub appended: u64,
    /// The operating system has these, so they survive a kill.
    pub written: u64,
    /// The disk has these, so they survive a power loss.
    pub synced: u64,
}

/// Records that have a sequence number and a location, but are not written yet.
#[derive(Debug)]
struct Staging {
    batch: StagedBatch,
    /// The segment that takes the next record. Its length includes the staged records.
    segment: Segment,
    last_sequence: u64,
    /// If `true`, the next record begins a new segment.
    is_full: bool,
}

/// The bytes of the next write.
#[derive(Debug, Default)]
struct StagedBatch {
    bytes: Vec<u8>,
    /// New segments, each with the index in `bytes` at which it begins.
    rolls: Vec<(usize, Segment)>,
}

/// The right to write to the log.
#[derive(Debug)]
struct WalWriter {
    end: WrittenEnd,
    /// An empty buffer, to swap with the one that is being staged into.
    spare: Vec<u8>,
}

/// The end of the written log: its last segment and its last record.
#[derive(Clone, Debug)]
struct WrittenEnd {
    segment: Segment,
    file: Arc<dyn DiskFile>,
    last_sequence: u64,
}

/// Returns the ordinal of the log's segment number `index`, before any merge.
fn ordinal(index: usize) -> u32 {
    (index as u32) << GENERATION_BITS
}

/// The time between two syncs under the policy `interval`.
pub const SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// The low bits of an ordinal count merges. The other 28 number the segments of one process: 16 PiB of full ones.
const GENERATION_BITS: u32 = 4;
/// No segment grows beyond this, whatever the options say, so that offsets fit into a `u32`.
const MAX_SEGMENT_BYTES: u32 = 1 << 31;
/// The capacity that a buffer keeps between commits: enough for a burst, but not for the largest value ever seen.
const MAX_SPARE_BYTES: usize = 1 << 20;

#[cfg(test)]
pub(super) mod testing;
#[cfg(test)]
mod tests;
