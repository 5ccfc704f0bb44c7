//! Collects the nodes' digests of each range of the ring. Where all that hold a part of a range
//! have the same digest, that gives the number of its keys, and any one of them can list the keys.
//!
//! The rule does not ask who owns a range, so it also finds copies that a ring change has left.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::types::{RangeDigest, Token, TokenRange};
use kvsim_sim::api::Error;

use super::bulk::{DigestPage, Finding, Inquiry};
use super::inquiries::{Failures, Page};
use super::{LiveClient, NodeAddr};

/// The digests of the nodes that have responded. A range is named by its index in `ranges`.
#[derive(Debug)]
pub(super) struct Digests {
    pub ranges: Vec<TokenRange>,
    pub nodes: Vec<NodeDigests>,
}

#[derive(Debug)]
pub(super) struct NodeDigests {
    pub node: NodeAddr,
    /// The ranges in which it has entries.
    pub held: BTreeMap<usize, RangeDigest>,
    /// See [`DigestPage::unfinished`].
    unfinished: BTreeSet<usize>,
}

impl Digests {
    /// Returns the indexes of the nodes that have entries in `range`.
    pub fn holders(&self, range: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].held.contains_key(&range)).collect()
    }

    /// Returns the number of values that each holder of `range` has, if they have the same entries.
    pub fn agreed_values(&self, range: usize) -> Option<u64> {
        if self.nodes.iter().any(|node| node.unfinished.contains(&range)) {
            return None;
        }
        let mut digests = self.nodes.iter().filter_map(|node| node.held.get(&range));
        let Some(first) = digests.next() else { return Some(0) };
        // A value may have expired between the looks of two nodes.
        let is_same =
            |other: &RangeDigest| first.holds_same(other) && first.tombstones == other.tombstones;
        if digests.all(is_same) { first.versions.checked_sub(first.tombstones) } else { None }
    }

    /// Returns true if each node has in `range` what it had `before`.
    pub fn is_unchanged(&self, range: usize, before: &Digests) -> bool {
        before.ranges.get(range) == Some(&self.ranges[range])
            && self.nodes.iter().all(|now| {
                let Some(then) = before.nodes.iter().find(|then| then.node == now.node) else {
                    return false;
                };
                match (now.held.get(&range), then.held.get(&range)) {
                    (Some(now), Some(then)) => now.holds_same(then),
                    (now, then) => now.is_none() && then.is_none(),
                }
            })
    }
}

impl NodeDigests {
    /// Adds a page about so many `ranges`. Returns false if it names another range, or counts more
    /// entries than a node can have.
    fn add(&mut self, page: DigestPage, ranges: usize) -> bool {
        self.unfinished.extend(page.unfinished);
        for (range, digest) in page.digests {
            let sum = self.held.entry(range).or_default();
            if range >= ranges
                || digest.versions.max(digest.tombstones).max(sum.versions) > MAX_ENTRIES
            {
                return false;
            }
            sum.add(RangeDigest { ballots: 0, floors: 0, ..digest });
        }
        true
    }
}

impl LiveClient {
    /// Gets the digests of `nodes` for the ranges of the client's ring.
    pub(super) fn digests(&mut self, nodes: &[NodeAddr]) -> Result<(Digests, Failures), Error> {
        let ranges: Vec<TokenRange> = self.routing.ring.ranges().map(|(range, _)| range).collect();
        let empty = |node: &NodeAddr| NodeDigests {
            node: node.clone(),
            held: BTreeMap::new(),
            unfinished: BTreeSet::new(),
        };
        let mut found: Vec<NodeDigests> = nodes.iter().map(empty).collect();

        let first_page = |node| (node, Inquiry::Digests { ranges: ranges.clone(), from: Token(0) });
        let inquiries = nodes.iter().map(first_page).collect();
        let failures = self.read_pages(inquiries, |index, inquiry, finding| {
            let (Inquiry::Digests { ranges, from }, Finding::Digests(page)) = (inquiry, finding)
            else {
                return Page::Invalid;
            };
            let next = page.next;
            if !found[index].add(page, ranges.len()) {
                return Page::Invalid;
            }
            match next {
                None => Page::Last,
                Some(next) if next <= *from => Page::Invalid,
                Some(next) => {
                    *from = next;
                    Page::HasNext
                }
            }
        })?;

        found.retain(|digests| failures.iter().all(|(failed, _)| *failed != digests.node));
        Ok((Digests { ranges, nodes: found }, failures))
    }
}

/// A node numbers the entries of a shard with 32 bits. The limit keeps the sums from overflowing.
const MAX_ENTRIES: u64 = 1 << 32;
