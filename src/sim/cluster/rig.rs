//! The commands that only campaigns and tests use.

use super::observers::Observer;
use super::world::disk_faults::DiskFailure;
use super::{Capacity, Cluster};
use crate::api::Error;

#[doc(hidden)]
impl Cluster {
    /// Returns the outside observer.
    pub fn observer(&self) -> Option<&dyn Observer> {
        self.observers.outside.as_deref()
    }

    /// Gives the cluster an outside observer, or none. Returns the one that it had.
    pub fn replace_observer(&mut self, observer: Option<Box<dyn Observer>>) -> Option<Box<dyn Observer>> {
        // An observed run is slow anyway, so it can afford the stricter check.
        self.observers.checkers.last_puts.keep_by_key(observer.is_some());
        std::mem::replace(&mut self.observers.outside, observer)
    }

    /// Gives all nodes this capacity from now on.
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.world.config.capacity = Some(capacity);
    }

    /// Makes the disk of a node fail in this way, until it is healed or gets another fault.
    pub fn fail_disk(&mut self, label: &str, failure: DiskFailure) -> Result<(), Error> {
        self.world.fail_disk(label, failure, &mut self.observers)
    }

    /// Flips a bit in a live record of a running node. Does nothing if the next start could miss that in all of them.
    pub fn rot_record(&mut self, label: &str) -> Result<(), Error> {
        self.world.rot_record(label, &mut self.observers)
    }

    /// Lets every later power loss undo changes of its node's directory that were not synced. It needs a disk in memory.
    pub fn make_names_volatile(&mut self) {
        self.world.faults.lost_names.get_or_insert(0);
    }

    /// Syncs and closes every log that has not failed. The nodes keep running.
    pub fn seal_logs(&mut self) -> Result<(), Error> {
        self.world.seal_logs().map(drop)
    }

    /// Returns true if a change is in progress, or is about to be tried again.
    pub fn is_changing(&self) -> bool {
        !self.changes.is_idle()
    }
}
