//! The network between nodes. Each message has an independent random delay, so messages can be
//! reordered. Faults drop, duplicate and corrupt messages, slow down nodes, and cut links.
//!
//! The counters must balance (STAT-1): sent + duplicated = delivered + dropped + in flight. A
//! message in flight is in the event queue or waiting at a paused process, where a checker counts
//! it independently.
//!
//! Each fault draws from its own random stream, and only while active, so it does not change the
//! delays of other messages. A cut link is checked both on sending and on arrival.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_core::types::{Duration, NodeId};

use crate::api::MessageCounts;
use crate::api::latency::Latency;

/// The delays, faults and counters of the network. The messages themselves are events in the queue.
#[derive(Debug)]
pub struct Network {
    latency: Latency,
    /// The latency without faults.
    default_latency: Latency,
    data_rng: Rng,
    control_rng: Rng,
    /// Drops messages.
    pub drop: RandomFault,
    /// Delivers messages twice.
    pub duplicate: RandomFault,
    /// Flips a bit in the messages given to [`Network::damage`].
    pub corrupt: RandomFault,
    /// The cut links, as (from, to) pairs.
    pub cuts: BTreeSet<(NodeId, NodeId)>,
    /// The factor by which messages from and to a node are slower.
    slow: BTreeMap<NodeId, f64>,
    counts: MessageCounts,
}

/// A fault that hits a random share of all messages.
#[derive(Debug)]
pub struct RandomFault {
    /// The share, 0 to 1.
    pub probability: f64,
    /// The number of messages hit so far.
    pub hits: u64,
    rng: Rng,
}

impl RandomFault {
    fn strikes(&mut self) -> bool {
        let strikes = self.probability > 0.0 && self.rng.unit() < self.probability;
        self.hits += u64::from(strikes);
        strikes
    }
}

/// The class of a message. Data and control messages draw their delays from separate streams, so
/// one does not shift the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traffic {
    /// Requests and their answers.
    Data,
    /// Data that is never dropped at random, because its resends would delay a run of clients.
    Preload,
    /// Gossip and elections.
    Control,
}

/// The result of sending a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageFate {
    /// It is lost at random.
    Dropped,
    /// It is lost because its link is cut.
    Cut,
    /// It arrives after `delay`, and a duplicate after `again`.
    InFlight { delay: Duration, again: Option<Duration> },
}

impl Network {
    /// Returns a network without faults.
    pub fn new(latency: Latency, streams: &RngStreams) -> Network {
        let fault = |stream| RandomFault { probability: 0.0, hits: 0, rng: streams.stream(stream) };
        Network {
            default_latency: latency.clone(),
            latency,
            data_rng: streams.stream("network"),
            control_rng: streams.stream("network control"),
            drop: fault("network drop"),
            duplicate: fault("network duplicate"),
            corrupt: fault("network corrupt"),
            cuts: BTreeSet::new(),
            slow: BTreeMap::new(),
            counts: MessageCounts::default(),
        }
    }

    /// Replaces all streams, so that the next message depends on `source` alone.
    pub fn reseed(&mut self, mut source: Rng) {
        let faults = [&mut self.drop.rng, &mut self.duplicate.rng, &mut self.corrupt.rng];
        for rng in [&mut self.data_rng, &mut self.control_rng].into_iter().chain(faults) {
            *rng = Rng::from_seed(source.next_u64());
        }
    }

    /// Counts a message, and draws its fate.
    pub fn send(&mut self, from: NodeId, to: NodeId, traffic: Traffic) -> MessageFate {
        self.counts.sent += 1;
        if self.is_cut(from, to) {
            self.counts.dropped += 1;
            return MessageFate::Cut;
        }
        if traffic != Traffic::Preload && self.drop.strikes() {
            self.counts.dropped += 1;
            return MessageFate::Dropped;
        }

        self.counts.in_flight += 1;
        let factor = self.slowness(from, to);
        let rng = match traffic {
            Traffic::Data | Traffic::Preload => &mut self.data_rng,
            Traffic::Control => &mut self.control_rng,
        };
        let delay = times(self.latency.sample(rng), factor);

        let again = if self.duplicate.strikes() {
            self.count_duplicate();
            // The fault's own stream gives this delay, so the delays of later messages stay the
            // same.
            Some(times(self.latency.sample(&mut self.duplicate.rng), factor))
        } else {
            None
        };
        MessageFate::InFlight { delay, again }
    }

    /// Draws a client's round-trip time to `node`. Client messages are not counted, and link faults
    /// do not affect them.
    pub fn round_trip(&self, node: NodeId, rng: &mut Rng) -> Duration {
        let there = self.latency.sample(rng);
        let back = self.latency.sample(rng);
        times(there + back, self.slowness(node, node))
    }

    /// Counts a duplicate that a fault or a trap has put in flight.
    pub fn count_duplicate(&mut self) {
        self.counts.duplicated += 1;
        self.counts.in_flight += 1;
    }

    /// Counts a message in flight as delivered, or as dropped.
    pub fn arrived(&mut self, delivered: bool) {
        self.counts.in_flight = self.counts.in_flight.saturating_sub(1);
        if delivered {
            self.counts.delivered += 1;
        } else {
            self.counts.dropped += 1;
        }
    }

    /// Returns true if the link from `from` to `to` is cut.
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        !self.cuts.is_empty() && self.cuts.contains(&(from, to))
    }

    /// Returns the current delay distribution.
    pub fn latency(&self) -> &Latency {
        &self.latency
    }

    /// Returns `bytes` with one bit flipped, if the fault `corrupt` hits this message.
    pub fn damage(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        if bytes.is_empty() || !self.corrupt.strikes() {
            return None;
        }
        let bit = self.corrupt.rng.below(bytes.len() as u64 * 8);
        let mut damaged = bytes.to_vec();
        damaged[(bit / 8) as usize] ^= 1 << (bit % 8);
        Some(damaged)
    }

    /// Sets the delay distribution. `None` restores the initial one.
    pub fn set_latency(&mut self, latency: Option<Latency>) {
        self.latency = latency.unwrap_or_else(|| self.default_latency.clone());
    }

    /// Makes messages from and to `node` take `factor` times as long.
    pub fn set_slow(&mut self, node: NodeId, factor: f64) {
        self.slow.insert(node, factor);
        // Without slow nodes the map is empty, and `slowness` needs no lookup.
        self.slow.retain(|_, factor| *factor != 1.0);
    }

    /// Returns the counts of all messages so far.
    pub fn counts(&self) -> MessageCounts {
        self.counts
    }

    /// Returns the factor of the slower of two nodes.
    fn slowness(&self, from: NodeId, to: NodeId) -> f64 {
        let factor = |node| self.slow.get(&node).copied().unwrap_or(1.0);
        if self.slow.is_empty() { 1.0 } else { factor(from).max(factor(to)) }
    }
}

/// Multiplies a time by `factor`, without rounding errors if that is 1.
pub fn times(time: Duration, factor: f64) -> Duration {
    // The cast saturates.
    if factor == 1.0 {
        time
    } else {
        Duration::from_micros((time.as_micros() as f64 * factor) as u64)
    }
}

#[cfg(test)]
mod tests;
