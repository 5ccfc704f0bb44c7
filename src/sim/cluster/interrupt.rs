//! Stops a command between two events, on Ctrl-C or during a replay.
//!
//! A running command repeatedly *polls*: it asks whether it should stop. The polls of each command
//! are numbered from 0. If Ctrl-C stopped a command at poll 17, a replay of the session stops it at
//! poll 17 too, and so reaches the same state.

use std::cell::Cell;
use std::sync::atomic::Ordering;

use kvsim_core::types::Time;

use crate::world::World;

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
    /// Where to stop a replayed command. With `None`, only Ctrl-C stops the command.
    pub planned: Option<ReplayPoint>,
    polls: Cell<u64>,
    /// The first poll that returned true.
    stopped_at: Cell<Option<u64>>,
}

impl InterruptState {
    pub fn new(planned: Option<ReplayPoint>) -> InterruptState {
        InterruptState { planned, ..InterruptState::default() }
    }

    /// Returns the first poll that stopped the command, if any.
    pub fn stop_poll(&self) -> Option<u64> {
        self.stopped_at.get()
    }

    pub fn poll_count(&self) -> u64 {
        self.polls.get()
    }

    /// Returns true if the command should stop: Ctrl-C was pressed, or its [`ReplayPoint`] is
    /// reached.
    pub fn poll(&self, world: &World) -> bool {
        let poll = self.polls.get();
        self.polls.set(poll + 1);

        let is_at_replay_point = match self.planned {
            Some(ReplayPoint::Poll(at)) => poll >= at,
            Some(ReplayPoint::Time(at)) => world.now >= at,
            None => false,
        };
        let should_stop = is_at_replay_point || world.interrupt.load(Ordering::Relaxed);
        if should_stop && self.stopped_at.get().is_none() {
            self.stopped_at.set(Some(poll));
        }
        should_stop
    }
}
