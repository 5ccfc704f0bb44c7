//! What the campaigns in `tests/campaign` need beyond the public API. Only `internals` exports it.
//!
//! [`Rig`] has their commands. [`WorldView`] lets them read the world, which stays private.

use std::fmt::Display;

use super::check::{convergence, rules};
use super::world::World;
use super::{AdminJob, Cluster, OperationId};
use crate::api::recording::RecordedEvent;
use crate::api::{AdminCommand, AdminResult, Error, OpReport, TracedMessage};
use crate::storage::store::KeyListing;
use crate::types::{Key, NodeId, Time, Version};

/// The private methods of a [`Cluster`] that a test rig may call.
pub trait Rig {
    /// Returns a read-only view of the hosts, the network and the disks.
    fn world_view(&self) -> WorldView<'_>;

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

    /// Like [`Cluster::unfinished_work`] for all nodes, but the replicas may differ.
    fn unfinished_tasks(&self) -> Option<String>;

    /// Returns true if no change or slow commit is in progress, and every node is up, settled and believed alive.
    fn is_at_rest(&self) -> bool;

    /// Returns the time since which quorum operations must be linearizable; [`Time::NEVER`] while a fault excuses them.
    fn linearizable_since(&self) -> Time;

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
        WorldView(&self.world)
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

    fn unfinished_tasks(&self) -> Option<String> {
        Cluster::unfinished_tasks(self)
    }

    fn is_at_rest(&self) -> bool {
        Cluster::is_at_rest(self)
    }

    fn linearizable_since(&self) -> Time {
        Cluster::linearizable_since(self)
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

/// A read-only view of the simulated world. It knows more than any node does.
#[derive(Clone, Copy)]
pub struct WorldView<'a>(&'a World);

impl<'a> WorldView<'a> {
    /// Returns the labels of the ring's members.
    pub fn ring_members(self) -> Vec<&'a str> {
        self.0.ring_members().iter().map(|member| &*member.label).collect()
    }

    /// Returns the time at which a node's process started; `None` if it is down.
    pub fn started(self, node: NodeId) -> Option<Time> {
        self.0.process(node).map(|process| process.started)
    }

    /// Returns the last term in which a leader was elected.
    pub fn elected_term(self) -> u64 {
        self.0.elected_term
    }

    /// Returns the newest version that a node has issued or found.
    pub fn newest_version(self) -> Version {
        self.0.newest_version()
    }

    /// Returns at most `limit` keys after `after` with their newest versions, and true if there are more.
    pub fn list(self, after: Option<&Key>, limit: usize) -> (Vec<KeyListing>, bool) {
        self.0.list(after, limit)
    }

    /// Returns the number of messages between nodes.
    pub fn messages_sent(self) -> u64 {
        self.0.messages_sent()
    }

    /// Returns the numbers of messages that were lost, repeated and damaged.
    pub fn message_faults(self) -> [u64; 3] {
        let network = self.0.network();
        [network.drop.hits, network.duplicate.hits, network.corrupt.hits]
    }

    /// Returns bounds on the offsets of the clocks since `start`, in microseconds: the lowest and the highest.
    pub fn skew_since(self, start: Time) -> (i64, i64) {
        let faults = &self.0.faults;
        if faults.clocks_right_since() <= start { (0, 0) } else { faults.skew_range }
    }

    /// Returns true if a sprung trap has yet to kill or restart its node.
    pub fn is_trap_pending(self) -> bool {
        self.0.is_trap_pending()
    }

    /// Returns true if a node is up and has a backup with its present topology.
    pub fn has_current_backup(self, label: &str) -> bool {
        self.0.has_current_backup(label)
    }

    /// Returns true if some node has started on a damaged disk without noticing.
    pub fn has_unnoticed_loss(self) -> bool {
        self.0.has_unnoticed_loss()
    }

    /// Returns true if all nodes that are up have the same view of the membership.
    pub fn is_agreed(self) -> bool {
        convergence::is_agreed(self.0)
    }

    /// Returns true if the nodes other than `absent` are a majority of the voters and of every key's replicas.
    pub fn has_quorum_without(self, absent: &[String]) -> bool {
        convergence::has_quorum_without(self.0, absent)
    }

    /// Describes a running replica that lacks the newest version of a key, if that version `is_due`.
    pub fn stale_replica(self, is_due: impl Fn(Version) -> bool) -> Option<String> {
        convergence::stale_replica(self.0, is_due)
    }

    /// Describes a running node that has an intent or a record of a transaction.
    pub fn unfinished_transaction(self) -> Option<String> {
        convergence::unfinished_transaction(self.0)
    }
}

/// Describes a violation of an invariant in the words of the cluster's own checkers.
pub fn violation(invariant: &str, subject: impl Display, found: impl Display, expected: impl Display) -> String {
    rules::violation(invariant, subject, found, expected)
}
