use super::*;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn network() -> Network {
    Network::new(Latency::NETWORK, &RngStreams::new(1))
}

fn delay(fate: MessageFate) -> Duration {
    match fate {
        MessageFate::InFlight { delay, .. } => delay,
        lost => panic!("{lost:?}"),
    }
}

#[test]
fn every_message_is_accounted_for() {
    let mut network = network();
    let delays: Vec<Duration> = (0..3).map(|_| delay(network.send(A, B, Traffic::Data))).collect();
    assert!(delays.iter().all(|delay| *delay >= Duration::from_micros(300)));

    network.count_delivered();
    network.count_dropped();

    let counts = network.counts();
    assert_eq!(
        counts,
        MessageCounts {
            sent: 3,
            delivered: 1,
            dropped: 1,
            in_flight: 1,
            ..MessageCounts::default()
        }
    );
}

#[test]
fn cuts_are_directional() {
    let mut network = network();
    network.cuts = [(A, B)].into();
    assert_eq!(network.send(A, B, Traffic::Data), MessageFate::Cut);
    let fate = network.send(B, A, Traffic::Data);
    assert!(matches!(fate, MessageFate::InFlight { duplicate_delay: None, .. }));

    network.cuts = BTreeSet::new();
    assert!(matches!(network.send(A, B, Traffic::Data), MessageFate::InFlight { .. }));
    assert_eq!((network.counts().dropped, network.counts().in_flight), (1, 2));
}

#[test]
fn drop_and_duplicate_rates_match_settings() {
    let mut network = network();
    network.drop.probability = 0.2;
    network.duplicate.probability = 0.1;

    let fates: Vec<MessageFate> = (0..10_000).map(|_| network.send(A, B, Traffic::Data)).collect();
    let dropped = fates.iter().filter(|fate| **fate == MessageFate::Dropped).count() as u64;
    let twice = fates
        .iter()
        .filter(|fate| matches!(fate, MessageFate::InFlight { duplicate_delay: Some(_), .. }))
        .count() as u64;

    assert!((1_850..2_150).contains(&dropped), "{dropped}, {twice}");
    assert!((700..900).contains(&twice), "{dropped}, {twice}");
    let counts = network.counts();
    assert_eq!((counts.dropped, counts.duplicated), (dropped, twice));
    assert_eq!(
        (network.drop.hits, network.duplicate.hits, network.corrupt.hits),
        (dropped, twice, 0)
    );
    assert_eq!(
        counts.sent + counts.duplicated,
        counts.delivered + counts.dropped + counts.in_flight
    );
}

#[test]
fn faults_do_not_perturb_delays() {
    let delays = |network: &mut Network| -> Vec<Duration> {
        (0..50).map(|_| delay(network.send(A, B, Traffic::Data))).collect()
    };
    let plain = delays(&mut network());

    let mut faulty = network();
    faulty.duplicate.probability = 0.5;
    faulty.set_slow(NodeId(3), 10.0);
    assert_eq!(delays(&mut faulty), plain, "a second copy is drawn from a stream of its own");

    let mut healed = network();
    healed.drop.probability = 1.0;
    assert!((0..50).all(|_| healed.send(A, B, Traffic::Data) == MessageFate::Dropped));
    healed.drop.probability = 0.0;
    assert_eq!(delays(&mut healed), plain);
}

#[test]
fn slow_factor_applies_both_ways() {
    let mut network = network();
    network.set_latency(Some(Latency::Constant { ms: 2.0 }));
    assert_eq!(delay(network.send(A, B, Traffic::Data)), Duration::from_millis(2));

    network.set_slow(A, 10.0);
    network.set_slow(B, 1.5);
    assert_eq!(delay(network.send(A, B, Traffic::Data)), Duration::from_millis(20));
    assert_eq!(delay(network.send(B, A, Traffic::Data)), Duration::from_millis(20));
    assert_eq!(delay(network.send(B, NodeId(3), Traffic::Data)), Duration::from_millis(3));

    network.set_slow(A, 1.0);
    assert_eq!(delay(network.send(A, B, Traffic::Data)), Duration::from_millis(3));

    network.set_latency(None);
    assert_eq!(*network.latency(), Latency::NETWORK);
}
