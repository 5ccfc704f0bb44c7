//! What must hold of any bytes, whoever makes them: proptest in `tests/fuzzing/smoke.rs`, libFuzzer in `tests/fuzz`,
//! `tests/stress/parsers.rs` where it is counted. Each `judge` panics where it does not hold.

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
#[path = "fuzzing/scripts.rs"]
pub mod scripts;
#[path = "fuzzing/sessions.rs"]
pub mod sessions;
#[path = "fuzzing/supply.rs"]
mod supply;
