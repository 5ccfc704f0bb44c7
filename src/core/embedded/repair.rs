//! Repair and garbage collection: synchronizes the servers, then purges deleted and expired
//! entries.
//!
//! A tombstone must stay until all replicas have it, or a server that missed the delete would bring
//! the value back. So a garbage collection *pass* first repairs, unless a [`WriteMark`] shows that
//! the servers are still in sync. It purges by raising the [floors](crate::protocol#terms).
//!
//! A background thread runs passes on a [`GcSchedule`] while there are tombstones or TTLs, so that
//! memory and disk use track the live data.

use super::inner::StoreInner;
use super::locks::RingGuard;
use crate::error::Error;
use crate::node::Replica;
use crate::protocol::ring_change::{Change, RingChange, TransferStats};
use crate::storage::store::GcCounts;
use crate::types::sync::Arc;
use crate::types::{Duration, Epoch, Time};

/// Shows whether the servers may have drifted apart. If they were in sync at one mark, they still
/// are as long as the mark is the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteMark {
    epoch: Epoch,
    /// How often a write has missed one of its replicas so far.
    missed_writes: u64,
}

impl StoreInner {
    /// Synchronizes the servers whose WALs have not failed. Fails if there is no server (E135).
    pub fn repair(&self, _guard: &RingGuard) -> Result<TransferStats, Error> {
        let topology = self.settled_topology()?;
        if topology.record().members.is_empty() {
            return Err(Error::NoNodes);
        }

        // Give every server the topology. One whose WAL has failed refuses, and gets it later.
        let _ = self.driver.fence(&topology);

        // A server with entries outside its own ranges first hands them to their owners.
        let topology = self.changeable_topology()?;
        for node in self.servers_where(Replica::has_foreign_data) {
            // If too few owners are available, the server keeps the data for a later hand-off.
            let _ = self.change(&topology, Change::HandOff(node));
        }

        let repair =
            RingChange::repair_before(Arc::clone(&topology), self.quiet_time(), self.now());
        self.complete(&topology, repair)
    }

    /// Runs one pass, which purges deleted and expired entries.
    ///
    /// Returns the mark at which the servers are in sync, or `None` if they may still differ. The
    /// caller passes it to the next call as `last_in_sync`, which can then skip the repair.
    pub fn collect_garbage(
        &self,
        guard: &RingGuard,
        last_in_sync: Option<WriteMark>,
    ) -> Result<Option<WriteMark>, Error> {
        // Take the mark second. `quiet_time` waits for the writes in progress, so the mark counts
        // every miss of a write that the new floors will cover.
        let quiet_time = self.quiet_time();
        let mark = self.write_mark();
        let is_in_sync = mark.is_some() && mark == last_in_sync;
        if !is_in_sync {
            // A repair purges too.
            let stats = self.repair(guard)?;
            // A server that the repair left out may still differ from the others.
            return Ok(if stats.left_out.is_empty() { mark } else { None });
        }

        let topology = self.settled_topology()?;
        let collection = RingChange::collect_garbage(Arc::clone(&topology), quiet_time, self.now());
        self.complete(&topology, collection)?;
        Ok(last_in_sync)
    }

    /// Returns the current mark, or `None` while a server may lack data for a reason that the mark
    /// does not count: a ring change, a pending hand-off, lost data or a failed WAL.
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
        Some(WriteMark { epoch: topology.epoch(), missed_writes: self.driver.missed() })
    }

    /// Reads the clock, waits for the writes in progress, and returns the time that it read. Every
    /// write with an earlier version has then finished, so a floor at that time refuses none.
    fn quiet_time(&self) -> Time {
        let time = self.driver.clock().version().time;
        self.stripes.wait_for_writes();
        time
    }

    /// Sums up the counts of all servers.
    fn gc_counts(&self) -> GcCounts {
        let mut total = GcCounts::default();
        for replica in self.driver.nodes().iter() {
            let counts = replica.store().gc_counts();
            total.entries += counts.entries;
            total.garbage += counts.garbage;
        }
        total
    }
}

/// Decides when the background thread collects garbage.
#[derive(Debug, Default)]
pub struct GcSchedule {
    /// The mark at which the servers were last in sync.
    last_in_sync: Option<WriteMark>,
    /// The garbage that the last pass could not purge, such as values whose TTL has yet to end.
    garbage_left: u64,
    /// The time of the next scheduled pass. A pass starts earlier if much garbage piles up.
    next_pass: Time,
    /// The highest number of entries since memory was last returned to the system.
    peak: u64,
    /// The number of entries at the last step.
    last_entries: u64,
}

impl GcSchedule {
    /// Collects garbage, and returns free memory to the system, if either is due.
    pub fn step(&mut self, inner: &StoreInner) {
        let GcCounts { entries, garbage } = inner.gc_counts();
        let started = inner.now();
        self.trim_if_due(entries);

        // A pass scans all entries, so an early one must have enough to purge. The garbage must far
        // exceed what the last pass had to leave, and make up a fixed fraction of all entries.
        let threshold = self.garbage_left * GROWTH_FACTOR + entries / GARBAGE_DIVISOR + MIN_GARBAGE;
        let is_due = started >= self.next_pass || garbage > threshold;
        if garbage == 0 || !is_due {
            return;
        }

        let Some(guard) = inner.ring_lock.try_in_background() else { return };
        // This thread has nobody to report an error to. The next writer learns of a failed WAL.
        self.last_in_sync = inner.collect_garbage(&guard, self.last_in_sync).ok().flatten();

        // Schedule the next pass.
        let ended = inner.now();
        self.garbage_left = inner.gc_counts().garbage;
        let pause = (ended.since(started) * PAUSE_FACTOR).max(MIN_PAUSE);
        self.next_pass = ended + pause;
    }

    /// Returns free memory to the system once the number of `entries` has settled well below its
    /// peak.
    fn trim_if_due(&mut self, entries: u64) {
        // While the number of entries still falls, more memory is about to become free.
        let is_falling = entries < self.last_entries;
        self.peak = self.peak.max(entries);
        self.last_entries = entries;
        let purged = self.peak - entries;
        if !is_falling && purged > (entries + MIN_GARBAGE) / TRIM_DIVISOR {
            self.peak = entries;
            return_free_memory();
        }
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
/// An early pass needs twice the garbage that the last pass left.
const GROWTH_FACTOR: u64 = 2;
/// On top of that, an early pass needs an eighth of all entries as garbage.
const GARBAGE_DIVISOR: u64 = 8;
/// Memory is returned once the purged entries exceed about an eighth of the remaining ones.
const TRIM_DIVISOR: u64 = 8;
/// The pause after a pass as a multiple of its duration, so that scheduled passes take at most 5%
/// of the time.
const PAUSE_FACTOR: u64 = 20;
/// The shortest pause after a pass.
const MIN_PAUSE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests;
