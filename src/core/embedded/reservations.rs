//! Keeps transactions and updates from starving on busy keys, without holding a lock while their
//! closure runs.
//!
//! ```text
//! optimistic --4th conflict--> queued --earlier reservations end--> leased --commit--> done
//!     +--commit--> done           ^---conflict after the lease ends---+
//!                                     (after the 3rd lease: error E203)
//! ```
//!
//! A closure first runs optimistically, and is retried after a conflict. A slow closure would
//! always lose to fast writers, so after a few conflicts it *reserves* its keys: it waits for
//! earlier reservations of those keys, and later writers wait for it.
//!
//! Once the earlier reservations have ended, the reservation's *lease* begins. It expires after
//! [`LEASE`] even if the closure is still running, so a closure that waits for a blocked writer
//! cannot deadlock. Reservations only make conflicts rare: each commit is still validated.
//!
//! The store's key locks, the [stripes](super::locks::LockStripes), are separate from reservations.

use std::collections::{BTreeMap, BTreeSet};

use super::error::{Error, LibraryError};
use crate::types::clock::time::MonotonicClock;
use crate::types::sync::atomic::{AtomicBool, Ordering};
use crate::types::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use crate::types::{Duration, Time, Token};

/// The reservations of one store.
#[derive(Debug)]
pub struct Reservations {
    /// True while `queue` has a reservation. Without one, a write takes no lock here.
    has_any: AtomicBool,
    queue: Mutex<Queue>,
    /// Notified when a reservation leaves the queue.
    released: Condvar,
    clock: MonotonicClock,
}

#[derive(Debug, Default)]
struct Queue {
    /// The reservations, numbered in order of arrival.
    by_ticket: BTreeMap<u64, Reservation>,
    next_ticket: u64,
}

#[derive(Debug)]
struct Reservation {
    tokens: BTreeSet<Token>,
    /// The end of the lease; `None` while it waits for earlier reservations.
    ends: Option<Time>,
}

impl Reservations {
    pub fn new() -> Reservations {
        Reservations {
            has_any: AtomicBool::new(false),
            queue: Mutex::default(),
            released: Condvar::new(),
            clock: MonotonicClock::start(),
        }
    }

    /// Waits for the current reservations of the keys with these tokens. The caller must hold no
    /// stripe, because the holder of a reservation may need it to commit.
    #[inline]
    pub fn wait(&self, tokens: impl IntoIterator<Item = Token>) {
        // `Relaxed` is enough: if a write misses a new reservation, the reservation's holder only
        // has to run its closure once more.
        if self.has_any.load(Ordering::Relaxed) {
            self.wait_in_queue(tokens);
        }
    }

    #[cold]
    fn wait_in_queue(&self, tokens: impl IntoIterator<Item = Token>) {
        let tokens: BTreeSet<_> = tokens.into_iter().collect();
        let queue = self.lock();
        // Wait for the reservations made so far, without joining the queue.
        let ticket = queue.next_ticket;
        drop(self.wait_for_earlier(queue, ticket, &tokens));
    }

    /// Waits until no reservation before `ticket` holds one of `tokens`.
    fn wait_for_earlier<'a>(
        &self,
        mut queue: MutexGuard<'a, Queue>,
        ticket: u64,
        tokens: &BTreeSet<Token>,
    ) -> MutexGuard<'a, Queue> {
        loop {
            let now = self.clock.now();
            let mut wait = Duration::ZERO;
            for (_, earlier) in queue.by_ticket.range(..ticket) {
                if earlier.tokens.is_disjoint(tokens) {
                    continue;
                }
                let time_left = match earlier.ends {
                    Some(ends) => ends.since(now),
                    // A lease that has not begun has all its time left.
                    None => LEASE,
                };
                wait = wait.max(time_left);
            }
            if wait == Duration::ZERO {
                return queue;
            }

            let result = self.released.wait_timeout(queue, wait.into());
            (queue, _) = result.unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Reserves keys, and waits until the lease begins. Returns the ticket.
    fn reserve(&self, tokens: &BTreeSet<Token>) -> u64 {
        let mut queue = self.lock();
        let ticket = queue.next_ticket;
        queue.next_ticket += 1;
        queue.by_ticket.insert(ticket, Reservation { tokens: tokens.clone(), ends: None });
        self.has_any.store(true, Ordering::Relaxed);

        let mut queue = self.wait_for_earlier(queue, ticket, tokens);
        let ends = self.clock.now() + LEASE;
        if let Some(reservation) = queue.by_ticket.get_mut(&ticket) {
            reservation.ends = Some(ends);
        }
        ticket
    }

    /// Adds keys to a reservation. Returns false if its lease is over.
    fn try_extend(&self, ticket: u64, tokens: &BTreeSet<Token>) -> bool {
        let mut queue = self.lock();
        let Some(reservation) = queue.by_ticket.get_mut(&ticket) else { return false };
        reservation.tokens.extend(tokens);
        reservation.ends.is_some_and(|ends| self.clock.now() < ends)
    }

    fn release(&self, ticket: u64) {
        let mut queue = self.lock();
        queue.by_ticket.remove(&ticket);
        self.has_any.store(!queue.by_ticket.is_empty(), Ordering::Relaxed);
        self.released.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The conflicts of one transaction or update. Dropping it releases the keys that it has reserved.
pub struct Retries<'a> {
    reservations: &'a Reservations,
    conflicts: u32,
    /// The number of reservations that it has made.
    leases: u32,
    /// The ticket of its current reservation.
    ticket: Option<u64>,
}

impl<'a> Retries<'a> {
    pub fn new(reservations: &'a Reservations) -> Retries<'a> {
        Retries { reservations, conflicts: 0, leases: 0, ticket: None }
    }

    /// Waits until the keys with these tokens may be written. The holder of a reservation has
    /// waited already.
    pub fn wait_to_write(&self, tokens: impl IntoIterator<Item = Token>) {
        if self.ticket.is_none() {
            self.reservations.wait(tokens);
        }
    }

    /// Prepares a retry after a conflict on these keys. Fails with E203 once the retries are
    /// exhausted. The caller must hold no stripe.
    pub fn on_conflict(&mut self, tokens: impl IntoIterator<Item = Token>) -> Result<(), Error> {
        self.conflicts = self.conflicts.saturating_add(1);
        if self.conflicts < OPTIMISTIC_RUNS {
            return Ok(());
        }

        let tokens: BTreeSet<_> = tokens.into_iter().collect();
        // A lease does not rule out conflicts: a write may have begun before the reservation, or
        // this run may have used a key that is not reserved. Reserve those keys too, and retry.
        if let Some(ticket) = self.ticket
            && self.reservations.try_extend(ticket, &tokens)
        {
            return Ok(());
        }

        // There is no lease, or it has run out. Queue for a new one.
        self.release();
        if self.leases == MAX_LEASES {
            return Err(LibraryError::too_many_conflicts(self.conflicts).into());
        }
        self.leases += 1;
        self.ticket = Some(self.reservations.reserve(&tokens));
        Ok(())
    }

    fn release(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.reservations.release(ticket);
        }
    }
}

impl Drop for Retries<'_> {
    fn drop(&mut self) {
        self.release();
    }
}

/// The number of optimistic runs before a closure reserves its keys.
const OPTIMISTIC_RUNS: u32 = 4;
/// How long a granted reservation may block other writers. The docs and the E203 message quote this
/// value.
const LEASE: Duration = Duration::SECOND;
/// The number of reservations before a closure gives up. One is too few: a busy machine may stall a
/// thread for a whole lease.
const MAX_LEASES: u32 = 3;
