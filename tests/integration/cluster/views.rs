//! Each node's own view of the leader and of the other members.

use std::collections::BTreeSet;

use kvsim::Cluster;
use kvsim::simulator::{DiskFault, HealScope};
use kvsim_core::protocol::election::ELECTION_BOUND;
use kvsim_core::protocol::membership::{MemberState, MembershipOptions};
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::Duration;
use kvsim_sim::api::{Inspection, MembersReport, NodeState};
use kvsim_sim::record::trace::EventKind;

use super::workload::assert_sound;
use super::{cluster_of, hint_of, small};

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|&name| name.to_owned()).collect()
}

/// Five nodes with a leader.
fn settled(seed: u64) -> Cluster {
    let mut cluster = cluster_of(5, small(seed));
    cluster.advance(Duration::SECOND);
    cluster
}

/// What the observer says of the member.
#[track_caller]
fn state(report: &MembersReport, member: &str, observer: &str) -> MemberState {
    let row = report.members.iter().find(|row| row.id == member && row.as_seen_by == observer);
    row.unwrap_or_else(|| panic!("{observer} says nothing of {member}")).state
}

/// Two nodes on one side, three on the other.
fn cut(cluster: &mut Cluster) {
    let side = |nodes: &[&str]| nodes.iter().map(|node| (*node).to_owned()).collect::<Vec<_>>();
    cluster.partition(&[side(&["node1", "node2"]), side(&["node3", "node4", "node5"])]).unwrap();
}

fn death_bound() -> Duration {
    MembershipOptions::default().detection_bound(5)
}

#[test]
fn leader_report_follows_failover() {
    let mut cluster = settled(1);
    let before = cluster.inspect().leader();
    let leader = before.leader.clone().unwrap();

    assert!(before.is_ready, "{before:?}");
    assert!(before.absence.is_none(), "{before:?}");
    assert!(before.others.is_empty(), "{before:?}");
    assert_eq!((before.known_to.len(), before.voters.len()), (5, 5));
    assert!(before.voters.iter().all(|voter| voter.state == NodeState::Up));

    cluster.kill(&leader).unwrap();
    let gap = cluster.inspect().leader();
    assert_eq!(
        (gap.leader, gap.is_ready, gap.known_to.len(), gap.others.len()),
        (None, false, 0, 4)
    );
    assert!(
        hint_of(&mut cluster, "leader").starts_with("run `advance 10s`"),
        "the others are a majority: time is all it takes"
    );

    cluster.advance(ELECTION_BOUND);
    let after = cluster.inspect().leader();
    assert_ne!(after.leader.as_ref().unwrap(), &leader);
    assert!(after.is_ready, "{after:?}");
    assert!(after.term > before.term, "{after:?}");
    assert!(after.known_to.len() == 4, "{after:?}");
    let dead = after.voters.iter().find(|voter| voter.id == leader).unwrap();
    assert_eq!(dead.state, NodeState::Down);
}

#[test]
fn lost_majority_reports_cause_and_remedy() {
    let mut cluster = settled(2);
    for node in ["node1", "node2", "node3"] {
        cluster.kill(node).unwrap();
    }
    cluster.advance(ELECTION_BOUND);
    let report = cluster.inspect().leader();
    let absence = report.absence.unwrap();

    assert_eq!(report.leader, None);
    assert!(absence.why.starts_with("node1, node2 and node3 cannot vote"), "{}", absence.why);

    let hint = hint_of(&mut cluster, "leader");
    assert!(hint.starts_with("run `restart node1; "), "{hint}");
    assert!(hint.contains("`removenode node1 node2 node3 --force`"), "{hint}");

    cluster.force_remove_nodes(&["node1", "node2", "node3"]).unwrap();
    cluster.advance(ELECTION_BOUND);
    assert!(cluster.inspect().leader().leader.is_some(), "what it said helps");

    let mut cluster = settled(2);
    for node in ["node1", "node2", "node3"] {
        cluster.pause(node).unwrap();
    }
    cluster.advance(ELECTION_BOUND);
    assert_eq!(
        hint_of(&mut cluster, "leader"),
        "run `heal; advance 10s` to let the nodes elect one"
    );
}

#[test]
fn partition_sides_mark_each_other_down() {
    let mut cluster = settled(3);
    cut(&mut cluster);
    cluster.advance(death_bound());
    let beliefs = cluster.members_report(None).unwrap();

    for (one, other) in [("node1", "node4"), ("node5", "node2")] {
        assert_eq!(
            (state(&beliefs, one, other), state(&beliefs, other, one)),
            (MemberState::Down, MemberState::Down)
        );
    }

    assert_eq!(
        (state(&beliefs, "node1", "node2"), state(&beliefs, "node4", "node3")),
        (MemberState::Up, MemberState::Up)
    );
    assert!(
        beliefs
            .members
            .iter()
            .filter(|row| row.state == MemberState::Down)
            .all(|row| row.phi >= 8.0)
    );
    assert!(
        cluster.inspect().leader().known_to.len() == 3,
        "the majority's: {:?}",
        cluster.inspect().leader()
    );

    cluster.heal(kvsim::simulator::HealScope::All);
    cluster.advance(MembershipOptions::default().healing_bound(5) + ELECTION_BOUND);
    let beliefs = cluster.members_report(None).unwrap();
    assert!(beliefs.members.iter().all(|row| row.state == MemberState::Up), "{beliefs:?}");
    assert_eq!(beliefs.members.len(), 25, "a row for each observer and member");
}

#[test]
fn views_come_only_from_running_nodes() {
    let mut cluster = settled(4);
    cluster.kill("node2").unwrap();
    cluster.pause("node3").unwrap();
    cluster.advance(death_bound());

    let alone = cluster.members_report(Some("node4")).unwrap();
    let ids: Vec<&str> = alone.members.iter().map(|row| &*row.id).collect();
    assert_eq!(ids, ["node1", "node2", "node3", "node4", "node5"]);
    assert!(alone.members.iter().all(|row| row.as_seen_by == "node4"));
    assert!(alone.notes.is_empty());
    assert_eq!(state(&alone, "node2", "node4"), MemberState::Down);

    let all = cluster.members_report(None).unwrap();
    let observers: BTreeSet<&str> = all.members.iter().map(|row| &*row.as_seen_by).collect();
    assert_eq!(observers.into_iter().collect::<Vec<_>>(), ["node1", "node4", "node5"]);
    assert_eq!(
        all.notes,
        ["node2 is down, so its view is not shown", "node3 is paused, so its view is not shown"]
    );
    for (node, code) in [("node2", "KV-E136"), ("node3", "KV-E136"), ("node9", "KV-E133")] {
        assert_eq!(cluster.members_report(Some(node)).unwrap_err().code(), code);
    }
}

#[test]
fn view_queries_have_no_side_effects() {
    let mut cluster = settled(7);
    cut(&mut cluster);
    cluster.advance(Duration::SECOND);
    let before = (cluster.inspect().event_hash(), cluster.now());
    cluster.inspect().leader();
    cluster.members_report(None).unwrap();
    assert_eq!((cluster.inspect().event_hash(), cluster.now()), before);
}

#[test]
fn control_plane_events_are_readable() {
    let mut cluster = settled(8);
    cluster.kill("node5").unwrap();
    cluster.advance(death_bound());
    cluster.restart("node5").unwrap();
    cluster.advance(Duration::SECOND);
    cut(&mut cluster);
    cluster.advance(death_bound());
    cluster.heal(kvsim::simulator::HealScope::All);
    cluster.advance(Duration::from_secs(10));
    let said = |kind: &str| {
        let events = cluster.inspect().last_events(usize::MAX, None, Some(kind)).unwrap();
        assert!(!events.is_empty(), "{kind}");
        assert!(events.iter().all(|event| event.node.is_some()), "{kind} is told by a node");
        events.into_iter().map(|event| event.detail).collect::<Vec<_>>()
    };

    assert!(said("suspect")[0].starts_with("node5 phi "), "{:?}", said("suspect"));
    assert!(said("dead").contains(&"node5 was suspected and stayed silent".to_owned()));
    assert!(
        said("return").iter().any(|detail| detail.starts_with("node5 is up again, incarnation "))
    );
    assert!(said("raise").iter().all(|detail| detail.starts_with("its own incarnation to ")));
    assert!(said("elect").contains(&"term 1: becomes leader".to_owned()), "{:?}", said("elect"));

    let kinds: BTreeSet<&str> = EventKind::ALL.map(EventKind::name).into();
    assert_eq!(kinds.len(), EventKind::ALL.len());

    let all = cluster.inspect().last_events(usize::MAX, None, None).unwrap();
    assert!(all.iter().all(|event| kinds.contains(event.kind)), "every kind is explained");

    let chatter = |detail: &str| detail.starts_with("gossip") || detail.starts_with("heartbeat");
    assert!(
        !all.iter().any(|event| chatter(&event.detail)),
        "what says only that all is well is not kept"
    );
}

/// The leader steps down when it loses its majority. Its follower forgets it too.
#[test]
fn minority_side_reports_no_leader() {
    let mut cluster = settled(1);
    let leader = cluster.inspect().leader().leader.unwrap();
    let others: Vec<String> =
        cluster.members().into_iter().filter(|node| *node != leader).collect();
    let with = vec![leader.clone(), others[0].clone()];
    cluster.partition(&[with.clone(), others[1..].to_vec()]).unwrap();
    cluster.advance(death_bound());
    let believed = cluster.members_report(None).unwrap().leaders;
    for belief in believed.iter().filter(|belief| with.contains(&belief.node)) {
        assert_eq!(belief.leader, None, "{} has no majority near it", belief.node);
    }
    cluster.kill(&leader).unwrap();
    cluster.members().iter().for_each(|node| drop(cluster.kill(node)));
    assert_ne!(cluster.inspect().leader().term, 0, "there were leaders");
}

/// MEM-4: a node restarts after the removal, so it has no record of the removed node. It then gets
/// gossip from a node that missed the removal.
#[test]
fn stale_gossip_does_not_revive_removed_node() {
    let mut cluster = cluster_of(5, small(1));
    cluster.start_remove_node("node5").unwrap();
    while cluster.inspect().ring_change().is_some_and(|(stage, _)| stage != Some(Stage::Retiring)) {
        assert!(cluster.step());
    }

    cluster.partition(&[names(&["node3"]), names(&["node1", "node2", "node4", "node5"])]).unwrap();
    cluster.advance(Duration::from_secs(10));
    assert!(!cluster.members().contains(&"node5".to_owned()));

    cluster.kill("node2").unwrap();
    cluster.restart("node2").unwrap();
    cluster.heal(HealScope::All);
    cluster.advance(Duration::from_secs(12));
    assert_sound(&mut cluster);
}

/// MEM-5: every third gossip message has a flipped bit. The views still converge.
#[test]
fn corrupt_gossip_is_dropped() {
    let mut cluster = cluster_of(3, small(1));
    cluster.rig().corrupt_gossip(33.0);
    cluster.advance(Duration::from_secs(10));
    assert_sound(&mut cluster);
    let judged = cluster.check().checked.into_iter().find(|(name, _)| *name == "watched MEM-5");
    assert!(judged.is_some_and(|(_, over)| over > 50), "{judged:?}");
    cluster.rig().corrupt_gossip(0.0);
    cluster.advance(Duration::from_secs(12));
    assert_sound(&mut cluster);
}

/// MEM-4: node1 is declared dead, and cannot store the incarnation that would refute it. node5 was
/// on its side of the partition, and has heard it all along.
#[test]
fn views_agree_on_a_node_that_cannot_refute() {
    let mut cluster = settled(1);
    cluster.set_disk("node1", Some(DiskFault::Failing)).unwrap();
    let sides = [names(&["node1", "node5"]), names(&["node2", "node3", "node4"])];
    cluster.partition(&sides).unwrap();
    cluster.advance(Duration::from_secs(6));

    cluster.heal(HealScope::All);
    cluster.advance(Duration::from_secs(20));

    assert_sound(&mut cluster);
}
