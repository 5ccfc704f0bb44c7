//! Segment files, and the map that tracks them and limits how many are open.
//!
//! A segment file has a header and then records. A compacted segment also ends with a
//! [trailer](record::trailer), which reveals truncation.

use std::collections::BTreeMap;
use std::io;

use super::{Location, Wal, WalIdentity, WalPosition, files};
use crate::storage::disk::{Disk, DiskFile};
use crate::storage::record::{
    self, FORMAT_VERSION, HEADER_BYTES, HeaderError, MAX_RECORD_BYTES, RecordHeader, SegmentHeader,
    TRAILER_BYTES,
};
use crate::storage::{StorageError, lock};
use crate::types::sync::Arc;

/// One file of the WAL.
#[derive(Clone, Debug)]
pub struct Segment {
    /// The number by which a [`Location`] refers to the segment. It is valid only in this process.
    pub ordinal: u32,
    pub name: Arc<str>,
    pub header: SegmentHeader,
    /// The seed of its records' checksums.
    pub seed: u64,
    /// Its length, including the header, but not the trailer.
    pub bytes: u32,
    /// `true` if the header requires a trailer but the file has none, which is corruption.
    pub lacks_trailer: bool,
}

impl Segment {
    /// Describes a segment without records. No file is created.
    pub fn new(directory: &str, ordinal: u32, header: SegmentHeader) -> Segment {
        let name = files::segment_name(directory, header.first_sequence).into();
        let seed = record::seed(header.uid, header.first_sequence);
        Segment { ordinal, name, header, seed, bytes: HEADER_BYTES as u32, lacks_trailer: false }
    }

    /// Reads the header and the length of the segment that begins with the sequence number `first`.
    ///
    /// # Errors
    /// `Ok(Err(_))` means that the file is corrupt, so `--recover prefix` may set it aside.
    /// `Err(_)` means that it must not be touched: it is unreadable, has another format version, or
    /// belongs to another node or program.
    pub fn load(
        disk: &dyn Disk,
        identity: &WalIdentity,
        ordinal: u32,
        first: u64,
    ) -> Result<Result<Segment, StorageError>, StorageError> {
        let file = files::segment_name(&identity.directory, first);
        let read_error = |error| StorageError::reading(&file, 0, &error);
        let (size, bytes) = read_header(disk, &file).map_err(read_error)?;

        let corrupt = |why: &str| Ok(Err(StorageError::damaged(&file, 0, why)));
        let header = match SegmentHeader::decode(&bytes) {
            Ok(header) => header,
            Err(HeaderError::Damaged) => return corrupt("the header is corrupt"),
            Err(HeaderError::Older) => return Err(StorageError::Older { file }),
            Err(HeaderError::Newer(found)) => {
                return Err(StorageError::Newer { file, found, known: FORMAT_VERSION });
            }
            Err(HeaderError::NoMagic) => {
                let start = disk
                    .open(&file)
                    .and_then(|handle| handle.read(0, size.min(SEARCHED_BYTES)))
                    .map_err(read_error)?;
                if !is_overwritten_segment(&start, identity.uid, first) {
                    return Err(StorageError::Foreign { file });
                }
                return corrupt("the header is overwritten");
            }
        };

        if header.uid != identity.uid {
            return Err(StorageError::OtherNode {
                file,
                found: header.uid,
                expected: identity.uid,
            });
        }
        if header.first_sequence != first {
            return corrupt("the header belongs to another segment");
        }
        let Ok(bytes) = u32::try_from(size) else { return corrupt("the file is too long") };

        let mut segment = Segment { bytes, ..Segment::new(&identity.directory, ordinal, header) };
        if header.has_trailer() {
            segment = segment.without_trailer(disk)?;
        }
        Ok(Ok(segment))
    }

    /// Subtracts the trailer from `bytes`, which holds the file size, or sets `lacks_trailer`.
    fn without_trailer(self, disk: &dyn Disk) -> Result<Segment, StorageError> {
        let end = self.bytes - TRAILER_BYTES as u32;
        let last_bytes = self
            .open(disk)?
            .read(end.into(), TRAILER_BYTES as u64)
            .map_err(|error| StorageError::reading(&self.name, end, &error))?;
        if end >= HEADER_BYTES as u32 && last_bytes == record::trailer(self.seed, end) {
            Ok(Segment { bytes: end, ..self })
        } else {
            Ok(Segment { lacks_trailer: true, ..self })
        }
    }

    /// Creates the file. It is renamed into place after its header is fsynced, so a crash cannot
    /// leave a torn header.
    pub fn create(
        &self,
        disk: &dyn Disk,
        directory: &str,
    ) -> Result<Arc<dyn DiskFile>, StorageError> {
        let temporary = files::temporary_name(directory, self.header.first_sequence);
        let created = disk.create(&temporary).and_then(|file| {
            file.append(&self.header.encode())?;
            file.sync()?;
            drop(file);
            disk.rename(&temporary, &self.name)?;
            let file = disk.open(&self.name)?;
            // Without a directory fsync, a power loss could drop the whole file and its
            // acknowledged records.
            disk.sync_dir(directory)?;
            Ok(file)
        });
        created.map_err(|error| StorageError::writing(&self.name, &error))
    }

    /// Opens the segment's file.
    pub fn open(&self, disk: &dyn Disk) -> Result<Arc<dyn DiskFile>, StorageError> {
        disk.open(&self.name).map_err(|error| StorageError::reading(&self.name, 0, &error))
    }

    /// Extends the segment by a record of `length` bytes, and returns the record's location.
    pub fn allocate(&mut self, length: u32) -> Location {
        let at = Location { segment: self.ordinal, offset: self.bytes, length };
        self.bytes += length;
        at
    }

    /// Returns the position after its last record.
    pub fn end(&self) -> WalPosition {
        WalPosition::new(self.ordinal, self.bytes)
    }
}

/// Returns the size of a file, and as many bytes of a header as it has.
fn read_header(disk: &dyn Disk, name: &str) -> io::Result<(u64, Vec<u8>)> {
    let file = disk.open(name)?;
    let size = file.size()?;
    Ok((size, file.read(0, size.min(HEADER_BYTES as u64))?))
}

/// Returns `true` if a file without a header seems to be a corrupt segment of the WAL `uid`, not
/// another program's file. It begins with the bytes `start`, and is named after the sequence number
/// `first`.
///
/// The file name proves nothing, because other programs use numbered `.wal` files too.
fn is_overwritten_segment(start: &[u8], uid: u64, first: u64) -> bool {
    // A zeroed start is typical of a disk or file system fault, not of another program's file.
    let is_zeroed = start.iter().take(HEADER_BYTES).all(|byte| *byte == 0);
    // One bad sector can overwrite a short segment entirely, leaving no record to find. So a short
    // file counts as a segment unless it is text.
    let is_bad_sector = start.len() <= SECTOR_BYTES && !is_text(start);
    is_zeroed || is_bad_sector || has_record(start, uid, first)
}

fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes)
        .is_ok_and(|text| text.chars().all(|char| char.is_whitespace() || !char.is_control()))
}

/// Returns `true` if a record of this segment starts at any offset. The checksum seed rules out
/// other segments.
fn has_record(bytes: &[u8], uid: u64, first: u64) -> bool {
    let seed = record::seed(uid, first);
    let mut candidates = 0;
    for at in 0..bytes.len() {
        // Cheap tests rule out most offsets before any checksum is computed.
        let Ok(header) = RecordHeader::read(&bytes[at..]) else { continue };
        let is_near = header.sequence >= first && header.sequence - first <= u64::from(u32::MAX);
        if !is_near || !header.is_plausible() || header.checked_length().is_err() {
            continue;
        }

        if header.verify(&bytes[at..], seed).is_ok() {
            return true;
        }
        candidates += 1;
        if candidates == MAX_CANDIDATES {
            break;
        }
    }
    false
}

/// The segments of one WAL.
#[derive(Debug)]
pub struct SegmentMap {
    /// All segments by ordinal. The last one takes appends, so its length here is out of date.
    pub all: BTreeMap<u32, Segment>,
    /// The open files by ordinal, the most recently used last.
    pub files: Vec<(u32, Arc<dyn DiskFile>)>,
}

impl SegmentMap {
    /// Adds a segment with its open file.
    pub fn insert(&mut self, segment: &Segment, file: &Arc<dyn DiskFile>) {
        self.all.insert(segment.ordinal, segment.clone());
        self.keep_open(segment.ordinal, file);
    }

    /// Closes a segment's file.
    pub fn close(&mut self, ordinal: u32) {
        self.files.retain(|(open, _)| *open != ordinal);
    }

    /// Returns a segment's file if it is open, and marks it as the most recently used.
    pub fn file(&mut self, ordinal: u32) -> Option<Arc<dyn DiskFile>> {
        let index = self.files.iter().rposition(|(open, _)| *open == ordinal)?;
        self.files[index..].rotate_left(1);
        self.files.last().map(|(_, file)| Arc::clone(file))
    }

    /// Keeps `file` open, unless its segment is gone. Closes the least recently used file if there
    /// are too many.
    pub fn keep_open(&mut self, ordinal: u32, file: &Arc<dyn DiskFile>) {
        if self.all.contains_key(&ordinal) && self.file(ordinal).is_none() {
            self.files.push((ordinal, Arc::clone(file)));
            let excess = self.files.len().saturating_sub(MAX_OPEN_FILES);
            self.files.drain(..excess);
        }
    }
}

/// The size and state of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentInfo {
    /// The ordinal, as in a [`Location`].
    pub segment: u32,
    /// The written bytes, including the header, but not the trailer of a compacted segment.
    pub bytes: u32,
    /// `true` if it takes no more appends.
    pub closed: bool,
}

impl Wal {
    /// Returns all segments, oldest first.
    pub fn segments(&self) -> Vec<SegmentInfo> {
        let written = self.written();
        let all = &lock(&self.segments).all;
        let mut infos = Vec::with_capacity(all.len());
        for (index, segment) in all.values().enumerate() {
            // Writes do not update the map, so the current segment's length there is stale.
            let is_current = segment.ordinal == written.segment();
            let bytes = if is_current { written.offset() } else { segment.bytes };
            let closed = index + 1 < all.len();
            infos.push(SegmentInfo { segment: segment.ordinal, bytes, closed });
        }
        infos
    }

    /// Returns the written bytes of all segments.
    pub fn bytes(&self) -> u64 {
        self.segments().iter().map(|segment| u64::from(segment.bytes)).sum()
    }

    /// Returns the name of the file that holds the record at `at`, or `None` if a compaction has
    /// moved the record.
    pub(crate) fn file_of(&self, at: Location) -> Option<Arc<str>> {
        Some(self.segment(at.segment).ok()?.name)
    }

    pub(super) fn segment(&self, ordinal: u32) -> Result<Segment, StorageError> {
        lock(&self.segments).all.get(&ordinal).cloned().ok_or_else(|| self.replaced(ordinal))
    }

    /// Returns a segment with its file, which is opened if necessary.
    pub(super) fn open_segment(
        &self,
        ordinal: u32,
    ) -> Result<(Segment, Arc<dyn DiskFile>), StorageError> {
        let mut segments = lock(&self.segments);
        let segment = segments.all.get(&ordinal).cloned().ok_or_else(|| self.replaced(ordinal))?;
        if let Some(file) = segments.file(ordinal) {
            return Ok((segment, file));
        }

        // Opening a file must not block the readers of other files.
        drop(segments);
        let file = segment.open(&*self.disk)?;
        lock(&self.segments).keep_open(ordinal, &file);
        Ok((segment, file))
    }

    /// Returns the error for a segment that a compaction has replaced.
    fn replaced(&self, segment: u32) -> StorageError {
        StorageError::SegmentReplaced { directory: self.identity.directory.clone(), segment }
    }
}

/// The open file limit per WAL: 4 GiB of full segments. A dozen nodes stay below the usual process
/// limit of 1,024.
const MAX_OPEN_FILES: usize = 64;
/// How much of a headerless file is searched for a record: enough for one corrupt and one intact
/// record.
const SEARCHED_BYTES: u64 = 2 * MAX_RECORD_BYTES as u64;
/// The maximum number of checksums in that search, so that a crafted file cannot make it quadratic.
const MAX_CANDIDATES: usize = 256;
/// The largest sector of common disks.
const SECTOR_BYTES: usize = 4_096;
