//! Records a node's cache: its counters, the most recently used keys, and the next key to be
//! evicted.

use kvsim_core::storage::cache::CacheStats;

use crate::api::recording::{AsText, CacheFigures, RecordedEvent, ShortKey};
use crate::world::host::Host;

/// The cache of one process.
#[derive(Debug, Default)]
pub(super) struct CacheRecorder {
    /// The last counters and size. The order of the keys cannot change without them.
    last_stats: Option<CacheStats>,
}

impl CacheRecorder {
    /// Returns an event if the node is up, and its cache has changed.
    pub fn update(&mut self, host: &Host) -> Option<RecordedEvent> {
        let store = host.process.as_ref()?.replica().store();
        let stats = store.cache_stats();
        if self.last_stats == Some(stats) {
            return None;
        }
        self.last_stats = Some(stats);

        let text = |key| AsText(ShortKey(key));
        let newest = store.newest_cached(MAX_KEYS).into_iter().map(text).collect();
        let oldest = store.oldest_cached().map(text);
        let CacheStats { hits, misses, entries, limit, .. } = stats;
        let figures =
            CacheFigures { entries, capacity: limit.capacity(), hits, misses, newest, oldest };
        Some(RecordedEvent::Cache { node: host.name.clone(), figures: Box::new(figures) })
    }
}

/// The keys of one event. A cache that is small enough to follow by eye is shown whole.
const MAX_KEYS: usize = 8;
