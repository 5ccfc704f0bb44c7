//! The tests that use kvsim from outside, as one program: each further program takes seconds to
//! compile and link.
//!
//! `cargo test --test integration cli::scripts` runs one module. `Cargo.toml` lists the few tests
//! that need a program of their own.

mod cities;
mod cli;
mod cluster;
mod conformance;
mod embedded;
mod engines;
mod experiments;
mod fuzzing;
mod histories;
mod processes;
mod skipped;

// Cargo builds an example either as a program or as a test. `cli::simulate` needs the program, so
// its unit tests run here.
#[path = "../campaign/simulate"]
mod simulate {
    #[expect(dead_code, reason = "the program uses the rest")]
    mod campaign;
}
