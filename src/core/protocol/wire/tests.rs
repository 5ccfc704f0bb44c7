//! Tests that every message round-trips and that invalid frames are refused.

mod samples;

use proptest::collection::vec;
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

use super::content::{FrameContent, MAX_ADDRESS_BYTES};
use super::*;
use crate::protocol::agent;
use crate::protocol::election;
use crate::protocol::envelope::{Body, RequestId};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::types::{Entry, Key, LimitError, MAX_NODES, MAX_VALUE_CAP, NodeId, RunId};
use samples::{book, entry, envelopes, key};

fn encoded(envelope: &Envelope) -> Vec<u8> {
    let mut bytes = Vec::new();
    envelope.encode(&mut bytes).unwrap();
    bytes
}

/// Returns one frame per sample.
fn frames() -> Vec<Vec<u8>> {
    let mut last = Vec::new();
    book().encode(&mut last).unwrap();
    envelopes().iter().map(encoded).chain([last]).collect()
}

/// A frame of any content, with the right checksum.
fn sealed(kind: u8, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap().to_le_bytes();
    let mut bytes = [b"KVW".as_slice(), &[VERSION, kind], &length, content].concat();
    bytes.extend_from_slice(&xxh3_64(&bytes).to_le_bytes());
    bytes
}

fn first(bytes: &[u8]) -> Result<Frame, FrameError> {
    Frames::new(bytes).next().expect("bytes")
}

fn flaw(bytes: &[u8]) -> Option<FrameError> {
    first(bytes).err()
}

/// Any content must either be refused, or be the canonical encoding of the decoded message.
fn judge(kind: u8, content: &[u8]) {
    let bytes = sealed(kind, content);
    let mut again = Vec::new();
    match first(&bytes) {
        Ok(Frame::Envelope(envelope)) => envelope.encode(&mut again).unwrap(),
        Ok(Frame::Peers(book)) => book.encode(&mut again).unwrap(),
        Err(flaw) => {
            return assert!(matches!(flaw, FrameError::Unsound | FrameError::TooLong), "{flaw}");
        }
    }
    assert_eq!(again, bytes);
}

/// The sizes of a frame's header and checksum.
const HEADER: usize = 9;
const CHECKSUM: usize = 8;

fn content(frame: &[u8]) -> (u8, &[u8]) {
    (frame[4], &frame[HEADER..frame.len() - CHECKSUM])
}

#[test]
fn all_messages_round_trip() {
    for envelope in envelopes() {
        let Ok(Frame::Envelope(read)) = first(&encoded(&envelope)) else { panic!("{envelope:?}") };
        assert_eq!(format!("{read:?}"), format!("{envelope:?}"));
    }
    for book in [book(), PeerList(Vec::new())] {
        let mut bytes = Vec::new();
        book.encode(&mut bytes).unwrap();
        assert!(matches!(first(&bytes), Ok(Frame::Peers(read)) if read == book));
    }
}

/// A change here is a change of the format: raise `VERSION`.
#[test]
fn wire_encoding_is_pinned() {
    let fetch = Body::Agent(agent::AgentMessage::Fetch);
    let short = encoded(&Envelope {
        from: NodeId(1),
        run: RunId(1),
        wal: None,
        future: None,
        to: NodeId(300),
        request_id: RequestId::Agent,
        body: fetch,
    });

    let shown: Vec<String> = short.iter().map(|byte| format!("{byte:02x}")).collect();
    insta::assert_snapshot!(
        shown.concat(),
        @"4b56570c010900000001010000ac020302024e58a7421a2a0bc9"
    );

    insta::assert_snapshot!(format!("{:016x}", xxh3_64(&frames().concat())), @"f8eadf700292349e");
}

#[test]
fn samples_cover_every_variant() {
    let mut said = vec![Vec::new(); 6];

    for envelope in envelopes() {
        said[0].push(postcard::to_vec(&envelope.request_id).unwrap());
        match &envelope.body {
            Body::Request(request) => said[1].push(postcard::to_vec(request).unwrap()),
            Body::Answer(Ok(reply)) => said[2].push(postcard::to_vec(reply).unwrap()),
            Body::Answer(Err(refusal)) => said[3].push(postcard::to_vec(refusal).unwrap()),
            Body::RolledBack { .. } => {}
            Body::Agent(message) => {
                said[4].push(postcard::to_vec(message).unwrap());
                if let agent::AgentMessage::Election(message) = message {
                    said[5].push(postcard::to_vec(message).unwrap());
                }
            }
        }
    }

    let variants = [
        variants::<RequestId>(),
        variants::<Request>(),
        variants::<Reply>(),
        variants::<Refusal>(),
        variants::<agent::AgentMessage>(),
        variants::<election::ElectionMessage>(),
    ];
    for (said, variants) in said.iter().zip(variants) {
        let mut tags: Vec<u8> = said.iter().map(|bytes| bytes[0]).collect();
        tags.sort_unstable();
        tags.dedup();
        assert_eq!(tags, (0..variants).collect::<Vec<u8>>());
    }
}

/// Counts the variants of `T` by finding the first tag that is rejected as unknown rather than as
/// truncated.
fn variants<T: DeserializeOwned>() -> u8 {
    let is_known = |tag: &u8| {
        !matches!(postcard::from_bytes::<T>(&[*tag]), Err(postcard::DeserializerError::Custom(_)))
    };
    (0..).take_while(is_known).count() as u8
}

#[test]
fn consecutive_frames_decode() {
    let all = frames();
    let bytes = all.concat();
    let mut frames = Frames::new(&bytes);
    let mut left = bytes.len();
    for frame in &all {
        assert!(frames.next().is_some_and(|read| read.is_ok()));
        left -= frame.len();
        assert_eq!(frames.rest().len(), left);
    }

    assert!(frames.next().is_none());
    assert!(Frames::new(&[]).next().is_none());
}

#[test]
fn decoding_stops_at_first_error() {
    let one = frames().remove(0);
    let mut bytes = one.repeat(3);
    bytes[one.len() + HEADER] ^= 1;
    let mut frames = Frames::new(&bytes);

    assert!(frames.next().is_some_and(|read| read.is_ok()));
    assert!(matches!(frames.next(), Some(Err(FrameError::Damaged))));
    assert!(frames.next().is_none());
    assert_eq!(frames.rest(), &bytes[one.len()..]);
}

#[test]
fn truncation_and_bit_flips_are_detected() {
    for frame in frames() {
        for length in 1..frame.len() {
            let missing = match length {
                ..HEADER => HEADER - length,
                _ => frame.len() - length,
            };
            assert_eq!(flaw(&frame[..length]), Some(FrameError::Incomplete { missing }));
        }

        for bit in 0..frame.len() * 8 {
            let mut flipped = frame.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let found = flaw(&flipped);
            let is_right = match bit / 8 {
                0..3 => found == Some(FrameError::Foreign),
                3 => found == Some(FrameError::Version { found: flipped[3] }),
                5..HEADER => {
                    matches!(
                        found,
                        Some(
                            FrameError::Damaged
                                | FrameError::TooLong
                                | FrameError::Incomplete { .. }
                        )
                    )
                }
                _ => found == Some(FrameError::Damaged),
            };
            assert!(is_right, "bit {bit}: {found:?}");
        }
    }
}

#[test]
fn length_is_checked_before_content_arrives() {
    let claims = |length: u32| [b"KVW".as_slice(), &[VERSION, 1], &length.to_le_bytes()].concat();
    let most = MAX_CONTENT_BYTES as u32;
    assert_eq!(flaw(&claims(most + 1)), Some(FrameError::TooLong));
    assert_eq!(flaw(&claims(u32::MAX)), Some(FrameError::TooLong));
    assert_eq!(
        flaw(&claims(most)),
        Some(FrameError::Incomplete { missing: MAX_CONTENT_BYTES + CHECKSUM })
    );
    assert_eq!(
        flaw(&sealed(PeerList::KIND, &vec![0; PeerList::MAX_BYTES + 1])),
        Some(FrameError::TooLong)
    );
}

/// A larger message is refused, and the output buffer is left unchanged.
#[test]
fn size_limit_allows_largest_page() {
    let put = |bytes: usize| {
        let body = Body::Request(Request::Absorb {
            epoch: samples::EPOCH,
            floors: Vec::new(),
            entries: vec![(key(1_024), Entry { value: Some(vec![7; bytes].into()), ..entry(0) })],
        });
        envelope_with(body)
    };
    let mut bytes = encoded(&put(crate::types::Limits::DEFAULT.page_bytes + MAX_VALUE_CAP));

    assert!(first(&bytes).is_ok());

    let before = bytes.clone();
    assert_eq!(put(MAX_CONTENT_BYTES).encode(&mut bytes), Err(FrameError::TooLong));
    assert_eq!(bytes, before);
}

/// Replaces each byte with a huge varint, and with an overlong encoding of the same number. The
/// frame is refused, or it encodes to the same bytes.
#[test]
fn forged_lengths_are_handled_safely() {
    for frame in frames() {
        let (kind, content) = content(&frame);
        for at in 0..content.len() {
            for claim in [1 << 16, 1 << 32, u64::MAX] {
                let claim = postcard::to_vec(&claim).unwrap();
                judge(kind, &[&content[..at], &claim, &content[at + 1..]].concat());
            }
            let padded = [&content[..at], &[content[at] | 0x80, 0], &content[at + 1..]].concat();
            judge(kind, &padded);
        }
        assert_eq!(flaw(&sealed(kind, &[content, &[0]].concat())), Some(FrameError::Unsound));
        assert_eq!(flaw(&sealed(3, content)), Some(FrameError::Unsound));
    }

    // Decoding preallocates a list's claimed length if that many bytes follow. This is the largest
    // element type.
    assert!(size_of::<(Key, Entry)>() <= 88);
}

#[test]
fn decode_enforces_key_and_topology_limits() {
    for length in [1, Key::MAX_LEN] {
        let bytes = postcard::to_vec(&key(length)).unwrap();
        assert_eq!(postcard::from_bytes(&bytes), Ok(key(length)));
    }
    for length in [0, Key::MAX_LEN + 1] {
        assert_eq!(
            Key::new(vec![0; length]),
            Err(LimitError::Key { len: length, max: Key::MAX_LEN })
        );
        assert!(postcard::from_bytes::<Key>(&postcard::to_vec(&vec![0; length]).unwrap()).is_err());
    }
    let topology = samples::topology();
    let mut record = topology.encode();
    record[1] = 0;
    let bytes = postcard::to_vec(&record).unwrap();

    assert!(postcard::from_bytes::<crate::ring::topology::Topology>(&bytes).is_err(), "no copies");
}

#[test]
fn invalid_messages_fail_encode_and_decode() {
    let mut bytes = Vec::new();
    for body in samples::unsound() {
        let envelope = envelope_with(body);
        assert_eq!(envelope.encode(&mut bytes), Err(FrameError::Unsound), "{envelope:?}");
        let content = postcard::to_vec(&envelope).unwrap();
        assert_eq!(
            flaw(&sealed(Envelope::KIND, &content)),
            Some(FrameError::Unsound),
            "{envelope:?}"
        );
    }
    let listing = |node: usize| PeerAddr { node: NodeId(node as u32), ..book().0.remove(0) };
    let long = "x".repeat(MAX_ADDRESS_BYTES + 1);
    let books = [
        vec![listing(2), listing(1)],
        vec![listing(1), listing(1)],
        vec![PeerAddr { name: "-".to_owned(), ..listing(1) }],
        vec![PeerAddr { address: String::new(), ..listing(1) }],
        vec![PeerAddr { address: long, ..listing(1) }],
        (0..=MAX_NODES).map(listing).collect(),
    ];
    for book in books.map(PeerList) {
        assert_eq!(book.encode(&mut bytes), Err(FrameError::Unsound), "{book:?}");
        assert_eq!(
            flaw(&sealed(PeerList::KIND, &postcard::to_vec(&book).unwrap())),
            Some(FrameError::Unsound),
            "{book:?}"
        );
    }

    assert!(bytes.is_empty());
    PeerList((0..MAX_NODES).map(listing).collect()).encode(&mut bytes).unwrap();
    assert!(first(&bytes).is_ok());
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_bytes_are_refused_or_valid(bytes in vec(any::<u8>(), 1..200), kind in 0_u8..4) {
        prop_assert!(first(&bytes).is_err());
        prop_assert!(first(&[b"KVW".as_slice(), &[VERSION], &bytes].concat()).is_err());
        judge(kind, &bytes);
    }

    #[test]
    fn damaged_message_is_refused_or_valid(
        which in any::<prop::sample::Index>(),
        damage in vec(
            (any::<prop::sample::Index>(), any::<prop::sample::Index>(), vec(any::<u8>(), 0..4)),
            1..4,
        ),
    ) {
        let frames = frames();
        let (kind, content) = content(&frames[which.index(frames.len())]);
        let mut content = content.to_vec();
        for (one, other, instead) in damage {
            let (one, other) = (one.index(content.len() + 1), other.index(content.len() + 1));
            content.splice(one.min(other)..one.max(other).min(one.min(other) + 4), instead);
        }
        judge(kind, &content);
    }
}

fn envelope_with(body: Body) -> Envelope {
    Envelope {
        from: NodeId(1),
        run: RunId(1),
        wal: None,
        future: None,
        to: NodeId(2),
        request_id: RequestId::Hint { run: RunId(1), id: 1, sent: crate::types::Time(1) },
        body,
    }
}
