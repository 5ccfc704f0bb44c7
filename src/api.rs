//! The interface of a cluster, whether it is simulated or a set of processes.
//!
//! A `KeyRequest` has the same shape from the prompt or from HTTP down to the `Backend`. It ends in one of three ways:
//! with a reply, with an error that rules out an effect, or with one that [is indeterminate](Error::is_indeterminate).
//! Reports and errors are plain data. The backends make them, and the prompt and the servers render them.
//!
//! Tests: `tests/conformance.rs` runs one suite on every backend.

#[cfg(feature = "cli")]
pub(crate) mod backend;
pub(crate) mod error;
#[cfg(feature = "cli")]
pub mod latency;
#[cfg(feature = "cli")]
pub(crate) mod movement;
#[cfg(feature = "cli")]
mod open_transactions;
#[cfg(feature = "cli")]
#[allow(missing_docs, reason = "only `internals` exports it")]
pub(crate) mod recording;
#[cfg(feature = "cli")]
mod report;
#[cfg(feature = "cli")]
mod request;
#[cfg(feature = "cli")]
mod settings;
#[cfg(feature = "cli")]
pub(crate) mod stats;
#[cfg(feature = "cli")]
pub(crate) mod summary;
#[cfg(feature = "cli")]
pub(crate) mod workload;

pub use error::{Absence, Error};

pub use crate::protocol::hints::{HintCounts, HintOptions, HintOutcome};
pub use crate::protocol::membership::MemberState;
pub use crate::protocol::resends::ResendOptions;
pub use crate::storage::StorageError;
pub use crate::types::{Condition, Diagnostic, ErrorCode, KeyChange, KeyWrite, Transaction};

#[cfg(feature = "cli")]
pub use {backend::*, open_transactions::*, report::*, request::*, settings::*, summary::StoredKeys};
