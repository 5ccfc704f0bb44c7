//! The interface of a cluster, whether it is simulated, embedded or a set of processes: requests, reports and errors.
//!
//! Everything here is plain data. The backends above make it, and the prompt and the servers render it.

pub(crate) mod error;
#[cfg(feature = "cli")]
pub mod latency;
#[cfg(feature = "cli")]
pub(crate) mod movement;
#[cfg(feature = "cli")]
pub(crate) mod recording;
#[cfg(feature = "cli")]
mod report;
#[cfg(feature = "cli")]
mod request;
#[cfg(feature = "cli")]
pub(crate) mod summary;

pub use error::Error;

pub use crate::types::{Diagnostic, ErrorCode};

#[cfg(feature = "cli")]
pub use {report::*, request::*, summary::StoredKeys};
