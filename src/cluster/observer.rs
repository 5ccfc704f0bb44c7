//! An observer that sees every node and every message, and tells the [judges](crate::sim::checkers) what happens, event by
//! event. Tests turn it on; without it each of these calls is one look at an empty field.
//!
//! What a disk holds is read from the disk: an image of what a power loss would leave is opened, as a start would open
//! it. That is slow, so it is done only where somebody claims what was not seen on that disk before.
//!
//! Caveat: a disk whose image cannot be opened is not judged here; WAL-3 judges it.

mod availability;
mod disks;
mod durability;
mod impairments;
mod moves;
mod values;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use disks::promises;

use self::durability::Confirmations;
use self::impairments::Impairments;
use super::ack_history::MAX_FINDINGS;
use super::event::SimEvent;
use super::probes::Probe;
use super::{Checkers, Cluster, NodeId, OPERATOR, Simulation};
use crate::protocol::agent::{self, Agent};
use crate::protocol::election::ELECTION_BOUND;
use crate::protocol::election::{ElectionMessage, HardState};
use crate::protocol::envelope::{Body, Envelope};
use crate::protocol::membership::MemberState;
use crate::protocol::membership::MemberView;
use crate::sim::checkers::Finding;
use crate::sim::checkers::election::{ElectionChecker, VoterPromises, VoterState, led};
use crate::sim::checkers::membership::{GroundTruth, MemberBelief, MembershipChecker};
use crate::sim::checkers::moves::RebalanceChecker;
use crate::sim::latency::Latency;
use crate::storage::store::Store;
use crate::topology::Topology;
use crate::types::{Epoch, Key, Time, TokenRange, Version};

/// The judges, and what they have found.
#[derive(Debug, Default)]
pub(super) struct Observer {
    pub(super) elections: ElectionChecker,
    pub(super) memberships: MembershipChecker,
    pub(super) moves: RebalanceChecker,
    troubles: Impairments,
    /// The highest version up to which a clear or a repair has had replicas refuse writes.
    floor: Option<Version>,
    /// The versions that were refused for that reason.
    overtaken: BTreeSet<Version>,
    confirmed: BTreeMap<NodeId, Confirmations>,
    /// Situations that were met, and how often.
    pub(super) probes: BTreeMap<Probe, u64>,
    /// What each voter's disk was seen to have accepted.
    accepted: BTreeMap<NodeId, (u64, Epoch)>,
    /// What a quorum of the old owners held when the copying of the change under way began, and who had it then.
    to_copy: Vec<(Key, Version, Vec<moves::Holder>)>,
    /// The epoch at which each node was seen last.
    epochs: BTreeMap<NodeId, Epoch>,
    /// The view of each node that was judged last.
    checked_views: BTreeMap<NodeId, CheckedView>,
}

/// A view that was judged, and what the judgement rested on.
#[derive(Debug)]
struct CheckedView {
    at: Time,
    adopted: Option<Epoch>,
    view: Vec<MemberBelief>,
}

/// What a node held before it was given a message that must not change it, or not everything.
pub(super) enum StateBefore {
    Election { term: u64, is_leaders: bool, held: VoterState },
    Damaged { believed: GossipState, dropped: u64 },
}

/// All that gossip could change.
type GossipState = (Vec<MemberView>, Option<NodeId>, u64);

impl Cluster {
    /// Turns the observer on, or off: from here on every event is judged, and [`Cluster::check`] tells what was found. Slow,
    /// for tests of small clusters. It changes nothing in the run.
    pub fn watch(&mut self, on: bool) {
        self.checkers.observer = on.then(|| {
            let mut watch = Box::<Observer>::default();
            watch.moves.begin(self.simulation.topology.record());
            watch.elections.begin(self.simulation.nodes.keys().map(|node| self.term_of(*node)).max().unwrap_or(0));
            for node in self.simulation.nodes.keys() {
                let confirmations = watch.confirmed.entry(*node).or_default();
                self.versions_at(*node).iter().for_each(|(key, version)| confirmations.on_held(key, Some(*version)));
            }
            watch
        });
        self.checkers.on_faults_changed(&self.simulation);
    }

    /// Returns the first violation that was found as it happened, with its time.
    pub fn first_violation(&self) -> Option<&(Time, String)> {
        self.checkers.violations.first()
    }

    /// Whether every event is judged.
    pub fn is_watched(&self) -> bool {
        self.checkers.observer.is_some()
    }
}

impl Checkers {
    fn report(&mut self, sim: &Simulation, findings: impl IntoIterator<Item = Finding>) {
        for finding in findings {
            if self.violations.len() < MAX_FINDINGS {
                self.violations.push((sim.now, finding.describe(|node| sim.label(node))));
            }
        }
    }

    /// A message is given to the network.
    pub(super) fn on_send(&mut self, sim: &Simulation, envelope: &Envelope) {
        let (from, to) = (envelope.from, envelope.to);
        let Body::Agent(message) = &envelope.body else { return };
        if self.observer.is_none() {
            return;
        }
        match message {
            agent::AgentMessage::Gossip { .. } => self.watch_incarnation(sim, from),
            agent::AgentMessage::Election(ElectionMessage::VoteAnswer { term, granted: true }) => {
                self.watch_vote(sim, from, to, *term)
            }
            agent::AgentMessage::Election(ElectionMessage::VoteRequest { term, .. }) => {
                self.watch_vote(sim, from, from, *term)
            }
            agent::AgentMessage::Election(ElectionMessage::Progress { newest, .. }) => {
                self.watch_acceptance(sim, from, (newest.term, newest.epoch));
            }
            agent::AgentMessage::Election(
                ElectionMessage::Heartbeat { term, .. } | ElectionMessage::Propose { term, .. },
            ) => {
                let found = self.observer.as_mut().and_then(|watch| watch.elections.on_leader(from, *term));
                self.report(sim, found);
            }
            agent::AgentMessage::Election(_) | agent::AgentMessage::Fetch | agent::AgentMessage::Topology(_) => {}
        }
    }

    fn watch_vote(&mut self, sim: &Simulation, voter: NodeId, candidate: NodeId, term: u64) {
        let Some(promised) = sim.promised_on_disk(voter) else { return };
        let found = self.observer.as_mut().map(|watch| watch.elections.on_vote(voter, candidate, term, promised));
        self.report(sim, found.into_iter().flatten());
    }

    fn watch_acceptance(&mut self, sim: &Simulation, voter: NodeId, accepted: (u64, Epoch)) {
        let is_known = |watch: &Observer| watch.accepted.get(&voter).is_some_and(|known| *known >= accepted);
        if self.observer.as_deref().is_none_or(is_known) {
            return;
        }
        let Some(promised) = sim.promised_on_disk(voter) else { return };
        let Some(watch) = &mut self.observer else { return };
        watch.accepted.insert(voter, accepted);
        let found = watch.elections.on_acceptance(voter, accepted, promised);
        self.report(sim, found);
    }

    /// A node is made. One of this number that never came to join may have been made before.
    pub(super) fn on_created(&mut self, node: NodeId) {
        if let Some(watch) = &mut self.observer {
            watch.memberships.on_created(node);
        }
    }

    /// A node tells others its own incarnation.
    fn watch_incarnation(&mut self, sim: &Simulation, node: NodeId) {
        let process = sim.nodes.get(&node).and_then(|node| node.process.as_ref());
        let Some((began, agent)) = process.map(|process| (process.started, process.agent())) else { return };
        let incarnation = agent.membership().incarnation();
        if self.observer.as_ref().is_none_or(|watch| watch.memberships.is_told(node, began, incarnation)) {
            return;
        }
        let found = self.observer.as_mut().and_then(|watch| watch.memberships.on_told(node, began, incarnation));
        self.report(sim, found);
        let own = MemberBelief { node, incarnation, is_dead: false, is_up: true };
        self.watch_beliefs(sim, node, &[own]);
    }

    fn watch_beliefs(&mut self, sim: &Simulation, observer: NodeId, view: &[MemberBelief]) {
        let unproven: Vec<NodeId> = self.observer.iter().flat_map(|watch| watch.memberships.unproven(view)).collect();
        for node in unproven {
            if let Some(incarnation) = sim.incarnation_on_disk(node)
                && let Some(watch) = &mut self.observer
            {
                watch.memberships.on_disk(node, incarnation);
            }
        }
        let Some(mut watch) = self.observer.take() else { return };
        let adopted = sim.topology_at(observer);
        let is_removed = |node| adopted.as_ref().is_some_and(|topology| is_removed(topology, node));
        let facts = GroundTruth {
            is_removed,
            is_well: |node| sim.is_well(observer, node),
            is_gone: |node| sim.is_gone(observer, node),
        };
        let found = watch.memberships.on_view(observer, view, &facts);
        self.observer = Some(watch);
        self.report(sim, found);
    }

    /// A node says that it was elected.
    pub(super) fn on_elected(&mut self, sim: &Simulation, node: NodeId, term: u64) {
        let Some(watch) = &mut self.observer else { return };
        let found = watch.elections.on_elected(node, term, &sim.topology.record().voters);
        self.report(sim, found);
    }

    /// A topology is committed, as `node` knows.
    pub(super) fn on_committed(&mut self, sim: &Simulation, node: NodeId, topology: &Topology) {
        let Some(watch) = &mut self.observer else { return };
        watch.floor = watch.floor.max(Some(topology.record().cleared_before));
        let is_news = !watch.moves.is_agreed(topology.record());
        let found = watch.moves.on_agreed(node, topology.record());
        if node == OPERATOR {
            let before = topology.epoch().0.checked_sub(1).map(Epoch);
            let out = watch
                .moves
                .voters(before.unwrap_or_default())
                .iter()
                .filter(|voter| !topology.record().voters.contains(voter));
            watch.elections.on_appointed(out.copied());
        }
        self.report(sim, found);
        if is_news {
            self.watch_copying(sim, topology);
        }
    }

    /// A node is about to be given a message.
    pub(super) fn before_message(
        &self,
        sim: &Simulation,
        node: NodeId,
        message: &agent::AgentMessage,
        is_damaged: bool,
    ) -> Option<StateBefore> {
        self.observer.as_ref()?;
        let agent = sim.agent(node)?;
        match message {
            agent::AgentMessage::Election(message) => {
                let is_leaders = matches!(message, ElectionMessage::Heartbeat { .. } | ElectionMessage::Propose { .. });
                Some(StateBefore::Election { term: message.term(), is_leaders, held: held(agent) })
            }
            _ if is_damaged => {
                let believed = (agent.view(sim.monotonic()), agent.election().leader(), agent.election().term());
                Some(StateBefore::Damaged { believed, dropped: agent.membership().dropped() })
            }
            _ => None,
        }
    }

    /// The node has done with the message what it does.
    pub(super) fn after_message(&mut self, sim: &Simulation, node: NodeId, before: Option<StateBefore>) {
        let Some(before) = before else { return };
        let Some(mut watch) = self.observer.take() else { return };
        let mut found = Vec::new();
        if let Some(agent) = sim.agent(node) {
            match before {
                StateBefore::Election { term, is_leaders, held: before } => {
                    let is_stale = is_leaders && term < before.promised.term;
                    *watch.probes.entry(Probe::StaleLeader).or_default() += u64::from(is_stale);
                    found.extend(watch.elections.on_message(node, term, &before, &held(agent)));
                }
                StateBefore::Damaged { believed, dropped } => {
                    let now = (agent.view(sim.monotonic()), agent.election().leader(), agent.election().term());
                    let after = (&now, agent.membership().dropped());
                    found = watch.memberships.on_damaged(node, (&believed, dropped), after);
                }
            }
        }
        self.observer = Some(watch);
        self.report(sim, found);
    }

    /// An event was played at `node`.
    pub(super) fn after_event(&mut self, sim: &Simulation, node: NodeId, is_agents: bool) {
        self.watch_epoch(sim, node);
        if !is_agents {
            return;
        }
        let electing = sim.electing();
        if !electing.is_empty() {
            self.report(sim, led(&electing, sim.leaders()));
        }
        if let Some(agent) = sim.agent(node) {
            let view = believed(agent, sim.monotonic());
            self.watch_view(sim, node, view);
        }
    }

    /// A view that is as it was is judged again only now and then: what is so changes with time alone.
    fn watch_view(&mut self, sim: &Simulation, observer: NodeId, view: Vec<MemberBelief>) {
        let Some(watch) = &self.observer else { return };
        let adopted = watch.epochs.get(&observer).copied();
        let is_judged = watch.checked_views.get(&observer).is_some_and(|judged| {
            judged.view == view && judged.adopted == adopted && sim.now < judged.at.plus(JUDGED_EVERY)
        });
        if is_judged {
            return;
        }
        self.watch_beliefs(sim, observer, &view);
        if let Some(watch) = &mut self.observer {
            watch.checked_views.insert(observer, CheckedView { at: sim.now, adopted, view });
        }
    }

    /// RING-7: a node adopts only what is agreed on, and never goes back.
    fn watch_epoch(&mut self, sim: &Simulation, node: NodeId) {
        let process = sim.nodes.get(&node).and_then(|node| node.process.as_ref());
        let (Some(process), Some(watch)) = (process, &mut self.observer) else { return };
        let epoch = process.replica().topology_epoch();
        if watch.epochs.insert(node, epoch) == Some(epoch) || epoch < watch.moves.first() {
            return;
        }
        let topology = process.replica().topology();
        if !watch.moves.is_agreed(topology.record()) {
            let finding = Finding {
                invariant: "RING-7",
                nodes: vec![node],
                what: format!("has adopted a topology of epoch {} that is not agreed on", epoch.0),
            };
            self.report(sim, [finding]);
        }
    }
}

impl Simulation {
    /// Whether `node` and `observer` have been up and in reach of all for so long that what was believed before is taken
    /// back (MEM-2).
    pub(super) fn is_well(&self, observer: NodeId, node: NodeId) -> bool {
        let Some(sound) = self.network_sound_since() else { return false };
        let bound = self.belief_bound();
        let is_well = |node: NodeId| {
            let process = self.nodes.get(&node).and_then(|node| node.process.as_ref());
            process.is_some_and(|process| {
                process.started.plus(bound) <= self.now && process.replica().store().failure().is_none()
            }) && self.faults.is_healthy(node)
        };
        sound.plus(bound) <= self.now && is_well(observer) && is_well(node)
    }

    /// Whether `node` has been down, and everything else as it should be, for so long that `observer` has seen it (MEM-1).
    pub(super) fn is_gone(&self, observer: NodeId, node: NodeId) -> bool {
        let is_down = self.nodes.get(&node).is_some_and(|node| node.process.is_none());
        // Who is out of the ring is told nothing any more.
        let is_told = self.topology.label(observer).is_some();
        is_down
            && is_told
            && !self.is_down(observer)
            && self.calm_since().is_some_and(|since| self.has_passed(since, self.belief_bound()))
    }

    /// ELECT-3: the voters that nothing ails, for so long that they have a leader, if they are a majority: also by a topology
    /// that one of them has accepted, and nobody knows to be agreed on.
    pub(super) fn electing(&self) -> Vec<NodeId> {
        if !self.calm_since().is_some_and(|since| self.has_passed(since, ELECTION_BOUND)) {
            return Vec::new();
        }
        let voters = &self.topology.record().voters;
        // Who lost its log does not know that it votes before it has heard so.
        let knows = |voter: &NodeId| self.agent(*voter).is_none_or(|agent| agent.adopted().epoch() > Epoch(0));
        let can_elect =
            |voters: &[NodeId]| voters.is_empty() || self.missing_of(voters).is_empty() && voters.iter().all(knows);
        let mut accepted = self.agents().filter_map(|(_, agent)| agent.election().hard_state().accepted.as_ref());
        // A leader may crash before anybody has noted its commit. Then the former voters are needed once more.
        let known = self.agents().map(|(_, agent)| agent.election().committed().epoch()).max().unwrap_or_default();
        let is_able = can_elect(voters)
            && accepted.all(|accepted| {
                let record = accepted.topology.record();
                record.epoch <= known || can_elect(&record.voters) && can_elect(&accepted.former)
            });
        if is_able { voters.clone() } else { Vec::new() }
    }

    /// Since when no process has begun or ended and nothing is wrong with network, disks and clocks, by the times for which
    /// the bounds are promised. `None` while that is not so.
    fn calm_since(&self) -> Option<Time> {
        let is_usual =
            self.config.latency == Latency::NETWORK && self.config.agents.is_default() && !self.config.rare_branches;
        let mut processes = self.nodes.values().filter_map(|node| node.process.as_ref());
        let is_sound = self.faults.are_off() && processes.all(|process| process.replica().store().failure().is_none());
        let sound = self.network_sound_since().filter(|_| is_usual && is_sound)?;
        Some(sound.max(self.faults.last_disruption))
    }

    fn has_passed(&self, since: Time, bound: Time) -> bool {
        since.plus(bound) <= self.now
    }

    /// In what time all views know of a death, or of a return.
    pub(super) fn belief_bound(&self) -> Time {
        let options = agent::AgentOptions::default().membership;
        let members = self.nodes.len();
        options.detection_bound(members).plus(options.healing_bound(members))
    }

    pub(super) fn leaders(&self) -> usize {
        self.nodes.keys().filter(|node| self.agent(**node).is_some_and(|agent| agent.election().is_leader())).count()
    }

    /// The store of a node that is up and lacks nothing.
    fn sound(&self, node: NodeId) -> Option<&Store> {
        let process = self.nodes.get(&node)?.process.as_ref()?;
        Some(process.replica().store()).filter(|_| !process.replica().is_recovering())
    }

    pub(super) fn agent(&self, node: NodeId) -> Option<&Agent> {
        self.nodes.get(&node)?.process.as_ref().map(|process| process.agent())
    }

    /// Whether an agent may believe something else after `event`, which is about to be played.
    pub(super) fn involves_agent(&self, event: &SimEvent) -> bool {
        match event {
            SimEvent::Timer { node, .. } => self.agent(*node).is_some_and(|agent| agent.wake_at() <= self.monotonic()),
            SimEvent::Committed { .. } => true,
            SimEvent::Arrive { envelope, .. } => envelope.body.is_topology() || matches!(envelope.body, Body::Agent(_)),
            _ => false,
        }
    }
}

/// Whether `node` was a member once, by this topology, and is none any more.
pub(super) fn is_removed(topology: &Topology, node: NodeId) -> bool {
    node < topology.record().next_node && topology.label(node).is_none()
}

/// Ascending by number.
pub(super) fn believed(agent: &Agent, now: Time) -> Vec<MemberBelief> {
    let believed = |(node, incarnation, standing)| MemberBelief {
        node,
        incarnation,
        is_dead: standing == MemberState::Down,
        is_up: standing <= MemberState::Suspect,
    };
    let mut view = Vec::with_capacity(agent.adopted().record().members.len() + 1);
    view.extend(agent.membership().states(now).map(believed));
    view.sort_unstable_by_key(|believed| believed.node);
    view
}

pub(super) fn promised(ballot: &HardState) -> VoterPromises {
    let accepted = ballot.accepted.as_ref().map(|accepted| (accepted.term, accepted.topology.epoch()));
    VoterPromises { term: ballot.term, vote: ballot.vote, accepted }
}

fn held(agent: &Agent) -> VoterState {
    let election = agent.election();
    VoterState {
        promised: promised(election.hard_state()),
        leader: (election.leader(), election.is_leader()),
        committed: election.committed().epoch(),
    }
}

/// How long a view that stays the same is taken for judged: a short time beside the bounds on what may be believed.
const JUDGED_EVERY: Time = Time(50_000);

fn holds(store: &Store, key: &Key, version: Version) -> bool {
    let range = TokenRange { first: key.token(), last: key.token() };
    let (held, _) = store.versions(&[range], None, usize::MAX);
    held.into_iter().any(|(held, at)| held == *key && at >= version)
}

#[cfg(test)]
mod tests;
