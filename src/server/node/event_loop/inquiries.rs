//! Answers a client's [`Inquiry`] about this node's own store.
//!
//! An answer holds up heartbeats and other clients, so it ends after [`MAX_TIME`], and the client
//! asks for the rest. Unlike the digests of a repair, it waits for no fsync.

use kvsim_core::types::{Duration, Token, TokenRange};

use super::NodeLoop;
use crate::engine::live::bulk::{DigestPage, Finding, Inquiry};

impl NodeLoop {
    pub fn inquire(&self, inquiry: Inquiry) -> Finding {
        let now = self.now();
        let is_overdue = || self.clock.now() > now.monotonic + MAX_TIME;
        match inquiry {
            Inquiry::Entries { epoch, questions } => {
                Finding::Entries(self.node.answer(&now, epoch, questions, is_overdue))
            }
            Inquiry::Digests { ranges, from } => {
                Finding::Digests(self.digest_page(&ranges, from, is_overdue))
            }
            Inquiry::Keys { ranges, after } => {
                let store = self.node.replica().store();
                let (keys, has_more) = store.list(&ranges, after.as_ref(), PAGE_KEYS, now.wall);
                Finding::Keys { keys, has_more }
            }
            Inquiry::MaxValue => Finding::MaxValue(self.dir.settings.config.max_value),
        }
    }

    /// Digests whole shards of the store, because a part of one takes as long.
    fn digest_page(
        &self,
        ranges: &[TokenRange],
        from: Token,
        is_overdue: impl Fn() -> bool,
    ) -> DigestPage {
        let store = self.node.replica().store();
        let now = self.now().wall;
        let index_of = |token| ranges.partition_point(|range| range.last < token);

        let mut page = DigestPage::default();
        for shard in store.shard_ranges().filter(|shard| shard.first >= from) {
            if shard.first > from && is_overdue() {
                page.next = Some(shard.first);
                return page;
            }
            let start = index_of(shard.first);
            let overlapping = ranges[start..].iter().take_while(|range| range.first <= shard.last);
            let clip = |range: &TokenRange| TokenRange {
                first: range.first.max(shard.first),
                last: range.last.min(shard.last),
            };
            let parts: Vec<[TokenRange; 1]> = overlapping.map(|range| [clip(range)]).collect();
            let digests = (start..).zip(store.digests(&parts, now));
            page.digests.extend(digests.filter(|(_, digest)| digest.versions > 0));
        }

        page.unfinished = store.unfinished().iter().map(|(key, _)| index_of(key.token())).collect();
        page.unfinished.dedup();
        page
    }
}

const MAX_TIME: Duration = Duration::from_millis(10);
/// The keys in a page of a listing: about as many as take [`MAX_TIME`].
const PAGE_KEYS: usize = 16_384;
