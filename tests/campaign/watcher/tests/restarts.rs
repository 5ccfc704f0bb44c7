//! A node restarts with another state than it has promised.

use kvsim_core::protocol::message::Reply;
use kvsim_sim::world::observation::Crash;

use super::*;

fn two_nodes() -> Cluster {
    let config = ClusterConfig { nodes: 2, vnodes: 4, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.watch(true);
    cluster.put("a", "1", &RequestOptions::default()).unwrap();
    cluster.advance(Duration::from_millis(200));
    cluster
}

/// Shows the watcher a crash of A, calls `meanwhile`, and shows it a start. Returns its findings.
fn restart(cluster: &mut Cluster, meanwhile: impl FnOnce(&WorldView)) -> String {
    with_watcher(cluster, |watcher, world| {
        world.hosts.store(A).unwrap().sync().unwrap();
        watcher.note_stored_state(world, A, Crash::Kill);
        meanwhile(world);
        watcher.check_recovered_state(world, A);
        take_findings(watcher, world).join("\n")
    })
}

#[test]
fn detects_changed_state() {
    let cluster = &mut two_nodes();
    assert_eq!(restart(cluster, |_| {}), "");
    let found = restart(cluster, |world| {
        let store = world.hosts.store(A).unwrap();
        store.promise(store.epoch(), &[TokenRange::ALL], world.newest_version()).unwrap();
        store.sync().unwrap();
    });
    assert!(found.contains("other floors or promises"), "{found}");
    let found = restart(cluster, |world| {
        let store = world.hosts.store(A).unwrap();
        store.discard(store.epoch(), &[TokenRange::ALL]).unwrap();
    });
    assert!(found.contains("another entry of a"), "{found}");
}

#[test]
fn detects_forgotten_vote() {
    let cluster = &mut two_nodes();
    let vote = Body::Agent(AgentMessage::Election(ElectionMessage::VoteAnswer {
        term: 99,
        granted: true,
    }));
    with_watcher(cluster, |watcher, _| {
        watcher.promises.entry(A).or_default().on_sent(&envelope(A, B, vote))
    });
    assert!(restart(cluster, |_| {}).contains("its vote of term 99"));
}

#[test]
fn detects_forgotten_bounds() {
    let (epoch, version) = (Epoch(1), Version { time: Time(5), ..Version::ZERO });
    let requests = [
        (
            Request::Promise { epoch, ranges: [TokenRange::ALL].into(), version },
            "the confirmed floor",
        ),
        (
            Request::Prepare { epoch, key: Key::new("b").unwrap(), ballot: version },
            "the confirmed ballot",
        ),
    ];

    for (request, expected) in requests {
        let cluster = &mut two_nodes();
        with_watcher(cluster, |watcher, _| {
            let promises = watcher.promises.entry(A).or_default();
            promises.on_request(&envelope(B, A, Body::Request(request.clone())), &request);
            promises.on_sent(&envelope(A, B, Body::Answer(Ok(Reply::Done))));
        });
        assert!(restart(cluster, |_| {}).contains(expected), "{expected}");
    }
}

#[test]
fn clear_stands_for_a_lower_promise() {
    let cluster = &mut two_nodes();
    cluster.clear_data().unwrap();
    cluster.advance(Duration::SECOND);
    let (epoch, version) =
        (cluster.world_view().topology.epoch(), Version { time: Time(5), ..Version::ZERO });
    let request = Request::Promise { epoch, ranges: [TokenRange::ALL].into(), version };
    with_watcher(cluster, |watcher, _| {
        let promises = watcher.promises.entry(A).or_default();
        promises.on_request(&envelope(B, A, Body::Request(request.clone())), &request);
        promises.on_sent(&envelope(A, B, Body::Answer(Ok(Reply::Done))));
    });
    assert_eq!(restart(cluster, |_| {}), "");
}
