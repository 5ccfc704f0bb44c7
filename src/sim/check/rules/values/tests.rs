//! Each rule broken once.

use kvsim_core::types::Time;

use super::*;

const A: NodeId = NodeId(1);

fn at(time: u64) -> Version {
    Version { time: Time(time), coordinator: A, counter: 0 }
}

fn key() -> Key {
    Key::new(&b"key"[..]).unwrap()
}

fn found(checker: &mut ValueChecker, operation: u64, time: u64) -> Option<&'static str> {
    checker
        .on_found(operation, &key(), A, Some(at(time)), |_| false)
        .map(|finding| finding.invariant.name())
}

#[test]
fn quorum_read_must_see_quorum_write() {
    let mut checker = ValueChecker::default();
    checker.on_stored(&key(), at(5), Level::Quorum);
    checker.on_stored(&key(), at(9), Level::One);
    for operation in 1..=3 {
        checker.on_request(operation, &key(), Level::Quorum);
    }
    checker.on_request(4, &key(), Level::One);

    assert_eq!(found(&mut checker, 1, 5), None, "the write at ONE may be missed");
    assert_eq!(found(&mut checker, 2, 4), Some("KV-3"));
    assert_eq!(
        checker.on_found(3, &key(), A, None, |bound| bound == at(5)),
        None,
        "there is a reason"
    );
    assert_eq!(found(&mut checker, 4, 1), None, "ONE promises nothing");
    assert_eq!(checker.reads, 3);
}

#[test]
fn read_may_miss_concurrent_write() {
    let mut checker = ValueChecker::default();
    checker.on_request(1, &key(), Level::Quorum);
    checker.on_stored(&key(), at(5), Level::Quorum);
    assert_eq!(found(&mut checker, 1, 0), None);
}

#[test]
fn answer_must_meet_deadline() {
    let mut checker = ValueChecker::default();
    assert_eq!(
        checker.on_answered(1, A, Duration::from_micros(10), Duration::from_micros(10)),
        None
    );
    assert_eq!(
        checker
            .on_answered(2, A, Duration::from_micros(11), Duration::from_micros(10))
            .unwrap()
            .invariant
            .name(),
        "KV-11"
    );
}

#[test]
fn only_lost_writes_are_forgotten() {
    for (is_kept, expected) in [(true, Some("KV-3")), (false, None)] {
        let mut checker = ValueChecker::default();
        checker.on_stored(&key(), at(5), Level::Quorum);
        checker.on_request(1, &key(), Level::Quorum);
        checker.forget_lost(|_, _| is_kept);
        checker.on_request(2, &key(), Level::Quorum);
        assert_eq!([1, 2].map(|read| found(&mut checker, read, 4)), [expected; 2]);
    }
}
