//! A *job* is an admin command in progress. It waits for an idle leader, gives it the command, and
//! waits for the resulting ring change to end.
//!
//! ```text
//! Stuck --a remedy has worked--> [Restoring] --> Queued --to an idle leader--> Running --> Ended
//! ```
//!
//! Most jobs begin as `Queued`. Only a forced command can be `Stuck`: the cluster must first
//! [give up](super::voters) the dead nodes, which may then never start again, or appoint new
//! voters. A forced repair then waits until the leader has restored the nodes. A command that is
//! done at once begins as `Ended`. A restart sends nothing to the leader, and stays `Restarted`.
//!
//! [`AdminJob::start`] creates a job. The caller then alternates between [`AdminJob::poll`] and
//! running an event, until the job is ready. Each `poll_` function likewise returns `Pending`
//! instead of waiting, and `ready!` passes that on.
//!
//! This is the simulated operator. It sees the true state of every node, but acts only as a real
//! one can: it starts and stops processes, and calls
//! [`Node::administer`](kvsim_core::node::Node::administer).

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, channel};
use std::task::{Poll, ready};

use kvsim_core::error::outcome::{APPOINTMENT_CAVEAT, leaver_note};
use kvsim_core::protocol::ring_change::{Change, TransferStats};
use kvsim_core::ring::Member;
use kvsim_core::types::prose::list;
use kvsim_core::types::{NodeId, Time};

use super::settle::poll_settled;
use super::validate::{
    check_none_given_up, check_ready, check_restart, joiner, nodes_named, removal,
};
use super::voters::{follow_only_node, is_stuck_without, needs_new_voters, poll_unstuck};
use super::wait::{WaitTimer, poll_change, poll_gossip, poll_idle_leader};
use crate::api::{AdminCommand, AdminResult, Error, RestartReport, RingChangeReport};
use crate::cluster::Cluster;
use crate::cluster::change::{ChangeWaiter, move_report, track};
use crate::cluster::lifecycle::{create_founders, hurry_election};
use crate::world::World;
use crate::world::observation::{ChangeOrigin, Observation, Sink};

/// An [`AdminCommand`] in progress.
#[derive(Debug)]
pub struct AdminJob {
    command: AdminCommand,
    state: AdminState,
    /// The timeouts of the current wait.
    timer: WaitTimer,
    started: Time,
    /// The member through which a new node joins, if the command names one.
    contact: Option<NodeId>,
    /// The member that was leaving when a forced removal of others found the cluster stuck.
    leaver: Option<Member>,
    /// The voters that this job has had appointed, if any.
    appointed: Vec<NodeId>,
    /// The outcomes of the restores that a forced repair has waited for.
    restore_notes: Vec<String>,
}

/// What a job waits for.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "there is only one for each admin command")]
enum AdminState {
    /// The command cannot begin. The survivors must first appoint new voters, or finish the running
    /// change without these dead nodes. A forced repair names none.
    Stuck(BTreeSet<NodeId>),
    /// A forced repair waits until the new leader has restored the nodes that it would skip.
    Restoring,
    /// Waiting for an idle leader.
    Queued,
    /// The leader has the command. The result of its change arrives on this channel.
    Running(Receiver<Result<AdminResult, Error>>),
    /// The job has its result, and waits for the tasks that the leader starts on its own, such as
    /// replacing a voter. It does not wait for the change of the next job.
    Ended(Result<AdminResult, Error>),
    /// This node has been started again. Waiting until the leader has done what it can for it.
    Restarted(NodeId, RestartReport),
}

impl AdminJob {
    /// Validates a command and runs the steps that take no virtual time.
    pub(super) fn start(cluster: &mut Cluster, command: AdminCommand) -> Result<AdminJob, Error> {
        // A restart stays possible on full disks, because only a restart makes a stopped WAL accept
        // writes again.
        if !matches!(command, AdminCommand::Restart { .. }) {
            cluster.world.hosts.check_disk_space()?;
            check_none_given_up(&cluster.world, &command)?;
        }

        let started = cluster.world.now;
        let mut contact = None;
        let mut leaver = None;

        // `joiner` and `removal` reject an invalid command now. `submit` calls them again later.
        let state = match &command {
            AdminCommand::AddNode { name, weight, zone, via } => {
                if let Some(via) = via {
                    contact = Some(cluster.world.hosts.find_coordinator(via)?);
                }
                let member =
                    joiner(&cluster.world, &cluster.changes, name, *weight, zone.as_ref())?;
                if cluster.world.topology.nodes().is_empty() {
                    let report = add_first_node(cluster, member)?;
                    AdminState::Ended(Ok(AdminResult::Added(report)))
                } else {
                    AdminState::Queued
                }
            }
            AdminCommand::RemoveNodes { names, force } => {
                let nodes = nodes_named(&cluster.world, names)?;
                if *force && is_stuck_without(cluster, &nodes)? {
                    let leaving = cluster.world.topology.record().leaver();
                    leaver = leaving.filter(|member| !nodes.contains(&member.id)).cloned();
                    AdminState::Stuck(nodes)
                } else {
                    removal(&cluster.world, &cluster.changes, names, *force)?;
                    AdminState::Queued
                }
            }
            AdminCommand::Restart { name } => {
                check_restart(&cluster.world, name)?;
                let (id, report) = cluster.restart_process(name)?;
                if cluster.world.hosts.len() == 1 {
                    follow_only_node(cluster, id)?;
                }
                // Discard the outcomes of earlier tasks, which are not about this restart.
                cluster.changes.take_tasks();
                // There is nothing to submit: if the node needs a restore or a hand-off, the leader
                // starts that as a task of its own.
                AdminState::Restarted(id, report)
            }
            AdminCommand::ForceRepair if needs_new_voters(cluster)? => {
                // Discard the outcomes of earlier tasks, which are not about this repair.
                cluster.changes.take_tasks();
                AdminState::Stuck(BTreeSet::new())
            }
            AdminCommand::Repair | AdminCommand::ForceRepair => {
                check_ready(&cluster.world, &cluster.changes)?;
                if cluster.world.hosts.is_empty() {
                    return Err(Error::NoNodes);
                }
                AdminState::Queued
            }
            AdminCommand::ClearData => {
                check_ready(&cluster.world, &cluster.changes)?;
                if cluster.world.hosts.is_empty() {
                    // An empty cluster has no data to delete, and no leader to ask.
                    AdminState::Ended(Ok(AdminResult::Cleared(0)))
                } else {
                    AdminState::Queued
                }
            }
        };
        Ok(AdminJob {
            command,
            state,
            timer: WaitTimer::new(started),
            started,
            contact,
            leaver,
            appointed: Vec::new(),
            restore_notes: Vec::new(),
        })
    }

    /// Runs a command until the leader has begun its change, which continues in the background.
    pub fn launch(cluster: &mut Cluster, command: AdminCommand) -> Result<(), Error> {
        let mut job = AdminJob::start(cluster, command)?;
        cluster.run_until(|cluster| job.poll_running(cluster))?;

        // The job is dropped here. If its change has ended already, the result is left for
        // `take_ring_change`.
        job.receive_result();
        if let AdminState::Ended(result) = job.state {
            cluster.changes.keep_unclaimed(job.command, result);
        }
        Ok(())
    }

    /// Does what the job can do now, and returns its result if it is done.
    pub fn poll(&mut self, cluster: &mut Cluster) -> Poll<Result<AdminResult, Error>> {
        let result = ready!(self.poll_result(cluster));
        // The answer says why the leaver stays, so the error of its own removal would only mislead.
        let stays = |leaver: &Member| cluster.world.ring_members().contains(leaver);
        if result.is_ok() && self.leaver.as_ref().is_some_and(stays) {
            cluster.changes.take_unclaimed();
        }
        Poll::Ready(self.with_remedies(&cluster.world, result))
    }

    /// Adds what a forced command has done before its own change. After that, an error must not
    /// claim that nothing was changed.
    fn with_remedies(
        &self,
        world: &World,
        result: Result<AdminResult, Error>,
    ) -> Result<AdminResult, Error> {
        let has_appointed = !self.appointed.is_empty();
        match (&self.command, result) {
            (AdminCommand::RemoveNodes { force: true, .. }, Err(error))
                if !world.hosts.given_up().is_empty() =>
            {
                Err(error.after_giving_up())
            }
            (AdminCommand::ForceRepair, Err(error)) if has_appointed => {
                Err(Error::VotersAppointed(Box::new(error)))
            }
            (_, Ok(AdminResult::Repaired(repair))) if has_appointed => {
                let mut notes = vec![APPOINTMENT_CAVEAT.to_owned()];
                notes.extend_from_slice(&self.restore_notes);
                let voters = world.hosts.names_of(&self.appointed);
                Ok(AdminResult::Reappointed { voters, repair, notes })
            }
            (_, Ok(AdminResult::Removed(mut report))) if let Some(leaver) = &self.leaver => {
                report.notes.insert(0, leaver_note(leaver, world.ring_members()));
                Ok(AdminResult::Removed(report))
            }
            (_, result) => result,
        }
    }

    fn poll_result(&mut self, cluster: &mut Cluster) -> Poll<Result<AdminResult, Error>> {
        ready!(self.poll_running(cluster))?;
        self.receive_result();
        match &mut self.state {
            AdminState::Stuck(_) | AdminState::Restoring | AdminState::Queued => {
                unreachable!("`poll_running` is ready")
            }
            AdminState::Running(_) => {
                let is_over = false;
                ready!(poll_change(cluster, &mut self.timer, is_over))?;
                Poll::Pending
            }
            AdminState::Ended(result) => {
                // The job's own result counts, even if this wait fails.
                let is_over = !cluster.changes.running_origin().is_some_and(ChangeOrigin::is_task);
                let _ = ready!(poll_change(cluster, &mut self.timer, is_over));
                if let Ok(AdminResult::Repaired(report)) = result {
                    // Each new leader restarts a repair, so only the job knows the total duration.
                    report.took = cluster.world.now.duration_since(self.started);
                }
                Poll::Ready(result.clone())
            }
            AdminState::Restarted(id, report) => {
                let notes = ready!(poll_settled(cluster, &[*id], &mut self.timer))?;
                report.notes.extend(notes);
                Poll::Ready(Ok(AdminResult::Restarted(report.clone())))
            }
        }
    }

    /// Moves the job through the states before `Running`. Ready once it is past them.
    fn poll_running(&mut self, cluster: &mut Cluster) -> Poll<Result<(), Error>> {
        loop {
            self.state = match &self.state {
                AdminState::Stuck(dead_nodes) => {
                    let (timer, appointed) = (&mut self.timer, &mut self.appointed);
                    ready!(poll_unstuck(cluster, dead_nodes, timer, appointed))?;
                    // The change that was stuck may have removed the nodes already.
                    let are_all_removed = self.command.drop_removed(&cluster.world.topology);
                    if are_all_removed {
                        let report = already_removed(&cluster.world, dead_nodes, self.started);
                        AdminState::Ended(Ok(AdminResult::Removed(report)))
                    } else if matches!(self.command, AdminCommand::ForceRepair) {
                        AdminState::Restoring
                    } else {
                        AdminState::Queued
                    }
                }
                AdminState::Restoring => {
                    let nodes: Vec<NodeId> = cluster.world.hosts.ids().copied().collect();
                    self.restore_notes = ready!(poll_settled(cluster, &nodes, &mut self.timer))?;
                    AdminState::Queued
                }
                AdminState::Queued => {
                    let leader = ready!(poll_idle_leader(cluster, &mut self.timer))?;
                    ready!(self.submit(cluster, leader))?
                }
                AdminState::Running(_) | AdminState::Ended(_) | AdminState::Restarted(..) => {
                    return Poll::Ready(Ok(()));
                }
            };
            self.timer = WaitTimer::new(cluster.world.now);
        }
    }

    /// Gives the command to an idle leader. Another job may have changed the ring meanwhile, so it
    /// is validated again. Returns the job's next state.
    fn submit(&self, cluster: &mut Cluster, leader: NodeId) -> Poll<Result<AdminState, Error>> {
        let mut command = self.command.clone();
        match &mut command {
            AdminCommand::AddNode { name, weight, zone, .. } => {
                let member =
                    joiner(&cluster.world, &cluster.changes, name, *weight, zone.as_ref())?;
                let contact = choose_contact(&cluster.world, self.contact);
                cluster.create_node(&member, cluster.world.empty_topology(), contact)?;
            }
            AdminCommand::RemoveNodes { names, force } => {
                let (nodes, change) = removal(&cluster.world, &cluster.changes, names, *force)?;
                ready!(poll_gossip(cluster, leader, &nodes, self.timer.since))?;
                // Keep `force` only for nodes that are really down. The leader judges by gossip, so
                // it would mistake a partitioned node for dead.
                *force = matches!(change, Change::ForceRemove(_));
            }
            AdminCommand::ForceRepair => command = AdminCommand::Repair,
            AdminCommand::ClearData | AdminCommand::Repair | AdminCommand::Restart { .. } => {}
        }

        let (reply, result_receiver) = channel();
        // A clear reports how many keys it has deleted, so count them first.
        let cleared_keys =
            if matches!(command, AdminCommand::ClearData) { cluster.world.count() } else { 0 };
        let waiter = ChangeWaiter { command, cleared_keys, reply };
        cluster.changes.begin(&mut cluster.world, &mut cluster.observers, leader, waiter);
        cluster.handle_outputs(leader);
        Poll::Ready(Ok(AdminState::Running(result_receiver)))
    }

    /// Moves the job from `Running` to `Ended`, if the result of its change has arrived. The timer
    /// is not reset: the change and the tasks after it share one timeout.
    fn receive_result(&mut self) {
        if let AdminState::Running(result_receiver) = &self.state
            && let Ok(result) = result_receiver.try_recv()
        {
            self.state = AdminState::Ended(result);
        }
    }
}

/// Returns the report of a forced removal whose `nodes` have left with the change that was stuck.
fn already_removed(world: &World, nodes: &BTreeSet<NodeId>, started: Time) -> RingChangeReport {
    let names = world.hosts.names_of(nodes);
    let note = format!("the change that was in progress has ended without {}", list(&names));
    RingChangeReport {
        nodes: names,
        epoch: world.topology.epoch(),
        notes: vec![note],
        took: world.now.duration_since(started),
        ..RingChangeReport::default()
    }
}

/// Returns the member through which a new node joins: the `requested` one unless that has left, or
/// else one that serves.
fn choose_contact(world: &World, requested: Option<NodeId>) -> Option<NodeId> {
    if let Some(node) = requested
        && world.hosts.contains(node)
    {
        return Some(node);
    }

    let serving = world.hosts.ids_where(|_, host| host.is_serving());
    serving.into_iter().find(|node| !world.is_known_to_hang(*node))
}

/// Bootstraps the cluster, because an empty cluster has no leader to admit a node.
fn add_first_node(cluster: &mut Cluster, member: Member) -> Result<RingChangeReport, Error> {
    let tracker = track(&cluster.world, &Change::Add(member.clone()));
    create_founders(cluster, std::slice::from_ref(&member))?;

    // The cluster may have had nodes before, and election terms now restart at 1. Forget the old
    // term, or the new leaders would look deposed and their changes would be ignored.
    cluster.world.ready_term = 0;
    cluster.observers.observe(&cluster.world, Observation::Founded);
    hurry_election(cluster);
    cluster.world.remove_former_members(&mut cluster.observers);

    let mut tracker = tracker.expect("a join can be tracked");
    let report = move_report(
        &cluster.world,
        &mut tracker,
        &TransferStats::default(),
        &[],
        cluster.world.now,
    );
    Ok(report)
}
