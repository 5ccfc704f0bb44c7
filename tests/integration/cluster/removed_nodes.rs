//! A node that has left the ring still finishes the requests of its clients.

use kvsim::Level;
use kvsim_core::types::NodeId;
use kvsim_sim::cluster::ClusterConfig;

use super::{at, play_until, running, via};

/// The member's log does not say when the node has left.
#[test]
fn restarted_member_serves_removed_coordinator() {
    let mut cluster = running(2, ClusterConfig::default());
    cluster.put("read", "value", &at(Level::All)).unwrap();

    // The first messages are lost, so the requests wait for their retries.
    cluster.partition(&[vec!["node1"], vec!["node2"]]).unwrap();
    let options = via("node1", Level::Quorum);
    let requests = [
        cluster.start_get("read", &options).unwrap(),
        cluster.start_put("written", "value", &options).unwrap(),
        cluster.start_delete("deleted", &options).unwrap(),
    ];
    cluster.advance(cluster.config().hedge.unwrap() * 2);
    cluster.heal(kvsim::simulator::HealScope::Network);

    cluster.start_remove_node("node1").unwrap();
    play_until(&mut cluster, |world| {
        let replica = world.hosts.process(NodeId(2)).unwrap().replica();
        replica.topology().has_removed(NodeId(1)) && replica.has_synced_epoch()
    });
    cluster.kill("node2").unwrap();
    drop(cluster.without_waiting(|cluster| cluster.restart("node2")));

    for request in requests {
        assert!(cluster.world_view().client(request).is_some(), "it has ended too early");
    }
    for request in requests {
        cluster.wait(request).unwrap();
    }
    assert_eq!(cluster.check().violations, []);
}
