//! Compares kvsim with its peers, and prints the tables of `kvsim guide speed`.
//!
//! `cargo run --release --manifest-path benches/peers/Cargo.toml [TABLE [KEYS [ROUNDS]]]`
//!
//! The table `etcd` needs that program. The program `kvsim` is built, unless `KVSIM` names one.

#![expect(clippy::disallowed_methods, reason = "a benchmark needs the clock")]

mod data;
mod library;
mod parts;
mod prompt;
mod servers;
mod stores;
mod table;

use std::env;
use std::path::{self, Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use library::HOT_KEYS;
use table::Plan;

const TABLES: [&str; 4] = ["prompt", "library", "parts", "etcd"];

fn main() -> Result<()> {
    let wanted = env::args().nth(1).unwrap_or("all".to_owned());
    ensure!(wanted == "all" || TABLES.contains(&&*wanted), "TABLE must be all, or one of {}", TABLES.join(", "));
    let number = |nth, name, default| match env::args().nth(nth) {
        Some(text) => text.parse::<u64>().with_context(|| format!("{name} must be a whole number, such as {default}")),
        None => Ok(default),
    };
    let plan = Plan { keys: number(2, "KEYS", 1_000_000)?, rounds: number(3, "ROUNDS", 3)? };
    ensure!(plan.keys >= HOT_KEYS && plan.rounds > 0, "KEYS must be at least {HOT_KEYS}, and ROUNDS at least 1");

    for table in TABLES.into_iter().filter(|table| wanted == "all" || wanted == *table) {
        match table {
            "prompt" => prompt::compare(&plan, &program()?),
            "library" => library::compare(&plan),
            "parts" => parts::compare(&plan),
            _ => servers::compare_with_etcd(&plan, &program()?),
        }?;
    }
    Ok(())
}

/// Returns the path of the program `kvsim`.
fn program() -> Result<PathBuf> {
    if let Some(given) = env::var_os("KVSIM") {
        return Ok(path::absolute(given)?);
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut build = Command::new(env!("CARGO"));
    build.args(["build", "--quiet", "--release", "--target-dir", "target"]).current_dir(&root);
    eprintln!("building kvsim");
    ensure!(build.status()?.success(), "kvsim does not build");
    Ok(root.join("target/release/kvsim"))
}
