//! Tests for the output, exit codes and cleanup of `kvsim benchmark`. The measured figures depend
//! on the machine and are not checked.

use std::fs;
use std::path::Path;
use std::process::Output;

use crate::cli::{fields, kvsim, parsed, text};
use serde_json::{Value, json};

const NAMES: &str = "write read mixed addnode write read mixed recovery durable durable_64";
const FIELDS: &str = "name,engine,threads,in_flight,ops,keys,value_bytes,replicas,read_quorum,\
                      write_quorum,sync,ops_per_sec,p50_us,p99_us,p999_us,hit_rate,moved_share,\
                      min_ops_per_sec,max_ops_per_sec,cpu_wait_share";

/// A small run with its scratch directory in `folder`.
fn small(folder: &Path, arguments: &str) -> Output {
    benchmark(folder, &format!("--ops 2000 --keys 500 {arguments}"))
}

fn benchmark(folder: &Path, arguments: &str) -> Output {
    let mut command = kvsim(folder);
    command.env("TMPDIR", folder).arg("benchmark").args(arguments.split_whitespace());
    command.output().expect("the program")
}

#[track_caller]
fn assert_left_nothing(folder: &Path) {
    assert_eq!(
        fs::read_dir(folder).expect("the folder").count(),
        0,
        "the scratch directory is left"
    );
}

#[test]
#[ignore = "slow"]
fn json_has_all_workloads_and_fields() {
    let folder = tempfile::tempdir().unwrap();
    let output = small(folder.path(), "--all --format json");
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    assert_eq!(text(&output.stdout).lines().count(), 1);
    let object = parsed(&text(&output.stdout));
    assert_eq!((&object["command"], &object["ok"]), (&json!("benchmark"), &json!(true)));
    assert_eq!(fields(&object), ["command", "ok", "results"]);

    let results = object["results"].as_array().unwrap();
    assert_eq!(
        results.iter().map(|row| row["name"].as_str().unwrap()).collect::<Vec<_>>().join(" "),
        NAMES
    );

    for (index, row) in results.iter().enumerate() {
        let name = row["name"].as_str().unwrap();
        let mut expected: Vec<&str> = FIELDS.split(',').collect();
        expected.sort_unstable();
        assert_eq!(fields(row), expected);

        let is_simulated = index < 4;
        assert_eq!(row["engine"], if is_simulated { "sim" } else { "inline" });
        let (threads, sync) = match name {
            "durable" => (2, "always"),
            "durable_64" => (64, "always"),
            _ if is_simulated || name == "recovery" => (1, "interval"),
            _ => (2, "interval"),
        };
        assert_eq!(row["threads"], threads);
        assert_eq!(row["in_flight"], 1);
        assert_eq!(
            (&row["keys"], &row["value_bytes"], &row["sync"]),
            (&json!(500), &json!(100), &json!(sync))
        );
        assert_eq!(
            [&row["replicas"], &row["read_quorum"], &row["write_quorum"]],
            [3, 2, 2].map(|n| json!(n)).each_ref()
        );

        let ops = row["ops"].as_u64().unwrap();
        match name {
            // Three copies of 667 puts, and what each log says of its ring.
            "recovery" => assert!((2_001..2_200).contains(&ops), "{ops}"),
            // About a sixth of 1,500 copies.
            "addnode" => assert!((200..300).contains(&ops), "{ops}"),
            _ => assert_eq!(ops, 2_000),
        }
        let [rate, p50, p99, p999] =
            ["ops_per_sec", "p50_us", "p99_us", "p999_us"].map(|name| figure(&row[name]));
        assert!(rate > 0.0, "{row}");
        assert!(0.0 < p50, "{row}");
        assert!(p50 <= p99, "{row}");
        assert!(p99 <= p999, "{row}");
        assert!((0.0..=1.0).contains(&figure(&row["cpu_wait_share"])), "{row}");
    }

    let notes = text(&output.stderr);
    assert!(notes.contains("of 5 nodes"), "configuration goes beside the results");
    assert!(notes.contains(", 3 replicas"), "configuration goes beside the results");
    assert_left_nothing(folder.path());
}

/// A second has ten rounds on any machine, and the mean of all rounds lies within their range.
#[test]
#[ignore = "slow"]
fn timed_runs_have_a_spread() {
    let folder = tempfile::tempdir().unwrap();
    let engine = "--engine kvsim --nodes 1 --replicas 1 --timeout 60s";
    for (arguments, list, mean, rows) in
        [("mixed --keys 100", "results", "ops_per_sec", 2), (engine, "rows", "per_second", 4)]
    {
        let output = benchmark(folder.path(), &format!("{arguments} --format json"));
        let objects = crate::cli::objects(&output.stdout);
        let results = objects.iter().find_map(|object| object[list].as_array()).unwrap();
        assert_eq!(results.len(), rows, "{output:?}");
        for row in results {
            let [min, mean, max] =
                ["min_", "", "max_"].map(|prefix| figure(&row[format!("{prefix}{mean}")]));
            // The numbers are rounded.
            assert!((min - 1.0..=max + 1.0).contains(&mean), "{row}");
        }
    }
}

fn figure(value: &Value) -> f64 {
    value.as_f64().unwrap_or_else(|| panic!("{value} is no number"))
}

#[test]
fn csv_has_header_and_row_per_result() {
    let folder = tempfile::tempdir().unwrap();
    let output = small(folder.path(), "read write --threads 1 --read one --write all --format csv");
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));

    let lines = text(&output.stdout);
    let lines: Vec<Vec<&str>> = lines.lines().map(|line| line.split(',').collect()).collect();
    assert_eq!(lines[0], FIELDS.split(',').collect::<Vec<_>>());
    assert_eq!(
        lines[3][..11],
        "read,inline,1,1,2000,500,100,3,1,3,interval".split(',').collect::<Vec<_>>()
    );
    assert_eq!(lines[2][0], "write", "in the order they were asked for");
    assert_eq!((lines.len(), lines[2].len()), (5, 20));
    assert!(
        lines[1][11..16]
            .iter()
            .all(|figure| figure.parse::<f64>().is_ok_and(|figure| figure > 0.0))
    );
    assert_left_nothing(folder.path());
}

#[test]
fn text_shows_table_and_settings() {
    let folder = tempfile::tempdir().unwrap();
    let flags = "--sync never --seed 7 --nodes 4 --replicas 2 --vnodes 16 --consistency one \
                 --value-size 0.03KB";
    let output = small(folder.path(), &format!("{flags} --cache-entries 5 --capacity 90"));
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));

    let page = text(&output.stdout);
    assert_eq!(workloads(&page).join(" "), "write read mixed write read mixed durable durable_64");

    for part in [
        "a temporary cluster of 4 nodes ",
        "\n500 keys of 30 bytes, 2 replicas, quorum 1, cache 5\n",
        "Library (2 threads, sync never, files in ",
        "Library (2 threads, then 64 threads, sync always, files in ",
    ] {
        assert!(page.contains(part), "{part:?} is not in\n{page}");
    }

    assert!(!page.contains('\x1b'), "no colour and no bar in a pipe");
    let notes = text(&output.stderr);
    assert!(notes.lines().all(is_busy_warning), "no progress without a terminal: {notes}");
    assert_left_nothing(folder.path());
}

/// Returns the workload of each row in the tables of a page.
fn workloads(page: &str) -> Vec<&str> {
    let tables = page.split("\n\n").filter_map(|paragraph| paragraph.split_once("\nworkload "));
    let rows = tables.flat_map(|(_, table)| table.lines().skip(1));
    rows.filter(|row| !is_busy_warning(row)).filter_map(|row| row.split(' ').next()).collect()
}

/// Any run may print this warning, because other tests keep the machine busy.
fn is_busy_warning(line: &str) -> bool {
    line.starts_with("warning: the machine was busy")
}

#[test]
fn prompt_uses_current_session_settings() {
    let script = "addnode extra; config cache-entries 0; benchmark 50";
    let output = crate::cli::run(script, &["--nodes", "10", "--read", "one"]);
    let page = text(&output.stderr);
    let heading = "of 11 nodes in wall-clock time.\n\
                   10,000 keys of 100 bytes, 3 replicas, read quorum 1, write quorum 2, \
                   cache off\n";
    assert!(output.status.success(), "{page}");
    assert!(page.contains(heading), "{page}");
    assert_eq!(workloads(&page), ["write", "read", "mixed"]);
    assert_eq!(page.matches(" 0%\n").count(), 2, "{page}");
}

#[test]
fn prompt_refuses_unusable_settings() {
    for (flags, problem) in [
        (&["--nodes", "0"][..], "needs at least one node"),
        (&["--nodes", "2", "--write", "three"], "needs 3 replicas, but each key has 2"),
    ] {
        let output = crate::cli::run("benchmark 1", flags);
        let error = text(&output.stderr);
        assert!(!output.status.success(), "{error}");
        assert!(error.contains("KV-E401"), "{error}");
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn simulated_cluster_follows_latency_and_timeout() {
    let folder = tempfile::tempdir().unwrap();
    for (timeout, code) in [("20ms", 1), ("500ms", 0)] {
        let output = benchmark(
            folder.path(),
            &format!("read --ops 5 --keys 5 --latency const:50 --timeout {timeout}"),
        );
        assert_eq!(output.status.code(), Some(code), "{}", text(&output.stderr));
    }
}

#[test]
fn oversized_data_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let output = benchmark(folder.path(), "write --ops 1 --keys 34 --value-size 1MB");
    let expected = "error[KV-E401]: the values and their replicas take 102,000,000 bytes, \
                    but the limit is 100.0 MB\n\
                    hint: lower `--keys` or `--value-size`\n";
    assert_eq!((output.status.code(), text(&output.stderr).as_str()), (Some(2), expected));
}

#[test]
fn clients_say_when_they_are_the_limit() {
    let clients =
        crate::cli::run("latency const:0; clients 100 --for 50ms; advance 1s", &["--nodes", "1"]);
    assert!(text(&clients.stdout).contains("The clients hit their limit"), "{clients:?}");
}

#[test]
fn invalid_arguments_exit_2() {
    let folder = tempfile::tempdir().unwrap();

    for arguments in [
        "put",
        "write --all",
        "--ops 0",
        "--ops -1",
        "--ops 99999999999999999999",
        "--keys 0",
        "--keys 10000001",
        "--value-size 1048577",
        "--threads 0",
        "--threads 257",
        "--nodes 0",
        "--replicas 2 --consistency three",
        "--format xml",
        "--data-dir d",
        "--ephemeral",
        "--recover prefix",
        "--max-value 1KiB",
        "--bail",
        "--save a.svg",
        "--curve nodes",
        "-c count",
    ] {
        let output = benchmark(folder.path(), arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments}");
        assert_eq!(
            (output.stdout.as_slice(), output.stderr.is_empty()),
            (&b""[..], false),
            "{arguments}"
        );
    }

    // Shared flags may stand in front, too.
    for arguments in [&["--bail", "benchmark", "write"][..], &["--format", "csv", "-c", "count"]] {
        let output = kvsim(folder.path()).args(arguments).output().expect("the program");
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
    }
    assert_left_nothing(folder.path());
}

#[test]
#[cfg(unix)]
fn missing_tmpdir_exits_1() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().join("missing");
    let run = |flags: &[&str]| {
        let output =
            kvsim(folder.path()).env("TMPDIR", &place).arg("benchmark").args(flags).output();
        output.expect("the program")
    };

    let output = run(&["write"]);
    assert_eq!((output.status.code(), text(&output.stdout).as_str()), (Some(1), ""));

    let said = text(&output.stderr);
    assert!(said.contains("missing/kvsim-benchmark-"), "{said}");
    assert!(said.contains("TMPDIR"), "{said}");
    assert!(said.starts_with("error[KV-E402]"), "{said}");

    let output = run(&["write", "--format", "json"]);
    assert_eq!(output.status.code(), Some(1));
    let errors = crate::cli::objects(&output.stdout);
    assert_eq!((&errors[0]["command"], &errors[0]["ok"]), (&json!("benchmark"), &json!(false)));

    // What needs no files runs without.
    let output = run(&["addnode", "--ops", "10", "--keys", "5"]);
    assert_eq!(output.status.code(), Some(0));
}

/// This timeout is long enough to load the keys, but not for the slowest of the measured requests.
#[test]
#[ignore = "slow"]
fn failed_operations_fail_a_script() {
    let folder = tempfile::tempdir().unwrap();
    let output = kvsim(folder.path())
        .args(["-c", "config timeout 2600us; benchmark 20000"])
        .output()
        .unwrap();
    assert!(text(&output.stderr).contains("workload (first error: KV-E202"), "{output:?}");
    assert_eq!(output.status.code(), Some(1));
}
