use super::*;
use crate::storage::disk::{CrashEffect, FaultyDisk, MemoryDisk};
use crate::types::sync::Arc;

const BEFORE: [&str; 4] =
    ["FORMAT", "_BOOTS", "a/00000000000000000001.wal", "b/00000000000000000001.wal"];
const AFTER: [&str; 3] = ["FORMAT", "a/00000000000000000001.wal", "c/00000000000000000007.wal"];

fn directory(names: &[&str], bytes: &[u8]) -> MemoryDisk {
    let disk = MemoryDisk::new();
    names.iter().for_each(|name| disk.plant(name, bytes));
    ["LOCK", "a/homework.txt"].iter().for_each(|name| disk.plant(name, b"untouched"));
    disk
}

fn rewrite(disk: &dyn Disk) -> io::Result<()> {
    begin(disk)?;
    for name in AFTER {
        create_parent(disk, name)?;
        disk.create(name)?.append(b"new")?;
    }
    commit(disk)
}

/// Returns the disk images after a kill or power loss at each step of `work`. The last three follow
/// its completion.
fn crashes(start: &MemoryDisk, work: fn(&dyn Disk) -> io::Result<()>) -> Vec<MemoryDisk> {
    let mut images = Vec::new();
    for step in 0.. {
        let below = start.after_kill();
        let disk = FaultyDisk::new(Arc::new(below.clone()));
        disk.crash_at(step, CrashEffect::Nothing);
        assert!(work(&disk).is_ok() || disk.crashed());
        images.extend([
            below.after_kill(),
            below.after_power_loss(),
            below.after_power_loss_keeping_names(),
        ]);
        if !disk.crashed() {
            break;
        }
    }
    images
}

/// Crashes at every step of the rewrite, and again at every step of its recovery. Either the old
/// files or the new files remain.
#[test]
fn rewrite_is_atomic_across_crashes() {
    let state = |disk: &MemoryDisk| (disk.dump(), disk.list("").unwrap());
    let (old, new) = (directory(&BEFORE, b"old"), directory(&AFTER, b"new"));
    let images = crashes(&old, rewrite);
    assert!(images.len() > 60);
    assert!(images.iter().rev().take(3).all(|image| state(image) == state(&new)));
    for image in images.iter().flat_map(|image| crashes(image, recover)) {
        recover(&image).unwrap();
        assert!([state(&old), state(&new)].contains(&state(&image)), "{:?}", state(&image));
    }
}
