use super::*;

fn at(time: u64, node: u32, kind: EventKind) -> TraceEvent {
    TraceEvent { node: Some(NodeId(node)), ..TraceEvent::new(Time(time), kind) }
}

fn hash_of(events: &[TraceEvent]) -> u64 {
    let mut trace = Trace::default();
    events.iter().for_each(|event| trace.record(event.clone()));
    trace.hash()
}

#[test]
fn hash_covers_all_fields_and_order() {
    let event = at(1, 1, EventKind::Send);
    let others = [
        TraceEvent { at: Time(2), ..event.clone() },
        TraceEvent { node: None, ..event.clone() },
        TraceEvent { node: None, peer: Some(NodeId(1)), ..event.clone() },
        TraceEvent { kind: EventKind::Local, ..event.clone() },
        TraceEvent { what: EventTopic::Words("put"), ..event.clone() },
        TraceEvent { peer: Some(NodeId(2)), ..event.clone() },
        TraceEvent { key: Key::new(*b"k").ok(), ..event.clone() },
        TraceEvent { number: 1, ..event.clone() },
        TraceEvent { digest: 1, ..event.clone() },
    ];
    let mut hashes: Vec<u64> =
        others.iter().map(|other| hash_of(std::slice::from_ref(other))).collect();
    hashes.push(hash_of(std::slice::from_ref(&event)));
    hashes.push(hash_of(&[event.clone(), others[0].clone()]));
    hashes.push(hash_of(&[others[0].clone(), event.clone()]));
    let count = hashes.len();
    hashes.sort_unstable();
    hashes.dedup();

    assert_eq!(hashes.len(), count);
    assert_eq!(hash_of(&others), hash_of(&others));
}

#[test]
fn latest_filters_by_node_and_kind() {
    let mut trace = Trace::default();
    for time in 0..10 {
        trace.record(at(
            time,
            time as u32 % 2,
            if time % 3 == 0 { EventKind::Send } else { EventKind::Deliver },
        ));
    }
    let times = |limit, node: Option<u32>, kind| {
        trace
            .latest(limit, node.map(NodeId), kind)
            .iter()
            .map(|event| event.at.0)
            .collect::<Vec<_>>()
    };

    assert_eq!(times(3, None, None), [7, 8, 9]);
    assert_eq!(times(2, Some(0), None), [6, 8]);
    assert_eq!(times(9, Some(1), Some(EventKind::Send)), [3, 9]);
    assert_eq!(trace.total(), 10);
}

#[test]
fn landmarks_survive_every_other_kind() {
    for frequent in EventKind::ALL {
        let mut rare_kinds = EventKind::ALL.to_vec();
        rare_kinds.retain(|kind| *kind != frequent && !kind.is_routine());
        let mut trace = Trace::default();
        rare_kinds.iter().for_each(|&kind| trace.record(at(0, 1, kind)));
        (1..=2 * KEPT_LANDMARKS as u64).for_each(|time| trace.record(at(time, 1, frequent)));

        for rare in rare_kinds {
            assert_eq!(trace.latest(9, None, Some(rare)), [&at(0, 1, rare)], "{frequent:?}");
        }
        let limit = if frequent.is_routine() { KEPT_EVENTS } else { KEPT_LANDMARKS };
        assert_eq!(trace.latest(usize::MAX, None, Some(frequent)).len(), limit);
    }
}

#[test]
fn evicted_events_stay_in_hash() {
    let mut trace = Trace::default();
    for time in 0..=KEPT_EVENTS as u64 {
        trace.record(at(time, 1, EventKind::Send));
    }

    assert_eq!(trace.latest(usize::MAX, None, None).first().map(|event| event.at), Some(Time(1)));

    let mut shorter = Trace::default();
    (1..=KEPT_EVENTS as u64).for_each(|time| shorter.record(at(time, 1, EventKind::Send)));
    assert_ne!(trace.hash(), shorter.hash());
}
