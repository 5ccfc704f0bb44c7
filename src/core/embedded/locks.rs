//! The store's locks: stripes of keys, and the right to change the ring.
//!
//! None of them guards data, so a thread that panics while it holds one leaves nothing half done, and poisoning is ignored.
//! A ring change that panicked is found in the topology, and resumed from there.
//!
//! None of them may be held while code of the user runs: a closure, an iterator, `AsRef`, `From` or `Drop`. That code may
//! wait for another thread, which in turn waits for the lock.

use crate::types::Token;
use crate::types::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError};

/// Enough stripes that threads on different keys hardly ever meet. Under shuttle they are meant to.
const STRIPES: usize = if cfg!(shuttle) { 2 } else { 1_024 };

/// Locks on keys, by the stripe of their token.
///
/// A plain write shares its stripe. A read-modify-write owns it, so nothing is written between its read and its write.
/// Reads take no stripe. Several stripes are always taken in ascending order, each once, which rules out deadlocks.
#[derive(Debug)]
pub struct LockStripes {
    locks: Box<[RwLock<()>]>,
}

impl LockStripes {
    pub fn new() -> LockStripes {
        LockStripes { locks: (0..STRIPES).map(|_| RwLock::new(())).collect() }
    }

    /// Locks the stripe of `token` for a plain write.
    pub fn share(&self, token: Token) -> RwLockReadGuard<'_, ()> {
        self.locks[stripe(token)].read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the stripe of `token` for a read-modify-write.
    pub fn own(&self, token: Token) -> RwLockWriteGuard<'_, ()> {
        self.locks[stripe(token)].write().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn share_each(&self, tokens: impl IntoIterator<Item = Token>) -> Vec<RwLockReadGuard<'_, ()>> {
        one_per_stripe(tokens).map(|token| self.share(token)).collect()
    }

    pub fn own_each(&self, tokens: impl IntoIterator<Item = Token>) -> Vec<RwLockWriteGuard<'_, ()>> {
        one_per_stripe(tokens).map(|token| self.own(token)).collect()
    }

    /// Waits for all writes that have begun, and shuts out new ones until the guards are dropped.
    pub fn own_all(&self) -> Vec<RwLockWriteGuard<'_, ()>> {
        self.own_each((0..STRIPES as u64).map(Token))
    }

    /// Waits for all writes that have begun. New ones go on meanwhile.
    pub fn wait_for_writes(&self) {
        for stripe in 0..STRIPES as u64 {
            // The lock is granted only after the writes that share the stripe have ended.
            drop(self.own(Token(stripe)));
        }
    }
}

/// Uses the low bits, because the table's shards use the high ones.
fn stripe(token: Token) -> usize {
    token.0 as usize % STRIPES
}

/// Returns one token for each stripe of `tokens`, in the order in which stripes are locked.
fn one_per_stripe(tokens: impl IntoIterator<Item = Token>) -> impl Iterator<Item = Token> {
    let mut tokens = Vec::from_iter(tokens);
    tokens.sort_unstable_by_key(|token| stripe(*token));
    tokens.dedup_by_key(|token| stripe(*token));
    tokens.into_iter()
}

/// The right to change the ring: one change at a time.
#[derive(Debug, Default)]
pub struct RingLock {
    /// Held by one caller at a time. Another caller waits for it, or is refused.
    callers: Mutex<()>,
    /// Held by that caller too, and between callers by the background repair, for which every caller waits.
    ring: Mutex<()>,
}

/// Holds the right to change the ring until it is dropped.
pub struct RingGuard<'a> {
    _ring: MutexGuard<'a, ()>,
    _caller: Option<MutexGuard<'a, ()>>,
}

impl RingLock {
    /// Waits until no other thread has the right.
    pub fn wait(&self) -> RingGuard<'_> {
        let caller = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
        let ring = self.ring.lock().unwrap_or_else(PoisonError::into_inner);
        RingGuard { _ring: ring, _caller: Some(caller) }
    }

    /// Returns `None` while another caller has the right.
    pub fn try_lock(&self) -> Option<RingGuard<'_>> {
        let caller = try_lock(&self.callers)?;
        // Only the background repair can hold this lock now. It is no reason to refuse the caller.
        let ring = self.ring.lock().unwrap_or_else(PoisonError::into_inner);
        Some(RingGuard { _ring: ring, _caller: Some(caller) })
    }

    /// Takes the right for the background repair. Returns `None` while a caller has it.
    pub fn try_in_background(&self) -> Option<RingGuard<'_>> {
        Some(RingGuard { _ring: try_lock(&self.ring)?, _caller: None })
    }
}

fn try_lock(lock: &Mutex<()>) -> Option<MutexGuard<'_, ()>> {
    match lock.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owned_stripe_excludes_shared_writers() {
        let stripes = LockStripes::new();
        let (here, elsewhere) = (Token(5), Token(6));
        let first = stripes.share(here);
        let second = stripes.share(here);
        assert!(stripes.locks[stripe(here)].try_write().is_err(), "two writers hold it");
        drop((first, second));
        let owner = stripes.own(here);
        assert!(stripes.locks[stripe(here)].try_read().is_err(), "an owner holds it");
        assert!(stripes.locks[stripe(elsewhere)].try_write().is_ok(), "another stripe is free");
        drop(owner);
        assert!(stripes.locks[stripe(here)].try_write().is_ok());
    }

    #[test]
    fn own_all_blocks_every_writer() {
        let stripes = LockStripes::new();
        let all = stripes.own_all();
        assert!((0..STRIPES).all(|stripe| stripes.locks[stripe].try_read().is_err()));
        drop(all);
        assert!((0..STRIPES).all(|stripe| stripes.locks[stripe].try_write().is_ok()));
    }

    #[test]
    fn batch_locks_each_stripe_once() {
        let stripes = LockStripes::new();
        let tokens = [7, 3, 7, 3 + STRIPES as u64, 3].map(Token);
        assert_eq!(stripes.share_each(tokens.into_iter()).len(), 2);
    }
}
