//! A child has a copy of its parent's store, and leaves the parent's files alone.

use std::fmt::Debug;
use std::io::{self, Write};
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{process, thread};

use kvsim::{Error, KeyValueStore};
use rustix::process::{Pid, WaitOptions, getpid, getppid, waitpid};

const KEYS: usize = 1_000;
/// Forks beside threads at work: one of them is likely to hold a lock at one of these moments.
const FORKS: usize = 30;

/// Returns in the children too, as a program's own `main` would.
pub(super) fn run() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_owned();
    let store = super::open(&path);
    super::fill(&store);
    store.set_many((0..KEYS).map(|key| (format!("key{key}"), "x"))).unwrap();
    let Some(child) = fork() else {
        // The directory is the parent's to remove.
        let _ = directory.keep();
        return;
    };
    succeeds(child);
    let Some(child) = fork() else {
        let _ = directory.keep();
        refuses_every_call(&store);
        assert_eq!(
            code(KeyValueStore::builder().directory(&path).build()),
            "KV-E110",
            "the parent has it still"
        );
        return e111_child_opens_its_own_store(&store);
    };
    succeeds(child);
    store.set("pear", "green").unwrap();
    assert_eq!(
        code(KeyValueStore::builder().directory(&path).build()),
        "KV-E110",
        "no child has unlocked it"
    );
    drop(store);
    assert_eq!(super::open(&path).len(), KEYS + 2);
    child_reopens_store_after_parent_exits(&path);
    forks_beside_threads();
}

/// The trial of this error's hint: see `tests/integration/cli/error_hints.rs`.
fn e111_child_opens_its_own_store(inherited: &KeyValueStore) {
    assert!(
        inherited
            .exists("apple")
            .unwrap_err()
            .to_string()
            .contains("; open a store after the fork")
    );
    let own = KeyValueStore::new();
    super::fill(&own);
    assert!(own.exists("apple").unwrap());
}

/// As a program that goes into the background does.
fn child_reopens_store_after_parent_exits(path: &Path) {
    let (mut reader, mut writer) = io::pipe().unwrap();
    if let Some(parent) = fork() {
        drop(writer);
        succeeds(parent);
        assert_eq!(io::read_to_string(&mut reader).unwrap(), "opened");
        return;
    }
    let store = super::open(path);
    let parent = getpid();
    if fork().is_some() {
        process::exit(0);
    }
    while getppid() == Some(parent) {
        thread::yield_now();
    }
    drop(store);
    super::open(path).set("plum", "blue").unwrap();
    writer.write_all(b"opened").unwrap();
    process::exit(0);
}

fn forks_beside_threads() {
    let store = KeyValueStore::new();
    super::fill(&store);
    let stopped = Arc::new(AtomicBool::new(false));
    let writers = [0, 1].map(|_| {
        let (store, stopped) = (store.clone(), Arc::clone(&stopped));
        thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                store.set("apple", "red").unwrap();
            }
        })
    });
    for _ in 0..FORKS {
        let Some(child) = fork() else {
            // The threads are the parent's.
            std::mem::forget(writers);
            return refuses_every_call(&store);
        };
        succeeds(child);
    }
    stopped.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.join().unwrap();
    }
}

fn refuses_every_call(store: &KeyValueStore) {
    let no_pairs: [(&str, &str); 0] = [];
    let codes = [
        code(store.get("apple")),
        code(store.exists("apple")),
        code(store.get_many(["apple"])),
        code(store.set("apple", "blue")),
        code(store.set_many([("apple", "blue")])),
        code(store.set_many(no_pairs)),
        code(store.remove("apple")),
        code(store.set_if_absent("apple", "blue")),
        code(store.compare_and_set("apple", None, None)),
        code(store.update("apple", |_| None)),
        code(store.increment("apple", 1)),
        code(store.transaction(|txn| txn.get("apple"))),
        code(store.ttl("apple")),
        code(store.set_ttl("apple", None)),
        code(store.iter().collect::<Result<Vec<_>, _>>()),
        code(store.sync()),
        code(store.add_server("d")),
        code(store.try_add_server("d")),
        code(store.remove_server("a")),
        code(store.try_remove_server("a")),
        code(store.clear()),
        code(store.clear_data()),
        code(store.servers_for_key("apple")),
        code(store.keys_for_server("a")),
    ];
    assert!(codes.iter().all(|code| *code == "KV-E111"), "{codes:?}");
    panics(|| store.len());
    panics(|| store.stats());
    panics(|| store.servers());
    assert!(format!("{store:?}").starts_with("KeyValueStore"));
}

/// A call that returns no `Result`.
fn panics<T: Debug>(call: impl FnOnce() -> T) {
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| ()));
    let caught = panic::catch_unwind(AssertUnwindSafe(call));
    panic::set_hook(hook);
    let panic = caught.unwrap_err();
    assert!(panic.downcast::<String>().unwrap().starts_with("KV-E111 "));
}

fn code<T>(result: Result<T, Error>) -> &'static str {
    result.err().map_or("no error", |error| error.code())
}

/// The child, or `None` in it. A child that hangs is killed.
#[expect(unsafe_code, reason = "the standard library has no fork")]
fn fork() -> Option<Pid> {
    // SAFETY: the child uses nothing that its missing threads may have locked but the store, which
    // is what is tested.
    match unsafe { libc::fork() } {
        0 => {
            // SAFETY: the signal's default is to end the process.
            unsafe { libc::alarm(60) };
            None
        }
        child => Some(Pid::from_raw(child).unwrap()),
    }
}

fn succeeds(child: Pid) {
    let (_, status) = waitpid(Some(child), WaitOptions::empty()).unwrap().unwrap();
    assert_eq!(status.exit_status(), Some(0), "the child: {status:?}");
}
