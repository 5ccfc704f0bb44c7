//! Tasks that a leader starts by itself, based only on gossip.

use super::super::LeaderTask;
use super::super::leader::BACKOFF;
use super::*;

const OWING: DataHealth =
    DataHealth { has_foreign_data: true, recovering: false, lost_vote: false };
const RECOVERING: DataHealth =
    DataHealth { has_foreign_data: false, recovering: true, lost_vote: false };

impl World {
    fn says(&mut self, node: NodeId, condition: DataHealth) {
        self.with(node, |agent, _, _, _| agent.set_condition(condition));
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
    }

    /// Runs while the leader's requests are lost. Gossip still works, so nobody is suspected.
    fn run_losing_requests(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.mail.retain(|(_, _, mail)| !matches!(mail, Mail::Asked(_)));
            self.step();
        }
    }

    /// Returns the tasks begun since the event with that index, each with its leader.
    fn begun(&self, since: usize) -> Vec<(NodeId, LeaderTask)> {
        let begun = self.events[since..].iter().filter_map(|(node, event)| match event {
            AgentEvent::ChangeBegun { task, .. } => Some((*node, *task)),
            _ => None,
        });
        begun.collect()
    }

    fn other_than(&self, node: NodeId) -> NodeId {
        self.agents.keys().copied().find(|other| *other != node).unwrap()
    }
}

#[test]
fn foreign_data_triggers_one_handoff() {
    let mut world = World::new(5);
    let leader = world.leader();
    let node = world.other_than(leader);
    let seen = world.events.len();
    world.says(node, OWING);
    world.run(BACKOFF * 3);

    assert_eq!(world.begun(seen), [(leader, LeaderTask::HandOff(node))]);
    assert_eq!(
        world.agents[&leader].membership().self_report(node).condition,
        DataHealth::default()
    );
}

#[test]
fn restore_waits_for_handoffs() {
    let mut world = World::new(5);
    let leader = world.leader();
    let (lost, owing) = (world.other_than(leader), leader);
    let seen = world.events.len();
    world.says(lost, RECOVERING);
    world.says(owing, OWING);
    world.until(|world| {
        world.agents[&leader].membership().self_report(lost).condition == RECOVERING
    });
    world.run(Duration::SECOND);

    assert_eq!(
        world.begun(seen),
        [(leader, LeaderTask::HandOff(owing)), (leader, LeaderTask::Restore(lost))]
    );
}

#[test]
fn restore_waits_for_down_replicas() {
    let mut world = World::new(3);
    let leader = world.leader();
    let lost = world.other_than(leader);
    let dead = (1..=3).map(NodeId).find(|node| *node != leader && *node != lost).unwrap();
    world.cut = Some(dead);
    world.until(|world| !world.agents[&leader].membership().is_up(dead));
    let seen = world.events.len();
    world.says(lost, RECOVERING);
    world.run(BACKOFF * 3);

    assert_eq!(world.begun(seen), []);
    assert_eq!(world.agents[&leader].awaited_by(lost), [dead]);

    world.cut = None;
    world.until(|world| world.begun(seen) == [(leader, LeaderTask::Restore(lost))]);
}

#[test]
fn failed_task_retries_after_backoff() {
    let mut world = World::new(5);
    let leader = world.leader();
    let node = world.other_than(leader);
    world.says(node, OWING);
    world.until(|world| world.agents[&leader].membership().self_report(node).condition == OWING);
    let seen = world.events.len();
    world.run_losing_requests(SILENCE_TIMEOUT + Duration::SECOND);

    assert_eq!(world.begun(seen), [(leader, LeaderTask::HandOff(node))]);
    assert_eq!(world.agents[&leader].next_task(world.now), None, "it backs off");
    assert_eq!(
        world.agents[&leader].next_task(world.now + BACKOFF),
        Some(LeaderTask::HandOff(node))
    );

    world.until(|world| {
        world.agents[&leader].membership().self_report(node).condition == DataHealth::default()
    });
    assert_eq!(world.begun(seen), [(leader, LeaderTask::HandOff(node)); 2]);
}

#[test]
fn task_waits_only_briefly_for_a_dead_node() {
    let mut world = World::new(5);
    let leader = world.leader();
    let dead = world.other_than(leader);
    world.cut = Some(dead);
    world.until(|world| !world.agents[&leader].membership().is_up(dead));

    let repair = world.agents[&leader].next_change();
    world.until(|world| world.begun(0) == [(leader, LeaderTask::Repair)]);
    world.run(Duration::SECOND);

    assert!(world.ended(repair).is_some());
}

#[test]
fn failing_tasks_leave_time_for_the_operator() {
    let mut world = World::new(5);
    let leader = world.leader();
    world.says(leader, OWING);
    world.says(world.other_than(leader), OWING);

    world.run_losing_requests(SILENCE_TIMEOUT * 2 + Duration::SECOND);
    assert_eq!(world.begun(0).len(), 2);
    assert!(world.agents[&leader].change().is_none());

    world.run(BACKOFF);
    assert_eq!(world.begun(0).len(), 4);
}

#[test]
fn unreachable_node_gets_the_long_timeout_once() {
    let mut world = World::new(5);
    let leader = world.leader();
    let node = world.other_than(leader);
    world.says(node, OWING);
    world.run_losing_requests(SILENCE_TIMEOUT + Duration::SECOND);

    let retry = world.agents[&leader].next_change();
    world.run_losing_requests(BACKOFF + Duration::SECOND);
    assert_eq!(world.ended(retry), Some(&ChangeOutcome::Aborted { silent: node }));

    // Once it has answered, it gets the long timeout again.
    world.run(BACKOFF * 3);
    world.says(node, OWING);
    world.run_losing_requests(SILENCE_TIMEOUT - Duration::SECOND);
    assert!(world.agents[&leader].change().is_some());
}

#[test]
fn new_leader_starts_pending_handoff() {
    let mut world = World::new(5);
    let old = world.leader();
    let node = world.other_than(old);
    world.cut = Some(old);
    world.says(node, OWING);
    world.until(|world| !world.begun(0).is_empty());
    let begun = world.begun(0);

    assert!(
        matches!(
            begun[..],
            [(leader, LeaderTask::HandOff(owing))] if leader != old && owing == node
        ),
        "{begun:?}"
    );
}

#[test]
fn task_waits_for_operator_change() {
    let mut world = World::new(4);
    let leader = world.leader();
    let leaver = world.other_than(leader);
    let change = world.remove(leader, leaver);
    let owing = (1..=4).map(NodeId).find(|node| *node != leader && *node != leaver).unwrap();
    world.says(owing, OWING);
    world.until(|world| world.is_at(leader, Stage::Fencing));
    world.says(leader, OWING);

    assert_eq!(world.agents[&leader].next_task(world.now), None);

    world.says(leader, DataHealth::default());
    world.until(|world| world.ended(change).is_some());
    assert_eq!(world.begun(0), [], "one change at a time");

    world.until(|world| world.begun(0) == [(leader, LeaderTask::HandOff(owing))]);
}

#[test]
fn idle_leader_repairs_periodically() {
    let mut world = World::new(5);
    let leader = world.leader();
    let elected = world.now;
    let every = AgentOptions::default().repair_every.unwrap();
    world.until(|world| !world.begun(0).is_empty());

    assert_eq!(world.begun(0), [(leader, LeaderTask::Repair)]);
    assert!(world.now >= elected + every);
    assert!(world.now < elected + every + Duration::SECOND);

    let node = world.other_than(leader);
    world.run(every - Duration::from_secs(5));
    world.says(node, OWING);
    world.run(Duration::from_secs(10));
    let begun = [LeaderTask::Repair, LeaderTask::HandOff(node), LeaderTask::Repair];
    assert_eq!(world.begun(0), begun.map(|task| (leader, task)));
}

/// Otherwise it would keep its tombstones for ever.
#[test]
fn single_node_repairs_too() {
    let mut world = World::new(1);
    let leader = world.leader();
    world.run(AgentOptions::default().repair_every.unwrap() + Duration::SECOND);
    assert_eq!(world.begun(0), [(leader, LeaderTask::Repair)]);
}

#[test]
fn down_node_gets_no_task() {
    let mut world = World::new(5);
    let leader = world.leader();
    let node = world.other_than(leader);
    world.says(node, OWING);
    world.until(|world| world.agents[&leader].membership().self_report(node).condition == OWING);
    world.cut = Some(node);
    world.until(|world| !world.agents[&leader].membership().is_up(node));

    assert_eq!(world.agents[&leader].next_task(world.now + BACKOFF), None);
}

#[test]
fn restore_ignores_nodes_without_shared_ranges() {
    let mut world = World::new(3);
    let mut record = founded(3).record().clone();
    record.replicas = 1;
    let topology = Arc::new(Topology::new(record));
    (1..=3).for_each(|node| world.start(NodeId(node), &topology));
    let leader = world.leader();
    let dead = world.other_than(leader);
    world.cut = Some(dead);
    world.until(|world| !world.agents[&leader].membership().is_up(dead));

    assert_eq!(world.agents[&leader].awaited_by(leader), []);
}

#[test]
fn next_task_starts_immediately() {
    let mut world = World::new(5);
    let leader = world.leader();
    let lost = world.other_than(leader);
    world.says(lost, RECOVERING);
    world.until(|world| world.agents[&leader].is_recovering(lost));
    world.says(leader, OWING);
    let first = world.agents[&leader].next_change();
    world.until(|world| world.ended(first).is_some());

    assert_eq!(
        world.begun(0),
        [(leader, LeaderTask::HandOff(leader)), (leader, LeaderTask::Restore(lost))]
    );
}

/// The restored node would have a vote, and no ring in which it is a voter.
#[test]
fn voter_outside_ring_starts_no_restore() {
    let mut world = World::new(3);
    let leader = world.leader();
    let lost = world.other_than(leader);
    world.says(lost, RECOVERING);
    world.until(|world| world.agents[&leader].is_recovering(lost));
    let mut record = world.agents[&leader].election().committed().next_record();
    record.members.retain(|member| member.id != leader);
    record.voters = vec![leader];
    let without_leader = Arc::new(Topology::new(record));

    assert_eq!(world.agents[&leader].next_task(world.now), Some(LeaderTask::Restore(lost)));

    world.with(leader, |agent, now, rng, out| agent.on_adopted(now, &without_leader, rng, out));
    assert_ne!(world.agents[&leader].next_task(world.now), Some(LeaderTask::Restore(lost)));
}
