//! Each test breaks a rule that the checker must detect.

use kvsim_core::ring::Member;
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Epoch, NodeId};

use super::*;

fn members(ids: &[u32]) -> Vec<Member> {
    ids.iter().map(|id| Member::new(NodeId(*id), format!("n{id}"), 8)).collect()
}

/// Epoch `epoch` of a ring of `now`, which changes to the ring of the other ones.
fn record(epoch: u64, now: &[u32], change: Option<(Stage, &[u32])>) -> TopologyRecord {
    let mut record = Topology::empty(2, 8).record().clone();
    (record.epoch, record.next_node, record.members) = (Epoch(epoch), NodeId(9), members(now));
    record.change = change.map(|(stage, ids)| (stage, members(ids)));
    record
}

#[test]
fn change_must_follow_stage_order() {
    let (old, new): (&[u32], &[u32]) = (&[1, 2], &[1, 2, 3]);
    let step = |from, to| {
        wrong_step(&record(1, old, from), &record(2, old, to)).map(|it| it.invariant.name())
    };

    let at = |stage| Some((stage, new));
    assert_eq!(step(None, at(Stage::Fencing)), None);
    assert_eq!(step(None, at(Stage::Copying)), Some("MOVE-4"), "a stage is left out");
    assert_eq!(step(at(Stage::Fencing), at(Stage::Copying)), None);
    assert_eq!(
        step(at(Stage::Fencing), at(Stage::ReadBoth)),
        Some("MOVE-4"),
        "a stage is left out"
    );
    assert_eq!(step(at(Stage::ReadBoth), at(Stage::Copying)), Some("MOVE-4"), "back");
    assert_eq!(step(at(Stage::Copying), None), None, "called off in time");
    assert_eq!(step(at(Stage::ReadBoth), None), Some("MOVE-4"), "called off too late");
    assert_eq!(
        step(at(Stage::Fencing), Some((Stage::Copying, &[2]))),
        Some("MOVE-5"),
        "another change"
    );

    let over = |from: Stage, ring: &[u32]| {
        wrong_step(&record(1, old, at(from)), &record(2, ring, None)).map(|it| it.invariant.name())
    };
    assert_eq!(over(Stage::Retiring, new), None);
    assert_eq!(over(Stage::Retiring, &[1, 3]), Some("MOVE-4"), "neither ring");
    assert_eq!(over(Stage::ReadBoth, new), Some("MOVE-4"), "too early");
    assert_eq!(
        wrong_step(&record(1, old, None), &record(2, new, None)).map(|it| it.invariant.name()),
        Some("MOVE-4"),
        "no stages"
    );
    assert_eq!(
        wrong_step(&record(1, old, None), &record(3, old, None)).map(|it| it.invariant.name()),
        Some("ELECT-1"),
        "a gap"
    );
    assert_eq!(wrong_step(&record(1, &[], None), &record(2, &[1], None)), None, "the first node");
}
