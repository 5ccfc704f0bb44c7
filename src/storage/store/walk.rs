//! Looking through many versions: a page at a time in order, or all in no order and as fast as memory allows.

use super::*;

impl Store {
    /// The versions of keys in `ranges` (ascending, disjoint) after `after`, in (token, key) order, at most `limit`;
    /// and whether more follow.
    pub fn versions(&self, ranges: &[TokenRange], after: Option<&Key>, limit: usize) -> (Vec<(Key, Version)>, bool) {
        let (page, more) = self.table.page(ranges, after, limit);
        (page.into_iter().map(|(key, slot)| (key, slot.version)).collect(), more)
    }

    /// As [`Store::versions`], with whether each key has a value that is visible at `now`. Reads no value.
    pub fn list(&self, ranges: &[TokenRange], after: Option<&Key>, limit: usize, now: Time) -> (Vec<KeyListing>, bool) {
        let (page, more) = self.table.page(ranges, after, limit);
        let listed = page.into_iter().map(|(key, slot)| KeyListing {
            key,
            version: slot.version,
            visible: !slot.is_dead(now),
            expires: slot.expires.is_some(),
        });
        (listed.collect(), more)
    }

    /// As [`Store::versions`], with values: at most `limit` keys and about `bytes` bytes, but at least one key. Reads
    /// past the cache and counts no hit or miss. An error is a record that cannot be read.
    pub fn entries(
        &self,
        ranges: &[TokenRange],
        after: Option<&Key>,
        limit: usize,
        bytes: usize,
    ) -> Result<(Vec<(Key, Entry)>, bool), StorageError> {
        let (mut page, mut more) = self.table.page(ranges, after, limit);
        let mut total = 0;
        let fits = page.iter().take_while(|(_, slot)| {
            total += slot.at.length as usize;
            total <= bytes
        });
        let fits = fits.count().max(1);
        more |= fits < page.len();
        page.truncate(fits);
        let mut entries = Vec::with_capacity(page.len());
        for (key, _) in page {
            // A key discarded since the page was taken is left out.
            if let Some(entry) = self.peek(&key)? {
                entries.push((key, entry));
            }
        }
        Ok((entries, more))
    }

    /// Shows `see` each version in `range`: its key, its version, and whether it has a value that is visible at `now`. `see`
    /// runs under the lock of a shard.
    pub fn visit(&self, range: TokenRange, now: Time, mut see: impl FnMut(&Key, Version, bool)) {
        for (index, part) in self.table.parts(range) {
            let shard = self.table.lock_shard(index);
            for (key, slot) in shard.within(part).filter(|(key, slot)| !shard.is_droppable(key, slot)) {
                see(key, slot.version, !slot.is_dead(now));
            }
        }
    }
}
