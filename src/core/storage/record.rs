//! Encodes and decodes records and [segment headers](SegmentHeader). [`wal`](super::wal) shows the
//! record layout.
//!
//! The body of a write has these fields. Its flags say which of the optional ones are present:
//!
//! ```text
//! +---------+-------+----------+-----------+------------+-----+---------+
//! | version | flags | [expiry] | [lineage] | key length | key | [value] |
//! +---------+-------+----------+-----------+------------+-----+---------+
//!     16        1        8                       2                rest    bytes
//! ```
//!
//! The [lineage](Lineage) holds the ids of the key's last writes, and a transaction's pending write
//! (its [intent](Intent)) if there is one.
//!
//! Tests pin the exact bytes, and any change needs a new [`FORMAT_VERSION`].
//!
//! The checksum [`seed`] depends on the node and the segment, so a misdirected write from another
//! file is detected. Decoding is safe on arbitrary input: it checks the length and the checksum
//! before it allocates.

use std::cmp::Ordering;
use std::mem::take;

use bytes::{Buf, BufMut, TryGetError};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::types::{
    Entry, Epoch, Intent, Key, Lineage, MAX_VALUE_CAP, NodeId, Time, Token, TokenRange,
    TransactionId, Version,
};

/// The format version of a compacted segment, and the highest that this code writes.
///
/// A segment that takes appends has no [`trailer`], and has version 4. Versions other than these
/// two are rejected.
pub(crate) const FORMAT_VERSION: u32 = 5;
/// The size of a segment's header, in bytes.
pub const HEADER_BYTES: usize = 64;
/// The size of a compacted segment's [`trailer`], in bytes.
pub(crate) const TRAILER_BYTES: usize = 8;
/// The size of a record's *frame*, the fields before its body, in bytes.
pub const FRAME_BYTES: usize = 37;
/// The longest record, in bytes. An entry with an intent has two values, and the rest needs far
/// less than 1 MiB.
pub(crate) const MAX_RECORD_BYTES: usize = 2 * MAX_VALUE_CAP + (1 << 20);

/// A decoded record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The sequence number. Each append increments it by one.
    pub sequence: u64,
    /// The highest sequence number that was known to be synced when the record was written.
    pub synced: u64,
    /// The node's epoch when the record was written.
    pub epoch: Epoch,
    /// The content.
    pub body: RecordBody,
}

/// The content of a record. All variants but `Version` are *control records*.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordBody {
    /// A write of a key: a value or a tombstone.
    Version { key: Key, entry: Entry },
    /// The node dropped its entries in `ranges` (ascending, disjoint) up to a version.
    /// `Version::MAX` drops all of them, except that a range of a single token keeps its key's
    /// Paxos ballot.
    Discard { ranges: Vec<TokenRange>, upto: Version },
    /// Raises the [floor](super::store) of `range`: missing keys count as deleted up to `version`.
    Floor { range: TokenRange, version: Version },
    /// Raises the [promise](super::store) of `range`: puts and hints at or below `version` are
    /// rejected.
    Promise { range: TokenRange, version: Version },
    /// The node adopted this topology (`Topology::encode`), and with it the record's epoch.
    Topology { encoded: Vec<u8> },
    /// The clock has reached `time`. The next session resumes after it.
    Clock { time: Time },
    /// Records which acknowledged data the node has lost and not yet restored from other replicas.
    Recovering { lost: LostData },
    /// The node acknowledges writes before fsync, and `boot` (never 0) identifies the machine's
    /// current boot. A restart in another boot may thus have lost writes. `None` means that all
    /// acknowledged writes are in the WAL.
    Boot { boot: Option<u128> },
    /// The node's election state: term, vote and accepted topology. If it is empty, that state was
    /// lost. It is unrelated to the Paxos ballots of keys.
    Ballot { encoded: Vec<u8> },
    /// The node's SWIM incarnation. Only the node itself raises it, and it never decreases.
    Incarnation { incarnation: u64 },
}

/// The extent of data loss, ordered by severity. The discriminants are stored on disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum LostData {
    /// The WAL is intact, or the node has been restored.
    #[default]
    Nothing = 0,
    /// Unsynced records, after a power loss. The remainder is a consistent earlier state.
    Unsynced = 1,
    /// Fsynced records. Compaction may have dropped the entries they replaced, so older entries can
    /// be missing too.
    Synced = 2,
}

impl LostData {
    /// All variants, indexed by discriminant.
    pub(crate) const ALL: [LostData; 3] = [LostData::Nothing, LostData::Unsynced, LostData::Synced];
}

/// The reason why bytes are not a valid record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    #[error("the record is truncated")]
    CutOff,
    #[error("the record has an invalid length")]
    Length,
    #[error("the record's checksum does not match")]
    Checksum,
    #[error("the record's body is malformed")]
    RecordBody,
    #[error("the record is out of sequence")]
    Sequence,
}

/// A body that ends too early is invalid.
impl From<TryGetError> for RecordError {
    fn from(_: TryGetError) -> RecordError {
        RecordError::RecordBody
    }
}

/// Returns the seed of every record checksum in one segment of one node's WAL.
pub fn seed(uid: u64, first_sequence: u64) -> u64 {
    xxh3_64_with_seed(&first_sequence.to_le_bytes(), uid)
}

/// Returns the last bytes of a compacted segment whose records end at the offset `end`: a checksum
/// of that offset.
///
/// Compaction leaves gaps in the sequence numbers, so only the trailer can reveal truncation.
pub(super) fn trailer(seed: u64, end: u32) -> [u8; TRAILER_BYTES] {
    xxh3_64_with_seed(&end.to_le_bytes(), seed).to_le_bytes()
}

/// Returns the size of a record with this body, in bytes. O(1).
#[inline]
pub(crate) fn encoded_len(body: &RecordBody) -> usize {
    let body_bytes = match body {
        RecordBody::Version { key, entry } => {
            let expiry_bytes = if entry.expires.is_some() { 8 } else { 0 };
            let value = entry.value.as_deref().unwrap_or_default();
            let lineage_bytes = entry.lineage.as_ref().map_or(0, lineage_len);
            // The flags take one byte, and the key's length takes two.
            VERSION_BYTES + 1 + expiry_bytes + lineage_bytes + 2 + key.bytes().len() + value.len()
        }
        RecordBody::Discard { ranges, .. } => VERSION_BYTES + RANGE_BYTES * ranges.len(),
        RecordBody::Floor { .. } | RecordBody::Promise { .. } => RANGE_BYTES + VERSION_BYTES,
        RecordBody::Topology { encoded } | RecordBody::Ballot { encoded } => encoded.len(),
        RecordBody::Clock { .. } | RecordBody::Incarnation { .. } => 8,
        RecordBody::Recovering { .. } => 1,
        RecordBody::Boot { .. } => 16,
    };
    FRAME_BYTES + body_bytes
}

/// Appends a record to `buffer`, and allocates nothing else. The caller checks it against
/// [`MAX_RECORD_BYTES`].
pub fn encode(
    buffer: &mut Vec<u8>,
    seed: u64,
    sequence: u64,
    synced: u64,
    epoch: Epoch,
    body: &RecordBody,
) {
    let start = buffer.len();
    let length = encoded_len(body);
    buffer.reserve(length);

    // The checksum covers all that follows, so `seal` fills it in last.
    let mut frame = [0; FRAME_BYTES];
    let mut fields = &mut frame[CHECKSUM_BYTES..];
    fields.put_u32_le(length as u32);
    fields.put_u64_le(sequence);
    fields.put_u64_le(synced);
    fields.put_u64_le(epoch.0);
    fields.put_u8(body.kind());
    buffer.put_slice(&frame);
    body.encode(buffer);
    seal(&mut buffer[start..], seed);
}

/// Sets the checksum of `record` for the segment with this `seed`.
pub(super) fn seal(record: &mut [u8], seed: u64) {
    let (checksum, rest) = record.split_at_mut(CHECKSUM_BYTES);
    checksum.copy_from_slice(&xxh3_64_with_seed(rest, seed).to_le_bytes());
}

/// Checks that `bytes` are exactly one record that was written with `seed`.
pub(super) fn verify(bytes: &[u8], seed: u64) -> Result<(), RecordError> {
    let length = RecordHeader::read(bytes)?.verify(bytes, seed)?;
    if length == bytes.len() { Ok(()) } else { Err(RecordError::Length) }
}

/// Decodes the record at the start of `bytes`. Returns it with its length.
pub fn decode(bytes: &[u8], seed: u64) -> Result<(Record, usize), RecordError> {
    let header = RecordHeader::read(bytes)?;
    let length = header.verify(bytes, seed)?;
    let body = RecordBody::decode(header.kind, &bytes[FRAME_BYTES..length])?;
    Ok((
        Record { sequence: header.sequence, synced: header.synced, epoch: header.epoch, body },
        length,
    ))
}

/// Decodes the body of a whole record that has passed [`verify`].
pub(super) fn decode_verified(bytes: &[u8]) -> Result<RecordBody, RecordError> {
    let header = RecordHeader::read(bytes)?;
    RecordBody::decode(header.kind, &bytes[FRAME_BYTES..])
}

/// The fields of a record before its body. They cannot be trusted before [`RecordHeader::verify`].
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordHeader {
    checksum: u64,
    length: usize,
    pub sequence: u64,
    pub synced: u64,
    epoch: Epoch,
    kind: u8,
}

impl RecordHeader {
    /// Reads the header at the start of `bytes`.
    pub fn read(bytes: &[u8]) -> Result<RecordHeader, RecordError> {
        let mut bytes = bytes.get(..FRAME_BYTES).ok_or(RecordError::CutOff)?;
        let checksum = bytes.get_u64_le();
        let length = bytes.get_u32_le() as usize;
        let sequence = bytes.get_u64_le();
        let synced = bytes.get_u64_le();
        let epoch = Epoch(bytes.get_u64_le());
        let kind = bytes.get_u8();
        Ok(RecordHeader { checksum, length, sequence, synced, epoch, kind })
    }

    /// Returns the record's length if it is within the valid range.
    pub fn checked_length(&self) -> Result<usize, RecordError> {
        let is_possible = (FRAME_BYTES..=MAX_RECORD_BYTES).contains(&self.length);
        if is_possible { Ok(self.length) } else { Err(RecordError::Length) }
    }

    /// Returns `true` if the kind exists and `synced` precedes the record. Random bytes rarely pass
    /// this cheap test.
    pub fn is_plausible(&self) -> bool {
        (KIND_VERSION..=KIND_PROMISE).contains(&self.kind) && self.synced < self.sequence
    }

    /// Checks the length and the checksum of the record at the start of `bytes`. Returns its
    /// length.
    pub fn verify(&self, bytes: &[u8], seed: u64) -> Result<usize, RecordError> {
        let covered =
            bytes.get(CHECKSUM_BYTES..self.checked_length()?).ok_or(RecordError::CutOff)?;
        if xxh3_64_with_seed(covered, seed) == self.checksum {
            Ok(self.length)
        } else {
            Err(RecordError::Checksum)
        }
    }
}

impl RecordBody {
    /// Returns the byte that identifies the variant on disk.
    pub(super) fn kind(&self) -> u8 {
        match self {
            RecordBody::Version { .. } => KIND_VERSION,
            RecordBody::Discard { .. } => KIND_DISCARD,
            RecordBody::Floor { .. } => KIND_FLOOR,
            RecordBody::Promise { .. } => KIND_PROMISE,
            RecordBody::Topology { .. } => KIND_TOPOLOGY,
            RecordBody::Clock { .. } => KIND_CLOCK,
            RecordBody::Recovering { .. } => KIND_RECOVERING,
            RecordBody::Boot { .. } => KIND_BOOT,
            RecordBody::Ballot { .. } => KIND_BALLOT,
            RecordBody::Incarnation { .. } => KIND_INCARNATION,
        }
    }

    fn encode(&self, buffer: &mut Vec<u8>) {
        match self {
            RecordBody::Version { key, entry } => put_write(buffer, key, entry),
            RecordBody::Discard { ranges, upto } => {
                put_version(buffer, *upto);
                for range in ranges {
                    put_range(buffer, *range);
                }
            }
            RecordBody::Floor { range, version } | RecordBody::Promise { range, version } => {
                put_range(buffer, *range);
                put_version(buffer, *version);
            }
            RecordBody::Topology { encoded } | RecordBody::Ballot { encoded } => {
                buffer.put_slice(encoded)
            }
            RecordBody::Clock { time } => buffer.put_u64_le(time.0),
            RecordBody::Recovering { lost } => buffer.push(*lost as u8),
            RecordBody::Boot { boot } => buffer.put_u128_le(boot.unwrap_or(0)),
            RecordBody::Incarnation { incarnation } => buffer.put_u64_le(*incarnation),
        }
    }

    /// Decodes a body that takes all of `bytes`.
    fn decode(kind: u8, mut bytes: &[u8]) -> Result<RecordBody, RecordError> {
        let bytes = &mut bytes;
        let body = match kind {
            KIND_VERSION => get_write(bytes)?,
            KIND_DISCARD => {
                let upto = get_version(bytes)?;
                // The ranges need no count: they are the rest of the record.
                let mut ranges = Vec::new();
                while bytes.len() >= RANGE_BYTES {
                    ranges.push(get_range(bytes)?);
                }
                RecordBody::Discard { upto, ranges }
            }
            KIND_FLOOR => {
                RecordBody::Floor { range: get_range(bytes)?, version: get_version(bytes)? }
            }
            KIND_PROMISE => {
                RecordBody::Promise { range: get_range(bytes)?, version: get_version(bytes)? }
            }
            KIND_TOPOLOGY => RecordBody::Topology { encoded: take(bytes).to_vec() },
            KIND_CLOCK => RecordBody::Clock { time: Time(bytes.try_get_u64_le()?) },
            KIND_RECOVERING => {
                let index = usize::from(bytes.try_get_u8()?);
                let lost = *LostData::ALL.get(index).ok_or(RecordError::RecordBody)?;
                RecordBody::Recovering { lost }
            }
            KIND_BOOT => {
                let id = bytes.try_get_u128_le()?;
                RecordBody::Boot { boot: if id == 0 { None } else { Some(id) } }
            }
            KIND_BALLOT => RecordBody::Ballot { encoded: take(bytes).to_vec() },
            KIND_INCARNATION => RecordBody::Incarnation { incarnation: bytes.try_get_u64_le()? },
            _ => return Err(RecordError::RecordBody),
        };
        if bytes.is_empty() { Ok(body) } else { Err(RecordError::RecordBody) }
    }
}

fn put_write(buffer: &mut Vec<u8>, key: &Key, entry: &Entry) {
    let Entry { value, version, expires, lineage } = entry;
    put_version(buffer, *version);

    let value_flag = if value.is_some() { HAS_VALUE } else { 0 };
    let expiry_flag = if expires.is_some() { EXPIRES } else { 0 };
    let lineage_flag = if lineage.is_some() { HAS_LINEAGE } else { 0 };
    buffer.push(value_flag | expiry_flag | lineage_flag | (key.kind() << KEY_KIND_SHIFT));
    if let Some(expires) = expires {
        buffer.put_u64_le(expires.0);
    }
    if let Some(lineage) = lineage {
        put_lineage(buffer, lineage);
    }

    buffer.put_u16_le(key.bytes().len() as u16);
    buffer.put_slice(key.bytes());
    // The value needs no length: it is the rest of the record.
    buffer.put_slice(value.as_deref().unwrap_or_default());
}

fn get_write(bytes: &mut &[u8]) -> Result<RecordBody, RecordError> {
    let version = get_version(bytes)?;
    let flags = bytes.try_get_u8()?;
    let expires = if flags & EXPIRES == 0 { None } else { Some(Time(bytes.try_get_u64_le()?)) };
    let lineage = if flags & HAS_LINEAGE == 0 { None } else { Some(get_lineage(bytes)?) };

    let key_length = usize::from(bytes.try_get_u16_le()?);
    let key_bytes = bytes.split_off(..key_length).ok_or(RecordError::RecordBody)?;
    let key = Key::decode(flags >> KEY_KIND_SHIFT, key_bytes).ok_or(RecordError::RecordBody)?;

    let value = if flags & HAS_VALUE == 0 { None } else { Some(take(bytes).into()) };
    Ok(RecordBody::Version { key, entry: Entry { value, version, expires, lineage } })
}

fn lineage_len(lineage: &Lineage) -> usize {
    let ids_bytes = 1 + VERSION_BYTES * lineage.ids().len();
    let Some(intent) = lineage.intent() else { return ids_bytes };

    let expiry_bytes = if intent.expires.is_some() { 8 } else { 0 };
    let value_bytes = match &intent.value {
        Some(value) => 4 + value.len(),
        None => 0,
    };
    // The transaction takes a version and a token, and the flags take one byte.
    ids_bytes + VERSION_BYTES + 8 + 1 + expiry_bytes + value_bytes
}

/// Writes the number of ids with the flag [`HAS_INTENT`], the ids, and the intent.
fn put_lineage(buffer: &mut Vec<u8>, lineage: &Lineage) {
    let intent_flag = if lineage.intent().is_some() { HAS_INTENT } else { 0 };
    buffer.push(lineage.ids().len() as u8 | intent_flag);
    for id in lineage.ids() {
        put_version(buffer, *id);
    }

    let Some(Intent { transaction, value, expires }) = lineage.intent() else { return };
    put_version(buffer, transaction.version);
    buffer.put_u64_le(transaction.token.0);
    let value_flag = if value.is_some() { HAS_VALUE } else { 0 };
    let expiry_flag = if expires.is_some() { EXPIRES } else { 0 };
    buffer.push(value_flag | expiry_flag);
    if let Some(expires) = expires {
        buffer.put_u64_le(expires.0);
    }
    if let Some(value) = value {
        buffer.put_u32_le(value.len() as u32);
        buffer.put_slice(value);
    }
}

fn get_lineage(bytes: &mut &[u8]) -> Result<Lineage, RecordError> {
    let first_byte = bytes.try_get_u8()?;
    let count = first_byte & !HAS_INTENT;
    let has_intent = first_byte & HAS_INTENT != 0;

    let ids: Vec<Version> = (0..count).map(|_| get_version(bytes)).collect::<Result<_, _>>()?;
    let intent = if has_intent { Some(get_intent(bytes)?) } else { None };
    Lineage::try_from((ids, intent)).map_err(|_| RecordError::RecordBody)
}

fn get_intent(bytes: &mut &[u8]) -> Result<Intent, RecordError> {
    let transaction =
        TransactionId { version: get_version(bytes)?, token: Token(bytes.try_get_u64_le()?) };
    let flags = bytes.try_get_u8()?;
    if flags & !(HAS_VALUE | EXPIRES) != 0 {
        return Err(RecordError::RecordBody);
    }

    let expires = if flags & EXPIRES == 0 { None } else { Some(Time(bytes.try_get_u64_le()?)) };
    let mut value = None;
    if flags & HAS_VALUE != 0 {
        let length = bytes.try_get_u32_le()? as usize;
        value = Some(bytes.split_off(..length).ok_or(RecordError::RecordBody)?.into());
    }
    Ok(Intent { transaction, value, expires })
}

/// Writes the 16 bytes of a version. Digests hash the same bytes.
pub(super) fn put_version(buffer: &mut impl BufMut, version: Version) {
    buffer.put_u64_le(version.time.0);
    buffer.put_u32_le(version.coordinator.0);
    buffer.put_u32_le(version.counter);
}

fn get_version(bytes: &mut &[u8]) -> Result<Version, TryGetError> {
    let time = Time(bytes.try_get_u64_le()?);
    let coordinator = NodeId(bytes.try_get_u32_le()?);
    let counter = bytes.try_get_u32_le()?;
    Ok(Version { time, coordinator, counter })
}

fn put_range(buffer: &mut Vec<u8>, range: TokenRange) {
    buffer.put_u64_le(range.first.0);
    buffer.put_u64_le(range.last.0);
}

fn get_range(bytes: &mut &[u8]) -> Result<TokenRange, TryGetError> {
    Ok(TokenRange { first: Token(bytes.try_get_u64_le()?), last: Token(bytes.try_get_u64_le()?) })
}

/// The header of a segment file: the WAL that it belongs to, and its position in that WAL.
///
/// On disk it has eight fields of eight bytes: the magic bytes, the format version, the five fields
/// below in order (0 for `None`), and a checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SegmentHeader {
    /// The unique id of the node that the WAL belongs to.
    pub uid: u64,
    /// The sequence number of the first record. It is also the file's name.
    pub first_sequence: u64,
    /// The node's epoch when the segment was created.
    pub epoch: Epoch,
    /// The previous segment's last sequence number; 0 in the first segment.
    pub previous_last: u64,
    /// In a compacted segment, the last sequence number that it covers. Records up to there may
    /// have been left out.
    pub compacted_upto: Option<u64>,
}

/// The reason why bytes are not a valid segment header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HeaderError {
    /// The magic bytes are missing: the file is foreign, or its header was overwritten.
    NoMagic,
    /// The file has this newer format version.
    Newer(u32),
    /// The header is intact, but has a format version that is no longer supported.
    Older,
    /// The header is truncated or corrupt.
    Damaged,
}

impl SegmentHeader {
    /// Returns the header of a new segment that follows the record `previous_last`.
    pub(super) fn after(uid: u64, previous_last: u64, epoch: Epoch) -> SegmentHeader {
        let first_sequence = previous_last + 1;
        SegmentHeader { uid, first_sequence, epoch, previous_last, compacted_upto: None }
    }

    /// Returns `true` if the file ends with a [`trailer`], as every compacted segment does.
    pub fn has_trailer(&self) -> bool {
        self.compacted_upto.is_some()
    }

    fn format_version(&self) -> u32 {
        if self.has_trailer() { FORMAT_VERSION } else { UNCOMPACTED_VERSION }
    }

    /// Encodes the header. The format version takes eight bytes, of which the upper four are
    /// reserved.
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let SegmentHeader { uid, first_sequence, epoch, previous_last, compacted_upto } = *self;
        let fields = [
            self.format_version().into(),
            uid,
            first_sequence,
            epoch.0,
            previous_last,
            compacted_upto.unwrap_or(0),
        ];
        let mut bytes = MAGIC.to_vec();
        for field in fields {
            bytes.put_u64_le(field);
        }
        bytes.put_u64_le(header_checksum(&bytes));
        bytes.try_into().expect("the magic bytes and seven fields fill the header")
    }

    /// Decodes the header at the start of a file.
    pub fn decode(bytes: &[u8]) -> Result<SegmentHeader, HeaderError> {
        // Check this first. A segment whose magic bytes or format version are corrupt would look
        // foreign or newer below, and `--recover prefix` would skip it.
        if has_damaged_signature(bytes) {
            return Err(HeaderError::Damaged);
        }

        let Some(mut rest) = bytes.strip_prefix(&MAGIC) else {
            // A file that ends within the magic bytes is a truncated segment.
            return Err(if MAGIC.starts_with(bytes) {
                HeaderError::Damaged
            } else {
                HeaderError::NoMagic
            });
        };

        // Check the version before the length and the checksum, which a newer format may have
        // changed.
        let version = rest.try_get_u32_le().map_err(|_| HeaderError::Damaged)?;
        if version > FORMAT_VERSION && version <= MAX_FORMAT_VERSION {
            return Err(HeaderError::Newer(version));
        }
        if bytes.len() < HEADER_BYTES {
            return Err(HeaderError::Damaged);
        }

        let _reserved = rest.get_u32_le();
        let header = SegmentHeader {
            uid: rest.get_u64_le(),
            first_sequence: rest.get_u64_le(),
            epoch: Epoch(rest.get_u64_le()),
            previous_last: rest.get_u64_le(),
            compacted_upto: match rest.get_u64_le() {
                0 => None,
                upto => Some(upto),
            },
        };
        let checksum = rest.get_u64_le();
        if checksum != header_checksum(bytes) || !header.has_valid_sequences() {
            return Err(HeaderError::Damaged);
        }

        // The stored version must be the one that this code would write for the same header.
        match version.cmp(&header.format_version()) {
            Ordering::Equal => Ok(header),
            Ordering::Less => Err(HeaderError::Older),
            Ordering::Greater => Err(HeaderError::Damaged),
        }
    }

    /// Returns `true` if the sequence numbers agree with each other, and are far from overflowing.
    fn has_valid_sequences(&self) -> bool {
        let follows_previous = self.previous_last.checked_add(1) == Some(self.first_sequence);
        let highest = self.compacted_upto.unwrap_or(self.first_sequence);
        follows_previous && self.first_sequence <= highest && highest <= MAX_SEQUENCE
    }
}

/// Returns `true` if only the magic bytes or the format version are corrupt: the checksum matches
/// once they are restored. That is not the case for a foreign or newer file.
fn has_damaged_signature(bytes: &[u8]) -> bool {
    let Some(header) = bytes.get(..HEADER_BYTES) else { return false };
    let checksum = (&header[HEADER_BYTES - CHECKSUM_BYTES..]).get_u64_le();
    if header_checksum(header) == checksum {
        return false;
    }
    [UNCOMPACTED_VERSION, FORMAT_VERSION].into_iter().any(|version| {
        let mut repaired_header = MAGIC.to_vec();
        repaired_header.put_u32_le(version);
        repaired_header.put_slice(&header[repaired_header.len()..]);
        header_checksum(&repaired_header) == checksum
    })
}

/// Returns the checksum of a segment header. It is seeded, so that a run of zeros is not a valid
/// header.
fn header_checksum(header: &[u8]) -> u64 {
    xxh3_64_with_seed(&header[..HEADER_BYTES - CHECKSUM_BYTES], u64::from_le_bytes(MAGIC))
}

/// The first bytes of every segment.
const MAGIC: [u8; 8] = *b"kvsimlog";
/// The format version of an uncompacted segment.
const UNCOMPACTED_VERSION: u32 = 4;
/// A higher format version is treated as corruption, so that garbage does not prompt the user to
/// upgrade.
const MAX_FORMAT_VERSION: u32 = 255;
/// An unreachably high sequence number that can still be incremented without overflow.
const MAX_SEQUENCE: u64 = u64::MAX / 2;

const CHECKSUM_BYTES: usize = 8;
const VERSION_BYTES: usize = 16;
const RANGE_BYTES: usize = 16;

const KIND_VERSION: u8 = 1;
const KIND_DISCARD: u8 = 2;
const KIND_FLOOR: u8 = 3;
const KIND_TOPOLOGY: u8 = 4;
const KIND_CLOCK: u8 = 5;
const KIND_RECOVERING: u8 = 6;
const KIND_BOOT: u8 = 7;
pub(super) const KIND_BALLOT: u8 = 8;
pub(super) const KIND_INCARNATION: u8 = 9;
/// The highest kind: see [`RecordHeader::is_plausible`].
const KIND_PROMISE: u8 = 10;

/// The flag bits of a write.
const HAS_VALUE: u8 = 1;
const EXPIRES: u8 = 2;
const HAS_LINEAGE: u8 = 4;
/// The higher bits are the [kind](Key::kind) of the key.
const KEY_KIND_SHIFT: u8 = 3;
/// The flag bit in a lineage's id count.
const HAS_INTENT: u8 = 128;

#[cfg(test)]
pub(super) mod tests;
