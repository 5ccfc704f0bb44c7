//! Reads the counters of a workload from the replicas' stores. Requests would change the run, and
//! could fail or return a stale value.

use kvsim_core::types::{Key, parse_integer};

use crate::api::workload::Workload;
use crate::check::ack_history::AckHistory;
use crate::world::World;

/// Returns the sum of the workload's counters, or `None` if one of them is unknown.
pub(super) fn sum(world: &World, acks: &AckHistory, workload: &Workload) -> Option<u64> {
    let mut sum = 0_u64;
    for number in 0..workload.options.keys {
        let key = Key::new(workload.key_name(number)).expect("a short key");
        sum = sum.saturating_add(value(world, acks, &key)?);
    }
    Some(sum)
}

/// Returns the newest value of a counter, or `None` if only unreadable replicas may have it.
fn value(world: &World, acks: &AckHistory, key: &Key) -> Option<u64> {
    let newest = world.hosts.newest_entry(key);
    let acknowledged = acks.newest(key).map(|write| write.version);
    let misses_write = newest.as_ref().map(|entry| entry.version) < acknowledged;

    let replicas = world.topology.replicas(key.token()).as_slice();
    if misses_write && replicas.iter().any(|node| !world.hosts.is_readable(*node)) {
        return None;
    }

    // As for the clients, a key without a number counts as 0.
    let number = newest.and_then(|entry| parse_integer(&entry.value?)).unwrap_or(0);
    Some(number.try_into().unwrap_or(0))
}
