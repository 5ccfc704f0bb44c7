//! Ring changes on real replicas with in-memory files. Messages are lost, duplicated and reordered,
//! and nodes stop responding.

mod silence;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvsim::{Level, SyncPolicy, Time};
use kvsim_core::node::{Durability, Replica};
use kvsim_core::protocol::message::{Origin, Refusal, Reply, Request};
use kvsim_core::protocol::ring_change::{
    Change, ChangeOutcome, ChangeStep, RingChange, SILENCE_TIMEOUT, TransferStats,
};
use kvsim_core::ring::Member;
use kvsim_core::ring::naive::NaiveRing;
use kvsim_core::ring::topology::{Stage, Topology, TopologyCache, TopologyRecord};
use kvsim_core::storage::cache::CacheLimit;
use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::storage::store::StoreOptions;
use kvsim_core::storage::wal::WalOptions;
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{CacheMode, Entry, Epoch, Key, Limits, NodeId, TokenRange, Version};

/// Replicas, the leader's topology, and a network that misbehaves by a seed.
struct World {
    disk: Arc<dyn Disk>,
    replicas: BTreeMap<NodeId, Replica>,
    topology: Arc<Topology>,
    down: BTreeSet<NodeId>,
    /// The node goes down when it gets such a request.
    dies_at: Option<(NodeId, RequestFilter)>,
    now: Time,
    rng: Rng,
    /// Of a hundred messages: how many are lost, and how many arrive twice.
    lost: u64,
    twice: u64,
}

type Flight = (NodeId, u64, Request);
type RequestFilter = fn(&Request) -> bool;

impl World {
    fn new(replicas: u8) -> World {
        World {
            disk: Arc::new(MemoryDisk::default()),
            replicas: BTreeMap::new(),
            topology: Arc::new(Topology::empty(replicas, 16)),
            down: BTreeSet::new(),
            dies_at: None,
            now: Time(1_000),
            rng: Rng::from_seed(7),
            lost: 0,
            twice: 0,
        }
    }

    fn with_nodes(replicas: u8, nodes: u32) -> World {
        let mut world = World::new(replicas);
        for _ in 0..nodes {
            world.grow();
        }
        world
    }

    fn chance(&mut self, of_a_hundred: u64) -> bool {
        self.rng.below(100) < of_a_hundred
    }

    fn open(&mut self, node: NodeId, topology: Arc<Topology>) {
        let wal = WalOptions {
            sync: SyncPolicy::Interval,
            segment_bytes: 1 << 20,
            ..WalOptions::default()
        };
        let options = StoreOptions { wal, cache: CacheLimit::Entries(100), shards: 16 };
        let name = format!("n{}", node.0);
        self.disk.create_dir(&name).unwrap();
        let cache = &mut TopologyCache::default();
        let opened = Replica::open(
            Arc::clone(&self.disk),
            node,
            &name,
            u64::from(node.0),
            options,
            topology,
            cache,
        );
        self.replicas.insert(node, opened.unwrap().0);
    }

    /// Adds the next node; its ring change must complete.
    fn grow(&mut self) -> (NodeId, TransferStats) {
        let (node, ended) = self.try_grow();
        let ChangeOutcome::Complete(moved) = ended else { panic!("{ended:?}") };
        (node, moved)
    }

    fn try_grow(&mut self) -> (NodeId, ChangeOutcome) {
        let id = self.topology.record().next_node;
        let member = Member::new(id, format!("n{}", id.0), 16);
        self.open(id, Arc::clone(&self.topology));
        (id, self.change(Change::Add(member)))
    }

    fn shrink(&mut self, node: NodeId) -> TransferStats {
        let ended = self.change(Change::Remove(node));
        self.replicas.remove(&node);
        let ChangeOutcome::Complete(moved) = ended else { panic!("{ended:?}") };
        moved
    }

    fn change(&mut self, change: Change) -> ChangeOutcome {
        self.drive(RingChange::new(Arc::clone(&self.topology), change, self.now), |_, _| {})
    }

    /// Plays messages in random order until the change is over; `between` sees every stage it
    /// publishes.
    fn drive(
        &mut self,
        mut change: RingChange,
        mut between: impl FnMut(&mut World, Option<Stage>),
    ) -> ChangeOutcome {
        let mut flights: Vec<Flight> = Vec::new();
        for _ in 0..1_000_000 {
            match change.poll() {
                ChangeStep::Publish(topology) => {
                    self.topology = topology;
                    change.on_published();
                }
                ChangeStep::Send { to, id, request } => self.send(&mut flights, to, id, request),
                ChangeStep::Wait if flights.is_empty() => {
                    self.now = change.wake_at();
                    assert!(self.now < Time(u64::MAX), "waits for nothing: {change:?}");
                    change.on_time(self.now, |_| true);
                }
                ChangeStep::Wait => {
                    let (to, id, request) =
                        flights.swap_remove(self.rng.below(flights.len() as u64) as usize);
                    if self.dies_at.is_some_and(|(node, is_fatal)| node == to && is_fatal(&request))
                    {
                        self.down.insert(to);
                    }
                    let fenced = matches!(request, Request::Fence { .. });
                    if let Some(answer) = self.deliver(to, &request)
                        && !self.chance(self.lost)
                    {
                        change.on_reply(to, id, answer);
                    }
                    if fenced {
                        between(self, change.stage());
                    }
                }
                ChangeStep::Done(ended) => return ended,
            }
        }
        panic!("no end: {change:?}")
    }

    fn send(&mut self, flights: &mut Vec<Flight>, to: NodeId, id: u64, request: Request) {
        if self.chance(self.twice) {
            flights.push((to, id, request.clone()));
        }
        if !self.chance(self.lost) {
            flights.push((to, id, request));
        }
    }

    fn deliver(&self, to: NodeId, request: &Request) -> Option<Result<Reply, Refusal>> {
        if self.down.contains(&to) {
            return None;
        }
        let replica = self.replicas.get(&to)?;
        Some(replica.stage(self.now, request).and_then(|staged| {
            replica.commit(staged.durability)?;
            Ok(staged.reply)
        }))
    }

    /// Writes `keys` to all that the plan names, `age` being part of the version.
    fn write(&self, keys: std::ops::Range<u32>, age: u32) {
        for key in keys.map(key) {
            let Ok(plan) = self.topology.write_plan(key.token(), Level::One) else { return };
            let sets = plan
                .current
                .replicas
                .as_slice()
                .iter()
                .chain(plan.next.iter().flat_map(|n| n.replicas.as_slice()));
            for node in sets.copied().collect::<BTreeSet<_>>() {
                self.put(node, &key, age);
            }
        }
    }

    fn put(&self, node: NodeId, key: &Key, age: u32) {
        let (epoch, key) = (self.topology.epoch(), key.clone());
        let request = Request::Put { epoch, key, entry: entry(age), origin: Origin::Client };
        if let Some(Err(Refusal::Behind { .. })) = self.deliver(node, &request) {
            self.deliver(node, &Request::Fence { topology: Arc::clone(&self.topology) })
                .unwrap()
                .unwrap();
            self.deliver(node, &request).unwrap().ok();
        }
    }

    /// One replica is asked to take a version.
    fn ask(&self, node: NodeId, key: &Key, entry: Entry, origin: Origin) -> Result<Reply, Refusal> {
        let request =
            Request::Put { epoch: self.topology.epoch(), key: key.clone(), entry, origin };
        self.deliver(node, &request).unwrap()
    }

    fn held(&self, node: NodeId, key: &Key) -> Option<Entry> {
        self.replicas[&node].store().peek(key).unwrap()
    }

    /// Every key is on exactly its owners (as the naive ring says), at `age`.
    fn assert_placed(&self, keys: std::ops::Range<u32>, age: u32) {
        assert_eq!(self.topology.stage(), None);
        let record = self.topology.record();
        let ring = NaiveRing::new(&record.members, record.replicas);
        for key in keys.map(key) {
            let owners = ring.owners(key.token());
            for node in self.replicas.keys().filter(|node| !self.down.contains(node)) {
                let version = self.held(*node, &key).map(|held| held.version);
                let wanted = owners.contains(*node).then(|| entry(age).version);
                assert_eq!(version, wanted, "{node:?} of owners {owners:?}");
            }
        }
    }

    /// Copies that must move between two rings, key by key.
    fn minimum(&self, before: &[Member], keys: std::ops::Range<u32>) -> u64 {
        let record = self.topology.record();
        let (old, new) = (
            NaiveRing::new(before, record.replicas),
            NaiveRing::new(&record.members, record.replicas),
        );
        keys.map(|n| key(n).token())
            .map(|token| new.owners(token).without(&old.owners(token)).len() as u64)
            .sum()
    }

    fn members(&self) -> Vec<Member> {
        self.topology.record().members.clone()
    }
}

fn key(n: u32) -> Key {
    Key::new(format!("key-{n}").into_bytes()).unwrap()
}

fn entry(age: u32) -> Entry {
    let version = Version { time: Time(u64::from(age)), coordinator: NodeId(0), counter: 0 };
    Entry::new(Some(format!("value-{age}").into_bytes().into()), version, None)
}

fn copied(moved: &TransferStats) -> u64 {
    moved.pairs.values().map(|pair| pair.keys).sum()
}

#[test]
fn ring_changes_copy_the_minimum() {
    for replicas in [1, 2, 3] {
        let mut world = World::with_nodes(replicas, 1);
        world.write(0..1_500, 1);

        for _ in 0..4 {
            let before = world.members();
            let (joiner, moved) = world.grow();
            assert_eq!(
                copied(&moved),
                world.minimum(&before, 0..1_500),
                "{replicas} copies, {joiner:?} joins"
            );
            assert!(
                moved.pairs.keys().all(|(_, to)| *to == joiner),
                "nothing moves between the others"
            );
            world.assert_placed(0..1_500, 1);
        }

        for leaver in [2, 1, 4, 3].map(NodeId) {
            let before = world.members();
            let moved = world.shrink(leaver);
            assert_eq!(
                copied(&moved),
                world.minimum(&before, 0..1_500),
                "{replicas} copies, {leaver:?} leaves"
            );
            world.assert_placed(0..1_500, 1);
        }
    }
}

#[test]
fn changes_tolerate_unreliable_network() {
    for seed in 0..20 {
        let mut world = World::with_nodes(3, 3);
        (world.rng, world.lost, world.twice) = (Rng::from_seed(seed), 20, 20);
        world.write(0..700, 1);
        world.grow();
        world.assert_placed(0..700, 1);
        world.shrink(NodeId(1));
        world.assert_placed(0..700, 1);
    }
}

#[test]
fn concurrent_writes_reach_new_owners() {
    let mut world = World::with_nodes(3, 4);
    world.write(0..400, 1);
    let joiner = world.topology.record().next_node;
    let member = Member::new(joiner, "n5", 16);
    world.open(joiner, Arc::clone(&world.topology));
    let change = RingChange::new(Arc::clone(&world.topology), Change::Add(member), world.now);
    let mut age = 1;
    let ended = world.drive(change, |world, _| {
        age += 1;
        world.write(0..400, age);
    });
    assert!(matches!(ended, ChangeOutcome::Complete(_)));
    world.assert_placed(0..400, age);
}

#[test]
fn old_owner_pushes_before_discarding() {
    let mut world = World::with_nodes(3, 4);
    world.write(0..300, 1);
    let joiner = world.topology.record().next_node;
    let member = Member::new(joiner, "n5", 16);
    world.open(joiner, Arc::clone(&world.topology));
    let change = RingChange::new(Arc::clone(&world.topology), Change::Add(member), world.now);
    let mut written = false;
    let ended = world.drive(change, |world, stage| {
        // Copying is over: this write reaches, of its plan, only the replica that loses the key.
        if stage == Some(Stage::ReadBoth) && !written {
            written = true;
            let moves = world.topology.moves().to_vec();
            for key in (0..300).map(key) {
                let moved = moves.iter().find(|moved| moved.range.contains(key.token()));
                match moved {
                    Some(moved) => world.put(moved.old.without(&moved.new).as_slice()[0], &key, 2),
                    None => world
                        .topology
                        .replicas(key.token())
                        .as_slice()
                        .iter()
                        .for_each(|n| world.put(*n, &key, 2)),
                }
            }
        }
    });

    assert!(written);
    assert!(matches!(ended, ChangeOutcome::Complete(_)));
    world.assert_placed(0..300, 2);
}

#[test]
fn unresponsive_joiner_aborts_join() {
    let mut world = World::with_nodes(3, 4);
    world.write(0..300, 1);
    let before = world.members();
    let joiner = world.topology.record().next_node;
    world.down.insert(joiner);
    let (_, ended) = world.try_grow();
    assert_eq!(ended, ChangeOutcome::Aborted { silent: joiner });
    assert_eq!(world.members(), before);
    world.assert_placed(0..300, 1);
}

#[test]
fn unresponsive_receiver_aborts_removal() {
    let mut world = World::with_nodes(2, 4);
    world.write(0..300, 1);
    world.down.insert(NodeId(2));
    let ended = world.change(Change::Remove(NodeId(1)));
    assert_eq!(ended, ChangeOutcome::Aborted { silent: NodeId(2) });
    world.assert_placed(0..300, 1);
}

/// The joiner copies from a majority of the other replicas. The dead donor hands off its data when
/// it returns.
#[test]
fn join_tolerates_dead_donor() {
    let mut world = World::with_nodes(3, 4);
    world.write(0..400, 1);
    world.down.insert(NodeId(1));
    let before = world.members();
    let (_, moved) = world.grow();
    assert_eq!(copied(&moved), world.minimum(&before, 0..400));
    world.assert_placed(0..400, 1);

    // Back, it still holds what it lost meanwhile, and among it a version that nobody else has.
    world.down.remove(&NodeId(1));
    let lost = (0..400).map(key).find(|key| {
        world.held(NodeId(1), key).is_some()
            && !world.topology.replicas(key.token()).contains(NodeId(1))
    });
    let lost = lost.expect("it lost some key");
    let stale = world.replicas[&NodeId(1)].topology();
    let request = Request::Put {
        epoch: stale.epoch(),
        key: lost.clone(),
        entry: entry(2),
        origin: Origin::Client,
    };
    world.deliver(NodeId(1), &request).unwrap().unwrap();
    assert_eq!(
        world.change(Change::HandOff(NodeId(1))),
        ChangeOutcome::Complete(TransferStats::default())
    );
    assert!(
        world
            .topology
            .replicas(lost.token())
            .as_slice()
            .iter()
            .all(|n| world.held(*n, &lost) == Some(entry(2)))
    );
    world.write(0..400, 3);
    world.assert_placed(0..400, 3);
}

/// A node misses the end of the change that takes its range, and later gains the range back. It
/// must keep its old data.
#[test]
fn lagging_node_keeps_regained_range() {
    let mut world = World::with_nodes(1, 2);
    let held = (0..)
        .map(key)
        .find(|key| world.topology.replicas(key.token()).contains(NodeId(1)))
        .unwrap();
    world.put(NodeId(1), &held, 1);
    let joiner = world.topology.record().next_node;
    let member = Member::new(joiner, "n3", 4_000);
    world.open(joiner, Arc::clone(&world.topology));
    let mut change = RingChange::new(Arc::clone(&world.topology), Change::Add(member), world.now);
    // The donor hears of Fencing and Copying, and of nothing later.
    let ended = loop {
        if change.stage() == Some(Stage::ReadBoth) {
            world.down.insert(NodeId(1));
        }
        match change.poll() {
            ChangeStep::Publish(topology) => {
                world.topology = topology;
                change.on_published();
            }
            ChangeStep::Send { to, id, request } => {
                if let Some(answer) = world.deliver(to, &request) {
                    change.on_reply(to, id, answer);
                }
            }
            ChangeStep::Wait => break None,
            ChangeStep::Done(ended) => break Some(ended),
        }
    };
    assert_eq!(ended, None, "with one copy every old owner is a majority: the change waits");
    assert_eq!(world.topology.stage(), Some(Stage::ReadBoth));
    assert!(world.held(NodeId(1), &held).is_some());
    assert!(world.held(joiner, &held).is_some());

    // The same range, gained back: nobody tells it who has the key by now.
    let mut record = world.topology.record().clone();
    record.epoch.0 += 10;
    let without_first =
        record.members.iter().filter(|member| member.id != NodeId(1)).cloned().collect();
    let all = std::mem::replace(&mut record.members, without_first);
    record.change = Some((Stage::Fencing, all));
    world.down.clear();
    let fencing = Request::Fence { topology: Arc::new(Topology::new(record)) };
    world.deliver(NodeId(1), &fencing).unwrap().unwrap();
    assert!(world.held(NodeId(1), &held).is_some());
    assert!(world.replicas[&NodeId(1)].has_foreign_data());
}

#[test]
fn forced_removal_rereplicates_keys() {
    let mut world = World::with_nodes(3, 5);
    world.write(0..400, 1);
    world.down.insert(NodeId(3));
    let before = world.members();
    let ChangeOutcome::Complete(moved) = world.change(Change::ForceRemove([NodeId(3)].into()))
    else {
        panic!("aborted")
    };
    assert_eq!(copied(&moved), world.minimum(&before, 0..400));
    world.replicas.remove(&NodeId(3));
    world.assert_placed(0..400, 1);
}

#[test]
fn batch_removal_tolerates_lost_majorities() {
    for (replicas, nodes, dead) in
        [(3, 5, [1, 2].as_slice()), (2, 4, &[2, 3]), (3, 5, &[1, 3, 5]), (3, 5, &[1, 2, 3, 5])]
    {
        let mut world = World::with_nodes(replicas, nodes);
        world.write(0..300, 1);
        world.down = dead.iter().copied().map(NodeId).collect();
        let before = world.members();

        let survives = |n: &u32| {
            let owners = NaiveRing::new(&before, replicas).owners(key(*n).token());
            owners.as_slice().iter().any(|node| !world.down.contains(node))
        };
        let (left, lost): (Vec<u32>, Vec<u32>) = (0..300).partition(survives);

        let ChangeOutcome::Complete(moved) = world.change(Change::ForceRemove(world.down.clone()))
        else {
            panic!("{dead:?}")
        };
        let minimum: u64 = left.iter().map(|n| world.minimum(&before, *n..n + 1)).sum();
        assert_eq!(copied(&moved), minimum, "{dead:?}");
        left.iter().for_each(|n| world.assert_placed(*n..n + 1, 1));
        assert!(lost.iter().all(|n| {
            world
                .replicas
                .iter()
                .all(|(node, _)| world.down.contains(node) || world.held(*node, &key(*n)).is_none())
        }));
    }
}

#[test]
fn forced_removal_spreads_sole_surviving_version() {
    // Of five replicas, and of three on more nodes: the dead were the rest of the quorum.
    for (replicas, nodes, dead) in [(5, 5, [1, 2].as_slice()), (5, 7, &[1, 2, 3]), (3, 6, &[2, 5])]
    {
        let mut world = World::with_nodes(replicas, nodes);
        world.write(0..200, 1);
        let dead: BTreeSet<NodeId> = dead.iter().copied().map(NodeId).collect();

        let mut expected = Vec::new();
        for n in 0..200 {
            let owners = *world.topology.replicas(key(n).token());
            let survivors: Vec<NodeId> =
                owners.as_slice().iter().filter(|node| !dead.contains(node)).copied().collect();
            let Some(only) = survivors.get(n as usize % survivors.len().max(1)) else { continue };
            dead.iter()
                .filter(|node| owners.contains(**node))
                .for_each(|node| world.put(*node, &key(n), 2));
            world.put(*only, &key(n), 2);
            // Where nobody dies nothing is moved, and the next read brings the others up to date.
            if survivors.len() < owners.len() {
                expected.push(n);
            }
        }

        world.down.clone_from(&dead);
        assert!(matches!(world.change(Change::ForceRemove(dead)), ChangeOutcome::Complete(_)));
        assert!(expected.len() > 100);
        expected.into_iter().for_each(|n| world.assert_placed(n..n + 1, 2));
    }
}

#[test]
fn unlisted_dead_receiver_aborts_removal() {
    let mut world = World::with_nodes(3, 5);
    world.write(0..200, 1);
    world.down = BTreeSet::from([NodeId(2), NodeId(4)]);
    let ended = world.change(Change::ForceRemove([NodeId(2)].into()));
    assert_eq!(ended, ChangeOutcome::Aborted { silent: NodeId(4) });
    assert_eq!(world.members().len(), 5);
    world.assert_placed(0..200, 1);
    assert!(matches!(
        world.change(Change::ForceRemove([NodeId(2), NodeId(4)].into())),
        ChangeOutcome::Complete(_)
    ));
    world.assert_placed(0..200, 1);
}

#[test]
fn clear_drops_keys_and_older_writes() {
    let mut world = World::with_nodes(3, 3);
    world.write(0..100, 1);
    let before = entry(5).version;
    assert!(matches!(world.change(Change::Clear(before)), ChangeOutcome::Complete(_)));
    world.write(0..100, 4);
    for node in [1, 2, 3].map(NodeId) {
        assert!((0..100).all(|n| world.held(node, &key(n)).is_none()), "{node:?}");
    }
    world.write(0..100, 6);
    world.assert_placed(0..100, 6);
}

#[test]
fn recovering_node_refuses_reads_until_restored() {
    let mut world = World::with_nodes(3, 4);
    world.write(0..300, 1);
    let node = NodeId(2);
    world.replicas[&node].store().discard(world.topology.epoch(), &[TokenRange::ALL]).unwrap();
    world.replicas[&node].store().set_recovering(true).unwrap();
    world.replicas[&node].store().sync().unwrap();
    let topology = Arc::clone(&world.topology);
    world.open(node, Arc::clone(&topology));

    let owned =
        (0..300).map(key).find(|key| topology.replicas(key.token()).contains(node)).unwrap();
    let read = Request::Get { epoch: topology.epoch(), key: owned, cache: CacheMode::Fill };
    assert!(matches!(world.deliver(node, &read), Some(Err(Refusal::Recovering))));

    let ChangeOutcome::Complete(moved) = world.change(Change::Restore(node)) else {
        panic!("aborted")
    };
    assert!(!moved.possible_loss);
    assert!(matches!(world.deliver(node, &read), Some(Ok(Reply::Value { entry: Some(_), .. }))));
    world.assert_placed(0..300, 1);
}

#[test]
fn interrupted_change_resumes_to_completion() {
    for stop in (0..400).step_by(7) {
        let mut world = World::with_nodes(3, 3);
        world.write(0..200, 1);
        let joiner = world.topology.record().next_node;
        let member = Member::new(joiner, "n4", 16);
        world.open(joiner, Arc::clone(&world.topology));
        let mut change =
            RingChange::new(Arc::clone(&world.topology), Change::Add(member), world.now);

        for _ in 0..stop {
            match change.poll() {
                ChangeStep::Publish(topology) => {
                    world.topology = topology;
                    change.on_published();
                }
                ChangeStep::Send { to, id, request } => {
                    let answer = world.deliver(to, &request).unwrap();
                    change.on_reply(to, id, answer);
                }
                ChangeStep::Wait | ChangeStep::Done(_) => break,
            }
        }

        // Everything stops; what survives is what the logs say.
        let known = world
            .replicas
            .values()
            .map(Replica::topology)
            .max_by_key(|topology| topology.epoch())
            .unwrap();
        world.topology = known;

        if world.topology.stage().is_some() {
            let resumed = RingChange::resume(Arc::clone(&world.topology), world.now);
            assert!(matches!(world.drive(resumed, |_, _| {}), ChangeOutcome::Complete(_)));
        }

        let members =
            world.topology.nodes().into_iter().map(|member| member.id).collect::<BTreeSet<_>>();
        world.replicas.retain(|node, _| members.contains(node));
        world.assert_placed(0..200, 1);
    }
}

#[test]
fn replies_wait_for_fence_sync() {
    let mut world = World::with_nodes(3, 1);
    let record = TopologyRecord {
        epoch: Epoch(world.topology.epoch().0 + 1),
        ..world.topology.record().clone()
    };
    world.topology = Arc::new(Topology::new(record));

    let replica = &world.replicas[&NodeId(1)];
    let fence = Request::Fence { topology: Arc::clone(&world.topology) };
    let fenced = replica.stage(world.now, &fence).unwrap();
    assert_eq!(fenced.durability, Durability::Synced);

    // Until that sync is done, whatever else is answered waits for it too.
    let read = Request::Get { epoch: world.topology.epoch(), key: key(1), cache: CacheMode::Fill };
    assert_eq!(replica.stage(world.now, &read).unwrap().durability, Durability::Synced);

    replica.commit(Durability::Synced).unwrap();
    assert_eq!(replica.stage(world.now, &read).unwrap().durability, Durability::None);
}

/// REP-2, and KV-7 at the replicas: every owner rejects a purged version, including owners that
/// gained the range later.
#[test]
fn repair_converges_without_resurrecting_deletes() {
    for seed in 0..20 {
        let mut world = World::with_nodes(3, 4);
        world.write(0..200, 1);
        let deleted = Entry { value: None, ..entry(2) };
        for (n, key) in (0..60).map(|n| (n, key(n))) {
            let owners = world.topology.replicas(key.token());
            for node in owners.as_slice().iter().skip(n as usize % 3) {
                world.ask(*node, &key, deleted.clone(), Origin::Client).unwrap();
            }
        }

        (world.rng, world.lost, world.twice) = (Rng::from_seed(seed), 20, 20);
        let ChangeOutcome::Complete(moved) = world.change(Change::Repair) else {
            panic!("seed {seed}")
        };
        (world.lost, world.twice) = (0, 0);

        // Who did not answer in time has not raised its floor: the next pass has it do so.
        let ChangeOutcome::Complete(next) = world.change(Change::Repair) else {
            panic!("seed {seed}")
        };
        assert!(
            moved.compared.tombstones + next.compared.tombstones > 0,
            "seed {seed}: {moved:?}, {next:?}"
        );

        let ChangeOutcome::Complete(again) = world.change(Change::Repair) else {
            panic!("seed {seed}")
        };
        assert_eq!(
            (again.pairs.len(), again.compared.tombstones),
            (0, 0),
            "seed {seed}: {again:?}"
        );
        assert_eq!(again.compared.digests, 3 * again.compared.groups);

        world.grow();
        world.shrink(NodeId(1));
        for n in 0..60 {
            for node in world.topology.replicas(key(n).token()).as_slice() {
                for origin in [Origin::Client, Origin::Hint, Origin::ReadRepair] {
                    let refused = world.ask(*node, &key(n), entry(1), origin);
                    assert!(
                        matches!(refused, Err(Refusal::BelowFloor { .. })),
                        "seed {seed}: {node:?} {refused:?}"
                    );
                }
                assert_eq!(world.held(*node, &key(n)), None);
            }
        }
    }
}

/// A disk from a backup has keys that were deleted since, and lacks the floor that hides them.
#[test]
fn repair_drops_deleted_keys_from_backup() {
    for seed in 0..20 {
        let mut world = World::with_nodes(3, 3);
        world.write(0..30, 1);
        for (node, n) in
            [1, 2, 3].map(NodeId).into_iter().flat_map(|node| (0..10).map(move |n| (node, n)))
        {
            world.ask(node, &key(n), Entry { value: None, ..entry(2) }, Origin::Client).unwrap();
        }

        let ChangeOutcome::Complete(moved) = world.change(Change::Repair) else {
            panic!("seed {seed}")
        };
        assert_eq!(moved.compared.tombstones, 10);

        // Node 2 was not there when key 20 came, and has what was deleted.
        let old = &world.replicas[&NodeId(2)];
        old.store().discard(world.topology.epoch(), &[TokenRange::ALL]).unwrap();
        for n in (0..30).filter(|n| *n != 20) {
            world.ask(NodeId(2), &key(n), entry(1), Origin::ReadRepair).unwrap();
        }

        world.rng = Rng::from_seed(seed);
        // Who does not answer in time takes no part in that pass.
        let lost = if seed == 0 { 0 } else { 20 };
        let passes = [lost, lost, 0].map(|lost| {
            (world.lost, world.twice) = (lost, lost);
            let ChangeOutcome::Complete(moved) = world.change(Change::Repair) else {
                panic!("seed {seed}")
            };
            assert_eq!(moved.compared.tombstones, 0);
            (copied(&moved), moved.compared.dropped)
        });

        let sums = passes.iter().fold((0, 0), |sums, pass| (sums.0 + pass.0, sums.1 + pass.1));
        if lost == 0 {
            assert_eq!(sums.0, 1, "seed {seed}: {passes:?}");
            assert_eq!(sums.1, 10, "seed {seed}: {passes:?}");
        } else {
            // An answer that is lost is not counted again.
            assert!(sums.0 <= 1, "seed {seed}: {passes:?}");
            assert!(sums.1 <= 10, "seed {seed}: {passes:?}");
        }

        world.assert_placed(10..30, 1);
        let floor = world.replicas[&NodeId(2)].store().floors(&[TokenRange::ALL]);
        assert!(floor.iter().all(|of| of.floor > entry(2).version), "seed {seed}: {floor:?}");
        assert!(!floor.is_empty(), "seed {seed}: {floor:?}");

        for n in 0..10 {
            for node in [1, 2, 3].map(NodeId) {
                assert_eq!(world.held(node, &key(n)), None, "seed {seed}");
                let refused = world.ask(node, &key(n), entry(1), Origin::ReadRepair);
                assert!(
                    matches!(refused, Err(Refusal::BelowFloor { .. })),
                    "seed {seed}: {node:?} {refused:?}"
                );
            }
        }

        let ChangeOutcome::Complete(again) = world.change(Change::Repair) else {
            panic!("seed {seed}")
        };
        assert_eq!(
            (again.pairs.len(), again.compared.dropped, again.compared.digests),
            (0, 0, 3),
            "seed {seed}"
        );
    }
}

#[test]
fn down_owner_blocks_floor_raise() {
    let mut world = World::with_nodes(3, 3);
    let deleted = Entry { value: None, ..entry(2) };
    world.write(0..5, 1);
    for node in [1, 2].map(NodeId) {
        world.ask(node, &key(0), deleted.clone(), Origin::Client).unwrap();
    }
    world.down.insert(NodeId(3));

    let ChangeOutcome::Complete(moved) = world.change(Change::Repair) else {
        panic!("not complete")
    };
    assert_eq!((moved.left_out.len(), moved.compared.tombstones), (1, 0));

    world.down.clear();
    let ChangeOutcome::Complete(moved) = world.change(Change::Repair) else {
        panic!("not complete")
    };
    assert_eq!(
        (copied(&moved), moved.compared.tombstones),
        (1, 1),
        "one of the two brings it to node 3"
    );

    // A leader of an older epoch raises nothing.
    let (epoch, ranges) = (world.topology.epoch(), Arc::from([TokenRange::ALL]));
    world.grow();
    let version = entry(900).version;
    let late = world.deliver(NodeId(1), &Request::RaiseFloor { epoch, ranges, version });
    assert!(matches!(late, Some(Err(Refusal::Stale { .. }))), "{late:?}");
}

#[test]
fn owner_death_during_repair_blocks_floor_raise() {
    let mut world = World::with_nodes(3, 3);
    world.ask(NodeId(1), &key(0), Entry { value: None, ..entry(2) }, Origin::Client).unwrap();
    world.dies_at = Some((NodeId(3), |request| matches!(request, Request::Promise { .. })));
    let ChangeOutcome::Complete(moved) = world.change(Change::Repair) else {
        panic!("not complete")
    };
    assert_eq!(moved.left_out, [NodeId(3)].into());
    assert!(
        world.replicas[&NodeId(1)]
            .store()
            .floors(&[TokenRange::ALL])
            .iter()
            .all(|of| of.floor == Version::ZERO)
    );
}

#[test]
fn gc_raises_floors_without_digests() {
    let mut world = World::with_nodes(3, 3);
    let change = RingChange::collect_garbage(Arc::clone(&world.topology), Time(5), world.now);
    let ChangeOutcome::Complete(moved) = world.drive(change, |_, _| {}) else {
        panic!("not complete")
    };
    assert_eq!(moved.compared.digests, 0);
    assert!(matches!(
        world.ask(NodeId(1), &key(0), entry(4), Origin::ReadRepair),
        Err(Refusal::BelowFloor { .. })
    ));
}

#[test]
fn joiner_death_during_copy_aborts_join() {
    let mut world = World::with_nodes(3, 4);
    world.write(0..100, 1);
    world.dies_at = Some((NodeId(5), |request| matches!(request, Request::Absorb { .. })));
    assert_eq!(world.try_grow().1, ChangeOutcome::Aborted { silent: NodeId(5) });
    world.assert_placed(0..100, 1);
}

#[test]
fn retiring_needs_only_majority_of_new_owners() {
    let mut world = World::with_nodes(3, 4);
    world.write(0..100, 1);
    world.dies_at = Some((NodeId(1), |request| matches!(request, Request::Confirm { .. })));
    world.grow();
    assert_eq!(world.down, [NodeId(1)].into());
    world.assert_placed(0..100, 1);
}

#[test]
fn joiner_does_not_trust_recovering_donor() {
    let mut world = World::with_nodes(3, 4);
    world.write(0..100, 1);
    world.replicas[&NodeId(2)].store().discard(world.topology.epoch(), &[TokenRange::ALL]).unwrap();
    world.replicas[&NodeId(2)].mark_recovering().unwrap();
    world.grow();
    world.replicas.remove(&NodeId(2));
    world.assert_placed(0..100, 1);
}

#[test]
fn abort_names_the_required_node() {
    let mut world = World::with_nodes(1, 2);
    let joiner = Member::new(NodeId(3), "n3", 1);
    let change = RingChange::new(Arc::clone(&world.topology), Change::Add(joiner), world.now);
    let bystander = if change.topology().moves()[0].old.contains(NodeId(1)) { 2 } else { 1 };
    world.down = [bystander, 3].map(NodeId).into();
    assert_eq!(world.drive(change, |_, _| {}), ChangeOutcome::Aborted { silent: NodeId(3) });
}

#[test]
fn resumed_change_does_not_count_existing_keys() {
    let mut world = World::with_nodes(3, 4);
    let begun = RingChange::new(Arc::clone(&world.topology), Change::Remove(NodeId(1)), world.now);
    world.topology = Arc::clone(begun.topology());
    world.write(0..100, 1);
    let resumed = RingChange::resume(Arc::clone(&world.topology), world.now);
    assert_eq!(world.drive(resumed, |_, _| {}), ChangeOutcome::Complete(TransferStats::default()));
}

#[test]
fn repair_waits_once_for_dead_node() {
    let mut world = World::with_nodes(3, 3);
    world.write(0..100, 1);
    world.put(NodeId(1), &key(0), 2);
    world.dies_at = Some((NodeId(3), |request| matches!(request, Request::Confirm { .. })));
    let began = world.now;
    let mut repair = RingChange::new(Arc::clone(&world.topology), Change::Repair, began);
    repair.set_limits(Limits { streams: 1, ..Limits::DEFAULT });
    world.drive(repair, |_, _| {});
    assert_eq!(world.now.since(began).as_micros() / SILENCE_TIMEOUT.as_micros(), 1);
}

#[test]
fn final_handoff_retries_returned_node() {
    let mut world = World::with_nodes(3, 4);
    world.write(0..100, 1);
    world.dies_at = Some((NodeId(1), |request| matches!(request, Request::Confirm { .. })));
    let change = RingChange::new(Arc::clone(&world.topology), Change::Remove(NodeId(4)), world.now);
    let ended = world.drive(change, |world, stage| {
        if stage == Some(Stage::ReadBoth) {
            world.down.insert(NodeId(2));
        } else if world.down.contains(&NodeId(1)) {
            world.down.remove(&NodeId(2));
        }
    });
    assert!(matches!(ended, ChangeOutcome::Complete(_)));
    assert_eq!(world.down, [NodeId(1)].into());
}

/// The owner may have lost an unsynced tombstone from the repair. The others would purge theirs,
/// and it would keep the deleted value.
#[test]
fn owner_power_loss_blocks_floor_raise() {
    let world = World::with_nodes(3, 3);
    world.write(0..1, 1);
    world.ask(NodeId(1), &key(0), Entry { value: None, ..entry(2) }, Origin::Client).unwrap();
    let mut repair = RingChange::new(Arc::clone(&world.topology), Change::Repair, world.now);
    while let ChangeStep::Send { to, id, request } = repair.poll() {
        assert!(!matches!(request, Request::RaiseFloor { .. }));
        repair.on_reply(to, id, world.deliver(to, &request).unwrap());
        if to == NodeId(3) && matches!(request, Request::Absorb { .. }) {
            world.replicas[&to].mark_recovering().unwrap();
        }
    }
    assert_eq!(repair.moved().left_out, [NodeId(3)].into());
}

#[test]
fn damaged_node_is_not_restored_without_its_donor() {
    let mut world = World::with_nodes(2, 2);
    world.write(0..10, 1);
    world.replicas[&NodeId(2)].mark_rolled_back().unwrap();
    world.down = [NodeId(1)].into();
    assert_eq!(
        world.change(Change::Restore(NodeId(2))),
        ChangeOutcome::Aborted { silent: NodeId(1) }
    );
    assert!(world.replicas[&NodeId(2)].is_recovering());
}
