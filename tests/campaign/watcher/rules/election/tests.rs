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
fn vote_must_be_unique_and_durable() {
    let mut checker = ElectionChecker::default();
    assert!(checker.on_vote(A, B, 4, promised(4, Some(B))).is_empty());
    assert!(checker.on_vote(A, B, 4, promised(4, Some(B))).is_empty(), "told twice is told once");

    assert_eq!(
        invariants(checker.on_vote(A, C, 4, promised(4, Some(C)))),
        ["ELECT-1"],
        "two votes"
    );
    assert_eq!(
        invariants(checker.on_vote(C, B, 4, promised(3, Some(B)))),
        ["ELECT-1"],
        "not on the disk"
    );
    assert_eq!(
        invariants(checker.on_vote(C, B, 4, promised(4, Some(A)))),
        ["ELECT-1"],
        "another on the disk"
    );

    assert_eq!(checker.promises, 5);
}

#[test]
fn acceptance_must_be_durable() {
    let mut checker = ElectionChecker::default();
    let on_disk = VoterPromises { accepted: Some((3, Epoch(7))), ..promised(3, None) };
    assert_eq!(checker.on_acceptance(A, (3, Epoch(7)), on_disk), None);
    assert_eq!(checker.on_acceptance(A, (2, Epoch(9)), on_disk), None, "an older one");
    assert_eq!(
        checker.on_acceptance(A, (0, Epoch(1)), promised(0, None)),
        None,
        "what nobody proposed"
    );
    assert_eq!(invariants(checker.on_acceptance(A, (3, Epoch(8)), on_disk)), ["ELECT-1"]);
}

#[test]
fn leader_needs_majority_and_unique_term() {
    let mut checker = ElectionChecker::default();
    checker.on_vote(B, A, 5, promised(5, Some(A)));
    assert!(checker.on_elected(A, 5, &[A, B, C]).is_empty());
    assert!(checker.on_leader(A, 5).is_none());
    assert_eq!(invariants(checker.on_leader(B, 5)), ["ELECT-1"], "two leaders");
    assert_eq!(invariants(checker.on_elected(C, 6, &[A, B, C])), ["ELECT-1"], "by a minority");
    checker.on_founded();
    assert!(checker.on_leader(B, 5).is_none(), "a new cluster uses the terms again");
    assert_eq!(invariants(checker.on_leader(C, 5)), ["ELECT-1"]);
    checker.first_term = 7;
    assert!(
        checker.on_elected(C, 7, &[A, B, C]).is_empty(),
        "its votes were told before the checker listened"
    );
}

#[test]
fn detects_stale_message_effect_and_term_regression() {
    let mut checker = ElectionChecker::default();
    let held = |term, leader| VoterState {
        promised: promised(term, None),
        leader: (leader, false),
        committed: Epoch(1),
    };

    assert_eq!(checker.on_message(A, 4, &held(5, None), &held(5, None)), None);
    assert_eq!(
        checker.on_message(A, 6, &held(5, None), &held(6, Some(B))),
        None,
        "a newer one may"
    );
    assert_eq!(
        invariants(checker.on_message(A, 4, &held(5, None), &held(5, Some(B)))),
        ["ELECT-2"]
    );
    assert_eq!(invariants(checker.on_message(A, 5, &held(5, None), &held(4, None))), ["ELECT-2"]);
    assert_eq!(checker.stale, 2);
}

/// A flipped bit in the last record of a log looks like a write that a crash has cut off.
#[test]
fn silently_lost_vote_may_be_recast() {
    let mut checker = ElectionChecker::default();
    let (voter, first, second) = (NodeId(3), NodeId(1), NodeId(2));
    assert_eq!(invariants(checker.on_vote(voter, first, 1, promised(1, Some(first)))), [""; 0]);
    checker.on_lost(voter);
    assert_eq!(invariants(checker.on_vote(voter, second, 1, promised(1, Some(second)))), [""; 0]);
    assert_eq!(invariants(checker.on_elected(first, 1, &[first, second, voter])), [""; 0]);

    // The loss excuses no later term.
    assert_eq!(invariants(checker.on_vote(voter, first, 2, promised(2, Some(first)))), [""; 0]);
    assert_eq!(
        invariants(checker.on_vote(voter, second, 2, promised(2, Some(second)))),
        ["ELECT-1"]
    );
}

#[test]
fn only_recast_vote_excuses_second_leader() {
    let (mut elections, voter) = (ElectionChecker::default(), NodeId(3));

    for candidate in [NodeId(1), NodeId(2)] {
        elections.on_lost(voter);
        assert!(
            elections
                .on_vote(
                    voter,
                    candidate,
                    1,
                    VoterPromises { term: 1, vote: Some(candidate), accepted: None }
                )
                .is_empty()
        );
        assert!(elections.on_leader(candidate, 1).is_none());
        assert_eq!(elections.on_leader(candidate, 2).is_some(), candidate == NodeId(2));
    }
}

#[test]
fn only_voter_can_lose_its_terms() {
    let [first, second] = [NodeId(1), NodeId(2)];
    let mut checker = ElectionChecker::default();
    checker.on_elected(first, 1, &[first]);
    checker.on_elected(first, 2, &[first, second, NodeId(3)]);
    assert!(checker.on_leader(second, 1).is_some(), "nothing is lost yet");

    checker.on_lost(first);
    assert!(checker.on_leader(second, 1).is_none());
    assert!(checker.on_leader(first, 1).is_some(), "the term has its new leader");
    assert!(checker.on_leader(second, 2).is_some(), "other voters know this term");
}

#[test]
fn forgotten_vote_is_recast_once_and_elects_no_leader() {
    let voters @ [first, second, voter] = [NodeId(1), NodeId(2), NodeId(3)];
    let vote = |checker: &mut ElectionChecker, candidate, term| {
        invariants(checker.on_vote(voter, candidate, term, promised(term, Some(candidate))))
    };
    let mut checker = ElectionChecker::default();
    vote(&mut checker, first, 1);
    assert_eq!(invariants(checker.on_elected(first, 1, &voters)), [""; 0]);
    vote(&mut checker, first, 2);
    checker.on_forgotten(voter);

    assert_eq!(vote(&mut checker, second, 1), ["ELECT-1"], "term 1 had a leader");
    assert_eq!(vote(&mut checker, second, 2), [""; 0]);
    assert_eq!(vote(&mut checker, first, 2), ["ELECT-1"], "the new vote is not forgotten");
    assert_eq!(invariants(checker.on_elected(first, 2, &voters)), ["ELECT-1"]);
}
