//! The state of a replica's log, for the note that a data directory keeps while it is closed.

use super::Replica;
use crate::storage::directory::WalState;

impl Replica {
    /// Syncs the log and returns its state. Returns `None` if the log has failed, because its end is unknown then.
    pub fn synced_state(&self) -> Option<WalState> {
        let store = self.store();
        let topology = self.topology();
        if store.failure().is_some() || store.sync().is_err() {
            return None;
        }
        Some(WalState::new(topology.epoch(), &topology.encode(), store.synced_sequence()))
    }
}
