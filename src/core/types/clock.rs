//! The system clocks and the boot id, for the embedded store and node processes. Protocol and
//! storage code takes time as an argument instead.
//!
//! Tests: `types/clock/time/tests.rs`, and the tests in `types/clock/boot_id.rs`.

pub mod boot_id;
pub mod time;
