//! Decides what happens to data outside a node's ranges when the topology changes.
//!
//! If a ring change aborts, the node drops the ranges that it would have gained, because their
//! owners still have the data. But a node that has missed changes, or already holds foreign data,
//! may have the only copy. That node drops nothing, and reports its foreign data to the leader.

use crate::ring::Member;
use crate::ring::topology::{Stage, Topology};
use crate::types::{NodeId, TokenRange};

/// Returns the ranges, ascending, that a node without foreign data drops when it goes from
/// `previous` to `next`.
pub(super) fn dropped_ranges(
    node: NodeId,
    previous: &Topology,
    next: &Topology,
) -> Vec<TokenRange> {
    let was_copying = matches!(previous.stage(), Some(Stage::Fencing | Stage::Copying));
    let is_aborted =
        was_copying && next.stage().is_none() && previous.record().members == next.record().members;
    if !is_aborted {
        return Vec::new();
    }

    let gains = previous
        .moves()
        .iter()
        .filter(|moved| moved.new.contains(node) && !moved.old.contains(node));
    gains.map(|moved| moved.range).collect()
}

/// Returns `true` if a node that goes from `previous` to `next` may have foreign data: a change
/// has completed in between, or the running change did not start from `previous`. A node that was
/// in no ring yet has missed nothing.
pub(super) fn has_missed(previous: &Topology, next: &Topology) -> bool {
    if previous.record().members.is_empty() {
        return false;
    }
    match next.stage() {
        Some(_) => previous.epoch().next() < next.first_epoch(),
        None => rings(previous).any(|ring| !ring.is_empty() && ring != next.record().members),
    }
}

/// Returns the members of the current ring, and during a change those of the next.
fn rings(topology: &Topology) -> impl Iterator<Item = &[Member]> {
    let record = topology.record();
    let next = record.change.as_ref().map(|(_, members)| members.as_slice());
    std::iter::once(record.members.as_slice()).chain(next)
}

#[cfg(test)]
mod tests;
