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
        let position = self.position(key).unwrap_or(self.len());
        if position == self.len() {
            assert!(u32::try_from(position).is_ok(), "a position has 32 bits");
            self.entries.push((key.clone(), new()));
            self.positions.insert_unique(hash(key), position as u32, |at| {
                hash(&self.entries[*at as usize].0)
            });
        }
        &mut self.entries[position].1
    }

    pub fn remove(&mut self, key: &Key) -> Option<V> {
        let KeyMap { entries, positions } = self;
        let (gap, _) =
            positions.find_entry(hash(key), |at| entries[*at as usize].0 == *key).ok()?.remove();
        let (_, value) = entries.swap_remove(gap as usize);
        if let Some((moved, _)) = entries.get(gap as usize)
            && let Some(position) =
                positions.find_mut(hash(moved), |at| *at as usize == entries.len())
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
        keys.into_iter()
            .rev()
            .filter_map(|key| self.remove(&key).map(|value| (key, value)))
            .collect()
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
