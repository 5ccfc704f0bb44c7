//! A stream copies ranges from one node (the *donor*) to a receiver, a page of entries at a time.
//!
//! ```text
//! Copy, Merge:    Page (values)   --> Absorb                                    --> next page
//! Push, Salvage:  Page (versions) --> Confirm          --> Entries --> Absorb   --> next page
//! Repair:         Page (versions) --> Confirm --> Drop --> Entries --> Absorb   --> next page
//! Prune:          Page (versions) --> Confirm --> Drop                          --> next page
//! ```
//!
//! - `Page` reads the next entries from the donor, or only their keys and versions.
//! - `Confirm` asks the receiver which of those versions it lacks, and which it knows are deleted.
//! - `Drop` removes the deleted ones from the donor.
//! - `Entries` reads the missing ones from the donor.
//! - `Absorb` merges entries into the receiver's data.
//!
//! `Prune` swaps the roles of the two nodes. Each step is a [`Request`] from the leader, and is
//! skipped if it would be empty. One request is in flight at a time, and all are idempotent.
//!
//! A range's [floor](crate::protocol#terms), up to which a missing key counts as deleted, moves
//! with the range. `Copy` and `Merge` get the donor's floors with the first page, and `Salvage`
//! asks for them before it. At the first `Absorb` the receiver adopts the donor's *promises* to
//! refuse old writes. It raises its own floors only at the `Sync` that follows the last page.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use super::{PairStats, TransferStats};
use crate::protocol::message::{Reply, Request};
use crate::types::{Entry, Epoch, Key, NodeId, RangeFloor, TokenRange, Version};

/// Selects the entries that a stream sends, and those that it counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum StreamKind {
    /// Sends every entry and counts all of them. The receiver gets the ranges from this donor
    /// alone.
    Copy,
    /// Sends every entry, and counts only new keys. Other donors send the same ranges.
    Merge,
    /// Sends only the entries that the receiver does not confirm, and counts only new keys.
    Push,
    /// Sends like `Push`, after the donor's floors. It stands in for `Merge` if the donor is
    /// recovering.
    Salvage,
    /// Sends like `Push`, and counts every entry that the receiver lacked, tombstones included.
    Repair,
    /// Sends no entries. The receiver drops values whose tombstones the donor has already purged.
    Prune,
}

/// The ranges to stream, by donor, receiver and kind.
#[derive(Default)]
pub struct StreamPlan(BTreeMap<(NodeId, NodeId, StreamKind), Vec<TokenRange>>);

impl StreamPlan {
    /// Plans to send `range` from every donor to every receiver, skipping a node's stream to
    /// itself.
    pub fn add(
        &mut self,
        kind: StreamKind,
        donors: &[NodeId],
        receivers: &[NodeId],
        range: TokenRange,
    ) {
        for &donor in donors {
            for &receiver in receivers.iter().filter(|&&receiver| receiver != donor) {
                self.0.entry((donor, receiver, kind)).or_default().push(range);
            }
        }
    }

    /// Returns the streams, ordered by donor and receiver.
    pub fn into_streams(self, epoch: Epoch) -> impl Iterator<Item = Stream> {
        self.0.into_iter().map(move |((donor, receiver, kind), mut ranges)| {
            ranges.sort_unstable();
            Stream {
                donor,
                receiver,
                floors: Vec::new(),
                kind,
                epoch,
                ranges: ranges.into(),
                cursor: Cursor::Start,
                missing: Vec::new(),
            }
        })
    }
}

/// A stream and its position.
#[derive(Debug)]
pub struct Stream {
    pub donor: NodeId,
    pub receiver: NodeId,
    /// The donor's floors, from its first reply.
    pub floors: Vec<RangeFloor>,
    kind: StreamKind,
    epoch: Epoch,
    ranges: Arc<[TokenRange]>,
    cursor: Cursor,
    /// The keys of the current page that the receiver lacks, and that have yet to be fetched.
    missing: Vec<Key>,
}

/// Where a stream's next page begins.
#[derive(PartialEq, Eq, Debug)]
enum Cursor {
    Start,
    /// After this key, the last of the current page.
    After(Key),
    /// The last page has been read, or the stream is cancelled.
    End,
}

impl Stream {
    /// Returns the first request and the node to send it to, or `None` if the stream was cancelled.
    pub fn start(&self) -> Option<(NodeId, Request)> {
        if self.kind == StreamKind::Salvage && self.cursor != Cursor::End {
            return Some((
                self.donor,
                Request::Floors { epoch: self.epoch, ranges: Arc::clone(&self.ranges) },
            ));
        }
        self.next_page()
    }

    /// Returns the request for the next page, or `None` after the last.
    fn next_page(&self) -> Option<(NodeId, Request)> {
        let after = match &self.cursor {
            Cursor::Start => None,
            Cursor::After(key) => Some(key.clone()),
            Cursor::End => return None,
        };

        let values = matches!(self.kind, StreamKind::Copy | StreamKind::Merge);
        let ranges = Arc::clone(&self.ranges);
        Some((self.page_source(), Request::Page { epoch: self.epoch, ranges, after, values }))
    }

    /// Returns the node whose pages are read. `Prune` checks the receiver's own entries, so its
    /// pages go the other way.
    fn page_source(&self) -> NodeId {
        if self.kind == StreamKind::Prune { self.receiver } else { self.donor }
    }

    /// Returns the node that the pages are sent to.
    fn page_target(&self) -> NodeId {
        if self.kind == StreamKind::Prune { self.donor } else { self.receiver }
    }

    /// Handles the reply to `request` and counts what arrived in `moved`. Returns the next request,
    /// or `None` at the end.
    pub fn on_reply(
        &mut self,
        request: &Request,
        reply: Reply,
        moved: &mut TransferStats,
    ) -> Option<(NodeId, Request)> {
        // Each reply leads to the next step for the current page, if one is left.
        let next_step = match (request, reply) {
            (Request::Floors { .. }, Reply::Page { floors, .. }) => {
                self.floors.clone_from(&floors);
                self.absorb(floors, Vec::new())
            }
            (Request::Page { after, .. }, Reply::Page { entries, more, floors }) => {
                self.advance_cursor(entries.last().map(|(key, _)| key), more);
                // Only the first page carries floors. They are kept for the sync, when all pages
                // have arrived.
                if after.is_none() {
                    self.floors.clone_from(&floors);
                }
                self.absorb(floors, entries)
            }
            (Request::Page { .. }, Reply::Versions { versions, more }) => {
                self.advance_cursor(versions.last().map(|(key, _)| key), more);
                self.confirm(versions)
            }
            (Request::Confirm { .. }, Reply::Missing { keys, deleted }) => {
                self.on_missing(keys, deleted)
            }
            (Request::Drop { .. }, Reply::Dropped { dropped }) => {
                moved.compared.dropped += dropped;
                self.fetch_missing()
            }
            (Request::Entries { keys, .. }, Reply::Page { entries, more, .. }) => {
                self.on_entries(keys, entries, more)
            }
            (Request::Absorb { .. }, reply @ Reply::Absorbed { .. }) => {
                self.count_absorbed(&reply, moved);
                self.fetch_missing()
            }
            // The reply does not match the request.
            _ => None,
        };
        next_step.or_else(|| self.next_page())
    }

    /// Handles the result of a `Confirm`: the `keys` that the page's target lacks, and the entries
    /// that the target's floors prove `deleted`.
    fn on_missing(
        &mut self,
        keys: Vec<Key>,
        deleted: Vec<(Key, Version)>,
    ) -> Option<(NodeId, Request)> {
        if self.kind != StreamKind::Prune {
            self.missing = keys;
        }

        // The page's source still has the `deleted` entries, so it missed or lost their tombstones.
        let drops_deleted = matches!(self.kind, StreamKind::Repair | StreamKind::Prune);
        if drops_deleted && !deleted.is_empty() {
            return Some((self.page_source(), Request::Drop { epoch: self.epoch, deleted }));
        }
        self.fetch_missing()
    }

    /// Handles the `entries` that the donor sent when it was asked for `keys`.
    fn on_entries(
        &mut self,
        keys: &[Key],
        entries: Vec<(Key, Entry)>,
        more: bool,
    ) -> Option<(NodeId, Request)> {
        // With large values, a page may fill up before it covers all requested keys. The keys after
        // its last one are fetched next.
        if more && let Some((last, _)) = entries.last() {
            self.missing = keys.iter().skip_while(|key| *key != last).skip(1).cloned().collect();
        }
        self.absorb(Vec::new(), entries)
    }

    /// Adds the counters of a [`Reply::Absorbed`] to `moved`. The stream's kind decides which ones.
    fn count_absorbed(&self, reply: &Reply, moved: &mut TransferStats) {
        let Reply::Absorbed { arrived, fresh, bytes, fresh_bytes, applied } = *reply else {
            return;
        };
        let stats = match self.kind {
            StreamKind::Copy => PairStats { keys: arrived, bytes },
            StreamKind::Merge | StreamKind::Push | StreamKind::Salvage => {
                PairStats { keys: fresh, bytes: fresh_bytes }
            }
            StreamKind::Repair | StreamKind::Prune => PairStats { keys: applied, bytes },
        };
        if stats != PairStats::default() {
            moved.add((self.donor, self.receiver), stats);
        }
    }

    /// Ends the stream before all its pages are sent.
    pub fn cancel(&mut self) {
        self.cursor = Cursor::End;
    }

    /// Returns true if `node` is the donor or the receiver.
    pub fn involves(&self, node: NodeId) -> bool {
        self.donor == node || self.receiver == node
    }

    /// Moves past a page whose final key is `last`.
    fn advance_cursor(&mut self, last: Option<&Key>, more: bool) {
        self.cursor = match last {
            Some(key) if more => Cursor::After(key.clone()),
            // An empty page ends the stream even if it announces more, or it would be requested
            // forever.
            _ => Cursor::End,
        };
    }

    /// Returns the request that asks which of `versions` the target lacks, unless it is empty.
    fn confirm(&self, versions: Vec<(Key, Version)>) -> Option<(NodeId, Request)> {
        if versions.is_empty() {
            return None;
        }
        Some((self.page_target(), Request::Confirm { epoch: self.epoch, versions }))
    }

    /// Returns the request for the entries that the receiver lacks, unless it is empty.
    fn fetch_missing(&mut self) -> Option<(NodeId, Request)> {
        let keys = mem::take(&mut self.missing);
        if keys.is_empty() {
            return None;
        }
        Some((self.donor, Request::Entries { epoch: self.epoch, keys }))
    }

    /// Returns the request that sends `floors` and `entries` to the receiver, unless it is empty.
    fn absorb(
        &self,
        floors: Vec<RangeFloor>,
        entries: Vec<(Key, Entry)>,
    ) -> Option<(NodeId, Request)> {
        // A page without entries is still sent if it has floors: they move with the range.
        if entries.is_empty() && floors.is_empty() {
            return None;
        }
        Some((self.receiver, Request::Absorb { epoch: self.epoch, floors, entries }))
    }
}
