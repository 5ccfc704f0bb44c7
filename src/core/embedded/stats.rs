//! Statistics of the store and of each server.

use std::collections::BTreeMap;

use super::{KeyValueStore, listing};
use crate::types::NodeId;

/// A snapshot of a store's keys and servers, from [`KeyValueStore::stats`].
///
/// ```
/// # let store = kvsim_core::KeyValueStore::new();
/// # store.add_server("node1")?;
/// store.set("apple", "red")?;
/// let kvsim_core::Stats { keys, servers, .. } = store.stats();
/// assert_eq!(keys, 1);
/// assert_eq!((servers[0].label.as_str(), servers[0].share), ("node1", 1.0));
/// # Ok::<(), kvsim_core::Error>(())
/// ```
#[derive(Clone, PartialEq, Debug)]
pub struct Stats {
    /// Distinct keys with a value.
    pub keys: u64,
    /// The total number of stored copies of those keys.
    pub copies: u64,
    /// The number of topologies so far. Each stage of a ring change is one.
    pub epoch: u64,
    /// The servers, sorted by name.
    pub servers: Vec<ServerStats>,
}

/// The metrics of one server in [`Stats`].
#[derive(Clone, PartialEq, Debug)]
pub struct ServerStats {
    /// Its name.
    pub label: String,
    /// The number of its virtual nodes.
    pub vnodes: u16,
    /// The number of keys that it stores.
    pub keys: u64,
    /// The number of keys for which it is the primary: the first in their preference list.
    pub primaries: u64,
    /// Its share of all primaries, 0 to 1; 0 while there is no key.
    pub share: f64,
    /// Value reads served from its cache.
    pub cache_hits: u64,
    /// Value reads that missed its cache. A version-only read is neither a hit nor a miss.
    pub cache_misses: u64,
    /// The size of its WAL, in bytes.
    pub log_bytes: u64,
}

/// The running key counts of one server.
#[derive(Default)]
struct ServerCounts {
    /// The keys for which it holds a value.
    values: u64,
    /// The keys for which it is the primary.
    primaries: u64,
}

impl KeyValueStore {
    /// Returns the numbers of keys and copies, and how they are spread. Takes O(keys).
    ///
    /// A transaction closure may call this, but the commit does not validate the result.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # for name in ["node1", "node2", "node3", "node4"] { store.add_server(name)?; }
    /// store.set_many((0..100).map(|i| (format!("key{i}"), "x")))?;
    /// let stats = store.stats();
    /// assert_eq!((stats.keys, stats.copies), (100, 300));
    /// assert_eq!(stats.servers.iter().map(|server| server.primaries).sum::<u64>(), 100);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn stats(&self) -> Stats {
        let inner = self.inner();
        let topology = inner.driver.topology();

        let mut keys = 0_u64;
        let mut copies = 0_u64;
        let mut counts = BTreeMap::<NodeId, ServerCounts>::new();
        listing::each_key(inner, |token, holders| {
            keys += 1;
            copies += holders.len() as u64;
            for holder in holders {
                counts.entry(*holder).or_default().values += 1;
            }
            if let Some(primary) = topology.replicas(token).as_slice().first() {
                counts.entry(*primary).or_default().primaries += 1;
            }
        });

        let mut servers = Vec::new();
        for member in &topology.record().members {
            // Another thread may have removed the server since the topology was read.
            let stats = inner.driver.nodes().get(member.id).map(|replica| replica.store().stats());
            let stats = stats.unwrap_or_default();
            let ServerCounts { values, primaries } = counts.remove(&member.id).unwrap_or_default();
            servers.push(ServerStats {
                label: member.name.to_string(),
                vnodes: member.vnodes,
                keys: values,
                primaries,
                share: if keys == 0 { 0.0 } else { primaries as f64 / keys as f64 },
                cache_hits: stats.counters.cache_hits,
                cache_misses: stats.counters.cache_misses,
                log_bytes: stats.counters.log_bytes,
            });
        }
        servers.sort_unstable_by(|a, b| a.label.cmp(&b.label));
        Stats { keys, copies, epoch: topology.epoch().0, servers }
    }
}
