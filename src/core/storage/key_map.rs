//! A map for millions of keys: a vector of entries, and a `hashbrown` table of their positions.
//!
//! This is the layout of `IndexMap`, without its copy of each hash (a key carries its token) and
//! with 32-bit positions. An entry of 64 bytes takes about 83 bytes here, and about 110 in an
//! `IndexMap` or a `HashMap`.

use std::hash::BuildHasher;

use hashbrown::HashTable;

use crate::types::{ByToken, Key};

/// A map from keys to values. It keeps insertion order, except that a removal moves the last entry
/// into the gap.
#[derive(Debug)]
pub struct KeyMap<V> {
    entries: Vec<(Key, V)>,
    /// Has exactly one position for each entry, so indexing `entries` with it cannot fail.
    positions: HashTable<u32>,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        KeyMap { entries: Vec::new(), positions: HashTable::new() }
    }
}

#[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
impl<V> KeyMap<V> {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the position of `key` in [`KeyMap::iter`].
    pub fn position(&self, key: &Key) -> Option<usize> {
        let position = self.positions.find(hash(key), |at| self.entries[*at as usize].0 == *key)?;
        Some(*position as usize)
    }

    /// Returns the entry at a position of [`KeyMap::iter`].
    ///
    /// # Panics
    /// Panics if `position` is out of bounds.
    pub fn at(&self, position: usize) -> &(Key, V) {
        &self.entries[position]
    }

    pub fn get(&self, key: &Key) -> Option<&V> {
        self.position(key).map(|position| &self.entries[position].1)
    }

    pub fn get_mut(&mut self, key: &Key) -> Option<&mut V> {
        self.position(key).map(|position| &mut self.entries[position].1)
    }

    /// Returns the value of `key`, after inserting a `new` one if there is none.
    pub fn get_or_insert_with(&mut self, key: &Key, new: impl FnOnce() -> V) -> &mut V {
        if let Some(position) = self.position(key) {
            return &mut self.entries[position].1;
        }

        let position = self.len();
        assert!(u32::try_from(position).is_ok(), "a position has 32 bits");
        self.entries.push((key.clone(), new()));
        let rehash = |at: &u32| hash(&self.entries[*at as usize].0);
        self.positions.insert_unique(hash(key), position as u32, rehash);
        &mut self.entries[position].1
    }

    pub fn remove(&mut self, key: &Key) -> Option<V> {
        let KeyMap { entries, positions } = self;
        let bucket = positions.find_entry(hash(key), |at| entries[*at as usize].0 == *key).ok()?;
        let (gap, _) = bucket.remove();
        let (_, value) = entries.swap_remove(gap as usize);

        // The last entry has moved into the gap, unless it was the one removed.
        let old_position = entries.len();
        if let Some((moved_key, _)) = entries.get(gap as usize)
            && let Some(position) =
                positions.find_mut(hash(moved_key), |at| *at as usize == old_position)
        {
            *position = gap;
        }

        // Some spare capacity stays, so that the next inserts do not grow the map again.
        if entries.len() < entries.capacity() / 4 {
            entries.shrink_to(2 * entries.len());
            positions.shrink_to(2 * entries.len(), |at| hash(&entries[*at as usize].0));
        }
        Some(value)
    }

    /// Removes the entries that `select` accepts, and returns them. O(entries).
    pub fn extract_if(&mut self, select: impl Fn(&Key, &V) -> bool) -> Vec<(Key, V)> {
        let selected = self.iter().filter(|(key, value)| select(key, value));
        let keys: Vec<_> = selected.map(|(key, _)| key.clone()).collect();

        // Backwards, so that a removal moves only an entry that stays.
        let mut entries = Vec::new();
        for key in keys.into_iter().rev() {
            if let Some(value) = self.remove(&key) {
                entries.push((key, value));
            }
        }
        entries
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Key, &V)> {
        self.entries.iter().map(|(key, value)| (key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&Key, &mut V)> {
        self.entries.iter_mut().map(|(key, value)| (&*key, value))
    }
}

/// Returns the key's token, rotated because all tokens of a table shard have the same top bits.
fn hash(key: &Key) -> u64 {
    ByToken::<32>::default().hash_one(key)
}

#[cfg(test)]
mod tests;
