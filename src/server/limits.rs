//! Limits the file descriptors and the memory that clients may use.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::engine::file_limit::raise_file_limit;

/// Limits a queue or a set of buffers by bytes, because item sizes vary widely.
#[derive(Clone, Debug)]
pub struct ByteBudget {
    free: Arc<Semaphore>,
    limit: usize,
}

impl ByteBudget {
    /// Returns a budget of `limit` bytes, which must be less than 512 MiB.
    pub fn new(limit: usize) -> ByteBudget {
        ByteBudget { free: Arc::new(Semaphore::new(limit)), limit }
    }

    /// Reserves `bytes` until the permit is dropped. An oversized item needs the whole budget.
    pub fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).try_acquire_many_owned(bytes.min(self.limit) as u32).ok()
    }
}

/// Raises the open file limit, often 256 or 1,024. Returns how many of the `wanted` descriptors
/// connections may use.
///
/// Connections get at most half. The rest is kept for peer connections and for the WAL, which stops
/// if it cannot open its next segment.
pub fn descriptors_for_connections(wanted: usize) -> usize {
    let needed = wanted + wanted.max(SPARE_DESCRIPTORS);
    let limit = raise_file_limit(needed as u64).and_then(|limit| usize::try_from(limit).ok());
    match limit {
        Some(limit) => wanted.min(limit / 2),
        None => wanted,
    }
}

/// The descriptors requested beyond those for connections: enough for 64 WALs with all files open.
const SPARE_DESCRIPTORS: usize = 4_096;
