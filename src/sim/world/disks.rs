//! The disks of the hosts. All share one directory, and each sees it through a wrapper that injects
//! its faults.
//!
//! Each simulated machine has a *boot id*, which changes with every power loss. A node that finds
//! another boot id in its WAL knows that it may have lost writes that were not fsynced. The ids are
//! derived from counts of the power losses, which are saved in the file [`Note::Boots`].

mod damage;

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::{ClockKind, Directory, Manifest, Note, wal_identity};
use kvsim_core::storage::disk::{Disk, FaultyDisk, MemoryDisk};
use kvsim_core::storage::store::{RecoveredState, Store, StoreOptions};
use kvsim_core::types::rng::{Rng, RngStreams};

use super::config::Backing;
use crate::api::{ClusterConfig, Error};

/// The files of a cluster.
#[derive(Debug)]
pub(crate) struct ClusterDir {
    pub(crate) directory: Directory,
    /// Each node's wrapper around the directory's disk. It injects faults and knows what the node
    /// has synced.
    disks: BTreeMap<String, Arc<FaultyDisk>>,
    /// The number of power losses of each node.
    power_losses: BTreeMap<String, u64>,
    /// The number of unsynced directory changes, such as new files, that power losses have undone.
    /// It is `None` until [`ClusterDir::make_names_volatile`] turns this fault on.
    lost_names: Option<u64>,
    /// Draws the damage that power losses and bit rot do.
    crash_rng: Rng,
}

impl ClusterConfig {
    /// Returns the host id that `nodes` shows. It leaves out the random id of a real directory,
    /// because the same seed must print the same bytes.
    pub(crate) fn host_id(&self, name: &str) -> u64 {
        wal_identity(uid_of_seed(self.seed), name).uid
    }
}

impl ClusterDir {
    /// Opens `backing`, and also returns the names of its node directories. An existing directory
    /// overwrites the `replicas` and `vnodes` in `config` with its own.
    pub(crate) fn open(
        config: &mut ClusterConfig,
        backing: Backing,
    ) -> Result<(ClusterDir, Vec<String>), Error> {
        let cluster_uid = match backing {
            Backing::Directory { new_uid, .. } => new_uid,
            Backing::Memory | Backing::Disk(_) => uid_of_seed(config.seed),
        };
        let new_manifest = Manifest {
            clock: ClockKind::Virtual,
            replicas: config.replicas,
            vnodes: config.vnodes,
            cluster_uid,
        };

        let (directory, names) = match backing {
            Backing::Memory => Directory::on_disk(Arc::new(MemoryDisk::new()), &new_manifest)?,
            Backing::Disk(disk) => Directory::on_disk(disk, &new_manifest)?,
            Backing::Directory { locked, replicas, vnodes, .. } => {
                let (directory, names) = Directory::open_locked(locked, &new_manifest)?;
                directory.check_flags(replicas, vnodes)?;
                (directory, names)
            }
        };
        config.replicas = directory.format.replicas;
        config.vnodes = directory.format.vnodes;

        let dir = ClusterDir {
            directory,
            disks: BTreeMap::new(),
            power_losses: BTreeMap::new(),
            lost_names: None,
            crash_rng: RngStreams::new(config.seed).stream("crash"),
        };
        Ok((dir, names))
    }

    /// Reads the number of power losses of each node in earlier sessions.
    ///
    /// If their file is missing or corrupt, the numbers are derived from `logged_boot_ids`, the
    /// boot id in each node's WAL. If the directory `was_closed` with all nodes up, each node keeps
    /// its boot id. Otherwise any node may have lost power, so each gets a new boot id.
    pub(crate) fn load_power_losses<'a>(
        &mut self,
        logged_boot_ids: impl Iterator<Item = (&'a str, u128)>,
        was_closed: bool,
    ) -> Result<(), StorageError> {
        if let Some(note) = self.directory.read_checked_note(Note::Boots)? {
            self.power_losses = note.lines().filter_map(parse_power_losses).collect();
            return Ok(());
        }

        self.power_losses.clear();
        for (name, boot_id) in logged_boot_ids {
            // A boot id is the count plus one. So `boot_id - 1` keeps the id, and a count of
            // `boot_id` gives the next id.
            let count = if was_closed { (boot_id as u64).wrapping_sub(1) } else { boot_id as u64 };
            self.power_losses.insert(name.to_owned(), count);
        }
        // Ignore an error, because the cluster must open even on a full disk. The next session then
        // derives the numbers again.
        let _ = self.save_power_losses();
        Ok(())
    }

    /// Saves the numbers of power losses durably, one line per node: `node1 2`.
    pub(crate) fn save_power_losses(&self) -> Result<(), StorageError> {
        let lines = self.power_losses.iter().map(|(name, count)| format!("{name} {count}\n"));
        self.directory.write_checked_note(Note::Boots, &lines.collect::<String>())
    }

    /// Returns the disk that all nodes share.
    pub(crate) fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.directory.disk)
    }

    /// Returns a node's own disk wrapper.
    pub(crate) fn disk_of(&mut self, name: &str) -> Arc<FaultyDisk> {
        let shared = self.disk();
        Arc::clone(
            self.disks.entry(name.to_owned()).or_insert_with(|| Arc::new(FaultyDisk::new(shared))),
        )
    }

    /// Returns the boot id of a node's machine. It changes with each power loss.
    pub(crate) fn boot_id(&self, name: &str) -> u128 {
        1 + u128::from(self.power_losses.get(name).copied().unwrap_or_default())
    }

    /// Gives a node's machine a new boot id, durably, because the node may restart in another
    /// session.
    fn count_power_loss(&mut self, name: &str) -> Result<(), StorageError> {
        let count = self.power_losses.entry(name.to_owned()).or_default();
        // The count was read from a file, so it may be any number.
        *count = count.wrapping_add(1);
        self.save_power_losses()
    }

    /// Returns the identifier in the headers of a node's log.
    pub(crate) fn uid(&self, name: &str) -> u64 {
        self.directory.wal_identity(name).uid
    }

    /// Deletes a node's directory, or moves it aside during recovery. Its files must be closed.
    pub(crate) fn remove(&mut self, name: &str) -> Result<(), StorageError> {
        self.disks.remove(name);
        self.directory.remove_node(name)
    }

    /// Moves aside a directory that has the name of a new node.
    pub(crate) fn vacate(&mut self, name: &str) -> Result<(), StorageError> {
        if self.directory.vacate(name)? {
            self.disks.remove(name);
        }
        Ok(())
    }

    /// Returns the number of bytes of a node's file that would survive a power loss.
    pub(crate) fn synced(&self, name: &str, file: &str) -> Option<u64> {
        self.disks.get(name)?.synced(file).ok()
    }

    /// Returns the store that a node would recover if it lost power now, or `None` if it would
    /// refuse to start.
    pub(crate) fn after_power_loss(
        &self,
        name: &str,
        options: StoreOptions,
    ) -> Option<(Store, RecoveredState)> {
        self.recover_image(self.disks.get(name)?, name, options)
    }

    /// Returns the store that a node that is down would recover, or `None` if it would refuse to
    /// start.
    pub(crate) fn after_restart(&self, name: &str, options: StoreOptions) -> Option<Store> {
        // A new wrapper counts all bytes as synced.
        self.recover_image(&FaultyDisk::new(self.disk()), name, options).map(|(store, _)| store)
    }

    /// Opens a store on a copy of the node's synced bytes, so that its real files stay unchanged.
    fn recover_image(
        &self,
        disk: &FaultyDisk,
        name: &str,
        options: StoreOptions,
    ) -> Option<(Store, RecoveredState)> {
        let image = disk.durable_image(name).ok()?;
        let identity = self.directory.wal_identity(name);
        // The store is read once, so more shards would be wasted.
        Store::open(Arc::new(image), identity, StoreOptions { shards: 1, ..options }).ok()
    }
}

/// Parses a line of [`ClusterDir::save_power_losses`].
fn parse_power_losses(line: &str) -> Option<(String, u64)> {
    let (name, count) = line.split_once(' ')?;
    Some((name.to_owned(), count.parse().ok()?))
}

/// Returns the id of a cluster that has no real directory.
fn uid_of_seed(seed: u64) -> u64 {
    RngStreams::new(seed).number("cluster")
}

/// Returns the note for a node that has left, but whose files could not be deleted.
pub(crate) fn files_remain(name: &str, why: &StorageError) -> String {
    format!(
        "{name} has left, but its files could not be removed (the next start tries again): {why}"
    )
}
