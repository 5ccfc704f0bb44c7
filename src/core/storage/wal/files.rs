//! The files in a node's directory: their names, listing them, and removing them.

use std::io;

use super::Wal;
use crate::storage::StorageError;
use crate::storage::disk::{Disk, if_found};
use crate::types::named_enum;

/// The role of a file in a node's directory, judged by its name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileName {
    /// The segment that begins with this sequence number.
    Segment(u64),
    /// An unfinished segment, which can be removed.
    Temporary,
    /// An empty file that says that the log has reached the segment with this number. Without it, a log that lacks its
    /// newest segments would look whole.
    Newest(u64),
    /// A damaged file that `--recover prefix` has set aside.
    SetAside,
    /// Marks a loss of data until a record in the log says so.
    Marker(LossMarker),
    /// Marks a log that is being removed.
    Removed,
    /// Says that a sync has failed, so the last segment may have lost written records without a reboot.
    Unsynced,
}

named_enum! {
    /// The kind of data that a node has lost.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub(crate) enum LossMarker {
        /// Unsynced writes, in a power loss.
        Writes = "RECOVERING",
        /// The end of its log, with `--recover prefix`. That includes synced records, and so its votes.
        Promises = "FORGETFUL",
    }
}

impl FileName {
    /// Returns `None` for a name that no file of a log has.
    pub fn parse(name: &str) -> Option<FileName> {
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let Some((digits, suffix)) = name.split_at_checked(DIGITS).filter(|(digits, _)| is_number(digits)) else {
            if name == REMOVED {
                return Some(FileName::Removed);
            }
            if name == UNSYNCED {
                return Some(FileName::Unsynced);
            }
            return LossMarker::ALL.into_iter().find(|loss| loss.name() == name).map(FileName::Marker);
        };

        // Sequence numbers begin at 1.
        let first = digits.parse().ok().filter(|first| *first > 0)?;
        match suffix {
            ".wal" => Some(FileName::Segment(first)),
            ".tmp" => Some(FileName::Temporary),
            ".newest" => Some(FileName::Newest(first)),
            _ => is_number(suffix.strip_prefix(".wal.damaged-")?).then_some(FileName::SetAside),
        }
    }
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

/// Marks the durable segment `first` as the newest, in place of the `earlier` ones.
///
/// Nothing is synced: a marker that lags behind only misses a loss, and the next start corrects it. The first segment
/// has no marker, because a log without any segment is missed anyway.
pub fn mark_newest(disk: &dyn Disk, directory: &str, first: u64, earlier: &[u64]) -> Result<(), StorageError> {
    let name = newest_name(directory, first);
    let mark = || -> io::Result<()> {
        if first > 1 && !earlier.contains(&first) {
            disk.create(&name)?;
        }
        for &other in earlier {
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

/// Returns the name of the file that marks a log as removed.
pub fn removal_name(directory: &str) -> String {
    format!("{directory}/{REMOVED}")
}

/// Returns the name of the file that marks a failed sync.
pub fn unsynced_name(directory: &str) -> String {
    format!("{directory}/{UNSYNCED}")
}

/// Tells the next start that a sync has failed.
///
/// The marker is not synced. It is about the cache of the operating system, and a reboot empties that.
pub fn mark_unsynced(disk: &dyn Disk, directory: &str) {
    // The marker may exist. If the disk refuses even an empty file, there is no other place for it.
    let _ = disk.create(&unsynced_name(directory));
}

/// The files in a node's directory, sorted by role. Names include the directory.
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
    /// `true` if a marker reports a failed sync.
    pub is_unsynced: bool,
    /// Files that no usable log has: foreign ones, and the marker of a removal.
    pub unexpected: Vec<String>,
}

impl WalFiles {
    /// Lists `directory`. A missing directory has no files.
    pub fn list(disk: &dyn Disk, directory: &str) -> Result<WalFiles, StorageError> {
        let names = if_found(disk.list(directory)).map_err(|error| StorageError::reading(directory, 0, &error))?;
        let mut files = WalFiles::default();
        for name in names.unwrap_or_default() {
            match FileName::parse(&name) {
                Some(FileName::Segment(first)) => files.segments.push(first),
                Some(FileName::Newest(first)) => files.newest.push(first),
                Some(FileName::Temporary) => files.temporaries.push(format!("{directory}/{name}")),
                Some(FileName::SetAside) => files.set_aside.push(format!("{directory}/{name}")),
                Some(FileName::Marker(loss)) => files.loss = files.loss.max(Some(loss)),
                Some(FileName::Unsynced) => files.is_unsynced = true,
                Some(FileName::Removed) | None => files.unexpected.push(format!("{directory}/{name}")),
            }
        }
        Ok(files)
    }
}

impl Wal {
    /// Returns `true` if `directory` holds a log, or anything else that [`Wal::open`] has to judge.
    ///
    /// Temporary files and files that were set aside are no log: opening begins a new one. The remains of a removal are
    /// no log either, but opening refuses them: move them aside first.
    pub fn exists(disk: &dyn Disk, directory: &str) -> Result<bool, StorageError> {
        let WalFiles { segments, newest, loss, unexpected, .. } = WalFiles::list(disk, directory)?;
        let is_empty = segments.is_empty() && newest.is_empty() && loss.is_none() && unexpected.is_empty();
        Ok(!is_empty && !unexpected.contains(&removal_name(directory)))
    }

    /// Marks the missing log in `directory` as lost, durably. Opening it then begins a log that records the loss.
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

    /// Removes the log in `directory` and the directory itself, durably. Succeeds if there is none.
    ///
    /// The log must be closed. After an error or a crash it is either whole or marked as removed: a log that only lacks
    /// some segments would be refused as damaged (E102). So a marker file is made durable first, and is removed last.
    pub fn remove(disk: &dyn Disk, directory: &str) -> Result<(), StorageError> {
        remove(disk, directory).map_err(|error| StorageError::writing(directory, &error))
    }
}

fn remove(disk: &dyn Disk, directory: &str) -> io::Result<()> {
    if let Some(names) = if_found(disk.list(directory))? {
        if !names.iter().any(|name| name == REMOVED) {
            disk.create(&removal_name(directory))?;
        }
        // Also if the marker was there: the last attempt may have been killed before this line.
        disk.sync_dir(directory)?;

        for name in names.iter().filter(|name| *name != REMOVED) {
            disk.remove(&format!("{directory}/{name}"))?;
        }
        // The marker may go only when no power loss can bring a part of the log back.
        disk.sync_dir(directory)?;
        disk.remove_dir_all(directory)?;
    }
    disk.sync_dir("")
}

/// The digits of a sequence number in a file name. Every `u64` fits, so names sort like numbers.
const DIGITS: usize = 20;
const REMOVED: &str = "REMOVED";
const UNSYNCED: &str = "UNSYNCED";
