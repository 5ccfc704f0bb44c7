//! Detects use from a forked child. A child inherits its parent's memory and open files but only
//! the forking thread, so locks held by other threads are never released.
//!
//! A fork counter is used because calling `getpid` would slow down every cached read.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The process that made this value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnerProcess(usize);

impl OwnerProcess {
    /// Returns the calling process.
    pub(crate) fn current() -> OwnerProcess {
        #[cfg(all(unix, not(miri)))]
        count_forks();
        OwnerProcess(FORKS.load(Ordering::Relaxed))
    }

    /// Returns true in the owning process, and false in a forked child.
    #[inline]
    pub(crate) fn is_current(self) -> bool {
        self.0 == FORKS.load(Ordering::Relaxed)
    }
}

/// Registers a handler that increments [`FORKS`] in every forked child.
#[cfg(all(unix, not(miri)))]
#[expect(unsafe_code, reason = "the standard library does not tell of forks")]
fn count_forks() {
    extern "C" fn in_child() {
        FORKS.fetch_add(1, Ordering::Relaxed);
    }
    static COUNTED: std::sync::Once = std::sync::Once::new();
    COUNTED.call_once(|| {
        // SAFETY: the handler only adds to an atomic, which is allowed in a child at any time.
        let failure = unsafe { libc::pthread_atfork(None, None, Some(in_child)) };
        assert_eq!(failure, 0, "no memory to register the fork handler");
    });
}

/// The number of forks between the first process and this one.
static FORKS: AtomicUsize = AtomicUsize::new(0);
