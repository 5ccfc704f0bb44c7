//! Checks the control plane: promises on disk match those in memory (ELECT), membership views match
//! the true state (MEM), and topologies are consistent with each other (MOVE).
//!
//! A node's *promises* are its term, its vote and its accepted topology. Its *view* is what it
//! believes about each member, from gossip. This module collects those facts from the world, and
//! passes them to the [`rules`](crate::check::rules).

use std::collections::BTreeMap;

use kvsim_core::storage::store::Store;
use kvsim_core::types::{Invariant, Violation};

use super::StateCheck;
use crate::api::CheckReport;
use crate::check::disks::{incarnation_on_disk, written_promises};
use crate::check::rules::election;
use crate::check::rules::membership::{GroundTruth, MembershipChecker};
use crate::check::rules::moves::wrong_step;
use crate::check::truth::{
    belief_bound, believed, electing, is_gone, is_removed, is_well, leaders, promises_in_memory,
};
use crate::world::World;

impl StateCheck<'_> {
    pub(super) fn check_control_plane(&self, report: &mut CheckReport) {
        let world = self.world;
        check_elections(world, report);
        self.check_views(report);
        self.check_corrupt_gossip(report);
        check_chain(world, report);
    }

    /// MEM-1 to MEM-4: checks that each node's view agrees with the true state.
    fn check_views(&self, report: &mut CheckReport) {
        let world = self.world;
        let mut checker = MembershipChecker::default();

        // Find the highest incarnation that each node can have announced.
        for (&id, host) in world.hosts.iter() {
            let incarnation = if host.full_disk().is_some() {
                incarnation_on_disk(world, id)
            } else {
                world.hosts.store(id).map(Store::incarnation)
            };
            // The log of a node that is down may hold any incarnation.
            checker.on_disk(id, incarnation.unwrap_or(u64::MAX));
            // Other nodes may remember an incarnation from a disk that was corrupted or removed
            // since.
            if let Some(&incarnation) = self.checkers.former_incarnations.get(&id) {
                checker.on_disk(id, incarnation);
            }
        }

        // Check each view against the truth. The views must also be equal, once gossip has had time
        // to spread the last change.
        let is_calm = world.has_passed(world.faults.last_disruption, belief_bound(world))
            && self.ring_change.is_none();
        let mut findings = Vec::new();
        let mut calm_views = Vec::new();
        for (id, agent) in world.hosts.agents() {
            let is_removed = |node| is_removed(agent.adopted(), node);
            let mut view = believed(agent, world.monotonic());
            // Ignore beliefs about a node that is not removed, but has no host and so no log. That
            // happens while it is joining or about to go.
            view.retain(|belief| world.hosts.contains(belief.node) || is_removed(belief.node));

            let truth = GroundTruth {
                is_removed,
                is_well: |node| is_well(world, id, node),
                is_gone: |node| is_gone(world, id, node),
            };
            findings.extend(checker.on_view(id, &view, &truth));
            // Compare only the views of members that have been up and healthy for long enough.
            // A node whose log has lost the ring knows nobody to gossip with.
            if is_calm && is_well(world, id, id) && !agent.adopted().nodes().is_empty() {
                calm_views.push((id, view));
            }
        }
        findings.extend(checker.on_calm(&calm_views));

        // MEM-3 compares a gossiped incarnation with its node's disk. Drop such findings about a
        // removed node, because its disk is gone.
        findings.retain(|finding| {
            finding.invariant != Invariant::Mem3
                || finding.nodes.iter().all(|id| world.hosts.contains(*id))
        });
        report.add("MEM-1 to MEM-4", checker.beliefs, with_node_names(world, findings));
    }

    /// MEM-5: checks that each node has dropped exactly the corrupt gossip that it received.
    fn check_corrupt_gossip(&self, report: &mut CheckReport) {
        let results = self.world.hosts.running().map(|(id, name, process)| {
            let notes = self.checkers.processes.get(&id);
            let received_count = notes.map_or(0, |notes| notes.corrupt_messages);
            let dropped_count = process.agent().membership().dropped();
            if received_count == dropped_count {
                return None;
            }
            let subject = format!("{name}: has received damaged gossip");
            let found = format!("{dropped_count} messages dropped");
            Some(Violation::new(Invariant::Mem5, subject, found, received_count))
        });
        report.add_each("MEM-5", results);
    }
}

/// ELECT-1 to ELECT-3: checks the leaders, and the promises in the logs of the running nodes.
fn check_elections(world: &World, report: &mut CheckReport) {
    let voters = &world.topology.record().voters;
    let leaders: Vec<_> = leaders(world).collect();

    let mut logs_checked = 0;
    let mut disks = Vec::new();
    let mut memory_findings = Vec::new();
    for (id, agent) in world.hosts.agents() {
        let Some(disk) = world.hosts.store(id).and_then(written_promises) else { continue };
        logs_checked += 1;
        memory_findings.extend(election::check_memory(id, promises_in_memory(agent), disk));
        // A voter may have lost data without knowing it, for example by starting from a backup. Its
        // disk may then lack promises that it made, so ELECT-1 does not rely on it.
        let has_lost_unnoticed = world.hosts.get(id).is_some_and(|host| host.has_lost_unnoticed);
        if voters.contains(&id) && !has_lost_unnoticed {
            disks.push((id, disk));
        }
    }

    let findings = election::check_leaders(&leaders, voters.len(), &disks);
    report.add("ELECT-1", (leaders.len() + disks.len()) as u64, with_node_names(world, findings));
    report.add("ELECT-2", logs_checked, with_node_names(world, memory_findings));

    // `electors` is empty unless the voters have had the time and the majority to elect a leader.
    let electors = electing(world);
    let finding = election::check_elected(electors, leaders.len());
    let checked = if electors.is_empty() { 0 } else { 1 };
    report.add("ELECT-3", checked, with_node_names(world, finding));
}

/// MOVE-4 and MOVE-5: checks that the topologies of the nodes, and the newest one, follow from each
/// other.
fn check_chain(world: &World, report: &mut CheckReport) {
    let mut chain = BTreeMap::new();
    for (_, agent) in world.hosts.agents() {
        let record = agent.adopted().record();
        chain.insert(record.epoch, record);
    }
    // The newest topology comes last, so it replaces a node's record of the same epoch.
    let newest = world.topology.record();
    chain.insert(newest.epoch, newest);

    // The nodes may be several epochs apart. Only steps between consecutive epochs can be checked.
    let mut findings = Vec::new();
    for record in chain.values() {
        if let Some(next) = chain.get(&record.epoch.next()) {
            findings.extend(wrong_step(record, next));
        }
    }
    report.add("MOVE-4, MOVE-5", chain.len() as u64, with_node_names(world, findings));
}

fn with_node_names(world: &World, findings: impl IntoIterator<Item = Violation>) -> Vec<Violation> {
    findings.into_iter().map(|finding| finding.with_labels(|node| world.hosts.name(node))).collect()
}
