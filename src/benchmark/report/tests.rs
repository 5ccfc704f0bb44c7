use std::time::Duration;

use super::*;
use crate::benchmark::tests::settings;

/// Returns the text for all workloads. Of 100 calls, 98 took 1.5 us and two took 250 us.
fn page(style: TextStyle) -> String {
    let settings = Settings { temporary: "/tmp".into(), ..settings() };
    let row = |&workload| {
        let mut measured = Measurement::default();
        [1_500; 98].into_iter().chain([250_000; 2]).for_each(|ns| measured.record(10, Duration::from_nanos(ns)));
        Row { settings: &settings, workload, keys: settings.keys, measured }
    };
    let rows: Vec<_> = settings.workloads.iter().map(row).collect();
    String::from_utf8([opening(&settings, style), text(&settings, &rows, style)].concat()).unwrap()
}

#[test]
fn table_shows_units_and_engines() {
    let expected = "\
5 nodes in one process, 3 replicas, quorum 2; 100 keys, 100-byte values

workload           ops/s  p50 us  p99 us
embedded store (the library): files in /tmp, 2 threads
write          1,545,595    1.50     250  puts
write_batched  1,545,595    1.50     250  puts; latency of a batch of 64
read           1,545,595    1.50     250  gets from the cache
read_cold      1,545,595    1.50     250  gets from the log files
mixed          1,545,595    1.50     250  half puts, half gets
transaction    1,545,595    1.50     250  reads and writes of two keys
simulated cluster (the prompt): in memory, 1 thread
simulated      1,545,595    1.50     250  half puts, half gets
simulated_cas  1,545,595    1.50     250  conditional writes
embedded store (the library): files in /tmp, 1 thread
recovery       1,545,595       -       -  log records read at startup

";
    let page = page(TextStyle::default());
    assert!(page.starts_with(expected), "{page}");
    assert!(page.lines().count() < 24 && page.lines().all(|line| line.len() <= 80), "{page}");
    assert_eq!(page.contains("debug build"), cfg!(debug_assertions));
    assert!(!page.contains("--all"), "all have run");
}

#[test]
fn narrow_terminal_keeps_figures_and_notes() {
    let page = page(TextStyle { terminal: true, color: false, width: 40 });
    assert!(page.lines().all(|line| line.len() <= 40), "{page}");
    assert!(page.contains("\nread           1,545,595    1.50     250\n"), "{page}");
    assert!(page.contains("\nread: gets from the cache\n"), "{page}");
}
