//! Stops a command between two events, on Ctrl-C or during a replay.

use std::cell::Cell;
use std::sync::atomic::Ordering;

use kvsim_core::types::Time;

use super::world::World;

/// The point at which a replayed command stops, so that it ends as it did the first time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplayPoint {
    /// At this check for an interrupt, counted from 0.
    Poll(u64),
    /// At this virtual time. Later events are not played.
    Time(Time),
}

/// The interrupt state of one command.
#[derive(Debug, Default)]
pub(super) struct InterruptState {
    pub planned: Option<ReplayPoint>,
    polls: Cell<u64>,
    /// The first poll that returned true.
    stopped_at: Cell<Option<u64>>,
}

impl InterruptState {
    pub fn new(planned: Option<ReplayPoint>) -> InterruptState {
        InterruptState { planned, ..InterruptState::default() }
    }

    /// Returns the first poll that stopped the command, if any, and the total number of polls.
    pub fn stopped(&self) -> (Option<u64>, u64) {
        (self.stopped_at.get(), self.polls.get())
    }

    /// Returns true if the command should stop: Ctrl-C was pressed, or its [`ReplayPoint`] is
    /// reached.
    pub fn poll(&self, world: &World) -> bool {
        let InterruptState { planned, polls, stopped_at } = self;
        // The calls are counted, so that a replay can stop at the same one.
        let poll = polls.replace(polls.get() + 1);
        let is_planned = planned.is_some_and(|planned| match planned {
            ReplayPoint::Poll(at) => poll >= at,
            ReplayPoint::Time(at) => world.now >= at,
        });

        let stops = is_planned || world.interrupt.load(Ordering::Relaxed);
        if stops && stopped_at.get().is_none() {
            stopped_at.set(Some(poll));
        }
        stops
    }
}
