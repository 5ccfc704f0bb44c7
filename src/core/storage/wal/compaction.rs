//! Replaces closed segments, the *inputs*, with one compacted segment, the *output*. The caller
//! runs [`Wal::start_compaction`], then [`CompactionWriter::keep`] for each record that it still
//! needs, then [`Wal::finish_compaction`].
//!
//! The output is written to a temporary file, fsynced, and renamed over the first input. The rename
//! is the commit point. The output's header gives the sequence range it covers, so recovery can
//! remove inputs that a crash left behind. Its [trailer](record::trailer) detects truncation.
//!
//! The kept records move, so the caller gets their new locations before the rename, while both
//! inputs and output are readable. Only one compaction may run per WAL at a time.

use std::io;

use super::reader::SegmentReader;
use super::segments::Segment;
use super::{GENERATION_BITS, Location, Wal, files};
use crate::storage::disk::{Disk, DiskFile, if_found};
use crate::storage::record::{self, SegmentHeader, TRAILER_BYTES};
use crate::storage::{StorageError, lock};
use crate::types::sync::Arc;
use crate::types::sync::atomic::Ordering;

/// A compacted segment that is being written.
///
/// Dropping the writer leaves a temporary file, which recovery or the next compaction of that
/// segment removes.
#[derive(Debug)]
pub struct CompactionWriter {
    disk: Arc<dyn Disk>,
    inputs: Vec<Segment>,
    /// The reader for the current input.
    reader: Option<SegmentReader>,
    output: Segment,
    file: Arc<dyn DiskFile>,
    /// Output that has not been written yet.
    buffer: Vec<u8>,
    /// The old and the new location of each kept record.
    moved: Vec<(Location, Location)>,
}

impl Wal {
    /// Starts compacting the segments with these [ordinals](Location::segment), oldest first.
    ///
    /// # Errors
    /// Fails if the temporary file cannot be created. The WAL is unaffected.
    ///
    /// # Panics
    /// Panics unless `ordinals` names one or more adjacent closed segments that total less than
    /// 4 GiB with a trailer.
    pub fn start_compaction(&self, ordinals: &[u32]) -> Result<CompactionWriter, StorageError> {
        self.check()?;
        let [first, ..] = *ordinals else { panic!("nothing to compact") };

        // Take one more segment: the successor's header gives the inputs' last sequence number.
        let mut inputs: Vec<Segment> = lock(&self.segments)
            .all
            .range(first..)
            .take(ordinals.len() + 1)
            .map(|(_, input)| input.clone())
            .collect();
        let compacted_upto = inputs.pop().map(|next| next.header.previous_last);
        assert!(
            inputs.iter().map(|input| &input.ordinal).eq(ordinals),
            "open or scattered segments cannot be compacted"
        );
        let bytes: u64 = inputs.iter().map(|input| u64::from(input.bytes)).sum();
        assert!(
            bytes + TRAILER_BYTES as u64 <= u64::from(u32::MAX),
            "segments of {bytes} bytes are too long to be compacted"
        );

        let header = SegmentHeader { compacted_upto, ..inputs[0].header };
        let mut output = Segment::new(&self.identity.directory, next_generation(first), header);
        output.name = files::temporary_name(&self.identity.directory, header.first_sequence).into();

        let write_error = |error| StorageError::writing(&output.name, &error);
        // The file exists if this process has abandoned a compaction of the same segment.
        if_found(self.disk.remove(&output.name)).map_err(write_error)?;
        let file = self.disk.create(&output.name).map_err(write_error)?;

        let disk = Arc::clone(&self.disk);
        let buffer = header.encode().to_vec();
        Ok(CompactionWriter { disk, inputs, reader: None, output, file, buffer, moved: Vec::new() })
    }

    /// Fsyncs the output and replaces the inputs with it.
    ///
    /// `relocate` gets the old and the new location of each kept record, while both can be read.
    ///
    /// # Errors
    /// Failing to write or fsync the output leaves the WAL unchanged. Any later failure stops it;
    /// recovery cleans up.
    pub fn finish_compaction(
        &self,
        mut compaction: CompactionWriter,
        relocate: &mut dyn FnMut(Location, Location),
    ) -> Result<(), StorageError> {
        self.check()?;
        compaction.buffer.extend(record::trailer(compaction.output.seed, compaction.output.bytes));
        compaction.flush()?;
        let CompactionWriter { inputs, reader, output, file, moved, .. } = compaction;
        drop(reader);
        self.bytes_written.fetch_add(output.bytes.into(), Ordering::Relaxed);
        // The rename replaces the first input, so the output must be durable before it.
        file.sync().map_err(|error| StorageError::writing(&output.name, &error))?;

        // Register the output before `relocate` publishes any location in it.
        lock(&self.segments).insert(&output, &file);
        drop(file);
        for (from, to) in moved {
            relocate(from, to);
        }

        self.replace_inputs(&inputs, output).map_err(|error| self.stop(&inputs[0].name, &error))
    }

    /// Renames the synced `output` over the first of its `inputs`, and removes the others, durably.
    fn replace_inputs(&self, inputs: &[Segment], output: Segment) -> io::Result<()> {
        let directory = &self.identity.directory;
        let name = &inputs[0].name;

        // Some file systems cannot rename or replace an open file. The lock keeps readers from
        // opening one meanwhile.
        let mut segments = lock(&self.segments);
        segments.close(output.ordinal);
        for input in inputs {
            segments.close(input.ordinal);
        }
        self.disk.rename(&output.name, name)?;
        for input in inputs {
            segments.all.remove(&input.ordinal);
        }
        segments.all.insert(output.ordinal, Segment { name: Arc::clone(name), ..output });
        segments.keep_open(output.ordinal, &self.disk.open(name)?);
        drop(segments);

        // If the removals reached the disk without the rename, the records of those inputs would be
        // lost.
        self.disk.sync_dir(directory)?;
        for input in &inputs[1..] {
            self.disk.remove(&input.name)?;
        }
        self.disk.sync_dir(directory)
    }
}

impl CompactionWriter {
    /// Copies the record at `at` to the output, and verifies its checksum. Call it in WAL order,
    /// once for each record.
    ///
    /// # Panics
    /// If the record is in none of the inputs.
    pub fn keep(&mut self, at: Location) -> Result<(), StorageError> {
        let reader = match &mut self.reader {
            Some(reader) if reader.segment.ordinal == at.segment => reader,
            // The record is the first of its input, so open that file.
            current_reader => {
                let input = self.inputs.iter().find(|input| input.ordinal == at.segment);
                let Some(input) = input else {
                    panic!("a record at {at} is in none of the segments that are compacted")
                };
                current_reader.insert(SegmentReader::open(&*self.disk, input.clone())?)
            }
        };

        let start = self.buffer.len();
        reader.copy(at, &mut self.buffer)?;
        // Each segment seeds its checksums differently, so a record from a later input needs a new
        // checksum.
        record::seal(&mut self.buffer[start..], self.output.seed);
        self.moved.push((at, self.output.allocate(at.length)));
        if self.buffer.len() >= FLUSH_BYTES { self.flush() } else { Ok(()) }
    }

    /// Writes the buffered records to the output.
    pub(crate) fn flush(&mut self) -> Result<(), StorageError> {
        self.file
            .append(&self.buffer)
            .map_err(|error| StorageError::writing(&self.output.name, &error))?;
        self.buffer.clear();
        Ok(())
    }
}

/// Returns the ordinal of the segment that replaces `ordinal`: the same position in the WAL, in the
/// next generation. The generation is the low [`GENERATION_BITS`] of an ordinal.
///
/// The generation wraps around, but only after so many compactions that no stale location is still
/// in use.
fn next_generation(ordinal: u32) -> u32 {
    let mask = (1 << GENERATION_BITS) - 1;
    (ordinal & !mask) | (ordinal.wrapping_add(1) & mask)
}

/// The output is written when this many bytes are buffered.
const FLUSH_BYTES: usize = 64 << 10;
