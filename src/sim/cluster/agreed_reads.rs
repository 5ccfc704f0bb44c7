//! [Agreed reads](kvsim_core::node::agreed_reads) in the simulator. The client calls the nodes
//! directly, so they take no virtual time, and reach both sides of a partition.

use std::collections::BTreeMap;

use kvsim_core::node::Replica;
use kvsim_core::node::agreed_reads::{AgreedRead, Answers, Question, ReplicaAccess, read_agreed};
use kvsim_core::types::{Key, Level, NodeId, Version};

use super::Cluster;
use crate::world::World;

impl Cluster {
    /// Calls [`read_agreed`] with the committed ring.
    #[doc(hidden)]
    pub fn read_agreed(&mut self, keys: &[Key], level: Option<Level>) -> Vec<Option<AgreedRead>> {
        let level = level.unwrap_or(self.world.config.levels.read);
        let topology = self.world.topology.clone();
        let reads = read_agreed(&mut self.world, topology.ring(), keys, level);

        // The check would take as long as the reads, so only a watched cluster has it.
        if let Some(observer) = &self.observers.outside {
            let has_held =
                |node, key: &Key, version: Version| observer.has_held(node, key, version);
            for (key, read) in keys.iter().zip(&reads) {
                let Some(read) = read else { continue };
                self.observers.checkers.on_agreed_read(&self.world, key, level, read, &has_held);
            }
        }
        reads
    }
}

impl ReplicaAccess for World {
    fn is_responsive(&self, node: NodeId) -> bool {
        let is_current = |replica: &Replica| replica.topology_epoch() == self.topology.epoch();
        self.is_responsive(node) && self.hosts.sound_replica(node).is_some_and(is_current)
    }

    fn ask(&mut self, questions: BTreeMap<NodeId, Vec<Question>>) -> BTreeMap<NodeId, Answers> {
        let epoch = self.topology.epoch();
        let answers = self.read_nodes(questions, |node, now, questions| {
            node.answer(now, epoch, questions, || false)
        });
        answers.into_iter().filter_map(|(id, answers)| Some((id, answers?))).collect()
    }
}
