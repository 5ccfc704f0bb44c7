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
        let mut replicas = self.replicas_with_keys();
        let max_batch = client.max_batch();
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

    /// Returns the nodes that answer and may have keys.
    fn replicas_with_keys(&mut self) -> Vec<Replica> {
        let mut replicas = Vec::new();
        for (report, view) in self.views() {
            let (Some(view), Ok(node)) = (view, self.endpoint(&report.name)) else { continue };
            // The count of kvsim's own nodes leaves out the new keys of a transaction that has just
            // committed, so even 0 proves nothing there.
            if view.keys != Some(0) || self.own_nodes().is_some() {
                replicas.push(Replica { node, placement: view.placement });
            }
        }
        replicas
    }
}

/// A node, with its own view of where the keys are.
struct Replica {
    node: Endpoint,
    placement: Placement,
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
        (self.placement)(key).contains(&self.node.name)
    }
}
