//! An output stream that says nothing before it is on disk.

use std::io::{self, Write};
use std::sync::Arc;

use kvsim_core::storage::disk::Disk;

use crate::session::TrackedDisk;

/// A stream that fsyncs the dirty files of a data directory before each write. If that fails, it
/// writes nothing.
pub struct SyncedStream {
    pub disk: Arc<TrackedDisk>,
    pub inner: Box<dyn Write>,
}

impl Write for SyncedStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.disk.sync_dirty_files()?;
        self.inner.write(bytes)
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.disk.sync_dirty_files()?;
        self.inner.write_all(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
