//! The cost of a cache miss: the reply to a get waits until the disk has read the value.
//!
//! The node handles the get at once, and the world holds its reply back. So the node stays free for
//! other requests, and any number of disk reads can overlap. The reply is still inside the process:
//! a pause delays it further, and a crash loses it.
//!
//! Only reads that go through the cache pay. Scans, transfers, repair and the reads inside a write
//! do not. Nor does a get of a key without a value, because the table is in memory.
//!
//! Tests: `tests/integration/cluster/cache_misses.rs`.

use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::message::{Reply, Request};
use kvsim_core::types::{CacheMode, Time};

use super::World;
use crate::api::ValueSource;

impl World {
    /// Starts a disk read if the message, which its receiver is about to handle, is a get that
    /// misses the cache.
    #[inline]
    pub(super) fn look_up_value(&mut self, envelope: &Envelope) {
        let Body::Request(Request::Get { key, cache: CacheMode::Fill, .. }) = &envelope.body else {
            return;
        };
        let node = envelope.to;
        let Some(store) = self.store(node) else { return };
        let source = if store.cached(key).is_some() {
            ValueSource::Cache
        } else if store.has_value(key) {
            ValueSource::Disk
        } else {
            return;
        };

        if source == ValueSource::Disk {
            let ends = self.start_disk_io(node, self.config.miss_cost);
            if let Some(process) = self.process_mut(node) {
                process.disk_reads.insert(key.token(), ends);
            }
        }

        // Only the first lookup counts, because a re-sent get finds what that one has cached.
        if let RequestId::Task { operation, .. } = envelope.request_id
            && let Some(client) = self.clients.open.get_mut(&operation)
            && client.source_at(node).is_none()
        {
            client.sources.push((node, source));
        }
    }

    /// Returns the end of the disk read for which a message must wait, if there is one. Forgets the
    /// read once it has ended.
    ///
    /// Every reply with that value waits, although the node has cached it already. Otherwise a
    /// re-sent get would overtake a slow disk.
    #[inline]
    pub(super) fn poll_disk_read(&mut self, envelope: &Envelope) -> Option<Time> {
        let Body::Answer(Ok(Reply::Value { token, .. })) = envelope.body else { return None };
        let now = self.now;
        let reads = &mut self.process_mut(envelope.from)?.disk_reads;
        let ends = *reads.get(&token)?;
        if ends > now {
            return Some(ends);
        }
        reads.remove(&token);
        None
    }
}
