//! Finds out whether a node may have *foreign data* after it adopts a new topology. Data is foreign
//! if the node is not a replica of its range.
//!
//! A node gets such data if it is down while its ranges move away, or if a ring change aborts that
//! was to give it more. The data may be the only copy by then, which the node cannot know. So it
//! keeps the data, and reports it to the leader.

use crate::ring::Member;
use crate::ring::topology::Topology;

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
