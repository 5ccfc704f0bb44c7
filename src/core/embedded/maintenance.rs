//! The store's two background threads. One does the interval's sync and merges segments. The other repairs and collects
//! garbage, which can take long.
//!
//! The threads hold the store only while they work on it. They end with the last clone of the store, which waits for them:
//! when `drop` returns, nothing touches the directory any more.

use std::mem;
use std::time::Duration;

use super::inner::StoreInner;
use super::repair::GcSchedule;
use crate::types::sync::atomic::{AtomicBool, Ordering};
use crate::types::sync::thread::{self, JoinHandle};
use crate::types::sync::{Arc, Weak};

/// Half of the sync interval, so that a sync is late by no more than that.
const INTERVAL: Duration = Duration::from_millis(50);
/// Steps per server and interval, of a thousand records each: enough for merging to keep up with the fastest writers.
const MAINTENANCE_STEPS: usize = 16;

/// A store with its threads. Dropping it ends the threads, then closes the logs and unlocks the directory.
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
            // Callers go first if processors are scarce; this thread keeps about a tenth of one. On Linux the call affects
            // only this thread. If it is refused, the thread keeps its priority.
            #[cfg(all(target_os = "linux", not(miri)))]
            let _ = rustix::process::nice(10);
            loop {
                // It may return early. A step that comes too soon finds little to do.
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
            // A fork does not have the threads. It can neither join them nor detach them, as dropping the handles would.
            mem::forget(threads);
            return;
        }

        self.stopped.store(true, Ordering::Release);
        for thread in threads {
            thread.thread().unpark();
            // A thread panics only if a log does, and the log reports that to the next writer.
            let _ = thread.join();
        }
    }
}

/// Syncs, merges and expires on every server. A log that fails here reports it to the next writer.
fn maintain_wals(inner: &StoreInner) {
    let now = inner.now();
    for replica in inner.driver.nodes().iter() {
        for _ in 0..MAINTENANCE_STEPS {
            // A search for work locks every shard, so it is not repeated.
            if replica.store().maintain(now).is_err() || !replica.store().is_compacting() {
                break;
            }
        }
    }
}
