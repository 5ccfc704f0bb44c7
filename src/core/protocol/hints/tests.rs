mod scripts;

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::protocol::testing::entry;
use crate::ring::topology::TopologyRecord;

const TARGETS: u32 = 3;
const KEYS: u8 = 4;
const PUT: PutAttempt = (TaskId(1), 0);

fn key(key: u8) -> Key {
    Key::new(&[b'k', key][..]).unwrap()
}

fn hints(most: usize) -> Hints {
    Hints::new(HintOptions {
        capacity: most,
        ttl: Duration::from_micros(100),
        ..HintOptions::default()
    })
}

#[derive(Clone, Debug)]
enum Action {
    Keep(u32, u8, u64),
    Due(u8),
    End(u64),
    Pass(u64),
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        4 => (1..=TARGETS, 0..KEYS, 1..20u64)
            .prop_map(|(to, key, time)| Action::Keep(to, key, time)),
        2 => any::<u8>().prop_map(Action::Due),
        2 => (1..30u64).prop_map(Action::End),
        1 => (1..60u64).prop_map(Action::Pass),
    ]
}

proptest! {
    /// HINT-1: every hint is pending or has exactly one outcome. Within the limits, the newest
    /// version of each key is kept for each replica.
    #[test]
    fn hints_match_model(actions in prop::collection::vec(action(), 0..80)) {
        let (mut hints, mut now) = (hints(6), Time(0));
        let mut newest: BTreeMap<(u32, u8), u64> = BTreeMap::new();
        for action in actions {
            match action {
                Action::Keep(to, k, time) => {
                    let known = newest.get(&(to, k)).copied();
                    let end = hints.keep(NodeId(to), key(k), entry(time), PUT, now);
                    let expected = match known {
                        Some(known) if known >= time => Some(HintOutcome::Superseded),
                        None if newest.len() >= 6 => Some(HintOutcome::NoRoom),
                        _ => None,
                    };
                    prop_assert_eq!(end, expected);
                    if end.is_none() {
                        newest.insert((to, k), time);
                    }
                }
                Action::Due(up) => {
                    let due = hints.due(now, |node| up & (1 << node.0) != 0);
                    prop_assert!(due.iter().all(|(_, hint)| up & (1 << hint.target.0) != 0));
                    prop_assert!(
                        hints.due(now, |_| true).iter().all(|again| !due.contains(again)),
                        "sent twice at once"
                    );
                }
                Action::End(id) => {
                    if let Some(Hint { target, key: ended, .. }) =
                        hints.end(id, HintOutcome::Delivered)
                    {
                        newest.remove(&(target.0, ended.bytes()[1]));
                    }
                }
                Action::Pass(by) => {
                    now += Duration::from_micros(by);
                    for id in hints.expired(now) {
                        let Hint { target, key: ended, .. } =
                            hints.end(id, HintOutcome::Expired).unwrap();
                        newest.remove(&(target.0, ended.bytes()[1]));
                    }
                }
            }
            let kept: BTreeMap<(u32, u8), u64> = hints
                .by_id
                .values()
                .map(|kept| ((kept.target.0, kept.key.bytes()[1]), kept.entry.version.time.0))
                .collect();
            prop_assert_eq!(&kept, &newest);
            let counts = hints.counts();
            prop_assert_eq!(counts.created, counts.ended.values().sum::<u64>() + counts.pending);
        }
    }
}

#[test]
fn empty_queue_is_removed() {
    let mut hints = hints(6);
    hints.keep(NodeId(1), key(0), entry(1), PUT, Time(0));
    hints.end(1, HintOutcome::Delivered).unwrap();
    assert!(hints.queues.is_empty());
    assert!(hints.by_put.is_empty());
}

#[test]
fn empty_ring_redirects_no_hints() {
    let mut hints = hints(6);
    hints.keep(NodeId(1), key(0), entry(1), PUT, Time(0));
    hints.redirect(&Topology::empty(3, 8));
    assert_eq!(hints.iter().collect::<Vec<_>>(), [(NodeId(1), &key(0))]);
}

#[test]
fn hint_bytes_are_limited() {
    let mut hints = Hints::new(HintOptions {
        max_bytes: 300,
        max_bytes_per_target: 200,
        ..HintOptions::default()
    });
    // With its key, such a hint has `bytes` bytes.
    let sized =
        |time, bytes: usize| Entry { value: Some(vec![0; bytes - 2].into()), ..entry(time) };
    let mut keep = |target, name, entry| hints.keep(NodeId(target), key(name), entry, PUT, Time(0));
    let no_room = Some(HintOutcome::NoRoom);

    assert_eq!(
        [keep(1, 0, sized(1, 100)), keep(1, 1, sized(1, 100)), keep(1, 2, sized(1, 2))],
        [None, None, no_room]
    );
    assert_eq!(
        [keep(2, 0, sized(1, 101)), keep(2, 0, sized(1, 100)), keep(3, 0, sized(1, 2))],
        [no_room, None, no_room]
    );
    // A newer entry may reuse the quota of the one that it replaces, and no more.
    assert_eq!(
        [keep(1, 0, sized(2, 101)), keep(1, 0, sized(2, 50)), keep(3, 0, sized(1, 50))],
        [no_room, None, None]
    );

    hints.end(2, HintOutcome::Delivered).unwrap();
    assert_eq!(hints.keep(NodeId(1), key(2), sized(1, 100), PUT, Time(0)), None);
}
