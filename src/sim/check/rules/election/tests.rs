//! Each test breaks a rule that the checker must detect.

use super::*;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);

fn promised(term: u64, vote: Option<NodeId>) -> VoterPromises {
    VoterPromises { term, vote, accepted: None }
}

fn invariants(findings: impl IntoIterator<Item = Violation>) -> Vec<&'static str> {
    findings.into_iter().map(|finding| finding.invariant.name()).collect()
}

#[test]
fn leaders_and_terms_must_match_disks() {
    let sound = [(A, promised(5, Some(A))), (B, promised(5, Some(A))), (C, promised(4, Some(C)))];
    assert_eq!(check_leaders(&[(A, 5)], 3, &sound), []);
    assert_eq!(invariants(check_leaders(&[(A, 5), (B, 5)], 3, &sound)), ["ELECT-1", "ELECT-1"]);
    let minority = [(A, promised(5, Some(A))), (B, promised(4, None)), (C, promised(5, Some(C)))];
    assert_eq!(invariants(check_leaders(&[(A, 5)], 3, &minority)), ["ELECT-1"]);
    let joined = VoterPromises { accepted: Some((5, Epoch(2))), ..promised(5, Some(C)) };
    let grown = [(A, promised(5, Some(A))), (B, promised(4, None)), (C, joined)];
    assert_eq!(check_leaders(&[(A, 5)], 3, &grown), [], "C had stood itself, and then accepted");
    assert_eq!(check_memory(A, promised(5, None), promised(5, None)), None);
    assert_eq!(invariants(check_memory(A, promised(4, None), promised(5, None))), ["ELECT-2"]);
}

#[test]
fn connected_majority_must_have_leader() {
    assert_eq!(invariants(check_elected(&[NodeId(1), NodeId(2)], 0)), ["ELECT-3"]);
    assert_eq!(check_elected(&[NodeId(1), NodeId(2)], 1), None);
    assert_eq!(check_elected(&[], 0), None, "nobody to elect one");
}
