//! The rules for the closures of `transaction` and `update`: a failed step cannot be ignored, the
//! store refuses their calls, and they cannot make it hang. `src/core/embedded/tests/bank.rs` mixes
//! these at random.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{LazyLock, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use kvsim::{Error, ErrorKind, KeyValueStore, Txn};

const HOUR: Duration = Duration::from_secs(3_600);

/// Returns a store in which `text` is `abc`.
fn store() -> KeyValueStore {
    let store = KeyValueStore::builder()
        .vnodes(4)
        .max_value(8)
        .servers(["node1", "node2", "node3"])
        .build()
        .unwrap();
    store.set("text", "abc").unwrap();
    store
}

#[track_caller]
fn assert_unchanged(store: &KeyValueStore) {
    let pairs: Vec<_> = store.iter().map(Result::unwrap).collect();
    assert_eq!(pairs, [(b"text".to_vec(), b"abc".to_vec())]);
    assert_eq!((store.ttl("text").unwrap(), store.server_count()), (Some(None), 3));
}

fn on_another_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| scope.spawn(work).join().unwrap())
}

#[test]
fn ignored_step_aborts_the_transaction() {
    type Step = fn(&mut Txn) -> Option<Error>;
    let steps: [(&str, Step); 9] = [
        ("'get ' failed (KV-E130)", |txn| txn.get("").err()),
        ("'exists ' failed (KV-E130)", |txn| txn.exists("").err()),
        ("'ttl ' failed (KV-E130)", |txn| txn.ttl("").err()),
        ("…' failed (KV-E130)", |txn| txn.remove("k".repeat(2_000)).err()),
        ("'set a' failed (KV-E131)", |txn| txn.set("a", "too large").err()),
        ("'set_with_ttl a' failed (KV-E131)", |txn| txn.set_with_ttl("a", "too large", HOUR).err()),
        ("'set_keep_ttl a' failed (KV-E131)", |txn| txn.set_keep_ttl("a", "too large").err()),
        ("'increment a' failed (KV-E131)", |txn| txn.increment("a", 123_456_789).err()),
        ("'set a' failed (KV-E131)", |txn| on_another_thread(|| txn.set("a", "too large").err())),
    ];
    let store = store();

    for (named, step) in steps {
        let mut cause = None;
        let result = store.transaction(|txn| {
            txn.remove("text")?;
            cause = step(txn);
            Ok::<_, Error>(())
        });
        let error = result.unwrap_err();
        assert_eq!(
            (error.code(), error.kind(), error.is_indeterminate()),
            ("KV-E141", cause.unwrap().kind(), false)
        );
        assert!(error.to_string().contains(named), "{error}");
        assert_unchanged(&store);
    }
}

#[test]
fn later_steps_name_the_first_failure() {
    let store = store();
    let mut later = Vec::new();

    let result = store.transaction(|txn| {
        let _ = txn.increment("text", 1);
        later.extend([txn.get("text").err(), txn.set("", "").err(), store.get("text").err()]);
        Ok::<_, Error>(())
    });
    for error in later.into_iter().chain([result.err()]) {
        assert_eq!(
            error.unwrap().to_string(),
            "KV-E141 the transaction is aborted: its step 'increment text' failed (KV-E137); \
             nothing was changed; the cause: the value of 'text' is not a 64-bit integer; nothing \
             was changed; set it to an integer, or choose another key"
        );
    }
}

#[test]
fn step_that_failed_on_a_stale_value_runs_again() {
    let store = store();
    let result = store.transaction(|txn| {
        if txn.increment("text", 1).is_err() {
            on_another_thread(|| store.set("text", "5"))?;
        }
        Ok::<_, Error>(())
    });
    result.unwrap();
    assert_eq!(store.get("text").unwrap(), Some(b"6".to_vec()));
}

type Call = fn(&KeyValueStore) -> Option<Error>;

/// The methods that a closure must not call on its store.
const REFUSED: &[(&str, Call)] = &[
    ("get", |store| store.get("text").err()),
    ("get_shared", |store| store.get_shared("text").err()),
    ("get_many", |store| store.get_many(["text"]).err()),
    ("exists", |store| store.exists("text").err()),
    ("ttl", |store| store.ttl("text").err()),
    ("keys_for_server", |store| store.keys_for_server("node1").err()),
    ("set", |store| store.set("new", "1").err()),
    ("set_with_ttl", |store| store.set_with_ttl("new", "1", HOUR).err()),
    ("set_many", |store| store.set_many([("new", "1")]).err()),
    ("set_many_with_ttl", |store| store.set_many_with_ttl([("new", "1")], HOUR).err()),
    ("set_if_absent", |store| store.set_if_absent("new", "1").err()),
    ("compare_and_set", |store| store.compare_and_set("new", None, Some(b"1")).err()),
    ("set_ttl", |store| store.set_ttl("text", Some(HOUR)).err()),
    ("increment", |store| store.increment("new", 1).err()),
    ("update", |store| store.update("text", |_| None).err()),
    ("remove", |store| store.remove("text").err()),
    ("remove_many", |store| store.remove_many(["text"]).err()),
    ("transaction", |store| store.transaction(|txn| txn.set("new", "1")).err()),
    ("add_server", |store| store.add_server("node4").err()),
    ("add_weighted_server", |store| store.add_weighted_server("node4", 2.0).err()),
    ("try_add_server", |store| store.try_add_server("node4").err()),
    ("remove_server", |store| store.remove_server("node1").err()),
    ("try_remove_server", |store| store.try_remove_server("node1").err()),
    ("clear", |store| store.clear().err()),
    ("clear_data", |store| store.clear_data().err()),
];

/// Like [`REFUSED`], for the methods that return no `Result`.
const REFUSED_LATER: &[(&str, Call)] = &[
    ("iter", |store| without_error(store.iter())),
    ("scan_prefix", |store| without_error(store.scan_prefix("t"))),
    ("len", |store| without_error(store.len())),
    ("is_empty", |store| without_error(store.is_empty())),
];

/// The methods that a closure may call.
const ALLOWED: &[(&str, Call)] = &[
    ("new", |_| without_error(KeyValueStore::new())),
    ("builder", |_| without_error(KeyValueStore::builder())),
    ("sync", |store| store.sync().err()),
    ("skip_final_sync", |store| {
        store.skip_final_sync();
        None
    }),
    ("stats", |store| without_error(store.stats())),
    ("servers", |store| without_error(store.servers())),
    ("server_count", |store| without_error(store.server_count())),
    ("server_for_key", |store| store.server_for_key("text").err()),
    ("servers_for_key", |store| store.servers_for_key("text").err()),
    ("ring_change", |store| without_error(store.ring_change())),
    ("recovery_notes", |store| without_error(store.recovery_notes())),
];

fn without_error<T>(_answer: T) -> Option<Error> {
    None
}

/// A new method of the store fails this test until it is in one of the lists.
#[test]
fn every_method_is_refused_or_allowed() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/core/embedded");
    let files = std::fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file());

    let mut methods = Vec::new();
    for file in files.chain([format!("{directory}.rs").into()]) {
        let source = std::fs::read_to_string(file).unwrap();
        for rest in source.split("\nimpl KeyValueStore {").skip(1) {
            let signatures = rest.split("\n}").next().unwrap().split(" pub fn ").skip(1);
            methods.extend(
                signatures.map(|signature| signature.split(['(', '<']).next().unwrap().to_owned()),
            );
        }
    }

    let mut listed: Vec<&str> =
        [REFUSED, REFUSED_LATER, ALLOWED].concat().iter().map(|(name, _)| *name).collect();
    methods.sort();
    listed.sort_unstable();
    assert_eq!(methods, listed);
}

/// Makes a call on a clone of the store in a transaction, and then in an update. Both closures
/// remove `text`, and ignore the error of the call. Returns that error and the result, for each.
fn call_in_closures(store: &KeyValueStore, call: Call) -> [(Option<Error>, Result<(), Error>); 2] {
    let clone = store.clone();
    let (mut in_transaction, mut in_update) = (None, None);
    let committed = store.transaction(|txn| {
        txn.remove("text")?;
        in_transaction = call(&clone);
        Ok(())
    });
    let updated = store.update("text", |_| {
        in_update = call(&clone);
        None
    });
    [(in_transaction, committed), (in_update, updated.map(drop))]
}

#[test]
fn call_on_the_store_is_a_failed_step() {
    let store = store();
    for (calls, refusal) in
        [(REFUSED, Some(("KV-E401", ErrorKind::InClosure))), (REFUSED_LATER, None)]
    {
        for (name, call) in calls {
            for (refused, result) in call_in_closures(&store, *call) {
                assert_eq!(refused.map(|error| (error.code(), error.kind())), refusal, "{name}");
                let error = result.unwrap_err();
                assert_eq!((error.code(), error.kind()), ("KV-E141", ErrorKind::InClosure));
                assert!(error.to_string().contains(&format!("'KeyValueStore::{name}'")), "{error}");
            }
            assert_unchanged(&store);
        }
    }
}

#[test]
fn inspection_is_allowed_in_a_closure() {
    let store = store();
    for (name, call) in ALLOWED {
        for (refused, result) in call_in_closures(&store, *call) {
            assert!(refused.is_none(), "{name}: {refused:?} {result:?}");
            assert!(result.is_ok(), "{name}: {refused:?} {result:?}");
        }
    }
}

#[test]
fn earlier_iterator_is_refused_and_loses_no_key() {
    let store = store();
    store.set_many([("a", "1"), ("b", "2")]).unwrap();
    let mut iter = store.iter();
    iter.next().unwrap().unwrap();

    for expected in [vec![ErrorKind::InClosure], vec![]] {
        let result = store.transaction(|_| {
            assert_eq!(
                iter.by_ref().map(|item| item.unwrap_err().kind()).collect::<Vec<_>>(),
                expected
            );
            Ok::<_, Error>(())
        });
        assert_eq!(result.unwrap_err().code(), "KV-E141");
    }

    assert_eq!(iter.map(Result::unwrap).count(), 2);
}

#[test]
fn closure_may_use_another_store() {
    let (first, second) = (store(), store());
    let result = first.transaction(|txn| {
        second.increment("count", 1)?;
        second.update("text", |_| None)?;
        second.transaction(|inner| inner.increment("count", txn.increment("count", 1)?))?;
        txn.set("copy", second.get("count")?.unwrap_or_default())
    });
    result.unwrap();
    assert_eq!((first.get("copy").unwrap(), second.len()), (Some(b"2".to_vec()), 1));
}

#[test]
fn closure_of_another_store_hides_no_call() {
    let (first, second) = (store(), store());
    let inside = first.transaction(|_| second.update("text", |_| first.get("text").ok().flatten()));
    let after = first.transaction(|_| second.update("text", |_| None).map(|_| first.len()));
    assert_eq!([inside.unwrap_err().code(), after.unwrap_err().code()], ["KV-E141"; 2]);
}

#[test]
fn store_survives_a_panicking_closure() {
    let store = store();
    let in_transaction = || store.transaction(|txn| txn.remove("text").map(|()| panic!("its own")));
    assert!(catch_unwind(AssertUnwindSafe(in_transaction)).is_err());
    assert!(
        catch_unwind(AssertUnwindSafe(|| store.update("text", |_| panic!("its own")))).is_err()
    );
    store.set("text", "abc").unwrap();
    assert_unchanged(&store);
}

/// Each piece of the user's code waits for a thread that needs the stripe of the same key.
#[test]
fn user_code_runs_without_a_lock() {
    struct Waiting<'a>(&'a KeyValueStore);
    impl AsRef<[u8]> for Waiting<'_> {
        fn as_ref(&self) -> &[u8] {
            on_another_thread(|| self.0.set_ttl("text", None)).unwrap();
            b"text"
        }
    }

    let store = store();
    let key = || Waiting(&store);
    store.set(key(), key()).unwrap();
    store.set_many((0..3).map(|_| (key().as_ref().to_vec(), key()))).unwrap();
    store.get_many((0..3).map(|_| key())).unwrap();
    store.set_if_absent(key(), key()).unwrap();
    store.update(key(), |_| Some(key().as_ref().to_vec())).unwrap();
    store.transaction(|txn| txn.set(key(), key())).unwrap();
    store.remove_many((0..3).map(|_| key())).unwrap();
    store.increment(key(), 1).unwrap();
}

#[test]
fn error_is_converted_without_a_lock() {
    static STORE: LazyLock<KeyValueStore> = LazyLock::new(KeyValueStore::new);
    struct Logged;
    impl From<Error> for Logged {
        fn from(_: Error) -> Logged {
            assert_eq!(STORE.set("log", "failed").unwrap_err().kind(), ErrorKind::NoServer);
            Logged
        }
    }
    // The commit fails, because there is no server.
    assert!(STORE.transaction(|txn| Ok::<_, Logged>(txn.set("log", "done")?)).is_err());
}

/// Every run asks another thread to write its key, and waits a while for that. Only a reservation
/// holds that write back.
#[test]
fn slow_closure_gets_past_a_quick_writer() {
    type Write = fn(&KeyValueStore, u8) -> Option<Error>;

    let writes: [Write; 5] = [
        |store, turn| store.set("busy", [turn]).err(),
        |store, turn| store.set_many([("busy", [turn])]).err(),
        |store, turn| store.update("busy", |_| Some(vec![turn])).err(),
        |store, turn| store.transaction(|txn| txn.set("busy", [turn])).err(),
        |store, _| store.increment("busy", 1).err(),
    ];
    for (write, is_update) in writes.into_iter().flat_map(|write| [(write, false), (write, true)]) {
        let store = &store();
        let (ask, asked) = mpsc::channel();
        let (tell, told) = mpsc::channel();
        thread::scope(|scope| {
            scope.spawn(move || {
                for ((), turn) in asked.into_iter().zip((0..=u8::MAX).cycle()) {
                    assert!(write(store, turn).is_none());
                    let _ = tell.send(());
                }
            });
            let let_it_write = move || {
                ask.send(()).unwrap();
                let _ = told.recv_timeout(Duration::from_millis(50));
            };
            if is_update {
                let change = |old: Option<&[u8]>| {
                    let_it_write();
                    old.map(<[u8]>::to_vec)
                };
                store.update("busy", change).unwrap();
            } else {
                store.transaction(|txn| txn.get("busy").map(|_| let_it_write())).unwrap();
            }
        });
    }
}

/// Every run waits for a thread that writes its key under a mutex of the program, so no run can
/// commit.
#[test]
fn closure_that_waits_for_a_writer_gives_up() {
    let (store, writes) = (store(), Mutex::new(0));
    let write = || {
        let mut writes = writes.lock().unwrap();
        *writes += 1;
        assert_eq!(store.increment("busy", 1).unwrap(), *writes);
    };

    let result = store.transaction(|txn| {
        txn.increment("busy", 100)?;
        on_another_thread(write);
        txn.remove("text")
    });
    let error = result.unwrap_err();
    assert_eq!(
        (error.code(), error.kind(), error.is_indeterminate()),
        ("KV-E203", ErrorKind::Conflict, false)
    );

    write();
    assert!(store.exists("text").unwrap());
}

#[test]
fn threads_on_one_counter_all_succeed() {
    const EACH: i64 = 25;
    let store = store();
    // Yielding between the read and the commit makes most runs conflict.
    let add_one = || {
        store.transaction(|txn| txn.increment("count", 1).inspect(|_| thread::yield_now())).unwrap()
    };
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| (0..EACH).for_each(|_| _ = add_one()));
        }
    });
    assert_eq!(add_one(), 8 * EACH + 1);
}
