//! Real files on Windows, addressed by absolute paths. Windows cannot rename a directory that has
//! open files.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt};
use std::path::{self, Path, PathBuf};

use super::{RealFile, check_path, is_system_entry};
use crate::storage::disk::{Disk, DiskFile, if_found};
use crate::types::sync::Arc;

/// The files under one directory. Its path is made absolute up front, in case the working directory
/// changes.
#[derive(Debug)]
pub struct PathDisk {
    root: PathBuf,
}

impl PathDisk {
    /// Opens the directory `root`, which must exist.
    pub fn new(root: impl AsRef<Path>) -> io::Result<PathDisk> {
        Ok(PathDisk { root: path::absolute(root)? })
    }

    /// Returns the path of `name`. Fails if any component is a symbolic link or a junction.
    fn path(&self, name: &str) -> io::Result<PathBuf> {
        check_path(name)?;
        let mut path = self.root.clone();
        for part in name.split('/') {
            path.push(part);
            if path.is_symlink() {
                return Err(io::Error::other("it is a link"));
            }
        }
        Ok(path)
    }

    /// Opens the lock file for reading and writing, and creates it if it is missing. While it is
    /// open, nobody can delete or rename it.
    pub(in crate::storage) fn open_lock_file(&self, name: &str) -> io::Result<File> {
        /// `FILE_SHARE_READ | FILE_SHARE_WRITE`, without `FILE_SHARE_DELETE`.
        const SHARING: u32 = 0x1 | 0x2;
        let mut options = OpenOptions::new();
        options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .share_mode(SHARING)
            .open(self.path(name)?)
    }

    /// Returns `None`: Windows cannot lock a directory.
    pub(in crate::storage) fn open_root(&self) -> io::Result<Option<File>> {
        Ok(None)
    }

    /// Returns `true` if `name` is a regular file. The standard library cannot count its hard links
    /// on Windows.
    pub(in crate::storage) fn is_plain(&self, name: &str) -> io::Result<bool> {
        check_path(name)?;
        Ok(self.root.join(name).symlink_metadata()?.is_file())
    }
}

impl Disk for PathDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        RealFile::shared(
            OpenOptions::new().read(true).write(true).create_new(true).open(self.path(name)?)?,
        )
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        RealFile::shared(OpenOptions::new().read(true).write(true).open(self.path(name)?)?)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        let path = if dir.is_empty() { self.root.clone() } else { self.path(dir)? };
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            names.push(if entry.file_type()?.is_dir() { name + "/" } else { name });
        }
        names.retain(|name| !is_system_entry(name));
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        match fs::create_dir(self.path(dir)?) {
            Err(error)
                if error.kind() == io::ErrorKind::AlreadyExists && self.path(dir)?.is_dir() =>
            {
                Ok(())
            }
            outcome => outcome,
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from)?, self.path(to)?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path(name)?)
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        if_found(fs::remove_dir_all(self.path(dir)?)).map(drop)
    }

    /// Does nothing: the standard library cannot flush a directory on Windows.
    fn sync_dir(&self, _dir: &str) -> io::Result<()> {
        Ok(())
    }
}

/// The positioned reads and writes that the standard library has only on Unix.
pub(super) trait FileExt {
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        repeat(bytes.len(), io::ErrorKind::WriteZero, |done| {
            self.seek_write(&bytes[done..], offset + done as u64)
        })
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let length = buffer.len();
        repeat(length, io::ErrorKind::UnexpectedEof, |done| {
            self.seek_read(&mut buffer[done..], offset + done as u64)
        })
    }
}

/// Calls `transfer` with the bytes done so far until it reaches `length`. Fails with `stuck` if it
/// makes no progress.
fn repeat(
    length: usize,
    stuck: io::ErrorKind,
    mut transfer: impl FnMut(usize) -> io::Result<usize>,
) -> io::Result<()> {
    let mut done = 0;
    while done < length {
        match transfer(done) {
            Ok(0) => return Err(stuck.into()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
            Ok(count) => done += count,
        }
    }
    Ok(())
}
