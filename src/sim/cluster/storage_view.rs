//! The read-only `log` and `cache` commands, which look inside one node.

use std::collections::VecDeque;

use kvsim_core::storage::record::{Record, RecordBody};
use kvsim_core::storage::store::{ObsoleteRecords, Store};
use kvsim_core::storage::wal::{WalFollower, WalProgress};

use super::Cluster;
use super::record::recorder::logs::{describe, describe_loss};
use crate::api::{CacheReport, CachedValue, Error, LogReport};

impl Cluster {
    /// Returns the state of a node's log, with its last `limit` writes, or records of `all` kinds. It reads the whole
    /// log.
    ///
    /// # Errors
    /// E133 for an unknown node. An [interrupt](Cluster::set_interrupt) ends it.
    #[doc(hidden)]
    pub fn log_report(&self, label: &str, limit: usize, all: bool) -> Result<LogReport, Error> {
        let world = &self.world;
        let id = world.find(label)?;
        let Some(host) = world.nodes.get(&id) else {
            return Err(Error::UnknownNode { label: label.to_owned(), known: world.members() });
        };
        let limit = limit.min(MAX_ROWS);

        let mut obsolete = ObsoleteRecords::default();
        let mut tail = VecDeque::new();
        let mut last = 0;
        let mut position: usize = 0;
        let mut hidden = 0;
        let mut add = |record: Record| {
            obsolete.push(&record.body);
            last = record.sequence;
            if all || matches!(&record.body, RecordBody::Version { key, .. } if !key.is_ballot()) {
                tail.push_back((position, record));
            } else {
                hidden += 1;
            }
            position += 1;
            if tail.len() > limit {
                tail.pop_front();
            }
        };
        let mut follower = WalFollower::default();
        follower.read_each(&*world.dir.disk(), &world.wal_identity(host), usize::MAX, &mut |record| {
            add(record);
            world.check_interrupt().is_ok()
        });
        world.check_interrupt()?;
        let staged = world.store(id).map(Store::staged_records).unwrap_or_default();
        let unwritten = staged.len() as u64;
        staged.into_iter().for_each(add);

        let obsolete = obsolete.finish();
        let written = last - unwritten;
        Ok(LogReport {
            node: label.to_owned(),
            state: world.state(id),
            sync: world.config.sync,
            size: follower.size(),
            progress: WalProgress { appended: last, written, synced: world.synced_sequence(host, &follower) },
            records: obsolete.len() as u64,
            obsolete: obsolete.iter().flatten().count() as u64,
            obsolete_bytes: obsolete.iter().flatten().map(|length| u64::from(*length)).sum(),
            tail: tail.iter().map(|(at, record)| (describe(world, record), obsolete[*at].is_some())).collect(),
            hidden,
            // They share the screen with the tail.
            loss: describe_loss(world, host, written, limit.div_ceil(2)),
            torn: host.torn,
        })
    }

    /// Returns the state of a node's cache, with its `limit` most recently used values.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down.
    #[doc(hidden)]
    pub fn cache_report(&self, label: &str, limit: usize) -> Result<CacheReport, Error> {
        let id = self.world.find(label)?;
        let store = self.world.store(id).ok_or_else(|| Error::NodeDown { label: label.to_owned() })?;
        let describe = |key| {
            let value = store.cached(&key)?;
            let is_expired = store.expiry(&key).is_some_and(|at| at <= self.world.now);
            Some(CachedValue { key, value, is_expired })
        };
        let newest = store.newest_cached(limit.min(MAX_ROWS)).into_iter().filter_map(describe).collect();
        let oldest = store.oldest_cached().and_then(describe);
        Ok(CacheReport { node: label.to_owned(), stats: store.cache_stats(), newest, oldest })
    }
}

/// The most records or values that one answer lists.
const MAX_ROWS: usize = 5_000;
