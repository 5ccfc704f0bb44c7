//! Tests admin jobs that overlap.

use kvsim_core::types::Duration;
use kvsim_core::types::rng::RngStreams;

use super::job::AdminJob;
use crate::api::{AdminCommand, AdminResult, Error, ErrorCode};
use crate::cluster::{Backing, Cluster, ClusterConfig};

/// The second job starts after the change of the first has ended, but before the first is polled
/// again.
#[test]
fn overlapping_jobs_get_their_own_results() {
    let pairs = [
        [(AdminCommand::Repair, "repaired"), (AdminCommand::Repair, "repaired")],
        [(add("node6"), "added node6"), (add("node7"), "added node7")],
        [(remove("node5", false), "removed node5"), (add("node6"), "added node6")],
    ];
    for [(first, of_first), (second, of_second)] in pairs {
        let mut cluster = cluster(5, 3);
        let mut first = cluster.start_admin(first).unwrap();
        assert!(first.poll(&mut cluster).is_pending());
        cluster.advance(Duration::from_secs(3));

        let mut second = cluster.start_admin(second).unwrap();
        assert!(second.poll(&mut cluster).is_pending());
        assert_eq!(finish(&mut cluster, vec![first, second]), [of_first, of_second]);
    }
}

#[test]
fn queued_removal_is_revalidated() {
    let mut cluster = cluster(5, 3);
    // Both are valid when they start, because neither has reached the leader.
    let jobs = [(); 2].map(|()| cluster.start_admin(remove("node5", false)).unwrap());
    assert_eq!(
        finish(&mut cluster, jobs.into()),
        ["removed node5", &ErrorCode::UnknownNode.to_string()]
    );
}

#[test]
fn random_overlapping_jobs_all_end() {
    for seed in 0..3 {
        let mut cluster = cluster(4, seed);
        let mut rng = RngStreams::new(seed).stream("jobs");
        let mut jobs = Vec::new();

        for _ in 0..80 {
            let node = format!("node{}", 1 + rng.below(6));
            let command = match rng.below(7) {
                0 => AdminCommand::Repair,
                1 => AdminCommand::ClearData,
                2 => add(&node),
                3 => remove(&node, false),
                4 => remove(&node, true),
                5 => AdminCommand::Restart { name: node },
                _ => {
                    drop(cluster.kill(&node));
                    continue;
                }
            };
            jobs.extend(cluster.start_admin(command));
            jobs.retain_mut(|job| job.poll(&mut cluster).is_pending());
            cluster.advance(Duration::from_micros(rng.below(3) * rng.below(100_000)));
        }

        finish(&mut cluster, jobs);
    }
}

/// Returns a cluster that has elected its leader.
fn cluster(nodes: usize, seed: u64) -> Cluster {
    let config = ClusterConfig { nodes, vnodes: 4, seed, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.advance(Duration::SECOND);
    cluster
}

fn add(name: &str) -> AdminCommand {
    AdminCommand::AddNode { name: name.to_owned(), weight: 1.0, zone: None, via: None }
}

fn remove(name: &str, force: bool) -> AdminCommand {
    AdminCommand::RemoveNodes { names: vec![name.to_owned()], force }
}

/// Plays events until every job has ended, and describes their results.
fn finish(cluster: &mut Cluster, mut jobs: Vec<AdminJob>) -> Vec<String> {
    let deadline = cluster.now() + Duration::from_secs(3_600);
    let mut results = vec![None; jobs.len()];
    loop {
        for (job, result) in
            jobs.iter_mut().zip(&mut results).filter(|(_, result)| result.is_none())
        {
            if let std::task::Poll::Ready(ended) = job.poll(cluster) {
                *result = Some(describe(ended));
            }
        }
        if results.iter().all(Option::is_some) {
            return results.into_iter().flatten().collect();
        }
        assert!(cluster.step(), "a job does not end: {results:?}");
        assert!(cluster.now() < deadline, "a job does not end: {results:?}");
    }
}

fn describe(result: Result<AdminResult, Error>) -> String {
    match result {
        Ok(AdminResult::Added(report)) => format!("added {}", report.nodes.join(" ")),
        Ok(AdminResult::Removed(report)) => format!("removed {}", report.nodes.join(" ")),
        Ok(AdminResult::Repaired(_)) => "repaired".to_owned(),
        Ok(_) => "done".to_owned(),
        Err(error) => error.code().to_string(),
    }
}
