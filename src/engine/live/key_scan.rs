//! Lists the keys of the nodes, page by page, and merges the listings with a [`MergedScan`].

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::node::MergedScan;
use kvsim_core::storage::StorageError;
use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{Key, Value};
use kvsim_sim::api::Error;

use super::http::NodeRequest;
use super::keys::percent_encoded;
use super::messages::KeysPage;
use super::{LiveClient, unanswered};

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

impl LiveClient {
    /// Lists the keys of the node called `name`, or of all nodes if it is `None`. Fails if no node
    /// responds, and otherwise notes the unresponsive nodes in `self.unlisted`.
    ///
    /// The nodes are read in parallel rather than on demand, so that unresponsive nodes share one
    /// timeout.
    pub(super) fn list(&mut self, name: Option<&str>) -> Result<MergedKeys, Error> {
        let nodes = self.select(name)?;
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
        self.unlisted = failures.iter().map(|(node, _)| node.name.clone()).collect();
        Ok(MergedKeys::new(listings))
    }
}

/// The number of keys that one request asks for.
const PAGE_KEYS: usize = 2_000;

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
