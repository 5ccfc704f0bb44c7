//! A key: its bytes and its token, which is hashed once.
//!
//! Most keys are short and are stored inline: creating, cloning or comparing one neither allocates
//! nor follows a pointer. Longer keys are reference-counted.
//!
//! Replicas also store entries under *hidden* keys, which no client can name: the
//! [ballot](Key::ballot) of a key, and the [record](Key::record) of a transaction.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::intent::TransactionId;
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
        Ok(Key { token: Token::from_key(bytes), bytes: KeyBytes::new(bytes) })
    }

    /// Returns the hidden key of this key's ballot. It has the same token and bytes, and comes next
    /// in the order.
    #[must_use]
    pub fn ballot(&self) -> Key {
        Key { token: self.token, bytes: self.bytes.with_kind(self.kind() | BALLOT) }
    }

    /// Returns a key for drawings, which has this key's place on the ring but not its text. It must
    /// not be stored or sent, because its token is not the hash of its bytes.
    #[doc(hidden)]
    #[must_use]
    pub fn stand_in(&self) -> Key {
        let name = format!("#{:08x}", self.token.0 >> 32);
        Key { token: self.token, bytes: KeyBytes::new(name.as_bytes()) }
    }

    /// Returns the hidden key of a transaction's record.
    pub fn record(id: TransactionId) -> Key {
        Key { token: id.token, bytes: KeyBytes::new(id.to_string().as_bytes()).with_kind(RECORD) }
    }

    /// Returns the transaction whose record has this key.
    pub(crate) fn transaction(&self) -> Option<TransactionId> {
        if self.kind() == RECORD { TransactionId::parse(self.bytes()) } else { None }
    }

    /// Returns the key with this [kind](Key::kind) and these bytes, or `None` if they are invalid.
    pub(crate) fn decode(kind: u8, bytes: &[u8]) -> Option<Key> {
        let key = match kind & !BALLOT {
            CLIENT => Key::new(bytes).ok()?,
            RECORD => {
                let key = Key::record(TransactionId::parse(bytes)?);
                // Other spellings of the id, such as one with leading zeros, are invalid.
                if key.bytes() != bytes {
                    return None;
                }
                key
            }
            _ => return None,
        };
        Some(if kind & BALLOT == 0 { key } else { key.ballot() })
    }

    /// Returns 0 for a client's key, 1 for its ballot, 2 for a record, and 3 for the ballot of a
    /// record.
    #[inline]
    pub fn kind(&self) -> u8 {
        self.bytes.kind()
    }

    /// Returns `true` for a ballot or a record.
    #[inline]
    pub fn is_hidden(&self) -> bool {
        self.kind() != CLIENT
    }

    /// Returns `true` for a transaction record or its ballot.
    pub fn is_record(&self) -> bool {
        self.kind() & RECORD != 0
    }

    /// Returns `true` for the hidden key of a ballot.
    #[inline]
    pub fn is_ballot(&self) -> bool {
        self.kind() & BALLOT != 0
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

    /// Compares keys in the order in which users see them: by their bytes, and not their tokens.
    #[inline]
    pub fn cmp_bytes(&self, other: &Key) -> Ordering {
        self.bytes.cmp(&other.bytes)
    }
}

/// A key hashes as its token: already uniform, so tables keyed by it need no second hash.
impl Hash for Key {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.token.0);
    }
}

/// Serializes only the bytes; the reader recomputes the token. Keys are never empty, so a leading
/// empty string marks a hidden key, followed by its kind and bytes.
impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_hidden() {
            (ByteString(&[]), self.kind(), ByteString(self.bytes())).serialize(serializer)
        } else {
            (ByteString(self.bytes()),).serialize(serializer)
        }
    }
}

/// Borrows the bytes from the input, so an invalid key is rejected before it is copied.
impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Key, D::Error> {
        deserializer.deserialize_tuple(3, KeyVisitor)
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
        if !first.is_empty() {
            return Key::new(first).map_err(de::Error::custom);
        }

        // A client's key is never empty, so an empty string announces a hidden key.
        let kind = strings.next_element()?.unwrap_or_default();
        let bytes = strings.next_element()?.unwrap_or_default();
        match Key::decode(kind, bytes) {
            Some(key) if key.is_hidden() => Ok(key),
            _ => Err(de::Error::custom("not a hidden key")),
        }
    }
}

/// The bytes of a key. Keys that fit are always `Short` and zero-padded, so the derived equality is
/// correct.
#[derive(Clone, PartialEq, Eq)]
enum KeyBytes {
    /// `header` has the length, and below it [`KIND_BITS`] for the kind.
    Short {
        header: u8,
        bytes: [u8; SHORT_LEN],
    },
    Long {
        kind: u8,
        bytes: Arc<[u8]>,
    },
}

impl KeyBytes {
    #[inline]
    fn new(bytes: &[u8]) -> KeyBytes {
        if bytes.len() > SHORT_LEN {
            return KeyBytes::Long { kind: CLIENT, bytes: bytes.into() };
        }
        let mut buffer = [0; SHORT_LEN];
        buffer[..bytes.len()].copy_from_slice(bytes);
        KeyBytes::Short { header: (bytes.len() as u8) << KIND_BITS | CLIENT, bytes: buffer }
    }

    fn with_kind(&self, kind: u8) -> KeyBytes {
        match self {
            KeyBytes::Short { header, bytes } => {
                KeyBytes::Short { header: header & !KIND_MASK | kind, bytes: *bytes }
            }
            KeyBytes::Long { bytes, .. } => KeyBytes::Long { kind, bytes: Arc::clone(bytes) },
        }
    }

    #[inline]
    fn as_slice(&self) -> &[u8] {
        match self {
            KeyBytes::Short { header, bytes } => &bytes[..usize::from(header >> KIND_BITS)],
            KeyBytes::Long { bytes, .. } => bytes,
        }
    }

    /// Returns the first 16 bytes of a short key, as a number that sorts like them.
    #[inline]
    fn padded_start(&self) -> Option<u128> {
        let KeyBytes::Short { bytes, .. } = self else { return None };
        Some(u128::from_be_bytes(*bytes.first_chunk()?))
    }

    #[inline]
    fn kind(&self) -> u8 {
        match self {
            KeyBytes::Short { header, .. } => header & KIND_MASK,
            KeyBytes::Long { kind, .. } => *kind,
        }
    }
}

impl PartialOrd for KeyBytes {
    fn partial_cmp(&self, other: &KeyBytes) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for KeyBytes {
    #[inline]
    fn cmp(&self, other: &KeyBytes) -> Ordering {
        // Most short keys differ in their first bytes, which compare as a number without a call.
        // The padding sorts before any byte.
        if let (Some(start), Some(other_start)) = (self.padded_start(), other.padded_start())
            && start != other_start
        {
            return start.cmp(&other_start);
        }
        self.as_slice().cmp(other.as_slice()).then_with(|| self.kind().cmp(&other.kind()))
    }
}

impl fmt::Debug for KeyBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind() & BALLOT != 0 {
            f.write_str("ballot of ")?;
        }
        self.as_slice().fmt(f)
    }
}

/// The [kinds](Key::kind) of keys. `BALLOT` is a bit that is added to either of the other two.
const CLIENT: u8 = 0;
const BALLOT: u8 = 1;
const RECORD: u8 = 2;
const KIND_BITS: u32 = 2;
const KIND_MASK: u8 = (1 << KIND_BITS) - 1;

/// The longest inline key. With its header and the enum's tag it takes 24 bytes, as a `Long` key
/// does.
const SHORT_LEN: usize = 22;

/// The hasher of a map whose keys are [`Key`]s or tokens. It does not hash again: a token is
/// uniform already.
///
/// The standard map takes the bucket from the low bits of a hash and a tag from its top seven. In a
/// shard all tokens have the same top bits, so a shard's map rotates them out of the way by
/// `ROTATE` bits.
pub type ByToken<const ROTATE: u32> = BuildHasherDefault<TokenHasher<ROTATE>>;

/// Spreads a small number over all bits, so that it can stand for a token in a map [`ByToken`]. The
/// factor is 2^64 divided by the golden ratio (Knuth, "The Art of Computer Programming", volume 3,
/// section 6.4).
#[inline]
pub fn scatter(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(26)
}

/// Passes a token through, rotated left by `ROTATE` bits.
#[derive(Debug, Default)]
pub struct TokenHasher<const ROTATE: u32>(u64);

impl<const ROTATE: u32> Hasher for TokenHasher<ROTATE> {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        unreachable!("a key hashes as one u64, not as {} bytes", bytes.len());
    }

    fn write_u64(&mut self, token: u64) {
        self.0 = token.rotate_left(ROTATE);
    }
}

#[cfg(test)]
mod tests;
