//! Compares kvsim's library with fjall and redb, and its ring with the crate `hashring`. Prints a table in Markdown.
//!
//! `cargo run --release --manifest-path benches/peers/Cargo.toml [KEYS]`
//!
//! The stores take turns, so that a noisy machine slows all alike. Every value that is read is checked.

mod stores;

use std::hint::black_box;
use std::ops::Range;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use kvsim::ring::{Member, Ring};
use kvsim::{Key, KeyValueStore, NodeId};
use stores::{Fjall, Store};

const ROUNDS: usize = 3;
const THREADS: u64 = 2;
const VALUE_BYTES: usize = 100;
/// So many keys fit into kvsim's default cache.
const HOT_KEYS: u64 = 500;
/// The pairs that are made at once, and that redb writes in one transaction.
const BATCH: u64 = 50_000;

/// The keys per second of one store, in one round.
struct Rates {
    load: f64,
    overwrite: f64,
    open: f64,
    hot_get: f64,
    any_get: f64,
}

fn main() -> Result<()> {
    let given = std::env::args().nth(1).map(|text| text.parse()).transpose();
    let keys: u64 = given.context("KEYS must be a whole number, such as 100000")?.unwrap_or(1_000_000);
    ensure!(keys >= HOT_KEYS, "KEYS must be at least {HOT_KEYS}");

    let mut kvsim = Vec::new();
    let mut fjall = Vec::new();
    let mut redb = Vec::new();
    let mut rings = Vec::new();
    for round in 1..=ROUNDS {
        eprintln!("round {round} of {ROUNDS}");
        kvsim.push(measure::<KeyValueStore>(keys)?);
        fjall.push(measure::<Fjall>(keys)?);
        redb.push(measure::<redb::Database>(keys)?);
        rings.push(measure_rings(keys)?);
    }

    println!("{keys} keys of {VALUE_BYTES} bytes, {THREADS} threads; keys per second, medians of {ROUNDS} rounds\n");
    println!("| work | kvsim | peer | its rate | ratio |\n|---|--:|---|--:|--:|");
    let compare = |work, peer, theirs: &[Rates], rate: fn(&Rates) -> f64| {
        print_row(work, median(kvsim.iter().map(rate)), peer, median(theirs.iter().map(rate)));
    };
    compare("put of a new key", Fjall::NAME, &fjall, |rates| rates.load);
    compare("put of an old key", Fjall::NAME, &fjall, |rates| rates.overwrite);
    for (peer, theirs) in [(Fjall::NAME, &fjall), (redb::Database::NAME, &redb)] {
        compare("get of a hot key", peer, theirs, |rates| rates.hot_get);
        compare("get of any key", peer, theirs, |rates| rates.any_get);
        compare("opening again", peer, theirs, |rates| rates.open);
    }
    let owners = |which: usize| median(rings.iter().map(|rates| rates[which]));
    print_row("owner on a ring, one thread", owners(0), "hashring", owners(1));
    Ok(())
}

fn measure<S: Store>(keys: u64) -> Result<Rates> {
    eprintln!("  {}", S::NAME);
    let directory = tempfile::tempdir()?;
    let store = S::open(directory.path())?;
    let load = in_threads(keys, |numbers| put_all(&store, numbers, 1))?;
    drop(store);

    let started = Instant::now();
    let store = S::open(directory.path())?;
    let open = rate(keys, started);

    let hot_get = in_threads(keys, |numbers| get_all(&store, numbers.map(|number| scatter(number) % HOT_KEYS)))?;
    let any_get = in_threads(keys, |numbers| get_all(&store, numbers.map(|number| scatter(number) % keys)))?;
    let overwrite = in_threads(keys, |numbers| put_all(&store, numbers, 2))?;
    ensure!(store.has(&key(0), &value(0, 2))?, "{} has lost a write", S::NAME);
    Ok(Rates { load, overwrite, open, hot_get, any_get })
}

fn put_all(store: &impl Store, numbers: Range<u64>, round: u64) -> Result<()> {
    for first in numbers.clone().step_by(BATCH as usize) {
        let batch = first..numbers.end.min(first + BATCH);
        store.put(&Vec::from_iter(batch.map(|number| (key(number), value(number, round)))))?;
    }
    Ok(())
}

fn get_all<S: Store>(store: &S, numbers: impl Iterator<Item = u64>) -> Result<()> {
    for number in numbers {
        ensure!(store.has(&key(number), &value(number, 1))?, "{} has a wrong value for key {number}", S::NAME);
    }
    Ok(())
}

/// Splits the numbers below `count` between the threads. Returns the numbers per second.
fn in_threads(count: u64, work: impl Fn(Range<u64>) -> Result<()> + Sync) -> Result<f64> {
    let work = &work;
    let started = Instant::now();
    thread::scope(|scope| {
        let parts = (0..THREADS).map(|index| count * index / THREADS..count * (index + 1) / THREADS);
        let threads = Vec::from_iter(parts.map(|part| scope.spawn(move || work(part))));
        threads.into_iter().try_for_each(|thread| thread.join().expect("a store has panicked"))
    })?;
    Ok(rate(count, started))
}

/// Returns the lookups per second of kvsim and of `hashring`, on 100 nodes with 128 virtual nodes each.
fn measure_rings(keys: u64) -> Result<[f64; 2]> {
    let member = |id| Member { id: NodeId(id), label: format!("node{id}").into(), vnodes: 128 };
    let ours = Ring::new(&Vec::from_iter((1..=100).map(member)), 3);
    let mut theirs = hashring::HashRing::new();
    theirs.batch_add((1..=100_u32).flat_map(|node| (0..128_u32).map(move |vnode| (node, vnode))).collect());
    let all = Vec::from_iter((0..keys).map(key));

    let started = Instant::now();
    for key in &all {
        black_box(ours.owners(Key::new(key)?.token()).as_slice()[0]);
    }
    let our_rate = rate(keys, started);

    let started = Instant::now();
    for key in &all {
        black_box(theirs.get(key).copied());
    }
    Ok([our_rate, rate(keys, started)])
}

/// Returns 16 bytes. Neighbouring numbers give distant keys, as hashed ids are.
fn key(number: u64) -> Vec<u8> {
    [scatter(number), number].map(u64::to_be_bytes).concat()
}

/// Returns bytes that do not compress.
fn value(number: u64, round: u64) -> Vec<u8> {
    let words: [[u8; 8]; VALUE_BYTES.div_ceil(8)] =
        std::array::from_fn(|index| scatter(number << 8 | round << 4 | index as u64).to_le_bytes());
    words.as_flattened()[..VALUE_BYTES].to_vec()
}

/// Mixes the bits of a number, by a multiplication with 2^64 divided by the golden ratio.
fn scatter(number: u64) -> u64 {
    let product = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ product >> 32
}

fn rate(count: u64, started: Instant) -> f64 {
    count as f64 / started.elapsed().as_secs_f64()
}

fn median(rates: impl Iterator<Item = f64>) -> f64 {
    let mut rates = Vec::from_iter(rates);
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}

fn print_row(work: &str, ours: f64, peer: &str, theirs: f64) {
    println!("| {work} | {ours:.0} | {peer} | {theirs:.0} | {:.2} |", ours / theirs);
}
