//! Tracks ring changes from outside the nodes, for progress, reports and errors.
//!
//! A *change* is a join, a removal, a repair, a *clear* of all data, or a [task](LeaderTask) that
//! the leader starts by itself. The leader's [agent](kvsim_core::protocol::agent) runs one at a
//! time while client operations continue. The [`ChangeLog`] follows it:
//!
//! 1. [`begin`](ChangeLog::begin) gives an operator's command to the leader. The command's *job*
//!    (`admin/job.rs`) then waits for the result.
//! 2. [`end`](ChangeLog::end) delivers the result when the leader reports the outcome.
//!
//! # The end of a removal
//! Removed nodes stay up until they have replied to their clients, so a removal fails no requests.
//! Meanwhile they are *retiring*. `end` thus returns a [`Removal`] instead, and `dispatch.rs`:
//!
//! 3. Tells the nodes to leave, and calls [`begin_retirement`](ChangeLog::begin_retirement).
//! 4. Calls [`try_end_retirement`](ChangeLog::try_end_retirement) until their clients are answered
//!    and the new topology is durable. That call then stops the nodes and delivers the result.
//!
//! # A new leader
//! If the leader dies, its successor resumes at the stage in the newest committed topology. If
//! there is no stage, the change has completed or aborted, and either way the ring is intact
//! (invariant MOVE-4). [`take_over`](ChangeLog::take_over) finds out which case applies.

pub(super) mod progress;

use std::collections::BTreeMap;
use std::mem;
use std::sync::mpsc::{SendError, Sender};

use kvsim_core::error::outcome;
use kvsim_core::node::Rejection;
use kvsim_core::protocol::agent::{Agent, ChangeId, LeaderTask};
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::ring_change::{Change, ChangeOutcome, RingChange, TransferStats};
use kvsim_core::types::{Key, NodeId, Time};

use self::progress::aborted;
use super::observers::Observers;
use crate::api::movement::{MoveTracker, weak_write_note};
use crate::api::{AdminCommand, AdminResult, Error, PairReport, RepairReport, RingChangeReport};
use crate::world::World;
use crate::world::observation::{ChangeOrigin, Observation, Sink};

/// The change in progress, and the outcomes of earlier ones.
#[derive(Debug, Default)]
pub(super) struct ChangeLog {
    running: Option<ObservedChange>,
    /// A completed removal whose nodes have not stopped yet, with its report.
    retiring: Option<(ObservedChange, RingChangeReport)>,
    /// A repair that was lost with its leader. The next idle leader starts it again.
    retry: Option<ChangeWaiter>,
    /// True while nodes that are out of the ring must keep running: see
    /// [`ChangeLog::stop_former_members`].
    awaits_durable_topology: bool,
    /// The last result that no job has taken, as after an interrupt, with its command.
    unclaimed: Option<(AdminCommand, Result<AdminResult, Error>)>,
    /// The last outcome of each of the leader's own tasks, until it is reported.
    tasks: BTreeMap<LeaderTask, ChangeOutcome>,
}

/// A change as the simulator sees it. Only the leader's [`RingChange`] knows its progress.
#[derive(Debug)]
pub(super) struct ObservedChange {
    id: ChangeId,
    leader: NodeId,
    origin: ChangeOrigin,
    /// Compares the data that moves with what has to move. Present only if nodes join or leave.
    tracker: Option<MoveTracker>,
    /// The data that moved under earlier leaders.
    moved_before: TransferStats,
    /// The progress when a leader last ran the change.
    last_percent: u8,
    started: Time,
    /// Present if the operator has asked for the change.
    waiter: Option<ChangeWaiter>,
}

/// The job that has asked for a change. Jobs overlap, so each has its own channel.
#[derive(Debug)]
pub(super) struct ChangeWaiter {
    pub(super) command: AdminCommand,
    /// For a clear, the number of keys that had a value when it was submitted.
    pub(super) cleared_keys: u64,
    pub(super) reply: Sender<Result<AdminResult, Error>>,
}

/// A complete removal whose nodes have yet to be told that they have left the ring.
pub(super) struct Removal {
    pub(super) nodes: Vec<NodeId>,
    change: ObservedChange,
    moved: TransferStats,
    /// The keys whose newest version a forced removal lost, sorted.
    lost: Vec<Key>,
}

impl ChangeLog {
    /// Gives a job's command to an idle leader. The caller must then handle the leader's outputs.
    pub(super) fn begin(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
        leader: NodeId,
        waiter: ChangeWaiter,
    ) {
        let admitted =
            world.step_node(leader, |node, now| node.administer(now, &waiter.command)?.started());
        let (id, request) = match admitted.unwrap_or(Err(Rejection::NotLeader(None))) {
            Ok(started) => started,
            Err(rejection) => {
                self.send_result(waiter, Err(world.hosts.rejected(rejection)));
                self.clean_up(world, observers);
                return;
            }
        };

        // Record the change now, before the caller handles the leader's first requests and events.
        let tracker = track(world, &request);
        let origin = ChangeOrigin::Operator(request);
        let change = ObservedChange {
            tracker,
            waiter: Some(waiter),
            ..ObservedChange::new(id, leader, origin, world.now)
        };
        if change.is_removal() {
            for node in change.nodes() {
                observers.observe(world, Observation::Leaving(node));
            }
        }
        self.running = Some(change);
    }

    /// Follows a task that the leader has started by itself.
    pub(super) fn on_task_begun(
        &mut self,
        world: &World,
        leader: NodeId,
        id: ChangeId,
        task: LeaderTask,
    ) {
        // Ignore a task from an older term, whose leader does not know yet that it is deposed.
        if id.term == world.ready_term {
            self.running =
                Some(ObservedChange::new(id, leader, ChangeOrigin::Task(task), world.now));
        }
    }

    /// Shows a message to the tracker of the running change, if it is a request of that change.
    pub(super) fn on_arrival(&mut self, envelope: &Envelope, now: Time) {
        if let Body::Request(request) = &envelope.body
            && let RequestId::Change { change, .. } = envelope.request_id
            && let Some(running) = &mut self.running
            && running.id == change
            && let Some(tracker) = &mut running.tracker
        {
            tracker.on_request(envelope.to, request, now);
        }
    }

    /// Notes that the running change has given up on nodes.
    pub(super) fn on_given_up(&mut self) {
        if let Some(ObservedChange { tracker: Some(tracker), .. }) = &mut self.running {
            tracker.has_given_up = true;
        }
    }

    pub(super) fn take_running(&mut self, id: ChangeId) -> Option<ObservedChange> {
        self.running.take_if(|running| running.id == id)
    }

    /// Ends a change, and delivers its result. A complete removal is returned instead: the caller
    /// must tell its nodes to leave, and then pass it to [`ChangeLog::begin_retirement`].
    pub(super) fn end(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
        mut change: ObservedChange,
        mut outcome: ChangeOutcome,
    ) -> Option<Removal> {
        if let ChangeOutcome::Complete(moved) = &mut outcome {
            moved.add_earlier(mem::take(&mut change.moved_before));
        }
        let ObservedChange { leader, started, .. } = change;
        let origin = change.origin.clone();
        observers.observe(
            world,
            Observation::ChangeEnded { leader, origin: &origin, outcome: &outcome, started },
        );

        match origin {
            ChangeOrigin::Operator(request) => match change.check_outcome(world, &request, outcome)
            {
                Ok(moved) if change.is_removal() => {
                    return Some(Removal::new(world, observers, change, moved));
                }
                Ok(moved) => {
                    let result = change.result(world, observers, &request, &moved);
                    self.deliver(change, Ok(result));
                }
                Err(error) => self.deliver(change, Err(error)),
            },
            ChangeOrigin::Task(task) => {
                self.tasks.insert(task, outcome);
            }
            // No job waits for this change.
            ChangeOrigin::Resumed => {}
        }

        self.clean_up(world, observers);
        None
    }

    /// Gives the result of a change to its job, if the operator has asked for the change.
    fn deliver(&mut self, change: ObservedChange, result: Result<AdminResult, Error>) {
        if let Some(waiter) = change.waiter {
            self.send_result(waiter, result);
        }
    }

    fn send_result(&mut self, waiter: ChangeWaiter, result: Result<AdminResult, Error>) {
        // Sending fails if the job has been dropped, as after a timeout or an interrupt.
        if let Err(SendError(result)) = waiter.reply.send(result) {
            self.keep_unclaimed(waiter.command, result);
        }
    }

    /// Prepares the report of a removal, and keeps it until the nodes have stopped.
    pub(super) fn begin_retirement(
        &mut self,
        world: &World,
        observers: &mut Observers,
        mut removal: Removal,
    ) {
        let Some(tracker) = &mut removal.change.tracker else { return };
        let mut report =
            move_report(world, tracker, &removal.moved, &removal.lost, removal.change.started);
        observers.observe(world, Observation::Moved { tracker, report: &report });

        for host in world.hosts.values() {
            if host.is_recovering() && !host.is_retiring {
                let note =
                    format!("{} serves no reads until the leader has restored it", host.name);
                report.notes.push(note);
            }
        }
        removal.change.last_percent = 100;
        self.retiring = Some((removal.change, report));
    }

    /// Stops the retiring nodes and delivers the report of their removal. Returns false if there is
    /// no such removal, a client still waits for one of the nodes, or the topology is not durable.
    pub(super) fn try_end_retirement(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
    ) -> bool {
        let Some((change, _)) = &self.retiring else { return false };
        let has_clients = |node| world.clients.coordinated_by(node).next().is_some();
        if change.nodes().into_iter().any(has_clients) {
            return false;
        }

        let Some(notes) = self.stop_former_members(world, observers) else { return false };
        if let Some((change, mut report)) = self.retiring.take() {
            report.notes.extend(notes);
            report.notes.extend(world.dir.directory.take_notes());
            report.took = world.now.duration_since(change.started);
            self.deliver(change, Ok(AdminResult::Removed(report)));
        }
        true
    }

    /// Stops the nodes that are out of the ring, and returns notes for the operator.
    ///
    /// A leader that has finished its predecessor's change may hold the new topology only in
    /// memory. A power loss would take it back to the old topology, where it needs the former
    /// members' votes. So until a member has fsynced the new topology, this stops no node and
    /// returns `None`. The cluster then tries again after each WAL commit.
    fn stop_former_members(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
    ) -> Option<Vec<String>> {
        let topology = &world.topology;
        self.awaits_durable_topology = world.hosts.ids().any(|id| topology.has_removed(*id))
            && !topology.nodes().is_empty()
            && !world.is_topology_durable();
        if self.awaits_durable_topology {
            return None;
        }
        Some(world.remove_former_members(observers))
    }

    pub(super) fn awaits_durable_topology(&self) -> bool {
        self.awaits_durable_topology
    }

    /// Stops the nodes that are out of the ring, such as the node of an aborted join.
    ///
    /// Does nothing during a change, or while removed nodes are retiring. The leader may finish a
    /// whole task before those have answered their clients.
    pub(super) fn clean_up(&mut self, world: &mut World, observers: &mut Observers) {
        if self.current().is_none() {
            // No report is due that could carry the notes. If a node's files cannot be removed, the
            // next opening of the directory reports them.
            self.stop_former_members(world, observers);
        }
    }

    /// Finds a node that is about to die, and saves the progress of a change that it leads.
    pub(super) fn prepare_crash(&mut self, world: &World, name: &str) -> Result<NodeId, Error> {
        let id = world.hosts.find_running(name)?;
        if let Some((change, machine)) = world.hosts.agent(id).and_then(Agent::change) {
            self.on_abandoned(change, machine.moved().clone(), machine.percent());
        }
        Ok(id)
    }

    /// Keeps the progress of a change whose leader gives it up or dies.
    pub(super) fn on_abandoned(&mut self, id: ChangeId, moved: TransferStats, percent: u8) {
        if let Some(running) = &mut self.running
            && running.id == id
        {
            running.moved_before.add_earlier(moved);
            running.last_percent = percent;
        }
    }

    /// Decides what becomes of the running change under a new `leader`. `resumed` is the new id of
    /// the unfinished change that the leader has found in the topology, if any.
    ///
    /// Returns the change if it turns out to be complete. The caller must then [end](Self::end) it.
    pub(super) fn take_over(
        &mut self,
        world: &World,
        observers: &mut Observers,
        leader: NodeId,
        resumed: Option<ChangeId>,
    ) -> Option<ObservedChange> {
        // Follow the resumed change without a job for now. If it continues the previous change,
        // that one takes its place below.
        let previous = self.running.take();
        if let Some(id) = resumed {
            self.running = Some(ObservedChange::new(id, leader, ChangeOrigin::Resumed, world.now));
        }

        let mut change = previous?;
        if change.origin.is_task() {
            // The new leader finds out by itself which tasks are still needed.
            return None;
        }
        observers.observe(world, Observation::ChangeTakenOver { leader, from: change.leader });

        // An old leader that is paused or partitioned still runs the change, so `on_abandoned` has
        // not saved its progress.
        let moved = machine(world, &change).map(|machine| machine.moved().clone());
        change.moved_before.add_earlier(moved.unwrap_or_default());
        let former_leader = mem::replace(&mut change.leader, leader);

        match (&change.origin, resumed) {
            // A repair leaves no stage in the topology from which to resume, so it begins again.
            (ChangeOrigin::Operator(Change::Repair), _) => self.retry = change.waiter,
            // A clear is not retried. The old leader may have deleted the data already, and a
            // refused retry would then wrongly report that nothing was changed.
            (ChangeOrigin::Operator(Change::Clear(_)), _) => {
                let label = world.hosts.name(former_leader);
                self.deliver(change, Err(Error::ClearUnconfirmed { label }));
            }
            // A join or a removal continues under a new id, and keeps its tracker and its job.
            (_, Some(id)) => self.running = Some(ObservedChange { id, ..change }),
            // There is nothing to resume, and the ring's members show that the change is complete.
            (_, None) if change.has_taken_effect(world) => return Some(change),
            // The change is lost. The former leader need not be unreachable: it may have been
            // deposed before it began the change.
            (_, None) => {
                let origin = &change.origin;
                observers.observe(world, Observation::ChangeLost { leader, origin });
                let leader = world.hosts.name(former_leader);
                self.deliver(change, Err(Error::ChangeLost { leader }));
            }
        }
        None
    }

    /// Takes the repair that was lost with its leader, if the present leader is idle.
    pub(super) fn take_lost_repair(&mut self, world: &World) -> Option<(NodeId, ChangeWaiter)> {
        if self.running.is_some() || world.topology.stage().is_some() {
            return None;
        }
        let leader = world.ready_leader()?;
        if !world.takes_commands(leader) {
            return None;
        }
        Some((leader, self.retry.take()?))
    }

    /// Returns the running change, or else the removal whose nodes are retiring.
    fn current(&self) -> Option<&ObservedChange> {
        let retiring = self.retiring.as_ref().map(|(change, _)| change);
        self.running.as_ref().or(retiring)
    }

    pub(super) fn running_origin(&self) -> Option<&ChangeOrigin> {
        self.running.as_ref().map(|running| &running.origin)
    }

    /// Returns true if no change is in progress or waiting to be retried, and no node has yet to be
    /// stopped.
    pub(super) fn is_idle(&self) -> bool {
        self.current().is_none() && self.retry.is_none() && !self.awaits_durable_topology
    }

    pub(super) fn keep_unclaimed(
        &mut self,
        command: AdminCommand,
        result: Result<AdminResult, Error>,
    ) {
        self.unclaimed = Some((command, result));
    }

    pub(super) fn take_unclaimed(&mut self) -> Option<(AdminCommand, Result<AdminResult, Error>)> {
        self.unclaimed.take()
    }

    pub(super) fn take_tasks(&mut self) -> BTreeMap<LeaderTask, ChangeOutcome> {
        mem::take(&mut self.tasks)
    }
}

impl Removal {
    /// Takes a removal that is complete. If it was forced, tells the checkers that the data of its
    /// nodes is gone, and learns from them which keys are lost.
    fn new(
        world: &World,
        observers: &mut Observers,
        change: ObservedChange,
        moved: TransferStats,
    ) -> Removal {
        let nodes = change.nodes();
        let mut lost = Vec::new();
        if let ChangeOrigin::Operator(Change::ForceRemove(_)) = change.origin {
            observers.observe(world, Observation::WritingOff(&nodes));
            lost = observers.checkers.write_off(world, &nodes);
        }
        Removal { nodes, change, moved, lost }
    }
}

impl ObservedChange {
    fn new(id: ChangeId, leader: NodeId, origin: ChangeOrigin, started: Time) -> ObservedChange {
        let moved_before = TransferStats::default();
        ObservedChange {
            id,
            leader,
            origin,
            tracker: None,
            moved_before,
            last_percent: 0,
            started,
            waiter: None,
        }
    }

    /// Returns the nodes that join or leave.
    fn nodes(&self) -> Vec<NodeId> {
        let Some(tracker) = &self.tracker else { return Vec::new() };
        tracker.members.iter().map(|member| member.id).collect()
    }

    /// Returns true if nodes leave in this change.
    fn is_removal(&self) -> bool {
        self.tracker.is_some() && !matches!(self.origin, ChangeOrigin::Operator(Change::Add(_)))
    }

    /// Returns the data that has moved if the operator's `request` has succeeded, or else the error
    /// for the operator.
    fn check_outcome(
        &self,
        world: &World,
        request: &Change,
        outcome: ChangeOutcome,
    ) -> Result<TransferStats, Error> {
        match outcome {
            ChangeOutcome::Complete(moved) => {
                outcome::check_confirmed(request, &moved, &|node| world.hosts.name(node))?;
                Ok(moved)
            }
            ChangeOutcome::Aborted { silent } => Err(aborted(world, self, request, silent)),
        }
    }

    /// Returns true if all joining nodes are in the ring, or all leaving nodes are out of it.
    fn has_taken_effect(&self, world: &World) -> bool {
        let is_member =
            |node: &NodeId| world.ring_members().iter().any(|member| member.id == *node);
        match self.origin {
            ChangeOrigin::Operator(Change::Add(_)) => self.nodes().iter().all(is_member),
            _ => !self.nodes().iter().any(is_member),
        }
    }

    /// Returns the result of a complete join, clear or repair.
    fn result(
        &mut self,
        world: &World,
        observers: &mut Observers,
        request: &Change,
        moved: &TransferStats,
    ) -> AdminResult {
        // Clears and repairs have no tracker.
        let Some(tracker) = &mut self.tracker else {
            if let Change::Clear(_) = request
                && let Some(waiter) = &self.waiter
            {
                return AdminResult::Cleared(waiter.cleared_keys);
            }
            let took = world.now.since(self.started);
            let report = RepairReport::new(moved, |node| world.hosts.name(node), took);
            return AdminResult::Repaired(report);
        };

        let mut report = move_report(world, tracker, moved, &[], self.started);
        for joiner in &tracker.members {
            report.notes.extend(world.network.bystander_note(joiner.id, &world.hosts));
        }
        observers.observe(world, Observation::Moved { tracker, report: &report });
        AdminResult::Added(report)
    }
}

/// Returns the leader's state machine for a change; `None` if the leader is down or has abandoned
/// it.
pub(super) fn machine<'a>(world: &'a World, change: &ObservedChange) -> Option<&'a RingChange> {
    let (id, machine) = world.hosts.agent(change.leader)?.change()?;
    if id == change.id { Some(machine) } else { None }
}

/// Starts tracking a change, if nodes join or leave in it.
pub(super) fn track(world: &World, change: &Change) -> Option<MoveTracker> {
    // `MoveTracker::open` checks this too, but only after the keys have been listed, which takes
    // O(keys).
    if !matches!(change, Change::Add(_) | Change::Remove(_) | Change::ForceRemove(_)) {
        return None;
    }
    MoveTracker::open(&world.topology, change, &world.stored_keys())
}

/// Returns the report of a complete join or removal.
pub(super) fn move_report(
    world: &World,
    tracker: &mut MoveTracker,
    moved: &TransferStats,
    lost: &[Key],
    started: Time,
) -> RingChangeReport {
    let pairs = PairReport::all(moved, |node| world.hosts.name(node));

    // The tracker has counted the keys as they were when the change began. Count them again if
    // they may differ now, unless that would miss keys whose replicas are all down.
    let has_live_replica =
        |owners: &[NodeId]| owners.iter().any(|node| !world.hosts.is_down(*node));
    let sees_all_keys =
        world.topology.ring().ranges().all(|(_, owners)| has_live_replica(owners.as_slice()));
    if sees_all_keys && tracker.needs_recount(&pairs, world.held_copies()) {
        tracker.recount(&world.stored_keys(), |node, key| {
            // A replica that has died since its transfer still has the copy on its disk.
            world.hosts.is_down(node) || world.hosts.version_at(node, key).is_some()
        });
    }
    let mut report = tracker.report(&world.topology, pairs, lost, world.now.since(started));
    report.had_bandwidth = world.config.capacity.is_some_and(|it| it.bandwidth.is_some());
    if world.clients.has_weak_write {
        report.notes.extend(weak_write_note(&world.hosts.names_of(&moved.copied_without)));
    }
    report.notes.extend(world.dir.directory.take_notes());
    report
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use kvsim_core::types::Duration;

    use super::*;
    use crate::api::{DiskCorruption, HealScope, KeyAction, KeyRequest, RequestOptions};
    use crate::cluster::admin::job::AdminJob;
    use crate::cluster::admin::wait::await_leader;
    use crate::cluster::{Backing, Cluster, ClusterConfig};
    use crate::world::disk_faults::DiskFailure;

    /// node2 answers, but has lost its vote. The leader learns that only during the removal.
    #[test]
    fn abort_names_unrestored_node() {
        let config = ClusterConfig {
            nodes: 2,
            vnodes: 16,
            recover_prefix: true,
            ..ClusterConfig::default()
        };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        await_leader(&mut cluster).unwrap();
        cluster.rig().damage_disk("node2", DiskCorruption::Wiped).unwrap();

        let removal = AdminCommand::RemoveNodes { names: vec!["node1".to_owned()], force: false };
        let mut job = cluster.start_admin(removal).unwrap();
        assert!(job.poll(&mut cluster).is_pending());
        cluster.restart_process("node2").unwrap();
        cluster.advance(Duration::from_secs(10));

        let Poll::Ready(Err(error)) = job.poll(&mut cluster) else {
            panic!("the job has not failed")
        };
        assert!(
            matches!(&error, Error::ReceiverNotRestored { label: name } if name == "node2"),
            "{error}"
        );
        cluster.remove_node("node1").unwrap();
    }

    /// Returns a cluster of node1, in which the removed node2 is retiring: it has restarted during
    /// a request, and the client waits until its timeout.
    fn with_retiring_node() -> (Cluster, AdminJob) {
        let config = ClusterConfig { nodes: 2, vnodes: 16, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.advance(Duration::SECOND);
        let options = RequestOptions::default().via("node2");
        cluster.start(KeyRequest::new("apple", KeyAction::Get, &options).unwrap()).unwrap();
        cluster.kill("node2").unwrap();
        cluster.restart_process("node2").unwrap();

        let removal = AdminCommand::RemoveNodes { names: vec!["node2".to_owned()], force: false };
        let mut job = cluster.start_admin(removal).unwrap();
        while cluster.changes.retiring.is_none() {
            assert!(job.poll(&mut cluster).is_pending());
            cluster.advance(Duration::from_millis(1));
        }
        (cluster, job)
    }

    #[test]
    fn retirement_keeps_the_progress() {
        let (cluster, _job) = with_retiring_node();
        assert_eq!(cluster.changes.percent(&cluster.world), 100);
    }

    /// After its power loss, node1 restores itself, which commits a topology. One of the failing
    /// fsyncs is that of the topology, so node2 may not stop.
    #[test]
    fn retirement_names_member_that_cannot_sync() {
        let mut blocked = 0;
        for good in 0..8 {
            let (mut cluster, mut job) = with_retiring_node();
            cluster.power_loss("node1").unwrap();
            cluster.restart_process("node1").unwrap();
            cluster.rig().fail_disk("node1", DiskFailure::OneSync { good }).unwrap();
            cluster.advance(Duration::from_secs(10));

            let Poll::Ready(result) = job.poll(&mut cluster) else {
                panic!("no answer after {good} good fsyncs")
            };
            if cluster.changes.awaits_durable_topology()
                && let Err(Error::ChangeBlocked { nodes, .. }) = result
            {
                assert_eq!(nodes[0].0, "node1");
                blocked += 1;
            }

            cluster.rig().end_campaign_faults();
            cluster.heal(HealScope::All);
            cluster.kill("node1").unwrap();
            cluster.restart("node1").unwrap();
            cluster.advance(Duration::SECOND);
            assert!(cluster.changes.is_idle());
            assert_eq!(cluster.world.hosts.len(), 1);
        }
        assert!(blocked > 0);
    }
}
