//! Each test plants a fault that a check must find.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use kvsim_core::protocol::election::HardState;
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::message::{Origin, Request};
use kvsim_core::protocol::operation::NodeList;
use kvsim_core::protocol::ring_change::SILENCE_TIMEOUT;
use kvsim_core::ring::Ring;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::storage::directory::LockedDir;
use kvsim_core::storage::disk::{FaultyDisk, MemoryDisk, ReadFault};
use kvsim_core::storage::store::Store;
use kvsim_core::storage::wal::WalRecovery;
use kvsim_core::types::{Duration, Entry, Key, Level, NodeId, RunId, Time, TokenRange, Version};

use crate::api::stats::OpStatus;
use crate::api::{HealScope, MessageKind, OperationKind, RequestOptions};
use crate::check::ack_history::AckedWrite;
use crate::check::truth::{is_gone, is_well};
use crate::cluster::{Backing, Cluster, ClusterConfig, Purpose, Trap, TrapEffect, TrapEvent};
use crate::world::network::Traffic;
use crate::world::observation::{Observation, Sink};

fn cluster() -> Cluster {
    cluster_on(Backing::Memory)
}

fn cluster_on(backing: Backing) -> Cluster {
    cluster_with(ClusterConfig { replicas: 2, vnodes: 16, ..ClusterConfig::default() }, backing)
}

fn cluster_with(config: ClusterConfig, backing: Backing) -> Cluster {
    let (mut cluster, _) = Cluster::open(config, backing).unwrap();
    for name in ["a", "b", "c"] {
        cluster.add_node(name, 1.0).unwrap();
    }
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    for key in 0..20 {
        cluster.put(key.to_string(), "value", &all).unwrap();
    }
    assert_eq!(cluster.check().violations, []);
    cluster
}

fn key() -> Key {
    Key::new(*b"7").unwrap()
}

fn store(cluster: &Cluster, id: NodeId) -> &Store {
    cluster.world.hosts.get(id).unwrap().process.as_ref().unwrap().replica().store()
}

fn owners(cluster: &Cluster) -> Vec<NodeId> {
    cluster.world.topology.replicas(key().token()).as_slice().to_vec()
}

fn stranger(cluster: &Cluster) -> NodeId {
    let owners = owners(cluster);
    cluster.world.hosts.ids().copied().find(|id| !owners.contains(id)).unwrap()
}

fn entry(cluster: &Cluster, value: &str) -> Entry {
    let version = Version {
        time: cluster.world.now + Duration::from_micros(1),
        coordinator: NodeId(1),
        counter: 0,
    };
    Entry::new(Some(Arc::from(value.as_bytes())), version, None)
}

fn forget(cluster: &Cluster, id: NodeId) {
    let range = TokenRange { first: key().token(), last: key().token() };
    store(cluster, id).discard(cluster.world.topology.epoch(), &[range]).unwrap();
}

/// The invariants that are violated.
fn found(cluster: &mut Cluster) -> Vec<String> {
    let mut names: Vec<String> = cluster
        .check()
        .violations
        .iter()
        .map(|violation| violation.invariant.name().to_owned())
        .collect();
    names.sort_unstable();
    names.dedup();
    names
}

#[test]
fn detects_misplaced_copy() {
    let mut cluster = cluster();
    let (at, entry) = (stranger(&cluster), entry(&cluster, "value"));
    cluster.observers.checkers.acks.on_write(&key(), &entry);
    store(&cluster, at).put(cluster.world.topology.epoch(), &key(), &entry).unwrap();
    assert_eq!(found(&mut cluster), ["MOVE-6"]);
    cluster.kill(&cluster.world.hosts.name(owners(&cluster)[0])).unwrap();
    assert_eq!(found(&mut cluster), ["MOVE-6"], "a node that is down is no excuse");
}

#[test]
fn detects_missing_copy_and_lost_key() {
    let mut cluster = cluster();
    let owners = owners(&cluster);
    forget(&cluster, owners[0]);
    assert_eq!(found(&mut cluster), ["MOVE-6"]);
    forget(&cluster, owners[1]);
    assert_eq!(found(&mut cluster), ["KV-1", "MOVE-6"]);
    let name = cluster.world.hosts.name(stranger(&cluster));
    cluster.kill(&name).unwrap();
    assert_eq!(found(&mut cluster), ["KV-1", "MOVE-6"], "a node that never had it is no excuse");
    let name = cluster.world.hosts.name(owners[0]);
    cluster.kill(&name).unwrap();
    assert!(!found(&mut cluster).contains(&"KV-1".to_owned()), "one that may have it is");
    assert!(cluster.check().notes.iter().any(|note| note.contains("only on nodes that are down")));
}

#[test]
fn detects_unwritten_value() {
    let mut cluster = cluster();
    let (at, entry) = (owners(&cluster)[0], entry(&cluster, "forged"));
    store(&cluster, at).put(cluster.world.topology.epoch(), &key(), &entry).unwrap();
    assert_eq!(found(&mut cluster), ["KV-4"]);
}

#[test]
fn detects_value_with_wrong_version() {
    let mut cluster = cluster();
    let (at, entry) = (owners(&cluster)[0], entry(&cluster, "value"));
    store(&cluster, at).put(cluster.world.topology.epoch(), &key(), &entry).unwrap();
    assert_eq!(found(&mut cluster), ["KV-4"]);
}

#[test]
fn detects_resurrected_key() {
    let mut cluster = cluster();
    cluster
        .delete("7", &RequestOptions { level: Some(Level::All), ..RequestOptions::default() })
        .unwrap();
    let old = Version { time: Time(1), coordinator: NodeId(1), counter: 0 };

    for at in owners(&cluster) {
        forget(&cluster, at);
    }
    assert_eq!(
        found(&mut cluster),
        Vec::<String>::new(),
        "a tombstone may go when nothing older is left"
    );

    let entry = Entry { version: old, ..entry(&cluster, "value") };
    cluster.observers.checkers.acks.on_write(&key(), &entry);
    let at = owners(&cluster)[0];
    store(&cluster, at).put(cluster.world.topology.epoch(), &key(), &entry).unwrap();
    assert_eq!(found(&mut cluster), ["KV-1", "KV-7"]);
}

#[test]
fn detects_epoch_mismatch() {
    let mut cluster = cluster();
    let mut record = cluster.world.topology.record().clone();
    record.epoch = record.epoch.next();
    let topology = Arc::new(Topology::new(record));
    let replica = cluster.world.hosts.get(NodeId(2)).unwrap().process.as_ref().unwrap().replica();
    replica.stage(cluster.world.now, &Request::Fence { topology }).unwrap();
    assert_eq!(found(&mut cluster), ["RING-7"]);
}

#[test]
fn detects_ring_mismatch() {
    let mut cluster = cluster();
    let mut record = cluster.world.topology.record().clone();
    record.members.pop();
    cluster.world.topology = Arc::new(Topology::new(record));
    let found = found(&mut cluster);
    assert!(found.contains(&"RING-7".to_owned()), "{found:?}");
    assert!(found.contains(&"MOVE-6".to_owned()), "{found:?}");
}

#[test]
fn detects_inconsistent_counters() {
    let mut cluster = cluster();
    cluster.world.network.send(NodeId(1), NodeId(2), Traffic::Data);
    assert_eq!(found(&mut cluster), ["STAT-1"], "a message that is nowhere");

    let mut cluster = self::cluster();
    cluster.world.network.count_delivered();
    assert_eq!(found(&mut cluster), ["STAT-1"], "a message that was never sent");

    let mut cluster = self::cluster();
    cluster.observers.checkers.processes.get_mut(&NodeId(1)).unwrap().values_read += 1;
    assert_eq!(found(&mut cluster), ["STAT-1"], "a read that no store has seen");

    let mut cluster = self::cluster();
    cluster.observers.metrics.ended(
        Some(NodeId(1)),
        OperationKind::Get,
        OpStatus::Ok,
        Duration::from_micros(1),
    );
    assert_eq!(found(&mut cluster), ["STAT-1"], "an operation of one node and not of the cluster");
}

#[test]
fn detects_unreadable_log() {
    let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let mut cluster =
        cluster_on(Backing::Disk(Arc::clone(&disk) as Arc<dyn kvsim_core::storage::disk::Disk>));
    disk.fail_reads(ReadFault::Error);
    let violations: Vec<_> = cluster.check().violations.iter().map(ToString::to_string).collect();
    assert!(violations.iter().any(|violation| violation.starts_with("WAL-3 a")), "{violations:?}");
    assert!(
        violations
            .iter()
            .any(|violation| violation.starts_with("MOVE-6 a: reads its keys: found an error")),
        "{violations:?}"
    );
}

/// What is done to a data directory behind the back of the session that has it open.
type Damage = fn(&Path);

const SEGMENT: &str = "b/00000000000000000001.wal";

/// Damage that the next start would reject is found while the files are open. Each case lists the
/// words that its violation must contain.
#[test]
fn detects_externally_modified_files() {
    let cases: [(&str, &[&str], Damage); 14] = [
        ("a segment removed", &["WAL-3 b:", SEGMENT, "is missing"], |at| {
            fs::remove_file(at.join(SEGMENT)).unwrap()
        }),
        ("a segment renamed", &["WAL-3 b:", SEGMENT, "is missing"], |at| {
            fs::rename(at.join(SEGMENT), at.join("b/00000000000000000002.wal")).unwrap();
        }),
        ("a segment renamed to nonsense", &["WAL-3 b:", "b/old"], |at| {
            fs::rename(at.join(SEGMENT), at.join("b/old")).unwrap();
        }),
        ("a further segment", &["WAL-3 b:", "no such segment"], |at| {
            fs::copy(at.join(SEGMENT), at.join("b/00000000000000009999.wal")).unwrap();
        }),
        ("marked as removed", &["WAL-3 b:", "as removed"], |at| {
            fs::write(at.join("b/REMOVED"), "").unwrap()
        }),
        ("a shorter copy", &["WAL-3 b:", SEGMENT, "bytes"], |at| {
            replace(&at.join(SEGMENT), |bytes| bytes.truncate(200))
        }),
        ("no header", &["WAL-3 b:", SEGMENT, "header"], |at| {
            replace(&at.join(SEGMENT), |bytes| bytes.truncate(10))
        }),
        ("a longer copy", &["WAL-3 b:", SEGMENT, "bytes"], |at| {
            replace(&at.join(SEGMENT), |bytes| bytes.push(0))
        }),
        ("a flipped bit in the header", &["WAL-3 b:", SEGMENT, "header"], |at| {
            replace(&at.join(SEGMENT), |bytes| bytes[20] ^= 1)
        }),
        ("a flipped bit in a record", &["WAL-3 b:", SEGMENT], |at| {
            replace(&at.join(SEGMENT), |bytes| bytes[200] ^= 1)
        }),
        ("another node's segment", &["WAL-3 b:", SEGMENT, "KV-E105"], |at| {
            fs::remove_file(at.join(SEGMENT)).unwrap();
            fs::copy(at.join("a/00000000000000000001.wal"), at.join(SEGMENT)).unwrap();
        }),
        ("the node's directory removed", &["WAL-3 b:", SEGMENT, "is missing"], |at| {
            fs::remove_dir_all(at.join("b")).unwrap()
        }),
        ("FORMAT removed", &["FILE-1", "FORMAT"], |at| fs::remove_file(at.join("FORMAT")).unwrap()),
        ("FORMAT of another directory", &["FILE-1", "FORMAT"], |at| {
            let other = tempfile::tempdir().unwrap();
            drop(on_files(other.path(), 2));
            fs::copy(other.path().join("FORMAT"), at.join("FORMAT")).unwrap();
        }),
    ];

    for (case, words, damage) in cases {
        let root = tempfile::tempdir().unwrap();
        let mut cluster = on_files(root.path(), 1);
        damage(root.path());
        let violations: Vec<_> =
            cluster.check().violations.iter().map(ToString::to_string).collect();
        let named = |found: &String| words.iter().all(|word| found.contains(word));
        assert!(!violations.is_empty(), "{case}: {violations:?}");
        assert!(violations.iter().all(named), "{case}: {violations:?}");
    }
}

/// A staged write is in no file until its commit.
#[test]
fn staged_writes_are_not_reported_missing() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = on_files(root.path(), 1);
    let options = RequestOptions::default();
    for key in 0..20 {
        cluster.start_put(key.to_string(), "another", &options).unwrap();
        cluster.step();
    }
    assert_eq!(cluster.check().violations, []);
}

/// Three nodes with data in `path`.
fn on_files(path: &Path, seed: u64) -> Cluster {
    let locked = LockedDir::lock(path).unwrap();
    let backing = Backing::Directory {
        locked,
        replicas: None,
        vnodes: None,
        new_uid: seed,
        purpose: Purpose::Session,
    };
    cluster_with(
        ClusterConfig { replicas: 2, vnodes: 16, seed, ..ClusterConfig::default() },
        backing,
    )
}

/// Puts another file of the same name in the place of `path`.
fn replace(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::remove_file(path).unwrap();
    fs::write(path, bytes).unwrap();
}

#[test]
fn detects_forgotten_hard_state() {
    let mut cluster = cluster();
    let ballot = HardState { term: 99, ..HardState::default() };
    for id in [NodeId(1), NodeId(2), NodeId(3)] {
        store(&cluster, id).log_ballot(&ballot.encode()).unwrap();
        store(&cluster, id).sync().unwrap();
    }
    assert_eq!(found(&mut cluster), ["ELECT-2"]);

    let ballot = HardState::default();
    for id in [NodeId(1), NodeId(2), NodeId(3)] {
        store(&cluster, id).log_ballot(&ballot.encode()).unwrap();
        store(&cluster, id).sync().unwrap();
    }
    assert_eq!(found(&mut cluster), ["ELECT-1"], "nobody's disk knows of the leader's term");

    for id in [NodeId(1), NodeId(2), NodeId(3)] {
        cluster.world.hosts.note_disk_damage(id);
        cluster.world.hosts.note_restart(id, false);
    }
    assert_eq!(
        found(&mut cluster),
        Vec::<String>::new(),
        "damaged disks have lost it, and no program could have noticed"
    );
}

#[test]
fn detects_live_node_marked_dead() {
    let mut cluster = cluster();
    let process = cluster.world.hosts.take_process(NodeId(3)).unwrap();
    cluster.advance(Duration::from_secs(60));
    cluster.world.hosts.start(NodeId(3), process.node, &WalRecovery::default(), process.started);
    assert!(found(&mut cluster).contains(&"MEM-2".to_owned()));
}

#[test]
fn non_member_need_not_detect_deaths() {
    let mut cluster = cluster();
    let (a, b) = (NodeId(1), NodeId(2));
    cluster.kill("b").unwrap();
    cluster.advance(Duration::from_secs(30));
    assert!(is_gone(&cluster.world, a, b));
    let mut record = cluster.world.topology.record().clone();
    record.members.retain(|member| member.id != a);
    cluster.world.topology = Arc::new(Topology::new(record));
    assert!(!is_gone(&cluster.world, a, b));
}

#[test]
fn detects_accepted_corrupt_gossip() {
    let mut cluster = cluster();
    cluster.observers.checkers.processes.get_mut(&NodeId(1)).unwrap().corrupt_messages += 1;
    assert_eq!(found(&mut cluster), ["MEM-5"]);
}

#[test]
fn detects_ring_change_without_stages() {
    let mut cluster = cluster();
    let mut record = cluster.world.topology.record().clone();
    record.epoch = record.epoch.next();
    record.members.pop();
    cluster.world.topology = Arc::new(Topology::new(record));
    assert!(found(&mut cluster).contains(&"MOVE-4".to_owned()));
}

/// The ring changes, and has come to `stage`: a key that moves, its old owners, and the joiner that
/// gains it.
fn joining(stage: Stage) -> (Cluster, Key, Vec<NodeId>, NodeId) {
    let mut cluster = cluster();
    cluster.start_add_node("d", 1.0).unwrap();
    while cluster.world.topology.stage() != Some(stage) {
        assert!(cluster.step());
        assert_eq!(found(&mut cluster), Vec::<String>::new());
    }
    let record = cluster.world.topology.record();
    let (_, members) = record.change.as_ref().unwrap();
    let next = Ring::from_members(members, record.replicas);
    let joiner = *cluster.world.hosts.ids().last().unwrap();
    let mut keys = (0..20).map(|n: u32| Key::new(n.to_string()).unwrap());
    let key = keys.find(|key| next.owners(key.token()).contains(joiner)).unwrap();
    let old = cluster.world.topology.ring().owners(key.token()).as_slice().to_vec();
    (cluster, key, old, joiner)
}

fn forget_key(cluster: &Cluster, node: NodeId, key: &Key) {
    let range = TokenRange { first: key.token(), last: key.token() };
    store(cluster, node).discard(store(cluster, node).epoch(), &[range]).unwrap();
}

#[test]
fn detects_write_confirmed_only_by_old_ring() {
    let (mut cluster, key, old, _) = joining(Stage::Fencing);
    let entry = entry(&cluster, "value");
    let old: NodeList = old.into_iter().collect();
    cluster.observers.checkers.acks.on_write(&key, &entry);
    for node in old.as_slice() {
        store(&cluster, *node).put(store(&cluster, *node).epoch(), &key, &entry).unwrap();
    }
    let mut told = AckedWrite::new(&entry, old, old);

    cluster.observers.checkers.acks.acknowledged(&key, told.clone());
    assert_eq!(
        found(&mut cluster),
        Vec::<String>::new(),
        "of what recovery found nothing is known"
    );

    told.guarantee = Some((cluster.world.topology.epoch(), Level::Quorum));
    told.version.counter += 1;
    cluster.observers.checkers.acks.acknowledged(&key, told);
    assert!(found(&mut cluster).contains(&"MOVE-1".to_owned()));
}

#[test]
fn detects_missing_copy_on_new_owner() {
    let (mut cluster, key, _, joiner) = joining(Stage::ReadBoth);
    forget_key(&cluster, joiner, &key);
    assert_eq!(found(&mut cluster), ["MOVE-2"]);
}

#[test]
fn detects_early_drop_by_old_owner() {
    let (mut cluster, key, old, _) = joining(Stage::Copying);
    forget_key(&cluster, old[0], &key);
    assert_eq!(found(&mut cluster), ["MOVE-3"]);
}

/// A write of `value` to one replica alone, which the account knows of but no client was told.
fn write_behind(cluster: &mut Cluster, value: &str) -> Entry {
    let (entry, node) = (entry(cluster, value), owners(cluster)[0]);
    cluster.observers.checkers.acks.on_write(&key(), &entry);
    store(cluster, node).absorb(cluster.world.topology.epoch(), &key(), &entry).unwrap();
    entry
}

#[test]
fn detects_divergence_after_repair() {
    let mut cluster = cluster();
    write_behind(&mut cluster, "first");
    assert_eq!(found(&mut cluster), Vec::<String>::new(), "there was no repair yet");
    cluster.advance(Duration::from_secs(2));
    cluster.repair().unwrap();
    assert_eq!(found(&mut cluster), Vec::<String>::new());
    write_behind(&mut cluster, "second");
    assert_eq!(found(&mut cluster), ["REP-2"]);
    cluster.put("7", "third", &RequestOptions::default()).unwrap();
    write_behind(&mut cluster, "fourth");
    assert_eq!(found(&mut cluster), Vec::<String>::new(), "a client wrote since");
}

#[test]
fn detects_stored_version_of_failed_put() {
    let mut cluster = cluster();
    let entry = write_behind(&mut cluster, "failed");
    cluster.observers.checkers.values.on_failed(entry.version);
    assert_eq!(found(&mut cluster), ["KV-6"]);
}

#[test]
fn duplicate_excuses_only_its_own_put() {
    let mut cluster = cluster();
    let entry = write_behind(&mut cluster, "repeated");
    let version = entry.version;
    let body = Body::Request(Request::Put {
        epoch: cluster.world.topology.epoch(),
        key: key(),
        entry,
        origin: Origin::Client,
    });
    let (from, to) = (NodeId(1), NodeId(2));
    let envelope = Envelope {
        from,
        run: RunId(0),
        wal: None,
        future: None,
        to,
        request_id: RequestId::Agent,
        body,
    };
    cluster.observers.observe(&cluster.world, Observation::Duplicated(&envelope));
    cluster.observers.checkers.values.on_failed(version);
    assert_eq!(found(&mut cluster), [""; 0]);

    cluster.advance(Duration::from_micros(1));
    let other = write_behind(&mut cluster, "failed");
    cluster.observers.checkers.values.on_failed(other.version);
    assert_eq!(found(&mut cluster), ["KV-6"]);
}

/// The joining node confirms a put after the client's answer, and that arrives after its join has
/// aborted.
#[test]
fn aborted_joiner_is_not_holder() {
    let (mut cluster, _) =
        Cluster::open(ClusterConfig { nodes: 2, ..ClusterConfig::default() }, Backing::Memory)
            .unwrap();
    cluster.start_add_node("joiner", 1.0).unwrap();
    while cluster
        .world
        .hosts
        .topology_at(NodeId(3))
        .is_some_and(|topology| topology.stage().is_none())
    {
        assert!(cluster.step());
    }
    // The leader cannot reach the joiner, and gives up 500 ms after the put.
    cluster.partition_one_way(&["node1"], &["joiner"]).unwrap();
    cluster.advance(SILENCE_TIMEOUT - Duration::from_millis(500));
    let effect = TrapEffect::Delay(Duration::from_millis(900));
    cluster
        .rig()
        .set_trap(Trap {
            node: "joiner".to_owned(),
            event: TrapEvent::Message(MessageKind::Stored),
            nth: 1,
            effect,
        })
        .unwrap();

    let options = RequestOptions { via: Some("node2".to_owned()), ..RequestOptions::default() };
    cluster.put("a", "1", &options).unwrap();
    cluster.advance(Duration::from_millis(2));
    assert!(matches!(cluster.peek("joiner", "a"), Some(Some(_))));
    cluster.advance(Duration::from_millis(700));
    assert_eq!(cluster.world.topology.stage(), None);
    cluster.advance(Duration::from_secs(3));

    let write = cluster.observers.checkers.acks.newest(&Key::new(&b"a"[..]).unwrap()).unwrap();
    assert_eq!(cluster.world.ring_members().len(), 2);
    assert!(!write.confirmed().contains(NodeId(3)), "{:?}", write.confirmed());
}

#[test]
fn detects_skew_loss_without_skew() {
    let lose_write = |is_skew_forgotten| {
        let mut cluster = cluster();
        cluster.skew("a", 400_000).unwrap();
        let via =
            |name: &str| RequestOptions { via: Some(name.to_owned()), ..RequestOptions::default() };

        cluster.put("7", "early", &via("a")).unwrap();
        cluster.skew("a", 0).unwrap();
        assert_eq!(
            cluster.world.faults.clocks_right_since(),
            cluster.now() + Duration::from_millis(900)
        );

        if is_skew_forgotten {
            cluster.world.faults.skew_effects_end = cluster.now();
        }
        for name in ["b", "c"] {
            cluster.put("7", "late", &via(name)).unwrap();
        }

        assert!(cluster.observers.checkers.acks.anomalies.lost_to_skew.count > 0);
        found(&mut cluster)
    };

    assert_eq!(lose_write(false), [""; 0]);
    assert_eq!(lose_write(true), ["KV-10"]);
}

/// Each clear goes 500 ms further ahead than the last version from the future.
#[test]
fn clears_prolong_a_skew() {
    let mut cluster =
        cluster_with(ClusterConfig { replicas: 1, ..ClusterConfig::default() }, Backing::Memory);
    let via =
        |name: &str| RequestOptions { via: Some(name.to_owned()), ..RequestOptions::default() };
    cluster.skew("a", 1_000_000).unwrap();
    cluster.put("7", "early", &via("a")).unwrap();
    cluster.skew("a", 0).unwrap();
    (0..2).for_each(|_| _ = cluster.clear_data().unwrap());
    cluster.advance(Duration::from_millis(1_600));
    for name in ["c", "b", "a"] {
        cluster.put("7", name.as_bytes(), &via(name)).unwrap();
    }

    assert!(cluster.world.faults.clocks_right_since() < cluster.now());
    assert!(cluster.observers.checkers.versions_right_since(&cluster.world) > cluster.now());
    assert_eq!(found(&mut cluster), [""; 0]);
}

#[test]
fn detects_misdirected_and_miscounted_hints() {
    let mut cluster = cluster();
    let (entry, stranger) = (entry(&cluster, "kept"), stranger(&cluster));
    let keeper = owners(&cluster)[0];
    let now = cluster.world.now;
    cluster.world.hosts.process_mut(keeper).unwrap().node.hints_mut().keep(
        stranger,
        key(),
        entry,
        (kvsim_core::protocol::envelope::TaskId(0), 0),
        now,
    );
    assert_eq!(found(&mut cluster), ["HINT-2"]);
    cluster.observers.metrics.hints_of_gone.created += 1;
    assert_eq!(found(&mut cluster), ["HINT-1", "HINT-2"]);
}

/// node2 is still writing its first incarnation, and cannot vote until that write ends.
#[test]
fn check_waits_for_slow_write_after_heal() {
    let config = ClusterConfig { nodes: 3, vnodes: 8, seed: 251, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.slow("node2", 10_000.0).unwrap();
    cluster.advance(Duration::SECOND);
    cluster.kill("node1").unwrap();
    cluster.heal(HealScope::All);
    cluster.advance(Duration::from_secs(5));
    assert!(cluster.inspect().leader().leader.is_none(), "a disk that is slow enough to have none");
    assert_eq!(cluster.check().violations, []);
    cluster.advance(Duration::from_secs(60));
    assert!(cluster.inspect().leader().leader.is_some());
    assert_eq!(cluster.check().violations, []);
}

/// MEM-2: a joiner whose join has aborted runs on if no leader ends that change. It gets no gossip.
#[test]
fn removed_node_may_keep_old_view() {
    let mut cluster = cluster();
    cluster.advance(Duration::from_secs(30));
    let (removed, member) = (NodeId(3), NodeId(1));
    assert!(is_well(&cluster.world, removed, member));

    let mut record = cluster.world.topology.record().clone();
    record.members.retain(|it| it.id != removed);
    cluster.world.topology = Arc::new(Topology::new(record));
    assert!(!is_well(&cluster.world, removed, member));
}
