//! A `load` that is long enough to have several puts in flight.

use std::sync::Arc;

use kvsim::command::grammar::BulkCommand;
use kvsim::command::response::LoadProgress;
use kvsim::command::split::statements;
use kvsim::command::{Command, CommandError, Milestone, Response, execute, parse};
use kvsim::simulator::RequestOptions;
use kvsim::{Cluster, Duration};
use kvsim_campaign::watcher::Watch;
use kvsim_core::storage::disk::{FaultyDisk, MemoryDisk};
use kvsim_sim::cluster::Backing;

use super::{cluster_on, small};

/// The lines that are sent one at a time.
const SEQUENTIAL: u64 = 10_000;

/// Loads `SEQUENTIAL` lines of one key, and then `rest`. The disk runs full when so many lines are acknowledged.
///
/// Returns the cluster, the time that `rest` took, and the result.
fn load(rest: &str, full_at: u64) -> (Cluster, Duration, Result<LoadProgress, CommandError>) {
    let disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
    let mut cluster = cluster_on(3, small(1), Backing::Disk(disk.clone()));
    cluster.watch(false);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "first\t1\n".repeat(SEQUENTIAL as usize) + rest).unwrap();
    let mut command = parse(statements(b"load file").unwrap().next().unwrap().unwrap()).unwrap().command;
    let Command::Bulk(BulkCommand::Load { path, .. }) = &mut command else { panic!("not a load") };
    *path = file.path().into();

    let mut overlap_began = cluster.now();
    let result = execute(&mut cluster, command, &mut |milestone| {
        match milestone {
            Milestone::Loaded(loaded) if loaded.lines == SEQUENTIAL => overlap_began = overlap_began.plus(loaded.took),
            Milestone::Loaded(loaded) if loaded.lines >= full_at => disk.set_room(Some(0)),
            _ => {}
        }
        Ok(())
    });
    let took = cluster.now().since(overlap_began);
    (cluster, took, result.map(|response| if let Response::Loaded(loaded) = response { loaded } else { panic!() }))
}

fn lines(count: u64) -> String {
    (SEQUENTIAL + 1..=SEQUENTIAL + count).map(|line| format!("{line}\tvalue\n")).collect()
}

#[test]
#[ignore = "slow"]
fn later_puts_overlap() {
    let (cluster, took, result) = load(&lines(1_000), u64::MAX);
    let loaded = result.unwrap();
    assert_eq!((loaded.lines, loaded.keys, cluster.count()), (SEQUENTIAL + 1_000, 1_001, 1_001));
    assert!(took < Duration::from_millis(100), "one at a time they take a second");
    assert!(loaded.took <= cluster.now().since_start(), "latencies that overlap are added up");
}

#[test]
#[ignore = "slow"]
fn failure_names_the_last_line_sent() {
    let (cluster, _, result) = load(&lines(3_000), SEQUENTIAL + 500);
    let error = result.unwrap_err();
    let CommandError::Load { line, last_sent, .. } = error else { panic!("{error}") };
    assert!(error.to_string().contains(&format!("up to line {last_sent} may be written too")), "{error}");

    let keys = cluster.keys(None).unwrap();
    let is_stored = |line: u64| keys.contains(&line.to_string().into_bytes());
    assert!((SEQUENTIAL + 1..line).all(is_stored) && !(last_sent + 1..=SEQUENTIAL + 3_000).any(is_stored));
    assert_eq!(cluster.stats().operations.in_flight, 0);
}

/// One coordinator keeps the puts of a key in order anyway, so the test looks at the virtual time that they take.
#[test]
#[ignore = "slow"]
fn lines_of_one_key_do_not_overlap() {
    let rest: String = (1..=200).map(|number| format!("hot\t{number}\n")).collect();
    let (mut cluster, took, result) = load(&(rest + "no tab\n"), u64::MAX);
    let error = result.unwrap_err().to_string();
    assert!(error.contains("line 10201 has no tab") && error.contains("first 10200 lines are acknowledged"), "{error}");
    assert!(took > Duration::from_millis(100));
    assert_eq!(cluster.get(b"hot", &RequestOptions::default()).unwrap().value.as_deref(), Some(&b"200"[..]));
}
