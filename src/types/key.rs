//! A key: its bytes and its token, which is hashed once.
//!
//! Most keys are short and are stored inline: creating, cloning or comparing one neither allocates nor follows a
//! pointer. Longer keys are reference-counted.
//!
//! Each key has a hidden twin under which replicas store its [ballot](Key::ballot). No client can name that one.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use xxhash_rust::xxh3::xxh3_64;

use super::limits::MAX_KEY_BYTES;
use super::{ByteString, LimitError, Token};

/// A key and its token. Ordered by (token, bytes): the order of pages, cursors and tables.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Key {
    token: Token,
    bytes: KeyBytes,
}

impl Key {
    /// The longest key: 1,024 bytes.
    pub const MAX_LEN: usize = MAX_KEY_BYTES;

    /// Creates a key.
    ///
    /// # Errors
    /// E130 unless it has 1 to 1,024 bytes.
    #[inline]
    pub fn new(bytes: impl AsRef<[u8]>) -> Result<Key, LimitError> {
        let bytes = bytes.as_ref();
        if bytes.is_empty() || bytes.len() > Self::MAX_LEN {
            return Err(LimitError::Key { len: bytes.len(), max: Self::MAX_LEN });
        }
        Ok(Key { token: Token(xxh3_64(bytes)), bytes: KeyBytes::new(bytes) })
    }

    /// Returns the hidden key of this key's ballot. It has the same token and bytes, and comes next in the order.
    #[must_use]
    pub fn ballot(&self) -> Key {
        Key { token: self.token, bytes: KeyBytes::Ballot(self.bytes().into()) }
    }

    /// Returns `true` for the hidden key of a ballot.
    #[inline]
    pub fn is_ballot(&self) -> bool {
        self.bytes.is_ballot()
    }

    /// Returns the key's position on the ring.
    #[inline]
    pub fn token(&self) -> Token {
        self.token
    }

    /// Returns the key's bytes.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        self.bytes.as_slice()
    }
}

/// A key hashes as its token: already uniform, so tables keyed by it need no second hash.
impl Hash for Key {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.token.0);
    }
}

/// Only the bytes are serialized. The reader computes the token again. No key is empty, so an empty string in front of
/// them marks a ballot.
impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_ballot() {
            (ByteString(&[]), ByteString(self.bytes())).serialize(serializer)
        } else {
            (ByteString(self.bytes()),).serialize(serializer)
        }
    }
}

/// Borrows the bytes from the input, so an invalid key is rejected before it is copied.
impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Key, D::Error> {
        deserializer.deserialize_tuple(2, KeyVisitor)
    }
}

struct KeyVisitor;

impl<'de> de::Visitor<'de> for KeyVisitor {
    type Value = Key;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut strings: A) -> Result<Key, A::Error> {
        let first: &[u8] = strings.next_element()?.unwrap_or_default();
        let key = match first {
            [] => Key::new(strings.next_element::<&[u8]>()?.unwrap_or_default()).map(|key| key.ballot()),
            bytes => Key::new(bytes),
        };
        key.map_err(de::Error::custom)
    }
}

/// The bytes of a key. Those of a client that fit are `Short` and padded with zeros, so the derived equality is right.
#[derive(Clone, PartialEq, Eq)]
enum KeyBytes {
    Short { length: u8, bytes: [u8; SHORT_LEN] },
    Long(Arc<[u8]>),
    Ballot(Arc<[u8]>),
}

impl KeyBytes {
    #[inline]
    fn new(bytes: &[u8]) -> KeyBytes {
        let mut short = [0; SHORT_LEN];
        let Some(start) = short.get_mut(..bytes.len()) else { return KeyBytes::Long(bytes.into()) };
        start.copy_from_slice(bytes);
        KeyBytes::Short { length: bytes.len() as u8, bytes: short }
    }

    #[inline]
    fn as_slice(&self) -> &[u8] {
        match self {
            KeyBytes::Short { length, bytes } => &bytes[..usize::from(*length)],
            KeyBytes::Long(bytes) | KeyBytes::Ballot(bytes) => bytes,
        }
    }

    #[inline]
    fn is_ballot(&self) -> bool {
        matches!(self, KeyBytes::Ballot(_))
    }
}

impl PartialOrd for KeyBytes {
    fn partial_cmp(&self, other: &KeyBytes) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for KeyBytes {
    fn cmp(&self, other: &KeyBytes) -> Ordering {
        self.as_slice().cmp(other.as_slice()).then_with(|| self.is_ballot().cmp(&other.is_ballot()))
    }
}

impl fmt::Debug for KeyBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_ballot() {
            f.write_str("ballot of ")?;
        }
        self.as_slice().fmt(f)
    }
}

/// The longest inline key. With its length and the enum's tag it takes 24 bytes, as a `Long` key does.
const SHORT_LEN: usize = 22;

/// The hasher of a map whose keys are [`Key`]s or tokens. It does not hash again: a token is uniform already.
///
/// The standard map takes the bucket from the low bits of a hash and a tag from its top seven. In a shard all tokens
/// have the same top bits, so a shard's map rotates them out of the way by `ROTATE` bits.
pub type ByToken<const ROTATE: u32> = BuildHasherDefault<TokenHasher<ROTATE>>;

/// Passes a token through, rotated left by `ROTATE` bits.
#[derive(Debug, Default)]
pub struct TokenHasher<const ROTATE: u32>(u64);

impl<const ROTATE: u32> Hasher for TokenHasher<ROTATE> {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        debug_assert!(false, "a key hashes as one u64, not as {} bytes", bytes.len());
    }

    fn write_u64(&mut self, token: u64) {
        self.0 = token.rotate_left(ROTATE);
    }
}

#[cfg(test)]
mod tests;
