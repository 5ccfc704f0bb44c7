//! Sixteen threads read and write on real files while servers are added and removed. No call may
//! fail, and the history of each key must be linearizable. Acknowledged writes must survive a
//! reopen.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use kvsim::KeyValueStore;
use kvsim_core::types::rng::Rng;
use kvsim_sim::history::{Action, OpStatus, RecordedOp, judge};

const THREADS: u64 = 16;
/// Keys that all threads read and write; their histories are checked.
const CONTENDED: u64 = 8;
/// Keys of each thread alone: it knows what they must hold.
const OWN: u64 = 50;

#[test]
#[ignore = "slow"]
fn calls_are_linearizable_during_ring_changes() {
    Scenario { operations: 60_000, during_changes: 5_000, filler: 5_000 }.run();
}

#[test]
fn concurrent_removes_have_one_winner() {
    let store = store();
    let keys = || (0..100).map(|key| format!("key{key}"));
    let one_by_one = || keys().filter(|key| store.remove(key).unwrap()).count();
    let together = || store.remove_many(keys()).unwrap();

    for _ in 0..20 {
        store.set_many(keys().map(|key| (key, "x"))).unwrap();
        let start = Barrier::new(4);
        let removed: usize = thread::scope(|scope| {
            let remove = |thread| {
                start.wait();
                if thread % 2 == 0 { one_by_one() } else { together() }
            };
            let threads = [0, 1, 2, 3].map(|thread| scope.spawn(move || remove(thread)));
            threads.map(|thread| thread.join().unwrap()).iter().sum()
        });
        assert_eq!(removed, 100);
        assert!(store.is_empty());
    }
}

#[test]
fn concurrent_ring_changes_are_serialized() {
    let store = store();
    store.set_many((0..1_000).map(|key| (format!("key{key}"), "x"))).unwrap();
    let start = Barrier::new(8);
    let count = |change: &(dyn Fn(usize) -> bool + Sync)| {
        let changed = AtomicU64::new(0);
        thread::scope(|scope| {
            for thread in 0..8 {
                let (start, changed) = (&start, &changed);
                scope.spawn(move || {
                    start.wait();
                    changed.fetch_add(u64::from(change(thread)), Ordering::Relaxed);
                });
            }
        });
        changed.into_inner()
    };

    assert_eq!(
        count(&|_| store.add_server("new").unwrap()),
        1,
        "one has added it, the others found it"
    );
    assert_eq!(count(&|thread| store.add_server(&format!("new{thread}")).unwrap()), 8);
    assert_eq!(count(&|thread| store.remove_server(&format!("new{thread}")).unwrap()), 8);
    assert_eq!(count(&|_| store.remove_server("new").unwrap()), 1);
    assert_eq!((store.len(), store.server_count()), (1_000, 4));

    count(&|thread| if thread % 2 == 0 { store.clear_data() } else { store.clear() }.is_ok());
    assert_eq!((store.len(), store.server_count()), (0, 0));
}

#[test]
fn try_calls_fail_during_ring_change() {
    let store = store();
    store.set_many((0..5_000).map(|key| (format!("key{key}"), "x"))).unwrap();
    let done = AtomicBool::new(false);

    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                store.add_server("node9").unwrap();
                store.remove_server("node9").unwrap();
            }
        });
        // Until each has met a change: no timing decides.
        for change in [KeyValueStore::try_add_server, KeyValueStore::try_remove_server] {
            let refused = (0..).find_map(|_| change(&store, "node8").err());
            assert_eq!(refused.unwrap().code(), "KV-E301");
        }
        done.store(true, Ordering::Relaxed);
    });

    assert_eq!(store.len(), 5_000);
}

/// A write races with the removal. Either the server is removed, or the removal is refused and the
/// acknowledged write is kept.
#[test]
fn removing_last_server_never_loses_writes() {
    let (mut removed, mut kept) = (0, 0);

    // Until both have happened several times: no timing decides.
    for round in 0.. {
        let store = KeyValueStore::builder().vnodes(1).build().unwrap();
        store.add_server("node1").unwrap();
        store.set("gone", "x").unwrap();
        store.remove("gone").unwrap();

        let (ended, start) = (AtomicBool::new(false), Barrier::new(3));
        let (removal, written, missed) = thread::scope(|scope| {
            let reader = scope.spawn(|| {
                let mut missed = 0;
                start.wait();
                while !ended.load(Ordering::Relaxed) {
                    missed += u64::from(code(&store.get("gone")) == "KV-E135");
                }
                missed
            });
            let writer = scope.spawn(|| {
                start.wait();
                match round % 3 {
                    0 => store.set("key", "x"),
                    1 => store.set_many((0..300).map(|key| (format!("key{key}"), "x"))),
                    _ => store.set("other", "x").and_then(|()| store.remove("other")).map(|_| ()),
                }
            });

            start.wait();
            let removal = store.remove_server("node1");
            let written = writer.join().unwrap();
            ended.store(true, Ordering::Relaxed);
            (removal, written, reader.join().unwrap())
        });

        match &removal {
            Ok(true) => {
                removed += 1;
                // Only a removed key can have been there before.
                assert!(round % 3 == 2 || code(&written) == "KV-E135", "{written:?}");
                assert_eq!(store.server_count(), 0);
            }
            refused => {
                kept += 1;
                assert_eq!(code(refused), "KV-E302");
                assert_eq!((code(&written), missed), ("", 0), "a refused removal was seen");
                assert_eq!(store.len(), [1, 300, 0][round % 3]);
            }
        }

        if removed >= 20 && kept >= 20 {
            break;
        }
    }
}

#[test]
#[ignore = "slow"]
fn writes_succeed_during_clear_data() {
    let store = store();
    let (writes, done) = (AtomicU64::new(0), AtomicBool::new(false));

    thread::scope(|scope| {
        for thread in 0..THREADS {
            let (store, writes, done) = (&store, &writes, &done);
            scope.spawn(move || {
                for key in 0.. {
                    if done.load(Ordering::Relaxed) {
                        break;
                    }
                    let key = format!("key{}", key % 50);
                    if thread % 4 == 0 {
                        store.set_many([(&key, "x"), (&format!("{thread}"), "x")]).unwrap();
                    } else {
                        store.set(&key, "x").unwrap();
                    }
                    writes.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        // Until many writes ran beside each of many clearings: no timing decides.
        for clearing in 1..=200 {
            while writes.load(Ordering::Relaxed) < clearing * 20 {
                thread::yield_now();
            }
            store.clear_data().unwrap();
        }
        done.store(true, Ordering::Relaxed);
    });

    store.set("key0", "after").unwrap();
    assert_eq!(store.get("key0").unwrap().as_deref(), Some(&b"after"[..]));
}

/// How much is done.
struct Scenario {
    /// Calls in all, at least.
    operations: u64,
    /// Of them, begun and ended while a ring change was between its first and its last stage, at
    /// least.
    during_changes: u64,
    /// Keys that are only there to be copied.
    filler: u64,
}

impl Scenario {
    fn run(&self) {
        let directory = tempfile::tempdir().unwrap();
        let ticks = AtomicU64::new(0);
        let mut history = self.play(directory.path(), &ticks);
        // A closed store has let go of everything that is not in its files.
        let store = KeyValueStore::builder().directory(directory.path()).build().unwrap();
        assert_eq!(store.recovery_notes(), [""; 0]);
        self.judge(&store, &ticks, &mut history);
    }

    fn play(&self, directory: &Path, ticks: &AtomicU64) -> History {
        let store = with_servers(KeyValueStore::builder().directory(directory).build().unwrap());
        store.set_many((0..self.filler).map(|key| (format!("filler{key}"), number(key)))).unwrap();
        let run = Run {
            store: &store,
            ticks,
            calls: AtomicU64::new(0),
            during: AtomicU64::new(0),
            changed: AtomicBool::new(false),
        };
        let mut history = History::default();
        thread::scope(|scope| {
            let run = &run;
            let workers: Vec<_> = (0..THREADS)
                .map(|me| scope.spawn(move || Worker::new(run, me).work(self.operations)))
                .collect();
            self.change_servers(run);
            run.changed.store(true, Ordering::Relaxed);
            for worker in workers {
                let Worker { seen, own, me, .. } = worker.join().unwrap();
                history.seen.extend(seen);
                history.own.extend(own.into_iter().map(|(key, value)| (own_name(me, key), value)));
            }
        });
        let (calls, during) = (run.calls.into_inner(), run.during.into_inner());
        println!("{calls} calls, {during} of them during a ring change, no failure");
        assert!(calls >= self.operations);
        assert!(during >= self.during_changes);
        self.judge(&store, ticks, &mut history);
        history
    }

    /// What is there now is what was acknowledged last, on all the servers where it belongs and on
    /// no other.
    fn judge(&self, store: &KeyValueStore, ticks: &AtomicU64, history: &mut History) {
        for key in 0..CONTENDED {
            let read = || Action::Read(store.get(contended(key)).unwrap().map(Into::into));
            history.seen.push(observe(ticks, key, read));
        }
        let verdict = judge(&history.seen);
        assert_eq!(verdict.is_linearizable(), Some(true), "{:#?}", verdict.violations);
        println!("{} observations are linearizable", history.seen.len());
        for (name, value) in &history.own {
            assert_eq!(store.get(name).unwrap(), Some(number(*value)), "{name}");
        }
        for key in 0..self.filler {
            assert_eq!(
                store.get(format!("filler{key}")).unwrap(),
                Some(number(key)),
                "filler{key}"
            );
        }
        let of_server = |server: &String| store.keys_for_server(server).unwrap().len();
        assert_eq!(store.servers().iter().map(of_server).sum::<usize>(), 3 * store.len());
        assert_eq!(
            store.len(),
            history.own.len() + (self.filler + CONTENDED) as usize,
            "no more and no less"
        );
    }

    /// Adds a server and removes another, until enough calls ran meanwhile.
    fn change_servers(&self, run: &Run) {
        for turn in 1.. {
            assert!(run.store.add_server(&format!("node{}", turn + 4)).unwrap());
            assert!(run.store.remove_server(&format!("node{turn}")).unwrap());
            if run.during.load(Ordering::Relaxed) >= self.during_changes {
                return;
            }
        }
    }
}

/// What the threads share.
struct Run<'a> {
    store: &'a KeyValueStore,
    /// A clock that all threads agree on.
    ticks: &'a AtomicU64,
    calls: AtomicU64,
    during: AtomicU64,
    /// Whether all ring changes are done.
    changed: AtomicBool,
}

/// What is known of the keys when all threads are done.
#[derive(Default)]
struct History {
    /// Every call on the contended ones.
    seen: Vec<RecordedOp>,
    /// What those hold that one thread had for itself.
    own: BTreeMap<String, u64>,
}

fn observe(ticks: &AtomicU64, key: u64, call: impl FnOnce() -> Action) -> RecordedOp {
    let start = ticks.fetch_add(1, Ordering::SeqCst);
    let action = call();
    RecordedOp::between(
        start,
        ticks.fetch_add(1, Ordering::SeqCst),
        contended(key).as_ref(),
        action,
        OpStatus::Ok,
    )
}

struct Worker<'a> {
    run: &'a Run<'a>,
    me: u64,
    rng: Rng,
    written: u64,
    /// What the keys of this thread alone hold.
    own: BTreeMap<u64, u64>,
    seen: Vec<RecordedOp>,
}

impl<'a> Worker<'a> {
    fn new(run: &'a Run<'a>, me: u64) -> Worker<'a> {
        Worker {
            run,
            me,
            rng: Rng::from_seed(me),
            written: 0,
            own: BTreeMap::new(),
            seen: Vec::new(),
        }
    }

    /// Calls until the threads together have made `operations` calls and the ring has changed.
    fn work(mut self, operations: u64) -> Worker<'a> {
        while self.run.calls.load(Ordering::Relaxed) < operations
            || !self.run.changed.load(Ordering::Relaxed)
        {
            let before = self.run.store.ring_change();
            self.call();
            self.run.calls.fetch_add(1, Ordering::Relaxed);
            if before.is_some() && self.run.store.ring_change().is_some() {
                self.run.during.fetch_add(1, Ordering::Relaxed);
            }
        }
        for key in 0..OWN {
            self.check_own(key);
        }
        self
    }

    fn call(&mut self) {
        let (what, key) = (self.rng.below(100), self.rng.next_u64());
        match what {
            0..45 => self.read_contended(key % CONTENDED),
            45..80 => self.write_contended(key % CONTENDED),
            80..88 => self.write_own(key % OWN),
            88..95 => self.remove_own(key % OWN),
            _ => self.check_own(key % OWN),
        }
    }

    fn read_contended(&mut self, key: u64) {
        let store = self.run.store;
        let read = || Action::Read(store.get(contended(key)).unwrap().map(Into::into));
        self.seen.push(observe(self.run.ticks, key, read));
    }

    fn write_contended(&mut self, key: u64) {
        let value = self.unique();
        let write = || {
            self.run.store.set(contended(key), number(value)).unwrap();
            Action::Write(Some(number(value).into()))
        };
        self.seen.push(observe(self.run.ticks, key, write));
    }

    fn write_own(&mut self, key: u64) {
        let value = self.unique();
        self.run.store.set(self.name(key), number(value)).unwrap();
        self.own.insert(key, value);
    }

    fn remove_own(&mut self, key: u64) {
        let existed = self.run.store.remove(self.name(key)).unwrap();
        assert_eq!(existed, self.own.remove(&key).is_some(), "removing {}", self.name(key));
    }

    fn check_own(&self, key: u64) {
        let found = self.run.store.get(self.name(key)).unwrap().map(|bytes| parse(&bytes));
        assert_eq!(found, self.own.get(&key).copied(), "{}", self.name(key));
    }

    fn name(&self, key: u64) -> String {
        own_name(self.me, key)
    }

    /// A value that nobody else writes.
    fn unique(&mut self) -> u64 {
        self.written += 1;
        self.me << 40 | self.written
    }
}

fn store() -> KeyValueStore {
    with_servers(KeyValueStore::new())
}

fn with_servers(store: KeyValueStore) -> KeyValueStore {
    for name in ["node1", "node2", "node3", "node4"] {
        store.add_server(name).unwrap();
    }
    store
}

fn own_name(thread: u64, key: u64) -> String {
    format!("own{thread}-{key}")
}

fn contended(key: u64) -> String {
    format!("contended{key}")
}

fn number(value: u64) -> Vec<u8> {
    value.to_le_bytes().to_vec()
}

fn parse(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().unwrap())
}

fn code<T>(result: &Result<T, kvsim::Error>) -> &'static str {
    result.as_ref().err().map_or("", kvsim::Error::code)
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn million_calls_are_linearizable_during_ring_changes() {
        Scenario { operations: 1_000_000, during_changes: 100_000, filler: 50_000 }.run();
    }
}
