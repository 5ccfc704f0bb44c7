//! Locks, atomics and threads for concurrent modules, from either the standard library or shuttle.
//!
//! With `--cfg shuttle`, every use is a scheduling point at which shuttle may switch threads. Other
//! builds only re-export the standard types.
//!
//! Caveats: shuttle treats every atomic as sequentially consistent, so it cannot find orderings
//! that are too weak. [`Arc`] and [`OnceLock`] are not scheduling points. Shuttle does not model
//! time: a parked thread times out as soon as it runs again, and a [`Condvar`] wait never times
//! out.
//!
//! Tests: `tests/shuttle/main.rs` runs the store schedule by schedule;
//! `tests/integration/embedded/process/main.rs` covers forks.

mod parallel;
pub mod process;

pub use parallel::map_in_parallel;

pub(crate) use std::sync::{Arc, OnceLock, PoisonError, TryLockError, Weak};

pub(crate) use arc_swap::Guard;

/// The flag that Ctrl-C sets. It guards no data, so it need not be a point at which shuttle
/// switches threads.
pub(crate) type InterruptFlag = Arc<std::sync::atomic::AtomicBool>;

#[cfg(not(shuttle))]
pub(crate) use {
    arc_swap::ArcSwap,
    std::{
        sync::{Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard, atomic},
        thread, thread_local,
    },
};

#[cfg(shuttle)]
pub(crate) use {
    self::swap::ArcSwap,
    shuttle::sync::{
        Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard, atomic,
    },
    shuttle::thread_local,
};

#[cfg(shuttle)]
pub(crate) mod thread {
    pub(crate) use shuttle::thread::{
        JoinHandle, Scope, ScopedJoinHandle, scope, spawn, yield_now,
    };
    pub(crate) use std::thread::available_parallelism;

    /// Yields to the other threads. Shuttle's own `park_timeout` would block forever.
    pub(crate) fn park_timeout(_limit: std::time::Duration) {
        yield_now();
    }
}

#[cfg(shuttle)]
mod swap {
    use super::atomic::{AtomicBool, Ordering};
    use super::{Arc, Guard};

    /// An [`arc_swap::ArcSwap`] with a scheduling point before each operation.
    #[derive(Debug)]
    pub(crate) struct ArcSwap<T> {
        inner: arc_swap::ArcSwap<T>,
        /// Loaded only to make a scheduling point.
        point: AtomicBool,
    }

    impl<T> From<Arc<T>> for ArcSwap<T> {
        fn from(value: Arc<T>) -> ArcSwap<T> {
            ArcSwap { inner: arc_swap::ArcSwap::from(value), point: AtomicBool::new(false) }
        }
    }

    impl<T> ArcSwap<T> {
        pub(crate) fn from_pointee(value: T) -> ArcSwap<T> {
            ArcSwap::from(Arc::new(value))
        }

        pub(crate) fn load(&self) -> Guard<Arc<T>> {
            self.point.load(Ordering::SeqCst);
            self.inner.load()
        }

        pub(crate) fn load_full(&self) -> Arc<T> {
            Guard::into_inner(self.load())
        }

        pub(crate) fn store(&self, next: Arc<T>) {
            self.point.load(Ordering::SeqCst);
            self.inner.store(next);
        }

        pub(crate) fn rcu<R: Into<Arc<T>>>(&self, mut change: impl FnMut(&Arc<T>) -> R) -> Arc<T> {
            loop {
                let before = self.load();
                let next = change(&before).into();
                self.point.load(Ordering::SeqCst);
                let found = Guard::into_inner(self.inner.compare_and_swap(&*before, next));
                if Arc::ptr_eq(&found, &before) {
                    return found;
                }
            }
        }
    }
}
