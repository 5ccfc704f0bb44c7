//! The backends that commands run on.
//!
//! One executor serves every backend, but some commands need the simulator, and others report more
//! there. [`Backend`] cannot offer a [`Cluster`], because the cluster is built on that trait.

use std::collections::BTreeSet;

use kvsim_core::types::{Key, Value};
use kvsim_sim::Cluster;
use kvsim_sim::api::{Backend, KeyAction, KeyRequest, RequestOptions};

/// A [`Backend`] that commands run on.
pub trait CommandBackend: Backend {
    /// Returns the simulated cluster, or `None` if the backend is a real store.
    fn simulator(&mut self) -> Option<&mut Cluster> {
        None
    }

    /// Returns the names of the nodes, without contacting them.
    fn node_names(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the keys of `rows` for which a replica that answers has another value. It may end
    /// early if the command [must stop](Backend::must_stop).
    ///
    /// The default suits a store with one copy of each key.
    fn conflicts(&mut self, rows: &mut dyn Iterator<Item = (Key, Value)>) -> BTreeSet<Key> {
        let mut keys = BTreeSet::new();
        for (key, value) in rows {
            let options = RequestOptions::default();
            let get = KeyRequest { key: key.clone(), action: KeyAction::Get, options };
            let stored = self.call(get).ok().and_then(|report| report.into_read().value);
            if stored.is_some_and(|stored| stored != value) {
                keys.insert(key);
            }
        }
        keys
    }
}

impl CommandBackend for Cluster {
    fn simulator(&mut self) -> Option<&mut Cluster> {
        Some(self)
    }

    fn node_names(&self) -> Vec<String> {
        self.members()
    }

    /// Looks into the nodes, because gets would take virtual time.
    fn conflicts(&mut self, rows: &mut dyn Iterator<Item = (Key, Value)>) -> BTreeSet<Key> {
        let mut keys = BTreeSet::new();
        for (count, (key, value)) in (1_u64..).zip(rows) {
            if count.is_multiple_of(ROWS_PER_POLL) && self.must_stop() {
                break;
            }
            if self.inspect().has_other_value(&key, &value) {
                keys.insert(key);
            }
        }
        keys
    }
}

/// The rows between two checks for Ctrl-C: some milliseconds of work.
const ROWS_PER_POLL: u64 = 2_000;
