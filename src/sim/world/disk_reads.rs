//! The cost of a cache miss: the reply to a get waits until the disk has read the value.
//!
//! The node handles the get at once, and the world holds its reply back. So the node stays free for
//! other requests, and any number of disk reads can overlap. The reply is still inside the process:
//! a pause delays it further, and a crash loses it. Meanwhile, re-sends of that get are dropped,
//! or they would take capacity and count as cache hits.
//!
//! [`World::look_up_value`] starts the read when the get arrives. [`World::hold_reply`] delays the
//! reply when the node sends it, and [`World::release_reply`] runs when the wait is over.
//!
//! Only reads that go through the cache pay. Scans, transfers, repair and the reads inside a write
//! do not. Nor does a get of a key without a value, because the table is in memory.
//!
//! Tests: `tests/integration/cluster/cache_misses.rs`.

use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::message::{Reply, Request};
use kvsim_core::types::{CacheMode, Time};

use super::World;
use super::capacity::without_send_time;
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
        let Some(store) = self.hosts.store(node) else { return };
        let source = if store.cached(key).is_some() {
            ValueSource::Cache
        } else if store.has_value(key) {
            ValueSource::Disk
        } else {
            return;
        };

        if source == ValueSource::Disk {
            let read_end = self.start_disk_io(node, self.config.miss_cost);
            if let Some(process) = self.hosts.process_mut(node) {
                process.disk_reads.insert(key.token(), read_end);
            }
        }

        // Note for the client's report where this node found the value. Keep the first source,
        // because a re-sent get would find the value in the cache.
        if let RequestId::Task { operation, .. } = envelope.request_id
            && let Some(client) = self.clients.open.get_mut(&operation)
            && client.source_at(node).is_none()
        {
            client.sources.push((node, source));
        }
    }

    /// Returns true if the message is a copy of a get whose reply still waits for the disk.
    #[inline]
    pub(super) fn repeats_waiting_get(&self, envelope: &Envelope) -> bool {
        let Body::Request(Request::Get { .. }) = envelope.body else { return false };
        let Some(process) = self.hosts.process(envelope.to) else { return false };
        let get = (envelope.from, without_send_time(envelope.request_id));
        process.waiting_gets.get(&get).is_some_and(|read_end| *read_end >= self.now)
    }

    /// If the message is a reply that must wait for the disk, records its get as waiting, and
    /// returns the time at which the reply may leave.
    #[inline]
    pub(super) fn hold_reply(&mut self, envelope: &Envelope) -> Option<Time> {
        let read_end = self.poll_disk_read(envelope)?;
        let get = (envelope.to, without_send_time(envelope.request_id));
        self.hosts.process_mut(envelope.from)?.waiting_gets.insert(get, read_end);
        Some(read_end)
    }

    /// Notes that a reply no longer waits for the disk.
    pub(super) fn release_reply(&mut self, reply: &Envelope) {
        // Forget the finished read. The reply leaves even if a later miss has begun another read.
        self.poll_disk_read(reply);
        if let Some(process) = self.hosts.process_mut(reply.from) {
            process.waiting_gets.remove(&(reply.to, without_send_time(reply.request_id)));
        }
    }

    /// Returns the end of the disk read for which a message must wait, if there is one. Forgets the
    /// read once it has ended.
    ///
    /// The node caches the value as soon as it handles the first get. A second get of that key hits
    /// the cache, but its reply must wait too, or it would leave before the disk read has ended.
    #[inline]
    fn poll_disk_read(&mut self, envelope: &Envelope) -> Option<Time> {
        let Body::Answer(Ok(Reply::Value { token, .. })) = envelope.body else { return None };
        let now = self.now;
        let reads = &mut self.hosts.process_mut(envelope.from)?.disk_reads;
        let read_end = *reads.get(&token)?;
        if read_end > now {
            return Some(read_end);
        }
        reads.remove(&token);
        None
    }
}
