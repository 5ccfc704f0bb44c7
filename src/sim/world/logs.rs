//! Inspects a host's WAL, and remembers the records that its last crash put at risk.
//!
//! Reads bypass the node's disk wrapper, so they hit no injected faults and force no flush.

use kvsim_core::storage::wal::{WalFollower, WalRecovery};
use kvsim_core::types::Time;

use super::disks::ClusterDir;
use super::host::{CrashedWal, Host};
use super::observation::Crash;

impl ClusterDir {
    /// Returns the last sequence number that is certain to survive a power loss. `follower` has
    /// read the host's log.
    pub(crate) fn synced_sequence(&self, host: &Host, follower: &WalFollower) -> u64 {
        match &host.process {
            Some(process) => process.replica().store().synced_sequence(),
            None => follower.last_within(&*self.disk(), |file| self.synced(&host.name, file)),
        }
    }
}

impl Host {
    /// Remembers the records that a node's imminent crash may destroy, so that the `log` command
    /// can show the lost ones afterwards.
    pub(super) fn remember_log(&mut self, crash: Crash, now: Time, dir: &ClusterDir) {
        let Some(process) = &self.process else { return };
        let store = process.replica().store();
        let progress = store.wal_progress();

        let is_power_loss = crash == Crash::PowerLoss;
        let mut records = Vec::new();
        // Any crash loses the staged records, which are only in memory. A power loss can also take
        // records that are written but not fsynced, so read those back from the files.
        if is_power_loss && progress.synced < progress.written {
            let identity = dir.directory.wal_identity(&self.name);
            let written = WalFollower::default().read(&*dir.disk(), &identity, MAX_RECORDS);
            records.extend(written.last);
        }
        records.extend(store.staged_records());
        records.drain(..records.len().saturating_sub(MAX_RECORDS));

        self.crashed_log = Some(CrashedWal {
            at: now,
            is_power_loss,
            appended: progress.appended,
            records,
            recovered: None,
        });
        self.torn = None;
    }

    /// Notes how much of the log has survived the last crash, when the node starts again.
    pub(super) fn note_recovery(&mut self, log: &WalRecovery) {
        self.torn = log.torn;

        // If the log was corrupt or lacked a segment, do not blame the crash for the missing
        // records. The start reports that damage by itself.
        if log.set_aside.is_some() || log.lacks_end {
            self.crashed_log = None;
        }
        if let Some(crashed_log) = &mut self.crashed_log {
            // After a torn write, recovery may have appended a record of its own.
            let last_sequence = match log.torn {
                Some(torn) => torn.after,
                None => log.last_sequence,
            };
            crashed_log.recovered = Some(last_sequence);
        }
    }
}

/// The most records that are remembered for one crash. They fit on a screen.
const MAX_RECORDS: usize = 20;
