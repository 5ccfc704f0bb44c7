//! `dump` reads by agreement, and by gets where the replicas differ.

use std::io::Read;

use kvsim::Cluster;
use kvsim::command::split::statements;
use kvsim::command::{Response, execute, parse};
use kvsim_sim::api::Inspection;

use super::{cluster_of, small};

/// Runs commands, and returns the response of the last.
fn run(cluster: &mut Cluster, line: &str) -> Response {
    let commands = statements(line.as_bytes()).unwrap().map(|it| parse(it.unwrap()).unwrap());
    commands.map(|it| execute(cluster, it.command, &mut |_| {}).unwrap()).last().unwrap()
}

/// Returns the lines of a dump, and the number of gets that it took.
fn dump(cluster: &mut Cluster, flags: &str) -> (String, u64) {
    let issued = |cluster: &mut Cluster| cluster.stats_report().unwrap().operations.issued;
    let before = issued(cluster);
    let Response::Dumped { lines: Some(mut lines), .. } = run(cluster, &format!("dump - {flags}"))
    else {
        panic!("`dump -` has lines");
    };
    let mut text = String::new();
    lines.read_to_string(&mut text).unwrap();
    (text, issued(cluster) - before)
}

#[test]
fn healthy_dump_takes_no_time_and_no_gets() {
    let mut cluster = cluster_of(5, small(1));
    run(&mut cluster, "fill 600; incr n; begin; put a 1; del key1; commit; advance 1s");
    let now = cluster.now();
    let (lines, gets) = dump(&mut cluster, "");
    assert_eq!((lines.lines().count(), gets, cluster.now()), (601, 0, now));
    assert_eq!(dump(&mut cluster, "--via node2"), (lines, 601));
}

#[test]
fn silent_node_leaves_the_quorum_to_the_others() {
    for fault in ["kill node2", "pause node2", "partition node2"] {
        let mut cluster = cluster_of(3, small(1));
        run(&mut cluster, &format!("fill 50; advance 1s; {fault}"));
        let (lines, gets) = dump(&mut cluster, "");
        assert_eq!((lines.lines().count(), gets), (50, 0), "{fault}");
    }
}

#[test]
fn stale_replica_gets_a_get_that_repairs_it() {
    let mut cluster = cluster_of(3, small(1));
    let miss = "kill node3; put key7 new --via node1; kill node1; restart node3";
    run(&mut cluster, &format!("fill 9; advance 1s; {miss}"));
    let (lines, gets) = dump(&mut cluster, "");
    assert!(lines.contains("key7\tnew\n") && gets == 1, "{gets} gets: {lines}");
    assert_eq!(dump(&mut cluster, ""), (lines, 0));
}
