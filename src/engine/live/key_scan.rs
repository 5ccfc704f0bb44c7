//! Lists the keys of the nodes, page by page, and merges the listings with a [`MergedScan`].
//!
//! A listing is no snapshot. If the ring changes, a key may move to a node that was listed already,
//! or to one that the client does not know. So the client asks the nodes for their rings
//! afterwards. A node discards keys only after it has adopted a newer epoch, so if the client's
//! ring is still the newest, and has no change in progress, no key has moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvsim_core::node::MergedScan;
use kvsim_core::storage::StorageError;
use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{Key, Value};
use kvsim_sim::api::Error;

use super::http::NodeRequest;
use super::keys::percent_encoded;
use super::messages::{KeysPage, RingPage};
use super::{LiveClient, NodeAddr, RoutingTable, unanswered};

/// The merged key listings of several nodes.
pub struct MergedKeys {
    /// The keys whose newest version is a value, in (token, key) order.
    pub keys: Vec<Key>,
    /// The number of keys with a value in each node's table.
    pub copies: BTreeMap<String, u64>,
    /// The keys that have an intent, a transaction's pending write, on any node. Only a get can
    /// tell whether they have a value.
    pub with_intents: BTreeSet<Key>,
}

impl MergedKeys {
    /// Merges the whole listing of each node.
    fn new(listings: BTreeMap<&str, Vec<KeyListing>>) -> MergedKeys {
        let mut copies = BTreeMap::new();
        let mut pages = Vec::new();
        let mut with_intents = BTreeSet::new();
        for (name, mut listing) in listings {
            // The merge needs sorted input, so do not trust the node's order.
            listing.sort_unstable();
            let values = listing.iter().filter(|entry| entry.visible).count();
            copies.insert(name.to_owned(), values as u64);
            let intents = listing.iter().filter(|entry| entry.has_intent);
            with_intents.extend(intents.map(|entry| entry.key.clone()));
            pages.push(listing);
        }
        let visible = MergedScan::from_pages(pages).filter(|newest| newest.visible);
        MergedKeys { keys: visible.map(|newest| newest.key).collect(), copies, with_intents }
    }

    /// Returns the keys with a value, in byte order.
    pub fn visible(self) -> Vec<Vec<u8>> {
        let mut keys: Vec<Vec<u8>> =
            self.keys.into_iter().map(|key| key.bytes().to_vec()).collect();
        keys.sort_unstable();
        keys
    }
}

/// The keys of a whole cluster.
pub struct ClusterKeys {
    pub merged: MergedKeys,
    /// The members that did not respond.
    pub skipped: Vec<String>,
    /// True if keys were moving between nodes, so that any key may be missing.
    pub is_rebalancing: bool,
}

impl LiveClient {
    /// Lists the keys of all members, and starts again if the ring has changed meanwhile. Fails if
    /// no node responds.
    pub(super) fn list_cluster(&mut self) -> Result<ClusterKeys, Error> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let before = Arc::clone(&self.routing);
            let (merged, listed) = self.list(&before.nodes())?;

            // A node that does not confirm its ring may have discarded keys, so it is skipped too.
            let mut skipped = before.names();
            for (node, page) in self.pages::<RingPage>(&listed, "/ring")? {
                let Some(ring) = page.as_ref().and_then(RoutingTable::read) else { continue };
                skipped.retain(|name| *name != node.name);
                if ring.epoch > self.routing.epoch {
                    self.routing = Arc::new(ring);
                }
            }
            if self.http.is_interrupted() {
                return Err(StorageError::Interrupted.into());
            }

            let is_outdated = self.routing.epoch != before.epoch;
            if !is_outdated || attempts == MAX_ATTEMPTS {
                let is_rebalancing = is_outdated || before.change.is_some();
                return Ok(ClusterKeys { merged, skipped, is_rebalancing });
            }
        }
    }

    /// Returns the keys that may have a value on the node called `name`.
    pub(crate) fn keys_with_values(&mut self, name: &str) -> Result<BTreeSet<Key>, Error> {
        let (merged, _) = self.list(&self.select(Some(name))?)?;
        Ok(merged.keys.into_iter().chain(merged.with_intents).collect())
    }

    /// Lists the keys of `nodes`. Also returns the nodes whose listings are complete, and fails if
    /// there are none.
    ///
    /// The nodes are read in parallel rather than on demand, so that unresponsive nodes share one
    /// timeout.
    pub(super) fn list(
        &mut self,
        nodes: &[NodeAddr],
    ) -> Result<(MergedKeys, Vec<NodeAddr>), Error> {
        let mut listings = BTreeMap::<&str, Vec<KeyListing>>::new();
        let mut failures = Vec::new();

        // The nodes with more pages, each with the key after which its next page begins. The first
        // page needs no such cursor.
        let mut cursors: Vec<(_, Option<Value>)> = nodes.iter().map(|node| (node, None)).collect();
        while !cursors.is_empty() {
            let requests = cursors.iter().map(|(node, cursor)| {
                let mut path = format!("/keys?limit={PAGE_KEYS}");
                if let Some(cursor) = cursor {
                    path += &format!("&after={}", percent_encoded(cursor));
                }
                (*node, NodeRequest::new("GET", &path), self.timeout_for(node))
            });
            let responses = self.http.send_all(requests.collect());

            let mut next_cursors = Vec::new();
            for ((node, cursor), response) in cursors.into_iter().zip(responses) {
                let response = match response {
                    Ok(response) => response.into_success()?,
                    Err(failure) => {
                        failures.push((node, failure));
                        continue;
                    }
                };
                let page: KeysPage = response.parse()?;
                let (listing, next) =
                    page.into_listing().map_err(|problem| response.malformed(problem))?;
                listings.entry(&node.name).or_default().extend(listing);

                // A node that repeats its cursor would be read for ever.
                if next.is_some() && next != cursor {
                    next_cursors.push((node, next));
                }
            }
            cursors = next_cursors;
        }

        if self.http.is_interrupted() {
            return Err(StorageError::Interrupted.into());
        }
        if failures.len() == nodes.len() {
            let reasons: Vec<String> =
                failures.iter().map(|(node, failure)| failure.describe(node)).collect();
            return Err(unanswered(reasons.join(", "), &self.start_again("it")));
        }
        for (node, failure) in &failures {
            self.observe(node, Some(failure));
        }
        let listed = nodes.iter().filter(|node| failures.iter().all(|(failed, _)| failed != node));
        Ok((MergedKeys::new(listings), listed.cloned().collect()))
    }
}

/// The number of keys that one request asks for.
const PAGE_KEYS: usize = 2_000;
/// How often the cluster is listed at most. The first attempt may use an old ring, and the second
/// may meet the change of voters that follows a join.
const MAX_ATTEMPTS: usize = 3;

#[cfg(test)]
mod tests {
    use kvsim_core::types::{Time, Version};

    use super::*;

    #[test]
    fn newest_version_decides_visibility() {
        let listed = |key: &str, time, visible| {
            let version = Version { time: Time(time), ..Version::ZERO };
            KeyListing { key: Key::new(key).unwrap(), version, visible, has_intent: false }
        };
        // Either a or c lists its keys in the wrong order.
        let merged = MergedKeys::new(BTreeMap::from([
            ("a", vec![listed("kept", 1, true), listed("gone", 1, true)]),
            ("b", vec![listed("gone", 2, false)]),
            ("c", vec![listed("gone", 1, true), listed("kept", 1, true)]),
        ]));
        assert_eq!(merged.copies.get("a"), Some(&2));
        assert_eq!(merged.copies.get("b"), Some(&0));
        assert_eq!(merged.visible(), [b"kept".to_vec()]);
    }
}
