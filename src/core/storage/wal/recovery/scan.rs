//! The read-only phase of recovery: scans and validates all segments.
//!
//! The main task is to tell a torn write, which a crash leaves behind, from corruption. Each record
//! has a `synced` field: the sequence number up to which the WAL was fsynced before that record. A
//! crash cannot tear an fsynced record. So an invalid record in the last segment, a *hole*, is
//! corruption if the `synced` field of a later record covers it.

use std::collections::VecDeque;

use crate::storage::StorageError;
use crate::storage::disk::Disk;
use crate::storage::record::{FRAME_BYTES, Record, RecordError, RecordHeader};
use crate::storage::wal::reader::{ScanItem, SegmentReader};
use crate::storage::wal::segments::Segment;
use crate::storage::wal::{self, Location, TornTail, WalIdentity, WalRecovery};
use crate::types::Epoch;
use crate::types::sync::InterruptFlag;
use crate::types::sync::atomic::Ordering;

/// A shorter WAL replays almost instantly, so it ignores interrupts.
const SHORT_WAL_RECORDS: u64 = 10_000;

/// The result of reading a WAL up to its end or its first corruption.
#[derive(Default)]
pub struct WalScan {
    /// The valid segments, each with the length of its valid prefix.
    pub segments: Vec<Segment>,
    /// The names of leftover compaction inputs, which a compacted segment has replaced.
    pub superseded: Vec<String>,
    /// The offsets of the last valid segment's records that may not be fsynced, because no `synced`
    /// field covers them.
    pub unproven: VecDeque<u32>,
    /// The epoch of the last record, or of a later segment's header if that is higher.
    pub epoch: Epoch,
    pub report: WalRecovery,
    pub damage: Option<WalDamage>,
}

/// The first corruption in a WAL.
pub struct WalDamage {
    pub error: StorageError,
    /// The index of the corrupt file among the segments.
    pub index: usize,
    /// `false` if even the segment header is unusable.
    pub has_valid_prefix: bool,
}

impl WalScan {
    /// Reads the segments that begin with `first_sequences`, and passes the valid records to
    /// `replay`.
    pub fn run(
        disk: &dyn Disk,
        identity: &WalIdentity,
        first_sequences: &[u64],
        interrupt: &InterruptFlag,
        replay: &mut dyn FnMut(Location, Record),
    ) -> Result<WalScan, StorageError> {
        // Load all headers first, so that a foreign file or a newer format is rejected before any
        // record is replayed. A corrupt header is not fatal: it stays in the list as an `Err`, and
        // becomes the scan's `damage` once the segments before it have been replayed.
        let mut segments: Vec<Result<Segment, StorageError>> = Vec::new();
        for (index, first) in first_sequences.iter().enumerate() {
            segments.push(Segment::load(disk, identity, wal::ordinal(index), *first)?);
        }

        let mut scan = WalScan::default();
        for (index, segment) in segments.into_iter().enumerate() {
            // A crash can leave the inputs of a compaction beside its output, which has all their
            // live records.
            let compacted_upto = scan.segments.last().and_then(|last| last.header.compacted_upto);
            if let Ok(input) = &segment
                && compacted_upto.is_some_and(|upto| input.header.first_sequence <= upto)
            {
                scan.superseded.push(input.name.to_string());
                continue;
            }

            let segment =
                segment.and_then(|segment| scan.check_sequence(segment, &identity.directory));
            let segment = match segment {
                Ok(segment) => segment,
                Err(error) => {
                    scan.damage = Some(WalDamage { error, index, has_valid_prefix: false });
                    break;
                }
            };

            let reader = SegmentReader::open(disk, segment)?;
            let is_last = index + 1 == first_sequences.len();
            if let Some(error) = scan.scan_segment(reader, is_last, interrupt, replay)? {
                scan.damage = Some(WalDamage { error, index, has_valid_prefix: true });
                break;
            }
        }
        Ok(scan)
    }

    /// Checks that `segment` begins right after the last record.
    fn check_sequence(&self, segment: Segment, directory: &str) -> Result<Segment, StorageError> {
        let after = self.report.last_sequence;
        let next = segment.header.first_sequence;
        if next == after + 1 {
            Ok(segment)
        } else if next > after {
            Err(StorageError::MissingSegment { directory: directory.to_owned(), after })
        } else {
            let why = format!(
                "it begins at sequence number {next}, but the previous segment ends at {after}"
            );
            Err(StorageError::damaged(&segment.name, 0, why))
        }
    }

    /// Replays the valid prefix of a segment and adds it to `segments`. Returns the corruption that
    /// follows that prefix, if any.
    ///
    /// # Errors
    /// The file cannot be read, or the user interrupts. Corruption is a finding and not an `Err`,
    /// because recovery may still use the prefix.
    fn scan_segment(
        &mut self,
        mut reader: SegmentReader,
        is_last: bool,
        interrupt: &InterruptFlag,
        replay: &mut dyn FnMut(Location, Record),
    ) -> Result<Option<StorageError>, StorageError> {
        let header = reader.segment.header;
        self.epoch = self.epoch.max(header.epoch);
        self.unproven.clear();
        let (valid_bytes, invalid) = self.replay_records(&mut reader, interrupt, replay)?;

        // Decide whether the segment ends in corruption, and why.
        let corruption = match invalid {
            None if reader.segment.lacks_trailer => Some("the file is truncated".to_owned()),
            None => None,
            // A crash cannot produce a record that passes its checksum but is malformed or out of
            // sequence.
            Some(error @ (RecordError::Sequence | RecordError::RecordBody)) => {
                Some(error.to_string())
            }
            // A closed or compacted segment was synced as a whole, so no crash can have torn it.
            Some(error) if !is_last || header.compacted_upto.is_some() => Some(error.to_string()),
            Some(error) => match self.classify_hole(&reader.rest()?, reader.segment.seed) {
                Hole::Synced { distance } => Some(format!(
                    "{error}; a record {distance} bytes later shows that it was synced"
                )),
                Hole::Torn(tail) => {
                    self.report.torn = Some(tail);
                    None
                }
            },
        };

        let file = reader.segment.name.to_string();
        let offset = u64::from(valid_bytes);
        // The next segment starts after the compacted range, even if compaction dropped the last
        // records in it.
        self.report.last_sequence = header.compacted_upto.unwrap_or(self.report.last_sequence);
        let lacks_trailer = header.has_trailer() && corruption.is_some();
        self.segments.push(Segment { bytes: valid_bytes, lacks_trailer, ..reader.segment });

        let Some(why) = corruption else { return Ok(None) };
        match header.compacted_upto {
            Some(_) => Ok(Some(StorageError::BadCompaction { file, offset, why })),
            None => Ok(Some(StorageError::Damaged { file, offset, why })),
        }
    }

    /// Replays records up to the end of the segment, or up to the first invalid one. Returns the
    /// length of the valid prefix, and the error that follows it, if any.
    fn replay_records(
        &mut self,
        reader: &mut SegmentReader,
        interrupt: &InterruptFlag,
        replay: &mut dyn FnMut(Location, Record),
    ) -> Result<(u32, Option<RecordError>), StorageError> {
        let compacted_upto = reader.segment.header.compacted_upto;
        loop {
            let item = reader.next()?;
            if self.report.records >= SHORT_WAL_RECORDS && interrupt.load(Ordering::Relaxed) {
                return Err(StorageError::Interrupted);
            }
            let (at, record) = match item {
                ScanItem::Record(at, record) => (at, record),
                ScanItem::Invalid(error) => return Ok((reader.offset, Some(error))),
                ScanItem::End => return Ok((reader.segment.bytes, None)),
            };

            // A compacted segment may skip sequence numbers.
            let next = self.report.last_sequence + 1;
            let expected = next..=compacted_upto.unwrap_or(next);
            if !expected.contains(&record.sequence) {
                return Ok((at.offset, Some(RecordError::Sequence)));
            }

            self.report.last_sequence = record.sequence;
            self.report.records += 1;
            self.epoch = record.epoch;

            // This record proves that the records up to `synced` were fsynced. For example, record
            // 10 with `synced` 7 leaves three unproven: 8, 9 and itself.
            let max_unproven = record.sequence.saturating_sub(record.synced).max(1);
            while self.unproven.len() as u64 >= max_unproven {
                self.unproven.pop_front();
            }
            self.unproven.push_back(at.offset);
            replay(at, record);
        }
    }

    /// Classifies a hole. `rest` has the bytes from the hole to the end of the segment, and `seed`
    /// is the segment's checksum seed.
    fn classify_hole(&self, rest: &[u8], seed: u64) -> Hole {
        let after = self.report.last_sequence;
        if let Some(distance) = find_sync_proof(rest, seed, after + 1) {
            return Hole::Synced { distance };
        }

        // A tail shorter than a header counts as one partial record.
        let length = match RecordHeader::read(rest) {
            Ok(header) => header.checked_length(),
            Err(_) => Ok(FRAME_BYTES),
        };
        let is_one_record = length.is_ok_and(|length| rest.len() <= length);
        Hole::Torn(TornTail { bytes: rest.len() as u64, after, is_one_record })
    }
}

/// The explanation of a hole.
enum Hole {
    /// Corruption: a record `distance` bytes later proves that the hole was fsynced.
    Synced { distance: usize },
    /// Nothing proves an fsync, so the hole counts as a torn write.
    Torn(TornTail),
}

/// Returns the offset in `rest` of a valid record whose `synced` field covers the sequence number
/// `hole`.
///
/// `rest` starts at the invalid record, so record boundaries are unknown and every offset is tried.
/// Each record takes at least [`FRAME_BYTES`], which limits the sequence number that can appear at
/// an offset, and rules out most offsets without computing a checksum. The search is linear unless
/// stored values were crafted to slow it down.
fn find_sync_proof(rest: &[u8], seed: u64, hole: u64) -> Option<usize> {
    for at in 1..rest.len() {
        let Ok(header) = RecordHeader::read(&rest[at..]) else { continue };
        let max_sequence = hole.saturating_add((at / FRAME_BYTES) as u64 + 1);
        let is_candidate =
            header.is_plausible() && header.synced >= hole && header.sequence <= max_sequence;
        if is_candidate && header.verify(&rest[at..], seed).is_ok() {
            return Some(at);
        }
    }
    None
}
