//! The trace of a run: a hash over all its events, and the latest events for display.
//!
//! The hash proves determinism (DET-1). Each event is hashed with the hash so far as the seed, so
//! two runs have equal hashes only if all their events were equal. An event holds virtual time,
//! node ids, kinds, tokens and digests; never a path, a process id or anything else that depends on
//! the machine.

mod kind;
mod observe;

use std::collections::{BTreeMap, VecDeque};

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

pub use self::kind::EventKind;
use kvsim_core::protocol::transaction::Phase;
use kvsim_core::types::{Key, NodeId, Time, Version};

use crate::api::MessageKind;
use crate::bounded::push_bounded;
use crate::world::observation::FaultUnit;

/// The trace of one run.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    latest: VecDeque<TraceEvent>,
    /// The latest events of each other kind than the *routine* ones, which every operation causes
    /// and which soon push the rest out of `latest`. Each kind has its own queue, because a fault
    /// can make any of them frequent: a dead replica causes a hint for every write.
    landmarks: BTreeMap<EventKind, VecDeque<TraceEvent>>,
    /// True if events are hashed but not kept.
    is_hash_only: bool,
    hash: u64,
    total: u64,
}

/// One event. The meaning of a field depends on `kind`; unused fields are `None`, empty or zero.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TraceEvent {
    /// The virtual time.
    pub at: Time,
    /// The node at which it happens.
    pub node: Option<NodeId>,
    /// The kind of event.
    pub kind: EventKind,
    /// The message, reply or change.
    pub what: EventTopic,
    /// The other node: the receiver of a sent message, the sender of a delivered one.
    pub peer: Option<NodeId>,
    /// The key concerned.
    pub key: Option<Key>,
    /// A count, an epoch, or the number of an operation.
    pub number: u64,
    /// The unit of the `number` of a fault, if that is shown. It is not hashed, since `what`
    /// determines it.
    pub unit: Option<FaultUnit>,
    /// A hash of the contents. For a transaction phase, this is its number of round trips instead.
    pub digest: u64,
    /// The version in a message. It is not hashed, since the digest covers it.
    pub version: Option<Version>,
}

/// The thing that an event is about. A topic has its own variant if code matches on it, and is
/// otherwise given as `Words`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EventTopic {
    Message(MessageKind),
    /// A phase of a transaction.
    Phase(Phase),
    /// A repair is complete.
    Repaired,
    /// A ring change passes to a new leader.
    TakenOver,
    /// A read has failed to get the replies that it waited for.
    ReadUnanswered,
    /// A coordinator has stored a hint.
    HintKept,
    /// A few fixed words, which are only hashed and shown.
    Words(&'static str),
}

impl EventTopic {
    /// Returns the display name.
    pub fn name(self) -> &'static str {
        match self {
            EventTopic::Message(kind) => kind.name(),
            EventTopic::Phase(phase) => phase.name(),
            EventTopic::Repaired => "repaired",
            EventTopic::TakenOver => "taken over",
            EventTopic::ReadUnanswered => "failed",
            EventTopic::HintKept => "kept",
            EventTopic::Words(words) => words,
        }
    }
}

impl TraceEvent {
    /// Returns an event with only a time and a kind.
    pub fn new(at: Time, kind: EventKind) -> TraceEvent {
        TraceEvent {
            at,
            kind,
            node: None,
            what: EventTopic::Words(""),
            peer: None,
            key: None,
            number: 0,
            unit: None,
            digest: 0,
            version: None,
        }
    }
}

impl Trace {
    /// Hashes an event, and keeps it among the latest.
    pub fn record(&mut self, event: TraceEvent) {
        let number_of = |node: Option<NodeId>| match node {
            Some(node) => u64::from(node.0),
            None => u64::MAX,
        };
        let numbers =
            [event.at.0, number_of(event.node), number_of(event.peer), event.number, event.digest];
        self.hash_fields(numbers, event.kind, event.what, event.key.as_ref());
        self.total += 1;

        if !self.is_hash_only {
            if !event.kind.is_routine() {
                let of_kind = self.landmarks.entry(event.kind).or_default();
                push_bounded(of_kind, event.clone(), KEPT_LANDMARKS);
            }
            self.keep(event);
        }
    }

    #[inline(always)]
    fn keep(&mut self, event: TraceEvent) {
        // This is `push_bounded`, written out to avoid copying the new and the dropped event.
        if self.latest.len() >= KEPT_EVENTS {
            self.latest.pop_front();
        }
        self.latest.push_back(event);
    }

    /// Drops the events kept so far, and keeps no more.
    pub(crate) fn keep_only_hash(&mut self) {
        self.latest = VecDeque::new();
        self.landmarks = BTreeMap::new();
        self.is_hash_only = true;
    }

    /// Hashes an event without building it. `numbers` are its time, node, peer, number and digest.
    #[inline]
    pub(crate) fn hash_fields(
        &mut self,
        numbers: [u64; 5],
        kind: EventKind,
        what: EventTopic,
        key: Option<&Key>,
    ) {
        let [at, node, peer, number, digest] = numbers;
        // Most events are messages, so they are hashed by number, which is faster than by name.
        let what = if let EventTopic::Message(message_kind) = what {
            message_kind as u64
        } else {
            xxh3_64(what.name().as_bytes())
        };
        let token = key.map_or(0, |key| key.token().0);
        self.hash_numbers([at, node, peer, number, digest, kind as u64, what, token]);
    }

    #[inline]
    fn hash_numbers<const N: usize>(&mut self, numbers: [u64; N]) {
        self.hash = xxh3_64_with_seed(numbers.map(u64::to_le_bytes).as_flattened(), self.hash);
    }

    /// Returns the hash of all events so far.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the number of events given to [`Trace::record`].
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Returns the latest `limit` events that match the given filters, oldest first.
    ///
    /// It searches the latest [`KEPT_EVENTS`]; for a kind that is not routine, such as `elect`, the
    /// latest [`KEPT_LANDMARKS`] of that kind.
    pub(crate) fn latest(
        &self,
        limit: usize,
        node: Option<NodeId>,
        kind: Option<EventKind>,
    ) -> Vec<&TraceEvent> {
        let matches = |event: &&TraceEvent| {
            (node.is_none() || event.node == node) && kind.is_none_or(|kind| kind == event.kind)
        };
        let kept = kind.and_then(|kind| self.landmarks.get(&kind)).unwrap_or(&self.latest);

        // The search runs backwards, so that the limit keeps the newest events.
        let mut events: Vec<_> = kept.iter().rev().filter(matches).take(limit).collect();
        events.reverse();
        events
    }
}

/// The number of landmarks kept of each kind: enough for a hundred nodes that see eighty deaths.
pub(crate) const KEPT_LANDMARKS: usize = 8_192;
/// The number of events kept: about 1 MB, a fraction of a second of a busy run.
pub(crate) const KEPT_EVENTS: usize = 8_192;

#[cfg(test)]
mod tests;
