//! The data directory of a session.
//!
//! A replay starts from a snapshot of the session's initial files, and runs inside a [`rewrite`],
//! so a crash leaves either the old files or the new ones. After a failure, the session continues
//! with the old cluster and the old files.

use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::{LockedDir, rewrite};
use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::types::clock::boot_id;
use kvsim_sim::cluster::Backing;
use tempfile::SpooledTempFile;

use super::replay::{LARGER_TMPDIR, ReplayError, check_interrupt};
use crate::command::{CommandError, escape};
use crate::repl::CtrlC;
use crate::repl::side_thread::SideThread;
use crate::repl::tracked_disk::TrackedDisk;

/// A locked data directory.
pub struct DataDir {
    pub disk: Arc<TrackedDisk>,
    pub path: PathBuf,
    _timer: SideThread,
    locked: LockedDir,
    start: io::Result<Snapshot>,
    /// The id of the cluster, if the snapshot is empty.
    new_uid: u64,
    /// The error of a rewrite that was neither committed nor rolled back.
    lost_by: Option<String>,
}

impl DataDir {
    /// Takes a snapshot of the directory at `path`, and starts the timer that syncs it.
    pub fn new(path: &Path, mut locked: LockedDir) -> Result<DataDir, StorageError> {
        let start = Snapshot::take(&*locked.disk);
        let disk = Arc::new(TrackedDisk::new(locked.disk));
        locked.disk = Arc::clone(&disk) as Arc<dyn Disk>;
        Ok(DataDir {
            _timer: disk
                .start_timer()
                .map_err(|error| StorageError::creating(&escape::path(path), &error))?,
            disk,
            path: path.to_owned(),
            locked,
            start,
            new_uid: boot_id::random(),
            lost_by: None,
        })
    }

    pub fn name(&self) -> String {
        escape::path(&self.path)
    }

    /// Returns the storage for a cluster. The flags `replicas` and `vnodes` must match the
    /// directory.
    pub fn backing(&self, replicas: Option<u8>, vnodes: Option<u16>) -> Backing {
        Backing::Directory { locked: self.locked.clone(), replicas, vnodes, new_uid: self.new_uid }
    }

    /// Returns true if the session has created the cluster.
    pub fn is_new(&self) -> bool {
        self.start.as_ref().is_ok_and(|start| start.files.is_empty())
    }

    /// Fails after a rewrite that was neither committed nor rolled back. The next start might
    /// discard new writes.
    pub fn check_usable(&self) -> Result<(), CommandError> {
        self.lost_by.clone().map_or(Ok(()), |why| Err(CommandError::UndoFailed { why }))
    }

    /// Returns a copy of the snapshot in memory.
    pub fn scratch_copy(&mut self, interrupt: &CtrlC) -> Result<Backing, ReplayError> {
        let copy = MemoryDisk::new();
        self.restore(&copy, interrupt)?;
        Ok(Backing::Disk(Arc::new(copy)))
    }

    /// Restores the initial snapshot and runs `build` on it, replacing the current files.
    pub fn rebuild<T>(
        &mut self,
        nodes: &[String],
        interrupt: &CtrlC,
        build: impl FnOnce(Backing) -> Result<T, ReplayError>,
    ) -> Result<T, ReplayError> {
        self.rewrite(nodes, |directory| {
            directory.restore(&*Arc::clone(&directory.disk), interrupt)?;
            build(directory.backing(None, None))
        })
    }

    /// Like [`DataDir::rebuild`], but starts from an empty directory, as do all later replays.
    pub fn reset<T>(
        &mut self,
        nodes: &[String],
        build: impl FnOnce(Backing) -> Result<T, ReplayError>,
    ) -> Result<T, ReplayError> {
        // Use a new id, so that old WAL backups are not mistaken for this cluster's.
        let new_uid = boot_id::random();
        let backing = Backing::Directory {
            locked: self.locked.clone(),
            replicas: None,
            vnodes: None,
            new_uid,
        };
        let built = self.rewrite(nodes, |_| build(backing))?;
        self.start = Ok(Snapshot::empty());
        self.new_uid = new_uid;
        Ok(built)
    }

    /// Moves the files aside, and keeps those that `build` writes if it succeeds.
    fn rewrite<T>(
        &mut self,
        nodes: &[String],
        build: impl FnOnce(&mut DataDir) -> Result<T, ReplayError>,
    ) -> Result<T, ReplayError> {
        if let Some(why) = &self.lost_by {
            return Err(ReplayError::DirectoryLost(why.clone()));
        }
        let disk = Arc::clone(&self.disk);
        rewrite::clean_up(&*disk).map_err(|error| {
            let why = format!("the old files of the last undo cannot be removed ({error})");
            ReplayError::impossible(
                why,
                "close other programs that use the data directory, and try again",
            )
        })?;
        self.check_only_own_directories(nodes)?;

        let old_error = disk.replace_error(None);
        let old_files = disk.close_files();
        let built = rewrite::begin(&*disk).map_err(disk_failed).and_then(|()| {
            // Skip fsyncs: the commit syncs everything, and an earlier crash discards these files.
            let built = disk.without_syncs(|| build(self));
            if let Some(error) = disk.error() {
                return Err(disk_failed(error));
            }
            let built = built?;
            rewrite::commit(&*disk).map_err(disk_failed)?;
            Ok(built)
        });

        if built.is_err()
            && let Err(error) = roll_back(&*disk).and_then(|()| disk.reopen(old_files))
        {
            return Err(ReplayError::DirectoryLost(self.lost_by.insert(error.to_string()).clone()));
        }
        // After a rollback, restore the earlier error state. After a commit, clear it.
        disk.replace_error(old_error.filter(|_| built.is_err()));
        built
    }

    fn restore(&mut self, to: &dyn Disk, interrupt: &CtrlC) -> Result<(), ReplayError> {
        let start = self.start.as_mut().map_err(|error| {
            let why = format!("the data directory could not be copied at the start ({error})");
            ReplayError::impossible(why, LARGER_TMPDIR)
        })?;
        let restored = start.restore(to, interrupt);
        check_interrupt(interrupt)?;
        restored.map_err(disk_failed)
    }

    /// Fails on subdirectories that belong to no node, such as a user's backup.
    fn check_only_own_directories(&self, nodes: &[String]) -> Result<(), ReplayError> {
        let names = self.disk.list("").map_err(disk_failed)?;
        // A rewrite does not touch what recovery has moved aside.
        let is_own =
            |name: &str| nodes.iter().any(|node| node == name) || name.starts_with("_ASIDE.");
        match names.iter().filter_map(|name| name.strip_suffix('/')).find(|name| !is_own(name)) {
            Some(name) => {
                let why = format!(
                    "that could delete {}, which belongs to no node",
                    escape::abbreviated(name.as_bytes())
                );
                Err(ReplayError::impossible(why, "move that directory out of the data directory"))
            }
            None => Ok(()),
        }
    }
}

fn roll_back(disk: &dyn Disk) -> io::Result<()> {
    if rewrite::is_committed(disk)? {
        return Err(io::Error::other("the directory could not be synced"));
    }
    rewrite::recover(disk)
}

pub fn disk_failed(error: impl ToString) -> ReplayError {
    ReplayError::impossible(
        error,
        "free some space: the new files are written before the old ones are removed",
    )
}

/// A copy of a data directory's files, held in memory or, if large, in an anonymous temporary file.
struct Snapshot {
    /// The name and size of each file, in the order of `bytes`.
    files: Vec<(String, u64)>,
    bytes: SpooledTempFile,
}

impl Snapshot {
    fn empty() -> Snapshot {
        Snapshot { files: Vec::new(), bytes: SpooledTempFile::new(MAX_SNAPSHOT_IN_MEMORY) }
    }

    fn take(disk: &dyn Disk) -> io::Result<Snapshot> {
        let Snapshot { mut files, mut bytes } = Snapshot::empty();
        let mut buffer = vec![0; CHUNK_BYTES];
        for name in rewrite::files(disk)? {
            let file = disk.open(&name)?;
            let size = file.size()?;
            for (offset, length) in chunks(size) {
                file.read_at(offset, &mut buffer[..length])?;
                bytes.write_all(&buffer[..length])?;
            }
            files.push((name, size));
        }
        Ok(Snapshot { files, bytes })
    }

    /// Writes the files to `disk`, which must have none of them. They are not synced:
    /// [`rewrite::commit`] does that.
    fn restore(&mut self, disk: &dyn Disk, interrupt: &CtrlC) -> io::Result<()> {
        self.bytes.rewind()?;
        let mut buffer = vec![0; CHUNK_BYTES];
        for (name, size) in &self.files {
            rewrite::create_parent(disk, name)?;
            let file = disk.create(name)?;
            for (_, length) in chunks(*size) {
                if interrupt.is_set() {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                self.bytes.read_exact(&mut buffer[..length])?;
                file.append(&buffer[..length])?;
            }
        }
        Ok(())
    }
}

/// Returns the offset and the length of each part of a file of `size` bytes.
fn chunks(size: u64) -> impl Iterator<Item = (u64, usize)> {
    (0..size).step_by(CHUNK_BYTES).map(move |at| (at, (size - at).min(CHUNK_BYTES as u64) as usize))
}

/// Small enough to stay in the CPU cache while copying.
const CHUNK_BYTES: usize = 256 << 10;
/// Larger snapshots spill to a temporary file.
const MAX_SNAPSHOT_IN_MEMORY: usize = 32 << 20;
