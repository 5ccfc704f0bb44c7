//! A deterministic simulator of a Dynamo-style key-value cluster.
//!
//! A [`Cluster`] runs the nodes of [`kvsim_core`], with their network and disks, on the caller's
//! thread. You can read and write keys, kill nodes, partition the network and change the ring. Time
//! is virtual, so a timeout needs no real wait. All randomness comes from one seed, so the same
//! calls always give the same run.
//!
//! ```
//! use kvsim_sim::{Cluster, Level, RequestOptions};
//!
//! let mut cluster = Cluster::builder().nodes(3).seed(7).build()?;
//! let quorum = RequestOptions::default();
//! cluster.put("apple", "red", &quorum)?;
//!
//! // Two of the three replicas are still a quorum.
//! cluster.kill("node1")?;
//! assert_eq!(cluster.get("apple", &quorum)?.value.as_deref(), Some(&b"red"[..]));
//!
//! // A read from all replicas fails until the node is back.
//! let all = RequestOptions::default().level(Level::All);
//! assert!(cluster.get("apple", &all).is_err());
//! # Ok::<(), kvsim_sim::Error>(())
//! ```
//!
//! # Debug builds
//!
//! The simulator is much slower without optimisation. Add this to your `Cargo.toml`:
//!
//! ```toml
//! [profile.dev.package]
//! kvsim-core.opt-level = 2
//! kvsim-sim.opt-level = 2
//! ```
//!
//! # Stability
//!
//! The types at the root of this crate are its public API. The modules are the implementation, and
//! may change in any release. To learn how the simulator works, start with [`cluster`].
//!
//! The crate `kvsim` adds an interactive prompt, lessons and a guide.

// Tests may be long.
#![cfg_attr(not(test), warn(clippy::too_many_lines))]
#![allow(missing_docs, reason = "most fields are explained by their type or variant")]

pub mod api;
mod bounded;
pub mod check;
pub mod cluster;
pub mod history;
pub mod record;
pub mod world;

#[doc(inline)]
pub use api::{
    Absence, AnomalyCounts, CheckReport, DiskFault, Error, HealScope, LostMajority, MissedWrite,
    NewPrimaries, NoLeaderReason, OpReport, OverruledWrite, PairReport, Placement, ReadReport,
    RepairReport, RequestOptions, RestartReport, RingChangeReport, TransactionReport, ValueSource,
    WriteReport, WriteSummary,
};
#[doc(inline)]
pub use cluster::{Cluster, ClusterBuilder};
#[doc(inline)]
pub use kvsim_core::{
    Level, SyncPolicy, Time, Value,
    node::{NodeOutage, RestoreWait},
    protocol::{envelope::OperationId, ring_change::RepairStats},
    storage::StorageError,
    types::{
        Diagnostic, Epoch, ErrorCode, Found, Invariant, LimitError, NodeId, Version, Violation,
    },
};
