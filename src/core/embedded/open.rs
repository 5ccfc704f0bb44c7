//! Opens a store: in memory, or on a directory, which is recovered first.
//!
//! Each server has a subdirectory with its WAL, which holds the last topology that the server
//! adopted. Recovery has three parts:
//!
//! 1. [`StoreRecovery::open_all`] replays the WALs. The newest topology in any of them decides
//!    which servers the store has.
//! 2. [`recover`] installs those servers. Any other subdirectory is left over from a removal or an
//!    unpublished join, and is moved aside.
//! 3. [`StoreInner::finish_recovery`] finishes interrupted work, and restores lost data.
//!
//! A WAL without corruption may still lack writes, or be the wrong one. Three records from the
//! previous run detect that:
//!
//! - The *marks* say how far each WAL was fsynced. A WAL that ends before its mark was rolled back,
//!   for example to a backup, so its server is restored from the other replicas.
//! - The *shutdown marker* says where each WAL ended at a clean shutdown. A WAL that has grown
//!   since comes from a copy of the store's directory, and fails the open.
//! - The machine's *boot id* is in each WAL that may lack an fsync of acknowledged writes. If the
//!   machine has rebooted since, those writes may be lost, so the server is restored.

use std::path::Path;

use super::inner::StoreInner;
use super::settings::StoreSettings;
use crate::error::Error;
use crate::node::Replica;
use crate::protocol::ring_change::{Change, RingChange};
use crate::protocol::witness::Witness;
use crate::ring::Member;
use crate::ring::topology::{Topology, TopologyCache};
use crate::storage::StorageError;
use crate::storage::directory::{
    self, ClockKind, ClosedWals, Directory, IncompleteWals, Manifest, Note, WalState,
};
use crate::storage::disk::MemoryDisk;
use crate::storage::store::{RecoveredState, Store, StoreOptions};
use crate::storage::wal::{SyncPolicy, Wal, WalIdentity};
use crate::types::clock::boot_id;
use crate::types::prose::list;
use crate::types::sync::{Arc, map_in_parallel};
use crate::types::{Epoch, NodeId, RunId, Time, Version};

/// The segment size of an in-memory store. Small segments are compacted sooner, and so use less
/// memory.
const MEMORY_SEGMENT_BYTES: u32 = 4 << 20;
/// The most WALs that are replayed at once.
const MAX_PARALLEL_REPLAYS: usize = 8;

/// Returns an empty store whose files are in memory.
pub fn in_memory(mut settings: StoreSettings) -> StoreInner {
    let wal = &mut settings.store.wal;
    wal.segment_bytes = wal.segment_bytes.min(MEMORY_SEGMENT_BYTES);
    // Syncing memory would only copy it.
    wal.sync = SyncPolicy::Never;
    StoreInner::new(settings, Arc::new(MemoryDisk::new()), None)
}

/// Opens and recovers the store in `path`. Replica and vnode counts that the caller has given
/// explicitly must match the directory.
pub fn on_disk(
    path: &Path,
    settings: StoreSettings,
    given_replicas: Option<u8>,
    given_vnodes: Option<u16>,
) -> Result<StoreInner, Error> {
    let manifest = Manifest {
        clock: ClockKind::Wall,
        replicas: settings.replicas,
        vnodes: settings.vnodes,
        cluster_uid: boot_id::random(),
    };
    let (directory, names) = Directory::open(path, &manifest)?;
    directory.refuse_live_node()?;
    directory.check_flags(given_replicas, given_vnodes)?;
    if directory.is_new {
        // Creation ends once the first servers have their WALs, but a store begins without any.
        directory.finish_creation()?;
    }

    // An existing directory keeps its original replica and vnode counts.
    let Manifest { replicas, vnodes, .. } = directory.format;
    let settings = StoreSettings { replicas, vnodes, boot: Some(boot_id::id()), ..settings };
    let inner = StoreInner::new(settings, Arc::clone(&directory.disk), Some(directory));
    recover(inner, &names)
}

/// Loads the server directories `names` into an empty store, and finishes any interrupted ring
/// change.
pub fn recover(mut inner: StoreInner, names: &[String]) -> Result<StoreInner, Error> {
    let mut recovery = StoreRecovery::default();
    if let Some(directory) = &inner.directory {
        recovery.marks = Witness::from_text(&directory.read_note(Note::Marks)?);
        recovery.shutdown_marker = directory.closed_wals()?;
    }

    let newest = recovery.open_all(&mut inner, names)?;

    // The WALs are about to grow. If the shutdown marker stayed, then after a crash they would seem
    // to come from a copy.
    if let Some(directory) = &inner.directory {
        directory.forget_closed()?;
    }

    // Install the servers, and remove the directories that the topology does not name.
    inner.driver.adopt(Arc::clone(&newest));
    for (name, replica) in recovery.opened {
        let node = replica.id();
        inner.driver.insert(Arc::new(replica));
        if newest.name(node).is_none() {
            inner.retire(node, &name);
        }
    }
    inner.update_manifest();
    for name in recovery.orphans.iter().chain(&recovery.removed) {
        inner.remove_directory(name);
    }

    // A full disk does not fail the open, because the data can still be read.
    let is_clean = recovery.shutdown_marker.is_known();
    let note = match inner.finish_recovery(&newest, recovery.cleared_before, is_clean) {
        Err(Error::Storage(StorageError::DiskFull { file })) => Some(inner.stop_writes(&file)),
        result => result?,
    };
    inner.notes.extend(note);

    // Save the marks now in case the process is killed, so that restoring an older backup is still
    // detected.
    inner.save_marks();
    if let Some(directory) = &inner.directory {
        inner.notes.extend(directory.finish_recovery());
    }
    Ok(inner)
}

impl StoreInner {
    /// Moves aside a directory that has the name of a new server. A store in memory deletes it
    /// instead.
    pub fn vacate(&self, name: &str) -> Result<(), StorageError> {
        match &self.directory {
            Some(directory) => directory.vacate(name).map(drop),
            None => Wal::remove(&*self.disk, name),
        }
    }

    /// Creates the replica of a server that is about to join. No directory may have its name.
    pub fn open_joiner(&self, member: &Member) -> Result<Replica, StorageError> {
        let replica = self.open_replica(member.id, &member.name)?;
        self.begin_boot(&replica)?;
        Ok(replica)
    }

    /// Returns the identity in every header of a server's WAL.
    pub fn wal_identity(&self, name: &str) -> WalIdentity {
        let cluster_uid =
            self.directory.as_ref().map_or(0, |directory| directory.format.cluster_uid);
        directory::wal_identity(cluster_uid, name)
    }

    /// Saves each WAL's mark, so that the next open can [detect](crate::protocol::witness) a
    /// rollback. Errors are ignored, because stale marks only detect fewer rollbacks.
    pub fn save_marks(&self) {
        if let Some(directory) = &self.directory {
            let _ = directory.update_note(Note::Marks, &self.marks().to_text());
        }
    }

    fn marks(&self) -> Witness {
        let mut marks = Witness::default();
        for replica in self.driver.nodes().iter() {
            if let Some(mark) = replica.mark() {
                // No other process sees these servers, so a constant run id suffices.
                marks.observe(replica.id(), RunId(0), mark);
            }
        }
        marks
    }

    /// Writes the marks and the shutdown marker. The store must write nothing afterwards.
    pub fn note_closed(&self) {
        let Some(directory) = &self.directory else { return };
        directory.note_last_marks(&self.marks().to_text());
        let topology = self.topology();
        let nodes = self.driver.nodes();
        // A WAL that has failed has no known end, and is left out.
        let wals = nodes.iter().filter_map(|replica| {
            let name = topology.name(replica.id())?.to_string();
            Some((name, replica.synced_state()?))
        });
        directory.note_closed(&wals.collect(), None);
    }

    /// Opens the WAL in the directory `name`, and replays it.
    fn open_store(
        &self,
        name: &str,
        options: StoreOptions,
    ) -> Result<(Store, RecoveredState), StorageError> {
        Store::open(Arc::clone(&self.disk), self.wal_identity(name), options)
    }

    /// Replays the WAL in the directory `name`, if it has one that is in use.
    fn read_directory(&self, name: &str, closed: &ClosedWals) -> Result<Contents, StorageError> {
        if Wal::is_removed(&*self.disk, name)? {
            return Ok(Contents::Removed);
        }
        // Opening a directory without a WAL would create an empty one, and hide the data loss.
        if !Wal::exists(&*self.disk, name)? {
            return Ok(Contents::NoWal);
        }
        let opened = self.open_store(name, closed.options_for(name, &self.settings.store))?;
        Ok(Contents::Wal(Box::new(opened)))
    }

    /// Reads the directories `names`, and returns their contents in the same order.
    fn read_directories<'a>(
        &self,
        names: &'a [String],
        closed: &ClosedWals,
    ) -> Vec<(&'a String, Result<Contents, StorageError>)> {
        // A disk in a test numbers its steps, so there the order must be fixed.
        let threads = match &self.directory {
            Some(directory) if directory.is_locked() => MAX_PARALLEL_REPLAYS,
            _ => 1,
        };
        let read =
            |(index, name): (usize, &'a String)| (index, (name, self.read_directory(name, closed)));
        let mut contents = map_in_parallel(names.iter().enumerate().collect(), threads, read);
        contents.sort_by_key(|(index, _)| *index);
        contents.into_iter().map(|(_, contents)| contents).collect()
    }

    /// Opens a replica on a new WAL, at the store's topology.
    fn open_replica(&self, node: NodeId, name: &str) -> Result<Replica, StorageError> {
        let cache = &mut TopologyCache::default();
        let opened = self.open_store(name, self.settings.store.clone())?;
        let (replica, _) = Replica::start(node, opened, self.topology(), cache)?;
        Ok(replica)
    }

    /// Updates the boot id in the replica's WAL, and marks the replica as recovering if the WAL had
    /// another one. Call it before the replica acknowledges a write.
    fn begin_boot(&self, replica: &Replica) -> Result<(), StorageError> {
        let Some(boot) = self.settings.boot else { return Ok(()) };
        let acknowledges_unsynced = self.settings.store.wal.sync != SyncPolicy::Always;
        replica.begin_boot(boot, acknowledges_unsynced)
    }

    /// Makes every server adopt `topology`, and finishes interrupted work. `cleared_before` is the
    /// newest clear in any WAL, and `is_clean` is true if the last run shut down cleanly. Returns a
    /// note for the user if servers were restored.
    fn finish_recovery(
        &self,
        topology: &Arc<Topology>,
        cleared_before: Option<Version>,
        is_clean: bool,
    ) -> Result<Option<String>, Error> {
        // Each server must learn whether it may have lost data, even if another finds the disk
        // full.
        let mut result: Result<(), StorageError> = Ok(());
        for replica in self.driver.nodes().iter() {
            result = result.and(self.begin_boot(replica));
        }
        result?;

        // Bring all servers to one topology without a change in progress.
        self.driver.fence(topology).map_err(|node| self.aborted(node, topology))?;
        let topology = self.settled_topology()?;
        let topology = self.finish_clear(&topology, cleared_before)?;

        // Servers that hold entries outside their ranges hand them to the owners.
        for node in self.servers_where(Replica::has_foreign_data) {
            self.change(&topology, Change::HandOff(node))?;
        }

        let note = self.restore_servers(&topology)?;

        // An interrupted write must be on all of its replicas or on none. Otherwise a read could
        // miss it, and a later repair or ring change would bring it back.
        if !is_clean && !topology.record().members.is_empty() {
            // A repair may purge the tombstones up to the given time. With `Time(0)` it purges
            // none, so equal replicas write nothing. Purging is left to the background thread.
            let repair = RingChange::repair_before(Arc::clone(&topology), Time(0), self.now());
            self.complete(&topology, repair)?;
        }

        self.finish_transactions()?;
        Ok(note)
    }

    /// Restores the servers that may have lost writes. Returns a note for the user, if any were.
    fn restore_servers(&self, topology: &Arc<Topology>) -> Result<Option<String>, Error> {
        let mut restored: Vec<&str> = Vec::new();
        let mut possible_loss = false;
        for node in self.servers_where(Replica::is_recovering) {
            possible_loss |= self.change(topology, Change::Restore(node))?.possible_loss;
            if let Some(name) = topology.name(node) {
                restored.push(name);
            }
        }
        if restored.is_empty() {
            return Ok(None);
        }

        let names = list(&restored);
        let note = if possible_loss {
            format!(
                "the last writes to {names} may be lost, as after a power loss; the replicas were \
                 merged, so only writes that none of them kept are gone"
            )
        } else {
            format!("{names} may have lost data, and copied what the other replicas have")
        };
        Ok(Some(note))
    }

    /// Finishes a clear that is in a WAL but not in the topology. That server has already dropped
    /// its keys, so the clear cannot be undone. Returns the resulting topology.
    fn finish_clear(
        &self,
        topology: &Arc<Topology>,
        cleared_before: Option<Version>,
    ) -> Result<Arc<Topology>, Error> {
        if let Some(version) = cleared_before
            && version > topology.record().cleared_before
        {
            self.change(topology, Change::Clear(version))?;
        }
        Ok(self.topology())
    }

    /// Makes all WALs read-only, because their shared disk had no space for `file`. Returns the
    /// recovery note.
    fn stop_writes(&self, file: &str) -> String {
        for replica in self.driver.nodes().iter() {
            replica.store().stop(file, &std::io::ErrorKind::StorageFull.into());
        }
        "the disk is full, so the store is read-only; free some space, then open it again"
            .to_owned()
    }
}

/// What a server's directory holds.
enum Contents {
    /// The remains of an interrupted removal.
    Removed,
    NoWal,
    Wal(Box<(Store, RecoveredState)>),
}

/// The findings of recovery so far, with each server directory classified by its contents.
#[derive(Default)]
struct StoreRecovery {
    /// Every topology found so far. They agree on each name's node id, because a name gets a new
    /// id only after its old directory is gone.
    topologies: Vec<Arc<Topology>>,
    cache: TopologyCache,
    /// How far each WAL is known to have been fsynced.
    marks: Witness,
    shutdown_marker: ClosedWals,
    /// The version of the newest clear in any WAL.
    cleared_before: Option<Version>,
    /// The replicas opened so far, with their names.
    opened: Vec<(String, Replica)>,
    /// Server directories that no topology found so far names. Unless a later one does, these
    /// servers never joined.
    orphans: Vec<String>,
    /// The orphans whose WAL has lost data, and may have lost the topology that named them.
    emptied: Vec<String>,
    /// Directories whose removal was interrupted.
    removed: Vec<String>,
}

impl StoreRecovery {
    /// Opens the WALs in the directories `names`. Returns the newest topology that they hold, once
    /// each of its servers has an open replica.
    fn open_all(
        &mut self,
        inner: &mut StoreInner,
        names: &[String],
    ) -> Result<Arc<Topology>, StorageError> {
        // A corrupt or incomplete WAL is harmless if its server was removed. Only the newest
        // topology can tell, so such errors wait until all WALs are read.
        let mut incomplete = IncompleteWals::default();
        for (name, contents) in inner.read_directories(names, &self.shutdown_marker) {
            if let Err(error) = contents.and_then(|contents| self.add(inner, name, contents)) {
                incomplete.defer(name, error)?;
            }
        }

        let newest = self.topologies.iter().max_by_key(|topology| topology.epoch());
        let newest = newest.cloned().unwrap_or_else(|| inner.topology());
        let servers = newest.nodes();
        let server_names: Vec<&str> = servers.iter().map(|server| &*server.name).collect();
        incomplete.refuse_needed(&server_names)?;
        self.orphans.extend(incomplete.into_names());

        if self.topologies.is_empty() {
            self.expect_empty_store(inner)?;
        }
        self.open_orphaned_joiner(inner, &newest)?;
        self.replace_missing(inner, &newest)?;
        Ok(newest)
    }

    /// Starts a replica on the `contents` of the directory `name`, if they are a server's.
    fn add(
        &mut self,
        inner: &mut StoreInner,
        name: &str,
        contents: Contents,
    ) -> Result<(), StorageError> {
        let (store, recovered) = match contents {
            Contents::Wal(opened) => *opened,
            Contents::Removed => {
                self.removed.push(name.to_owned());
                return Ok(());
            }
            Contents::NoWal => {
                self.orphans.push(name.to_owned());
                return Ok(());
            }
        };
        inner.notes.extend(recovered.wal.note(name));
        let topology = recovered.topology.as_deref().and_then(|bytes| self.cache.decode(bytes));
        if let Some(topology) = topology {
            let sequence = recovered.wal.last_sequence;
            let state = WalState::new(topology.epoch(), &topology.encode(), sequence);
            self.shutdown_marker.check(name, state, recovered.recovering)?;
            self.topologies.push(topology);
        }

        // A replica needs its node id, which only a topology can give.
        let Some(node) = self.known_id(name) else {
            if recovered.recovering {
                self.emptied.push(name.to_owned());
            }
            self.orphans.push(name.to_owned());
            return Ok(());
        };

        let (replica, mut recovered) =
            Replica::start(node, (store, recovered), inner.topology(), &mut self.cache)?;
        replica.check_mark(&self.marks, &mut recovered)?;
        inner.notes.extend(recovered.rollback_note(name));

        // New versions must be above those in the WAL, even if the machine's clock was set back
        // since.
        let logged_clock = Version { time: recovered.clock, ..Version::ZERO };
        let highest_version = recovered.newest.unwrap_or(logged_clock);
        inner.driver.clock().observe(logged_clock.max(highest_version));

        self.cleared_before = self.cleared_before.max(recovered.cleared_before);
        self.opened.push((name.to_owned(), replica));
        Ok(())
    }

    /// Returns the highest node id that a topology found so far gives to exactly this name.
    fn known_id(&self, name: &str) -> Option<NodeId> {
        let members = self.topologies.iter().filter_map(|topology| topology.find(name));
        members.filter(|member| *member.name == *name).map(|member| member.id).max()
    }

    /// Fails if the store should have servers. Call it when no WAL has a topology.
    fn expect_empty_store(&self, inner: &StoreInner) -> Result<(), StorageError> {
        // This server may have been the only member before its corrupt WAL was moved aside.
        if let Some(name) = self.emptied.first() {
            return Err(StorageError::NothingIntact { label: name.clone() });
        }
        directory::expect_empty_cluster(inner.directory.as_ref(), &self.orphans)
    }

    /// Opens the server that is joining in `newest`, if it was mistaken for an orphan. That happens
    /// if a crash came before the joiner had logged its join, and its directory was read before any
    /// WAL that has the join.
    fn open_orphaned_joiner(
        &mut self,
        inner: &mut StoreInner,
        newest: &Topology,
    ) -> Result<(), StorageError> {
        for joiner in newest.nodes() {
            if newest.record().members.contains(&joiner) {
                continue;
            }
            if let Some(index) = self.orphans.iter().position(|orphan| **orphan == *joiner.name) {
                self.orphans.remove(index);
                let contents = inner.read_directory(&joiner.name, &self.shutdown_marker)?;
                self.add(inner, &joiner.name, contents)?;
            }
        }
        Ok(())
    }

    /// Fails if the WAL of a server that `newest` names is gone. With `recover_prefix`, such a
    /// server gets an empty WAL instead, and is marked as recovering, so that it is restored. No
    /// vote is lost with the WAL, because a store holds no elections.
    fn replace_missing(
        &mut self,
        inner: &mut StoreInner,
        newest: &Topology,
    ) -> Result<(), StorageError> {
        for member @ Member { id, name, .. } in &newest.nodes() {
            let mut replicas = self.opened.iter().map(|(_, replica)| replica);
            let replica = replicas.find(|replica| replica.id() == *id);
            // A member's WAL always contains a topology, so a WAL without one (epoch 0) is not the
            // original. Only a joiner may not have logged one yet.
            let is_joiner = !newest.record().members.contains(member);
            if let Some(replica) = replica
                && (is_joiner || replica.topology().epoch() != Epoch(0))
            {
                continue;
            }
            if !inner.settings.store.wal.recover_prefix {
                return Err(StorageError::missing_wal(name));
            }

            match replica {
                Some(replica) => replica.mark_recovering()?,
                None => self.open_empty(inner, *id, name)?,
            }
            inner.notes.push(directory::missing_wal_note(name));
        }
        Ok(())
    }

    /// Opens a server on a new, empty WAL, and marks it as recovering.
    fn open_empty(
        &mut self,
        inner: &StoreInner,
        node: NodeId,
        name: &str,
    ) -> Result<(), StorageError> {
        if let Some(directory) = &inner.directory {
            directory.vacate_if_removed(name)?;
        }
        let replica = inner.open_replica(node, name)?;
        replica.mark_recovering()?;
        self.opened.push((name.to_owned(), replica));

        // `recover` moves the directories in these lists aside.
        self.removed.retain(|removed| removed != name);
        self.orphans.retain(|orphan| orphan != name);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
