//! Injected faults: nodes that are down, and partitions.
//!
//! A fault only stops messages. A node that is down keeps its data, and looks like one that missed some writes. So no
//! fault, at any moment, can make an answer wrong; it only changes which calls succeed.
//!
//! Reachability is judged from the coordinator of an operation, or the leader of a ring change. A node that is down, or cut
//! off in both directions, is believed dead at once. A node that is cut off in one direction is not: a request to it may
//! arrive, and the answer be lost.

use std::collections::BTreeSet;

use crate::types::{NodeId, Partition};

/// The faults in force. Change them through [`InlineDriver::change_faults`](super::InlineDriver::change_faults).
#[derive(Clone, Debug, Default)]
pub struct InjectedFaults {
    down: BTreeSet<NodeId>,
    /// The nodes that are up again, but lack what they missed. They answer no reads.
    pub returning: BTreeSet<NodeId>,
    partitions: Vec<Partition>,
    /// The pairs (sender, receiver) whose messages the partitions drop.
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// The first of the nodes that reach the most others; `None` while all are down.
    pub(super) leader: Option<NodeId>,
}

impl InjectedFaults {
    /// Returns true if `node` was killed and not restarted.
    pub fn is_down(&self, node: NodeId) -> bool {
        self.down.contains(&node)
    }

    /// Returns true if `node` is up again, but lacks what it missed.
    pub fn is_returning(&self, node: NodeId) -> bool {
        self.returning.contains(&node)
    }

    /// Returns the partitions, the oldest first.
    pub fn partitions(&self) -> &[Partition] {
        &self.partitions
    }

    /// Returns true if messages from `from` to `to` are lost.
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cuts.contains(&(from, to))
    }

    /// Returns true if messages between the two are lost in at least one direction.
    pub fn are_parted(&self, one: NodeId, other: NodeId) -> bool {
        self.is_cut(one, other) || self.is_cut(other, one)
    }

    /// Returns true if `observer` believes that `node` is alive.
    pub fn is_believed_alive(&self, observer: NodeId, node: NodeId) -> bool {
        !(self.is_down(node) || self.is_cut(observer, node) && self.is_cut(node, observer))
    }

    /// Takes `node` down. Returns false if it was down already.
    pub fn kill(&mut self, node: NodeId) -> bool {
        self.returning.remove(&node);
        self.down.insert(node)
    }

    /// Brings `node` up again, as a returning node. Returns false if it was not down.
    pub fn restart(&mut self, node: NodeId) -> bool {
        self.down.remove(&node) && self.returning.insert(node)
    }

    /// Adds a partition, unless it is there already.
    pub fn part(&mut self, partition: Partition) {
        if !self.partitions.contains(&partition) {
            self.partitions.push(partition);
        }
    }

    /// Ends all partitions, and returns them.
    pub fn heal(&mut self) -> Vec<Partition> {
        std::mem::take(&mut self.partitions)
    }

    /// Forgets all but `nodes`, which must ascend, and updates the cuts and the leader. Returns `None` if no fault is left.
    pub(super) fn restricted_to(mut self, nodes: &[NodeId]) -> Option<InjectedFaults> {
        let sides = self.partitions.iter_mut().flat_map(|partition| &mut partition.sides);
        for set in sides.chain([&mut self.down, &mut self.returning]) {
            set.retain(|node| nodes.binary_search(node).is_ok());
        }
        self.partitions.retain(|partition| partition.sides.iter().all(|side| !side.is_empty()));
        if self.down.is_empty() && self.returning.is_empty() && self.partitions.is_empty() {
            return None;
        }
        self.cuts = self.partitions.iter().flat_map(Partition::cuts).collect();
        let up = || nodes.iter().copied().filter(|node| !self.is_down(*node));
        let leader = up().min_by_key(|node| up().filter(|other| self.are_parted(*node, *other)).count());
        Some(InjectedFaults { leader, ..self })
    }
}
