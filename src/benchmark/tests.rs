use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use clap::Parser;
use kvsim_core::types::{Level, Levels};
use kvsim_sim::cluster::ClusterConfig;

use super::workers::RunLength;
use super::*;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    flags: Flags,
}

fn parse(arguments: &str) -> Settings {
    let Line { flags } = Line::parse_from(format!("benchmark {arguments}").split_whitespace());
    Settings::new(&flags, cluster(Settings::DEFAULT_NODES), Format::Json)
}

fn cluster(nodes: usize) -> ClusterConfig {
    ClusterConfig { nodes, ..ClusterConfig::default() }
}

/// A small run of everything, in the system's temporary directory.
pub fn settings() -> Settings {
    parse("--all --ops 500 --keys 100")
}

fn in_folder(folder: &Path, workloads: &str) -> Settings {
    Settings { temporary: folder.to_owned(), workloads: parse(workloads).workloads, ..settings() }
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
fn defaults_match_the_help() {
    let Settings { length, keys, value_bytes, threads, .. } = parse("");
    assert_eq!(length, RunLength::Time(Duration::from_secs(1)));
    assert_eq!((keys, value_bytes, threads), (10_000, 100, 2));
}

/// The setup alone takes longer than this duration. A key that was not loaded would fail when it is
/// read back.
#[test]
fn timed_workloads_load_all_keys() {
    let settings =
        Settings { length: RunLength::Time(Duration::from_millis(1)), keys: 600, ..settings() };
    let (ok, object, notes) = run_quietly(&settings, &Arc::default());
    assert!(ok, "{notes}");
    for row in object["results"].as_array().unwrap() {
        assert!(row["ops"].as_u64() > Some(0), "{row}");
        assert_eq!(row["keys"], 600, "{row}");
    }
}

#[test]
fn short_recovery_reads_all_keys() {
    let (ok, object, notes) = run_quietly(&parse("recovery --ops 1 --keys 300"), &Arc::default());
    assert!(ok, "{notes}");
    assert!(object["results"][0]["ops"].as_u64() >= Some(3 * 300), "{object}");
}

#[test]
fn both_targets_use_the_configured_cache() {
    for (cache_entries, expected) in [(0, [false; 4]), (1_000, [true; 4])] {
        let mut settings = parse("read mixed --ops 200 --keys 50");
        settings.cluster.cache_entries = cache_entries;
        let (_, object, _) = run_quietly(&settings, &Arc::default());
        let rows = object["results"].as_array().unwrap();
        let has_hits: Vec<_> =
            rows.iter().map(|row| row["hit_rate"].as_f64().unwrap() > 0.0).collect();
        assert_eq!(has_hits, expected, "{object}");
    }
}

/// So few operations cannot fill the caches themselves.
#[test]
fn gets_start_with_warm_caches() {
    let (_, object, _) = run_quietly(&parse("read mixed --ops 50 --keys 500"), &Arc::default());
    for row in object["results"].as_array().unwrap() {
        assert!(row["hit_rate"].as_f64() > Some(0.5), "{row}");
    }
}

/// A sixth node gets about a sixth of the copies. The default cache holds all of 100 keys.
#[test]
fn rows_give_moved_share_and_hit_rate() {
    let (ok, object, notes) =
        run_quietly(&parse("addnode read write --ops 500 --keys 100"), &Arc::default());
    assert!(ok, "{notes}");
    let [join, get, put] = [0, 1, 2].map(|row| &object["results"][row]);
    let share = join["moved_share"].as_f64().unwrap();
    assert!((0.1..0.25).contains(&share), "{join}");
    assert_eq!(join["ops"], (share * 300.0).round() as u64, "{join}");
    assert!(get["hit_rate"].as_f64().is_some_and(|rate| rate > 0.5), "{get}");
    assert!(get["moved_share"].is_null(), "{get}");
    assert!(put["hit_rate"].is_null(), "{put}");
}

#[test]
fn workload_names_parse() {
    for workload in BenchWorkload::ALL {
        let line = Line::try_parse_from(["benchmark", workload.name()]).ok().unwrap();
        assert_eq!(line.flags.workloads, [workload]);
    }
}

#[test]
fn contradictory_settings_are_rejected() {
    let is_valid = |cluster| Settings { cluster, ..settings() }.validate().is_ok();
    assert!(is_valid(cluster(1_023)));
    assert!(!is_valid(cluster(1_024)), "addnode needs one more");
    assert!(!is_valid(cluster(0)));
    assert!(is_valid(ClusterConfig { levels: Levels::both(Level::All), ..cluster(2) }));
    for (read, write) in [(Level::Three, Level::One), (Level::One, Level::Three)] {
        let levels = Levels { read, write };
        assert!(!is_valid(ClusterConfig { levels, ..cluster(2) }));
        assert!(!is_valid(ClusterConfig { levels, replicas: 2, ..cluster(5) }));
    }
}

#[test]
fn size_limit_counts_every_replica() {
    let is_valid = |keys, nodes| {
        Settings { keys, cluster: cluster(nodes), ..parse("--value-size 1MB") }.validate().is_ok()
    };
    assert!(is_valid(50, 2));
    assert!(!is_valid(51, 2));
    assert!(!is_valid(50, 3));
}

#[test]
fn stopped_run_removes_its_directory() {
    let folder = tempfile::tempdir().unwrap();
    let settings =
        Settings { length: RunLength::Ops(1_000_000_000), ..in_folder(folder.path(), "write") };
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
    assert!(notes.contains("Stopped after 0 of 2 workloads"), "{notes}");
    assert_eq!(entries(folder.path()), 0);
}

#[test]
fn every_workload_honors_stop_flag() {
    for (target, workload) in settings().workloads {
        let folder = tempfile::tempdir().unwrap();
        let settings = Settings {
            length: RunLength::Ops(1_000_000_000),
            workloads: vec![(target, workload)],
            temporary: folder.path().to_owned(),
            ..settings()
        };

        let (ok, object, _) = run_quietly(&settings, &Arc::new(true.into()));
        assert_eq!(
            (ok, &object["results"]),
            (false, &serde_json::json!([])),
            "{}",
            workload.name()
        );
        assert_eq!(entries(folder.path()), 0);
    }
}

#[test]
fn in_memory_run_needs_no_directory() {
    let missing = Path::new("/there/is/no/such/place");
    let (ok, object, _) = run_quietly(&in_folder(missing, "addnode"), &Arc::new(false.into()));
    assert_eq!((ok, &object["results"][0]["engine"]), (true, &serde_json::json!("sim")));
    let (mut results, mut notes) = (Vec::new(), Vec::new());
    let refused = run(
        &in_folder(missing, "write"),
        TextStyle::default(),
        &Arc::new(false.into()),
        &mut results,
        &mut notes,
    );
    assert!(matches!(refused, Err(CommandError::File { .. })));
    assert!(results.is_empty());
}

#[test]
fn workloads_run_with_edge_case_settings() {
    use kvsim_core::storage::wal::SyncPolicy;
    let folder = tempfile::tempdir().unwrap();
    let all = settings().workloads;

    for (sync, value_bytes, nodes) in [(SyncPolicy::Always, 0, 1), (SyncPolicy::Never, 5, 2)] {
        let cluster = ClusterConfig { sync, ..cluster(nodes) };
        let settings = Settings {
            cluster,
            value_bytes,
            length: RunLength::Ops(40),
            keys: 10,
            ..in_folder(folder.path(), "--all")
        };
        let (ok, object, notes) = run_quietly(&settings, &Arc::new(false.into()));
        assert!(ok, "{notes}");
        assert_eq!(object["results"].as_array().unwrap().len(), all.len());
    }
}
