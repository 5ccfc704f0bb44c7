//! Each check of the watcher gets a planted fault that it must find.
//!
//! A test plants it by showing the watcher what has not happened, or by writing to a store behind
//! the back of its node.

mod copies;
mod excuses;
mod operations;
mod preconditions;
mod restarts;

use std::sync::Arc;

use kvsim_core::node::Durability;
use kvsim_core::protocol::agent::AgentMessage;
use kvsim_core::protocol::election::{ELECTION_BOUND, ElectionMessage, TopologyOrder};
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::message::{Origin, Request};
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{Duration, Entry, Invariant, Level, RunId, TokenRange};
use kvsim_sim::api::RequestOptions;
use kvsim_sim::check::ack_history::{AckHistory, UnsyncedLoss};
use kvsim_sim::cluster::{Backing, ClusterConfig};

use super::rules::QuorumClaim;
use super::*;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn cluster() -> Cluster {
    cluster_on(Backing::Memory)
}

fn cluster_on(backing: Backing) -> Cluster {
    let (mut cluster, _) = Cluster::open(
        ClusterConfig { replicas: 2, vnodes: 16, ..ClusterConfig::default() },
        backing,
    )
    .unwrap();
    cluster.watch(true);
    cluster.add_node("a", 1.0).unwrap();
    cluster.add_node("b", 1.0).unwrap();
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    for key in 0..20 {
        cluster.put(key.to_string(), "value", &all).unwrap();
    }
    // It takes copies that the others drop.
    cluster.add_node("c", 1.0).unwrap();
    cluster.advance(Duration::from_secs(30));
    assert_eq!(cluster.check().violations, []);
    cluster
}

fn take_watcher(cluster: &mut Cluster) -> Box<Watcher> {
    let observer: Box<dyn Any> = cluster.rig().replace_observer(None).unwrap();
    observer.downcast().unwrap()
}

/// Calls the watcher of a cluster directly. It keeps what it finds until its next observation.
fn with_watcher<T>(cluster: &mut Cluster, act: impl FnOnce(&mut Watcher, &WorldView) -> T) -> T {
    let mut watcher = take_watcher(cluster);
    let result = act(&mut watcher, &cluster.world_view());
    cluster.rig().replace_observer(Some(watcher));
    result
}

/// The invariants that were found violated as it happened.
fn caught(cluster: &Cluster) -> Vec<&str> {
    let taken = cluster.world_view().violations().iter();
    taken
        .chain(&watcher_of(cluster).unwrap().findings)
        .map(|violation| violation.invariant.name())
        .collect()
}

/// Removes the findings of the watcher, and returns them as sentences.
fn take_findings(watcher: &mut Watcher, world: &WorldView) -> Vec<String> {
    watcher
        .findings
        .drain(..)
        .map(|finding| finding.with_labels(|node| world.hosts.name(node)).to_string())
        .collect()
}

fn envelope(from: NodeId, to: NodeId, body: Body) -> Envelope {
    Envelope {
        from,
        run: RunId(0),
        wal: None,
        future: None,
        to,
        request_id: RequestId::Agent,
        body,
    }
}

fn sent(cluster: &mut Cluster, from: NodeId, message: ElectionMessage) {
    let envelope = envelope(from, B, Body::Agent(AgentMessage::Election(message)));
    with_watcher(cluster, |watcher, world| watcher.on_send(world, &envelope));
}

/// Has the watcher check a view of node A.
fn believe(cluster: &mut Cluster, view: &[MemberBelief]) {
    with_watcher(cluster, |watcher, world| {
        let found = watcher.check_beliefs(world, A, view);
        watcher.findings.extend(found);
    });
}

/// Makes a node lose all its keys, without a fault that the watcher knows of.
fn discard_all(cluster: &Cluster, node: NodeId) {
    let store = cluster.world_view().hosts.store(node).unwrap();
    store.discard(store.epoch(), &[TokenRange::ALL]).unwrap();
}

#[test]
fn healthy_cluster_passes_all_checks() {
    let cluster = cluster();
    let watch = watcher_of(&cluster).unwrap();
    assert!(watch.elections.promises > 10);
    assert!(watch.memberships.beliefs > 100);
    assert!(watch.moves.agreed > 10);
    assert!(watch.moves.dropped > 5);
    assert!(watch.moves.copied > 5);
    assert!(!cluster.world_view().electing().is_empty());
}

/// Most tests of the cluster ask only `check`, and rely on this.
#[test]
fn check_reports_what_only_the_watcher_finds() {
    let violations = |is_watched| {
        let config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.watch(is_watched);
        let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
        cluster.put("a", "1", &all).unwrap();

        // Only a restart shows the loss, and the next put leaves no trace of it in the state.
        discard_all(&cluster, A);
        cluster.world_view().hosts.store(A).unwrap().sync().unwrap();
        cluster.kill("node1").unwrap();
        cluster.restart("node1").unwrap();
        cluster.put("a", "2", &all).unwrap();

        let found = cluster.check().violations;
        assert_eq!(cluster.first_violation().is_some(), is_watched);
        cluster.watch(false);
        assert_eq!(cluster.check().violations, found, "the findings outlast the watcher");
        found
    };
    assert_eq!(violations(false), []);
    let found = violations(true);
    assert!(
        found
            .first()
            .is_some_and(|it| it.to_string().starts_with("KV-2 node1: confirmed a write of a")),
        "{found:?}"
    );
}

#[test]
fn detects_unpersisted_vote() {
    let mut cluster = cluster();
    sent(&mut cluster, A, ElectionMessage::VoteAnswer { term: 99, granted: true });
    assert_eq!(caught(&cluster), ["ELECT-1"]);
    sent(&mut cluster, A, ElectionMessage::VoteAnswer { term: 99, granted: false });
    assert_eq!(caught(&cluster), ["ELECT-1"], "a refusal promises nothing");
}

#[test]
fn detects_unpersisted_acceptance() {
    let mut cluster = cluster();
    let newest = TopologyOrder { term: 99, epoch: Epoch(99) };
    sent(&mut cluster, A, ElectionMessage::Progress { term: 99, newest });
    assert_eq!(caught(&cluster), ["ELECT-1"]);
}

#[test]
fn detects_double_and_minority_leaders() {
    let mut cluster = cluster();
    for leader in [A, B] {
        sent(&mut cluster, leader, ElectionMessage::Heartbeat { term: 99, committed: None });
    }
    assert_eq!(caught(&cluster), ["ELECT-1"]);
    with_watcher(&mut cluster, |watcher, world| watcher.on_elected(world, A, 100));
    assert_eq!(caught(&cluster), ["ELECT-1", "ELECT-1"]);
}

#[test]
fn detects_state_change_by_stale_message() {
    let mut cluster = cluster();
    let stale = ElectionMessage::Heartbeat { term: 0, committed: None };
    let before = with_watcher(&mut cluster, |watcher, world| {
        watcher.before_message(world, B, &AgentMessage::Election(stale), false)
    });
    // The watcher takes this change for the effect of that message.
    cluster.add_node("d", 1.0).unwrap();
    with_watcher(&mut cluster, |watcher, world| watcher.after_message(world, B, before.unwrap()));
    assert!(caught(&cluster).contains(&"ELECT-2"), "{:?}", caught(&cluster));
    assert_eq!(cluster.probes()[&Probe::StaleLeader], 1);
}

#[test]
fn detects_accepted_corrupt_gossip() {
    let mut cluster = cluster();
    let gossip = AgentMessage::Gossip { bytes: Arc::from([0_u8; 9]), leader: None };
    let before = with_watcher(&mut cluster, |watcher, world| {
        watcher.before_message(world, B, &gossip, true)
    });
    with_watcher(&mut cluster, |watcher, world| watcher.after_message(world, B, before.unwrap()));
    assert_eq!(caught(&cluster), ["MEM-5"]);
    cluster.rig().corrupt_gossip(100.0);
    cluster.advance(Duration::SECOND);
    assert!(watcher_of(&cluster).unwrap().gossip.damaged > 1);
    assert_eq!(caught(&cluster), ["MEM-5"], "what is dropped is as it should be");
}

#[test]
fn detects_unfounded_membership_beliefs() {
    let mut cluster = cluster();
    let believed =
        |incarnation, is_dead| MemberBelief { node: B, incarnation, is_dead, is_up: !is_dead };
    believe(&mut cluster, &[believed(99, false)]);
    assert_eq!(caught(&cluster), ["MEM-3"]);
    believe(&mut cluster, &[believed(1, true)]);
    assert_eq!(caught(&cluster), ["MEM-3", "MEM-2"]);
    cluster.remove_node("b").unwrap();
    believe(&mut cluster, &[believed(1, false)]);
    assert_eq!(caught(&cluster), ["MEM-3", "MEM-2", "MEM-4"]);
}

#[test]
fn detects_unnoticed_node_death() {
    let mut cluster = cluster();
    assert!(!cluster.world_view().electing().is_empty(), "it is calm");
    let alive = [MemberBelief { node: B, incarnation: 1, is_dead: false, is_up: true }];
    cluster.kill("b").unwrap();
    believe(&mut cluster, &alive);
    assert!(cluster.world_view().electing().is_empty(), "there was no time to see it");
    assert!(caught(&cluster).is_empty(), "there was no time to see it");
    cluster.advance(Duration::from_secs(30));
    believe(&mut cluster, &alive);
    assert_eq!(caught(&cluster), ["MEM-1"]);
}

#[test]
fn drop_of_ballot_requires_covering_floors() {
    let cluster = cluster();
    let epoch = cluster.world_view().topology.epoch();
    let key = Key::new("never written").unwrap();
    let version = Version { time: cluster.now(), ..Version::ZERO };
    let is_reported = |key: &Key| {
        let mut watcher = Watcher::default();
        watcher.moves.insert(cluster.world_view().topology.record());
        let copy = QuorumClaim { node: NodeId(9), key, version, epoch, level: Level::Quorum };
        let world = cluster.world_view();
        let on_disk = disks::durable_keys(&world);
        watcher.check_dropped(&world, copy, |node| on_disk(node, key)).is_some()
    };
    assert!(is_reported(&key.ballot()), "the owners lack it");

    for node in cluster.world_view().hosts.ids() {
        cluster
            .world_view()
            .hosts
            .store(*node)
            .unwrap()
            .raise_floor(epoch, &[TokenRange::ALL], version)
            .unwrap();
    }

    assert!(is_reported(&key.ballot()), "a power loss could take the floors");

    for (_, process) in cluster.world_view().hosts.processes() {
        process.replica().commit(Durability::Synced).unwrap();
    }
    assert!(!is_reported(&key.ballot()), "the owners have purged it");
    assert!(is_reported(&key), "a floor excuses no value that nobody has deleted");
}

#[test]
fn drop_requires_confirmed_or_lost_copies() {
    let cluster = cluster();
    let world = cluster.world_view();
    let owned_by_founders =
        |key: &Key| world.topology.replicas(key.token()).as_slice().iter().all(|node| *node <= B);
    let (key, write) = world.acks.acked().find(|(key, _)| owned_by_founders(key)).unwrap();
    let version = write.version;
    let copy = QuorumClaim {
        node: NodeId(9),
        key,
        version,
        epoch: world.topology.epoch(),
        level: Level::Quorum,
    };
    let check = |world: &WorldView| {
        let mut watcher = Watcher::default();
        watcher.moves.insert(world.topology.record());
        watcher.check_dropped(world, copy, |_| None).map(|finding| finding.invariant.name())
    };
    assert_eq!(check(&world), None, "confirmed, though on no disk yet");
    discard_all(&cluster, B);
    assert_eq!(check(&world), Some("MOVE-3"), "confirmed, and not there");

    let mut acks = AckHistory::default();
    acks.acknowledged(key, write.clone());
    let kept = Version::ZERO;
    let loss = UnsyncedLoss {
        node: B,
        had: version,
        kept,
        quorum: 2,
        was_only_replica: false,
        is_unaware: false,
    };
    acks.on_power_loss(key.clone(), loss);
    let mut after_loss = world;
    after_loss.acks = &acks;
    assert_eq!(check(&after_loss), None, "what a power loss took it had had");
}

#[test]
fn detects_incomplete_copy_stage() {
    let mut cluster = cluster();
    cluster.start_add_node("d", 1.0).unwrap();
    while cluster.inspect().ring_change().is_some_and(|(stage, _)| stage != Some(Stage::Copying)) {
        assert!(cluster.step());
    }

    // As if it were over, for a watcher who has seen nothing of it.
    let mut record = cluster.world_view().topology.record().clone();
    record.epoch = record.epoch.next();
    record.change = record.change.map(|(_, next)| (Stage::ReadBoth, next));
    with_watcher(&mut cluster, |watcher, world| {
        watcher.on_committed(world, A, &Topology::new(record))
    });
    let mut found = caught(&cluster);

    found.dedup();
    assert_eq!(
        found,
        ["ELECT-1", "MOVE-4", "MOVE-2"],
        "no voter has accepted it, and no owner is fenced"
    );
}

#[test]
fn crashed_joiner_copies_count_if_durable() {
    let disk = Arc::new(MemoryDisk::new());
    let mut cluster = cluster_on(Backing::Disk(disk.clone()));
    cluster.start_add_node("d", 1.0).unwrap();

    let mut to_copy = Vec::new();
    while cluster.inspect().ring_change().is_none_or(|(stage, _)| stage != Some(Stage::ReadBoth)) {
        to_copy.clone_from(&watcher_of(&cluster).unwrap().to_copy);
        assert!(cluster.step());
    }

    let topology = Arc::clone(cluster.world_view().topology);
    let again = |cluster: &mut Cluster| {
        with_watcher(cluster, |watcher, world| {
            watcher.to_copy.clone_from(&to_copy);
            watcher.on_stage(world, &topology).len()
        })
    };

    cluster.power_loss("d").unwrap();
    assert_eq!((again(&mut cluster), caught(&cluster).len()), (0, 0));

    disk.remove_dir_all("d").unwrap();
    assert!(again(&mut cluster) > 0);
}

#[test]
fn detects_invalid_topology_sequence() {
    let mut cluster = cluster();
    let mut record = cluster.world_view().topology.record().clone();
    record.members.pop();
    with_watcher(&mut cluster, |watcher, world| {
        watcher.on_committed(world, A, &Topology::new(record.clone()))
    });
    record.epoch = record.epoch.next();
    with_watcher(&mut cluster, |watcher, world| {
        watcher.on_committed(world, A, &Topology::new(record.clone()))
    });

    assert_eq!(
        caught(&cluster),
        ["ELECT-1", "ELECT-1", "MOVE-4"],
        "no voter has accepted the second"
    );

    record.epoch = record.epoch.next();
    let fence = Request::Fence { topology: Arc::new(Topology::new(record)) };
    cluster
        .world_view()
        .hosts
        .process(B)
        .unwrap()
        .replica()
        .stage(cluster.world_view().now, &fence)
        .unwrap();
    with_watcher(&mut cluster, |watcher, world| watcher.after_event(world, B, false));
    assert_eq!(caught(&cluster), ["ELECT-1", "ELECT-1", "MOVE-4", "RING-7"]);
}

#[test]
fn detects_acknowledged_write_without_copies() {
    let mut cluster = cluster();
    cluster.start_add_node("d", 1.0).unwrap();
    while cluster.world_view().topology.stage().is_none() {
        cluster.step();
    }
    let id = cluster.start_put("7", "again", &RequestOptions::default()).unwrap();
    while cluster.take_answer(id).is_none() {
        cluster.step();
        for node in cluster.world_view().hosts.ids() {
            discard_all(&cluster, *node);
        }
    }
    assert!(caught(&cluster).contains(&"MOVE-1"), "{:?}", caught(&cluster));
}

#[test]
fn detects_drop_before_transfer() {
    let mut cluster = cluster();
    let discard = Request::Discard {
        epoch: cluster.world_view().topology.epoch(),
        ranges: Arc::from([TokenRange::ALL]),
    };
    with_watcher(&mut cluster, |watcher, world| watcher.before_request(world, A, &discard));
    assert_eq!(caught(&cluster), Vec::<&str>::new(), "all have what is theirs");
    let replica = cluster.world_view().hosts.process(B).unwrap().replica();
    replica.store().discard(cluster.world_view().topology.epoch(), &[TokenRange::ALL]).unwrap();
    replica.commit(Durability::Synced).unwrap();
    with_watcher(&mut cluster, |watcher, world| watcher.before_request(world, A, &discard));
    assert!(caught(&cluster).iter().all(|found| *found == "MOVE-3"));
    assert!(!caught(&cluster).is_empty());
}

#[test]
fn detects_version_regression() {
    let mut cluster = cluster();
    let key = Key::new(&b"3"[..]).unwrap();
    let epoch = cluster.world_view().topology.epoch();
    let held = cluster.world_view().acks.newest(&key).unwrap().version;
    let entry = Entry::new(None, held, None);
    let request = Request::Put { epoch, key: key.clone(), entry, origin: Origin::Client };
    let node = *cluster.world_view().topology.replicas(key.token()).as_slice().first().unwrap();
    let envelope = envelope(A, node, Body::Request(request));
    let incoming =
        with_watcher(&mut cluster, |watcher, world| watcher.before_merge(world, &envelope));
    assert_eq!(caught(&cluster), ["KV-4"], "that version is no tombstone");

    cluster
        .world_view()
        .hosts
        .process(node)
        .unwrap()
        .replica()
        .store()
        .discard(epoch, &[TokenRange::ALL])
        .unwrap();
    with_watcher(&mut cluster, |watcher, world| {
        watcher.after_merge(world, node, (A, RequestId::Agent), incoming)
    });
    assert_eq!(caught(&cluster), ["KV-4", "KV-9"]);
}

/// A delete is durable even if its tombstone is purged before the client gets the answer.
#[test]
fn early_tombstone_purge_is_not_violation() {
    let mut cluster = cluster();
    let id = cluster.start_delete("3", &RequestOptions::default()).unwrap();
    let key = Key::new(&b"3"[..]).unwrap();

    // Every replica has it, and a floor above it, when the coordinator hears of the second.
    while cluster.world_view().acks.newest(&key).is_some_and(|write| !write.is_tombstone) {
        for node in cluster.world_view().hosts.ids() {
            let store = cluster.world_view().hosts.store(*node).unwrap();
            let held = store.version(store.epoch(), &key).unwrap().found;
            if store.peek(&key).unwrap().is_some_and(|entry| entry.value.is_none()) {
                store.raise_floor(store.epoch(), &[TokenRange::ALL], held.unwrap()).unwrap();
                store.sync().unwrap();
            }
        }
        assert!(cluster.step());
    }

    assert!(cluster.take_answer(id).is_some());
    assert_eq!(caught(&cluster), Vec::<&str>::new());
}

/// A pending topology also needs a majority of its own voters. Nodes that have accepted it cannot
/// elect a leader without one.
#[test]
fn election_waits_for_incoming_voters() {
    let (mut cluster, _) =
        Cluster::open(ClusterConfig { nodes: 5, ..ClusterConfig::default() }, Backing::Memory)
            .unwrap();
    cluster.watch(true);

    while cluster.world_view().ready_leader().is_none() {
        assert!(cluster.step());
    }

    let leader = cluster.world_view().ready_leader().unwrap();
    let name = cluster.world_view().hosts.name(leader);
    cluster.start_remove_node(&name).unwrap();
    while cluster.inspect().ring_change().is_some_and(|(stage, _)| stage != Some(Stage::Retiring)) {
        assert!(cluster.step());
    }

    let others = cluster
        .world_view()
        .hosts
        .ids()
        .copied()
        .filter(|node| *node != leader)
        .collect::<Vec<_>>();
    for node in &others[..2] {
        cluster.kill(&cluster.world_view().hosts.name(*node)).unwrap();
    }
    cluster.advance(ELECTION_BOUND * 3);

    let world = cluster.world_view();
    let voters = &world.topology.record().voters;
    assert!(
        2 * voters.iter().filter(|voter| !world.hosts.is_down(**voter)).count() > voters.len(),
        "three of five are up"
    );
    assert_eq!(caught(&cluster), [""; 0]);

    cluster.restart(&cluster.world_view().hosts.name(others[0])).unwrap();
    cluster.advance(ELECTION_BOUND * 3);
    assert!(cluster.world_view().ready_leader().is_some());
    assert!(cluster.inspect().ring_change().is_none());
}

/// Once every owner has the tombstone, a power loss may leave no trace of the key.
#[test]
fn restart_check_skips_purged_keys() {
    let config = ClusterConfig { nodes: 2, sync: SyncPolicy::Always, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.watch(true);
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    cluster.put("a", "1", &all).unwrap();
    cluster.delete("a", &all).unwrap();
    cluster.repair().unwrap();
    cluster.advance(Duration::from_secs(5));

    let key = |name: &[u8]| Key::new(name).unwrap();
    let deleted = cluster.world_view().acks.newest(&key(b"a")).unwrap().version;
    assert!(
        cluster
            .world_view()
            .hosts
            .process(A)
            .unwrap()
            .replica()
            .knows_deleted(&key(b"a"), deleted)
            .is_some()
    );

    with_watcher(&mut cluster, |watcher, world| watcher.on_restart(world, A, false));
    assert_eq!(caught(&cluster), [""; 0]);

    cluster.put("b", "1", &all).unwrap();
    discard_all(&cluster, A);
    with_watcher(&mut cluster, |watcher, world| watcher.on_restart(world, A, false));
    assert_eq!(caught(&cluster), ["KV-2"]);
}

#[test]
fn detects_log_stop_without_fault() {
    let mut cluster = cluster();
    cluster
        .world_view()
        .hosts
        .process(A)
        .unwrap()
        .replica()
        .store()
        .stop("a", &std::io::Error::other("for no reason"));
    let found: Vec<_> = cluster.check().violations.iter().map(Violation::to_string).collect();
    assert_eq!(found, ["WAL-6 a: had no disk fault: found a stopped log, expected a working one"]);
}

#[test]
fn linearizability_resumes_after_each_fault() {
    let mut cluster = cluster();
    assert_eq!(cluster.linearizable_since(), Time(0));
    cluster.kill("a").unwrap();
    cluster.restart("a").unwrap();
    assert_eq!(cluster.linearizable_since(), Time(0));

    cluster.power_loss("a").unwrap();
    assert_eq!(cluster.linearizable_since(), cluster.now());

    cluster.skew("b", -1).unwrap();
    assert_eq!(cluster.linearizable_since(), Time::NEVER);
    cluster.skew("b", 0).unwrap();
    assert_eq!(cluster.linearizable_since(), cluster.now() + Duration::from_millis(500));

    with_watcher(&mut cluster, |watcher, _| watcher.on_damage(A));
    assert_eq!(cluster.linearizable_since(), Time::NEVER);
}

#[test]
fn forced_removal_must_copy_from_survivors() {
    let (mut cluster, _) =
        Cluster::open(ClusterConfig { nodes: 4, ..ClusterConfig::default() }, Backing::Memory)
            .unwrap();
    cluster.watch(true);
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    for key in 0..20_u8 {
        cluster.put([key], "value", &all).unwrap();
    }
    cluster.kill("node4").unwrap();
    cluster.advance(Duration::from_secs(10));
    cluster.force_remove_node("node4").unwrap();
    assert!(watcher_of(&cluster).unwrap().moves.copied > 5);
}

/// The cluster's own check of REP-2 is stricter while it is watched.
#[test]
fn write_excuses_divergence_of_its_own_key_only() {
    let mut cluster = cluster();
    let key = Key::new(b"7").unwrap();
    let diverge = |cluster: &Cluster| {
        let world = cluster.world_view();
        let store = world.hosts.store(world.topology.replicas(key.token()).as_slice()[0]).unwrap();
        let version =
            Version { time: world.now + Duration::from_micros(1), coordinator: A, counter: 0 };
        store.absorb(store.epoch(), &key, &Entry::new(None, version, None)).unwrap();
    };
    let is_found = |cluster: &mut Cluster| {
        cluster.check().violations.iter().any(|it| it.invariant == Invariant::Rep2)
    };

    cluster.repair().unwrap();
    diverge(&cluster);
    cluster.put("8", "other", &RequestOptions::default()).unwrap();
    assert!(is_found(&mut cluster), "a write of another key is no excuse");
    cluster.put("7", "again", &RequestOptions::default()).unwrap();
    diverge(&cluster);
    assert!(!is_found(&mut cluster), "a client wrote since");
    cluster.watch(false);
    assert!(!is_found(&mut cluster), "also without the watcher");
}
