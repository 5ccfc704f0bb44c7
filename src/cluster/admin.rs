//! Admin commands: add or remove nodes, restart a node, repair the replicas, delete all data.
//!
//! Every command runs as one [`AdminJob`]. [`Cluster::start_admin`] validates it, and then the job passes through the
//! states of [`AdminState`]: it waits for an idle leader, submits a change to it, and waits for the change to end.
//!
//! A job is polled between events. The blocking methods play events until it is done; `kvsim serve` polls it while the
//! requests of other clients go on. Jobs may overlap: each gets the end of its own change, and one that had to wait is
//! validated again, because another may have changed the ring meanwhile.

use std::collections::BTreeSet;
use std::sync::mpsc::Receiver;
use std::task::{Poll, ready};

use super::Cluster;
use super::change::ChangeEnd;
use super::world::observation::{ChangeKind, Observation, Sink};
use crate::api::error::outcome;
use crate::api::{AdminCommand, AdminResult, Error, RepairReport, RestartReport, RingChangeReport};
use crate::node::{self, Now};
use crate::protocol::election::ELECTION_BOUND;
use crate::protocol::ring_change::{Change, ChangeOutcome, TransferStats};
use crate::ring::Member;
use crate::types::{MAX_VNODES, NodeId, Time, check_label};

/// The longest wait for a change: enough virtual time to copy any amount of data that fits into memory.
const CHANGE_TIMEOUT: Time = Time(600_000_000);
/// The longest wait for a leader: twice the time that a connected majority needs to elect one.
pub(super) const LEADER_TIMEOUT: Time = Time(2 * ELECTION_BOUND.0);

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

impl AdminJob {
    /// Returns true if the job's own change has ended.
    fn has_ended(&mut self) -> bool {
        if let Some(end) = self.submitted.as_ref().and_then(|submitted| submitted.try_recv().ok()) {
            self.end = Some(end);
        }
        self.end.is_some()
    }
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

/// The times from which the timeouts of a wait count.
#[derive(Debug)]
pub(super) struct WaitTimer {
    pub(super) since: Time,
    /// The last time at which a leader was running a change.
    last_led: Time,
    /// The start of the current wait for a leader, while a job is queued.
    leaderless_since: Option<Time>,
}

impl WaitTimer {
    pub(super) fn new(now: Time) -> WaitTimer {
        WaitTimer { since: now, last_led: now, leaderless_since: None }
    }
}

impl Cluster {
    /// Adds a node with `weight` times `vnodes` tokens, and waits until the ring has changed.
    pub fn add_node(&mut self, label: &str, weight: f64) -> Result<RingChangeReport, Error> {
        let result = self.run_admin(AdminCommand::AddNode { label: label.to_owned(), weight, via: None })?;
        if let AdminResult::Added(report) = result { Ok(report) } else { unreachable!("{result:?}") }
    }

    /// Removes a node and waits until the ring has changed. A node that is down needs `force`.
    pub fn remove_node(&mut self, label: &str, force: bool) -> Result<RingChangeReport, Error> {
        self.remove_nodes(&[label], force)
    }

    /// Removes nodes in one change and waits for it.
    ///
    /// Several nodes can leave together only by `force`, when all of them are down. Removing them one by one may be
    /// impossible, because each removal could need the others.
    pub fn remove_nodes(&mut self, labels: &[impl AsRef<str>], force: bool) -> Result<RingChangeReport, Error> {
        let labels = labels.iter().map(|label| label.as_ref().to_owned()).collect();
        let result = self.run_admin(AdminCommand::RemoveNodes { labels, force })?;
        if let AdminResult::Removed(report) = result { Ok(report) } else { unreachable!("{result:?}") }
    }

    /// Restarts a node that is down or whose log has failed. It recovers from its log, and hands over the ranges that
    /// it lost meanwhile.
    ///
    /// # Errors
    /// E136 if the node is up. E101, E102 and others if its log is damaged or missing; then it stays down.
    pub fn restart(&mut self, label: &str) -> Result<RestartReport, Error> {
        let result = self.run_admin(AdminCommand::Restart { label: label.to_owned() })?;
        if let AdminResult::Restarted(report) = result { Ok(report) } else { unreachable!("{result:?}") }
    }

    /// Runs anti-entropy repair: the replicas of every range compare digests and exchange the versions that differ.
    ///
    /// Nodes that do not answer are left out and named in the report. Afterwards, tombstones that all replicas of a
    /// range hold may be dropped.
    ///
    /// # Errors
    /// E135 without nodes, E136 if no node answers, E301 while the ring changes.
    pub fn repair(&mut self) -> Result<RepairReport, Error> {
        let result = self.run_admin(AdminCommand::Repair)?;
        if let AdminResult::Repaired(report) = result { Ok(report) } else { unreachable!("{result:?}") }
    }

    /// Deletes all keys on all nodes with one topology entry. Returns the number of keys that were visible.
    pub fn clear_data(&mut self) -> Result<u64, Error> {
        let result = self.run_admin(AdminCommand::ClearData)?;
        if let AdminResult::Cleared(keys) = result { Ok(keys) } else { unreachable!("{result:?}") }
    }

    /// Like [`Cluster::add_node`], but returns as soon as the leader has begun the change.
    pub fn start_add_node(&mut self, label: &str, weight: f64) -> Result<(), Error> {
        self.launch(AdminCommand::AddNode { label: label.to_owned(), weight, via: None })
    }

    /// Like [`Cluster::remove_node`], but returns as soon as the leader has begun the change.
    pub fn start_remove_node(&mut self, label: &str, force: bool) -> Result<(), Error> {
        self.launch(AdminCommand::RemoveNodes { labels: vec![label.to_owned()], force })
    }

    /// Like [`Cluster::clear_data`], but returns as soon as the leader has begun the change.
    pub fn start_clear_data(&mut self) -> Result<(), Error> {
        self.launch(AdminCommand::ClearData)
    }

    fn run_admin(&mut self, command: AdminCommand) -> Result<AdminResult, Error> {
        let mut job = self.start_admin(command)?;
        self.run_until(|cluster| cluster.poll_job(&mut job))
    }

    fn launch(&mut self, command: AdminCommand) -> Result<(), Error> {
        let mut job = self.start_admin(command)?;
        self.run_until(|cluster| cluster.poll_running(&mut job))?;

        // The job is dropped here. If its change has ended already, the result is left for `take_ring_change`.
        if job.has_ended()
            && let Some(end) = job.end
        {
            self.changes.deliver(None, end);
        }
        Ok(())
    }

    /// Validates a command and does the part of it that takes no time.
    pub(crate) fn start_admin(&mut self, command: AdminCommand) -> Result<AdminJob, Error> {
        // A restart stays possible on full disks, because only a restart makes a stopped log take writes again.
        if !matches!(command, AdminCommand::Restart { .. }) {
            self.world.check_room()?;
        }

        let mut state = AdminState::Queued;
        let mut end = None;
        let work = match command {
            AdminCommand::AddNode { label, weight, via } => {
                let contact = via.map(|via| self.world.find_coordinator(&via)).transpose()?;
                let member = self.joiner(&label, weight)?;
                if self.world.topology.nodes().is_empty() {
                    end = Some(ChangeEnd::Members(Ok(self.add_first_node(member)?)));
                    state = AdminState::Running;
                }
                AdminWork::Add { label, weight, contact }
            }
            AdminCommand::RemoveNodes { labels, force } => {
                let (nodes, change) = self.removal(&labels, force)?;
                // Without a majority of the voters, no leader can be elected to run the removal.
                if matches!(change, Change::ForceRemove(_)) && !self.world.missing_voters().is_empty() {
                    self.check_survivors(&nodes)?;
                    self.appoint_voters()?;
                    state = AdminState::Electing;
                }
                AdminWork::Remove { labels, force }
            }
            AdminCommand::Restart { label } => {
                let (id, report) = self.restart_process(&label)?;
                self.tell_of_appointment(id);

                let is_current =
                    self.world.topology_at(id).is_some_and(|own| own.epoch() >= self.world.topology.epoch());
                let is_voter = self.world.topology.record().voters.contains(&id);
                if (self.world.nodes.len() == 1 && !(is_current && is_voter)) || self.has_forgotten_join(id) {
                    // No other node is left to tell it the topology or to make it a voter.
                    self.appoint_voters()?;
                    state = AdminState::Electing;
                }
                AdminWork::Restart { id, report, tasks_before: 0 }
            }
            AdminCommand::Repair => {
                self.check_ready()?;
                if self.world.nodes.is_empty() {
                    return Err(Error::NoNodes);
                }
                AdminWork::Repair
            }
            AdminCommand::ClearData => {
                self.check_ready()?;
                if self.world.nodes.is_empty() {
                    // An empty cluster has no data to delete, and no leader to ask.
                    end = Some(ChangeEnd::Data(ChangeOutcome::Complete(TransferStats::default())));
                    state = AdminState::Running;
                }
                AdminWork::Clear { keys: 0 }
            }
        };

        Ok(AdminJob {
            work,
            state,
            timer: WaitTimer::new(self.world.now),
            started: self.world.now,
            submitted: None,
            end,
        })
    }

    /// Returns true if `id` is the only member, and damage that looked like a torn tail took a join that it had committed.
    ///
    /// The node cannot know that, and would commit another topology under the same epoch.
    fn has_forgotten_join(&self, id: NodeId) -> bool {
        let (Some(host), Some(agent)) = (self.world.nodes.get(&id), self.world.agent(id)) else { return false };
        let election = agent.election();
        let accepted = election.hard_state().accepted.as_ref().map(|accepted| accepted.topology.epoch());
        let newest = accepted.unwrap_or_default().max(election.committed().epoch());
        let is_only_member = matches!(self.world.ring_members(), [member] if member.id == id);
        host.has_lost_unnoticed && is_only_member && newest < self.world.topology.epoch()
    }

    /// Advances a job, and returns its result once it is done.
    pub(crate) fn poll_admin(&mut self, job: &mut AdminJob) -> Option<Result<AdminResult, Error>> {
        if let Poll::Ready(result) = self.poll_job(job) { Some(result) } else { None }
    }

    fn poll_job(&mut self, job: &mut AdminJob) -> Poll<Result<AdminResult, Error>> {
        ready!(self.poll_running(job))?;

        // A restart has submitted no change. It ends when the node has settled.
        if let AdminWork::Restart { id, report, tasks_before } = &mut job.work {
            report.notes.extend(ready!(self.poll_settled(&[*id], *tasks_before, &mut job.timer))?);
            return Poll::Ready(Ok(AdminResult::Restarted(report.clone())));
        }

        // A job also waits for the tasks that its change has caused, but not for the change of the next job.
        let is_over = job.has_ended() && !matches!(self.changes.running_kind(), Some(ChangeKind::Task(_)));
        let waited = ready!(self.poll_change(&mut job.timer, is_over));
        // If the job's own change has ended, its result counts, even if the wait for the tasks has failed.
        let Some(end) = job.end.take() else {
            return Poll::Ready(Err(waited.err().unwrap_or_else(|| self.no_leader())));
        };

        Poll::Ready(match (end, &job.work) {
            (ChangeEnd::Members(result), AdminWork::Add { .. }) => result.map(AdminResult::Added),
            (ChangeEnd::Members(result), _) => result.map(AdminResult::Removed),
            (ChangeEnd::Data(ChangeOutcome::Complete(_)), AdminWork::Clear { keys }) => Ok(AdminResult::Cleared(*keys)),
            (ChangeEnd::Data(ChangeOutcome::Aborted { silent }), AdminWork::Clear { .. }) => {
                Err(Error::ChangeAborted { label: self.world.label(silent) })
            }
            (ChangeEnd::Data(ChangeOutcome::Complete(moved)), _) => {
                let report = RepairReport::of(&moved, |node| self.world.label(node), self.world.now.since(job.started));
                Ok(AdminResult::Repaired(report))
            }
            (ChangeEnd::Data(ChangeOutcome::Aborted { silent }), _) => {
                Err(Error::NodeDown { label: self.world.label(silent) })
            }
        })
    }

    /// Advances a job until it is [running](AdminState::Running).
    fn poll_running(&mut self, job: &mut AdminJob) -> Poll<Result<(), Error>> {
        if job.state == AdminState::Electing {
            ready!(self.poll_leader(job.timer.since))?;
            job.state = AdminState::Queued;
            job.timer = WaitTimer::new(self.world.now);
        }

        if job.state == AdminState::Queued {
            job.submitted = ready!(self.poll_submit(&mut job.work, &mut job.timer))?;
            job.state = AdminState::Running;
            job.timer = WaitTimer::new(self.world.now);
        }
        Poll::Ready(Ok(()))
    }

    /// Waits for an idle leader and gives it the change. Returns the channel on which the change's end arrives.
    fn poll_submit(
        &mut self,
        work: &mut AdminWork,
        timer: &mut WaitTimer,
    ) -> Poll<Result<Option<Receiver<ChangeEnd>>, Error>> {
        let (leader, kind, change) = match work {
            AdminWork::Restart { tasks_before, .. } => {
                // The leader helps a restarted node without being asked.
                *tasks_before = self.changes.tasks_ended;
                return Poll::Ready(Ok(None));
            }
            AdminWork::Add { label, weight, contact } => {
                let leader = ready!(self.poll_idle_leader(timer))?;
                // Another job may have changed the ring during the wait, so the command is validated again.
                let member = self.joiner(label, *weight)?;

                // The named contact may have left meanwhile. Then a serving node replaces it.
                let contact = contact.filter(|contact| self.world.nodes.contains_key(contact));
                let serving = self.world.ids_where(|_, host| host.is_serving());
                let contact = contact.or_else(|| serving.into_iter().find(|node| !self.world.is_known_to_hang(*node)));

                self.create_node(&member, self.world.empty_topology(), contact)?;
                (leader, ChangeKind::Add, Change::Add(member))
            }
            AdminWork::Remove { labels, force } => {
                let leader = ready!(self.poll_idle_leader(timer))?;
                let (nodes, change) = self.removal(labels, *force)?;
                for node in nodes {
                    self.observers.observe(&self.world, Observation::Leaving(node));
                }
                (leader, ChangeKind::Remove { is_forced: matches!(change, Change::ForceRemove(_)) }, change)
            }
            AdminWork::Clear { keys } => {
                let leader = ready!(self.poll_idle_leader(timer))?;
                *keys = self.world.count();

                // The version of the clearing must be above every version issued so far.
                let newest = self.world.newest;
                let before = self.with_node(leader, |node, now| node.version(&Now { newest, ..*now }));
                let before = before.ok_or_else(|| self.no_leader())?;
                (leader, ChangeKind::Clear(before), Change::Clear(before))
            }
            AdminWork::Repair => (ready!(self.poll_idle_leader(timer))?, ChangeKind::Repair, Change::Repair),
        };

        Poll::Ready(Ok(Some(self.begin_change(leader, kind, change))))
    }

    /// Waits for a leader that can propose. Returns E204 if none can be elected, or none is in time.
    pub(super) fn poll_leader(&self, since: Time) -> Poll<Result<NodeId, Error>> {
        match self.world.ready_leader() {
            Some(leader) => Poll::Ready(Ok(leader)),
            None if self.world.missing_voters().is_empty() && self.may_wait(since) => Poll::Pending,
            None => Poll::Ready(Err(self.no_leader())),
        }
    }

    /// Waits for a leader that runs no change. Returns E301 if the running change does not end in time.
    fn poll_idle_leader(&mut self, timer: &mut WaitTimer) -> Poll<Result<NodeId, Error>> {
        if self.world.nodes.is_empty() {
            return Poll::Ready(Err(Error::NoNodes));
        }

        let leaderless_since = *timer.leaderless_since.get_or_insert(self.world.now);
        let leader = ready!(self.poll_leader(leaderless_since))?;
        timer.leaderless_since = None;

        // The change of an earlier job goes first.
        self.retry_change();
        if self.has_no_change() && self.world.is_idle(leader) {
            return Poll::Ready(Ok(leader));
        }

        if self.may_wait(timer.since) && self.blocked().is_none() {
            Poll::Pending
        } else {
            Poll::Ready(Err(self.busy()))
        }
    }

    fn may_wait(&self, since: Time) -> bool {
        // With an empty event queue nothing can change any more, and `run_until` would panic.
        self.world.now.since(since) <= LEADER_TIMEOUT && !self.is_interrupted() && self.world.queue.next_at().is_some()
    }

    /// Waits until the leader's work `is_over`, or returns the reason why it will not be.
    ///
    /// After an error the change stays in progress. An interrupt does not end the wait for a clearing, which is short.
    pub(super) fn poll_change(&self, timer: &mut WaitTimer, is_over: bool) -> Poll<Result<(), Error>> {
        if is_over {
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = self.blocked() {
            return Poll::Ready(Err(error));
        }

        // The wait for a leader counts from the last time that one ran a change.
        // Otherwise a long change would time out as soon as it lost its leader.
        if self.world.ready_leader().is_some() && self.ring_change().is_some() {
            timer.last_led = self.world.now;
        } else if self.world.now.since(timer.last_led) > LEADER_TIMEOUT || !self.world.missing_voters().is_empty() {
            return Poll::Ready(Err(self.no_leader()));
        }

        let is_clear = matches!(self.changes.running_kind(), Some(ChangeKind::Clear(_)));
        if self.world.now.since(timer.since) > CHANGE_TIMEOUT || (self.is_interrupted() && !is_clear) {
            return Poll::Ready(Err(Error::ChangeUnfinished { percent: self.change_percent() }));
        }
        Poll::Pending
    }

    /// Founds the cluster anew: without nodes there is no leader who could admit one.
    fn add_first_node(&mut self, member: Member) -> Result<RingChangeReport, Error> {
        let tracker = self.track(&Change::Add(member.clone()));
        self.create_founders(std::slice::from_ref(&member))?;

        // The founder begins at term 1. Its leaders would pass for deposed ones, and their changes would be ignored.
        self.world.ready_term = 0;
        self.observers.observe(&self.world, Observation::Founded);
        self.hurry_election();
        self.world.remove_former_members(&mut self.observers);

        let tracker = tracker.unwrap_or_else(|| unreachable!("a join can be tracked"));
        Ok(self.move_report(&tracker, &TransferStats::default(), &[], self.world.now))
    }

    /// Returns the member that `label` would become, or the reason why it cannot join now.
    pub(super) fn joiner(&self, label: &str, weight: f64) -> Result<Member, Error> {
        check_label(label)?;
        let member = node::admission(&self.world.topology, label, self.vnodes(weight)?)
            .map_err(|rejection| outcome::rejected(rejection, &|node| self.world.label(node)))?;

        // A node that is joining or has just left is no member, but its directory has that name.
        if let Some(twin) = self.world.nodes.values().find(|host| host.label.eq_ignore_ascii_case(label)) {
            return Err(Error::NodeExists { label: twin.label.to_string() });
        }

        self.check_no_change()?;
        Ok(member)
    }

    /// Returns the number of tokens for `weight`, or E401 if it is 0 or too large.
    pub(super) fn vnodes(&self, weight: f64) -> Result<u16, Error> {
        // The cast saturates, and turns NaN into 0.
        let given = (weight * f64::from(self.world.config.vnodes)).round() as usize;
        let error = Error::Setting { setting: "weight times vnodes", given, least: 1, most: MAX_VNODES.into() };
        u16::try_from(given).ok().filter(|tokens| (1..=MAX_VNODES).contains(tokens)).ok_or(error)
    }

    /// Returns the named nodes and the change that removes them, or the reason why they cannot leave now.
    pub(super) fn removal(&self, labels: &[impl AsRef<str>], force: bool) -> Result<(BTreeSet<NodeId>, Change), Error> {
        let nodes = labels.iter().map(|label| self.world.find(label.as_ref())).collect::<Result<BTreeSet<_>, _>>()?;
        self.check_no_change()?;

        let first = *nodes.first().ok_or(Error::NoNodes)?;
        let health = |id| self.world.health_of(id);
        let change =
            node::removal(&self.world.topology, &nodes, force, &health, || self.world.live_keys(first).len() as u64)
                .map_err(|rejection| outcome::rejected(rejection, &|node| self.world.label(node)))?;
        Ok((nodes, change))
    }

    /// Checks that no change is in progress, and that not all nodes are down: then no log could record the command.
    fn check_ready(&self) -> Result<(), Error> {
        self.check_no_change()?;

        let are_all_down = self.world.processes().next().is_none();
        if are_all_down && let Some(first) = self.world.nodes.keys().next() {
            return Err(Error::NodeDown { label: self.world.label(*first) });
        }
        Ok(())
    }

    /// Checks that it is safe to appoint the members outside `gone` as voters.
    ///
    /// Beyond the [rule](node::appointment), the survivors must work and reach each other, so that the removal cannot
    /// abort.
    fn check_survivors(&self, gone: &BTreeSet<NodeId>) -> Result<(), Error> {
        node::appointment(&self.world.topology, gone, &|id| self.world.health_of(id))
            .map_err(|rejection| outcome::rejected(rejection, &|node| self.world.label(node)))?;

        let survivors = || self.world.ring_members().iter().map(|member| member.id).filter(|id| !gone.contains(id));
        for id in survivors() {
            let label = self.world.label(id);
            if self.world.faults.is_paused(id) {
                return Err(Error::NodePaused { label });
            }
            if self.world.log_error(id).is_some() || survivors().any(|other| self.world.network.is_cut(other, id)) {
                return Err(Error::ChangeAborted { label });
            }
        }
        Ok(())
    }
}
