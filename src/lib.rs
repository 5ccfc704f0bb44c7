//! A Dynamo-style key-value cluster: embedded in your program, simulated in virtual time, or as real processes.
//!
//! # The way of one put
//!
//! `put apple red` at the prompt takes these steps, each in a file of `src/`:
//!
//! 1. `repl.rs` gets the line, `command/parse.rs` makes a `Command` of it, and `repl/simulation.rs` keeps it for undo.
//! 2. `command/execute.rs` hands a `KeyRequest` to a backend (`sim/api/backend.rs`), here the simulated cluster.
//! 3. `sim/cluster/requests.rs` chooses a coordinator: the first replica of the key that is up.
//! 4. `core/ring/topology.rs` asks the ring for the key's replicas, and says how many must answer.
//! 5. `core/node/coordinator.rs` gives the write its version, from a hybrid logical clock.
//! 6. `core/protocol/operation/put.rs` decides what to send, when to retry, and when to answer.
//! 7. `sim/cluster/dispatch.rs` gives the messages to `sim/cluster/world/transport.rs`, which may delay or lose them.
//! 8. `core/node/replica.rs` checks the epoch on each replica, and stages the write.
//! 9. `core/storage/store.rs` appends a record to the log, and updates the table.
//! 10. `core/node/commit.rs` has the log written to its file. Only then does the reply leave.
//! 11. `core/protocol/quorum.rs` counts the replies. With a quorum, the put is acknowledged.
//! 12. `command/render/text.rs` puts the answer into words.
//!
//! `kvsim node` runs the same node, with sockets in step 7. [`KeyValueStore`] runs the same put on the caller's thread.
//!
//! # The way of one addnode
//!
//! `addnode node4` changes the ring while clients go on. It takes these steps:
//!
//! 1. `command/execute.rs` hands an `AdminCommand` to the backend, here the simulated cluster.
//! 2. `sim/cluster/admin/job.rs` is the operator. It waits for an idle leader, starts node4 with an empty log, and
//!    gives the command to `Node::administer`.
//! 3. `core/node/admin.rs`, on the leader, checks the name and the weight, and makes a `Change` of the command.
//! 4. `core/protocol/agent/leader.rs` runs the change. Each of its four stages is a topology with the next epoch.
//! 5. `core/protocol/election.rs` has a majority of the voters commit that topology. So a new leader can resume the change.
//! 6. `core/protocol/ring_change/run.rs` sends it to all nodes as a fence: they refuse requests of older epochs from then on.
//! 7. `core/protocol/ring_change/rebalance.rs` does the work of the stage, and goes back to step 5 with the next:
//!    - *Fencing*: writes go to the old and the new replicas.
//!    - *Copying*: `core/protocol/ring_change/stream.rs` copies node4's ranges to it, page by page.
//!    - *ReadBoth*: reads ask the old and the new replicas too.
//!    - *Retiring*: only the new replicas serve. The old ones hand over what these lack, and discard the ranges.
//! 8. A last topology has node4 as a member, and no stage. The leader reports a `ChangeOutcome`.
//! 9. `sim/cluster/change.rs` makes an `AdminResult` of it, with the keys that `sim/api/movement.rs` has counted.
//! 10. `command/render/ring_change.rs` puts the result into words.
//!
//! `kvsim node PORT --join ADDRESS` asks a running node instead (`server/node/joining.rs`). The leader's
//! `server/node/event_loop/changes.rs` makes the same `AdminCommand` of that request, and steps 3 to 8 are the same.
//!
//! # The crates
//!
//! Each depends only on those below it. The page [`contributing`](guide::contributing) lists their modules.
//!
//! | crate | begins at | contents |
//! |---|---|---|
//! | `kvsim` | `src/cli.rs` | the program: prompt, commands, benchmark, page, real processes |
//! | `kvsim-sim` | `src/sim/lib.rs` | the simulated cluster |
//! | `kvsim-core` | `src/core/lib.rs` | ring, storage, protocol, node, and the embedded store |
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
//! store.remove_server("a")?; // two copies are left, and the keys go on being served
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
    Builder, Duration, Error, ErrorKind, Iter, KeyValueStore, Level, Ring, ServerStats, Stats, SyncPolicy, Time, Txn,
    Value,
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
