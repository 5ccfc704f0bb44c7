//! Flips bits in one node's log, or overwrites its header, while the cluster is down and while it
//! runs.
//!
//! Down: the start is refused with the right code and changes nothing, and `--recover prefix` then
//! has every key from the other replicas, on that node too; or what rotted is taken for the
//! incomplete end it looks like, and no key is missed. Running: no read gives a wrong value, and
//! `check` finds it.

use std::sync::Arc;

use kvsim::simulator::RequestOptions;
use kvsim::{Cluster, Level, SyncPolicy};
use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{CacheMode, Duration};
use kvsim_sim::api::OpenReport;
use kvsim_sim::cluster::{Backing, ClusterConfig};

use crate::log_damage::overwritten_headers;
use crate::{Row, grouped, is_hour, on_all_cores};

const KEYS: u64 = 8;

#[derive(Default)]
struct Tally {
    mended: u64,
    cut: u64,
}

#[test]
fn bit_rot_is_detected() {
    let row = Row::begin("bit rot");
    let disk = founded();
    let logs = disk.dump().into_iter().filter(|(name, _)| name.starts_with("node2/"));

    // No multiple of eight: not always the same one of a byte.
    let stride = if is_hour() { 1 } else { 13 };
    let bits: Vec<(String, usize)> = logs
        .flat_map(|(name, bytes)| {
            (0..bytes.len() * 8).step_by(stride).map(move |bit| (name.clone(), bit))
        })
        .collect();
    let tallies = on_all_cores(bits.len() as u64, |number| {
        let (name, bit) = &bits[number as usize];
        let mut tally = Tally::default();
        let mut bytes = disk.dump().remove(name).unwrap();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let context = format!("bit {bit} of {name}");
        rots_down(&context, &disk, name, &bytes, &mut tally);
        rots_running(&context, &disk, name, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
        tally
    });

    let sum = |of: fn(&Tally) -> u64| tallies.iter().map(of).sum::<u64>();
    let mended = sum(|tally| tally.mended);
    assert!(mended > 0);

    let told = format!(
        "bits: {} refused and mended from the replicas, {} cut; each found in a running cluster",
        grouped(mended),
        grouped(sum(|tally| tally.cut)),
    );
    row.end(bits.len() as u64, if is_hour() { 5_000 } else { 400 }, &told);
}

#[test]
fn overwritten_header_is_rebuilt() {
    let disk = founded();
    let name = "node2/00000000000000000001.wal";
    let damaged = overwritten_headers(&disk.dump()[name], &mut Rng::from_seed(1));
    on_all_cores(damaged.len() as u64, |number| {
        let (context, rotten) = (format!("header {number}"), &damaged[number as usize]);
        let mut tally = Tally::default();
        rots_down(&context, &disk, name, rotten, &mut tally);
        assert_eq!(tally.mended, 1, "{context}");
        rots_running(&context, &disk, name, |bytes| bytes[..rotten.len()].copy_from_slice(rotten));
    });
}

fn rots_down(context: &str, disk: &MemoryDisk, name: &str, bytes: &[u8], tally: &mut Tally) {
    let image = disk.after_kill();
    image.plant(name, bytes);
    let before = image.dump();
    let code = match open(&image, false) {
        Ok((cluster, opened)) => {
            assert!(
                opened.notes.iter().any(|note| note.contains("node2 dropped an incomplete")),
                "{context}"
            );
            tally.cut += 1;
            return is_whole(context, cluster);
        }
        Err(error) => error.code().name(),
    };
    assert_eq!(image.dump(), before, "{context}: refused, and changed");
    match (open(&image, true), code) {
        (Ok((cluster, opened)), "KV-E101") => {
            let is_told = |what| opened.notes.iter().any(|note: &String| note.contains(what));
            assert!(
                is_told("node2 may have lost data, so it copied what the other replicas have"),
                "{context}: {opened:?}"
            );
            assert!(is_told("the log of node2 was corrupt"), "{context}: {opened:?}");
            let rotten = &before[name];
            assert!(
                image
                    .dump()
                    .iter()
                    .any(|(name, bytes)| name.ends_with(".damaged-1") && bytes == rotten),
                "{context}"
            );
            tally.mended += 1;
            is_whole(context, cluster);
        }
        (opened, _) => panic!("{context}: {code}, then {:?}", opened.map(|(_, opened)| opened)),
    }
}

fn rots_running(context: &str, disk: &MemoryDisk, name: &str, rot: impl Fn(&mut [u8])) {
    let context = format!("{context}, running");
    let image = disk.after_kill();
    let (mut cluster, _) = open(&image, false).unwrap();
    let file = image.open(name).unwrap();
    let mut bytes = vec![0; file.size().unwrap() as usize];
    file.read_at(0, &mut bytes).unwrap();
    rot(&mut bytes);
    file.truncate(0).and_then(|()| file.append(&bytes)).unwrap();
    for (key, level) in
        (0..KEYS).flat_map(|key| [(key, Level::Quorum), (key, Level::One), (key, Level::All)])
    {
        let asked = RequestOptions {
            level: Some(level),
            via: Some("node2".to_owned()),
            ttl: None,
            cache: CacheMode::Fill,
        };
        if let Ok(read) = cluster.get(format!("key{key}"), &asked) {
            assert_eq!(read.value, Some(value(key).into()), "{context}: key{key}");
        }
    }
    // A node stops its log if it reads the damage. Otherwise `check` has to find it.
    let has_stopped = cluster
        .inspect()
        .nodes()
        .iter()
        .any(|node| node.id == "node2" && node.state.has_failed_log());
    let found = cluster.check().violations;
    let is_found = found
        .iter()
        .any(|it| it.to_string().starts_with("WAL-3 node2: rereads its log: found an error"));
    assert!(has_stopped || is_found, "{context}: {found:?}");
}

fn is_whole(context: &str, mut cluster: Cluster) {
    cluster.advance(Duration::SECOND);
    for key in 0..KEYS {
        let read = cluster.get(format!("key{key}"), &RequestOptions::default()).unwrap();
        assert_eq!(read.value, Some(value(key).into()), "{context}: key{key}");
    }
    assert_eq!(
        cluster.inspect().keys(Some("node2")).unwrap().len() as u64,
        KEYS,
        "{context}: it has everything again"
    );
    assert_eq!(cluster.check().violations, [], "{context}");
}

fn value(key: u64) -> Vec<u8> {
    format!("value{key}").into_bytes()
}

/// The disk of three nodes that were closed.
fn founded() -> MemoryDisk {
    let disk = MemoryDisk::new();
    let (mut cluster, _) = open(&disk, false).unwrap();
    for key in 0..KEYS {
        cluster.put(format!("key{key}"), value(key), &RequestOptions::default()).unwrap();
    }
    cluster.advance(Duration::SECOND);
    cluster.close().unwrap();
    disk
}

fn open(
    disk: &MemoryDisk,
    recover_prefix: bool,
) -> Result<(Cluster, OpenReport), kvsim::simulator::Error> {
    let sync = SyncPolicy::Always;
    let config = ClusterConfig {
        nodes: 3,
        vnodes: 4,
        cache_entries: 1,
        sync,
        recover_prefix,
        ..ClusterConfig::default()
    };
    Cluster::open(config, Backing::Disk(Arc::new(disk.clone())))
}
