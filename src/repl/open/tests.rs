use kvsim_sim::cluster::Backing;

use super::*;

fn greeting(nodes: usize, levels: Levels) -> String {
    let (cluster, _) =
        Cluster::open(ClusterConfig { nodes, levels, ..ClusterConfig::default() }, Backing::Memory)
            .unwrap();
    let ids = cluster.members();
    format!("{}\n{}", banner(&cluster, &ids, None).join("\n"), suggestions(&ids))
}

#[test]
fn banner_describes_actual_cluster() {
    let text = greeting(2, Levels { read: Level::One, write: Level::All });
    assert!(text.contains(
        "2 nodes: node1 and node2.\n\
         Each key is stored on 2 nodes. A read waits for 1, and a write for 2."
    ));
    assert!(
        greeting(20, Levels::default()).contains(" and 12 more.\nEach key is stored on 3 nodes.")
    );
    assert!(greeting(0, Levels::default()).contains("Try `addnode node1`."));
}
