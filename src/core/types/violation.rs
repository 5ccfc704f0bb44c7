//! The cluster's invariants, and the format in which checkers report violations.

use std::fmt::{self, Display};

use serde::{Serialize, Serializer};

use super::{NodeId, Time, named_enum};

/// A violation of an invariant. It is displayed as one sentence, which begins with the invariant's
/// name: `WAL-6 node1: had no disk fault: found a stopped wal, expected a working one`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// The nodes involved, starting with the one at fault.
    pub nodes: Vec<NodeId>,
    /// The rest of the sentence.
    pub what: String,
    /// The virtual time at which it happened, if that is known.
    pub at: Option<Time>,
    /// The name of each of the `nodes`.
    names: Vec<String>,
    /// The name of a check, if this entry summarizes violations that were omitted from its report.
    rest_of: Option<&'static str>,
}

impl Violation {
    /// Returns the violation `{subject}: found {found}, expected {expected}`.
    pub fn new(
        invariant: Invariant,
        subject: impl Display,
        found: impl Display,
        expected: impl Display,
    ) -> Violation {
        Violation::described(invariant, format!("{subject}: found {found}, expected {expected}"))
    }

    /// Returns a violation with a free-form message.
    pub fn described(invariant: Invariant, what: impl Into<String>) -> Violation {
        Violation {
            invariant,
            nodes: Vec::new(),
            what: what.into(),
            at: None,
            names: Vec::new(),
            rest_of: None,
        }
    }

    /// Returns a summary that replaces this violation and `others` more from the same `check`.
    #[doc(hidden)]
    pub fn with_others(self, check: &'static str, others: usize) -> Violation {
        let what = format!("and {} more like this", others + 1);
        Violation { rest_of: Some(check), ..Violation::described(self.invariant, what) }
    }

    /// Sets the nodes. They are displayed as numbers until they
    /// [have names](Violation::with_labels).
    pub fn by(self, nodes: &[NodeId]) -> Violation {
        Violation { nodes: nodes.to_vec(), ..self }.with_labels(|node| node.0.to_string())
    }

    /// Gives each node its name. Most checkers know only the ids.
    pub fn with_labels(self, name_of: impl Fn(NodeId) -> String) -> Violation {
        Violation { names: self.nodes.iter().copied().map(name_of).collect(), ..self }
    }

    /// Sets the time at which it happened.
    pub fn happened_at(self, time: Time) -> Violation {
        Violation { at: Some(time), ..self }
    }

    /// Begins the sentence with a `circumstance`, such as `after a repair`.
    pub fn in_context(self, circumstance: impl Display) -> Violation {
        Violation { what: format!("{circumstance}, {}", self.what), ..self }
    }
}

impl Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.rest_of.unwrap_or(self.invariant.name()))?;
        if !self.names.is_empty() {
            write!(f, "{}: ", self.names.join(", "))?;
        }
        f.write_str(&self.what)
    }
}

impl Serialize for Violation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

named_enum! {
    /// A rule that every run must obey. `kvsim guide testing` explains each under its name.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub enum Invariant {
        /// The ring does not depend on the order in which its members joined.
        Ring1 = "RING-1",
        /// Each key has as many owners as it should.
        Ring2 = "RING-2",
        /// Each key has the owners that a naive search finds.
        Ring3 = "RING-3",
        /// A node that joins is the only new owner of any token.
        Ring4 = "RING-4",
        /// Each node's share is within the expected bounds.
        Ring5 = "RING-5",
        /// A node is a replica only of the ranges that it owns.
        Ring6 = "RING-6",
        /// A node adopts only committed topologies.
        Ring7 = "RING-7",
        /// The next start will find this data directory.
        File1 = "FILE-1",
        /// A node's table matches its WAL.
        Wal3 = "WAL-3",
        /// Only faults corrupt a WAL.
        Wal4 = "WAL-4",
        /// Only faults stop a WAL.
        Wal6 = "WAL-6",
        /// A node's cache matches its table.
        Cache1 = "CACHE-1",
        /// During a ring change, a write reaches a quorum of both rings.
        Move1 = "MOVE-1",
        /// The new owners have copied an acknowledged write before they serve reads.
        Move2 = "MOVE-2",
        /// An old owner discards only what the new ones hold.
        Move3 = "MOVE-3",
        /// A ring change goes through its stages, and ends with the old ring or the new one.
        Move4 = "MOVE-4",
        /// Only one ring change runs at a time.
        Move5 = "MOVE-5",
        /// Every key is on as many nodes as it should be, and on no others.
        Move6 = "MOVE-6",
        /// Every acknowledged write is present or was overwritten.
        Kv1 = "KV-1",
        /// A replica keeps every write that it acknowledges.
        Kv2 = "KV-2",
        /// No read at a majority misses a write that a majority has acknowledged.
        Kv3 = "KV-3",
        /// Every value was written by a client, and is shown until it expires.
        Kv4 = "KV-4",
        /// Quorum reads and writes are linearizable.
        Kv5 = "KV-5",
        /// No node holds a write that was reported as failed.
        Kv6 = "KV-6",
        /// A deleted value does not come back.
        Kv7 = "KV-7",
        /// A replica's version never decreases.
        Kv9 = "KV-9",
        /// With correct clocks no acknowledged write is hidden by an older one.
        Kv10 = "KV-10",
        /// Every client gets its response within its timeout.
        Kv11 = "KV-11",
        /// A response is consistent with the replicas' replies.
        Kv13 = "KV-13",
        /// Updates are linearizable together with puts and gets.
        Kv14 = "KV-14",
        /// Transactions are strictly serializable.
        Kv15 = "KV-15",
        /// An operation with enough replicas succeeds.
        Av1 = "AV-1",
        /// A healed cluster recovers by itself.
        Av2 = "AV-2",
        /// Without faults an operation is fast.
        Av3 = "AV-3",
        /// After the last fault and conflict, a load below the capacity is served again at the
        /// usual cost.
        Av4 = "AV-4",
        /// The same seed gives the same run.
        Det1 = "DET-1",
        /// A repair never lowers a version.
        Rep1 = "REP-1",
        /// After a complete repair the replicas are equal.
        Rep2 = "REP-2",
        /// A read repairs the replicas of its key.
        Rep3 = "REP-3",
        /// Counters that are kept in different places agree.
        Stat1 = "STAT-1",
        /// Every hint is counted once, and a delivered one has arrived.
        Hint1 = "HINT-1",
        /// A hint targets a replica of its key, and delivers the write.
        Hint2 = "HINT-2",
        /// A hint is sent as soon as it can be.
        Hint3 = "HINT-3",
        /// A term has one leader, and an epoch one topology.
        Elect1 = "ELECT-1",
        /// A term never decreases, and an old leader has no effect.
        Elect2 = "ELECT-2",
        /// A healthy majority has a leader.
        Elect3 = "ELECT-3",
        /// No membership view shows a node as up once it has been down long enough.
        Mem1 = "MEM-1",
        /// A node that is up and reachable is not declared dead.
        Mem2 = "MEM-2",
        /// Only a node itself raises its incarnation.
        Mem3 = "MEM-3",
        /// Membership views agree, and none contains a removed node.
        Mem4 = "MEM-4",
        /// Corrupt gossip is dropped.
        Mem5 = "MEM-5",
        /// Gossip and membership events are accurate.
        Mem6 = "MEM-6",
        /// No code panics. A campaign reports a panic as a violation of this.
        Panic = "PANIC",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violation_is_one_sentence() {
        let plain = || Violation::new(Invariant::Kv2, "a write", 1, 2);
        assert_eq!(plain().to_string(), "KV-2 a write: found 1, expected 2");
        assert_eq!(
            plain().in_context("after a read").to_string(),
            "KV-2 after a read, a write: found 1, expected 2"
        );

        let by_two = plain().by(&[NodeId(3), NodeId(1)]);
        assert_eq!(by_two.to_string(), "KV-2 3, 1: a write: found 1, expected 2");
        let named = by_two.with_labels(|node| format!("node{}", node.0));
        assert_eq!(named.to_string(), "KV-2 node3, node1: a write: found 1, expected 2");
        assert_eq!(
            named.with_others("KV-1, KV-2", 4).to_string(),
            "KV-1, KV-2 and 5 more like this"
        );
    }
}
