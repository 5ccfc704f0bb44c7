//! The commands that `tests/` and `benches/` need beyond the public API and the traits of a backend. Only `internals`
//! exports them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::admin::job::AdminJob;
use super::observers::Observer;
use super::view::WorldView;
use super::world::disk_faults::DiskFailure;
use super::world::trap::Trap;
use super::{Backing, Capacity, Cluster, ClusterConfig, ReplayPoint};
use crate::api::recording::RecordedEvent;
use crate::api::{
    AdminCommand, AdminResult, ClientsReport, DiskCorruption, Error, Fault, LeaderReport, MetricsReport, NodeReport,
    OpReport, OpenReport, RequestOptions, RingChangeReport, RingPlan, StatsReport, TracedMessage,
};
use crate::protocol::envelope::OperationId;
use crate::ring::topology::Stage;
use crate::types::Time;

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

    /// Gives all nodes this capacity from now on.
    fn set_capacity(&mut self, capacity: Capacity);

    /// Makes the disk of a node fail in this way, until it is healed or gets another fault.
    fn fail_disk(&mut self, label: &str, failure: DiskFailure) -> Result<(), Error>;

    /// Flips a bit in a live record of a running node. Does nothing if the next start could miss that in all of them.
    fn rot_record(&mut self, label: &str) -> Result<(), Error>;

    /// Lets every later power loss undo changes of its node's directory that were not synced. It needs a disk in memory.
    fn make_names_volatile(&mut self);

    /// Syncs and closes every log that has not failed. The nodes keep running.
    fn seal_logs(&mut self) -> Result<(), Error>;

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

    // The rest are the methods of `Cluster` with the same names, and have their docs there.

    // The start and the end.
    fn open(config: ClusterConfig, backing: Backing) -> Result<(Cluster, OpenReport), Error>;
    fn config(&self) -> &ClusterConfig;
    fn sync_host(&mut self) -> Result<(), Error>;
    fn defer_syncs(&mut self) -> Result<(), Error>;
    fn close(self) -> Result<usize, Error>;

    // Time and interrupts.
    fn advance_part(&mut self, until: Time);
    fn set_interrupt(&mut self, flag: Arc<AtomicBool>);
    fn begin_command(&mut self, planned: Option<ReplayPoint>);

    // Clients.
    fn start_delete(&mut self, key: &[u8], options: &RequestOptions) -> Result<OperationId, Error>;
    fn take_answers(&mut self) -> BTreeMap<OperationId, Result<OpReport, Error>>;
    fn take_clients(&mut self) -> Option<ClientsReport>;

    // The operator.
    fn remove_nodes(&mut self, labels: &[impl AsRef<str>], force: bool) -> Result<RingChangeReport, Error>;
    fn clear_data(&mut self) -> Result<u64, Error>;
    fn start_add_node(&mut self, label: &str, weight: f64) -> Result<(), Error>;
    fn start_remove_node(&mut self, label: &str, force: bool) -> Result<(), Error>;
    fn start_remove_nodes(&mut self, labels: &[String], force: bool) -> Result<(), Error>;
    fn start_clear_data(&mut self) -> Result<(), Error>;
    fn plan_add_node(&self, label: &str, weight: f64) -> Result<RingPlan, Error>;
    fn plan_remove_nodes(&self, labels: &[impl AsRef<str>]) -> Result<RingPlan, Error>;
    fn ring_change(&self) -> Option<(Option<Stage>, u8)>;
    fn take_ring_change(&mut self) -> Option<Result<RingChangeReport, Error>>;

    // Faults that the prompt does not have.
    fn damage_disk(&mut self, label: &str, damage: DiskCorruption) -> Result<(), Error>;
    fn back_up(&mut self, label: &str) -> Result<(), Error>;
    fn corrupt_gossip(&mut self, percent: f64);
    fn skew_all(&mut self, us: i64);
    fn set_trap(&mut self, trap: Trap) -> Result<(), Error>;

    // Reports.
    fn keys(&self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error>;
    fn count(&self) -> u64;
    fn nodes(&self) -> Vec<NodeReport>;
    fn stats(&self) -> StatsReport;
    fn faults(&self) -> Vec<Fault>;
    fn leader(&self) -> LeaderReport;
    fn metrics(&self) -> MetricsReport;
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

    fn set_capacity(&mut self, capacity: Capacity) {
        self.world.config.capacity = Some(capacity);
    }

    fn end_campaign_faults(&mut self) {
        Cluster::end_campaign_faults(self);
    }

    fn fail_disk(&mut self, label: &str, failure: DiskFailure) -> Result<(), Error> {
        self.world.fail_disk(label, failure, &mut self.observers)
    }

    fn rot_record(&mut self, label: &str) -> Result<(), Error> {
        self.world.rot_record(label, &mut self.observers)
    }

    fn make_names_volatile(&mut self) {
        self.world.faults.lost_names.get_or_insert(0);
    }

    fn seal_logs(&mut self) -> Result<(), Error> {
        self.world.seal_logs().map(drop)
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

    fn open(config: ClusterConfig, backing: Backing) -> Result<(Cluster, OpenReport), Error> {
        Cluster::open(config, backing)
    }

    fn config(&self) -> &ClusterConfig {
        Cluster::config(self)
    }

    fn sync_host(&mut self) -> Result<(), Error> {
        Cluster::sync_host(self)
    }

    fn defer_syncs(&mut self) -> Result<(), Error> {
        Cluster::defer_syncs(self)
    }

    fn close(self) -> Result<usize, Error> {
        Cluster::close(self)
    }

    fn advance_part(&mut self, until: Time) {
        Cluster::advance_part(self, until);
    }

    fn set_interrupt(&mut self, flag: Arc<AtomicBool>) {
        Cluster::set_interrupt(self, flag);
    }

    fn begin_command(&mut self, planned: Option<ReplayPoint>) {
        Cluster::begin_command(self, planned);
    }

    fn start_delete(&mut self, key: &[u8], options: &RequestOptions) -> Result<OperationId, Error> {
        Cluster::start_delete(self, key, options)
    }

    fn take_answers(&mut self) -> BTreeMap<OperationId, Result<OpReport, Error>> {
        Cluster::take_answers(self)
    }

    fn take_clients(&mut self) -> Option<ClientsReport> {
        Cluster::take_clients(self)
    }

    fn remove_nodes(&mut self, labels: &[impl AsRef<str>], force: bool) -> Result<RingChangeReport, Error> {
        Cluster::remove_nodes(self, labels, force)
    }

    fn clear_data(&mut self) -> Result<u64, Error> {
        Cluster::clear_data(self)
    }

    fn start_add_node(&mut self, label: &str, weight: f64) -> Result<(), Error> {
        Cluster::start_add_node(self, label, weight)
    }

    fn start_remove_node(&mut self, label: &str, force: bool) -> Result<(), Error> {
        Cluster::start_remove_node(self, label, force)
    }

    fn start_remove_nodes(&mut self, labels: &[String], force: bool) -> Result<(), Error> {
        Cluster::start_remove_nodes(self, labels, force)
    }

    fn start_clear_data(&mut self) -> Result<(), Error> {
        Cluster::start_clear_data(self)
    }

    fn plan_add_node(&self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        Cluster::plan_add_node(self, label, weight)
    }

    fn plan_remove_nodes(&self, labels: &[impl AsRef<str>]) -> Result<RingPlan, Error> {
        Cluster::plan_remove_nodes(self, labels)
    }

    fn ring_change(&self) -> Option<(Option<Stage>, u8)> {
        Cluster::ring_change(self)
    }

    fn take_ring_change(&mut self) -> Option<Result<RingChangeReport, Error>> {
        Cluster::take_ring_change(self)
    }

    fn damage_disk(&mut self, label: &str, damage: DiskCorruption) -> Result<(), Error> {
        Cluster::damage_disk(self, label, damage)
    }

    fn back_up(&mut self, label: &str) -> Result<(), Error> {
        Cluster::back_up(self, label)
    }

    fn corrupt_gossip(&mut self, percent: f64) {
        Cluster::corrupt_gossip(self, percent);
    }

    fn skew_all(&mut self, us: i64) {
        Cluster::skew_all(self, us);
    }

    fn set_trap(&mut self, trap: Trap) -> Result<(), Error> {
        Cluster::set_trap(self, trap)
    }

    fn keys(&self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        Cluster::keys(self, node)
    }

    fn count(&self) -> u64 {
        Cluster::count(self)
    }

    fn nodes(&self) -> Vec<NodeReport> {
        Cluster::nodes(self)
    }

    fn stats(&self) -> StatsReport {
        Cluster::stats(self)
    }

    fn faults(&self) -> Vec<Fault> {
        Cluster::faults(self)
    }

    fn leader(&self) -> LeaderReport {
        Cluster::leader(self)
    }

    fn metrics(&self) -> MetricsReport {
        Cluster::metrics(self)
    }
}
