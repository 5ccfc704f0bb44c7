//! FORMAT records whether the cluster has nodes, even after crashes and file loss.

use kvsim_core::storage::disk::{CrashEffect, Disk, FaultyDisk, MemoryDisk};
use kvsim_core::types::{Entry, Key, Version};

use super::*;
use crate::cluster::{Backing, ClusterConfig};

fn config() -> ClusterConfig {
    ClusterConfig { replicas: 2, vnodes: 4, ..ClusterConfig::default() }
}

fn open(disk: Arc<dyn Disk>) -> Result<Cluster, Error> {
    Cluster::open(config(), Backing::Disk(disk)).map(|(cluster, _)| cluster)
}

/// FORMAT says what there is.
fn assert_noted(cluster: &mut Cluster, when: &str) {
    assert_eq!(cluster.check().violations, [], "{when}");
    let noted = cluster.world.dir.directory.expect_no_nodes().is_err();
    assert_eq!(noted, !cluster.world.hosts.is_empty(), "{when}");
}

/// Nodes come to an empty cluster, and go until it is empty; `look` is shown it on the way.
fn live(disk: Arc<dyn Disk>, look: &dyn Fn(&mut Cluster, &str)) -> Result<(), Error> {
    let mut cluster = open(disk)?;
    for name in ["a", "b"] {
        cluster.add_node(name, 1.0)?;
        look(&mut cluster, name);
    }
    for name in ["a", "b"] {
        cluster.remove_node(name)?;
    }
    look(&mut cluster, "empty again");
    cluster.add_node("a", 1.0).map(|_| ())
}

#[test]
fn open_fails_if_all_logs_are_missing() {
    let disk = MemoryDisk::new();
    let founded = ClusterConfig { nodes: 3, ..config() };
    drop(Cluster::open(founded, Backing::Disk(Arc::new(disk.clone()))).unwrap());
    for name in ["node1", "node2", "node3"] {
        disk.remove_dir_all(name).unwrap();
    }
    let before = disk.dump();

    for recover_prefix in [false, true] {
        let config = ClusterConfig { recover_prefix, ..config() };
        let error = Cluster::open(config, Backing::Disk(Arc::new(disk.clone()))).unwrap_err();
        assert!(error.to_string().contains("KV-E102"), "{error}");
        assert!(error.to_string().contains("all logs in"), "{error}");
        assert_eq!(disk.dump(), before, "nothing was changed");
    }

    // Nor is what is left of a single one.
    disk.create_dir("node1").unwrap();
    assert_eq!(open(Arc::new(disk)).unwrap_err().code(), "KV-E102");
}

#[test]
fn empty_cluster_opens() {
    let disk = MemoryDisk::new();
    assert_noted(&mut open(Arc::new(disk.clone())).unwrap(), "new");
    assert_noted(&mut open(Arc::new(disk)).unwrap(), "opened again");
}

/// Adds and removes nodes with a crash at every disk step, and again at every step of the next
/// start.
#[test]
#[ignore = "slow"]
fn format_matches_logs_after_any_crash() {
    let whole = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    live(Arc::clone(&whole) as Arc<dyn Disk>, &assert_noted).unwrap();

    for step in 0..whole.steps() {
        for effect in [CrashEffect::Nothing, CrashEffect::Half, CrashEffect::Whole] {
            let below = MemoryDisk::new();
            let faulty = Arc::new(FaultyDisk::new(Arc::new(below.clone())));
            faulty.crash_at(step, effect);
            let _ = live(faulty, &|_, _| ());
            for left in [
                below.after_kill(),
                below.after_power_loss(),
                below.after_power_loss_keeping_names(),
            ] {
                open_with_crashes(&left, &format!("step {step}, {effect:?}"));
            }
        }
    }
}

fn open_with_crashes(left: &MemoryDisk, when: &str) {
    let counted = Arc::new(FaultyDisk::new(Arc::new(left.after_kill())));
    let opened = open(Arc::clone(&counted) as Arc<dyn Disk>);
    assert_noted(&mut opened.unwrap_or_else(|error| panic!("{when}: {error}")), when);

    for step in 0..counted.steps() {
        let below = left.after_kill();
        let faulty = Arc::new(FaultyDisk::new(Arc::new(below.clone())));
        faulty.crash_at(step, CrashEffect::Whole);
        let _ = open(faulty);
        let when = format!("{when}; then step {step}");
        let opened = open(Arc::new(below.after_power_loss()));
        assert_noted(&mut opened.unwrap_or_else(|error| panic!("{when}: {error}")), &when);
    }
}

/// A version above one from the future does not depend on the time, so only its counter tells two
/// sessions apart.
#[test]
fn sessions_share_no_run_or_counter() {
    let disk = MemoryDisk::new();
    let (mut runs, mut counters) =
        (std::collections::BTreeSet::new(), std::collections::BTreeSet::new());

    for _ in 0..3 {
        let config = ClusterConfig { nodes: 1, ..config() };
        let (mut cluster, _) =
            Cluster::open(config, Backing::Disk(Arc::new(disk.clone()))).unwrap();
        for _ in 0..2 {
            cluster.advance(Duration::SECOND);
            counters
                .insert(cluster.put("key", "value", &Default::default()).unwrap().version.counter);
            runs.extend(cluster.world.hosts.processes().map(|(_, process)| process.node.run().0));
            cluster.kill("node1").unwrap();
            cluster.restart("node1").unwrap();
        }
    }

    assert_eq!((runs.len(), counters.len()), (6, 6));
}

/// The replicas agree on one key, and differ in three ways on the others.
#[test]
fn reopening_finds_the_holders_of_each_key() {
    let disk = Arc::new(MemoryDisk::new());
    let config = ClusterConfig { nodes: 3, replicas: 3, ..config() };
    let (cluster, _) = Cluster::open(config.clone(), Backing::Disk(disk.clone())).unwrap();
    let entry = |time, value: Option<&[u8]>| {
        Entry::new(
            value.map(Into::into),
            Version { time: Time(time), ..Version::ZERO },
            Some(Time::NEVER),
        )
    };
    let (old, new, expired) = (entry(1, Some(b"old")), entry(2, Some(b"new")), entry(2, None));
    let cases = [
        ("equal", [Some(&new), Some(&new), Some(&new)], &[1, 2, 3][..]),
        ("missing", [None, Some(&new), Some(&new)], &[2, 3]),
        ("stale", [Some(&old), Some(&new), Some(&old)], &[2]),
        ("expired", [Some(&new), Some(&expired), Some(&new)], &[1, 2, 3]),
    ];
    for (name, entries, _) in cases {
        for ((_, process), entry) in cluster.world.hosts.processes().zip(entries) {
            let store = process.replica().store();
            if let Some(entry) = entry {
                store.put(store.epoch(), &Key::new(name).unwrap(), entry).unwrap();
            }
        }
    }
    cluster.close().unwrap();

    let (cluster, _) = Cluster::open(config, Backing::Disk(disk)).unwrap();
    let acks = &cluster.observers.checkers.acks;
    for (name, entries, holders) in cases {
        let key = Key::new(name).unwrap();
        let mut confirmed: Vec<_> =
            acks.newest(&key).unwrap().confirmed().as_slice().iter().map(|id| id.0).collect();
        confirmed.sort_unstable();
        assert_eq!(confirmed, holders, "{name}");
        assert!(
            entries.iter().flatten().all(|entry| acks.is_written(&key, entry, Time(0))),
            "{name}"
        );
    }
}
