//! Damages the files of a node: power loss, bit rot, wiping, and restoring a backup.
//!
//! Recovery mistakes a flipped bit in the records of the last fsync for a torn write, and drops
//! those records without noticing the loss. kvsim does not promise to survive that. So the
//! simulator tests each flip by recovering a copy of the files, and may choose another bit.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::protocol::election::{HardState, TopologyOrder};
use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::WalSummary;
use kvsim_core::storage::disk::{Disk, DiskFile, MemoryDisk};
use kvsim_core::storage::record::FRAME_BYTES;
use kvsim_core::storage::store::{RecoveredState, StoreOptions};
use kvsim_core::storage::wal::WalOptions;

use super::ClusterDir;
use crate::api::DiskCorruption;

impl ClusterDir {
    /// Drops what a crashed node had not synced, and returns the number of those bytes. It clears
    /// the node's disk faults.
    pub(crate) fn cut_power(&mut self, name: &str) -> Result<u64, StorageError> {
        let disk = self.disk_of(name);
        // Injected faults are meant for the node, not for the simulator's own writes.
        disk.clear_faults();
        // Save the new boot id before dropping any data. If saving failed afterwards, the node
        // would not know that it has lost data, and would answer reads.
        self.count_power_loss(name)?;
        let unsynced_bytes = disk
            .power_loss_torn(&mut || self.crash_rng.next_u64())
            .map_err(|error| StorageError::writing(name, &error))?;

        // An in-memory disk can also undo directory changes, each with a chance of one half.
        let shared: &dyn Any = &*self.directory.disk;
        if let Some(lost) = &mut self.lost_names
            && let Some(memory) = shared.downcast_ref::<MemoryDisk>()
        {
            *lost += memory.lose_unsynced_names(name, &mut || self.crash_rng.below(2) == 0);
        }
        Ok(unsynced_bytes)
    }

    /// Lets later power losses undo some of the directory changes that were not synced.
    pub(crate) fn make_names_volatile(&mut self) {
        self.lost_names.get_or_insert(0);
    }

    /// Returns the number of directory changes undone by power losses.
    pub(crate) fn lost_names(&self) -> u64 {
        self.lost_names.unwrap_or(0)
    }

    /// Corrupts the files of a crashed node. It clears the node's disk faults, because they would
    /// fail these writes.
    pub(crate) fn corrupt(
        &mut self,
        name: &str,
        damage: DiskCorruption,
        backup: Option<&BTreeMap<String, Vec<u8>>>,
        options: StoreOptions,
    ) -> std::io::Result<()> {
        let disk = self.disk_of(name);
        disk.clear_faults();
        match damage {
            DiskCorruption::Rot => self.rot(&*disk, name, options),
            DiskCorruption::Wiped => wipe(&*disk, name),
            DiskCorruption::Backup => restore(&*disk, name, backup),
        }
    }

    /// Flips a random bit in a crashed node's WAL. It avoids a bit that would destroy an accepted
    /// topology without recovery noticing.
    ///
    /// The checkers allow for a write or a vote that is lost unnoticed. But a voter that forgets
    /// an accepted topology could let one epoch get two topologies, and then no invariant holds.
    fn rot(&mut self, disk: &dyn Disk, name: &str, options: StoreOptions) -> std::io::Result<()> {
        let segments: Vec<String> =
            disk.list(name)?.into_iter().filter(|file| file.ends_with(".wal")).collect();
        let accepted_before = self
            .after_power_loss(name, options.clone())
            .and_then(|(_, state)| accepted_topology(&state));

        // This terminates, because a corrupt segment header is always detected.
        loop {
            // Flip a random bit of a random segment.
            let index = self.crash_rng.below(segments.len().max(1) as u64) as usize;
            let Some(segment) = segments.get(index) else {
                return Ok(());
            };
            let file = disk.open(&format!("{name}/{segment}"))?;
            let size = file.size()?;
            let offset = self.crash_rng.below(size.max(1));
            if size == 0 {
                return Ok(());
            }
            let bit = self.crash_rng.below(8);
            flip_bit(&*file, offset, bit)?;

            // Keep the flip if the node would refuse to start, would notice the corruption, or
            // would still find its accepted topology.
            let Some((_, state)) = self.after_power_loss(name, options.clone()) else {
                return Ok(());
            };
            let is_noticed = state.wal.set_aside.is_some() || state.wal.lacks_end;
            if is_noticed || accepted_topology(&state) == accepted_before {
                return Ok(());
            }

            // This flip would lose an accepted topology unnoticed, so undo it and try another.
            flip_bit(&*file, offset, bit)?;
        }
    }

    /// Makes a running node read a flipped bit in one of its records. `ends` has the file and the
    /// end offset of each candidate record. Returns false if it finds no synced record in which
    /// recovery would notice the flip.
    ///
    /// The file itself stays intact until [`ClusterDir::persist_rot`].
    pub(crate) fn rot_record(&mut self, name: &str, mut ends: Vec<(Arc<str>, u64)>) -> bool {
        ends.retain(|(file, end)| self.synced(name, file).is_some_and(|synced| synced >= *end));

        while !ends.is_empty() {
            let (file, end) = ends.swap_remove(self.crash_rng.below(ends.len() as u64) as usize);
            // No record is shorter than `FRAME_BYTES`, so this offset is inside the record.
            let offset = end - 1 - self.crash_rng.below(FRAME_BYTES as u64);
            let bit = self.crash_rng.below(8);
            if self.would_notice(name, &file, offset, bit) {
                self.disk_of(name).set_rot(&file, offset, bit);
                return true;
            }
        }
        false
    }

    /// Writes the flip of [`ClusterDir::rot_record`] to the file, when the node crashes.
    pub(crate) fn persist_rot(&self, file: &str, offset: u64, bit: u64) {
        // The shared disk has no injected faults. If the write fails anyway, the node merely loses
        // less than the checkers allow.
        let _ = self.disk().open(file).and_then(|file| flip_bit(&*file, offset, bit));
    }

    /// Returns true if every later start of a node would notice that this bit of a synced record is
    /// flipped.
    fn would_notice(&self, name: &str, file: &str, offset: u64, bit: u64) -> bool {
        let Some(disk) = self.disks.get(name) else { return false };
        let Ok(image) = disk.durable_image(name) else { return false };
        if image.open(file).and_then(|file| flip_bit(&*file, offset, bit)).is_err() {
            return false;
        }
        let wal = WalSummary::read(
            Arc::new(image),
            self.directory.wal_identity(name),
            WalOptions::default(),
        );
        wal.is_err_and(|error| error.is_damage())
    }
}

/// Returns the term and the epoch of the topology that a recovered node has accepted.
fn accepted_topology(state: &RecoveredState) -> Option<TopologyOrder> {
    let (_term, _vote, accepted) = HardState::decode_positions(state.ballot.as_deref()?)?;
    accepted
}

/// Replaces the directory of a node with its backup, or with an empty one.
fn restore(
    disk: &dyn Disk,
    name: &str,
    backup: Option<&BTreeMap<String, Vec<u8>>>,
) -> std::io::Result<()> {
    wipe(disk, name)?;
    disk.create_dir(name)?;
    disk.sync_dir("")?;

    for (path, bytes) in backup.into_iter().flatten() {
        let file = disk.create(path)?;
        file.append(bytes)?;
        file.sync()?;
    }
    disk.sync_dir(name)
}

/// Removes the directory of a node, so that no later power loss brings back any of its entries.
fn wipe(disk: &dyn Disk, name: &str) -> std::io::Result<()> {
    disk.sync_dir(name)?;
    disk.remove_dir_all(name)?;
    disk.sync_dir("")
}

/// Flips one bit of the byte at `offset`, which must be inside the file.
fn flip_bit(file: &dyn DiskFile, offset: u64, bit: u64) -> std::io::Result<()> {
    let mut rest = vec![0; (file.size()? - offset) as usize];
    file.read_at(offset, &mut rest)?;
    rest[0] ^= 1 << bit;

    // A file cannot be overwritten in place, so it is cut at the changed byte and the rest is
    // appended again.
    file.truncate(offset)?;
    file.append(&rest)?;
    file.sync()
}
