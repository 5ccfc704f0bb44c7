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
mod reader;
mod recovery;
mod rescan;
mod segments;
mod writer;

use std::{fmt, io};

use super::disk::{Disk, DiskFile};
use super::record::{self, Record, RecordError};
use super::{StorageError, lock};
use crate::types::sync::atomic::{AtomicU64, Ordering};
use crate::types::sync::{Arc, InterruptFlag, Mutex, OnceLock};
use crate::types::{Duration, named_enum};
pub(crate) use compaction::CompactionWriter;
pub use rescan::{NewRecords, WalFollower, WalSize};
use segments::{Segment, SegmentMap};
use writer::{StagedBatch, Staging, WalWriter};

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

/// The report of a log's recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WalRecovery {
    /// The number of records kept.
    pub records: u64,
    /// The last sequence number.
    pub last_sequence: u64,
    /// The incomplete end that was cut off.
    pub torn: Option<TornTail>,
    /// The copy of the damaged file that `--recover prefix` made.
    pub set_aside: Option<String>,
    /// `true` if the newest segment was missing, and `--recover prefix` has kept the others.
    pub lacks_end: bool,
    /// The error of a full disk, if the log starts out stopped.
    pub failure: Option<StorageError>,
}

/// The bytes that recovery cut off the end of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// Their number.
    pub bytes: u64,
    /// The sequence number of the record before them.
    pub after: u64,
    /// `true` if they can be the beginning of a single record.
    pub is_one_record: bool,
}

impl WalRecovery {
    /// Returns the note for the user about the node `label`, or `None` if nothing was lost.
    pub fn note(&self, label: &str) -> Option<String> {
        let kept = format!("{} records kept", self.records);
        let rest = "the node recovers the rest from other replicas, if there are any";
        if let Some(file) = &self.set_aside {
            return Some(format!("note: {label}: moved the damaged file to {file}. {kept}; {rest}."));
        }
        if self.lacks_end {
            return Some(format!("note: {label}: its newest segment is missing. {kept}; {rest}."));
        }

        let TornTail { bytes, after, is_one_record } = self.torn?;
        let what = if is_one_record { "last record" } else { "end" };
        Some(format!("note: {label}: dropped an incomplete {what} ({bytes} bytes after seq {after}). {kept}."))
    }
}

/// The size and state of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentInfo {
    /// The ordinal, as in a [`Location`].
    pub segment: u32,
    /// The written bytes, including the header, but not the trailer of a merged segment.
    pub bytes: u32,
    /// `true` if it takes no more appends.
    pub closed: bool,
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

    /// Reads a record and verifies its checksum. A staged record is written first.
    ///
    /// # Errors
    /// [`StorageError::SegmentReplaced`] if a merge has moved the record since `at` was looked up; E101 if it is damaged.
    pub fn read(&self, at: Location) -> Result<Record, StorageError> {
        let length = at.length.min(record::MAX_RECORD_BYTES as u32);
        let mut bytes = vec![0; length as usize];
        let segment = self.read_bytes(Location { length, ..at }, &mut bytes)?;
        decode_whole(&bytes, &segment, at)
    }

    /// Like [`Wal::read`], for `locations` in ascending order. One call to the disk reads records that lie close together.
    pub(crate) fn read_each(&self, locations: &[Location], visit: &mut dyn FnMut(Record)) -> Result<(), StorageError> {
        self.read_chunks(locations, |nth, segment, bytes| decode_whole(bytes, segment, locations[nth]).map(&mut *visit))
    }

    /// Like [`Wal::read_each`], but `visit` gets the index of each location, and the verified bytes of its record.
    pub(crate) fn copy_each(
        &self,
        locations: &[Location],
        visit: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<(), StorageError> {
        self.read_chunks(locations, |nth, segment, bytes| {
            let damaged = |error| StorageError::damaged(&segment.name, locations[nth].offset, error);
            record::verify(bytes, segment.seed).map(|()| visit(nth, bytes)).map_err(damaged)
        })
    }

    fn read_chunks(
        &self,
        locations: &[Location],
        mut visit: impl FnMut(usize, &Segment, &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut bytes = Vec::new();
        let mut done = 0;
        while let Some(&first) = locations.get(done) {
            let is_near = |[previous, at]: &&[Location; 2]| {
                at.segment == first.segment
                    && at.offset - first.offset < READ_CHUNK_BYTES
                    && at.offset - previous.offset < previous.length + MAX_GAP_BYTES
            };
            let last = done + locations[done..].array_windows().take_while(is_near).count();
            let length = locations[last].offset - first.offset + locations[last].length;
            bytes.resize(length as usize, 0);
            let segment = self.read_bytes(Location { length, ..first }, &mut bytes)?;
            for (nth, at) in (done..).zip(&locations[done..=last]) {
                visit(nth, &segment, &bytes[(at.offset - first.offset) as usize..][..at.length as usize])?;
            }
            done = last + 1;
        }
        Ok(())
    }

    /// Fills `bytes`, which has the length of `at`. Returns their segment.
    #[inline]
    fn read_bytes(&self, at: Location, bytes: &mut [u8]) -> Result<Segment, StorageError> {
        if self.written.load(Ordering::Acquire) < WalPosition::from(at).0 {
            self.write()?;
        }

        // A merge may rename the file between the lookup of its name and its opening. A second attempt finds the new name.
        let (segment, file) = self.open_segment(at.segment).or_else(|_| self.open_segment(at.segment))?;
        let read = file.read_at(at.offset.into(), bytes);
        read.map_err(|error| StorageError::reading(&segment.name, at.offset, &error))?;
        Ok(segment)
    }

    /// Returns the name of the file that holds the record at `at`, or `None` if a merge has moved the record.
    pub(crate) fn file_of(&self, at: Location) -> Option<Arc<str>> {
        Some(self.segment(at.segment).ok()?.name)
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

    /// Returns all segments, oldest first.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        let written = self.written.load(Ordering::Acquire);
        let written_segment = (written >> 32) as u32;
        let written_offset = written as u32;

        let all = &lock(&self.segments).all;
        let info = |(index, &Segment { ordinal, bytes, .. }): (usize, &Segment)| {
            // Writes do not update the map, so its length of the open segment is out of date.
            let bytes = if ordinal == written_segment { written_offset } else { bytes };
            SegmentInfo { segment: ordinal, bytes, closed: index + 1 < all.len() }
        };
        all.values().enumerate().map(info).collect()
    }

    /// Returns the written bytes of all segments.
    pub fn bytes(&self) -> u64 {
        self.segments().iter().map(|segment| u64::from(segment.bytes)).sum()
    }

    fn segment(&self, ordinal: u32) -> Result<Segment, StorageError> {
        lock(&self.segments).all.get(&ordinal).cloned().ok_or_else(|| self.replaced(ordinal))
    }

    /// Returns a segment with its file, which is opened if necessary.
    fn open_segment(&self, ordinal: u32) -> Result<(Segment, Arc<dyn DiskFile>), StorageError> {
        let mut segments = lock(&self.segments);
        let segment = segments.all.get(&ordinal).cloned().ok_or_else(|| self.replaced(ordinal))?;
        if let Some(file) = segments.file(ordinal) {
            return Ok((segment, file));
        }

        // Opening a file must not block the readers of other files.
        drop(segments);
        let file = segment.open(&*self.disk)?;
        lock(&self.segments).keep_open(ordinal, &file);
        Ok((segment, file))
    }

    fn replaced(&self, segment: u32) -> StorageError {
        StorageError::SegmentReplaced { directory: self.identity.directory.clone(), segment }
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

/// Decodes the `bytes` from the location `at`, which must be exactly one record.
#[inline]
fn decode_whole(bytes: &[u8], segment: &Segment, at: Location) -> Result<Record, StorageError> {
    match record::decode(bytes, segment.seed) {
        Ok((record, length)) if length == bytes.len() => Ok(record),
        Ok(_) => Err(StorageError::damaged(&segment.name, at.offset, RecordError::Length)),
        Err(error) => Err(StorageError::damaged(&segment.name, at.offset, error)),
    }
}

/// Returns the ordinal of the log's segment number `index`, before any merge.
fn ordinal(index: usize) -> u32 {
    (index as u32) << GENERATION_BITS
}

/// The time between two syncs under the policy `interval`.
pub const SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// [`Wal::read_each`] reads the records that begin within this many bytes at once.
const READ_CHUNK_BYTES: u32 = 256 << 10;
/// It reads across a gap of up to so many bytes. Copying more takes longer than another system call.
const MAX_GAP_BYTES: u32 = 8 << 10;
/// The low bits of an ordinal count merges. The other 28 number the segments of one process: 16 PiB of full ones.
const GENERATION_BITS: u32 = 4;

#[cfg(test)]
pub(super) mod testing;
#[cfg(test)]
mod tests;
