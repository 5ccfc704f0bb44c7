//! Samples the messages of a [`Pulse`].
//!
//! Each message gets a random *rank*, and each kind of message keeps its lowest ranks. The kinds
//! then take turns to fill the pulse, so one vote is not lost among a thousand gets. The messages
//! of an operation share a rank, so a request tends to appear with its response.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::Envelope;
use kvsim_core::types::{NodeId, Token, scatter};

use super::operation_of;
use crate::api::recording::{Pulse, PulseMessage};
use crate::world::World;

#[derive(Debug, Default)]
pub(super) struct PulseSampler {
    /// The number of messages that were offered so far.
    offered: u64,
    /// The candidates, by the kind and the fate of the message.
    kinds: BTreeMap<(&'static str, &'static str), BTreeMap<Priority, Candidate>>,
    /// The token of the key of each recent operation. Its messages may come in later pulses.
    tokens: BTreeMap<u64, Token>,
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
    token: Option<Token>,
}

impl PulseSampler {
    /// Offers a message between two nodes, which has arrived or is lost.
    pub fn on_arrive(&mut self, envelope: &Envelope, number: u64, fate: &'static str) {
        if !envelope.travels() {
            return;
        }
        let (from, to) = (Some(envelope.from), Some(envelope.to));
        let op = operation_of(envelope);
        let token = op.and_then(|op| self.tokens.get(&op).copied());
        self.offer(
            op.unwrap_or(number),
            Candidate { from, to, what: envelope.name(), fate, token },
        );
    }

    /// Offers the request of a client.
    pub fn on_request(&mut self, op: u64, node: NodeId, token: Token) {
        self.tokens.insert(op, token);
        if self.tokens.len() > MAX_OPERATIONS {
            self.tokens.pop_first();
        }
        self.offer(op, Candidate::request(node, Some(token)));
    }

    /// Offers the reply to a client.
    pub fn on_reply(&mut self, op: u64, node: NodeId, token: Token, is_ok: bool) {
        self.offer(op, Candidate::reply(node, Some(token), is_ok));
    }

    /// Offers a request that was refused before it became an operation, and its error.
    pub fn on_refusal(&mut self, node: NodeId, token: Option<Token>) {
        let id = self.offered;
        let is_ok = false;
        self.offer(id, Candidate::request(node, token));
        self.offer(id, Candidate::reply(node, token, is_ok));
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

    /// Returns the pulse, and begins the next one.
    pub fn finish(&mut self, world: &World) -> Pulse {
        let kinds = std::mem::take(&mut self.kinds);
        // In turn 0 each kind gives its best candidate, in turn 1 its second best, and so on.
        let mut chosen: Vec<_> =
            kinds.into_values().flat_map(|kind| kind.into_iter().enumerate()).collect();
        chosen.sort_by_key(|(turn, (priority, _))| (*turn, *priority));
        chosen.truncate(Pulse::MAX_MESSAGES);
        chosen.sort_by_key(|(_, (priority, _))| priority.sequence);

        let name_of = |node| world.hosts.shared_name(node);
        let mut pulse = Pulse { virtual_us: world.now, ..Pulse::default() };
        for (_, (_, Candidate { from, to, what, fate, token })) in chosen {
            let primary_of = |token| world.topology.replicas(token).as_slice().first().copied();
            pulse.messages.push(PulseMessage {
                from: from.map(name_of),
                to: to.map(name_of),
                what,
                fate,
                token: token.map(|token| format!("{:016x}", token.0)),
                primary: token.and_then(primary_of).map(name_of),
            });
        }
        for &node in world.hosts.ids() {
            let Some(queue) = world.recent_load(node).and_then(|load| load.queue) else { continue };
            pulse.loads.insert(name_of(node), (100.0 * queue.utilisation).round() as u64);
            pulse.queues.insert(name_of(node), queue.length);
        }
        pulse
    }
}

impl Candidate {
    fn request(node: NodeId, token: Option<Token>) -> Candidate {
        Candidate { from: None, to: Some(node), what: "request", fate: DELIVERED, token }
    }

    fn reply(node: NodeId, token: Option<Token>, is_ok: bool) -> Candidate {
        let what = if is_ok { "response" } else { "error" };
        Candidate { from: Some(node), to: None, what, fate: DELIVERED, token }
    }
}

/// The messages of an operation that began before so many others are drawn without their key.
const MAX_OPERATIONS: usize = 4_096;
const DELIVERED: &str = "delivered";
