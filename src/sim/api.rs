//! The interface of a cluster, whether it is simulated or a set of processes.
//!
//! A `KeyRequest` has the same shape from the prompt or from HTTP down to the `Backend`. It ends in
//! one of three ways: with a reply, with an error that rules out an effect, or with one that
//! [is indeterminate](Error::is_indeterminate). Reports and errors are plain data. The backends
//! make them, and the prompt and the servers render them.
//!
//! Tests: `tests/integration/conformance.rs` runs one suite on every backend.

pub mod backend;
pub mod balance;
mod config;
mod critical_zones;
mod fair_share;
pub mod latency;
pub mod movement;
mod open_transactions;
pub mod recording;
mod report;
mod request;
pub mod stats;
pub mod summary;
pub mod workload;
pub mod zone_layout;

pub use kvsim_core::error::{Absence, Error, LostMajority, NoLeaderReason};
pub use kvsim_core::protocol::hints::{HintCounts, HintOptions, HintOutcome};
pub use kvsim_core::protocol::membership::MemberState;
pub use kvsim_core::storage::StorageError;
pub use kvsim_core::types::{Condition, Diagnostic, ErrorCode, KeyChange, KeyWrite, Transaction};

pub use {backend::*, config::*, open_transactions::*, report::*, request::*, summary::StoredKeys};
