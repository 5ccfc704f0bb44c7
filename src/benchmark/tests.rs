use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use clap::Parser;

use super::*;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    flags: Flags,
}

/// A small run of everything, in the system's temporary directory.
pub fn settings() -> Settings {
    let Line { flags } = Line::parse_from(["benchmark", "--all", "--ops", "500", "--keys", "100"]);
    Settings::new(flags)
}

fn in_folder(folder: &Path, workloads: &[BenchWorkload]) -> Settings {
    Settings { temporary: folder.to_owned(), workloads: workloads.to_vec(), format: Format::Json, ..settings() }
}

fn run_quietly(settings: &Settings, stop: &Arc<AtomicBool>) -> (bool, serde_json::Value, String) {
    let (mut results, mut notes) = (Vec::new(), Vec::new());
    let ok = run(settings, TextStyle::default(), stop, &mut results, &mut notes).unwrap();
    (ok, serde_json::from_slice(&results).unwrap(), String::from_utf8(notes).unwrap())
}

fn entries(folder: &Path) -> usize {
    fs::read_dir(folder).unwrap().count()
}

#[test]
fn defaults_take_ten_seconds() {
    let Settings { workloads, ops, duration, keys, value_bytes, threads, in_flight, nodes, copies, .. } =
        Settings::new(Line::parse_from(["benchmark"]).flags);
    let names: Vec<_> = workloads.iter().map(|workload| workload.name()).collect();
    assert_eq!(names, ["put", "get", "simulated", "addnode", "write", "read", "mixed"]);
    assert_eq!((ops, duration * 6), (None, Duration::from_secs(9)));
    assert_eq!((keys, value_bytes, threads, in_flight, nodes, copies), (10_000, 100, 2, 64, 5, 3));
}

/// The setup alone takes longer than this duration.
#[test]
fn every_workload_runs_for_a_duration() {
    let folder = tempfile::tempdir().unwrap();
    let all = in_folder(folder.path(), &BenchWorkload::ALL);
    let settings = Settings { ops: None, duration: Duration::from_millis(1), ..all };
    let (ok, object, notes) = run_quietly(&settings, &Arc::new(false.into()));
    assert!(ok, "{notes}");
    let rows = object["results"].as_array().unwrap();
    assert_eq!(rows.iter().filter(|row| row["ops"].as_u64() > Some(0)).count(), BenchWorkload::ALL.len(), "{object}");
}

#[test]
fn slow_loading_reports_fewer_keys() {
    let folder = tempfile::tempdir().unwrap();
    let both = in_folder(folder.path(), &[BenchWorkload::Read, BenchWorkload::Simulated]);
    let settings = Settings { ops: None, duration: Duration::ZERO, keys: 1_000, ..both };
    let rows = measure_all(&settings, &Arc::new(false.into()), folder.path()).unwrap();
    let object: serde_json::Value = serde_json::from_slice(&report::json(&rows, true)).unwrap();
    assert_eq!([0, 1].map(|row| object["results"][row]["keys"].as_u64()), [Some(256), Some(1)]);
    let page = String::from_utf8(report::text(&settings, &rows, TextStyle::default())).unwrap();
    assert!(page.contains("\nfewer keys, for lack of time: read 256, simulated 1\n"), "{page}");
}

/// A sixth node gets about a sixth of the copies. The default cache holds all of 100 keys.
#[test]
fn rows_give_moved_share_and_hit_rate() {
    let workloads = [BenchWorkload::Addnode, BenchWorkload::Get, BenchWorkload::Put];
    let (ok, object, notes) = run_quietly(&in_folder(Path::new(""), &workloads), &Arc::default());
    assert!(ok, "{notes}");
    let [join, get, put] = [0, 1, 2].map(|row| &object["results"][row]);
    let share = join["moved_share"].as_f64().unwrap();
    assert!((0.1..0.25).contains(&share) && join["ops"] == (share * 300.0).round() as u64, "{join}");
    assert!(get["hit_rate"].as_f64().is_some_and(|rate| rate > 0.5) && get["moved_share"].is_null(), "{get}");
    assert!(put["hit_rate"].is_null(), "{put}");
}

#[test]
fn workload_names_parse() {
    for workload in settings().workloads {
        let line = Line::try_parse_from(["benchmark", workload.name()]).ok().unwrap();
        assert_eq!(line.flags.workloads, [workload]);
    }
}

#[test]
fn contradictory_settings_are_rejected() {
    use kvsim_core::types::Level;
    assert_eq!(settings().validate(), Ok(()));
    assert!(Settings { nodes: 1_024, ..settings() }.validate().is_err_and(|why| why.contains("addnode")));
    assert!(Settings { nodes: 0, ..settings() }.validate().is_err());
    assert!(Settings { copies: 2, level: Level::Three, ..settings() }.validate().is_err());
    assert!(Settings { nodes: 2, level: Level::Three, ..settings() }.validate().is_err());
    assert_eq!(Settings { nodes: 2, level: Level::All, ..settings() }.validate(), Ok(()));
}

#[test]
fn stopped_run_removes_its_directory() {
    let folder = tempfile::tempdir().unwrap();
    let settings =
        Settings { ops: Some(1_000_000_000), ..in_folder(folder.path(), &[BenchWorkload::Write, BenchWorkload::Read]) };
    let stop = Arc::new(AtomicBool::new(false));
    let (ok, object, notes) = thread::scope(|scope| {
        let run = scope.spawn(|| run_quietly(&settings, &stop));
        // It has begun once its directory is there.
        while entries(folder.path()) == 0 && !run.is_finished() {
            thread::yield_now();
        }
        stop.store(true, Ordering::Relaxed);
        run.join().unwrap()
    });
    assert!(!ok);
    assert_eq!(object, serde_json::json!({"command": "benchmark", "ok": false, "results": []}));
    assert!(notes.contains("stopped after 0 of 2 workloads"), "{notes}");
    assert_eq!(entries(folder.path()), 0);
}

#[test]
fn every_workload_honors_stop_flag() {
    for workload in settings().workloads {
        let folder = tempfile::tempdir().unwrap();
        let settings = Settings { ops: Some(1_000_000_000), ..in_folder(folder.path(), &[workload]) };
        let (ok, object, _) = run_quietly(&settings, &Arc::new(true.into()));
        assert_eq!((ok, &object["results"]), (false, &serde_json::json!([])), "{}", workload.name());
        assert_eq!(entries(folder.path()), 0);
    }
}

#[test]
fn in_memory_run_needs_no_directory() {
    let missing = Path::new("/there/is/no/such/place");
    let (ok, object, _) = run_quietly(&in_folder(missing, &[BenchWorkload::Simulated]), &Arc::new(false.into()));
    assert_eq!((ok, &object["results"][0]["engine"]), (true, &serde_json::json!("sim")));
    let (mut results, mut notes) = (Vec::new(), Vec::new());
    let refused = run(
        &in_folder(missing, &[BenchWorkload::Write]),
        TextStyle::default(),
        &Arc::new(false.into()),
        &mut results,
        &mut notes,
    );
    assert!(matches!(refused, Err(BenchError::Scratch { .. })));
    assert!(results.is_empty());
}

#[test]
fn workloads_run_with_edge_case_settings() {
    use kvsim_core::storage::log::SyncPolicy;
    let folder = tempfile::tempdir().unwrap();
    let all = settings().workloads;
    for (sync, value_bytes, nodes) in [(SyncPolicy::Always, 0, 1), (SyncPolicy::Never, 5, 2)] {
        let settings = Settings { sync, value_bytes, nodes, ops: Some(40), keys: 10, ..in_folder(folder.path(), &all) };
        let (ok, object, notes) = run_quietly(&settings, &Arc::new(false.into()));
        assert!(ok, "{notes}");
        assert_eq!(object["results"].as_array().unwrap().len(), all.len());
    }
}
