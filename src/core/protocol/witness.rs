//! Detects a node whose WAL was rolled back, for example because its directory was restored from a
//! backup.
//!
//! Such a WAL is intact, so the node cannot detect the loss itself, but its peers can. Every
//! message carries a *claim* with two *marks*: how far the sender's WAL was synced at startup, and
//! how far it is synced now. A *witness* is any peer that remembers the highest mark of a node.
//!
//! For example, a witness sees a node reach mark 50. The node then starts from a backup, in a new
//! *run*, at mark 30. The witness now ignores the node's messages, and reports the rollback to
//! it. Active Directory detects a "USN rollback" in the same way.
//!
//! # Caveats
//! - Until it reaches a witness, the node serves its old data. It therefore gossips to several
//!   nodes at startup.
//! - A rollback goes undetected if it affects all nodes, or if nothing was synced between the
//!   backup and the last message.
//! - A recovering node makes no claim: it knows that it has lost data. The *restore*, in which it
//!   gets that data back from other replicas, raises the epoch. So its next claim is above all
//!   earlier ones.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::{Epoch, NodeId, RunId};

/// The synced position of a WAL. It never decreases unless synced records are lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct WalMark {
    /// The epoch of the last topology. It comes first, because sequence numbers start lower in a
    /// rebuilt WAL.
    pub epoch: Epoch,
    /// The last sequence number.
    pub sequence: u64,
}

/// A node's statement about its own WAL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WalClaim {
    /// The mark at the start of this run, or at the end of its restore.
    pub first: WalMark,
    /// The current mark.
    pub synced: WalMark,
}

/// The highest mark that each node has claimed, with the run that claimed it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Witness(BTreeMap<NodeId, (RunId, WalMark)>);

impl Witness {
    /// Returns `true` if an earlier run of `node` had synced past the position at which `run`
    /// started.
    pub(crate) fn disproves(&self, node: NodeId, run: RunId, claim: &WalClaim) -> bool {
        let Some((last_run, highest_mark)) = self.0.get(&node) else { return false };
        *last_run != run && claim.first < *highest_mark
    }

    /// Remembers that the WAL of `node` has reached `mark` in `run`.
    pub fn observe(&mut self, node: NodeId, run: RunId, mark: WalMark) {
        let (last_run, highest_mark) = self.0.entry(node).or_insert((run, mark));
        // A lower mark comes from a delayed message.
        if mark >= *highest_mark {
            *last_run = run;
            *highest_mark = mark;
        }
    }

    /// Returns the highest mark of `node`.
    pub(crate) fn mark(&self, node: NodeId) -> Option<WalMark> {
        self.0.get(&node).map(|(_, mark)| *mark)
    }

    /// Returns the highest epoch of any mark.
    pub(crate) fn newest_epoch(&self) -> Epoch {
        self.0.values().map(|(_, mark)| mark.epoch).max().unwrap_or_default()
    }

    /// Keeps only the nodes for which `keep` returns true.
    pub fn retain(&mut self, keep: impl Fn(NodeId) -> bool) {
        self.0.retain(|node, _| keep(*node));
    }

    /// Serializes the marks: one line per node, with its id, run, epoch and sequence number.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        for (node, (run, mark)) in &self.0 {
            text += &format!("{} {} {} {}\n", node.0, run.0, mark.epoch.0, mark.sequence);
        }
        text
    }

    /// Parses the saved form. An invalid line is skipped.
    pub fn from_text(text: &str) -> Witness {
        Witness(text.lines().filter_map(parse_line).collect())
    }
}

/// Parses one line of [`Witness::to_text`].
fn parse_line(line: &str) -> Option<(NodeId, (RunId, WalMark))> {
    let numbers: Vec<u64> = line.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
    let [node, run, epoch, sequence] = numbers[..] else { return None };

    let node = NodeId(node.try_into().ok()?);
    let mark = WalMark { epoch: Epoch(epoch), sequence };
    Some((node, (RunId(run), mark)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);

    fn mark(epoch: u64, sequence: u64) -> WalMark {
        WalMark { epoch: Epoch(epoch), sequence }
    }

    fn disproves(witness: &Witness, run: u64, first: WalMark) -> bool {
        witness.disproves(NODE, RunId(run), &WalClaim { first, synced: mark(9, 999) })
    }

    #[test]
    fn run_below_highest_mark_is_disproved() {
        let mut witness = Witness::default();
        assert!(!disproves(&witness, 1, mark(1, 1)), "nothing is known");
        witness.observe(NODE, RunId(1), mark(3, 50));
        witness.observe(NODE, RunId(1), mark(3, 40));
        assert!(!disproves(&witness, 1, mark(3, 10)), "the same run began earlier");
        assert!(disproves(&witness, 2, mark(3, 49)));
        assert!(disproves(&witness, 2, mark(2, 60)));
        assert!(!disproves(&witness, 2, mark(3, 50)));
        assert!(!disproves(&witness, 2, mark(4, 5)), "a rebuilt log is shorter");
        witness.observe(NODE, RunId(2), mark(3, 50));
        assert!(!disproves(&witness, 2, mark(3, 10)), "the newer run takes over at an equal mark");
        witness.retain(|node| node != NODE);
        assert_eq!(witness.mark(NODE), None);
    }

    #[test]
    fn marks_round_trip_through_text() {
        let mut witness = Witness::default();
        witness.observe(NODE, RunId(u64::MAX), mark(3, 50));
        assert_eq!(
            Witness::from_text(&format!("x\n1 2 3\n{}4294967296 1 1 1", witness.to_text())),
            witness
        );
    }
}
