//! A session's real disk. It makes durable what the session reports, and supports replays.
//!
//! Simulated nodes fsync their WALs as their own policy says, in virtual time. So the session calls
//! [`Disk::sync_dirty_files`] before anything leaves it. These fsyncs are invisible to the nodes:
//! they cannot change the run, and a simulated power loss still takes the unsynced bytes.
//!
//! If any fsync fails, the OS may have dropped writes that the nodes have acknowledged,
//! and a later success would prove nothing. The disk then refuses every change and every fsync, so
//! the session can report nothing more.
//!
//! A *replay* rebuilds the cluster by running the session's commands again on its initial files.
//! So this disk lets the [`Snapshot`] copy a file before its initial content is lost, and can close
//! all files while the replay replaces them.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use kvsim_core::storage::disk::{Disk, DiskFile, MAX_PARALLEL_SYNCS, is_inside};
use kvsim_core::types::sync::map_in_parallel;

use super::snapshot::Snapshot;

/// A disk that tracks its open files and its dirty files.
#[derive(Debug)]
pub struct TrackedDisk {
    inner: Arc<dyn Disk>,
    /// The files that have been opened.
    files: Mutex<BTreeMap<String, Arc<FileState>>>,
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
    /// The file and the error of the fsync that has failed.
    sync_failure: OnceLock<String>,
}

/// Handles whose files are closed, each with its name. They fail until they are reopened.
pub struct ClosedFiles(Vec<(String, Arc<TrackedFile>)>);

/// The state that all handles of a file share.
#[derive(Debug, Default)]
struct FileState {
    is_dirty: AtomicBool,
    handles: Mutex<Vec<Weak<TrackedFile>>>,
}

impl TrackedDisk {
    pub fn new(inner: Arc<dyn Disk>) -> TrackedDisk {
        let shared = DiskState {
            snapshot: Mutex::new(Snapshot::take(Arc::clone(&inner))),
            skips_syncs: AtomicBool::new(false),
            error: Mutex::default(),
            sync_failure: OnceLock::new(),
        };
        TrackedDisk { inner, files: Mutex::default(), shared: Arc::new(shared) }
    }

    /// Locks the snapshot of the initial files. Release it before using the disk.
    pub fn snapshot(&self) -> MutexGuard<'_, Snapshot> {
        lock(&self.shared.snapshot)
    }

    /// Describes the fsync that has failed, if any.
    pub fn sync_failure(&self) -> Option<&str> {
        self.shared.sync_failure.get().map(String::as_str)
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

    /// Returns a handle of the file `name`. One that is open already saves system calls.
    fn handle_of(&self, name: &str, state: &FileState) -> io::Result<Arc<dyn DiskFile>> {
        let open_handle = lock(&state.handles).iter().find_map(|file| file.upgrade()?.file().ok());
        match open_handle {
            Some(file) => Ok(file),
            None => self.inner.open(name),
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
    /// Fails once an fsync has failed.
    fn check(&self) -> io::Result<()> {
        match self.sync_failure.get() {
            Some(why) => Err(io::Error::other(why.clone())),
            None => Ok(()),
        }
    }

    /// Makes a change, unless an fsync has failed. Records the first error, ignoring
    /// `AlreadyExists`.
    fn change<T>(&self, perform: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.check()?;
        perform().inspect_err(|error| {
            if error.kind() != io::ErrorKind::AlreadyExists {
                lock(&self.error).get_or_insert_with(|| error.to_string());
            }
        })
    }

    /// Runs the fsync of the file or directory `name`, unless fsyncs are skipped.
    fn sync(&self, name: &str, fsync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if self.skips_syncs.load(Ordering::Acquire) {
            return self.check();
        }
        self.change(fsync).inspect_err(|error| {
            self.sync_failure.get_or_init(|| format!("{name}: {error}"));
        })
    }

    fn sync_file(
        &self,
        name: &str,
        state: &FileState,
        file: io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<()> {
        self.sync(name, || {
            state.is_dirty.store(false, Ordering::Release);
            file?.sync()
        })
    }
}

impl Disk for TrackedDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        // An initial file of this name may have been removed by another program. The snapshot must
        // not mistake the new file for it.
        self.snapshot().preserve(name);
        Ok(self.track(name, self.shared.change(|| self.inner.create(name))?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.track(name, self.inner.open(name)?))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.shared.change(|| self.inner.create_dir(dir))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.snapshot().preserve(from);
        self.snapshot().preserve(to);
        let mut files = lock(&self.files);
        self.shared.change(|| self.inner.rename(from, to))?;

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
        self.shared.check()?;
        self.snapshot().preserve(name);
        let mut files = lock(&self.files);
        self.inner.remove(name)?;
        files.remove(name);
        Ok(())
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        self.shared.check()?;
        self.snapshot().preserve(dir);
        let mut files = lock(&self.files);
        // Untrack first, because a failed removal may still delete some files.
        files.retain(|name, _| !is_inside(name, dir));
        self.inner.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.shared.sync(&format!("./{dir}"), || self.inner.sync_dir(dir))
    }

    fn sync_dirty_files(&self) -> io::Result<()> {
        self.shared.check()?;
        let files = lock(&self.files);
        let is_dirty = |(_, state): &(_, &Arc<FileState>)| state.is_dirty.load(Ordering::Acquire);
        let dirty_files: Vec<_> = files.iter().filter(is_dirty).collect();
        let results = map_in_parallel(dirty_files, MAX_PARALLEL_SYNCS, |(name, state)| {
            self.shared.sync_file(name, state, self.handle_of(name, state))
        });
        results.into_iter().collect()
    }

    fn fail_sync(&self, name: &str, why: &str) {
        let _ = self.shared.sync(name, || Err(io::Error::other(why)));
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

    /// Changes the file, and marks it dirty. Even a write that fails may have changed it.
    fn write(&self, perform: impl FnOnce(&dyn DiskFile) -> io::Result<()>) -> io::Result<()> {
        let file = self.file()?;
        self.state.is_dirty.store(true, Ordering::Release);
        self.disk.change(|| perform(&*file))
    }
}

impl DiskFile for TrackedFile {
    fn size(&self) -> io::Result<u64> {
        self.file()?.size()
    }

    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        self.write(|file| file.append(bytes))
    }

    fn rewrite(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // The snapshot needs no copy, because these are the bytes that the file already has.
        self.write(|file| file.rewrite(offset, bytes))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file()?.read_at(offset, buffer)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.sync_file(&self.name, &self.state, self.file())
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        lock(&self.disk.snapshot).preserve_beyond(&self.name, size);
        self.write(|file| file.truncate(size))
    }
}

/// The core's `lock` takes another kind of mutex under `--cfg shuttle`.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
