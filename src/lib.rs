//! A replicated key-value store inside your program, and the Dynamo-style cluster that it is part of.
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
//! [`KeyValueStore`] has all calls, [`Builder`] the settings. The [page of its module](embedded) says what
//! holds when threads call at once and after a `fork`, [`Builder::sync`] what survives a crash. Every
//! [`Error`] has a code, such as `KV-E201`, and says what happened, what changed and what to do.
//!
//! # Features
//!
//! - `cli` (default): the program `kvsim`, the simulated cluster, nodes and the Redis server.
//! - `mimalloc` (default): the program's allocator, which needs a C compiler.
//!
//! With `default-features = false` there is the store alone, with few dependencies.
//!
//! # Where to begin in the code
//!
//! | you want | see |
//! |---|---|
//! | a cluster to break, in virtual time | [`cluster::Cluster`] |
//! | who holds a key | [`ring::Ring`], and during a change of the ring [`topology::Topology`] |
//! | the decisions: votes, retries, repair, ring changes | [`protocol`] |
//! | a node: what processes run on sockets, and the simulated cluster in virtual time | [`node::Node`] |
//! | a log that survives crashes | [`storage`] |
//! | what nodes in processes of their own say to each other, as bytes | [`wire`] |
//! | proof that none of it breaks, as far as one can have it | [`campaign`] |
//! | figures for choosing a store | [`answers`] |
//! | the guide for users | [`guide`] |
//! | the program | [`cli`], [`shell`], [`page`], [`command`], [`bench`](mod@bench) |
//!
//! # The journey of one put
//!
//! 1. A line at the prompt ([`shell`]) is cut into words and checked against the grammar: [`command::parse()`].
//! 2. [`command::execute()`] calls [`Cluster::put`](cluster::Cluster::put). The coordinator is the first of the key's
//!    replicas that is up: its [`Node::request`](node::Node::request) plans with its own [`Topology`](topology::Topology), who has to
//!    have it and how many must answer ([`write_plan`](topology::Topology::write_plan)). Its [hybrid clock](protocol::hlc)
//!    gives the version.
//! 3. [`Operation::put`](protocol::operation::Operation::put) makes a machine of the plan. The node polls it, and what it wants
//!    sent leaves as [`Output::Send`](node::Output::Send).
//! 4. Each replica takes it in two steps. [`Replica::stage`](node::Replica::stage) checks the epoch, changes the table
//!    and appends to the log's buffer; [`Replica::commit`](node::Replica::commit) hands the buffer to the operating
//!    system, or syncs it, as the [`SyncPolicy`] says. Only then does the reply leave:
//!    [`Reply::Stored`](protocol::message::Reply::Stored).
//! 5. The machine's [`Tally`](protocol::quorum::Tally) counts the replies. When it is won the machine answers,
//!    [`Outcome::Stored`](protocol::operation::Outcome::Stored), and goes on listening for the replicas that are late.
//! 6. The outcome becomes a [`Response`](command::Response), which is data, and [`command::render`] makes text or JSON
//!    of it.
//!
//! In a cluster of processes it goes the same way: `kvsim node` runs the same [`Node`](node::Node) on sockets. So does the embedded
//! library from step 3 on: [`KeyValueStore::set`] plans, and [`embedded::inline`] runs the machine on the caller's thread.
//!
//! # The house
//!
//! Imports point down only: `arguments`, then `shell`, `answers`, `serve`, `bench` and `campaign`, `command`, `cluster` and `embedded`,
//! `error`, `sim` and `drive`, `wire`, `node`, `protocol`, `storage`, `topology`, `ring`, `types` and `sync`, `planted`;
//! a test sees to it. No driver counts votes, picks replicas or decides what is newer: that code is in [`protocol`], once.
//! Below [`clock`] nothing knows what time it is: time and randomness are arguments, so a run can be repeated.

#[doc(hidden)]
#[macro_use]
pub mod planted;

#[cfg(feature = "cli")]
pub mod answers;
#[cfg(feature = "cli")]
pub mod bench;
#[cfg(feature = "cli")]
pub mod campaign;
#[cfg(feature = "cli")]
pub mod cli;
pub mod clock;
#[cfg(feature = "cli")]
pub mod cluster;
#[cfg(feature = "cli")]
pub mod command;
#[cfg(feature = "cli")]
pub mod demo;
pub mod embedded;
pub mod error;
pub mod guide;
pub mod node;
#[cfg(feature = "cli")]
pub mod page;
pub mod protocol;
pub mod ring;
#[cfg(feature = "cli")]
pub mod serve;
#[cfg(feature = "cli")]
pub mod shell;
#[cfg(feature = "cli")]
pub mod sim;
pub mod storage;
mod sync;
pub mod topology;
pub mod types;
pub mod wire;

#[doc(inline)]
pub use {
    embedded::{Builder, Error, ErrorKind, Iter, KeyValueStore, ServerStats, Stats},
    storage::log::SyncPolicy,
    types::Level,
};

/// The README's example is run with those of this documentation; the guide's are in [`guide`].
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
