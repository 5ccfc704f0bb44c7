//! The simulated cluster: the nodes of `kvsim-core`, with their network and disks, in virtual time from one seed.
//!
//! `kvsim guide architecture` maps the modules, and suggests a reading order.
//!
//! Applications depend on the crate `kvsim`, which re-exports the stable part of this one.

// Tests may be long.
#![cfg_attr(not(test), warn(clippy::too_many_lines))]
#![allow(missing_docs, reason = "most fields are explained by their type or variant")]

pub mod api;
pub mod cluster;
pub mod history;

pub use cluster::Cluster;
