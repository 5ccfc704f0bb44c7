//! Ctrl-C while a command runs.
//!
//! The signal sets a flag. The [`Cluster`](kvsim_sim::cluster::Cluster) checks it between events,
//! and the client of live nodes while it waits. The prompt itself gets no signal: the line editor
//! reads Ctrl-C as a key.
//!
//! Other long-running work also polls the flag: listings between shards, replays between records,
//! and `check` between WALs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::command::{CommandError, Work};

/// The flag that Ctrl-C sets.
#[derive(Clone, Debug, Default)]
pub struct CtrlC(Arc<AtomicBool>);

impl CtrlC {
    pub fn flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.0)
    }

    pub fn set(&self, is_set: bool) {
        self.0.store(is_set, Ordering::Relaxed);
    }

    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Returns the error for Ctrl-C during a command that runs on clusters of its own.
pub(crate) fn stopped(work: Work) -> CommandError {
    CommandError::Stopped { work, detail: "; your cluster is unchanged".to_owned() }
}
