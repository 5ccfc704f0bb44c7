//! The mode of `kvsim serve`: all clients come through one long-running process, which paces virtual time.
//!
//! # Guarantees
//! - All versions come from one clock. Each is above all earlier ones, whichever node coordinates, and even if the
//!   previous put failed or timed out. So quorum reads and writes under a lock on the key are linearizable. Clock skew
//!   changes no version. Expiry uses the same clock.
//! - Memory grows with the number of keys that have a value, and not with the number of operations.
//!
//! # Caveats
//! The checkers keep no history of operations. A [check](Cluster::check) knows the acknowledged writes that must
//! still be readable, but not earlier reads and writes.

use super::Cluster;
use crate::node::MergedScan;
use crate::storage::store::KeyListing;
use crate::types::{Key, KeyCounts, Time, Token, TokenRange};

/// Statistics that need no scan of the keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct QuickStats {
    /// The members, including those that are joining or leaving.
    pub(crate) nodes: usize,
    pub(crate) nodes_up: usize,
    /// The keys with a value, summed over the nodes that are up. Expired keys count until they are dropped.
    pub(crate) held: KeyCounts,
    /// The size of the logs of the nodes that are up.
    pub(crate) log_bytes: u64,
    /// True if the logs are real files.
    pub(crate) is_on_disk: bool,
}

impl Cluster {
    /// Switches to the mode that this module describes.
    pub(crate) fn serve_exclusively(&mut self) {
        self.world.is_served = true;
        self.observers.checkers.acks.limit_memory();
    }

    /// Returns a count of the nodes' disk operations. While it stays the same, there is nothing new to sync.
    pub(crate) fn disk_work(&self) -> u64 {
        self.world.disk_work
    }

    /// Returns the time of the next event.
    pub(crate) fn next_event_at(&self) -> Option<Time> {
        self.world.queue.next_at()
    }

    /// Plays the next event if it is due by `until`, and returns true. Otherwise it moves time to `until`.
    pub(crate) fn play_next(&mut self, until: Time) -> bool {
        if self.has_event_by(until) {
            return self.step();
        }

        self.world.now = self.world.now.max(until);
        self.log_clock();
        false
    }

    /// Returns about `limit` visible keys from token `from` on, and the token at which to continue.
    ///
    /// The keys are in (token, key) order. A page holds all keys of a token, or none of them.
    pub(crate) fn keys_from(&self, from: Token, limit: usize) -> (Vec<Key>, Option<Token>) {
        let (merged, next) = self.merge_pages(TokenRange { first: from, ..TokenRange::ALL }, None, limit.max(1));
        if next == Some(from) {
            // This one token has more keys than fit into the page.
            return self.keys_from(from, limit.max(1).saturating_mul(2));
        }

        // From `next` on, the page of some node is incomplete, and a newer version or a tombstone may be missing.
        let is_wanted = |listed: &KeyListing| listed.visible && next.is_none_or(|next| listed.key.token() < next);
        (merged.into_iter().filter(is_wanted).map(|listed| listed.key).collect(), next)
    }

    /// Returns at most `limit` keys after `after` with their newest versions, and true if there are more.
    pub(crate) fn list(&self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        let (mut merged, next) = self.merge_pages(TokenRange::ALL, after, limit.max(1));
        let has_more = next.is_some() || merged.len() > limit;
        merged.truncate(limit);
        (merged, has_more)
    }

    /// Merges one page of each node that is up, keeping the newest version of each key. Also returns the first token
    /// at which some node's page was cut off.
    fn merge_pages(&self, range: TokenRange, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, Option<Token>) {
        let mut pages = Vec::new();
        let mut next: Option<Token> = None;
        for id in self.world.nodes.keys() {
            let (page, has_more) = self.world.list_node(*id, range, after, limit);
            if has_more && let Some(last) = page.last() {
                let cut_at = last.key.token();
                next = Some(next.map_or(cut_at, |earlier| earlier.min(cut_at)));
            }
            pages.push(page);
        }
        (MergedScan::of_pages(pages).collect(), next)
    }

    /// Returns the statistics that need no scan of the keys.
    pub(crate) fn quick_stats(&self) -> QuickStats {
        let is_on_disk = self.world.dir.directory.is_locked();
        let mut total = QuickStats { nodes: self.world.nodes.len(), is_on_disk, ..QuickStats::default() };
        for (_, process) in self.world.processes() {
            let stats = process.replica().store().stats();
            total.nodes_up += 1;
            // A node that has not heard of a clearing yet still holds the cleared keys.
            if process.replica().topology().record().cleared_before >= self.world.topology.record().cleared_before {
                total.held.add(&stats.databases);
            }
            total.log_bytes += stats.log_bytes;
        }
        total
    }
}

#[cfg(test)]
mod tests;
