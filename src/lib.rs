//! A Dynamo-style key-value cluster: embedded in your program, simulated in virtual time, or as real processes.
//!
//! To read the source, start with the [architecture page](guide::architecture).
//!
//! # The library
//!
//! | to | use | example |
//! |---|---|---|
//! | place keys on your own servers by consistent hashing | [`Ring`] | `examples/ring.rs` |
//! | test against a cluster that you can break, in virtual time | [`Cluster`] | `examples/cluster.rs` |
//! | keep data in your program | [`KeyValueStore`] | `examples/visits.rs` |
//!
//! The other types serve these three. The cluster's are in [`simulator`]. The [`guide`] explains the program.
//!
//! A store looks like this:
//!
//! ```
//! # let folder = tempfile::tempdir().unwrap();
//! # let path = folder.path();
//! use std::time::Duration;
//!
//! use kvsim::KeyValueStore;
//!
//! let store = KeyValueStore::builder().directory(path).build()?; // KeyValueStore::new() is in memory
//! for server in ["a", "b", "c"] {
//!     store.add_server(server)?; // does nothing if the directory has it already
//! }
//! store.set("apple", "red")?;
//! store.set_with_ttl("session", "ann", Duration::from_secs(1_800))?;
//! assert_eq!(store.increment("visits", 1)?, 1);
//!
//! store.remove_server("a")?; // two copies are left, and the keys stay available
//! assert_eq!(store.get("apple")?.as_deref(), Some(&b"red"[..]));
//! # Ok::<(), kvsim::Error>(())
//! ```
//!
//! Only what this documentation shows is public API. Hidden items serve kvsim itself, and may change at any time.
//!
//! # Features
//!
//! - `cli` (default): the program `kvsim`, the simulated cluster, nodes and real engines.
//! - `mimalloc` (default): the program's allocator, which needs a C compiler.
//! - `tls`: `--connect` to etcd, Valkey and Redis over TLS.
//!
//! With `default-features = false` there are only the store and the ring, with few dependencies.

// Tests may be long.
#![cfg_attr(not(test), warn(clippy::too_many_lines))]

pub mod guide;

// The hidden modules are public only for `src/main.rs` and the tests.
#[cfg(feature = "cli")]
mod benchmark;
#[cfg(feature = "cli")]
mod calculators;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod cli;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod command;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod engine;
#[cfg(feature = "cli")]
mod page;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod repl;
#[cfg(feature = "cli")]
mod server;

#[doc(inline)]
pub use kvsim_core::{
    Builder, Error, ErrorKind, Iter, KeyValueStore, Level, Ring, ServerStats, Stats, SyncPolicy, Time, Txn, Value,
};
#[cfg(feature = "cli")]
#[doc(inline)]
pub use kvsim_sim::Cluster;

/// The types that the methods of a [`Cluster`] take and return.
///
/// Begin with [`RequestOptions`](simulator::RequestOptions), [`ReadReport`](simulator::ReadReport) and
/// [`Error`](simulator::Error). Most others are parts of a report or of an error.
#[cfg(feature = "cli")]
pub mod simulator {
    #[doc(inline)]
    pub use kvsim_core::{
        node::{NodeOutage, RestoreWait},
        protocol::{envelope::OperationId, ring_change::RepairStats},
        storage::StorageError,
        types::{Diagnostic, Epoch, ErrorCode, Found, Invariant, LimitError, NodeId, Version, Violation},
    };
    #[doc(inline)]
    pub use kvsim_sim::{
        api::{
            Absence, CheckReport, DiskFault, Error, HealScope, LostWrite, MissedWrite, NewPrimaries, OpReport,
            PairReport, Placement, ReadReport, RepairReport, RequestOptions, RestartReport, RingChangeReport,
            TransactionReport, WriteReport, WriteSummary,
        },
        cluster::ClusterBuilder,
    };
}
