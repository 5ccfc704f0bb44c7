//! Inspects a host's WAL, and remembers the records that its last crash put at risk.
//!
//! Reads bypass the node's disk wrapper, so they hit no injected faults and force no flush.

use kvsim_core::storage::wal::{WalFollower, WalIdentity, WalRecovery};
use kvsim_core::types::NodeId;

use super::World;
use super::host::{CrashedWal, Host};
use super::observation::Crash;

impl World {
    /// Returns the name and the identifier of a host's log.
    pub(crate) fn wal_identity(&self, host: &Host) -> WalIdentity {
        self.dir.directory.wal_identity(&host.label)
    }

    /// Returns the last sequence number that is certain to survive a power loss. `follower` has
    /// read the host's log.
    pub(crate) fn synced_sequence(&self, host: &Host, follower: &WalFollower) -> u64 {
        match &host.process {
            Some(process) => process.replica().store().synced_sequence(),
            None => {
                follower.last_within(&*self.dir.disk(), |file| self.dir.synced(&host.label, file))
            }
        }
    }

    /// Remembers the end of the log of a node that is about to crash.
    pub(super) fn remember_log(&mut self, id: NodeId, crash: Crash) {
        let (Some(host), Some(store)) = (self.nodes.get(&id), self.store(id)) else { return };
        let progress = store.wal_progress();

        let is_power_loss = crash == Crash::PowerLoss;
        let mut records = Vec::new();
        // A kill leaves the files as they are.
        if is_power_loss && progress.synced < progress.written {
            records.extend(
                WalFollower::default()
                    .read(&*self.dir.disk(), &self.wal_identity(host), MAX_RECORDS)
                    .last,
            );
        }
        records.extend(store.staged_records());
        records.drain(..records.len().saturating_sub(MAX_RECORDS));

        let crashed = CrashedWal {
            at: self.now,
            is_power_loss,
            appended: progress.appended,
            records,
            recovered: None,
        };
        if let Some(host) = self.nodes.get_mut(&id) {
            host.crashed_log = Some(crashed);
            host.torn = None;
        }
    }
}

impl Host {
    /// Notes what a start has found in the log.
    pub(super) fn note_recovery(&mut self, log: &WalRecovery) {
        self.torn = log.torn;
        // Damage is no work of the crash, and the start reports it.
        self.crashed_log.take_if(|_| log.set_aside.is_some() || log.lacks_end);
        if let Some(crashed) = &mut self.crashed_log {
            // After a torn write, recovery may have appended a record of its own.
            crashed.recovered = Some(log.torn.map_or(log.last_sequence, |torn| torn.after));
        }
    }
}

/// The records of one crash that can be shown: a screen.
const MAX_RECORDS: usize = 20;
