//! Inspects the nodes' WALs at startup, before any node runs.
//!
//! The simulated cluster, the embedded store and a live node all start this way. A topology is only
//! bytes here, so the caller decodes it, and says which nodes are members.
//!
//! This module has the rules that the three share. Each has its own loop over the WALs: a live node
//! has only one WAL, the simulator's nodes hold elections, and the embedded store takes each
//! server's id from the topologies that it has read so far.

use super::{Directory, node_uid};
use crate::storage::StorageError;
use crate::storage::disk::Disk;
use crate::storage::record::{LostData, RecordBody};
use crate::storage::wal::{Wal, WalIdentity, WalOptions, WalRecovery};
use crate::types::NodeId;
use crate::types::sync::Arc;

/// Returns the WAL identity of the node `name`.
///
/// The node id is always 0 here, because the real id is known only once the WAL has been read. The
/// name is enough, because a directory belongs to one node at a time.
pub fn wal_identity(cluster_uid: u64, name: &str) -> WalIdentity {
    WalIdentity { directory: name.to_owned(), uid: node_uid(cluster_uid, name, NodeId(0)) }
}

/// The records of a WAL that decide how its node starts.
#[derive(Debug)]
pub struct WalSummary {
    /// The last topology, encoded.
    pub topology: Option<Vec<u8>>,
    /// The last election state, encoded.
    pub ballot: Option<Vec<u8>>,
    /// `true` if the node has lost data and has not restored it yet.
    pub is_recovering: bool,
    /// The outcome of recovery. Later opens find the WAL already repaired, and report nothing.
    pub recovery: WalRecovery,
}

impl WalSummary {
    /// Recovers a WAL, reads it, and closes it again. It builds no table.
    ///
    /// Check [`Wal::exists`] first, because this replaces a missing WAL with a new one that looks
    /// intact.
    ///
    /// # Errors
    /// See [`Wal::open`].
    pub fn read(
        disk: Arc<dyn Disk>,
        identity: WalIdentity,
        options: WalOptions,
    ) -> Result<WalSummary, StorageError> {
        let mut topology = None;
        let mut ballot = None;
        let mut is_recovering = false;
        let (_, recovery) =
            Wal::open(disk, identity, options, &mut |_, record| match record.body {
                RecordBody::Topology { encoded } => topology = Some(encoded),
                RecordBody::Ballot { encoded } => ballot = Some(encoded),
                RecordBody::Recovering { lost } => is_recovering = lost != LostData::Nothing,
                _ => {}
            })?;
        Ok(WalSummary { topology, ballot, is_recovering, recovery })
    }
}

/// The WALs that are corrupt or lack a segment, each as its node's name and its error.
///
/// Such a WAL is harmless if its node was removed. Only the newest topology can tell, and that may
/// be in a WAL not yet read, so the errors are deferred until all have been read.
#[derive(Debug, Default)]
pub struct IncompleteWals(Vec<(String, StorageError)>);

impl IncompleteWals {
    /// Defers `error` if it reports a corrupt or incomplete WAL. Returns any other error.
    pub fn defer(&mut self, name: &str, error: StorageError) -> Result<(), StorageError> {
        use StorageError::{BadCompaction, Damaged, MissingSegment};
        if !matches!(error, Damaged { .. } | MissingSegment { .. } | BadCompaction { .. }) {
            return Err(error);
        }
        self.0.push((name.to_owned(), error));
        Ok(())
    }

    /// Fails with the error of the first WAL that is needed, given the `members` of the newest
    /// topology.
    pub fn refuse_needed(&self, members: &[&str]) -> Result<(), StorageError> {
        for (name, error) in &self.0 {
            // A node outside `members` cannot have joined later, because the members' WALs would
            // record the join. But without members, its WAL may hold the newest topology.
            if members.is_empty() || members.contains(&name.as_str()) {
                return Err(error.clone());
            }
        }
        Ok(())
    }

    /// Returns the names of the WALs.
    pub(crate) fn into_names(self) -> impl Iterator<Item = String> {
        self.0.into_iter().map(|(name, _)| name)
    }
}

/// Checks that a cluster in which no WAL has a topology is really empty. Fails with E102 if its
/// WALs were lost instead. `without_wal` lists the node directories that have no WAL.
pub fn expect_empty_cluster(
    directory: Option<&Directory>,
    without_wal: &[String],
) -> Result<(), StorageError> {
    if let Some(directory) = directory {
        directory.expect_no_nodes()?;
    }
    match without_wal {
        // Nodes come and go one at a time, so a crash leaves at most one directory without a WAL.
        [first, _, ..] => Err(StorageError::missing_wal(first)),
        _ => Ok(()),
    }
}

/// Returns the notice for a member that starts without its WAL.
pub fn missing_wal_note(name: &str) -> String {
    format!(
        "the log of {name} is missing, so the node recovers from other replicas, if there are any"
    )
}

impl Directory {
    /// Returns the [identity](wal_identity) of the WAL of `name` in this cluster.
    pub fn wal_identity(&self, name: &str) -> WalIdentity {
        wal_identity(self.format.cluster_uid, name)
    }

    /// Marks the missing WAL of a member as lost, durably. The node then starts empty, recovering
    /// and without its vote.
    ///
    /// # Errors
    /// E102 without `recover_prefix`. The WAL may have held acknowledged writes, so only the
    /// operator can decide to continue without it.
    pub fn replace_missing_wal(
        &self,
        name: &str,
        recover_prefix: bool,
    ) -> Result<(), StorageError> {
        if !recover_prefix {
            return Err(StorageError::missing_wal(name));
        }
        self.vacate_if_removed(name)?;
        Wal::mark_lost(&*self.disk, name)
    }
}
