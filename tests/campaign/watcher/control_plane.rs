//! ELECT, MEM and RING-7, event by event: elections, gossip and topologies.

use kvsim_core::protocol::agent::{Agent, AgentMessage};
use kvsim_core::protocol::election::ElectionMessage;
use kvsim_core::protocol::envelope::Envelope;
use kvsim_core::protocol::membership::MemberView;
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Duration, Epoch, Invariant, NodeId, Violation};
use kvsim_sim::check::rules::election::check_elected;
use kvsim_sim::check::rules::membership::{GroundTruth, MemberBelief};
use kvsim_sim::check::truth::{believed, is_removed, promises_in_memory};
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::disks::promises_on_disk;
use super::probes::Probe;
use super::rules::election::VoterState;
use super::votes::voter_sets;

/// The state of a node before it gets a message whose effect is checked.
#[derive(Debug)]
pub enum StateBefore {
    Election { term: u64, is_from_leader: bool, state: VoterState },
    DamagedGossip(GossipState),
}

/// All that gossip can change (view, leader and term), and the number of dropped messages.
type GossipState = ((Vec<MemberView>, Option<NodeId>, u64), u64);

impl Watcher {
    /// Checks a node that considers itself elected.
    pub fn on_elected(&mut self, world: &WorldView, node: NodeId, term: u64) {
        let committed = &world.topology.record().voters[..];
        let election = world.hosts.agent(node).map(Agent::election);
        // The voters that an appointment replaces have no say in it.
        let newest = Epoch(world.topology.epoch().0 + 1);
        let is_appointed = election
            .and_then(|election| election.appointment())
            .is_some_and(|it| it.epoch() > newest);
        if !is_appointed {
            self.findings.extend(self.elections.on_elected(node, term, committed));
        }
        for voters in election.into_iter().flat_map(voter_sets) {
            if is_appointed || voters != committed {
                self.findings.extend(self.elections.on_elected(node, term, voters));
            }
        }
    }

    /// Notes that the cluster begins anew with one node. It may use terms and epochs again.
    pub fn on_founded(&mut self, world: &WorldView) {
        self.moves.begin_at(world.topology.record());
        self.elections.on_founded();
        self.election_history.on_founded();
        self.epochs.clear();
    }

    /// Checks a topology that `node` knows to be committed.
    pub fn on_committed(&mut self, world: &WorldView, node: NodeId, topology: &Topology) {
        let record = topology.record();
        self.floor = self.floor.max(Some(record.cleared_before));
        self.floor_history.on_cleared(record.cleared_before);

        // This has to be asked before `on_agreed` adds the topology to the chain.
        let is_new = self.moves.record(record.epoch) != Some(record);
        if is_new {
            let found = self.check_commit(world, node, world.hosts.term_of(node), record);
            self.findings.extend(found);
        }
        self.findings.extend(self.moves.on_agreed(node, record));
        if is_new {
            self.findings.extend(self.check_fence(world, node));
            let found = self.on_stage(world, topology);
            self.findings.extend(found);
        }
    }

    /// Returns the state that [`Watcher::after_message`] needs, if this message is checked.
    pub fn before_message(
        &mut self,
        world: &WorldView,
        node: NodeId,
        message: &AgentMessage,
        is_damaged: bool,
    ) -> Option<StateBefore> {
        let agent = world.hosts.agent(node)?;
        let AgentMessage::Election(message) = message else {
            if !is_damaged {
                return None;
            }
            return Some(StateBefore::DamagedGossip(gossip_state(world, agent)));
        };
        self.election_history.on_receiving(world, node, message);
        let is_from_leader =
            matches!(message, ElectionMessage::Heartbeat { .. } | ElectionMessage::Propose { .. });
        Some(StateBefore::Election {
            term: message.term(),
            is_from_leader,
            state: voter_state(agent),
        })
    }

    /// ELECT-2, ELECT-3 and MEM-5: checks the effect of a message on its receiver.
    pub fn after_message(&mut self, world: &WorldView, node: NodeId, before: StateBefore) {
        let Some(agent) = world.hosts.agent(node) else { return };
        match before {
            StateBefore::Election { term, is_from_leader, state } => {
                let after = voter_state(agent);
                self.findings.extend(self.elections.on_message(node, term, &state, &after));
                if after.promised.term > state.promised.term && after.promised.vote == Some(node) {
                    self.findings.extend(self.check_campaign(node, agent.election()));
                }
                self.hit(
                    Probe::StaleLeader,
                    u64::from(is_from_leader && term < state.promised.term),
                );
            }
            StateBefore::DamagedGossip(state) => {
                self.findings.extend(self.gossip.on_damaged(
                    node,
                    &state,
                    &gossip_state(world, agent),
                ));
            }
        }
    }

    /// ELECT-3, and MEM-1 to MEM-4: checks that there is a leader, and the view of `node`.
    pub fn check_agent(&mut self, world: &WorldView, node: NodeId) {
        let electing = world.electing();
        if !electing.is_empty() {
            self.findings.extend(check_elected(electing, world.leaders().count()));
        }

        let Some(agent) = world.hosts.agent(node) else { return };
        let view = believed(agent, world.monotonic());
        let epoch = self.epochs.get(&node).copied();
        // A view that has not changed is checked again now and then, since the truth changes with
        // time alone.
        let recent = self
            .checked_views
            .get(&node)
            .filter(|(at, ..)| !world.has_passed(*at, RECHECK_INTERVAL));
        if recent.is_none_or(|(_, old_epoch, old_view)| *old_view != view || *old_epoch != epoch) {
            self.probe_view(world, &view);
            let found = self.check_beliefs(world, node, &view);
            self.findings.extend(found);
            self.checked_views.insert(node, (world.now, epoch, view));
        }
    }

    /// ELECT-1: checks the vote, acceptance or claim to lead in a message. Returns `None` if there
    /// is nothing to check.
    pub fn check_promise(
        &mut self,
        world: &WorldView,
        sent: &Envelope,
        message: &ElectionMessage,
    ) -> Option<Vec<Violation>> {
        let from = sent.from;
        let on_disk = || promises_on_disk(world, from);
        Some(match *message {
            ElectionMessage::VoteAnswer { term, granted: true } => {
                self.elections.on_vote(from, sent.to, term, on_disk()?)
            }
            // A candidate votes for itself.
            ElectionMessage::VoteRequest { term, .. } => {
                self.elections.on_vote(from, from, term, on_disk()?)
            }
            // Reading a disk is slow, so each acceptance is checked only once.
            ElectionMessage::Progress { newest, .. }
                if self.accepted.get(&from) < Some(&(newest.term, newest.epoch)) =>
            {
                let accepted = (newest.term, newest.epoch);
                let on_disk = on_disk()?;
                self.accepted.insert(from, accepted);
                self.elections
                    .on_acceptance(from, accepted, on_disk)
                    .into_iter()
                    .collect::<Vec<_>>()
            }
            ElectionMessage::Heartbeat { term, .. } | ElectionMessage::Propose { term, .. } => {
                self.elections.on_leader(from, term).into_iter().collect::<Vec<_>>()
            }
            _ => return None,
        })
    }

    /// MEM-3: checks the incarnation that a node gossips. Returns `None` if it was checked before.
    pub fn check_incarnation(&mut self, world: &WorldView, node: NodeId) -> Option<Vec<Violation>> {
        let process = world.hosts.process(node)?;
        let incarnation = process.agent().membership().incarnation();
        if self.gossip.has_announced(node, process.started, incarnation) {
            return None;
        }

        let mut findings: Vec<_> =
            self.gossip.on_announced(node, process.started, incarnation).into_iter().collect();
        // Checking the node's belief about itself shows whether the incarnation is on its disk.
        let own = MemberBelief { node, incarnation, is_dead: false, is_up: true };
        findings.extend(self.check_beliefs(world, node, &[own]));
        Some(findings)
    }

    /// MEM-1 to MEM-4: checks beliefs of `owner`. A disk is read only for an incarnation not yet
    /// seen on it.
    pub fn check_beliefs(
        &mut self,
        world: &WorldView,
        owner: NodeId,
        view: &[MemberBelief],
    ) -> Vec<Violation> {
        for &MemberBelief { node, incarnation, .. } in view {
            if incarnation > self.memberships.durable(node) {
                self.memberships.on_disk(node, world.incarnation_on_disk(node).unwrap_or_default());
            }
        }

        let adopted = world.hosts.topology_at(owner);
        let is_removed = |node| adopted.as_ref().is_some_and(|topology| is_removed(topology, node));
        let truth = GroundTruth {
            is_removed,
            is_well: |node| world.is_well(owner, node),
            is_gone: |node| world.is_gone(owner, node),
        };
        self.memberships.on_view(owner, view, &truth)
    }

    /// RING-7: checks that a node adopts only committed topologies.
    pub fn check_epoch(&mut self, world: &WorldView, node: NodeId) -> Option<Violation> {
        let replica = world.hosts.process(node)?.replica();
        let epoch = replica.topology_epoch();
        // An epoch from before the watcher was turned on has no record to compare with.
        let is_new =
            self.epochs.insert(node, epoch) != Some(epoch) && !self.moves.precedes_chain(epoch);
        if !is_new || self.moves.record(epoch) == Some(replica.topology().record()) {
            return None;
        }
        let subject = format!("has adopted epoch {}", epoch.0);
        Some(
            Violation::new(Invariant::Ring7, subject, "an uncommitted topology", "a committed one")
                .by(&[node]),
        )
    }
}

fn voter_state(agent: &Agent) -> VoterState {
    let election = agent.election();
    let leader = (election.leader(), election.is_leader());
    VoterState {
        promised: promises_in_memory(agent),
        leader,
        committed: election.committed().epoch(),
    }
}

fn gossip_state(world: &WorldView, agent: &Agent) -> GossipState {
    let beliefs =
        (agent.view(world.monotonic()), agent.election().leader(), agent.election().term());
    (beliefs, agent.membership().dropped())
}

/// The time after which an unchanged view is checked again. It is short beside
/// [`WorldView::belief_bound`].
const RECHECK_INTERVAL: Duration = Duration::from_millis(50);
