//! Rereads a WAL's files by name, as recovery would, in two ways:
//!
//! - [`Wal::scan`] verifies that the files hold what the WAL has written, for the checkers.
//! - [`WalFollower`] returns the records that were appended since its last read, for display.

use std::collections::VecDeque;

use super::files::{self, WalFiles};
use super::reader::{ScanItem, SegmentReader};
use super::segments::Segment;
use super::{Location, Wal, WalIdentity};
use crate::storage::StorageError;
use crate::storage::disk::Disk;
use crate::storage::record::{HEADER_BYTES, Record};

impl Wal {
    /// Passes every written record to `visit`, in order. No commit or compaction may run
    /// concurrently.
    ///
    /// The WAL's own file handles would still read a file that was removed or replaced. So this
    /// lists the directory, opens each segment by its name, and compares its header and length with
    /// what was written.
    ///
    /// # Errors
    /// Reports the first file that is missing, foreign, unreadable or modified. Temporary files and
    /// loss markers are allowed, because recovery accepts them.
    pub fn scan(&self, visit: &mut dyn FnMut(Location, Record)) -> Result<(), StorageError> {
        let directory = &self.identity.directory;
        let WalFiles { segments: mut unread, unexpected, .. } =
            WalFiles::list(&*self.disk, directory)?;
        if let Some(file) = unexpected.into_iter().next() {
            if file == files::removal_name(directory) {
                return Err(StorageError::damaged(&file, 0, "it marks the log as removed"));
            }
            return Err(StorageError::Foreign { file });
        }

        for info in self.segments() {
            let segment = Segment { bytes: info.bytes, ..self.segment(info.segment)? };
            let Ok(index) = unread.binary_search(&segment.header.first_sequence) else {
                return Err(StorageError::damaged(&segment.name, 0, "the file is missing"));
            };
            unread.remove(index);
            self.scan_segment(&segment, visit)?;
        }

        if let Some(&first) = unread.first() {
            let name = files::segment_name(directory, first);
            return Err(StorageError::damaged(&name, 0, "the log has no such segment"));
        }
        Ok(())
    }

    /// Checks that a file matches what the WAL remembers of its `segment`, and passes its records
    /// to `visit`.
    fn scan_segment(
        &self,
        segment: &Segment,
        visit: &mut dyn FnMut(Location, Record),
    ) -> Result<(), StorageError> {
        let damaged = |offset, why: &str| StorageError::damaged(&segment.name, offset, why);
        let first = segment.header.first_sequence;
        let on_disk = Segment::load(&*self.disk, &self.identity, segment.ordinal, first)??;
        if on_disk.header != segment.header {
            return Err(damaged(0, "the header is corrupt"));
        }
        if on_disk.lacks_trailer {
            return Err(damaged(on_disk.bytes, "it does not end with its trailer"));
        }
        if on_disk.bytes != segment.bytes {
            let why = format!("it has {} bytes, expected {}", on_disk.bytes, segment.bytes);
            return Err(damaged(on_disk.bytes.min(segment.bytes), &why));
        }

        let mut reader = SegmentReader::open(&*self.disk, on_disk)?;
        loop {
            match reader.next()? {
                ScanItem::Record(at, record) => visit(at, record),
                ScanItem::Invalid(error) => return Err(damaged(reader.offset, &error.to_string())),
                ScanItem::End => return Ok(()),
            }
        }
    }
}

/// Follows the files of a WAL from outside, like `tail -f`. It writes nothing, and the WAL need not
/// be open.
///
/// A follower does not see staged records, and stops at a torn write. It misses changes to bytes
/// that it has already read, so create a new one after a crash.
#[derive(Debug, Default)]
pub struct WalFollower {
    /// The segments, each with the length that was read.
    segments: Vec<Segment>,
    /// The number of bytes after the last valid record.
    invalid_bytes: u64,
}

/// The size of a WAL's files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WalSize {
    /// The number of segments, up to the last valid record.
    pub segments: usize,
    /// The size of the segment headers and valid records, in bytes.
    pub bytes: u64,
    /// The remaining bytes: a torn write, or everything from the first corruption on.
    pub invalid_bytes: u64,
}

/// The records that a [`WalFollower`] has found.
#[derive(Debug, Default)]
pub struct NewRecords {
    /// `false` if the follower started from the beginning of the WAL: on the first call, and after
    /// a compaction.
    pub continues: bool,
    /// The number of new records.
    pub count: usize,
    /// The most recent new records.
    pub last: VecDeque<Record>,
}

impl WalFollower {
    /// Counts the records that are new since the previous call, and decodes the newest `limit` of
    /// them.
    pub fn read(&mut self, disk: &dyn Disk, identity: &WalIdentity, limit: usize) -> NewRecords {
        self.read_last(disk, segments_on(disk, identity), limit)
    }

    /// Like [`WalFollower::read`], for an open WAL. Using its segment list saves two thirds of the
    /// system calls.
    pub(in crate::storage) fn read_open(
        &mut self,
        disk: &dyn Disk,
        wal: &Wal,
        limit: usize,
    ) -> NewRecords {
        let mut segments = Vec::new();
        for info in wal.segments() {
            let Ok(segment) = wal.segment(info.segment) else { break };
            segments.push(Segment { bytes: info.bytes, ..segment });
        }
        self.read_last(disk, segments, limit)
    }

    fn read_last(&mut self, disk: &dyn Disk, segments: Vec<Segment>, limit: usize) -> NewRecords {
        let mut records = VecDeque::new();
        let (continues, count) = self.follow(disk, segments, limit, &mut |record| {
            records.push_back(record);
            true
        });
        // `follow` yields up to `limit` records per segment, which may be too many in all.
        records.drain(..records.len().saturating_sub(limit));
        NewRecords { continues, count, last: records }
    }

    /// Like [`WalFollower::read`], but passes the newest `limit` new records of each segment to
    /// `visit`. If `visit` returns `false`, the read stops. Returns the fields `continues` and
    /// `count` of [`NewRecords`].
    pub fn read_each(
        &mut self,
        disk: &dyn Disk,
        identity: &WalIdentity,
        limit: usize,
        visit: &mut dyn FnMut(Record) -> bool,
    ) -> (bool, usize) {
        self.follow(disk, segments_on(disk, identity), limit, visit)
    }

    /// Like [`WalFollower::read_each`], given the WAL's current `segments`.
    fn follow(
        &mut self,
        disk: &dyn Disk,
        segments: Vec<Segment>,
        limit: usize,
        visit: &mut dyn FnMut(Record) -> bool,
    ) -> (bool, usize) {
        // Continue where the previous read ended, unless the files have changed other than by
        // appends, as in a compaction.
        let old_segments = std::mem::take(&mut self.segments);
        let continues = has_only_grown(&old_segments, &segments);

        // All bytes count as invalid until a reader has passed them.
        self.invalid_bytes = segments.iter().map(|segment| u64::from(segment.bytes)).sum();
        let mut count = 0;
        for (index, segment) in segments.into_iter().enumerate() {
            let lacks_trailer = segment.lacks_trailer;
            let Ok(mut reader) = SegmentReader::open(disk, segment) else { break };
            if continues && let Some(old) = old_segments.get(index) {
                reader.offset = old.bytes;
            }

            count += reader.skip_all_but(limit).unwrap_or(0);
            while let Ok(ScanItem::Record(_, record)) = reader.next() {
                count += 1;
                if !visit(record) {
                    break;
                }
            }

            self.invalid_bytes -= u64::from(reader.offset);
            self.segments.push(Segment { bytes: reader.offset, ..reader.segment });
            // Stop if this segment was not read to its end, or was truncated. Going on with the
            // next segment would leave a gap in the records.
            if reader.offset < reader.segment.bytes || lacks_trailer {
                break;
            }
        }
        (continues, count)
    }

    /// Returns the size of the files at the last read.
    pub fn size(&self) -> WalSize {
        let bytes = self.segments.iter().map(|segment| u64::from(segment.bytes)).sum();
        WalSize { segments: self.segments.len(), bytes, invalid_bytes: self.invalid_bytes }
    }

    /// Returns the sequence number of the last record that was read and would survive a power loss.
    /// `length` returns the fsynced length of a file, or `None` to count the whole file.
    ///
    /// Only the last segment is checked, because closed segments are fully fsynced.
    pub fn last_within(&self, disk: &dyn Disk, length: impl Fn(&str) -> Option<u64>) -> u64 {
        let Some(last) = self.segments.last() else { return 0 };
        let length = length(&last.name).unwrap_or(u64::MAX);
        let bytes = length.clamp(HEADER_BYTES as u64, last.bytes.into()) as u32;

        if let Ok(mut reader) = SegmentReader::open(disk, Segment { bytes, ..last.clone() })
            && reader.skip_all_but(1).is_ok()
            && let Ok(ScanItem::Record(_, record)) = reader.next()
        {
            record.sequence
        } else {
            last.header.previous_last
        }
    }
}

/// Returns `true` if there are `old` segments, and appends alone can have turned them into the
/// `new` ones.
fn has_only_grown(old: &[Segment], new: &[Segment]) -> bool {
    if old.is_empty() || old.len() > new.len() {
        return false;
    }
    old.iter().zip(new).all(|(old, new)| old.header == new.header && old.bytes <= new.bytes)
}

/// Returns the segments in a WAL's directory, up to the first that cannot be loaded.
fn segments_on(disk: &dyn Disk, identity: &WalIdentity) -> Vec<Segment> {
    let mut segments: Vec<Segment> = Vec::new();
    for first in WalFiles::list(disk, &identity.directory).unwrap_or_default().segments {
        // A crash can leave the inputs of a compaction beside its output. Skip those inputs.
        let compacted_upto = segments.last().and_then(|last| last.header.compacted_upto);
        if compacted_upto.is_some_and(|upto| first <= upto) {
            continue;
        }
        let unused_ordinal = 0;
        let Ok(Ok(segment)) = Segment::load(disk, identity, unused_ordinal, first) else { break };
        segments.push(segment);
    }
    segments
}
