//! The read path: fetches records by their [`Location`], from a segment file or from the staging
//! buffer.
//!
//! A *staged* record has been appended, but is still in that buffer. The `read` methods write it to
//! its file first, while the `peek` methods decode it from the buffer.

use super::segments::Segment;
use super::{Location, Roll, StagedBatch, Wal, WalPosition};
use crate::storage::record::{self, Record, RecordError};
use crate::storage::{StorageError, lock};
use crate::types::sync::Arc;

impl Wal {
    /// Reads a record and verifies its checksum. A staged record is written first.
    ///
    /// # Errors
    /// [`StorageError::SegmentReplaced`] if compaction has moved the record since `at` was looked
    /// up; [`StorageError::Damaged`] if the record is corrupt.
    pub fn read(&self, at: Location) -> Result<Record, StorageError> {
        let length = at.length.min(record::MAX_RECORD_BYTES as u32);
        let mut bytes = vec![0; length as usize];
        let segment = self.read_bytes(Location { length, ..at }, &mut bytes)?;
        decode_whole(&bytes, &segment, at)
    }

    /// Like [`Wal::read`], for ascending `locations`. Nearby records are fetched with one system
    /// call.
    pub(crate) fn read_each(
        &self,
        locations: &[Location],
        visit: &mut dyn FnMut(Record),
    ) -> Result<(), StorageError> {
        self.read_chunks(locations, |index, segment, bytes| {
            visit(decode_whole(bytes, segment, locations[index])?);
            Ok(())
        })
    }

    /// Like [`Wal::read_each`], but `visit` gets the index of each location, and the verified bytes
    /// of its record.
    pub(crate) fn copy_each(
        &self,
        locations: &[Location],
        visit: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<(), StorageError> {
        self.read_chunks(locations, |index, segment, bytes| {
            record::verify(bytes, segment.seed).map_err(|error| {
                StorageError::damaged(&segment.name, locations[index].offset, error)
            })?;
            visit(index, bytes);
            Ok(())
        })
    }

    /// Passes the index of each location to `visit`, with its segment and its bytes.
    fn read_chunks(
        &self,
        locations: &[Location],
        mut visit: impl FnMut(usize, &Segment, &[u8]) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut bytes = Vec::new();
        let mut index = 0;
        while index < locations.len() {
            // Read a chunk of records at once, including the gaps between them.
            let chunk = first_chunk(&locations[index..]);
            let first = chunk[0];
            let last = chunk[chunk.len() - 1];
            let length = last.offset - first.offset + last.length;
            bytes.resize(length as usize, 0);
            let segment = self.read_bytes(Location { length, ..first }, &mut bytes)?;

            for at in chunk {
                let start = (at.offset - first.offset) as usize;
                visit(index, &segment, &bytes[start..start + at.length as usize])?;
                index += 1;
            }
        }
        Ok(())
    }

    /// Reads the bytes at `at` into a buffer of the same length, and returns their segment.
    #[inline]
    fn read_bytes(&self, at: Location, bytes: &mut [u8]) -> Result<Segment, StorageError> {
        if self.written() < WalPosition::from(at) {
            self.write()?;
        }

        // Compaction may rename the file just before we open it. The retry sees the new name.
        let (segment, file) =
            self.open_segment(at.segment).or_else(|_| self.open_segment(at.segment))?;
        file.read_at(at.offset.into(), bytes)
            .map_err(|error| StorageError::reading(&segment.name, at.offset, &error))?;
        Ok(segment)
    }

    /// Like [`Wal::read`], but a staged record stays staged. Writing it early would change what a
    /// crash loses.
    pub fn peek(&self, at: Location) -> Result<Record, StorageError> {
        match self.with_staged(|parts| decode_staged(parts, at))? {
            Some(record) => Ok(record),
            None => self.read(at),
        }
    }

    /// Like [`Wal::read_each`], but staged records stay staged.
    pub(crate) fn peek_each(
        &self,
        locations: &[Location],
        visit: &mut dyn FnMut(Record),
    ) -> Result<(), StorageError> {
        let written_upto = self.written();
        let count = locations.partition_point(|at| WalPosition::from(*at) <= written_upto);
        let (written, staged) = locations.split_at(count);
        self.read_each(written, visit)?;
        for at in staged {
            visit(self.peek(*at)?);
        }
        Ok(())
    }

    /// Passes every record that is not written yet to `visit`, in order.
    ///
    /// # Errors
    /// Fails if the WAL has stopped, because staged records may have been lost.
    pub(crate) fn scan_staged(
        &self,
        visit: &mut dyn FnMut(Location, Record),
    ) -> Result<(), StorageError> {
        self.check()?;
        self.with_staged(|parts| {
            for (mut segment, mut bytes) in parts.iter().cloned() {
                while !bytes.is_empty() {
                    let decoded = record::decode(bytes, segment.seed);
                    let (record, length) = decoded.map_err(|error| {
                        StorageError::damaged(&segment.name, segment.bytes, error)
                    })?;
                    // `segment` is a copy, so this only computes the record's location.
                    visit(segment.allocate(length as u32), record);
                    bytes = &bytes[length..];
                }
            }
            Ok(())
        })
    }

    /// Returns the last file and its length; `None` while records are staged, and after a failure.
    pub(crate) fn written_end(&self) -> Option<(Arc<str>, u64)> {
        self.with_staged(|parts| match parts {
            [(segment, [])] => Some((Arc::clone(&segment.name), segment.bytes.into())),
            _ => None,
        })
    }

    /// Calls `inspect` with the staged bytes, split into one *part* per segment: first the open
    /// segment, even if nothing is staged for it, then any new ones. A part's bytes will be written
    /// at the offset `segment.bytes`. A stopped WAL has no parts.
    fn with_staged<T>(&self, inspect: impl FnOnce(&[(Segment, &[u8])]) -> T) -> T {
        // Holding the writer lock ensures that no batch is in flight between the buffer and the
        // file.
        let writer = lock(&self.writer);
        let staging = lock(&self.staging);
        // After a failed write, the buffer no longer begins where the file ends.
        if self.check().is_err() {
            return inspect(&[]);
        }

        let StagedBatch { bytes, rolls } = &staging.batch;
        let mut parts = Vec::with_capacity(rolls.len() + 1);
        let mut segment = &writer.end.segment;
        let mut start = 0;
        for Roll { at, next } in rolls {
            parts.push((segment.clone(), &bytes[start..*at]));
            segment = next;
            start = *at;
        }
        parts.push((segment.clone(), &bytes[start..]));
        inspect(&parts)
    }
}

/// Returns the leading `locations` for which one read is cheaper than several: at least one.
fn first_chunk(locations: &[Location]) -> &[Location] {
    let first = locations[0];
    let mut count = 1;
    while let Some(next) = locations.get(count) {
        let previous = locations[count - 1];
        let is_near = next.segment == first.segment
            && next.offset - first.offset < READ_CHUNK_BYTES
            && next.offset - previous.offset < previous.length + MAX_GAP_BYTES;
        if !is_near {
            break;
        }
        count += 1;
    }
    &locations[..count]
}

/// Decodes the record at `at` from the [staged](Wal::with_staged) `parts`. Returns `None` if it is
/// written already.
fn decode_staged(parts: &[(Segment, &[u8])], at: Location) -> Result<Option<Record>, StorageError> {
    for (segment, bytes) in parts {
        if segment.ordinal == at.segment && at.offset >= segment.bytes {
            let start = (at.offset - segment.bytes) as usize;
            return decode_whole(&bytes[start..start + at.length as usize], segment, at).map(Some);
        }
    }
    Ok(None)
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

/// The records of a *chunk*, which is fetched with one read, start within this many bytes.
const READ_CHUNK_BYTES: u32 = 256 << 10;
/// The largest gap within a chunk. Copying a larger gap costs more than another system call.
const MAX_GAP_BYTES: u32 = 8 << 10;
