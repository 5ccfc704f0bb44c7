//! Fault campaigns: whole clusters under random faults, seed by seed, with every invariant checked.
//!
//! A seed gives a [plan](plan::SeedPlan): the requests of clients, and the faults and admin
//! commands between them. The plan is [played](seed_run) on a simulated cluster whose [watcher]
//! checks every event. Then the faults end, and the cluster has to recover: all nodes answer, the
//! replicas are equal, a node can join. The requests at quorum on keys without deletes are also
//! checked for [linearizability](kvsim_sim::history::judge).
//!
//! A seed that fails is reported with the command that replays it on any machine, and then
//! [shrunk](shrink).
//!
//! Caveats: a run is only as good as its checkers, which see one process. Disks are in memory.
//! After a clear, a wrong clock, or a power loss under another policy than `always`,
//! linearizability is no longer checked; acknowledged writes still are.
//!
//! This library plays one seed. It is a crate of its own so that it is compiled once, and
//! optimised. Two programs use it: `simulate/` is `cargo simulate`, which plays many seeds, and
//! `planted/` shows that the checkers catch known bugs.

// Tests may be long.
#![cfg_attr(not(test), warn(clippy::too_many_lines))]
#![allow(missing_docs, reason = "only tests use this crate")]

pub mod dependencies;
pub mod plan;
pub mod profile;
pub mod seed_run;
pub mod shrink;
pub mod story;
pub mod watcher;
mod zones;

mod clients;
mod draw;
mod history;
mod openings;
mod rare_faults;
mod transactions;
mod updates;
mod variations;

/// Formats a count with its noun: `1 key`, `2 keys`.
fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
