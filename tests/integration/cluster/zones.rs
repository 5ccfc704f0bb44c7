//! The voters stay spread over the zones while nodes join, leave and fail.

use std::sync::Arc;

use kvsim_core::storage::disk::MemoryDisk;

use super::workload::assert_sound;
use super::*;

fn config(layout: &str, nodes: usize, seed: u64) -> ClusterConfig {
    ClusterConfig { nodes, zones: layout.parse().unwrap(), ..small(seed) }
}

fn run(cluster: &mut Cluster, lines: &[&str]) {
    for line in lines {
        run_line(cluster, line).unwrap();
    }
}

fn voters(cluster: &Cluster) -> Vec<u32> {
    cluster.world_view().topology.record().voters.iter().map(|voter| voter.0).collect()
}

/// Checks that the cluster has a leader and all its `keys` while each zone in turn is down.
#[track_caller]
fn assert_survives_each_zone(cluster: &mut Cluster, keys: u64) {
    for zone in ["a", "b", "c"] {
        run(cluster, &[&format!("kill zone:{zone}"), "advance 10s"]);
        assert!(cluster.inspect().leader().leader.is_some(), "without zone {zone}");
        assert_filled(cluster, keys);
        run(cluster, &[&format!("restart zone:{zone}"), "advance 10s"]);
    }
    assert_sound(cluster);
}

#[test]
fn founders_survive_each_zone() {
    let mut cluster = cluster_of(0, config("3,3,3", 9, 1));
    assert_eq!(voters(&cluster), [1, 2, 4, 5, 7]);
    fill(&mut cluster, 20);
    assert_survives_each_zone(&mut cluster, 20);
    assert_eq!(voters(&cluster), [1, 2, 4, 5, 7], "an outage must not move the seats");
}

/// The first five nodes are all in zone a. The seed decides which of them succeeds node1 as leader.
#[test]
fn joins_swap_voters_and_even_the_leader() {
    let mut leaders_swapped = 0;
    for seed in 1..=6 {
        let mut cluster = cluster_of(5, small(seed));
        fill(&mut cluster, 20);
        run(&mut cluster, &["kill node1", "advance 5s", "restart node1", "advance 5s"]);

        for join in ["node6 --zone b", "node7 --zone c", "node8 --zone b"] {
            let leader = cluster.inspect().leader().leader.unwrap();
            run(&mut cluster, &[&format!("addnode {join}"), "advance 5s"]);
            let after = cluster.inspect().leader();
            leaders_swapped += usize::from(after.voters.iter().all(|voter| voter.id != leader));
        }
        assert_eq!(voters(&cluster), [1, 2, 6, 7, 8], "seed {seed}");
        assert_survives_each_zone(&mut cluster, 20);
    }
    assert!(leaders_swapped > 0);
}

#[test]
fn forced_removal_keeps_voters_spread() {
    // The second removal takes the majority of the voters, so a survivor appoints new ones.
    for (dead, expected) in
        [(&["node8"][..], [1, 2, 5, 6, 9]), (&["node1", "node5", "node8"], [2, 3, 6, 7, 9])]
    {
        let mut cluster = cluster_of(0, config("4,3,2", 9, 1));
        for node in dead {
            cluster.kill(node).unwrap();
        }
        cluster.force_remove_nodes(dead).unwrap();
        assert_eq!(voters(&cluster), expected, "without {dead:?}");
        fill(&mut cluster, 20);
        assert_survives_each_zone(&mut cluster, 20);
    }
}

/// The only spare node of zone b dies while a voter of that zone leaves, so zone a gets the seat.
#[test]
fn reopened_cluster_spreads_its_voters() {
    let disk = Arc::new(MemoryDisk::new());
    let backing = || Backing::Disk(disk.clone());
    let mut cluster = cluster_on(0, config("3,3,1", 7, 1), backing());
    run(&mut cluster, &["kill node6 --at retiring", "removenode node4"]);
    assert_eq!(voters(&cluster), [1, 2, 3, 5, 7]);
    drop(cluster);

    let (mut cluster, _) = Cluster::open(small(1), backing()).unwrap();
    cluster.watch(true);
    cluster.advance(Duration::from_secs(10));
    assert_eq!(voters(&cluster), [1, 2, 5, 6, 7]);
    fill(&mut cluster, 20);
    assert_survives_each_zone(&mut cluster, 20);
}
