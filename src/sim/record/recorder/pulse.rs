//! Samples the messages of a [`Pulse`].
//!
//! Each message gets a random *rank*, and each kind of message keeps its lowest ranks. The kinds
//! then take turns to fill the pulse, so one vote is not lost among a thousand gets. The messages
//! of an operation share a rank, so a request tends to appear with its response.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::Envelope;
use kvsim_core::types::{NodeId, scatter};

use super::operation_of;
use crate::api::recording::{Pulse, PulseMessage};
use crate::world::World;

#[derive(Debug, Default)]
pub(super) struct PulseSampler {
    /// The number of messages that were offered so far.
    offered: u64,
    /// The candidates, by the kind and the fate of the message.
    kinds: BTreeMap<(&'static str, &'static str), BTreeMap<Priority, Candidate>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Priority {
    rank: u64,
    /// The position in order of time.
    sequence: u64,
}

/// A [`PulseMessage`] whose nodes are not named yet.
#[derive(Debug)]
struct Candidate {
    from: Option<NodeId>,
    to: Option<NodeId>,
    what: &'static str,
    fate: &'static str,
}

impl PulseSampler {
    /// Offers a message between two nodes, which has arrived or is lost.
    pub fn on_arrive(&mut self, envelope: &Envelope, number: u64, fate: &'static str) {
        if !envelope.travels() {
            return;
        }
        let (from, to) = (Some(envelope.from), Some(envelope.to));
        let message = Candidate { from, to, what: envelope.name(), fate };
        self.offer(operation_of(envelope).unwrap_or(number), message);
    }

    /// Offers the request of a client.
    pub fn on_request(&mut self, op: u64, node: NodeId) {
        self.offer(op, Candidate { from: None, to: Some(node), what: "request", fate: DELIVERED });
    }

    /// Offers the reply to a client.
    pub fn on_reply(&mut self, op: u64, node: NodeId, is_ok: bool) {
        let what = if is_ok { "response" } else { "error" };
        self.offer(op, Candidate { from: Some(node), to: None, what, fate: DELIVERED });
    }

    /// Offers a request that was refused before it became an operation, and its error.
    pub fn on_refusal(&mut self, node: NodeId) {
        let id = self.offered;
        let is_ok = false;
        self.on_request(id, node);
        self.on_reply(id, node, is_ok);
    }

    fn offer(&mut self, id: u64, message: Candidate) {
        // A hash stands in for a random number, which would change the run.
        let priority = Priority { rank: scatter(id), sequence: self.offered };
        self.offered += 1;

        let candidates = self.kinds.entry((message.what, message.fate)).or_default();
        candidates.insert(priority, message);
        if candidates.len() > Pulse::MAX_MESSAGES {
            candidates.pop_last();
        }
    }

    pub fn finish(self, world: &World) -> Pulse {
        // In turn 0 each kind gives its best candidate, in turn 1 its second best, and so on.
        let mut chosen: Vec<_> =
            self.kinds.into_values().flat_map(|kind| kind.into_iter().enumerate()).collect();
        chosen.sort_by_key(|(turn, (priority, _))| (*turn, *priority));
        chosen.truncate(Pulse::MAX_MESSAGES);
        chosen.sort_by_key(|(_, (priority, _))| priority.sequence);

        let name_of = |node| world.hosts.shared_name(node);
        let mut pulse = Pulse { virtual_us: world.now, ..Pulse::default() };
        for (_, (_, Candidate { from, to, what, fate })) in chosen {
            let (from, to) = (from.map(name_of), to.map(name_of));
            pulse.messages.push(PulseMessage { from, to, what, fate });
        }
        for &node in world.hosts.ids() {
            let Some(load) = world.recent_load(node) else { continue };
            pulse.loads.insert(name_of(node), load.requests);
            if let Some(queue) = load.queue {
                pulse.queues.insert(name_of(node), queue.length);
            }
        }
        pulse
    }
}

const DELIVERED: &str = "delivered";
