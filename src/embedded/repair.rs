//! Repair: the servers are compared and made equal. What all of them know to be deleted or expired is then given back.
//!
//! Until then it stays: to a server that missed the deletion the old value would look like the newest (see the floors of
//! the storage). Upkeep sees to it while there is something of the kind, so that memory and disk follow what lives.

use std::collections::BTreeSet;

use super::inner::StoreInner;
use crate::error::Error;
use crate::node::Replica;
use crate::protocol::ring_change::{Change, RingChange, TransferStats};
use crate::sync::Arc;
use crate::types::{Epoch, NodeId, Time};

impl StoreInner {
    /// For whoever holds the right to change the ring.
    ///
    /// E135: there is no server. E136: all are down.
    pub(super) fn make_equal(&self) -> Result<TransferStats, Error> {
        let topology = self.settled_topology()?;
        if topology.record().members.is_empty() {
            return Err(Error::NoNodes);
        }
        self.check_somebody_is_up(&topology)?;
        // Who cannot be reached is told when it can.
        let _ = self.inline.fence(&topology);
        let topology = self.changeable_topology()?;
        let owing: Vec<NodeId> =
            self.inline.nodes().up().filter(|replica| replica.has_foreign_data()).map(|replica| replica.id()).collect();
        for node in owing {
            // Too few of those who are to have it are there: it goes on owing it.
            let _ = self.change(&topology, Change::HandOff(node), &mut |_, _| ());
        }
        let returning = self.inline.nodes().faults().map(|switches| switches.returning().clone()).unwrap_or_default();
        let moved = self.complete(
            &topology,
            RingChange::repair_before(topology.clone(), self.quiet_time(), self.inline.clock().now()),
            &mut |_, _| (),
        )?;
        let equal: BTreeSet<NodeId> = returning.difference(&moved.left_out).copied().collect();
        self.inline.change_faults(|switches| switches.caught_up(&equal));
        Ok(moved)
    }

    /// Gives back what all servers know to be deleted or expired. They are made equal first, unless they were when `equal`
    /// was told and have taken every write since. Returns what to tell the next time.
    ///
    /// For whoever holds the right to change the ring; errors as [`StoreInner::make_equal`].
    fn collect_garbage(&self, equal: Option<WriteMark>) -> Result<Option<WriteMark>, Error> {
        let quiet = self.quiet_time();
        let writes = self.writes();
        if writes.is_none() || writes != equal {
            return self.make_equal().map(|moved| writes.filter(|_| moved.left_out.is_empty()));
        }
        let topology = self.settled_topology()?;
        self.complete(
            &topology,
            RingChange::collect_garbage(topology.clone(), quiet, self.inline.clock().now()),
            &mut |_, _| (),
        )?;
        Ok(equal)
    }

    /// `None` while a server may lack something for another reason than a write that missed it.
    fn writes(&self) -> Option<WriteMark> {
        let (topology, nodes) = (self.inline.topology(), self.inline.nodes());
        let is_sound = |replica: &Arc<Replica>| {
            !replica.has_foreign_data() && !replica.is_recovering() && replica.store().failure().is_none()
        };
        let are_sound = topology.stage().is_none() && nodes.faults().is_none() && nodes.iter().all(is_sound);
        are_sound.then(|| WriteMark { epoch: topology.epoch(), missed: self.inline.missed() })
    }

    /// A time before which no write is under way: each is acknowledged, or has a later version. A floor at that time refuses
    /// none of them, neither at all of its replicas nor at some.
    fn quiet_time(&self) -> Time {
        let time = self.inline.clock().version().time;
        self.stripes.wait_for_writes();
        time
    }

    /// How many versions all servers hold, and how many of them a repair may give back, now or when they have expired.
    fn held_and_gc_candidates(&self) -> (u64, u64) {
        let nodes = self.inline.nodes();
        let each = nodes.iter().map(|replica| replica.store().gc_counts());
        each.fold((0, 0), |(held, gc_candidates), of_server| (held + of_server.0, gc_candidates + of_server.1))
    }
}

/// As long as this stays the same, every server has taken every write that it should have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct WriteMark {
    epoch: Epoch,
    /// See [`InlineDriver::missed`](crate::embedded::inline::InlineDriver::missed).
    missed: u64,
}

/// When upkeep repairs.
#[derive(Debug, Default)]
pub(super) struct GcSchedule {
    /// When all servers were last made equal.
    equal: Option<WriteMark>,
    /// How many versions the last repair left that a later one may give back.
    left: u64,
    /// Until then there have to be many more than that.
    rests_until: Time,
    /// The most versions held since memory was last given back to the system.
    most: u64,
    /// How many were held at the last step.
    held: u64,
}

impl GcSchedule {
    /// Repairs if it is time to.
    pub(super) fn step(&mut self, shared: &StoreInner) {
        let ((held, gc_candidates), started) = (shared.held_and_gc_candidates(), shared.inline.clock().now());
        self.most = self.most.max(held);
        let is_falling = held < self.held;
        self.held = held;
        if !is_falling && self.most - held > (held + FEW) / FREE_PARTS {
            self.most = held;
            return_free_memory();
        }
        // Each pass looks at all versions: to wait for a part of them bounds what it takes for each that goes.
        let many = self.left * MANY_TIMES + held / HELD_PARTS + FEW;
        if gc_candidates == 0 || started < self.rests_until && gc_candidates <= many {
            return;
        }
        let Some(_alone) = shared.ring_lock.try_for_upkeep() else { return };
        // Where a log has failed it tells so to whoever writes next.
        self.equal = shared.collect_garbage(self.equal.take()).ok().flatten();
        let ended = shared.inline.clock().now();
        self.left = shared.held_and_gc_candidates().1;
        self.rests_until = ended.plus(Time(ended.since(started).0 * REST_TIMES).max(REST));
    }
}

/// The C library keeps what many small pieces took, for pieces to come: 600 MB after a million keys that lived briefly.
#[cfg(all(target_os = "linux", target_env = "gnu", not(miri)))]
#[expect(unsafe_code, reason = "it takes a call of the C library to give memory back")]
fn return_free_memory() {
    // SAFETY: it may be called at any time, from any thread, and touches only what is free.
    unsafe { libc::malloc_trim(0) };
}

/// Others give it back by themselves.
#[cfg(not(all(target_os = "linux", target_env = "gnu", not(miri))))]
fn return_free_memory() {}

/// Versions that are not worth a repair of their own.
const FEW: u64 = if cfg!(shuttle) { 2 } else { 20_000 };
/// Twice as many as were left are worth one at once, if they are also this part of all that is held.
const MANY_TIMES: u64 = 2;
const HELD_PARTS: u64 = 8;
/// Memory is given back once as many versions are gone as this part of those that are left.
const FREE_PARTS: u64 = 8;
/// Else repairs take a twentieth of the time at most,
const REST_TIMES: u64 = 20;
/// and there is one every so often.
const REST: Time = Time(10 * Time::SECOND.0);

#[cfg(test)]
mod tests;
