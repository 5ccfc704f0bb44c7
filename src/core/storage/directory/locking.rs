//! The lock that keeps a second process out of a data directory.
//!
//! It is the operating system's advisory lock, so it ends with the process. It must hold even if
//! somebody deletes LOCK, as people do with lock files that look stale. So on Unix the directory
//! itself is locked too, and Windows refuses to delete the file. The lock on the file is the one
//! that other machines see on a network file system.
//!
//! On Windows a locked file cannot be read, so LOCK names neither its process nor its holder there.

use std::fs::{File, TryLockError};
use std::io::Write;
use std::path::Path;

use super::{LOCK, display_path, read_text};
use crate::storage::StorageError;
use crate::storage::disk::{Disk, RealDisk, if_found};
use crate::types::named_enum;
use crate::types::sync::process::OwnerProcess;

named_enum! {
    /// The kind of session that has locked a data directory.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum LockHolder {
        /// The interactive prompt.
        Prompt = "prompt",
        /// `kvsim ui`.
        Page = "page",
        /// A single command from the shell, which ends by itself.
        Call = "call",
    }
}

impl LockHolder {
    /// Returns the holder that the LOCK file of the directory at `path` names, if any.
    pub fn of(path: &Path) -> Option<LockHolder> {
        let text = read_text(&RealDisk::new(path).ok()?, LOCK, MAX_LOCK_BYTES).ok()?;
        let name = text.lines().nth(1)?;
        LockHolder::ALL.into_iter().find(|holder| holder.name() == name)
    }
}

/// The lock on a data directory, released on drop.
#[derive(Debug)]
pub(super) struct DirLock {
    /// The directory itself where it can be locked, and LOCK.
    files: Vec<File>,
    owner: OwnerProcess,
}

impl DirLock {
    /// Takes the lock, and writes this process's id and the `holder` into LOCK, each on a line.
    /// They tell other processes how long to wait, and whom to name in their error.
    pub(super) fn acquire(
        disk: &RealDisk,
        path: &Path,
        holder: Option<LockHolder>,
    ) -> Result<DirLock, StorageError> {
        let lock_error = |error| StorageError::creating(&display_path(&path.join(LOCK)), &error);
        let in_use = || {
            let text = read_text(disk, LOCK, MAX_LOCK_BYTES).unwrap_or_default();
            let pid = text.lines().next().and_then(|line| line.parse().ok());
            StorageError::InUse { directory: display_path(path), pid }
        };

        let mut lock = DirLock { files: Vec::new(), owner: OwnerProcess::current() };
        if let Some(root) = disk.open_root().map_err(lock_error)? {
            match root.try_lock() {
                Ok(()) => lock.files.push(root),
                Err(TryLockError::WouldBlock) => return Err(in_use()),
                // Some network file systems lock only files.
                Err(TryLockError::Error(_)) => {}
            }
        }

        // If LOCK is a link, writing the pid would overwrite another file. LOCK holds no data, so
        // replace it.
        if if_found(disk.is_plain(LOCK)).map_err(lock_error)? == Some(false) {
            disk.remove(LOCK).map_err(lock_error)?;
        }
        let mut file = disk.open_lock_file(LOCK).map_err(lock_error)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(in_use()),
            Err(TryLockError::Error(error)) => return Err(lock_error(error)),
        }

        let mut text = format!("{}\n", std::process::id());
        if let Some(holder) = holder {
            text += &format!("{}\n", holder.name());
        }
        // One write replaces the old lines. A waiter would find nobody in a file that was emptied
        // first.
        let result = file.write_all(text.as_bytes()).and_then(|()| file.set_len(text.len() as u64));
        // Pushed before the error is returned, so that dropping `lock` unlocks the file explicitly.
        lock.files.push(file);
        result.map_err(lock_error)?;
        Ok(lock)
    }
}

impl Drop for DirLock {
    /// Unlocks explicitly, because a child process shares the open files, and their locks, until it
    /// calls `exec`. A forked child must not unlock for its parent.
    fn drop(&mut self) {
        if self.owner.is_current() {
            for file in self.files.iter().rev() {
                // If this fails, closing the file releases the lock.
                let _ = file.unlock();
            }
        }
    }
}

/// The read limit for LOCK.
const MAX_LOCK_BYTES: u64 = 32;
