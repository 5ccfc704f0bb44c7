//! The machine's clocks and its boot id, for the runtimes: the embedded store, node processes and servers.

pub mod boot_id;
pub mod time;
