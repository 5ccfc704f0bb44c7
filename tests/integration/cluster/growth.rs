//! Growing from nothing to four nodes and shrinking to one, with clients at every level throughout.

use kvsim::simulator::Error;
use kvsim::{Cluster, Level};
use kvsim_sim::api::AdminResult;
use kvsim_sim::cluster::{Backing, ClusterConfig};

use super::workload::{TestClients, assert_sound};

const ALL: [Level; 5] = [Level::One, Level::Two, Level::Three, Level::Quorum, Level::All];

/// No member, or a level above the members there are: two for `two`, three for `three`.
fn too_few(error: &Error, level: Level) -> bool {
    match error {
        Error::NoNodes => true,
        Error::NoQuorum { needed, .. } => {
            matches!((level, needed), (Level::Two, 2) | (Level::Three, 3))
        }
        _ => false,
    }
}

fn change(cluster: &mut Cluster, clients: &mut TestClients) {
    let done = clients.run(cluster, 1_000_000, |cluster| cluster.inspect().ring_change().is_none());
    assert!(done, "the change makes no end: {:?}", cluster.inspect().ring_change());
    let Some((_, Ok(AdminResult::Added(report) | AdminResult::Removed(report)))) =
        cluster.session().take_ring_change()
    else {
        panic!("the change has not succeeded")
    };
    assert_eq!(report.between_others, Some(0), "{report:?}");
}

/// A request may fail only if the ring has fewer nodes than its consistency level needs.
#[test]
#[ignore = "slow"]
fn scaling_up_and_down_stays_available() {
    for seed in 0..10 {
        let config = ClusterConfig { seed, vnodes: 16, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        let mut clients = TestClients::new(seed, 8, 40, &ALL, too_few);
        clients.run_answers(&mut cluster, 20);

        for name in ["a", "b", "c", "d"] {
            cluster.start_add_node(name, 1.0).unwrap();
            change(&mut cluster, &mut clients);
            assert_sound(&mut cluster);
            clients.run_answers(&mut cluster, 200);
        }

        for name in ["a", "c", "b"] {
            cluster.start_remove_node(name).unwrap();
            change(&mut cluster, &mut clients);
            assert_sound(&mut cluster);
            clients.run_answers(&mut cluster, 200);
        }

        clients.finish(&mut cluster);
        assert_sound(&mut cluster);
        clients.judge();
        assert!(clients.answers["ok"] > 1_000, "{:?}", clients.answers);
        assert!(clients.answers["KV-E201"] > 50, "{:?}", clients.answers);
        assert!(!clients.answers.contains_key("KV-E202"));
        assert_eq!(cluster.inspect().nodes().len(), 1);
    }
}
