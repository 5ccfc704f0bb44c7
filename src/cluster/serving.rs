//! The mode of `kvsim serve`: all clients come through one long-running process, which paces virtual time.
//!
//! # Guarantees
//! - All versions come from one clock. Each is above all earlier ones, whichever node coordinates, and even if the
//!   previous put failed or timed out. So quorum reads and writes under a lock on the key are linearizable. Clock skew
//!   changes no version. Expiry uses the same clock.
//! - Memory grows with the number of keys that have a value, and not with the number of operations.
//!
//! # Caveats
//! The checkers keep no history of operations. A [check](Cluster::check) knows the acknowledged writes that must
//! still be readable, but not earlier reads and writes.

use super::Cluster;
use crate::types::Time;

impl Cluster {
    /// Switches to the mode that this module describes.
    pub(crate) fn serve_exclusively(&mut self) {
        self.world.is_served = true;
        self.observers.checkers.acks.limit_memory();
    }

    /// Plays the next event if it is due by `until`, and returns true. Otherwise it moves time to `until`.
    pub(crate) fn play_next(&mut self, until: Time) -> bool {
        if self.world.has_event_by(until) {
            return self.step();
        }

        self.world.now = self.world.now.max(until);
        self.log_clock();
        false
    }
}

#[cfg(test)]
mod tests;
