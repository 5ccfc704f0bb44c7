//! Updates of one key: what a client may ask for, and what an entry remembers of the updates before it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::intent::Intent;
use super::{Entry, Time, Value, Version, parse_integer};

/// A write that depends on the key's present value. No other write comes between the read and the write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyChange {
    /// Writes a value, or deletes the key, if a condition holds.
    Write {
        /// The new value; `None` deletes the key.
        value: Option<Value>,
        /// The condition.
        condition: Condition,
    },
    /// Adds this to the key's number. A key without a value counts as 0, and a TTL stays as it is.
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
    /// Returns `true` if it holds for a key that has this value and version, or no value.
    pub fn holds(&self, found: Option<&(Value, Version)>) -> bool {
        match self {
            Condition::Absent => found.is_none(),
            Condition::Present => found.is_some(),
            Condition::Value(expected) => found.is_some_and(|(value, _)| value == expected),
            Condition::Version(expected) => found.is_some_and(|(_, version)| version == expected),
        }
    }
}

/// The reason why a [`KeyChange`] has written nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Unchanged {
    /// The condition does not hold. The key has this value and version, or no value.
    Condition(Option<(Value, Version)>),
    /// The value is not an integer of 64 bits.
    NotANumber,
    /// The sum would not be one.
    Overflow {
        /// The key's number.
        number: i64,
        /// The increment.
        by: i64,
    },
}

impl KeyChange {
    /// Returns `true` for a delete that takes effect only if the key has a value.
    pub(crate) fn deletes_a_value(&self) -> bool {
        matches!(self, KeyChange::Write { value: None, condition } if *condition != Condition::Absent)
    }

    /// Returns the value and the time of expiry that follow the `old` entry at `now`. A written value `expires` then.
    pub fn apply(
        &self,
        old: Option<&Entry>,
        now: Time,
        expires: Option<Time>,
    ) -> Result<(Option<Value>, Option<Time>), Unchanged> {
        let found = old.and_then(|old| Some((old.visible(now)?, old)));
        match self {
            KeyChange::Write { value, condition } => {
                let found = found.map(|(value, old)| (value.clone(), old.id()));
                if !condition.holds(found.as_ref()) {
                    return Err(Unchanged::Condition(found));
                }
                Ok((value.clone(), if value.is_some() { expires } else { None }))
            }
            &KeyChange::Increment(by) => {
                let number = found.map_or(Some(0), |(value, _)| parse_integer(value)).ok_or(Unchanged::NotANumber)?;
                let sum = number.checked_add(by).ok_or(Unchanged::Overflow { number, by })?;
                Ok((Some(sum.to_string().as_bytes().into()), found.and_then(|(_, old)| old.expires)))
            }
        }
    }
}

/// The ids of a key's last writes, newest first: at least one, and at most [`Lineage::MAX_LEN`].
///
/// The *id* of a write is the version at which it was first sent. An update may store the same write again at a higher
/// version, and a coordinator that retries learns from the ids whether its own write has taken effect.
///
/// It also holds the [`Intent`] that may become the next write, so that a plain entry has no field for one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "LineageParts")]
pub struct Lineage(Arc<LineageParts>);

/// The ids, and the intent.
type LineageParts = (Vec<Version>, Option<Intent>);

impl Lineage {
    /// The most ids. With fewer, more retries cannot tell whether they have taken effect.
    pub(crate) const MAX_LEN: usize = 8;

    /// Returns the lineage of an entry that a plain put has written, or of a missing key with this floor.
    pub(crate) fn of(id: Version) -> Lineage {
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
        self.0.1.as_ref()
    }

    /// Returns the ids, newest first.
    pub fn ids(&self) -> &[Version] {
        &self.0.0
    }

    /// Returns `true` if it lists every write from `id` on that has led to the entry.
    pub(crate) fn reaches(&self, id: Version) -> bool {
        self.ids().last().is_some_and(|oldest| *oldest <= id)
    }
}

impl TryFrom<LineageParts> for Lineage {
    type Error = &'static str;

    fn try_from(parts: LineageParts) -> Result<Lineage, &'static str> {
        let is_valid = (1..=Lineage::MAX_LEN).contains(&parts.0.len());
        if is_valid { Ok(Lineage(Arc::new(parts))) } else { Err("not 1 to 8 ids") }
    }
}

#[cfg(test)]
mod tests;
