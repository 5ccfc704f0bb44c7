//! The preconditions of a leader's decisions in a ring change or a repair.
//!
//! | step | precondition | invariant |
//! |---|---|---|
//! | the next stage, or the new ring | a majority of the old and of the new owners of each moving range has confirmed the fence | MOVE-4 |
//! | giving up on a node, or leaving it out | some fault has hit it, the leader or the network | AV-2 |

use super::Watcher;
use super::availability::Impairment;
use super::votes::minority;
use crate::api::latency::Latency;
use crate::cluster::check::Checkers;
use crate::cluster::check::rules::Finding;
use crate::cluster::world::World;
use crate::protocol::ring_change::ChangeOutcome;
use crate::types::{Epoch, NodeId, Time};

impl Watcher {
    /// Checks the fence of the newest topology, whose successor `leader` has just committed.
    pub(super) fn check_fence(&self, world: &World, leader: NodeId) -> Option<Finding> {
        let (topology, epoch) = (&world.topology, world.topology.epoch());
        // The answers may have come before the watcher was turned on.
        self.moves.record(Epoch(epoch.0.checked_sub(1)?))?;
        if self.moves.record(epoch.next()).is_none() || self.moves.is_abort(epoch.next()) {
            return None;
        }

        // A forced removal may take away a majority of the old owners.
        let is_forced = !topology.record().dead.is_empty();
        let sets = topology.moves().iter().flat_map(|moved| [Some(&moved.new), (!is_forced).then_some(&moved.old)]);
        let has_confirmed = |node| self.fenced.get(&node).is_some_and(|fenced| *fenced >= epoch);
        let mut sets = sets.flatten().filter(|owners| !owners.is_empty());
        let (found, expected) = sets.find_map(|owners| minority(owners.as_slice(), "owners fenced", has_confirmed))?;
        Some(Finding::new("MOVE-4", &[leader], format!("ends the stage of epoch {}", epoch.0), found, expected))
    }
}

impl Checkers {
    /// Checks the nodes that `leader` has called silent in a change that began at the time `started`.
    pub fn check_silence(&mut self, world: &World, leader: NodeId, outcome: &ChangeOutcome, started: Time) {
        let Some(watcher) = &self.watcher else { return };
        let silent = match outcome {
            ChangeOutcome::Aborted { silent } => *silent,
            ChangeOutcome::Complete(moved) => {
                let Some(node) = moved.left_out.first() else { return };
                *node
            }
        };

        let is_calm = world.faults.delay_nothing() && world.network_sound_since().is_some_and(|since| since < started);
        let was_sound = |node| {
            let faults = [Impairment::Absent(node), Impairment::Disk(node), Impairment::Recovering(node)];
            world.process(node).is_some() && watcher.impairments.ended(&faults) < started
        };
        // The last node is also called silent if it stays because it has data.
        let has_peers = world.topology.nodes().len() > 1;
        if is_calm && has_peers && was_sound(silent) && was_sound(leader) && world.config.latency == Latency::NETWORK {
            let finding =
                Finding::new("AV-2", &[leader, silent], "calls a node silent", "no fault", "one during the change");
            self.violations.report(world, [finding]);
        }
    }
}
