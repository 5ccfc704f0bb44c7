//! Merges the key listings of several replicas into one. The newest version of a key decides
//! whether it has a value.
//!
//! The caller reads the pages, because only it knows which replicas are up, and whether the ring
//! may change meanwhile.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::{mem, vec};

use crate::ring::topology::Topology;
use crate::storage::store::{KeyListing, Store};
use crate::types::{Key, Time, TokenRange};

/// Yields each key once, with its newest version across replicas, in (token, key) order.
///
/// The replicas are numbered from 0. Before each key, [add](MergedScan::add_page) every page that
/// the scan [needs](MergedScan::needs_page_of).
#[derive(Debug)]
pub struct MergedScan {
    pages: Vec<Page>,
    /// The first unread key of each page, with the number of its replica. The smallest is on top.
    fronts: BinaryHeap<Reverse<(KeyListing, usize)>>,
    /// The replicas that have more keys, but whose current page is exhausted.
    needed: Vec<usize>,
}

/// A replica's current page, except for the key already in the heap.
#[derive(Clone, Debug, Default)]
struct Page {
    rest: vec::IntoIter<KeyListing>,
    has_more: bool,
}

impl MergedScan {
    /// Starts a scan over `replicas` replicas. It initially needs a page from each.
    pub fn new(replicas: usize) -> MergedScan {
        MergedScan {
            pages: vec![Page::default(); replicas],
            fronts: BinaryHeap::with_capacity(replicas),
            needed: (0..replicas).rev().collect(),
        }
    }

    /// Merges a single, final page from each replica.
    pub fn from_pages(pages: Vec<Vec<KeyListing>>) -> MergedScan {
        let mut scan = MergedScan::new(pages.len());
        for page in pages {
            scan.add_page(page, false);
        }
        scan
    }

    /// Returns a replica whose next page is needed. That page starts after the last key yielded.
    pub(crate) fn needs_page_of(&self) -> Option<usize> {
        self.needed.last().copied()
    }

    /// Adds a page from the replica that [`MergedScan::needs_page_of`] returned.
    pub(crate) fn add_page(&mut self, page: Vec<KeyListing>, has_more: bool) {
        let replica = self.needed.pop().expect("a page is added only if one is needed");
        let mut rest = page.into_iter();
        match rest.next() {
            Some(first) => self.fronts.push(Reverse((first, replica))),
            None if has_more => self.needed.push(replica),
            None => {}
        }
        self.pages[replica] = Page { rest, has_more };
    }

    /// Pops the smallest listing, and refills the heap from the same page.
    fn take_front(&mut self) -> Option<KeyListing> {
        let mut front = self.fronts.peek_mut()?;
        let Reverse((_, replica)) = *front;
        let page = &mut self.pages[replica];
        let Reverse((listing, _)) = match page.rest.next() {
            Some(next) => mem::replace(&mut *front, Reverse((next, replica))),
            None => {
                if page.has_more {
                    self.needed.push(replica);
                }
                PeekMut::pop(front)
            }
        };
        Some(listing)
    }
}

impl Iterator for MergedScan {
    type Item = KeyListing;

    fn next(&mut self) -> Option<KeyListing> {
        assert!(
            self.needed.is_empty(),
            "a missing page may hold a smaller key, or a newer version"
        );

        // A key's listings are ordered by version, so the last is the newest.
        let mut newest = self.take_front()?;
        while self.fronts.peek().is_some_and(|Reverse((next, _))| next.key == newest.key) {
            newest = self.take_front()?;
        }
        Some(newest)
    }
}

/// Like [`Store::list`], for a page of a merged scan.
///
/// Keys that `topology` has cleared are hidden, even if this replica has not seen the clear yet.
pub fn list_page(
    store: &Store,
    topology: &Topology,
    range: TokenRange,
    after: Option<&Key>,
    limit: usize,
    now: Time,
) -> (Vec<KeyListing>, bool) {
    let (mut page, has_more) = store.list(&[range], after, limit, now);
    for listing in &mut page {
        hide_cleared(listing, topology);
    }
    (page, has_more)
}

/// Marks a key as not visible if `topology` has cleared it.
#[inline]
pub fn hide_cleared(listing: &mut KeyListing, topology: &Topology) {
    listing.visible &= listing.version > topology.record().cleared_before;
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::types::Version;

    /// Returns the sorted listing of a replica, from the time and the visibility of each key.
    fn listing(table: &BTreeMap<u8, (u64, bool)>) -> Vec<KeyListing> {
        let listed = |(&key, &(time, visible)): (&u8, &(u64, bool))| {
            let version = Version { time: Time(time), ..Version::ZERO };
            KeyListing {
                key: Key::new([key]).unwrap(),
                version,
                visible,
                has_intent: false,
                has_ttl: false,
            }
        };
        let mut listing: Vec<KeyListing> = table.iter().map(listed).collect();
        listing.sort_by(|one, other| one.key.cmp(&other.key));
        listing
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn paged_scan_matches_model(
            tables in vec(btree_map(0..12_u8, (0..4_u64, any::<bool>()), 0..10), 0..5),
            page_size in 1..5_usize,
        ) {
            let listings: Vec<Vec<KeyListing>> = tables.iter().map(listing).collect();
            let mut expected: BTreeMap<Key, (Version, bool)> = BTreeMap::new();
            for listed in listings.iter().flatten() {
                let own = (listed.version, listed.visible);
                let newest = expected.entry(listed.key.clone()).or_insert(own);
                *newest = own.max(*newest);
            }

            let mut scan = MergedScan::new(listings.len());
            let mut found = Vec::new();
            let mut last: Option<Key> = None;
            loop {
                while let Some(replica) = scan.needs_page_of() {
                    let mut rest =
                        listings[replica].iter().filter(|listed| Some(&listed.key) > last.as_ref());
                    let page = rest.by_ref().take(page_size).cloned().collect();
                    scan.add_page(page, rest.next().is_some());
                }
                let Some(newest) = scan.next() else { break };
                last = Some(newest.key.clone());
                found.push((newest.key, (newest.version, newest.visible)));
            }
            prop_assert_eq!(found, expected.into_iter().collect::<Vec<_>>());
        }
    }
}
