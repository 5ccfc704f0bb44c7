use std::time::Duration;

use super::*;
use crate::benchmark::tests::settings;

/// Returns the text for all workloads. Of 100 calls, 98 took 1.5 µs and two took 250 µs.
fn page(style: TextStyle) -> String {
    let settings = Settings { temporary: "/tmp".into(), ..settings() };
    let row = |&(target, workload)| {
        let hit_rate = (workload == BenchWorkload::Mixed).then_some(0.999);
        let mut measured =
            Measurement { hit_rate, moved_share: Some(1.0 / 6.0), ..Measurement::default() };
        [1_500; 98]
            .into_iter()
            .chain([250_000; 2])
            .for_each(|ns| measured.record(10, Duration::from_nanos(ns)));
        Row { settings: &settings, target, workload, measured }
    };
    let rows: Vec<_> = settings.workloads.iter().map(row).collect();
    String::from_utf8([opening(&settings, style), text(&rows, style)].concat()).unwrap()
}

#[test]
fn table_shows_units_and_engines() {
    let expected = "\
Measuring a temporary cluster of 5 nodes in wall-clock time.
100 keys of 100 bytes, 3 replicas, quorum 2, cache 1,000, sync interval

Simulated cluster (1 thread, in memory)
workload                       ops/s  p50 µs  p99 µs  cache hits
write                      1,545,595    1.50     250
read                       1,545,595    1.50     250
mixed                      1,545,595    1.50     250         99%
addnode (16.7% of copies)  1,545,595       -       -

Library (2 threads, files in /tmp)
workload                    ops/s  p50 µs  p99 µs  cache hits
write                   1,545,595    1.50     250
read                    1,545,595    1.50     250
mixed                   1,545,595    1.50     250         99%
recovery (WAL records)  1,545,595       -       -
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
    assert_eq!(page.matches("1,545,595").count(), 8, "{page}");
}
