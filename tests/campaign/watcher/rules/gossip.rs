//! MEM-3: a node's incarnation never falls. MEM-5: damaged gossip changes nothing.

use std::collections::BTreeMap;

use kvsim_core::types::{Invariant, NodeId, Time, Violation};

/// Checks gossip, message by message.
#[derive(Debug, Default)]
pub struct GossipChecker {
    /// The start time and the incarnation of each node when it last gossiped.
    announced: BTreeMap<NodeId, (Time, u64)>,
    /// The number of damaged messages checked (MEM-5).
    pub damaged: u64,
}

impl GossipChecker {
    /// Notes that `node` has an empty disk, so its incarnations begin anew.
    pub fn on_created(&mut self, node: NodeId) {
        self.announced.remove(&node);
    }

    /// Returns true if the last gossip of `node` had the same start time and incarnation.
    pub fn has_announced(&self, node: NodeId, started: Time, incarnation: u64) -> bool {
        self.announced.get(&node) == Some(&(started, incarnation))
    }

    /// MEM-3: checks that the incarnation which a node gossips never falls, and rises with each
    /// start.
    pub fn on_announced(
        &mut self,
        node: NodeId,
        started: Time,
        incarnation: u64,
    ) -> Option<Violation> {
        let (last_start, last) = self.announced.insert(node, (started, incarnation))?;
        let is_wrong = incarnation < last || (incarnation == last && started != last_start);
        if !is_wrong {
            return None;
        }
        let subject = "announces its incarnation";
        let lowest = if started == last_start { "at least" } else { "more than" };
        let expected = format!("{lowest} {last}, which it announced before");
        Some(Violation::new(Invariant::Mem3, subject, incarnation, expected).by(&[node]))
    }

    /// MEM-5: checks that `node` has dropped damaged gossip. `before` and `after` are its state and
    /// its count of dropped messages.
    pub fn on_damaged<T: PartialEq>(
        &mut self,
        node: NodeId,
        before: &(T, u64),
        after: &(T, u64),
    ) -> Vec<Violation> {
        self.damaged += 1;
        let (state_before, dropped_before) = before;
        let (state_after, dropped_after) = after;

        let mut findings = Vec::new();
        let subject = "receives damaged gossip";
        if state_before != state_after {
            findings.push(
                Violation::new(Invariant::Mem5, subject, "a change of its state", "none")
                    .by(&[node]),
            );
        }
        if *dropped_before + 1 != *dropped_after {
            let found = format!("{dropped_after} messages counted as dropped");
            findings.push(
                Violation::new(Invariant::Mem5, subject, found, *dropped_before + 1).by(&[node]),
            );
        }
        findings
    }
}

#[cfg(test)]
mod tests;
