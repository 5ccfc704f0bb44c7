//! The watcher: it sees every node and every message, and applies the [rules](crate::cluster::check::rules) event by event.
//! Tests and campaigns turn it on. Without it most of these calls return at once.
//!
//! This file checks the control plane: elections, gossip and topologies. Its submodules check the data, and
//! the precondition of each message: [`votes`], [`peers`], [`changes`], [`requests`], [`replies`], [`transfers`],
//! [`hints`] and [`operations`].

mod availability;
mod changes;
mod durability;
mod hints;
mod moves;
mod operations;
mod peers;
mod replies;
mod requests;
mod transfers;
pub(super) mod values;
mod votes;

use std::collections::{BTreeMap, BTreeSet};

use self::availability::Impairments;
use self::changes::ChangeTraffic;
use self::durability::Confirmations;
use self::hints::{HintTraffic, check_capacity};
use self::operations::Exchange;
use self::peers::PeerKnowledge;
use self::replies::Serving;
use self::requests::FloorHistory;
use self::transfers::Transfer;
use self::votes::{ElectionHistory, voter_sets};
use super::Checkers;
use super::disks::{incarnation_on_disk, promises_on_disk};
use super::probes::Probe;
use super::rules::Finding;
use super::rules::election::{ElectionChecker, VoterPromises, VoterState, check_elected};
use super::rules::membership::{GroundTruth, MemberBelief, MembershipChecker};
use super::rules::moves::RebalanceChecker;
use crate::api::latency::Latency;
use crate::cluster::OPERATOR;
use crate::cluster::world::World;
use crate::cluster::world::event::SimEvent;
use crate::node::NodeEvent;
use crate::protocol::agent::{Agent, AgentEvent, AgentMessage, AgentOptions};
use crate::protocol::election::{ELECTION_BOUND, ElectionMessage};
use crate::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use crate::protocol::membership::MembershipEvent::{Refuted, Returned};
use crate::protocol::membership::{MemberState, MemberView};
use crate::protocol::message::Request;
use crate::ring::topology::Topology;
use crate::types::{Epoch, Key, NodeId, Time, Version};

/// The checkers that need every event, and their memory.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Watcher {
    pub elections: ElectionChecker,
    pub memberships: MembershipChecker,
    pub moves: RebalanceChecker,
    /// The number of hits of each probe.
    pub probes: BTreeMap<Probe, u64>,
    impairments: Impairments,
    election_history: ElectionHistory,
    floor_history: FloorHistory,
    /// The request of the event that is being played, until it is answered.
    serving: Option<Serving>,
    /// The requests of leaders that each running process has yet to answer.
    transfers: BTreeMap<NodeId, Vec<Transfer>>,
    /// The timers of each node that came a microsecond after each other: the time of the last, and their number.
    timer_bursts: BTreeMap<NodeId, (Time, u32)>,
    /// The last time at which a replica got a write of each key from a client or a hint.
    pub last_puts: BTreeMap<Key, Time>,
    /// The last time at which a fault or a command may have taken acknowledged writes.
    pub last_loss: Time,
    /// The nodes that `--force` has removed. Their hosts stay until their clients have their answers.
    written_off: BTreeSet<NodeId>,
    /// The messages of each operation whose client is waiting.
    exchanges: BTreeMap<OperationId, Exchange>,
    /// The requests of the change that each running process has led last.
    change_traffic: BTreeMap<NodeId, ChangeTraffic>,
    /// The hints that each running process has sent.
    hint_traffic: BTreeMap<NodeId, HintTraffic>,
    /// The knowledge of each running process about its peers.
    peers: BTreeMap<NodeId, PeerKnowledge>,
    /// True while the event that is being played is a timer.
    pub is_timer: bool,
    /// The highest epoch that each replica has confirmed.
    fenced: BTreeMap<NodeId, Epoch>,
    /// The versions that coordinators have given to writes.
    issued: BTreeSet<(Version, Key)>,
    /// The highest version up to which a clear or a repair has made replicas refuse writes.
    floor: Option<Version>,
    /// The versions of each operation that were refused for that reason, each with the time of its last refusal.
    overtaken: BTreeMap<OperationId, BTreeMap<Version, Time>>,
    confirmed: BTreeMap<NodeId, Confirmations>,
    /// The newest term and epoch that each voter was checked to have accepted.
    accepted: BTreeMap<NodeId, (u64, Epoch)>,
    /// The versions that the ring change under way has to copy.
    to_copy: Vec<moves::VersionToCopy>,
    /// The last epoch seen at each node.
    epochs: BTreeMap<NodeId, Epoch>,
    /// The last view checked of each node, with the time of the check and the node's epoch then.
    checked_views: BTreeMap<NodeId, (Time, Option<Epoch>, Vec<MemberBelief>)>,
}

/// The state of a node before it gets a message whose effect is checked.
#[derive(Debug)]
pub(in crate::cluster) enum StateBefore {
    Election { term: u64, is_from_leader: bool, state: VoterState },
    DamagedGossip(GossipState),
}

/// All that gossip can change (view, leader and term), and the number of dropped messages.
type GossipState = ((Vec<MemberView>, Option<NodeId>, u64), u64);

impl Checkers {
    /// Checks the precondition of a message that leaves a node.
    pub fn on_send(&mut self, world: &World, envelope: &Envelope) {
        let Some(watcher) = &mut self.watcher else { return };
        let violations = &mut self.violations;
        if let Body::Agent(message) = &envelope.body {
            let peers = watcher.peers.entry(envelope.from).or_default();
            violations.report(world, peers.on_sent(world, envelope.from, message, watcher.is_timer));
        }
        if matches!(envelope.request_id, RequestId::Change { .. }) {
            violations.report(world, check_frame(envelope));
        }
        match &envelope.body {
            Body::Request(request) => {
                violations.report(world, watcher.check_request(world, envelope, request));
                violations
                    .report(world, watcher.change_traffic.entry(envelope.from).or_default().on_sent(world, envelope));
                violations.report(world, watcher.check_operation_request(world, envelope, request));
                violations.report(
                    world,
                    watcher.hint_traffic.entry(envelope.from).or_default().on_sent(world, envelope, request),
                );
            }
            Body::Answer(answer) => {
                violations.report(world, watcher.check_answer(world, envelope, answer));
                violations.report(world, watcher.check_transfer(world, envelope, answer));
            }
            Body::Agent(AgentMessage::Gossip { .. }) => {
                violations.report(world, watcher.check_incarnation(world, envelope.from).unwrap_or_default());
            }
            Body::Agent(AgentMessage::Election(message)) => {
                violations.report(world, watcher.check_promise(world, envelope, message).unwrap_or_default());
                violations.report(world, watcher.check_election_step(world, envelope, message));
            }
            // These are checked by their effect: `check_epoch`, and `on_rollback_noticed`.
            Body::Agent(AgentMessage::Fetch | AgentMessage::Topology(_)) | Body::RolledBack { .. } => {}
        }
    }

    /// Checks a message that its receiver is about to trust.
    pub fn on_trusted(&mut self, world: &World, envelope: &Envelope) {
        let Some(watcher) = &mut self.watcher else { return };
        self.violations.report(world, watcher.peers.entry(envelope.to).or_default().on_receiving(world, envelope));
        if let Body::Answer(answer) = &envelope.body {
            watcher.hint_traffic.entry(envelope.to).or_default().on_answer(world, envelope, answer);
            watcher.change_traffic.entry(envelope.to).or_default().on_answer(world, envelope, answer);
        }
    }

    /// Checks the precondition of an event that a node reports.
    pub fn check_event(&mut self, world: &World, node: NodeId, event: &NodeEvent) {
        let Some(watcher) = &mut self.watcher else { return };
        let finding = match event {
            NodeEvent::Agent(AgentEvent::ChangeEnded { ended, .. }) => {
                watcher.change_traffic.entry(node).or_default().on_ended(world, node, ended)
            }
            NodeEvent::Agent(event) => {
                if let AgentEvent::Membership(Returned { node: target, .. } | Refuted { node: target, .. }) = event {
                    watcher.hint_traffic.entry(node).or_default().on_return(*target);
                }
                watcher.peers.entry(node).or_default().on_event(world, node, event, watcher.is_timer)
            }
            NodeEvent::Hint { end: None, .. } => check_capacity(world, node),
            _ => None,
        };
        self.violations.report(world, finding);
    }

    /// Forgets what a process knew that has ended.
    pub fn forget_process(&mut self, node: NodeId) {
        if let Some(watcher) = &mut self.watcher {
            watcher.hint_traffic.remove(&node);
            watcher.change_traffic.remove(&node);
            watcher.peers.remove(&node);
            watcher.transfers.remove(&node);
        }
    }

    /// Notes the facts that decide the answer to a request.
    pub fn before_serving(&mut self, world: &World, envelope: &Envelope, request: &Request) {
        if let Some(watcher) = &mut self.watcher {
            watcher.serving = Serving::of(world, envelope, request);
            watcher.expect_transfer(world, envelope, request);
        }
    }

    /// AV-2: reports a message that does not fit into a frame. Its sender would repeat it for ever.
    pub fn on_too_long(&mut self, world: &World, envelope: &Envelope) {
        let name = envelope.name();
        let bytes = envelope.body.data_bytes();
        let limit = world.config.limits.frame_bytes;
        let found = format!("{bytes} bytes of keys and values");
        let expected = format!("a message within the frame limit of {limit} bytes");
        self.violations
            .report(world, [Finding::new("AV-2", &[envelope.from], format!("sends '{name}'"), found, expected)]);
    }

    /// Notes a new node. Its id may have belonged to a node that never joined.
    pub fn on_created(&mut self, node: NodeId) {
        if let Some(watcher) = &mut self.watcher {
            watcher.memberships.on_created(node);
        }
    }

    /// Checks a node that considers itself elected.
    pub fn on_elected(&mut self, world: &World, node: NodeId, term: u64) {
        let Some(watcher) = &mut self.watcher else { return };
        let committed = &world.topology.record().voters[..];
        let own = world.agent(node).into_iter().flat_map(|agent| voter_sets(agent.election()));
        for voters in [committed].into_iter().chain(own.filter(|voters| *voters != committed)) {
            self.violations.report(world, watcher.elections.on_elected(node, term, voters));
        }
    }

    /// Checks a topology that `node` knows to be committed.
    pub fn on_committed(&mut self, world: &World, node: NodeId, topology: &Topology) {
        let Some(watcher) = &mut self.watcher else { return };
        let record = topology.record();
        watcher.floor = watcher.floor.max(Some(record.cleared_before));
        watcher.floor_history.on_cleared(record.cleared_before);

        // This has to be asked before `on_agreed` adds the topology to the chain.
        let is_new = watcher.moves.record(record.epoch) != Some(record);
        if is_new && node != OPERATOR {
            self.violations.report(world, watcher.check_commit(world, node, world.term_of(node), record));
        }
        self.violations.report(world, watcher.moves.on_agreed(node, record));

        // A topology from the operator appoints voters, and declares the former ones dead.
        if node == OPERATOR {
            let before = watcher.moves.record(Epoch(record.epoch.0.saturating_sub(1)));
            let former = before.into_iter().flat_map(|before| &before.voters);
            watcher.elections.on_appointed(former.filter(|voter| !record.voters.contains(voter)).copied());
            watcher.election_history.on_appointed();
        }
        if is_new && node != OPERATOR {
            watcher.elections.on_voters_committed(&record.voters);
            self.violations.report(world, watcher.check_fence(world, node));
        }
        if is_new {
            self.violations.report(world, watcher.on_stage(world, &self.acks, topology));
        }
    }

    /// Returns the state that [`Checkers::after_message`] needs, if this message is checked.
    pub fn before_message(
        &mut self,
        world: &World,
        node: NodeId,
        message: &AgentMessage,
        is_damaged: bool,
    ) -> Option<StateBefore> {
        // Only the watcher checks messages.
        let watcher = self.watcher.as_mut()?;
        let agent = world.agent(node)?;
        let AgentMessage::Election(message) = message else {
            return is_damaged.then(|| StateBefore::DamagedGossip(gossip_state(world, agent)));
        };
        watcher.election_history.on_receiving(world, node, message);
        let is_from_leader = matches!(message, ElectionMessage::Heartbeat { .. } | ElectionMessage::Propose { .. });
        Some(StateBefore::Election { term: message.term(), is_from_leader, state: voter_state(agent) })
    }

    /// ELECT-2, ELECT-3 and MEM-5: checks the effect of a message on its receiver.
    pub fn after_message(&mut self, world: &World, node: NodeId, before: StateBefore) {
        let Some(watcher) = &mut self.watcher else { return };
        let Some(agent) = world.agent(node) else { return };
        match before {
            StateBefore::Election { term, is_from_leader, state } => {
                let after = voter_state(agent);
                self.violations.report(world, watcher.elections.on_message(node, term, &state, &after));
                if after.promised.term > state.promised.term && after.promised.vote == Some(node) {
                    self.violations.report(world, watcher.check_campaign(node, agent.election()));
                }
                self.hit(Probe::StaleLeader, u64::from(is_from_leader && term < state.promised.term));
            }
            StateBefore::DamagedGossip(state) => {
                self.violations
                    .report(world, watcher.memberships.on_damaged(node, &state, &gossip_state(world, agent)));
            }
        }
    }

    /// Checks the epoch of `node` after an event there; also its view and ELECT-3, if the event `involves_agent`.
    pub fn after_event(&mut self, world: &World, node: NodeId, involves_agent: bool) {
        let Some(watcher) = &mut self.watcher else { return };
        self.violations.report(world, watcher.serving.take().and_then(Serving::check_served));
        self.violations.report(world, watcher.check_epoch(world, node));
        self.violations.report(world, watcher.hint_traffic.entry(node).or_default().after_event(world, node));
        if !involves_agent {
            return;
        }

        let electing = electing(world);
        if !electing.is_empty() {
            self.violations.report(world, check_elected(electing, leaders(world).count()));
        }

        let Some(agent) = world.agent(node) else { return };
        let view = believed(agent, world.monotonic());
        let epoch = watcher.epochs.get(&node).copied();
        // A view that has not changed is checked again now and then, since the truth changes with time alone.
        let recent = watcher.checked_views.get(&node).filter(|(at, ..)| !world.has_passed(*at, RECHECK_INTERVAL));
        if recent.is_none_or(|(_, old_epoch, old_view)| *old_view != view || *old_epoch != epoch) {
            self.violations.report(world, watcher.check_beliefs(world, node, &view));
            watcher.checked_views.insert(node, (world.now, epoch, view));
        }
    }

    /// Turns the watcher on or off.
    pub fn watch(&mut self, world: &World, on: bool) {
        let last_puts = self.watcher.iter().flat_map(|watcher| watcher.last_puts.values());
        self.last_put = last_puts.copied().fold(self.last_put, Time::max);
        self.watcher = on.then(|| {
            let (election_history, floor_history) = (ElectionHistory::of(world), FloorHistory::of(world));
            let mut watcher = Box::new(Watcher { election_history, floor_history, ..Watcher::default() });
            watcher.floor_history.on_cleared(world.topology.record().cleared_before);
            watcher.moves.insert(world.topology.record());
            for &node in world.nodes.keys() {
                watcher.elections.first_term = watcher.elections.first_term.max(world.term_of(node));
                // The watcher has not seen how the node got its present versions.
                let confirmations = watcher.confirmed.entry(node).or_default();
                for (key, version) in &world.versions_at(node) {
                    confirmations.on_held(key, Some(*version));
                }
            }
            watcher
        });
        self.on_faults_changed(world);
    }
}

impl Watcher {
    /// ELECT-1: checks the vote, acceptance or claim to lead in a message. Returns `None` if there is nothing to check.
    fn check_promise(&mut self, world: &World, sent: &Envelope, message: &ElectionMessage) -> Option<Vec<Finding>> {
        let from = sent.from;
        let on_disk = || promises_on_disk(world, from);
        Some(match *message {
            ElectionMessage::VoteAnswer { term, granted: true } => {
                self.elections.on_vote(from, sent.to, term, on_disk()?)
            }
            // A candidate votes for itself.
            ElectionMessage::VoteRequest { term, .. } => self.elections.on_vote(from, from, term, on_disk()?),
            // Reading a disk is slow, so each acceptance is checked only once.
            ElectionMessage::Progress { newest, .. }
                if self.accepted.get(&from) < Some(&(newest.term, newest.epoch)) =>
            {
                let accepted = (newest.term, newest.epoch);
                let on_disk = on_disk()?;
                self.accepted.insert(from, accepted);
                Vec::from_iter(self.elections.on_acceptance(from, accepted, on_disk))
            }
            ElectionMessage::Heartbeat { term, .. } | ElectionMessage::Propose { term, .. } => {
                Vec::from_iter(self.elections.on_leader(from, term))
            }
            _ => return None,
        })
    }

    /// MEM-3: checks the incarnation that a node gossips. Returns `None` if it was checked before.
    fn check_incarnation(&mut self, world: &World, node: NodeId) -> Option<Vec<Finding>> {
        let process = world.process(node)?;
        let incarnation = process.agent().membership().incarnation();
        if self.memberships.has_announced(node, process.started, incarnation) {
            return None;
        }

        let mut findings = Vec::from_iter(self.memberships.on_announced(node, process.started, incarnation));
        // Checking the node's belief about itself shows whether the incarnation is on its disk.
        let own = MemberBelief { node, incarnation, is_dead: false, is_up: true };
        findings.extend(self.check_beliefs(world, node, &[own]));
        Some(findings)
    }

    /// MEM-1 to MEM-4: checks beliefs of `owner`. A disk is read only for an incarnation not yet seen on it.
    fn check_beliefs(&mut self, world: &World, owner: NodeId, view: &[MemberBelief]) -> Vec<Finding> {
        for &MemberBelief { node, incarnation, .. } in view {
            if incarnation > self.memberships.durable(node) {
                self.memberships.on_disk(node, incarnation_on_disk(world, node).unwrap_or_default());
            }
        }

        let adopted = world.topology_at(owner);
        let is_removed = |node| adopted.as_ref().is_some_and(|topology| is_removed(topology, node));
        let truth = GroundTruth {
            is_removed,
            is_well: |node| is_well(world, owner, node),
            is_gone: |node| is_gone(world, owner, node),
        };
        self.memberships.on_view(owner, view, &truth)
    }

    /// RING-7: checks that a node adopts only committed topologies.
    fn check_epoch(&mut self, world: &World, node: NodeId) -> Option<Finding> {
        let replica = world.process(node)?.replica();
        let epoch = replica.topology_epoch();
        // An epoch from before the watcher was turned on has no record to compare with.
        let is_new = self.epochs.insert(node, epoch) != Some(epoch) && !self.moves.precedes_chain(epoch);
        let is_wrong = is_new && self.moves.record(epoch) != Some(replica.topology().record());
        let subject = || format!("has adopted epoch {}", epoch.0);
        is_wrong.then(|| Finding::new("RING-7", &[node], subject(), "an uncommitted topology", "a committed one"))
    }
}

/// AV-2: checks that a socket would carry a message of a change. Its ranges must be in order, and its floors valid.
fn check_frame(envelope: &Envelope) -> Option<Finding> {
    let error = envelope.encode(&mut Vec::new()).err()?;
    let subject = format!("sends '{}'", envelope.name());
    Some(Finding::new("AV-2", &[envelope.from], subject, format!("an error ({error})"), "a valid frame"))
}

/// MEM-2: returns true if `node` and `observer` have been up and reachable for long enough to refute any death.
pub(in crate::cluster) fn is_well(world: &World, observer: NodeId, node: NodeId) -> bool {
    let is_long_ago = |since| world.has_passed(since, belief_bound(world));
    let is_running = |node| {
        let started = world.process(node).map(|process| process.started);
        started.is_some_and(is_long_ago) && world.is_readable(node) && world.faults.is_prompt(node)
    };
    // A node that is out of the ring gets no gossip. Without a leader to end its change, it goes on running.
    let can_hear = || !is_removed(&world.topology, observer);
    world.network_sound_since().is_some_and(is_long_ago) && is_running(observer) && is_running(node) && can_hear()
}

/// MEM-1: returns true if `node` has been down, without other faults, for long enough that `observer` must know.
pub(in crate::cluster) fn is_gone(world: &World, observer: NodeId, node: NodeId) -> bool {
    let is_down = world.nodes.get(&node).is_some_and(|host| host.process.is_none());
    // A node outside the ring gets no gossip.
    let can_hear = || world.topology.label(observer).is_some() && !world.is_down(observer);
    is_down && can_hear() && is_calm_for(world, belief_bound(world))
}

/// ELECT-3: returns the voters if they must have a leader by now, else none.
///
/// They need time, and a majority: also by each topology that a node has accepted and none knows to be committed.
pub(in crate::cluster) fn electing(world: &World) -> &[NodeId] {
    if !is_calm_for(world, ELECTION_BOUND) {
        return &[];
    }

    // A node that has lost its log does not know that it votes until it hears so.
    let knows = |voter: &NodeId| world.agent(*voter).is_none_or(|agent| agent.adopted().epoch() > Epoch(0));
    let can_elect =
        |voters: &[NodeId]| voters.is_empty() || (world.missing_of(voters).is_empty() && voters.iter().all(knows));

    let committed = world.agents().map(|(_, agent)| agent.election().committed().epoch()).max().unwrap_or_default();
    let accepted = world.agents().filter_map(|(_, agent)| agent.election().hard_state().accepted.as_ref());
    let open = accepted.filter(|accepted| accepted.topology.epoch() > committed);
    // A leader may crash before any node has noted its commit. Then the former voters are needed once more.
    let mut other_voters = open.flat_map(|open| [&open.topology.record().voters[..], &open.former[..]]);
    let voters = &world.topology.record().voters;
    if can_elect(voters) && other_voters.all(can_elect) { voters } else { &[] }
}

/// Returns true if nothing was lost, delayed, started or stopped for the time `bound`. The bounds hold only for default
/// timings.
fn is_calm_for(world: &World, bound: Time) -> bool {
    // This runs after most events, so the conditions that are cheap and often false come first.
    let Some(since) = world.network_sound_since() else { return false };
    if !world.has_passed(since.max(world.faults.last_disruption), bound) || !world.faults.delay_nothing() {
        return false;
    }

    let config = &world.config;
    let is_default = config.latency == Latency::NETWORK && config.agents.is_default() && !config.rare_branches;
    is_default && world.running().all(|(node, ..)| world.is_readable(node))
}

/// Returns the time in which all views learn of a death, or of a return.
pub(in crate::cluster) fn belief_bound(world: &World) -> Time {
    let options = AgentOptions::default().membership;
    options.detection_bound(world.nodes.len()).plus(options.healing_bound(world.nodes.len()))
}

/// Returns the nodes that consider themselves leaders, each with its term.
pub(in crate::cluster) fn leaders(world: &World) -> impl Iterator<Item = (NodeId, u64)> {
    world.agents().filter(|(_, agent)| agent.election().is_leader()).map(|(node, _)| (node, world.term_of(node)))
}

/// Returns true if `event`, which is about to be played, may change the state of an agent.
pub(in crate::cluster) fn involves_agent(world: &World, event: &SimEvent) -> bool {
    match event {
        SimEvent::Timer { node, .. } => world.agent(*node).is_some_and(|agent| agent.wake_at() <= world.monotonic()),
        SimEvent::Committed { .. } => true,
        SimEvent::Arrive { envelope, .. } => envelope.body.is_topology() || matches!(envelope.body, Body::Agent(_)),
        _ => false,
    }
}

/// Returns true if `node` was a member once and is none in this topology.
pub(in crate::cluster) fn is_removed(topology: &Topology, node: NodeId) -> bool {
    node < topology.record().next_node && topology.label(node).is_none()
}

/// Returns the view of an agent, ordered by node.
pub(in crate::cluster) fn believed(agent: &Agent, now: Time) -> Vec<MemberBelief> {
    let mut view = Vec::with_capacity(agent.adopted().record().members.len() + 1);
    for (node, incarnation, state) in agent.membership().states(now) {
        let is_dead = state == MemberState::Down;
        let is_up = state <= MemberState::Suspect;
        view.push(MemberBelief { node, incarnation, is_dead, is_up });
    }
    view.sort_unstable_by_key(|belief| belief.node);
    view
}

pub(in crate::cluster) fn voter_state(agent: &Agent) -> VoterState {
    let election = agent.election();
    let state = election.hard_state();
    let accepted = state.accepted.as_ref().map(|accepted| (accepted.term, accepted.topology.epoch()));
    let promised = VoterPromises { term: state.term, vote: state.vote, accepted };
    VoterState { promised, leader: (election.leader(), election.is_leader()), committed: election.committed().epoch() }
}

fn gossip_state(world: &World, agent: &Agent) -> GossipState {
    let beliefs = (agent.view(world.monotonic()), agent.election().leader(), agent.election().term());
    (beliefs, agent.membership().dropped())
}

/// The time after which an unchanged view is checked again. It is short beside [`belief_bound`].
const RECHECK_INTERVAL: Time = Time(50_000);

#[cfg(test)]
mod tests;
