//! Each rule broken once.

use super::*;
use crate::types::Epoch;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn at(time: u64) -> Version {
    Version { time: Time(time), coordinator: A, counter: 0 }
}

fn key() -> Key {
    Key::new(&b"key"[..]).unwrap()
}

fn owners() -> Replicas {
    (1..=3).map(NodeId).collect()
}

fn stored(checker: &mut ValueChecker, time: u64, level: Level, holders: u32) -> Option<&'static str> {
    let key = key();
    let write = QuorumClaim { node: A, epoch: Epoch(1), key: &key, version: at(time), level };
    checker.on_stored(&write, Some(owners()), |node| node.0 <= holders).map(|finding| finding.invariant)
}

fn found(checker: &mut ValueChecker, operation: u64, time: u64) -> Option<&'static str> {
    checker.on_found(operation, &key(), A, Some(at(time)), |_| false).map(|finding| finding.invariant)
}

#[test]
fn ack_must_meet_consistency_level() {
    let mut checker = ValueChecker::default();
    assert_eq!(stored(&mut checker, 1, Level::Quorum, 2), None);
    assert_eq!(stored(&mut checker, 2, Level::Quorum, 1), Some("KV-2"));
    assert_eq!(stored(&mut checker, 3, Level::One, 1), None);
    assert_eq!(stored(&mut checker, 4, Level::All, 2), Some("KV-2"));
    assert_eq!(checker.writes, 4);
}

#[test]
fn quorum_read_result_must_be_on_quorum() {
    let returned = |level, holders| {
        let key = key();
        let read = QuorumClaim { node: A, epoch: Epoch(1), key: &key, version: at(1), level };
        ValueChecker::on_returned(&read, &owners(), |node| node.0 <= holders).map(|finding| finding.invariant)
    };
    assert_eq!(returned(Level::Quorum, 2), None);
    assert_eq!(returned(Level::Quorum, 1), Some("KV-5"));
    assert_eq!(returned(Level::All, 2), None, "one more may have lost it since");
    assert_eq!(returned(Level::One, 1), None);
}

#[test]
fn quorum_read_must_see_quorum_write() {
    let mut checker = ValueChecker::default();
    stored(&mut checker, 5, Level::Quorum, 3);
    stored(&mut checker, 9, Level::One, 1);
    for operation in 1..=3 {
        checker.on_request(operation, &key(), Level::Quorum, None);
    }
    checker.on_request(4, &key(), Level::One, Some(at(9)));
    checker.on_request(5, &key(), Level::One, Some(at(9)));
    checker.on_request(6, &key(), Level::One, Some(at(9)));
    assert_eq!(found(&mut checker, 1, 5), None, "the write at ONE may be missed");
    assert_eq!(found(&mut checker, 2, 4), Some("KV-3"));
    assert_eq!(checker.on_found(3, &key(), A, None, |bound| bound == at(5)), None, "there is a reason");
    assert_eq!(found(&mut checker, 4, 1), None, "ONE promises nothing");
    assert_eq!(found(&mut checker, 5, 9), None);
    assert_eq!(checker.on_found(6, &key(), A, None, |bound| bound == at(9)), None, "there is a reason");
    assert_eq!((checker.reads, checker.stale), (3, 1));
}

#[test]
fn read_may_miss_concurrent_write() {
    let mut checker = ValueChecker::default();
    checker.on_request(1, &key(), Level::Quorum, Some(at(9)));
    stored(&mut checker, 5, Level::Quorum, 3);
    assert_eq!(found(&mut checker, 1, 0), None);
}

#[test]
fn detects_stored_failed_write_and_version_regression() {
    let mut checker = ValueChecker::default();
    assert_eq!(checker.on_failed(A, at(5), &[]), None);
    assert_eq!(checker.on_failed(A, at(6), &[B]).unwrap().invariant, "KV-6");
    assert_eq!(checker.on_merged(B, None, Some(at(4))), None);
    assert_eq!(checker.on_merged(B, Some(at(4)), Some(at(5))).unwrap().invariant, "KV-6");
    assert_eq!(checker.on_merged(B, Some(at(4)), Some(at(3))).unwrap().invariant, "KV-9");
    assert_eq!(checker.on_merged(B, Some(at(4)), None).unwrap().invariant, "KV-9");
}

#[test]
fn answer_must_meet_deadline() {
    let mut checker = ValueChecker::default();
    assert_eq!(checker.on_answered(1, A, Time(10), Time(10)), None);
    assert_eq!(checker.on_answered(2, A, Time(11), Time(10)).unwrap().invariant, "KV-11");
}

#[test]
fn new_version_must_exceed_coordinator_versions() {
    let mut checker = ValueChecker::default();
    assert_eq!(checker.on_new_version(A, at(5), None), None);
    assert_eq!(checker.on_new_version(A, at(5), Some(at(4))), None);
    assert_eq!(checker.on_new_version(A, at(5), Some(at(5))).map(|finding| finding.invariant), Some("KV-10"));
    checker.on_started(A, at(7));
    assert_eq!(checker.on_new_version(A, at(8), None), None);
    assert_eq!(checker.on_new_version(A, at(7), None).map(|finding| finding.invariant), Some("KV-10"));
    assert_eq!(checker.on_new_version(B, at(5), None), None);
}

#[test]
fn only_lost_writes_are_forgotten() {
    for (is_kept, expected) in [(true, Some("KV-3")), (false, None)] {
        let mut checker = ValueChecker::default();
        stored(&mut checker, 5, Level::Quorum, 3);
        checker.on_request(1, &key(), Level::Quorum, None);
        checker.forget_lost(|_, _| is_kept);
        checker.on_request(2, &key(), Level::Quorum, None);
        assert_eq!([1, 2].map(|read| found(&mut checker, read, 4)), [expected; 2]);
    }
}
