//! Stops a command between two events, on Ctrl-C or during a replay.
//!
//! A running command repeatedly *polls*: it asks whether it should stop. The polls of each command
//! are numbered from 0. If Ctrl-C stopped a command at poll 17, a replay of the session stops it at
//! poll 17 too, and so reaches the same state.

use std::cell::Cell;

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
    /// True to stop the command at its first wait.
    pub never_waits: bool,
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

    /// Returns true if the command should stop: Ctrl-C was pressed, or its [`ReplayPoint`] or the
    /// limit of events is reached.
    pub fn poll(&self, world: &World) -> bool {
        let is_late = matches!(self.planned, Some(ReplayPoint::Time(at)) if world.now >= at);
        self.count_poll(world, self.never_waits || is_late)
    }

    /// Like [`InterruptState::poll`], before work that takes no virtual time, and so is no wait.
    pub fn poll_before_work(&self, world: &World) -> bool {
        self.count_poll(world, false)
    }

    /// Notes that Ctrl-C has stopped the work after the last poll, which has then changed nothing.
    /// A replay does not begin that work.
    pub fn note_stopped_work(&self) {
        self.note_stop(self.polls.get() - 1);
    }

    fn count_poll(&self, world: &World, is_due: bool) -> bool {
        let poll = self.polls.get();
        self.polls.set(poll + 1);

        let is_at_replay_point = matches!(self.planned, Some(ReplayPoint::Poll(at)) if poll >= at);
        let should_stop = is_due
            || is_at_replay_point
            || world.events.is_over_limit()
            || world.ctrl_c.is_pressed();
        if should_stop {
            self.note_stop(poll);
        }
        should_stop
    }

    fn note_stop(&self, poll: u64) {
        self.stopped_at.set(self.stopped_at.get().or(Some(poll)));
    }
}
