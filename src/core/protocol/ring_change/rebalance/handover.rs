//! Decides who must have a moving range before its other holders may drop it.
//!
//! A change ends on the new ring, or after an abort on the old one. Either way some nodes, the
//! *givers*, hold ranges that they do not own on that ring. A giver discards a range, or stops for
//! good, only once every acknowledged write that it holds is on an owner that is not given up and
//! has not lost its log. That owner may be down.
//!
//! - A giver that **stays a member** can keep the range, and hand it off later. So no change waits
//!   for it.
//! - A giver that **departs**, such as the node of a removal or of an aborted join, cannot. Every
//!   write reached the owners when it was acknowledged or copied, so a silent giver is needed only
//!   if the range is *at risk*: an owner has lost data, or is given up. For a leaver it is enough
//!   that an owner is silent too, because the operator may be about to give that one up.
//! - If all owners are given up, their *heirs* take their place: the nodes that will own the range
//!   after the forced removal. They keep it as foreign data until then.

use std::cell::LazyCell;

use crate::protocol::ring_change::run::ChangeRun;
use crate::ring::{Member, Ring};
use crate::types::{NodeId, Replicas, TokenRange};

/// The ring on which a change ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// The new ring: the losers hand their ranges over.
    Forward,
    /// The old ring: the gainers hand their ranges back.
    Back,
}

/// A moving range at the end of a change.
#[derive(Debug)]
pub struct Handover {
    pub range: TokenRange,
    /// The nodes that hold the range and are not to keep it, apart from those that the operator
    /// has named in a forced removal.
    pub givers: Replicas,
    /// The nodes that are to keep it: its owners, or their heirs.
    pub keepers: Replicas,
    /// True if a giver may have the last copy of a write that had reached the owners.
    pub is_at_risk: bool,
}

/// Returns the handover of each moving range that has a giver.
pub fn handovers(run: &ChangeRun, direction: Direction) -> Vec<Handover> {
    let is_given_up = |node: &NodeId| run.given_up.contains(node);
    let is_named = |node: &NodeId| is_given_up(node) || run.topology.record().dead.contains(node);
    // Building a ring takes milliseconds, and heirs are rare.
    let heirs = LazyCell::new(|| {
        let mut members = final_members(run, direction).to_vec();
        members.retain(|member| !is_named(&member.id));
        Ring::from_members(&members, run.topology.record().replicas)
    });

    let mut handovers = Vec::new();
    for moved in run.topology.moves() {
        let (holders, owners) = match direction {
            Direction::Forward => (moved.old, moved.new),
            Direction::Back => (moved.new, moved.old),
        };
        // Only tokens of the owners and the givers lie inside a range, so it has one set of heirs.
        let needs_heirs = !owners.is_empty() && owners.as_slice().iter().all(is_given_up);
        let keepers = if needs_heirs && !heirs.owners(moved.range.last).is_empty() {
            *heirs.owners(moved.range.last)
        } else {
            owners
        };

        let givers = holders.without(&keepers);
        let givers: Replicas =
            givers.as_slice().iter().copied().filter(|id| !is_named(id)).collect();
        let may_lack_writes = |node: &NodeId| {
            let may_be_lost = direction == Direction::Forward && run.silent.contains(node);
            may_be_lost || is_given_up(node) || run.recovering.contains(node)
        };
        let is_at_risk = owners.as_slice().iter().any(may_lack_writes);
        if !givers.is_empty() {
            handovers.push(Handover { range: moved.range, givers, keepers, is_at_risk });
        }
    }
    handovers
}

/// Returns a silent node without which the handovers cannot be completed.
pub fn awaited_node(run: &ChangeRun, direction: Direction) -> Option<NodeId> {
    let members = final_members(run, direction);
    let departs = |node: &NodeId| members.iter().all(|member| member.id != *node);

    for Handover { givers, keepers, is_at_risk, .. } in handovers(run, direction) {
        let departing = givers.as_slice().iter().copied().find(departs).filter(|_| is_at_risk);
        if let Some(giver) = departing
            && run.silent.contains(&giver)
        {
            return Some(giver);
        }

        let silent = keepers.without(&run.responsive(&keepers));
        let may_return = silent.as_slice().iter().copied().find(|id| !run.given_up.contains(id));
        let has_keeper = keepers.is_empty() || silent.len() < keepers.len();
        let has_enough = match direction {
            // Reads rely on the new owners, so a majority must answer, or all that are left.
            Direction::Forward => {
                run.has_majority(&keepers) || (has_keeper && may_return.is_none())
            }
            // An abort is the way out of a stuck change, so it waits only to save a last copy.
            Direction::Back => has_keeper || departing.is_none(),
        };
        if !has_enough {
            return may_return.or(silent.as_slice().first().copied());
        }
    }
    None
}

fn final_members(run: &ChangeRun, direction: Direction) -> &[Member] {
    let record = run.topology.record();
    match direction {
        Direction::Forward => record.next_members(),
        Direction::Back => &record.members,
    }
}
