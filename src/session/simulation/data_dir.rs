//! The data directory of a session.
//!
//! Commands such as `back` rebuild the cluster in a [replay](mod@super::replay): they restore the
//! *snapshot*, the files with which the session began, and run the earlier commands again.
//!
//! That replaces all files of the directory, so it runs inside a *[`rewrite`]*, after which even a
//! crash leaves either the old files or the new ones. If the replay fails, the session continues
//! with the old cluster and the old files.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvsim_core::storage::directory::{LockedDir, rewrite};
use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::types::clock::boot_id;
use kvsim_sim::cluster::{Backing, Purpose};

use super::replay::{LARGER_TMPDIR, NEW_SESSION, ReplayError, check_interrupt};
use crate::command::spool::SpoolReader;
use crate::command::{CommandError, escape};
use crate::session::CtrlC;
use crate::session::snapshot::{CHUNK_BYTES, SnapshotError};
use crate::session::tracked_disk::TrackedDisk;

/// A locked data directory.
pub struct DataDir {
    pub disk: Arc<TrackedDisk>,
    pub path: PathBuf,
    pub purpose: Purpose,
    locked: LockedDir,
    /// The id that the cluster gets if the snapshot is empty. Each replay reuses it.
    new_uid: u64,
    /// The error of a rewrite that was neither committed nor rolled back.
    fatal_error: Option<String>,
}

impl DataDir {
    /// Takes a snapshot of the directory at `path`.
    pub fn new(path: &Path, mut locked: LockedDir) -> DataDir {
        let disk = Arc::new(TrackedDisk::new(locked.disk));
        locked.disk = Arc::clone(&disk) as Arc<dyn Disk>;
        let new_uid = boot_id::random();
        DataDir {
            disk,
            path: path.to_owned(),
            purpose: Purpose::Session,
            locked,
            new_uid,
            fatal_error: None,
        }
    }

    pub fn name(&self) -> String {
        escape::path(&self.path)
    }

    /// Returns the storage for a cluster. `replicas` and `vnodes` are the command-line flags, if
    /// given. Opening the cluster fails unless they match the directory.
    pub fn backing(&self, replicas: Option<u8>, vnodes: Option<u16>) -> Backing {
        Backing::Directory {
            locked: self.locked.clone(),
            replicas,
            vnodes,
            new_uid: self.new_uid,
            purpose: self.purpose,
        }
    }

    /// Returns true if the session has created the cluster.
    pub fn is_new(&self) -> bool {
        self.disk.snapshot().is_empty()
    }

    /// Fails after a rewrite that was neither committed nor rolled back. The next start may still
    /// roll it back, and would then discard anything that is written now.
    pub fn check_usable(&self) -> Result<(), CommandError> {
        match &self.fatal_error {
            Some(why) => Err(CommandError::UndoFailed { why: why.clone() }),
            None => Ok(()),
        }
    }

    /// Returns a copy of the snapshot in memory, for a replay that leaves the directory alone.
    pub fn scratch_copy(&self, interrupt: &CtrlC) -> Result<Backing, ReplayError> {
        let copy = MemoryDisk::new();
        self.restore(&copy, interrupt)?;
        Ok(Backing::Disk(Arc::new(copy)))
    }

    /// Restores the initial snapshot and runs `build` on it, replacing the current files.
    pub fn rebuild<T>(
        &mut self,
        node_names: &[String],
        interrupt: &CtrlC,
        build: impl FnOnce(Backing) -> Result<T, ReplayError>,
    ) -> Result<T, ReplayError> {
        self.rewrite(node_names, |directory| {
            directory.restore(&*directory.disk, interrupt)?;
            build(directory.backing(None, None))
        })
    }

    /// Like [`DataDir::rebuild`], but starts from an empty directory, as do all later replays.
    pub fn reset<T>(
        &mut self,
        node_names: &[String],
        build: impl FnOnce(Backing) -> Result<T, ReplayError>,
    ) -> Result<T, ReplayError> {
        // Use a new id, so that old WAL backups are not mistaken for this cluster's.
        let new_uid = boot_id::random();
        let backing = Backing::Directory {
            locked: self.locked.clone(),
            replicas: None,
            vnodes: None,
            new_uid,
            purpose: self.purpose,
        };
        let built = self.rewrite(node_names, |_| build(backing))?;
        self.disk.snapshot().clear();
        self.new_uid = new_uid;
        Ok(built)
    }

    /// Moves the old files aside, and runs `build`, which writes new ones. Keeps the new files if
    /// `build` succeeds, and otherwise moves the old ones back.
    fn rewrite<T>(
        &mut self,
        node_names: &[String],
        build: impl FnOnce(&DataDir) -> Result<T, ReplayError>,
    ) -> Result<T, ReplayError> {
        if let Some(why) = &self.fatal_error {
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
        self.check_only_own_directories(node_names)?;

        // The disk remembers its first write error. Set that error aside, so that any error from
        // here on belongs to the new files.
        let old_error = disk.replace_error(None);
        let old_files = disk.close_files();
        let result = self.build_and_commit(build);
        if result.is_ok() {
            disk.replace_error(None);
            return result;
        }

        // Go back to the old files, and to their error state.
        if let Err(error) = roll_back(&*disk).and_then(|()| disk.reopen(old_files)) {
            let why = error.to_string();
            self.fatal_error = Some(why.clone());
            return Err(ReplayError::DirectoryLost(why));
        }
        disk.replace_error(old_error);
        result
    }

    /// Runs `build` inside a rewrite. After an error, the caller must roll the rewrite back.
    fn build_and_commit<T>(
        &self,
        build: impl FnOnce(&DataDir) -> Result<T, ReplayError>,
    ) -> Result<T, ReplayError> {
        // A crash during the rewrite brings the old files back, so they must be whole.
        self.disk.sync_dirty_files().map_err(disk_failed)?;
        rewrite::begin(&*self.disk).map_err(disk_failed)?;
        // Skip fsyncs: the commit syncs everything, and an earlier crash discards these files.
        let result = self.disk.without_syncs(|| build(self));
        if let Some(error) = self.disk.error() {
            return Err(disk_failed(error));
        }

        let value = result?;
        rewrite::commit(&*self.disk).map_err(disk_failed)?;
        Ok(value)
    }

    /// Writes the files of the snapshot to the disk `to`.
    fn restore(&self, to: &dyn Disk, interrupt: &CtrlC) -> Result<(), ReplayError> {
        let files = self.disk.snapshot().files().map_err(|error| match error {
            SnapshotError::Read(_) => ReplayError::impossible(error, NEW_SESSION),
            SnapshotError::Write(_) => ReplayError::impossible(error, LARGER_TMPDIR),
        })?;
        let restored = write_files(files, to, interrupt);
        check_interrupt(interrupt)?;
        restored.map_err(disk_failed)
    }

    /// Fails on subdirectories that belong to no node, such as a user's backup.
    fn check_only_own_directories(&self, node_names: &[String]) -> Result<(), ReplayError> {
        for entry in self.disk.list("").map_err(disk_failed)? {
            let Some(directory) = entry.strip_suffix('/') else { continue };
            let is_node = node_names.iter().any(|name| name == directory);
            // A rewrite does not touch what recovery has moved aside.
            if is_node || directory.starts_with("_ASIDE.") {
                continue;
            }

            let directory = escape::abbreviated(directory.as_bytes());
            let why = format!("that could delete {directory}, which belongs to no node");
            let remedy = "move that directory out of the data directory";
            return Err(ReplayError::impossible(why, remedy));
        }
        Ok(())
    }
}

/// Moves the old files back after a failed rewrite. That is impossible if the rewrite has failed
/// after its commit point.
fn roll_back(disk: &dyn Disk) -> io::Result<()> {
    if rewrite::is_committed(disk)? {
        return Err(io::Error::other("the directory could not be synced"));
    }
    rewrite::recover(disk)
}

pub fn disk_failed(error: impl ToString) -> ReplayError {
    ReplayError::impossible(
        error,
        "free some space, because the new files are written before the old ones are removed",
    )
}

/// Writes `files` to `disk`, which must have none of them. They are not synced:
/// [`rewrite::commit`] does that.
fn write_files(
    files: BTreeMap<String, SpoolReader>,
    disk: &dyn Disk,
    interrupt: &CtrlC,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    for (name, mut content) in files {
        rewrite::create_parent(disk, &name)?;
        let file = disk.create(&name)?;
        loop {
            let length = content.read(&mut buffer)?;
            if length == 0 {
                break;
            }
            if interrupt.is_set() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            file.append(&buffer[..length])?;
        }
    }
    Ok(())
}
