//! The right to change the ring: one change at a time.

use super::locks::check_may_wait;
use crate::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

/// See the module's page.
#[derive(Debug, Default)]
pub(super) struct RingLock {
    /// One caller has it at a time, or is refused.
    callers: Mutex<()>,
    /// The caller has this as well, and in between upkeep, for which every caller waits.
    ring: Mutex<()>,
}

/// Has the right until it is dropped: the ring first.
pub(super) struct RingGuard<'a> {
    _ring: MutexGuard<'a, ()>,
    _caller: Option<MutexGuard<'a, ()>>,
}

// The ring is in its topology, not behind these locks: a change that panicked is found and resumed there.
impl RingLock {
    /// Waits until nobody else has the right.
    pub(super) fn wait(&self) -> RingGuard<'_> {
        check_may_wait();
        self.take(self.callers.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// `None` while another caller has the right.
    pub(super) fn try_(&self) -> Option<RingGuard<'_>> {
        check_may_wait();
        try_lock(&self.callers).map(|caller| self.take(caller))
    }

    /// For upkeep: `None` while a caller has the right.
    pub(super) fn try_for_upkeep(&self) -> Option<RingGuard<'_>> {
        Some(RingGuard { _ring: try_lock(&self.ring)?, _caller: None })
    }

    fn take<'a>(&'a self, caller: MutexGuard<'a, ()>) -> RingGuard<'a> {
        RingGuard { _ring: self.ring.lock().unwrap_or_else(PoisonError::into_inner), _caller: Some(caller) }
    }
}

fn try_lock(lock: &Mutex<()>) -> Option<MutexGuard<'_, ()>> {
    match lock.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}
