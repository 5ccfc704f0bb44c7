//! KV-3 for the levels that the cluster's own check leaves out: a read finds the last acknowledged
//! write if their two levels add up to more than the number of replicas.
//!
//! Unless both levels are majorities, that promise has two limits (`kvsim guide replication`):
//!
//! - A ring change that does without a replica leaves a *gap*. It may copy too few versions of a
//!   write below a majority, and the replica may serve reads of the old ring.
//! - A restore preserves only the writes at a majority.

use std::collections::BTreeMap;

use kvsim_core::node::{ClientAnswer, ClientOp};
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::types::{Epoch, Invariant, Level, NodeId, Time, Version, Violation};
use kvsim_sim::check::rules::{asked, is_majority, shown, shown_version};
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::world::clients::PendingClient;

use super::Watcher;
use super::probes::Probe;

/// The reads that must find a write.
#[derive(Debug, Default)]
pub(super) struct Overlaps {
    /// The version that each running read must find, and the time of its acknowledgement.
    bounds: BTreeMap<OperationId, (Version, Time)>,
    /// The first epoch after the last gap.
    gap_end: Epoch,
    /// The term in which the last ring change has begun.
    term: u64,
}

impl Overlaps {
    /// Notes the write that a read which starts now must find.
    pub fn on_requested(&mut self, world: &WorldView, id: OperationId, client: &PendingClient) {
        let request = &client.request;
        let Some(write) = world.acks.newest(&request.key) else { return };
        let Some((epoch, level)) = write.guarantee else { return };
        if !matches!(request.op, ClientOp::Get)
            || (is_majority(level) && is_majority(request.level))
        {
            return;
        }

        // During a change, the read may ask either ring.
        let record = world.topology.record();
        let overlaps = |members: &[Member]| {
            let count = members.len().min(record.replicas.into());
            level.need(count).min(count) + request.level.need(count) > count
        };
        let is_safe = |level: Level, epoch| is_majority(level) || epoch >= self.gap_end;
        if overlaps(&record.members)
            && overlaps(record.next_members())
            && is_safe(level, epoch)
            && is_safe(request.level, client.epoch)
        {
            self.bounds.insert(id, (write.version, write.at()));
        }
    }

    /// Notes a gap, if the step from the topology `before`, which `leader` has committed, did
    /// without a replica.
    pub fn on_topology_changed(&mut self, world: &WorldView, leader: NodeId, before: &Topology) {
        let term = world.hosts.term_of(leader);
        if world.topology.stage() == Some(Stage::Fencing) && before.stage().is_none() {
            self.term = term;
        }
        if before.stage().is_none() {
            return;
        }

        let has_missed_fence = |node: &NodeId| {
            world.hosts.topology_at(*node).is_none_or(|known| known.epoch() < before.epoch())
        };
        // A new leader does not know which donors the old one has skipped.
        let running = world.hosts.agent(leader).and_then(|agent| agent.change());
        let has_all_donors = term == self.term
            && running.is_some_and(|(_, change)| change.moved().copied_without.is_empty());
        if !has_all_donors || world.hosts.ids().any(has_missed_fence) {
            self.gap_end = world.topology.epoch();
            self.bounds.clear();
        }
    }

    pub fn on_answered(&mut self, id: OperationId) {
        self.bounds.remove(&id);
    }
}

impl Watcher {
    /// Checks the result of a read that its coordinator is about to return.
    pub(super) fn check_overlap(&mut self, world: &WorldView, node: NodeId, answer: &ClientAnswer) {
        let Ok(Outcome::Found { entry, .. }) = &answer.outcome else { return };
        let Some((bound, acknowledged)) = self.overlaps.bounds.remove(&answer.operation) else {
            return;
        };
        // The faults that suspend KV-5 can take the write, or lead to a restore.
        let key = &answer.key;
        let may_be_lost = acknowledged < self.linearizable_since(world)
            || world.all_nodes_ever().any(|node| world.may_have_lost(node, key, bound));
        let may_be_purged =
            entry.is_none() && world.acks.may_be_deleted_since(key, bound, world.latest_clock());
        if may_be_lost || may_be_purged {
            return;
        }

        self.hit(Probe::OverlapBelowMajority, 1);
        let found = entry.as_ref().map(|entry| entry.version);
        if found < Some(bound) {
            let replicas = asked(answer.level, &answer.planned.replicas);
            let subject = format!("reads {} from {replicas} of its replicas", shown(key));
            let expected = format!("at least {bound}, whose replicas overlap with those");
            let violation = Violation::new(Invariant::Kv3, subject, shown_version(found), expected);
            self.findings.push(violation.by(&[node]));
        }
    }
}
