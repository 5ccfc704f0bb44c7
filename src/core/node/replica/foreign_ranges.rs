//! Decides what happens to *foreign data* when a node adopts a new topology. Data is foreign if the
//! node is not a replica of its range.
//!
//! In the early [stages](Stage) of a ring change, a node receives copies of the ranges that it is
//! to gain. If the change aborts, the node drops those copies, because the old replicas still have
//! the data.
//!
//! Other foreign data may be the only copy, for example on a node that was down while its ranges
//! moved away. The node keeps such data, and reports it to the leader.

use crate::ring::Member;
use crate::ring::topology::{Stage, Topology};
use crate::types::{NodeId, TokenRange};

/// Returns the ranges, ascending, that `node` was to gain in the change of `previous`, if `adopted`
/// shows that this change has aborted. The node drops them, unless it has other foreign data.
pub(super) fn dropped_ranges(
    node: NodeId,
    previous: &Topology,
    adopted: &Topology,
) -> Vec<TokenRange> {
    let could_abort = matches!(previous.stage(), Some(Stage::Fencing | Stage::Copying));
    let has_ended = adopted.stage().is_none();
    let is_aborted =
        could_abort && has_ended && previous.record().members == adopted.record().members;
    if !is_aborted {
        return Vec::new();
    }

    let gains = previous
        .moves()
        .iter()
        .filter(|moved| moved.new.contains(node) && !moved.old.contains(node));
    gains.map(|moved| moved.range).collect()
}

/// Returns `true` if going from `previous` to `adopted` may leave a node with foreign data. The
/// node may have missed any number of topologies in between.
pub(super) fn may_leave_foreign_data(previous: &Topology, adopted: &Topology) -> bool {
    // A node that knew no ring yet has no ranges to lose.
    if previous.record().members.is_empty() {
        return false;
    }
    match adopted.stage() {
        // A change is running, and `first_epoch` is the epoch of its first stage. If the node has
        // missed the topology just before that, an earlier change may have taken ranges away.
        Some(_) => previous.epoch().next() < adopted.first_epoch(),
        // No change is running. The node may hold data for any ring of `previous`, so each of those
        // rings must equal the present one, or some ranges may be foreign now.
        None => rings(previous).any(|ring| !ring.is_empty() && ring != adopted.record().members),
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
