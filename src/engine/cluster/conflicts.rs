//! Finds the keys whose values `fill` would replace.
//!
//! Each replica is asked for its own copy, so no quorum is needed, and a value is found even if
//! only one replica has it. These reads are not part of the history.

use std::collections::BTreeSet;

use kvsim_core::types::{Key, Value};

use super::EngineCluster;
use crate::engine::adapter::{Client, Endpoint, Placement};

impl EngineCluster {
    /// Returns the keys of `rows` for which a replica that answers has another value. Ends early
    /// after Ctrl-C.
    pub(crate) fn find_conflicts(
        &mut self,
        rows: &mut dyn Iterator<Item = (Key, Value)>,
    ) -> BTreeSet<Key> {
        let mut conflicts = BTreeSet::new();
        // A guest fills only under its own prefix.
        if self.is_guest() {
            return conflicts;
        }

        // A client of its own leaves the routing and the connections of the prompt's as they are.
        let mut client = self.new_client(0);
        let mut replicas = self.replicas_with_keys(rows.size_hint().0 as u64);
        let max_batch = self.engine.max_batch();
        while !replicas.is_empty() && !self.retry.is_interrupted() {
            let batch: Vec<(Key, Value)> = rows.take(max_batch).collect();
            if batch.is_empty() {
                break;
            }
            // A replica that stops answering would cost a timeout for each further batch.
            replicas.retain(|replica| match replica.conflicts(&mut *client, &batch) {
                Some(keys) => {
                    conflicts.extend(keys);
                    true
                }
                None => false,
            });
        }
        conflicts
    }

    /// Returns the nodes that answer and are not empty, for a check of so many `rows`.
    fn replicas_with_keys(&mut self, rows: u64) -> Vec<Replica> {
        let mut replicas = Vec::new();
        for (report, view) in self.views() {
            let (Some(view), Ok(node)) = (view, self.endpoint(&report.name)) else { continue };
            let keys = match (self.own_nodes(), view.keys) {
                // The count of kvsim's own nodes leaves out the new keys of a transaction that has
                // just committed, so even 0 proves nothing there.
                (Some(nodes), Some(count)) if count <= rows * LISTED_PER_READ => {
                    nodes.keys_with_values(&node.name).ok()
                }
                (None, Some(0)) => Some(BTreeSet::new()),
                _ => None,
            };
            if keys.as_ref().is_none_or(|keys| !keys.is_empty()) {
                replicas.push(Replica { node, placement: view.placement, keys });
            }
        }
        replicas
    }
}

/// A node, with its own view of where the keys are.
struct Replica {
    node: Endpoint,
    placement: Placement,
    /// All keys that it has, if they are known. That only saves the reads of the others.
    keys: Option<BTreeSet<Key>>,
}

impl Replica {
    /// Returns the keys that have another value on this node, or `None` if it does not answer.
    fn conflicts(&self, client: &mut dyn Client, rows: &[(Key, Value)]) -> Option<Vec<Key>> {
        let own_rows: Vec<_> = rows.iter().filter(|(key, _)| self.may_have(key)).cloned().collect();
        if own_rows.is_empty() {
            return Some(Vec::new());
        }
        client.conflicts(&self.node, &own_rows).ok()
    }

    fn may_have(&self, key: &Key) -> bool {
        self.keys.as_ref().is_none_or(|keys| keys.contains(key))
            && (self.placement)(key).contains(&self.node.name)
    }
}

/// A kvsim node lists more keys than this in the time of one read.
const LISTED_PER_READ: u64 = 20;
