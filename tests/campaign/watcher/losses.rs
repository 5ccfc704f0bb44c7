//! Notes the faults and commands that may take writes, votes or incarnations, so that no check asks
//! for those.

use kvsim_core::ring::topology::Topology;
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{NodeId, Time};
use kvsim_sim::check::truth::abandons_next_ring;
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::world::observation::Crash;

use super::Watcher;

impl Watcher {
    /// See [`Watch::linearizable_since`](super::Watch::linearizable_since).
    pub fn linearizable_since(&self, world: &WorldView) -> Time {
        if world.hosts.ids().any(|node| self.is_damaged(*node))
            || may_remove_writes(world, world.topology)
        {
            return Time::NEVER;
        }
        self.last_loss
            .max(world.topology.record().cleared_before.time)
            .max(world.versions_right_since())
    }

    pub fn before_crash(&mut self, world: &WorldView, crash: Crash) {
        if crash != Crash::Kill && world.config.sync != SyncPolicy::Always {
            self.last_loss = world.now;
        }
    }

    pub fn before_damage(&mut self, world: &WorldView, node: NodeId) {
        // Other nodes may remember the incarnation that the disk is about to lose.
        self.memberships.on_disk(node, world.incarnation_on_disk(node).unwrap_or_default());
        self.gossip.on_created(node);
    }

    /// Notes the votes that a restarted node has lost to a corrupt disk.
    pub fn note_lost_votes(&mut self, world: &WorldView, node: NodeId, is_unaware: bool) {
        if is_unaware {
            self.elections.on_lost(node);
        } else if world.hosts.has_lost_vote(node) {
            self.elections.on_forgotten(node);
        }
    }

    pub fn before_removal(&mut self, world: &WorldView, node: NodeId) {
        if world.is_given_up(node) {
            self.written_off.insert(node);
        }
        if self.is_damaged(node) {
            self.last_loss = world.now;
        }
        // The faults of the host have just ended.
        self.on_faults_changed(world);
    }

    /// Notes a forced removal or a clear that the successor of the topology `before` completes.
    pub fn on_topology_changed(&mut self, world: &WorldView, before: &Topology) {
        if may_remove_writes(world, before)
            || abandons_next_ring(before, world.topology)
            || before.record().cleared_before < world.topology.record().cleared_before
        {
            self.last_loss = world.now;
        }
    }
}

/// Returns true if `topology` removes nodes by force that may have all durable copies of an
/// acknowledged write.
fn may_remove_writes(world: &WorldView, topology: &Topology) -> bool {
    let is_on_two_disks = world.config.sync == SyncPolicy::Always && topology.record().replicas > 1;
    topology.record().dead.len() > usize::from(is_on_two_disks)
}
