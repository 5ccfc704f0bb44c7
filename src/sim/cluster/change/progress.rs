//! Describes the current change: its progress, and what blocks it.

use kvsim_core::error::leader::LostMajority;
use kvsim_core::error::outcome::{self, SilentNode};
use kvsim_core::node::RestoreWait;
use kvsim_core::protocol::agent::LeaderTask;
use kvsim_core::protocol::ring_change::{Change, RingChange};
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::NodeId;

use super::{ChangeLog, ObservedChange, machine};
use crate::api::{Absence, ChangeUnderWay, Error, NoLeaderReason};
use crate::cluster::world::World;
use crate::cluster::world::observation::ChangeOrigin::{self, Operator, Resumed, Task};

impl ChangeLog {
    /// Returns the stage and the percent done of the change in progress.
    pub fn progress(&self, world: &World) -> Option<(Option<Stage>, u8)> {
        let change = self.current()?;
        let machine = machine(world, change);

        // Fencing is shown as soon as it is proposed, the other stages when they are committed.
        let proposed = machine.and_then(RingChange::stage).filter(|stage| *stage == Stage::Fencing);
        let percent = machine.map_or(change.percent_before, RingChange::percent);
        Some((world.topology.stage().or(proposed), percent))
    }

    /// Returns the progress and the purpose of the change in progress.
    pub fn describe(&self, world: &World) -> Option<ChangeUnderWay> {
        let (stage, percent) = self.progress(world)?;
        let change = self.current()?;

        let nodes = world.labels_of(&change.nodes());
        let what = match change.origin {
            Operator(Change::Add(_)) => format!("{} joins", nodes.join(", ")),
            Operator(Change::Remove(_) | Change::ForceRemove(_)) => {
                format!(
                    "{} {}",
                    nodes.join(", "),
                    if nodes.len() == 1 { "leaves" } else { "leave" }
                )
            }
            Operator(Change::Clear(_)) => "deleting all data".to_owned(),
            Operator(Change::Repair) | Task(LeaderTask::Repair) => {
                "repairing the replicas".to_owned()
            }
            Operator(Change::HandOff(id)) | Task(LeaderTask::HandOff(id)) => {
                format!("{} hands over keys it does not own", world.label(id))
            }
            Operator(Change::Restore(id)) | Task(LeaderTask::Restore(id)) => {
                format!("restoring {}", world.label(id))
            }
            Task(LeaderTask::ReplaceVoters) => "replacing voters".to_owned(),
            Resumed => "resuming an interrupted change".to_owned(),
        };
        Some(ChangeUnderWay { stage, percent, what })
    }

    pub fn percent(&self, world: &World) -> u8 {
        self.progress(world).map_or(0, |(_, percent)| percent)
    }

    /// Returns E301 while a change is in progress. The leader's own tasks are short, so commands
    /// wait for them instead.
    pub fn check_no_change(&self, world: &World) -> Result<(), Error> {
        // Without a majority of the voters, a task has ended with its leader.
        let may_end = self.blocked(world).is_none() || !world.missing_voters().is_empty();
        let is_task = self.running_origin().is_some_and(ChangeOrigin::is_task) && may_end;
        if is_task || self.current().is_none() { Ok(()) } else { Err(self.busy(world)) }
    }

    /// Returns the error for a command that finds a change in progress.
    pub fn busy(&self, world: &World) -> Error {
        self.blocked(world).unwrap_or(Error::ChangeInProgress { percent: self.percent(world) })
    }

    /// Returns an error if the running change waits only for nodes that the operator has to bring
    /// back.
    pub fn blocked(&self, world: &World) -> Option<Error> {
        let running = self.running.as_ref()?;
        let leader = running.leader;

        // A change whose leader is paused or gone waits for an election, and so for the voters that
        // are missing.
        let machine = if world.faults.is_paused(leader) { None } else { machine(world, running) };
        let awaited = machine.map_or_else(|| world.missing_voters(), RingChange::waits_for);

        let has_failed = |id| world.is_down(id) || world.wal_error(id).is_some();
        let is_stuck = |&id: &NodeId| {
            has_failed(id) || world.faults.is_paused(id) || world.are_partitioned(leader, id)
        };
        if awaited.is_empty() || !awaited.iter().all(is_stuck) {
            return None;
        }

        let percent = self.percent(world);
        Some(match &Vec::from_iter(awaited)[..] {
            &[id] if has_failed(id) => Error::ChangeBlocked { label: world.label(id), percent },
            &[id] if world.faults.is_paused(id) => {
                Error::ChangePaused { label: world.label(id), percent }
            }
            awaited => {
                let nodes = awaited
                    .iter()
                    .map(|&id| (world.label(id), why_stuck(world, id, leader)))
                    .collect();
                let mut remedy = world.commands_to_reach(awaited, Some(leader));
                if awaited.iter().all(|id| world.is_down(*id)) {
                    let labels = world.labels_of(awaited).join(" ");
                    remedy +=
                        &format!(", or if they are permanently lost: removenode {labels} --force");
                }
                Error::ChangeNeeds { nodes, percent, remedy }
            }
        })
    }

    /// Returns the error for a command that needs a leader and finds none.
    pub fn no_leader(&self, world: &World) -> Error {
        let NoLeaderReason { why, remedy } = self.no_leader_reason(world);
        match self.progress(world) {
            Some((_, percent)) => Error::ChangeHasNoLeader { percent, why, remedy },
            None => Error::NoLeader { why, remedy },
        }
    }

    pub fn no_leader_reason(&self, world: &World) -> NoLeaderReason {
        let voters = &world.topology.record().voters;
        let missing = Vec::from_iter(world.missing_voters());
        let named = world.labels_of(voters).join(", ");
        let why = match (&voters[..], &missing[..]) {
            ([], _) => "there are no voters".to_owned(),
            (_, []) if world.check_room().is_err() => {
                "the disk is full, so votes cannot be written".to_owned()
            }
            (_, []) => format!("no majority of the voters ({named}) agrees on a leader"),
            _ => format!("{} cannot vote (voters: {named})", world.labels_of(&missing).join(", ")),
        };
        NoLeaderReason { why, remedy: self.remedy(world, &missing) }
    }

    /// Tells the operator how to restore the `recovering` nodes, which could not serve
    /// `coordinator`.
    pub fn restore_remedy(
        &self,
        world: &World,
        recovering: &[NodeId],
        coordinator: NodeId,
    ) -> String {
        let answers = |id| world.is_responsive(id) && !world.are_partitioned(coordinator, id);
        let health = |id| Some(world.process(id).filter(|_| answers(id))?.replica().condition());
        let RestoreWait { mut nodes, can_remove } =
            RestoreWait::new(&world.topology, recovering, &health);
        // A node whose log has failed cannot store what it is sent.
        nodes.extend(
            world.labels_of(recovering.iter().filter(|id| world.wal_error(**id).is_some())),
        );

        if nodes.is_empty() && !world.missing_voters().is_empty() {
            return self.no_leader_reason(world).remedy;
        }
        if nodes.is_empty() {
            let nodes = world.labels_of(recovering).join(" and ");
            return format!(
                "let the leader restore {nodes} (at the prompt: {})",
                world.commands_to_settle()
            );
        }

        let awaited: Vec<NodeId> =
            nodes.iter().filter_map(|label| world.find(label).ok()).collect();
        let mut steps = world.commands_to_reach(&awaited, Some(coordinator));
        if can_remove && awaited.iter().all(|id| world.is_down(*id)) {
            let they_are = if nodes.len() == 1 { "it is" } else { "they are" };
            steps += &format!(
                ", or if {they_are} permanently lost: removenode {} --force",
                nodes.join(" ")
            );
        }
        format!(
            "bring back {}, which the restore waits for (at the prompt: {steps})",
            nodes.join(" and ")
        )
    }

    /// Tells the operator how to get a leader, given the voters that are `missing`.
    fn remedy(&self, world: &World, missing: &[NodeId]) -> String {
        let advice = |what: &str, commands: &str| format!("{what} (at the prompt: {commands})");

        let members = world.ring_members();
        let nobody_votes =
            !members.is_empty() && members.iter().all(|member| world.has_lost_vote(member.id));
        let given_up = world.given_up();
        let down = world.labels_of(missing.iter().filter(|id| world.is_down(**id)));
        let has_appointment = down.iter().any(|label| given_up.contains(label));
        let lost = LostMajority {
            down: if has_appointment { given_up } else { down },
            without_vote: world.labels_of(missing.iter().filter(|id| world.has_lost_vote(**id))),
            has_appointment,
        };
        let stopped =
            world.topology.record().voters.iter().find(|id| world.wal_error(**id).is_some());

        if nobody_votes && let [alone] = &world.members()[..] {
            let commands = format!("kill {alone}; restart {alone}");
            advice(
                &format!("restart {alone}, the only member left, so that it votes again"),
                &commands,
            )
        } else if nobody_votes {
            "exit and reopen the directory: all members have lost their votes, and must start \
             together to vote again"
                .to_owned()
        } else if !missing.is_empty() && world.processes().next().is_none() {
            advice("restart the voters", &world.commands_to_reach(missing, None))
        } else if let Some(remedy) = lost.remedy() {
            remedy
        } else if let Some(&paused) = missing.iter().find(|id| world.faults.is_paused(**id)) {
            advice("resume the paused voters", &format!("resume {}", world.label(paused)))
        } else if let Some(&id) = stopped {
            let room = if world.has_real_disk_failure(id) {
                "check the disk and its free space, then "
            } else {
                ""
            };
            advice(
                &format!("{room}restart the voters whose logs have stopped"),
                &world.commands_to_reach(&[id], None),
            )
        } else {
            advice("let the voters elect a leader", &world.commands_to_settle())
        }
    }
}

/// Returns the reason why a stuck node does not answer `leader`.
fn why_stuck(world: &World, id: NodeId, leader: NodeId) -> Absence {
    match world.wal_absence(id) {
        Some(absence) => absence,
        None if world.is_down(id) => Absence::Down,
        None if world.faults.is_paused(id) => Absence::Paused,
        None => Absence::PartitionedFrom(world.label(leader)),
    }
}

/// Returns the error for a change that aborted for lack of the node `id`, by the true state of that
/// node.
pub(super) fn aborted(
    world: &World,
    observed: &ObservedChange,
    change: &Change,
    id: NodeId,
) -> Error {
    let silent = SilentNode {
        id,
        is_down: world.is_down(id),
        is_heard: world.is_believed_alive(observed.leader, id),
        is_recovering: world.is_recovering(id),
        awaited: world.leader_agent().map(|leader| leader.awaited_by(id)).unwrap_or_default(),
        is_overloaded: world.is_responsive(id) && world.was_overloaded(id, observed.started),
        keys: world.live_keys(id).len() as u64,
    };
    outcome::aborted(change, &silent, world.ring_members(), &|node| world.label(node))
}
