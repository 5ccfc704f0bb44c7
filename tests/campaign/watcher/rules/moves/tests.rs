//! Each test breaks a rule that the checker must detect.

use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Key, Time};

use super::*;

fn members(ids: &[u32]) -> Vec<Member> {
    ids.iter().map(|id| Member::new(NodeId(*id), format!("n{id}"), 8)).collect()
}

/// Epoch `epoch` of a ring of `now`, which changes to the ring of the other ones.
fn record(epoch: u64, now: &[u32], change: Option<(Stage, &[u32])>) -> TopologyRecord {
    let mut record = Topology::empty(2, 8).record().clone();
    (record.epoch, record.next_node, record.members) = (Epoch(epoch), NodeId(9), members(now));
    record.change = change.map(|(stage, ids)| (stage, members(ids)));
    record
}

fn invariants(findings: impl IntoIterator<Item = Violation>) -> Vec<&'static str> {
    findings.into_iter().map(|finding| finding.invariant.name()).collect()
}

const VERSION: Version = Version { time: Time(5), coordinator: NodeId(1), counter: 0 };

fn begin(record: &TopologyRecord) -> RebalanceChecker {
    let mut checker = RebalanceChecker::default();
    checker.insert(record);
    checker
}

fn claim(key: &Key) -> QuorumClaim<'_> {
    QuorumClaim { node: NodeId(1), key, version: VERSION, epoch: Epoch(4), level: Level::Quorum }
}

#[test]
fn topologies_form_one_chain() {
    let mut checker = begin(&record(4, &[1, 2], None));
    let next = record(5, &[1, 2], Some((Stage::Fencing, &[1, 2, 3])));

    assert_eq!(checker.on_agreed(NodeId(1), &next), None);
    assert_eq!(checker.on_agreed(NodeId(2), &next), None, "another hears of it");
    assert_eq!(checker.record(Epoch(5)), Some(&next));

    assert_eq!(
        invariants(checker.on_agreed(NodeId(2), &record(5, &[1, 2], None))),
        ["ELECT-1"],
        "two of one epoch"
    );
    assert_eq!(
        checker.on_agreed(NodeId(1), &record(3, &[1], None)),
        None,
        "from before the checker began"
    );

    assert_eq!(checker.on_agreed(NodeId(1), &record(6, &[1, 2], None)), None);
    assert!(checker.is_abort(Epoch(6)));
    assert!(!checker.is_abort(Epoch(5)));
    assert_eq!(checker.agreed, 5);
}

#[test]
fn write_needs_quorum_in_both_sets() {
    let mut checker = begin(&record(4, &[1, 2], Some((Stage::Copying, &[3, 4]))));
    let key = Key::new(*b"key").unwrap();

    let write = claim(&key);
    assert!(checker.on_acknowledged(&write, |_| true).is_empty());
    assert_eq!(
        invariants(checker.on_acknowledged(&write, |node| node.0 <= 2)),
        ["MOVE-1"],
        "the new ones lack it"
    );
    assert_eq!(
        invariants(checker.on_acknowledged(&write, |node| node.0 != 1)),
        ["MOVE-1"],
        "one old one does"
    );

    let one = QuorumClaim { level: Level::One, ..write };
    assert!(checker.on_acknowledged(&one, |node| node.0 % 2 == 0).is_empty());
    assert_eq!(checker.writes, 4);

    checker.insert(&record(4, &[1, 2], Some((Stage::Retiring, &[3, 4]))));
    assert!(checker.on_acknowledged(&write, |_| false).is_empty(), "only the new ones count");
}

#[test]
fn drop_requires_durable_receivers() {
    let key = Key::new(*b"key").unwrap();
    let copy = claim(&key);
    let mut checker = begin(&record(4, &[1, 2], Some((Stage::Retiring, &[3, 4]))));
    assert_eq!(checker.on_dropped(&copy, |_| true), None);
    assert_eq!(
        invariants(checker.on_dropped(&copy, |node| node.0 == 3)),
        ["MOVE-3"],
        "not durable"
    );
    let early = QuorumClaim { epoch: Epoch(5), ..copy };
    assert_eq!(invariants(checker.on_dropped(&early, |_| true)), ["MOVE-3"], "not agreed on");
    checker.insert(&record(4, &[1, 2], Some((Stage::ReadBoth, &[3, 4]))));
    assert_eq!(invariants(checker.on_dropped(&copy, |_| true)), ["MOVE-3"], "it is still read");
    assert_eq!(checker.dropped, 4);
}

/// A discard may arrive long after it was sent, when the new owners of that time have handed the
/// range on.
#[test]
fn late_drop_is_judged_by_the_owners_that_serve_reads() {
    let key = Key::new(*b"key").unwrap();
    let copy = claim(&key);
    let mut checker = begin(&record(4, &[1, 2], Some((Stage::Retiring, &[3, 4]))));
    let successors = |node: NodeId| node.0 >= 5;

    checker.insert(&record(7, &[3, 4], Some((Stage::Copying, &[5, 6]))));
    assert_eq!(invariants(checker.on_dropped(&copy, successors)), ["MOVE-3"], "may yet abort");
    checker.insert(&record(10, &[5, 6], None));
    assert_eq!(checker.on_dropped(&copy, successors), None);
    assert_eq!(invariants(checker.on_dropped(&copy, |node| node.0 == 5)), ["MOVE-3"], "too few");
}

#[test]
fn quorum_data_must_reach_new_quorum() {
    let mut checker = begin(&record(4, &[1, 2], Some((Stage::ReadBoth, &[3, 4]))));
    let old = |node: NodeId| node.0 <= 2;
    assert!(checker.is_to_be_copied(Epoch(4), Token(7), old));
    assert!(!checker.is_to_be_copied(Epoch(4), Token(7), |node| node.0 == 1), "no quorum has it");
    assert!(!checker.is_to_be_copied(Epoch(3), Token(7), old), "no change that the checker knows");
    assert!(checker.on_copied(Epoch(4), Token(7), VERSION, |_| true).is_none());
    assert_eq!(
        invariants(checker.on_copied(Epoch(4), Token(7), VERSION, |node| node.0 != 4)),
        ["MOVE-2"],
        "one lacks it"
    );
    assert_eq!(checker.copied, 2);
}

#[test]
fn only_current_or_pending_owners_accept_writes() {
    let takers = |checker: &RebalanceChecker| -> Vec<u32> {
        (1..=5)
            .filter(|node| checker.on_taken(NodeId(*node), Epoch(4), Token(7)).is_none())
            .collect()
    };

    let mut checker = begin(&record(4, &[1, 2], None));
    assert_eq!(takers(&checker), [1, 2]);
    assert_eq!(invariants(checker.on_taken(NodeId(3), Epoch(4), Token(7))), ["RING-6"]);
    assert_eq!(
        checker.on_taken(NodeId(3), Epoch(5), Token(7)),
        None,
        "no ring that the checker knows"
    );

    checker.insert(&record(4, &[1, 2], Some((Stage::ReadBoth, &[3, 4]))));
    assert_eq!(takers(&checker), [1, 2, 3, 4]);

    checker.insert(&record(4, &[1, 2], Some((Stage::Retiring, &[3, 4]))));
    assert_eq!(takers(&checker), [3, 4], "the old ones only hand over");
}
