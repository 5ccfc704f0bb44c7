//! A hash map for millions of keys, which wastes little memory.
//!
//! A hash table is up to half empty, and an empty bucket is as large as a full one. So here the entries lie side by
//! side, and the hash table holds only their positions (the layout of Python's `dict`). That costs 5 to 11 bytes for each
//! entry. The entries are in chunks, so that growing copies none of them and leaves at most one chunk unused.
//!
//! The token's low bits choose a cell of the index, and collisions go to the next one (linear probing; Knuth, "The Art of
//! Computer Programming", volume 3, section 6.4). The bits of a cell that a position does not need hold more of the token.
//! So a lookup reads one line of the index, and seldom any entry but the right one.

use std::mem;

use crate::types::{Key, Token};

/// A map from keys to values. Its order is that of insertion, except that a removal moves the last entry into the gap.
#[derive(Debug)]
#[repr(C)]
pub struct KeyMap<V> {
    /// Its length is 0 or a power of two. No cell between a key's home and its own cell is empty.
    index: Box<[u32]>,
    /// A lookup reads one of these pointers. Without a length and a capacity beside each, the processor's cache keeps them.
    full: Vec<Box<[(Key, V); CHUNK]>>,
    /// The chunk after the full ones. It is empty only if the map is.
    last: Vec<(Key, V)>,
}

impl<V> Default for KeyMap<V> {
    fn default() -> Self {
        KeyMap { index: Box::default(), full: Vec::new(), last: Vec::new() }
    }
}

impl<V> KeyMap<V> {
    pub fn len(&self) -> usize {
        self.full.len() * CHUNK + self.last.len()
    }

    pub fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    #[inline]
    pub fn get(&self, key: &Key) -> Option<&V> {
        let (_, value) = self.at(self.position(key)?);
        Some(value)
    }

    #[inline]
    pub fn get_mut(&mut self, key: &Key) -> Option<&mut V> {
        let (_, value) = self.at_mut(self.position(key)?);
        Some(value)
    }

    /// Returns a key with this `token` whose value `is_it` accepts.
    pub fn find(&self, token: Token, is_it: impl Fn(&V) -> bool) -> Option<&Key> {
        let (key, _) = self.at(self.search(token, |(key, value)| key.token() == token && is_it(value))?);
        Some(key)
    }

    /// Returns the value of `key`, after inserting a `new` one if there is none.
    #[inline]
    pub fn get_or_insert_with(&mut self, key: &Key, new: impl FnOnce() -> V) -> &mut V {
        let position = self.position(key).unwrap_or_else(|| self.push(key.clone(), new()));
        let (_, value) = self.at_mut(position);
        value
    }

    pub fn remove(&mut self, key: &Key) -> Option<V> {
        let (_, value) = self.remove_at(self.position(key)?)?;
        Some(value)
    }

    fn remove_at(&mut self, position: usize) -> Option<(Key, V)> {
        self.close_gap(self.cell_of(position));

        let last = self.len() - 1;
        if position < last {
            let cell = self.cell_of(last);
            self.index[cell] -= (last - position) as u32;
        }
        let mut entry = self.pop()?;
        if position < last {
            mem::swap(&mut entry, self.at_mut(position));
        }

        // Halved, the index is far from both limits, so the next inserts and removals do not resize it again.
        if self.len() < self.index.len() / 16 * 5 {
            self.rebuild_index(self.index.len() / 2);
        }
        Some(entry)
    }

    /// Returns the entry at a position of [`KeyMap::iter`].
    ///
    /// # Panics
    /// If there is none.
    #[inline]
    pub fn at(&self, position: usize) -> &(Key, V) {
        match self.full.get(position / CHUNK) {
            Some(chunk) => &chunk[position % CHUNK],
            None => &self.last[position - self.full.len() * CHUNK],
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Key, &V)> {
        let entries = self.full.iter().flat_map(|chunk| chunk.iter());
        entries.chain(&self.last).map(|(key, value)| (key, value))
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&Key, &mut V)> {
        let entries = self.full.iter_mut().flat_map(|chunk| chunk.iter_mut());
        entries.chain(&mut self.last).map(|(key, value)| (&*key, value))
    }

    /// Removes the entries that `select` accepts, and returns them. O(entries).
    pub fn extract_if(&mut self, select: impl Fn(&Key, &V) -> bool) -> Vec<(Key, V)> {
        let mut extracted = Vec::new();
        // Backwards, so that a removal moves only an entry that stays.
        for position in (0..self.len()).rev() {
            let (key, value) = self.at(position);
            if select(key, value) {
                extracted.extend(self.remove_at(position));
            }
        }
        extracted
    }

    #[inline]
    fn at_mut(&mut self, position: usize) -> &mut (Key, V) {
        let in_full_chunks = self.full.len() * CHUNK;
        match self.full.get_mut(position / CHUNK) {
            Some(chunk) => &mut chunk[position % CHUNK],
            None => &mut self.last[position - in_full_chunks],
        }
    }

    /// Returns the position of `key` in [`KeyMap::iter`].
    #[inline]
    pub fn position(&self, key: &Key) -> Option<usize> {
        self.search(key.token(), |(found, _)| found == key)
    }

    /// Returns the position of the first entry that may have `token` by the index, and that `is_it` accepts.
    #[inline]
    fn search(&self, token: Token, is_it: impl Fn(&(Key, V)) -> bool) -> Option<usize> {
        let mask = self.mask();
        let mut cell = hash_of(token) & mask;
        loop {
            let content = *self.index.get(cell).filter(|content| **content != EMPTY)? as usize;
            let position = (content & mask) - 1;
            if content & !mask == hash_of(token) & !mask && is_it(self.at(position)) {
                return Some(position);
            }
            cell = (cell + 1) & mask;
        }
    }

    /// Returns the cell of the entry at `position`.
    fn cell_of(&self, position: usize) -> usize {
        let mask = self.mask();
        let mut cell = hash(&self.at(position).0) & mask;
        while self.index[cell] as usize & mask != position + 1 {
            cell = (cell + 1) & mask;
        }
        cell
    }

    fn mask(&self) -> usize {
        self.index.len().wrapping_sub(1)
    }

    /// Adds a key that is missing, and returns its position.
    #[inline]
    fn push(&mut self, key: Key, value: V) -> usize {
        let position = self.len();
        // Some cells must stay empty: the search for a missing key ends only at an empty one.
        if position >= self.index.len() / 4 * 3 {
            self.rebuild_index((self.index.len() * 2).max(MIN_CELLS));
        }
        // Only the first chunk grows step by step, so that a small map costs little.
        if self.last.len() == CHUNK {
            let filled = mem::replace(&mut self.last, Vec::with_capacity(CHUNK));
            let Ok(chunk) = filled.try_into() else { unreachable!("it has the entries of a full chunk") };
            self.full.push(chunk);
        }
        link(&mut self.index, &key, position);
        self.last.push((key, value));
        position
    }

    /// Takes the last entry out of its chunk.
    fn pop(&mut self) -> Option<(Key, V)> {
        let entry = self.last.pop();
        if self.last.is_empty() {
            self.last = self.full.pop().map_or_else(Vec::new, |chunk| <[_]>::into_vec(chunk));
        }
        entry
    }

    /// Empties a cell, and moves those after it back as far as their homes allow (backward shift deletion).
    fn close_gap(&mut self, mut gap: usize) {
        let mask = self.mask();
        let mut cell = (gap + 1) & mask;
        while self.index[cell] != EMPTY {
            let (key, _) = self.at((self.index[cell] as usize & mask) - 1);
            // A cell must not move before its home, because a search starts there and goes only forward.
            if cell.wrapping_sub(hash(key)) & mask >= cell.wrapping_sub(gap) & mask {
                self.index[gap] = self.index[cell];
                gap = cell;
            }
            cell = (cell + 1) & mask;
        }
        self.index[gap] = EMPTY;
    }

    #[cold]
    fn rebuild_index(&mut self, cells: usize) {
        assert!(u32::try_from(cells - 1).is_ok(), "a position has 32 bits");
        let mut index = vec![EMPTY; cells].into_boxed_slice();
        for (position, (key, _)) in self.iter().enumerate() {
            link(&mut index, key, position);
        }
        self.index = index;
    }
}

/// Enters a position in the first empty cell from the key's home on. The low bits of a cell are the position plus 1.
#[inline]
fn link(index: &mut [u32], key: &Key, position: usize) {
    let mask = index.len() - 1;
    let mut cell = hash(key) & mask;
    while index[cell] != EMPTY {
        cell = (cell + 1) & mask;
    }
    index[cell] = (hash(key) & !mask | (position + 1)) as u32;
}

/// Returns the token's low 32 bits. Its high bits are equal in a shard.
#[inline]
fn hash(key: &Key) -> usize {
    hash_of(key.token())
}

#[inline]
fn hash_of(token: Token) -> usize {
    token.0 as u32 as usize
}

const EMPTY: u32 = 0;
const MIN_CELLS: usize = 8;
/// The entries of a full chunk. Those of a table make one page of memory.
const CHUNK: usize = 64;

#[cfg(test)]
mod tests;
