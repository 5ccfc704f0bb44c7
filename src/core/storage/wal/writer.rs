//! The write path: staging records in a buffer, writing the buffer, and syncing.

use std::mem;

use super::segments::Segment;
use super::{GENERATION_BITS, Location, SYNC_INTERVAL, SyncPolicy, Wal, WalPosition, decode_whole, files};
use crate::storage::disk::DiskFile;
use crate::storage::record::{self, HEADER_BYTES, MAX_RECORD_BYTES, Record, RecordBody, SegmentHeader};
use crate::storage::{StorageError, lock, try_lock};
use crate::types::sync::Arc;
use crate::types::sync::atomic::Ordering;
use crate::types::{Epoch, Time};

/// Records that have a sequence number and a location, but are not written yet.
#[derive(Debug)]
pub struct Staging {
    pub batch: StagedBatch,
    /// The segment that takes the next record. Its length includes the staged records.
    pub segment: Segment,
    pub last_sequence: u64,
    /// If `true`, the next record begins a new segment.
    pub is_full: bool,
}

/// The bytes of the next write.
#[derive(Debug, Default)]
pub struct StagedBatch {
    bytes: Vec<u8>,
    /// New segments, each with the index in `bytes` at which it begins.
    rolls: Vec<(usize, Segment)>,
}

/// The right to write to the log.
#[derive(Debug)]
pub struct WalWriter {
    pub end: WrittenEnd,
    /// An empty buffer, to swap with the one that is being staged into.
    pub spare: Vec<u8>,
}

/// The end of the written log: its last segment and its last record.
#[derive(Clone, Debug)]
pub struct WrittenEnd {
    pub segment: Segment,
    pub file: Arc<dyn DiskFile>,
    pub last_sequence: u64,
}

impl Wal {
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

    /// Makes the next record begin a new segment, however small the current one is.
    pub(crate) fn close_segment(&self) {
        lock(&self.staging).is_full = true;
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

    pub(super) fn commit_as(&self, writer: &mut WalWriter, position: WalPosition) -> Result<(), StorageError> {
        // The previous holder of the writer may have committed this position along with its own.
        if self.committed() >= position {
            return Ok(());
        }
        self.write_staged(writer)?;
        if self.syncs_on_commit() { self.sync_upto(&writer.end) } else { Ok(()) }
    }

    /// Returns `true` if the record at `at` is not committed yet. An answer that depends on it must wait for its commit.
    pub fn is_staged(&self, at: Location) -> bool {
        self.committed() < WalPosition::from(at)
    }

    /// Returns the last file and its length; `None` while records are staged, and after a failure.
    pub(crate) fn written_end(&self) -> Option<(Arc<str>, u64)> {
        self.with_staged(|parts| match parts {
            [(segment, [])] => Some((Arc::clone(&segment.name), segment.bytes.into())),
            _ => None,
        })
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

    /// Changes the policy of later commits. Sync first, or earlier commits keep only what the old policy has promised.
    pub(crate) fn set_sync(&mut self, policy: SyncPolicy) {
        self.options.sync = policy;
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

    /// Like [`Wal::read`], but a staged record stays staged. Writing it early would change what a crash takes.
    pub fn peek(&self, at: Location) -> Result<Record, StorageError> {
        let staged = self.with_staged(|parts| {
            let (segment, bytes) = parts.iter().find(|(segment, _)| segment.ordinal == at.segment)?;
            let start = at.offset.checked_sub(segment.bytes)?;
            Some(decode_whole(&bytes[start as usize..][..at.length as usize], segment, at))
        });
        staged.unwrap_or_else(|| self.read(at))
    }

    /// Like [`Wal::read_each`], but staged records stay staged.
    pub(crate) fn peek_each(&self, locations: &[Location], visit: &mut dyn FnMut(Record)) -> Result<(), StorageError> {
        let written = WalPosition(self.written.load(Ordering::Acquire));
        let (written, staged) = locations.split_at(locations.partition_point(|at| WalPosition::from(*at) <= written));
        self.read_each(written, visit)?;
        staged.iter().try_for_each(|at| self.peek(*at).map(&mut *visit))
    }

    /// Passes every record that is not written yet to `visit`, in order.
    ///
    /// # Errors
    /// The log has failed, so that some of them may be gone.
    pub(crate) fn scan_staged(&self, visit: &mut dyn FnMut(Location, Record)) -> Result<(), StorageError> {
        self.check()?;
        self.with_staged(|parts| {
            for (mut segment, mut bytes) in parts.iter().cloned() {
                while !bytes.is_empty() {
                    let decoded = record::decode(bytes, segment.seed);
                    let (record, length) =
                        decoded.map_err(|error| StorageError::damaged(&segment.name, segment.bytes, error))?;
                    visit(segment.allocate(length as u32), record);
                    bytes = &bytes[length..];
                }
            }
            Ok(())
        })
    }

    /// Calls `look` with the staged bytes of each segment. The segment's length is the offset at which they begin.
    fn with_staged<T>(&self, look: impl FnOnce(&[(Segment, &[u8])]) -> T) -> T {
        // With the writer locked, no batch is on its way from the buffer to the file.
        let writer = lock(&self.writer);
        let staging = lock(&self.staging);
        // After a failed write, the buffer no longer begins where the file ends.
        if self.check().is_err() {
            return look(&[]);
        }

        let StagedBatch { bytes, rolls } = &staging.batch;
        let starts = [(0, &writer.end.segment)].into_iter().chain(rolls.iter().map(|(start, next)| (*start, next)));
        let ends = rolls.iter().map(|(start, _)| *start).chain([bytes.len()]);
        look(&Vec::from_iter(starts.zip(ends).map(|((start, segment), end)| (segment.clone(), &bytes[start..end]))))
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
}

/// No segment grows beyond this, whatever the options say, so that offsets fit into a `u32`.
const MAX_SEGMENT_BYTES: u32 = 1 << 31;
/// The capacity that a buffer keeps between commits: enough for a burst, but not for the largest value ever seen.
const MAX_SPARE_BYTES: usize = 1 << 20;
