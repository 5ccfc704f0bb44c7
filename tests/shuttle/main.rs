//! Runs the store, the driver and a node's storage under thousands of thread schedules. The
//! production code runs with shuttle's locks, atomics and threads (`src/core/types/sync.rs`). These
//! tests need `--cfg shuttle`; `.ci/test-with-shuttle` builds and runs them.
//!
//! Each schedule plays a few calls on few keys, among them all that threads can do to each other:
//! group commit, refused and repeated flights, ring changes, merges, the upkeep. Files are in
//! memory and the clock stands still, so a schedule plays the same again (`play`).

#![cfg(shuttle)]

mod clients;
mod node;
mod runner;
