//! The encoding of `HardState`.

use proptest::prelude::*;

use super::*;

fn accepted(term: u64, former: Vec<NodeId>) -> AcceptedTopology {
    let record = TopologyRecord { epoch: Epoch(4), ..Topology::empty(3, 8).record().clone() };
    AcceptedTopology { term, topology: Arc::new(Topology::new(record)), former }
}

type Fields = (u64, Option<NodeId>, Option<(TopologyOrder, TopologyRecord, Vec<NodeId>)>);

fn fields(ballot: &HardState) -> Fields {
    let accepted = ballot.accepted.as_ref().map(|accepted| {
        (accepted.position(), accepted.topology.record().clone(), accepted.former.clone())
    });
    (ballot.term, ballot.vote, accepted)
}

/// Truncated input and trailing bytes are rejected.
#[test]
fn hard_state_round_trips() {
    for accepted in [None, Some(accepted(6, vec![])), Some(accepted(3, vec![NodeId(1), NodeId(9)]))]
    {
        for vote in [None, Some(NodeId(5))] {
            let ballot = HardState { term: 6, vote, accepted: accepted.clone() };
            let bytes = ballot.encode();
            assert_eq!(fields(&HardState::decode(&bytes).unwrap()), fields(&ballot));
            for cut in 0..bytes.len() {
                assert!(HardState::decode(&bytes[..cut]).is_none(), "cut at {cut}");
            }
            assert!(HardState::decode(&[&bytes[..], &[0]].concat()).is_none());
        }
    }
}

#[test]
fn impossible_hard_state_is_rejected() {
    let of = |accepted| HardState { term: 6, vote: None, accepted: Some(accepted) }.encode();
    assert!(HardState::decode(&of(accepted(7, vec![]))).is_none(), "accepted in a term to come");
    assert!(
        HardState::decode(&of(accepted(6, (1..=6).map(NodeId).collect()))).is_none(),
        "too many voters"
    );
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(512)
    })]

    #[test]
    fn decoded_bytes_reencode_identically(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        if let Some(ballot) = HardState::decode(&bytes) {
            prop_assert_eq!(ballot.encode(), bytes);
        }
    }
}
