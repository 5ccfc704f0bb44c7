//! Counts and lists the keys of a cluster. Both begin with the nodes' [digests](super::digests). A
//! count lists only the ranges that differ, and a listing takes each other range from one node.
//!
//! Neither is a snapshot. If the ring changes, a key may move to a node that was listed already,
//! or to one that the client does not know. So the client asks the nodes for their rings
//! afterwards. A node discards keys only after it has adopted a newer epoch, so if the client's
//! ring is still the newest, and has no change in progress, no key has moved.

use std::sync::Arc;

use kvsim_core::node::MergedScan;
use kvsim_core::storage::StorageError;
use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{Key, TokenRange};
use kvsim_sim::api::Error;
use kvsim_sim::api::summary::KeyCounts;

use super::bulk::{Finding, Inquiry};
use super::digests::Digests;
use super::inquiries::{Failures, Page};
use super::messages::RingPage;
use super::{LiveClient, NodeAddr, RoutingTable};

/// The digests of a cluster, and some of its keys.
#[derive(Debug)]
pub(super) struct Census {
    pub digests: Digests,
    /// The keys from each node of `digests`, in (token, key) order.
    listings: Vec<Vec<KeyListing>>,
    /// The members that did not respond.
    pub skipped: Vec<String>,
    /// True if keys were moving between nodes, so that any key may be missing.
    pub is_rebalancing: bool,
}

impl Census {
    /// Takes the newest version of each listed key, in (token, key) order. It has an intent if any
    /// version has.
    pub fn take_keys(&mut self) -> Vec<KeyListing> {
        let listings = std::mem::take(&mut self.listings);
        let intents = listings.iter().flatten().filter(|listed| listed.has_intent);
        let intents: Vec<Key> = intents.map(|listed| listed.key.clone()).collect();

        let mut keys: Vec<KeyListing> = MergedScan::from_pages(listings).collect();
        for key in intents {
            if let Ok(index) = keys.binary_search_by(|listed| listed.key.cmp(&key)) {
                keys[index].has_intent = true;
            }
        }
        keys
    }
}

impl LiveClient {
    /// Lists all keys.
    pub(super) fn list_cluster(&mut self) -> Result<Census, Error> {
        self.census(|_, _| true)
    }

    /// Counts the keys that have a value. Also returns true if keys were moving.
    pub(super) fn count_cluster(&mut self) -> Result<(KeyCounts, bool), Error> {
        let mut census = self.census(|digests, range| digests.agreed_values(range).is_none())?;
        let mut counts = KeyCounts::default();
        let digests = &census.digests;
        let agreed: Vec<_> =
            (0..digests.ranges.len()).map(|it| digests.agreed_values(it)).collect();

        for (node, listing) in digests.nodes.iter().zip(&census.listings) {
            let Some(member) = self.routing.member(&node.node.name) else { continue };
            let counted: u64 = node.held.keys().filter_map(|range| agreed[*range]).sum();
            let listed = listing.iter().filter(|listed| listed.visible).count() as u64;
            counts.copies.insert(member.id, counted + listed);
        }

        let keys = census.take_keys();
        let listed = keys.iter().filter(|it| it.visible).map(|it| (it.key.token(), 1));
        let ranges = census.digests.ranges.iter().zip(agreed);
        let counted = ranges.filter_map(|(range, values)| Some((range.last, values?)));
        for (token, values) in counted.chain(listed) {
            counts.keys += values;
            if let Some(primary) = self.routing.ring.owners(token).as_slice().first() {
                *counts.primaries.entry(*primary).or_default() += values;
            }
        }
        Ok((counts, census.is_rebalancing))
    }

    /// Gets the digests of all members, and lists the ranges that `is_wanted` accepts. Starts again
    /// if the ring has changed meanwhile. Fails if no node responds.
    pub(super) fn census(
        &mut self,
        is_wanted: impl Fn(&Digests, usize) -> bool,
    ) -> Result<Census, Error> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let before = Arc::clone(&self.routing);
            let (digests, listings) = self.census_of(before.nodes(), &is_wanted)?;

            // A node that does not confirm its ring may have discarded keys, so it is skipped too.
            let mut skipped = before.names();
            let listed: Vec<NodeAddr> = digests.nodes.iter().map(|it| it.node.clone()).collect();
            for (node, page) in self.pages::<RingPage>(&listed, "/ring")? {
                let Some(page) = page.filter(|page| !page.members.is_empty()) else { continue };
                skipped.retain(|name| *name != node.name);
                if page.epoch > self.routing.epoch
                    && let Some(ring) = RoutingTable::read(&page)
                {
                    self.routing = Arc::new(ring);
                }
            }
            if self.http.is_interrupted() {
                return Err(StorageError::Interrupted.into());
            }

            let is_outdated = self.routing.epoch != before.epoch;
            if !is_outdated || attempts == MAX_ATTEMPTS {
                let is_rebalancing = is_outdated || before.change.is_some();
                return Ok(Census { digests, listings, skipped, is_rebalancing });
            }
        }
    }

    /// Returns the keys of one node, in (token, key) order.
    pub(super) fn list_node(&mut self, node: &NodeAddr) -> Result<Vec<KeyListing>, Error> {
        let (mut listings, failures) = self.list(vec![(node, vec![TokenRange::ALL])])?;
        if failures.is_empty() { Ok(listings.remove(0)) } else { Err(self.all_silent(&failures)) }
    }

    /// Returns the digests of those `nodes` that respond, and their parts of the wanted ranges.
    fn census_of(
        &mut self,
        mut nodes: Vec<NodeAddr>,
        is_wanted: impl Fn(&Digests, usize) -> bool,
    ) -> Result<(Digests, Vec<Vec<KeyListing>>), Error> {
        let mut failures = Failures::new();
        loop {
            let (digests, silent) = self.digests(&nodes)?;
            failures.extend(silent);
            if digests.nodes.is_empty() {
                return Err(self.all_silent(&failures));
            }

            let (listings, silent) = self.list(share_out(&digests, &is_wanted))?;
            if silent.is_empty() {
                return Ok((digests, listings));
            }
            // Another node has to list the ranges of one that has just failed.
            failures.extend(silent);
            nodes.retain(|node| failures.iter().all(|(failed, _)| failed != node));
        }
    }

    /// Lists some ranges of each node.
    fn list(
        &mut self,
        shares: Vec<(&NodeAddr, Vec<TokenRange>)>,
    ) -> Result<(Vec<Vec<KeyListing>>, Failures), Error> {
        let mut listings = vec![Vec::new(); shares.len()];
        let mut positions = Vec::new();
        let mut inquiries = Vec::new();
        for (position, (node, ranges)) in shares.into_iter().enumerate() {
            if !ranges.is_empty() {
                positions.push(position);
                inquiries.push((node, Inquiry::Keys { ranges, after: None }));
            }
        }

        let failures = self.read_pages(inquiries, |index, inquiry, finding| {
            let (Inquiry::Keys { after, .. }, Finding::Keys { keys, has_more }) =
                (inquiry, finding)
            else {
                return Page::Invalid;
            };
            // The merge needs sorted input, and a node that repeats itself would be read for ever.
            let order = after.iter().chain(keys.iter().map(|listed| &listed.key));
            if !order.is_sorted_by(|one, next| one < next) || (has_more && keys.is_empty()) {
                return Page::Invalid;
            }
            *after = keys.last().map(|listed| listed.key.clone());
            listings[positions[index]].extend(keys);
            if has_more { Page::HasNext } else { Page::Last }
        })?;
        Ok((listings, failures))
    }
}

/// Returns the ranges that each node of `digests` is to list.
fn share_out(
    digests: &Digests,
    is_wanted: impl Fn(&Digests, usize) -> bool,
) -> Vec<(&NodeAddr, Vec<TokenRange>)> {
    let mut shares: Vec<_> = digests.nodes.iter().map(|it| (&it.node, Vec::new())).collect();
    for (index, range) in digests.ranges.iter().enumerate() {
        if !is_wanted(digests, index) {
            continue;
        }
        let mut holders = digests.holders(index);
        if digests.agreed_values(index).is_some() && !holders.is_empty() {
            // A node sorts a whole shard for any range in it, so neighbours go to the same node.
            holders = vec![holders[index * holders.len() / digests.ranges.len()]];
        }
        for holder in holders {
            shares[holder].1.push(*range);
        }
    }
    shares
}

/// Returns the keys that have a value, in byte order.
pub(super) fn visible(keys: &[KeyListing]) -> Vec<Vec<u8>> {
    // A short key holds its bytes, so sorting it follows no pointer.
    let mut keys: Vec<Key> = keys.iter().filter(|it| it.visible).map(|it| it.key.clone()).collect();
    keys.sort_unstable_by(Key::cmp_bytes);
    keys.iter().map(|key| key.bytes().to_vec()).collect()
}

/// How often the cluster is counted at most. The first attempt may use an old ring, and the second
/// may meet the change of voters that follows a join.
const MAX_ATTEMPTS: usize = 3;
