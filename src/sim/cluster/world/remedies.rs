//! The commands that error hints suggest. Virtual time stands still at the prompt and the disks are
//! simulated, so the advice for real nodes ("wait", "check the disk") would not help.

use std::collections::BTreeSet;

use kvsim_core::types::{Duration, NodeId, Time};

use super::World;
use crate::api::{Absence, Error};

impl World {
    /// Adds the commands that bring the missing replicas back to the error of a request.
    pub(crate) fn with_remedy(&self, mut error: Error, coordinator: Option<NodeId>) -> Error {
        match &mut error {
            Error::NoQuorum { missing, remedy: remedy @ None, .. }
            | Error::NoMajority { missing, remedy: remedy @ None, .. }
            | Error::ReadTimeout { missing, remedy: remedy @ None, .. }
            | Error::WriteTimeout { missing, remedy: remedy @ None, .. }
            | Error::ReplicaDisks { missing, remedy, .. } => {
                *remedy = self.remedy(missing, coordinator)
            }
            Error::DiskFull { nodes, remedy } => {
                let missing =
                    Vec::from_iter(nodes.iter().map(|node| (node.clone(), Absence::DiskFull)));
                *remedy = self.remedy(&missing, coordinator);
            }
            _ => {}
        }
        error
    }

    /// Returns `None` if a real disk has failed, because no command helps then.
    fn remedy(&self, missing: &[(String, Absence)], coordinator: Option<NodeId>) -> Option<String> {
        let mut nodes =
            Vec::from_iter(missing.iter().filter_map(|(label, _)| self.find(label).ok()));
        if nodes.iter().any(|id| self.has_real_disk_failure(*id)) {
            return None;
        }

        let has = |cause| missing.iter().any(|(_, why)| *why == cause);
        // A slow coordinator makes every replica look slow.
        let is_slow =
            |id: &NodeId| self.faults.slowness(*id) != 1.0 || self.disk_seconds_left([id]) > 0;
        nodes.extend(coordinator.filter(|id| is_slow(id) && !nodes.contains(id)));
        let (advice, commands) = match self.commands_to_reach(&nodes, coordinator) {
            commands if !commands.is_empty() => ("bring the replicas back", commands),
            _ if has(Absence::Overloaded) => {
                ("lower the load or raise the capacity", "config capacity off".to_owned())
            }
            _ if !self.faults.is_network_reliable() => (
                "raise the timeout (config timeout 5s), or end the faults",
                "heal network".to_owned(),
            ),
            _ if has(Absence::NoAnswer) => {
                let seconds = self.config.timeout.as_micros() / Duration::SECOND.as_micros();
                ("raise the timeout", format!("config timeout {}s", 5 * seconds.max(1)))
            }
            _ => ("let the nodes catch up", "advance 5s".to_owned()),
        };
        Some(format!("{advice} (at the prompt: {commands})"))
    }

    /// Returns the commands after which a repair reaches the nodes that it has `skipped`.
    pub(crate) fn repair_remedy(&self, skipped: &BTreeSet<NodeId>) -> Option<String> {
        let nodes = Vec::from_iter(skipped.iter().copied());
        if nodes.is_empty() || nodes.iter().any(|id| self.has_real_disk_failure(*id)) {
            return None;
        }
        let peer = self
            .nodes
            .keys()
            .copied()
            .find(|peer| nodes.iter().any(|id| self.are_partitioned(*peer, *id)));
        let commands = self.commands_to_reach(&nodes, peer);
        Some(if commands.is_empty() { self.commands_to_settle() } else { commands })
    }

    /// Returns a line of commands that ends the faults of `nodes`, and their partitions from
    /// `peer`. It may be empty.
    pub(crate) fn commands_to_reach(&self, nodes: &[NodeId], peer: Option<NodeId>) -> String {
        let mut commands = Vec::new();
        // These come first: a restart needs its disk, and waits for the other nodes.
        if nodes.iter().any(|id| self.faults.has_disk_fault(*id)) {
            commands.push("heal disk".to_owned());
        }
        if nodes.iter().any(|id| peer.is_some_and(|peer| self.are_partitioned(peer, *id))) {
            commands.push("heal network".to_owned());
        }

        let given_up = self.given_up();
        for &id in nodes {
            let label = self.label(id);
            if self.faults.slowness(id) != 1.0 {
                commands.push(format!("slow {label} 1x"));
            }
            if self.faults.is_paused(id) {
                commands.push(format!("resume {label}"));
            }
            if !self.is_readable(id) && !given_up.contains(&label) {
                commands.push(format!("restart {label}"));
            }
        }
        if nodes.iter().any(|id| given_up.contains(&self.label(*id))) {
            commands.push(format!("removenode {} --force", given_up.join(" ")));
        }
        if let seconds @ 1.. = self.disk_seconds_left(nodes) {
            commands.push(format!("advance {}s", seconds + 1));
        }
        commands.join("; ")
    }

    /// Returns a line of commands for when no single node is to blame: it ends everything that can
    /// delay the running nodes, and gives them time to catch up.
    pub(crate) fn commands_to_settle(&self) -> String {
        let mut commands = Vec::new();
        if !self.faults.are_off() {
            commands.push("heal".to_owned());
        }
        if self.config.capacity.is_some()
            && self.nodes.keys().any(|id| self.was_overloaded(*id, Time(0)))
        {
            commands.push("config capacity off".to_owned());
        }
        // A node whose WAL has failed still gossips, but stores nothing before a restart.
        let stopped = self.labels_of(self.nodes.keys().filter(|id| self.wal_error(**id).is_some()));
        commands.extend(stopped.iter().map(|label| format!("restart {label}")));
        commands.push(format!("advance {}s", self.disk_seconds_left(self.nodes.keys()) + 10));
        commands.join("; ")
    }

    /// Returns the whole seconds until `nodes` have finished their disk I/O. A commit or a read
    /// that began on a slow node can take minutes, and ending the fault does not shorten it.
    pub(super) fn disk_seconds_left<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> u64 {
        let ends = nodes.into_iter().filter_map(|id| Some(self.process(*id)?.disk_idle_at)).max();
        ends.unwrap_or_default().since(self.now).as_micros() / Duration::SECOND.as_micros()
    }

    /// Returns true if the log of a node has stopped, and no injected fault explains that.
    pub(crate) fn has_real_disk_failure(&self, id: NodeId) -> bool {
        self.wal_error(id).is_some() && self.nodes.get(&id).is_some_and(|host| !host.had_disk_fault)
    }
}
