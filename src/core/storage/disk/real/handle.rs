//! Real files on Unix, addressed relative to an open directory.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use rustix::fs::{
    AtFlags, CWD, Dir, FileType, Mode, OFlags, mkdirat, openat, renameat, statat, unlinkat,
};
use rustix::io::{Errno, retry_on_intr};
use rustix::path::Arg;

use super::{RealFile, check_path, is_system_entry};
use crate::storage::disk::{Disk, DiskFile, if_found};
use crate::types::sync::Arc;

/// The files under one directory. The directory is held open, so renaming it or changing the
/// working directory is safe.
#[derive(Debug)]
pub struct RealDisk {
    root: OwnedFd,
}

impl RealDisk {
    /// Opens the directory `root`, which must exist.
    pub fn new(root: impl AsRef<Path>) -> io::Result<RealDisk> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(RealDisk { root: retry_on_intr(|| openat(CWD, root.as_ref(), flags, Mode::empty()))? })
    }

    /// Opens the lock file for reading and writing, and creates it if it is missing.
    pub(in crate::storage) fn open_lock_file(&self, name: &str) -> io::Result<File> {
        self.file(name, OFlags::RDWR | OFlags::CREATE)
    }

    /// Opens the directory itself, so that it can be locked.
    pub(in crate::storage) fn open_root(&self) -> io::Result<Option<File>> {
        self.directory("").map(Some)
    }

    /// Returns `true` if `name` is a regular file with no other hard links.
    pub(in crate::storage) fn is_plain(&self, name: &str) -> io::Result<bool> {
        let stat = self
            .in_parent(name, |parent, name| Ok(statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?))?;
        Ok(FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile && stat.st_nlink <= 1)
    }

    fn file(&self, name: &str, flags: OFlags) -> io::Result<File> {
        // Opening a FIFO or a device could block, or take over a terminal. Regular files ignore
        // both flags.
        let flags = flags | OFlags::NONBLOCK | OFlags::NOCTTY;
        let file = self.in_parent(name, |parent, name| open_entry(parent, name, flags))?;
        if file.metadata()?.is_file() {
            Ok(file)
        } else {
            Err(io::Error::other("it is not a regular file"))
        }
    }

    /// Opens a directory, `""` for the root.
    fn directory(&self, dir: &str) -> io::Result<File> {
        if dir.is_empty() {
            return open_entry(&self.root, ".", OFlags::DIRECTORY);
        }
        self.in_parent(dir, |parent, name| open_entry(parent, name, OFlags::DIRECTORY))
    }

    /// Like [`Disk::list`], but includes OS files such as `.DS_Store`.
    fn entries(&self, dir: &str) -> io::Result<Vec<String>> {
        let directory = self.directory(dir)?;
        let mut names = Vec::new();
        for entry in Dir::read_from(&directory)? {
            let entry = entry?;
            let is_dir = match entry.file_type() {
                // Some file systems do not give the type in the listing.
                FileType::Unknown => is_dir(&directory, entry.file_name())?,
                file_type => file_type == FileType::Directory,
            };
            let name = entry.file_name().to_string_lossy().into_owned();
            names.push(if is_dir { name + "/" } else { name });
        }

        names.retain(|name| name != "./" && name != "../");
        names.sort_unstable();
        Ok(names)
    }

    /// Calls `work` with the parent directory and the last component of `name`.
    ///
    /// Components are opened one by one, because `O_NOFOLLOW` applies only to the last one in a
    /// path.
    fn in_parent<T>(
        &self,
        name: &str,
        work: impl FnOnce(BorrowedFd<'_>, &str) -> io::Result<T>,
    ) -> io::Result<T> {
        check_path(name)?;
        match name.rsplit_once('/') {
            Some((dir, last)) => work(self.directory(dir)?.as_fd(), last),
            None => work(self.root.as_fd(), name),
        }
    }
}

impl Disk for RealDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        RealFile::shared(self.file(name, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL)?)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        RealFile::shared(self.file(name, OFlags::RDWR)?)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = self.entries(dir)?;
        names.retain(|name| !is_system_entry(name));
        Ok(names)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.in_parent(dir, |parent, name| {
            match mkdirat(parent, name, Mode::from_raw_mode(0o777)) {
                Err(Errno::EXIST) if is_dir(parent, name)? => Ok(()),
                outcome => Ok(outcome?),
            }
        })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.in_parent(from, |from_dir, from| {
            self.in_parent(to, |to_dir, to| Ok(renameat(from_dir, from, to_dir, to)?))
        })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.in_parent(name, |parent, name| Ok(unlinkat(parent, name, AtFlags::empty())?))
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        check_path(dir)?;
        // Remove OS files too, because the directory must be empty.
        let Some(names) = if_found(self.entries(dir))? else { return Ok(()) };
        for name in names {
            match name.strip_suffix('/') {
                Some(inner) => self.remove_dir_all(&format!("{dir}/{inner}"))?,
                None => self.remove(&format!("{dir}/{name}"))?,
            }
        }
        self.in_parent(dir, |parent, name| Ok(unlinkat(parent, name, AtFlags::REMOVEDIR)?))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        match self.directory(dir)?.sync_all() {
            // Some file systems, such as CIFS, cannot sync a directory. PostgreSQL goes on too.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => Ok(()),
            result => result.map_err(super::failed_sync),
        }
    }
}

/// Opens the entry `name` of `directory`. Fails if it is a symbolic link.
fn open_entry(directory: impl AsFd, name: &str, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mode = Mode::from_raw_mode(0o666);
    Ok(retry_on_intr(|| openat(&directory, name, flags, mode))?.into())
}

/// Returns `true` if `name` in `directory` is a directory, and not a link to one.
fn is_dir(directory: impl AsFd, name: impl Arg) -> io::Result<bool> {
    let stat = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(FileType::from_raw_mode(stat.st_mode) == FileType::Directory)
}
