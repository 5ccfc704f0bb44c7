//! Each test shows the watcher a rare state that it once took for a violation, and a similar one
//! that is a violation.

use kvsim_sim::api::DiskCorruption;
use kvsim_sim::check::rules::election::VoterPromises;

use super::*;
use crate::watcher::convergence::{unfinished_work, values_to_drop};

/// A replica that has missed a floor from the future keeps what the others have purged. A repair
/// drops a value at once.
#[test]
fn only_tombstones_wait_for_a_future_floor() {
    let is_converged = |value: Option<&[u8]>| {
        let config = ClusterConfig { nodes: 2, vnodes: 4, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.advance(Duration::SECOND);
        assert_eq!(unfinished_work(&cluster, &[]), None);

        let world = cluster.world_view();
        let epoch = world.topology.epoch();
        let [version, floor] = [Duration::ZERO, Duration::from_secs(3_600)]
            .map(|ahead| Version { time: world.now + ahead, ..Version::ZERO });
        let entry = Entry::new(value.map(Into::into), version, None);
        world.hosts.store(A).unwrap().put(epoch, &Key::new("key").unwrap(), &entry).unwrap();
        world.hosts.store(B).unwrap().raise_floor(epoch, &[TokenRange::ALL], floor).unwrap();
        unfinished_work(&cluster, &[]).is_none()
    };
    assert!(is_converged(None));
    assert!(!is_converged(Some(b"value")));
}

/// One replica has ended a TTL early, by its own deadline, and a repair has purged the tombstone.
/// The other keeps the value until a repair comes after its expiry time.
#[test]
fn value_that_expires_after_a_repair_waits_for_the_next() {
    let is_converged = |expires_ms, floor_ms| {
        let config = ClusterConfig { nodes: 2, vnodes: 4, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.advance(Duration::SECOND);

        let world = cluster.world_view();
        let epoch = world.topology.epoch();
        let time = |ms| Time::after_start(Duration::from_millis(ms));
        let [version, floor] =
            [100, floor_ms].map(|ms| Version { time: time(ms), ..Version::ZERO });
        let entry = Entry::new(Some(b"value"[..].into()), version, Some(time(expires_ms)));
        world.hosts.store(A).unwrap().put(epoch, &Key::new("key").unwrap(), &entry).unwrap();
        world.hosts.store(B).unwrap().raise_floor(epoch, &[TokenRange::ALL], floor).unwrap();
        let is_converged = unfinished_work(&cluster, &[]).is_none();
        assert_eq!(values_to_drop(&world), u64::from(is_converged));
        is_converged
    };
    assert!(is_converged(500, 200));
    assert!(!is_converged(5_000, 200), "the value has not expired");
    assert!(!is_converged(500, 50), "no floor covers it");
    assert!(!is_converged(500, 700), "the repair has come after the expiry");
}

/// A former owner gets an old request to drop its copies, after a clear has deleted them on all
/// owners.
#[test]
fn cleared_copy_may_be_dropped() {
    let mut cluster = cluster();
    let key = Key::new("1").unwrap();
    let cleared = cluster.world_view().acks.due(&key).unwrap();
    cluster.clear_data().unwrap();
    cluster.advance(Duration::SECOND);

    let later = Version { time: cluster.now(), ..Version::ZERO };
    let is_reported = [cleared, later].map(|version| {
        with_watcher(&mut cluster, |watcher, world| {
            let epoch = world.topology.epoch();
            let copy =
                QuorumClaim { node: NodeId(9), key: &key, version, epoch, level: Level::Quorum };
            watcher.check_dropped(world, copy, |_| None).is_some()
        })
    });
    assert_eq!(is_reported, [false, true]);
}

/// A node campaigns without success, loses its log, and is restored by the leader of an earlier
/// term.
#[test]
fn voter_that_has_lost_its_log_may_vote_again() {
    let is_reported = |loses_log: bool| {
        let config =
            ClusterConfig { nodes: 3, vnodes: 4, recover_prefix: true, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.watch(true);
        let vote = |cluster: &mut Cluster, candidate| {
            let promises = VoterPromises { term: 99, vote: Some(candidate), accepted: None };
            with_watcher(cluster, |watcher, _| {
                watcher.elections.on_vote(B, candidate, 99, promises)
            })
        };
        assert_eq!(vote(&mut cluster, B), []);

        if loses_log {
            cluster.rig().damage_disk("node2", DiskCorruption::Wiped).unwrap();
        } else {
            cluster.kill("node2").unwrap();
        }
        cluster.restart("node2").unwrap();
        !vote(&mut cluster, A).is_empty()
    };
    assert_eq!([true, false].map(is_reported), [false, true]);
}
