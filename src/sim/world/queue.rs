//! The event queue, ordered by time and then by scheduling order.
//!
//! Each event lies in a slot of a vector, and a heap orders the ids of the events. A heap cannot
//! remove an item from its middle, so cancelling an event only frees its slot. Its id stays in the
//! heap as a *stale* id, until it reaches the top or the stale ids are the majority. Slots are
//! reused, so an id also has a sequence number that tells whether the slot still holds its event.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use kvsim_core::types::Time;

/// A priority queue of events. Its heap holds only ids, since events are large and a heap moves its
/// items.
#[derive(Debug)]
pub struct EventQueue<E> {
    /// The id of the next event is on top. Ids of cancelled events are removed lazily.
    order: BinaryHeap<Reverse<EventId>>,
    /// Each event with its sequence number, in the slot that its id names.
    events: Vec<Option<(u64, E)>>,
    /// The free slots of `events`.
    free: Vec<usize>,
    /// The number of ids in `order` whose event was cancelled.
    stale: usize,
    next_sequence: u64,
}

/// Identifies a scheduled event, so that it can be cancelled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EventId {
    at: Time,
    sequence: u64,
    slot: usize,
}

/// Orders by time, then by sequence number. Comparing both as one number avoids a branch that the
/// heap would mispredict.
impl Ord for EventId {
    fn cmp(&self, other: &EventId) -> Ordering {
        let rank = |id: &EventId| u128::from(id.at.0) << 64 | u128::from(id.sequence);
        rank(self).cmp(&rank(other))
    }
}

impl PartialOrd for EventId {
    fn partial_cmp(&self, other: &EventId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl EventId {
    /// Returns the time at which the event is due.
    pub fn at(self) -> Time {
        self.at
    }
}

impl<E> EventQueue<E> {
    /// Returns an empty queue.
    pub fn new() -> EventQueue<E> {
        EventQueue {
            order: BinaryHeap::new(),
            events: Vec::new(),
            free: Vec::new(),
            stale: 0,
            next_sequence: 0,
        }
    }

    /// Adds an event, after all others of the same time. O(log events).
    #[inline]
    pub fn schedule(&mut self, at: Time, event: E) -> EventId {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        let id = EventId { at, sequence: self.next_sequence, slot };
        self.next_sequence += 1;
        if let Some(empty_slot @ None) = self.events.get_mut(slot) {
            *empty_slot = Some((id.sequence, event));
        }
        self.order.push(Reverse(id));
        id
    }

    /// Moves a timer to the time `at`. [`Time::NEVER`] turns it off.
    pub fn reset(&mut self, timer: &mut Option<EventId>, at: Time, event: E) {
        if let Some(old) = timer.take_if(|timer| timer.at != at) {
            self.cancel(old);
        }
        // A timer that is already set to `at` stays, and keeps its place among the events of that
        // time.
        if timer.is_none() && at < Time::NEVER {
            *timer = Some(self.schedule(at, event));
        }
    }

    /// Cancels an event. Returns false if it has happened already. O(log events), amortised.
    pub fn cancel(&mut self, id: EventId) -> bool {
        let was_pending = self.take(id).is_some();
        if was_pending {
            self.stale += 1;
        }
        self.drop_stale();
        was_pending
    }

    /// Makes the events that pass `filter` due at the time `at`, in their order. Their ids become
    /// invalid. O(events).
    pub fn move_to(&mut self, at: Time, filter: impl Fn(&E) -> bool) {
        let mut ids = Vec::new();
        for &Reverse(id) in &self.order {
            if pending_event(&self.events, id).is_some_and(&filter) {
                ids.push(id);
            }
        }
        ids.sort_unstable();

        for id in ids {
            if let Some(event) = self.take(id) {
                self.stale += 1;
                self.schedule(at, event);
            }
        }
        self.drop_stale();
    }

    /// Returns the time of the next event.
    pub fn next_at(&self) -> Option<Time> {
        self.order.peek().map(|Reverse(id)| id.at)
    }

    /// Returns true if an event is due at or before `time`.
    pub fn has_event_by(&self, time: Time) -> bool {
        self.next_at().is_some_and(|at| at <= time)
    }

    /// Removes the next event, and returns it with its time.
    pub fn pop(&mut self) -> Option<(Time, E)> {
        let Reverse(id) = self.order.pop()?;
        // The id on top must always be that of a pending event: `next_at` and the next `pop` rely
        // on it.
        self.drop_stale();
        Some((id.at, self.take(id)?))
    }

    /// Returns all pending events, unordered.
    pub fn iter(&self) -> impl Iterator<Item = &E> {
        self.events.iter().flatten().map(|(_, event)| event)
    }

    fn take(&mut self, id: EventId) -> Option<E> {
        // Slots are reused. The sequence number keeps an old id from taking a later event.
        let (_, event) =
            self.events.get_mut(id.slot)?.take_if(|(sequence, _)| *sequence == id.sequence)?;
        self.free.push(id.slot);
        Some(event)
    }

    /// Removes the ids of cancelled events from the top of the heap, and from all of it once they
    /// are the majority.
    fn drop_stale(&mut self) {
        let is_pending =
            |&Reverse(id): &Reverse<EventId>| pending_event(&self.events, id).is_some();
        while self.stale > 0 && self.order.peek().is_some_and(|id| !is_pending(id)) {
            self.order.pop();
            self.stale -= 1;
        }
        if self.stale > MIN_STALE.max(self.order.len() / 2) {
            self.order.retain(is_pending);
            self.stale = 0;
        }
    }
}

/// Returns the event of `id`, unless it has happened or was cancelled.
fn pending_event<E>(events: &[Option<(u64, E)>], id: EventId) -> Option<&E> {
    // No slot is ever removed, so the index is in range.
    let (sequence, event) = events[id.slot].as_ref()?;
    if *sequence == id.sequence { Some(event) } else { None }
}

/// Fewer ids of cancelled events are not worth a pass over the heap.
const MIN_STALE: usize = 64;

#[cfg(test)]
mod tests;
