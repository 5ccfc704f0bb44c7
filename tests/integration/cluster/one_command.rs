//! A data directory that is opened for a single command on keys, as `kvsim get` opens it.

use std::sync::Arc;

use kvsim::simulator::{Error, RequestOptions};
use kvsim::{Cluster, Level};
use kvsim_core::storage::directory::LockedDir;
use kvsim_core::storage::disk::{CrashEffect, Disk, FaultyDisk, MemoryDisk};
use kvsim_core::types::rng::Rng;
use kvsim_sim::api::FaultInjection;
use kvsim_sim::cluster::{Backing, ClusterConfig, Purpose};

use super::{assert_filled, fill, small, via};

fn open(disk: Arc<dyn Disk>, purpose: Purpose) -> Result<Cluster, Error> {
    let folder = tempfile::tempdir().unwrap();
    let mut locked = LockedDir::lock(folder.path()).unwrap();
    locked.disk = disk;
    let backing = Backing::Directory { locked, replicas: None, vnodes: None, new_uid: 7, purpose };
    Ok(Cluster::open(ClusterConfig { nodes: 3, ..small(1) }, backing)?.0)
}

/// Returns the files of a cluster with 20 keys that was closed after `prepare`.
fn closed_after(prepare: impl FnOnce(&mut Cluster)) -> MemoryDisk {
    let files = MemoryDisk::new();
    let mut cluster = open(Arc::new(files.clone()), Purpose::Session).unwrap();
    fill(&mut cluster, 20);
    prepare(&mut cluster);
    cluster.close().unwrap();
    files
}

#[test]
fn power_cut_at_any_step_loses_nothing() {
    for purpose in [Purpose::OneRead, Purpose::OneWrite] {
        for step in 0.. {
            let files = closed_after(|_| {});
            let faults = Arc::new(FaultyDisk::new(Arc::new(files.clone())));
            faults.crash_at(step, CrashEffect::Half);
            let call = open(faults.clone(), purpose).and_then(|mut cluster| {
                if purpose == Purpose::OneWrite {
                    cluster.put("apple", "red", &RequestOptions::default())?;
                }
                cluster.close()
            });

            let mut rng = Rng::from_seed(step);
            let some_lost = files.after_power_loss_choosing(&mut || rng.below(2) == 0);
            for image in [files.after_power_loss(), some_lost, files.after_kill()] {
                let mut cluster = open(Arc::new(image), Purpose::OneRead).unwrap();
                assert_filled(&mut cluster, 20);
                let apple = cluster.get("apple", &RequestOptions::default()).unwrap().value;
                let is_stored = purpose == Purpose::OneWrite && call.is_ok() && !faults.crashed();
                assert!(apple.is_some() || !is_stored, "step {step}");
            }
            if !faults.crashed() {
                break;
            }
        }
    }
}

#[test]
fn only_a_session_waits_for_a_leader() {
    let has_leader = |purpose| {
        let mut cluster = open(Arc::new(closed_after(|_| {})), purpose).unwrap();
        cluster.await_effects();
        cluster.world_view().leaders().next().is_some()
    };
    let purposes = [Purpose::Session, Purpose::OneRead, Purpose::OneWrite];
    assert_eq!(purposes.map(has_leader), [true, false, false]);
}

#[test]
fn node_that_lost_power_is_restored_first() {
    let files = closed_after(|cluster| drop(cluster.cut_power("node2").unwrap()));
    let mut cluster = open(Arc::new(files), Purpose::OneRead).unwrap();
    let all = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
    assert_eq!(cluster.get("missing", &all).unwrap().acks.len(), 3);
    assert_filled(&mut cluster, 20);
}

#[test]
fn stale_read_is_noticed_as_in_a_session() {
    for purpose in [Purpose::Session, Purpose::OneRead] {
        let files = closed_after(|cluster| {
            cluster.put("apple", "red", &RequestOptions::default()).unwrap();
            let primary = cluster.locate("apple").unwrap().replicas.remove(0);
            cluster.kill(&primary).unwrap();
            cluster.put("apple", "green", &RequestOptions::default()).unwrap();
        });
        let mut cluster = open(Arc::new(files), purpose).unwrap();
        let primary = cluster.locate("apple").unwrap().replicas.remove(0);
        let read = cluster.get("apple", &via(&primary, Level::One)).unwrap();
        assert_eq!(read.value.as_deref(), Some(&b"red"[..]), "{purpose:?}");
        assert!(read.missed.is_some(), "{purpose:?}");
    }
}
