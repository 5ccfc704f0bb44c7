//! The checks of answers get answers that no node has given.

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Duration, Key, KeyWrite, Level, NodeId, Time, Transaction, Version};

use crate::api::{Backend, KeyRequest, RequestOptions};
use crate::cluster::{Backing, Cluster, ClusterConfig};

const A: NodeId = NodeId(1);

fn cluster() -> Cluster {
    Cluster::open(
        ClusterConfig { nodes: 3, vnodes: 16, ..ClusterConfig::default() },
        Backing::Memory,
    )
    .unwrap()
    .0
}

/// The invariants that were found violated as it happened.
fn caught(cluster: &Cluster) -> Vec<&str> {
    cluster
        .observers
        .checkers
        .violations
        .iter()
        .map(|violation| violation.invariant.name())
        .collect()
}

#[test]
fn detects_stale_quorum_read() {
    let mut cluster = cluster();
    cluster.advance(Duration::SECOND);
    cluster.put("3", "value", &RequestOptions::default()).unwrap();
    let key = Key::new(&b"3"[..]).unwrap();
    let ask = |cluster: &mut Cluster, found| {
        cluster.observers.checkers.values.on_request(9_999, &key, Level::Quorum);
        cluster.observers.checkers.on_found(
            &cluster.world,
            OperationId(9_999),
            A,
            &key,
            found,
            &|_, _, _| false,
        );
    };

    let held = cluster
        .observers
        .checkers
        .acks
        .get(&key)
        .and_then(|account| account.acked.as_ref())
        .unwrap()
        .version;
    ask(&mut cluster, Some(held));
    assert_eq!(caught(&cluster), Vec::<&str>::new());

    ask(&mut cluster, Some(Version { time: Time(held.time.0 - 1), ..held }));
    ask(&mut cluster, None);
    assert_eq!(caught(&cluster), ["KV-3", "KV-3"]);

    cluster.delete("3", &RequestOptions::default()).unwrap();
    ask(&mut cluster, None);
    assert_eq!(caught(&cluster).len(), 2, "what is deleted need not be found");

    // A read that begins after a deletion and ends after the next put may have come between them.
    cluster.observers.checkers.values.on_request(9_999, &key, Level::Quorum);
    cluster.put("3", "again", &RequestOptions::default()).unwrap();
    cluster.observers.checkers.on_found(
        &cluster.world,
        OperationId(9_999),
        A,
        &key,
        None,
        &|_, _, _| false,
    );
    assert_eq!(caught(&cluster).len(), 2);
}

#[test]
fn commit_under_skew_has_its_true_time() {
    let mut cluster = Cluster::builder().nodes(1).build().unwrap();
    cluster.skew("node1", -3_600_000_000).unwrap();
    cluster.advance(Duration::SECOND);

    let keys = [b"a", b"b"].map(|key| Key::new(key).unwrap());
    let writes =
        keys.iter().map(|key| (key.clone(), KeyWrite::put(b"1"[..].into(), None))).collect();
    let transaction = Transaction { writes, ..Transaction::default() };

    let began = cluster.now();
    cluster
        .call(KeyRequest::transaction(transaction, &RequestOptions::default()).unwrap())
        .unwrap();

    assert!(cluster.observers.checkers.acks.newest(&keys[0]).unwrap().at() > began);
}
