//! Commands that take long with much data report their progress, and can be stopped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvsim::Cluster;
use kvsim::command::grammar::BulkCommand;
use kvsim::command::split::statements;
use kvsim::command::{Command, CommandError, Milestone, Response, execute, parse};
use kvsim::simulator::RequestOptions;
use kvsim_campaign::watcher::Watch;
use kvsim_core::types::Limits;
use kvsim_sim::api::NodeState;
use kvsim_sim::cluster::{ClusterConfig, TestOptions};

use super::{cluster_of, cluster_with};

/// Three nodes with so many keys, and values of so many bytes. A page has one key.
fn filled(keys: u32, bytes: usize) -> Cluster {
    let mut cluster = cluster_with(
        3,
        TestOptions {
            limits: Limits { page_keys: 1, ..Limits::DEFAULT },
            ..TestOptions::default()
        },
    );
    cluster.watch(false);
    for key in 0..keys {
        cluster.put(key.to_string(), vec![b'x'; bytes], &RequestOptions::default()).unwrap();
    }
    cluster
}

fn command(line: &str) -> Command {
    parse(statements(line.as_bytes()).unwrap().next().unwrap().unwrap()).unwrap().command
}

/// Runs a command, and returns the percentages that it reports. `on_report` is called after each.
fn run(
    cluster: &mut Cluster,
    command: Command,
    on_report: impl Fn(),
) -> (Result<Response, CommandError>, Vec<u64>) {
    let mut reports = Vec::new();
    let result = execute(cluster, command, &mut |milestone| {
        reports.push(match milestone {
            Milestone::Percent(percent) => percent.into(),
            Milestone::Dumped(done, all) => 100 * done / all,
            other => panic!("{other:?}"),
        });
        on_report();
    });
    (result, reports)
}

#[test]
fn check_reports_each_log_and_stops() {
    let mut cluster = filled(2, 1 << 20);
    let (result, reports) = run(&mut cluster, command("check"), || {});
    assert!(result.unwrap().ok());
    assert_eq!(reports, [0, 14, 28, 42, 57, 71, 85]);

    let interrupt = Arc::new(AtomicBool::new(false));
    cluster.session().set_interrupt(Arc::clone(&interrupt));
    let (result, reports) =
        run(&mut cluster, command("check"), || interrupt.store(true, Ordering::Relaxed));
    assert!(result.unwrap_err().to_string().contains("`check` stopped without a result"));
    assert_eq!(reports, [0]);
}

#[test]
fn join_and_dump_report_progress() {
    let mut cluster = filled(2_500, 1);
    let (result, reports) = run(&mut cluster, command("addnode node4"), || {});
    assert!(result.is_ok(), "{reports:?}");
    assert!(reports.is_sorted(), "{reports:?}");
    assert!(reports.first() < reports.last(), "{reports:?}");

    let directory = tempfile::tempdir().unwrap();
    let dump = Command::Bulk(BulkCommand::Dump {
        path: directory.path().join("all.tsv"),
        format: None,
        options: RequestOptions::default(),
    });
    assert_eq!(run(&mut cluster, dump, || {}).1, [80]);
}

#[test]
fn short_commands_report_nothing() {
    let mut cluster = filled(10, 1);
    for line in ["check", "addnode node4", "repair"] {
        assert_eq!(run(&mut cluster, command(line), || {}).1, [0; 0], "{line}");
    }
}

#[test]
fn commands_that_list_all_keys_stop() {
    let mut cluster = filled(10, 1);
    let interrupt = Arc::new(AtomicBool::new(false));
    cluster.session().set_interrupt(Arc::clone(&interrupt));
    for line in
        ["keys", "keys node1", "count", "show", "stats", "nodes", "balance", "plan addnode node4"]
    {
        interrupt.store(true, Ordering::Relaxed);
        let error = run(&mut cluster, command(line), || {}).0.unwrap_err();
        assert!(matches!(error, CommandError::Stopped { .. }), "{line}: {error}");
        interrupt.store(false, Ordering::Relaxed);
        assert!(run(&mut cluster, command(line), || {}).0.is_ok(), "{line}");
    }
}

/// Without an event, the command needs no place among those that `back` replays.
#[test]
fn stopped_restart_changes_nothing() {
    let mut cluster = cluster_of(1, ClusterConfig::default());
    cluster.watch(false);
    execute(&mut cluster, command("fill 10100"), &mut |_| {}).unwrap();
    cluster.kill("node1").unwrap();
    let hash = cluster.inspect().event_hash();

    let interrupt = Arc::new(AtomicBool::new(true));
    cluster.session().set_interrupt(Arc::clone(&interrupt));
    let error = run(&mut cluster, command("restart node1"), || {}).0.unwrap_err();
    assert!(error.to_string().contains("the command stopped; nothing was changed"), "{error}");
    assert_eq!(
        (cluster.inspect().nodes()[0].state, cluster.inspect().event_hash()),
        (NodeState::Down, hash)
    );

    interrupt.store(false, Ordering::Relaxed);
    cluster.restart("node1").unwrap();
    assert_eq!(cluster.inspect().count(), 10_100);
}
