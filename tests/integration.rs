//! The tests that use kvsim from outside, as one program: each further program takes seconds to compile and link.
//!
//! `cargo test --test integration cli::scripts` runs one module. `Cargo.toml` lists the few tests that need a program
//! of their own.

#[cfg(feature = "cli")]
#[expect(dead_code, reason = "`tests/simulate.rs` uses the rest")]
mod campaign;
mod cities;
mod cli;
mod cluster;
mod conformance;
mod embedded;
mod engines;
#[path = "fuzzing/smoke.rs"]
mod fuzz_smoke;
#[cfg(feature = "cli")]
pub mod fuzzing;
mod processes;
#[cfg(feature = "cli")]
mod watcher;
