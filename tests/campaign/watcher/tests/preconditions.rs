//! Each precondition of a message gets a message that breaks it, from a node of a healthy cluster.

use kvsim_core::node::NodeEvent;
use kvsim_core::protocol::agent::{AgentEvent, ChangeId, LeaderTask};
use kvsim_core::protocol::membership::MembershipEvent;
use kvsim_core::protocol::message::{Refusal, Reply};
use kvsim_core::protocol::ring_change::{ChangeOutcome, SILENCE_TIMEOUT};
use kvsim_core::protocol::witness::{WalClaim, WalMark};
use kvsim_core::types::{CacheMode, RangeDigest, RangeFloor};
use kvsim_sim::api::{HealScope, MessageKind};
use kvsim_sim::cluster::{TestOptions, Trap, TrapEffect, TrapEvent};
use kvsim_sim::world::event::SimEvent;
use kvsim_sim::world::observation::ChangeOrigin;

use super::*;

const NODES: [NodeId; 3] = [A, B, NodeId(3)];
const FUTURE: Version = Version { time: Time(u64::MAX / 2), ..Version::ZERO };

struct Scene {
    cluster: Cluster,
    /// The settings that the watcher is shown.
    config: ClusterConfig,
    test_options: TestOptions,
    /// The watcher is shown a time that is this much later than the true one.
    ahead: Duration,
    leader: NodeId,
    follower: NodeId,
    term: u64,
    epoch: Epoch,
    /// A key that has a value, a node that owns it, and one that does not.
    key: Key,
    owner: NodeId,
    stranger: NodeId,
}

impl Scene {
    fn new() -> Scene {
        let cluster = cluster();
        let world = cluster.world_view();
        let leader = world.ready_leader().unwrap();
        let key = world.hosts.versions_at(A).into_keys().next().unwrap();
        Scene {
            config: cluster.config().clone(),
            test_options: world.test_options.clone(),
            ahead: Duration::ZERO,
            leader,
            follower: NODES.into_iter().find(|node| *node != leader).unwrap(),
            term: world.hosts.term_of(leader),
            epoch: world.topology.epoch(),
            owner: A,
            stranger: NODES
                .into_iter()
                .find(|node| !world.topology.is_replica(*node, key.token()))
                .unwrap(),
            key,
            cluster,
        }
    }

    fn with_watcher<T>(&mut self, act: impl FnOnce(&mut Watcher, &WorldView) -> T) -> T {
        with_watcher(&mut self.cluster, |watcher, world| {
            let mut shown = *world;
            shown.config = &self.config;
            shown.test_options = &self.test_options;
            shown.now = world.now + self.ahead;
            act(watcher, &shown)
        })
    }

    fn observe(&mut self, observation: Observation) {
        self.with_watcher(|watcher, world| watcher.on_observation(world, observation));
    }

    fn send(&mut self, from: NodeId, to: NodeId, body: Body) {
        self.observe(Observation::Sent { envelope: &envelope(from, to, body), number: 0 });
    }

    fn elect(&mut self, from: NodeId, to: NodeId, message: ElectionMessage) {
        self.send(from, to, Body::Agent(AgentMessage::Election(message)));
    }

    /// Shows the watcher a message that is about to arrive. The node itself does not get it.
    fn receive(&mut self, envelope: &Envelope) {
        self.observe(Observation::Receiving {
            envelope,
            number: 0,
            is_damaged: false,
            is_trusted: true,
        });
    }

    fn answer(&mut self, node: NodeId, request: Request, answer: Result<Reply, Refusal>) {
        self.receive(&envelope(self.leader, node, Body::Request(request)));
        self.send(node, self.leader, Body::Answer(answer));
    }

    /// Has each node answer the request `id`, which asks it to promise [`FUTURE`].
    fn promise(&mut self, id: u64, ranges: &Arc<[TokenRange]>, answer: &Result<Reply, Refusal>) {
        let change = ChangeId { term: self.term, number: 99 };
        let request_id = RequestId::Change { run: RunId(0), change, id, receiver: None };
        for node in NODES {
            let promise =
                Request::Promise { epoch: self.epoch, ranges: Arc::clone(ranges), version: FUTURE };
            self.receive(&Envelope {
                request_id,
                ..envelope(self.leader, node, Body::Request(promise))
            });
            let answer = Envelope {
                request_id,
                ..envelope(node, self.leader, Body::Answer(answer.clone()))
            };
            self.observe(Observation::Sent { envelope: &answer, number: 0 });
        }
    }

    /// Asserts that the last violation since the last call is of `invariant`, and has `words`.
    #[track_caller]
    fn finds(&mut self, invariant: &str, words: &str) {
        let found = self.with_watcher(take_findings);
        assert!(
            found.last().is_some_and(|it| it.starts_with(invariant) && it.contains(words)),
            "{found:?}"
        );
    }

    /// Returns the committed topology at another epoch, and with other voters.
    fn topology(&self, epoch: Epoch, voters: &[NodeId]) -> Arc<Topology> {
        let mut record = self.cluster.world_view().topology.record().clone();
        (record.epoch, record.voters) = (epoch, voters.to_vec());
        Arc::new(Topology::new(record))
    }
}

#[test]
fn pre_vote_needs_a_new_term_a_current_candidate_and_no_leader() {
    let mut scene = Scene::new();
    let Scene { leader, follower, term, epoch, .. } = scene;
    let current = TopologyOrder { term, epoch };
    for (voter, prospective, newest, words) in [
        (follower, term, current, "expected one below"),
        (follower, term + 1, TopologyOrder::default(), "found a candidate with epoch 0"),
        (follower, term + 1, current, "found a live leader"),
        (leader, term + 1, current, "found a live leader"),
    ] {
        let request = ElectionMessage::PreVoteRequest { term, prospective, newest };
        scene.receive(&envelope(B, voter, Body::Agent(AgentMessage::Election(request))));
        scene.elect(voter, B, ElectionMessage::PreVoteAnswer { term, prospective, granted: true });
        scene.finds("ELECT-3", words);
    }
}

#[test]
fn campaign_needs_pre_votes() {
    let mut scene = Scene::new();
    let Scene { leader, follower, term, .. } = scene;
    scene.cluster.kill(&scene.cluster.world_view().hosts.name(leader)).unwrap();
    scene.cluster.advance(Duration::from_secs(5));
    let next = scene.cluster.world_view().ready_leader().unwrap();
    assert!(scene.cluster.world_view().hosts.term_of(follower) > term);
    assert!(caught(&scene.cluster).is_empty());

    let finding = scene.with_watcher(|watcher, world| {
        watcher.election_history = ElectionHistory::default();
        watcher.check_campaign(next, world.hosts.agent(next).unwrap().election()).unwrap()
    });
    assert!(finding.what.ends_with("found 1 of 3 pre-votes, expected 2"), "{finding:?}");
}

#[test]
fn vote_request_needs_a_pre_vote() {
    let mut scene = Scene::new();
    scene.elect(
        A,
        B,
        ElectionMessage::VoteRequest { term: scene.term + 9, newest: TopologyOrder::default() },
    );
    scene.finds("ELECT-3", "found no pre-vote");
}

#[test]
fn vote_needs_a_current_candidate() {
    let mut scene = Scene::new();
    let Scene { leader, follower, term, .. } = scene;
    scene.elect(
        leader,
        follower,
        ElectionMessage::VoteRequest { term: term + 1, newest: TopologyOrder::default() },
    );
    scene.elect(follower, leader, ElectionMessage::VoteAnswer { term: term + 1, granted: true });
    scene.finds("ELECT-1", "found a candidate with epoch 0");

    let newest = TopologyOrder { term, epoch: scene.epoch.next() };
    scene.elect(leader, follower, ElectionMessage::VoteRequest { term, newest });
    scene.finds("ELECT-1", "reports that it accepted");
}

#[test]
fn proposal_is_unique_and_keeps_commits_and_former_voters() {
    let mut scene = Scene::new();

    let Scene { leader, follower, term, epoch, .. } = scene;
    for (term, epoch, voters, words) in [
        (term, epoch, &NODES[..1], "found two topologies"),
        (term + 1, Epoch(1), &NODES[..], "expected the committed"),
        (term + 2, epoch, &NODES[..1], "expected the committed"),
        (term, epoch.next(), &NODES[..1], "found 0 former voters, expected 3"),
    ] {
        let topology = scene.topology(epoch, voters);
        scene.elect(
            leader,
            follower,
            ElectionMessage::Propose { term, topology, former: Vec::new() },
        );
        scene.finds("ELECT-1", words);
    }
}

#[test]
fn commit_needs_a_majority_of_old_and_new_voters() {
    let mut scene = Scene::new();
    let Scene { leader, follower, term, epoch, .. } = scene;
    scene.elect(
        leader,
        follower,
        ElectionMessage::Heartbeat { term, committed: Some(epoch.next()) },
    );
    scene.finds("ELECT-1", "announced");
    scene.elect(
        leader,
        follower,
        ElectionMessage::Heartbeat { term: term + 1, committed: Some(epoch) },
    );
    scene.finds("ELECT-1", "found 0 of 3 acceptances, expected 2");

    let newest = TopologyOrder { term, epoch: epoch.next() };
    scene.elect(follower, leader, ElectionMessage::Progress { term, newest });
    let topology = scene.topology(epoch.next(), &[follower]);
    scene.with_watcher(|watcher, world| watcher.on_committed(world, leader, &topology));
    scene.finds("ELECT-1", "found 1 of 3 acceptances, expected 2");
}

#[test]
fn request_needs_a_committed_epoch_an_owner_and_true_floors() {
    let mut scene = Scene::new();
    let Scene { leader, epoch, owner, stranger, .. } = scene;
    let key = scene.key.clone();
    let ranges: Arc<[TokenRange]> = [TokenRange::single(key.token())].into();
    let floors = vec![RangeFloor { range: ranges[0], floor: FUTURE, promised: FUTURE }];
    let entries = vec![(key.clone(), Entry::new(None, FUTURE, None))];

    for (to, request, invariant, words) in [
        (
            owner,
            Request::Get { epoch: epoch.next(), key: key.clone(), cache: CacheMode::Fill },
            "RING-7",
            "uncommitted",
        ),
        (owner, Request::Fence { topology: scene.topology(epoch, &[A]) }, "RING-7", "uncommitted"),
        (
            stranger,
            Request::Get { epoch, key: key.clone(), cache: CacheMode::Fill },
            "RING-6",
            "no replica",
        ),
        (stranger, Request::Absorb { epoch, floors: Vec::new(), entries }, "RING-6", "no replica"),
        (
            owner,
            Request::Discard { epoch, ranges: ranges.clone() },
            "MOVE-3",
            "a range that it owns",
        ),
        (owner, Request::Sync { epoch, floors }, "KV-7", "found the floor"),
        (owner, Request::Drop { epoch, deleted: vec![(key, FUTURE)] }, "KV-7", "found the floor"),
        (
            owner,
            Request::RaiseFloor { epoch, ranges, version: FUTURE },
            "KV-7",
            "the promises of 0 owners",
        ),
    ] {
        scene.send(leader, to, Body::Request(request));
        scene.finds(invariant, words);
    }
}

#[test]
fn change_needs_the_leader_of_the_newest_term() {
    let mut scene = Scene::new();

    let Scene { leader, follower, term, epoch, .. } = scene;
    for (from, term, invariant) in [(leader, term - 1, "ELECT-2"), (follower, term, "ELECT-1")] {
        let request_id = RequestId::Change {
            run: RunId(0),
            change: ChangeId { term, number: 0 },
            id: 0,
            receiver: None,
        };
        let envelope = Envelope {
            request_id,
            ..envelope(from, A, Body::Request(Request::Restored { epoch }))
        };
        scene.observe(Observation::Sent { envelope: &envelope, number: 0 });
        scene.finds(invariant, "term");
    }
}

/// A leader is deposed after the last commit of its change, and goes on fencing the nodes.
#[test]
fn deposed_leader_may_announce_a_final_ring() {
    let mut scene = Scene::new();
    let change = ChangeId { term: scene.term - 1, number: 0 };
    let request_id = RequestId::Change { run: RunId(0), change, id: 0, receiver: None };
    let fence = Request::Fence { topology: Arc::clone(scene.cluster.world_view().topology) };
    let envelope =
        Envelope { request_id, ..envelope(scene.leader, scene.follower, Body::Request(fence)) };
    scene.observe(Observation::Sent { envelope: &envelope, number: 0 });
    assert_eq!(scene.with_watcher(take_findings), [""; 0]);
}

#[test]
fn floor_needs_equal_owners() {
    let mut scene = Scene::new();
    let Scene { leader, epoch, owner, stranger, .. } = scene;
    let ranges: Arc<[TokenRange]> = [TokenRange::single(scene.key.token())].into();
    let tombstone = Entry::new(None, FUTURE, None);
    scene
        .cluster
        .world_view()
        .hosts
        .store(owner)
        .unwrap()
        .put(epoch, &scene.key, &tombstone)
        .unwrap();
    scene.promise(1, &ranges, &Ok(Reply::Done));
    scene.promise(2, &ranges, &Ok(Reply::Done));

    let other = NODES.into_iter().find(|node| ![owner, stranger].contains(node)).unwrap();
    scene.send(
        leader,
        other,
        Body::Request(Request::RaiseFloor { epoch, ranges, version: FUTURE }),
    );
    scene.finds("KV-7", &format!("below the floor {FUTURE}, expected {FUTURE}"));
}

#[test]
fn reply_needs_the_epoch_the_run_and_the_data() {
    let mut scene = Scene::new();
    let Scene { leader, epoch, owner, .. } = scene;
    let key = scene.key.clone();
    let get = Request::Version { epoch, key: key.clone() };
    let version = |version| {
        Ok(Reply::Version {
            token: key.token(),
            version,
            floor: Version::ZERO,
            ballot: Version::ZERO,
        })
    };
    let held = scene.cluster.world_view().hosts.version_at(owner, &key);

    scene.answer(owner, Request::Restored { epoch: Epoch(1) }, Ok(Reply::Done));
    scene.finds("RING-6", "found epoch 1");
    scene.answer(owner, get.clone(), version(None));
    scene.finds("KV-3", "found no version");

    let change = ChangeId { term: 1, number: 0 };
    let request_id = RequestId::Change { run: RunId(0), change, id: 0, receiver: Some(RunId(0)) };
    scene.receive(&Envelope {
        request_id,
        ..envelope(leader, owner, Body::Request(Request::Restored { epoch }))
    });
    scene.with_watcher(|watcher, world| watcher.after_event(world, owner, false));
    scene.finds("KV-1", "an earlier run");

    let condition = scene.cluster.world_view().hosts.process(owner).unwrap().replica().condition();
    scene.send(
        owner,
        leader,
        Body::Answer(Ok(Reply::Fenced { epoch: epoch.next(), condition, newest: Version::ZERO })),
    );
    scene.finds("KV-2", "on its disk");

    scene.cluster.world_view().hosts.process(owner).unwrap().replica().mark_recovering().unwrap();
    scene.answer(owner, get.clone(), version(held));
    scene.finds("KV-3", "has lost data");

    let tombstone = Entry::new(None, FUTURE, None);
    scene.cluster.world_view().hosts.store(owner).unwrap().put(epoch, &key, &tombstone).unwrap();
    scene.answer(owner, get, version(Some(FUTURE)));
    scene.finds("KV-3", "only staged");
}

#[test]
fn refusal_needs_a_cause() {
    let mut scene = Scene::new();
    let (epoch, topology) = (scene.epoch, Arc::clone(scene.cluster.world_view().topology));

    let refusals = [
        Refusal::Stale { topology },
        Refusal::Behind { epoch },
        Refusal::NotReplica,
        Refusal::Recovering,
        Refusal::Restarted,
    ];
    for refusal in refusals {
        scene.answer(
            scene.owner,
            Request::Get { epoch, key: scene.key.clone(), cache: CacheMode::Fill },
            Err(refusal),
        );
        scene.finds("AV-1", "found no cause");
    }
}

#[test]
fn version_is_issued_once() {
    let mut scene = Scene::new();
    let key = scene.key.clone();
    for _ in 0..2 {
        scene.with_watcher(|watcher, world| watcher.check_new_version(world, A, &key, FUTURE));
    }
    scene.finds("KV-10", "found two writes");
}

#[test]
fn put_reply_matches_the_store() {
    let mut scene = Scene::new();
    let Scene { epoch, owner, .. } = scene;
    let key = scene.key.clone();
    let put = |version| {
        let entry = Entry::new(None, version, None);
        Request::Put { epoch, key: key.clone(), entry, origin: Origin::Client }
    };
    let held = scene.cluster.world_view().hosts.version_at(owner, &key).unwrap();
    let older = Version { time: Time(1), ..held };

    for (version, answer, invariant, words) in [
        (
            older,
            Ok(Reply::Stored { token: key.token(), newer: None, ballot: Version::ZERO }),
            "KV-10",
            "found no version",
        ),
        (held, Err(Refusal::BelowFloor { floor: FUTURE }), "AV-1", "at or below a floor"),
        (held, Err(Refusal::ReadOnly), "AV-1", "found a sound log, expected a full disk"),
        (held, Err(Refusal::Stopped), "AV-1", "found a sound log, expected a stopped log"),
    ] {
        scene.answer(owner, put(version), answer);
        scene.finds(invariant, words);
    }
}

#[test]
fn next_stage_needs_the_fence() {
    let mut cluster = cluster();
    cluster.start_add_node("d", 1.0).unwrap();
    while cluster.world_view().topology.stage() != Some(Stage::Copying) {
        with_watcher(&mut cluster, |watcher, _| watcher.fenced.clear());
        cluster.step();
    }
    assert_eq!(caught(&cluster), ["MOVE-4"]);
}

#[test]
fn silence_needs_a_fault() {
    let mut scene = Scene::new();
    let Scene { leader, follower, .. } = scene;
    let (outcome, started) = (ChangeOutcome::Aborted { silent: follower }, scene.cluster.now());
    scene.observe(Observation::ChangeEnded {
        leader,
        origin: &ChangeOrigin::Resumed,
        outcome: &outcome,
        started,
    });
    scene.finds("AV-2", "calls the second silent");

    scene.cluster.kill(&scene.cluster.world_view().hosts.name(follower)).unwrap();
    scene.observe(Observation::ChangeEnded {
        leader,
        origin: &ChangeOrigin::Resumed,
        outcome: &outcome,
        started,
    });
    assert_eq!(caught(&scene.cluster), [""; 0]);
}

#[test]
fn event_about_a_peer_needs_its_cause() {
    let mut scene = Scene::new();
    let change = ChangeId { term: 1, number: 0 };
    let report = |scene: &mut Scene, event| {
        scene.observe(Observation::Reported { node: A, event: &NodeEvent::Agent(event) })
    };
    let suspected = AgentEvent::Membership(MembershipEvent::Suspected { node: B, phi: 9.0 });
    scene.with_watcher(|watcher, _| watcher.is_timer = true);
    report(&mut scene, suspected);

    for (event, invariant, words) in [
        (
            AgentEvent::Membership(MembershipEvent::Died { node: B }),
            "MEM-2",
            "found it suspect for 0 us",
        ),
        (
            AgentEvent::Membership(MembershipEvent::Refuted { node: B, incarnation: 2 }),
            "MEM-6",
            "found it down before, expected suspect",
        ),
        (
            AgentEvent::ChangeBegun { change, task: LeaderTask::HandOff(B) },
            "MEM-6",
            "begins a hand-off",
        ),
        (
            AgentEvent::ChangeBegun { change, task: LeaderTask::Restore(B) },
            "MEM-6",
            "begins a restore",
        ),
    ] {
        report(&mut scene, event);
        scene.finds(invariant, words);
    }
}

#[test]
fn gossip_heartbeat_and_trust_need_their_causes() {
    let mut scene = Scene::new();
    let Scene { leader, follower, term, epoch, .. } = scene;
    let first = WalMark { epoch: Epoch(1), sequence: 1 };
    let fetch = envelope(follower, leader, Body::Agent(AgentMessage::Fetch));
    scene.receive(&Envelope { wal: Some(WalClaim { first, synced: first }), ..fetch });
    scene.finds("KV-3", "found a log that ends at record 1 of epoch 1");

    scene.ahead = Duration::SECOND;
    scene.with_watcher(|watcher, _| watcher.is_timer = true);
    scene.elect(leader, follower, ElectionMessage::Heartbeat { term, committed: Some(epoch) });
    scene.finds("ELECT-3", "found 1 of 3 recent answers");

    scene.cluster.world_view().hosts.process(A).unwrap().replica().mark_recovering().unwrap();
    scene.send(A, B, Body::Agent(AgentMessage::Gossip { bytes: Arc::new([]), leader: None }));
    scene.finds("MEM-6", "gossips about itself");
}

/// Leaves `keeper` with a hint for node A, which it believes alive.
fn keep_hint(cluster: &mut Cluster, keeper: NodeId, key: &Key) {
    let name = cluster.world_view().hosts.name(keeper);
    cluster.partition(&[vec![name.clone()], vec!["a".to_owned()]]).unwrap();
    let options = RequestOptions {
        level: Some(Level::One),
        via: Some(name.clone()),
        ..RequestOptions::default()
    };
    cluster.put(key.bytes(), "again", &options).unwrap();
    while cluster.world_view().hosts.process(keeper).unwrap().node.hints().counts().pending == 0 {
        assert!(cluster.step());
    }

    cluster.heal(HealScope::All);
    cluster
        .rig()
        .set_trap(Trap {
            node: name,
            event: TrapEvent::Message(MessageKind::Hint),
            nth: 1,
            effect: TrapEffect::Lose,
        })
        .unwrap();
    while !cluster.world_view().hosts.is_believed_alive(keeper, A) {
        assert!(cluster.step());
    }
}

#[test]
fn hints_obey_limits_and_leave_promptly() {
    let mut scene = Scene::new();
    let (epoch, key) = (scene.epoch, scene.key.clone());
    let keeper = scene.stranger;
    keep_hint(&mut scene.cluster, keeper, &key);
    let node = &scene.cluster.world_view().hosts.process(keeper).unwrap().node;
    let (run, id) = (node.run(), node.hints().counts().created);
    let entry = scene.cluster.world_view().hosts.entry_at(A, &key).flatten().unwrap();
    let sent = scene.cluster.world_view().monotonic();
    let message = |from, to, body| Envelope {
        request_id: RequestId::Hint { run, id, sent },
        ..envelope(from, to, body)
    };

    let topology = Arc::clone(scene.cluster.world_view().topology);
    for (topology, words) in [
        (scene.topology(epoch.next(), &NODES), "is told of a newer ring"),
        (topology, "none in flight"),
    ] {
        scene.receive(&message(A, keeper, Body::Answer(Err(Refusal::Stale { topology }))));
        scene.with_watcher(|watcher, world| watcher.after_event(world, keeper, false));
        scene.finds("HINT-3", words);
    }

    let put = Body::Request(Request::Put { epoch, key: key.clone(), entry, origin: Origin::Hint });
    (scene.test_options.limits.hint_window, scene.config.hints.capacity) = (0, 0);
    scene.observe(Observation::Sent { envelope: &message(keeper, A, put), number: 0 });
    scene.finds("HINT-3", "found 1 in flight, expected at most 0");
    let event = NodeEvent::Hint { target: A, key, operation: None, end: None };
    scene.observe(Observation::Reported { node: keeper, event: &event });
    scene.finds("HINT-3", "keeps hints: found 1, expected at most 0");
}

/// Raises a floor while a former owner has a version below it.
fn raise_floor_above_former_owner(scene: &mut Scene) {
    let Scene { leader, epoch, owner, stranger, .. } = *scene;
    let ranges: Arc<[TokenRange]> = [TokenRange::single(scene.key.token())].into();
    let tombstone = Entry::new(None, FUTURE, None);
    scene
        .cluster
        .world_view()
        .hosts
        .store(stranger)
        .unwrap()
        .put(epoch, &scene.key, &tombstone)
        .unwrap();
    scene.promise(1, &ranges, &Ok(Reply::Done));
    scene.promise(2, &ranges, &Ok(Reply::Done));
    scene.send(
        leader,
        owner,
        Body::Request(Request::RaiseFloor { epoch, ranges, version: FUTURE }),
    );
}

#[test]
fn floor_needs_former_owners_to_hand_over() {
    let mut scene = Scene::new();
    raise_floor_above_former_owner(&mut scene);
    scene.finds("KV-7", "a former owner");
}

/// Such a node hands nothing over, although it may still run.
#[test]
fn floor_ignores_a_node_removed_by_force() {
    let mut scene = Scene::new();
    scene.observe(Observation::WritingOff(&[scene.stranger]));
    raise_floor_above_former_owner(&mut scene);
    assert_eq!(scene.with_watcher(take_findings), [""; 0]);
}

#[test]
fn floor_needs_two_kept_promises() {
    let mut scene = Scene::new();
    let Scene { leader, epoch, owner, .. } = scene;
    let ranges: Arc<[TokenRange]> = [TokenRange::single(scene.key.token())].into();
    scene.promise(1, &ranges, &Ok(Reply::Done));
    scene.promise(1, &ranges, &Ok(Reply::Done));
    scene.promise(2, &ranges, &Err(Refusal::Recovering));
    scene.send(
        leader,
        owner,
        Body::Request(Request::RaiseFloor { epoch, ranges, version: FUTURE }),
    );
    scene.finds("KV-7", "the promises of 0 owners");
}

#[test]
fn transfer_request_needs_owner_and_page_size() {
    let mut scene = Scene::new();
    let Scene { leader, epoch, owner, stranger, .. } = scene;
    let key = scene.key.clone();
    let ranges: Arc<[TokenRange]> = [TokenRange::single(key.token())].into();
    scene.test_options.limits.page_keys = 1;
    for (to, request, invariant, words) in [
        (
            stranger,
            Request::Page { epoch, ranges: ranges.clone(), after: None, values: true },
            "RING-6",
            "not own",
        ),
        (stranger, Request::Floors { epoch, ranges: ranges.clone() }, "RING-6", "not own"),
        (stranger, Request::Digest { epoch, groups: vec![ranges] }, "RING-6", "not own"),
        (
            stranger,
            Request::Confirm { epoch, versions: vec![(key.clone(), FUTURE)] },
            "RING-6",
            "no replica",
        ),
        (
            owner,
            Request::Entries { epoch, keys: vec![key; 2] },
            "AV-2",
            "found 2 keys, expected at most 1",
        ),
    ] {
        scene.send(leader, to, Body::Request(request));
        scene.finds(invariant, words);
    }

    let page =
        Request::Page { epoch, ranges: [TokenRange::ALL; 2].into(), after: None, values: false };
    let change = ChangeId { term: scene.term, number: 0 };
    let request_id = RequestId::Change { run: RunId(0), change, id: 0, receiver: None };
    let envelope = Envelope { request_id, ..envelope(leader, owner, Body::Request(page)) };
    scene.observe(Observation::Sent { envelope: &envelope, number: 0 });
    scene.finds("AV-2", "expected a valid frame");
}

#[test]
fn expiry_and_promise_need_reported_clocks() {
    let mut scene = Scene::new();
    let Scene { leader, epoch, owner, stranger, .. } = scene;
    let ranges: Arc<[TokenRange]> = [TokenRange::single(scene.key.token())].into();
    let digests = || Body::Answer(Ok(Reply::Digests { digests: Vec::new(), now: FUTURE.time }));
    let expire = || Body::Request(Request::Expire { epoch, by: FUTURE.time });

    scene.send(leader, owner, Body::Request(Request::Promise { epoch, ranges, version: FUTURE }));
    scene.finds("KV-7", "found 0 clocks");
    scene.send(owner, leader, digests());
    scene.send(leader, owner, expire());
    scene.finds("KV-4", "expected at least 2");
    scene.send(stranger, leader, digests());
    scene.send(leader, owner, expire());
    assert_eq!(caught(&scene.cluster), [""; 0]);
}

#[test]
fn transfer_reply_matches_the_store() {
    let mut scene = Scene::new();
    let Scene { epoch, owner, .. } = scene;
    let key = scene.key.clone();
    let ranges: Arc<[TokenRange]> = [TokenRange::ALL].into();
    let entry = scene.cluster.world_view().hosts.entry_at(owner, &key).flatten().unwrap();
    let page = Request::Page { epoch, ranges: ranges.clone(), after: None, values: false };
    let absorbed = Reply::Absorbed { arrived: 1, fresh: 1, bytes: 6, fresh_bytes: 6, applied: 0 };

    for (request, reply, invariant, words) in [
        (page, Reply::Versions { versions: Vec::new(), more: true }, "MOVE-2", "found no keys"),
        (
            Request::Entries { epoch, keys: vec![key.clone()] },
            Reply::Page { entries: Vec::new(), more: false, floors: Vec::new() },
            "MOVE-2",
            "found no keys",
        ),
        (
            Request::Confirm { epoch, versions: vec![(key.clone(), FUTURE)] },
            Reply::Missing { keys: Vec::new(), deleted: Vec::new() },
            "MOVE-3",
            "found no keys missing",
        ),
        (
            Request::Absorb { epoch, floors: Vec::new(), entries: vec![(key.clone(), entry)] },
            absorbed,
            "STAT-1",
            "with 0 new ones",
        ),
        (
            Request::Drop { epoch, deleted: vec![(key, FUTURE)] },
            Reply::Dropped { dropped: 0 },
            "STAT-1",
            "expected 1",
        ),
        (
            Request::Digest { epoch, groups: vec![ranges] },
            Reply::Digests { digests: vec![RangeDigest::default()], now: Time(0) },
            "REP-2",
            "found groups of [0] keys",
        ),
    ] {
        scene.answer(owner, request, Ok(reply));
        scene.finds(invariant, words);
    }
}

#[test]
fn timer_must_let_the_node_rest() {
    let mut scene = Scene::new();
    for _ in 0..=1_000 {
        scene.ahead += Duration::from_micros(1);
        scene.observe(Observation::Playing(&SimEvent::Timer { node: A, generation: 1 }));
    }
    scene.finds("AV-2", "never rests");
}

#[test]
fn resend_and_silence_need_their_time() {
    let mut scene = Scene::new();
    let Scene { leader, follower, term, epoch, .. } = scene;
    let change = ChangeId { term, number: 99 };
    let request_id = RequestId::Change { run: RunId(0), change, id: 0, receiver: None };
    let request = Envelope {
        request_id,
        ..envelope(leader, follower, Body::Request(Request::Restored { epoch }))
    };
    for _ in 0..2 {
        scene.observe(Observation::Sent { envelope: &request, number: 0 });
    }
    scene.finds("AV-3", "found a wait of 0 us");

    let ended = NodeEvent::Agent(AgentEvent::ChangeEnded {
        change,
        ended: ChangeOutcome::Aborted { silent: follower },
    });
    scene.observe(Observation::Reported { node: leader, event: &ended });
    scene.finds("AV-2", "only answers in time");
    scene.ahead = SILENCE_TIMEOUT;
    scene.observe(Observation::Reported { node: leader, event: &ended });
    assert_eq!(caught(&scene.cluster), [""; 0]);
}

/// A timer may send heartbeats and then propose other voters. The watcher sees that proposal only
/// after the heartbeats.
#[test]
fn heartbeat_before_unsent_proposal_is_not_judged() {
    let mut scene = Scene::new();
    let Scene { leader, term, epoch, .. } = scene;
    let topology = scene.topology(Epoch(1), &NODES);
    let earlier =
        AgentMessage::Election(ElectionMessage::Propose { term, topology, former: Vec::new() });
    let heartbeat =
        AgentMessage::Election(ElectionMessage::Heartbeat { term, committed: Some(epoch) });
    let mut knowledge = PeerKnowledge::default();
    scene.with_watcher(|_, world| knowledge.on_sent(world, leader, &earlier, false));
    scene.ahead = Duration::SECOND;
    assert_eq!(
        scene.with_watcher(|_, world| knowledge.on_sent(world, leader, &heartbeat, true)),
        None
    );
}
