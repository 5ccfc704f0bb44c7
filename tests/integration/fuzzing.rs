//! Properties that must hold for any input. Each `judge` panics if its property does not hold.
//!
//! [`smoke`] generates the inputs with proptest. Set `PROPTEST_CASES` for more inputs, and
//! `PROPTEST_RNG_SEED` for others.

#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod frames;
mod grammar;
mod log_records;
mod messages;
mod model;
mod progress;
mod scripts;
mod sessions;
mod smoke;
mod supply;
