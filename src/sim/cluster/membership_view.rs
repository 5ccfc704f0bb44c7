//! The nodes' own views of the cluster: which members are up, and which one leads.
//!
//! The simulator knows the truth, but these queries report what each node has learned from gossip and heartbeats.
//! Views may differ, and they are wrong for a while after every fault. A node that is down or paused cannot be asked.

use std::collections::BTreeMap;

use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::membership::MemberView;
use kvsim_core::types::NodeId;

use super::Cluster;
use super::world::World;
use crate::api::summary::{down_note, outage_note};
use crate::api::{Error, LeaderReport, LeaderView, MemberViewReport, MembersReport, VoterReport};

impl Cluster {
    /// Returns the leader, the voters, and the nodes that know the leader. If two nodes lead, the newer term wins.
    #[doc(hidden)]
    pub fn leader(&self) -> LeaderReport {
        let world = &self.world;
        let leaders = observers(world).filter(|(_, agent)| agent.election().is_leader());
        let leader = leaders.map(|(id, _)| id).max_by_key(|id| world.term_of(*id));
        let newest = observers(world).map(|(id, _)| world.term_of(id)).max().unwrap_or(world.ready_term);
        let term = leader.map_or(newest, |id| world.term_of(id));

        // The term must match too, because one node may lead in several terms.
        let knows = |agent: &Agent| leader.is_some() && (agent.leader(), agent.election().term()) == (leader, term);
        let (informed, others): (Vec<_>, Vec<_>) = observers(world).partition(|(_, agent)| knows(agent));

        let voters = world.topology.record().voters.iter();
        let members = world.ring_members().iter().map(|member| &member.id);
        LeaderReport {
            leader: leader.map(|id| world.label(id)),
            is_ready: leader.is_some_and(|leader| world.is_ready_to_lead(leader)),
            term,
            epoch: world.topology.epoch(),
            voters: voters.map(|voter| VoterReport { id: world.label(*voter), state: world.state(*voter) }).collect(),
            lost_votes: world.labels_of(members.filter(|id| world.has_lost_vote(**id))),
            known_to: world.labels_of(informed.iter().map(|(id, _)| id)),
            others: others.into_iter().map(|(id, agent)| leader_view(world, id, agent)).collect(),
            absence: leader.is_none().then(|| self.changes.no_leader_reason(world)),
        }
    }

    /// Returns the membership as one node sees it, or as all responsive nodes do. The rows are sorted by the member's
    /// id, then by the observer's.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down or paused.
    pub(crate) fn member_views(&self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        let world = &self.world;
        let only = seen_by.map(|label| find_observer(world, label)).transpose()?;
        let observers: Vec<_> = match only {
            Some(only) => vec![only],
            None => observers(world).collect(),
        };

        let mut rows = BTreeMap::new();
        for &(observer, agent) in &observers {
            for MemberView { node, label, state, phi, incarnation, epoch, .. } in agent.view(world.monotonic()) {
                let id = label.map_or_else(|| world.label(node), |label| label.to_string());
                let as_seen_by = world.label(observer);
                rows.insert((node, observer), MemberViewReport { id, state, phi, incarnation, epoch, as_seen_by });
            }
        }

        // The notes name the views that are missing, which matters only if all views were asked for.
        let mut notes = Vec::new();
        if seen_by.is_none() {
            notes = down_note(&world.down_nodes(), "its view is not shown", "their views are not shown");
            let paused = world.processes().filter(|(id, _)| world.faults.is_paused(*id));
            notes.extend(paused.map(|(id, _)| format!("{} is paused: its view is not shown", world.label(id))));
        }
        notes.extend(observers.iter().filter_map(|(id, _)| outage_note(&world.label(*id), world.state(*id))));

        Ok(MembersReport {
            members: rows.into_values().collect(),
            leaders: observers.into_iter().map(|(id, agent)| leader_view(world, id, agent)).collect(),
            seen_by: seen_by.map(str::to_owned),
            notes,
        })
    }
}

/// Returns the nodes that can be asked.
fn observers(world: &World) -> impl Iterator<Item = (NodeId, &Agent)> {
    world.agents().filter(|(id, _)| !world.faults.is_paused(*id))
}

fn find_observer<'a>(world: &'a World, label: &str) -> Result<(NodeId, &'a Agent), Error> {
    let id = world.find_running(label)?;
    observers(world).find(|(other, _)| *other == id).ok_or_else(|| Error::NodePaused { label: label.to_owned() })
}

fn leader_view(world: &World, id: NodeId, agent: &Agent) -> LeaderView {
    let leader = agent.leader().map(|leader| world.label(leader));
    LeaderView { node: world.label(id), leader, term: agent.election().term() }
}
