//! Bank transfers that ignore every error preserve the total balance, despite ring changes and disk
//! faults.
//!
//! The seed chooses the transfers and the faults. The schedule of the threads differs from run to
//! run.

use std::sync::atomic::{AtomicI64, Ordering};
use std::thread;

use super::Machine;
use super::program::{Failure, VNODES};
use crate::embedded::settings::StoreSettings;
use crate::embedded::{Error, KeyValueStore, Txn};
use crate::storage::cache::CacheLimit;
use crate::storage::disk::{MemoryDisk, ReadFault, SyncFault};
use crate::storage::wal::SyncPolicy;
use crate::types::rng::Rng;

const ACCOUNTS: u64 = 5;
const THREADS: u64 = 4;

#[test]
fn careless_bank_keeps_its_sum() {
    (0..2).for_each(|seed| run_bank(seed, 40));
}

#[test]
#[ignore = "slow"]
fn careless_bank_keeps_its_sum_for_many_seeds() {
    (2..40).for_each(|seed| run_bank(seed, 150));
}

/// Follows the advice of [`Error::is_indeterminate`], with the disk full at each stage of the
/// commit.
#[test]
fn marked_transaction_is_safe_to_repeat() {
    let pay_once = |store: &KeyValueStore| {
        store.transaction(|txn| {
            if !txn.exists("paid")? {
                txn.increment("ann", 1)?;
                txn.set("paid", "")?;
            }
            Ok::<_, Error>(())
        })
    };

    let mut indeterminate = 0;
    for room in (0..).step_by(100) {
        let (machine, store) = open_bank();
        machine.disk.set_room(Some(room));
        let Err(error) = pay_once(&store) else { break };
        indeterminate += u32::from(error.is_indeterminate());

        // A repeat before the store is opened again must be harmless too.
        machine.disk.clear_faults();
        let _ = pay_once(&store);
        drop(store);

        let store = machine.after(Failure::Kill).open().unwrap().store;
        pay_once(&store).unwrap();
        assert_eq!(store.get("ann").unwrap(), Some(b"1".to_vec()), "room for {room} bytes");
    }
    assert!(indeterminate > 0);
}

fn open_bank() -> (Machine, KeyValueStore) {
    let mut settings = StoreSettings { vnodes: VNODES, max_value: 32, ..StoreSettings::default() };
    // Without a cache, every read goes to disk.
    settings.store.cache = CacheLimit::Entries(0);
    settings.store.wal.sync = SyncPolicy::Always;
    let machine = Machine::new(settings, MemoryDisk::new());
    let store = machine.open().unwrap().store;
    for name in ["a", "b", "c", "d"] {
        store.add_server(name).unwrap();
    }
    (machine, store)
}

/// Transfer counts by result.
#[derive(Default, Debug)]
struct Tally {
    done: AtomicI64,
    indeterminate: AtomicI64,
    failed: AtomicI64,
}

fn run_bank(seed: u64, transfers_per_thread: u64) {
    let (machine, store) = open_bank();
    store.set_many([("text", "abc".to_owned()), ("full", i64::MAX.to_string())]).unwrap();
    let tally = Tally::default();
    let work = |thread: u64| {
        let mut rng = Rng::from_seed(seed * THREADS + thread);
        for turn in 0..transfers_per_thread {
            // One thread injects faults while the others transfer.
            if thread == 0 {
                make_fault(&machine, &store, &mut rng, turn >= transfers_per_thread * 3 / 4);
            }
            let seed = rng.next_u64();
            let count = match store.transaction(|txn| transfer(&store, txn, Rng::from_seed(seed))) {
                Ok(()) => &tally.done,
                Err(error) if error.is_indeterminate() => &tally.indeterminate,
                Err(_) => &tally.failed,
            };
            count.fetch_add(1, Ordering::Relaxed);
        }
    };
    thread::scope(|scope| (0..THREADS).for_each(|thread| _ = scope.spawn(move || work(thread))));

    machine.disk.clear_faults();
    drop(store);
    let store = machine.after(Failure::Kill).open().unwrap().store;
    let number = |key: &str| store.increment(key, 0).unwrap();
    let sum: i64 = (0..ACCOUNTS).map(|index| number(&format!("account{index}"))).sum();
    assert_eq!(sum, 0, "seed {seed}: the sum has changed");

    let [done, indeterminate, failed] =
        [tally.done, tally.indeterminate, tally.failed].map(AtomicI64::into_inner);
    let applied = number("transfers");
    assert!(
        (done..=done + indeterminate).contains(&applied),
        "seed {seed}: {applied} applied, {done} acknowledged"
    );
    assert!(done > 0, "seed {seed}: a quiet run proves nothing");
    assert!(failed > 0, "seed {seed}: a quiet run proves nothing");
}

/// Takes an amount from one account and gives it to another, often in a way that fails.
fn transfer(store: &KeyValueStore, txn: &mut Txn, mut rng: Rng) -> Result<(), Error> {
    let [from, to] = [(); 2].map(|()| format!("account{}", rng.below(ACCOUNTS)));
    let amount = 1 + rng.below(100) as i64;
    let parse = |value: Vec<u8>| super::text(value).parse::<i64>().unwrap();

    let _ = txn.increment("transfers", 1);
    let _ = txn.increment(&from, -amount);
    match rng.below(20) {
        0 => drop(txn.increment(to.repeat(200), amount)),
        1 => drop(txn.set(&to, [b'0'; 33])),
        2 => drop(txn.increment("text", amount)),
        3 => drop(txn.increment("full", amount)),
        4 => drop(store.increment(&to, amount)),
        5 => drop(store.transaction(|nested| nested.increment(&to, amount))),
        6 => {
            let old = store.get(&to).ok().flatten().map_or(0, parse);
            let _ = txn.set(&to, (old + amount).to_string());
        }
        7 => {
            let old = store.scan_prefix(&to).flatten().next().map_or(0, |(_, value)| parse(value));
            let _ = txn.set(&to, (old + amount).to_string());
        }
        8..12 => {
            let old = txn.get(&to).ok().flatten().map_or(0, parse);
            let _ = txn.set_keep_ttl(&to, (old + amount).to_string());
        }
        _ => drop(txn.increment(&to, amount)),
    }
    Ok(())
}

/// Injects or clears a fault. A write error is permanent for a WAL, so writes fail only when the
/// run `is_ending`.
fn make_fault(machine: &Machine, store: &KeyValueStore, rng: &mut Rng, is_ending: bool) {
    machine.disk.fail_reads(ReadFault::None);
    match rng.below(10) {
        0 => drop(store.add_server("visitor")),
        1 => drop(store.remove_server("visitor")),
        2 => machine.disk.fail_reads_after(rng.below(30), ReadFault::Error),
        3 | 4 if is_ending => machine.disk.set_room(Some(rng.below(4_000))),
        5 if is_ending => machine.disk.fail_syncs(SyncFault::Always),
        _ => {}
    }
}
