//! Reads a log's files by their names, as the next start would. Checkers and the recorder use this.

use super::files::{self, LogFiles};
use super::reader::{ScanItem, SegmentReader};
use super::segments::Segment;
use super::{Location, Log, LogIdentity};
use crate::storage::StorageError;
use crate::storage::disk::Disk;
use crate::storage::record::Record;

impl Log {
    /// Passes every written record to `visit`, in order. Nothing may be committed or merged meanwhile.
    ///
    /// An open handle still reads a file that was removed or replaced. So this lists the directory, opens each segment
    /// by its name, and compares its header and length with what was written.
    ///
    /// # Errors
    /// Names the first file that is missing, foreign, unreadable or not as it was written. Temporary files and loss
    /// markers are no error, because the next start accepts them.
    pub fn scan(&self, visit: &mut dyn FnMut(Location, Record)) -> Result<(), StorageError> {
        let directory = &self.identity.directory;
        let LogFiles { segments: mut unread, unexpected, .. } = LogFiles::list(&*self.disk, directory)?;
        match unexpected.into_iter().next() {
            Some(file) if file == files::removal_name(directory) => {
                return Err(StorageError::damaged(&file, 0, "it marks the log as removed"));
            }
            Some(file) => return Err(StorageError::Foreign { file }),
            None => {}
        }
        for info in self.segments() {
            let Segment { name, header, .. } = self.segment(info.segment)?;
            let damaged = |offset, why: &str| StorageError::damaged(&name, offset, why);
            unread.remove(unread.binary_search(&header.first_sequence).map_err(|_| damaged(0, "the file is missing"))?);
            let found = Segment::load(&*self.disk, &self.identity, info.segment, header.first_sequence)??;
            if found.header != header {
                return Err(damaged(0, "the header is corrupt"));
            }
            if found.bytes != info.bytes {
                let why = format!("it has {} bytes, expected {}", found.bytes, info.bytes);
                return Err(damaged(found.bytes.min(info.bytes), &why));
            }
            let mut reader = SegmentReader::open(&*self.disk, found)?;
            loop {
                match reader.next()? {
                    ScanItem::Record(at, record) => visit(at, record),
                    ScanItem::Invalid(error) => return Err(damaged(reader.offset, &error.to_string())),
                    ScanItem::End => break,
                }
            }
        }
        let unknown = unread.first().map(|first| files::segment_name(directory, *first));
        unknown.map_or(Ok(()), |name| Err(StorageError::damaged(&name, 0, "the log has no such segment")))
    }
}

/// Follows the files of a log from outside, like `tail -f`. It writes nothing, and the log need not be open.
///
/// It sees no staged records, and stops at the first invalid bytes. It does not notice a change to bytes that it has
/// read already, so use a new follower after a crash.
#[derive(Debug, Default)]
pub struct LogFollower {
    /// The segments, each with the length that was read.
    read: Vec<Segment>,
}

impl LogFollower {
    /// Passes the records since the last call to `visit`, and returns `true`.
    ///
    /// In the first call and after a merge it starts at the first record instead, and returns `false`.
    pub fn read(&mut self, disk: &dyn Disk, identity: &LogIdentity, visit: &mut dyn FnMut(Record)) -> bool {
        let mut segments: Vec<Segment> = Vec::new();
        for first in LogFiles::list(disk, &identity.directory).unwrap_or_default().segments {
            // A crash can leave the inputs of a merge beside its output.
            if segments.last().and_then(|last| last.header.merged_upto) < Some(first) {
                let Ok(Ok(segment)) = Segment::load(disk, identity, 0, first) else { break };
                segments.push(segment);
            }
        }
        let known = std::mem::take(&mut self.read);
        let continues = (1..=segments.len()).contains(&known.len())
            && known.iter().zip(&segments).all(|(old, new)| old.header == new.header && old.bytes <= new.bytes);
        for (index, segment) in segments.into_iter().enumerate() {
            let Ok(mut reader) = SegmentReader::open(disk, segment) else { break };
            reader.offset = known.get(index).filter(|_| continues).map_or(reader.offset, |old| old.bytes);
            while let Ok(ScanItem::Record(_, record)) = reader.next() {
                visit(record);
            }
            self.read.push(Segment { bytes: reader.offset, ..reader.segment });
            if reader.offset < reader.segment.bytes {
                break;
            }
        }
        continues
    }
}
