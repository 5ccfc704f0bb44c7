//! The basic types that all other modules share: nodes, tokens, keys, entries, times, durations,
//! versions and epochs.
//!
//! Apart from `clock` and `sync`, nothing here does I/O, reads a clock or holds a lock. Keys and
//! entries are cheap to clone: a [`Value`] and a long [`Key`] are reference-counted, so the
//! replicas in one process share their bytes.
//!
//! Tests: at the end of this file and of `violation`; the `tests.rs` in `key`, `escape`, `rng`,
//! `transaction` and `update`.

pub mod clock;
mod diagnostic;
mod duration;
pub mod escape;
mod intent;
mod key;
mod limits;
mod named_enum;
pub mod prose;
pub mod rng;
pub mod sync;
#[cfg(test)]
pub(crate) mod testing;
mod transaction;
mod update;
mod violation;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::{Add, AddAssign, Sub};
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tinyvec::ArrayVec;

pub use diagnostic::{Diagnostic, ErrorCode, error_with_diagnostic};
pub use duration::Duration;
pub use intent::Intent;
pub(crate) use intent::TransactionId;
pub use key::{ByToken, Key, scatter};
pub(crate) use limits::MAX_TRANSACTION_READ_BYTES;
pub use limits::{
    DEFAULT_MAX_VALUE, DEFAULT_REPLICAS, DEFAULT_VNODES, LimitError, Limits, MAX_NODES,
    MAX_REPLICAS, MAX_VALUE_CAP, MAX_VNODES, check_name, check_new_name,
};
pub use named_enum::{named_enum, serde_by_name};
pub(crate) use transaction::IntentChange;
pub use transaction::{Expiry, Found, KeyWrite, Transaction, TransactionDraft};
pub(crate) use update::Lineage;
pub use update::{Condition, KeyChange, Unchanged};
pub use violation::{Invariant, Violation};

/// A node's id. The topology assigns it and never reuses it. Users see the node's name instead.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct NodeId(pub u32);

/// Identifies one run of a node: 64 random bits, drawn at each start.
///
/// A restarted node numbers its tasks and hints from 0 again, while replies to its previous run may
/// still arrive. Requests and replies therefore carry the run id, and the node drops stale replies.
/// The leader also uses it to detect that a node restarted during a ring change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RunId(pub u64);

/// A position on the ring: the xxh3-64 hash of a key or of a virtual node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Token(pub u64);

impl Token {
    /// Returns the position of a key. Changing this moves every key of every cluster.
    #[inline]
    pub(crate) fn from_key(key: &[u8]) -> Token {
        Token(xxhash_rust::xxh3::xxh3_64(key))
    }
}

/// The tokens from `first` to `last`, both included. A range never wraps: an arc that crosses zero
/// is two ranges.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct TokenRange {
    /// The lowest token in the range.
    pub first: Token,
    /// The highest token in the range.
    pub last: Token,
}

impl TokenRange {
    /// The whole ring.
    pub const ALL: TokenRange = TokenRange { first: Token(0), last: Token(u64::MAX) };

    /// Returns `true` if `token` lies in the range.
    pub fn contains(&self, token: Token) -> bool {
        self.first <= token && token <= self.last
    }

    /// Returns the range that holds only `token`.
    pub fn single(token: Token) -> TokenRange {
        TokenRange { first: token, last: token }
    }
}

/// A summary of a replica's data in some ranges. Anti-entropy compares digests instead of keys.
///
/// Omits tombstones and expired values at or below the [floor](RangeFloor), because replicas purge
/// them at different times.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RangeDigest {
    /// The number of keys, with a value or with a tombstone.
    pub versions: u64,
    /// The number of keys with a tombstone or an expired value. Both are kept until the floor is
    /// raised to them.
    pub tombstones: u64,
    /// How many of the `tombstones` are the [ballots](Key::ballot) of updates.
    pub ballots: u64,
    /// The wrapping sum of a hash of each key and its version.
    pub sum: u64,
    /// The sum, over all tokens, of the time of each token's floor. A replica that missed a raise
    /// of the floor has a smaller sum.
    pub floors: u128,
}

impl RangeDigest {
    /// Returns `true` if both replicas have the same keys at the same versions, barring a hash
    /// collision.
    pub fn holds_same(&self, other: &RangeDigest) -> bool {
        (self.versions, self.sum) == (other.versions, other.sum)
    }

    /// Returns the number of keys that were deleted or have expired.
    pub fn deleted(&self) -> u64 {
        self.tombstones.saturating_sub(self.ballots)
    }

    /// Adds the digest of other ranges.
    pub fn add(&mut self, other: RangeDigest) {
        self.versions += other.versions;
        self.tombstones += other.tombstones;
        self.ballots += other.ballots;
        self.sum = self.sum.wrapping_add(other.sum);
        self.floors += other.floors;
    }
}

/// The two watermarks that make it safe to purge a range's tombstones. They move with the range to
/// a new owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RangeFloor {
    /// The range.
    pub range: TokenRange,
    /// The *floor*: tombstones up to this version may be purged, so a missing key counts as deleted
    /// up to here.
    pub floor: Version,
    /// The *promise*: the replica rejects puts and hints at or below this version. Never below the
    /// floor.
    pub promised: Version,
}

/// A topology's sequence number. Each ring change stage has its own, and replicas reject requests
/// from older epochs.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Epoch(pub u64);

impl Epoch {
    /// Returns the epoch of the next topology.
    #[must_use]
    pub fn next(self) -> Epoch {
        Epoch(self.0 + 1)
    }
}

/// A point in time, in microseconds since the session began (virtual time) or since 1970
/// (wall-clock time).
///
/// ```
/// use std::time::Duration;
///
/// use kvsim_core::Time;
///
/// assert_eq!(Time(2_500).duration_since(Time(500)), Duration::from_millis(2));
/// ```
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Time(pub u64);

impl Time {
    /// The maximum time, used for "no deadline".
    pub const NEVER: Time = Time(u64::MAX);

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub fn duration_since(self, earlier: Time) -> std::time::Duration {
        self.since(earlier).into()
    }
}

#[doc(hidden)]
impl Time {
    /// Returns the time at which the clock has run for `duration`.
    pub const fn after_start(duration: Duration) -> Time {
        Time(duration.as_micros())
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    #[inline]
    #[must_use]
    pub const fn since(self, earlier: Time) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }

    /// Returns the time elapsed since the start of the clock.
    #[must_use]
    pub const fn since_start(self) -> Duration {
        Duration::from_micros(self.0)
    }
}

/// Saturates at [`Time::NEVER`].
#[doc(hidden)]
impl Add<Duration> for Time {
    type Output = Time;

    #[inline]
    fn add(self, duration: Duration) -> Time {
        Time(self.0.saturating_add(duration.as_micros()))
    }
}

#[doc(hidden)]
impl AddAssign<Duration> for Time {
    #[inline]
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

/// Saturates at the start of the clock.
#[doc(hidden)]
impl Sub<Duration> for Time {
    type Output = Time;

    #[inline]
    fn sub(self, duration: Duration) -> Time {
        Time(self.0.saturating_sub(duration.as_micros()))
    }
}

/// The version of a write: (hybrid logical clock, coordinator, counter), compared in that order.
/// The highest wins.
///
/// `time` is the coordinator's clock, but never behind a version that it has seen (Kulkarni et al.,
/// "Logical Physical Clocks", 2014).
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Version {
    /// Hybrid time in microseconds.
    pub time: Time,
    /// The node that assigned the version.
    pub coordinator: NodeId,
    /// Distinguishes the versions that one coordinator assigns within one microsecond.
    pub counter: u32,
}

impl Version {
    /// Lower than every version that is ever assigned.
    pub const ZERO: Version = Version { time: Time(0), coordinator: NodeId(0), counter: 0 };
    /// Higher than every version that is ever assigned.
    pub const MAX: Version =
        Version { time: Time(u64::MAX), coordinator: NodeId(u32::MAX), counter: u32::MAX };
}

impl FromStr for Version {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Version, &'static str> {
        const EXPECTED: &str = "expected time.coordinator.counter";
        let (time, rest) = text.split_once('.').ok_or(EXPECTED)?;
        let (coordinator, counter) = rest.split_once('.').ok_or(EXPECTED)?;
        Ok(Version {
            time: Time(time.parse().map_err(|_| EXPECTED)?),
            coordinator: NodeId(coordinator.parse().map_err(|_| EXPECTED)?),
            counter: counter.parse().map_err(|_| EXPECTED)?,
        })
    }
}

/// Printed as `time.coordinator.counter`, the `version` of the JSON output.
impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.time.0, self.coordinator.0, self.counter)
    }
}

/// The bytes stored under a key.
pub type Value = Arc<[u8]>;

/// One version of a key: a value, or a tombstone where the key was deleted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The value, or `None` for a tombstone.
    #[serde(serialize_with = "serialize_value", deserialize_with = "deserialize_value")]
    pub value: Option<Value>,
    /// The version of the write.
    pub version: Version,
    /// The time at which the value expires, by the coordinator's clock. From then on the entry
    /// counts as a tombstone.
    pub expires: Option<Time>,
    /// The [ids](Entry::id) of the key's last few writes, and any [intent](Entry::intent). Only
    /// *updates* (atomic read-modify-writes) set this, not plain puts.
    pub lineage: Option<Lineage>,
}

impl Entry {
    /// Returns the entry of a plain put or delete.
    #[inline]
    pub const fn new(value: Option<Value>, version: Version, expires: Option<Time>) -> Entry {
        Entry { value, version, expires, lineage: None }
    }

    /// Returns the *id* of the last write: the version at which that write was first sent. Clients
    /// see the id as the key's version.
    ///
    /// An update that changes nothing stores the entry again with a higher `version`, but the id
    /// stays.
    #[inline]
    pub fn id(&self) -> Version {
        if let Some(lineage) = &self.lineage
            && let Some(newest) = lineage.ids().first()
        {
            return *newest;
        }
        self.version
    }

    /// Returns the [id](Entry::id), or `None` if an update has stored the entry for a key that was
    /// never written.
    pub fn written_at(&self) -> Option<Version> {
        let id = self.id();
        if id > Version::ZERO { Some(id) } else { None }
    }

    /// Returns the pending write of an unfinished transaction. Until it is resolved, `value` is the
    /// old value.
    #[inline]
    pub fn intent(&self) -> Option<&Intent> {
        self.lineage.as_ref()?.intent()
    }

    /// Returns the combined size of its value and its intent's value, in bytes.
    pub fn data_bytes(&self) -> usize {
        let intent_value = self.intent().and_then(|intent| intent.value.as_deref());
        self.value.as_deref().unwrap_or_default().len() + intent_value.unwrap_or_default().len()
    }

    /// Returns the tombstone that replaces an update's entry after a clear, or `None` if the entry
    /// is unaffected.
    ///
    /// A clear (`clear --data`) deletes all versions up to `cleared_before`. But an update may have
    /// stored an older value again at a version above that, which would bring the value back.
    pub(crate) fn after_clear(&self, cleared_before: Version) -> Option<Entry> {
        let lineage = self.lineage.as_ref()?;
        if self.id() > cleared_before {
            return None;
        }

        // The value was written before the clear. The intent stays if its transaction is newer.
        let intent = lineage.intent().filter(|intent| intent.transaction.version > cleared_before);
        Some(Entry { lineage: Some(lineage.with_intent(intent.cloned())), ..self.without_value() })
    }

    /// Returns a tombstone of the same version and lineage.
    #[must_use]
    pub(crate) fn without_value(&self) -> Entry {
        Entry { value: None, version: self.version, expires: None, lineage: self.lineage.clone() }
    }

    /// Returns `true` if this entry replaces `other`.
    ///
    /// The newer version wins. At equal versions an entry without an intent wins, then a tombstone,
    /// then the larger bytes, then the later expiry. The order is total, so merging entries in any
    /// order gives the same result.
    pub(crate) fn supersedes(&self, other: &Entry) -> bool {
        self.version.cmp(&other.version).then_with(|| self.rank().cmp(&other.rank())).is_gt()
    }

    /// Returns the tiebreakers of [`Entry::supersedes`], the most significant first.
    fn rank(&self) -> (bool, bool, Option<&[u8]>, Option<Time>) {
        (self.intent().is_none(), self.value.is_none(), self.value.as_deref(), self.expires)
    }

    /// Returns the value that a client sees at `now`: `None` for a tombstone or an expired value.
    pub fn visible(&self, now: Time) -> Option<&Value> {
        let expired = self.expires.is_some_and(|at| at <= now);
        if expired { None } else { self.value.as_ref() }
    }

    /// Returns the remaining TTL at `now`, if the value is visible and has one.
    pub fn ttl(&self, now: Time) -> Option<Duration> {
        let expires = self.expires?;
        if self.visible(now).is_some() { Some(expires.since(now)) } else { None }
    }
}

/// Bytes that are serialized as one string. serde's default for `[u8]` is a much slower sequence of
/// numbers.
struct ByteString<'a>(&'a [u8]);

impl Serialize for ByteString<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// Serializes a value as one string of bytes.
pub fn serialize_value<S: Serializer>(
    value: &Option<Value>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    value.as_deref().map(ByteString).serialize(serializer)
}

/// The inverse of [`serialize_value`].
pub fn deserialize_value<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Value>, D::Error> {
    Ok(Option::<&[u8]>::deserialize(deserializer)?.map(Value::from))
}

/// The effect of a read on a replica's cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum CacheMode {
    /// Counts a hit or a miss, and makes the value the most recently used. For a client's get.
    #[default]
    Fill,
    /// Uses a cached value, but changes neither the cache nor its counters. For scans, and for
    /// reads that serve a write.
    Peek,
}

/// The nodes that hold one token, in preference order.
pub type Replicas = NodeSet<MAX_REPLICAS>;

/// At most `N` distinct nodes in the order of insertion, on the stack.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NodeSet<const N: usize>(ArrayVec<[NodeId; N]>);

impl<const N: usize> NodeSet<N> {
    /// The empty set.
    pub const NONE: Self = NodeSet(ArrayVec::from_array_empty([NodeId(0); N]));

    /// Adds `node` at the end. Returns false, changing nothing, if it is already present or the set
    /// is full.
    pub fn push(&mut self, node: NodeId) -> bool {
        !self.contains(node) && self.0.try_push(node).is_none()
    }

    /// [Pushes](NodeSet::push) each of `nodes`.
    pub fn extend(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        for node in nodes {
            self.push(node);
        }
    }

    /// Returns the nodes in order.
    pub fn as_slice(&self) -> &[NodeId] {
        &self.0
    }

    /// Returns `true` if `node` is in the set.
    pub fn contains(&self, node: NodeId) -> bool {
        self.0.contains(&node)
    }

    /// Returns the number of nodes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns `true` if there are no nodes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the nodes that are not in `other`, in this set's order.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        self.as_slice().iter().filter(|node| !other.contains(**node)).copied().collect()
    }

    /// Returns `true` if both hold the same nodes, in any order.
    pub(crate) fn same_set(&self, other: &Self) -> bool {
        self.len() == other.len() && self.without(other).is_empty()
    }
}

impl<const N: usize> FromIterator<NodeId> for NodeSet<N> {
    fn from_iter<I: IntoIterator<Item = NodeId>>(nodes: I) -> Self {
        let mut set = Self::NONE;
        set.extend(nodes);
        set
    }
}

named_enum! {
    /// A consistency level: how many replicas of a key must reply.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    pub enum Level {
        /// One.
        One = "one",
        /// Two.
        Two = "two",
        /// Three.
        Three = "three",
        /// Four.
        Four = "four",
        /// Five.
        Five = "five",
        /// Six.
        Six = "six",
        /// Seven, the maximum replication factor.
        Seven = "seven",
        /// More than half of the replicas the key has now.
        #[default]
        Quorum = "quorum",
        /// Every replica the key has now.
        All = "all",
    }
}

impl Level {
    /// Returns the number of replies required from `replicas` nodes. It may exceed `replicas`,
    /// which makes the request fail as unavailable (E201).
    pub fn need(self, replicas: usize) -> usize {
        match self {
            Level::One => 1,
            Level::Two => 2,
            Level::Three => 3,
            Level::Four => 4,
            Level::Five => 5,
            Level::Six => 6,
            Level::Seven => 7,
            Level::Quorum => replicas / 2 + 1,
            Level::All => replicas.max(1),
        }
    }

    /// Returns this level if it is a majority of `replicas` nodes, and otherwise quorum.
    pub(crate) fn or_quorum(self, replicas: u8) -> Level {
        let replicas = usize::from(replicas);
        if self.is_majority_of(replicas) { self } else { Level::Quorum }
    }

    /// Returns true if this level needs more than half of so many `replicas`.
    #[doc(hidden)]
    pub fn is_majority_of(self, replicas: usize) -> bool {
        2 * self.need(replicas) > replicas
    }
}

/// The consistency levels for requests that do not specify one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Levels {
    /// The level of reads.
    pub read: Level,
    /// The level of writes and deletes.
    pub write: Level,
}

impl Levels {
    /// Returns the same level for reads and writes.
    pub const fn both(level: Level) -> Levels {
        Levels { read: level, write: level }
    }
}

/// `quorum`, or `read one, write quorum`.
impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Levels { read, write } = self;
        if read == write {
            f.write_str(read.name())
        } else {
            write!(f, "read {}, write {}", read.name(), write.name())
        }
    }
}

/// A network partition. Messages between its sides are lost. A node that is on no side is not
/// affected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Partition {
    /// The nodes of each side.
    pub sides: Vec<BTreeSet<NodeId>>,
    /// If `true`, only messages from an earlier side to a later one are lost.
    pub is_one_way: bool,
}

impl Partition {
    /// Returns `true` if `node` is on one of the sides.
    pub fn contains(&self, node: NodeId) -> bool {
        self.sides.iter().any(|side| side.contains(&node))
    }

    /// Returns each pair (sender, receiver) whose messages are lost.
    pub fn cuts(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        let mut cuts = Vec::new();
        for (from_side, senders) in self.sides.iter().enumerate() {
            for (to_side, receivers) in self.sides.iter().enumerate() {
                let is_cut =
                    if self.is_one_way { from_side < to_side } else { from_side != to_side };
                if !is_cut {
                    continue;
                }
                for &sender in senders {
                    cuts.extend(receivers.iter().map(|&receiver| (sender, receiver)));
                }
            }
        }
        cuts.into_iter()
    }
}

/// Parses a decimal integer as Redis does: a plus sign, a space or a leading zero makes it invalid.
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let is_canonical = matches!(text, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    if !is_canonical {
        return None;
    }
    str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_integer_accepts_only_canonical_form() {
        for number in [0, 1, -1, 10, 100_000, i64::MAX, i64::MIN] {
            assert_eq!(parse_integer(number.to_string().as_bytes()), Some(number));
        }

        for text in [
            "",
            "-",
            "-0",
            "00",
            "01",
            "+1",
            " 1",
            "1 ",
            "1.0",
            "a",
            "9223372036854775808",
            "-9223372036854775809",
        ] {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text}");
        }
    }
}
