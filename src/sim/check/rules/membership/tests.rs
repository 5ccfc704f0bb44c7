//! Each test breaks a rule that the checker must detect.

use super::*;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn invariants(findings: Vec<Violation>) -> Vec<&'static str> {
    findings.into_iter().map(|finding| finding.invariant.name()).collect()
}

fn believed(incarnation: u64, is_dead: bool) -> [MemberBelief; 1] {
    [MemberBelief { node: B, incarnation, is_dead, is_up: !is_dead }]
}

fn nothing(_: NodeId) -> bool {
    false
}

fn b_is(node: NodeId) -> bool {
    node == B
}

type Is = fn(NodeId) -> bool;

/// B is removed, well, gone.
fn facts(is: [bool; 3]) -> GroundTruth<Is, Is, Is> {
    let [is_removed, is_well, is_gone] = is.map(|is| if is { b_is } else { nothing as Is });
    GroundTruth { is_removed, is_well, is_gone }
}

#[test]
fn believed_incarnation_must_be_durable() {
    let mut checker = MembershipChecker::default();
    checker.on_disk(B, 3);
    checker.on_disk(B, 2);
    assert_eq!((checker.durable(A), checker.durable(B)), (0, 3));
    assert!(checker.on_view(A, &believed(3, false), &facts([false; 3])).is_empty());
    assert_eq!(invariants(checker.on_view(A, &believed(4, false), &facts([false; 3]))), ["MEM-3"]);
}

#[test]
fn views_must_match_ground_truth() {
    let mut checker = MembershipChecker::default();
    checker.on_disk(B, 3);

    assert_eq!(
        invariants(checker.on_view(A, &believed(3, false), &facts([true, false, false]))),
        ["MEM-4"]
    );
    assert!(
        checker.on_view(A, &believed(3, true), &facts([false; 3])).is_empty(),
        "it was out of reach"
    );
    assert_eq!(
        invariants(checker.on_view(A, &believed(3, true), &facts([false, true, false]))),
        ["MEM-2"]
    );
    assert_eq!(
        invariants(checker.on_view(A, &believed(3, false), &facts([false, false, true]))),
        ["MEM-1"]
    );

    assert!(checker.on_view(A, &believed(3, true), &facts([false, false, true])).is_empty());
    assert_eq!(checker.beliefs, 5);
}

#[test]
fn views_must_agree_when_calm() {
    let mut checker = MembershipChecker::default();
    let view = |is_dead| believed(3, is_dead).to_vec();
    assert!(checker.on_calm(&[]).is_empty());
    assert!(checker.on_calm(&[(A, view(true)), (B, view(true))]).is_empty());
    assert_eq!(invariants(checker.on_calm(&[(A, view(true)), (B, view(false))])), ["MEM-4"]);
}
