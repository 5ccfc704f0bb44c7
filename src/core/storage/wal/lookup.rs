//! The read path: fetches records by their [`Location`], from a segment file or from the staging
//! buffer.

use super::segments::Segment;
use super::{Location, StagedBatch, Wal, WalPosition};
use crate::storage::record::{self, Record, RecordError};
use crate::storage::{StorageError, lock};
use crate::types::sync::Arc;
use crate::types::sync::atomic::Ordering;

impl Wal {
    /// Reads a record and verifies its checksum. A staged record is written first.
    ///
    /// # Errors
    /// [`StorageError::SegmentReplaced`] if compaction has moved the record since `at` was looked
    /// up; E101 if the record is corrupt.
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
        self.read_chunks(locations, |nth, segment, bytes| {
            visit(decode_whole(bytes, segment, locations[nth])?);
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
        self.read_chunks(locations, |nth, segment, bytes| {
            record::verify(bytes, segment.seed).map_err(|error| {
                StorageError::damaged(&segment.name, locations[nth].offset, error)
            })?;
            visit(nth, bytes);
            Ok(())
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
            // Extend the chunk for as long as one read is cheaper than two.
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
                let start = (at.offset - first.offset) as usize;
                visit(nth, &segment, &bytes[start..][..at.length as usize])?;
            }
            done = last + 1;
        }
        Ok(())
    }

    /// Reads the bytes at `at` into a buffer of the same length, and returns their segment.
    #[inline]
    fn read_bytes(&self, at: Location, bytes: &mut [u8]) -> Result<Segment, StorageError> {
        if self.written.load(Ordering::Acquire) < WalPosition::from(at).0 {
            self.write()?;
        }

        // Compaction may rename the file just before we open it. The retry sees the new name.
        let (segment, file) =
            self.open_segment(at.segment).or_else(|_| self.open_segment(at.segment))?;
        let read = file.read_at(at.offset.into(), bytes);
        read.map_err(|error| StorageError::reading(&segment.name, at.offset, &error))?;
        Ok(segment)
    }

    /// Like [`Wal::read`], but a staged record stays staged. Writing it early would change what a
    /// crash loses.
    pub fn peek(&self, at: Location) -> Result<Record, StorageError> {
        let staged = self.with_staged(|parts| {
            let (segment, bytes) =
                parts.iter().find(|(segment, _)| segment.ordinal == at.segment)?;
            let start = at.offset.checked_sub(segment.bytes)?;
            Some(decode_whole(&bytes[start as usize..][..at.length as usize], segment, at))
        });
        staged.unwrap_or_else(|| self.read(at))
    }

    /// Like [`Wal::read_each`], but staged records stay staged.
    pub(crate) fn peek_each(
        &self,
        locations: &[Location],
        visit: &mut dyn FnMut(Record),
    ) -> Result<(), StorageError> {
        let written = WalPosition(self.written.load(Ordering::Acquire));
        let (written, staged) =
            locations.split_at(locations.partition_point(|at| WalPosition::from(*at) <= written));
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

    /// Calls `look` with the staged bytes of each segment. The segment's length is the offset at
    /// which they begin.
    fn with_staged<T>(&self, look: impl FnOnce(&[(Segment, &[u8])]) -> T) -> T {
        // Holding the writer lock ensures that no batch is in flight between the buffer and the
        // file.
        let writer = lock(&self.writer);
        let staging = lock(&self.staging);
        // After a failed write, the buffer no longer begins where the file ends.
        if self.check().is_err() {
            return look(&[]);
        }

        let StagedBatch { bytes, rolls } = &staging.batch;
        let mut parts = Vec::with_capacity(rolls.len() + 1);
        let mut segment = &writer.end.segment;
        let mut start = 0;
        for (roll_at, next) in rolls {
            parts.push((segment.clone(), &bytes[start..*roll_at]));
            segment = next;
            start = *roll_at;
        }
        parts.push((segment.clone(), &bytes[start..]));
        look(&parts)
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

/// [`Wal::read_each`] batches records that start within this many bytes into one read.
const READ_CHUNK_BYTES: u32 = 256 << 10;
/// The largest gap within a batch. Copying more costs more than another system call.
const MAX_GAP_BYTES: u32 = 8 << 10;
