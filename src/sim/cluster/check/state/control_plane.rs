//! Checks the control plane: promises on disk match those in memory (ELECT), membership views match
//! the true state (MEM), and topologies are consistent with each other (MOVE).

use std::collections::BTreeMap;

use kvsim_core::storage::store::Store;
use kvsim_core::types::{Invariant, Violation};

use super::StateCheck;
use crate::api::CheckReport;
use crate::cluster::check::disks::{incarnation_on_disk, written_promises};
use crate::cluster::check::rules::election;
use crate::cluster::check::rules::membership::{GroundTruth, MembershipChecker};
use crate::cluster::check::rules::moves::wrong_step;
use crate::cluster::check::truth::{
    belief_bound, believed, electing, is_gone, is_removed, is_well, leaders, promises_in_memory,
};
use crate::cluster::world::World;

impl StateCheck<'_> {
    pub(super) fn check_control_plane(&self, report: &mut CheckReport) {
        let world = self.world;
        check_elections(world, report);
        self.check_views(report);
        check_chain(world, report);
    }

    /// Checks that each node's view agrees with the true state, and that corrupt gossip was dropped
    /// (MEM-1 to MEM-5).
    fn check_views(&self, report: &mut CheckReport) {
        let world = self.world;
        let mut checker = MembershipChecker::default();
        for (&id, host) in world.hosts.iter() {
            let is_full = host.full_disk().is_some();
            let logged = if is_full {
                incarnation_on_disk(world, id)
            } else {
                world.hosts.store(id).map(Store::incarnation)
            };
            // The log of a node that is down may hold any incarnation.
            checker.on_disk(id, logged.unwrap_or(u64::MAX));
            // Other nodes may remember an incarnation from a disk that was corrupted or removed
            // since.
            let earlier = self.checkers.had_incarnations.get(&id).copied().unwrap_or_default();
            checker.on_disk(id, earlier);
        }

        // Views must be equal only after gossip has had time to spread the last change.
        let is_calm = world.has_passed(world.faults.last_disruption, belief_bound(world))
            && self.ring_change.is_none();
        let mut findings = Vec::new();
        let mut calm_views = Vec::new();
        for (id, agent) in world.hosts.agents() {
            let is_removed = |node| is_removed(agent.adopted(), node);
            let mut view = believed(agent, world.monotonic());
            // A node that is joining or about to go may have no log.
            view.retain(|belief| world.hosts.contains(belief.node) || is_removed(belief.node));

            let truth = GroundTruth {
                is_removed,
                is_well: |node| is_well(world, id, node),
                is_gone: |node| is_gone(world, id, node),
            };
            findings.extend(checker.on_view(id, &view, &truth));
            if is_calm && is_well(world, id, id) {
                calm_views.push((id, view));
            }
        }
        findings.extend(checker.on_calm(&calm_views));
        // The disk of a removed node is gone, and with it the proof of its incarnation.
        findings.retain(|found| {
            found.invariant != Invariant::Mem3
                || found.nodes.iter().all(|id| world.hosts.contains(*id))
        });
        report.add("MEM-1 to MEM-4", checker.beliefs, labelled(world, findings));

        let results = world.hosts.running().map(|(id, label, process)| {
            let heard = self.checkers.processes.get(&id).map_or(0, |notes| notes.damaged_heard);
            let dropped = process.agent().membership().dropped();
            if heard == dropped {
                return None;
            }
            let subject = format!("{label}: has received damaged gossip");
            let found = format!("{dropped} messages dropped");
            Some(Violation::new(Invariant::Mem5, subject, found, heard))
        });
        report.add_each("MEM-5", results);
    }
}

/// ELECT-1 to ELECT-3: checks the leaders, and the promises in the logs of the running nodes.
fn check_elections(world: &World, report: &mut CheckReport) {
    let voters = &world.topology.record().voters;
    let leaders: Vec<_> = leaders(world).collect();

    let mut logs = 0;
    let mut disks = Vec::new();
    let mut behind = Vec::new();
    for (id, agent) in world.hosts.agents() {
        let Some(disk) = world.hosts.store(id).and_then(written_promises) else { continue };
        logs += 1;
        behind.extend(election::check_memory(id, promises_in_memory(agent), disk));
        // A voter that has lost its votes unnoticed is not at fault.
        let is_amnesiac = world.hosts.get(id).is_some_and(|host| host.has_lost_unnoticed);
        if voters.contains(&id) && !is_amnesiac {
            disks.push((id, disk));
        }
    }

    let findings = election::check_leaders(&leaders, voters.len(), &disks);
    report.add("ELECT-1", (leaders.len() + disks.len()) as u64, labelled(world, findings));
    report.add("ELECT-2", logs, labelled(world, behind));

    let electing = electing(world);
    let leaderless = election::check_elected(electing, leaders.len());
    report.add("ELECT-3", u64::from(!electing.is_empty()), labelled(world, leaderless));
}

/// MOVE-4 and MOVE-5: checks that the topologies of the nodes, and the newest one, follow from each
/// other.
fn check_chain(world: &World, report: &mut CheckReport) {
    // The newest topology comes last, so it replaces a node's record of the same epoch.
    let records = world
        .hosts
        .agents()
        .map(|(_, agent)| agent.adopted().record())
        .chain([world.topology.record()]);
    let mut chain = BTreeMap::new();
    chain.extend(records.map(|record| (record.epoch, record)));

    // The nodes may be several epochs apart. Only steps between consecutive epochs can be checked.
    let wrong =
        chain.values().filter_map(|record| wrong_step(record, chain.get(&record.epoch.next())?));
    report.add("MOVE-4, MOVE-5", chain.len() as u64, labelled(world, wrong));
}

fn labelled(world: &World, findings: impl IntoIterator<Item = Violation>) -> Vec<Violation> {
    findings
        .into_iter()
        .map(|finding| finding.with_labels(|node| world.hosts.label(node)))
        .collect()
}
