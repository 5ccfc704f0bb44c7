//! The store's two background threads. One runs the periodic fsync and compaction. The other runs
//! repair and garbage collection, which can be slow.
//!
//! The threads hold a strong reference only while they work. Dropping the last clone of the store
//! joins them, so nothing touches the directory after `drop` returns.

use std::mem;
use std::time::Duration;

use super::inner::StoreInner;
use super::repair::GcSchedule;
use crate::types::sync::atomic::{AtomicBool, Ordering};
use crate::types::sync::thread::{self, JoinHandle};
use crate::types::sync::{Arc, Weak};

/// Half of the sync interval, so that an fsync is normally at most 50 ms late.
const INTERVAL: Duration = Duration::from_millis(50);
/// Compaction steps per server and interval, of a thousand records each: enough to keep up with the
/// fastest writers.
const MAINTENANCE_STEPS: usize = 16;

/// A store with its threads. Dropping it ends the threads, then closes the WALs and unlocks the
/// directory.
pub struct StoreHandle {
    pub inner: Arc<StoreInner>,
    stopped: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl StoreHandle {
    pub fn start(inner: StoreInner) -> StoreHandle {
        let mut handle = StoreHandle::without_threads(inner);
        let mut schedule = GcSchedule::default();
        handle.spawn(maintain_wals);
        handle.spawn(move |inner| schedule.step(inner));
        handle
    }

    /// Returns a store that does no background work.
    pub fn without_threads(inner: StoreInner) -> StoreHandle {
        StoreHandle { inner: Arc::new(inner), stopped: Arc::default(), threads: Vec::new() }
    }

    /// Starts a thread that calls `step` every [`INTERVAL`].
    fn spawn(&mut self, mut step: impl FnMut(&StoreInner) + Send + 'static) {
        let inner = Arc::downgrade(&self.inner);
        let stopped = Arc::clone(&self.stopped);
        self.threads.push(thread::spawn(move || {
            // Yield to callers when CPUs are scarce; this thread still gets about a tenth of one.
            // On Linux, `nice` affects only the calling thread. A failure is harmless.
            #[cfg(all(target_os = "linux", not(miri)))]
            let _ = rustix::process::nice(10);
            loop {
                // Spurious wakeups are harmless: an early step finds little to do.
                thread::park_timeout(INTERVAL);
                let Some(inner) = Weak::upgrade(&inner) else { return };
                if stopped.load(Ordering::Acquire) {
                    return;
                }
                step(&inner);
            }
        }));
    }
}

impl Drop for StoreHandle {
    fn drop(&mut self) {
        let threads = mem::take(&mut self.threads);
        if !self.inner.owner.is_current() {
            // This process is a forked child. It has none of the threads, so it must neither join
            // nor detach them.
            mem::forget(threads);
            return;
        }

        self.stopped.store(true, Ordering::Release);
        for thread in threads {
            thread.thread().unpark();
            // A thread panics only if a WAL does, and the WAL reports that to the next writer.
            let _ = thread.join();
        }
    }
}

/// Runs fsync and compaction on every server. A WAL that fails here reports it to the next writer.
fn maintain_wals(inner: &StoreInner) {
    let now = inner.now();
    for replica in inner.driver.nodes().iter() {
        for _ in 0..MAINTENANCE_STEPS {
            // Continue only while a compaction runs. Otherwise the next step would search for one
            // to start, which locks every shard.
            if replica.store().maintain(now).is_err() || !replica.store().is_compacting() {
                break;
            }
        }
    }
}
