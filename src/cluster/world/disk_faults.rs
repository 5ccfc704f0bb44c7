//! The disk faults that only campaigns have.
//!
//! A [`DiskFailure`] takes the place of the failing syncs of [`DiskFault::Failing`]. So it is listed, healed and excused
//! like those.
//!
//! Reads go wrong only while the node itself runs. The checkers read through the same store, and must neither fail nor
//! use up a fault.

use std::fmt;

use super::World;
use super::observation::Sink;
use crate::api::{DiskFault, Error};
use crate::storage::disk::{FaultyDisk, ReadFault, SyncFault};
use crate::types::NodeId;

/// A way in which a disk fails. It starts over after a power loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFailure {
    /// One sync fails, after `good` others. Later syncs of that file report success and sync nothing.
    OneSync { good: u64 },
    /// One read fails, after `good` others.
    OneRead { good: u64 },
    /// Every read fails.
    Reads,
}

impl DiskFailure {
    /// Returns the name under which it is counted.
    pub fn name(self) -> &'static str {
        match self {
            DiskFailure::OneSync { .. } => "lying sync",
            DiskFailure::OneRead { .. } | DiskFailure::Reads => "failing read",
        }
    }

    /// Passes it to the disk wrapper of a node.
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
            DiskFailure::OneSync { good } => write!(f, "sync {} fails, and later ones of its file lie", good + 1),
            DiskFailure::OneRead { good } => write!(f, "read {} fails", good + 1),
            DiskFailure::Reads => write!(f, "every read fails"),
        }
    }
}

impl World {
    /// Implements [`Rig::fail_disk`](crate::cluster::rig::Rig::fail_disk).
    pub(crate) fn fail_disk(&mut self, label: &str, failure: DiskFailure, sink: &mut impl Sink) -> Result<(), Error> {
        let id = self.find(label)?;
        self.set_disk(label, Some(DiskFault::Failing), sink)?;
        self.faults.disk_failures.insert(id, failure);
        self.apply_disk_fault(id);
        Ok(())
    }

    /// Lets the reads of a node meet the faults of its disk, or ends that.
    #[inline]
    pub(super) fn expose_reads(&mut self, id: NodeId, are_exposed: bool) {
        if self.faults.disk_failures.contains_key(&id) {
            self.dir.disk_of(&self.label(id)).hide_read_faults(!are_exposed);
        }
    }
}
