use std::sync::Arc;

use super::*;

fn key(name: &str) -> Key {
    Key::new(name.as_bytes()).unwrap()
}

fn entry(time: u64, value: Option<&str>) -> Entry {
    let version = Version { time: Time(time), coordinator: NodeId(1), counter: 0 };
    Entry::new(value.map(|value| Arc::from(value.as_bytes())), version, None)
}

fn nodes(numbers: &[u32]) -> NodeList {
    numbers.iter().map(|number| NodeId(*number)).collect()
}

fn replicas(numbers: &[u32]) -> Replicas {
    numbers.iter().map(|number| NodeId(*number)).collect()
}

/// With three replicas.
fn loss(node: u32, had: Version, kept: Version) -> UnsyncedLoss {
    UnsyncedLoss {
        node: NodeId(node),
        had,
        kept,
        quorum: 2,
        was_only_replica: false,
        is_unaware: false,
    }
}

#[test]
fn read_of_unwritten_value_is_detected() {
    let mut acks = AckHistory::default();
    acks.on_write(&key("a"), &entry(1, Some("1")));
    acks.on_write(&key("a"), &entry(2, Some("2")));
    acks.on_read(&key("a"), &entry(1, Some("1")), Time(0));
    acks.on_write(&key("a"), &entry(3, None));
    acks.on_read(&key("a"), &entry(3, None), Time(0));
    assert_eq!((acks.reads, acks.unwritten_reads.len()), (2, 0));

    acks.on_read(&key("a"), &entry(2, Some("3")), Time(0));
    acks.on_read(&key("b"), &entry(1, Some("1")), Time(0));
    acks.on_read(&key("a"), &entry(1, Some("2")), Time(0));
    assert_eq!(
        (acks.reads, acks.unwritten_reads.len()),
        (5, 3),
        "the last has the value of another version"
    );

    acks.on_read(&key("a"), &entry(1, None), Time(0));
    acks.on_read(&key("a"), &Entry { expires: Some(Time(9)), ..entry(1, Some("1")) }, Time(0));
    assert_eq!(acks.unwritten_reads.len(), 5, "a tombstone, and another expiry");

    (0..100).for_each(|_| acks.on_read(&key("b"), &entry(1, Some("1")), Time(0)));
    assert_eq!(acks.unwritten_reads.len(), MAX_FINDINGS);
}

/// A put that restarts after a clock step can have versions that differ in both time and counter.
#[test]
fn similar_versions_of_one_value_are_distinct() {
    let mut acks = AckHistory::default();
    for (time, counter) in [(0, 1 << 16), (1, 0)] {
        let mut write = Entry { expires: Some(Time(9)), ..entry(time, Some("1")) };
        write.version.counter = counter;
        assert!(!acks.is_written(&key("a"), &write, Time(0)));
        acks.on_write(&key("a"), &write);
        assert!(acks.is_written(&key("a"), &Entry::new(None, write.version, None), Time(9)));
    }
}

#[test]
fn overwrites_take_bounded_memory() {
    let mut acks = AckHistory::default();
    let mut write = entry(0, Some("1"));
    for time in 0..=MAX_OVERWRITES as u64 + 1 {
        assert!(!acks.forgets_entries);
        write.version.time = Time(time);
        acks.on_write(&key("a"), &write);
    }
    assert_eq!(acks.size(), (1, 0));
    assert!(acks.is_written(&key("a"), &write, Time(0)), "a forgotten write is no violation");

    for time in [10, 20] {
        acks.on_write(
            &key("b"),
            &Entry { expires: Some(Time(time + 5)), ..entry(time, Some("1")) },
        );
    }
    let history = acks.get(&key("b")).unwrap();
    assert_eq!(history.special.as_ref().unwrap().expiring.len(), 1);
    let may_be_gone =
        |time, now| history.may_be_deleted_since(entry(time, None).version, Time(now));
    assert!(may_be_gone(10, 15));
    assert!(may_be_gone(20, 25));
    assert!(!may_be_gone(10, 14));
    assert!(!may_be_gone(21, 99));
}

#[test]
fn newest_ack_determines_copies_due() {
    let mut acks = AckHistory::default();
    let newer = AckedWrite::new(&entry(5, Some("5")), nodes(&[1, 2]), nodes(&[1, 2, 3]));
    acks.acknowledged(&key("a"), newer);
    acks.acknowledged(&key("a"), AckedWrite::new(&entry(4, None), nodes(&[1]), nodes(&[1])));
    let due = |acks: &AckHistory, owners: &[u32]| {
        let history = acks.get(&key("a")).unwrap();
        history
            .acked
            .as_ref()
            .map(|known| (known.version.time.0, known.copies_due(&replicas(owners), |_| true)))
    };

    assert_eq!(due(&acks, &[1, 2, 3]), Some((5, 2)));
    assert_eq!(due(&acks, &[2, 3, 4]), Some((5, 1)), "only node 2 is known to have it");

    acks.on_confirmed(&key("a"), entry(4, None).version, NodeId(3));
    assert_eq!(due(&acks, &[1, 2, 3]), Some((5, 2)), "a word about an older version");

    acks.on_confirmed(&key("a"), entry(5, None).version, NodeId(3));
    assert_eq!(due(&acks, &[2, 3, 4]), Some((5, 3)), "all had it, so whoever takes over has it");

    acks.on_cleared(entry(4, None).version);
    assert!(due(&acks, &[1]).is_some());

    acks.on_cleared(entry(5, None).version);
    assert!(due(&acks, &[1]).is_none());

    acks.acknowledged(&key("a"), AckedWrite::new(&entry(5, Some("5")), nodes(&[1]), nodes(&[1])));
    assert!(due(&acks, &[1]).is_none(), "its client hears of it after the clearing");

    acks.acknowledged(&key("a"), AckedWrite::new(&entry(6, Some("6")), nodes(&[1]), nodes(&[1])));
    assert!(due(&acks, &[1]).is_some());
}

#[test]
fn destroyed_keys_are_reported_once() {
    let mut acks = AckHistory::default();
    for (name, value) in
        [("kept", Some("1")), ("older", Some("2")), ("gone", Some("3")), ("deleted", None)]
    {
        acks.acknowledged(&key(name), AckedWrite::new(&entry(5, value), nodes(&[1]), nodes(&[1])));
    }
    let expired = Entry { expires: Some(Time(9)), ..entry(5, Some("4")) };
    acks.acknowledged(&key("expired"), AckedWrite::new(&expired, nodes(&[1]), nodes(&[1])));

    // Another node's power loss took this one.
    acks.acknowledged(
        &key("destroyed"),
        AckedWrite::new(&entry(5, Some("5")), nodes(&[2]), nodes(&[2])),
    );
    acks.on_power_loss(key("destroyed"), loss(2, entry(5, None).version, Version::ZERO));
    let held = BTreeMap::from([
        (key("kept"), entry(5, None).version),
        (key("older"), entry(4, None).version),
    ]);
    let mut lost = acks.on_removed(NodeId(1), &held, Time(9));

    lost.sort_by(|one, other| one.bytes().cmp(other.bytes()));
    assert_eq!(lost, [key("gone"), key("older")]);
    assert!(acks.on_removed(NodeId(1), &held, Time(9)).is_empty());

    let kept = acks.get(&key("kept")).and_then(|history| history.acked.as_ref()).unwrap();
    assert!(kept.confirmed().is_empty());
}

#[test]
fn write_is_destroyed_with_last_confirmed_copy() {
    let mut acks = AckHistory::default();
    let version = |time| entry(time, None).version;
    let known = AckedWrite::new(&entry(5, Some("5")), nodes(&[1, 2]), nodes(&[1, 2, 3]));
    assert!(!acks.is_destroyed(&key("a"), &known));

    acks.on_power_loss(key("a"), loss(1, version(7), version(4)));
    acks.on_power_loss(key("a"), loss(3, version(7), Version::ZERO));
    acks.on_power_loss(key("b"), loss(2, version(7), Version::ZERO));
    assert!(!acks.is_destroyed(&key("a"), &known), "node 2 has it");
    assert_eq!(
        known.copies_due(&replicas(&[1, 2, 3]), |node| !acks.has_lost(
            node,
            &key("a"),
            known.version
        )),
        1
    );

    let lost = [3, 4, 5, 7, 8].map(|time| acks.has_lost(NodeId(1), &key("a"), version(time)));
    assert_eq!(
        lost,
        [false, false, true, true, false],
        "what it kept, what it had, what it never had"
    );

    acks.on_power_loss(key("a"), loss(2, version(5), version(5)));
    assert!(!acks.is_destroyed(&key("a"), &known), "nothing was lost");

    acks.on_power_loss(key("a"), loss(2, version(5), Version::ZERO));
    assert!(acks.is_destroyed(&key("a"), &known));

    let nobody = AckedWrite::new(&entry(5, None), NodeList::NONE, nodes(&[1]));
    assert!(!acks.is_destroyed(&key("c"), &nobody), "no excuse for what nobody confirmed");
}

/// Node 2 has left the ring since it confirmed the write.
#[test]
fn loss_of_only_replica_destroys_write() {
    let write = AckedWrite::new(&entry(5, Some("5")), nodes(&[1, 2]), nodes(&[1, 2]));
    let mut acks = AckHistory::default();
    let loss = |node| UnsyncedLoss { quorum: 1, ..loss(node, write.version, Version::ZERO) };
    acks.on_power_loss(key("a"), loss(2));
    assert!(!acks.is_destroyed(&key("a"), &write), "node 1 has it");
    let mut acks = AckHistory::default();
    acks.on_power_loss(key("a"), UnsyncedLoss { was_only_replica: true, ..loss(1) });
    assert!(acks.is_destroyed(&key("a"), &write));
}

/// Later changes to a key's replicas do not change the effect of a power loss.
#[test]
fn majority_loss_uses_quorum_at_loss() {
    let version = |time| entry(time, None).version;
    let has_lost = |losses: &[UnsyncedLoss], confirmed: &[u32], wanted| {
        let mut acks = AckHistory::default();
        losses.iter().for_each(|loss| acks.on_power_loss(key("a"), *loss));
        let newest = AckedWrite::new(&entry(5, Some("5")), nodes(confirmed), nodes(&[1, 2, 3]));
        acks.has_lost_majority(&key("a"), &newest, version(wanted))
    };

    let lost = |node, quorum| UnsyncedLoss { quorum, ..loss(node, version(5), Version::ZERO) };
    assert!(has_lost(&[lost(1, 1)], &[1], 5), "it was the only replica");
    assert!(!has_lost(&[lost(1, 2)], &[1], 5), "there were more, which had it by then");
    assert!(!has_lost(&[lost(1, 2), lost(1, 2)], &[1, 2], 5), "the same node twice");
    assert!(has_lost(&[lost(1, 2), lost(2, 2)], &[1, 2], 5));
    assert!(!has_lost(&[lost(1, 2), lost(3, 2)], &[1, 2], 5), "node 3 had not confirmed it");
    assert!(
        has_lost(&[lost(1, 2), lost(2, 2)], &[3], 4),
        "who confirmed an older one is not known"
    );
    assert!(!has_lost(&[lost(1, 2), lost(2, 2)], &[1, 2], 6), "they never had it");

    let unnoticed = |loss| UnsyncedLoss { is_unaware: true, ..loss };
    assert!(has_lost(&[unnoticed(lost(9, 2))], &[9], 5), "it does not know what it lost");
    let earlier = unnoticed(loss(9, version(2), Version::ZERO));
    assert!(!has_lost(&[earlier, lost(9, 2)], &[9], 5), "it knows of the second loss");
}

#[test]
fn abort_removes_pending_replica_confirmation() {
    let mut acks = AckHistory::default();
    let version = entry(5, None).version;
    acks.acknowledged(
        &key("a"),
        AckedWrite::new(&entry(5, Some("5")), nodes(&[1, 4]), nodes(&[1, 2, 4])),
    );
    acks.on_power_loss(key("a"), loss(1, version, Version::ZERO));
    let is_destroyed = |acks: &AckHistory| {
        let history = acks.get(&key("a")).unwrap();
        acks.is_destroyed(&key("a"), history.acked.as_ref().unwrap())
    };
    assert!(!is_destroyed(&acks), "node 4 has it");
    acks.on_aborted(|_| Some(replicas(&[4])));
    assert!(is_destroyed(&acks));
}

/// A reopened cluster cannot tell whether a write that only a joiner has was acknowledged.
#[test]
fn abort_forgets_version_recovered_only_from_gainers() {
    let is_expected = |holders: &[u32]| {
        let mut acks = AckHistory::default();
        acks.on_recovered(&key("a"), &entry(5, Some("5")), nodes(holders), &[NodeId(1)], false);
        acks.on_aborted(|_| Some(replicas(&[4])));
        acks.newest(&key("a")).is_some()
    };
    assert!(is_expected(&[1, 4]));
    assert!(!is_expected(&[4]));
}

/// The newer of two deletes fails. The older one may still take effect.
#[test]
fn failed_delete_does_not_cancel_other_delete() {
    let mut acks = AckHistory::default();
    let (older, newer) = (entry(7, None), entry(8, None));
    acks.on_write(&key("a"), &older);
    acks.on_write(&key("a"), &newer);
    acks.acknowledged(&key("a"), AckedWrite::new(&entry(5, Some("5")), nodes(&[1]), nodes(&[1])));
    let may_be_gone = |acks: &AckHistory| acks.get(&key("a")).unwrap().may_be_gone(Time(0));
    acks.on_failed(&key("a"), newer.version);
    assert!(may_be_gone(&acks));
    acks.on_failed(&key("a"), older.version);
    assert!(!may_be_gone(&acks));
}

/// A node that drops a key and gains it again may copy it from a replica that lacks the newest
/// version.
#[test]
fn former_replica_loses_its_confirmation() {
    let mut acks = AckHistory::default();
    acks.acknowledged(
        &key("a"),
        AckedWrite::new(&entry(5, Some("5")), nodes(&[1, 3, 5]), nodes(&[1, 2, 3, 5])),
    );

    let due = |acks: &AckHistory| {
        let history = acks.get(&key("a")).unwrap();
        history.acked.as_ref().unwrap().copies_due(&replicas(&[1, 3, 5]), |_| true)
    };
    assert_eq!(due(&acks), 3);

    acks.on_moved(|_| Some(replicas(&[3])));
    assert_eq!(due(&acks), 2);

    // Node 2 had missed it, and was to gain the key again: that not everybody had it stays true.
    acks.on_aborted(|_| Some(replicas(&[2])));
    assert_eq!(due(&acks), 2);
}

/// The only owner loses a write and gives its key away. It is to get the key back, in a change that
/// aborts.
#[test]
fn aborted_change_keeps_earlier_power_loss() {
    let (mut acks, write) = (AckHistory::default(), entry(5, Some("5")));
    acks.acknowledged(&key("a"), AckedWrite::new(&write, nodes(&[1]), nodes(&[1])));
    acks.on_power_loss(
        key("a"),
        UnsyncedLoss { quorum: 1, ..loss(1, write.version, Version::ZERO) },
    );
    acks.on_moved(|_| Some(replicas(&[1])));
    acks.on_aborted(|_| Some(replicas(&[1])));
    assert!(acks.has_lost_majority(&key("a"), acks.newest(&key("a")).unwrap(), write.version));
}
