//! Read-ahead for range transfers.
//!
//! A transfer reads its ranges as a *stream* of *pages*: batches of entries in token order. The
//! values are in the WAL, which is in write order, so each entry costs a system call, and a seek on
//! a cold disk. The entries of a few hundred pages are dense enough to read in one pass over the
//! WAL.
//!
//! A store has one buffer, which bounds the memory. It belongs to one stream at a time:
//!
//! 1. A stream with more pages to come finds the buffer free. It becomes the owner, and fills it.
//! 2. The owner's pages take their records from the buffer. Other streams read entry by entry.
//! 3. The buffer is free again once its records are used up, the owner reads its last page, or the
//!    epoch changes.
//!
//! The store's in-memory table, which has a [`Slot`] with each key's location in the WAL, still
//! determines a page's contents. A buffered record is used only if the table still points to it, so
//! writes, discards and compaction need not invalidate the buffer.

use std::collections::VecDeque;

use super::Store;
use super::ranges::UnreadPage;
use crate::storage::record::{self, RecordBody};
use crate::storage::table::Slot;
use crate::storage::wal::{Location, Wal, WalPosition};
use crate::storage::{StorageError, lock};
use crate::types::{Entry, Key, Limits, Token, TokenRange};

/// The records that were read ahead for one stream.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    /// The owner's ranges.
    ranges: Vec<TokenRange>,
    /// The key after which the owner's next page begins.
    cursor: Option<Key>,
    /// The records that no page has taken yet, in key order.
    records: VecDeque<BufferedRecord>,
    /// The records' bytes in the same order, so that each page is contiguous.
    buffer: Vec<u8>,
    /// The last location, in WAL order, that was read and verified. If a read has failed, the
    /// records after this location are missing from the buffer.
    read_upto: Option<Location>,
}

#[derive(Clone, Copy, Debug)]
struct BufferedRecord {
    token: Token,
    at: Location,
    /// Its offset in the buffer.
    offset: usize,
}

impl ReadAhead {
    fn is_free(&self) -> bool {
        self.records.is_empty()
    }

    /// Streams have no ids, so the owner is recognized by the page that it asks for.
    fn belongs_to(&self, ranges: &[TokenRange], after: Option<&Key>) -> bool {
        self.ranges == ranges && self.cursor.as_ref() == after
    }

    /// Reads the first records of `candidates` that fit into `bytes`.
    fn fill(&mut self, wal: &Wal, candidates: Vec<(Token, Location)>, bytes: usize) {
        // Lay the records out in key order.
        let mut offset = 0;
        for (token, at) in candidates {
            if offset + at.length as usize > bytes {
                break;
            }
            self.records.push_back(BufferedRecord { token, at, offset });
            offset += at.length as usize;
        }
        self.buffer.resize(offset, 0);

        // Read them in WAL order.
        let mut reads: Vec<_> =
            self.records.iter().map(|record| (record.at, record.offset)).collect();
        reads.sort_unstable_by_key(|(at, _)| WalPosition::from(*at));
        let (locations, offsets): (Vec<_>, Vec<_>) = reads.into_iter().unzip();
        self.read_upto = None;
        // An error only ends the read-ahead. If it persists, the page that needs the record reports
        // it.
        let _ = wal.copy_each(&locations, &mut |index, record| {
            let start = offsets[index];
            self.buffer[start..start + record.len()].copy_from_slice(record);
            self.read_upto = Some(locations[index]);
        });
    }

    /// Returns the entry in `slot` if it was read ahead. Forgets the records of lower tokens.
    fn take(&mut self, key: &Key, slot: Slot) -> Option<Entry> {
        while self.records.front().is_some_and(|record| record.token < key.token()) {
            self.records.pop_front();
        }

        let BufferedRecord { at, offset, .. } =
            self.records.pop_front_if(|record| record.at == slot.at)?;
        let was_read = self.read_upto.is_some_and(|read_upto| at <= read_upto);
        if !was_read {
            return None;
        }

        match record::decode_verified(&self.buffer[offset..][..at.length as usize]) {
            Ok(RecordBody::Version { key: found, entry })
                if found == *key && entry.version == slot.version =>
            {
                Some(entry)
            }
            _ => None,
        }
    }
}

impl Store {
    /// Like [`Store::entries`], but reads ahead for the stream's next pages. Returns the page
    /// that follows the key `after`, and whether more pages follow.
    ///
    /// # Errors
    /// A record of this page cannot be read.
    pub(crate) fn stream_page(
        &self,
        ranges: &[TokenRange],
        after: Option<&Key>,
        limits: &Limits,
    ) -> Result<(Vec<(Key, Entry)>, bool), StorageError> {
        let (slots, has_more) = self.table.page(ranges, after, limits.page_keys);
        let page = UnreadPage { slots, has_more };

        // Become the owner, if the buffer is free.
        let mut read_ahead = lock(&self.read_ahead);
        if page.has_more && read_ahead.is_free() {
            let count = page.estimate_records_in(limits.read_ahead_bytes);
            let locate = |key: &Key, slot: Slot| Some((key.token(), slot.at));
            let (candidates, _has_more) = self.table.page_of(ranges, after, count, locate);
            read_ahead.ranges = ranges.to_vec();
            read_ahead.cursor = after.cloned();
            read_ahead.fill(&self.wal, candidates, limits.read_ahead_bytes);
        }

        // Any other stream reads from the WAL. It unlocks first, so that the owner need not wait.
        if !read_ahead.belongs_to(ranges, after) {
            drop(read_ahead);
            return page.read(limits.page_bytes, |key, _| self.newest(key));
        }

        let (entries, has_more) =
            page.read(limits.page_bytes, |key, slot| match read_ahead.take(key, slot) {
                Some(entry) => Ok(Some(entry)),
                None => self.newest(key),
            })?;
        if has_more {
            read_ahead.cursor = entries.last().map(|(key, _)| key.clone());
        } else {
            *read_ahead = ReadAhead::default();
        }
        Ok((entries, has_more))
    }

    /// Frees the read-ahead buffer, whose stream may never resume. The caller must hold no other
    /// store lock.
    pub(super) fn forget_read_ahead(&self) {
        *lock(&self.read_ahead) = ReadAhead::default();
    }
}
