use super::*;
use crate::cluster::{Backing, ClientsOptions, ClusterConfig};

fn busy_cluster(branch: Option<Branch>) -> Cluster {
    let config = ClusterConfig { nodes: 3, vnodes: 4, table_shards: 1, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    branch.into_iter().for_each(|branch| cluster.start_branch(branch));
    cluster.start_clients(ClientsOptions { clients: 2, reads: 0.5, duration: Time::SECOND, level: None }).unwrap();
    cluster.advance(Time(10_000));
    cluster
}

#[test]
fn a_fork_changes_nothing_before_its_moment() {
    let fork = |moment| Some(Branch::at(Fork { moment, streams: RngStreams::new(9) }));
    let (end, hash) = (busy_cluster(Some(Branch::default())).into_branch().moments, busy_cluster(None).event_hash());
    assert_eq!(busy_cluster(fork(end)).event_hash(), hash);
    assert_ne!(busy_cluster(fork(end / 2)).event_hash(), hash);
}

/// It searches the debug output, so that it finds a generator that is added later.
#[test]
fn a_fork_replaces_every_generator() {
    let generators = |cluster: &Cluster| -> Vec<String> {
        let text = format!("{cluster:?}");
        let parts = ["Rng { state", "Streams { seed"].into_iter().flat_map(|name| text.split(name).skip(1));
        parts.map(|rest| rest.split('}').next().unwrap().to_owned()).collect()
    };
    let mut cluster = busy_cluster(None);
    let before = generators(&cluster);
    cluster.reseed(RngStreams::new(9));
    assert!(before.len() >= 12, "{before:?}");
    assert!(generators(&cluster).iter().all(|state| !before.contains(state)));
}
