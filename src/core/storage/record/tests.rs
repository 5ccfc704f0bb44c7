//! Tests for the exact bytes of the record format, and for decoding invalid input.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn version() -> Version {
    Version { time: Time(0x0102_0304_0506_0708), coordinator: NodeId(9), counter: 10 }
}

fn entry_body(value: Option<&[u8]>, expires: Option<Time>) -> RecordBody {
    let key = Key::new(*b"apple").unwrap();
    RecordBody::Version { key, entry: Entry::new(value.map(Into::into), version(), expires) }
}

fn range(first: u64, last: u64) -> TokenRange {
    TokenRange { first: Token(first), last: Token(last) }
}

/// Changes the format version in the header of `segment`, and keeps its checksum valid.
pub fn set_version(segment: &mut [u8], version: u8) {
    segment[MAGIC.len()] = version;
    let checksum = header_checksum(segment);
    segment[HEADER_BYTES - CHECKSUM_BYTES..HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Formats a record's bytes, separating the frame's fields from the body.
fn shown(body: &RecordBody) -> String {
    let mut bytes = Vec::new();
    encode(&mut bytes, seed(7, 100), 101, 99, Epoch(5), body);
    assert_eq!(bytes.len(), encoded_len(body));
    let cuts = [0, 8, 12, 20, 28, 36, 37, bytes.len()];
    cuts.windows(2).map(|cut| hex(&bytes[cut[0]..cut[1]])).collect::<Vec<_>>().join(" ")
}

/// A change here is a change of the format: raise `FORMAT_VERSION`.
#[test]
fn record_encoding_is_pinned() {
    insta::assert_snapshot!(
        shown(&entry_body(Some(b"red"), None)),
        @"224b166b7a5141a3 40000000 6500000000000000 6300000000000000 0500000000000000 01 \
          0807060504030201090000000a0000000105006170706c65726564"
    );

    insta::assert_snapshot!(
        shown(&entry_body(Some(b""), Some(Time(77)))),
        @"419c486d11c388a2 45000000 6500000000000000 6300000000000000 0500000000000000 01 \
          0807060504030201090000000a000000034d0000000000000005006170706c65"
    );

    insta::assert_snapshot!(
        shown(&entry_body(None, None)),
        @"419619926e5bee98 3d000000 6500000000000000 6300000000000000 0500000000000000 01 \
          0807060504030201090000000a0000000005006170706c65"
    );

    insta::assert_snapshot!(
        shown(&RecordBody::Discard { ranges: vec![range(1, 2), range(8, 9)], upto: version() }),
        @"dc8e8ca97338a23d 55000000 6500000000000000 6300000000000000 0500000000000000 02 \
          0807060504030201090000000a000000\
          0100000000000000020000000000000008000000000000000900000000000000"
    );

    insta::assert_snapshot!(
        shown(&RecordBody::Floor { range: range(3, 4), version: version() }),
        @"3f6793f78e1a8e8f 45000000 6500000000000000 6300000000000000 0500000000000000 03 \
          030000000000000004000000000000000807060504030201090000000a000000"
    );

    insta::assert_snapshot!(
        shown(&RecordBody::Promise { range: range(3, 4), version: version() }),
        @"8fa90edef590aa8a 45000000 6500000000000000 6300000000000000 0500000000000000 0a \
          030000000000000004000000000000000807060504030201090000000a000000"
    );

    insta::assert_snapshot!(
        shown(&RecordBody::Topology { encoded: vec![1, 2, 3] }),
        @"921550cf2f1e0108 28000000 6500000000000000 6300000000000000 0500000000000000 04 010203"
    );

    insta::assert_snapshot!(
        shown(&RecordBody::Clock { time: Time(6) }),
        @"b15f1c720fe8523f 2d000000 6500000000000000 6300000000000000 0500000000000000 05 \
          0600000000000000"
    );

    insta::assert_snapshot!(
        shown(&RecordBody::Recovering { lost: LostData::Unsynced }),
        @"ff05d68040d0edeb 26000000 6500000000000000 6300000000000000 0500000000000000 06 01"
    );

    insta::assert_snapshot!(
        shown(&RecordBody::Boot { boot: Some(0x0123) }),
        @"62a4eebbb3a23699 35000000 6500000000000000 6300000000000000 0500000000000000 07 \
          23010000000000000000000000000000"
    );

    insta::assert_snapshot!(
        shown(&RecordBody::Ballot { encoded: vec![1, 2, 3] }),
        @"8773ef9b4e9904d9 28000000 6500000000000000 6300000000000000 0500000000000000 08 010203"
    );

    insta::assert_snapshot!(
        shown(&RecordBody::Incarnation { incarnation: 6 }),
        @"883874a97aa348d3 2d000000 6500000000000000 6300000000000000 0500000000000000 09 \
          0600000000000000"
    );
}

#[test]
fn records_of_updates_are_pinned() {
    let key = Key::new("apple").unwrap();
    let entry = Entry::new(None, version(), None);
    let lineage = Some(Lineage::new(Version::ZERO).followed_by(version()));
    let accepted =
        RecordBody::Version { key: key.clone(), entry: Entry { lineage, ..entry.clone() } };
    let ballot = RecordBody::Version { key: key.ballot(), entry };
    assert!(shown(&ballot).ends_with(" 01 0807060504030201090000000a0000000805006170706c65"));

    let (newest, zero) = ("0807060504030201090000000a000000", "00".repeat(16));
    assert!(shown(&accepted).ends_with(&format!(" 01 {newest}0402{newest}{zero}05006170706c65")));

    for body in [ballot, accepted] {
        let mut bytes = Vec::new();
        encode(&mut bytes, 7, 101, 99, Epoch(5), &body);
        assert_eq!(decode(&bytes, 7).unwrap().0.body, body);
    }
}

#[test]
fn records_of_transactions_are_pinned() {
    let transaction = TransactionId { version: version(), token: Token(0xab) };
    let intent = Intent { transaction, value: Some(b"red"[..].into()), expires: Some(Time(77)) };
    let entry = Entry::new(None, version(), None);
    let lineage = Some(Lineage::new(Version::ZERO).with_intent(Some(intent)));
    let placed = RecordBody::Version {
        key: Key::new("apple").unwrap(),
        entry: Entry { lineage, ..entry.clone() },
    };
    let record = RecordBody::Version { key: Key::record(transaction), entry };
    let (newest, zero) = ("0807060504030201090000000a000000", "00".repeat(16));
    let intent = format!("{newest}ab00000000000000034d0000000000000003000000726564");
    assert!(shown(&placed).ends_with(&format!(" 01 {newest}0481{zero}{intent}05006170706c65")));
    assert!(
        shown(&record)
            .ends_with(&format!(" 01 {newest}101d00{}", hex(b"txn:72623859790382856.9.10@ab")))
    );

    for body in [placed, record] {
        let mut bytes = Vec::new();
        encode(&mut bytes, 7, 101, 99, Epoch(5), &body);
        assert_eq!((bytes.len(), &decode(&bytes, 7).unwrap().0.body), (encoded_len(&body), &body));
    }
}

#[test]
fn header_encoding_and_hashes_are_pinned() {
    let header = SegmentHeader {
        uid: 0x1122_3344_5566_7788,
        first_sequence: 101,
        epoch: Epoch(5),
        previous_last: 100,
        compacted_upto: None,
    };
    insta::assert_snapshot!(
        hex(&header.encode()),
        @"6b7673696d6c6f67040000000000000088776655443322116500000000000000\
          050000000000000064000000000000000000000000000000f6acc31d6fcbbafa"
    );
    let compacted = SegmentHeader { compacted_upto: Some(250), ..header };
    insta::assert_snapshot!(
        hex(&compacted.encode()),
        @"6b7673696d6c6f67050000000000000088776655443322116500000000000000\
          05000000000000006400000000000000fa000000000000004801d3b438f9b6b3"
    );
    insta::assert_snapshot!(hex(&trailer(seed(0, 1), 1_000)), @"7d9c8e214bb81f32");
    insta::assert_snapshot!(
        format!("{:016x} {:016x}", seed(0, 1), seed(u64::MAX, 1)),
        @"2fbc593564db792e 7928e38151286e3c"
    );

    // Test vectors from the reference implementation: the empty input with seed 0, and with another
    // seed.
    assert_eq!(xxh3_64_with_seed(b"", 0), 0x2d06_8005_38d3_94c2);
    assert_ne!(xxh3_64_with_seed(b"", 1), xxh3_64_with_seed(b"", 0));
}

#[test]
fn truncated_or_flipped_header_is_rejected() {
    for compacted_upto in [None, Some(101), Some(u64::MAX / 2)] {
        let header = SegmentHeader { compacted_upto, ..SegmentHeader::after(7, 100, Epoch(5)) };
        let bytes = header.encode();
        assert_eq!(SegmentHeader::decode(&bytes), Ok(header));
        for cut in 0..HEADER_BYTES {
            assert_eq!(
                SegmentHeader::decode(&bytes[..cut]),
                Err(HeaderError::Damaged),
                "cut at {cut}"
            );
        }
        for bit in 0..HEADER_BYTES * 8 {
            let mut flipped = bytes;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(SegmentHeader::decode(&flipped), Err(HeaderError::Damaged), "bit {bit}");
        }
    }

    assert_eq!(SegmentHeader::decode(&[0; 64]), Err(HeaderError::NoMagic));
}

#[test]
fn inconsistent_header_is_rejected() {
    let header = SegmentHeader::after(7, 100, Epoch(5));
    for wrong in [
        SegmentHeader { previous_last: 99, ..header },
        SegmentHeader { compacted_upto: Some(u64::MAX / 2 + 1), ..header },
        SegmentHeader { previous_last: u64::MAX, first_sequence: 0, ..header },
        SegmentHeader { compacted_upto: Some(100), ..header },
    ] {
        assert_eq!(SegmentHeader::decode(&wrong.encode()), Err(HeaderError::Damaged));
    }
    let mut uncompacted = header.encode();
    set_version(&mut uncompacted, 5);
    assert_eq!(SegmentHeader::decode(&uncompacted), Err(HeaderError::Damaged));
}

#[test]
fn unknown_record_kind_is_implausible() {
    let mut bytes = Vec::new();
    encode(&mut bytes, seed(7, 100), 101, 99, Epoch(5), &entry_body(None, None));
    let header = RecordHeader::read(&bytes).unwrap();
    let kinds = [KIND_VERSION - 1, KIND_VERSION, KIND_PROMISE, KIND_PROMISE + 1];
    assert_eq!(
        kinds.map(|kind| RecordHeader { kind, ..header }.is_plausible()),
        [false, true, true, false]
    );
}

#[test]
fn truncated_or_flipped_record_is_rejected() {
    let mut bytes = Vec::new();
    encode(&mut bytes, 3, 101, 99, Epoch(5), &entry_body(Some(b"red"), Some(Time(1))));
    for cut in 0..bytes.len() {
        assert_eq!(decode(&bytes[..cut], 3), Err(RecordError::CutOff), "cut at {cut}");
    }
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(decode(&flipped, 3).is_err(), "bit {bit}");
    }
    assert_eq!(decode(&bytes, 4), Err(RecordError::Checksum), "the seed of another segment");
}

#[test]
fn invalid_length_is_rejected() {
    let mut bytes = Vec::new();
    encode(&mut bytes, 3, 101, 99, Epoch(5), &RecordBody::Clock { time: Time(6) });
    for length in [0, 36, MAX_RECORD_BYTES as u32 + 1, u32::MAX] {
        bytes[8..12].copy_from_slice(&length.to_le_bytes());
        assert_eq!(decode(&bytes, 3), Err(RecordError::Length), "{length}");
    }
    bytes[8..12].copy_from_slice(&(MAX_RECORD_BYTES as u32).to_le_bytes());
    assert_eq!(decode(&bytes, 3), Err(RecordError::CutOff));
}

#[test]
fn largest_value_round_trips() {
    let key = Key::new(vec![1; Key::MAX_LEN]).unwrap();
    let entry = Entry::new(Some(vec![2; MAX_VALUE_CAP].into()), version(), Some(Time(3)));
    let body = RecordBody::Version { key, entry };
    assert!(encoded_len(&body) <= MAX_RECORD_BYTES);
    let mut bytes = Vec::new();
    encode(&mut bytes, 3, 1, 0, Epoch(0), &body);
    let expected = Record { sequence: 1, synced: 0, epoch: Epoch(0), body };
    assert_eq!(decode(&bytes, 3).unwrap(), (expected, bytes.len()));
}

/// On the hot path, a buffer with enough capacity is not reallocated.
#[test]
fn encode_reuses_buffer() {
    let mut buffer = Vec::with_capacity(10_000);
    let before = buffer.as_ptr();
    for sequence in 1..50 {
        encode(&mut buffer, 3, sequence, 0, Epoch(0), &entry_body(Some(&[4; 100]), None));
    }
    assert_eq!((buffer.as_ptr(), buffer.capacity()), (before, 10_000));
}

/// Each body has a valid checksum.
#[test]
fn invalid_body_is_rejected() {
    let mut record = Vec::new();
    encode(&mut record, 3, 101, 99, Epoch(5), &RecordBody::Recovering { lost: LostData::Unsynced });
    let mut decoded = |kind: u8, body: &[u8]| {
        record.truncate(FRAME_BYTES);
        record.extend_from_slice(body);
        let length = record.len() as u32;
        record[8..12].copy_from_slice(&length.to_le_bytes());
        record[FRAME_BYTES - 1] = kind;
        seal(&mut record, 3);
        decode(&record, 3).map(|_| ())
    };

    let short = [0; 19];
    let empty_key = [0; 19];
    let long_key = [&[0; 17][..], &1_025_u16.to_le_bytes(), &[1; 1_025]].concat();
    let unknown_flag = [&[0; 16][..], &[4, 1, 0, b'k']].concat();
    let tombstone_with_value = [&[0; 16][..], &[0, 1, 0, b'k', b'v']].concat();

    for (kind, body) in [
        (0, &b""[..]),
        (7, b""),
        (255, b""),
        (KIND_VERSION, &short[..18]),
        (KIND_VERSION, &empty_key),
        (KIND_VERSION, &long_key),
        (KIND_VERSION, &unknown_flag),
        (KIND_VERSION, &tombstone_with_value),
        (KIND_DISCARD, &[0; 15]),
        (KIND_DISCARD, &[0; 17]),
        (KIND_FLOOR, &[0; 31]),
        (KIND_FLOOR, &[0; 33]),
        (KIND_CLOCK, &[0; 7]),
        (KIND_CLOCK, &[0; 9]),
        (KIND_RECOVERING, &[3]),
        (KIND_RECOVERING, &[]),
        (KIND_INCARNATION, &[0; 7]),
        (KIND_INCARNATION, &[0; 9]),
    ] {
        assert_eq!(decoded(kind, body), Err(RecordError::RecordBody), "type {kind}, {body:?}");
    }

    assert_eq!(decoded(KIND_VERSION, &[&[0; 16][..], &[0, 1, 0, b'k']].concat()), Ok(()));
}

#[test]
fn header_with_max_sequence_is_rejected() {
    let header = SegmentHeader {
        uid: 1,
        first_sequence: u64::MAX,
        epoch: Epoch(0),
        previous_last: u64::MAX - 1,
        compacted_upto: None,
    };
    assert_eq!(SegmentHeader::decode(&header.encode()), Err(HeaderError::Damaged));
}

fn any_version() -> impl Strategy<Value = Version> {
    any::<(u64, u32, u32)>().prop_map(|(time, node, counter)| Version {
        time: Time(time),
        coordinator: NodeId(node),
        counter,
    })
}

fn any_range() -> impl Strategy<Value = TokenRange> {
    any::<(u64, u64)>().prop_map(|(first, last)| range(first, last))
}

fn any_body() -> impl Strategy<Value = RecordBody> {
    let entry = (
        proptest::option::of(vec(any::<u8>(), 0..300)),
        any_version(),
        proptest::option::of(any::<u64>()),
    );
    prop_oneof![
        (vec(any::<u8>(), 1..=Key::MAX_LEN), entry).prop_map(|(key, (value, version, expires))| {
            RecordBody::Version {
                key: Key::new(key).unwrap(),
                entry: Entry::new(value.map(Into::into), version, expires.map(Time)),
            }
        }),
        (vec(any_range(), 0..20), any_version())
            .prop_map(|(ranges, upto)| RecordBody::Discard { ranges, upto }),
        (any_range(), any_version())
            .prop_map(|(range, version)| RecordBody::Floor { range, version }),
        (any_range(), any_version())
            .prop_map(|(range, version)| RecordBody::Promise { range, version }),
        vec(any::<u8>(), 0..300).prop_map(|encoded| RecordBody::Topology { encoded }),
        any::<u64>().prop_map(|time| RecordBody::Clock { time: Time(time) }),
        prop::sample::select(LostData::ALL.to_vec())
            .prop_map(|lost| RecordBody::Recovering { lost }),
        any::<Option<std::num::NonZeroU128>>()
            .prop_map(|boot| RecordBody::Boot { boot: boot.map(Into::into) }),
        vec(any::<u8>(), 0..300).prop_map(|encoded| RecordBody::Ballot { encoded }),
        any::<u64>().prop_map(|incarnation| RecordBody::Incarnation { incarnation }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(512)
    })]

    #[test]
    fn records_round_trip(
        records in vec((any_body(), any::<(u64, u64, u64)>()), 1..5),
        seed in any::<u64>(),
        tail in vec(any::<u8>(), 0..40),
    ) {
        let mut bytes = Vec::new();
        for (body, (sequence, synced, epoch)) in &records {
            encode(&mut bytes, seed, *sequence, *synced, Epoch(*epoch), body);
        }
        let end = bytes.len();
        bytes.extend_from_slice(&tail);
        let mut at = 0;
        for (body, (sequence, synced, epoch)) in records {
            let (record, length) = decode(&bytes[at..], seed).unwrap();
            prop_assert_eq!(record, Record { sequence, synced, epoch: Epoch(epoch), body });
            prop_assert_eq!(verify(&bytes[at..], seed).is_ok(), at + length == bytes.len());
            at += length;
        }
        prop_assert_eq!(at, end);
    }

    #[test]
    fn random_bytes_are_rejected(bytes in vec(any::<u8>(), 0..200), seed in any::<u64>()) {
        prop_assert!(decode(&bytes, seed).is_err());
        prop_assert!(SegmentHeader::decode(&bytes).is_err());
    }

    /// The checksum is valid, so the random bytes reach the body decoder. A body that decodes must
    /// encode to the same bytes.
    #[test]
    fn checksummed_random_body_never_panics(kind in 0..11_u8, body in vec(any::<u8>(), 0..200)) {
        let mut bytes = Vec::new();
        encode(&mut bytes, 3, 1, 0, Epoch(0), &RecordBody::Topology { encoded: body });
        bytes[FRAME_BYTES - 1] = kind;
        seal(&mut bytes, 3);
        if let Ok((record, length)) = decode(&bytes, 3) {
            prop_assert_eq!(length, bytes.len());
            let mut again = Vec::new();
            encode(&mut again, 3, record.sequence, record.synced, record.epoch, &record.body);
            prop_assert_eq!(again, bytes, "there is one encoding of each record");
        }
    }
}
