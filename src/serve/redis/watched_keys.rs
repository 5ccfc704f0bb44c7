//! Keys that clients `WATCH`, and how often each was written since.
//!
//! `EXEC` is called off if a watched key has another visible version than before, or if a client wrote it meanwhile. The
//! versions alone would miss a key that came and went: it is absent before and after. Read repair, and tombstones that are
//! collected, change neither.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::types::{ByToken, Key, Version};

/// See the module's page. A key is in it while a client watches it: without one a write costs no more than a look at an
/// empty table.
#[derive(Clone, Default, Debug)]
pub(super) struct WatchedKeys(Arc<Mutex<HashMap<Key, WatchCounts, ByToken<0>>>>);

#[derive(Default, Debug)]
struct WatchCounts {
    /// How many [`KeyWatch`]es there are of it.
    watches: usize,
    writes: u64,
}

/// A key, and what it was when `WATCH` looked at it.
#[derive(Debug)]
pub(super) struct KeyWatch {
    pub(super) key: Key,
    /// Of the value that clients could see.
    version: Option<Version>,
    writes: u64,
    all: WatchedKeys,
}

impl WatchedKeys {
    /// Watches a key whose visible value has this version.
    pub(super) fn watch(&self, key: &Key, version: Option<Version>) -> KeyWatch {
        let mut keys = self.lock();
        let watched = keys.entry(key.clone()).or_default();
        watched.watches += 1;
        KeyWatch { key: key.clone(), version, writes: watched.writes, all: self.clone() }
    }

    /// A client writes these keys.
    pub(super) fn note_writes<'a>(&self, written: impl IntoIterator<Item = &'a Key>) {
        let mut keys = self.lock();
        if keys.is_empty() {
            return;
        }
        for key in written {
            if let Some(watched) = keys.get_mut(key) {
                watched.writes += 1;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, WatchCounts, ByToken<0>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KeyWatch {
    /// Whether the key has changed, if its visible value has this version now.
    pub(super) fn has_changed(&self, version: Option<Version>) -> bool {
        let writes = self.all.lock().get(&self.key).map_or(0, |watched| watched.writes);
        version != self.version || writes != self.writes
    }
}

impl Drop for KeyWatch {
    fn drop(&mut self) {
        if let Entry::Occupied(mut watched) = self.all.lock().entry(self.key.clone()) {
            watched.get_mut().watches -= 1;
            if watched.get().watches == 0 {
                watched.remove();
            }
        }
    }
}
