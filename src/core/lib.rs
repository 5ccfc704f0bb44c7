//! The store itself: the ring, the storage engine, the protocol and the node.
//!
//! A node has no threads, sockets or clock. `kvsim-sim` runs many nodes in virtual time, and `kvsim node` runs one on
//! real sockets. [`KeyValueStore`] runs the same replicas and state machines on its callers' threads.
//!
//! `kvsim guide architecture` maps the modules, and suggests a reading order.
//!
//! Applications depend on the crate `kvsim`, which re-exports the stable part of this one.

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

pub use embedded::{Builder, Error, ErrorKind, Iter, KeyValueStore, ServerStats, Stats, Txn};
pub use ring::Ring;
pub use storage::wal::SyncPolicy;
pub use types::{Level, Time, Value};
