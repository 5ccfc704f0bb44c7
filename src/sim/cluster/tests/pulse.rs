//! Tests what a live page gets of the present.

use kvsim_core::types::Duration;

use crate::api::recording::Pulse;
use crate::api::{ClientsOptions, Load};
use crate::cluster::{Backing, Cluster, ClusterConfig};

/// Returns a recorded cluster whose clients read ten keys.
fn with_readers(rate: usize) -> Cluster {
    let config = ClusterConfig { nodes: 4, vnodes: 4, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.records().start_recording();
    let usual = ClientsOptions::new(Load::Rate(rate));
    let duration = Duration::from_secs(3_600);
    cluster.start_clients(ClientsOptions { keys: 10, reads: 1.0, duration, ..usual }).unwrap();
    cluster
}

/// Returns a pulse for each tenth of a second.
fn pulses(cluster: &mut Cluster, seconds: usize) -> Vec<Pulse> {
    cluster.records().take_pulse();
    let tick = |_| {
        cluster.advance(Duration::from_millis(100));
        cluster.records().take_pulse().unwrap()
    };
    (0..10 * seconds).map(tick).collect()
}

fn count(pulses: &[Pulse], what: &str) -> usize {
    pulses.iter().flat_map(|pulse| &pulse.messages).filter(|message| message.what == what).count()
}

#[test]
fn old_session_shows_every_gentle_request() {
    let mut cluster = with_readers(20);
    cluster.advance(Duration::from_secs(600));

    let issued = cluster.world.clients.counts.issued;
    let pulses = pulses(&mut cluster, 2);
    assert_eq!(count(&pulses, "request") as u64, cluster.world.clients.counts.issued - issued);
    assert!(count(&pulses, "response") > 20);
    assert!(count(&pulses, "gossip") > 0);
    for message in pulses.iter().flat_map(|pulse| &pulse.messages) {
        match message.what {
            "request" | "response" => assert!(message.primary.is_some(), "{message:?}"),
            "gossip" => assert!(message.token.is_none(), "{message:?}"),
            _ => {}
        }
    }
}

#[test]
fn heavy_traffic_leaves_room_for_an_election() {
    let mut cluster = with_readers(3_000);
    pulses(&mut cluster, 1);
    cluster.kill("node1").unwrap();

    let pulses = pulses(&mut cluster, 4);
    assert!(pulses.iter().all(|pulse| pulse.messages.len() == Pulse::MAX_MESSAGES));
    assert!(count(&pulses, "vote") > 0);

    let messages = pulses.iter().flat_map(|pulse| &pulse.messages);
    let to_dead: Vec<_> = messages.filter(|sent| sent.to.as_deref() == Some("node1")).collect();
    assert!(!to_dead.is_empty() && to_dead.iter().all(|message| message.fate == "dropped"));

    // Without a capacity, no node is ever busy.
    assert!(pulses.iter().all(|pulse| pulse.loads.is_empty()));
}

#[test]
fn refused_requests_are_seen_and_counted() {
    let mut cluster = with_readers(50);
    cluster.advance(Duration::from_secs(40));
    for node in ["node2", "node3", "node4"] {
        cluster.kill(node).unwrap();
    }
    cluster.advance(Duration::from_secs(10));

    let pulses = pulses(&mut cluster, 1);
    assert!(count(&pulses, "error") > 20);
    assert_eq!(count(&pulses, "request"), count(&pulses, "error"));

    let traffic = cluster.inspect().traffic();
    let (first, last) = (traffic[0], traffic[29]);
    assert_eq!(traffic.len(), 30);
    assert!(first.ok > 20 && first.errors == 0 && first.p99_us.is_some(), "{first:?}");
    assert!(last.ok == 0 && last.errors > 20 && last.p99_us.is_none(), "{last:?}");
}

#[test]
fn pulses_change_neither_run_nor_recording() {
    let (mut watched, mut unwatched) = (with_readers(500), with_readers(500));
    pulses(&mut watched, 2);
    unwatched.advance(Duration::from_secs(2));

    assert_eq!(watched.inspect().event_hash(), unwatched.inspect().event_hash());
    assert!(watched.inspect().recording("").events == unwatched.inspect().recording("").events);
}
