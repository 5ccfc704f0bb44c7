//! The storage and the test options that a cluster is opened with.

use std::sync::Arc;

use kvsim_core::storage::directory::LockedDir;
use kvsim_core::storage::disk::Disk;
use kvsim_core::types::Limits;

/// The storage for the nodes' files.
#[derive(Clone, Debug)]
pub enum Backing {
    /// In memory: nothing outlives the cluster.
    Memory,
    /// A disk that may outlive the cluster, such as an image or a disk with faults.
    Disk(Arc<dyn Disk>),
    /// Real files in a directory.
    Directory {
        /// The directory.
        locked: LockedDir,
        /// `--replicas`, if the user gave it. It must match the directory (E140).
        replicas: Option<u8>,
        /// `--vnodes`, if the user gave it. It must match the directory (E140).
        vnodes: Option<u16>,
        /// The id that the cluster gets if the directory is new. It must be random, so that the
        /// logs of another cluster with the same seed are refused (E105). No event and no answer
        /// depends on it.
        new_uid: u64,
        /// What the cluster is opened for.
        purpose: Purpose,
    },
}

impl Backing {
    pub(crate) fn purpose(&self) -> Purpose {
        match self {
            Backing::Directory { purpose, .. } => *purpose,
            Backing::Memory | Backing::Disk(_) => Purpose::Session,
        }
    }
}

/// What a data directory is opened for. One command on keys can do without some preparations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Any commands.
    Session,
    /// One command that reads keys.
    OneRead,
    /// One command that writes keys.
    OneWrite,
}

/// Options that only tests and campaigns change.
#[derive(Clone, Debug)]
pub struct TestOptions {
    /// Page, window and batch sizes.
    pub limits: Limits,
    /// The size in bytes at which a WAL segment is closed.
    pub segment_bytes: u32,
    /// The number of shards in each node's table, a power of two. Listing a page of keys scans a
    /// whole shard, so ring changes with many keys need many shards.
    pub table_shards: usize,
    /// Makes nodes take legal but rare code paths at random, such as campaigning early.
    pub rare_branches: bool,
    /// Derives the random draws for each message and commit from the seed, the time and the item
    /// itself, not from a shared sequence. Removing one request then leaves most other draws
    /// unchanged, so a race can survive when a failing run is shrunk to fewer requests.
    pub draws_per_message: bool,
}

impl Default for TestOptions {
    fn default() -> TestOptions {
        TestOptions {
            limits: Limits::DEFAULT,
            segment_bytes: 64 << 20,
            table_shards: 64,
            rare_branches: false,
            draws_per_message: false,
        }
    }
}
