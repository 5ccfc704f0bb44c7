//! A Dynamo-style key-value cluster: embedded in your program, simulated in virtual time, or as
//! real processes.
//!
//! To read the source, start with the [architecture page](guide::architecture).
//!
//! # The library
//!
//! | to | use | example |
//! |---|---|---|
//! | place keys on your own servers by consistent hashing | [`Ring`] | `examples/ring.rs` |
//! | test on a cluster that you can break, in virtual time | [`Cluster`] | `examples/cluster.rs` |
//! | keep data in your program | [`KeyValueStore`] | `examples/visits.rs` |
//!
//! The other types serve these three. The cluster's are in [`simulator`]. The [`guide`] explains
//! the program.
//!
//! This crate also contains the program. For a shorter build, depend on [`kvsim_core`] for the ring
//! and the store, or on [`kvsim_sim`] for the simulated cluster.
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
//! // Without a directory, the store is in memory.
//! let store = KeyValueStore::builder().directory(path).servers(["a", "b", "c"]).build()?;
//! store.set("apple", "red")?;
//! store.set_with_ttl("session", "ann", Duration::from_secs(1_800))?;
//! assert_eq!(store.increment("visits", 1)?, 1);
//!
//! store.add_server("d")?; // the keys stay available while they move
//! assert_eq!(store.get("apple")?.as_deref(), Some(&b"red"[..]));
//! # Ok::<(), kvsim::Error>(())
//! ```
//!
//! Only what this documentation shows is public API. Hidden items serve kvsim itself, and may
//! change at any time.
//!
//! # Features
//!
//! - `mimalloc` (default): the program's allocator, which needs a C compiler.
//! - `tls`: `--connect` to etcd, Valkey and Redis over TLS.

// Tests may be long.
#![cfg_attr(not(test), warn(clippy::too_many_lines))]

pub mod guide;

// The hidden modules are public only for `src/main.rs` and the tests.
mod benchmark;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod command;
#[doc(hidden)]
pub mod engine;
mod page;
mod quoting;
#[doc(hidden)]
pub mod repl;
mod server;
mod session;
mod users;

#[doc(inline)]
pub use kvsim_core::{
    Builder, Error, ErrorKind, Iter, KeyValueStore, Level, Ring, ServerStats, Stats, SyncPolicy,
    Time, Txn, Value,
};
#[doc(inline)]
pub use kvsim_sim::Cluster;

/// The types that the methods of a [`Cluster`] take and return.
///
/// Begin with [`RequestOptions`](simulator::RequestOptions), [`ReadReport`](simulator::ReadReport)
/// and [`Error`](simulator::Error). Most others are parts of a report or of an error.
pub mod simulator {
    #[doc(inline)]
    pub use kvsim_sim::{
        Absence, AnomalyCounts, CheckReport, ClusterBuilder, Diagnostic, DiskFault, Epoch, Error,
        ErrorCode, Found, HealScope, Invariant, LimitError, LostMajority, MissedWrite,
        NewPrimaries, NoLeaderReason, NodeId, NodeOutage, OpReport, OperationId, OverruledWrite,
        PairReport, Placement, ReadReport, RepairReport, RepairStats, RequestOptions,
        RestartReport, RestoreWait, RingChangeReport, StorageError, TransactionReport, ValueSource,
        Version, Violation, WriteReport, WriteSummary,
    };
}
