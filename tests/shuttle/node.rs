//! Concurrent access to one node's log, store and replica, and to three nodes through the driver.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use kvsim_core::embedded::inline::InlineDriver;
use kvsim_core::node::Replica;
use kvsim_core::protocol::message::{Origin, Refusal, Request};
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Topology, TopologyCache, TopologyRecord};
use kvsim_core::storage::cache::CacheLimit;
use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::storage::record::{Record, RecordBody};
use kvsim_core::storage::store::{PutResult, Store, StoreOptions, StoreRefusal};
use kvsim_core::storage::wal::{Wal, WalIdentity, WalOptions};
use kvsim_core::types::{CacheMode, Entry, Epoch, Key, NodeId, TokenRange, Version};
use kvsim_core::{Level, SyncPolicy, Time, Value};
use shuttle::rand::{Rng, thread_rng};
use shuttle::thread;

use crate::runner::play;

#[test]
fn committed_records_survive_power_loss() {
    play(2_000, || {
        log_keeps_what_it_acknowledged(SyncPolicy::Always, MemoryDisk::after_power_loss)
    });
}

#[test]
fn committed_records_survive_kill() {
    play(2_000, || log_keeps_what_it_acknowledged(SyncPolicy::Never, MemoryDisk::after_kill));
}

fn log_keeps_what_it_acknowledged(policy: SyncPolicy, crashed: fn(&MemoryDisk) -> MemoryDisk) {
    let disk = MemoryDisk::new();
    let wal = Arc::new(open_log(&disk, policy).0);
    let writers: Vec<_> = (0..3_u64)
        .map(|writer| {
            let (wal, disk) = (Arc::clone(&wal), disk.clone());
            thread::spawn(move || {
                let images = (0..3).map(|number| {
                    let body = RecordBody::Clock { time: Time(writer << 32 | number) };
                    let at = wal.append(Epoch(writer), &body).unwrap();
                    wal.commit(at.into()).unwrap();
                    assert!(!wal.is_staged(at));
                    crashed(&disk)
                });
                images.collect::<Vec<_>>()
            })
        })
        .collect();
    wal.sync().unwrap();
    let images: Vec<_> = writers.into_iter().map(|writer| writer.join().unwrap()).collect();
    let of_writer = |image: &MemoryDisk, writer: u64| -> Vec<RecordBody> {
        let records = open_log(image, policy).1.into_iter();
        records.filter(|record| record.epoch == Epoch(writer)).map(|record| record.body).collect()
    };
    for (writer, images) in (0..).zip(&images) {
        let written: Vec<RecordBody> =
            (0..3).map(|number| RecordBody::Clock { time: Time(writer << 32 | number) }).collect();
        for (image, acknowledged) in images.iter().zip(1..) {
            assert!(of_writer(image, writer).starts_with(&written[..acknowledged]));
        }
        assert_eq!(of_writer(&disk.after_kill(), writer), written, "each in its writer's order");
    }
}

#[test]
fn store_matches_log_and_cache() {
    play(2_000, || {
        let node = Arc::new(Node::new());

        let writer = |writer| {
            let node = Arc::clone(&node);
            thread::spawn(move || (0..4).for_each(|_| node.step(writer)))
        };
        let writers = [writer(1), writer(2)];
        let upkeep = {
            let node = Arc::clone(&node);
            thread::spawn(move || {
                (1..12).for_each(|second| node.store.maintain(Time(second * 1_000_000)).unwrap())
            })
        };

        for epoch in [1, 2] {
            node.store.raise_epoch(Epoch(epoch), b"topology", Version::ZERO).unwrap();
        }

        writers.into_iter().for_each(|writer| writer.join().unwrap());
        upkeep.join().unwrap();
        node.judge();
    });
}

/// Once a node acknowledges a request of a newer epoch, that epoch survives a power loss. After it
/// confirms the fence, it accepts no request of an older epoch.
#[test]
fn ack_waits_for_durable_epoch() {
    play(5_000, || {
        let disk = MemoryDisk::new();
        let (old, new) = (topology(1), topology(2));
        // Its policy syncs nothing by itself.
        let open = |disk: &MemoryDisk, topology: &Arc<Topology>| {
            open_replica(disk, NODES[0], SyncPolicy::Never, topology)
        };
        let replica = Arc::new(open(&disk, &old));
        let fenced = Arc::new(AtomicBool::new(false));

        let fence = {
            let (replica, new, disk, fenced) =
                (Arc::clone(&replica), Arc::clone(&new), disk.clone(), fenced.clone());
            thread::spawn(move || {
                let staged = replica.stage(Time(1), &Request::Fence { topology: new }).unwrap();
                replica.commit(staged.durability).unwrap();
                fenced.store(true, Ordering::SeqCst);
                disk.after_power_loss()
            })
        };

        let client = |number| {
            let (replica, disk, fenced) = (Arc::clone(&replica), disk.clone(), Arc::clone(&fenced));
            thread::spawn(move || {
                for epoch in [1, 2] {
                    let entry = entry(Version {
                        time: Time(1),
                        coordinator: NodeId(number),
                        counter: epoch,
                    });
                    let epoch = Epoch(epoch.into());
                    let was_fenced = fenced.load(Ordering::SeqCst);
                    let put = Request::Put { epoch, key: key(0), entry, origin: Origin::Client };
                    match replica.stage(Time(1), &put) {
                        Ok(_) if epoch == Epoch(1) && was_fenced => {
                            panic!("taken behind the fence")
                        }
                        Ok(staged) => {
                            replica.commit(staged.durability).unwrap();
                            assert!(
                                open(&disk.after_power_loss(), &topology(0)).topology().epoch()
                                    >= epoch
                            );
                        }
                        Err(Refusal::Stale { .. } | Refusal::Behind { .. }) => {}
                        Err(refusal) => panic!("{refusal:?}"),
                    }
                }
            })
        };

        [client(1), client(2)].into_iter().for_each(|client| client.join().unwrap());
        let image = fence.join().unwrap();
        assert_eq!(open(&image, &topology(0)).topology().epoch(), Epoch(2));
    });
}

/// The puts go through the driver and share commits, while a new topology arrives.
#[test]
fn acknowledged_put_is_durable_on_quorum() {
    play(1_000, || {
        let disk = MemoryDisk::new();
        let driver = Arc::new(InlineDriver::new(topology(1)));
        for node in NODES {
            driver.insert(Arc::new(open_replica(&disk, node, SyncPolicy::Always, &topology(1))));
        }

        let client = |client| {
            let (driver, disk) = (Arc::clone(&driver), disk.clone());
            thread::spawn(move || {
                let put = |number| {
                    let entry = entry(driver.clock().version());
                    let version = entry.version;
                    let mut put = [driver.start_put(key(number), entry, Level::Quorum).unwrap()];
                    driver.run(&mut put);
                    let ended = put[0].take_outcome().unwrap();
                    assert!(matches!(ended, Outcome::Stored { .. }), "{ended:?}");
                    (number, version, disk.after_power_loss())
                };
                [put(client), put(0)]
            })
        };

        let clients = [client(0), client(1)];
        driver.fence(&topology(2)).unwrap();
        for (number, version, image) in
            clients.into_iter().flat_map(|client| client.join().unwrap())
        {
            let held = NODES.map(|node| {
                let replica = open_replica(&image, node, SyncPolicy::Always, &topology(0));
                replica.store().peek(&key(number)).unwrap().map(|entry| entry.version)
            });
            assert!(
                held.iter().filter(|held| **held >= Some(version)).count() >= 2,
                "{version} of {held:?}"
            );
        }
    });
}

/// A store of small segments and hardly a cache, with what was acknowledged of it.
struct Node {
    disk: MemoryDisk,
    store: Store,
    written: AtomicU64,
    /// Each acknowledged put: its key and version, and what a power loss right then would leave.
    acknowledged: Mutex<Vec<(usize, Version, MemoryDisk)>>,
}

impl Node {
    fn new() -> Node {
        let disk = MemoryDisk::new();
        let store = open_store(&disk);
        Node { disk, store, written: AtomicU64::new(0), acknowledged: Mutex::default() }
    }

    fn step(&self, writer: u32) {
        let number = thread_rng().gen_range(0..KEYS);
        let time = Time(self.written.fetch_add(1, Ordering::SeqCst) + 1);
        let version = Version { time, coordinator: NodeId(writer), counter: 0 };
        let staged = loop {
            match self.store.put(self.store.epoch(), &key(number), &entry(version)) {
                Ok(PutResult::Applied { position, .. }) => break Some(position),
                Ok(PutResult::Superseded { staged, .. }) => break staged,
                Err(StoreRefusal::Epoch(_)) => continue,
                Err(refusal) => panic!("{refusal:?}"),
            }
        };
        staged.into_iter().for_each(|position| self.store.commit(position).unwrap());
        let image = self.disk.after_power_loss();
        self.acknowledged.lock().unwrap().push((number, version, image));
        let found = loop {
            match self.store.get(self.store.epoch(), &key(number), CacheMode::Fill) {
                Ok(found) => break found.found.unwrap(),
                Err(StoreRefusal::Epoch(_)) => continue,
                Err(refusal) => panic!("{refusal:?}"),
            }
        };
        assert!(found.version >= version, "read {} after {version}", found.version);
        assert_eq!(found, entry(found.version), "the value of another version");
    }

    fn judge(&self) {
        assert_eq!(self.store.verify().unwrap(), []);
        for (number, version, image) in self.acknowledged.lock().unwrap().iter() {
            let held = open_store(image).peek(&key(*number)).unwrap().map(|entry| entry.version);
            assert!(
                held >= Some(*version),
                "{held:?} after a power loss, {version} was acknowledged"
            );
        }
        // What was taken before a raise lies before it in the log, also when merges have left out
        // the older topologies.
        let mut epoch = Epoch(0);
        for record in open_log(&self.disk.after_kill(), SyncPolicy::Always).1 {
            if matches!(record.body, RecordBody::Topology { .. } | RecordBody::Version { .. }) {
                assert!(record.epoch >= epoch, "a put behind its epoch's end");
                epoch = record.epoch;
            }
        }
        let contents = |store: &Store| store.versions(&[TokenRange::ALL], None, KEYS).0;
        assert_eq!(contents(&open_store(&self.disk.after_kill())), contents(&self.store));
    }
}

const KEYS: usize = 3;
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn open_log(disk: &MemoryDisk, sync: SyncPolicy) -> (Wal, Vec<Record>) {
    let mut records = Vec::new();
    let identity = WalIdentity { directory: "node1".to_owned(), uid: 1 };
    let (wal, _) =
        Wal::open(on(disk), identity, log_options(sync), &mut |_, record| records.push(record))
            .unwrap();
    (wal, records)
}

fn open_store(disk: &MemoryDisk) -> Store {
    let identity = WalIdentity { directory: "node1".to_owned(), uid: 1 };
    Store::open(on(disk), identity, store_options(SyncPolicy::Always)).unwrap().0
}

fn open_replica(
    disk: &MemoryDisk,
    node: NodeId,
    sync: SyncPolicy,
    topology: &Arc<Topology>,
) -> Replica {
    let name = format!("node{}", node.0);
    let cache = &mut TopologyCache::default();
    Replica::open(on(disk), node, &name, 1, store_options(sync), Arc::clone(topology), cache)
        .unwrap()
        .0
}

fn store_options(sync: SyncPolicy) -> StoreOptions {
    StoreOptions { wal: log_options(sync), cache: CacheLimit::Entries(2), shards: 2 }
}

/// A segment takes three records or so.
fn log_options(sync: SyncPolicy) -> WalOptions {
    WalOptions { sync, segment_bytes: 300, ..WalOptions::default() }
}

fn on(disk: &MemoryDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

/// Three nodes, and as many replicas.
fn topology(epoch: u64) -> Arc<Topology> {
    let members = NODES.map(|id| Member::new(id, format!("node{}", id.0), 1)).to_vec();
    let record = Topology::empty(3, 1).record().clone();
    Arc::new(Topology::new(TopologyRecord {
        epoch: Epoch(epoch),
        next_node: NodeId(4),
        members,
        ..record
    }))
}

/// A version whose value tells its version.
fn entry(version: Version) -> Entry {
    Entry::new(Some(Value::from(version.to_string().into_bytes())), version, None)
}

fn key(number: usize) -> Key {
    Key::new(format!("key{number}").as_bytes()).unwrap()
}
