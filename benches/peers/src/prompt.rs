//! The prompt on a data directory, beside the library with as many keys.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use kvsim_core::KeyValueStore;

use crate::data::{VALUE_BYTES, text_pair};
use crate::library::Work;
use crate::table::{Plan, median, print_head, print_row};

/// The seconds of one round.
struct Times {
    load: f64,
    open: f64,
    check: f64,
    join: f64,
    /// The peak memory of both sessions, in MB; `None` except on Linux.
    peak: Option<f64>,
    library_load: f64,
    library_open: f64,
}

pub fn compare(plan: &Plan, program: &Path) -> Result<()> {
    let place = tempfile::tempdir()?;
    let mut file = BufWriter::new(File::create(place.path().join("pairs.tsv"))?);
    for (key, value) in (0..plan.keys).map(text_pair) {
        writeln!(file, "{key}\t{value}")?;
    }
    file.flush()?;
    let rounds = plan.repeat(|| measure(program, place.path(), plan.keys))?;

    print_head(
        plan,
        &format!("The prompt, {} keys of {VALUE_BYTES} bytes, three nodes; seconds", plan.keys),
    );
    let of = |time: fn(&Times) -> f64| median(rounds.iter().map(time));
    print_row("`load`", of(|times| times.load), "the library", of(|times| times.library_load));
    print_row(
        "opening again",
        of(|times| times.open),
        "the library",
        of(|times| times.library_open),
    );
    println!("| `check` | {:.1} | | | |", of(|times| times.check));
    println!("| `addnode` | {:.1} | | | |", of(|times| times.join));
    if let Some(peak) = rounds.iter().filter_map(|times| times.peak).reduce(f64::max) {
        println!("| peak memory, MB | {peak:.0} | | | |");
    }
    Ok(())
}

fn measure(program: &Path, place: &Path, keys: u64) -> Result<Times> {
    let (mut session, _) = Session::open(program, place)?;
    let load = session.time("load pairs.tsv")?;
    let first_peak = session.end()?;

    let (mut session, open) = Session::open(program, place)?;
    let check = session.time("check")?;
    let join = session.time("addnode node4")?;
    let peak = session.end()?.zip(first_peak).map(|(one, other)| one.max(other));
    fs::remove_dir_all(place.join("data"))?;

    let directory = tempfile::tempdir()?;
    let work = Work { keys, threads: 2 };
    let (_, puts, replayed) = work.load_and_open::<KeyValueStore>(directory.path())?;
    Ok(Times {
        load,
        open,
        check,
        join,
        peak,
        library_load: keys as f64 / puts,
        library_open: keys as f64 / replayed,
    })
}

/// A running `kvsim` that takes its commands from a pipe.
struct Session {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl Session {
    /// Returns the session, and the seconds until its first answer.
    fn open(program: &Path, place: &Path) -> Result<(Session, f64)> {
        let started = Instant::now();
        let mut command = Command::new(program);
        command.args(["--data-dir", "data", "--trust", "--bail"]).current_dir(place);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let answers = BufReader::new(child.stdout.take().context("no pipe")?);
        let mut session = Session { child, answers };
        session.time("")?;
        Ok((session, started.elapsed().as_secs_f64()))
    }

    /// Returns the seconds that a command takes. The answer to `clock` marks its end.
    fn time(&mut self, command: &str) -> Result<f64> {
        let started = Instant::now();
        writeln!(self.child.stdin.as_ref().context("no pipe")?, "{command}\nclock")?;
        let mut line = String::new();
        while !line.contains("event hash") {
            line.clear();
            ensure!(self.answers.read_line(&mut line)? > 0, "'{command}' has failed");
        }
        Ok(started.elapsed().as_secs_f64())
    }

    /// Ends the session, and returns its peak memory in MB.
    fn end(mut self) -> Result<Option<f64>> {
        let status =
            fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap_or_default();
        let peak = status.lines().find_map(|line| {
            line.strip_prefix("VmHWM:")?.trim_end_matches("kB").trim().parse::<f64>().ok()
        });
        // This closes the pipe first.
        ensure!(self.child.wait()?.success(), "the session has failed");
        Ok(peak.map(|kibibytes| kibibytes * 1_024.0 / 1e6))
    }
}
