//! Records the cache of a node: its counters, the keys that were used last, and the one that is evicted next.

use kvsim_core::storage::cache::{CacheLimit, CacheStats};
use kvsim_core::types::{Key, Value};

use crate::api::recording::{AsText, CacheFigures, RecordedEvent, ShortKey};
use crate::cluster::world::host::Host;

/// The cache of one process.
#[derive(Debug, Default)]
pub(super) struct CacheRecorder {
    /// The counters, the limit and the last record of the log. While they stay, so does the order of the values.
    seen: Option<((CacheStats, CacheLimit), u64)>,
    recorded: Option<CacheFigures>,
}

impl CacheRecorder {
    /// Returns an event if the node is up, and its cache has changed.
    pub fn update(&mut self, host: &Host) -> Option<RecordedEvent> {
        let store = host.process.as_ref()?.replica().store();
        let (stats, limit) = store.cache_stats();
        // A write of a cached key marks its value as used, and counts neither as a hit nor as a miss.
        let seen = Some(((stats, limit), store.log_progress().appended));
        if std::mem::replace(&mut self.seen, seen) == seen {
            return None;
        }

        let text = |(key, _): &(Key, Value)| AsText(ShortKey(key.clone()));
        let (newest, oldest) = match &store.cache_order(MAX_KEYS)[..] {
            [shard] => (shard.newest.iter().map(text).collect(), shard.oldest.as_ref().map(text)),
            _ => (Vec::new(), None),
        };
        let CacheStats { hits, misses, entries } = stats;
        let figures = CacheFigures { entries, capacity: limit.capacity(), hits, misses, newest, oldest };
        let is_new = self.recorded.replace(figures.clone()).as_ref() != Some(&figures);
        is_new.then(|| RecordedEvent::Cache { node: host.label.clone(), figures: Box::new(figures) })
    }
}

/// The keys of one event. A cache that is small enough to follow by eye is shown whole.
const MAX_KEYS: usize = 8;
