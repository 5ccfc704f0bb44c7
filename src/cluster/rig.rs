//! The commands that the campaigns and the watcher in `tests/` need beyond the public API. Only `internals` exports them.

use super::observers::Observer;
use super::view::WorldView;
use super::{AdminJob, Cluster, OperationId};
use crate::api::recording::RecordedEvent;
use crate::api::{AdminCommand, AdminResult, Error, OpReport, TracedMessage};

/// The private methods of a [`Cluster`] that a test rig may call.
pub trait Rig {
    /// Returns a read-only view of the hosts, the network and the disks.
    fn world_view(&self) -> WorldView<'_>;

    /// Returns the outside observer.
    fn observer(&self) -> Option<&dyn Observer>;

    /// Gives the cluster an outside observer, or none. Returns the one that it had.
    fn replace_observer(&mut self, observer: Option<Box<dyn Observer>>) -> Option<Box<dyn Observer>>;

    /// Plays events until a started operation has its answer.
    fn wait(&mut self, id: OperationId) -> Result<OpReport, Error>;

    /// Runs a command that returns at its first wait, and goes on in the background.
    fn without_waiting<T>(&mut self, command: impl FnOnce(&mut Cluster) -> T) -> T;

    /// Validates a command and does the part of it that takes no time.
    fn start_admin(&mut self, command: AdminCommand) -> Result<AdminJob, Error>;

    /// Advances a job, and returns its result once it is done.
    fn poll_admin(&mut self, job: &mut AdminJob) -> Option<Result<AdminResult, Error>>;

    /// Ends the faults that [`Cluster::heal`] leaves on: traps, rare branches, overload and corrupt gossip.
    fn end_campaign_faults(&mut self);

    /// Syncs and closes every log that has not failed. The nodes keep running.
    fn seal_logs(&mut self) -> Result<(), Error>;

    /// Returns true if a ring change is in progress, and cannot get a leader without one of these nodes.
    fn change_needs_any_of(&self, labels: &[String]) -> bool;

    /// Returns true if a change is in progress, or is about to be tried again.
    fn is_changing(&self) -> bool;

    /// Stops keeping events and latencies, for speed. The hash and the counts remain.
    fn keep_only_counts(&mut self);

    /// Returns the messages of all operations on `key` that are still in the trace, in the order of sending.
    fn messages_about(&self, key: &[u8]) -> Vec<TracedMessage>;

    /// Starts to record for the page.
    fn start_recording(&mut self);

    /// Adds an entry to the transcript. `event` is called only while recording.
    fn narrate(&mut self, event: impl FnOnce() -> RecordedEvent);
}

// Where `Cluster` has a method of the same name, the call goes to that.
impl Rig for Cluster {
    fn world_view(&self) -> WorldView<'_> {
        WorldView::new(&self.world, &self.observers.checkers, &self.observers.metrics)
    }

    fn observer(&self) -> Option<&dyn Observer> {
        self.observers.outside.as_deref()
    }

    fn replace_observer(&mut self, observer: Option<Box<dyn Observer>>) -> Option<Box<dyn Observer>> {
        // An observed run is slow anyway, so it can afford the stricter check.
        self.observers.checkers.last_puts.keep_by_key(observer.is_some());
        std::mem::replace(&mut self.observers.outside, observer)
    }

    fn wait(&mut self, id: OperationId) -> Result<OpReport, Error> {
        Cluster::wait(self, id)
    }

    fn without_waiting<T>(&mut self, command: impl FnOnce(&mut Cluster) -> T) -> T {
        Cluster::without_waiting(self, command)
    }

    fn start_admin(&mut self, command: AdminCommand) -> Result<AdminJob, Error> {
        Cluster::start_admin(self, command)
    }

    fn poll_admin(&mut self, job: &mut AdminJob) -> Option<Result<AdminResult, Error>> {
        Cluster::poll_admin(self, job)
    }

    fn end_campaign_faults(&mut self) {
        Cluster::end_campaign_faults(self);
    }

    fn seal_logs(&mut self) -> Result<(), Error> {
        self.world.seal_logs().map(drop)
    }

    fn change_needs_any_of(&self, labels: &[String]) -> bool {
        Cluster::change_needs_any_of(self, labels)
    }

    fn is_changing(&self) -> bool {
        !self.changes.is_idle()
    }

    fn keep_only_counts(&mut self) {
        Cluster::keep_only_counts(self);
    }

    fn messages_about(&self, key: &[u8]) -> Vec<TracedMessage> {
        Cluster::messages_about(self, key)
    }

    fn start_recording(&mut self) {
        Cluster::start_recording(self);
    }

    fn narrate(&mut self, event: impl FnOnce() -> RecordedEvent) {
        Cluster::narrate(self, event);
    }
}
