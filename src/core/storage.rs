//! The storage engine of one node. The WAL is the data, as in Bitcask (Sheehy and Smith, 2010).
//!
//! Every write is a [`record`] in the node's [`wal`]. An in-memory table maps each key to its
//! newest record, and a [`cache`] holds recently read values. A cache miss costs one positioned
//! read, and recovery is one scan of the WAL. [`store::Store`] joins the three. [`disk`] abstracts
//! the file system, and [`directory`] manages the data directory.
//!
//! This module decides which bytes reach the disk, and when. It knows token ranges but not their
//! owners.
//!
//! Tests: each part has a `tests.rs` in its directory. `wal/tests/crash.rs`, `wal/recovery/tests/`
//! and `store/tests/crash.rs` crash at every step; `store/tests/model.rs` and `table/tests.rs`
//! compare with naive models; `tests/stress/` and `tests/shuttle/main.rs` cover more corruption and
//! thread schedules.

pub mod cache;
pub mod directory;
pub mod disk;
mod error;
pub mod key_map;
pub mod record;
pub mod store;
mod table;
pub mod wal;

pub use error::StorageError;

use crate::types::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

/// Locks `mutex` and ignores poisoning: the code in this module keeps its state consistent at every
/// step.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Like [`lock`], but returns `None` instead of waiting.
pub(crate) fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}
