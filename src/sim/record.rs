//! Records of a run: the trace with its hash, the metrics, and the recording for the page.

pub(crate) mod activity;
pub(crate) mod detection;
mod digest;
pub(crate) mod explain;
pub(crate) mod leadership;
pub(crate) mod metrics;
pub(crate) mod recorder;
pub(crate) mod storage;
pub mod trace;
