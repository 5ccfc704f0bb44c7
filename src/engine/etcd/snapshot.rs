//! Reads all pages and values of a `dump` at one revision, so that it shows one moment.

use kvsim_sim::api::{Error, ErrorCode};

use super::EtcdClient;

/// The revision that reads ask for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Snapshot {
    /// No dump is running, so they ask for the newest.
    Off,
    /// The first page of a dump is about to choose the revision.
    Armed,
    At(u64),
    /// etcd no longer has the dump's revision, so they ask for the newest.
    Lost,
}

impl EtcdClient {
    /// Calls `read` with the revision to ask for, and again if etcd has just lost that.
    pub(super) fn at_snapshot<T>(
        &mut self,
        read: impl Fn(&mut EtcdClient, u64) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if let Snapshot::At(revision) = self.snapshot {
            match read(self, revision) {
                Err(error) if error.code() == ErrorCode::ConditionFailed => {
                    self.snapshot = Snapshot::Lost;
                }
                result => return result,
            }
        }
        read(self, NEWEST)
    }
}

const NEWEST: u64 = 0;
