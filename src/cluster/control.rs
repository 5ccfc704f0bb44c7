//! Observes the control plane: gossip events, elections and committed topologies.
//!
//! It also holds the operator's override, which appoints voters when no majority is left.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::Poll;

use super::check::probes::Probe;
use super::record::trace::TraceEvent;
use super::world::host::Host;
use super::{Cluster, OPERATOR};
use crate::api::Error;
use crate::api::summary::stage_name;
use crate::node::{self, Node};
use crate::protocol::agent::AgentEvent;
use crate::protocol::membership::MembershipEvent;
use crate::ring::RangeMove;
use crate::ring::topology::{Stage, Topology};
use crate::types::{Key, NodeId};

impl Cluster {
    pub(super) fn on_agent_event(&mut self, node: NodeId, event: AgentEvent) {
        match event {
            AgentEvent::Membership(event) => {
                let (kind, peer, number) = membership_event(&event);
                self.note(TraceEvent { peer, number, ..self.world.event_at(node, kind) });
                self.checkers.hit(Probe::SuspicionRefuted, u64::from(matches!(event, MembershipEvent::Refuted { .. })));
            }
            AgentEvent::Elected { term } => {
                self.note(TraceEvent { number: term, ..self.world.event_at(node, "elect") });
                self.world.elected_term = term.max(self.world.elected_term);
                self.checkers.on_elected(&self.world, node, term);
            }
            AgentEvent::Leads { term, resumed } => self.on_leads(node, term, resumed),
            AgentEvent::Deposed { term } => {
                self.note(TraceEvent { number: term, ..self.world.event_at(node, "depose") })
            }
            AgentEvent::Committed(topology) => self.on_agreed(node, &topology),
            AgentEvent::ChangeBegun { change, task } => self.on_task_begun(node, change, task),
            AgentEvent::ChangeEnded { change, ended } => self.on_change_ended(change, ended),
            AgentEvent::ChangeAbandoned { change, moved, percent } => self.changes.on_abandoned(change, moved, percent),
        }
    }

    /// Handles a topology that `node` has learned is committed.
    pub(super) fn on_agreed(&mut self, node: NodeId, topology: &Arc<Topology>) {
        self.checkers.on_committed(&self.world, node, topology);
        // Several nodes report the same topology, some of them late. Only the first report changes anything.
        if topology.epoch() <= self.world.topology.epoch() {
            return;
        }

        let stage = topology.stage();
        self.note(TraceEvent {
            what: stage_name(stage),
            number: topology.epoch().0,
            ..self.world.event_at(node, "stage")
        });

        let before = std::mem::replace(&mut self.world.topology, Arc::clone(topology));
        if before.record().voters != topology.record().voters {
            // A voter that went may have been the leader.
            self.world.faults.last_disruption = self.world.now;
        }
        if before.stage() != stage {
            self.trigger_scheduled_kills(stage);
        }

        // A clearing takes effect even if the operator was told that it failed.
        let acks = &mut self.checkers.acks;
        acks.on_cleared(topology.record().cleared_before);

        // When a change ends, some nodes drop their copies, and the ack history must stop counting on those.
        if stage.is_none()
            && let Some(last_stage) = before.stage()
        {
            if last_stage == Stage::Retiring {
                acks.on_moved(|key| move_of(&before, key).map(|to| to.old.without(&to.new)));
            } else {
                acks.on_aborted(|key| move_of(&before, key).map(|to| to.new.without(&to.old)));
            }
        }
    }

    /// Makes the first running voter campaign at once. Nodes that start together have no leader to wait for.
    pub(super) fn hurry_election(&mut self) {
        if let Some(&first) = self.world.topology.record().voters.iter().find(|voter| !self.world.is_down(**voter)) {
            self.with_node(first, Node::hurry);
        }
    }

    /// Plays events until a leader can propose. Returns E204 if none comes, and E120 as soon as a disk is full.
    pub(super) fn await_leader(&mut self) -> Result<NodeId, Error> {
        let since = self.world.now;
        self.run_until(|cluster| match cluster.world.nodes.values().find_map(Host::full_disk) {
            Some(full) => Poll::Ready(Err(full.into())),
            None => cluster.poll_leader(since),
        })
    }

    /// Makes the responsive members adopt their [appointment](node::appointment) as voters.
    pub(super) fn appoint_voters(&mut self) -> Result<(), Error> {
        let members = self.world.ring_members().iter().map(|member| member.id);
        let (survivors, gone): (BTreeSet<NodeId>, _) = members.partition(|id| self.world.is_responsive(*id));
        let record = node::appointment(&self.world.topology, &gone, &|id| self.world.health_of(id))
            .map_err(|_| self.no_leader())?;
        let topology = Arc::new(Topology::new(record));

        for &id in &survivors {
            self.with_node(id, |node, now| node.adopt(now, &topology));
        }
        // All hosts keep the appointment, for `tell_of_appointment` at their next restart.
        for id in survivors.union(&gone) {
            if let Some(host) = self.world.nodes.get_mut(id) {
                host.appointment = Some(Arc::clone(&topology));
            }
        }

        self.note(TraceEvent { what: "voters appointed", number: topology.epoch().0, ..self.world.event("change") });
        self.world.topology = topology;
        self.world.faults.last_disruption = self.world.now;
        // The new voters may have missed the last terms, so they may lead an earlier one next.
        self.world.ready_term = 0;
        self.checkers.on_committed(&self.world, OPERATOR, &self.world.topology);
        self.hurry_election();
        Ok(())
    }

    /// Tells a restarted node of the last appointment, which it may have missed.
    ///
    /// The removal that follows an appointment can be interrupted, so the former voters can be started again. They may
    /// be a majority of the old voters, and would then agree on a second line of topologies. And a new voter may
    /// have lost the appointment with its power, before it was synced.
    pub(super) fn tell_of_appointment(&mut self, id: NodeId) {
        if let Some(topology) = self.world.nodes.get(&id).and_then(|host| host.appointment.clone()) {
            self.with_node(id, |node, now| node.adopt(now, &topology));
        }
    }
}

/// Returns the trace's kind, peer and number for a gossip event.
fn membership_event(event: &MembershipEvent) -> (&'static str, Option<NodeId>, u64) {
    match *event {
        MembershipEvent::Joined { node } => ("meet", Some(node), 0),
        MembershipEvent::Suspected { node, phi } => ("suspect", Some(node), (phi * 1_000.0) as u64),
        MembershipEvent::Refuted { node, incarnation } => ("refuted", Some(node), incarnation),
        MembershipEvent::Died { node } => ("dead", Some(node), 0),
        MembershipEvent::Returned { node, incarnation } => ("return", Some(node), incarnation),
        MembershipEvent::Left { node } => ("left", Some(node), 0),
        MembershipEvent::Removed { node } => ("removed", Some(node), 0),
        MembershipEvent::Raised { incarnation } => ("raise", None, incarnation),
    }
}

/// Returns the moving range that contains `key`.
fn move_of<'a>(topology: &'a Topology, key: &Key) -> Option<&'a RangeMove> {
    let moves = topology.moves();
    // The moves are sorted and disjoint, so only the first that ends at or after the token can contain it.
    let index = moves.partition_point(|moved| moved.range.last < key.token());
    moves.get(index).filter(|moved| moved.range.contains(key.token()))
}
