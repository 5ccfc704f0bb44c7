//! A session's real disk. It adds a wall-clock fsync timer, and support for replays.
//!
//! A *replay* rebuilds the cluster by running the session's commands again on its initial files.
//! So this disk lets the [`Snapshot`] copy a file before its initial content is lost, and can close
//! all files while the replay replaces them.
//!
//! Simulated nodes fsync their WALs every 100 ms of virtual time. However, virtual time stands
//! still while the session blocks on input or output, or only inspects the cluster. A background
//! thread therefore fsyncs dirty files regardless of what the session is doing.
//!
//! These fsyncs are invisible to the nodes, so they cannot change the run. If one fails, the file's
//! next fsync reports the error, just as an operating system reports writeback errors.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use kvsim_core::storage::disk::{Disk, DiskFile, is_inside};

use super::side_thread::SideThread;
use super::snapshot::Snapshot;

/// A disk that tracks its open files and its dirty files.
#[derive(Debug)]
pub struct TrackedDisk {
    inner: Arc<dyn Disk>,
    /// The files that have been opened. The lock is held while they are synced, so that none is
    /// renamed or removed.
    files: Mutex<BTreeMap<String, Arc<FileState>>>,
    /// True if the timer fsyncs dirty files.
    is_timer_on: AtomicBool,
    /// True if a background fsync has failed, and the session has not noticed yet.
    has_timer_failed: AtomicBool,
    shared: Arc<DiskState>,
}

/// The state that a disk shares with its files.
#[derive(Debug)]
struct DiskState {
    snapshot: Mutex<Snapshot>,
    /// True during [`TrackedDisk::without_syncs`].
    skips_syncs: AtomicBool,
    /// The first error of a write or a sync.
    error: Mutex<Option<String>>,
}

/// Handles whose files are closed, each with its name. They fail until they are reopened.
pub struct ClosedFiles(Vec<(String, Arc<TrackedFile>)>);

/// The state that all handles of a file share.
#[derive(Debug, Default)]
struct FileState {
    is_dirty: AtomicBool,
    /// A background fsync error, kept until the next fsync reports it. The lock is held during
    /// every fsync, because the OS may report an error to only one of two concurrent calls.
    failure: Mutex<Option<io::Error>>,
    handles: Mutex<Vec<Weak<TrackedFile>>>,
}

impl TrackedDisk {
    pub fn new(inner: Arc<dyn Disk>) -> TrackedDisk {
        let shared = DiskState {
            snapshot: Mutex::new(Snapshot::take(Arc::clone(&inner))),
            skips_syncs: AtomicBool::new(false),
            error: Mutex::default(),
        };
        TrackedDisk {
            inner,
            files: Mutex::default(),
            is_timer_on: AtomicBool::new(false),
            has_timer_failed: AtomicBool::new(false),
            shared: Arc::new(shared),
        }
    }

    /// Locks the snapshot of the initial files. Release it before using the disk.
    pub fn snapshot(&self) -> MutexGuard<'_, Snapshot> {
        lock(&self.shared.snapshot)
    }

    /// Starts the thread that fsyncs dirty files. The timer is off at first.
    pub fn start_timer(self: &Arc<Self>) -> io::Result<SideThread> {
        let disk = Arc::clone(self);
        SideThread::start(move |stop| {
            while stop.sleep(PERIOD) {
                disk.sync_dirty_files();
            }
        })
    }

    pub fn set_timer(&self, is_on: bool) {
        self.is_timer_on.store(is_on, Ordering::Release);
    }

    /// Returns true if a background fsync has failed since the last call.
    pub fn take_timer_failure(&self) -> bool {
        self.has_timer_failed.swap(false, Ordering::AcqRel)
    }

    /// Returns the first write or fsync error. A replay would diverge from that point.
    pub fn error(&self) -> Option<String> {
        lock(&self.shared.error).clone()
    }

    /// Sets the [error](Self::error), and returns the previous one.
    pub fn replace_error(&self, error: Option<String>) -> Option<String> {
        std::mem::replace(&mut lock(&self.shared.error), error)
    }

    /// Runs `work` with fsync disabled. The caller must fsync or discard what it writes.
    pub fn without_syncs<T>(&self, work: impl FnOnce() -> T) -> T {
        // Fsync earlier writes now, because the timer pauses during `work`.
        self.sync_dirty_files();
        self.shared.skips_syncs.store(true, Ordering::Release);
        let result = work();
        self.shared.skips_syncs.store(false, Ordering::Release);
        result
    }

    /// Closes every open file, so that it can be renamed or removed on any file system.
    pub fn close_files(&self) -> ClosedFiles {
        let mut closed = Vec::new();
        for (name, state) in lock(&self.files).iter() {
            for handle in lock(&state.handles).iter().filter_map(Weak::upgrade) {
                *lock(&handle.inner) = None;
                closed.push((name.clone(), handle));
            }
        }
        ClosedFiles(closed)
    }

    /// Reopens closed handles. The files must have their original names.
    pub fn reopen(&self, ClosedFiles(closed): ClosedFiles) -> io::Result<()> {
        for (name, handle) in closed {
            *lock(&handle.inner) = Some(self.inner.open(&name)?);
        }
        Ok(())
    }

    /// Fsyncs the dirty files, if the timer is on. An error is kept for the file's next fsync.
    fn sync_dirty_files(&self) {
        if !self.is_timer_on.load(Ordering::Acquire) || self.shared.skips_syncs() {
            return;
        }
        for (name, state) in lock(&self.files).iter() {
            if !state.is_dirty.load(Ordering::Acquire) {
                continue;
            }
            let mut failure = lock(&state.failure);
            // Clear the flag first, because the fsync may miss concurrent writes.
            state.is_dirty.store(false, Ordering::Release);
            if let Err(error) = self.inner.open(name).and_then(|file| file.sync()) {
                *failure = Some(error);
                self.has_timer_failed.store(true, Ordering::Release);
            }
        }
    }

    /// Wraps a handle of the file `name`, and registers it so that it can be closed.
    fn track(&self, name: &str, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let state = Arc::clone(lock(&self.files).entry(name.to_owned()).or_default());
        let file = Arc::new(TrackedFile {
            name: name.to_owned(),
            inner: Mutex::new(Some(inner)),
            state: Arc::clone(&state),
            disk: Arc::clone(&self.shared),
        });
        let mut handles = lock(&state.handles);
        handles.retain(|handle| handle.strong_count() > 0);
        handles.push(Arc::downgrade(&file));
        file
    }
}

impl DiskState {
    fn skips_syncs(&self) -> bool {
        self.skips_syncs.load(Ordering::Acquire)
    }

    /// Records the first error, ignoring `AlreadyExists`.
    fn record_error<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|error| {
            if error.kind() != io::ErrorKind::AlreadyExists {
                lock(&self.error).get_or_insert_with(|| error.to_string());
            }
        })
    }
}

impl Disk for TrackedDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        // An initial file of this name may have been removed by another program. The snapshot must
        // not mistake the new file for it.
        self.snapshot().preserve(name);
        Ok(self.track(name, self.shared.record_error(self.inner.create(name))?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.track(name, self.inner.open(name)?))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.shared.record_error(self.inner.create_dir(dir))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.snapshot().preserve(from);
        self.snapshot().preserve(to);
        let mut files = lock(&self.files);
        self.shared.record_error(self.inner.rename(from, to))?;

        // The state of each renamed file moves to its new name.
        files.remove(to);
        let moved: Vec<_> =
            files.extract_if(.., |name, _| name == from || is_inside(name, from)).collect();
        for (name, state) in moved {
            files.insert(name.replacen(from, to, 1), state);
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.snapshot().preserve(name);
        let mut files = lock(&self.files);
        self.inner.remove(name)?;
        files.remove(name);
        Ok(())
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        self.snapshot().preserve(dir);
        let mut files = lock(&self.files);
        // Untrack first, because a failed removal may still delete some files.
        files.retain(|name, _| !is_inside(name, dir));
        self.inner.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        if self.shared.skips_syncs() {
            Ok(())
        } else {
            self.shared.record_error(self.inner.sync_dir(dir))
        }
    }
}

#[derive(Debug)]
struct TrackedFile {
    /// The name under which it was opened.
    name: String,
    /// `None` while it is closed.
    inner: Mutex<Option<Arc<dyn DiskFile>>>,
    disk: Arc<DiskState>,
    state: Arc<FileState>,
}

impl TrackedFile {
    fn file(&self) -> io::Result<Arc<dyn DiskFile>> {
        lock(&self.inner).clone().ok_or_else(|| io::Error::other("the file is closed"))
    }

    /// Marks the file dirty after a write. Marking it before could race with an fsync that misses
    /// the write.
    fn mark_dirty(&self, written: io::Result<()>) -> io::Result<()> {
        self.state.is_dirty.store(true, Ordering::Release);
        self.disk.record_error(written)
    }
}

impl DiskFile for TrackedFile {
    fn size(&self) -> io::Result<u64> {
        self.file()?.size()
    }

    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        self.mark_dirty(self.file()?.append(bytes))
    }

    fn rewrite(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // The snapshot needs no copy, because these are the bytes that the file already has.
        self.mark_dirty(self.file()?.rewrite(offset, bytes))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file()?.read_at(offset, buffer)
    }

    fn sync(&self) -> io::Result<()> {
        if self.disk.skips_syncs() {
            return Ok(());
        }
        let mut failure = lock(&self.state.failure);
        self.state.is_dirty.store(false, Ordering::Release);
        // A failed background fsync is reported now, because a later success proves nothing.
        let synced = match failure.take() {
            Some(error) => Err(error),
            None => self.file().and_then(|file| file.sync()),
        };
        self.disk.record_error(synced)
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        lock(&self.disk.snapshot).preserve_beyond(&self.name, size);
        self.mark_dirty(self.file()?.truncate(size))
    }
}

/// The core's `lock` takes another kind of mutex under `--cfg shuttle`.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The pause between fsync rounds. Leaves 10 ms of the 100 ms interval for the fsyncs themselves.
const PERIOD: Duration = Duration::from_millis(90);

#[cfg(test)]
mod tests;
