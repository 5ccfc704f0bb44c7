//! Read-ahead for range transfers.
//!
//! Pages are in token order but the WAL is in write order, so each entry costs a system call, and a
//! seek on a cold disk. The entries of a few hundred pages are dense enough to read in one pass
//! over the WAL.
//!
//! The table still determines a page's contents. A buffered record is used only if the table still
//! points to it, so writes, discards and compaction need not invalidate the buffer.
//!
//! Caveat: a store reads ahead for one stream at a time, which bounds the memory. The others read
//! entry by entry.

use std::collections::VecDeque;

use super::*;
use crate::storage::record;
use crate::types::Token;

/// The records that were read ahead for one stream.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    /// The ranges of that stream, and the last key of its last page. Two streams may have the same
    /// ranges.
    ranges: Vec<TokenRange>,
    cursor: Option<Key>,
    /// The records that no page has taken yet, in key order.
    records: VecDeque<BufferedRecord>,
    /// The records' bytes in the same order, so that each page is contiguous.
    buffer: Vec<u8>,
    /// The last location that was read and verified. After an error the buffer lacks the later
    /// ones.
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
    /// Reads the first records of `wanted` that fit into `bytes`.
    fn fill(&mut self, wal: &Wal, wanted: Vec<(Token, Location)>, bytes: usize) {
        let mut offset = 0;
        for (token, at) in wanted {
            if offset + at.length as usize > bytes {
                break;
            }
            self.records.push_back(BufferedRecord { token, at, offset });
            offset += at.length as usize;
        }
        self.buffer.resize(offset, 0);

        let mut in_log: Vec<_> =
            self.records.iter().map(|record| (record.at, record.offset)).collect();
        in_log.sort_unstable_by_key(|(at, _)| WalPosition::from(*at));
        let (locations, offsets): (Vec<_>, Vec<_>) = in_log.into_iter().unzip();
        self.read_upto = None;
        // An error only ends the read-ahead. If it persists, the page that needs the record reports
        // it.
        let _ = wal.copy_each(&locations, &mut |nth, record| {
            self.buffer[offsets[nth]..][..record.len()].copy_from_slice(record);
            self.read_upto = Some(locations[nth]);
        });
    }

    /// Returns the entry in `slot` if it was read ahead. Forgets the records of lower tokens.
    fn take(&mut self, key: &Key, slot: Slot) -> Option<Entry> {
        while self.records.pop_front_if(|record| record.token < key.token()).is_some() {}
        let BufferedRecord { at, offset, .. } =
            self.records.pop_front_if(|record| record.at == slot.at)?;
        if Some(at) > self.read_upto {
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
    /// Like [`Store::entries`], but reads ahead for the stream's next pages. `limits` sets the
    /// sizes.
    ///
    /// # Errors
    /// A record of this page cannot be read.
    pub(crate) fn stream_page(
        &self,
        ranges: &[TokenRange],
        after: Option<&Key>,
        limits: &Limits,
    ) -> Result<(Vec<(Key, Entry)>, bool), StorageError> {
        let (page, more) = self.table.page(ranges, after, limits.page_keys);
        let mut ahead = lock(&self.read_ahead);
        if more && ahead.records.is_empty() {
            // Estimate how many records fit from the sizes in this page.
            let page_bytes: usize = page.iter().map(|(_, slot)| slot.at.length as usize).sum();
            let count = limits.read_ahead_bytes.saturating_mul(page.len()) / page_bytes.max(1);
            let (wanted, _) =
                self.table.page_of(ranges, after, count, |key, slot| Some((key.token(), slot.at)));
            ahead.ranges = ranges.to_vec();
            ahead.cursor = after.cloned();
            ahead.fill(&self.wal, wanted, limits.read_ahead_bytes);
        }

        // The buffer may belong to another stream, which must not wait for this page's reads.
        let mut own = if ahead.ranges == ranges && ahead.cursor.as_ref() == after {
            Some(ahead)
        } else {
            drop(ahead);
            None
        };
        let (entries, is_cut) =
            self.read_page(page, limits.page_bytes, |key, slot| own.as_mut()?.take(key, slot))?;
        let more = more || is_cut;
        match own {
            Some(mut ahead) if more => ahead.cursor = entries.last().map(|(key, _)| key.clone()),
            Some(mut ahead) => *ahead = ReadAhead::default(),
            None => {}
        }
        Ok((entries, more))
    }

    /// Frees the read-ahead buffer, whose stream may never resume. The caller must hold no other
    /// store lock.
    pub(super) fn forget_read_ahead(&self) {
        *lock(&self.read_ahead) = ReadAhead::default();
    }
}
