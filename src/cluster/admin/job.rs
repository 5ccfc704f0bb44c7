//! An admin command in progress: it waits for an idle leader, submits a change to it, and waits for the change to end.

use std::sync::mpsc::Receiver;
use std::task::{Poll, ready};

use super::settle::poll_settled;
use super::validate::{check_ready, check_survivors, joiner, removal};
use super::voters::{appoint_voters, hurry_election, is_stranded, tell_of_appointment, tell_of_removal};
use super::wait::{WaitTimer, poll_change, poll_idle_leader, poll_leader};
use crate::api::{AdminCommand, AdminResult, Error, RepairReport, RestartReport, RingChangeReport};
use crate::cluster::Cluster;
use crate::cluster::change::{ChangeEnd, move_report, track};
use crate::cluster::lifecycle::create_founders;
use crate::cluster::world::observation::{ChangeKind, Observation, Sink};
use crate::protocol::ring_change::{Change, ChangeOutcome, TransferStats};
use crate::ring::Member;
use crate::types::{NodeId, Time};

/// An [`AdminCommand`] in progress.
#[derive(Debug)]
pub struct AdminJob {
    work: AdminWork,
    state: AdminState,
    /// Starts anew with each state.
    timer: WaitTimer,
    started: Time,
    /// Brings the end of the change that the job has submitted.
    submitted: Option<Receiver<ChangeEnd>>,
    end: Option<ChangeEnd>,
}

/// A validated command.
#[derive(Debug)]
enum AdminWork {
    Add { label: String, weight: f64, contact: Option<NodeId> },
    Remove { labels: Vec<String>, force: bool },
    Restart { id: NodeId, report: RestartReport, tasks_before: u64 },
    Repair,
    Clear { keys: u64 },
}

/// The states of a job, in order. A job may skip the first ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AdminState {
    /// The operator has appointed new voters, and they are electing a leader.
    Electing,
    /// The job waits for a leader that runs no other change.
    Queued,
    /// The cluster carries on by itself, and the job waits for the end.
    Running,
}

impl AdminJob {
    /// Validates a command and does the part of it that takes no time.
    pub(super) fn start(cluster: &mut Cluster, command: AdminCommand) -> Result<AdminJob, Error> {
        // A restart stays possible on full disks, because only a restart makes a stopped log take writes again.
        if !matches!(command, AdminCommand::Restart { .. }) {
            cluster.world.check_room()?;
        }

        let mut state = AdminState::Queued;
        let mut end = None;
        let work = match command {
            AdminCommand::AddNode { label, weight, via } => {
                let contact = via.map(|via| cluster.world.find_coordinator(&via)).transpose()?;
                let member = joiner(&cluster.world, &cluster.changes, &label, weight)?;
                if cluster.world.topology.nodes().is_empty() {
                    end = Some(ChangeEnd::Members(Ok(add_first_node(cluster, member)?)));
                    state = AdminState::Running;
                }
                AdminWork::Add { label, weight, contact }
            }
            AdminCommand::RemoveNodes { labels, force } => {
                let (nodes, change) = removal(&cluster.world, &cluster.changes, &labels, force)?;
                // Without a majority of the voters, no leader can be elected to run the removal.
                if matches!(change, Change::ForceRemove(_)) && !cluster.world.missing_voters().is_empty() {
                    check_survivors(&cluster.world, &nodes)?;
                    appoint_voters(cluster)?;
                    state = AdminState::Electing;
                }
                AdminWork::Remove { labels, force }
            }
            AdminCommand::Restart { label } => {
                let (id, report) = cluster.restart_process(&label)?;
                tell_of_appointment(cluster, id);
                tell_of_removal(cluster, id);

                if is_stranded(&cluster.world, id) {
                    // No other node is left to tell it the topology or to make it a voter.
                    appoint_voters(cluster)?;
                    state = AdminState::Electing;
                }
                AdminWork::Restart { id, report, tasks_before: 0 }
            }
            AdminCommand::Repair => {
                check_ready(&cluster.world, &cluster.changes)?;
                if cluster.world.nodes.is_empty() {
                    return Err(Error::NoNodes);
                }
                AdminWork::Repair
            }
            AdminCommand::ClearData => {
                check_ready(&cluster.world, &cluster.changes)?;
                if cluster.world.nodes.is_empty() {
                    // An empty cluster has no data to delete, and no leader to ask.
                    end = Some(ChangeEnd::Data(ChangeOutcome::Complete(TransferStats::default())));
                    state = AdminState::Running;
                }
                AdminWork::Clear { keys: 0 }
            }
        };

        let started = cluster.world.now;
        Ok(AdminJob { work, state, timer: WaitTimer::new(started), started, submitted: None, end })
    }

    /// Runs a command until the leader has begun its change.
    pub(super) fn launch(cluster: &mut Cluster, command: AdminCommand) -> Result<(), Error> {
        let mut job = AdminJob::start(cluster, command)?;
        cluster.run_until(|cluster| job.poll_running(cluster))?;

        // The job is dropped here. If its change has ended already, the result is left for `take_ring_change`.
        if job.has_ended()
            && let Some(end) = job.end
        {
            cluster.changes.deliver(None, end);
        }
        Ok(())
    }

    /// Advances the job until it is done.
    pub(super) fn poll(&mut self, cluster: &mut Cluster) -> Poll<Result<AdminResult, Error>> {
        ready!(self.poll_running(cluster))?;

        // A restart has submitted no change. It ends when the node has settled.
        if let AdminWork::Restart { id, report, tasks_before } = &mut self.work {
            report.notes.extend(ready!(poll_settled(cluster, &[*id], *tasks_before, &mut self.timer))?);
            return Poll::Ready(Ok(AdminResult::Restarted(report.clone())));
        }

        // A job also waits for the tasks that its change has caused, but not for the change of the next job.
        let is_over = self.has_ended() && !matches!(cluster.changes.running_kind(), Some(ChangeKind::Task(_)));
        let waited = ready!(poll_change(cluster, &mut self.timer, is_over));

        let world = &cluster.world;
        // If the job's own change has ended, its result counts, even if the wait for the tasks has failed.
        let Some(end) = self.end.take() else {
            return Poll::Ready(Err(waited.err().unwrap_or_else(|| cluster.changes.no_leader(world))));
        };

        Poll::Ready(match (end, &self.work) {
            (ChangeEnd::Members(result), AdminWork::Add { .. }) => result.map(AdminResult::Added),
            (ChangeEnd::Members(result), _) => result.map(AdminResult::Removed),
            (ChangeEnd::Data(ChangeOutcome::Complete(_)), AdminWork::Clear { keys }) => Ok(AdminResult::Cleared(*keys)),
            (ChangeEnd::Data(ChangeOutcome::Aborted { silent }), AdminWork::Clear { .. }) => {
                Err(Error::ChangeAborted { label: world.label(silent) })
            }
            (ChangeEnd::Data(ChangeOutcome::Complete(moved)), _) => {
                let report = RepairReport::of(&moved, |node| world.label(node), world.now.since(self.started));
                Ok(AdminResult::Repaired(report))
            }
            (ChangeEnd::Data(ChangeOutcome::Aborted { silent }), _) => {
                Err(Error::NodeDown { label: world.label(silent) })
            }
        })
    }

    /// Advances a job until it is [running](AdminState::Running).
    fn poll_running(&mut self, cluster: &mut Cluster) -> Poll<Result<(), Error>> {
        if self.state == AdminState::Electing {
            ready!(poll_leader(cluster, self.timer.since))?;
            self.state = AdminState::Queued;
            self.timer = WaitTimer::new(cluster.world.now);
        }

        if self.state == AdminState::Queued {
            self.submitted = ready!(poll_submit(cluster, &mut self.work, &mut self.timer))?;
            self.state = AdminState::Running;
            self.timer = WaitTimer::new(cluster.world.now);
        }
        Poll::Ready(Ok(()))
    }

    /// Returns true if the job's own change has ended.
    fn has_ended(&mut self) -> bool {
        if let Some(end) = self.submitted.as_ref().and_then(|submitted| submitted.try_recv().ok()) {
            self.end = Some(end);
        }
        self.end.is_some()
    }
}

/// Waits for an idle leader and gives it the change. Returns the channel on which the change's end arrives.
fn poll_submit(
    cluster: &mut Cluster,
    work: &mut AdminWork,
    timer: &mut WaitTimer,
) -> Poll<Result<Option<Receiver<ChangeEnd>>, Error>> {
    let (leader, kind, change) = match work {
        AdminWork::Restart { tasks_before, .. } => {
            // The leader helps a restarted node without being asked.
            *tasks_before = cluster.changes.tasks_ended;
            return Poll::Ready(Ok(None));
        }
        AdminWork::Add { label, weight, contact } => {
            let leader = ready!(poll_idle_leader(cluster, timer))?;
            // Another job may have changed the ring during the wait, so the command is validated again.
            let member = joiner(&cluster.world, &cluster.changes, label, *weight)?;

            // The named contact may have left meanwhile. Then a serving node replaces it.
            let contact = contact.filter(|contact| cluster.world.nodes.contains_key(contact));
            let serving = cluster.world.ids_where(|_, host| host.is_serving());
            let contact = contact.or_else(|| serving.into_iter().find(|node| !cluster.world.is_known_to_hang(*node)));

            cluster.create_node(&member, cluster.world.empty_topology(), contact)?;
            (leader, ChangeKind::Add, Change::Add(member))
        }
        AdminWork::Remove { labels, force } => {
            let leader = ready!(poll_idle_leader(cluster, timer))?;
            let (nodes, change) = removal(&cluster.world, &cluster.changes, labels, *force)?;
            for node in nodes {
                cluster.observers.observe(&cluster.world, Observation::Leaving(node));
            }
            (leader, ChangeKind::Remove { is_forced: matches!(change, Change::ForceRemove(_)) }, change)
        }
        AdminWork::Clear { keys } => {
            let leader = ready!(poll_idle_leader(cluster, timer))?;
            *keys = cluster.world.count();

            // The version of the clearing must be above every version issued so far.
            let newest = cluster.world.newest;
            let before = cluster.with_node(leader, |node, now| node.version(now, newest));
            let before = before.ok_or_else(|| cluster.changes.no_leader(&cluster.world))?;
            (leader, ChangeKind::Clear(before), Change::Clear(before))
        }
        AdminWork::Repair => (ready!(poll_idle_leader(cluster, timer))?, ChangeKind::Repair, Change::Repair),
    };

    Poll::Ready(Ok(Some(cluster.begin_change(leader, kind, change))))
}

/// Founds the cluster anew: without nodes there is no leader who could admit one.
fn add_first_node(cluster: &mut Cluster, member: Member) -> Result<RingChangeReport, Error> {
    let tracker = track(&cluster.world, &Change::Add(member.clone()));
    create_founders(cluster, std::slice::from_ref(&member))?;

    // The founder begins at term 1. Its leaders would pass for deposed ones, and their changes would be ignored.
    cluster.world.ready_term = 0;
    cluster.observers.observe(&cluster.world, Observation::Founded);
    hurry_election(cluster);
    cluster.world.remove_former_members(&mut cluster.observers);

    let mut tracker = tracker.unwrap_or_else(|| unreachable!("a join can be tracked"));
    let report = move_report(&cluster.world, &mut tracker, &TransferStats::default(), &[], cluster.world.now);
    Ok(report)
}
