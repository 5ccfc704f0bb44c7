//! Records of a run: the trace with its hash, the metrics, and the recording for the page.

pub(super) mod activity;
mod digest;
pub(crate) mod explain;
pub(super) mod metrics;
pub(super) mod recorder;
pub(super) mod storage;
pub mod trace;
