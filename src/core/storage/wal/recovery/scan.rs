//! The read-only phase of recovery: scans and validates all segments.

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
    /// Leftover compaction inputs, which a compacted segment covers.
    pub superseded: Vec<String>,
    /// The offsets of the records in the last valid segment that no later record proves to be
    /// fsynced.
    pub unproven: VecDeque<u32>,
    /// The epoch of the last record.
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
    /// Reads the segments that begin with the sequence numbers `firsts`, and passes the valid
    /// records to `replay`.
    pub fn run(
        disk: &dyn Disk,
        identity: &WalIdentity,
        firsts: &[u64],
        interrupt: &InterruptFlag,
        replay: &mut dyn FnMut(Location, Record),
    ) -> Result<WalScan, StorageError> {
        // Load all headers first, so that a foreign file or a newer format is rejected before any
        // record is replayed.
        let mut segments = Vec::new();
        for (index, first) in firsts.iter().enumerate() {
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
            let has_valid_prefix = segment.is_ok();
            let is_last = index + 1 == firsts.len();
            let damage = match segment {
                Ok(segment) => {
                    scan.read(SegmentReader::open(disk, segment)?, is_last, interrupt, replay)?
                }
                Err(error) => Some(error),
            };
            if let Some(error) = damage {
                return Ok(WalScan {
                    damage: Some(WalDamage { error, index, has_valid_prefix }),
                    ..scan
                });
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

    /// Replays the valid prefix of a segment and adds it to `segments`. Returns the corruption
    /// after it, if any.
    fn read(
        &mut self,
        mut reader: SegmentReader,
        is_last: bool,
        interrupt: &InterruptFlag,
        replay: &mut dyn FnMut(Location, Record),
    ) -> Result<Option<StorageError>, StorageError> {
        let header = reader.segment.header;
        self.epoch = self.epoch.max(header.epoch);
        self.unproven.clear();

        let (valid_bytes, error) = loop {
            // A compacted segment may skip sequence numbers.
            let next = self.report.last_sequence + 1;
            let expected = next..=header.compacted_upto.unwrap_or(next);
            let item = reader.next()?;
            if self.report.records >= SHORT_WAL_RECORDS && interrupt.load(Ordering::Relaxed) {
                return Err(StorageError::Interrupted);
            }

            match item {
                ScanItem::Record(at, record) if expected.contains(&record.sequence) => {
                    self.report.last_sequence = record.sequence;
                    self.epoch = record.epoch;
                    self.report.records += 1;

                    // This record proves that those up to its `synced` field were fsynced.
                    let unsynced = record.sequence.saturating_sub(record.synced).max(1);
                    while self.unproven.len() as u64 >= unsynced {
                        self.unproven.pop_front();
                    }
                    self.unproven.push_back(at.offset);
                    replay(at, record);
                }
                ScanItem::Record(at, _) => break (at.offset, Some(RecordError::Sequence)),
                ScanItem::Invalid(error) => break (reader.offset, Some(error)),
                ScanItem::End => break (reader.segment.bytes, None),
            }
        };

        let why = match error {
            None if reader.segment.lacks_trailer => Some("the file is truncated".to_owned()),
            None => None,
            // A crash cannot produce a record that passes its checksum but is malformed or out of
            // sequence.
            Some(error @ (RecordError::Sequence | RecordError::RecordBody)) => {
                Some(error.to_string())
            }
            // A closed or compacted segment was synced as a whole, so no crash can have torn it.
            Some(error) if !is_last || header.compacted_upto.is_some() => Some(error.to_string()),
            Some(error) => self.classify_hole(&reader.rest()?, reader.segment.seed, error),
        };

        let file = reader.segment.name.to_string();
        let offset = u64::from(valid_bytes);
        // The next segment starts after the compacted range, even if compaction dropped the last
        // records in it.
        self.report.last_sequence = header.compacted_upto.unwrap_or(self.report.last_sequence);
        let lacks_trailer = header.has_trailer() && why.is_some();
        self.segments.push(Segment { bytes: valid_bytes, lacks_trailer, ..reader.segment });
        Ok(why.map(|why| match header.compacted_upto {
            Some(_) => StorageError::BadCompaction { file, offset, why },
            None => StorageError::Damaged { file, offset, why },
        }))
    }

    /// Classifies `rest`, the tail from an invalid record on. Returns the reason if it is
    /// corruption; otherwise adds a torn write to the report.
    fn classify_hole(&mut self, rest: &[u8], seed: u64, error: RecordError) -> Option<String> {
        let after = self.report.last_sequence;
        if let Some(distance) = find_sync_proof(rest, seed, after + 1) {
            return Some(format!(
                "{error}; a record {distance} bytes later shows that it was synced"
            ));
        }

        // A tail shorter than a header counts as one partial record.
        let length = match RecordHeader::read(rest) {
            Ok(header) => header.checked_length(),
            Err(_) => Ok(FRAME_BYTES),
        };
        let is_one_record = length.is_ok_and(|length| rest.len() <= length);
        self.report.torn = Some(TornTail { bytes: rest.len() as u64, after, is_one_record });
        None
    }
}

/// Returns the offset in `rest` of a valid record whose `synced` field covers the sequence number
/// `hole`.
///
/// `rest` starts at the invalid record, so record boundaries are unknown and every offset is tried.
/// Sequence numbers grow by at most one per [`FRAME_BYTES`], which rules out most offsets without
/// computing a checksum. The search is linear unless stored values were crafted to slow it down.
fn find_sync_proof(rest: &[u8], seed: u64, hole: u64) -> Option<usize> {
    (1..rest.len()).find(|&at| {
        let highest = hole.saturating_add((at / FRAME_BYTES) as u64 + 1);
        RecordHeader::read(&rest[at..]).is_ok_and(|header| {
            let says_synced =
                header.is_plausible() && header.synced >= hole && header.sequence <= highest;
            says_synced && header.verify(&rest[at..], seed).is_ok()
        })
    })
}
