//! Each rule broken once.

use kvsim_core::types::{Epoch, Key, Time};

use super::*;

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

fn stored(
    checker: &mut VersionChecker,
    time: u64,
    level: Level,
    holders: u32,
) -> Option<&'static str> {
    let key = key();
    let write = QuorumClaim { node: A, epoch: Epoch(1), key: &key, version: at(time), level };
    checker
        .on_stored(&write, &owners(), |node| node.0 <= holders)
        .map(|finding| finding.invariant.name())
}

#[test]
fn ack_must_meet_consistency_level() {
    let mut checker = VersionChecker::default();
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
        VersionChecker::on_returned(&read, &owners(), |node| node.0 <= holders)
            .map(|finding| finding.invariant.name())
    };
    assert_eq!(returned(Level::Quorum, 2), None);
    assert_eq!(returned(Level::Quorum, 1), Some("KV-5"));
    assert_eq!(returned(Level::All, 2), None, "one more may have lost it since");
    assert_eq!(returned(Level::One, 1), None);
}

#[test]
fn detects_stored_failed_write_and_version_regression() {
    let mut checker = VersionChecker::default();
    assert_eq!(VersionChecker::on_failed(A, at(5), &[]), None);
    assert_eq!(VersionChecker::on_failed(A, at(6), &[B]).unwrap().invariant.name(), "KV-6");

    let has_failed = |version| version == at(5);
    assert_eq!(checker.on_merged(B, None, Some(at(4)), has_failed), None);
    assert_eq!(
        checker.on_merged(B, Some(at(4)), Some(at(5)), has_failed).unwrap().invariant.name(),
        "KV-6"
    );
    assert_eq!(
        checker.on_merged(B, Some(at(4)), Some(at(3)), has_failed).unwrap().invariant.name(),
        "KV-9"
    );
    assert_eq!(
        checker.on_merged(B, Some(at(4)), None, has_failed).unwrap().invariant.name(),
        "KV-9"
    );
}

#[test]
fn new_version_must_exceed_coordinator_versions() {
    let mut checker = VersionChecker::default();
    assert_eq!(checker.on_new_version(A, at(5), None), None);
    assert_eq!(checker.on_new_version(A, at(5), Some(at(4))), None);
    assert_eq!(
        checker.on_new_version(A, at(5), Some(at(5))).map(|finding| finding.invariant.name()),
        Some("KV-10")
    );
    checker.on_started(A, at(7));
    assert_eq!(checker.on_new_version(A, at(8), None), None);
    assert_eq!(
        checker.on_new_version(A, at(7), None).map(|finding| finding.invariant.name()),
        Some("KV-10")
    );
    assert_eq!(checker.on_new_version(B, at(5), None), None);
}
