//! Tests how agents run and resume ring changes. Their replicas are empty and their disks sync at
//! once.

mod leader_tasks;

use std::collections::{BTreeMap, VecDeque};

use super::*;
use crate::protocol::membership::DataHealth;
use crate::protocol::message::{Reply, Request};
use crate::protocol::ring_change::{Change, RingChange, SILENCE_TIMEOUT};
use crate::ring::Member;
use crate::ring::topology::Stage;
use crate::types::rng::Rng;
use crate::types::{Epoch, RangeDigest, RunId, Version};

/// The agents, their messages in flight, and the events so far.
struct World {
    now: Time,
    agents: BTreeMap<NodeId, Agent>,
    mail: VecDeque<(NodeId, NodeId, Mail)>,
    events: Vec<(NodeId, AgentEvent)>,
    rng: Rng,
    /// The isolated node, if any.
    cut: Option<NodeId>,
}

enum Mail {
    Message(AgentMessage),
    Asked(ChangeRequest),
    Answer(ChangeId, u64, Reply),
}

impl World {
    /// Nodes 1 to `nodes`, all of them members and voters.
    fn new(nodes: u32) -> World {
        let topology = Arc::new(founded(nodes));
        let mut world = World {
            now: Time(0),
            agents: BTreeMap::new(),
            mail: VecDeque::new(),
            events: Vec::new(),
            rng: Rng::from_seed(1),
            cut: None,
        };
        for node in 1..=nodes {
            world.start(NodeId(node), &topology);
        }
        world
    }

    fn start(&mut self, node: NodeId, topology: &Arc<Topology>) {
        let (name, mut rng) =
            (Arc::from(format!("node{}", node.0)), Rng::from_seed(self.rng.next_u64()));
        let random = &mut || rng.next_u64();
        let new = DurableState { ballot: Some(HardState::default()), incarnation: 0 };
        let options = AgentOptions::default();
        let agent =
            Agent::new(node, name, new, Arc::clone(topology), None, options, self.now, random);
        self.agents.insert(node, agent);
    }

    fn with(
        &mut self,
        node: NodeId,
        call: impl FnOnce(&mut Agent, Time, &mut dyn FnMut() -> u64, &mut AgentOutbox),
    ) {
        let Some(agent) = self.agents.get_mut(&node) else { return };
        let (mut out, rng) = (AgentOutbox::default(), &mut self.rng);
        call(agent, self.now, &mut || rng.next_u64(), &mut out);
        // Fsyncs and topology adoptions complete immediately.
        let mut seen = 0;
        while !out.writes.is_empty() || seen < out.events.len() {
            for promise in std::mem::take(&mut out.writes) {
                agent.on_durable(self.now, &promise, &mut out);
            }
            for event in out.events.split_off(seen) {
                if let AgentEvent::Committed(topology) = &event {
                    agent.on_adopted(self.now, topology, &mut || rng.next_u64(), &mut out);
                }
                out.events.insert(seen, event);
                seen += 1;
            }
        }
        self.events.extend(out.events.into_iter().map(|event| (node, event)));
        self.mail.extend(
            out.messages.into_iter().map(|(to, message)| (node, to, Mail::Message(message))),
        );
        self.mail
            .extend(out.requests.into_iter().map(|asked| (node, asked.to, Mail::Asked(asked))));
    }

    /// Delivers one message, or advances time to the next timer.
    fn step(&mut self) {
        let Some((from, to, mail)) = self.mail.pop_front() else {
            let next = self.agents.values().map(Agent::wake_at).min().unwrap();
            self.now = (self.now + Duration::from_micros(1)).max(next);
            let due: Vec<NodeId> = self.agents.keys().copied().collect();
            return due.into_iter().for_each(|node| {
                self.with(node, |agent, now, rng, out| agent.on_time(now, rng, out))
            });
        };
        if from != to && self.cut.is_some_and(|cut| cut == from || cut == to) {
            return;
        }
        match mail {
            Mail::Message(message) => {
                self.with(to, |agent, now, rng, out| {
                    agent.on_message(now, from, message, rng, out)
                });
            }
            Mail::Asked(ChangeRequest { change, id, request, .. }) => {
                if let Request::Fence { topology } = &request {
                    self.with(to, |agent, now, rng, out| agent.on_adopted(now, topology, rng, out));
                }
                if matches!(request, Request::Discard { .. } | Request::Restored { .. }) {
                    self.with(to, |agent, _, _, _| agent.set_condition(DataHealth::default()));
                }
                self.mail.push_back((to, from, Mail::Answer(change, id, empty_replica(request))));
            }
            Mail::Answer(change, id, reply) => {
                self.with(to, |agent, now, _, out| {
                    agent.on_answer(now, (from, RunId(0)), (change, id), Ok(reply), out)
                });
            }
        }
    }

    fn until(&mut self, mut done: impl FnMut(&World) -> bool) {
        let steps = (0..200_000).find(|_| {
            self.step();
            done(self)
        });
        assert!(steps.is_some(), "it never came to that: {:?}", self.events);
    }

    fn leader(&mut self) -> NodeId {
        self.until(|world| world.ready().is_some());
        self.ready().unwrap()
    }

    fn ready(&self) -> Option<NodeId> {
        let ready = |agent: &Agent| agent.election().is_ready_to_propose();
        self.agents.iter().find(|(_, agent)| ready(agent)).map(|(node, _)| *node)
    }

    /// The leader takes `node` out of the ring.
    fn remove(&mut self, leader: NodeId, node: NodeId) -> ChangeId {
        let topology = Arc::clone(self.agents[&leader].election().committed());
        let change = self.agents[&leader].next_change();
        let machine = RingChange::new(topology, Change::Remove(node), self.now);
        self.with(leader, |agent, now, _, out| agent.lead(now, machine, out));
        change
    }

    fn is_at(&self, node: NodeId, stage: Stage) -> bool {
        self.agents[&node].election().committed().stage() == Some(stage)
    }

    fn ended(&self, change: ChangeId) -> Option<&ChangeOutcome> {
        self.events.iter().find_map(|(_, event)| match event {
            AgentEvent::ChangeEnded { change: ended, ended: how } if *ended == change => Some(how),
            _ => None,
        })
    }
}

fn founded(nodes: u32) -> Topology {
    let mut record = Topology::empty(3, 4).record().clone();
    let member = |id: u32| Member::new(NodeId(id), format!("node{id}"), 4);
    record.epoch = Epoch(1);
    record.next_node = NodeId(nodes + 1);
    record.members = (1..=nodes).map(member).collect();
    record.voters = (1..=nodes).map(NodeId).collect();
    Topology::new(record)
}

/// Returns the reply of an empty replica.
fn empty_replica(request: Request) -> Reply {
    match request {
        Request::Fence { topology } => Reply::Fenced {
            epoch: topology.epoch(),
            condition: DataHealth::default(),
            newest: Version::ZERO,
        },
        Request::Page { values: true, .. } | Request::Floors { .. } => {
            Reply::Page { entries: Vec::new(), more: false, floors: Vec::new() }
        }
        Request::Page { .. } => Reply::Versions { versions: Vec::new(), more: false },
        Request::Digest { groups, .. } => {
            Reply::Digests { digests: vec![RangeDigest::default(); groups.len()], now: Time(1) }
        }
        _ => Reply::Done,
    }
}

#[test]
fn leader_commits_stages_in_order() {
    let mut world = World::new(4);
    let leader = world.leader();
    let leaver = (1..=4).map(NodeId).find(|node| *node != leader).unwrap();
    let change = world.remove(leader, leaver);
    world.until(|world| world.ended(change).is_some());

    assert!(matches!(world.ended(change), Some(ChangeOutcome::Complete(_))));

    let stages: Vec<Option<Stage>> = world
        .events
        .iter()
        .filter(|(node, _)| *node == leader)
        .filter_map(|(_, event)| {
            if let AgentEvent::Committed(topology) = event { Some(topology.stage()) } else { None }
        })
        .collect();
    assert_eq!(
        stages[..5],
        [
            Some(Stage::Fencing),
            Some(Stage::Copying),
            Some(Stage::ReadBoth),
            Some(Stage::Retiring),
            None
        ]
    );

    for (node, agent) in world.agents.iter().filter(|(node, _)| **node != leaver) {
        assert!(agent.adopted().name(leaver).is_none(), "{node:?}");
        assert!(agent.change().is_none());
    }
}

#[test]
fn new_leader_resumes_committed_change() {
    for stage in [Stage::Fencing, Stage::Copying, Stage::ReadBoth, Stage::Retiring] {
        let mut world = World::new(5);
        let old = world.leader();
        let leaver = (1..=5).map(NodeId).find(|node| *node != old).unwrap();
        let change = world.remove(old, leaver);
        world.until(|world| world.is_at(old, stage));

        world.cut = Some(old);
        world.until(|world| world.ready().is_some_and(|leader| leader != old));
        // The new leader knows of the change only from the topologies that it accepted.
        let resumed = world.events.iter().rev().find_map(|(node, event)| match event {
            AgentEvent::Leads { resumed, .. } if *node != old => Some(*resumed),
            _ => None,
        });
        let resumed = resumed
            .unwrap()
            .unwrap_or_else(|| panic!("{stage:?}: there is a change to go on with"));
        assert_ne!(resumed, change);

        world.until(|world| world.ended(resumed).is_some());
        let ended = world.ended(resumed).unwrap().clone();
        // Before ReadBoth the change may need the silent node, and abort. The ring is complete
        // either way.
        assert!(
            stage < Stage::ReadBoth || matches!(ended, ChangeOutcome::Complete(_)),
            "{stage:?}: {ended:?}"
        );

        // The old leader gets no replies, so it steps down and abandons the change.
        world.until(|world| {
            let left = |(node, event): &(NodeId, AgentEvent)| {
                *node == old
                    && matches!(
                        event,
                        AgentEvent::ChangeAbandoned { change: left, .. } if *left == change
                    )
            };
            world.events.iter().any(left)
        });
        assert!(world.agents[&old].change().is_none());
    }
}

#[test]
fn self_removing_leader_announces_result() {
    let mut world = World::new(4);
    let leader = world.leader();
    let change = world.remove(leader, leader);
    world.until(|world| world.ended(change).is_some());

    assert!(matches!(world.ended(change), Some(ChangeOutcome::Complete(_))));

    let told = |(node, agent): (&NodeId, &Agent)| {
        *node == leader || agent.adopted().name(leader).is_none()
    };
    assert!(world.agents.iter().all(told), "told before it is over");
    assert!(!world.agents[&leader].election().is_leader());
}

#[test]
fn replies_to_other_changes_are_ignored() {
    let mut world = World::new(3);
    let leader = world.leader();
    let change = world.remove(leader, NodeId(3));
    // Replies meant for an earlier leader or an earlier run.
    let late = [
        ChangeId { term: change.term - 1, ..change },
        ChangeId { number: change.number + 1, ..change },
    ];
    world.until(|world| world.is_at(leader, Stage::Fencing));
    let open = world.mail.len();
    let events = world.events.len();
    for other in late {
        for (id, node) in [(0, 1), (1, 2), (2, 3)] {
            let fenced = Ok(Reply::Fenced {
                epoch: Epoch(u64::MAX),
                condition: DataHealth::default(),
                newest: Version::ZERO,
            });
            world.with(leader, |agent, now, _, out| {
                agent.on_answer(now, (NodeId(node), RunId(0)), (other, id), fenced, out)
            });
        }
    }

    assert_eq!(world.mail.len(), open, "nothing follows from them");
    assert_eq!(world.events.len(), events);
}

/// A repair commits no stage, so the next leader does not know about it.
#[test]
fn new_leader_does_not_resume_repair() {
    let mut world = World::new(3);
    let old = world.leader();
    let topology = Arc::clone(world.agents[&old].election().committed());
    let change = world.agents[&old].next_change();
    let machine = RingChange::new(topology, Change::Repair, world.now);
    world.cut = Some(old);
    world.with(old, |agent, now, _, out| agent.lead(now, machine, out));
    world.until(|world| world.ready().is_some_and(|leader| leader != old));
    world.until(|world| world.agents[&old].change().is_none());
    let left = world.events.iter().any(|(_, event)| {
        matches!(
            event,
            AgentEvent::ChangeAbandoned { change: left, .. } if *left == change
        )
    });
    let ended = world.ended(change);

    assert!(left || matches!(ended, Some(ChangeOutcome::Aborted { .. })), "{ended:?}");

    let resumed = world.events.iter().rev().find_map(|(_, event)| match event {
        AgentEvent::Leads { resumed, .. } => Some(*resumed),
        _ => None,
    });
    assert_eq!(resumed, Some(None));
}

/// A removed node stays out of every view (MEM-4), even if its last gossip reaches a restarted
/// node.
#[test]
fn removed_node_leave_gossip_is_ignored() {
    let mut record = founded(3).record().clone();
    record.epoch = Epoch(9);
    record.members.pop();
    let after = Arc::new(Topology::new(record));
    let mut world = World::new(3);
    world.leader();
    world.mail.clear();
    world.with(NodeId(3), |agent, now, rng, out| agent.leave(now, rng, out));
    let farewells = std::mem::take(&mut world.mail);
    let farewell = farewells.into_iter().find_map(|(from, _, mail)| match mail {
        Mail::Message(message @ AgentMessage::Gossip { .. }) if from == NodeId(3) => Some(message),
        _ => None,
    });
    world.start(NodeId(1), &after);
    let seen = world.events.len();
    world.with(NodeId(1), |agent, now, rng, out| {
        agent.on_message(now, NodeId(3), farewell.unwrap(), rng, out)
    });

    assert!(world.agents[&NodeId(1)].view(world.now).iter().all(|member| member.node != NodeId(3)));
    assert!(world.agents[&NodeId(1)].membership().is_removed(NodeId(3)));

    let told =
        |event: &AgentEvent| matches!(event, AgentEvent::Membership(MembershipEvent::Left { .. }));
    assert!(
        !world.events[seen..].iter().any(|(_, event)| told(event)),
        "nobody is told of who is out for good"
    );
}

#[test]
fn non_voter_learns_leader() {
    let mut world = World::new(3);
    let mut record = founded(4).record().clone();
    record.voters.pop();
    let topology = Arc::new(Topology::new(record));
    (1..=4).for_each(|node| world.start(NodeId(node), &topology));
    let leader = world.leader();
    let end = world.now + Duration::SECOND;
    world.until(|world| world.now >= end);

    assert!(world.agents.values().all(|agent| agent.leader() == Some(leader)));
}

#[test]
fn non_voter_fetches_missed_topology() {
    let mut world = World::new(4);
    let mut record = founded(4).next_record();
    record.voters.pop();
    let newer = Arc::new(Topology::new(record.clone()));
    (1..=3).for_each(|node| world.start(NodeId(node), &newer));
    record.epoch = Epoch(1);
    world.start(NodeId(4), &Arc::new(Topology::new(record)));
    world.until(|world| world.now.since_start() >= Duration::SECOND);

    assert_eq!(world.agents[&NodeId(4)].adopted().epoch(), newer.epoch());
}

#[test]
fn campaign_soon_wins_before_timeout() {
    let mut world = World::new(3);
    world.with(NodeId(2), |agent, now, _, _| agent.campaign_soon(now));
    assert_eq!(world.leader(), NodeId(2));
    assert!(world.now.since_start() < ElectionOptions::default().shortest_timeout);
}

#[test]
fn non_voter_abandons_unfinished_change() {
    let mut world = World::new(4);
    let mut record = founded(4).record().clone();
    record.voters.pop();
    record.change = Some((Stage::Fencing, record.members[..3].to_vec()));
    let topology = Arc::new(Topology::new(record));
    (1..=4).for_each(|node| world.start(NodeId(node), &topology));
    world.with(NodeId(4), |agent, now, _, out| {
        agent.lead(now, RingChange::resume(topology, now), out)
    });
    world.until(|world| world.agents[&NodeId(4)].change().is_none());

    assert!(
        matches!(world.events.last(), Some((_, AgentEvent::ChangeAbandoned { .. }))),
        "{:?}",
        world.events
    );
}

/// The ring is final, and only its voters are left to change. That is the task of the next leader.
#[test]
fn non_voter_completes_finished_change() {
    let mut world = World::new(4);
    let mut record = founded(4).record().clone();
    record.voters.truncate(1);
    let topology = Arc::new(Topology::new(record));
    (1..=4).for_each(|node| world.start(NodeId(node), &topology));
    world.with(NodeId(4), |agent, now, _, out| {
        agent.lead(now, RingChange::replace_voters(topology, now), out)
    });
    world.until(|world| world.agents[&NodeId(4)].change().is_none());
    let mut own = world.events.iter().filter(|(node, _)| *node == NodeId(4));

    assert!(
        own.any(|(_, event)| matches!(event, AgentEvent::ChangeEnded { .. })),
        "{:?}",
        world.events
    );
}

#[test]
fn slow_commit_shortens_no_timeout() {
    let mut world = World::new(4);
    let leader = world.leader();
    let change = world.remove(leader, (1..=4).map(NodeId).find(|node| *node != leader).unwrap());
    world.now += SILENCE_TIMEOUT;
    world.until(|world| world.is_at(leader, Stage::Fencing));
    world.with(leader, |agent, now, _, out| agent.on_change_time(now, out));
    world.until(|world| world.ended(change).is_some());

    assert!(
        matches!(world.ended(change), Some(ChangeOutcome::Complete(_))),
        "{:?}",
        world.ended(change)
    );
}

#[test]
fn deposed_leader_withholds_uncommitted_topology() {
    let mut world = World::new(4);
    let old = world.leader();
    let other = (1..=4).map(NodeId).find(|node| *node != old).unwrap();
    let topology = Arc::clone(world.agents[&old].election().committed());
    let rival = Arc::new(Topology::new(topology.next_record()));
    let term = world.agents[&old].election().term() + 1;
    world.with(old, |agent, now, _, out| {
        agent.lead(now, RingChange::replace_voters(topology, now), out)
    });
    let beat = AgentMessage::Election(ElectionMessage::Heartbeat { term, committed: None });
    world.with(old, |agent, now, rng, out| agent.on_message(now, other, beat, rng, out));
    world.with(old, |agent, now, rng, out| agent.on_adopted(now, &rival, rng, out));
    world.until(|world| world.agents[&old].change().is_none());

    for agent in world.agents.values().filter(|agent| agent.adopted().epoch() == rival.epoch()) {
        assert_eq!(agent.adopted().record(), rival.record());
    }
}
