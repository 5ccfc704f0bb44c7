//! Pins every error message. The tests of the cluster, the store and the prompt also trigger each
//! one for real.

use super::*;

fn label() -> String {
    "node1".to_owned()
}

#[test]
fn timeout_explains_enough_answers() {
    let error = Error::ReadTimeout { needed: 1, acks: vec![label()], missing: Vec::new() };
    assert!(
        error.to_string().contains("1 replica responded, but a value is still missing"),
        "{error}"
    );
}

#[test]
fn messages_match_snapshot() {
    let missing =
        || vec![("node2".to_owned(), Absence::Down), ("node3".to_owned(), Absence::DiskFull)];
    let acks = || vec!["node1".to_owned()];

    let all = [
        Error::UnknownNode { label: "nod1".to_owned(), known: vec![label(), "node2".to_owned()] },
        Error::UnknownNode { label: label(), known: Vec::new() },
        Error::UnknownZone { zone: "d".to_owned(), known: vec!["a".to_owned(), "b".to_owned()] },
        Error::NoZones,
        Error::NodeExists { label: label() },
        Error::NoNodes,
        Error::NodeDown { label: label() },
        Error::LeavingNodeDown { label: label() },
        Error::LeavingNodeUp { label: label() },
        Error::LeavingNodeUnheard { label: label() },
        Error::NodeGivenUp { label: label(), leavers: Vec::new() },
        Error::NodeGivenUp { label: label(), leavers: vec![label(), "node2".to_owned()] },
        Error::ChangeForgotten { gone: vec![label()] },
        Error::ChangeForgotten { gone: Vec::new() },
        Error::ClearNeedsNode { label: label() },
        Error::ClearUnconfirmed { label: label() },
        Error::NodeUp { label: label() },
        Error::NodePaused { label: label() },
        Error::NotPaused { label: label() },
        Error::NotANumber { key: "apple".to_owned() },
        Error::Overflow { key: "visits".to_owned(), number: i64::MAX, by: 1 },
        Error::DiskFull { nodes: vec![label(), "node2".to_owned()] },
        Error::NoQuorum { is_write: true, needed: 2, reachable: 0, missing: missing() },
        Error::NoQuorum { is_write: false, needed: 1, reachable: 0, missing: Vec::new() },
        Error::WriteTimeout { needed: 2, acks: acks(), missing: missing() },
        Error::ReadTimeout { needed: 2, acks: acks(), missing: missing() },
        Error::ReplicaDisks {
            is_full: true,
            is_write: true,
            failed: acks(),
            needed: 2,
            acks: Vec::new(),
            missing: missing(),
        },
        Error::ReplicaDisks {
            is_full: false,
            is_write: true,
            failed: acks(),
            needed: 2,
            acks: Vec::new(),
            missing: missing(),
        },
        Error::LeavingNodeSuspect { label: "node2".into() },
        Error::NotServing { why: "it is shutting down" },
        Error::Busy { in_flight: 4_096 },
        Error::ChangeInProgress { percent: 40, awaited: Vec::new() },
        Error::ChangeInProgress { percent: 40, awaited: vec![label()] },
        Error::ChangeUnfinished { percent: 40 },
        Error::ChangeBlocked { nodes: missing(), percent: 80 },
        Error::ChangeHasNoLeader { percent: 10, reason: NoLeaderReason::new("node1 cannot vote") },
        Error::NoLeader(NoLeaderReason::new("node1 cannot vote")),
        Error::NoLeader(NoLeaderReason::new("node1 cannot vote")).after_giving_up(),
        Error::NoVoterStays { staying: vec![label()] },
        Error::NoMemberStays { label: label() },
        Error::VotersAppointed(Box::new(Error::ChangeUnfinished { percent: 40 })),
        Error::LastCopy { label: label(), keys: 1 },
        Error::LastCopy { label: label(), keys: 2 },
        Error::ChangeAborted { label: label() },
        Error::ChangeLost { leader: label() },
        Error::ReceiverNotRestored { label: label() },
        Error::ReceiverDown {
            label: "node2".to_owned(),
            leavers: vec![label(), "node2".to_owned()],
        },
        Error::Setting { setting: "copies", given: 9, least: 1, most: 7 },
        Error::EmptyPath,
        Error::TwoSides { label: label() },
        Error::NoNodeAnswered {
            asked: "node node1 does not answer".to_owned(),
            is_write: false,
            advice: "start it".to_owned(),
        },
        Error::WriteUnanswered { asked: "node node1 does not answer".to_owned() },
        Error::Forked,
    ];
    for error in &all {
        assert!(error.to_string().starts_with(error.code().name()), "{error}");
        assert_eq!(error.diagnostic().hint, None, "only the program knows what to suggest");
    }
    insta::assert_snapshot!(all.map(|error| error.to_string()).join("\n"));
}

#[test]
fn removal_that_has_given_up_on_nodes_does_not_deny_it() {
    let no_leader = Error::NoLeader(NoLeaderReason::new("node1 cannot vote"));
    for error in [no_leader, Error::ChangeInProgress { percent: 80, awaited: Vec::new() }] {
        let code = error.code();
        let error = error.after_giving_up();
        assert!(error.is_indeterminate(), "{error}");
        assert!(error.code() == code, "{error}");
        assert!(!error.to_string().contains("nothing was changed"), "{error}");
    }
}
