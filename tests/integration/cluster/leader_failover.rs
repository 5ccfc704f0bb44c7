//! Leader failures at every stage of a ring change: kill, pause and partition. A new leader is
//! elected, and the change completes or is rolled back (MOVE-4). Only requests that the old leader
//! coordinated may fail.

use kvsim::simulator::{Error, HealScope};
use kvsim::{Cluster, Level, Time};
use kvsim_core::protocol::election::ELECTION_BOUND;
use kvsim_core::types::Duration;
use kvsim_sim::api::{FaultInjection, KillStage, NodeState};

use super::workload::{TestClients, assert_sound, none};
use super::{assert_filled, cluster_of, fill, kill_at, run_line, small};

const KEYS: u64 = 30;

/// What happens to the leader.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Blow {
    Kill,
    Pause,
    CutOff,
    /// Nobody hears it; it hears all.
    Mute,
    /// It hears nobody; all hear it.
    Deaf,
}

/// What the leader was at.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Work {
    Add,
    Remove,
    RemoveLeader,
}

/// A cluster, two clients who ask something now and then, and the newest leader.
struct Scene {
    cluster: Cluster,
    clients: TestClients,
    leader: String,
    term: u64,
    blown: Vec<String>,
}

impl Scene {
    fn new(nodes: u32, seed: u64) -> Scene {
        let mut cluster = cluster_of(nodes, small(seed));
        fill(&mut cluster, KEYS);
        let clients = TestClients::new(seed, 2, 8, &[Level::Quorum], none);
        let mut scene =
            Scene { cluster, clients, leader: String::new(), term: 0, blown: Vec::new() };
        scene.look();
        assert_ne!(scene.term, 0, "there is a leader");
        scene
    }

    /// Takes note of an election.
    fn look(&mut self) {
        let Some(elected) =
            self.cluster.inspect().last_events(1, None, Some("elect")).unwrap().pop()
        else {
            return;
        };
        let term = elected
            .detail
            .split(|c: char| !c.is_ascii_digit())
            .find_map(|word| word.parse().ok())
            .unwrap();
        if term > self.term {
            (self.leader, self.term) = (elected.node.unwrap(), term);
        }
    }

    /// Lets the clients ask every 20 ms, until `done`. False if that is not within `most`.
    fn run(&mut self, most: Duration, mut done: impl FnMut(&mut Scene) -> bool) -> bool {
        let until = self.cluster.now() + most;
        while self.cluster.now() < until {
            if done(self) {
                return true;
            }
            self.clients.tend(&mut self.cluster);
            self.cluster.advance(Duration::from_millis(20));
            self.look();
        }
        done(self)
    }

    /// The change makes so many events; false if it has ended.
    fn step(&mut self, events: u64) -> bool {
        self.clients.tend(&mut self.cluster);
        (0..events).for_each(|_| {
            self.cluster.step();
        });
        self.look();
        self.cluster.inspect().ring_change().is_some()
    }

    fn start(&mut self, work: Work) -> String {
        let follower =
            self.cluster.members().into_iter().rfind(|node| *node != self.leader).unwrap();
        let subject = match work {
            Work::Add => "new".to_owned(),
            Work::Remove => follower,
            Work::RemoveLeader => self.leader.clone(),
        };
        if work == Work::Add {
            self.cluster.start_add_node(&subject, 1.0).unwrap();
        } else {
            self.cluster.start_remove_node(&subject).unwrap();
        }
        subject
    }

    fn strike(&mut self, blow: Blow) {
        let leader = self.leader.clone();
        let others: Vec<String> =
            self.cluster.members().into_iter().filter(|node| *node != leader).collect();
        let alone = vec![leader.clone()];
        match blow {
            Blow::Kill => self.cluster.kill(&leader).unwrap(),
            Blow::Pause => self.cluster.pause(&leader).unwrap(),
            Blow::CutOff => self.cluster.partition(&[alone, others]).unwrap(),
            Blow::Mute => self.cluster.partition_one_way(&alone, &others).unwrap(),
            Blow::Deaf => self.cluster.partition_one_way(&others, &alone).unwrap(),
        }
        self.blown.push(leader);
    }

    /// All is as it should be again, but for nodes that have left meanwhile.
    fn mend(&mut self) {
        self.cluster.heal(HealScope::All);
        for node in std::mem::take(&mut self.blown) {
            match self.cluster.restart(&node) {
                Ok(_) => {}
                Err(error) => {
                    assert!(matches!(error.code().name(), "KV-E133" | "KV-E136"), "{error}")
                }
            }
        }
    }

    /// Another leader, and an end of the change.
    #[track_caller]
    fn assert_goes_on(&mut self, case: &str) -> Result<(), Error> {
        let (before, leader) = (self.term, self.leader.clone());
        let elected = self.run(ELECTION_BOUND, |scene| scene.term > before);
        assert!(elected, "{case}: no leader after {leader} of term {before}");
        assert_ne!(self.leader, leader, "{case}");
        let ended = self
            .run(Duration::from_secs(60), |scene| scene.cluster.inspect().ring_change().is_none());
        assert!(
            ended,
            "{case}: the change makes no end: {:?}",
            self.cluster.inspect().ring_change()
        );
        self.cluster.session().take_ring_change().unwrap().1.map(drop)
    }

    /// The ring is the old one or the new one, whole; nobody failed but who had the leader for a
    /// coordinator.
    #[track_caller]
    fn assert_whole(&mut self, case: &str, work: Work, subject: &str, ended: &Result<(), Error>) {
        // A joiner whose change was lost is stopped only once some log has that on its disk.
        self.cluster.advance(Duration::from_millis(200));
        let stayed = self.cluster.members().iter().any(|node| node == subject);
        assert_eq!(stayed, (work == Work::Add) == ended.is_ok(), "{case}: {ended:?}");
        if let Err(error) = ended {
            assert!(
                matches!(error, Error::ChangeAborted { .. } | Error::ChangeLost { .. }),
                "{case}: {error}"
            );
        }
        let struck = self.blown.clone();
        self.clients.finish(&mut self.cluster);
        self.mend();
        self.cluster.advance(Duration::from_secs(5));
        let of_the_struck = |told: &String| {
            let cut = struck.iter().any(|node| told.contains(&format!("unreachable from {node}")));
            cut || told.contains("while coordinating the request")
        };
        self.clients.surprises.retain(|told| !of_the_struck(told));
        self.clients.judge();
        assert_filled(&mut self.cluster, KEYS);
        assert_sound(&mut self.cluster);
        assert_eq!(
            self.cluster.check().notes,
            Vec::<String>::new(),
            "{case}: all have heard, and handed over"
        );
    }
}

/// Strikes the leader every `stride` events of the change. Says how many changes were completed,
/// and how many came to nothing.
fn strike_at_every_stage(seed: u64, stride: usize, blow: Blow, work: Work) -> (u32, u32) {
    let (mut completed, mut aborted) = (0, 0);
    for events in (0..).step_by(stride) {
        let case = format!("seed {seed}, {blow:?} during {work:?} after {events} events");
        let mut scene = Scene::new(5, seed);
        let subject = scene.start(work);
        if !scene.step(events) {
            break;
        }
        scene.strike(blow);
        let ended = scene.assert_goes_on(&case);
        scene.assert_whole(&case, work, &subject, &ended);
        let count = if ended.is_ok() { &mut completed } else { &mut aborted };
        *count += 1;
        // The ring can be changed again.
        scene.cluster.add_node("last", 1.0).unwrap();
        assert_sound(&mut scene.cluster);
    }
    (completed, aborted)
}

#[track_caller]
fn strike_over_seeds(blow: Blow) {
    for work in [Work::Add, Work::Remove] {
        let (mut completed, mut aborted) = (0, 0);
        for seed in 0..2 {
            let (done, undone) = strike_at_every_stage(seed, 40, blow, work);
            (completed, aborted) = (completed + done, aborted + undone);
        }
        assert!(
            completed > 0,
            "{blow:?} during {work:?}: {completed} completed, {aborted} aborted"
        );
    }
}

/// The old leader is up and answers again, so the error must not call it silent.
#[test]
fn change_of_deposed_leader_can_be_repeated() {
    let mut scene = Scene::new(5, 0);
    let deposed = scene.leader.clone();
    let subject = scene.start(Work::Add);
    scene.strike(Blow::CutOff);
    let error = scene.assert_goes_on("cut off at once").unwrap_err();
    assert!(matches!(&error, Error::ChangeLost { leader } if *leader == deposed), "{error}");
    scene.mend();
    scene.cluster.add_node(&subject, 1.0).unwrap();
}

#[test]
#[ignore = "slow"]
fn ring_change_survives_leader_kill() {
    strike_over_seeds(Blow::Kill);
}

#[test]
#[ignore = "slow"]
fn ring_change_survives_leader_pause() {
    strike_over_seeds(Blow::Pause);
}

#[test]
#[ignore = "slow"]
fn ring_change_survives_leader_partition() {
    strike_over_seeds(Blow::CutOff);
}

#[test]
#[ignore = "slow"]
fn ring_change_survives_leader_outbound_partition() {
    strike_over_seeds(Blow::Mute);
}

#[test]
#[ignore = "slow"]
fn ring_change_survives_leader_inbound_partition() {
    strike_over_seeds(Blow::Deaf);
}

#[test]
fn leader_removal_survives_leader_failure() {
    for blow in [Blow::Kill, Blow::CutOff] {
        strike_at_every_stage(1, 60, blow, Work::RemoveLeader);
    }
}

/// The leader has committed its own removal, but has not told all nodes. The next leader does that.
#[test]
fn leader_removal_survives_partition_before_broadcast() {
    strike_at_every_stage(10, 260, Blow::CutOff, Work::RemoveLeader);
}

#[test]
fn removing_leader_triggers_election() {
    for seed in 0..5 {
        let mut scene = Scene::new(5, seed);
        let (leader, before) = (scene.start(Work::RemoveLeader), scene.term);
        assert!(
            scene.run(Duration::from_secs(60), |scene| scene
                .cluster
                .inspect()
                .ring_change()
                .is_none())
        );

        scene.cluster.session().take_ring_change().unwrap().1.unwrap();
        assert!(
            scene.run(ELECTION_BOUND, |scene| scene.term > before && scene.leader != leader),
            "seed {seed}"
        );
        scene.assert_whole(&format!("seed {seed}"), Work::RemoveLeader, &leader, &Ok(()));
        assert!(
            scene.clients.answers.keys().all(|answer| *answer == "ok"),
            "{:?}",
            scene.clients.answers
        );

        scene.cluster.add_node("last", 1.0).unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn join_survives_two_leader_failures() {
    for seed in 0..4 {
        for events in [0, 40, 120, 250] {
            let case = format!("seed {seed}, {events} events");
            // Of seven nodes five vote: two of them may go. Few keys have both among their
            // replicas.
            let mut scene = Scene::new(7, seed);
            let subject = scene.start(Work::Add);
            if !scene.step(events) {
                continue;
            }

            scene.strike(Blow::Kill);
            let before = scene.term;
            assert!(scene.run(ELECTION_BOUND, |scene| scene.term > before), "{case}");

            let is_under_way = scene.step(events / 2);
            scene.strike(Blow::Kill);
            let before = scene.term;
            assert!(
                scene.run(ELECTION_BOUND, |scene| scene.term > before),
                "{case}: a third leader"
            );
            assert!(!scene.blown.contains(&scene.leader), "{case}");

            // With two of three replicas down a change may need one of them back.
            if is_under_way {
                scene.run(Duration::from_secs(10), |scene| {
                    scene.cluster.inspect().ring_change().is_none()
                });
            }

            scene.mend();
            let ended = scene.run(Duration::from_secs(60), |scene| {
                scene.cluster.inspect().ring_change().is_none()
            });
            assert!(ended, "{case}: {:?}", scene.cluster.inspect().ring_change());
            let ended = scene.cluster.session().take_ring_change().unwrap().1.map(drop);

            // Whose replicas were two of them failed, and may.
            scene.clients.finish(&mut scene.cluster);
            let both = |told: &String| !told.starts_with("KV-E202") && !told.starts_with("KV-E201");
            scene.clients.surprises.retain(both);
            scene.assert_whole(&case, Work::Add, &subject, &ended);
        }
    }
}

/// The operator's last resort: a majority of the voters is permanently dead.
#[test]
fn forced_removal_recovers_lost_majority() {
    for seed in 0..5 {
        let mut scene = Scene::new(6, seed);
        let mut dead = vec![scene.leader.clone()];
        // The first five vote.
        dead.extend(
            (1..=5).map(|n| format!("node{n}")).filter(|node| *node != scene.leader).take(2),
        );

        dead.iter().for_each(|node| scene.cluster.kill(node).unwrap());
        assert!(
            !scene.run(ELECTION_BOUND * 2, |scene| !dead.contains(&scene.leader)),
            "a minority elects nobody"
        );
        assert_eq!(scene.cluster.add_node("new", 1.0).unwrap_err().code(), "KV-E204");

        scene.clients.surprises.clear();
        scene.cluster.force_remove_nodes(&dead).unwrap();
        scene.look();
        assert!(!dead.contains(&scene.leader), "seed {seed}");

        scene.cluster.add_node("new", 1.0).unwrap();
        scene.cluster.put("k", "v", &super::at(Level::All)).unwrap();
        assert_sound(&mut scene.cluster);
    }
}

/// A leader only waits for replies. When all nodes are dead, no timer keeps virtual time running.
#[test]
fn dead_cluster_goes_idle_during_change() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, KEYS);
    cluster.start_add_node("node4", 1.0).unwrap();
    for _ in 0..40 {
        assert!(cluster.step());
    }

    for node in cluster.members() {
        cluster.kill(&node).unwrap();
    }
    while cluster.step() {}
    assert!(cluster.now() < Time(60_000_000), "{:?}", cluster.now());

    for node in ["node1", "node2", "node3"] {
        cluster.restart(node).unwrap();
    }
    cluster.advance(Duration::from_secs(12));
    assert_sound(&mut cluster);
}

/// A leader that removes itself cannot adjust the voters afterwards. The next leader does that.
#[test]
fn voter_count_is_odd_after_leader_leaves() {
    let mut cluster = cluster_of(5, small(1));
    cluster.advance(Duration::SECOND);
    let leader = cluster.inspect().leader().leader.unwrap();
    cluster.remove_node(&leader).unwrap();
    cluster.advance(ELECTION_BOUND);
    assert_eq!(cluster.inspect().leader().voters.len(), 3);
    assert_sound(&mut cluster);
}

/// A new leader finishes its pending work first, and then runs the operator's request. Neither is
/// dropped.
#[test]
fn successive_leaders_can_be_removed() {
    let mut cluster = cluster_of(6, small(1));
    fill(&mut cluster, KEYS);
    for left in [5, 4, 3, 2, 1] {
        let leader = cluster.inspect().leader().leader;
        cluster.remove_node(&leader.unwrap_or_else(|| cluster.members()[0].clone())).unwrap();
        assert_eq!(cluster.members().len(), left);
    }
    cluster.advance(ELECTION_BOUND);
    assert_eq!(cluster.inspect().leader().voters.len(), 1);
    assert_filled(&mut cluster, KEYS);
    assert_sound(&mut cluster);
}

/// A handoff fails because its receiver is partitioned from the sender. The leader can reach both
/// nodes the whole time.
#[test]
fn pending_handoff_resumes_after_heal() {
    let mut cluster = cluster_of(5, small(1));
    fill(&mut cluster, KEYS);
    for node in ["node1", "node2", "node3", "node4"] {
        cluster.partition(&[vec!["node5"], vec![node]]).unwrap();
        cluster.start_add_node(&format!("beside_{node}"), 1.0).unwrap();
        cluster.advance(Duration::from_secs(8));
        cluster.heal(HealScope::All);
        cluster.advance(Duration::from_secs(20));
        let notes = cluster.check().notes;
        assert_eq!(notes, Vec::<String>::new(), "apart from {node}");
    }
    assert_sound(&mut cluster);
}

/// A change that has lost its leader is neither rejected nor complete. It resumes when the nodes
/// restart.
#[test]
fn leaderless_change_reports_blocked() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, KEYS);
    cluster.inject(kill_at("node1", KillStage::Copying, false)).unwrap();
    cluster.inject(kill_at("node2", KillStage::Copying, true)).unwrap();
    let error = run_line(&mut cluster, "addnode node4").unwrap_err();
    assert_eq!(error.code.unwrap(), "KV-E301", "{error}");
    assert!(error.to_string().contains("run `restart node1; restart node2`"), "{error}");
    cluster.restart("node1").unwrap();
    cluster.advance(ELECTION_BOUND);
    cluster.restart("node2").unwrap();
    cluster.advance(ELECTION_BOUND);
    assert_eq!(cluster.members().len(), 4);
    assert_filled(&mut cluster, KEYS);
    assert_sound(&mut cluster);
}

#[test]
fn kill_at_fires_once_unless_healed() {
    let mut cluster = cluster_of(3, small(1));
    assert_eq!(
        cluster.inject(kill_at("nobody", KillStage::Settled, false)).unwrap_err().code(),
        "KV-E133"
    );

    cluster.inject(kill_at("node2", KillStage::Settled, false)).unwrap();
    cluster.heal(HealScope::All);
    cluster.add_node("node4", 1.0).unwrap();
    assert!(cluster.inspect().nodes().iter().all(|node| node.state == NodeState::Up));

    cluster.inject(kill_at("node2", KillStage::Reading, false)).unwrap();
    cluster.add_node("node5", 1.0).unwrap();
    assert_eq!(
        cluster.inject(kill_at("node2", KillStage::Reading, false)).unwrap_err().code(),
        "KV-E136"
    );

    cluster.restart("node2").unwrap();
    cluster.remove_node("node5").unwrap();
    assert!(cluster.inspect().nodes().iter().all(|node| node.state == NodeState::Up), "once");
    assert_sound(&mut cluster);
}

/// The terms of the earlier cluster hid the leaders of the new one, so a lost repair ran for ever.
#[test]
fn refounded_cluster_resumes_changes() {
    let mut cluster = cluster_of(1, small(1));
    for _ in 0..4 {
        cluster.kill("node1").unwrap();
        cluster.restart("node1").unwrap();
        cluster.advance(Duration::from_secs(2));
    }

    cluster.remove_node("node1").unwrap();
    cluster.advance(Duration::from_secs(2));
    cluster.add_node("node2", 1.0).unwrap();
    cluster.add_node("node3", 1.0).unwrap();
    cluster.start_add_node("node4", 1.0).unwrap();
    cluster.kill("node2").unwrap();
    cluster.restart("node2").unwrap();
    cluster.advance(Duration::from_secs(30));
    assert!(cluster.inspect().ring_change().is_none(), "{:?}", cluster.inspect().ring_change());
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn ring_change_survives_leader_fault_sweep() {
        for blow in [Blow::Kill, Blow::Pause, Blow::CutOff, Blow::Mute, Blow::Deaf] {
            for work in [Work::Add, Work::Remove, Work::RemoveLeader] {
                for seed in 10..20 {
                    strike_at_every_stage(seed, 20, blow, work);
                }
            }
        }
    }
}
