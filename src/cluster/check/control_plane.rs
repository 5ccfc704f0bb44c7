//! ELECT, MEM and MOVE on the present state: compares the promises on disks with those in memory, views with the truth,
//! and topologies with each other. It also reports how much the [observer](crate::cluster::check::observer) has checked.

use std::collections::BTreeMap;

use super::checkers::written_promises;
use super::observer::{believed, is_removed, voter_state};
use super::rules::membership::{GroundTruth, MembershipChecker};
use super::rules::moves::wrong_step;
use super::rules::{Finding, election};
use crate::api::CheckReport;
use crate::cluster::Cluster;
use crate::cluster::world::World;
use crate::storage::store::Store;

impl Cluster {
    pub(super) fn check_control_plane(&self, report: &mut CheckReport) {
        self.world.check_elections(report);
        self.check_views(report);
        self.world.check_chain(report);

        let Some(observer) = &self.observers.checkers.observer else { return };
        let values = &self.observers.checkers.values;
        let losses = self.world.nodes.keys().flat_map(|node| self.observers.checkers.losses_of(&self.world, *node));
        report.violations.extend(self.world.sentences(losses));
        report.checked.extend([
            ("watched", observer.memberships.beliefs),
            ("watched ELECT-1", observer.elections.promises),
            ("watched ELECT-2", observer.elections.stale),
            ("watched MEM-5", observer.memberships.damaged),
            ("watched KV-2", values.writes),
            ("watched KV-6, KV-9, REP-1", values.merges),
            ("watched MOVE-1", observer.moves.writes),
            ("watched MOVE-2", observer.moves.copied),
            ("watched MOVE-3", observer.moves.dropped),
            ("watched MOVE-4, MOVE-5", observer.moves.agreed),
        ]);
    }

    /// MEM-1 to MEM-5: checks the view of each node.
    fn check_views(&self, report: &mut CheckReport) {
        let mut checker = MembershipChecker::default();
        for (&id, host) in self.world.nodes.iter() {
            let is_full = host.full_disk().is_some();
            let logged =
                if is_full { self.world.incarnation_on_disk(id) } else { self.world.store(id).map(Store::incarnation) };
            // The log of a node that is down may hold any incarnation.
            checker.on_disk(id, logged.unwrap_or(u64::MAX));
            // Other nodes may remember an incarnation from a disk that was corrupted or removed since.
            checker.on_disk(id, self.observers.checkers.had_incarnations.get(&id).copied().unwrap_or_default());
        }

        // Views must be equal only after gossip has had time to spread the last change.
        let is_calm = self.world.has_passed(self.world.faults.last_disruption, self.world.belief_bound())
            && self.ring_change().is_none();
        let mut findings = Vec::new();
        let mut calm_views = Vec::new();
        for (id, agent) in self.world.agents() {
            let is_removed = |node| is_removed(agent.adopted(), node);
            let mut view = believed(agent, self.world.monotonic());
            // A node that is joining or about to go may have no log.
            view.retain(|belief| self.world.nodes.contains_key(&belief.node) || is_removed(belief.node));

            let is_well = |node| self.world.is_well(id, node);
            let is_gone = |node| self.world.is_gone(id, node);
            findings.extend(checker.on_view(id, &view, &GroundTruth { is_removed, is_well, is_gone }));
            if is_calm && self.world.is_well(id, id) {
                calm_views.push((id, view));
            }
        }
        findings.extend(checker.on_calm(&calm_views));
        // The disk of a removed node is gone, and with it the proof of its incarnation.
        findings.retain(|found| {
            found.invariant != "MEM-3" || found.nodes.iter().all(|id| self.world.nodes.contains_key(id))
        });
        report.add("MEM-1 to MEM-4", checker.beliefs, self.world.sentences(findings));

        let results = self.world.running().map(|(id, label, process)| {
            let heard = self.observers.checkers.processes.get(&id).map_or(0, |notes| notes.damaged_heard);
            let dropped = process.agent().membership().dropped();
            (heard != dropped).then(|| format!("MEM-5 {label}: received {heard} damaged messages, dropped {dropped}"))
        });
        report.add_each("MEM-5", results);
    }
}

impl World {
    /// ELECT-1 to ELECT-3: checks the leaders, and the promises in the logs of the running nodes.
    fn check_elections(&self, report: &mut CheckReport) {
        let voters = &self.topology.record().voters;
        let leaders = Vec::from_iter(self.leaders());

        let mut logs = 0;
        let mut disks = Vec::new();
        let mut behind = Vec::new();
        for (id, agent) in self.agents() {
            let Some(disk) = self.store(id).and_then(written_promises) else { continue };
            logs += 1;
            behind.extend(election::check_memory(id, voter_state(agent).promised, disk));
            // A voter that has lost its votes unnoticed is not at fault.
            let is_amnesiac = self.nodes.get(&id).is_some_and(|host| host.has_lost_unnoticed);
            if voters.contains(&id) && !is_amnesiac {
                disks.push((id, disk));
            }
        }

        let findings = election::check_leaders(&leaders, voters.len(), &disks);
        report.add("ELECT-1", (leaders.len() + disks.len()) as u64, self.sentences(findings));
        report.add("ELECT-2", logs, self.sentences(behind));

        let electing = self.electing();
        let leaderless = election::check_elected(electing, leaders.len());
        report.add("ELECT-3", u64::from(!electing.is_empty()), self.sentences(leaderless));
    }

    /// MOVE-4 and MOVE-5: checks that the topologies of the nodes, and the newest one, follow from each other.
    fn check_chain(&self, report: &mut CheckReport) {
        // The newest topology comes last, so it replaces a node's record of the same epoch.
        let records = self.agents().map(|(_, agent)| agent.adopted().record()).chain([self.topology.record()]);
        let mut chain = BTreeMap::new();
        chain.extend(records.map(|record| (record.epoch, record)));

        // The nodes may be several epochs apart. Only steps between consecutive epochs can be checked.
        let wrong = chain.values().filter_map(|record| wrong_step(record, chain.get(&record.epoch.next())?));
        report.add("MOVE-4, MOVE-5", chain.len() as u64, wrong.map(|(invariant, what)| format!("{invariant} {what}")));
    }

    fn sentences(&self, findings: impl IntoIterator<Item = Finding>) -> Vec<String> {
        findings.into_iter().map(|finding| finding.describe(|node| self.label(node))).collect()
    }
}
