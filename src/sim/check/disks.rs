//! Reads what a node would find on its disk after a power loss.
//!
//! A node must make its *promises* (term, vote and accepted topology) and its gossip incarnation
//! durable before it announces them. The checkers use this module to verify that.
//!
//! `after_power_loss` opens a store on an image of the disk, which is slow. So callers first try
//! the cheap `is_synced`. If an image cannot be opened, the result is `None`: reporting a corrupt
//! WAL is left to another check (WAL-3).

use std::sync::Arc;

use kvsim_core::protocol::election::HardState;
use kvsim_core::storage::store::Store;
use kvsim_core::types::NodeId;

use super::rules::election::VoterPromises;
use crate::world::World;

/// Returns the incarnation on a node's disk. A node with a full disk is allowed to gossip an
/// incarnation that it could not write, so for that node the one in memory counts too.
pub(crate) fn incarnation_on_disk(world: &World, node: NodeId) -> Option<u64> {
    let durable_incarnation = match world.hosts.store(node) {
        // If the last incarnation is synced, no image has to be opened.
        Some(store) if is_synced(world, node, store.incarnation_end()) => Some(store.incarnation()),
        _ => after_power_loss(world, node).map(|(.., incarnation)| incarnation),
    };

    let is_full = world.hosts.get(node).is_some_and(|host| host.full_disk().is_some());
    if is_full && let Some(agent) = world.hosts.agent(node) {
        let in_memory = agent.membership().incarnation();
        return Some(in_memory.max(durable_incarnation.unwrap_or(0)));
    }
    durable_incarnation
}

/// Returns the data, the promises and the incarnation that a node would find if its power failed
/// now.
pub(crate) fn after_power_loss(world: &World, node: NodeId) -> Option<(Store, VoterPromises, u64)> {
    let (store, state) =
        world.dir.after_power_loss(&world.hosts.get(node)?.name, world.store_options())?;
    // `ballot` is the encoded election state. If it does not decode, the node would treat its vote
    // as lost. Return empty promises then, so that the checks report any vote that the node sends.
    // Returning `None` would skip those checks.
    let promises = state.ballot.as_deref().and_then(decode_promises).unwrap_or_default();
    Some((store, promises, state.incarnation))
}

/// Returns true if a node's log is synced up to `end`: a file, and an offset in it.
pub(crate) fn is_synced(world: &World, node: NodeId, end: Option<(Arc<str>, u64)>) -> bool {
    let Some(host) = world.hosts.get(node) else { return false };
    let Some((file, offset)) = end else { return false };
    world.dir.synced(&host.name, &file).is_some_and(|synced| synced >= offset)
}

/// Returns the promises that a store has handed to the operating system; `None` while newer ones
/// are still in the WAL's buffer.
pub fn written_promises(store: &Store) -> Option<VoterPromises> {
    let Ok(Some(ballot)) = store.written_ballot() else { return None };
    decode_promises(&ballot)
}

fn decode_promises(bytes: &[u8]) -> Option<VoterPromises> {
    let (term, vote, accepted) = HardState::decode_positions(bytes)?;
    Some(VoterPromises {
        term,
        vote,
        accepted: accepted.map(|accepted| (accepted.term, accepted.epoch)),
    })
}
