//! Removing all keys, or everything.

use super::inner::StoreInner;
use super::ring_lock::RingGuard;
use super::{Error, KeyValueStore};
use crate::error::Error as ClusterError;
use crate::protocol::ring_change::Change;

impl KeyValueStore {
    /// Removes all data and all servers, once ring changes of other threads have ended. Calls of other threads meanwhile
    /// find no server (E135).
    ///
    /// # Errors
    /// E136: a server's log has failed, so that it cannot be sure to stay removed; opening the store again tells.
    ///
    /// ```
    /// let store = kvsim::KeyValueStore::new();
    /// store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// store.clear()?;
    /// assert_eq!(store.server_count(), 0);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn clear(&self) -> Result<(), Error> {
        let shared = self.try_shared()?;
        let _alone = shared.ring_lock.wait();
        let topology = shared.changeable_topology()?;
        let members = topology.record().members.clone();
        shared.fence_out(&topology)?;
        for member in members {
            shared.retire(member.id, &member.label);
        }
        Ok(())
    }

    /// Removes all keys, once ring changes of other threads have ended; the servers stay. Writes that run at the same time
    /// may be kept or not; those that begin after it returned are kept.
    ///
    /// # Errors
    /// E136: a server's log has failed.
    ///
    /// ```
    /// let store = kvsim::KeyValueStore::new();
    /// store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// store.clear_data()?;
    /// assert!(store.is_empty());
    /// assert_eq!(store.server_count(), 1);
    /// # Ok::<(), kvsim::Error>(())
    /// ```
    pub fn clear_data(&self) -> Result<(), Error> {
        let shared = self.try_shared()?;
        Ok(shared.clear_data(&shared.ring_lock.wait())?)
    }

    /// As [`clear_data`](KeyValueStore::clear_data), for callers that must not wait: E301 while the ring changes.
    #[cfg(feature = "cli")]
    pub(crate) fn try_clear_data(&self) -> Result<(), ClusterError> {
        let shared = self.try_shared()?;
        shared.clear_data(&shared.try_ring_lock()?)
    }
}

impl StoreInner {
    fn clear_data(&self, _alone: &RingGuard<'_>) -> Result<(), ClusterError> {
        let topology = self.changeable_topology()?;
        if topology.record().members.is_empty() {
            return Ok(());
        }
        self.check_somebody_is_up(&topology)?;
        self.change(&topology, Change::Clear(self.inline.clock().version()), &mut |_, _| ()).map(drop)
    }
}
