//! What the clients saw during their run, or during one `advance`.

use kvsim_core::types::Time;

use crate::api::{CacheReads, ClientsSample, ReadReport, ValueSource};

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
    pub(super) fn add(&mut self, read: &ReadReport) {
        self.successes += 1;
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
