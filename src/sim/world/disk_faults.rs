//! Disk faults that only campaigns (the randomized fault tests) inject.
//!
//! - A [`DiskFailure`] makes certain fsyncs or reads fail. In all other respects, such as healing
//!   and checking, the node counts as having [`DiskFault::Failing`].
//! - *Bit rot* flips one bit of a synced WAL record.
//!
//! The checkers read a node's store too, and must neither hit a read fault nor use it up. So read
//! faults are *exposed* only while node code is running. Bit rot is such a read fault at first, and
//! reaches the file only when the process ends. Until then the checkers see an intact file, and
//! still require the node to keep every write that it has acknowledged.

use std::fmt;

use kvsim_core::storage::disk::{FaultyDisk, ReadFault, SyncFault};
use kvsim_core::types::NodeId;

use super::World;
use super::observation::Sink;
use crate::api::{DiskFault, Error};

/// A disk failure mode. It survives a power loss, after which its `good` calls are counted anew.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFailure {
    /// One fsync fails after `good` successful ones. Later fsyncs of that file report success but
    /// do nothing.
    OneSync { good: u64 },
    /// One read fails after `good` successful ones.
    OneRead { good: u64 },
    /// Every read fails.
    Reads,
}

impl DiskFailure {
    /// Returns the name under which this kind of fault is counted.
    pub fn name(self) -> &'static str {
        match self {
            DiskFailure::OneSync { .. } => "lying sync",
            DiskFailure::OneRead { .. } | DiskFailure::Reads => "failing read",
        }
    }

    /// Injects the failure into a node's disk wrapper.
    pub(super) fn apply(self, disk: &FaultyDisk) {
        match self {
            DiskFailure::OneSync { good } => disk.fail_syncs_after(good, SyncFault::OnceThenLie),
            DiskFailure::OneRead { good } => disk.fail_reads_after(good, ReadFault::Once),
            DiskFailure::Reads => disk.fail_reads(ReadFault::Error),
        }
        disk.hide_read_faults(true);
    }
}

impl fmt::Display for DiskFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DiskFailure::OneSync { good } => {
                write!(f, "sync {} fails, and later ones of its file lie", good + 1)
            }
            DiskFailure::OneRead { good } => write!(f, "read {} fails", good + 1),
            DiskFailure::Reads => write!(f, "every read fails"),
        }
    }
}

impl World {
    /// Implements [`Rig::fail_disk`](crate::cluster::Rig::fail_disk).
    pub(crate) fn fail_disk(
        &mut self,
        name: &str,
        failure: DiskFailure,
        sink: &mut impl Sink,
    ) -> Result<(), Error> {
        let id = self.hosts.find(name)?;
        self.set_disk(name, Some(DiskFault::Failing), sink)?;
        self.faults.disk_failures.insert(id, failure);
        self.apply_disk_fault(id);
        Ok(())
    }

    /// Implements [`Rig::rot_record`](crate::cluster::Rig::rot_record).
    pub(crate) fn rot_record(&mut self, name: &str, sink: &mut impl Sink) -> Result<(), Error> {
        let id = self.hosts.find_running(name)?;
        let Some(store) = self.hosts.store(id) else { return Ok(()) };

        // The candidates are the newest record of each key, and that of the election state.
        let versions = self.hosts.versions_at(id);
        let mut record_ends: Vec<_> =
            versions.keys().filter_map(|key| store.entry_end(key)).collect();
        record_ends.extend(store.ballot_end());

        if self.dir.rot_record(name, record_ends) {
            self.faults.rotten.insert(id);
            // No node code is running now, so hide the new fault.
            self.expose_reads(id, false);
            self.note_fault(Some(id), "rotten record", true, sink);
        }
        Ok(())
    }

    /// Ends a node's bit rot. Returns the file, the offset and the bit, unless a compaction has
    /// replaced that file.
    pub(super) fn take_rot(&mut self, id: NodeId) -> Option<(String, u64, u64)> {
        if self.faults.rotten.remove(&id) {
            self.dir.disk_of(&self.hosts.name(id)).take_rot()
        } else {
            None
        }
    }

    /// Ends the bit rot of all nodes whose WALs have not failed. Otherwise a node could still read
    /// the rotten record, and stop its WAL, after the faults are meant to be over.
    pub(super) fn end_unnoticed_rot(&mut self) {
        for id in self.hosts.ids_where(|id, _| self.hosts.is_readable(id)) {
            self.take_rot(id);
        }
    }

    /// Turns the read faults of a node's disk on while node code runs, and off again afterwards.
    #[inline]
    pub(super) fn expose_reads(&mut self, id: NodeId, are_exposed: bool) {
        // This runs twice for every step of a node, and most runs have no such fault.
        if !self.faults.disk_failures.is_empty() || !self.faults.rotten.is_empty() {
            self.expose_faulty_reads(id, are_exposed);
        }
    }

    #[cold]
    fn expose_faulty_reads(&mut self, id: NodeId, are_exposed: bool) {
        if self.faults.disk_failures.contains_key(&id) || self.faults.rotten.contains(&id) {
            self.dir.disk_of(&self.hosts.name(id)).hide_read_faults(!are_exposed);
        }
    }
}
