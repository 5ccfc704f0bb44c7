//! Summarises failure detection, elections, hinted handoff and repair for `advance`.
//!
//! Events of one kind are merged as they arrive, so the summary has a few lines however large the
//! cluster is, and however long it is watched.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::node::NodeEvent;
use kvsim_core::protocol::agent::AgentEvent;
use kvsim_core::protocol::hints::HintOutcome;
use kvsim_core::protocol::membership::MembershipEvent;
use kvsim_core::protocol::ring_change::ChangeOutcome;
use kvsim_core::types::{NodeId, Time};

use crate::api::{Activity, ActivityKind, Belief, Detectors};
use crate::world::World;
use crate::world::observation::Observation;

/// The events so far.
#[derive(Debug, Default)]
pub(crate) struct ActivityLog {
    /// The nodes that were suspected, declared dead or found up again.
    beliefs: BTreeMap<Belief, Subjects>,
    elections: u64,
    /// The last winner of an election.
    elected: Option<(Time, NodeId)>,
    /// The last leader that stepped down.
    deposed: Option<(Time, NodeId)>,
    hints: BTreeMap<HintOutcome, Tally>,
    repairs: Tally,
}

/// Maps each *subject* (the node that a belief is about) to its *observers* (the nodes that formed
/// the belief), each with the time at which it did.
type Subjects = BTreeMap<NodeId, BTreeMap<NodeId, Time>>;

/// A number of events, the nodes that they concern, and the time of the last one.
#[derive(Debug, Default)]
struct Tally {
    count: u64,
    nodes: BTreeSet<NodeId>,
    last: Time,
}

impl ActivityLog {
    pub(crate) fn observe(&mut self, world: &World, observation: Observation) {
        let now = world.now;
        match observation {
            Observation::Reported { node, event: NodeEvent::Agent(event) } => match event {
                AgentEvent::Membership(event) => self.on_gossip(now, node, event),
                AgentEvent::Elected { .. } => {
                    self.elections += 1;
                    self.elected = Some((now, node));
                }
                AgentEvent::Deposed { .. } => self.deposed = Some((now, node)),
                _ => {}
            },
            Observation::Reported {
                event: &NodeEvent::Hint { target, end: Some(outcome), .. },
                ..
            } if matches!(outcome, HintOutcome::Delivered | HintOutcome::Expired) => {
                self.hints.entry(outcome).or_default().add(now, target, 1);
            }
            Observation::ChangeEnded {
                origin, outcome: ChangeOutcome::Complete(moved), ..
            } if origin.is_repair() => {
                for (&(_, receiver), pair) in &moved.pairs {
                    if pair.keys > 0 {
                        self.repairs.add(now, receiver, pair.keys);
                    }
                }
            }
            _ => {}
        }
    }

    /// Returns the summary in the order of time.
    pub(crate) fn summary(&self, world: &World) -> Vec<Activity> {
        let mut lines = Vec::new();
        for (belief, subjects) in &self.beliefs {
            lines.extend(detections(world, *belief, subjects));
        }

        if let Some((at, leader)) = self.elected {
            let leader = world.hosts.name(leader);
            let kind = ActivityKind::Elected { leader, elections: self.elections };
            lines.push(Activity { at, kind });
        }
        // Report that a leader stepped down only if no other has taken over.
        if let Some((at, leader)) = self.deposed
            && world.ready_leader().is_none()
            && self.elected.is_none_or(|(elected_at, _)| elected_at < at)
        {
            let kind = ActivityKind::SteppedDown { leader: world.hosts.name(leader) };
            lines.push(Activity { at, kind });
        }

        for (&outcome, hints) in &self.hints {
            let targets = world.hosts.names_of(&hints.nodes);
            let kind = ActivityKind::Hints { outcome, count: hints.count, targets };
            lines.push(Activity { at: hints.last, kind });
        }
        if self.repairs.count > 0 {
            let targets = world.hosts.names_of(&self.repairs.nodes);
            let kind = ActivityKind::Repaired { versions: self.repairs.count, targets };
            lines.push(Activity { at: self.repairs.last, kind });
        }

        lines.sort_by_key(|line| line.at);
        lines
    }

    fn on_gossip(&mut self, now: Time, observer: NodeId, event: &MembershipEvent) {
        let (belief, node) = match *event {
            MembershipEvent::Suspected { node, .. } => (Belief::Suspect, node),
            MembershipEvent::Died { node } => (Belief::Dead, node),
            MembershipEvent::Refuted { node, .. } | MembershipEvent::Returned { node, .. } => {
                (Belief::Up, node)
            }
            _ => return,
        };
        self.beliefs.entry(belief).or_default().entry(node).or_default().insert(observer, now);

        // `Up` cancels the observer's earlier `Dead`, and the other beliefs cancel its earlier
        // `Up`, so that the summary agrees with `members`.
        let overruled = if belief == Belief::Up { Belief::Dead } else { Belief::Up };
        if let Some(subjects) = self.beliefs.get_mut(&overruled)
            && let Some(observers) = subjects.get_mut(&node)
        {
            observers.remove(&observer);
        }
    }
}

impl Tally {
    fn add(&mut self, now: Time, node: NodeId, count: u64) {
        self.count += count;
        self.nodes.insert(node);
        self.last = now;
    }
}

/// Returns a line for each group of `subjects` that have the same observers, such as the two sides
/// of a partition. If there are more than [`MAX_GROUPS`] groups, they all share one line.
fn detections(world: &World, belief: Belief, subjects: &Subjects) -> Vec<Activity> {
    let mut groups: BTreeMap<BTreeSet<NodeId>, Vec<NodeId>> = BTreeMap::new();
    for (node, observers) in subjects.iter().filter(|(_, observers)| !observers.is_empty()) {
        groups.entry(observers.keys().copied().collect()).or_default().push(*node);
    }

    // A line has the time of the last detection that it covers.
    let line = |observers, nodes: &[NodeId]| {
        let times = nodes.iter().flat_map(|node| subjects[node].values());
        let at = times.copied().fold(Time(0), Time::max);
        let nodes = world.hosts.names_of(nodes);
        Activity { at, kind: ActivityKind::Detected { belief, observers, nodes } }
    };
    if groups.len() > MAX_GROUPS {
        let mut nodes: Vec<NodeId> = groups.into_values().flatten().collect();
        nodes.sort();
        return vec![line(Detectors::Various, &nodes)];
    }

    let mut lines = Vec::new();
    for (observers, nodes) in groups {
        // Say "all" only if every other responsive node is an observer.
        let is_silent = |id: &NodeId| !observers.contains(id) && !nodes.contains(id);
        let has_silent_node = world.hosts.ids().any(|id| world.is_responsive(*id) && is_silent(id));
        let observers = if has_silent_node || observers.len() <= MAX_NAMED {
            Detectors::Named(world.hosts.names_of(&observers))
        } else {
            Detectors::All
        };
        lines.push(line(observers, &nodes));
    }
    lines
}

/// The maximum number of lines for one belief.
const MAX_GROUPS: usize = 2;
/// Up to this many observers are named, even where the line could say "all".
const MAX_NAMED: usize = 2;
