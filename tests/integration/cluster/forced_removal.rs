//! Forced removal of permanently dead nodes. Data on the survivors is kept, and lost keys are
//! reported exactly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kvsim::Level;
use kvsim::simulator::{DiskFault, Error, HealScope, RequestOptions, RingChangeReport};
use kvsim_core::ring::topology::Stage;
use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{CacheMode, Duration, NodeId};
use kvsim_sim::api::{AdminCommand, DiskCorruption, FaultInjection, NodeState};
use kvsim_sim::cluster::Backing;
use kvsim_sim::world::disk_faults::DiskFailure;

use super::workload::assert_sound;
use super::*;

fn with_replicas(replicas: u8, seed: u64) -> ClusterConfig {
    ClusterConfig { replicas, ..small(seed) }
}

fn killed(cluster: &mut Cluster, nodes: &[u64]) -> Vec<String> {
    let names: Vec<String> = nodes.iter().map(|node| format!("node{node}")).collect();
    names.iter().for_each(|name| cluster.kill(name).unwrap());
    names
}

/// Keys that only this node holds are lost, and the loss is reported.
#[test]
fn forced_removal_completes_despite_restart() {
    let mut cluster = cluster_of(4, with_replicas(3, 5));
    fill(&mut cluster, 10);
    let (one, alone) = (Some(Level::One), cluster.locate("alone").unwrap().replicas[0].clone());
    let others: Vec<String> = cluster.members().into_iter().filter(|node| *node != alone).collect();
    cluster.partition(&[vec![alone.clone()], others]).unwrap();
    cluster
        .put(
            "alone",
            "1",
            &RequestOptions { level: one, via: Some(alone.clone()), ..RequestOptions::default() },
        )
        .unwrap();
    cluster.heal(HealScope::Network);
    cluster.kill(&alone).unwrap();
    cluster.start_force_remove_node(&alone).unwrap();
    cluster.restart(&alone).unwrap();
    cluster.advance(Duration::from_secs(20));

    assert_eq!(cluster.members().len(), 3);
    assert_sound(&mut cluster);
}

/// Runs the forced removal of `node` until a survivor has appointed voters, and no further.
fn appoint_without(cluster: &mut Cluster, node: &str) {
    let mut job = cluster
        .start_admin(AdminCommand::RemoveNodes { names: vec![node.to_owned()], force: true })
        .unwrap();
    while cluster
        .world_view()
        .hosts
        .agents()
        .all(|(_, agent)| agent.election().appointment().is_none())
    {
        assert!(cluster.step());
        assert!(job.poll(cluster).is_pending());
    }
}

/// Returns two nodes with ten keys. node1, the only voter, is down.
fn without_its_voter() -> Cluster {
    let mut cluster = cluster_of(2, with_replicas(3, 5));
    fill(&mut cluster, 10);
    cluster.advance(Duration::SECOND);
    cluster.kill("node1").unwrap();
    cluster
}

/// It knows nothing of the appointment, and would elect itself.
#[test]
fn replaced_voter_is_not_started_again() {
    let mut cluster = without_its_voter();
    appoint_without(&mut cluster, "node1");
    let error = cluster.restart("node1").unwrap_err();
    assert!(matches!(error, Error::NodeGivenUp { .. }), "{error}");
    assert_eq!(cluster.add_node("node3", 1.0).unwrap_err().to_string(), error.to_string());
    for command in ["restart node1", "leader"] {
        let hint = hint_of(&mut cluster, command);
        assert!(hint.ends_with("finish the removal with `removenode node1 --force`"), "{hint}");
    }
    assert_eq!(cluster.heal_faults(HealScope::All).notes, [""; 0]);

    cluster.force_remove_node("node1").unwrap();
    assert_filled(&mut cluster, 10);
    assert_sound(&mut cluster);
}

#[test]
fn interrupted_removal_without_appointment_changes_nothing() {
    let mut cluster = without_its_voter();
    cluster.session().set_interrupt(Arc::new(AtomicBool::new(true)));
    cluster.force_remove_node("node1").unwrap_err();
    cluster.session().set_interrupt(Arc::default());
    cluster.restart("node1").unwrap();
    cluster.advance(Duration::from_secs(5));
    assert_eq!(cluster.inspect().leader().leader.as_deref(), Some("node1"));
    assert_sound(&mut cluster);
}

#[test]
fn appointment_counts_only_once_it_is_durable() {
    for is_synced in [false, true] {
        let mut cluster = without_its_voter();
        appoint_without(&mut cluster, "node1");
        if is_synced {
            cluster.advance(Duration::from_millis(100));
        }
        cluster.power_loss("node2").unwrap();
        cluster.restart("node2").unwrap();
        cluster.advance(Duration::from_secs(5));
        assert_eq!(cluster.inspect().leader().leader.is_some(), is_synced);

        cluster.force_remove_node("node1").unwrap();
        // After its power loss it answers no reads until it is restored.
        cluster.advance(Duration::SECOND);
        assert_filled(&mut cluster, 10);
        assert_sound(&mut cluster);
    }
}

/// Opening a directory starts every node, also the voter that was replaced.
#[test]
fn reopened_directory_keeps_an_open_appointment() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    let open = || {
        Cluster::open(ClusterConfig { nodes: 2, ..small(5) }, Backing::Disk(Arc::clone(&disk)))
            .unwrap()
            .0
    };
    let mut cluster = open();
    cluster.advance(Duration::SECOND);
    cluster.kill("node1").unwrap();
    appoint_without(&mut cluster, "node1");
    cluster.advance(Duration::from_millis(100));
    drop(cluster);

    let mut cluster = open();
    assert_eq!(cluster.world_view().topology.record().voters, [NodeId(2)]);
    assert_eq!(cluster.world_view().leaders().count(), 1);
    assert_sound(&mut cluster);
}

/// node1 has led terms and committed epochs of which node2 has never heard.
#[test]
fn appointment_is_above_all_that_the_dead_have_done() {
    let mut cluster = without_its_voter();
    cluster.kill("node2").unwrap();
    for _ in 0..3 {
        cluster.restart("node1").unwrap();
        cluster.advance(Duration::SECOND);
        cluster.add_node("aborted", 1.0).unwrap_err();
        cluster.kill("node1").unwrap();
    }
    cluster.restart("node2").unwrap();
    let (newest, own) = (
        cluster.world_view().topology.epoch(),
        cluster.world_view().hosts.topology_at(NodeId(2)).unwrap(),
    );
    assert!(own.epoch().next() < newest, "node2 has missed topologies");

    cluster.force_remove_node("node1").unwrap();
    cluster.add_node("node3", 1.0).unwrap();
    assert_filled(&mut cluster, 10);
    assert_sound(&mut cluster);
}

/// node2 has heard by gossip that the joiner was removed, but has none of the topologies that gave
/// it its id. A later node with that id would take the removal for its own, and serve nothing.
#[test]
fn appointment_skips_the_ids_of_missed_joins() {
    let mut cluster = cluster_of(2, with_replicas(3, 5));
    fill(&mut cluster, 10);
    cluster.advance(Duration::SECOND);
    cluster.kill("node2").unwrap();
    let aborted = cluster.world_view().topology.record().next_node;
    cluster.add_node("aborted", 1.0).unwrap_err();

    // `restart` would wait until node2 has fetched the topology.
    cluster.start_admin(AdminCommand::Restart { name: "node2".to_owned() }).unwrap();
    let has_heard = |cluster: &Cluster| {
        cluster.world_view().hosts.agent(NodeId(2)).unwrap().membership().is_removed(aborted)
    };
    while !has_heard(&cluster) {
        assert!(cluster.step());
    }
    cluster.kill("node1").unwrap();
    cluster.advance(Duration::SECOND);
    let known = cluster.world_view().hosts.topology_at(NodeId(2)).unwrap();
    assert_eq!(known.record().next_node, aborted, "node2 has missed the join");

    cluster.force_remove_node("node1").unwrap();
    cluster.add_node("node3", 1.0).unwrap();
    cluster.advance(Duration::from_secs(5));
    let all_via_node3 = RequestOptions::default().via("node3").level(Level::All);
    cluster.put("apple", "red", &all_via_node3).unwrap();
    assert_filled(&mut cluster, 10);
    assert_sound(&mut cluster);
}

/// The keys would come back. The operator's rule forbids that, and the hint is the way out.
#[test]
fn survivors_must_know_the_last_clear() {
    let mut cluster = cluster_of(3, with_replicas(3, 5));
    fill(&mut cluster, 10);
    super::clear_unknown_to(&mut cluster, "node3");
    let dead = killed(&mut cluster, &[1, 2]);
    cluster.restart("node3").unwrap();
    let hint = hint_of(&mut cluster, "removenode node1 node2 --force");
    assert!(
        hint.starts_with("run `restart node1; restart node2; advance 5s; kill node1; kill node2`"),
        "{hint}"
    );

    dead.iter().for_each(|node| drop(cluster.restart(node).unwrap()));
    cluster.advance(Duration::from_secs(5));
    killed(&mut cluster, &[1, 2]);
    cluster.force_remove_nodes(&dead).unwrap();
    assert_eq!(cluster.inspect().count(), 0);
    assert_sound(&mut cluster);
}

#[test]
fn appointment_aborts_a_change_whose_end_the_survivor_has_missed() {
    let mut cluster = cluster_of(2, with_replicas(3, 5));
    fill(&mut cluster, 10);
    cluster.start_add_node("node3", 1.0).unwrap();
    while cluster.world_view().hosts.topology_at(NodeId(2)).unwrap().stage().is_none() {
        cluster.step();
    }
    cluster.advance(Duration::from_millis(2));
    cluster.kill("node2").unwrap();
    cluster.advance(SILENCE_TIMEOUT * 2);
    cluster.kill("node1").unwrap();
    cluster.restart("node2").unwrap();
    assert!(cluster.world_view().hosts.topology_at(NodeId(2)).unwrap().stage().is_some());
    assert!(cluster.inspect().ring_change().is_none());

    cluster.force_remove_node("node1").unwrap();
    assert_filled(&mut cluster, 10);
    assert_sound(&mut cluster);
}

/// Returns a cluster with 20 keys in which a node joins or `leaver` leaves, and the `dead` have
/// died at the stage `at`.
fn stuck(nodes: u32, replicas: u8, leaver: Option<&str>, dead: &[&str], at: Stage) -> Cluster {
    let mut cluster = cluster_of(nodes, ClusterConfig { vnodes: 4, ..with_replicas(replicas, 5) });
    fill(&mut cluster, 20);
    cluster.advance(Duration::SECOND);
    match leaver {
        Some(leaver) => cluster.start_remove_node(leaver).unwrap(),
        None => cluster.start_add_node("new", 1.0).unwrap(),
    }
    while cluster.world_view().topology.stage() != Some(at) {
        assert!(cluster.step());
    }
    dead.iter().for_each(|node| cluster.kill(node).unwrap());
    cluster.advance(SILENCE_TIMEOUT + Duration::SECOND);
    assert_eq!(cluster.world_view().topology.stage(), Some(at), "the change is stuck");
    cluster
}

/// Removes the `dead` by force. Then the cluster must have these `members` and all keys, and take
/// another change.
#[track_caller]
fn assert_way_out(mut cluster: Cluster, dead: &[&str], members: &[&str]) {
    cluster.force_remove_nodes(dead).unwrap();
    assert_eq!(cluster.members(), members);
    assert_filled(&mut cluster, 20);
    cluster.add_node("last", 1.0).unwrap();
    assert_sound(&mut cluster);
}

#[test]
fn forced_removal_aborts_leaderless_join() {
    let dead = ["node1", "node2"];
    assert_way_out(stuck(3, 3, None, &dead, Stage::Copying), &dead, &["node3"]);
}

#[test]
fn forced_removal_ends_change_that_waits() {
    assert_way_out(stuck(2, 3, None, &["node2"], Stage::ReadBoth), &["node2"], &["new", "node1"]);
    assert_way_out(stuck(3, 3, Some("node3"), &["node2"], Stage::Retiring), &["node2"], &["node1"]);
}

/// The survivors have not heard of the stage at which the leader has died.
#[test]
fn forced_removal_resumes_leaderless_change() {
    let dead = ["node1", "node2"];
    assert_way_out(stuck(2, 3, None, &dead, Stage::Retiring), &dead, &["new"]);
    assert_way_out(stuck(2, 3, Some("node1"), &["node1"], Stage::Retiring), &["node1"], &["node2"]);
}

/// node4 has no vote, and still believes that the leaving node leads.
#[test]
fn appointment_ignores_leader_without_majority() {
    let dead = ["node2", "node3"];
    assert_way_out(stuck(4, 3, Some("node1"), &dead, Stage::ReadBoth), &dead, &["node4"]);
}

/// The founder has taken its term from its clock, and dies before the joiner has heard of that
/// term.
#[test]
fn appointed_leader_may_have_a_lower_term() {
    let mut cluster = cluster_of(1, ClusterConfig { recover_prefix: true, ..with_replicas(3, 5) });
    cluster.advance(Duration::SECOND);
    cluster.rig().damage_disk("node1", DiskCorruption::Wiped).unwrap();
    cluster.restart("node1").unwrap();
    fill(&mut cluster, 20);
    cluster.inject(kill_at("node1", KillStage::Retiring, false)).unwrap();
    cluster.add_node("new", 1.0).unwrap_err();
    assert!(cluster.world_view().hosts.agents().all(|(_, agent)| agent.election().term() == 0));
    assert_way_out(cluster, &["node1"], &["new"]);
}

#[test]
fn old_owner_keeps_keys_of_dead_joiner() {
    assert_way_out(stuck(2, 1, None, &["new"], Stage::Retiring), &["new"], &["node1", "node2"]);
}

#[test]
fn leaver_stays_if_no_other_node_survives() {
    assert_way_out(stuck(2, 3, Some("node1"), &["node2"], Stage::Retiring), &["node2"], &["node1"]);
}

#[test]
fn node_that_a_change_gave_up_is_not_started_again() {
    let mut cluster = stuck(2, 3, None, &["node2"], Stage::ReadBoth);
    let removal = AdminCommand::RemoveNodes { names: vec!["node2".to_owned()], force: true };
    let mut job = cluster.start_admin(removal).unwrap();
    while cluster.world_view().topology.stage() == Some(Stage::ReadBoth) {
        assert!(cluster.step());
        assert!(job.poll(&mut cluster).is_pending());
    }
    assert!(matches!(cluster.restart("node2"), Err(Error::NodeGivenUp { .. })));
}

/// The leader takes it for dead, and would remove it with all the writes that only it has.
#[test]
fn running_node_is_not_removed_by_force() {
    let mut cluster = cluster_of(4, with_replicas(3, 5));
    let sides = [vec!["node4".to_owned()], ["node1", "node2", "node3"].map(str::to_owned).into()];
    cluster.partition(&sides).unwrap();
    cluster.advance(Duration::from_secs(10));
    let error = cluster.force_remove_node("node4").unwrap_err();
    assert!(matches!(error, Error::LeavingNodeUnheard { .. }), "{error}");
    assert_eq!(cluster.members().len(), 4);
}

#[test]
fn dead_nodes_are_removed_together() {
    for (nodes, of, dead) in
        [(5, 3, [1, 2].as_slice()), (4, 2, &[2, 3]), (5, 3, &[1, 3, 4]), (3, 3, &[1, 3])]
    {
        let mut cluster = cluster_of(nodes, with_replicas(of, 5));
        fill(&mut cluster, 80);
        let names = killed(&mut cluster, dead);
        let left = cluster.inspect().count();

        let report = cluster.force_remove_nodes(&names).unwrap();
        assert_eq!(report.nodes, names);
        assert_eq!(
            (report.transferred, report.between_others),
            (report.minimum, Some(0)),
            "{dead:?}"
        );
        assert_eq!(report.lost_keys, Some(80 - left), "{dead:?}");
        assert_eq!(report.lost.len() as u64, (80 - left).min(10));

        assert_eq!(cluster.inspect().count(), left);
        assert_eq!(cluster.inspect().nodes().len(), nodes as usize - dead.len());
        assert_sound(&mut cluster);

        // It takes writes again, at the level that too many dead nodes refused.
        fill(&mut cluster, 80);
        assert_filled(&mut cluster, 80);
        assert_sound(&mut cluster);
    }
}

#[test]
fn error_names_other_dead_nodes() {
    let mut cluster = cluster_of(5, with_replicas(3, 9));
    fill(&mut cluster, 60);
    let both = killed(&mut cluster, &[1, 2]);
    let error = run_line(&mut cluster, "removenode node1 --force").unwrap_err();
    let way_out = "run `restart node2`, or, if every node that is down is lost for good, \
                   `removenode node1 node2 --force`";
    assert!(error.to_string().ends_with(way_out), "{error}");
    assert_eq!(error.code.unwrap(), "KV-E136");
    assert_eq!(
        hint_of(&mut cluster, "removenode node2 --force"),
        way_out.replace("restart node2", "restart node1")
    );
    assert_eq!(cluster.inspect().nodes().len(), 5);
    cluster.force_remove_nodes(&both).unwrap();
    assert_sound(&mut cluster);
}

#[test]
fn error_names_a_whole_lost_majority() {
    let mut cluster = cluster_of(5, with_replicas(3, 9));
    killed(&mut cluster, &[1, 2, 3]);
    let hint = hint_of(&mut cluster, "removenode node1 --force");
    assert!(hint.ends_with("`removenode node1 node2 node3 --force`"), "{hint}");
}

/// Several nodes can be removed together only by force, and only if they are down. At least one
/// node must remain.
#[test]
fn batch_removal_rejects_invalid_node_sets() {
    let mut cluster = cluster_of(4, with_replicas(3, 3));
    fill(&mut cluster, 20);
    let mut names = killed(&mut cluster, &[1, 2]);
    let code = |result: Result<_, Error>| result.map(|_: RingChangeReport| ()).unwrap_err().code();
    let unforced = AdminCommand::RemoveNodes { names: names.clone(), force: false };
    assert_eq!(cluster.start_admin(unforced).err().unwrap().code(), "KV-E136");

    names.push("node3".to_owned());
    let error = cluster.force_remove_nodes(&names).unwrap_err();
    assert!(error.to_string().contains("node3 is up"), "{error}");
    let steps = cluster.inspect().plan_removals(&names).unwrap();
    assert_eq!(steps.iter().map(|step| step.is_forced).collect::<Vec<_>>(), [true, false]);
    assert_eq!(code(cluster.force_remove_nodes(&["node1", "node9"])), "KV-E133");

    names.extend(["node4".to_owned()]);
    cluster.kill("node3").unwrap();
    cluster.kill("node4").unwrap();
    assert_eq!(code(cluster.force_remove_nodes(&names)), "KV-E136");
    assert_eq!(cluster.inspect().plan_removals(&names).unwrap_err().code(), "KV-E136");

    cluster.restart("node3").unwrap();
    assert_eq!(code(cluster.force_remove_nodes(&names)), "KV-E136");

    // The same name twice is one node.
    let report = cluster.force_remove_nodes(&["node4", "node2", "node1", "node2"]).unwrap();
    assert_eq!(report.nodes, ["node1", "node2", "node4"]);
    assert_eq!(cluster.force_remove_node("node3").unwrap_err().code(), "KV-E302");
    assert_sound(&mut cluster);
}

#[test]
fn plan_matches_forced_removal() {
    let mut cluster = cluster_of(6, with_replicas(3, 8));
    fill(&mut cluster, 100);
    let names = killed(&mut cluster, &[2, 5]);
    let plan = cluster.inspect().plan_removals(&names).unwrap().remove(0);
    assert!(plan.is_forced);
    assert!(!plan.joins);

    let report = cluster.force_remove_nodes(&names).unwrap();
    let figures = |report: &RingChangeReport| {
        (
            report.moved_keys,
            report.copied,
            report.minimum,
            report.modulo_moved,
            report.tokens,
            report.fair_share.to_bits(),
        )
    };

    assert_eq!(figures(&plan.change), figures(&report));
    assert_eq!(plan.members.iter().filter(|member| member.status.name() == "leaving").count(), 2);
    assert!((report.fair_share - 1.0 / 3.0).abs() < 1e-9);
}

/// Writes at quorum while nodes are killed and restarted, and then removes the dead nodes. A quorum
/// read must return the newest version that any survivor had.
#[test]
#[ignore = "slow"]
fn forced_removal_keeps_survivors_newest_versions() {
    for seed in 1..=40 {
        let mut rng = Rng::from_seed(seed);
        let (nodes, of) = (3 + rng.below(5), 1 + rng.below(5));
        let mut cluster = cluster_of(nodes as u32, with_replicas(of as u8, seed));
        let mut down: Vec<u64> = Vec::new();
        let mut puts: Vec<(String, u64, Vec<_>)> = Vec::new();

        for step in 0..60 {
            let node = 1 + rng.below(nodes);
            let name = format!("node{node}");
            match rng.below(12) {
                0 | 1 if down.len() as u64 + 1 < nodes && !down.contains(&node) => {
                    cluster.kill(&name).unwrap();
                    down.push(node);
                }
                2 if down.contains(&node) => {
                    cluster.restart(&name).unwrap();
                    down.retain(|other| *other != node);
                }
                _ => {
                    let key = format!("key{}", rng.below(25));
                    // Without a quorum it is refused, or may be stored in part.
                    let put = cluster.put(key.as_bytes(), step.to_string(), &at(Level::Quorum));
                    puts.extend(put.map(|report| (key, step, report.acks)));
                }
            }
        }

        cluster.advance(Duration::SECOND);
        if down.is_empty() {
            continue;
        }

        down.sort_unstable();
        let names: Vec<String> = down.iter().map(|node| format!("node{node}")).collect();
        let held = cluster.inspect().keys(None).unwrap();
        // The last put of each key that a survivor confirmed; a later one may have reached it after
        // the answer.
        puts.retain(|(_, _, acks)| acks.iter().any(|node| !names.contains(&node.to_string())));
        let newest: BTreeMap<String, u64> =
            puts.into_iter().map(|(key, step, _)| (key, step)).collect();

        let report = cluster
            .force_remove_nodes(&names)
            .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert_eq!(report.between_others, Some(0), "seed {seed}");
        for key in &held {
            let read = cluster.get(key, &at(Level::Quorum)).unwrap().value.unwrap();
            let step: u64 = std::str::from_utf8(&read).unwrap().parse().unwrap();
            let least =
                newest.get(&String::from_utf8_lossy(key).into_owned()).copied().unwrap_or(0);
            assert!(
                step >= least,
                "seed {seed}: {step} of {least}, {down:?} of {nodes}, {of} copies"
            );
        }
        assert!(newest.keys().all(|key| held.contains(&key.clone().into_bytes())), "seed {seed}");
        assert_sound(&mut cluster);
    }
}

/// The dead voters may return and elect a leader as before.
#[test]
fn rejected_removal_keeps_voters() {
    type Breaking = fn(&mut Cluster);

    let cases: [(Breaking, &[&str]); 5] = [
        // Two other voters are down too, and may return.
        (|_| (), &["node1"]),
        (
            |cluster| (4..6).for_each(|node| cluster.kill(&format!("node{node}")).unwrap()),
            &["node1"],
        ),
        (|cluster| cluster.pause("node4").unwrap(), &["node1", "node2", "node3"]),
        (
            |cluster| {
                let sides = [vec!["node4".to_owned()], vec!["node5".to_owned()]];
                cluster.partition(&sides).unwrap();
            },
            &["node1", "node2", "node3"],
        ),
        (
            |cluster| {
                cluster.set_disk("node5", Some(DiskFault::Full)).unwrap();
                let one = RequestOptions {
                    level: Some(Level::One),
                    via: Some("node5".into()),
                    ttl: None,
                    cache: CacheMode::Fill,
                };
                (0..9).for_each(|key| drop(cluster.put([key], "x", &one)));
            },
            &["node1", "node2", "node3"],
        ),
    ];

    for (number, (break_more, gone)) in cases.into_iter().enumerate() {
        let mut cluster = cluster_of(5, small(1));
        fill(&mut cluster, 20);
        killed(&mut cluster, &[1, 2, 3]);
        break_more(&mut cluster);

        let refused = cluster.force_remove_nodes(gone).unwrap_err();
        assert_eq!(refused.code(), "KV-E136", "case {number}: {refused}");
        assert_eq!(cluster.inspect().leader().voters.len(), 5, "case {number}");

        cluster.heal(HealScope::All);
        for node in cluster.inspect().nodes().into_iter().filter(|node| node.state != NodeState::Up)
        {
            drop(cluster.kill(&node.id));
            drop(cluster.restart(&node.id));
        }
        cluster.advance(Duration::from_secs(12));
        assert_filled(&mut cluster, 20);
        assert_sound(&mut cluster);
    }
}

/// Its log no longer says that the keys were cleared, and no other node can tell it.
#[test]
fn only_node_that_has_lost_a_clear_needs_a_reopening() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    let config = ClusterConfig { nodes: 1, recover_prefix: true, ..small(5) };
    let open = || Cluster::open(config.clone(), Backing::Disk(Arc::clone(&disk))).unwrap().0;
    let mut cluster = open();
    fill(&mut cluster, 10);
    cluster.clear_data().unwrap();
    cluster.rig().damage_disk("node1", DiskCorruption::Wiped).unwrap();
    let hint = hint_of(&mut cluster, "restart node1");
    assert!(hint.ends_with("open the directory again with `--recover prefix`"), "{hint}");
    drop(cluster);

    let mut cluster = open();
    fill(&mut cluster, 10);
    assert_filled(&mut cluster, 10);
}

/// No node notices the backup, because node2 has restarted too. It must tell node1 of the terms
/// that node1 has lost.
#[test]
fn non_voter_corrects_a_leader_that_has_lost_its_terms() {
    let mut cluster = cluster_of(2, with_replicas(3, 5));
    cluster.advance(Duration::SECOND);
    cluster.rig().back_up("node1").unwrap();
    for _ in 0..3 {
        cluster.kill("node1").unwrap();
        cluster.restart("node1").unwrap();
        cluster.advance(Duration::SECOND);
    }

    cluster.kill("node2").unwrap();
    cluster.rig().damage_disk("node1", DiskCorruption::Backup).unwrap();
    cluster.restart("node1").unwrap();
    cluster.restart("node2").unwrap();
    cluster.advance(Duration::from_secs(10));

    assert_eq!(cluster.inspect().leader().known_to, ["node1", "node2"]);
    assert!(cluster.world_view().hosts.term_of(NodeId(1)) > 4);
}

/// The new node has the id of one that has left, and none of its duties.
#[test]
fn only_node_may_forget_a_former_member() {
    let mut cluster = cluster_of(1, ClusterConfig { recover_prefix: true, ..small(5) });
    cluster.add_node("node2", 1.0).unwrap();
    fill(&mut cluster, 10);
    cluster.advance(Duration::from_secs(2));
    cluster.remove_node("node2").unwrap();
    cluster.rig().damage_disk("node1", DiskCorruption::Wiped).unwrap();
    cluster.restart("node1").unwrap();
    cluster.add_node("node3", 1.0).unwrap();
    assert!(cluster.world_view().hosts.ids().eq(&[NodeId(1), NodeId(2)]));
    assert_sound(&mut cluster);
}

/// A quorum write is on two replicas. One is removed, and the other cannot give its copy, because
/// it is down or cannot read. Without that copy, the new replicas would form a quorum that lacks
/// the write.
#[test]
fn forced_removal_needs_a_survivor_of_every_quorum_write() {
    for is_down in [true, false] {
        let config = ClusterConfig { vnodes: 1, cache_entries: 0, ..with_replicas(3, 1) };
        let mut cluster = cluster_of(7, config);
        // The node before the dead one gains no range, so the removal needs it only as a donor.
        let [holder, dead, stale] = cluster.locate("key").unwrap().replicas.try_into().unwrap();
        cluster.kill(&stale).unwrap();
        cluster.put("key", "value", &via(&dead, Level::Quorum)).unwrap();
        cluster.kill(&dead).unwrap();
        cluster.restart(&stale).unwrap();
        if is_down {
            cluster.kill(&holder).unwrap();
        } else {
            cluster.rig().fail_disk(&holder, DiskFailure::Reads).unwrap();
        }

        let error = cluster.force_remove_node(&dead).unwrap_err();
        assert!(error.to_string().contains(&holder), "{error}");
        let read = cluster.get("key", &via(&stale, Level::Quorum));
        assert!(read.is_err(), "{read:?}");

        cluster.heal(HealScope::Disk);
        drop(cluster.restart(&holder));
        assert!(cluster.force_remove_node(&dead).unwrap().lost.is_empty());
        let read = cluster.get("key", &via(&stale, Level::Quorum)).unwrap();
        assert_eq!(read.value.as_deref(), Some(&b"value"[..]));
        assert_sound(&mut cluster);
    }
}
