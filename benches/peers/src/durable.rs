//! Durable puts: the library beside fjall and redb. A call returns only after its fsync.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kvsim_core::KeyValueStore;

use crate::data::{VALUE_BYTES, key, value};
use crate::stores::{Fjall, LARGE_CACHE, Store};
use crate::table::{Plan, median, rate};

/// The number of writers, and the pairs in each of their calls.
const LOADS: [(u64, u64); 4] = [(1, 1), (16, 1), (64, 1), (1, 64)];
/// The time of one store under one load.
const RUN_TIME: Duration = Duration::from_secs(2);

pub fn compare(plan: &Plan) -> Result<()> {
    println!(
        "\nDurable puts of new keys per second, {VALUE_BYTES} bytes; medians of {} rounds\n",
        plan.rounds
    );
    println!("| writers | kvsim | fjall | redb | ratio to the better peer |");
    println!("|--:|--:|--:|--:|--:|");

    for (writers, batch) in LOADS {
        let rounds = plan.repeat(|| {
            Ok([
                measure::<KeyValueStore>(writers, batch)?,
                measure::<Fjall>(writers, batch)?,
                measure::<redb::Database>(writers, batch)?,
            ])
        })?;
        let [ours, fjall, redb] =
            [0, 1, 2].map(|store| median(rounds.iter().map(|round| round[store])));

        let load = match batch {
            1 => writers.to_string(),
            _ => format!("{writers}, in batches of {batch}"),
        };
        let ratio = ours / fjall.max(redb);
        println!("| {load} | {ours:.0} | {fjall:.0} | {redb:.0} | {ratio:.2} |");
    }
    Ok(())
}

/// Returns the puts per second of a new store.
fn measure<S: DurableStore>(writers: u64, batch: u64) -> Result<f64> {
    let directory = tempfile::tempdir()?;
    let store = &S::create(directory.path())?;

    let started = Instant::now();
    let counts: Result<Vec<u64>> = thread::scope(|scope| {
        let spawn = |writer| scope.spawn(move || write(store, writer, batch, started));
        let threads: Vec<_> = (0..writers).map(spawn).collect();
        threads.into_iter().map(|thread| thread.join().expect("a store has panicked")).collect()
    });
    Ok(rate(counts?.iter().sum(), started))
}

/// Writes the keys of one writer until the time is over, and checks the last. Returns their number.
fn write(store: &impl DurableStore, writer: u64, batch: u64, started: Instant) -> Result<u64> {
    let first = writer << 32;
    let mut next = first;
    while next == first || started.elapsed() < RUN_TIME {
        let numbers = next..next + batch;
        let pairs: Vec<_> = numbers.map(|number| (key(number), value(number, 1))).collect();
        store.put_durably(&pairs)?;
        next += batch;
    }

    let last = next - 1;
    ensure!(store.has(&key(last), &value(last, 1))?, "a store has lost a write");
    Ok(next - first)
}

trait DurableStore: Store {
    fn create(directory: &Path) -> Result<Self> {
        Self::open(directory, LARGE_CACHE)
    }

    /// Writes the pairs with one commit, and returns when they are on disk.
    fn put_durably(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()>;
}

/// The default settings, on three servers: each put is synced in three logs.
impl DurableStore for KeyValueStore {
    fn create(directory: &Path) -> Result<Self> {
        Ok(Self::builder().directory(directory).servers(["node1", "node2", "node3"]).build()?)
    }

    fn put_durably(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        match pairs {
            [(key, value)] => self.set(key, value)?,
            _ => self.set_many(pairs.iter().map(|(key, value)| (key, value)))?,
        }
        Ok(())
    }
}

/// With `fdatasync`, which is the cheaper of its two ways and the one that kvsim uses.
impl DurableStore for Fjall {
    fn put_durably(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        let mut batch = self.database.batch().durability(Some(fjall::PersistMode::SyncData));
        for (key, value) in pairs {
            batch.insert(&self.keyspace, &key[..], &value[..]);
        }
        Ok(batch.commit()?)
    }
}

impl DurableStore for redb::Database {
    fn put_durably(&self, pairs: &[(Vec<u8>, Vec<u8>)]) -> Result<()> {
        self.put(pairs)
    }
}
