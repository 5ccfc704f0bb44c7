use proptest::prelude::*;

use super::super::record::{MemberRecord, MemberState};
use super::*;
use crate::types::Epoch;

fn update(node: u32) -> MemberUpdate {
    let record = MemberRecord {
        incarnation: 3,
        heartbeat: 70_000,
        state: MemberState::Suspect,
        epoch: Epoch(9),
        ..MemberRecord::default()
    };
    MemberUpdate { node: NodeId(node), record, first_hand: true }
}

fn message() -> Gossip<'static> {
    let head = GossipHeader {
        kind: GossipKind::Answer,
        sender: update(5),
        first: NodeId(0),
        last: NodeId(u32::MAX),
    };
    Gossip { head, names: vec![(NodeId(2), "n2"), (NodeId(9), "rack-1.a")], wants: vec![NodeId(7)] }
}

fn decode(bytes: &[u8]) -> Result<(Gossip<'_>, Vec<MemberUpdate>), InvalidGossip> {
    let mut updates = vec![update(99)];
    Gossip::decode(NodeId(5), bytes, &mut updates).map(|gossip| (gossip, updates))
}

/// `body` with the right version and checksum.
fn sealed(body: &[u8]) -> Vec<u8> {
    [&[VERSION][..], &xxh3_64(body).to_le_bytes(), body].concat()
}

#[test]
fn message_round_trips() {
    let updates: Vec<MemberUpdate> = [1, 2, 9].map(update).into();
    assert_eq!(decode(&message().encode(&updates)), Ok((message(), updates)));
}

#[test]
fn truncation_and_bit_flips_are_detected() {
    let bytes = message().encode(&[1, 2, 9].map(update));
    for len in 0..bytes.len() {
        assert!(decode(&bytes[..len]).is_err(), "{len} of {} bytes", bytes.len());
    }
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(decode(&flipped).is_err(), "bit {bit}");
    }
}

#[test]
fn invalid_content_is_rejected() {
    let bytes = message().encode(&[]);
    let other = Gossip::decode(NodeId(6), &bytes, &mut Vec::new());
    assert_eq!(other, Err(InvalidGossip::Content));

    for nodes in [&[2, 1][..], &[1, 1], &[5]] {
        let updates: Vec<MemberUpdate> = nodes.iter().copied().map(update).collect();
        assert_eq!(decode(&message().encode(&updates)), Err(InvalidGossip::Content), "{nodes:?}");
    }
    let mut narrow = message();
    (narrow.head.first, narrow.head.last) = (NodeId(2), NodeId(8));
    assert!(decode(&narrow.encode(&[2, 8].map(update))).is_ok());
    assert_eq!(decode(&narrow.encode(&[update(1)])), Err(InvalidGossip::Content));
    assert_eq!(decode(&narrow.encode(&[update(9)])), Err(InvalidGossip::Content));

    let mut unprintable = message();
    unprintable.names = vec![(NodeId(1), "\u{1b}[31m")];
    assert_eq!(decode(&unprintable.encode(&[])), Err(InvalidGossip::Content));
}

#[test]
fn bad_count_length_or_version_is_rejected() {
    let mut body = postcard::to_vec(&message().head).unwrap();
    body.extend(postcard::to_vec(&(MAX_UPDATES + 1)).unwrap());
    assert_eq!(decode(&sealed(&body)), Err(InvalidGossip::Content));
    assert_eq!(decode(&vec![VERSION; MAX_MESSAGE_BYTES + 1]), Err(InvalidGossip::TooLong));
    assert_eq!(decode(&[VERSION + 1]), Err(InvalidGossip::Version));
}

#[test]
fn largest_message_fits_limit() {
    let most = |node: u32| {
        let record = MemberRecord {
            incarnation: u64::MAX,
            heartbeat: u64::MAX,
            epoch: Epoch(u64::MAX),
            ..update(0).record
        };
        MemberUpdate { node: NodeId(node), record, first_hand: true }
    };
    let updates: Vec<MemberUpdate> = (0..1_024).map(|n| most(u32::MAX - 2_000 + n)).collect();
    let name: &'static str = "abcdefghijklmnopqrstuvwxyzabcdefghijklmnopqrstuvwxyzabcdefghijk";
    let mut message = message();
    message.head.sender = most(5);
    message.names = vec![(NodeId(u32::MAX), name); MAX_NAMES];
    message.wants = vec![NodeId(u32::MAX); MAX_NAMES];
    let bytes = message.encode(&updates);

    assert!(bytes.len() <= MAX_MESSAGE_BYTES, "{}", bytes.len());
    assert!(decode(&bytes).is_ok());
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(2_000)
    })]

    /// Also tries arbitrary bytes with a valid checksum.
    #[test]
    fn decode_never_panics(body in prop::collection::vec(any::<u8>(), 0..200)) {
        let _either = decode(&body);
        let _either = decode(&sealed(&body));
    }
}
