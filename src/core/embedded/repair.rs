//! Repair and garbage collection: synchronizes the servers, then purges deleted and expired
//! entries.
//!
//! A tombstone must stay until all replicas have it, or a server that missed the delete would bring
//! the value back. A background thread repairs while there are tombstones or TTLs, so that memory
//! and disk use track the live data.

use super::inner::StoreInner;
use super::locks::RingGuard;
use crate::error::Error;
use crate::node::Replica;
use crate::protocol::ring_change::{Change, RingChange, TransferStats};
use crate::types::sync::Arc;
use crate::types::{Duration, Epoch, Time};

/// The epoch, and the number of writes that missed a server. While neither changes, servers stay in
/// sync.
pub type WriteMark = (Epoch, u64);

impl StoreInner {
    /// Synchronizes the servers whose WALs have not failed. Fails if there is no server (E135).
    pub fn repair(&self, _guard: &RingGuard) -> Result<TransferStats, Error> {
        let topology = self.settled_topology()?;
        if topology.record().members.is_empty() {
            return Err(Error::NoNodes);
        }

        // A server whose WAL has failed gets the topology later.
        let _ = self.driver.fence(&topology);
        let topology = self.changeable_topology()?;
        for node in self.servers_where(Replica::has_foreign_data) {
            // If too few owners are available, the server keeps the data for a later hand-off.
            let _ = self.change(&topology, Change::HandOff(node));
        }

        let repair =
            RingChange::repair_before(Arc::clone(&topology), self.quiet_time(), self.now());
        self.complete(&topology, repair)
    }

    /// Purges deleted and expired entries. Repairs first, unless the servers were in sync at the
    /// mark `last_in_sync` and no write has missed one since. Returns the mark for the next call.
    pub fn collect_garbage(
        &self,
        guard: &RingGuard,
        last_in_sync: Option<WriteMark>,
    ) -> Result<Option<WriteMark>, Error> {
        // The order matters: all writes before `quiet_time` must have finished for the mark to
        // include their misses.
        let quiet_time = self.quiet_time();
        let mark = self.write_mark();
        if mark.is_none() || mark != last_in_sync {
            let stats = self.repair(guard)?;
            // A server that the repair left out may still differ from the others.
            return Ok(if stats.left_out.is_empty() { mark } else { None });
        }

        let topology = self.settled_topology()?;
        let collection = RingChange::collect_garbage(Arc::clone(&topology), quiet_time, self.now());
        self.complete(&topology, collection)?;
        Ok(last_in_sync)
    }

    /// Returns `None` while a server may lack data for a reason other than a missed write.
    fn write_mark(&self) -> Option<WriteMark> {
        let topology = self.driver.topology();
        let nodes = self.driver.nodes();
        if topology.stage().is_some() {
            return None;
        }
        for replica in nodes.iter() {
            if replica.has_foreign_data()
                || replica.is_recovering()
                || replica.store().failure().is_some()
            {
                return None;
            }
        }
        Some((topology.epoch(), self.driver.missed()))
    }

    /// Returns a time such that every write with an earlier version has finished. A
    /// [floor](crate::protocol#terms) at that time cannot refuse a write in progress.
    fn quiet_time(&self) -> Time {
        let time = self.driver.clock().version().time;
        self.stripes.wait_for_writes();
        time
    }

    /// Returns the total number of entries, and how many are garbage, or will be when they expire.
    fn gc_counts(&self) -> (u64, u64) {
        let mut entries = 0;
        let mut garbage = 0;
        for replica in self.driver.nodes().iter() {
            let (server_entries, server_garbage) = replica.store().gc_counts();
            entries += server_entries;
            garbage += server_garbage;
        }
        (entries, garbage)
    }
}

/// Decides when the background thread collects garbage.
#[derive(Debug, Default)]
pub struct GcSchedule {
    /// The mark at which all servers were last equal.
    last_in_sync: Option<WriteMark>,
    /// The garbage that the last pass left for a later one.
    garbage_left: u64,
    /// The time of the next scheduled pass. Only garbage far above `garbage_left` triggers an
    /// earlier one.
    next_pass: Time,
    /// The highest number of entries since memory was last returned to the system.
    peak: u64,
    /// The number of entries at the last step.
    last_entries: u64,
}

impl GcSchedule {
    /// Collects garbage, and returns free memory to the system, if either is due.
    pub fn step(&mut self, inner: &StoreInner) {
        let (entries, garbage) = inner.gc_counts();
        let started = inner.now();

        // While the number of entries still falls, more memory is about to become free.
        let is_falling = entries < self.last_entries;
        self.peak = self.peak.max(entries);
        self.last_entries = entries;
        let purged = self.peak - entries;
        if !is_falling && purged > (entries + MIN_GARBAGE) / TRIM_DIVISOR {
            self.peak = entries;
            return_free_memory();
        }

        // A pass scans all entries. Waiting until a fixed fraction is garbage bounds the cost per
        // purged entry.
        let threshold = self.garbage_left * GROWTH_FACTOR + entries / GARBAGE_DIVISOR + MIN_GARBAGE;
        let is_due = started >= self.next_pass || garbage > threshold;
        if garbage == 0 || !is_due {
            return;
        }

        let Some(guard) = inner.ring_lock.try_in_background() else { return };
        // A WAL that has failed reports it to the next writer.
        self.last_in_sync = inner.collect_garbage(&guard, self.last_in_sync).ok().flatten();

        // Schedule the next pass.
        let ended = inner.now();
        let (_, garbage_left) = inner.gc_counts();
        self.garbage_left = garbage_left;
        let pause = (ended.since(started) * PAUSE_FACTOR).max(MIN_PAUSE);
        self.next_pass = ended + pause;
    }
}

/// Returns free memory to the system. glibc keeps it for reuse: 600 MB after a million short-lived
/// keys. Does nothing with other C libraries.
fn return_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu", not(miri)))]
    #[expect(unsafe_code, reason = "it takes a call of the C library to give memory back")]
    // SAFETY: it may be called at any time, from any thread, and touches only free memory.
    let _ = unsafe { libc::malloc_trim(0) };
}

/// Fewer entries than this do not justify an early pass.
const MIN_GARBAGE: u64 = if cfg!(shuttle) { 2 } else { 20_000 };
/// A pass starts early if the garbage exceeds this multiple of what the last pass left, plus a
/// fraction of all entries.
const GROWTH_FACTOR: u64 = 2;
/// The divisor that gives the fraction in [`GROWTH_FACTOR`].
const GARBAGE_DIVISOR: u64 = 8;
/// Memory is returned once the purged entries exceed an eighth of the remaining ones.
const TRIM_DIVISOR: u64 = 8;
/// The pause after a pass as a multiple of its duration, so that scheduled passes take at most 5%
/// of the time.
const PAUSE_FACTOR: u64 = 20;
/// The shortest pause after a pass.
const MIN_PAUSE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests;
