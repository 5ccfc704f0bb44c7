//! What other rooms' tests want to know.

use crate::cluster::Cluster;
use crate::types::Version;

impl Cluster {
    /// The newest version of all.
    pub(crate) fn newest_version(&self) -> Version {
        self.newest
    }

    /// Accounts of keys, hashes of values in them, and what judges remember.
    pub(crate) fn remembered(&self) -> (usize, usize, usize) {
        let (accounts, values) = self.checkers.acks.size();
        (accounts, values, self.checkers.values.size())
    }
}
