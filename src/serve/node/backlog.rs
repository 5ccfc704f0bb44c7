//! How many bytes wait in a queue: it is bounded by them too, since a few of what waits can be as large as many others.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limits a queue by bytes.
#[derive(Clone, Debug)]
pub(super) struct ByteBudget(Arc<Semaphore>);

/// A place in the queue; free again when this is dropped.
pub(super) type BytePermit = OwnedSemaphorePermit;

impl ByteBudget {
    pub(super) fn new() -> ByteBudget {
        ByteBudget(Arc::new(Semaphore::new(MAX_BYTES)))
    }

    /// A place for so many bytes; `None` where too many wait. What is larger than all places together has one alone.
    pub(super) fn enter(&self, bytes: usize) -> Option<BytePermit> {
        Arc::clone(&self.0).try_acquire_many_owned(bytes.min(MAX_BYTES) as u32).ok()
    }
}

/// Bytes of keys, values and frames that wait in one queue.
const MAX_BYTES: usize = 64 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn so_many_bytes_wait_and_no_more() {
        let backlog = ByteBudget::new();
        let first = backlog.enter(MAX_BYTES - 10).unwrap();
        let second = backlog.enter(10).unwrap();
        assert!(backlog.enter(1).is_none());
        drop(second);
        assert!(backlog.enter(11).is_none());
        assert!(backlog.enter(10).is_some());
        drop(first);
        assert!(backlog.enter(MAX_BYTES + 1).is_some(), "alone");
    }
}
