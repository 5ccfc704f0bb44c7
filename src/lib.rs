//! A Dynamo-style key-value cluster: embedded in your program, simulated in virtual time, or as real processes.
//!
//! # The way of one put
//!
//! `put apple red` at the prompt takes these steps, each in a file of `src/`:
//!
//! 1. `shell/session.rs` gets the line, and `command/parse.rs` makes a `Command` of it.
//! 2. `command/execute.rs` hands a `KeyRequest` to a backend (`api/backend.rs`), here the simulated cluster.
//! 3. `cluster/requests.rs` chooses a coordinator: the first replica of the key that is up.
//! 4. `ring/topology.rs` asks the ring for the key's replicas, and says how many must answer.
//! 5. `node/coordinator.rs` gives the write its version, from a hybrid logical clock.
//! 6. `protocol/operation/put.rs` decides what to send, when to retry, and when to answer.
//! 7. `cluster/dispatch.rs` gives the messages to `cluster/world/transport.rs`, which may delay or lose them.
//! 8. `node/replica.rs` checks the epoch on each replica, and stages the write.
//! 9. `storage/store.rs` appends a record to the log, and updates the table.
//! 10. `node/commit.rs` has the log written to its file. Only then does the reply leave.
//! 11. `protocol/quorum.rs` counts the replies. With a quorum, the put is acknowledged.
//! 12. `command/render/text.rs` puts the answer into words.
//!
//! `kvsim node` runs the same node, with sockets in step 7. [`KeyValueStore`] runs the same put on the caller's thread.
//!
//! # The way of one addnode
//!
//! `addnode node4` changes the ring while clients go on. It takes these steps:
//!
//! 1. `command/execute.rs` hands an `AdminCommand` to the backend, here the simulated cluster.
//! 2. `cluster/admin/job.rs` is the operator. It waits for an idle leader, starts node4 with an empty log, and
//!    gives the command to `Node::administer`.
//! 3. `node/admin.rs`, on the leader, checks the name and the weight, and makes a `Change` of the command.
//! 4. `protocol/agent/leader.rs` runs the change. Each of its four stages is a topology with the next epoch.
//! 5. `protocol/election.rs` has a majority of the voters commit that topology. So a new leader can resume the change.
//! 6. `protocol/ring_change/run.rs` sends it to all nodes as a fence: they refuse requests of older epochs from then on.
//! 7. `protocol/ring_change/rebalance.rs` does the work of the stage, and goes back to step 5 with the next:
//!    - *Fencing*: writes go to the old and the new replicas.
//!    - *Copying*: `protocol/ring_change/stream.rs` copies node4's ranges to it, page by page.
//!    - *ReadBoth*: reads ask the old and the new replicas too.
//!    - *Retiring*: only the new replicas serve. The old ones hand over what these lack, and discard the ranges.
//! 8. A last topology has node4 as a member, and no stage. The leader reports a `ChangeOutcome`.
//! 9. `cluster/change.rs` makes an `AdminResult` of it, with the keys that `api/movement.rs` has counted.
//! 10. `command/render/ring_change.rs` puts the result into words.
//!
//! `kvsim node PORT --join ADDRESS` asks a running node instead (`server/node/joining.rs`). The leader's
//! `server/node/event_loop/changes.rs` makes the same `AdminCommand` of that request, and steps 3 to 8 are the same.
//!
//! # The modules
//!
//! Each imports only from the rows below it. The page [`contributing`](guide::contributing) explains how they are tested.
//!
//! ```text
//! cli                          arguments and exit codes
//! shell                        the prompt, scripts, undo, the demo and the lessons
//! benchmark, calculators       kvsim benchmark; compare, balance, and the time of a plan
//! server                       HTTP, kvsim node
//! page                         the page in the browser
//! command                      grammar, execution, text and JSON
//! cluster, engine, embedded    the simulated backend; the real one (kvsim's nodes, etcd, Valkey, Redis); the library
//! history                      what clients saw, and the verdict on it
//! api                          requests, reports, errors, the traits of a backend
//! node                         one node: replica, coordinator, group commit
//! protocol, storage            state machines and messages; log, table and cache
//! ring                         tokens, and the replicas of each key
//! types                        keys, versions, error codes, clocks, locks, random numbers
//! ```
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
//! Only what this documentation shows is public API. One hidden module serves kvsim's own tests, and may change at any time.
//!
//! # Features
//!
//! - `cli` (default): the program `kvsim`, the simulated cluster, nodes and real engines.
//! - `mimalloc` (default): the program's allocator, which needs a C compiler.
//!
//! With `default-features = false` there are only the store and the ring, with few dependencies.

// Tests may be long.
#![cfg_attr(not(test), warn(clippy::too_many_lines))]
#![cfg_attr(
    not(feature = "cli"),
    allow(dead_code, unused_imports, reason = "much of the lower modules serves only the simulator and the nodes")
)]

pub mod guide;
#[doc(hidden)]
pub mod internals;

mod api;
#[cfg(feature = "cli")]
mod benchmark;
#[cfg(feature = "cli")]
mod calculators;
#[cfg(feature = "cli")]
mod cli;
#[cfg(feature = "cli")]
mod cluster;
#[cfg(feature = "cli")]
#[allow(missing_docs, rustdoc::private_intra_doc_links, reason = "only `internals` exports it")]
mod command;
mod embedded;
#[cfg(feature = "cli")]
mod engine;
#[cfg(feature = "cli")]
#[allow(missing_docs, reason = "only `internals` exports it")]
mod history;
#[allow(missing_docs, rustdoc::private_intra_doc_links, reason = "only `internals` exports it")]
mod node;
#[cfg(feature = "cli")]
mod page;
#[allow(missing_docs, rustdoc::private_intra_doc_links, reason = "only `internals` exports it")]
mod protocol;
mod ring;
#[cfg(feature = "cli")]
mod server;
#[cfg(feature = "cli")]
mod shell;
#[allow(missing_docs, rustdoc::private_intra_doc_links, reason = "only `internals` exports it")]
mod storage;
#[allow(missing_docs, reason = "only `internals` exports it")]
mod types;

#[doc(inline)]
pub use {
    embedded::{Builder, Error, ErrorKind, Iter, KeyValueStore, ServerStats, Stats, Txn},
    ring::Ring,
    storage::log::SyncPolicy,
    types::{Duration, Level, Time, Value},
};

// For `src/main.rs` alone: the program's code needs the library's private modules.
#[cfg(feature = "cli")]
#[doc(hidden)]
pub use cli::main as run_program;

#[cfg(feature = "cli")]
#[doc(inline)]
pub use cluster::Cluster;

/// The types that the methods of a [`Cluster`] take and return.
///
/// Begin with [`RequestOptions`](simulator::RequestOptions), [`ReadReport`](simulator::ReadReport) and
/// [`Error`](simulator::Error). Most others are parts of a report or of an error.
#[cfg(feature = "cli")]
pub mod simulator {
    #[doc(inline)]
    pub use crate::{
        api::{
            Absence, CheckReport, DiskFault, Error, HealScope, LostWrite, MissedWrite, NewPrimaries, OpReport,
            PairReport, Placement, ReadReport, RepairReport, RequestOptions, RestartReport, RingChangeReport,
            TransactionReport, WriteReport, WriteSummary,
        },
        cluster::ClusterBuilder,
        node::{NodeOutage, RestoreWait},
        protocol::{envelope::OperationId, ring_change::RepairStats},
        storage::StorageError,
        types::{Diagnostic, Epoch, ErrorCode, Found, Invariant, LimitError, NodeId, Version, Violation},
    };
}
