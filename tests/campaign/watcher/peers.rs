//! The preconditions of what a node says about itself, and concludes about its peers.
//!
//! - `Gossip`: it has the sender's epoch, and the health of its data (MEM-6).
//! - A death by the node's own timer: the member has been a suspect for the suspicion timeout
//!   (MEM-2).
//! - A refutation; a return: the member was a suspect; it was dead or had left (MEM-6).
//! - A hand-off, a restore: the member's gossip asks for it (MEM-6).
//! - `Heartbeat` by a timer: a majority of each set of voters has answered lately (ELECT-3).
//! - Trusting a message: no earlier run of the sender has shown a longer log (KV-3).

use std::collections::BTreeMap;

use kvsim_core::protocol::agent::{AgentEvent, AgentMessage, LeaderTask};
use kvsim_core::protocol::election::ElectionMessage;
use kvsim_core::protocol::envelope::{Body, Envelope};
use kvsim_core::protocol::membership::{MemberState, MembershipEvent};
use kvsim_core::protocol::witness::WalMark;
use kvsim_core::types::{Epoch, Invariant, NodeId, RunId, Time, Violation};
use kvsim_sim::cluster::view::WorldView;

use super::votes::{minority, voter_sets};

/// What one process has learned of its peers.
#[derive(Debug, Default)]
pub(super) struct PeerKnowledge {
    /// The last state that it has reported of each member, and the time.
    states: BTreeMap<NodeId, (MemberState, Time)>,
    /// The longest log that each node has shown to it, and the run that did.
    marks: BTreeMap<NodeId, (RunId, WalMark)>,
    /// The time of the last answer of each voter to its heartbeats and proposals.
    progress_at: BTreeMap<NodeId, Time>,
    /// The term and the epoch of its last proposal, and the time at which it was first sent.
    proposal: Option<((u64, Epoch), Time)>,
}

impl PeerKnowledge {
    /// Checks a message that the node is about to trust.
    pub fn on_receiving(&mut self, world: &WorldView, envelope: &Envelope) -> Option<Violation> {
        let Envelope { from, to, run, wal, .. } = *envelope;
        if matches!(
            envelope.body,
            Body::Agent(AgentMessage::Election(ElectionMessage::Progress { .. }))
        ) {
            self.progress_at.insert(from, world.now);
        }

        // A node is no witness of its own log.
        if from == to {
            return None;
        }
        let claim = wal?;
        let (seen_in, seen) = *self.marks.entry(from).or_insert((run, claim.synced));
        if claim.synced >= seen {
            self.marks.insert(from, (run, claim.synced));
        }
        // A node forgets the marks of removed nodes.
        if seen_in == run
            || claim.first >= seen
            || world.hosts.agent(to)?.membership().is_removed(from)
        {
            return None;
        }
        let [first, seen] =
            [claim.first, seen].map(|it| format!("record {} of epoch {}", it.sequence, it.epoch.0));
        let found = format!("a log that ends at {first}");
        let expected = format!("at least {seen}, as in an earlier run");
        Some(Violation::new(Invariant::Kv3, "trusts a node", found, expected).by(&[to, from]))
    }

    /// Checks a message of an agent that leaves its node, perhaps `by_timer`.
    pub fn on_sent(
        &mut self,
        world: &WorldView,
        node: NodeId,
        message: &AgentMessage,
        by_timer: bool,
    ) -> Option<Violation> {
        match message {
            AgentMessage::Gossip { .. } => check_self_report(world, node),
            AgentMessage::Election(ElectionMessage::Propose { term, topology, .. }) => {
                let position = (*term, topology.epoch());
                if self.proposal.is_none_or(|(last, _)| last != position) {
                    self.proposal = Some((position, world.now));
                }
                None
            }
            AgentMessage::Election(ElectionMessage::Heartbeat { term, .. }) if by_timer => {
                let is_recent = |at: Time| {
                    !world.has_passed(at, world.config.agent_options().election.shortest_timeout)
                };
                // The voters of a new proposal have had no time to answer. It may follow this
                // heartbeat in the same event.
                let election = world.hosts.agent(node)?.election();
                let accepted = election.hard_state().accepted.as_ref()?;
                let (position, sent_at) = self.proposal?;
                if position != (accepted.term, accepted.topology.epoch()) || is_recent(sent_at) {
                    return None;
                }
                let has_answered = |voter| {
                    voter == node || self.progress_at.get(&voter).copied().is_some_and(is_recent)
                };
                let mut sets = voter_sets(election);
                let (found, expected) =
                    sets.find_map(|voters| minority(voters, "recent answers", has_answered))?;
                let subject = format!("goes on leading term {term}");
                Some(Violation::new(Invariant::Elect3, subject, found, expected).by(&[node]))
            }
            _ => None,
        }
    }

    /// Checks an event that the agent of `observer` reports, perhaps `by_timer`.
    pub fn on_event(
        &mut self,
        world: &WorldView,
        observer: NodeId,
        event: &AgentEvent,
        by_timer: bool,
    ) -> Option<Violation> {
        use MemberState::{Down, Left, Suspect, Up};
        let event = match event {
            AgentEvent::Membership(event) => *event,
            AgentEvent::ChangeBegun { task, .. } => return check_task(world, observer, *task),
            _ => return None,
        };
        let (node, state, allowed_before): (_, _, &[MemberState]) = match event {
            MembershipEvent::Suspected { node, .. } => (node, Suspect, &[Up, Down, Left]),
            MembershipEvent::Refuted { node, .. } => (node, Up, &[Suspect]),
            MembershipEvent::Returned { node, .. } => (node, Up, &[Down, Left]),
            MembershipEvent::Died { node } => (node, Down, &[Up, Suspect, Left]),
            MembershipEvent::Left { node } => (node, Left, &[Up, Suspect, Down]),
            MembershipEvent::Joined { .. }
            | MembershipEvent::Removed { .. }
            | MembershipEvent::Raised { .. } => {
                return None;
            }
        };

        let (before, since) = self.states.insert(node, (state, world.now))?;
        let subject = || format!("reports that a node is {}", state.name());
        let suspicion = world.config.agent_options().membership.suspicion;
        if state == Down && by_timer && (before != Suspect || !world.has_passed(since, suspicion)) {
            let found =
                format!("it {} for {} us", before.name(), world.now.since(since).as_micros());
            let expected = format!("a suspect for {}", suspicion.as_micros());
            return Some(
                Violation::new(Invariant::Mem2, subject(), found, expected).by(&[observer, node]),
            );
        }
        if allowed_before.contains(&before) {
            return None;
        }
        let found = format!("it {} before", before.name());
        let expected =
            allowed_before.iter().map(|state| state.name()).collect::<Vec<_>>().join(" or ");
        Some(Violation::new(Invariant::Mem6, subject(), found, expected).by(&[observer, node]))
    }
}

fn check_self_report(world: &WorldView, node: NodeId) -> Option<Violation> {
    let process = world.hosts.process(node)?;
    let report = process.agent().membership().self_report(node);
    let told = (report.epoch, report.condition);
    let own = (process.replica().topology_epoch(), process.replica().condition());
    // A failed log may have recorded only a part of a change.
    if told == own || !world.hosts.is_readable(node) {
        return None;
    }
    let [found, expected] =
        [told, own].map(|(epoch, health)| format!("epoch {} and {health:?}", epoch.0));
    Some(Violation::new(Invariant::Mem6, "gossips about itself", found, expected).by(&[node]))
}

fn check_task(world: &WorldView, leader: NodeId, task: LeaderTask) -> Option<Violation> {
    let membership = world.hosts.agent(leader)?.membership();
    let health = |node| membership.self_report(node).condition;
    let (node, name, has_cause) = match task {
        LeaderTask::HandOff(node) => (node, "hand-off", health(node).has_foreign_data),
        LeaderTask::Restore(node) => (node, "restore", health(node).recovering),
        LeaderTask::Repair | LeaderTask::ReplaceVoters => return None,
    };
    if has_cause {
        return None;
    }
    let subject = format!("begins a {name}");
    Some(
        Violation::new(Invariant::Mem6, subject, "a sound node", "one that needs it")
            .by(&[leader, node]),
    )
}
