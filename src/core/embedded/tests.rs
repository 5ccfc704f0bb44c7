//! Runs random programs on a store and on a [`Model`], with crashes, reopening and ring changes.
//!
//! - Every call returns the same result as the model.
//! - An acknowledged write survives a kill. It survives a power loss if it was synced.
//! - An interrupted write leaves the old or the new value, and the key then keeps that value.
//! - An interrupted ring change or clear takes effect as a whole, or not at all.
//! - Each key is on exactly its replicas.
//!
//! A program runs on one thread, so its seed decides everything. The work of the background threads
//! is a [`Call`] too.
//!
//! Caveats: the store reads the wall clock, so a TTL is zero or outlasts the test. The disk fails
//! only by crashing.

mod bank;
mod model;
mod program;

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;

use super::inner::StoreInner;
use super::maintenance::StoreHandle;
use super::repair::WriteMark;
use super::settings::StoreSettings;
use super::{Error, KeyValueStore, open};
use crate::storage::directory::{ClockKind, Directory, Manifest};
use crate::storage::disk::{Disk, FaultyDisk, MemoryDisk};
use crate::storage::wal::SyncPolicy;
use crate::types::rng::Rng;
use crate::types::sync::Arc;
use model::{Answer, Item, Model};
use program::{Call, CrashPoint, Days, Failure, Restart, Step, VNODES};

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 100,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    #[ignore = "slow"]
    fn store_matches_model(settings in program::settings(), steps in program::steps()) {
        play(settings, &steps);
    }
}

fn play(settings: StoreSettings, steps: &[Step]) {
    let mut machine = Machine::new(settings, MemoryDisk::new());
    let mut process = machine.open().unwrap();
    let mut model = Model::default();
    for step in steps {
        match step {
            Step::Call(call) => {
                let answer = process.call(call).map_err(|error| error.kind());
                assert_eq!(answer, model.call(call), "{call:?}");
                machine.acknowledge(call, &mut model);
                assert_eq!(process.store.len(), model.items.len(), "after {call:?}");
                if call.is_admin() {
                    process.check(&model);
                }
            }
            Step::Crash(call, point, restart) => {
                machine.crash_at(*point);
                let outcomes = interrupt(&machine, &mut process, model, call, restart);
                // The next machine has a copy of the files, so the old process cannot close them.
                machine = machine.restart(restart);
                (process, model) = recover(&machine, &outcomes);
            }
            Step::Close(point, restart) => {
                if let Some(point) = point {
                    machine.crash_at(*point);
                }
                drop(process);
                let is_synced =
                    machine.settings.store.wal.sync != SyncPolicy::Never && !machine.disk.crashed();
                if is_synced || !restart.loses_power() {
                    model.sync();
                }
                machine = machine.restart(restart);
                (process, model) = recover(&machine, &[model]);
            }
        }
    }
    process.check(&model);
}

/// Makes the last call before `restart`. Returns the states that the store may be in afterwards.
fn interrupt(
    machine: &Machine,
    process: &mut Process,
    mut old: Model,
    call: &Call,
    restart: &Restart,
) -> Vec<Model> {
    // After a kill the operating system still has every acknowledged write.
    if !restart.loses_power() {
        old.sync();
    }
    let mut new = old.clone();
    let expected = new.call(call);
    let answer = process.call(call).map_err(|error| error.kind());
    if answer.is_err() && machine.disk.crashed() {
        return vec![old, new];
    }

    // The call finished before the crash, or did not need the failed WALs.
    assert_eq!(answer, expected, "{call:?}");
    machine.acknowledge(call, &mut new);
    if !restart.loses_power() {
        new.sync();
    }
    vec![new]
}

/// Opens the store and checks that it matches one of `outcomes`. Returns it with a model of its
/// contents.
fn recover(machine: &Machine, outcomes: &[Model]) -> (Process, Model) {
    let process = machine.open().unwrap();
    let found = process.read_all();
    assert!(
        outcomes.iter().any(|outcome| outcome.allows(&found)),
        "{found:?} fits none of {outcomes:?}"
    );
    process.check(&found);
    (process, found)
}

/// The files of a store, and the settings that it is opened with.
struct Machine {
    settings: StoreSettings,
    memory: MemoryDisk,
    /// Wraps `memory`.
    disk: Arc<FaultyDisk>,
}

impl Machine {
    fn new(settings: StoreSettings, memory: MemoryDisk) -> Machine {
        let disk = Arc::new(FaultyDisk::new(Arc::new(memory.clone())));
        Machine { settings, memory, disk }
    }

    /// Like [`open::on_disk`], but starts no threads.
    fn open(&self) -> Result<Process, Error> {
        let manifest = Manifest {
            clock: ClockKind::Wall,
            replicas: self.settings.replicas,
            vnodes: VNODES,
            cluster_uid: 1,
        };
        let (directory, names) =
            Directory::on_disk(Arc::clone(&self.disk) as Arc<dyn Disk>, &manifest)?;
        if directory.is_new {
            directory.finish_creation()?;
        }
        let mut inner =
            StoreInner::new(self.settings.clone(), Arc::clone(&directory.disk), Some(directory));
        inner.driver.max_threads = 1;
        let handle = StoreHandle::without_threads(open::recover(inner, &names)?);
        Ok(Process { store: KeyValueStore { handle: Arc::new(handle) }, equal: None })
    }

    /// Tells the model if the sync policy has made the writes up to `call` durable.
    fn acknowledge(&self, call: &Call, model: &mut Model) {
        let is_synced = match self.settings.store.wal.sync {
            SyncPolicy::Always => true,
            SyncPolicy::Interval => matches!(call, Call::Maintain { ends_interval: true, .. }),
            SyncPolicy::Never => false,
        };
        if is_synced {
            model.sync();
        }
    }

    fn crash_at(&self, point: CrashPoint) {
        self.disk.crash_at(self.disk.steps() + point.steps, point.effect);
    }

    /// Returns the machine after all failures of `restart`.
    fn restart(&self, restart: &Restart) -> Machine {
        let machine = self.after(restart.failure);
        let Some((point, failure)) = restart.in_recovery else { return machine };
        machine.crash_at(point);
        let opened = machine.open();
        if let Err(error) = &opened {
            assert!(machine.disk.crashed(), "{error}");
        }
        machine.after(failure)
    }

    fn after(&self, failure: Failure) -> Machine {
        let Failure::PowerLoss { is_torn, seed } = failure else {
            return Machine::new(self.settings.clone(), self.memory.after_kill());
        };
        let mut rng = Rng::from_seed(seed);
        if is_torn {
            self.disk.power_loss_torn(&mut || rng.next_u64()).unwrap();
        }
        let memory = self.memory.after_power_loss_choosing(&mut || rng.below(2) == 1);
        let boot = self.settings.boot.map(|boot| boot + 1);
        Machine::new(StoreSettings { boot, ..self.settings.clone() }, memory)
    }
}

/// An open store.
struct Process {
    store: KeyValueStore,
    /// The result of the last garbage collection, which the background thread would keep.
    equal: Option<WriteMark>,
}

impl Process {
    fn call(&mut self, call: &Call) -> Result<Answer, Error> {
        let store = &self.store;
        let inner = store.inner();
        let done = |()| Answer::Done;
        match call {
            Call::Get(key) => self.item(key).map(Answer::Item),
            Call::Exists(key) => store.exists(key).map(Answer::Bool),
            Call::GetMany(keys) => {
                Ok(Answer::Values(store.get_many(keys)?.into_iter().map(text_of).collect()))
            }
            Call::Scan(prefix) => Ok(Answer::Pairs(sorted_pairs(store.scan_prefix(prefix)))),

            Call::Set(key, value, None) => store.set(key, value).map(done),
            Call::Set(key, value, Some(ttl)) => {
                store.set_with_ttl(key, value, duration(*ttl)).map(done)
            }
            Call::SetMany(pairs, None) => store.set_many(pairs.clone()).map(done),
            Call::SetMany(pairs, Some(ttl)) => {
                store.set_many_with_ttl(pairs.clone(), duration(*ttl)).map(done)
            }
            Call::Remove(key) => store.remove(key).map(Answer::Bool),
            Call::RemoveMany(keys) => store.remove_many(keys).map(Answer::Count),
            Call::SetIfAbsent(key, value) => store.set_if_absent(key, value).map(Answer::Bool),
            Call::CompareAndSet { key, expected, new } => {
                let expected = expected.as_deref().map(str::as_bytes);
                store
                    .compare_and_set(key, expected, new.as_deref().map(str::as_bytes))
                    .map(Answer::Bool)
            }
            Call::Update { key, suffix } => {
                let append = |old: Option<&[u8]>| {
                    Some([old.unwrap_or_default(), suffix.as_ref()?.as_bytes()].concat())
                };
                Ok(Answer::Values(vec![text_of(store.update(key, append)?)]))
            }
            Call::Increment(key, by) => store.increment(key, *by).map(Answer::Number),
            Call::SetTtl(key, ttl) => store.set_ttl(key, ttl.map(duration)).map(Answer::Bool),

            Call::AddServer(name) => store.add_server(name).map(Answer::Bool),
            Call::TryAddServer(name) => store.try_add_server(name).map(Answer::Bool),
            Call::AddDoubleServer(name) => store.add_weighted_server(name, 2.0).map(Answer::Bool),
            Call::RemoveServer(name) => store.remove_server(name).map(Answer::Bool),
            Call::TryRemoveServer(name) => store.try_remove_server(name).map(Answer::Bool),
            Call::Clear => store.clear().map(done),
            Call::ClearData => store.clear_data().map(done),
            Call::Sync => store.sync().map(done),
            Call::Repair => {
                inner.repair(&inner.ring_lock.wait())?;
                Ok(Answer::Done)
            }
            Call::CollectGarbage => {
                self.equal = inner.collect_garbage(&inner.ring_lock.wait(), self.equal.take())?;
                Ok(Answer::Done)
            }
            Call::Maintain { compaction_steps, ends_interval } => {
                for replica in inner.driver.nodes().iter() {
                    for _ in 0..*compaction_steps {
                        replica.store().maintain_by_timer(*ends_interval)?;
                    }
                }
                Ok(Answer::Done)
            }
        }
    }

    fn item(&self, key: &str) -> Result<Option<Item>, Error> {
        let value = text_of(self.store.get(key)?);
        let ttl = self.store.ttl(key)?;
        assert_eq!(value.is_some(), ttl.is_some(), "{key}");
        // Rounding up hides the time that has passed since the write.
        let ttl = ttl.flatten().map(|left| left.as_secs().div_ceil(SECONDS_PER_DAY));
        Ok(value.map(|value| Item { value, ttl }))
    }

    /// Returns the servers, and what a read of each key finds.
    fn read_all(&self) -> Model {
        let mut found = Model::default();
        found.servers = self
            .store
            .stats()
            .servers
            .into_iter()
            .map(|server| (server.label, server.vnodes))
            .collect();
        if !found.servers.is_empty() {
            for key in program::all_keys() {
                found.items.extend(self.item(&key).unwrap().map(|item| (key, item)));
            }
        }
        found
    }

    /// Compares the store's keys and servers with the model.
    fn check(&self, model: &Model) {
        // This comes first, because read repair could hide a missing copy.
        self.check_placement(model);

        let store = &self.store;
        assert_eq!(store.servers(), model.servers.keys().cloned().collect::<Vec<_>>());
        assert_eq!(store.server_count(), model.servers.len());
        assert_eq!(store.ring_change(), None);
        assert_eq!(store.len(), model.items.len());
        assert_eq!(store.is_empty(), model.items.is_empty());
        assert_eq!(sorted_pairs(store.iter()), model.scan(""));
        let found = self.read_all();
        assert_eq!((&found.servers, &found.items), (&model.servers, &model.items));

        let names = store.inner().disk.list("").unwrap();
        let directories = names.iter().filter_map(|name| name.strip_suffix('/'));
        let wals: Vec<&str> = directories.filter(|name| !name.starts_with("_ASIDE.")).collect();
        assert_eq!(wals, store.servers(), "only servers have a directory");
    }

    /// Checks that each key is on exactly its replicas, and that the statistics say so.
    fn check_placement(&self, model: &Model) {
        let store = &self.store;
        let replica_count = model.servers.len().min(store.inner().settings.replicas.into());
        let mut replicas = BTreeMap::new();
        for key in model.items.keys() {
            let servers = store.servers_for_key(key).unwrap();
            assert_eq!(store.server_for_key(key).unwrap(), servers[0]);
            replicas.insert(key.clone(), servers);
        }

        let stats = store.stats();
        assert!(
            stats.servers.iter().map(|server| &server.label).eq(model.servers.keys()),
            "{stats:?}"
        );
        for server in &stats.servers {
            let name = &server.label;
            let held: Vec<String> =
                store.keys_for_server(name).unwrap().into_iter().map(text).collect();
            let owned: Vec<String> =
                replicas.keys().filter(|key| replicas[*key].contains(name)).cloned().collect();
            assert_eq!(held, owned, "the keys of {name}");
            let primaries = replicas.values().filter(|servers| servers[0] == *name).count();
            assert_eq!(
                (server.keys, server.primaries),
                (owned.len() as u64, primaries as u64),
                "{name}"
            );
        }
        assert_eq!(
            (stats.keys, stats.copies),
            (replicas.len() as u64, (replicas.len() * replica_count) as u64)
        );
    }
}

fn sorted_pairs(iter: super::Iter) -> Vec<(String, String)> {
    let mut pairs: Vec<_> =
        iter.map(Result::unwrap).map(|(key, value)| (text(key), text(value))).collect();
    pairs.sort();
    pairs
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap()
}

fn text_of(value: Option<Vec<u8>>) -> Option<String> {
    value.map(text)
}

fn duration(ttl: Days) -> Duration {
    Duration::from_secs(ttl * SECONDS_PER_DAY)
}

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;
