//! Names, lists and removes the files in a node's directory.
//!
//! A segment is named after the sequence number of its first record. The *markers* are empty files
//! that tell recovery something by their name. [`FileName`] lists all files; the usual ones are:
//!
//! ```text
//! node1/00000000000000000001.wal
//! node1/00000000000000004711.wal
//! node1/00000000000000004711.newest
//! ```

use std::io;

use super::Wal;
use crate::storage::StorageError;
use crate::storage::disk::{Disk, if_found};
use crate::types::named_enum;

/// The role of a file in a node's directory, according to its name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileName {
    /// The segment that begins with this sequence number.
    Segment(u64),
    /// An unfinished segment, which can be removed.
    Temporary,
    /// An empty marker that names the newest segment. Without it, losing the newest segments would
    /// go unnoticed.
    Newest(u64),
    /// A corrupt file that `--recover prefix` has set aside.
    SetAside,
    /// Marks data loss until it has been recorded in the WAL.
    Marker(LossMarker),
    /// Marks a WAL that is being removed.
    Removed,
    /// Marks a failed fsync: the last segment may have lost written records even without a reboot.
    Unsynced,
}

named_enum! {
    /// The kind of data that a node has lost, the worst last. The strings are the file names.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub(crate) enum LossMarker {
        /// Unsynced writes, lost after a failed fsync.
        Writes = "RECOVERING",
        /// The tail that `--recover prefix` dropped. It includes fsynced records, so votes may be
        /// lost too.
        Promises = "FORGETFUL",
    }
}

impl FileName {
    /// Returns `None` if `name` is not a WAL file name.
    pub fn parse(name: &str) -> Option<FileName> {
        if name == REMOVED {
            return Some(FileName::Removed);
        }
        if name == UNSYNCED {
            return Some(FileName::Unsynced);
        }
        if let Some(loss) = LossMarker::from_name(name) {
            return Some(FileName::Marker(loss));
        }

        // All other names begin with a sequence number, and those begin at 1.
        let (digits, suffix) = name.split_at_checked(DIGITS)?;
        if !is_number(digits) {
            return None;
        }
        let first = digits.parse().ok()?;
        if first == 0 {
            return None;
        }

        match suffix {
            ".wal" => Some(FileName::Segment(first)),
            ".tmp" => Some(FileName::Temporary),
            ".newest" => Some(FileName::Newest(first)),
            _ => {
                let copy = suffix.strip_prefix(".wal.damaged-")?;
                if is_number(copy) { Some(FileName::SetAside) } else { None }
            }
        }
    }
}

/// Returns `true` if `text` is only digits. `parse` would also accept a sign.
fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the name of the segment that begins with the sequence number `first`.
pub fn segment_name(directory: &str, first: u64) -> String {
    format!("{directory}/{first:0DIGITS$}.wal")
}

/// Returns the name that this segment has while it is being written.
pub fn temporary_name(directory: &str, first: u64) -> String {
    format!("{directory}/{first:0DIGITS$}.tmp")
}

/// Returns the name of the file that marks this segment as the newest.
pub fn newest_name(directory: &str, first: u64) -> String {
    format!("{directory}/{first:0DIGITS$}.newest")
}

/// Marks the segment that begins at `first` as the newest. The segment must be durable. `marked`
/// lists the segments that may have a marker now, and the markers of the others are removed.
///
/// Needs no fsync: a stale marker can only fail to detect a loss, and recovery updates it. The
/// segment that begins at 1 has no marker, because a WAL without any segment is detected anyway.
pub fn mark_newest(
    disk: &dyn Disk,
    directory: &str,
    first: u64,
    marked: &[u64],
) -> Result<(), StorageError> {
    let name = newest_name(directory, first);
    let mark = || -> io::Result<()> {
        if first > 1 && !marked.contains(&first) {
            disk.create(&name)?;
        }
        for &other in marked {
            if other != first {
                if_found(disk.remove(&newest_name(directory, other)))?;
            }
        }
        Ok(())
    };
    mark().map_err(|error| StorageError::writing(&name, &error))
}

/// Returns the name of the marker file for `loss`.
pub fn marker_name(directory: &str, loss: LossMarker) -> String {
    format!("{directory}/{}", loss.name())
}

/// Returns the name of the file that marks a WAL as removed.
pub fn removal_name(directory: &str) -> String {
    format!("{directory}/{REMOVED}")
}

/// Returns the name of the file that marks a failed fsync.
pub fn unsynced_name(directory: &str) -> String {
    format!("{directory}/{UNSYNCED}")
}

/// Leaves a marker that tells recovery about a failed fsync.
///
/// The marker needs no fsync. Only a reboot can lose it, and after a reboot recovery expects
/// unsynced records to be lost anyway.
pub fn mark_unsynced(disk: &dyn Disk, directory: &str) {
    // Best effort: the marker may already exist, or the disk may reject even an empty file.
    let _ = disk.create(&unsynced_name(directory));
}

/// The files in a node's directory, grouped by role. Names include the directory.
#[derive(Debug, Default)]
pub struct WalFiles {
    /// The first sequence numbers of the segments, ascending.
    pub segments: Vec<u64>,
    /// The segments that are marked as the newest, ascending. A crash may leave several markers.
    pub newest: Vec<u64>,
    pub temporaries: Vec<String>,
    pub set_aside: Vec<String>,
    /// The worst loss that a marker reports.
    pub loss: Option<LossMarker>,
    /// `true` if a marker reports a failed fsync.
    pub is_unsynced: bool,
    /// Files that make the WAL unusable: foreign files and the removal marker.
    pub unexpected: Vec<String>,
}

impl WalFiles {
    /// Lists `directory`. A missing directory has no files.
    pub fn list(disk: &dyn Disk, directory: &str) -> Result<WalFiles, StorageError> {
        let names = if_found(disk.list(directory))
            .map_err(|error| StorageError::reading(directory, 0, &error))?;
        let mut files = WalFiles::default();
        for name in names.unwrap_or_default() {
            match FileName::parse(&name) {
                Some(FileName::Segment(first)) => files.segments.push(first),
                Some(FileName::Newest(first)) => files.newest.push(first),
                Some(FileName::Temporary) => files.temporaries.push(format!("{directory}/{name}")),
                Some(FileName::SetAside) => files.set_aside.push(format!("{directory}/{name}")),
                Some(FileName::Marker(loss)) => files.loss = files.loss.max(Some(loss)),
                Some(FileName::Unsynced) => files.is_unsynced = true,
                Some(FileName::Removed) | None => {
                    files.unexpected.push(format!("{directory}/{name}"))
                }
            }
        }
        Ok(files)
    }
}

impl Wal {
    /// Returns `true` if `directory` holds a WAL, or other files that [`Wal::open`] must validate.
    ///
    /// Temporary and set-aside files do not count; opening starts a new WAL beside them. The
    /// remains of an interrupted removal do not count either, but must be moved aside before
    /// opening.
    pub fn exists(disk: &dyn Disk, directory: &str) -> Result<bool, StorageError> {
        let WalFiles { segments, newest, loss, unexpected, .. } = WalFiles::list(disk, directory)?;
        let is_empty =
            segments.is_empty() && newest.is_empty() && loss.is_none() && unexpected.is_empty();
        let is_removed = unexpected.contains(&removal_name(directory));
        Ok(!is_empty && !is_removed)
    }

    /// Durably marks the WAL in `directory` as lost. The next open records the loss in the WAL.
    pub fn mark_lost(disk: &dyn Disk, directory: &str) -> Result<(), StorageError> {
        let mark = || {
            disk.create_dir(directory)?;
            disk.sync_dir("")?;
            disk.create(&marker_name(directory, LossMarker::Promises))?;
            disk.sync_dir(directory)
        };
        mark().map_err(|error| StorageError::writing(directory, &error))
    }

    /// Returns `true` if `directory` holds the remains of an interrupted removal.
    pub(crate) fn is_removed(disk: &dyn Disk, directory: &str) -> Result<bool, StorageError> {
        Ok(WalFiles::list(disk, directory)?.unexpected.contains(&removal_name(directory)))
    }

    /// Removes the WAL in `directory` and the directory itself, durably. Succeeds if there is none.
    ///
    /// The WAL must be closed. A removal marker is made durable first and deleted last, so an
    /// interrupted removal is not mistaken for a WAL with missing segments (E102).
    pub fn remove(disk: &dyn Disk, directory: &str) -> Result<(), StorageError> {
        remove(disk, directory).map_err(|error| StorageError::writing(directory, &error))
    }
}

fn remove(disk: &dyn Disk, directory: &str) -> io::Result<()> {
    if let Some(names) = if_found(disk.list(directory))? {
        if !names.iter().any(|name| name == REMOVED) {
            disk.create(&removal_name(directory))?;
        }
        // Fsync even if the marker existed: the previous attempt may have crashed before this line.
        disk.sync_dir(directory)?;

        for name in names.iter().filter(|name| *name != REMOVED) {
            disk.remove(&format!("{directory}/{name}"))?;
        }
        // Make the deletions durable before the marker goes, or a power loss could restore part of
        // the WAL.
        disk.sync_dir(directory)?;
        disk.remove_dir_all(directory)?;
    }
    disk.sync_dir("")
}

/// The digits of a sequence number in a file name. Every `u64` fits, so names sort like numbers.
const DIGITS: usize = 20;
const REMOVED: &str = "REMOVED";
const UNSYNCED: &str = "UNSYNCED";
