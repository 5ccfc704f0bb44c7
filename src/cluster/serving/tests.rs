//! Accessors for the tests of other modules.

use crate::cluster::Cluster;

impl Cluster {
    /// Returns the numbers of key histories, of value hashes in them, and of entries in the value checker.
    pub(crate) fn remembered(&self) -> (usize, usize, usize) {
        let (accounts, values) = self.observers.checkers.acks.size();
        (accounts, values, self.observers.checkers.values.size())
    }
}
