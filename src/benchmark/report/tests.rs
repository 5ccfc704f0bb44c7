use std::time::Duration;

use super::*;
use crate::benchmark::tests::settings;

/// Returns a row of 1,500,000 operations per second, in four rounds. Of 100 calls, 98 took 1.5 µs
/// and two took 250 µs.
fn row(settings: &Settings, (target, workload): (Target, BenchWorkload)) -> Row<'_> {
    let hit_rate = (workload == BenchWorkload::Mixed).then_some(0.999);
    let mut measured =
        Measurement { hit_rate, moved_share: Some(1.0 / 6.0), ..Measurement::default() };
    for ns in [1_500; 98].into_iter().chain([250_000; 2]) {
        measured.record(6_000, Duration::from_nanos(ns));
    }
    measured.elapsed = Duration::from_millis(400);
    measured.rounds.0 = vec![150_000, 120_000, 170_000, 160_000];
    Row { settings, target, workload, measured, cpu_wait_share: 0.25 }
}

/// Returns the text for all workloads.
fn page(style: TextStyle) -> String {
    let settings = Settings { temporary: "/tmp".into(), ..settings() };
    let rows: Vec<_> = settings.workloads.iter().map(|pair| row(&settings, *pair)).collect();
    String::from_utf8([opening(&settings, style), text(&rows, style)].concat()).unwrap()
}

#[test]
fn table_shows_units_and_engines() {
    let expected = "\
Measuring a temporary cluster of 5 nodes in wall-clock time.
100 keys of 100 bytes, 3 replicas, quorum 2, cache 1,000

Simulated cluster (1 thread, sync interval, in memory)
workload      ops/s              (min to max)  p50 µs  p99 µs  cache hits
write     1,500,000  (1,200,000 to 1,700,000)    1.50     250
read      1,500,000  (1,200,000 to 1,700,000)    1.50     250
mixed     1,500,000  (1,200,000 to 1,700,000)    1.50     250         99%
addnode   1,500,000         (16.7% of copies)       -       -

Library (2 threads, sync interval, files in /tmp)
workload      ops/s              (min to max)  p50 µs  p99 µs  cache hits
write     1,500,000  (1,200,000 to 1,700,000)    1.50     250
read      1,500,000  (1,200,000 to 1,700,000)    1.50     250
mixed     1,500,000  (1,200,000 to 1,700,000)    1.50     250         99%
recovery  1,500,000             (WAL records)       -       -

Library (2 threads, then 64 threads, sync always, files in /tmp)
workload        ops/s              (min to max)  p50 µs  p99 µs  cache hits
durable     1,500,000  (1,200,000 to 1,700,000)    1.50     250
durable_64  1,500,000  (1,200,000 to 1,700,000)    1.50     250

The library defaults to sync always, where a put waits for the disk.
The simulator computes every message, so it can be slower than the library.
";
    let page = page(TextStyle::default());
    let note = if cfg!(debug_assertions) {
        "note: this is a debug build, so `cargo run --release` is faster\n"
    } else {
        ""
    };
    let page = page.strip_prefix(note).unwrap();
    assert_eq!(page, expected);
}

#[test]
fn narrow_terminal_keeps_throughput() {
    let page = page(TextStyle { terminal: true, color: false, width: 40 });
    assert!(page.lines().all(|line| line.chars().count() <= 40), "{page}");
    assert_eq!(page.matches("1,500,000").count(), 10, "{page}");
}

#[test]
fn csv_ends_with_spread_and_cpu_wait() {
    let settings = settings();
    let last_fields = |row| {
        let text = String::from_utf8(csv(&settings, &[row])).unwrap();
        let fields: Vec<_> = text.lines().nth(1).unwrap().split(',').collect();
        fields[fields.len() - 3..].join(",")
    };
    let write = || row(&settings, (Target::Library, BenchWorkload::Write));
    assert_eq!(last_fields(write()), "1200000,1700000,0.25");

    let mut short = write();
    short.measured.elapsed = Duration::from_millis(150);
    assert_eq!(last_fields(short), ",,0.25");
}
