//! Locks that make jobs take effect as if they ran one after the other, with each client's in its own order.
//!
//! A job requests all its locks at once when it arrives, and holds them until it is answered. It waits for earlier jobs on the
//! same key, unless both only read. The store as a whole has a lock too, so that a scan does not see half of a write to several
//! keys. No job overtakes one that it conflicts with, so there is neither deadlock nor starvation.

use std::collections::{HashMap, VecDeque};

use crate::types::{ByToken, Key};

/// A key, or `None` for the whole store, and the mode to lock it in.
pub type LockRequest = (Option<Key>, LockMode);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LockMode {
    /// On a key: to read it. On the store: to read keys, or to write one.
    Shared,
    /// On the store: to write several keys.
    MultiWrite,
    /// On the store: to look at all keys.
    Scan,
    Exclusive,
}

/// The number of jobs in each mode.
type ModeCounts = [usize; 4];

impl LockMode {
    fn is_compatible(self, [shared, multi_write, scan, exclusive]: ModeCounts) -> bool {
        let conflicting = match self {
            LockMode::Shared => 0,
            LockMode::MultiWrite => scan,
            LockMode::Scan => multi_write,
            LockMode::Exclusive => shared + multi_write + scan,
        };
        conflicting + exclusive == 0
    }
}

/// The lock of the store, and those of the keys that are held.
#[derive(Debug, Default)]
pub struct LockTable {
    store: LockQueue,
    pub keys: HashMap<Key, LockQueue, ByToken<0>>,
}

/// The holders of one lock, and the jobs that wait for it.
#[derive(Debug, Default)]
pub struct LockQueue {
    holders: ModeCounts,
    waiters: ModeCounts,
    queue: VecDeque<(u64, LockMode)>,
}

impl LockTable {
    /// Requests locks for a job, each at most once. Returns the number that it has to wait for.
    pub fn acquire(&mut self, job: u64, requests: &[LockRequest]) -> usize {
        let mut awaited = 0;
        for (key, mode) in requests {
            if !self.lock(key.as_ref()).acquire(job, *mode) {
                awaited += 1;
            }
        }
        awaited
    }

    /// Releases a job's locks. Returns the jobs that get them, once for each lock.
    pub fn release(&mut self, requests: &[LockRequest]) -> Vec<u64> {
        let mut granted = Vec::new();
        for (key, mode) in requests {
            let lock = self.lock(key.as_ref());
            lock.release(*mode, &mut granted);
            // A lock without holders has no waiters either: the first of them would have got it.
            if lock.holders == [0; 4]
                && let Some(key) = key
            {
                self.keys.remove(key);
            }
        }
        granted
    }

    fn lock(&mut self, key: Option<&Key>) -> &mut LockQueue {
        match key {
            Some(key) => self.keys.entry(key.clone()).or_default(),
            None => &mut self.store,
        }
    }
}

impl LockQueue {
    /// Grants the lock and returns true, or queues the job.
    fn acquire(&mut self, job: u64, mode: LockMode) -> bool {
        // The waiters count too, or a stream of readers could starve a writer.
        let is_free = mode.is_compatible(self.holders) && mode.is_compatible(self.waiters);
        if is_free {
            self.holders[mode as usize] += 1;
        } else {
            self.waiters[mode as usize] += 1;
            self.queue.push_back((job, mode));
        }
        is_free
    }

    fn release(&mut self, mode: LockMode, granted: &mut Vec<u64>) {
        self.holders[mode as usize] -= 1;

        let mut index = 0;
        // The jobs before `index`, which go on waiting. A later job must not overtake one that it conflicts with.
        let mut skipped = ModeCounts::default();
        while let Some(&(job, mode)) = self.queue.get(index) {
            if mode.is_compatible(self.holders) && mode.is_compatible(skipped) {
                self.queue.remove(index);
                self.waiters[mode as usize] -= 1;
                self.holders[mode as usize] += 1;
                granted.push(job);
            } else if mode == LockMode::Exclusive {
                // All later jobs conflict with this one.
                return;
            } else {
                skipped[mode as usize] += 1;
                index += 1;
            }
        }
    }
}
