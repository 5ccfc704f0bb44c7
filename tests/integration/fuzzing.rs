//! Properties that must hold for any input. Each `judge` panics if its property does not hold.
//!
//! `tests/integration/fuzzing/smoke.rs` generates a few inputs with proptest, and `tests/stress/parsers.rs` generates many.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what fails here fails the test")]

// Other programs include this file by its path. Rust would then look for its modules beside it.
#[path = "fuzzing/frames.rs"]
mod frames;
#[path = "fuzzing/grammar.rs"]
pub mod grammar;
#[path = "fuzzing/log_records.rs"]
pub mod log_records;
#[path = "fuzzing/messages.rs"]
pub mod messages;
#[path = "fuzzing/progress.rs"]
pub mod progress;
#[path = "fuzzing/scripts.rs"]
pub mod scripts;
#[path = "fuzzing/sessions.rs"]
pub mod sessions;
#[path = "fuzzing/supply.rs"]
mod supply;
