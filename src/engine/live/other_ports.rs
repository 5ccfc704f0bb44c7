//! The advice for a user whose ports another user has taken first.

use std::net::{Ipv4Addr, TcpListener};

/// Returns a hint with the README's lines, on ports that are free.
pub(crate) fn cluster_hint() -> String {
    let [first, second, third] = free_ports();
    format!(
        "use other ports, as in `kvsim node {first} & kvsim node {second} & kvsim node {third} & \
         kvsim client --peers 127.0.0.1:{first},127.0.0.1:{second},127.0.0.1:{third}`"
    )
}

/// Returns three ports in a row, such as 8091 to 8093. Fixed ones would send a whole class to the
/// ports of its second student.
pub(crate) fn free_ports() -> [u16; 3] {
    let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    let row = |first: u16| [first, first + 1, first + 2];
    let mut rows = (FIRST..LAST).step_by(10).map(row);
    rows.find(|ports| ports.iter().all(is_free)).unwrap_or(row(FIRST))
}

const FIRST: u16 = 8_091;
/// `--engine` takes its ports from here on.
const LAST: u16 = 10_000;
