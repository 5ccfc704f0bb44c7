//! Lets concurrent writers share their fsyncs, under [`SyncPolicy::Always`](crate::SyncPolicy).
//!
//! A writer adds its WALs to a list, and waits. One of the waiting writers is the *leader*: it
//! takes the list, and commits those WALs at the same time. The writers that arrive meanwhile fill
//! the next list, and one of them leads next.
//!
//! This only decides who calls fsync, and when. Each writer then asks its WALs for the result, so
//! no mistake here can acknowledge a write that is not durable.

use std::mem;

use crate::node::{Durability, Replica};
use crate::storage::lock;
use crate::types::sync::{Arc, Condvar, Mutex, PoisonError, Weak, map_in_parallel};

/// The group commit of one store.
#[derive(Debug, Default)]
pub struct GroupCommit {
    state: Mutex<GroupState>,
    /// Signalled when a leader has finished.
    finished: Condvar,
}

#[derive(Debug, Default)]
struct GroupState {
    /// The WALs for the next leader, and how far it must commit each. An entry can outlive its
    /// writer's wait, and must not keep a removed server alive then.
    wals: Vec<(Weak<Replica>, Durability)>,
    has_leader: bool,
}

impl GroupCommit {
    /// Returns when each of `wals` is committed or has failed. Uses at most `max_threads` threads.
    pub fn wait_for(&self, wals: &[(&Arc<Replica>, Durability)], max_threads: usize) {
        let is_pending =
            || wals.iter().any(|(replica, durability)| replica.awaits_fsync(*durability));

        let mut state = lock(&self.state);
        while is_pending() {
            // This is repeated, because a leader that panics loses its list.
            for (replica, durability) in wals {
                state.add(replica, *durability);
            }
            if state.has_leader {
                state = self.finished.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            }

            state.has_leader = true;
            let group = mem::take(&mut state.wals);
            drop(state);
            let _leadership = Leadership(self);
            map_in_parallel(group, max_threads, |(replica, durability)| {
                // A WAL remembers its failure, and reports it to each writer.
                let _ = replica.upgrade().map(|replica| replica.commit(durability));
            });
            return;
        }
    }
}

impl GroupState {
    fn add(&mut self, replica: &Arc<Replica>, durability: Durability) {
        match self.wals.iter_mut().find(|(other, _)| other.as_ptr() == Arc::as_ptr(replica)) {
            Some((_, highest)) => *highest = durability.max(*highest),
            None => self.wals.push((Arc::downgrade(replica), durability)),
        }
    }
}

/// Ends a leader's turn when dropped, so that not even a panic leaves the others waiting.
struct Leadership<'a>(&'a GroupCommit);

impl Drop for Leadership<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).has_leader = false;
        self.0.finished.notify_all();
    }
}

#[cfg(test)]
mod tests;
