//! Keeps a data directory right through a crash of the real machine or of the program. The nodes
//! see none of this, so it cannot change a run.
//!
//! # Transactions
//! A simulated node may acknowledge a write before its fsync. A real power cut would then keep a
//! different part of each log, and could keep a later step of a transaction without an earlier one.
//! So the files are synced before each step that relies on the steps before it.
//!
//! # Time
//! If time went back after a crash, keys that have expired would return. So the file
//! [`Note::Clock`] holds a *horizon* that is never behind virtual time, and a cluster that was not
//! closed resumes there. Time does not go into the WALs, because the run would then depend on when
//! it is saved. If the horizon cannot be saved, the session goes on only while no value has a TTL.

use kvsim_core::protocol::transaction::Phase;
use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::Note;
use kvsim_core::storage::store::Store;
use kvsim_core::types::{Duration, Time};

use super::World;

impl World {
    /// Fsyncs the real files that have unsynced writes. The simulated disks do not count this as an
    /// fsync.
    pub(crate) fn sync_real_disk(&self) -> Result<(), StorageError> {
        let synced = self.dir.directory.disk.sync_dirty_files();
        synced.map_err(|error| StorageError::writing("the data directory", &error))
    }

    /// Makes the earlier steps of all transactions durable, if `phase` is about to rely on them.
    pub(crate) fn before_phase(&self, phase: Phase) {
        match phase {
            // The decision needs every intent, the resolving of an intent needs the decision, and
            // the record must outlast the intents.
            Phase::Commit | Phase::ApplyIntents | Phase::RemoveIntents | Phase::DeleteRecord => {
                // After a failure the disk refuses the writes of this phase.
                let _ = self.sync_real_disk();
            }
            // An intent whose record is lost or pending counts as aborted.
            Phase::CreateRecord | Phase::PlaceIntents | Phase::Abort => {}
            Phase::Read | Phase::Validate | Phase::ReadRecord => {}
        }
    }

    /// Moves virtual time forward to `time`, after saving a horizon that covers it.
    #[inline]
    pub(crate) fn move_clock(&mut self, time: Time) {
        if time > self.horizon {
            self.save_horizon(time + CLOCK_LEAD);
        }
        if let Some(why) = &self.horizon_error {
            self.protect_expiries(why);
        }
        self.now = self.now.max(time);
    }

    /// Keeps the session from reporting an expiry that a crash would undo.
    #[cold]
    fn protect_expiries(&self, why: &str) {
        if self.hosts.ids().filter_map(|id| self.hosts.store(*id)).any(Store::any_expires) {
            self.dir.directory.disk.fail_sync(Note::Clock.name(), why);
        }
    }

    /// Prepares for a wait until `end`, so that the horizon is saved only once.
    pub(crate) fn expect_time(&mut self, end: Time) {
        if end > self.horizon + CLOCK_LEAD {
            self.save_horizon(end);
        }
    }

    /// Takes the horizon back after a wait that has ended early.
    pub(crate) fn end_wait(&mut self) {
        if self.horizon > self.now + CLOCK_LEAD {
            self.save_horizon(self.now);
        }
    }

    #[cold]
    fn save_horizon(&mut self, horizon: Time) {
        self.horizon = horizon;
        let directory = &self.dir.directory;
        // A disk in memory does not outlive the program.
        if !directory.is_locked() {
            return;
        }

        // A cluster must serve reads even on a full disk, so an error alone stops nothing.
        let saved = directory.write_checked_note(Note::Clock, &horizon.0.to_string());
        self.horizon_error = saved.err().map(|error| error.diagnostic().message);
    }
}

/// How far the horizon is put ahead of virtual time. Each save costs two fsyncs, and a crash moves
/// time forward by up to this much.
const CLOCK_LEAD: Duration = Duration::from_millis(100);
