//! Compares kvsim with its peers, and prints the tables of `kvsim guide speed`.
//!
//! `cargo run --release --manifest-path benches/peers/Cargo.toml [TABLE [KEYS [ROUNDS]]]`
//!
//! The table `etcd` needs that program, and `commands` needs sqlite3. The program `kvsim` is built,
//! unless `KVSIM` names one. `KVSIM_BEFORE` may name an earlier build for `commands` to compare.

#![expect(clippy::disallowed_methods, reason = "a benchmark needs the clock")]

mod commands;
mod data;
mod durable;
mod library;
mod parts;
mod programs;
mod prompt;
mod servers;
mod session;
mod stores;
mod table;

use std::env;
use std::path::{self, Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use table::Plan;

/// The name of each table, and its default number of keys. The clients of `durable` and `etcd` run
/// for a fixed time instead.
const TABLES: [(&str, u64); 6] = [
    ("commands", 1_000_000),
    ("prompt", 300_000),
    ("library", 1_000_000),
    ("durable", 0),
    ("parts", 1_000_000),
    ("etcd", 0),
];
/// With fewer keys the start of a program or of a thread would take most of the time.
const MIN_KEYS: u64 = 10_000;

fn main() -> Result<()> {
    let wanted = env::args().nth(1).unwrap_or("all".to_owned());
    let names = TABLES.map(|(name, _)| name);
    ensure!(
        wanted == "all" || names.contains(&&*wanted),
        "TABLE must be all, or one of {}",
        names.join(", ")
    );
    let number = |nth, name, least| -> Result<Option<u64>> {
        let Some(text) = env::args().nth(nth) else { return Ok(None) };
        let number = text.parse().ok().filter(|number| *number >= least);
        number
            .map(Some)
            .with_context(|| format!("{name} must be a whole number, and at least {least}"))
    };
    let keys = number(2, "KEYS", MIN_KEYS)?;
    let rounds = number(3, "ROUNDS", 1)?.unwrap_or(3);
    let earlier = env::var_os("KVSIM_BEFORE").map(path::absolute).transpose()?;

    for (table, default_keys) in
        TABLES.into_iter().filter(|(table, _)| wanted == "all" || wanted == *table)
    {
        let plan = Plan { keys: keys.unwrap_or(default_keys), rounds };
        match table {
            "commands" => commands::compare(&plan, &program()?, earlier.as_deref()),
            "prompt" => prompt::compare(&plan, &program()?),
            "library" => library::compare(&plan),
            "durable" => durable::compare(&plan),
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
