//! Append-only storage for bytes that are needed later, as by a replay or by the reader of
//! `dump -`. All but the smallest spools live in an anonymous temporary file, which disappears with
//! the process.

use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tempfile::SpooledTempFile;

/// A handle to a spool. Its clones share the bytes.
#[derive(Clone, Debug)]
pub struct Spool(Arc<Mutex<SpoolFile>>);

#[derive(Debug)]
struct SpoolFile {
    file: SpooledTempFile,
    size: u64,
}

/// A reader of a part of a spool. Each clone has its own position.
#[derive(Clone, Debug)]
pub struct SpoolReader {
    spool: Spool,
    unread: Range<u64>,
}

impl Spool {
    /// Returns a spool that moves to a temporary file when it outgrows `max_bytes_in_memory`.
    pub fn new(max_bytes_in_memory: usize) -> Spool {
        let file = SpooledTempFile::new(max_bytes_in_memory);
        Spool(Arc::new(Mutex::new(SpoolFile { file, size: 0 })))
    }

    pub fn size(&self) -> u64 {
        self.lock().size
    }

    /// Returns a reader of the bytes from `start` to the current end.
    pub fn since(&self, start: u64) -> SpoolReader {
        SpoolReader { spool: self.clone(), unread: start..self.size() }
    }

    fn lock(&self) -> MutexGuard<'_, SpoolFile> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for Spool {
    fn default() -> Spool {
        Spool::new(MAX_BYTES_IN_MEMORY)
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let SpoolFile { file, size } = &mut *self.lock();
        file.seek(SeekFrom::Start(*size))?;
        let count = file.write(bytes)?;
        *size += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SpoolReader {
    /// Returns the number of unread bytes.
    pub fn remaining(&self) -> u64 {
        self.unread.end - self.unread.start
    }
}

impl Read for SpoolReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let file = &mut self.spool.lock().file;
        file.seek(SeekFrom::Start(self.unread.start))?;
        let count = file.take(self.remaining()).read(buffer)?;
        self.unread.start += count as u64;
        Ok(count)
    }
}

/// By default, a larger spool moves to a temporary file.
const MAX_BYTES_IN_MEMORY: usize = 1 << 20;
