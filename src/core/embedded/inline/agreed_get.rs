//! The only fast path: a get whose replicas agree needs no state machine, and writes nothing.
//!
//! It asks the replicas that an [`Operation`](crate::protocol::operation::Operation) would ask
//! first. That would count equal replies as a quorum and need no write-back, so the result is the
//! same. In every other case the caller runs the operation from its start.

use super::InlineDriver;
use crate::node::{Durability, Staged};
use crate::protocol::message::{Reply, Request};
use crate::types::{CacheMode, Entry, Key, Level, NodeId, Time};

/// The replicas have not answered a get at once and alike.
#[derive(Debug)]
pub(crate) struct NoAgreement {
    /// The mode for the operation. It only peeks if a cache has counted the get already.
    pub cache: CacheMode,
}

impl InlineDriver {
    /// Returns the entry of `key`, even a tombstone, if all replicas that `level` needs have it.
    #[inline]
    pub(crate) fn get_agreed(
        &self,
        key: &Key,
        level: Level,
        cache: CacheMode,
    ) -> Result<Option<Entry>, NoAgreement> {
        let uncounted = NoAgreement { cache };
        let topology = self.topology.load();
        let replicas = topology.replicas(key.token()).as_slice();
        let asked = replicas.get(..level.need(replicas.len()));
        let (None, Some([first, others @ ..])) = (topology.stage(), asked) else {
            return Err(uncounted);
        };

        let nodes = self.nodes.load();
        let ask = |node: &NodeId, request| nodes.get(*node)?.stage(Time(0), request).ok();
        let epoch = topology.epoch();

        let get = Request::Get { epoch, key: key.clone(), cache };
        let counted = NoAgreement { cache: CacheMode::Peek };
        let entry = match ask(first, &get).ok_or(uncounted)? {
            Staged { reply: Reply::Value { entry, .. }, durability: Durability::None } => entry,
            _ => return Err(counted),
        };

        let request = Request::Version { epoch, key: key.clone() };
        let agrees = |node| match ask(node, &request) {
            Some(Staged {
                reply: Reply::Version { version, .. },
                durability: Durability::None,
            }) => version == entry.as_ref().map(|entry| entry.version),
            _ => false,
        };
        let has_intent = entry.as_ref().is_some_and(|entry| entry.intent().is_some());
        if !has_intent && others.iter().all(agrees) { Ok(entry) } else { Err(counted) }
    }
}

#[cfg(test)]
mod tests;
