//! Follows the files of a log from outside, as `tail -f` does. It writes nothing, and the log need not be open.
//!
//! Staged records are in no file, so it does not see them. It ends at the first bytes that are no record. It does not
//! notice a change to bytes that it has read: after a crash, begin with a new follower.

use super::LogIdentity;
use super::files::{FileName, Segment};
use super::reader::{ScanItem, SegmentReader};
use crate::storage::disk::Disk;
use crate::storage::record::Record;
use crate::storage::recovery::read_header;

/// A reader's position in a log.
#[derive(Debug, Default)]
pub struct LogFollower {
    /// The segments, each with the bytes that were read.
    read: Vec<Segment>,
}

impl LogFollower {
    /// Feeds the records since the last call to `visit`. Returns false if it has begun at the first record instead: in
    /// the first call, and after a merge.
    pub fn read(&mut self, disk: &dyn Disk, identity: &LogIdentity, visit: &mut dyn FnMut(Record)) -> bool {
        let mut segments: Vec<Segment> = Vec::new();
        for name in disk.list(&identity.directory).unwrap_or_default() {
            let Some(FileName::Segment(first)) = FileName::parse(&name) else { continue };
            // A crash can leave the inputs of a merge beside its output.
            if segments.last().and_then(|last| last.header.merged_upto) < Some(first) {
                let Ok(Ok(segment)) = read_header(disk, identity, 0, first) else { break };
                segments.push(segment);
            }
        }
        let known = std::mem::take(&mut self.read);
        let continues = (1..=segments.len()).contains(&known.len())
            && known.iter().zip(&segments).all(|(old, new)| old.header == new.header && old.bytes <= new.bytes);
        for (place, segment) in segments.into_iter().enumerate() {
            let Ok(file) = disk.open(&segment.name) else { break };
            let mut scanner = SegmentReader::new(file, &segment);
            if let Some(old) = known.get(place).filter(|_| continues) {
                scanner = scanner.starting_at(old.bytes);
            }
            while let Ok(ScanItem::Record(_, record)) = scanner.next() {
                visit(record);
            }
            self.read.push(Segment { bytes: scanner.offset(), ..segment });
            if scanner.offset() < segment.bytes {
                break;
            }
        }
        continues
    }
}
