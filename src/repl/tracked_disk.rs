//! Syncs a session's data directory by the wall clock.
//!
//! The simulated nodes sync their logs every 100 ms of virtual time. But virtual time stands still while the session
//! waits for a line or for the reader of its answers, and while a command only looks. So a thread syncs the files that
//! were written, whatever the session does.
//!
//! The nodes know nothing of this, so it cannot change the run. If such a sync fails, the file's next sync reports the
//! error. An operating system does the same with the errors of its own background writes.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvsim_core::storage::disk::{Disk, DiskFile, is_inside};
use kvsim_core::storage::lock;

use super::side_thread::SideThread;

/// The thread that syncs a disk. It ends when this is dropped.
pub struct SyncTimer {
    disk: Arc<TrackedDisk>,
    _thread: SideThread,
}

impl SyncTimer {
    /// Starts a timer that is off. It syncs only what is written through [`SyncTimer::disk`].
    pub fn start(inner: Arc<dyn Disk>) -> io::Result<SyncTimer> {
        let disk = Arc::new(TrackedDisk::new(inner));
        let tracked = Arc::clone(&disk);
        let thread = SideThread::start(move |session| {
            while session.outlasts(PERIOD) {
                tracked.sync_written();
            }
        })?;
        Ok(SyncTimer { disk, _thread: thread })
    }

    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk) as Arc<dyn Disk>
    }

    /// Turns the syncs on or off.
    pub fn turn(&self, is_on: bool) {
        self.disk.is_on.store(is_on, Ordering::Release);
    }

    /// Returns true if a sync has failed since the last call.
    pub fn take_failure(&self) -> bool {
        self.disk.has_failed.swap(false, Ordering::AcqRel)
    }
}

/// A disk that knows which of its files are not synced.
#[derive(Debug)]
struct TrackedDisk {
    inner: Arc<dyn Disk>,
    /// The files that have been opened. The lock is held while they are synced, so that none is renamed or removed.
    files: Mutex<BTreeMap<String, Arc<FileState>>>,
    is_on: AtomicBool,
    has_failed: AtomicBool,
}

/// The state that all handles of a file share.
#[derive(Debug, Default)]
struct FileState {
    is_unsynced: AtomicBool,
    /// The error of a sync by the timer, until the next sync reports it. The lock is held during every sync, because of
    /// two concurrent syncs only one may be told of an error.
    failure: Mutex<Option<io::Error>>,
}

impl TrackedDisk {
    fn new(inner: Arc<dyn Disk>) -> TrackedDisk {
        TrackedDisk {
            inner,
            files: Mutex::default(),
            is_on: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
        }
    }

    fn sync_written(&self) {
        if !self.is_on.load(Ordering::Acquire) {
            return;
        }
        for (name, state) in lock(&self.files).iter().filter(|(_, state)| state.is_unsynced.load(Ordering::Acquire)) {
            let mut failure = lock(&state.failure);
            // Cleared first: the sync promises nothing about bytes that are written meanwhile.
            state.is_unsynced.store(false, Ordering::Release);
            if let Err(error) = self.inner.open(name).and_then(|file| file.sync()) {
                *failure = Some(error);
                self.has_failed.store(true, Ordering::Release);
            }
        }
    }

    fn track(&self, name: &str, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let state = Arc::clone(lock(&self.files).entry(name.to_owned()).or_default());
        Arc::new(TrackedFile { inner, state })
    }
}

impl Disk for TrackedDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.track(name, self.inner.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.track(name, self.inner.open(name)?))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.inner.create_dir(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = lock(&self.files);
        self.inner.rename(from, to)?;
        files.remove(to);
        let moved = Vec::from_iter(files.extract_if(.., |name, _| name == from || is_inside(name, from)));
        files.extend(moved.into_iter().map(|(name, state)| (name.replacen(from, to, 1), state)));
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut files = lock(&self.files);
        self.inner.remove(name)?;
        files.remove(name);
        Ok(())
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        let mut files = lock(&self.files);
        // Even a removal that fails may have taken some of them.
        files.retain(|name, _| !is_inside(name, dir));
        self.inner.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.inner.sync_dir(dir)
    }
}

#[derive(Debug)]
struct TrackedFile {
    inner: Arc<dyn DiskFile>,
    state: Arc<FileState>,
}

impl TrackedFile {
    /// Marks the file after a write. A mark before it could be cleared by a sync that misses the write.
    fn mark_after(&self, written: io::Result<()>) -> io::Result<()> {
        self.state.is_unsynced.store(true, Ordering::Release);
        written
    }
}

impl DiskFile for TrackedFile {
    fn size(&self) -> io::Result<u64> {
        self.inner.size()
    }

    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        self.mark_after(self.inner.append(bytes))
    }

    fn rewrite(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.mark_after(self.inner.rewrite(offset, bytes))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(offset, buffer)
    }

    fn sync(&self) -> io::Result<()> {
        let mut failure = lock(&self.state.failure);
        self.state.is_unsynced.store(false, Ordering::Release);
        failure.take().map_or_else(|| self.inner.sync(), Err)
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        self.mark_after(self.inner.truncate(size))
    }
}

/// The wait between two rounds of syncs. With the time of a round that makes the 100 ms of the policy `interval`.
const PERIOD: Duration = Duration::from_millis(90);

#[cfg(test)]
mod tests;
