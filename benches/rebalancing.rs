//! The cost of `fill 10000; addnode x` by the number of nodes. Prints the table of `guide speed`.
//!
//! `cargo bench --profile release --bench rebalancing`. A simulation has one thread, and times are
//! wall-clock.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a bench is timed, and ends where it cannot go on"
)]

use std::process::Command;
use std::time::Instant;

fn main() {
    println!("| nodes | start | and `fill` | and `addnode` |\n|--:|--:|--:|--:|");
    for nodes in ["10", "100", "300", "1000"] {
        let [start, fill, join] =
            ["clock", "fill 10000", "fill 10000; addnode x"].map(|line| median(nodes, line));
        println!("| {nodes} | {start:.2} | {fill:.2} | {join:.2} |");
    }
}

/// Returns the median seconds of three sessions.
fn median(nodes: &str, commands: &str) -> f64 {
    let mut seconds = [(); 3].map(|()| {
        let began = Instant::now();
        let output = Command::new(env!("CARGO_BIN_EXE_kvsim"))
            .args(["--nodes", nodes, "-c", commands])
            .output();
        assert!(output.unwrap().status.success(), "{commands}");
        began.elapsed().as_secs_f64()
    });
    seconds.sort_by(f64::total_cmp);
    seconds[1]
}
