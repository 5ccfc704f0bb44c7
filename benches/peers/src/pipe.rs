//! Puts that are piped into the prompt, beside as many that are piped into `sqlite3`.
//!
//! Each time is that of the whole process, on a new directory. A second process then shows that all pairs are stored.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::data::{VALUE_BYTES, text_pair};
use crate::programs::{not_started, output_of};
use crate::table::{Plan, median, print_head, print_row, rate};

/// Each statement is a transaction. As with kvsim's default policy, it survives the process but is not synced at once.
const SQLITE_SETUP: &str = "PRAGMA journal_mode = WAL;
PRAGMA synchronous = NORMAL;
CREATE TABLE data (key TEXT PRIMARY KEY, value TEXT) WITHOUT ROWID;
";

pub fn compare(plan: &Plan, program: &Path) -> Result<()> {
    let mut pairs = Vec::from_iter((0..plan.keys).map(text_pair));
    let puts = String::from_iter(pairs.iter().map(|(key, value)| format!("put {key} {value}\n")));
    let mut statements = SQLITE_SETUP.to_owned();
    statements.extend(pairs.iter().map(|(key, value)| format!("REPLACE INTO data VALUES ('{key}', '{value}');\n")));
    pairs.sort();

    let rounds = plan.repeat(|| Ok([measure_kvsim(program, &puts, &pairs)?, measure_sqlite(&statements, &pairs)?]))?;

    print_head(plan, &format!("{} commands from a pipe, values of {VALUE_BYTES} bytes; puts per second", plan.keys));
    let of = |store: usize| median(rounds.iter().map(|round| round[store]));
    print_row("put into a data directory", of(0), "sqlite3", of(1));
    Ok(())
}

/// Three nodes, so every key is in three logs.
fn measure_kvsim(program: &Path, puts: &str, pairs: &[(String, String)]) -> Result<f64> {
    let place = tempfile::tempdir()?;
    let kvsim = || {
        let mut command = Command::new(program);
        command.args(["--data-dir", "data", "--trust", "--bail"]).current_dir(&place);
        command
    };

    let started = Instant::now();
    pipe_into(&mut kvsim(), puts)?;
    let puts_per_second = rate(pairs.len() as u64, started);

    output_of(kvsim().args(["-c", "dump pairs.tsv"]))?;
    ensure!(has_exactly(&fs::read_to_string(place.path().join("pairs.tsv"))?, pairs), "kvsim has other pairs");
    Ok(puts_per_second)
}

fn measure_sqlite(statements: &str, pairs: &[(String, String)]) -> Result<f64> {
    let place = tempfile::tempdir()?;
    let sqlite = || {
        let mut command = Command::new("sqlite3");
        command.args(["-bail", "-tabs", "-noheader", "data.db"]).current_dir(&place);
        command
    };

    let started = Instant::now();
    pipe_into(&mut sqlite(), statements)?;
    let puts_per_second = rate(pairs.len() as u64, started);

    ensure!(output_of(sqlite().arg("PRAGMA journal_mode"))?.trim() == "wal", "sqlite3 has used no write-ahead log");
    ensure!(has_exactly(&output_of(sqlite().arg("SELECT * FROM data"))?, pairs), "sqlite3 has other pairs");
    Ok(puts_per_second)
}

/// Runs a program to its end, and throws away what it prints.
fn pipe_into(command: &mut Command, input: &str) -> Result<()> {
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::inherit());
    let mut child = command.spawn().with_context(|| not_started(command))?;
    let written = child.stdin.take().context("no pipe")?.write_all(input.as_bytes());
    // A program that fails closes the pipe, so its status comes first.
    ensure!(child.wait()?.success(), "{command:?} has failed");
    Ok(written?)
}

/// Returns true if the lines of `dump`, each a key, a tab and a value, are the sorted `pairs` in any order.
fn has_exactly(dump: &str, pairs: &[(String, String)]) -> bool {
    let mut found = Vec::from_iter(dump.lines().map(|line| line.split_once('\t')));
    found.sort_unstable();
    found.into_iter().eq(pairs.iter().map(|(key, value)| Some((key.as_str(), value.as_str()))))
}
