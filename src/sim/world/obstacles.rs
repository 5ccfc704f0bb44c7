//! Reports what can keep requests and ring changes from succeeding.

use std::collections::BTreeSet;

use kvsim_core::protocol::election::ElectionOptions;
use kvsim_core::types::{Duration, NodeId, Time};

use super::World;
use crate::api::{NodeObstacles, Obstacles};

impl World {
    pub(crate) fn obstacles(&self, has_clients: bool) -> Obstacles {
        let missing_voters = self.missing_voters();
        let members = self.topology.record().survivors(&BTreeSet::new());
        let given_up = self.hosts.given_up();
        let partitioned_nodes: BTreeSet<NodeId> =
            self.network.cuts().iter().flat_map(|(from, to)| [*from, *to]).collect();

        let nodes = self.hosts.ids().map(|&id| {
            let name = self.hosts.name(id);
            NodeObstacles {
                is_member: members.iter().any(|member| member.id == id),
                is_down: self.hosts.is_down(id),
                is_given_up: given_up.contains(&name),
                is_paused: self.faults.is_paused(id),
                is_slow: self.faults.slowness(id) != 1.0,
                is_partitioned: partitioned_nodes.contains(&id),
                has_disk_fault: self.faults.has_disk_fault(id),
                has_failed_wal: self.hosts.wal_error(id).is_some(),
                has_real_disk_failure: self.hosts.has_real_disk_failure(id),
                disk_busy_for: self.disk_busy_for(id),
                is_missing_voter: missing_voters.contains(&id),
                has_lost_vote: self.hosts.has_lost_vote(id),
                name,
            }
        });
        Obstacles {
            has_clients,
            nodes: nodes.collect(),
            has_faults: !self.faults.are_off(&self.network),
            has_network_fault: !self.network.is_reliable(),
            has_slow_network: self.config.latency.p90() >= ElectionOptions::default().heartbeat,
            is_overloaded: self.config.capacity.is_some()
                && self.hosts.ids().any(|id| self.was_overloaded(*id, Time(0))),
            timeout: self.config.timeout,
        }
    }

    /// Returns the time until a node has finished its disk I/O. A commit or a read that began on a
    /// slow node can take minutes, and ending the fault does not shorten it.
    pub(super) fn disk_busy_for(&self, id: NodeId) -> Duration {
        let Some(process) = self.hosts.process(id) else { return Duration::ZERO };
        process.disk_idle_at.since(self.now)
    }
}
