//! MEM-1 to MEM-5: compares each node's view of the others with the truth.

use std::collections::BTreeMap;

use super::Finding;
use crate::types::{NodeId, Time};

/// One member in the view of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberBelief {
    /// The member.
    pub node: NodeId,
    /// Its incarnation, according to the gossip.
    pub incarnation: u64,
    /// True if it is believed dead.
    pub is_dead: bool,
    /// True if it is believed up, or only suspected.
    pub is_up: bool,
}

/// The truth about the members, as three predicates on a node.
pub struct GroundTruth<R, W, G> {
    /// The member was removed, by a topology that the owner of the view has adopted.
    pub is_removed: R,
    /// The member has been up and reachable for longer than it takes to refute its death.
    pub is_well: W,
    /// The member has been down, without other faults, for longer than it takes to detect that.
    pub is_gone: G,
}

/// Checks views and gossip.
#[derive(Debug, Default)]
pub struct MembershipChecker {
    /// The highest incarnation seen on each node's disk.
    durable: BTreeMap<NodeId, u64>,
    /// The start time and the incarnation of each node when it last gossiped.
    announced: BTreeMap<NodeId, (Time, u64)>,
    /// The number of beliefs checked.
    pub beliefs: u64,
    /// The number of damaged messages checked (MEM-5).
    pub damaged: u64,
}

impl MembershipChecker {
    /// Notes that the disk of `node` holds `incarnation`.
    pub fn on_disk(&mut self, node: NodeId, incarnation: u64) {
        self.durable.insert(node, incarnation.max(self.durable(node)));
    }

    /// Returns the highest incarnation seen on the disk of `node`.
    pub fn durable(&self, node: NodeId) -> u64 {
        self.durable.get(&node).copied().unwrap_or_default()
    }

    /// Notes that `node` has an empty disk, so its incarnations begin anew.
    pub fn on_created(&mut self, node: NodeId) {
        self.announced.remove(&node);
    }

    /// Returns true if the last gossip of `node` had the same start time and incarnation.
    pub fn has_announced(&self, node: NodeId, started: Time, incarnation: u64) -> bool {
        self.announced.get(&node) == Some(&(started, incarnation))
    }

    /// MEM-3: checks that the incarnation which a node gossips never falls, and rises with each start.
    pub fn on_announced(&mut self, node: NodeId, started: Time, incarnation: u64) -> Option<Finding> {
        let (last_start, last) = self.announced.insert(node, (started, incarnation))?;
        let is_wrong = incarnation < last || (incarnation == last && started != last_start);
        let what = || format!("announces incarnation {incarnation}, but has already announced {last}");
        is_wrong.then(|| Finding::new("MEM-3", &[node], what()))
    }

    /// MEM-1 to MEM-4: checks the view of `observer`.
    pub fn on_view(
        &mut self,
        observer: NodeId,
        view: &[MemberBelief],
        truth: &GroundTruth<impl Fn(NodeId) -> bool, impl Fn(NodeId) -> bool, impl Fn(NodeId) -> bool>,
    ) -> Vec<Finding> {
        self.beliefs += view.len() as u64;
        let mut findings = Vec::new();
        for &MemberBelief { node, incarnation, is_dead, is_up } in view {
            let mut report = |invariant, what: &str| findings.push(Finding::new(invariant, &[observer, node], what));
            let durable = self.durable(node);
            if incarnation > durable {
                let what = format!(
                    "sees the node at incarnation {incarnation}, but that node never stored more than {durable}"
                );
                report("MEM-3", &what);
            }
            // A node that leaves stays in its own view until it is gone.
            if (truth.is_removed)(node) && node != observer {
                report("MEM-4", "has the removed node in its view");
            }
            if is_up && (truth.is_gone)(node) {
                report("MEM-1", "considers the node alive, but it has been down for longer than detection takes");
            }
            if is_dead && (truth.is_well)(node) {
                report("MEM-2", "considers the node dead, but it is healthy");
            }
        }
        findings
    }

    /// MEM-4: checks that these views are equal. Their nodes have had enough time to agree.
    pub fn on_calm(&mut self, views: &[(NodeId, Vec<MemberBelief>)]) -> Vec<Finding> {
        let Some(((one, expected), others)) = views.split_first() else { return Vec::new() };
        self.beliefs += views.len() as u64;
        let differing = others.iter().filter(|(_, view)| view != expected);
        differing.map(|(other, _)| Finding::new("MEM-4", &[*one, *other], "their views differ")).collect()
    }

    /// MEM-5: checks that `node` has dropped damaged gossip. `before` and `after` are its state and its count of
    /// dropped messages.
    pub fn on_damaged<T: PartialEq>(&mut self, node: NodeId, before: &(T, u64), after: &(T, u64)) -> Vec<Finding> {
        self.damaged += 1;
        let (state_before, dropped_before) = before;
        let (state_after, dropped_after) = after;

        let mut findings = Vec::new();
        if state_before != state_after {
            findings.push(Finding::new("MEM-5", &[node], "accepts damaged gossip"));
        }
        if *dropped_before + 1 != *dropped_after {
            findings.push(Finding::new("MEM-5", &[node], "does not count damaged gossip as dropped"));
        }
        findings
    }
}

#[cfg(test)]
mod tests;
