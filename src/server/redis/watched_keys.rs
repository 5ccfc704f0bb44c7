//! The keys that clients `WATCH`.
//!
//! `EXEC` is aborted if a watched key's visible version has changed, or if a client has written the key since. Versions alone
//! would miss a key that was created and deleted again. Read repair and the collection of tombstones change neither.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::types::{ByToken, Key, Version};

/// A write counter for each key that is being watched. If none is, a write costs only a look at the empty map.
#[derive(Clone, Default, Debug)]
pub struct WatchedKeys(Arc<Mutex<WriteCounters>>);

type WriteCounters = HashMap<Key, Arc<AtomicU64>, ByToken<0>>;

/// A key and its state at the time of `WATCH`.
#[derive(Debug)]
pub struct KeyWatch {
    pub key: Key,
    version: Option<Version>,
    writes: u64,
    counter: Arc<AtomicU64>,
    all: WatchedKeys,
}

impl WatchedKeys {
    /// Watches a key whose visible value has this version.
    pub fn watch(&self, key: &Key, version: Option<Version>) -> KeyWatch {
        let counter = Arc::clone(self.lock().entry(key.clone()).or_default());
        KeyWatch { key: key.clone(), version, writes: counter.load(Ordering::SeqCst), counter, all: self.clone() }
    }

    /// Counts a client's writes to these keys.
    pub fn note_writes<'a>(&self, written: impl IntoIterator<Item = &'a Key>) {
        let counters = self.lock();
        if counters.is_empty() {
            return;
        }
        for key in written {
            if let Some(counter) = counters.get(key) {
                counter.fetch_add(1, Ordering::SeqCst);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, WriteCounters> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KeyWatch {
    /// Returns true if the key has changed, given the present `version` of its visible value.
    pub fn has_changed(&self, version: Option<Version>) -> bool {
        version != self.version || self.counter.load(Ordering::SeqCst) != self.writes
    }
}

impl Drop for KeyWatch {
    fn drop(&mut self) {
        // The map and this watch hold the last two references. Only the event loop's thread creates and drops watches.
        if Arc::strong_count(&self.counter) == 2 {
            self.all.lock().remove(&self.key);
        }
    }
}
