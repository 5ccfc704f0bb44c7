//! The commands that remove the [`Obstacles`] of a simulated cluster.
//!
//! Virtual time stands still at the prompt and the disks are simulated, so the advice for real
//! nodes ("wait", "check the disk") would not help. A parameter `names` holds the names of
//! the nodes that the error is about, such as the replicas that did not respond.

use kvsim_core::types::Duration;
use kvsim_sim::api::{NodeObstacles, Obstacles};

use super::suggest;

/// The virtual time that a hint gives the nodes to catch up, after their disk I/O.
const CATCH_UP_SECONDS: u64 = 10;
/// A hint suggests a timeout this many times the current one.
const TIMEOUT_FACTOR: u64 = 5;

/// Returns the commands that end the faults of the named nodes. There may be none.
pub(super) fn end_faults(obstacles: &Obstacles, names: &[String]) -> Vec<String> {
    let nodes = named(obstacles, names);
    let mut commands = Vec::new();

    // Heal first, because a restart needs a working disk, and waits for the other nodes.
    if nodes.iter().any(|node| node.has_disk_fault) {
        commands.push("heal disk".to_owned());
    }
    if nodes.iter().any(|node| node.is_partitioned) {
        commands.push("heal network".to_owned());
    }

    for node in &nodes {
        let name = &node.name;
        if node.is_slow {
            commands.push(format!("slow {name} 1x"));
        }
        if node.is_paused {
            commands.push(format!("resume {name}"));
        }
        if (node.is_down || node.has_failed_wal) && !node.is_given_up {
            commands.push(format!("restart {name}"));
        }
    }

    // A forced removal has given up on these nodes, so they must not restart. Finish the removal.
    if nodes.iter().any(|node| node.is_given_up) {
        commands.push(format!("removenode {} --force", given_up(obstacles).join(" ")));
    }

    // Ending a fault does not shorten the I/O that has begun. Wait for it, rounding the time up.
    let io_seconds = seconds_of_disk_io(nodes);
    if io_seconds > 0 {
        commands.push(format!("advance {}s", io_seconds + 1));
    }
    commands
}

/// Returns the commands for a delay that no single node causes. They end everything that can delay
/// running nodes, restart the named ones, and give all of them time to catch up.
pub(super) fn settle(obstacles: &Obstacles, names: &[String]) -> Vec<String> {
    let mut commands = Vec::new();
    if obstacles.has_faults {
        commands.push("heal".to_owned());
    }
    // `heal` only restores the latency of `--latency`, which may itself be too high.
    if obstacles.has_slow_network {
        commands.push("latency 1ms".to_owned());
    }
    if obstacles.is_overloaded {
        commands.push("config capacity off".to_owned());
    }

    for node in obstacles.nodes.iter().filter(|node| !node.is_given_up) {
        // A node whose WAL has failed still gossips, but stores nothing before a restart.
        if node.has_failed_wal || (node.is_down && names.contains(&node.name)) {
            commands.push(format!("restart {}", node.name));
        }
    }
    let seconds = seconds_of_disk_io(&obstacles.nodes) + CATCH_UP_SECONDS;
    commands.push(format!("advance {seconds}s"));
    commands
}

/// Returns the nodes that have lost their votes, if that keeps the voters from electing a leader.
pub(super) fn lost_votes(obstacles: &Obstacles) -> Vec<String> {
    if obstacles.nodes.iter().any(|node| node.is_missing_voter) {
        names_where(obstacles, |node| node.has_lost_vote)
    } else {
        Vec::new()
    }
}

/// Returns the commands that resume the paused voters, if the others lack a majority.
pub(super) fn resume_voters(obstacles: &Obstacles) -> Vec<String> {
    end_faults(obstacles, &names_where(obstacles, |node| node.is_missing_voter && node.is_paused))
}

pub(super) fn given_up(obstacles: &Obstacles) -> Vec<String> {
    names_where(obstacles, |node| node.is_given_up)
}

/// Says how to get a leader if no voter is down.
pub(super) fn await_election(obstacles: &Obstacles) -> String {
    let commands = suggest(&settle(obstacles, &[]));
    if obstacles.nodes.iter().any(|node| node.has_real_disk_failure) {
        format!("check the disk and its free space, then {commands}")
    } else {
        format!("{commands} to let the nodes elect one")
    }
}

pub(super) fn raise_timeout(obstacles: &Obstacles) -> String {
    let seconds = whole_seconds(obstacles.timeout).max(1);
    format!("raise the timeout with `config timeout {}s`", TIMEOUT_FACTOR * seconds)
}

/// Returns true if a forced removal of the named nodes is possible, and is not under way already.
pub(super) fn can_remove(obstacles: &Obstacles, names: &[String]) -> bool {
    let has_survivor = obstacles.nodes.iter().any(|node| !node.is_down);
    has_survivor
        && leaves_member(obstacles, names)
        && named(obstacles, names).iter().all(|node| node.is_down && !node.is_given_up)
}

/// Returns true if a member would remain after a forced removal of the named nodes.
pub(super) fn leaves_member(obstacles: &Obstacles, names: &[String]) -> bool {
    names_where(obstacles, may_stay).iter().any(|member| !names.contains(member))
}

/// Returns a member that may be restarted: `preferred`, unless it is given up.
pub(super) fn restartable_member(obstacles: &Obstacles, preferred: &str) -> Vec<String> {
    let members = names_where(obstacles, may_stay).into_iter();
    members.min_by_key(|name| name != preferred).into_iter().collect()
}

pub(super) fn is_member(obstacles: &Obstacles, name: &str) -> bool {
    obstacles.nodes.iter().any(|node| node.is_member && node.name == name)
}

fn may_stay(node: &NodeObstacles) -> bool {
    node.is_member && !node.is_given_up
}

pub(super) fn has_real_disk_failure(obstacles: &Obstacles, names: &[String]) -> bool {
    named(obstacles, names).iter().any(|node| node.has_real_disk_failure)
}

/// Returns the nodes that are slow, or still busy with I/O from when they were.
pub(super) fn slow_nodes(obstacles: &Obstacles) -> Vec<String> {
    names_where(obstacles, |node| node.is_slow || whole_seconds(node.disk_busy_for) > 0)
}

pub(super) fn missing_voters(obstacles: &Obstacles) -> Vec<String> {
    names_where(obstacles, |node| node.is_missing_voter)
}

fn named<'a>(obstacles: &'a Obstacles, names: &[String]) -> Vec<&'a NodeObstacles> {
    obstacles.nodes.iter().filter(|node| names.contains(&node.name)).collect()
}

fn names_where(obstacles: &Obstacles, is_wanted: fn(&NodeObstacles) -> bool) -> Vec<String> {
    obstacles.nodes.iter().filter(|node| is_wanted(node)).map(|node| node.name.clone()).collect()
}

/// Returns the seconds until all `nodes` have finished their disk I/O, rounded down.
fn seconds_of_disk_io<'a>(nodes: impl IntoIterator<Item = &'a NodeObstacles>) -> u64 {
    nodes.into_iter().map(|node| whole_seconds(node.disk_busy_for)).max().unwrap_or(0)
}

fn whole_seconds(duration: Duration) -> u64 {
    duration.as_micros() / Duration::SECOND.as_micros()
}
