use std::time::Duration;

use super::*;
use crate::benchmark::tests::settings;

/// Returns the text for all workloads. Of 100 calls, 98 took 1.5 us and two took 250 us.
fn page(style: TextStyle) -> String {
    let settings = Settings { temporary: "/tmp".into(), ..settings() };
    let row = |&workload| {
        let hit_rate = (workload == BenchWorkload::Simulated).then_some(0.999);
        let mut measured = Measurement { hit_rate, moved_share: Some(1.0 / 6.0), ..Measurement::default() };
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
simulated cluster (the prompt): in memory, 1 thread
put            1,545,595    1.50     250  puts
get            1,545,595    1.50     250  gets
simulated      1,545,595    1.50     250  half puts, half gets; 99 % cache hits
simulated_cas  1,545,595    1.50     250  conditional writes
addnode        1,545,595       -       -  copies/s; moved 16.7 % in 0.647 ms
embedded store (the library): files in /tmp, 2 threads
write          1,545,595    1.50     250  puts
write_batched  1,545,595    1.50     250  puts; latency of a batch of 64
read           1,545,595    1.50     250  gets
read_cold      1,545,595    1.50     250  gets from the log files
mixed          1,545,595    1.50     250  half puts, half gets
transaction    1,545,595    1.50     250  reads and writes of two keys
embedded store (the library): files in /tmp, 1 thread
recovery       1,545,595       -       -  log records read at startup

";
    let page = page(TextStyle::default());
    let note = if cfg!(debug_assertions) { "this is a debug build; cargo run --release is faster\n" } else { "" };
    let page = page.strip_prefix(note).unwrap();
    assert!(page.starts_with(expected), "{page}");
    assert!(page.lines().count() < 24 && page.lines().all(|line| line.len() <= 80), "{page}");
    assert!(page.contains("; 16.7 % of all is fair\n"), "{page}");
    assert!(!page.contains("--all"), "all have run");
}

#[test]
fn narrow_terminal_keeps_figures_and_notes() {
    let page = page(TextStyle { terminal: true, color: false, width: 40 });
    assert!(page.lines().all(|line| line.len() <= 40), "{page}");
    assert!(page.contains("\nread           1,545,595    1.50     250\n"), "{page}");
    assert!(page.contains("\nread_cold: gets from the log files\n"), "{page}");
}

#[test]
fn rows_that_lacked_time_for_all_keys_still_fit_one_screen() {
    let settings = Settings { temporary: "/tmp".into(), keys: 10_000, ..settings() };
    let row = |workload| {
        let mut measured = Measurement { hit_rate: Some(1.0), ..Measurement::default() };
        measured.record(10, Duration::from_nanos(1_500));
        Row { settings: &settings, workload, keys: 9_728, measured }
    };
    let rows = [BenchWorkload::Read, BenchWorkload::Mixed].map(row);
    let page = text(&settings, &rows, TextStyle { terminal: true, color: false, width: 80 });
    let end = "  half puts, half gets; 100 % cache hits\n\nfewer keys, for lack of time: read 9,728, mixed 9,728\n";
    assert!(String::from_utf8_lossy(&page).contains(end), "{}", String::from_utf8_lossy(&page));
}
