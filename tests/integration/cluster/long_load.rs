//! A `load` has several puts in flight.

use std::sync::Arc;

use kvsim::Cluster;
use kvsim::command::grammar::BulkCommand;
use kvsim::command::response::LoadReport;
use kvsim::command::split::statements;
use kvsim::command::{Command, CommandError, Milestone, Response, execute, parse};
use kvsim::simulator::RequestOptions;
use kvsim_campaign::watcher::Watch;
use kvsim_core::storage::disk::{FaultyDisk, MemoryDisk};
use kvsim_core::types::Duration;
use kvsim_sim::cluster::Backing;

use super::{cluster_on, small};

/// Loads `lines`. The disk runs full when so many lines are acknowledged.
///
/// Returns the cluster, the time that it took, and the result.
fn load(lines: &str, full_at: u64) -> (Cluster, Duration, Result<LoadReport, CommandError>) {
    let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let mut cluster = cluster_on(3, small(1), Backing::Disk(disk.clone()));
    cluster.watch(false);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, lines).unwrap();
    let mut command =
        parse(statements(b"load file").unwrap().next().unwrap().unwrap()).unwrap().command;
    let Command::Bulk(BulkCommand::Load { path, .. }) = &mut command else { panic!("not a load") };
    *path = file.path().into();

    let began = cluster.now();
    let result = execute(&mut cluster, command, &mut |milestone| {
        if matches!(milestone, Milestone::Loaded(records, _) if records >= full_at) {
            disk.set_room(Some(0));
        }
    });
    let took = cluster.now().since(began);
    (
        cluster,
        took,
        result.map(
            |response| if let Response::Loaded(loaded) = response { loaded } else { panic!() },
        ),
    )
}

fn lines(count: u64) -> String {
    (1..=count).map(|line| format!("{line}\tvalue\n")).collect()
}

#[test]
fn puts_overlap() {
    let (cluster, took, result) = load(&lines(1_000), u64::MAX);
    let loaded = result.unwrap();
    assert_eq!((loaded.lines, loaded.keys, cluster.inspect().count()), (1_000, 1_000, 1_000));
    assert!(took < Duration::from_millis(100), "one at a time they take a second");
    assert!(loaded.took <= cluster.now().since_start(), "latencies that overlap are added up");
}

#[test]
fn failure_names_the_last_line_sent() {
    let (cluster, _, result) = load(&lines(3_000), 500);
    let error = result.unwrap_err();
    let CommandError::Load { line, last_sent, .. } = error else { panic!("{error}") };
    assert!(
        error.to_string().contains(&format!("lines up to {last_sent} may have been loaded")),
        "{error}"
    );

    let keys = cluster.inspect().keys(None).unwrap();
    let is_stored = |line: u64| keys.contains(&line.to_string().into_bytes());
    assert!((1..line).all(is_stored));
    assert!(!(last_sent + 1..=3_000).any(is_stored));
    assert_eq!(cluster.inspect().stats().operations.in_flight, 0);
}

/// One coordinator keeps the puts of a key in order anyway, so the test looks at the virtual time
/// that they take.
#[test]
fn only_the_last_line_of_a_key_is_put() {
    let lines: String = (1..=200).map(|number| format!("hot\t{number}\n")).collect();
    let (mut cluster, took, result) = load(&lines, u64::MAX);
    assert_eq!(result.map(|loaded| (loaded.keys, loaded.lines)).unwrap(), (1, 200));
    assert!(took < Duration::from_millis(10));
    assert_eq!(
        cluster.get("hot", &RequestOptions::default()).unwrap().value.as_deref(),
        Some(&b"200"[..])
    );
}

#[test]
fn puts_of_a_fill_overlap() {
    let mut cluster = cluster_on(3, small(1), Backing::Memory);
    let command = parse(statements(b"fill 100").unwrap().next().unwrap().unwrap()).unwrap().command;
    let filled = execute(&mut cluster, command, &mut |_| {}).unwrap();
    assert!(
        matches!(filled, Response::Filled { took, .. } if took < Duration::from_millis(10)),
        "{filled:?}"
    );
}
