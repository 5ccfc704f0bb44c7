//! A power loss of the machine below all nodes, while the shell defers their syncs as it does in a long script.
//!
//! The operating system writes pages in any order. So each log gets a hole where its real sync has ended, and keeps the records
//! behind it, which say that the hole was synced. The next start must take that for a torn end, and lose only what was written after
//! the last real sync.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvsim_core::storage::disk::MemoryDisk;
use kvsim_core::types::{Duration, Invariant, Level, Violation};
use kvsim_sim::api::{Error, RequestOptions};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

use super::healing::shown_value;
use super::{RunResult, SeedRun, an_error, ensure_none};
use crate::watcher::probes::Probe;

impl SeedRun<'_> {
    pub(super) fn cut_host_power(&mut self) -> RunResult {
        let failed = |what, error| Violation::new(Invariant::Wal4, what, an_error(error), "success");
        let keys = self.clients.keys.clone();
        for (round, value) in VALUES.into_iter().enumerate() {
            self.say(format!("put every key {value}"));
            self.on_every_key(&keys, &|cluster, key| cluster.start_put(key, value.as_bytes(), &everywhere()))?;
            if round <= LAST_SAFE {
                self.say("sync the real files, and defer the syncs of the nodes".to_owned());
                self.cluster.defer_syncs().map_err(|error| failed("a sync of the real files", error))?;
            }
            self.cluster.advance(SYNC_INTERVAL);
        }
        self.collect()?;

        self.say("cut the power of the machine, and start all nodes".to_owned());
        let (image, holes) = after_power_loss(&self.disk);
        let config = ClusterConfig { recover_prefix: false, ..self.cluster.config().clone() };
        ensure_none(reopen(config, image, &keys).map_err(|error| failed("the start after a power loss", error))?)?;
        self.outcome.probes.extend((holes > 0).then_some((Probe::DeferredSyncLost, 1)));
        Ok(())
    }
}

/// Returns the files after a power loss that has written all unsynced bytes of the logs but their first, and the number of such holes.
fn after_power_loss(disk: &MemoryDisk) -> (MemoryDisk, usize) {
    let image = disk.after_power_loss();
    let mut written = disk.dump();
    let mut holes = 0;
    for (name, synced) in image.dump() {
        if let Some(bytes) = written.get_mut(&name).filter(|bytes| name.ends_with(".wal") && bytes.len() > synced.len())
        {
            bytes[synced.len()] ^= u8::MAX;
            image.plant(&name, bytes);
            holes += 1;
        }
    }
    (image, holes)
}

/// Starts a cluster on `image`. Returns the first key that has lost a value from before the last real sync.
fn reopen(config: ClusterConfig, image: MemoryDisk, keys: &BTreeSet<String>) -> Result<Option<Violation>, Error> {
    let (mut cluster, _) = Cluster::open(config, Backing::Disk(Arc::new(image)))?;
    for key in keys {
        let found = cluster.get(key.as_bytes(), &everywhere())?.value;
        if !VALUES[LAST_SAFE..].iter().any(|value| found.as_deref() == Some(value.as_bytes())) {
            let expected = "its value at the last real sync, or a later one";
            return Ok(Some(Violation::new(Invariant::Kv2, key, shown_value(found.as_deref()), expected)));
        }
    }
    Ok(None)
}

fn everywhere() -> RequestOptions {
    RequestOptions { level: Some(Level::All), ..RequestOptions::default() }
}

/// Every key gets these values in turn. The real files are synced after each up to [`LAST_SAFE`].
const VALUES: [&str; 4] = ["old", "safe", "deferred", "last"];
const LAST_SAFE: usize = 1;
/// After this time every node has made its own sync.
const SYNC_INTERVAL: Duration = Duration::from_millis(100);
