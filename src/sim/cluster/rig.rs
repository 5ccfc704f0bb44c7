//! The commands that only tests and *campaigns* (runs with random faults) use.

use super::change::ChangeLog;
use super::observers::{Observer, Observers};
use super::{Capacity, Trap};
use crate::api::{DiskCorruption, Error};
use crate::world::World;
use crate::world::disk_faults::DiskFailure;

/// Attaches an observer, and injects the faults that no command offers. It cannot run events.
#[derive(Debug)]
pub struct Rig<'a> {
    pub(super) world: &'a mut World,
    pub(super) observers: &'a mut Observers,
    pub(super) changes: &'a mut ChangeLog,
}

impl Rig<'_> {
    /// Replaces the external observer, and returns the previous one.
    pub fn replace_observer(
        &mut self,
        observer: Option<Box<dyn Observer>>,
    ) -> Option<Box<dyn Observer>> {
        // An observed run is slow anyway, so it can afford to track the last write of each key,
        // which makes the comparison of replicas stricter.
        self.observers.checkers.last_puts.keep_by_key(observer.is_some());
        std::mem::replace(&mut self.observers.outside, observer)
    }

    /// Cuts a node's power and corrupts its disk.
    ///
    /// The next start rejects the disk (E101 to E107). With `recover_prefix` it keeps the intact
    /// prefix and restores the rest from other replicas. Some corruption goes undetected:
    ///
    /// - A flipped bit in the last record passes for a torn write. An accepted topology is never
    ///   destroyed that way.
    /// - A backup is restored without a reboot, so only other nodes can notice it. If there is no
    ///   backup, the disk is wiped instead.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down.
    pub fn damage_disk(&mut self, name: &str, damage: DiskCorruption) -> Result<(), Error> {
        let id = self.changes.prepare_crash(self.world, name)?;
        self.world.damage_disk(id, damage, self.observers)
    }

    /// Copies the synced part of a running node's files, for [`DiskCorruption::Backup`].
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down.
    pub fn back_up(&mut self, name: &str) -> Result<(), Error> {
        self.world.back_up(name)
    }

    /// Flips a bit in `percent` of all gossip messages; 0 ends the fault.
    pub fn corrupt_gossip(&mut self, percent: f64) {
        self.world.corrupt_gossip(percent, self.observers);
    }

    /// Sets the clocks of all hosts at once, as if they shared a machine. See
    /// [`skew`](super::Cluster::skew).
    pub fn skew_all(&mut self, us: i64) {
        self.world.skew_all(us, self.observers);
    }

    /// Sets a [`Trap`]. It replaces one that waits for the same type of message at the same node.
    pub fn set_trap(&mut self, trap: Trap) -> Result<(), Error> {
        self.world.set_trap(trap)
    }

    /// Ends the faults that `Cluster::heal` leaves on: traps, overload, corrupt gossip, and
    /// [rare branches](super::TestOptions::rare_branches).
    pub fn end_campaign_faults(&mut self) {
        self.world.end_campaign_faults(self.observers);
    }

    /// Gives all nodes this capacity from now on.
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.world.config.capacity = Some(capacity);
    }

    /// Injects a disk failure, which lasts until it is healed or replaced by another fault.
    pub fn fail_disk(&mut self, name: &str, failure: DiskFailure) -> Result<(), Error> {
        self.world.fail_disk(name, failure, self.observers)
    }

    /// Flips a bit in a live record of a running node. Picks only a record in which recovery would
    /// detect the corruption, and does nothing if it finds none.
    pub fn rot_record(&mut self, name: &str) -> Result<(), Error> {
        self.world.rot_record(name, self.observers)
    }

    /// Lets later power losses undo directory changes that were not fsynced. Requires an in-memory
    /// disk.
    pub fn make_names_volatile(&mut self) {
        self.world.dir.make_names_volatile();
    }

    /// Fsyncs and closes every healthy WAL. The nodes keep running.
    pub fn seal_logs(&mut self) -> Result<(), Error> {
        self.world.seal_logs()
    }
}
