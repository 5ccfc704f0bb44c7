//! Reads one segment sequentially through a bounded buffer, for recovery, compaction and the
//! checkers.

use std::collections::VecDeque;

use super::Location;
use super::segments::Segment;
use crate::storage::StorageError;
use crate::storage::disk::{Disk, DiskFile};
use crate::storage::record::{self, FRAME_BYTES, HEADER_BYTES, Record, RecordError, RecordHeader};
use crate::types::sync::Arc;

/// A buffered reader of one segment.
#[derive(Debug)]
pub struct SegmentReader {
    pub segment: Segment,
    /// The offset of the record that [`SegmentReader::next`] reads.
    pub offset: u32,
    file: Arc<dyn DiskFile>,
    buffer: Vec<u8>,
    /// The offset in the file of the buffer's first byte.
    buffer_offset: u32,
}

/// The next item in a segment.
#[derive(Debug)]
pub enum ScanItem {
    Record(Location, Record),
    /// Bytes that are not a valid record.
    Invalid(RecordError),
    /// The segment ends exactly after its last record.
    End,
}

impl SegmentReader {
    /// Opens the segment's file by its name, at the first record.
    pub fn open(disk: &dyn Disk, segment: Segment) -> Result<SegmentReader, StorageError> {
        let file = segment.open(disk)?;
        Ok(SegmentReader {
            segment,
            offset: HEADER_BYTES as u32,
            file,
            buffer: Vec::new(),
            buffer_offset: 0,
        })
    }

    /// Reads the next item. The reader does not move past invalid bytes.
    pub fn next(&mut self) -> Result<ScanItem, StorageError> {
        let seed = self.segment.seed;
        let offset = self.offset;
        if offset >= self.segment.bytes {
            return Ok(ScanItem::End);
        }

        // Read the header to learn the record's length. An error in the header is ignored here,
        // because `decode` finds it again and reports it.
        let header = RecordHeader::read(self.bytes(offset, FRAME_BYTES, SCAN_BYTES)?);
        let length = header.and_then(|header| header.checked_length()).unwrap_or(FRAME_BYTES);
        let (record, length) = match record::decode(self.bytes(offset, length, SCAN_BYTES)?, seed) {
            Ok((record, length)) => (record, length as u32),
            Err(error) => return Ok(ScanItem::Invalid(error)),
        };

        self.offset += length;
        Ok(ScanItem::Record(Location { segment: self.segment.ordinal, offset, length }, record))
    }

    /// Skips ahead until at most `keep` records are left, and returns how many it skipped. Reads
    /// only lengths; verifies no checksums.
    pub fn skip_all_but(&mut self, keep: usize) -> Result<usize, StorageError> {
        // The offsets of the latest `keep` records, followed by `end`.
        let mut boundaries = VecDeque::from([self.offset]);
        let mut end = self.offset;
        let mut skipped = 0;
        while let Ok(header) = RecordHeader::read(self.bytes(end, FRAME_BYTES, SCAN_BYTES)?)
            && let Ok(length) = header.checked_length()
            && length <= (self.segment.bytes - end) as usize
        {
            end += length as u32;
            boundaries.push_back(end);
            let records = boundaries.len() - 1;
            if records > keep {
                boundaries.pop_front();
                skipped += 1;
            }
        }
        self.offset = boundaries[0];
        Ok(skipped)
    }

    /// Reads everything from the reader's offset to the end of the segment.
    pub fn rest(&self) -> Result<Vec<u8>, StorageError> {
        let rest = self.file.read(self.offset.into(), (self.segment.bytes - self.offset).into());
        rest.map_err(|error| StorageError::reading(&self.segment.name, self.offset, &error))
    }

    /// Appends the bytes of the record at `at` to `output`, and verifies their checksum.
    pub fn copy(&mut self, at: Location, output: &mut Vec<u8>) -> Result<(), StorageError> {
        let seed = self.segment.seed;
        let bytes = self.bytes(at.offset, at.length as usize, COPY_BYTES)?;
        if let Err(error) = record::verify(bytes, seed) {
            return Err(StorageError::damaged(&self.segment.name, at.offset, error));
        }
        output.extend_from_slice(bytes);
        Ok(())
    }

    /// Returns `length` bytes from `offset`, or fewer at the end of the segment. If they are not
    /// all buffered, fills the buffer with at least `read_ahead` bytes, as far as there are any.
    fn bytes(
        &mut self,
        offset: u32,
        length: usize,
        read_ahead: usize,
    ) -> Result<&[u8], StorageError> {
        let remaining = self.segment.bytes.saturating_sub(offset) as usize;
        let length = length.min(remaining);

        // Find `offset` in the buffer. If it is outside, no buffered byte is of use.
        let mut start = match offset.checked_sub(self.buffer_offset) {
            Some(distance) => self.buffer.len().min(distance as usize),
            None => self.buffer.len(),
        };

        let buffered = self.buffer.len() - start;
        if buffered < length {
            // Move the useful bytes to the front, and read the rest behind them.
            self.buffer.copy_within(start.., 0);
            self.buffer.resize(length.max(read_ahead).min(remaining), 0);
            self.buffer_offset = offset;
            start = 0;
            self.file
                .read_at(u64::from(offset) + buffered as u64, &mut self.buffer[buffered..])
                .map_err(|error| StorageError::reading(&self.segment.name, offset, &error))?;
        }
        Ok(&self.buffer[start..start + length])
    }
}

/// The read-ahead of a scan: large enough to hide the cost of a read, and small enough for the
/// processor's cache.
const SCAN_BYTES: usize = 256 << 10;
/// The read-ahead of compaction: a few dozen small records, so little is wasted when most records
/// are skipped.
const COPY_BYTES: usize = 4 << 10;
