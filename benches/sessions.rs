//! Memory and disk under short-lived keys: 20,000 sessions live at any time, each for ten seconds,
//! and are replaced by new ones as long as this runs. It prints what the process and the logs take,
//! which should stay flat. Then come a million keys that live for a millisecond each, after which
//! memory should be as before; and the store is opened again.
//!
//! `cargo bench --bench sessions -- 600` runs for ten minutes; a minute unless told. Linux only: it
//! asks `/proc`.

#![expect(clippy::disallowed_methods, reason = "a bench is timed, and ends where it cannot go on")]

use std::time::{Duration, Instant};
use std::{env, fs, thread};

use kvsim::{KeyValueStore, SyncPolicy};

fn main() {
    let seconds = env::args().find_map(|argument| argument.parse().ok()).unwrap_or(60);
    let directory = tempfile::tempdir().expect("a directory");
    let builder = KeyValueStore::builder().directory(directory.path()).sync(SyncPolicy::Interval);
    let open = || builder.clone().servers(["node1", "node2", "node3"]).build();
    let store = open().expect("a store");
    let begin = Instant::now();
    println!(
        "{:>8} {:>12} {:>8} {:>10} {:>10}",
        "seconds", "sessions", "living", "memory MB", "logs MB"
    );
    let mut sessions = 0_u64;
    for second in 0..=seconds {
        if second % (seconds / 20).max(1) == 0 {
            let logs: u64 = store.stats().servers.iter().map(|server| server.log_bytes).sum();
            println!(
                "{second:>8} {sessions:>12} {:>8} {:>10} {:>10}",
                store.len(),
                memory() >> 20,
                logs >> 20
            );
        }
        let next = sessions + LIVING / LIFETIME.as_secs();
        store
            .set_many_with_ttl(
                (sessions..next).map(|session| (format!("session{session}"), [b's'; 100])),
                LIFETIME,
            )
            .expect("sessions");
        sessions = next;
        thread::sleep(
            (begin + Duration::from_secs(second + 1)).saturating_duration_since(Instant::now()),
        );
    }

    store.set_many((0..LIVING).map(|user| (format!("user{user}"), [b'u'; 100]))).expect("users");
    let rest = || thread::sleep(Duration::from_secs(60));
    rest();
    let before = memory() >> 20;
    for batch in 0..1_000 {
        let keys = (0..1_000).map(|key| (format!("brief{batch}-{key}"), "gone"));
        store.set_many_with_ttl(keys, Duration::from_millis(1)).expect("brief keys");
    }
    let at_once = memory() >> 20;
    rest();
    let after = memory() >> 20;
    println!(
        "a million keys that live for a millisecond: {before} MB before, {at_once} MB at the end, \
         {after} MB a minute later"
    );

    drop(store);
    let begin = Instant::now();
    let store = open().expect("the same store");
    let (took, keys) = (begin.elapsed(), store.len());
    println!("opened again with {keys} keys in {} ms", took.as_millis());
}

/// Bytes of this process that are in memory.
fn memory() -> u64 {
    let status = fs::read_to_string("/proc/self/statm").expect("Linux");
    let pages = status.split_whitespace().nth(1).and_then(|pages| pages.parse::<u64>().ok());
    pages.expect("the second figure") * 4_096
}

const LIVING: u64 = 20_000;
const LIFETIME: Duration = Duration::from_secs(10);
