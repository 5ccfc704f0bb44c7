//! The simulated cluster: the nodes of `kvsim-core`, with their network and disks, in virtual time from one seed.
//!
//! Each module imports only from the rows below it:
//!
//! | module | contents |
//! |---|---|
//! | [`cluster`] | the [`Cluster`], its world, checkers and recorder |
//! | [`history`] | the operations that clients saw, and the linearizability checker |
//! | [`api`] | requests, reports, and the traits of a backend |
//!
//! Applications depend on the crate `kvsim`, which re-exports the stable part of this one.

// Tests may be long.
#![cfg_attr(not(test), warn(clippy::too_many_lines))]
#![allow(missing_docs, reason = "most fields are explained by their type or variant")]

pub mod api;
pub mod cluster;
pub mod history;

pub use cluster::Cluster;
