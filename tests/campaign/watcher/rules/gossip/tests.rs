//! Each test breaks a rule that the checker must detect.

use super::*;

const A: NodeId = NodeId(1);

fn invariants(findings: Vec<Violation>) -> Vec<&'static str> {
    findings.into_iter().map(|finding| finding.invariant.name()).collect()
}

#[test]
fn corrupt_gossip_must_be_counted_and_ignored() {
    let mut checker = GossipChecker::default();
    assert!(checker.on_damaged(A, &(1, 7), &(1, 8)).is_empty());
    assert_eq!(invariants(checker.on_damaged(A, &(1, 7), &(2, 8))), ["MEM-5"], "believed");
    assert_eq!(invariants(checker.on_damaged(A, &(1, 7), &(1, 7))), ["MEM-5"], "not counted");
}

#[test]
fn restart_must_raise_incarnation() {
    let mut checker = GossipChecker::default();
    let tell = |checker: &mut GossipChecker, began, incarnation| {
        checker.on_announced(A, Time(began), incarnation).map(|finding| finding.invariant.name())
    };
    for (began, incarnation) in [(1, 1), (1, 1), (1, 3), (9, 4)] {
        assert_eq!(tell(&mut checker, began, incarnation), None);
    }
    assert_eq!(tell(&mut checker, 9, 3), Some("MEM-3"), "it fell");
    assert_eq!(tell(&mut checker, 20, 3), Some("MEM-3"), "a new life with the old one's");
    checker.on_created(A);
    assert_eq!(tell(&mut checker, 30, 1), None, "another of that number");
}
