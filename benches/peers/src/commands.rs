//! The basic commands through every way in, with sqlite3 beside the pipe and the shell. Everything
//! has its default settings, so every write is on disk before its answer.
//!
//! If an earlier build of kvsim is given, it takes its turn in each round, and a second table shows
//! the gain over it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use kvsim_core::KeyValueStore;

use crate::data::{VALUE_BYTES, text_pair, write_pairs};
use crate::programs::output_of;
use crate::session::{EndMark, Session};
use crate::table::{Plan, median};

const ROWS: [&str; 9] =
    ["put", "get", "del", "show", "stats", "addnode", "load", "load --overwrite", "dump"];
const COLUMNS: [&str; 6] = ["pipe", "sqlite3", "shell", "sqlite3", "HTTP", "library"];
/// The columns that run the program `kvsim`.
const PROGRAM_COLUMNS: [usize; 3] = [0, 2, 4];
const FEW_KEYS: u64 = 1_000;
const FEW_KEYS_ROUNDS: u64 = 9;
/// How often `put`, `get` and `del` run: in one process, and as a process each.
const REPEATS: u64 = 500;
const CALLS: u64 = 3;

const SQL_TABLE: &str = "CREATE TABLE kv (key TEXT PRIMARY KEY, value TEXT) WITHOUT ROWID;";
const SQL_LOAD: &str = ".mode tabs\n.import pairs.tsv kv";
const SQL_DUMP: &str = ".mode tabs\n.once dump.tsv\nSELECT * FROM kv;";
const SQL_MARK: EndMark = EndMark { command: "SELECT 'the end';", answer: "the end" };

/// The seconds of each command that a way in has.
type Times = BTreeMap<&'static str, f64>;

pub fn compare(plan: &Plan, program: &Path, earlier: Option<&Path>) -> Result<()> {
    // The short times vary much, and their rounds cost little.
    let few = Plan { keys: FEW_KEYS, rounds: plan.rounds.max(FEW_KEYS_ROUNDS) };
    compare_with(&few, program, earlier)?;
    compare_with(plan, program, earlier)
}

fn compare_with(plan: &Plan, program: &Path, earlier: Option<&Path>) -> Result<()> {
    let Plan { keys, rounds } = *plan;
    let source = tempfile::tempdir()?;
    let pairs = source.path().join("pairs.tsv");
    write_pairs(&pairs, keys)?;

    let ways: [fn(&Trial) -> Result<Times>; COLUMNS.len()] =
        [pipe, sqlite_pipe, shell, sqlite_shell, http, library];
    let measure = |column: usize, program| {
        let place = tempfile::tempdir()?;
        fs::hard_link(&pairs, place.path().join("pairs.tsv"))?;
        ways[column](&Trial { program, place: place.path(), keys })
    };
    let mut now: [Vec<Times>; COLUMNS.len()] = Default::default();
    let mut before: [Vec<Times>; COLUMNS.len()] = Default::default();
    plan.repeat(|| {
        for column in 0..COLUMNS.len() {
            now[column].push(measure(column, program)?);
            if let Some(earlier) = earlier
                && PROGRAM_COLUMNS.contains(&column)
            {
                before[column].push(measure(column, earlier)?);
            }
        }
        Ok(())
    })?;

    println!(
        "\nCommands, {keys} keys of {VALUE_BYTES} bytes; milliseconds; medians of {rounds} rounds\n"
    );
    let all: Vec<usize> = (0..COLUMNS.len()).collect();
    print_table(&all, |row, column| seconds(&now[column], row).map(milliseconds));
    if earlier.is_some() {
        println!("\nThe earlier build's milliseconds, and how many times faster this one is\n");
        print_table(&PROGRAM_COLUMNS, |row, column| {
            let (before, now) = (seconds(&before[column], row)?, seconds(&now[column], row)?);
            Some(format!("{} ({:.1})", milliseconds(before), before / now))
        });
    }
    Ok(())
}

/// Returns the median time of a command, if the way in has it.
fn seconds(rounds: &[Times], row: &str) -> Option<f64> {
    rounds[0].get(row)?;
    Some(median(rounds.iter().map(|round| round[row])))
}

fn print_table(columns: &[usize], cell: impl Fn(&str, usize) -> Option<String>) {
    let names: Vec<&str> = columns.iter().map(|column| COLUMNS[*column]).collect();
    println!("| | {} |\n|---|{}", names.join(" | "), "--:|".repeat(columns.len()));
    for row in ROWS {
        let cells: Vec<String> =
            columns.iter().map(|column| cell(row, *column).unwrap_or_default()).collect();
        println!("| `{row}` | {} |", cells.join(" | "));
    }
}

/// Formats a time with at least two significant digits.
fn milliseconds(seconds: f64) -> String {
    let millis = seconds * 1e3;
    let decimals = (1.0 - millis.log10().floor()).clamp(0.0, 5.0) as usize;
    format!("{millis:.decimals$}")
}

/// One way in, in one round.
struct Trial<'a> {
    program: &'a Path,
    /// An empty directory, except for `pairs.tsv`.
    place: &'a Path,
    keys: u64,
}

impl Trial<'_> {
    /// Returns distinct pairs from all over the file.
    fn sample(&self, count: u64) -> impl Iterator<Item = (String, String)> {
        (0..count).map(move |nth| text_pair(nth * self.keys / count))
    }

    /// Returns the mean seconds of a command in a session.
    fn repeat(&self, session: &mut Session, line: impl Fn(&str, &str) -> String) -> Result<f64> {
        let lines: Vec<_> = self.sample(REPEATS).map(|(key, value)| line(&key, &value)).collect();
        Ok(session.time(&lines.join("\n"))? / REPEATS as f64)
    }

    /// Runs a program to its end, and returns the seconds that it took.
    fn call(&self, program: &Path, arguments: &[&str]) -> Result<f64> {
        timed(|| output_of(Command::new(program).args(arguments).current_dir(self.place)))
    }

    /// Returns the median seconds of several calls.
    fn calls(&self, call: impl Fn(&str, &str) -> Result<f64>) -> Result<f64> {
        let times = self.sample(CALLS).map(|(key, value)| call(&key, &value));
        Ok(median(times.collect::<Result<Vec<_>>>()?.into_iter()))
    }

    fn check_dump(&self) -> Result<()> {
        let lines = fs::read_to_string(self.place.join("dump.tsv"))?;
        let rows = lines.lines().filter(|line| line.contains('\t')).count() as u64;
        ensure!(rows == self.keys, "the dump has {rows} of {} keys", self.keys);
        Ok(())
    }
}

fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    let started = Instant::now();
    work()?;
    Ok(started.elapsed().as_secs_f64())
}

fn pipe(trial: &Trial) -> Result<Times> {
    prompt(trial, &["--data-dir", "data"])
}

/// The prompt sends each command to three `kvsim node` processes.
fn http(trial: &Trial) -> Result<Times> {
    prompt(trial, &["--engine", "kvsim"])
}

fn prompt(trial: &Trial, flags: &[&str]) -> Result<Times> {
    let (mut session, _) = Session::kvsim(trial.program, trial.place, flags)?;
    let times = Times::from([
        ("load", session.time("load pairs.tsv")?),
        ("dump", session.time("dump dump.tsv")?),
        ("get", trial.repeat(&mut session, |key, _| format!("get {key}"))?),
        ("put", trial.repeat(&mut session, |key, value| format!("put {key} x{value}"))?),
        ("show", session.time("show")?),
        ("stats", session.time("stats")?),
        ("load --overwrite", session.time("load pairs.tsv --overwrite")?),
        ("addnode", session.time("addnode node4")?),
        ("del", trial.repeat(&mut session, |key, _| format!("del {key}"))?),
    ]);
    session.end()?;
    trial.check_dump()?;
    Ok(times)
}

fn shell(trial: &Trial) -> Result<Times> {
    let kvsim = |words: &[&str]| trial.call(trial.program, &[words, &["--data-dir=data"]].concat());
    let times = Times::from([
        ("load", kvsim(&["load", "pairs.tsv"])?),
        ("dump", kvsim(&["dump", "dump.tsv"])?),
        ("get", trial.calls(|key, _| kvsim(&["get", key]))?),
        ("put", trial.calls(|key, value| kvsim(&["put", key, &format!("x{value}")]))?),
        ("del", trial.calls(|key, _| kvsim(&["del", key]))?),
    ]);
    trial.check_dump()?;
    Ok(times)
}

fn sql_get(key: &str, _: &str) -> String {
    format!("SELECT value FROM kv WHERE key = '{key}';")
}

fn sql_put(key: &str, value: &str) -> String {
    format!("REPLACE INTO kv VALUES ('{key}', 'x{value}');")
}

fn sql_del(key: &str, _: &str) -> String {
    format!("DELETE FROM kv WHERE key = '{key}';")
}

fn sqlite_pipe(trial: &Trial) -> Result<Times> {
    let mut command = Command::new("sqlite3");
    command.args(["-bail", "data.db"]).current_dir(trial.place);
    let (mut session, _) = Session::start(&mut command, SQL_MARK)?;
    session.time(SQL_TABLE)?;
    let times = Times::from([
        ("load", session.time(SQL_LOAD)?),
        ("dump", session.time(SQL_DUMP)?),
        ("get", trial.repeat(&mut session, sql_get)?),
        ("put", trial.repeat(&mut session, sql_put)?),
        ("show", session.time("SELECT count(*) FROM kv;")?),
        ("del", trial.repeat(&mut session, sql_del)?),
    ]);
    session.end()?;
    trial.check_dump()?;
    Ok(times)
}

fn sqlite_shell(trial: &Trial) -> Result<Times> {
    let sqlite = |script: &str| {
        let arguments: Vec<&str> = ["-bail", "data.db"].into_iter().chain(script.lines()).collect();
        trial.call(Path::new("sqlite3"), &arguments)
    };
    sqlite(SQL_TABLE)?;
    let times = Times::from([
        ("load", sqlite(SQL_LOAD)?),
        ("dump", sqlite(SQL_DUMP)?),
        ("get", trial.calls(|key, value| sqlite(&sql_get(key, value)))?),
        ("put", trial.calls(|key, value| sqlite(&sql_put(key, value)))?),
        ("del", trial.calls(|key, value| sqlite(&sql_del(key, value)))?),
    ]);
    trial.check_dump()?;
    Ok(times)
}

fn library(trial: &Trial) -> Result<Times> {
    let builder = KeyValueStore::builder().directory(trial.place.join("data"));
    let store = builder.servers(["node1", "node2", "node3"]).build()?;
    let sample: Vec<_> = trial.sample(REPEATS).collect();
    let each = |work: &dyn Fn(&str, &str) -> Result<()>| -> Result<f64> {
        let all = timed(|| sample.iter().try_for_each(|(key, value)| work(key, value)))?;
        Ok(all / REPEATS as f64)
    };

    let load = || {
        let text = fs::read_to_string(trial.place.join("pairs.tsv"))?;
        Ok(store.set_many(text.lines().filter_map(|line| line.split_once('\t')))?)
    };
    let dump = || {
        let mut file = BufWriter::new(File::create(trial.place.join("dump.tsv"))?);
        for pair in store.iter() {
            let (key, value) = pair?;
            file.write_all(&[&key[..], b"\t", &value[..], b"\n"].concat())?;
        }
        Ok(file.into_inner()?.sync_all()?)
    };
    let times = Times::from([
        ("load", timed(load)?),
        ("dump", timed(dump)?),
        ("get", each(&|key, _| Ok(store.get(key).map(drop)?))?),
        ("put", each(&|key, value| Ok(store.set(key, value)?))?),
        ("stats", timed(|| Ok(store.stats()))?),
        ("addnode", timed(|| Ok(store.add_server("node4")?))?),
        ("del", each(&|key, _| Ok(store.remove(key).map(drop)?))?),
    ]);
    trial.check_dump()?;
    Ok(times)
}
