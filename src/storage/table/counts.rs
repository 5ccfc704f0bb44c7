//! What a shard knows of its versions without a look at each.

use std::collections::BTreeMap;

use super::{Shard, Slot, digest_of};
use crate::types::{Key, KeyCounts};

/// Bytes of live records in one segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(in crate::storage) struct Usage {
    /// Of records that every merge keeps.
    pub(in crate::storage) kept: u64,
    /// Of what is droppable, which a merge drops that no hidden version lies before.
    pub(in crate::storage) droppable: u64,
}

impl Usage {
    fn of(slot: Slot, is_droppable: bool) -> Usage {
        let bytes = u64::from(slot.at.length);
        if is_droppable { Usage { kept: 0, droppable: bytes } } else { Usage { kept: bytes, droppable: 0 } }
    }

    pub(in crate::storage) fn add(&mut self, other: Usage) {
        self.kept += other.kept;
        self.droppable += other.droppable;
    }

    pub(in crate::storage) fn subtract(&mut self, other: Usage) {
        self.kept -= other.kept;
        self.droppable -= other.droppable;
    }
}

impl Shard {
    /// Keys with a value that is not droppable.
    pub(in crate::storage) fn keys(&self) -> u64 {
        self.slots.len() as u64 - self.tombstones - self.expired
    }

    pub(super) fn gc_candidates(&self) -> u64 {
        let expiring: u64 = self.databases.iter().map(|(_, count)| count.expiring).sum();
        expiring + self.tombstones - (self.droppable - self.expired)
    }

    /// Keys with a value, by database.
    pub(in crate::storage) fn databases(&self) -> &KeyCounts {
        &self.databases
    }

    /// Keys with a tombstone.
    pub(in crate::storage) fn tombstones(&self) -> u64 {
        self.tombstones
    }

    /// Bytes of live records, by segment.
    pub(in crate::storage) fn usage(&self) -> BTreeMap<u32, Usage> {
        self.usage.iter().copied().collect()
    }

    pub(super) fn count(&mut self, key: &Key, slot: Slot) {
        let is_droppable = self.is_droppable(key, &slot);
        self.tombstones += u64::from(slot.tombstone);
        self.droppable += u64::from(is_droppable);
        if !slot.tombstone && is_droppable {
            self.expired += 1;
        } else if !slot.tombstone {
            let count = self.databases.of_mut(key);
            count.keys += 1;
            count.expiring += u64::from(slot.expires.is_some());
        }
        if !is_droppable {
            self.sum = self.sum.wrapping_add(digest_of(key, slot.version));
        }
        let usage = Usage::of(slot, is_droppable);
        match self.usage.binary_search_by_key(&slot.at.segment, |(segment, _)| *segment) {
            Ok(index) => self.usage[index].1.add(usage),
            Err(index) => self.usage.insert(index, (slot.at.segment, usage)),
        }
    }

    pub(super) fn uncount(&mut self, key: &Key, slot: Slot) {
        let is_droppable = self.is_droppable(key, &slot);
        self.tombstones -= u64::from(slot.tombstone);
        self.droppable -= u64::from(is_droppable);
        if !slot.tombstone && is_droppable {
            self.expired -= 1;
        } else if !slot.tombstone {
            let count = self.databases.of_mut(key);
            count.keys -= 1;
            count.expiring -= u64::from(slot.expires.is_some());
        }
        if !is_droppable {
            self.sum = self.sum.wrapping_sub(digest_of(key, slot.version));
        }
        let usage = Usage::of(slot, is_droppable);
        if let Ok(index) = self.usage.binary_search_by_key(&slot.at.segment, |(segment, _)| *segment) {
            self.usage[index].1.subtract(usage);
            if self.usage[index].1 == Usage::default() {
                self.usage.remove(index);
            }
        }
    }
}
