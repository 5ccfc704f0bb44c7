//! What has to happen although nobody calls: the interval's sync and merges of segments, and repairs, which take long and
//! have a thread of their own.
//!
//! The threads hold the store only while they work on it. They end with the last clone of the store, which waits for
//! them: when `drop` returns, nothing touches the directory any more.

use std::time::Duration;

use super::inner::StoreInner;
use crate::sync::atomic::{AtomicBool, Ordering};
use crate::sync::process::OwnerProcess;
use crate::sync::thread::{self, JoinHandle};
use crate::sync::{Arc, Weak};

/// A thread. Dropping it ends it and waits for its end.
#[derive(Debug)]
pub(super) struct BackgroundThread {
    stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    owner: OwnerProcess,
}

impl BackgroundThread {
    /// Starts a thread that does `step` again and again.
    pub(super) fn start(shared: &Arc<StoreInner>, step: impl FnMut(&StoreInner) + Send + 'static) -> BackgroundThread {
        let stopped = Arc::new(AtomicBool::new(false));
        let shared = Arc::downgrade(shared);
        let thread = thread::spawn({
            let stopped = Arc::clone(&stopped);
            move || run(&shared, &stopped, step)
        });
        BackgroundThread { stopped, thread: Some(thread), owner: OwnerProcess::current() }
    }
}

impl Drop for BackgroundThread {
    fn drop(&mut self) {
        let Some(thread) = self.thread.take() else { return };
        if !self.owner.is_current() {
            // A fork does not have the thread: it can neither join it nor, as dropping the handle would, detach it.
            return std::mem::forget(thread);
        }
        self.stopped.store(true, Ordering::Release);
        thread.thread().unpark();
        // It panics only if a log does; the logs tell the same to whoever writes next.
        let _ = thread.join();
    }
}

fn run(shared: &Weak<StoreInner>, stopped: &AtomicBool, mut step: impl FnMut(&StoreInner)) {
    step_back();
    loop {
        // It may return early: upkeep that is done too often finds little to do.
        thread::park_timeout(INTERVAL);
        if stopped.load(Ordering::Acquire) {
            return;
        }
        let Some(shared) = shared.upgrade() else { return };
        step(&shared);
    }
}

/// Whoever calls goes first where there are too few processors: what is done here can wait its turn, and gets one.
fn step_back() {
    #[cfg(all(target_os = "linux", not(miri)))]
    // As Linux has it, of this thread alone. Where it is refused the thread is as important as the others.
    let _ = rustix::process::nice(NICER);
}

/// A tenth of a processor is left to it at least.
#[cfg(all(target_os = "linux", not(miri)))]
const NICER: i32 = 10;
/// Half of the sync interval, so that what is due is late by no more than that.
const INTERVAL: Duration = Duration::from_millis(50);
