//! The checks on lost copies, each shown a loss that no fault explains.

use super::*;

#[test]
fn detects_read_that_misses_an_overlapping_write() {
    let findings = |write: Level| {
        let config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.watch(true);
        cluster.put("a", "1", &RequestOptions::default().level(write)).unwrap();
        cluster.advance(Duration::SECOND);

        for node in [A, B, NodeId(3)] {
            discard_all(&cluster, node);
        }
        cluster.get("a", &RequestOptions::default().level(Level::One)).unwrap();
        caught(&cluster).iter().filter(|invariant| **invariant == "KV-3").count()
    };
    assert_eq!(findings(Level::All), 1);
    assert_eq!(findings(Level::Quorum), 0, "two and one need not overlap");
}

#[test]
fn forced_removal_excuses_no_copy_of_a_survivor() {
    let findings = |named: &[NodeId]| {
        let mut cluster = cluster();
        // Every key has two confirmed copies, and the survivors are shown to have none.
        with_watcher(&mut cluster, |watcher, world| {
            watcher.on_forced_removal(world, named, &BTreeMap::new());
            take_findings(watcher, world).len()
        })
    };
    assert_eq!(findings(&[A]), 1, "it once had every key, but so had another");
    assert_eq!(findings(&[NodeId(3)]), 1, "it never had some keys");
    assert_eq!(findings(&[A, B, NodeId(3)]), 0);
}

#[test]
fn floor_excuses_only_keys_of_its_range() {
    let mut cluster = cluster();
    let [inside, outside] = ["inside", "outside"].map(|name| Key::new(name).unwrap());
    let version = Version { time: cluster.now() + Duration::SECOND, ..Version::ZERO };
    with_watcher(&mut cluster, |watcher, world| {
        let ranges = [TokenRange::single(inside.token())].into();
        let promise = Request::Promise { epoch: world.topology.epoch(), ranges, version };
        watcher.before_request(world, A, &promise);
        assert!(watcher.is_below_floor(world, &inside, version));
        assert!(!watcher.is_below_floor(world, &outside, version));
    });
}
