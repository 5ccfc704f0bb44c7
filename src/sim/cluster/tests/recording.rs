//! Compares what a recording says about each moment with what the nodes held at that moment.

use std::collections::BTreeMap;
use std::ops::Range;

use kvsim_core::node::ClientOp;
use kvsim_core::types::{Duration, Entry, Key, KeyWrite, Time, Transaction, Version};

use crate::api::recording::{KeySample, NodeName, RecordedEvent};
use crate::api::{ClientsOptions, DiskFault, Error, Load, RequestOptions};
use crate::cluster::{Backing, Cluster, ClusterConfig};
use crate::record::recorder::logs;
use crate::record::recorder::sample::KeySampler;

/// What the running nodes held before the event with the number `sequence`.
struct Moment {
    sequence: u64,
    nodes: BTreeMap<NodeName, (u64, BTreeMap<Key, Version>)>,
}

struct Session {
    cluster: Cluster,
    moments: Vec<Moment>,
}

impl Session {
    fn new() -> Session {
        let config = ClusterConfig { nodes: 4, vnodes: 4, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.records().start_recording();
        Session { cluster, moments: Vec::new() }
    }

    /// Runs one command of a script.
    fn run<T>(&mut self, command: impl FnOnce(&mut Cluster) -> Result<T, Error>) {
        self.cluster.session().begin_command(None);
        command(&mut self.cluster).unwrap();
        // The answer goes into the transcript, which also counts as the end of a command.
        self.cluster.session().begin_command(None);
        self.look();
    }

    /// Runs a command, and looks between the events that follow it.
    fn run_and_watch<T>(&mut self, command: impl FnOnce(&mut Cluster) -> Result<T, Error>) {
        self.run(command);
        for event in 0..4_000 {
            self.cluster.step();
            if event % 20 == 0 {
                self.look();
            }
        }
    }

    fn look(&mut self) {
        let world = &self.cluster.world;
        let nodes = world.hosts.processes().map(|(node, process)| {
            (
                world.hosts.shared_name(node),
                (process.replica().store().stats().keys, world.hosts.versions_at(node)),
            )
        });
        let sequence = self.cluster.observers.recorder.as_ref().unwrap().sequence();
        self.moments.push(Moment { sequence, nodes: nodes.collect() });
    }

    /// Asserts that each version and each count of the recording was true while it stood, and that
    /// some stood.
    fn assert_true(&self) {
        let recording = self.cluster.inspect().recording("");
        let events = recording.events.iter().filter(|timed| timed.sequence < u64::MAX);
        let mut events = events.peekable();
        let (mut versions, mut counts) = (BTreeMap::new(), BTreeMap::new());
        let mut checked = [0, 0];
        for Moment { sequence, nodes } in &self.moments {
            while let Some(timed) = events.next_if(|timed| timed.sequence < *sequence) {
                match &timed.event {
                    RecordedEvent::Store { node, key, version, .. } => {
                        versions
                            .insert((node, &key.0.0), version.as_ref().map(|version| version.0));
                    }
                    RecordedEvent::Replaced { node, key, version }
                        if versions.get(&(node, &key.0.0))
                            == Some(&version.as_ref().map(|version| version.0)) =>
                    {
                        versions.remove(&(node, &key.0.0));
                    }
                    RecordedEvent::Figures { node, keys, .. } => _ = counts.insert(node, *keys),
                    RecordedEvent::Uncounted { node } => _ = counts.remove(node),
                    _ => {}
                }
            }
            for (&(node, key), version) in &versions {
                let Some((_, held)) = nodes.get(node) else { continue };
                assert_eq!(
                    version.as_ref(),
                    held.get(key),
                    "{key:?} on {node} before event {sequence}"
                );
                checked[0] += 1;
            }
            for (&node, count) in &counts {
                let Some((held, _)) = nodes.get(node) else { continue };
                assert_eq!(count, held, "the copies of {node} before event {sequence}");
                checked[1] += 1;
            }
        }
        assert!(checked[0] > 1_000, "{checked:?}");
        assert!(checked[1] > 20, "{checked:?}");
    }
}

/// Simulated clients use the same keys.
fn key(number: usize) -> Vec<u8> {
    format!("kvsim:client:{number}").into_bytes()
}

fn put(
    cluster: &mut Cluster,
    mut numbers: Range<usize>,
    ttl: Option<Duration>,
) -> Result<(), Error> {
    let options = RequestOptions { ttl: ttl.map(Into::into), ..RequestOptions::default() };
    numbers.try_for_each(|number| cluster.put(key(number), "1", &options).map(drop))
}

fn start_clients(cluster: &mut Cluster, keys: u64) -> Result<(), Error> {
    let usual = ClientsOptions::new(Load::Clients(4));
    cluster.start_clients(ClientsOptions {
        keys,
        reads: 0.2,
        duration: Duration::from_millis(200),
        ..usual
    })?;
    Ok(())
}

#[test]
fn recording_of_a_long_script_is_true_at_each_moment() {
    let mut session = Session::new();
    for number in (0..260).chain(0..260) {
        session.run(|cluster| put(cluster, number..number + 1, None));
    }
    session.assert_true();
}

#[test]
#[ignore = "slow"]
fn recording_is_true_at_each_moment_of_load_faults_and_ring_changes() {
    let mut session = Session::new();
    let delete = |cluster: &mut Cluster, number| {
        cluster.delete(key(number), &RequestOptions::default()).map(drop)
    };
    session.run_and_watch(|cluster| put(cluster, 0..200, None));
    session.run_and_watch(|cluster| start_clients(cluster, 150));
    session.run_and_watch(|cluster| {
        cluster.power_loss("node2").and_then(|()| start_clients(cluster, 150))
    });
    session.run_and_watch(|cluster| (0..100).try_for_each(|number| delete(cluster, number)));
    session.run_and_watch(|cluster| cluster.restart("node2"));
    session.run_and_watch(|cluster| put(cluster, 200..280, Some(Duration::from_secs(1))));
    session.run_and_watch(|cluster| cluster.add_node("node5", 1.0));
    session.run_and_watch(Cluster::repair);
    session.run_and_watch(|cluster| {
        cluster.power_loss("node1").and_then(|()| cluster.restart("node1"))
    });
    session.run_and_watch(|cluster| {
        cluster.remove_node("node3").and_then(|_| cluster.add_node("node3", 1.0))
    });

    // By then the tombstones can go.
    session.cluster.advance(Duration::from_secs(120));
    session.run_and_watch(Cluster::repair);
    session.run_and_watch(|cluster| start_clients(cluster, 10));
    session.run_and_watch(|cluster| cluster.set_disk("node4", Some(DiskFault::Full)));
    session.run_and_watch(|cluster| put(cluster, 0..150, None));
    session.run_and_watch(|cluster| {
        cluster.set_disk("node4", None).and_then(|()| cluster.kill("node4"))
    });
    session.run_and_watch(|cluster| cluster.restart("node4"));
    session.run_and_watch(Cluster::clear_data);
    session.assert_true();
}

#[test]
fn commit_is_left_out_with_the_values_of_its_keys() {
    let [read, written @ ..] = [0, 1, 2].map(|number| Key::new(key(number)).unwrap());
    let writes = written.into_iter().map(|key| (key, KeyWrite::put([1].into(), None))).collect();
    let transaction = Transaction { reads: vec![read.clone()], writes, ..Transaction::default() };
    let is_commit = |event: &RecordedEvent| matches!(event, RecordedEvent::Commit { .. });
    let is_start = |event: &RecordedEvent| {
        matches!(
            event,
            RecordedEvent::Start(start) if start.what == "commit"
        )
    };
    let is_of_read = |event: &&RecordedEvent| {
        matches!(
            event,
            RecordedEvent::Store { key, .. } if key.0.0 == read
        )
    };

    let mut session = Session::new();
    session.run(|cluster| put(cluster, 0..1, None));
    for count in 1..=60 {
        session.run(|cluster| {
            let op = ClientOp::Transaction(transaction.clone().into());
            cluster
                .start_op(read.clone(), op, &RequestOptions::default())
                .and_then(|id| cluster.wait(id))
        });
        let events: Vec<_> = session
            .cluster
            .inspect()
            .recording("")
            .events
            .into_iter()
            .map(|timed| timed.event)
            .collect();

        // The first commit that is shown knows the key that it only reads, and the latest commit is
        // always shown.
        assert!(
            events.iter().take_while(|event| !is_commit(event)).filter(is_of_read).count() >= 3,
            "{count}"
        );
        assert!(events.iter().rposition(is_commit) > events.iter().rposition(is_start), "{count}");
    }

    assert!(session.cluster.observers.recorder.unwrap().typed_keys.complete_from() > 0);
}

#[test]
fn undecodable_ballot_shows_no_term() {
    use kvsim_core::protocol::election::LOST_VOTE;
    use kvsim_core::storage::record::{Record, RecordBody};
    use kvsim_core::types::Epoch;

    use crate::api::LogRecord;

    let (cluster, _) = Cluster::open(ClusterConfig::default(), Backing::Memory).unwrap();
    for (encoded, text) in [(LOST_VOTE, "term and vote lost"), (&[0xff], "unreadable")] {
        let body = RecordBody::Ballot { encoded: encoded.to_vec() };
        let record = Record { sequence: 1, synced: 0, epoch: Epoch(0), body };

        let description = logs::describe(&cluster.world, &record);

        assert_eq!(description, LogRecord::Control(1, "ballot", text.to_owned()));
    }
}

#[test]
fn sample_of_few_keys_is_that_of_all() {
    let (cluster, _) =
        Cluster::open(ClusterConfig { nodes: 1, ..ClusterConfig::default() }, Backing::Memory)
            .unwrap();
    let store = cluster.world.hosts.processes().next().unwrap().1.replica().store();
    let entry = Entry::new(Some([1].into()), Version { time: Time(1), ..Version::ZERO }, None);
    for (numbers, zeros) in [(0..3_000_u32, 1), (3_000..40_000, 5)] {
        numbers.for_each(|number| {
            _ = store.put(store.epoch(), &Key::new(number.to_le_bytes()).unwrap(), &entry)
        });
        let mut sampler = KeySampler::default();
        sampler.reset_from(&cluster.world);

        assert_eq!(sampler.sample.zeros, zeros);
        assert!(sampler.sample == KeySample::new(&cluster.world.stored_keys().keys));
    }
}
