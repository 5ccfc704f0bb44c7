//! The settings that can change while the cluster runs.
//!
//! A change applies at once to every node that is up, even if paused, and to nodes that start later. Requests in flight
//! keep their timeout and hedge delay, and queued requests stay queued.

use kvsim_core::storage::wal::SyncPolicy;

use super::world::World;
use super::{Capacity, Cluster};
use crate::api::backend::unsupported;
use crate::api::{Error, Setting, SettingChange, SettingName};

impl Cluster {
    /// Returns the present value of a setting. Without a capacity, those of the queues have their defaults.
    #[doc(hidden)]
    pub fn setting(&self, name: SettingName) -> Setting {
        let config = &self.world.config;
        let capacity = config.capacity.unwrap_or(Capacity::new(1));
        match name {
            SettingName::CacheEntries => Setting::CacheEntries(config.cache_entries),
            SettingName::Sync => Setting::Sync(config.sync),
            SettingName::Capacity => Setting::Capacity(config.capacity.map(|capacity| capacity.rate)),
            SettingName::Queue => Setting::Queue(capacity.queue),
            SettingName::Shed => Setting::Shed(capacity.shed),
            SettingName::Hedge => Setting::Hedge(config.resends.hedge),
            SettingName::Timeout => Setting::Timeout(config.timeout),
            SettingName::Vnodes => Setting::Vnodes(config.vnodes),
        }
    }

    /// Changes a setting. Those of the queues have no effect without a capacity.
    ///
    /// # Errors
    /// E147 for the virtual nodes, and the error of a real disk that cannot be synced. The setting stays as it was.
    #[doc(hidden)]
    pub fn configure(&mut self, setting: Setting) -> Result<SettingChange, Error> {
        let mut change = SettingChange::new(self.setting(setting.name()), setting);
        if change.old == setting {
            return Ok(change);
        }

        let World { config, nodes, .. } = &mut self.world;
        match setting {
            Setting::CacheEntries(entries) => {
                config.cache_entries = entries;
                change.evicted = nodes
                    .values_mut()
                    .filter_map(|host| host.node_mut())
                    .map(|node| node.set_cache_entries(entries) as u64)
                    .sum();
            }
            Setting::Sync(policy) => change.notes = set_sync(&mut self.world, policy)?,
            Setting::Capacity(None) => {
                if config.capacity.take().is_some_and(|old| old != Capacity::new(old.rate)) {
                    change.notes.push("the other settings of busy nodes have their defaults again.".to_owned());
                }
            }
            Setting::Capacity(Some(rate)) => config.capacity.get_or_insert(Capacity::new(rate)).rate = rate,
            Setting::Queue(queue) => config.capacity = config.capacity.map(|old| Capacity { queue, ..old }),
            Setting::Shed(shed) => config.capacity = config.capacity.map(|old| Capacity { shed, ..old }),
            Setting::Hedge(hedge) => {
                config.resends.hedge = hedge;
                nodes.values_mut().filter_map(|host| host.node_mut()).for_each(|node| node.set_hedge(hedge));
            }
            Setting::Timeout(timeout) => config.timeout = timeout,
            Setting::Vnodes(_) => return Err(unsupported("a change of the virtual nodes")),
        }

        if let Some(recorder) = &mut self.observers.recorder {
            recorder.on_configured(&self.world);
        }
        Ok(change)
    }
}

/// Syncs the log of each node that is up, and changes the policy. Returns a note on the logs that could not be synced.
fn set_sync(world: &mut World, policy: SyncPolicy) -> Result<Vec<String>, Error> {
    // Under `never`, nothing would bring the earlier writes to the real disk any more.
    world.sync_host()?;
    world.config.sync = policy;

    let mut unsynced = Vec::new();
    for id in world.ids_where(|_, _| true) {
        let label = world.label(id);
        let boot = world.dir.boot_id(&label);
        if world.process_mut(id).is_none_or(|process| process.node.set_sync(policy, boot).is_err()) {
            unsynced.push(label);
        }
    }
    if unsynced.is_empty() {
        return Ok(Vec::new());
    }
    let nodes = unsynced.join(", ");
    Ok(vec![format!("the logs were synced first, except on {nodes}: down or failed. A restart syncs them.")])
}
