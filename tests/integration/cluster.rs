//! Tests of the simulated cluster: ring changes under load, node failures, crashes, reopening and
//! determinism. All run in virtual time. A failing seed can be replayed alone.

mod aborted_joins;
mod basics;
mod cache_misses;
mod capacity;
mod client_keys;
mod clients;
mod clocks;
mod crashes;
mod determinism;
mod disks;
mod dumps;
mod false_positives;
mod faults;
mod forced_removal;
mod growth;
mod hints;
mod hot_keys;
mod inspection;
mod interruptions;
mod last_copies;
mod late_effects;
mod leader_failover;
mod legal_states;
mod long_commands;
mod long_load;
mod lost_votes;
mod node_failures;
mod node_storage;
mod one_command;
mod power_loss;
mod public_api;
mod rare_faults;
mod rebalancing;
mod removed_nodes;
mod repairs;
mod ring_change;
mod time_bounds;
mod transactions;
mod traps;
mod updates;
mod views;
mod workload;
mod zones;

use kvsim::command::{Response, execute, parse, split};
use kvsim::simulator::{Error, RequestOptions};
use kvsim::{Cluster, Level, SyncPolicy};
use kvsim_campaign::watcher::Watch;
use kvsim_core::protocol::ring_change::SILENCE_TIMEOUT;
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::{Duration, NodeId};
use kvsim_sim::api::{AdminCommand, Diagnostic, Fault, KillStage, MessageKind, OpenReport};
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::cluster::{Backing, ClusterConfig, TestOptions, Trap, TrapEffect, TrapEvent};

/// A cluster in memory with node1 to nodeN. Every event is judged.
fn cluster_of(nodes: u32, config: ClusterConfig) -> Cluster {
    cluster_on(nodes, config, Backing::Memory)
}

fn cluster_on(nodes: u32, config: ClusterConfig, backing: Backing) -> Cluster {
    add_nodes(nodes, Cluster::open(config, backing).unwrap())
}

fn cluster_with(nodes: u32, test_options: TestOptions) -> Cluster {
    add_nodes(
        nodes,
        Cluster::open_with(small(1), test_options, Backing::Memory, Default::default()).unwrap(),
    )
}

fn open_segmented(
    segment_bytes: u32,
    config: ClusterConfig,
    backing: Backing,
) -> (Cluster, OpenReport) {
    let test_options = TestOptions { segment_bytes, ..TestOptions::default() };
    Cluster::open_with(config, test_options, backing, Default::default()).unwrap()
}

fn add_nodes(nodes: u32, (mut cluster, opened): (Cluster, OpenReport)) -> Cluster {
    assert!(opened.is_new);
    cluster.watch(true);
    for number in 1..=nodes {
        cluster.add_node(&format!("node{number}"), 1.0).unwrap();
    }
    cluster
}

/// Returns a watched cluster of node1 to nodeN that has a leader.
fn running(nodes: usize, config: ClusterConfig) -> Cluster {
    running_with(nodes, config, TestOptions::default())
}

fn running_with(nodes: usize, config: ClusterConfig, test_options: TestOptions) -> Cluster {
    let config = ClusterConfig { nodes, vnodes: 4, ..config };
    let (mut cluster, _) =
        Cluster::open_with(config, test_options, Backing::Memory, Default::default()).unwrap();
    cluster.watch(true);
    play_until(&mut cluster, |world| world.ready_leader().is_some());
    cluster
}

fn recovering(seed: u64) -> ClusterConfig {
    ClusterConfig {
        seed,
        recover_prefix: true,
        sync: SyncPolicy::Always,
        ..ClusterConfig::default()
    }
}

/// Plays events up to the first after which the condition holds.
#[track_caller]
fn play_until(cluster: &mut Cluster, holds: impl Fn(&WorldView) -> bool) {
    let deadline = cluster.now() + Duration::from_secs(20);
    while !holds(&cluster.world_view()) {
        assert!(cluster.step(), "the situation does not arise");
        assert!(cluster.now() < deadline, "the situation does not arise");
    }
}

fn via(node: &str, level: Level) -> RequestOptions {
    RequestOptions { via: Some(node.to_owned()), ..at(level) }
}

fn stage_on(world: &WorldView, node: u32) -> Option<Stage> {
    world.hosts.topology_at(NodeId(node))?.stage()
}

/// Few tokens, so that rings are quickly made.
fn small(seed: u64) -> ClusterConfig {
    ClusterConfig { seed, vnodes: 16, ..ClusterConfig::default() }
}

fn at(level: Level) -> RequestOptions {
    RequestOptions { level: Some(level), ..RequestOptions::default() }
}

fn kill_at(node: &str, at: KillStage, power_loss: bool) -> Fault {
    Fault::ScheduledKill { node: node.to_owned(), at, power_loss }
}

fn fill(cluster: &mut Cluster, keys: u64) {
    for key in 0..keys {
        cluster.put(format!("key{key}"), format!("value{key}"), &at(Level::All)).unwrap();
    }
}

/// Clears the data, and kills `node` after it has told its newest version. It never confirms the
/// clear, and stays down.
#[track_caller]
fn clear_unknown_to(cluster: &mut Cluster, node: &str) {
    cluster.advance(Duration::SECOND);
    let proposal = TrapEvent::Message(MessageKind::Propose);
    let is_leader = cluster.inspect().leader().leader.as_deref() == Some(node);
    if !is_leader {
        let trap =
            Trap { node: node.to_owned(), event: proposal, nth: 1, effect: TrapEffect::Lose };
        cluster.rig().set_trap(trap).unwrap();
    }

    let before = cluster.world_view().topology.epoch();
    let mut job = cluster.start_admin(AdminCommand::ClearData).unwrap();
    while cluster.world_view().topology.epoch() == before {
        assert!(job.poll(cluster).is_pending());
        cluster.advance(Duration::from_micros(20));
    }
    cluster.kill(node).unwrap();
    cluster.advance(SILENCE_TIMEOUT + Duration::from_secs(3));
    let std::task::Poll::Ready(Err(error)) = job.poll(cluster) else {
        panic!("the job has not failed")
    };
    assert!(matches!(&error, Error::ClearUnconfirmed { label: name } if name == node), "{error}");
    assert!(error.is_indeterminate());
}

#[track_caller]
fn assert_filled(cluster: &mut Cluster, keys: u64) {
    for key in 0..keys {
        let read = cluster.get(format!("key{key}"), &RequestOptions::default()).unwrap();
        assert_eq!(read.value, Some(format!("value{key}").into_bytes().into()));
    }
}

/// Runs one command as the prompt does.
fn run_line(cluster: &mut Cluster, line: &str) -> Result<Response, Diagnostic> {
    let statement = split::statements(line.as_bytes()).unwrap().next().unwrap().unwrap();
    execute(cluster, parse(statement).unwrap().command, &mut |_| {})
        .map_err(|error| error.diagnostic())
}

/// Runs a command that fails, or `leader` without a leader, and returns the prompt's hint.
fn hint_of(cluster: &mut Cluster, line: &str) -> String {
    match run_line(cluster, line) {
        Ok(Response::Leader { hint, .. }) => hint.unwrap(),
        Ok(response) => panic!("{line} has succeeded: {response:?}"),
        Err(error) => error.hint.unwrap(),
    }
}
