//! Numbered databases, as in Redis: separate sets of keys in one cluster.
//!
//! The key `apple` of database 7 is stored as `@db7:apple`. Keys of database 0 are stored unchanged, unless they look
//! like keys of another database: then they get the prefix `@db0:`. So no name can reach into another database.

use super::Key;

/// The number of databases. They are numbered from 0.
pub const DATABASES: u8 = 16;

/// Returns the key under which `key` of `database` is stored, or `None` if it is stored unchanged.
///
/// An empty key stays empty, and so stays invalid.
#[inline]
pub fn stored_key(database: u8, key: &[u8]) -> Option<Vec<u8>> {
    if key.is_empty() || (database == 0 && !looks_stored(key)) {
        return None;
    }
    let mut stored = format!("{PREFIX}{database}:").into_bytes();
    stored.extend_from_slice(key);
    Some(stored)
}

/// Splits a stored key into its database and its name there.
#[inline]
pub fn database_of(stored: &[u8]) -> (u8, &[u8]) {
    match split_prefix(stored) {
        // `@db0:` is a prefix only in front of a name that needs it.
        Some((database, name)) if database != 0 || looks_stored(name) => (database, name),
        _ => (0, stored),
    }
}

/// Returns `true` if `name` begins with the prefix of a database other than 0, after any number of `@db0:`.
#[inline]
fn looks_stored(mut name: &[u8]) -> bool {
    while let Some((0, rest)) = split_prefix(name) {
        name = rest;
    }
    split_prefix(name).is_some()
}

#[inline]
fn split_prefix(key: &[u8]) -> Option<(u8, &[u8])> {
    match key.strip_prefix(PREFIX.as_bytes())? {
        [digit @ b'0'..=b'9', b':', name @ ..] if !name.is_empty() => Some((digit - b'0', name)),
        [b'1', digit @ b'0'..=b'5', b':', name @ ..] if !name.is_empty() => Some((10 + digit - b'0', name)),
        _ => None,
    }
}

const PREFIX: &str = "@db";

/// The number of keys with a value in one database.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyCount {
    /// All keys.
    pub keys: u64,
    /// The keys whose value expires.
    pub expiring: u64,
}

/// A [`KeyCount`] for each database.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyCounts([KeyCount; DATABASES as usize]);

impl KeyCounts {
    /// Returns the count of the database that a stored key belongs to.
    pub fn of_mut(&mut self, stored: &Key) -> &mut KeyCount {
        let (database, _) = database_of(stored.bytes());
        &mut self.0[usize::from(database)]
    }

    /// Adds `other`, database by database.
    pub fn add(&mut self, other: &KeyCounts) {
        for (count, other) in self.0.iter_mut().zip(&other.0) {
            count.keys += other.keys;
            count.expiring += other.expiring;
        }
    }

    /// Applies `change` to every number.
    #[must_use]
    pub fn map(&self, change: impl Fn(u64) -> u64) -> KeyCounts {
        KeyCounts(self.0.map(|KeyCount { keys, expiring }| KeyCount { keys: change(keys), expiring: change(expiring) }))
    }

    /// Returns the databases that have keys.
    pub fn iter(&self) -> impl Iterator<Item = (u8, KeyCount)> {
        (0..).zip(self.0).filter(|(_, count)| count.keys > 0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// As a store has it.
    fn stored(database: u8, key: &[u8]) -> Vec<u8> {
        stored_key(database, key).unwrap_or_else(|| key.to_vec())
    }

    proptest! {
        #[test]
        fn database_and_key_round_trip(database in 0..DATABASES, key in "(@db)?[0-9]{0,3}:?(@db0:|@db1:|a)") {
            let stored = stored(database, key.as_bytes());
            prop_assert_eq!(database_of(&stored), (database, key.as_bytes()));
        }

        /// Includes keys that were put at the prompt and not by a client.
        #[test]
        fn stored_key_round_trips(key in "(@db(0|1|15|16):){1,3}a?") {
            let (database, name) = database_of(key.as_bytes());
            prop_assert_eq!(stored(database, name), key.as_bytes());
        }
    }

    /// Only a key that looks like a prefixed key gets the prefix `@db0:`.
    #[test]
    fn database_0_keys_are_unprefixed() {
        for key in ["apple", "@", "@db", "@db1", "@db16:a", "@db01:a", "@db:a", "@dbx:a", "@DB1:a", ""] {
            assert_eq!(stored_key(0, key.as_bytes()), None, "{key}");
        }
        assert_eq!(stored(7, b"apple"), b"@db7:apple");
        assert_eq!(stored(0, b"@db7:apple"), b"@db0:@db7:apple");
    }
}
