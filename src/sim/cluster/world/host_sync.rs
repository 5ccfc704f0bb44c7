//! Syncs the real files below the simulated disks.
//!
//! A node's sync usually reaches the real file too. But a script can make a virtual second pass in 30 ms, and the real
//! disk would then be synced a thousand times a second. So the shell may *defer* the nodes' syncs of the policy
//! `interval`: they count only on the simulated disks, and a timer of the shell syncs the real files by the wall clock.
//!
//! Every other sync stays real, so the real files are as under the policy `never`, with one difference: a record may
//! say that an earlier one was synced, although a real power loss can still tear that one. The note `_DEFERRED` tells
//! the next start from where on this is so.
//!
//! None of this changes the run. Its timing is the machine's, so it must not.

use kvsim_core::storage::log::SyncPolicy;

use super::World;
use crate::api::Error;

impl World {
    /// Implements [`Cluster::sync_host`](crate::cluster::Cluster::sync_host).
    pub(crate) fn sync_host(&mut self) -> Result<(), Error> {
        let was_deferring = self.has_deferred();
        let synced = self.sync_files();
        if was_deferring {
            // With an outdated note, the next start only takes more damage for a torn end.
            let _ = self.dir.save_deferred();
        }
        synced
    }

    /// Implements [`Cluster::defer_syncs`](crate::cluster::Cluster::defer_syncs).
    pub(crate) fn defer_syncs(&mut self) -> Result<(), Error> {
        // A fault can make a disk fail or a node restart, and what follows would depend on the deferral.
        if self.config.sync != SyncPolicy::Interval || !self.disturbances().is_empty() {
            return self.sync_host();
        }
        let synced = self.sync_files();

        let running =
            self.nodes.values().filter_map(|host| Some((&host.label, host.process.as_ref()?.replica().store())));
        let sound = Vec::from_iter(running.filter(|(_, store)| store.failure().is_none()));
        self.dir.deferred.extend(sound.iter().map(|(label, store)| (label.to_string(), store.synced_sequence())));
        // Without the note, as on a full disk, the syncs stay real.
        if self.dir.save_deferred().is_ok() {
            sound.iter().for_each(|(_, store)| store.defer_syncs(true));
        }
        synced
    }

    /// Returns true if the syncs of some log are deferred, or were when it failed.
    pub(crate) fn has_deferred(&self) -> bool {
        !self.dir.deferred.is_empty()
    }

    /// Syncs the real files of the nodes that are up, and ends their deferral. Returns the first error that
    /// stops a log.
    fn sync_files(&mut self) -> Result<(), Error> {
        if self.config.sync == SyncPolicy::Never {
            return Ok(());
        }

        let mut result = Ok(());
        for host in self.nodes.values() {
            let Some(store) = host.process.as_ref().map(|process| process.replica().store()) else { continue };
            if let Err((file, error)) = self.dir.disk_of(&host.label).sync_inner() {
                // The log stops after a failed sync, because a later success would prove nothing.
                let is_news = store.failure().is_none();
                let failure = store.stop_unsynced(&file, &error);
                if is_news {
                    result = result.and(Err(failure.into()));
                }
            }
            // For the same reason, a log that has failed stays in the note until it is recovered.
            if store.failure().is_none() {
                store.defer_syncs(false);
                self.dir.deferred.remove(&*host.label);
            }
        }
        result
    }
}
