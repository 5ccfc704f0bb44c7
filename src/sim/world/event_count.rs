//! Counts the events that a cluster has run. Unlike the wall clock, this measure of its work is the
//! same on every machine.

use kvsim_core::protocol::agent::AgentMessage;
use kvsim_core::protocol::envelope::Body;
use kvsim_core::protocol::message::{Reply, Request};
use kvsim_core::ring::Member;
use kvsim_core::types::Entry;

use super::event::SimEvent;

/// The count, and the limit beyond which commands stop as if Ctrl-C was pressed.
#[derive(Debug)]
pub(crate) struct EventCount {
    pub count: u64,
    pub limit: u64,
    has_reported: bool,
}

impl Default for EventCount {
    fn default() -> EventCount {
        EventCount { count: 0, limit: u64::MAX, has_reported: false }
    }
}

impl EventCount {
    /// Counts an event. Returns true if it is the first beyond the limit.
    #[inline]
    pub fn add(&mut self, event: &SimEvent) -> bool {
        self.count += 1;
        if let SimEvent::Arrive { envelope, .. } = event {
            self.count += bulk(&envelope.body) as u64;
        }
        self.is_over_limit() && !std::mem::replace(&mut self.has_reported, true)
    }

    /// Counts the building of a ring, which takes long but is no event.
    pub fn add_ring(&mut self, members: &[Member]) {
        self.count += 4 * members.iter().map(|member| u64::from(member.vnodes)).sum::<u64>();
    }

    /// Likewise counts the replay of a log with this many writes.
    pub fn add_recovery(&mut self, writes: u64) {
        self.count += writes;
    }

    pub fn is_over_limit(&self) -> bool {
        self.count > self.limit
    }
}

/// Returns the further events that a large message counts as, because it takes as long.
fn bulk(body: &Body) -> usize {
    let of_value = |entry: &Entry| entry.value.as_ref().map_or(0, |value| value.len() / 1024);
    match body {
        // Each node that it mentions is merged.
        Body::Agent(AgentMessage::Gossip { bytes, .. }) => bytes.len() / 256,
        Body::Request(Request::Put { entry, .. })
        | Body::Answer(Ok(Reply::Value { entry: Some(entry), .. })) => of_value(entry),
        Body::Request(Request::Absorb { entries, .. })
        | Body::Answer(Ok(Reply::Page { entries, .. })) => {
            entries.iter().map(|(_, entry)| 1 + of_value(entry)).sum()
        }
        Body::Request(Request::Confirm { versions, .. }) => versions.len(),
        _ => 0,
    }
}
