//! The record of a transaction: the value of a [hidden key](Key::record). It decides whether the
//! transaction's *intents*, the provisional values on the keys that it writes, take effect.
//!
//! ```text
//! state      1 byte: 0 for pending, 1 for committed
//! each key   2 bytes of length, then the key
//! optional   2 zero bytes, then 2 bytes of `read_windows`; only if pending and the count is not 0
//! ```
//!
//! Numbers are little-endian. No key is empty, so a zero length is unambiguous.

use bytes::{Buf, BufMut};

use super::coroutine::KeyStep;
use crate::types::{Condition, Key, KeyChange, Value};

/// A record. The default stands for a missing one: its transaction was aborted, or has cleaned up.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Record {
    pub is_committed: bool,
    /// The written keys, in order.
    pub keys: Vec<Key>,
    /// The number of keys that the transaction reads, divided by the number that it processes at
    /// once (a *window*). Each window takes more round trips, so a request that finds the
    /// transaction pending waits longer before it aborts the transaction.
    pub read_windows: u16,
}

impl Record {
    /// Encodes the record in the layout above.
    pub fn encode(&self) -> Value {
        let mut bytes = vec![u8::from(self.is_committed)];
        for key in &self.keys {
            bytes.put_u16_le(key.bytes().len() as u16);
            bytes.put_slice(key.bytes());
        }
        if !self.is_committed && self.read_windows > 0 {
            bytes.put_u16_le(0);
            bytes.put_u16_le(self.read_windows);
        }
        bytes.into()
    }

    /// Decodes a record. Returns `None` if `bytes` are invalid.
    pub fn decode(bytes: &[u8]) -> Option<Record> {
        let (is_committed, mut rest) = match bytes {
            [0, rest @ ..] => (false, rest),
            [1, rest @ ..] => (true, rest),
            _ => return None,
        };

        let mut keys = Vec::new();
        while !rest.is_empty() {
            // A zero length introduces the `read_windows` of a pending record.
            if !is_committed && let &[0, 0, low, high] = rest {
                let read_windows = u16::from_le_bytes([low, high]);
                return Some(Record { is_committed, keys, read_windows });
            }

            let length = usize::from(rest.try_get_u16_le().ok()?);
            let key_bytes = rest.split_off(..length)?;
            keys.push(Key::new(key_bytes).ok()?);
        }
        Some(Record { is_committed, keys, read_windows: 0 })
    }

    /// Returns the step that commits this pending record, provided that it is unchanged.
    pub fn commit(&self) -> KeyStep {
        let committed = Record { is_committed: true, ..self.clone() };
        self.replace_by(Some(committed.encode()))
    }

    /// Returns the step that deletes the record if it is unchanged. Deleting a pending record
    /// aborts the transaction.
    pub fn delete(&self) -> KeyStep {
        self.replace_by(None)
    }

    fn replace_by(&self, value: Option<Value>) -> KeyStep {
        let condition = Condition::Value(self.encode());
        KeyStep::Change { change: KeyChange::Write { value, condition }, expires: None }
    }
}

/// Returns `true` for the bytes of a committed record. It does not decode the keys.
pub fn is_committed(record: &[u8]) -> bool {
    record.first() == Some(&1)
}
