//! Real files on Unix, addressed relative to an open directory.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, mkdirat, openat, renameat, statat, unlinkat};
use rustix::io::{Errno, retry_on_intr};
use rustix::path::Arg;

use super::RealFile;
use crate::storage::disk::{Disk, DiskFile, if_found};
use crate::sync::Arc;

/// The files below one directory of the operating system. It is held open: the process may change
/// its working directory, and the directory may be renamed.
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

    /// Opens a file for reading and writing, and creates it if it is missing.
    pub(in crate::storage) fn open_or_create(&self, name: &str) -> io::Result<File> {
        self.file(name, OFlags::RDWR | OFlags::CREATE)
    }

    fn file(&self, name: &str, flags: OFlags) -> io::Result<File> {
        let (flags, mode) = (flags | OFlags::CLOEXEC, Mode::from_raw_mode(0o666));
        Ok(retry_on_intr(|| openat(&self.root, name, flags, mode))?.into())
    }

    /// Opens a directory, `""` for the root.
    fn directory(&self, dir: &str) -> io::Result<File> {
        self.file(if dir.is_empty() { "." } else { dir }, OFlags::DIRECTORY | OFlags::NOFOLLOW)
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
        let directory = self.directory(dir)?;
        let mut names = Vec::new();
        for entry in Dir::read_from(&directory)? {
            let entry = entry?;
            let is_dir = match entry.file_type() {
                // Some file systems do not give the type in the listing.
                FileType::Unknown => is_dir(&directory, entry.file_name())?,
                known => known == FileType::Directory,
            };
            names.push(entry.file_name().to_string_lossy().into_owned() + if is_dir { "/" } else { "" });
        }
        names.retain(|name| name != "./" && name != "../");
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        match mkdirat(&self.root, dir, Mode::from_raw_mode(0o777)) {
            Err(Errno::EXIST) if is_dir(&self.root, dir)? => Ok(()),
            outcome => Ok(outcome?),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(renameat(&self.root, from, &self.root, to)?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        Ok(unlinkat(&self.root, name, AtFlags::empty())?)
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        let Some(names) = if_found(self.list(dir))? else { return Ok(()) };
        for name in names {
            match name.strip_suffix('/') {
                Some(inner) => self.remove_dir_all(&format!("{dir}/{inner}"))?,
                None => self.remove(&format!("{dir}/{name}"))?,
            }
        }
        Ok(unlinkat(&self.root, dir, AtFlags::REMOVEDIR)?)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.directory(dir)?.sync_all()
    }
}

/// Returns `true` if `name` in `directory` is a directory, and not a link to one.
fn is_dir(directory: impl AsFd, name: impl Arg) -> io::Result<bool> {
    let found = statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(FileType::from_raw_mode(found.st_mode) == FileType::Directory)
}
