//! What the clients saw during their run, or during one `advance`.

use kvsim_core::types::{Key, Time};

use crate::api::{CacheReads, ClientsSample, ReadReport, ValueSource};
use crate::world::World;

/// A period of a run.
#[derive(Clone, Copy, Debug)]
pub struct Measurement {
    /// The start of that period.
    pub began: Time,
    /// Its requests.
    pub sample: ClientsSample,
    /// The reads among their attempts.
    pub reads: ReadCounts,
}

/// Counts successful reads, including those of a read-modify-write.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadCounts {
    /// All of them.
    pub successes: u64,
    /// Those that missed an acknowledged write.
    pub stale: u64,
    /// Those that returned a value, by its source.
    pub cache: CacheReads,
}

impl ReadCounts {
    /// Counts a read. It `is_filling` if it has [filled a cache](fills_cache).
    pub(super) fn add(&mut self, read: &ReadReport, is_filling: bool) {
        self.successes += 1;
        self.cache.misses_while_filling += u64::from(is_filling);
        if read.missed.is_some() {
            self.stale += 1;
        }
        match read.source {
            Some(ValueSource::Cache) => self.cache.hits += 1,
            Some(ValueSource::Disk) => self.cache.misses += 1,
            None => {}
        }
    }
}

/// Returns true if `read` was a miss whose value has gone into a cache that is not full yet.
pub(super) fn fills_cache(world: &World, read: &ReadReport) -> bool {
    if read.source != Some(ValueSource::Disk) {
        return false;
    }
    // The replica that has sent the value comes first.
    let sender = read.acks.first().and_then(|name| world.hosts.find(name).ok());
    let Some(store) = sender.and_then(|id| world.hosts.store(id)) else { return false };
    let cache = store.cache_stats();
    // The key may have been deleted or evicted since.
    cache.weight < cache.limit.capacity()
        && Key::new(&read.key).is_ok_and(|key| store.cached(&key).is_some())
}
