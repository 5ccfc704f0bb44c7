//! Guards that campaigns do not reach: they refuse inputs that the simulator never gives, or serve
//! only live nodes.

use super::*;
use crate::protocol::agent::AgentMessage;
use crate::protocol::election::ElectionMessage;
use crate::protocol::membership::DataHealth;
use crate::protocol::message::Refusal;
use crate::ring::topology::TopologyRecord;
use crate::types::{ErrorCode, MAX_NODES};

/// Long enough for gossip to report a death.
const DETECTION: Duration = Duration::from_secs(10);

fn topology_of(members: u32) -> Topology {
    let mut record = Topology::empty(3, 1).record().clone();
    record.members = (1..=members).map(|id| Member { vnodes: 1, ..member(id) }).collect();
    Topology::new(record)
}

fn message(from: u32, to: u32, request_id: RequestId, body: Body) -> Box<Envelope> {
    Box::new(Envelope {
        from: NodeId(from),
        run: RunId(0),
        wal: None,
        future: None,
        to: NodeId(to),
        request_id,
        body,
    })
}

#[test]
fn joiner_needs_new_name_and_room() {
    assert_eq!(admission(&topology_of(2), "NODE2", 1).err(), Some(Rejection::NameTaken(NodeId(2))));
    assert_eq!(
        admission(&topology_of(MAX_NODES as u32), "new", 1).err(),
        Some(Rejection::RingFull)
    );
    assert!(admission(&topology_of(MAX_NODES as u32 - 1), "new", 1).is_ok());
}

#[test]
fn removal_of_silent_node_needs_force() {
    let remove = |leaver: MemberHealth, forced| {
        let health = |node| if node == NodeId(2) { leaver } else { MemberHealth::UP };
        removal(&topology_of(3), &[NodeId(2)].into(), forced, &health, || 0).err()
    };
    let suspect = MemberHealth { is_suspect: true, ..MemberHealth::UP };
    let down = MemberHealth { is_up: false, ..MemberHealth::UP };
    assert_eq!(remove(suspect, true), Some(Rejection::Suspect(NodeId(2))));
    assert_eq!(remove(down, false), Some(Rejection::Down(NodeId(2))));
    assert_eq!(remove(down, true), None);
}

#[test]
fn appointment_prefers_voters_that_kept_their_votes() {
    let voters = |former: &[u32], without_vote: &[u32]| {
        let voters = former.iter().copied().map(NodeId).collect();
        let topology = Topology::new(TopologyRecord { voters, ..topology_of(7).record().clone() });
        let health = |node: NodeId| MemberHealth {
            has_lost_vote: without_vote.contains(&node.0),
            ..MemberHealth::UP
        };
        let record = appointment(&topology, &[].into(), &health).unwrap();
        record.voters.iter().map(|node| node.0).collect::<Vec<_>>()
    };
    assert_eq!(voters(&[1, 2, 3, 4, 7], &[1, 2, 3]), [4, 7]);
    assert_eq!(voters(&[1, 2, 3], &[1, 2, 3]), [4, 5, 6]);
    assert_eq!(voters(&[1, 2, 3], &[1, 2, 3, 4, 5, 6, 7]), [1]);
}

#[test]
fn voters_are_appointed_only_without_majority() {
    let mut net = Net::new(3, 1);
    let mut appoint = |dead: &[u32], leavers: &[u32]| {
        dead.iter().for_each(|node| net.kill(*node));
        net.advance(DETECTION);
        let now = net.now();
        let names = leavers.iter().map(|node| format!("node{node}")).collect();
        let admitted =
            net.node(1).administer(&now, &AdminCommand::RemoveNodes { names, force: true });
        net.advance(DETECTION);
        admitted.map(|_| net.node(1).replica().topology().record().voters.len())
    };

    assert_eq!(
        appoint(&[2, 3], &[1]),
        Err(Rejection::Electing),
        "a live node leaves without force"
    );
    assert!(matches!(appoint(&[], &[3]), Err(Rejection::SurvivorDown { node: NodeId(2), .. })));
    assert_eq!(appoint(&[], &[2, 3]), Ok(1));
}

#[test]
fn only_the_first_survivor_appoints() {
    let mut net = Net::new(4, 1);
    net.kill(1);
    net.kill(2);
    net.advance(DETECTION);
    let (now, command) = (net.now(), remove(&["node1", "node2"], true));
    assert_eq!(
        net.node(4).administer(&now, &command).err(),
        Some(Rejection::NotLeader(Some(NodeId(3))))
    );
    assert!(net.node(4).agent().election().appointment().is_none());

    let epoch = |node: &Node| node.agent().election().appointment().unwrap().epoch();
    assert!(matches!(net.node(3).administer(&now, &command), Ok(Admitted::VotersAppointed)));
    let first = epoch(net.node(3));
    assert_eq!(net.node(3).administer(&now, &command).err(), Some(Rejection::Electing));
    assert_eq!(epoch(net.node(3)), first, "a second call changes nothing");
}

/// The node was restarted after a forced removal, and belongs to a second cluster.
#[test]
fn removed_node_cannot_replace_the_topology() {
    let mut net = Net::new(3, 1);
    let leader = net.leader();
    let removed = leader % 3 + 1;
    let old_ring = net.node(leader).replica().topology();
    net.kill(removed);
    net.advance(DETECTION);
    let now = net.now();
    net.node(leader).administer(&now, &remove(&[&format!("node{removed}")], true)).unwrap();
    net.advance(Duration::SECOND);

    let (now, epoch) = (net.now(), net.node(leader).replica().topology_epoch());
    let record = TopologyRecord { epoch: epoch.next(), ..old_ring.record().clone() };
    let topology = Arc::new(Topology::new(record));
    let fence = Body::Request(Request::Fence { topology: Arc::clone(&topology) });
    for body in [fence, Body::Agent(AgentMessage::Topology(topology))] {
        net.node(leader).receive(&now, message(removed, leader, RequestId::Agent, body));
        assert_eq!(net.node(leader).replica().topology_epoch(), epoch);
    }
}

/// The node was down while a join began and was aborted.
#[test]
fn removed_node_may_only_serve_its_clients() {
    let mut net = Net::new(3, 1);
    let leader = net.leader();
    let node = leader % 3 + 1;
    let (now, mut record) = (net.now(), net.node(node).replica().topology().next_record());
    let joiner = record.next_node.0;
    record.next_node = NodeId(joiner + 1);
    let topology = Arc::new(Topology::new(record));
    let after_abort = Body::Agent(AgentMessage::Topology(Arc::clone(&topology)));
    net.node(node).receive(&now, message(leader, node, RequestId::Agent, after_abort));
    assert!(net.node(node).agent().adopted().has_removed(NodeId(joiner)));

    let (run, epoch, (key, _)) = (RunId(0), topology.epoch(), net.apple());
    let mut ignores =
        |id, request| net.node(node).ignores(&message(joiner, node, id, Body::Request(request)));
    let task = RequestId::Task {
        run,
        task: TaskId(0),
        operation: OperationId(0),
        attempt: 0,
        sent: Time(0),
    };
    assert!(!ignores(task, Request::Version { epoch, key }));
    // A coordinator brings a replica that is behind up to date.
    assert!(!ignores(
        task,
        Request::Fence { topology: Arc::new(Topology::new(topology.next_record())) }
    ));

    let change = ChangeId { term: 9, number: 0 };
    let of_leader = RequestId::Change { run, change, id: 0, receiver: None };
    assert!(ignores(of_leader, Request::Discard { epoch, ranges: [TokenRange::ALL].into() }));
}

#[test]
fn removed_voter_is_heard_until_it_is_replaced() {
    let mut net = Net::new(3, 1);
    let mut is_ignored_with_voters = |voters: &[u32]| {
        let (now, mut record) = (net.now(), net.node(2).replica().topology().next_record());
        record.members.retain(|member| member.id != NodeId(1));
        record.voters = voters.iter().copied().map(NodeId).collect();
        net.node(2).adopt(&now, &Arc::new(Topology::new(record)));

        let heartbeat = ElectionMessage::Heartbeat { term: 1, committed: None };
        let body = Body::Agent(AgentMessage::Election(heartbeat));
        net.node(2).ignores(&message(1, 2, RequestId::Agent, body))
    };
    assert!(!is_ignored_with_voters(&[1]));
    assert!(is_ignored_with_voters(&[2]));
}

#[test]
fn second_change_is_rejected() {
    let mut net = Net::new(3, 1);
    let (now, leader) = (net.now(), net.leader());
    net.node(leader).administer(&now, &AdminCommand::Repair).unwrap();
    let second = net.node(leader).administer(&now, &AdminCommand::Repair);
    assert!(matches!(second, Err(Rejection::ChangeInProgress { .. })));
}

#[test]
fn only_the_leader_takes_commands() {
    let mut net = Net::new(3, 1);
    net.advance(Duration::SECOND);
    let (now, leader) = (net.now(), net.leader());
    let add = |name: &str, weight| AdminCommand::AddNode {
        name: name.to_owned(),
        weight,
        zone: None,
        via: None,
    };
    let mut ask = |node, command| {
        net.node(node).administer(&now, &command)?.started().map(|(_, change)| change)
    };

    assert_eq!(
        ask(leader % 3 + 1, add("node4", 1.0)).err(),
        Some(Rejection::NotLeader(Some(NodeId(leader))))
    );
    assert_eq!(ask(leader, add("node4", 0.0)).err(), Some(Rejection::InvalidWeight { vnodes: 0 }));
    assert!(matches!(ask(leader, add("../node4", 1.0)), Err(Rejection::InvalidName(_))));
    assert!(matches!(ask(leader, remove(&["node4"], false)), Err(Rejection::UnknownNode { .. })));
    assert!(matches!(
        ask(leader, add("node4", 2.0)),
        Ok(Change::Add(Member { id: NodeId(4), vnodes: 32, .. }))
    ));
}

#[test]
fn only_forced_removal_works_without_majority() {
    let mut net = Net::new(3, 1);
    net.kill(2);
    net.kill(3);
    let mut ask = |command| {
        net.advance(DETECTION);
        let now = net.now();
        net.node(1).administer(&now, &command)
    };
    assert_eq!(ask(remove(&["node2", "node3"], false)).err(), Some(Rejection::NotLeader(None)));
    assert!(matches!(ask(remove(&["node2", "node3"], true)), Ok(Admitted::VotersAppointed)));
    assert!(matches!(
        ask(remove(&["node2", "node3"], true)),
        Ok(Admitted::Started(_, Change::ForceRemove(_)))
    ));
}

/// Nodes of different releases forward commands to each other, and an untrusted sender may send any
/// command.
#[test]
fn rpc_carries_no_command_that_needs_a_process() {
    let parse = |text| serde_json::from_str::<AdminCommand>(text).ok();
    assert!(matches!(
        parse(r#"{"remove":{"labels":["a"],"force":true}}"#),
        Some(AdminCommand::RemoveNodes { .. })
    ));
    assert!(matches!(parse(r#""clear""#), Some(AdminCommand::ClearData)));
    assert!(parse(r#"{"add_node":{"label":"a","weight":1.0,"via":null}}"#).is_none());
    assert!(parse(r#"{"restart":{"label":"a"}}"#).is_none());
}

fn remove(names: &[&str], force: bool) -> AdminCommand {
    AdminCommand::RemoveNodes {
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        force,
    }
}

#[test]
fn message_for_another_node_is_ignored() {
    let mut net = Net::new(3, 1);
    let now = net.now();
    let mut answers = |to| {
        net.node(1)
            .receive(&now, message(2, to, RequestId::Agent, Body::Agent(AgentMessage::Fetch)));
        take_messages(net.node(1)).len()
    };
    assert_eq!([answers(3), answers(1)], [0, 1]);
}

#[test]
fn removed_node_only_learns_the_ring() {
    let mut net = Net::new(3, 1);
    let now = net.now();
    let newer = Arc::new(Topology::new(net.node(1).replica().topology().next_record()));
    let epoch = newer.epoch();

    for sent in [AgentMessage::Topology(newer), AgentMessage::Fetch] {
        net.node(1).turn_away(&now, *message(9, 1, RequestId::Agent, Body::Agent(sent)));
    }

    let answers = take_messages(net.node(1));
    let [Envelope { to: NodeId(9), body: Body::Agent(AgentMessage::Topology(told)), .. }] =
        &answers[..]
    else {
        panic!("{answers:?}")
    };
    assert!(told.epoch() < epoch);
    assert!(net.node(1).replica().topology_epoch() < epoch);
}

#[test]
fn only_its_target_ends_a_hint() {
    let mut net = Net::new(3, 1);
    let (now, (key, entry)) = (net.now(), net.apple());
    let node = net.node(1);
    node.handoff.keep(
        &now,
        &mut node.local,
        (OperationId(1), (TaskId(1), 0)),
        NodeId(2),
        key.clone(),
        entry,
    );
    let id = node.hints().counts().created;

    let mut is_kept_after = |from, answer: Result<Reply, Refusal>| {
        node.receive(
            &now,
            message(
                from,
                1,
                RequestId::Hint { run: node.run(), id, sent: now.monotonic },
                Body::Answer(answer),
            ),
        );
        node.hints().kept(id).is_some()
    };
    let stored =
        |key: &Key| Ok(Reply::Stored { token: key.token(), newer: None, ballot: Version::ZERO });

    assert!(is_kept_after(3, stored(&key)));
    assert!(is_kept_after(2, stored(&Key::new("pear").unwrap())));
    assert!(!is_kept_after(2, stored(&key)));
}

#[test]
fn late_confirmation_ends_the_hint_of_its_put() {
    let mut net = Net::new(3, 1);
    let (now, (key, entry)) = (net.now(), net.apple());
    let node = net.node(1);
    node.handoff.keep(
        &now,
        &mut node.local,
        (OperationId(1), (TaskId(7), 1)),
        NodeId(2),
        key.clone(),
        entry,
    );

    let mut is_kept_after = |from, task, attempt, answer: Result<Reply, Refusal>| {
        let id = RequestId::Task {
            run: node.run(),
            task: TaskId(task),
            operation: OperationId(1),
            attempt,
            sent: Time(0),
        };
        node.receive(&now, message(from, 1, id, Body::Answer(answer)));
        !node.hints().is_empty()
    };
    let stored =
        |key: &Key| Ok(Reply::Stored { token: key.token(), newer: None, ballot: Version::ZERO });

    assert!(is_kept_after(3, 7, 1, stored(&key)));
    assert!(is_kept_after(2, 6, 1, stored(&key)));
    assert!(is_kept_after(2, 7, 0, stored(&key)), "an earlier attempt had another version");
    assert!(is_kept_after(2, 7, 1, stored(&Key::new("pear").unwrap())));
    assert!(is_kept_after(2, 7, 1, Err(Refusal::ReadOnly)));
    assert!(!is_kept_after(2, 7, 1, stored(&key)));
}

#[test]
fn saved_mark_shows_rollback_at_opening() {
    let mut net = Net::new(3, 1);
    let backup = net.disks[&NodeId(2)].after_kill();
    assert!(net.put(1, "apple", "1", Level::All));
    net.advance(Duration::SECOND);
    let witness = net.node(2).witness();

    let config = net.config(2, Arc::new(backup), Arc::new(Topology::empty(3, 16)));
    let config = NodeConfig { witness, is_first: false, ..config };
    let (node, recovered) = Node::open(config, &net.now(), &mut TopologyCache::default()).unwrap();
    assert!(recovered.is_rolled_back);
    assert!(matches!(node.outage(), Some(NodeOutage::RolledBack(_))));
}

#[test]
fn node_outside_the_ring_names_its_outage() {
    let mut net = Net::new(3, 1);
    net.start(4, Arc::new(Topology::empty(3, 16)), Some(1));
    assert_eq!([net.node(3).outage(), net.node(4).outage()], [None, Some(NodeOutage::Joining)]);

    let (now, mut record) = (net.now(), net.node(3).replica().topology().next_record());
    record.members.pop();
    record.voters.pop();
    net.node(3).adopt(&now, &Arc::new(Topology::new(record)));
    assert_eq!(net.node(3).outage(), Some(NodeOutage::Removed));
    assert_eq!(NodeOutage::Removed.code(), ErrorCode::Unavailable);
}

#[test]
fn scan_asks_again_after_an_empty_page() {
    let mut scan = MergedScan::new(1);
    scan.add_page(Vec::new(), true);
    assert_eq!(scan.needs_page_of(), Some(0));
    scan.add_page(Vec::new(), false);
    assert_eq!(scan.needs_page_of(), None);
}

#[test]
fn commit_reads_the_clock_after_the_disk() {
    let mut net = Net::new(1, 1);
    let (now, disk) = (net.now(), Arc::clone(&net.process_disks[&NodeId(1)]));
    log_clock(net.node(1), now.wall);
    net.node(1).begin_commit().unwrap();
    let before = disk.steps();
    let mut at_reading = before;
    net.node(1).commit(|| {
        at_reading = disk.steps();
        now
    });
    assert!(at_reading > before);
}

#[test]
fn restore_waits_for_donors_and_voters() {
    let sound = Some(DataHealth::default());
    let recovering = Some(DataHealth { recovering: true, ..DataHealth::default() });
    let voteless = Some(DataHealth { recovering: true, lost_vote: true, ..DataHealth::default() });
    let three_replicas = Net::new(3, 1).node(1).replica().topology();
    let one_replica =
        Topology::new(TopologyRecord { replicas: 1, ..three_replicas.record().clone() });
    let wait = |topology: &Topology, health: [Option<DataHealth>; 3]| {
        let wait = RestoreWait::new(topology, &[NodeId(1)], &|node| health[node.0 as usize - 1]);
        (
            wait.nodes.iter().map(|name| topology.find(name).unwrap().id.0).collect::<Vec<_>>(),
            wait.can_remove,
        )
    };

    assert_eq!(wait(&three_replicas, [recovering, recovering, sound]), (vec![], true));
    assert_eq!(wait(&three_replicas, [recovering, sound, None]), (vec![3], true));
    assert_eq!(wait(&three_replicas, [voteless, voteless, None]), (vec![3], false));
    assert_eq!(wait(&one_replica, [recovering, sound, None]), (vec![], true));
    assert_eq!(wait(&one_replica, [recovering, None, None]), (vec![2, 3], true));
    assert_eq!(wait(&one_replica, [voteless, sound, None]), (vec![3], true));
}
