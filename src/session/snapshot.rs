//! A copy-on-write snapshot of the files with which a session began. A replay, as for `back`, runs
//! the session's commands again on these files.
//!
//! Most sessions only append to the WALs, so the size of a file is enough to find its old content.
//! A file is copied to a temporary [`Spool`] just before it loses that content or its name, or when
//! a replay needs it.
//!
//! A failed copy makes the snapshot unusable, but never fails the change that caused it. Changes by
//! other programs are not seen in time, so the snapshot does not undo them.
//!
//! Tests: `tracked_disk/tests.rs` and `simulation/tests/directory.rs`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;

use kvsim_core::storage::directory::rewrite;
use kvsim_core::storage::disk::{Disk, is_inside};

use crate::command::spool::{Spool, SpoolReader};

/// The files of a data directory at one moment.
#[derive(Debug)]
pub struct Snapshot {
    disk: Arc<dyn Disk>,
    /// The original size of each file that has not been copied yet.
    in_place: BTreeMap<String, u64>,
    copies: BTreeMap<String, SpoolReader>,
    spool: Spool,
    error: Option<SnapshotError>,
}

/// The reason why a snapshot is unusable.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("the files with which the session began could not be read ({0})")]
    Read(String),
    #[error("the data directory could not be copied to a temporary file ({0})")]
    Write(String),
}

impl Snapshot {
    /// Records the names and sizes of the files on `disk`.
    pub fn take(disk: Arc<dyn Disk>) -> Snapshot {
        let mut snapshot = Snapshot::empty(disk);
        match file_sizes(&*snapshot.disk) {
            Ok(sizes) => snapshot.in_place = sizes,
            Err(error) => snapshot.error = Some(unreadable(error)),
        }
        snapshot
    }

    /// Makes this the snapshot of an empty directory.
    pub fn clear(&mut self) {
        *self = Snapshot::empty(Arc::clone(&self.disk));
    }

    pub fn is_empty(&self) -> bool {
        self.in_place.is_empty() && self.copies.is_empty() && self.error.is_none()
    }

    /// Copies the file at `path`, or the files below it. Call this before creating, renaming or
    /// removing `path`.
    pub fn preserve(&mut self, path: &str) {
        self.copy_where(|name, _| name == path || is_inside(name, path));
    }

    /// Copies the file at `path` if truncating it to `new_size` would lose original bytes.
    pub fn preserve_beyond(&mut self, path: &str, new_size: u64) {
        self.copy_where(|name, size| name == path && new_size < size);
    }

    /// Copies all remaining files, and returns the original content of every file.
    pub fn files(&mut self) -> Result<BTreeMap<String, SpoolReader>, SnapshotError> {
        self.copy_where(|_name, _size| true);
        match &self.error {
            Some(error) => Err(error.clone()),
            None => Ok(self.copies.clone()),
        }
    }

    fn empty(disk: Arc<dyn Disk>) -> Snapshot {
        Snapshot {
            disk,
            in_place: BTreeMap::new(),
            copies: BTreeMap::new(),
            spool: Spool::default(),
            error: None,
        }
    }

    /// Copies the files that are still in place, and whose name and original size pass `is_due`.
    fn copy_where(&mut self, is_due: impl Fn(&str, u64) -> bool) {
        let due: Vec<_> = self.in_place.extract_if(.., |name, size| is_due(name, *size)).collect();
        for (name, size) in due {
            if let Err(error) = self.copy(name, size) {
                // Drop all copies, because the data directory may need their disk space.
                self.clear();
                self.error = Some(error);
                return;
            }
        }
    }

    fn copy(&mut self, name: String, size: u64) -> Result<(), SnapshotError> {
        let file = self.disk.open(&name).map_err(unreadable)?;
        let start = self.spool.size();
        for offset in (0..size).step_by(CHUNK_BYTES) {
            let length = (size - offset).min(CHUNK_BYTES as u64);
            let bytes = file.read(offset, length).map_err(unreadable)?;
            self.spool
                .write_all(&bytes)
                .map_err(|error| SnapshotError::Write(error.to_string()))?;
        }
        self.copies.insert(name, self.spool.since(start));
        Ok(())
    }
}

fn file_sizes(disk: &dyn Disk) -> io::Result<BTreeMap<String, u64>> {
    let mut sizes = BTreeMap::new();
    for name in rewrite::files(disk)? {
        let size = disk.open(&name)?.size()?;
        sizes.insert(name, size);
    }
    Ok(sizes)
}

fn unreadable(error: io::Error) -> SnapshotError {
    SnapshotError::Read(error.to_string())
}

/// Small enough to stay in the CPU cache while copying.
pub const CHUNK_BYTES: usize = 256 << 10;
