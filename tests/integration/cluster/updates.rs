//! Conditional writes and increments of many clients at once (KV-14).

use std::sync::Arc;

use kvsim::Cluster;
use kvsim::simulator::{Error, OpReport, RequestOptions};
use kvsim_campaign::plan::SeedPlan;
use kvsim_campaign::profile::Profile;
use kvsim_campaign::seed_run::play;
use kvsim_core::storage::disk::MemoryDisk;
use kvsim_core::types::Duration;
use kvsim_sim::api::{Backend, Condition, KeyAction, KeyChange, KeyRequest};
use kvsim_sim::cluster::Backing;

use super::workload::assert_sound;
use super::{cluster_of, cluster_on, small};

const CLIENTS: usize = 16;

fn request(change: KeyChange, via: Option<String>) -> KeyRequest {
    KeyRequest::new(
        b"counter",
        KeyAction::Change(change),
        &RequestOptions { via, ..Default::default() },
    )
    .unwrap()
}

fn counter(cluster: &mut Cluster) -> u64 {
    let value = cluster.get("counter", &RequestOptions::default()).unwrap().value.unwrap();
    str::from_utf8(&value).unwrap().parse().unwrap()
}

/// Lets each client increment the counter again and again for a second. Returns the answers of
/// each.
fn increment(
    cluster: &mut Cluster,
    via: impl Fn(usize) -> Option<String>,
) -> Vec<Vec<Result<OpReport, Error>>> {
    let end = cluster.now() + Duration::SECOND;
    let start = |cluster: &mut Cluster, client| {
        cluster.start(request(KeyChange::Increment(1), via(client))).unwrap()
    };
    let mut pending: Vec<_> = (0..CLIENTS).map(|client| Some(start(cluster, client))).collect();
    let mut answers: Vec<_> = (0..CLIENTS).map(|_| Vec::new()).collect();
    while pending.iter().any(Option::is_some) {
        assert!(cluster.step());
        for client in 0..CLIENTS {
            if let Some(answer) = pending[client].and_then(|id| cluster.clients().poll(id)) {
                answers[client].push(answer);
                pending[client] =
                    if cluster.now() < end { Some(start(cluster, client)) } else { None };
            }
        }
    }
    answers
}

#[test]
fn sixteen_clients_count_exactly() {
    let mut cluster = cluster_of(5, small(1));
    let answers = increment(&mut cluster, |_| None);
    assert!(answers.iter().flatten().all(Result::is_ok));
    let counts: Vec<_> = answers.iter().map(Vec::len).collect();
    assert!(
        counts.iter().all(|count| *count >= 10 && count.abs_diff(counts[0]) <= 1),
        "{counts:?}"
    );
    assert_eq!(counter(&mut cluster), counts.iter().sum::<usize>() as u64);
    assert_sound(&mut cluster);
}

#[test]
fn rival_coordinators_count_no_increment_twice() {
    let mut cluster = cluster_of(5, small(1));
    let answers = increment(&mut cluster, |client| Some(format!("node{}", 1 + client % 5)));
    let count = |is_counted: fn(&Result<OpReport, Error>) -> bool| {
        answers.iter().flatten().filter(|answer| is_counted(answer)).count() as u64
    };
    let (done, unknown) =
        (count(Result::is_ok), count(|answer| answer.as_ref().is_err_and(Error::is_indeterminate)));
    assert!(done > 100, "{done} done, {unknown} indeterminate");
    assert!(done > 2 * unknown, "{done} done, {unknown} indeterminate");
    assert!((done..=done + unknown).contains(&counter(&mut cluster)));
    assert_sound(&mut cluster);
}

#[test]
fn version_outlives_a_refusal_and_a_reopening() {
    let disk = Backing::Disk(Arc::new(MemoryDisk::new()));
    let mut cluster = cluster_on(3, small(1), disk.clone());
    let version =
        cluster.call(request(KeyChange::Increment(5), None)).unwrap().into_written().version;
    let write =
        |condition| request(KeyChange::Write { value: Some(b"9"[..].into()), condition }, None);
    assert!(matches!(cluster.call(write(Condition::Absent)), Err(Error::ConditionFailed { .. })));
    drop(cluster);

    let (mut cluster, _) = Cluster::open(small(1), disk).unwrap();
    cluster.add_node("node4", 1.0).unwrap();
    cluster.call(write(Condition::Version(version))).unwrap();
    assert_eq!((counter(&mut cluster), cluster.inspect().count()), (9, 1));
    assert_sound(&mut cluster);
}

#[test]
#[ignore = "slow"]
fn campaigns_with_updates_are_clean() {
    for seed in 1..=20 {
        assert_eq!(
            play(&SeedPlan::draw(seed, Profile::Updates, None, 300)).violation,
            None,
            "seed {seed}"
        );
    }
}
