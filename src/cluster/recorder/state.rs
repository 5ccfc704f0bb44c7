//! Records the state of ring, network and nodes by comparing it with what was recorded last.

use std::collections::BTreeMap;

use super::tape::Tape;
use crate::cluster::{Fault, Simulation};
use crate::node::Node;
use crate::protocol::membership::MemberState;
use crate::sim::recording::{Label, NodeView, RecordedEvent, Sides};
use crate::types::{NodeId, Time};

#[derive(Debug, Default)]
pub(super) struct StateRecorder {
    ring: Option<RecordedEvent>,
    faults: Vec<Fault>,
    nodes: BTreeMap<NodeId, RecordedEvent>,
    figures: BTreeMap<NodeId, RecordedEvent>,
    views: BTreeMap<Label, NodeView>,
    pub(super) figures_limit: RateLimit,
    pub(super) views_limit: RateLimit,
}

/// Limits the bytes that are recorded of something which can change all the time: a token bucket.
#[derive(Debug, Default)]
pub(super) struct RateLimit {
    pub(super) has_changed: bool,
    next: Time,
    /// The time at which the bucket is full again.
    full_at: Time,
    /// Bytes recorded at the ends of commands, which do not wait for the bucket.
    pub(super) forced: u64,
}

impl RateLimit {
    /// Calls `record` if that is due. It returns roughly how many bytes it has recorded.
    pub(super) fn run(mut self, now: Time, is_forced: bool, record: impl FnOnce() -> usize) -> RateLimit {
        if !self.has_changed {
            return self;
        }
        if is_forced && self.forced < MAX_FORCED_BYTES {
            self.forced += record() as u64;
        } else if now >= self.next {
            self.full_at = self.full_at.max(now).plus(Time(record() as u64 * MICROS_PER_BYTE));
            self.next = self.full_at.since(Time(BURST_BYTES * MICROS_PER_BYTE)).max(now.plus(MIN_INTERVAL));
        } else {
            return self;
        }
        RateLimit { has_changed: false, ..self }
    }
}

impl StateRecorder {
    /// Records the ring, the faults and the state of each node, where they have changed.
    pub(super) fn record_shape(&mut self, simulation: &Simulation, tape: &mut Tape) {
        let now = simulation.now;
        let ring = RecordedEvent::ring(&simulation.topology);
        if self.ring.replace(ring.clone()).as_ref() != Some(&ring) {
            tape.keep(now, ring);
        }
        let old = std::mem::replace(&mut self.faults, simulation.faults());
        if network_event(&old) != network_event(&self.faults) {
            tape.keep(now, network_event(&self.faults));
        }
        self.nodes.retain(|id, _| simulation.nodes.get(id).is_some());
        for (id, host) in simulation.nodes.iter() {
            let faults = simulation.faults_of(*id).iter().map(Fault::short).collect();
            let node = RecordedEvent::Node { node: host.label.clone(), state: simulation.state(*id), faults };
            if self.nodes.insert(*id, node.clone()).as_ref() != Some(&node) {
                tape.keep(now, node);
            }
        }
        for fault in old.iter().filter(|fault| !self.faults.contains(fault)) {
            tape.keep(now, super::mark("heal", format!("ended: {fault}")));
        }
        for fault in self.faults.iter().filter(|fault| !old.contains(fault)) {
            tape.keep(now, super::mark("fault", fault.to_string()));
        }
        (self.figures_limit.has_changed, self.views_limit.has_changed) = (true, true);
    }

    /// Records the figures and views that have changed, as often as their limits allow.
    pub(super) fn record_details(&mut self, simulation: &Simulation, tape: &mut Tape, is_forced: bool) {
        let limit = std::mem::take(&mut self.figures_limit);
        self.figures_limit = limit.run(simulation.now, is_forced, || self.record_figures(simulation, tape));
        let limit = std::mem::take(&mut self.views_limit);
        self.views_limit = limit.run(simulation.now, is_forced, || self.record_views(simulation, tape));
    }

    /// Notices that a node has learned of another leader or term. No event tells of that.
    pub(super) fn check_leader(&mut self, simulation: &Simulation, id: NodeId) {
        let (Some(agent), Some(host)) = (simulation.agent(id), simulation.nodes.get(&id)) else { return };
        let known = self.views.get(&host.label).map(|view| (view.leader.is_some(), view.term));
        self.views_limit.has_changed |= known != Some((agent.leader().is_some(), agent.election().term()));
    }

    fn record_figures(&mut self, simulation: &Simulation, tape: &mut Tape) -> usize {
        let mut bytes = 0;
        for node in simulation.running_nodes() {
            let figures = figures_event(node, |id| simulation.shared_label(id));
            if self.figures.insert(node.id(), figures.clone()).as_ref() != Some(&figures) {
                bytes += json_len(&figures);
                tape.keep(simulation.now, figures);
            }
        }
        bytes
    }

    fn record_views(&mut self, simulation: &Simulation, tape: &mut Tape) -> usize {
        let old = std::mem::take(&mut self.views);
        let mut changed: BTreeMap<NodeView, Vec<Label>> = BTreeMap::new();
        for node in simulation.running_nodes() {
            let label = simulation.shared_label(node.id());
            let view = view_of(node, simulation.monotonic(), |id| simulation.shared_label(id));
            if old.get(&label) != Some(&view) {
                changed.entry(view.clone()).or_default().push(label.clone());
            }
            self.views.insert(label, view);
        }
        let mut bytes = 0;
        for event in changed.into_iter().map(|(view, nodes)| RecordedEvent::Beliefs { nodes, view }) {
            bytes += json_len(&event);
            tape.keep(simulation.now, event);
        }
        bytes
    }
}

impl Simulation {
    /// Returns the events that describe the present state.
    pub fn state_events(&self) -> Vec<RecordedEvent> {
        let (mut state, mut tape) = (StateRecorder::default(), Tape::default());
        state.record_shape(self, &mut tape);
        state.record_details(self, &mut tape, true);
        let events = tape.events(self.now).map(|timed| timed.event);
        events.filter(|event| !matches!(event, RecordedEvent::Mark { .. })).collect()
    }
}

/// Returns the size of an event in a file, with its time and a separator.
pub(super) fn json_len(event: &RecordedEvent) -> usize {
    r#""virtual_us":600000000,,"#.len() + serde_json::to_vec(event).map_or(0, |json| json.len())
}

/// Returns the event for the network's part of `faults`.
pub fn network_event(faults: &[Fault]) -> RecordedEvent {
    let partitions = faults.iter().filter_map(|fault| match fault {
        Fault::Partition { sides, is_one_way } => Some(Sides { sides: sides.clone(), one_way: *is_one_way }),
        _ => None,
    });
    let faults = faults.iter().filter(|fault| fault.node().is_none()).map(Fault::to_string).collect();
    RecordedEvent::Network { partitions: partitions.collect(), faults }
}

/// Returns the event that counts a node's keys, log bytes and hints.
pub fn figures_event(node: &Node, label: impl Fn(NodeId) -> Label) -> RecordedEvent {
    let stats = node.replica().store().stats();
    let mut hints = BTreeMap::new();
    node.hints().iter().for_each(|(target, _)| *hints.entry(target).or_default() += 1);
    let hints = Some(hints.into_iter().map(|(target, count)| (label(target), count)).collect());
    RecordedEvent::Figures { node: label(node.id()), keys: stats.keys, log_bytes: stats.log_bytes, hints }
}

/// Returns a node's view of the others. `now` is its monotonic time.
pub fn view_of(node: &Node, now: Time, label: impl Fn(NodeId) -> Label) -> NodeView {
    let agent = node.agent();
    let those = |wanted| {
        let standings = agent.membership().states(now);
        standings.filter(|(.., standing)| *standing == wanted).map(|(id, ..)| label(id)).collect()
    };
    let (suspects, dead) = (those(MemberState::Suspect), those(MemberState::Down));
    NodeView { leader: agent.leader().map(&label), term: agent.election().term(), suspects, dead }
}

/// 40 KB in ten minutes, after the burst.
const MICROS_PER_BYTE: u64 = 15_000;
const BURST_BYTES: u64 = 30_000;
const MIN_INTERVAL: Time = Time(20_000);
const MAX_FORCED_BYTES: u64 = 500_000;
