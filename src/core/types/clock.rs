//! The machine's clocks and its boot id, for the runtimes: the embedded store and node processes. The modules below this
//! one take time as an argument.
//!
//! Tests: `types/clock/time/tests.rs`, and the tests in `types/clock/boot_id.rs`.

pub mod boot_id;
pub mod time;
