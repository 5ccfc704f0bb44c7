//! The id of a [transaction](crate::protocol::transaction), and the intent that it leaves in an
//! entry.

use std::fmt;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{Time, Token, Value, Version, deserialize_value, serialize_value};

/// Identifies one transaction attempt. Older attempts have lower ids.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct TransactionId {
    /// A version that the coordinator reserved for this attempt.
    pub version: Version,
    /// The token of the transaction's *record*: the hidden key that says whether it has committed.
    pub token: Token,
}

impl TransactionId {
    /// Returns an id whose record is so close to the token `near` that both almost always have the
    /// same replicas. The transaction then involves only the replicas of its keys.
    pub fn new(version: Version, near: Token) -> TransactionId {
        // Flip some of the low 32 bits of `near`. The last bit always flips: the record must not
        // share a token with the key, because a repair may discard all entries of one token.
        let offset = (xxh3_64(version.to_string().as_bytes()) >> 32) | 1;
        TransactionId { version, token: Token(near.0 ^ offset) }
    }

    /// The inverse of its `Display`.
    pub(super) fn parse(bytes: &[u8]) -> Option<TransactionId> {
        let (version, token) = str::from_utf8(bytes).ok()?.strip_prefix("txn:")?.split_once('@')?;
        Some(TransactionId {
            version: version.parse().ok()?,
            token: Token(u64::from_str_radix(token, 16).ok()?),
        })
    }
}

/// Printed as `txn:VERSION@TOKEN`, which is also the name of its record.
impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "txn:{}@{:x}", self.version, self.token.0)
    }
}

/// A write that takes effect if its transaction commits. It is stored beside the key's old value.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Intent {
    /// The transaction.
    pub transaction: TransactionId,
    /// The new value, or `None` for a delete.
    #[serde(serialize_with = "serialize_value", deserialize_with = "deserialize_value")]
    pub value: Option<Value>,
    /// The time at which the new value expires.
    pub expires: Option<Time>,
}
