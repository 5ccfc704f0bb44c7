//! A running program that takes its commands from a pipe.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

/// A command whose answer takes no time, and a part of that answer.
pub struct EndMark {
    pub command: &'static str,
    pub answer: &'static str,
}

pub const KVSIM_MARK: EndMark = EndMark { command: "help exit", answer: "Ctrl-D" };

pub struct Session {
    child: Child,
    answers: BufReader<ChildStdout>,
    mark: EndMark,
}

impl Session {
    /// Starts `kvsim` with these flags in the directory `place`. Returns the session, and the
    /// seconds until its first answer.
    pub fn kvsim(program: &Path, place: &Path, flags: &[&str]) -> Result<(Session, f64)> {
        let mut command = Command::new(program);
        command.args(flags).args(["--trust", "--bail"]).current_dir(place);
        Session::start(&mut command, KVSIM_MARK)
    }

    /// Like [`Session::kvsim`], for any program. It must end at its first error.
    pub fn start(command: &mut Command, mark: EndMark) -> Result<(Session, f64)> {
        let started = Instant::now();
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| crate::programs::not_started(command))?;
        let answers = BufReader::new(child.stdout.take().context("no pipe")?);
        let mut session = Session { child, answers, mark };
        session.time("")?;
        Ok((session, started.elapsed().as_secs_f64()))
    }

    /// Returns the seconds that some lines take.
    pub fn time(&mut self, lines: &str) -> Result<f64> {
        let started = Instant::now();
        let mut input = self.child.stdin.as_ref().context("no pipe")?;
        let EndMark { command, answer } = self.mark;
        // The program stops reading while its own output waits in a full pipe.
        thread::scope(|scope| {
            scope.spawn(move || writeln!(input, "{lines}\n{command}"));
            let mut line = String::new();
            while !line.contains(answer) {
                line.clear();
                let first = lines.lines().next().unwrap_or_default();
                ensure!(self.answers.read_line(&mut line)? > 0, "'{first}' has failed");
            }
            Ok(started.elapsed().as_secs_f64())
        })
    }

    /// Ends the session, and returns its peak memory in MB; `None` except on Linux.
    pub fn end(mut self) -> Result<Option<f64>> {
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
