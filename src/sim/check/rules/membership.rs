//! Checks each node's *view*, its gossip-based beliefs about the members, against the true state:
//!
//! - MEM-1: A node that has been down long enough is not believed to be up.
//! - MEM-2: A healthy, reachable node is not believed to be dead.
//! - MEM-3: No view has a higher incarnation of a node than that node has stored.
//! - MEM-4: A removed node is in no view, and all views agree once gossip has had time to spread.
//!
//! The caller first reports each disk with [`MembershipChecker::on_disk`], then passes the views.

use std::collections::BTreeMap;
use std::fmt;

use kvsim_core::types::{Invariant, NodeId, Violation};

/// One member in the view of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberBelief {
    /// The member.
    pub node: NodeId,
    /// Its incarnation, according to the gossip.
    pub incarnation: u64,
    /// True if it is believed dead.
    pub is_dead: bool,
    /// True if it is believed up, or only suspected. A member that is leaving is neither up nor
    /// dead.
    pub is_up: bool,
}

impl fmt::Display for MemberBelief {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_dead {
            "dead"
        } else if self.is_up {
            "up"
        } else {
            "leaving"
        };
        write!(f, "node {} {state} at incarnation {}", self.node.0, self.incarnation)
    }
}

/// The truth about the members, for the *observer* whose view is checked. Each field is a predicate
/// on a member's id.
pub struct GroundTruth<R, W, G> {
    /// The observer has adopted a topology that removes the member.
    pub is_removed: R,
    /// The member has been up and reachable for longer than it takes to refute its death.
    pub is_well: W,
    /// The member has been down, without other faults, for longer than it takes to detect that.
    pub is_gone: G,
}

/// Checks membership views, and remembers the incarnations that the nodes have stored.
#[derive(Debug, Default)]
pub struct MembershipChecker {
    /// The highest incarnation seen on each node's disk.
    durable: BTreeMap<NodeId, u64>,
    /// The number of beliefs checked.
    pub beliefs: u64,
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

    /// Checks the view of `observer` against the true state.
    pub fn on_view(
        &mut self,
        observer: NodeId,
        view: &[MemberBelief],
        truth: &GroundTruth<
            impl Fn(NodeId) -> bool,
            impl Fn(NodeId) -> bool,
            impl Fn(NodeId) -> bool,
        >,
    ) -> Vec<Violation> {
        self.beliefs += view.len() as u64;
        let mut findings = Vec::new();
        for &MemberBelief { node, incarnation, is_dead, is_up } in view {
            let mut report = |invariant: Invariant, found: &str, expected: &str| {
                // The violation names two nodes: first the observer, then the member.
                let subject = "the first node's view of the second";
                let violation = Violation::new(invariant, subject, found, expected);
                findings.push(violation.by(&[observer, node]));
            };

            let durable = self.durable(node);
            if incarnation > durable {
                let expected = format!("at most {durable}, the highest that it has stored");
                report(Invariant::Mem3, &format!("incarnation {incarnation}"), &expected);
            }
            // A node that leaves stays in its own view until it is gone.
            if (truth.is_removed)(node) && node != observer {
                report(Invariant::Mem4, "a member", "none, since it was removed");
            }
            if is_up && (truth.is_gone)(node) {
                let expected = "dead, since it has been down for longer than detection takes";
                report(Invariant::Mem1, "it alive", expected);
            }
            if is_dead && (truth.is_well)(node) {
                report(Invariant::Mem2, "it dead", "alive, since it is healthy");
            }
        }
        findings
    }

    /// MEM-4: checks that the views of these nodes are equal. Call it only when the cluster is
    /// *calm*: gossip has had time to spread the last change.
    pub(crate) fn on_calm(&mut self, views: &[(NodeId, Vec<MemberBelief>)]) -> Vec<Violation> {
        let Some(((first_node, first_view), others)) = views.split_first() else {
            return Vec::new();
        };
        self.beliefs += views.len() as u64;

        let mut findings = Vec::new();
        for (node, view) in others {
            if view != first_view {
                findings.push(first_difference([*first_node, *node], first_view, view));
            }
        }
        findings
    }
}

/// MEM-4: describes the first member on which the views of two `nodes` differ.
fn first_difference(
    nodes: [NodeId; 2],
    first: &[MemberBelief],
    second: &[MemberBelief],
) -> Violation {
    let index = first.iter().zip(second).take_while(|(one, other)| one == other).count();
    let belief = |view: &[MemberBelief]| match view.get(index) {
        Some(belief) => belief.to_string(),
        None => "no further member".to_owned(),
    };
    let found = format!("{} in the second view", belief(second));
    let expected = format!("{}, as in the first", belief(first));
    Violation::new(Invariant::Mem4, "have had time to agree on the members", found, expected)
        .by(&nodes)
}

#[cfg(test)]
mod tests;
