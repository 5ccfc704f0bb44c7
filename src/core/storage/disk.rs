//! The file system abstraction: real files, in-memory files, and a wrapper that injects faults into
//! either.
//!
//! A handle appends, reads and fsyncs through `&self`, so an fsync never blocks an append. The
//! traits state what each operation guarantees after a crash. [`MemoryDisk`] models those
//! guarantees, so that tests can simulate a power loss.

use std::any::Any;
use std::io;

use crate::types::sync::Arc;

mod faulty;
mod memory;
mod real;

pub use faulty::ReadFault;
pub use faulty::{CrashEffect, FaultyDisk, SyncFault};
pub use memory::MemoryDisk;
pub use real::RealDisk;

#[cfg(test)]
mod tests;

/// The words with which the error of a sync on a real disk begins.
pub(super) const SYNC_FAILED: &str = "fsync failed";

/// The most fsyncs that are issued at once. A disk takes several in little more than the time of
/// one.
pub const MAX_PARALLEL_SYNCS: usize = 16;

/// The files below one data directory. Names are relative and use `/`:
/// `node1/00000000000000000001.wal`.
pub trait Disk: Any + Send + Sync + std::fmt::Debug {
    /// Creates an empty file, or fails if the name is taken. The name is durable after `sync_dir`
    /// of its directory.
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and appending.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Returns the names directly inside `dir` (`""` is the data directory), sorted. Directories
    /// end in `/`.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Creates a directory; succeeds if it exists.
    fn create_dir(&self, dir: &str) -> io::Result<()>;
    /// Renames a file, replacing any existing `to`. Durable only after `sync_dir`.
    ///
    /// Close a file before it is renamed, replaced or removed: FUSE and NFS keep an open file under
    /// a hidden name, and some Windows file systems refuse the call.
    ///
    /// A directory can be renamed too, to a name that is free. It must be synced, and its files
    /// must be closed.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. Durable only after `sync_dir`.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Removes a directory and everything in it; succeeds if there is none.
    fn remove_dir_all(&self, dir: &str) -> io::Result<()>;
    /// Fsyncs `dir`, which makes its creations, renames and removals durable. A no-op where
    /// unsupported.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;

    /// Fsyncs every file that has unsynced writes, for a caller that has not made those writes.
    /// Does nothing on a disk that does not track them.
    fn sync_dirty_files(&self) -> io::Result<()> {
        Ok(())
    }

    /// Counts it as a failed fsync that the file `name` could not be written. Does nothing on a
    /// disk that does not track its files.
    fn fail_sync(&self, _name: &str, _why: &str) {}

    /// Returns `true` if the data directory itself has an entry `name`.
    fn contains(&self, name: &str) -> io::Result<bool> {
        Ok(self.list("")?.iter().any(|found| found == name))
    }
}

/// An open file.
pub trait DiskFile: Send + Sync + std::fmt::Debug {
    /// Returns the file's length in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Writes all of `bytes` at the end. On an error any prefix of them may have been written.
    fn append(&self, bytes: &[u8]) -> io::Result<()>;
    /// Rewrites the existing `bytes` at `offset`, so that the next fsync covers them even if an
    /// earlier one failed. Needs free space on a copy-on-write file system.
    fn rewrite(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Fills `buffer` from `offset`. Fails with `UnexpectedEof` if the file is too short.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
    /// Makes all earlier appends and truncations durable (fsync).
    fn sync(&self) -> io::Result<()>;
    /// Truncates the file to `size` bytes.
    fn truncate(&self, size: u64) -> io::Result<()>;

    /// Reads `length` bytes from `offset` into a new vector.
    fn read(&self, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let length = usize::try_from(length).map_err(|_| io::ErrorKind::OutOfMemory)?;
        let mut bytes = vec![0; length];
        self.read_at(offset, &mut bytes)?;
        Ok(bytes)
    }
}

/// Turns a `NotFound` error into `None`.
pub(super) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns `true` if `name` lies inside `dir`, at any depth.
pub fn is_inside(name: &str, dir: &str) -> bool {
    name.strip_prefix(dir).is_some_and(|rest| rest.starts_with('/'))
}
