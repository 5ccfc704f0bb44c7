//! The real file system.
//!
//! The data directory may be untrusted, so paths cannot escape it and symbolic links are not
//! followed.
//!
//! Files that the operating system puts into directories, such as `.DS_Store`, are not listed.
//!
//! Appends are positioned writes at an offset that the handle tracks, because Windows cannot
//! truncate a file that was opened in append mode. So only one handle of a file may append.

use std::fs::File;
use std::io;

use super::DiskFile;
use super::SYNC_FAILED;
use crate::storage::lock;
use crate::types::sync::{Arc, Mutex};

#[cfg(unix)]
mod handle;
#[cfg(not(unix))]
mod paths;

#[cfg(unix)]
pub use handle::RealDisk;
#[cfg(not(unix))]
pub use paths::PathDisk as RealDisk;

#[cfg(not(unix))]
use paths::FileExt;
#[cfg(unix)]
use std::os::unix::fs::FileExt;

/// An open file and the offset of its next append.
#[derive(Debug)]
struct RealFile {
    file: File,
    end: Mutex<u64>,
}

impl RealFile {
    fn shared(file: File) -> io::Result<Arc<dyn DiskFile>> {
        let end = Mutex::new(file.metadata()?.len());
        Ok(Arc::new(RealFile { file, end }))
    }
}

impl DiskFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let mut end = lock(&self.end);
        self.file.write_all_at(bytes, *end)?;
        *end += bytes.len() as u64;
        Ok(())
    }

    fn rewrite(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn sync(&self) -> io::Result<()> {
        // This makes the length durable too: `fdatasync` writes the metadata that is needed to read
        // the data back.
        self.file.sync_data().map_err(failed_sync)
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        let mut end = lock(&self.end);
        self.file.set_len(size)?;
        *end = size;
        Ok(())
    }
}

/// Rejects a path that could escape the directory.
fn check_path(name: &str) -> io::Result<()> {
    // On Windows a backslash separates parts too, and a colon names a drive.
    let is_rooted = cfg!(windows) && name.contains(['\\', ':']);
    if is_rooted || name.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "the path points outside the data directory",
        ));
    }
    Ok(())
}

/// Returns `true` for an entry that a file system or a file manager creates by itself. A
/// directory's name ends in `/`.
///
/// No node's directory can have such a name. `Thumbs.db` and `desktop.ini` could name a node, but
/// match only files.
fn is_system_entry(name: &str) -> bool {
    const NAMES: [&str; 19] = [
        // macOS
        ".DS_Store",
        ".DocumentRevisions-V100/",
        ".Spotlight-V100/",
        ".TemporaryItems/",
        ".VolumeIcon.icns",
        ".apdisk",
        ".fseventsd/",
        ".localized",
        ".metadata_never_index",
        "Icon\r",
        // Windows
        "$RECYCLE.BIN/",
        "System Volume Information/",
        "Thumbs.db",
        "desktop.ini",
        // Linux, and file servers
        ".directory",
        ".snapshot/",
        ".zfs/",
        "@eaDir/",
        "lost+found/",
    ];
    // macOS attribute files, trash directories, and deleted files that are still open.
    const PREFIXES: [&str; 5] = ["._", ".Trash", ".nfs", ".smbdelete", ".fuse_hidden"];
    NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Names the step in the error of a sync, which the system's own text does not.
fn failed_sync(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{SYNC_FAILED}: {error}"))
}
