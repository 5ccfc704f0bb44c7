//! Golden scripts for each branch (`tests/scripts.rs`), and randomized tests of the guarantees
//! (`tests/random.rs`).

mod random;
mod scripts;
mod world;

use std::sync::Arc;

use super::*;
use crate::protocol::membership::DataHealth;
use crate::protocol::message::Origin;
use crate::protocol::testing::{entry, ids, version};
use crate::ring::topology::{ReadPlan, TopologyRecord, WritePlan};
use crate::types::Epoch;

fn key() -> Key {
    Key::new(&b"key"[..]).unwrap()
}

fn need(nodes: &[u32], need: u8) -> Need {
    Need { replicas: nodes.iter().copied().map(NodeId).collect(), need }
}

fn write_plan(epoch: u64, current: Need, next: Option<Need>) -> WritePlan {
    WritePlan { epoch: Epoch(epoch), current, next }
}

fn read_plan(epoch: u64, current: Need, next: Option<Need>, blocking_repair: bool) -> ReadPlan {
    ReadPlan { epoch: Epoch(epoch), current, next, blocking_repair }
}

fn fenced(epoch: u64) -> Result<Reply, Refusal> {
    Ok(Reply::Fenced {
        epoch: Epoch(epoch),
        condition: DataHealth::default(),
        newest: Version::ZERO,
    })
}

fn stale(epoch: u64) -> Result<Reply, Refusal> {
    let record = TopologyRecord { epoch: Epoch(epoch), ..Topology::empty(3, 8).record().clone() };
    Err(Refusal::Stale { topology: Arc::new(Topology::new(record)) })
}

fn behind(epoch: u64) -> Result<Reply, Refusal> {
    Err(Refusal::Behind { epoch: Epoch(epoch) })
}

/// Describes a step in a few words: `put v10 e1 to 2` sends version 10 to node 2 in epoch 1.
fn describe(step: &Step<'_>) -> String {
    match step {
        Step::Send { to, request: Request::Put { epoch, entry, origin, .. } } => {
            let name = match origin {
                Origin::Unconfirmed => "put unconfirmed",
                Origin::Accept => "accept",
                _ => "put",
            };
            format!("{name} v{} e{} to {}", entry.version.time.0, epoch.0, to.0)
        }
        Step::Send { to, request: Request::Get { epoch, .. } } => {
            format!("get e{} to {}", epoch.0, to.0)
        }
        Step::Send { to, request: Request::Version { epoch, .. } } => {
            format!("version e{} to {}", epoch.0, to.0)
        }
        Step::Send { to, request: Request::Prepare { epoch, ballot, .. } } => {
            format!("prepare v{} e{} to {}", ballot.time.0, epoch.0, to.0)
        }
        Step::Send { request, .. } => panic!("an operation sends no {request:?}"),
        Step::SendTopology { to } => format!("topology to {}", to.0),
        Step::Replan(topology) => format!("replan e{}", topology.epoch().0),
        Step::Hint { target } => format!("hint for {}", target.0),
        Step::NewVersion { above } => format!("new version above v{}", above.time.0),
        Step::Outvoted(_) => "OUTVOTED".to_owned(),
        Step::NewBallot { above } => format!("new ballot above v{}", above.time.0),
        Step::Propose(Entry { value, lineage, .. }) => {
            let ids: Vec<String> =
                lineage.iter().flat_map(|it| it.ids()).map(|id| id.time.0.to_string()).collect();
            let value =
                value.as_ref().map_or("no value".into(), |value| String::from_utf8_lossy(value));
            format!("propose {value} with ids {}", ids.join(","))
        }
        Step::Answer(outcome) => describe_outcome(outcome),
        Step::Wait => "wait".to_owned(),
        Step::Drained => "drained".to_owned(),
    }
}

fn describe_outcome(outcome: &Outcome) -> String {
    let describe_missing = |MissingReplicas { needed, acks, missing }: &MissingReplicas| {
        let missing: Vec<String> =
            missing.iter().map(|(node, why)| format!("{}:{why:?}", node.0)).collect();
        format!("need {needed}, have [{}], miss [{}]", ids(acks.as_slice()), missing.join(" "))
    };
    match outcome {
        Outcome::Stored { version, acks, newer } => {
            let newer = newer.map_or(String::new(), |newer| format!(" below v{}", newer.time.0));
            format!("STORED v{} by {}{newer}", version.time.0, ids(acks.as_slice()))
        }
        Outcome::Found { entry, acks, repaired } => {
            let found = match entry {
                Some(Entry { value: Some(_), version, .. }) => format!("v{}", version.time.0),
                Some(Entry { value: None, version, .. }) => {
                    format!("tombstone v{}", version.time.0)
                }
                None => "nothing".to_owned(),
            };
            let repaired = if repaired.is_empty() {
                ""
            } else {
                &format!(" repaired {}", ids(repaired.as_slice()))
            };
            format!("FOUND {found} by {}{repaired}", ids(acks.as_slice()))
        }
        Outcome::Failed(missing) => format!("FAILED {}", describe_missing(missing)),
        Outcome::Indeterminate(missing) => format!("INDETERMINATE {}", describe_missing(missing)),
        Outcome::Contended { may_have_written: true } => "CONTENDED, may have written".to_owned(),
        Outcome::Contended { may_have_written: false } => "CONTENDED, nothing written".to_owned(),
    }
}

/// KV-6: each set needs its own quorum of live replicas.
#[test]
fn operation_without_live_quorum_is_unavailable() {
    let (current, next) = (need(&[1, 2, 3], 2), need(&[3, 4, 5], 2));
    let dead = |dead: &[u32]| {
        let is_alive = |node: NodeId| !dead.contains(&node.0);
        believed_dead(&current, Some(&next), is_alive).map(|dead| dead.as_slice().to_vec())
    };

    assert_eq!(dead(&[]), Ok(vec![]));
    assert_eq!(dead(&[1, 5]), Ok(vec![NodeId(1), NodeId(5)]));
    assert_eq!(dead(&[1, 2]), Err(Unavailable::TooFewAlive(current)));
    assert_eq!(dead(&[3, 5]), Err(Unavailable::TooFewAlive(next)));
}

#[test]
fn node_list_dedups_in_insertion_order() {
    let mut list: NodeList = [3, 1, 3].into_iter().map(NodeId).collect();
    assert_eq!(list.as_slice(), [3, 1].map(NodeId));

    list.extend([1, 2].map(NodeId));
    assert!(list.contains(NodeId(2)));
    assert!(!list.contains(NodeId(4)));
    assert_eq!(list.len(), 3);
    assert!(!list.is_empty());
    assert_ne!(list, [1, 2, 3].into_iter().map(NodeId).collect());
}

#[test]
fn node_list_caps_at_two_replica_sets() {
    let list: NodeList = (0..20).map(NodeId).collect();
    assert_eq!(list.len(), 2 * crate::types::MAX_REPLICAS);
}
