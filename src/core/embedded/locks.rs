//! The store's locks: striped key locks, and the ring lock.
//!
//! None of them guards data, so a thread that panics while it holds one leaves nothing half done,
//! and poisoning is ignored. If a ring change panics, the topology still records it, and the change
//! is resumed from there.
//!
//! None of them may be held while user code runs: a closure, an iterator, `AsRef`, `From` or
//! `Drop`. That code could deadlock by waiting for a thread that needs the lock.

use crate::storage::try_lock;
use crate::types::Token;
use crate::types::sync::{
    Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
};

/// Enough stripes that different keys rarely contend. Shuttle tests use two, to force contention.
const STRIPES: usize = if cfg!(shuttle) { 2 } else { 1_024 };

/// Key locks, striped by token.
///
/// A plain write locks its stripe shared. A read-modify-write locks it exclusively, so that no
/// write can interleave. Reads take no lock. Multiple stripes are locked in ascending order, which
/// prevents deadlocks.
#[derive(Debug)]
pub struct LockStripes {
    locks: Box<[RwLock<()>]>,
}

impl LockStripes {
    pub fn new() -> LockStripes {
        LockStripes { locks: (0..STRIPES).map(|_| RwLock::new(())).collect() }
    }

    /// Locks the stripe of `token` for a plain write.
    pub fn lock_shared(&self, token: Token) -> RwLockReadGuard<'_, ()> {
        self.locks[stripe(token)].read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the stripe of `token` for a read-modify-write.
    pub fn lock_exclusive(&self, token: Token) -> RwLockWriteGuard<'_, ()> {
        self.locks[stripe(token)].write().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn lock_each_shared(
        &self,
        tokens: impl IntoIterator<Item = Token>,
    ) -> Vec<RwLockReadGuard<'_, ()>> {
        one_per_stripe(tokens).map(|token| self.lock_shared(token)).collect()
    }

    pub fn lock_each_exclusive(
        &self,
        tokens: impl IntoIterator<Item = Token>,
    ) -> Vec<RwLockWriteGuard<'_, ()>> {
        one_per_stripe(tokens).map(|token| self.lock_exclusive(token)).collect()
    }

    /// Waits for in-flight writes, and blocks new ones until the guards are dropped.
    pub fn lock_all_exclusive(&self) -> Vec<RwLockWriteGuard<'_, ()>> {
        self.lock_each_exclusive((0..STRIPES as u64).map(Token))
    }

    /// Waits for in-flight writes, locking only one stripe at a time.
    pub fn wait_for_writes(&self) {
        for stripe in 0..STRIPES as u64 {
            // The lock is granted only after the writes that share the stripe have ended.
            drop(self.lock_exclusive(Token(stripe)));
        }
    }
}

/// Returns the index of the lock for `token`. It uses the token's low bits, because the high bits
/// already choose the key's shard in a replica's table.
fn stripe(token: Token) -> usize {
    token.0 as usize % STRIPES
}

/// Returns one token for each stripe of `tokens`, in the order in which stripes are locked.
fn one_per_stripe(tokens: impl IntoIterator<Item = Token>) -> impl Iterator<Item = Token> {
    let mut tokens: Vec<_> = tokens.into_iter().collect();
    tokens.sort_unstable_by_key(|token| stripe(*token));
    tokens.dedup_by_key(|token| stripe(*token));
    tokens.into_iter()
}

/// Serializes ring changes, and keeps them apart from the background repair.
///
/// A *caller* is a thread that has called a method of the store, such as `add_server`. There are
/// two mutexes so that [`RingLock::try_lock`] fails only because of another caller, and never
/// because of the background repair.
#[derive(Debug, Default)]
pub struct RingLock {
    /// Held by one caller at a time. Another caller waits for it, or is refused.
    callers: Mutex<()>,
    /// Held by the holder of `callers`, or by the background repair. Callers always wait for it.
    ring: Mutex<()>,
}

/// Holds the ring lock until it is dropped.
pub struct RingGuard<'a> {
    _ring: MutexGuard<'a, ()>,
    /// `None` for the background repair.
    _caller: Option<MutexGuard<'a, ()>>,
}

impl RingLock {
    /// Blocks until the lock is free.
    pub fn wait(&self) -> RingGuard<'_> {
        let caller = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
        let ring = self.ring.lock().unwrap_or_else(PoisonError::into_inner);
        RingGuard { _ring: ring, _caller: Some(caller) }
    }

    /// Returns `None` while another caller holds the lock.
    pub fn try_lock(&self) -> Option<RingGuard<'_>> {
        let caller = try_lock(&self.callers)?;
        // Only the background repair can hold this lock now, so wait rather than fail.
        let ring = self.ring.lock().unwrap_or_else(PoisonError::into_inner);
        Some(RingGuard { _ring: ring, _caller: Some(caller) })
    }

    /// Takes the lock for the background repair. Returns `None` while a caller holds it.
    pub fn try_in_background(&self) -> Option<RingGuard<'_>> {
        Some(RingGuard { _ring: try_lock(&self.ring)?, _caller: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exclusive_stripe_excludes_shared_writers() {
        let stripes = LockStripes::new();
        let (here, elsewhere) = (Token(5), Token(6));
        let first = stripes.lock_shared(here);
        let second = stripes.lock_shared(here);
        assert!(stripes.locks[stripe(here)].try_write().is_err(), "two writers hold it");
        drop((first, second));
        let owner = stripes.lock_exclusive(here);
        assert!(stripes.locks[stripe(here)].try_read().is_err(), "an owner holds it");
        assert!(stripes.locks[stripe(elsewhere)].try_write().is_ok(), "another stripe is free");
        drop(owner);
        assert!(stripes.locks[stripe(here)].try_write().is_ok());
    }

    #[test]
    fn locking_all_blocks_every_writer() {
        let stripes = LockStripes::new();
        let all = stripes.lock_all_exclusive();
        assert!((0..STRIPES).all(|stripe| stripes.locks[stripe].try_read().is_err()));
        drop(all);
        assert!((0..STRIPES).all(|stripe| stripes.locks[stripe].try_write().is_ok()));
    }

    #[test]
    fn batch_locks_each_stripe_once() {
        let stripes = LockStripes::new();
        let tokens = [7, 3, 7, 3 + STRIPES as u64, 3].map(Token);
        assert_eq!(stripes.lock_each_shared(tokens.into_iter()).len(), 2);
    }
}
