//! Each check of the watcher gets a planted fault that it must find.

mod operations;
mod preconditions;

use std::sync::Arc;

use super::*;
use crate::api::RequestOptions;
use crate::cluster::admin::wait::await_leader;
use crate::cluster::check::ack_history::UnsyncedLoss;
use crate::cluster::check::rules::QuorumClaim;
use crate::cluster::{Backing, Cluster, ClusterConfig, OperationId, Trap, TrapEffect};
use crate::node::{ClientOp, ClientRequest, Durability, NodeOutput};
use crate::protocol::message::Request;
use crate::ring::topology::Stage;
use crate::storage::disk::Disk;
use crate::storage::log::SyncPolicy;
use crate::types::{Key, Level, RunId, TokenRange};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn cluster() -> Cluster {
    let (mut cluster, _) =
        Cluster::open(ClusterConfig { replicas: 2, vnodes: 16, ..ClusterConfig::default() }, Backing::Memory).unwrap();
    cluster.watch(true);
    cluster.add_node("a", 1.0).unwrap();
    cluster.add_node("b", 1.0).unwrap();
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    for key in 0..20 {
        cluster.put(key.to_string().as_bytes(), b"value", &all).unwrap();
    }
    // It takes copies that the others drop.
    cluster.add_node("c", 1.0).unwrap();
    cluster.advance(Time(30_000_000));
    assert_eq!(cluster.check().violations, Vec::<String>::new());
    cluster
}

/// The invariants that the watcher, and nobody else, has found violated.
fn caught(cluster: &Cluster) -> Vec<&str> {
    cluster.observers.checkers.violations.0.iter().filter_map(|(_, violation)| violation.split(' ').next()).collect()
}

fn sent(cluster: &mut Cluster, from: NodeId, message: ElectionMessage) {
    let body = Body::Agent(AgentMessage::Election(message));
    cluster.observers.checkers.on_send(
        &cluster.world,
        &Envelope { from, run: RunId(0), log: None, future: None, to: B, request_id: RequestId::Agent, body },
    );
}

/// Has the watcher check a view of node A.
fn believe(cluster: &mut Cluster, view: &[MemberBelief]) {
    let findings = cluster.observers.checkers.watcher.as_mut().unwrap().check_beliefs(&cluster.world, A, view);
    cluster.observers.checkers.violations.report(&cluster.world, findings);
}

#[test]
fn healthy_cluster_passes_all_checks() {
    let cluster = cluster();
    let watch = cluster.observers.checkers.watcher.as_ref().unwrap();
    assert!(watch.elections.promises > 10 && watch.memberships.beliefs > 100 && watch.moves.agreed > 10);
    assert!(watch.moves.dropped > 5 && watch.moves.copied > 5 && !electing(&cluster.world).is_empty());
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
    let newest = crate::protocol::election::TopologyOrder { term: 99, epoch: Epoch(99) };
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
    cluster.observers.checkers.on_elected(&cluster.world, A, 100);
    assert_eq!(caught(&cluster), ["ELECT-1", "ELECT-1"]);
}

#[test]
fn detects_state_change_by_stale_message() {
    let mut cluster = cluster();
    let stale = ElectionMessage::Heartbeat { term: 0, committed: None };
    let before = cluster.observers.checkers.before_message(&cluster.world, B, &AgentMessage::Election(stale), false);
    let newer = ElectionMessage::Heartbeat { term: 99, committed: None };
    let body = Body::Agent(AgentMessage::Election(newer));
    let envelope =
        Envelope { from: A, run: RunId(0), log: None, future: None, to: B, request_id: RequestId::Agent, body };
    cluster.with_node(B, |node, now| node.receive(now, envelope));
    cluster.observers.checkers.after_message(&cluster.world, B, before.unwrap());
    assert!(caught(&cluster).contains(&"ELECT-2"), "{:?}", caught(&cluster));
    assert_eq!(cluster.probes()[&Probe::StaleLeader], 1);
}

#[test]
fn detects_accepted_corrupt_gossip() {
    let mut cluster = cluster();
    let gossip = AgentMessage::Gossip { bytes: Arc::from([0_u8; 9]), leader: None };
    let before = cluster.observers.checkers.before_message(&cluster.world, B, &gossip, true);
    cluster.observers.checkers.after_message(&cluster.world, B, before.unwrap());
    assert_eq!(caught(&cluster), ["MEM-5"]);
    cluster.world.deliver(
        Box::new(Envelope {
            from: A,
            run: RunId(0),
            log: None,
            future: None,
            to: B,
            request_id: RequestId::Agent,
            body: Body::Agent(gossip),
        }),
        true,
        0,
        &mut cluster.observers,
    );
    assert_eq!(caught(&cluster), ["MEM-5"], "what is dropped is as it should be");
}

#[test]
fn detects_unfounded_membership_beliefs() {
    let mut cluster = cluster();
    let believed = |incarnation, is_dead| MemberBelief { node: B, incarnation, is_dead, is_up: !is_dead };
    believe(&mut cluster, &[believed(99, false)]);
    assert_eq!(caught(&cluster), ["MEM-3"]);
    believe(&mut cluster, &[believed(1, true)]);
    assert_eq!(caught(&cluster), ["MEM-3", "MEM-2"]);
    cluster.remove_node("b", false).unwrap();
    believe(&mut cluster, &[believed(1, false)]);
    assert_eq!(caught(&cluster), ["MEM-3", "MEM-2", "MEM-4"]);
}

#[test]
fn detects_unnoticed_node_death() {
    let mut cluster = cluster();
    assert!(!electing(&cluster.world).is_empty(), "it is calm");
    let alive = [MemberBelief { node: B, incarnation: 1, is_dead: false, is_up: true }];
    cluster.kill("b").unwrap();
    believe(&mut cluster, &alive);
    assert!(electing(&cluster.world).is_empty() && caught(&cluster).is_empty(), "there was no time to see it");
    cluster.advance(Time(30_000_000));
    believe(&mut cluster, &alive);
    assert_eq!(caught(&cluster), ["MEM-1"]);
}

#[test]
fn non_member_need_not_detect_deaths() {
    let mut cluster = cluster();
    cluster.kill("b").unwrap();
    cluster.advance(Time(30_000_000));
    assert!(is_gone(&cluster.world, A, B));
    let mut record = cluster.world.topology.record().clone();
    record.members.retain(|member| member.id != A);
    cluster.world.topology = Arc::new(Topology::new(record));
    assert!(!is_gone(&cluster.world, A, B));
}

#[test]
fn drop_of_ballot_requires_covering_floors() {
    let cluster = cluster();
    let epoch = cluster.world.topology.epoch();
    let key = Key::new("never written").unwrap();
    let version = Version { time: cluster.now(), ..Version::ZERO };
    let is_reported = |key: &Key| {
        let mut watcher = Watcher::default();
        watcher.moves.insert(cluster.world.topology.record());
        let copy = QuorumClaim { node: NodeId(9), key, version, epoch, level: Level::Quorum };
        watcher.check_dropped(&cluster.world, &cluster.observers.checkers.acks, copy, |_| None).is_some()
    };
    assert!(is_reported(&key.ballot()), "the owners lack it");
    for node in cluster.world.nodes.keys() {
        cluster.world.store(*node).unwrap().raise_floor(epoch, &[TokenRange::ALL], version).unwrap();
    }
    assert!(!is_reported(&key.ballot()), "the owners have purged it");
    assert!(is_reported(&key), "a floor excuses no value that nobody has deleted");
}

#[test]
fn drop_requires_confirmed_or_lost_copies() {
    let mut cluster = cluster();
    let owned_by_founders =
        |key: &Key| cluster.world.topology.replicas(key.token()).as_slice().iter().all(|node| *node <= B);
    let keys = cluster
        .observers
        .checkers
        .acks
        .keys()
        .map(|(key, account)| (key.clone(), account.acked.as_ref().unwrap().version));
    let (key, version) = keys.into_iter().find(|(key, _)| owned_by_founders(key)).unwrap();
    let copy = QuorumClaim {
        node: NodeId(9),
        key: &key,
        version,
        epoch: cluster.world.topology.epoch(),
        level: Level::Quorum,
    };
    let check = |cluster: &Cluster| {
        let mut watcher = Watcher::default();
        watcher.moves.insert(cluster.world.topology.record());
        watcher
            .check_dropped(&cluster.world, &cluster.observers.checkers.acks, copy, |_| None)
            .map(|finding| finding.invariant)
    };
    assert_eq!(check(&cluster), None, "confirmed, though on no disk yet");
    let replica = cluster.world.nodes.get(&B).unwrap().process.as_ref().unwrap().replica();
    replica.store().discard(cluster.world.topology.epoch(), &[TokenRange::ALL]).unwrap();
    assert_eq!(check(&cluster), Some("MOVE-3"), "confirmed, and not there");
    let loss = UnsyncedLoss {
        node: B,
        had: version,
        kept: Version::ZERO,
        quorum: 2,
        was_only_replica: false,
        is_unaware: false,
    };
    cluster.observers.checkers.acks.on_power_loss(key.clone(), loss);
    assert_eq!(check(&cluster), None, "what a power loss took it had had");
}

#[test]
fn detects_incomplete_copy_stage() {
    let mut cluster = cluster();
    cluster.start_add_node("d", 1.0).unwrap();
    while cluster.ring_change().is_some_and(|(stage, _)| stage != "copying") {
        assert!(cluster.step());
    }
    // As if it were over, for a watcher who has seen nothing of it.
    let mut record = cluster.world.topology.record().clone();
    record.epoch = record.epoch.next();
    record.change = record.change.map(|(_, next)| (Stage::ReadBoth, next));
    cluster.observers.checkers.on_committed(&cluster.world, A, &Topology::new(record));
    let mut found = caught(&cluster);
    found.dedup();
    assert_eq!(found, ["ELECT-1", "MOVE-4", "MOVE-2"], "no voter has accepted it, and no owner is fenced");
}

#[test]
fn crashed_joiner_copies_count_if_durable() {
    let mut cluster = cluster();
    cluster.start_add_node("d", 1.0).unwrap();
    let mut to_copy = Vec::new();
    while cluster.ring_change().is_none_or(|(stage, _)| stage != "reading both") {
        to_copy.clone_from(&cluster.observers.checkers.watcher.as_ref().unwrap().to_copy);
        assert!(cluster.step());
    }
    let topology = Arc::clone(&cluster.world.topology);
    let again = |cluster: &mut Cluster| {
        let watcher = cluster.observers.checkers.watcher.as_mut().unwrap();
        watcher.to_copy.clone_from(&to_copy);
        let findings = watcher.on_stage(&cluster.world, &cluster.observers.checkers.acks, &topology);
        cluster.observers.checkers.violations.report(&cluster.world, findings);
        caught(cluster).len()
    };
    cluster.power_loss("d").unwrap();
    assert_eq!(again(&mut cluster), 0);
    cluster.world.dir.disk_of("d").remove_dir_all("d").unwrap();
    assert!(again(&mut cluster) > 0);
}

#[test]
fn detects_invalid_topology_sequence() {
    let mut cluster = cluster();
    let mut record = cluster.world.topology.record().clone();
    record.members.pop();
    cluster.observers.checkers.on_committed(&cluster.world, A, &Topology::new(record.clone()));
    record.epoch = record.epoch.next();
    cluster.observers.checkers.on_committed(&cluster.world, A, &Topology::new(record.clone()));
    assert_eq!(caught(&cluster), ["ELECT-1", "ELECT-1", "MOVE-4"], "no voter has accepted the second");
    record.epoch = record.epoch.next();
    let fence = Request::Fence { topology: Arc::new(Topology::new(record)) };
    cluster.world.nodes.get(&B).unwrap().process.as_ref().unwrap().replica().stage(cluster.world.now, &fence).unwrap();
    cluster.observers.checkers.after_event(&cluster.world, B, false);
    assert_eq!(caught(&cluster), ["ELECT-1", "ELECT-1", "MOVE-4", "RING-7"]);
}

#[test]
fn detects_acknowledged_write_without_copies() {
    let mut cluster = cluster();
    cluster.start_add_node("d", 1.0).unwrap();
    while cluster.world.topology.stage().is_none() {
        cluster.step();
    }
    let id = cluster.start_put(b"7", b"again", &RequestOptions::default()).unwrap();
    while cluster.take_answer(id).is_none() {
        cluster.step();
        for node in cluster.world.nodes.values() {
            let store = node.process.as_ref().unwrap().replica().store();
            store.discard(store.epoch(), &[TokenRange::ALL]).unwrap();
        }
    }
    assert!(caught(&cluster).contains(&"MOVE-1"), "{:?}", caught(&cluster));
}

#[test]
fn detects_drop_before_transfer() {
    let mut cluster = cluster();
    let discard = Request::Discard { epoch: cluster.world.topology.epoch(), ranges: Arc::from([TokenRange::ALL]) };
    cluster.observers.checkers.before_request(&cluster.world, A, &discard);
    assert_eq!(caught(&cluster), Vec::<&str>::new(), "all have what is theirs");
    let replica = cluster.world.nodes.get(&B).unwrap().process.as_ref().unwrap().replica();
    replica.store().discard(cluster.world.topology.epoch(), &[TokenRange::ALL]).unwrap();
    replica.commit(Durability::Synced).unwrap();
    cluster.observers.checkers.before_request(&cluster.world, A, &discard);
    assert!(caught(&cluster).iter().all(|found| *found == "MOVE-3") && !caught(&cluster).is_empty());
}

#[test]
fn detects_stale_quorum_read() {
    let mut cluster = cluster();
    let key = Key::new(&b"3"[..]).unwrap();
    let ask = |cluster: &mut Cluster, found| {
        cluster.observers.checkers.on_request(&cluster.world, crate::cluster::OperationId(9_999), &key, Level::Quorum);
        cluster.observers.checkers.on_found(&cluster.world, crate::cluster::OperationId(9_999), A, &key, found);
    };
    let held = cluster.observers.checkers.acks.get(&key).and_then(|account| account.acked.as_ref()).unwrap().version;
    ask(&mut cluster, Some(held));
    assert_eq!(caught(&cluster), Vec::<&str>::new());
    ask(&mut cluster, Some(Version { time: Time(held.time.0 - 1), ..held }));
    ask(&mut cluster, None);
    assert_eq!(caught(&cluster), ["KV-3", "KV-3"]);
    cluster.delete(b"3", &RequestOptions::default()).unwrap();
    ask(&mut cluster, None);
    assert_eq!(caught(&cluster).len(), 2, "what is deleted need not be found");
    // A read that begins after a deletion and ends after the next put may have come between them.
    cluster.observers.checkers.on_request(&cluster.world, crate::cluster::OperationId(9_999), &key, Level::Quorum);
    cluster.put(b"3", b"again", &RequestOptions::default()).unwrap();
    cluster.observers.checkers.on_found(&cluster.world, crate::cluster::OperationId(9_999), A, &key, None);
    assert_eq!(caught(&cluster).len(), 2);
}

#[test]
fn detects_version_regression() {
    let mut cluster = cluster();
    let key = Key::new(&b"3"[..]).unwrap();
    let epoch = cluster.world.topology.epoch();
    let held = cluster.observers.checkers.acks.get(&key).and_then(|account| account.acked.as_ref()).unwrap().version;
    let entry = crate::types::Entry::new(None, held, None);
    let request = Request::Put { epoch, key: key.clone(), entry, origin: crate::protocol::message::Origin::Client };
    let node = *cluster.world.topology.replicas(key.token()).as_slice().first().unwrap();
    let envelope = Envelope {
        from: A,
        run: RunId(0),
        log: None,
        future: None,
        to: node,
        request_id: RequestId::Agent,
        body: Body::Request(request),
    };
    let incoming = cluster.observers.checkers.before_merge(&cluster.world, &envelope);
    assert_eq!(caught(&cluster), ["KV-4"], "that version is no tombstone");
    cluster.world.process(node).unwrap().replica().store().discard(epoch, &[TokenRange::ALL]).unwrap();
    cluster.observers.checkers.after_merge(&cluster.world, node, (A, RequestId::Agent), incoming);
    assert_eq!(caught(&cluster), ["KV-4", "KV-9"]);
}

/// A delete is durable even if its tombstone is purged before the client gets the answer.
#[test]
fn early_tombstone_purge_is_not_violation() {
    let mut cluster = cluster();
    let id = cluster.start_delete(b"3", &RequestOptions::default()).unwrap();
    let key = Key::new(&b"3"[..]).unwrap();
    // Every replica has it, and a floor above it, when the coordinator hears of the second.
    while cluster
        .observers
        .checkers
        .acks
        .get(&key)
        .is_some_and(|account| account.acked.as_ref().is_some_and(|told| !told.is_tombstone))
    {
        for node in cluster.world.nodes.values() {
            let store = node.process.as_ref().unwrap().replica().store();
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

/// A pending topology also needs a majority of its own voters. Nodes that have accepted it cannot elect a leader
/// without one.
#[test]
fn election_waits_for_incoming_voters() {
    let (mut cluster, _) =
        Cluster::open(ClusterConfig { nodes: 5, ..ClusterConfig::default() }, Backing::Memory).unwrap();
    cluster.watch(true);
    await_leader(&mut cluster).unwrap();
    let leader = cluster.world.ready_leader().unwrap();
    let label = cluster.world.label(leader);
    cluster.start_remove_node(&label, false).unwrap();
    while cluster.ring_change().is_some_and(|(stage, _)| stage != "retiring") {
        assert!(cluster.step());
    }
    let others = cluster.world.nodes.keys().copied().filter(|node| *node != leader).collect::<Vec<_>>();
    for node in &others[..2] {
        cluster.kill(&cluster.world.label(*node)).unwrap();
    }
    cluster.advance(Time(3 * ELECTION_BOUND.0));
    assert!(cluster.world.missing_voters().is_empty(), "three of five are up");
    assert_eq!(caught(&cluster), [""; 0]);
    cluster.restart(&cluster.world.label(others[0])).unwrap();
    cluster.advance(Time(3 * ELECTION_BOUND.0));
    assert!(cluster.world.ready_leader().is_some() && cluster.ring_change().is_none());
}

/// Once every owner has the tombstone, a power loss may leave no trace of the key.
#[test]
fn restart_check_skips_purged_keys() {
    let config = ClusterConfig { nodes: 2, sync: SyncPolicy::Always, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.watch(true);
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    cluster.put(b"a", b"1", &all).unwrap();
    cluster.delete(b"a", &all).unwrap();
    cluster.repair().unwrap();
    cluster.advance(Time(5_000_000));
    let key = |name: &[u8]| Key::new(name).unwrap();
    let deleted = cluster.observers.checkers.acks.get(&key(b"a")).unwrap().acked.clone().unwrap();
    assert!(
        cluster
            .world
            .nodes
            .get(&A)
            .unwrap()
            .process
            .as_ref()
            .unwrap()
            .replica()
            .knows_deleted(&key(b"a"), deleted.version)
            .is_some()
    );
    cluster.observers.checkers.on_restart(&cluster.world, A, false);
    assert_eq!(caught(&cluster), [""; 0]);
    cluster.put(b"b", b"1", &all).unwrap();
    cluster
        .world
        .process(A)
        .unwrap()
        .replica()
        .store()
        .discard(cluster.world.topology.epoch(), &[TokenRange::ALL])
        .unwrap();
    cluster.observers.checkers.on_restart(&cluster.world, A, false);
    assert_eq!(caught(&cluster), ["KV-2"]);
}

#[test]
fn detects_non_quorum_read_with_replicas_down() {
    let mut cluster = cluster();
    let (key, now) = (Key::new(&b"0"[..]).unwrap(), cluster.world.time_at(A));
    let request = ClientRequest { key, op: ClientOp::Get, level: Level::Three, deadline: Time::NEVER };
    let (node, mut outputs) = (&mut cluster.world.process_mut(A).unwrap().node, Vec::new());
    node.request(&now, OperationId(99), request);
    node.swap_outputs(&mut outputs);
    let Some(NodeOutput::Answer(mut answer)) = outputs.pop() else { panic!("two copies are not three") };
    (answer.level, answer.planned.epoch) = (Level::Quorum, cluster.world.topology.epoch());
    ["a", "b", "c"].into_iter().for_each(|node| cluster.kill(node).unwrap());
    let written = cluster.observers.checkers.acks.due(&answer.key).unwrap();
    cluster.observers.checkers.on_returned(&cluster.world, A, &answer, written);
    assert_eq!(caught(&cluster), [""; 0]);
    cluster.observers.checkers.on_returned(&cluster.world, A, &answer, Version::MAX);
    assert_eq!(caught(&cluster), ["KV-5"]);
}

#[test]
fn detects_log_stop_without_fault() {
    let mut cluster = cluster();
    cluster.world.process(A).unwrap().replica().store().stop("a", &std::io::Error::other("for no reason"));
    assert_eq!(cluster.check().violations, ["WAL-6 a: had no disk fault: found a stopped log, expected a working one"]);
}

#[test]
fn forced_removal_excuses_only_held_keys() {
    let mut cluster = cluster();
    cluster.observers.checkers.on_forced_removal(&cluster.world, &[A], &BTreeMap::new());
    assert_eq!(caught(&cluster), [""; 0], "it once had every key");
    cluster.observers.checkers.on_forced_removal(&cluster.world, &[NodeId(3)], &BTreeMap::new());
    assert_eq!(caught(&cluster), ["KV-1"]);
}

/// The joining node confirms a put after the client's answer, and that arrives after its join has aborted.
#[test]
fn aborted_joiner_is_not_holder() {
    let (mut cluster, _) =
        Cluster::open(ClusterConfig { nodes: 2, ..ClusterConfig::default() }, Backing::Memory).unwrap();
    cluster.start_add_node("joiner", 1.0).unwrap();
    while cluster.world.topology_at(NodeId(3)).is_some_and(|topology| topology.stage().is_none()) {
        assert!(cluster.step());
    }
    let effect = TrapEffect::Delay(Time(900_000));
    cluster.set_trap(Trap { node: "joiner".to_owned(), message: "stored", nth: 1, effect }).unwrap();
    cluster.put(b"a", b"1", &RequestOptions::default()).unwrap();
    cluster.advance(Time(2_000));
    cluster.kill("joiner").unwrap();
    cluster.advance(Time(3_000_000));
    let write = cluster.observers.checkers.acks.newest(&Key::new(&b"a"[..]).unwrap()).unwrap();
    assert!(cluster.world.members().len() == 2 && !write.confirmed().contains(NodeId(3)), "{:?}", write.confirmed());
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
    assert_eq!(cluster.linearizable_since(), cluster.now().plus(Time(500_000)));

    cluster.observers.checkers.on_damage(A);
    assert_eq!(cluster.linearizable_since(), Time::NEVER);
}

#[test]
fn forced_removal_must_copy_from_survivors() {
    let (mut cluster, _) =
        Cluster::open(ClusterConfig { nodes: 4, ..ClusterConfig::default() }, Backing::Memory).unwrap();
    cluster.watch(true);
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    for key in 0..20_u8 {
        cluster.put(&[key], b"value", &all).unwrap();
    }
    cluster.kill("node4").unwrap();
    cluster.advance(Time(10_000_000));
    cluster.remove_node("node4", true).unwrap();
    assert!(cluster.observers.checkers.watcher.as_ref().unwrap().moves.copied > 5);
}
