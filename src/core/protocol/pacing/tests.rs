//! Tests stream pacing. The script `hints/scripts/pace` covers hints.

use super::*;

const NODE: NodeId = NodeId(2);

fn at(ms: u64) -> Time {
    Time::after_start(Duration::from_millis(ms))
}

/// Returns the pace after a fence that took `fence` ms, and a client's request that took `client`
/// ms and ended at 1 s.
fn pace(fence: u64, client: u64) -> StreamPace {
    let mut pace = StreamPace::default();
    pace.on_answer(at(0), NODE, Duration::from_millis(fence));
    pace.on_client_answer(at(1_000), NODE, Duration::from_millis(client));
    pace
}

#[test]
fn streams_do_not_yield_without_a_queue() {
    for mut pace in [pace(1, 101), pace(300, 600)] {
        assert!((0..3).all(|_| pace.admit(at(1_000), NODE)));
    }
}

#[test]
fn busy_node_gets_one_request_at_a_time() {
    let mut pace = pace(1, 102);
    assert_eq!(
        [NODE, NODE, NodeId(3)].map(|node| pace.admit(at(1_000), node)),
        [true, false, true]
    );

    pace.on_answer(at(1_100), NODE, Duration::from_millis(100));
    assert_eq!([1_499, 1_500, 1_999].map(|now| pace.admit(at(now), NODE)), [false, true, false]);
    // A second has passed since the last slow client request.
    assert!((0..3).all(|_| pace.admit(at(2_000), NODE)));
}
