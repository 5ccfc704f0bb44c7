//! The only fast path: an [agreed read](crate::node::agreed_reads) of one key.
//!
//! It asks the replicas that an [`Operation`](crate::protocol::operation::Operation) would ask
//! first. If they do not agree, the caller runs the operation from its start.

use super::InlineDriver;
use crate::node::agreed_reads::agreed_entry;
use crate::protocol::message::Request;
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
        let first = ask(first, &get).ok_or(uncounted)?.if_committed();
        let version = Request::Version { epoch, key: key.clone() };
        let others = others.iter().map(|node| ask(node, &version)?.if_committed());
        agreed_entry(first, others).ok_or(NoAgreement { cache: CacheMode::Peek })
    }
}

#[cfg(test)]
mod tests;
