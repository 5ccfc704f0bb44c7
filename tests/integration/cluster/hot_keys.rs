//! A busy key returns to plain requests after an update or a transaction, whatever became of its
//! coordinator.

use kvsim::simulator::RequestOptions;
use kvsim::{Cluster, Level};
use kvsim_core::types::rng::RngStreams;
use kvsim_core::types::{Duration, Key, Version};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{Fault, FaultInjection, KeyAction, KeyChange, KeyRequest};
use kvsim_sim::cluster::{Capacity, ClusterConfig};

use super::workload::assert_sound;
use super::{at, cluster_of, small};

const KEY: &[u8] = b"hot";

/// Requests for one key, which arrive at a fixed rate and go to the live nodes in turn.
pub(super) struct Load {
    pub key: &'static [u8],
    pub level: Level,
    pub every: Duration,
    pub is_write: bool,
    pub nodes: std::ops::RangeInclusive<u32>,
}

impl Load {
    pub fn reads(key: &'static [u8], every_ms: u64) -> Load {
        Load {
            key,
            level: Level::Quorum,
            every: Duration::from_millis(every_ms),
            is_write: false,
            nodes: 2..=5,
        }
    }

    /// Sends `count` requests, and returns the number of errors that have arrived meanwhile.
    pub fn run(&self, cluster: &mut Cluster, count: usize) -> usize {
        let mut errors = 0;
        for node in self.nodes.clone().cycle().take(count) {
            let options = RequestOptions { via: Some(format!("node{node}")), ..at(self.level) };
            match self.is_write {
                true => cluster.start_put(self.key, "7", &options).unwrap(),
                false => cluster.start_get(self.key, &options).unwrap(),
            };
            cluster.advance(self.every);
            errors +=
                cluster.clients().take_answers().values().filter(|answer| answer.is_err()).count();
        }
        errors
    }

    /// Checks that `count` further requests succeed, and that none takes a ballot.
    #[track_caller]
    pub fn assert_plain(&self, cluster: &mut Cluster, count: usize) {
        let before = stored(cluster, self.key);
        let since = cluster.now();
        assert_eq!(self.run(cluster, count), 0);
        let messages = cluster.inspect().messages_about(self.key);
        assert!(
            !messages
                .iter()
                .any(|message| message.sent >= since && message.kind.name() == "prepare")
        );
        assert!(self.is_write || stored(cluster, self.key) == before, "a read has written");
        assert_sound(cluster);
    }
}

/// Returns the version and the ballot of `key` at each node. The sizes of the logs would also count
/// the records of the clocks.
fn stored(cluster: &Cluster, key: &[u8]) -> Vec<(Option<Version>, Version)> {
    let (world, key) = (cluster.world_view(), Key::new(key).unwrap());
    let at_node = |&node| {
        Some((world.hosts.version_at(node, &key), world.hosts.store(node)?.key_ballot(&key)))
    };
    world.hosts.ids().filter_map(at_node).collect()
}

pub(super) fn set_latency(cluster: &mut Cluster, ms: f64) {
    cluster.inject(Fault::Latency(Latency::Constant { ms })).unwrap();
}

/// Returns five nodes, and a key of which node1 is no replica.
fn cluster_with_key() -> Cluster {
    let mut clusters = (1..).map(|seed| cluster_of(5, small(seed)));
    let mut cluster = clusters
        .find(|it| !it.locate(KEY).unwrap().replicas.contains(&"node1".to_owned()))
        .unwrap();
    cluster.put(KEY, "1", &at(Level::All)).unwrap();
    cluster
}

fn increment(via: &str) -> KeyRequest {
    let options = RequestOptions { via: Some(via.to_owned()), ..RequestOptions::default() };
    KeyRequest::new(KEY, KeyAction::Change(KeyChange::Increment(1)), &options).unwrap()
}

/// Leaves the ballot of an increment on the replicas.
fn kill_after_prepare(cluster: &mut Cluster, latency_ms: u64) {
    set_latency(cluster, latency_ms as f64);
    cluster.start(increment("node1")).unwrap();
    cluster.advance(Duration::from_millis(latency_ms + 1));
    cluster.kill("node1").unwrap();
}

#[test]
fn reads_recover_from_one_increment() {
    let mut cluster = cluster_with_key();
    let load = Load::reads(KEY, 1);
    load.run(&mut cluster, 10);
    cluster.start(increment("node1")).unwrap();
    assert_eq!(load.run(&mut cluster, 50), 0);
    load.assert_plain(&mut cluster, 50);
    assert_eq!(cluster.get(KEY, &at(Level::Quorum)).unwrap().value.as_deref(), Some(&b"2"[..]));
}

#[test]
fn reads_recover_from_a_dead_updater() {
    for level in [Level::Quorum, Level::All] {
        let mut cluster = cluster_with_key();
        kill_after_prepare(&mut cluster, 2);
        let load = Load { level, ..Load::reads(KEY, 2) };
        assert_eq!(load.run(&mut cluster, 100), 0);
        load.assert_plain(&mut cluster, 30);
    }
}

/// No get lives long enough to read, prepare and accept.
#[test]
fn slow_reads_recover_from_a_dead_updater() {
    let mut cluster = cluster_with_key();
    kill_after_prepare(&mut cluster, 300);
    cluster.clients().take_answers();
    let load = Load::reads(KEY, 100);
    assert!(load.run(&mut cluster, 70) > 0);
    load.assert_plain(&mut cluster, 15);
}

/// A reader's ballot outvotes the gets of all other nodes, which may then take ballots too.
#[test]
fn many_slow_readers_do_not_outvote_each_other() {
    for (nodes, latency_ms) in [(12, 200), (24, 100)] {
        let mut cluster = cluster_of(nodes, small(1));
        cluster.put(KEY, "1", &at(Level::All)).unwrap();
        kill_after_prepare(&mut cluster, latency_ms);

        // Requests at a fixed rate would let the nodes take their ballots in step.
        let mut rng = RngStreams::new(1).stream("arrivals");
        let mut read_for = |cluster: &mut Cluster, seconds| {
            let (end, mut errors) = (cluster.now() + Duration::from_secs(seconds), 0);
            while cluster.now() < end {
                let node = 2 + rng.below(u64::from(nodes) - 1) as u32;
                errors +=
                    Load { nodes: node..=node, ..Load::reads(KEY, rng.below(40)) }.run(cluster, 1);
            }
            errors
        };
        assert!(read_for(&mut cluster, 7) > 0);
        assert_eq!(read_for(&mut cluster, 3), 0, "{nodes} nodes");
    }
}

/// Each of three readers takes its ballot just as the update of the one before is accepted, so
/// their updates all succeed, and outvote each other's gets.
#[test]
fn readers_do_not_take_their_ballots_in_step() {
    for (seed, queue) in [(1, 16), (1, 20), (2, 16), (2, 20)] {
        for gets_between in 0..4 {
            let mut cluster = cluster_of(5, ClusterConfig { replicas: 2, ..small(seed) });
            cluster.put(KEY, "1", &at(Level::All)).unwrap();
            // A full queue makes every round trip equally long.
            cluster.rig().set_capacity(Capacity { queue, ..Capacity::new(50) });
            let load = Load { nodes: 1..=3, ..Load::reads(KEY, 25) };
            load.run(&mut cluster, 30);
            for node in ["node1", "node2", "node3"] {
                cluster.start(increment(node)).unwrap();
                load.run(&mut cluster, gets_between);
            }
            load.run(&mut cluster, 1_200);
            load.assert_plain(&mut cluster, 100);
        }
    }
}

/// A ballot overtakes many puts that are in flight.
#[test]
fn puts_recover_from_one_increment() {
    let mut cluster = cluster_with_key();
    cluster.inject(Fault::Latency(Latency::Uniform { from: 1.0, to: 30.0 })).unwrap();
    let load = Load { is_write: true, ..Load::reads(KEY, 1) };
    load.run(&mut cluster, 30);
    cluster.start(increment("node1")).unwrap();
    load.run(&mut cluster, 30);
    cluster.kill("node1").unwrap();
    load.run(&mut cluster, 300);
    load.assert_plain(&mut cluster, 60);
}

#[test]
fn rival_updaters_starve_no_reader() {
    let mut cluster = cluster_with_key();
    let start = |cluster: &mut Cluster, client: usize| {
        cluster.start(increment(&format!("node{}", 1 + client % 5)))
    };

    let mut pending: Vec<_> = (0..10).map(|client| start(&mut cluster, client).unwrap()).collect();
    let mut gets = Vec::new();
    for tick in 0..3_000 {
        if tick % 20 == 0 && tick < 2_000 {
            gets.push(cluster.start_get(KEY, &at(Level::Quorum)).unwrap());
        }
        cluster.advance(Duration::MILLISECOND);
        for (client, id) in pending.iter_mut().enumerate() {
            if cluster.clients().poll(*id).is_some() {
                *id = start(&mut cluster, client).unwrap();
            }
        }
    }

    assert!(gets.into_iter().all(|id| cluster.take_answer(id).unwrap().is_ok()));
}

#[test]
fn rival_updates_end_on_a_slow_network() {
    let mut cluster = cluster_of(3, ClusterConfig { timeout: Duration::from_secs(20), ..small(1) });
    set_latency(&mut cluster, 150.0);
    let pending = ["node1", "node2", "node3"].map(|via| cluster.start(increment(via)).unwrap());
    cluster.advance(Duration::from_secs(10));
    assert!(
        pending.iter().all(|id| cluster.clients().poll(*id).is_some_and(|answer| answer.is_ok()))
    );
}
