//! The backends that commands run on.
//!
//! One executor serves every backend, but some commands need the simulator, and others report more
//! there. [`Backend`] cannot offer a [`Cluster`], because the cluster is built on that trait.

use std::collections::BTreeSet;

use kvsim_core::node::agreed_reads::AgreedRead;
use kvsim_core::types::{Key, Level, Value};
use kvsim_sim::Cluster;
use kvsim_sim::api::{Backend, Error, KeyAction, KeyRequest, OpReport, RequestOptions};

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

    /// Reads the first of `keys` as [`read_agreed`](kvsim_core::node::agreed_reads::read_agreed)
    /// does. Returns `None` if the store has no such reads.
    #[doc(hidden)]
    fn read_agreed(
        &mut self,
        _keys: &[Key],
        _level: Option<Level>,
    ) -> Option<Vec<Option<AgreedRead>>> {
        None
    }

    /// Sends the first of the `requests` of `mget` or `mput` together, and returns their replies.
    /// The default sends none, so they go one after the other.
    #[doc(hidden)]
    fn call_together(&mut self, _requests: &[KeyRequest]) -> Vec<Result<OpReport, Error>> {
        Vec::new()
    }

    /// Like [`Backend::max_value`], but may ask the nodes, which a single put does not wait for.
    #[doc(hidden)]
    fn max_loaded_value(&mut self) -> usize {
        self.max_value()
    }

    /// Returns the level that `load`, given this `level`, must read a row at to skip its put, or
    /// `None` if it puts every row.
    #[doc(hidden)]
    fn skipping_level(&mut self, _level: Option<Level>) -> Option<Level> {
        None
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

    fn read_agreed(
        &mut self,
        keys: &[Key],
        level: Option<Level>,
    ) -> Option<Vec<Option<AgreedRead>>> {
        Some(Cluster::read_agreed(self, keys, level))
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
