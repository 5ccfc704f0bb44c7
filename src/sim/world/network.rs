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
use kvsim_core::types::{Duration, NodeId, Partition};

use super::hosts::Hosts;
use crate::api::latency::Latency;
use crate::api::{Fault, MessageCounts};

/// The delays, faults and counters of the network. The messages themselves are events in the queue.
#[derive(Debug)]
pub struct Network {
    latency: Latency,
    /// The latency without faults.
    default_latency: Latency,
    /// True if a fault has set `latency`, even to the default.
    has_latency_fault: bool,
    data_rng: Rng,
    control_rng: Rng,
    /// Drops messages.
    drop: RandomFault,
    /// Delivers messages twice.
    duplicate: RandomFault,
    /// Flips a bit in the messages given to [`Network::damage`].
    corrupt: RandomFault,
    /// The partitions as they were given. [`with_other_side`] completes those with one side.
    partitions: Vec<Partition>,
    /// The links that the partitions cut, as (from, to) pairs.
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// The factor by which messages from and to a node are slower.
    slow: BTreeMap<NodeId, f64>,
    counts: MessageCounts,
}

/// A fault that hits a random share of all messages.
#[derive(Debug)]
struct RandomFault {
    /// The share as it was given, 0 to 100.
    percent: f64,
    /// The same share, 0 to 1.
    probability: f64,
    /// The number of messages hit so far.
    hits: u64,
    rng: Rng,
}

impl RandomFault {
    fn new(rng: Rng) -> RandomFault {
        RandomFault { percent: 0.0, probability: 0.0, hits: 0, rng }
    }

    fn set_percent(&mut self, percent: f64) {
        self.percent = percent;
        self.probability = percent / 100.0;
    }

    /// Draws whether the fault strikes a message, and counts the hit if so.
    fn try_strike(&mut self) -> bool {
        let strikes = self.probability > 0.0 && self.rng.unit() < self.probability;
        if strikes {
            self.hits += 1;
        }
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
    /// It arrives after `delay`. If it is duplicated, the duplicate has a delay of its own.
    InFlight { delay: Duration, duplicate_delay: Option<Duration> },
}

impl Network {
    /// Returns a network without faults.
    pub fn new(latency: Latency, streams: &RngStreams) -> Network {
        Network {
            default_latency: latency.clone(),
            latency,
            has_latency_fault: false,
            data_rng: streams.stream("network"),
            control_rng: streams.stream("network control"),
            drop: RandomFault::new(streams.stream("network drop")),
            duplicate: RandomFault::new(streams.stream("network duplicate")),
            corrupt: RandomFault::new(streams.stream("network corrupt")),
            partitions: Vec::new(),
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
        if traffic != Traffic::Preload && self.drop.try_strike() {
            self.counts.dropped += 1;
            return MessageFate::Dropped;
        }

        self.counts.in_flight += 1;
        let factor = self.slowness(from, to);
        let rng = match traffic {
            Traffic::Data | Traffic::Preload => &mut self.data_rng,
            Traffic::Control => &mut self.control_rng,
        };
        let delay = scale(self.latency.sample(rng), factor);

        let duplicate_delay = if self.duplicate.try_strike() {
            self.count_duplicate();
            // The fault's own stream gives this delay, so the delays of later messages stay the
            // same.
            Some(scale(self.latency.sample(&mut self.duplicate.rng), factor))
        } else {
            None
        };
        MessageFate::InFlight { delay, duplicate_delay }
    }

    /// Draws a client's round-trip time to `node`. Client messages are not counted, and link faults
    /// do not affect them.
    pub fn round_trip(&self, node: NodeId, rng: &mut Rng) -> Duration {
        let there = self.latency.sample(rng);
        let back = self.latency.sample(rng);
        scale(there + back, self.slowness(node, node))
    }

    /// Counts a duplicate that a fault or a trap has put in flight.
    pub fn count_duplicate(&mut self) {
        self.counts.duplicated += 1;
        self.counts.in_flight += 1;
    }

    /// Counts a message in flight as delivered.
    pub fn count_delivered(&mut self) {
        self.counts.in_flight = self.counts.in_flight.saturating_sub(1);
        self.counts.delivered += 1;
    }

    /// Counts a message in flight as dropped.
    pub fn count_dropped(&mut self) {
        self.counts.in_flight = self.counts.in_flight.saturating_sub(1);
        self.counts.dropped += 1;
    }

    /// Returns `bytes` with one bit flipped, if the fault `corrupt` hits this message.
    pub fn damage(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        if bytes.is_empty() || !self.corrupt.try_strike() {
            return None;
        }
        let bit = self.corrupt.rng.below(bytes.len() as u64 * 8);
        let mut damaged = bytes.to_vec();
        damaged[(bit / 8) as usize] ^= 1 << (bit % 8);
        Some(damaged)
    }

    /// Returns the counts of all messages so far.
    pub fn counts(&self) -> MessageCounts {
        self.counts
    }

    /// Returns the factor of the slower of two nodes.
    fn slowness(&self, from: NodeId, to: NodeId) -> f64 {
        if self.slow.is_empty() {
            return 1.0;
        }
        let factor = |node| self.slow.get(&node).copied().unwrap_or(1.0);
        factor(from).max(factor(to))
    }
}

/// Faults.
impl Network {
    /// Drops `percent` of all messages.
    pub(super) fn set_drop(&mut self, percent: f64) {
        self.drop.set_percent(percent);
    }

    /// Delivers `percent` of all messages twice.
    pub(super) fn set_duplicate(&mut self, percent: f64) {
        self.duplicate.set_percent(percent);
    }

    /// Corrupts `percent` of the messages given to [`Network::damage`].
    pub(super) fn set_corrupt(&mut self, percent: f64) {
        self.corrupt.set_percent(percent.clamp(0.0, 100.0));
    }

    /// Sets the delay distribution without a fault. Returns that of the current fault, if any.
    pub fn set_default_latency(&mut self, latency: Latency) -> Option<&Latency> {
        self.default_latency = latency;
        if self.has_latency_fault {
            return Some(&self.latency);
        }
        self.set_latency(None);
        None
    }

    /// Sets the delay distribution. `None` restores the default one.
    pub fn set_latency(&mut self, latency: Option<Latency>) {
        self.has_latency_fault = latency.is_some();
        self.latency = latency.unwrap_or_else(|| self.default_latency.clone());
    }

    /// Makes messages from and to `node` take `factor` times as long.
    pub fn set_slow(&mut self, node: NodeId, factor: f64) {
        // Without slow nodes the map is empty, and `slowness` needs no lookup.
        if factor == 1.0 {
            self.slow.remove(&node);
        } else {
            self.slow.insert(node, factor);
        }
    }

    /// Adds a partition to the active ones, and returns it with all its sides.
    pub(super) fn partition(&mut self, partition: Partition, hosts: &Hosts) -> Partition {
        let complete = with_other_side(&partition, hosts);
        if !self.partitions.contains(&partition) {
            self.partitions.push(partition);
        }
        self.update_cuts(hosts);
        complete
    }

    /// Cuts the links between the sides of each partition. A new host may add links to cut.
    pub(super) fn update_cuts(&mut self, hosts: &Hosts) {
        let partitions: Vec<Partition> = self.partitions(hosts).collect();
        self.cuts = partitions.iter().flat_map(Partition::cuts).collect();
    }

    pub(super) fn end_partitions(&mut self) {
        self.partitions.clear();
        self.cuts.clear();
    }

    /// Returns the active faults that affect all nodes, apart from corruption.
    pub(super) fn faults(&self, hosts: &Hosts) -> Vec<Fault> {
        let mut faults: Vec<Fault> =
            self.partitions(hosts).map(|partition| partition_fault(&partition, hosts)).collect();
        if self.drop.percent > 0.0 {
            faults.push(Fault::Drop { percent: self.drop.percent });
        }
        if self.duplicate.percent > 0.0 {
            faults.push(Fault::Duplicate { percent: self.duplicate.percent });
        }
        if self.has_latency_fault {
            faults.push(Fault::Latency(self.latency.clone()));
        }
        faults
    }

    /// Returns true if there is no partition, no random loss and no latency fault.
    pub(super) fn is_reliable(&self) -> bool {
        self.partitions.is_empty() && self.drop.percent == 0.0 && !self.has_latency_fault
    }

    pub(super) fn has_duplicates(&self) -> bool {
        self.duplicate.percent != 0.0
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        !self.partitions.is_empty()
    }

    /// Returns true if the link from `from` to `to` is cut.
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        !self.cuts.is_empty() && self.cuts.contains(&(from, to))
    }

    /// Returns true if a partition separates two nodes in at least one direction.
    pub(crate) fn are_partitioned(&self, one: NodeId, other: NodeId) -> bool {
        self.is_cut(one, other) || self.is_cut(other, one)
    }

    /// Returns the cut links, as (from, to) pairs.
    pub fn cuts(&self) -> &BTreeSet<(NodeId, NodeId)> {
        &self.cuts
    }

    /// Returns the current delay distribution.
    pub fn latency(&self) -> &Latency {
        &self.latency
    }

    /// Returns the share of messages that are lost, from 0 to 1.
    pub fn loss_rate(&self) -> f64 {
        self.drop.probability
    }

    /// Returns the share of gossip that is corrupted, from 0 to 1.
    pub fn damage_rate(&self) -> f64 {
        self.corrupt.probability
    }

    /// Returns how many messages were lost, duplicated and corrupted.
    pub fn message_faults(&self) -> [u64; 3] {
        [self.drop.hits, self.duplicate.hits, self.corrupt.hits]
    }

    /// Returns a note if a partition does not affect the node `id`.
    pub(crate) fn bystander_note(&self, id: NodeId, hosts: &Hosts) -> Option<String> {
        let partition = self.partitions(hosts).find(|partition| !partition.contains(id))?;
        let fault = partition_fault(&partition, hosts);
        Some(format!("{} can talk to all sides of `{fault}`", hosts.name(id)))
    }

    /// Returns the active partitions, with all their sides.
    fn partitions(&self, hosts: &Hosts) -> impl Iterator<Item = Partition> {
        self.partitions.iter().map(|partition| with_other_side(partition, hosts))
    }
}

/// Completes a partition that has one side: the other side is the rest of the current cluster.
fn with_other_side(partition: &Partition, hosts: &Hosts) -> Partition {
    let mut complete = partition.clone();
    if let [side] = &partition.sides[..] {
        let rest = hosts.ids().copied().filter(|id| !side.contains(id));
        complete.sides.push(rest.collect());
        complete.sides.retain(|side| !side.is_empty());
    }
    complete
}

/// Describes a partition by the names of its nodes.
pub(super) fn partition_fault(partition: &Partition, hosts: &Hosts) -> Fault {
    let sides = partition.sides.iter().map(|side| hosts.names_of(side)).collect();
    Fault::Partition { sides, is_one_way: partition.is_one_way }
}

/// Multiplies a time by `factor`, without rounding errors if that is 1.
pub fn scale(time: Duration, factor: f64) -> Duration {
    // The cast saturates.
    if factor == 1.0 {
        time
    } else {
        Duration::from_micros((time.as_micros() as f64 * factor) as u64)
    }
}

#[cfg(test)]
mod tests;
