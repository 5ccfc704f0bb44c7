//! Decides which keys simulated clients use.
//!
//! Clients write only their *own* keys, which are numbered from 0 under the reserved prefix. They
//! read those keys too, so that a read can miss a recent write. Unless the user has set the number
//! of keys or a named workload, they also read all other keys of the cluster.

use kvsim_core::types::Key;

use super::Trace;
use super::memory::check_memory;
use crate::api::workload::{client_key, is_padded_to};
use crate::api::{ClientsOptions, Error};
use crate::check::ack_history::AckHistory;
use crate::cluster::availability::keys_without_replica;
use crate::world::World;

/// The keys of one run.
#[derive(Debug, Default)]
pub(in crate::cluster) struct KeySet {
    /// The number of own keys.
    pub own: u64,
    /// The keys that must be written before the run, each with the size that reads should find.
    pub to_preload: Vec<(Key, usize)>,
    /// The keys that are only read, in byte order.
    pub others: Vec<Vec<u8>>,
    /// The requests that take the place of all those.
    pub trace: Option<Trace>,
}

impl KeySet {
    /// Chooses the keys of a run. Returns E401 if their values would not fit into memory.
    pub fn choose(
        world: &World,
        acks: &AckHistory,
        options: &ClientsOptions,
    ) -> Result<KeySet, Error> {
        if options.reads == 0.0 {
            check_memory(world, options, options.keys)?;
            return Ok(KeySet { own: options.keys, ..KeySet::default() });
        }

        let existing = existing_keys(world, acks)?;
        let position =
            |key: &str| existing.binary_search_by(|other| other.as_slice().cmp(key.as_bytes()));
        let has_all_own = || (0..options.keys).all(|number| position(&client_key(number)).is_ok());
        let reads_others = !options.limits_keys && options.preset.is_none() && !existing.is_empty();

        let own_count = if reads_others && !has_all_own() {
            // Scale the own keys by the share of writes. Otherwise a run that mostly reads would
            // preload many new keys, which would crowd the user's keys out of the caches. If all
            // own keys exist already, none would be new, so there is no need to scale.
            options.keys - (options.keys as f64 * options.reads) as u64
        } else {
            options.keys
        };
        check_memory(world, options, own_count)?;

        // Reads must find each own key, with a value of the right size.
        let mut keys = KeySet { own: own_count, ..KeySet::default() };
        let mut is_own = vec![false; existing.len()];
        for key in (0..own_count).map(client_key) {
            let (place, key) = (position(&key), Key::new(key)?);
            if let Ok(index) = place {
                is_own[index] = true;
            }
            if place.is_err() || needs_resizing(world, &key, options.value_size) {
                keys.to_preload.push((key, options.value_size));
            }
        }

        if reads_others {
            let others = existing.into_iter().zip(is_own).filter(|(_, is_own)| !is_own);
            keys.others = others.map(|(key, _)| key).collect();
        }
        Ok(keys)
    }

    /// Finds the keys that a `trace` expects, and that the cluster lacks.
    pub fn of_trace(
        world: &World,
        acks: &AckHistory,
        options: &ClientsOptions,
        mut trace: Trace,
    ) -> Result<KeySet, Error> {
        let mut to_preload = std::mem::take(&mut trace.expected);
        if !to_preload.is_empty() {
            let existing = existing_keys(world, acks)?;
            let position = |key: &Key| existing.binary_search_by(|it| it[..].cmp(key.bytes()));
            to_preload.retain(|(key, _)| position(key).is_err());
        }
        Ok(KeySet { own: options.keys, to_preload, others: Vec::new(), trace: Some(trace) })
    }
}

/// Returns the keys of the cluster in byte order. That includes those whose replicas are all down,
/// or clients would not notice the outage.
fn existing_keys(world: &World, acks: &AckHistory) -> Result<Vec<Vec<u8>>, Error> {
    let mut keys = world.keys(None)?;
    keys.extend(keys_without_replica(world, acks).map(|key| key.bytes().to_vec()));
    keys.sort();
    keys.dedup();
    Ok(keys)
}

/// Returns true if an earlier run has left `key` with a value of another size.
fn needs_resizing(world: &World, key: &Key, size: usize) -> bool {
    // A run that asks for no size reads the data as it is.
    if size == 0 {
        return false;
    }
    let replicas = world.topology.replicas(key.token()).as_slice();
    let value = replicas.iter().find_map(|node| world.hosts.stored_value(*node, key).ok()?);
    value.is_some_and(|value| !is_padded_to(&value, size))
}
