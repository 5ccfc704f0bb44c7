//! Operations and ring changes on real replicas in memory.

use std::sync::Arc;

use super::*;
use crate::protocol::message::{Origin, Request};
use crate::protocol::operation::{FailureReason, Outcome, Unavailable};
use crate::protocol::ring_change::{Change, ChangeOutcome, ChangeStep, RingChange};
use crate::ring::Member;
use crate::ring::topology::{Stage, TopologyCache, TopologyRecord};
use crate::storage::cache::CacheLimit;
use crate::storage::disk::{FaultyDisk, MemoryDisk};
use crate::storage::store::StoreOptions;
use crate::storage::wal::{SyncPolicy, WalOptions};
use crate::types::{CacheMode, Duration, Entry, Key, Level, Time, Value, Version};

/// Nodes 1, 2 and so on, each on a disk of its own.
struct Cluster {
    driver: InlineDriver,
    disks: Vec<Arc<FaultyDisk>>,
}

impl Cluster {
    fn new(nodes: usize) -> Cluster {
        let mut cluster = Cluster {
            driver: InlineDriver::new(Arc::new(Topology::empty(3, 16))),
            disks: Vec::new(),
        };
        for _ in 0..nodes {
            assert!(matches!(cluster.add(), ChangeOutcome::Complete(_)));
        }
        cluster
    }

    fn add(&mut self) -> ChangeOutcome {
        let joiner = self.open();
        self.change(Change::Add(joiner)).unwrap()
    }

    /// Opens a node that has not joined yet.
    fn open(&mut self) -> Member {
        let topology = self.driver.topology().clone();
        let id = topology.record().next_node;
        let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
        let wal = WalOptions { sync: SyncPolicy::Never, ..WalOptions::default() };
        let options = StoreOptions { wal, cache: CacheLimit::Entries(100), shards: 4 };
        let name = format!("node{}", id.0);
        let home = Arc::clone(&disk) as Arc<dyn crate::storage::disk::Disk>;
        let (replica, _) = Replica::open(
            home,
            id,
            &name,
            1,
            options,
            Arc::clone(&topology),
            &mut TopologyCache::default(),
        )
        .unwrap();
        self.disks.push(disk);
        self.driver.insert(Arc::new(replica));
        Member::new(id, name, 16)
    }

    fn change(&self, change: Change) -> Result<ChangeOutcome, NodeId> {
        let topology = self.driver.topology().clone();
        self.driver.change(RingChange::new(topology, change, self.driver.clock().now()), |_| ())
    }

    fn steps(&self) -> Vec<u64> {
        self.disks.iter().map(|disk| disk.steps()).collect()
    }

    fn run_put(&self, key: Key, entry: Entry, level: Level) -> Result<Outcome, Unavailable> {
        let mut op = self.driver.start_put(key, entry, level)?;
        self.driver.run(std::slice::from_mut(&mut op));
        op.take_outcome()
    }

    fn get(&self, name: &str, level: Level) -> Result<Outcome, Unavailable> {
        let mut op = self.driver.start_get(key(name), level, CacheMode::Fill)?;
        self.driver.run(std::slice::from_mut(&mut op));
        op.take_outcome()
    }

    fn put(&self, name: &str, level: Level) -> Result<Outcome, Unavailable> {
        self.run_put(key(name), self.entry(), level)
    }

    fn entry(&self) -> Entry {
        Entry::new(Some(Value::from(&b"value"[..])), self.driver.clock().version(), None)
    }

    fn reads(&self, name: &str, level: Level) -> bool {
        match self.get(name, level) {
            Ok(Outcome::Found { entry, .. }) => entry.is_some(),
            other => panic!("{other:?}"),
        }
    }
}

fn key(name: &str) -> Key {
    Key::new(name.as_bytes()).unwrap()
}

#[test]
fn batch_commits_each_log_once() {
    let cluster = Cluster::new(3);
    let before = cluster.steps();
    let puts = (0..100)
        .map(|i| cluster.driver.start_put(key(&format!("key{i}")), cluster.entry(), Level::Quorum));
    let mut ops: Vec<RunningOp> = puts.map(Result::unwrap).collect();
    assert_eq!(cluster.steps(), before, "nothing is written before it is run");
    cluster.driver.run(&mut ops);
    assert!(ops.into_iter().all(|mut op| matches!(op.take_outcome(), Ok(Outcome::Stored { .. }))));
    let after: Vec<u64> = before.iter().map(|steps| steps + 1).collect();
    assert_eq!(cluster.steps(), after, "100 puts on three logs are three writes");
    assert!((0..100).all(|i| cluster.reads(&format!("key{i}"), Level::All)));
    assert_eq!(cluster.steps(), after, "reads write nothing");
}

#[test]
fn ack_waits_for_commit() {
    let cluster = Cluster::new(3);
    for disk in &cluster.disks {
        disk.set_room(Some(0));
    }
    let Ok(Outcome::Indeterminate(shortfall)) = cluster.put("key", Level::One) else {
        panic!("acknowledged without a place on any disk");
    };
    assert!(shortfall.acks.is_empty());
    assert!(
        shortfall.missing.iter().all(|(_, why)| *why == FailureReason::ReadOnly),
        "{shortfall:?}"
    );
}

#[test]
fn failed_log_costs_one_ack() {
    let cluster = Cluster::new(3);
    cluster.disks[1].set_room(Some(0));
    assert!(matches!(cluster.put("key", Level::Quorum), Ok(Outcome::Stored { .. })));
    let Ok(Outcome::Indeterminate(shortfall)) = cluster.put("key", Level::All) else {
        panic!("all of three, with two");
    };
    assert_eq!((shortfall.needed, shortfall.acks.len()), (3, 2));
    assert_eq!(shortfall.missing, [(NodeId(2), FailureReason::ReadOnly)]);
    assert!(cluster.reads("key", Level::Quorum));
}

#[test]
fn gc_of_equal_replicas_skips_comparison() {
    let cluster = Cluster::new(5);
    let tombstone = Entry { value: None, ..cluster.entry() };
    assert!(matches!(
        cluster.run_put(key("key"), tombstone, Level::All),
        Ok(Outcome::Stored { .. })
    ));
    let gc_candidates = || {
        cluster
            .driver
            .nodes()
            .iter()
            .map(|replica| replica.store().gc_counts().garbage)
            .sum::<u64>()
    };
    assert_eq!(gc_candidates(), 3);

    let now = cluster.driver.clock().now();
    let mut change = RingChange::collect_garbage(cluster.driver.topology().clone(), now, Time(1));
    let mut asked = Vec::new();
    // The test delivers the requests itself, to see them.
    let ended = loop {
        match change.poll() {
            ChangeStep::Send { to, id, request } => {
                asked.push(match &request {
                    Request::Fence { .. } => "fence",
                    Request::Sync { .. } => "sync",
                    Request::RaiseFloor { .. } => "raise",
                    other => panic!("{other:?}"),
                });
                let staged = cluster.driver.nodes().get(to).unwrap().stage(now, &request);
                change.on_reply(to, id, staged.map(|staged| staged.reply));
            }
            ChangeStep::Done(outcome) => break outcome,
            ChangeStep::Publish(_) | ChangeStep::Wait => {
                panic!("every request is answered, and the ring stays")
            }
        }
    };

    assert!(matches!(ended, ChangeOutcome::Complete(_)), "{ended:?}");
    asked.dedup();
    assert_eq!(asked, ["fence", "sync", "raise"]);
    assert_eq!(gc_candidates(), 0);
}

#[test]
fn stale_plan_retries_on_new_owners() {
    let mut cluster = Cluster::new(1);
    let mut put = cluster.driver.start_put(key("key"), cluster.entry(), Level::All).unwrap();
    let mut get = cluster.driver.start_get(key("other"), Level::All, CacheMode::Fill).unwrap();
    assert!(matches!(cluster.put("other", Level::All), Ok(Outcome::Stored { .. })));

    cluster.add();
    cluster.add();
    assert!(matches!(cluster.change(Change::Remove(NodeId(1))), Ok(ChangeOutcome::Complete(_))));
    assert!(cluster.driver.withdraw(NodeId(1)).is_some());

    cluster.driver.run(std::slice::from_mut(&mut put));
    cluster.driver.run(std::slice::from_mut(&mut get));

    let outcome = put.take_outcome();
    let Ok(Outcome::Stored { acks, .. }) = outcome else { panic!("{outcome:?}") };
    let mut acks: Vec<NodeId> = acks.as_slice().to_vec();
    acks.sort();
    assert_eq!(acks, [NodeId(2), NodeId(3)]);
    assert!(matches!(get.take_outcome(), Ok(Outcome::Found { entry: Some(_), .. })));
}

/// A running operation whose consistency level exceeds the new ring needs all remaining replicas. A
/// new operation is refused.
#[test]
fn shrunken_ring_caps_running_operations() {
    let cluster = Cluster::new(3);
    let mut put = cluster.driver.start_put(key("key"), cluster.entry(), Level::Three).unwrap();
    let mut get = cluster.driver.start_get(key("key"), Level::Three, CacheMode::Fill).unwrap();
    cluster.change(Change::Remove(NodeId(1))).unwrap();

    cluster.driver.run(std::slice::from_mut(&mut put));
    let outcome = put.take_outcome();
    assert!(
        matches!(&outcome, Ok(Outcome::Stored { acks, .. }) if acks.as_slice().len() == 2),
        "{outcome:?}"
    );

    cluster.driver.run(std::slice::from_mut(&mut get));
    let outcome = get.take_outcome();
    assert!(
        matches!(&outcome, Ok(Outcome::Found { acks, .. }) if acks.as_slice().len() == 2),
        "{outcome:?}"
    );

    assert!(
        matches!(
            cluster.put("key", Level::Three),
            Err(Unavailable::NoPlan(NoPlan::TooFewReplicas { need: 3, .. }))
        ),
        "begun since"
    );
}

/// A get has no timestamp of its own. Read repair must not be rejected as a write from the future,
/// however new the version is.
#[test]
fn get_writes_back_newest_version() {
    let cluster = Cluster::new(3);
    let epoch = cluster.driver.topology().epoch();
    let entry = cluster.entry();
    let newest = entry.version.time;
    let request = Request::Put { epoch, key: key("key"), entry, origin: Origin::Client };
    cluster.driver.nodes().get(NodeId(1)).unwrap().stage(newest, &request).unwrap();
    let outcome = cluster.get("key", Level::All).unwrap();
    assert!(
        matches!(
            &outcome,
            Outcome::Found { entry: Some(_), repaired, .. } if repaired.as_slice().len() >= 2
        ),
        "{outcome:?}"
    );
}

#[test]
fn sync_failure_aborts_join() {
    let mut cluster = Cluster::new(2);
    assert!(matches!(cluster.put("key", Level::All), Ok(Outcome::Stored { .. })));
    cluster.disks[0].fail_syncs(crate::storage::disk::SyncFault::Always);
    let ended = cluster.add();
    assert!(matches!(ended, ChangeOutcome::Aborted { silent: NodeId(1) }), "{ended:?}");
    assert_eq!(cluster.driver.topology().record().members.len(), 2);
    assert!(cluster.driver.topology().stage().is_none());
}

#[test]
fn blocked_change_names_blocking_node() {
    let mut cluster = Cluster::new(1);
    let change = Change::Add(cluster.open());
    let topology = cluster.driver.topology().clone();
    let change = RingChange::new(topology, change, cluster.driver.clock().now());
    let ended = cluster.driver.change(change, |change| {
        if change.stage() == Some(Stage::ReadBoth) {
            cluster.disks.iter().for_each(|disk| disk.set_room(Some(0)));
        }
    });
    assert!(matches!(ended, Err(NodeId(1 | 2))), "{ended:?}");
    assert!(cluster.driver.topology().stage().is_some(), "it stays under way");
}

#[test]
fn fence_rejects_older_plans() {
    let cluster = Cluster::new(2);
    let mut put = cluster.driver.start_put(key("key"), cluster.entry(), Level::One).unwrap();
    let mut record = cluster.driver.topology().record().clone();
    record.epoch.0 += 1;
    record.members.clear();
    cluster.driver.fence(&Arc::new(Topology::new(record))).unwrap();
    cluster.driver.run(std::slice::from_mut(&mut put));
    assert!(matches!(put.take_outcome(), Err(Unavailable::NoPlan(NoPlan::NoNodes))));
    assert!(cluster.driver.nodes().iter().all(|replica| replica.store().stats().keys == 0));
}

/// Applies a clear on every node but the first, without telling the driver.
fn clear_elsewhere(cluster: &Cluster) {
    let topology = cluster.driver.topology().clone();
    let record = topology.record().clone();
    let epoch = record.epoch.next();
    let cleared_before = cluster.driver.clock().version();
    let next = Arc::new(Topology::new(TopologyRecord { epoch, cleared_before, ..record }));
    for replica in cluster.driver.nodes().iter().skip(1) {
        let staged = replica
            .stage(cluster.driver.clock().now(), &Request::Fence { topology: Arc::clone(&next) });
        replica.commit(staged.unwrap().durability).unwrap();
    }
}

#[test]
fn put_overtaken_by_clear_retries() {
    let cluster = Cluster::new(3);
    let mut ops = [cluster.driver.start_put(key("key"), cluster.entry(), Level::Quorum).unwrap()];
    // The first node still accepts the put, but the others have cleared its version.
    clear_elsewhere(&cluster);
    cluster.driver.run(&mut ops);
    let [mut op] = ops;
    assert!(matches!(op.take_outcome(), Ok(Outcome::Stored { .. })));
    assert!(cluster.reads("key", Level::All));
}

/// A clear overtakes a put that is two seconds old. Replicas must check the retry against the time
/// of its new version.
#[test]
fn delayed_put_retries_with_fresh_timestamp() {
    let cluster = Cluster::new(3);
    let old = cluster.driver.clock().now() - Duration::from_secs(2);
    let entry = Entry { version: Version { time: old, ..Version::ZERO }, ..cluster.entry() };
    let mut ops = [cluster.driver.start_put(key("key"), entry.clone(), Level::Quorum).unwrap()];
    let clear = cluster.change(Change::Clear(cluster.driver.clock().version()));
    assert!(matches!(clear, Ok(ChangeOutcome::Complete(_))));

    cluster.driver.run(&mut ops);
    let [mut op] = ops;
    assert!(matches!(op.take_outcome(), Ok(Outcome::Stored { .. })));

    // A put that is planned after the clear is retried too.
    assert!(matches!(
        cluster.run_put(key("other"), entry, Level::Quorum),
        Ok(Outcome::Stored { .. })
    ));
    assert!(cluster.reads("key", Level::All));
    assert!(cluster.reads("other", Level::All));
}
