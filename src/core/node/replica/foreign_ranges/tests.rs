use super::*;
use crate::ring::topology::Stage;
use crate::ring::topology::Stage::{Copying, Fencing, ReadBoth, Retiring};
use crate::types::Epoch;
use crate::types::NodeId;

/// Returns a topology with the given members, and optionally a ring change in progress.
fn topology(epoch: u64, members: &[u32], change: Option<(Stage, &[u32])>) -> Topology {
    let member = |id: &u32| Member::new(NodeId(*id), format!("node{id}"), 8);
    let ring = |ids: &[u32]| -> Vec<Member> { ids.iter().map(member).collect() };
    let mut record = Topology::empty(2, 8).record().clone();
    record.epoch = Epoch(epoch);
    record.next_node = NodeId(10);
    record.members = ring(members);
    record.change = change.map(|(stage, next)| (stage, ring(next)));
    Topology::new(record)
}

#[test]
fn change_is_missed_only_if_ended_or_skipped() {
    let known = topology(5, &[1, 2], None);
    let to = &[1, 2, 3][..];
    for (epoch, stage) in [(6, Fencing), (7, Copying), (8, ReadBoth), (9, Retiring)] {
        assert!(
            !may_leave_foreign_data(&known, &topology(epoch, &[1, 2], Some((stage, to)))),
            "{stage:?}"
        );
        assert!(
            may_leave_foreign_data(&known, &topology(epoch + 1, &[1, 2], Some((stage, to)))),
            "{stage:?} of a later change"
        );
    }
    // Both a completed and an aborted change take ranges away.
    let retiring = topology(9, &[1, 2], Some((Retiring, to)));
    assert!(may_leave_foreign_data(&retiring, &topology(10, to, None)));
    let copying = topology(7, &[1, 2], Some((Copying, to)));
    assert!(may_leave_foreign_data(&copying, &topology(8, &[1, 2], None)));
}

#[test]
fn same_ring_is_not_missed_change() {
    let known = topology(5, &[1, 2], None);
    assert!(!may_leave_foreign_data(&known, &topology(9, &[1, 2], None)));
    assert!(may_leave_foreign_data(&known, &topology(9, &[1, 2, 3], None)));
}

#[test]
fn new_node_has_missed_nothing() {
    let nothing = Topology::empty(2, 8);
    assert!(!may_leave_foreign_data(&nothing, &topology(6, &[1, 2], Some((Fencing, &[1, 2, 3])))));
    assert!(!may_leave_foreign_data(&nothing, &topology(6, &[1, 2], None)));
}

#[test]
fn abort_may_leave_foreign_data() {
    let (members, left) = (&[1, 2, 3][..], &[1, 2][..]);
    for stage in [Fencing, Copying] {
        let known = topology(7, members, Some((stage, left)));
        assert!(may_leave_foreign_data(&known, &topology(8, members, None)), "{stage:?}");
    }
}
