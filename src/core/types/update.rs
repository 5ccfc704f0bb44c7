//! Single-key updates (conditional writes and increments), and the [`Lineage`] that makes them safe
//! to retry.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::intent::Intent;
use super::{Entry, Time, Value, Version, parse_integer};

/// An atomic read-modify-write of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyChange {
    /// Writes a value, or deletes the key, if a condition holds.
    Write {
        /// The new value; `None` deletes the key.
        value: Option<Value>,
        /// The condition.
        condition: Condition,
    },
    /// Adds to the key's integer value. A missing key counts as 0, and the TTL is preserved.
    Increment(i64),
}

/// The condition of a write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Condition {
    /// The key has no value.
    Absent,
    /// The key has any value.
    Present,
    /// The key has this value.
    Value(Value),
    /// The key has a value, and a read would report this version for it.
    Version(Version),
}

impl Condition {
    /// Evaluates the condition against a key's value and version (`None` if absent).
    pub fn holds(&self, found: Option<&(Value, Version)>) -> bool {
        match self {
            Condition::Absent => found.is_none(),
            Condition::Present => found.is_some(),
            Condition::Value(expected) => found.is_some_and(|(value, _)| value == expected),
            Condition::Version(expected) => found.is_some_and(|(_, version)| version == expected),
        }
    }
}

/// The reason why a [`KeyChange`] wrote nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Unchanged {
    /// The condition does not hold. The key has this value and version, or no value.
    Condition(Option<(Value, Version)>),
    /// The value is not a 64-bit integer.
    NotANumber,
    /// The sum would overflow a 64-bit integer.
    Overflow {
        /// The key's current value.
        number: i64,
        /// The increment.
        by: i64,
    },
}

// Other code asks these methods instead of testing for a variant. None of them has a wildcard arm,
// so that the compiler asks every question about a new variant.
impl KeyChange {
    /// Returns `true` if an existing value's TTL survives the change. Otherwise the request's TTL
    /// replaces it.
    pub fn keeps_ttl(&self) -> bool {
        match self {
            KeyChange::Write { .. } => false,
            KeyChange::Increment(_) => true,
        }
    }

    /// Returns `true` if a client may repeat the change without knowing whether it took effect.
    pub fn is_idempotent(&self) -> bool {
        match self {
            KeyChange::Write { .. } => true,
            KeyChange::Increment(_) => false,
        }
    }

    /// Returns the bytes that the client sends to be stored. They count towards size limits.
    pub fn value(&self) -> Option<&Value> {
        match self {
            KeyChange::Write { value, .. } => value.as_ref(),
            KeyChange::Increment(_) => None,
        }
    }

    /// Returns `true` for a delete that takes effect only if the key has a value.
    pub(crate) fn deletes_a_value(&self) -> bool {
        match self {
            KeyChange::Write { value, condition } => {
                value.is_none() && *condition != Condition::Absent
            }
            KeyChange::Increment(_) => false,
        }
    }

    /// Returns the value and expiry time that result from changing `old` at `now`. The new value
    /// gets `expires`, unless the change [keeps the TTL](KeyChange::keeps_ttl).
    pub fn apply(
        &self,
        old: Option<&Entry>,
        now: Time,
        expires: Option<Time>,
    ) -> Result<(Option<Value>, Option<Time>), Unchanged> {
        // A deleted or expired key counts as missing.
        let visible = old.and_then(|old| Some((old.visible(now)?, old)));

        let value = match self {
            KeyChange::Write { value, condition } => {
                let found = visible.map(|(value, old)| (value.clone(), old.id()));
                if !condition.holds(found.as_ref()) {
                    return Err(Unchanged::Condition(found));
                }
                value.clone()
            }
            &KeyChange::Increment(by) => {
                let number = match visible {
                    Some((value, _)) => parse_integer(value).ok_or(Unchanged::NotANumber)?,
                    None => 0,
                };
                let sum = number.checked_add(by).ok_or(Unchanged::Overflow { number, by })?;
                Some(sum.to_string().as_bytes().into())
            }
        };

        let expires = match value {
            None => None,
            Some(_) if self.keeps_ttl() => visible.and_then(|(_, old)| old.expires),
            Some(_) => expires,
        };
        Ok((value, expires))
    }
}

/// A key's recent history: the ids of its last 1 to [`Lineage::MAX_LEN`] writes, newest first.
///
/// The *id* of a write is the version at which it was first sent. A later update may store the same
/// write again at a higher version, but the id stays. So a coordinator that retries an update looks
/// for its write's id here, to learn whether the earlier attempt has taken effect.
///
/// The lineage also holds the [`Intent`], the pending write of a transaction. Most entries have
/// neither, and so need only one empty field.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "LineageParts")]
pub struct Lineage(Arc<LineageParts>);

/// The ids, and the intent.
type LineageParts = (Vec<Version>, Option<Intent>);

impl Lineage {
    /// The maximum number of ids. A shorter history leaves more retries unable to tell whether they
    /// took effect.
    pub(crate) const MAX_LEN: usize = 8;

    /// Returns a lineage with a single id: the version of a plain put or, for a missing key, its
    /// [floor](super::RangeFloor).
    pub(crate) fn new(id: Version) -> Lineage {
        Lineage(Arc::new((vec![id], None)))
    }

    /// Returns the lineage after one more write, which replaces any intent.
    #[must_use]
    pub(crate) fn followed_by(&self, id: Version) -> Lineage {
        let ids = std::iter::once(&id).chain(self.ids()).take(Lineage::MAX_LEN).copied().collect();
        Lineage(Arc::new((ids, None)))
    }

    /// Returns the same ids with another intent, or with none.
    #[must_use]
    pub(crate) fn with_intent(&self, intent: Option<Intent>) -> Lineage {
        Lineage(Arc::new((self.ids().to_vec(), intent)))
    }

    /// Returns the intent.
    pub(crate) fn intent(&self) -> Option<&Intent> {
        let (_, intent) = &*self.0;
        intent.as_ref()
    }

    /// Returns the ids, newest first.
    pub fn ids(&self) -> &[Version] {
        let (ids, _) = &*self.0;
        ids
    }

    /// Returns the size of the ids and of the intent's value, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let pending = self.intent().and_then(|intent| intent.value.as_deref());
        size_of_val(self.ids()) + pending.unwrap_or_default().len()
    }

    /// Returns `true` if the history goes back at least to `id`.
    pub(crate) fn reaches(&self, id: Version) -> bool {
        self.ids().last().is_some_and(|oldest| *oldest <= id)
    }
}

impl TryFrom<LineageParts> for Lineage {
    type Error = &'static str;

    fn try_from((ids, intent): LineageParts) -> Result<Lineage, &'static str> {
        if ids.is_empty() || ids.len() > Lineage::MAX_LEN {
            return Err("not 1 to 8 ids");
        }
        Ok(Lineage(Arc::new((ids, intent))))
    }
}

#[cfg(test)]
mod tests;
