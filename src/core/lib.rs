//! A Dynamo-style key-value store that runs inside your program, and its consistent-hash ring.
//!
//! # The store
//!
//! A [`KeyValueStore`] spreads keys over servers in the same process. Each server has a write-ahead
//! log (WAL) and an LRU cache. By default every key has three replicas, which are written and read
//! by quorum. Servers can join and leave while other threads use the store.
//!
//! ```
//! use kvsim_core::KeyValueStore;
//!
//! let store = KeyValueStore::builder().servers(["a", "b", "c", "d"]).build()?;
//! store.set("apple", "red")?;
//!
//! store.remove_server("a")?;
//! assert_eq!(store.get("apple")?.as_deref(), Some(&b"red"[..]));
//! # Ok::<(), kvsim_core::Error>(())
//! ```
//!
//! This store is in memory. [`Builder::directory`] keeps the data on disk, and [`Builder::sync`]
//! explains what survives a crash. All servers share one machine, so replicas do not protect
//! against losing its disk.
//!
//! # The ring
//!
//! A [`Ring`] stores nothing. Use it to place keys on your own servers:
//!
//! ```
//! let ring = kvsim_core::Ring::new(["a", "b", "c"]).with_replicas(2);
//! assert_eq!(ring.replicas("apple").count(), 2);
//! ```
//!
//! # Debug builds
//!
//! The store is about ten times slower without optimisation. Add this to your `Cargo.toml`:
//!
//! ```toml
//! [profile.dev.package]
//! kvsim-core.opt-level = 2
//! ```
//!
//! # Stability
//!
//! The types at the root of this crate are its public API. The modules are the implementation, and
//! may change in any release. To learn how the store works, read [`ring`], [`storage`],
//! [`protocol`] and [`node`], in that order.
//!
//! The crate `kvsim-sim` runs the same nodes in virtual time, with faults. The crate `kvsim` adds
//! an interactive prompt, lessons and a guide.

// Tests may be long.
#![cfg_attr(not(test), warn(clippy::too_many_lines))]
#![allow(missing_docs, reason = "most fields are explained by their type or variant")]

#[warn(missing_docs)]
pub mod embedded;
pub mod error;
pub mod node;
pub mod protocol;
#[warn(missing_docs)]
pub mod ring;
pub mod storage;
pub mod types;

#[doc(inline)]
pub use embedded::{Builder, Error, ErrorKind, Iter, KeyValueStore, ServerStats, Stats, Txn};
#[doc(inline)]
pub use ring::Ring;
#[doc(inline)]
pub use storage::wal::SyncPolicy;
#[doc(inline)]
pub use types::{Level, Time, Value};
