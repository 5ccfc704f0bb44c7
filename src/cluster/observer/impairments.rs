//! The injected faults over time. Checkers derive from them, and not from what nodes say, what must work and what must survive.

use std::collections::BTreeMap;

use super::super::{Checkers, DiskFault, Fault, NodeId, Simulation};
use crate::protocol::hlc::MAX_AHEAD;
use crate::sim::latency::Latency;
use crate::types::Time;

/// A reason why something need not work.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Impairment {
    /// The node is down, paused or slow.
    Absent(NodeId),
    /// Its disk is full or fails, or did so since its process started.
    Disk(NodeId),
    /// Its clock is so far behind another that it may refuse writes.
    Clock(NodeId),
    /// It answers no reads, because it may have lost data.
    Recovering(NodeId),
    /// A partition separates the first from the second.
    Cut(NodeId, NodeId),
    /// The network loses or delays so much that retries may not succeed in time.
    Network,
    /// Gossip is lost or damaged at random.
    Gossip,
}

/// When each trouble ended last; [`Time::NEVER`] while it lasts.
#[derive(Debug, Default)]
pub(super) struct Impairments {
    ended: BTreeMap<Impairment, Time>,
    /// The most that any clock was ahead, in microseconds. Its versions outlive the fault.
    max_skew: i64,
}

impl Impairments {
    /// Returns when the last of `troubles` ended: 0 if there never was one, [`Time::NEVER`] if one lasts.
    pub(super) fn ended(&self, troubles: &[Impairment]) -> Time {
        troubles.iter().filter_map(|trouble| self.ended.get(trouble).copied()).max().unwrap_or_default()
    }

    /// Returns since when `node` has run at full speed on a sound disk.
    pub(super) fn running_since(&self, sim: &Simulation, node: NodeId) -> Time {
        let slow_until = sim.nodes.get(&node).map_or(Time::NEVER, |host| host.slow_until);
        self.ended(&[Impairment::Absent(node), Impairment::Disk(node)]).max(slow_until)
    }

    fn update(&mut self, sim: &Simulation) {
        let mut lasting: Vec<Impairment> = sim.network.cuts().map(|(from, to)| Impairment::Cut(from, to)).collect();
        let (lost, is_slow) = (sim.network.drop_probability(), !is_quick(sim.network.latency()));
        lasting.extend((lost > MAX_LOSS || is_slow).then_some(Impairment::Network));
        lasting.extend((lost > 0.0 || sim.network.is_corrupting()).then_some(Impairment::Gossip));
        self.max_skew = sim.nodes.keys().map(|node| sim.faults.skew(*node)).fold(self.max_skew, i64::max);
        for (&node, host) in sim.nodes.iter() {
            let had_disk_fault = self.ended(&[Impairment::Disk(node)]) == Time::NEVER;
            lasting.extend(host.process.is_none().then_some(Impairment::Absent(node)));
            lasting.extend((host.process.is_some() && had_disk_fault).then_some(Impairment::Disk(node)));
            lasting.extend(host.is_recovering().then_some(Impairment::Recovering(node)));
            lasting.extend(
                (self.max_skew.abs_diff(sim.faults.skew(node)) >= MAX_AHEAD.0).then_some(Impairment::Clock(node)),
            );
            lasting.extend(sim.faults_of(node).iter().filter_map(|fault| match fault {
                Fault::Disk { fault: Some(DiskFault::Full | DiskFault::Failing), .. } => Some(Impairment::Disk(node)),
                Fault::Disk { .. } | Fault::Pause { .. } | Fault::Slow { .. } => Some(Impairment::Absent(node)),
                _ => None,
            }));
        }
        self.ended.values_mut().for_each(|ended| *ended = sim.now.min(*ended));
        self.ended.extend(lasting.into_iter().map(|trouble| (trouble, Time::NEVER)));
    }
}

impl Checkers {
    /// A fault has begun or ended, or a process.
    pub(in crate::cluster) fn on_faults_changed(&mut self, sim: &Simulation) {
        let Some(watch) = &mut self.observer else { return };
        for (node, confirmed) in &mut watch.confirmed {
            confirmed.age(watch.troubles.running_since(sim, *node), sim.now);
        }
        watch.troubles.update(sim);
    }
}

/// Returns whether a message takes at most 5 ms on average, without a heavy tail.
fn is_quick(latency: &Latency) -> bool {
    match latency {
        Latency::Constant { ms } | Latency::Uniform { to: ms, .. } => *ms <= 5.0,
        Latency::Exponential { rate } => *rate >= 0.2,
        other => *other == Latency::NETWORK,
    }
}

/// The share of messages that may be lost while operations still must succeed. They try twenty times in their second.
const MAX_LOSS: f64 = 0.1;
