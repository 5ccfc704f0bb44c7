//! `kvsim benchmark`: throughput and latency on this machine, by the wall clock.
//!
//! Each [`Workload`] is one result. Those of the embedded [`KeyValueStore`](crate::KeyValueStore) run real threads on
//! real log files, in a scratch directory that is named, and removed however the run ends; each gets a new store,
//! which holds every key before anything is measured. A twentieth of the operations goes ahead of the measurement, so
//! that caches and allocators are warm. `simulated` counts the operations of in-memory [`Cluster`](crate::cluster)s
//! that a second of wall-clock time plays.
//!
//! What a figure means:
//! - `ops` counts operations on one key that succeeded; a batch of 64 is 64 of them.
//! - A latency is that of a call, a batch's call too. It runs from one answer to the next, so it holds what it takes to
//!   make the request and to check the answer. The loop is closed: a thread asks again when it has its answer.
//! - Every value that is read is compared with what was written. After a workload that writes, every key is read back.
//! - The interval's syncs run beside the measured work. The last sync, when the store is closed, is not measured.
//!
//! Caveats: all nodes share one process, its two or more cores and its disk. Cold reads miss kvsim's cache, not the
//! operating system's; what a recovery reads was written just before. A process that is killed leaves its scratch
//! directory behind; its name says which process.

mod dataset;
mod embedded;
mod flags;
mod progress;
mod recovery;
mod report;
mod simulated;
mod workers;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

pub use flags::{Flags, Format, Settings, Workload};
use tempfile::TempDir;

use crate::command::escape;
use crate::command::render::json;
use crate::error::Error;
use dataset::Dataset;
use progress::Progress;
use report::Row;
use workers::Measurement;

/// What ends a benchmark before its results do. The scratch directory is removed all the same.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// There is no place for the log files.
    #[error("no scratch directory can be made in {directory}: {source}; TMPDIR names another place")]
    Scratch {
        /// The directory, escaped.
        directory: String,
        /// What the system says.
        source: io::Error,
    },
    /// A store could not be opened or filled.
    #[error(transparent)]
    Store(#[from] Error),
    /// Results cannot be written.
    #[error("standard output cannot be written: {0}")]
    Output(#[from] io::Error),
}

impl BenchError {
    /// The error as a line of JSON.
    pub fn json(&self) -> Vec<u8> {
        let code = if let BenchError::Store(error) = self { Some(error.code()) } else { None };
        json::failure(Some("benchmark"), code, &self.to_string(), None)
    }
}

/// Runs the workloads of `settings` and writes each result to `results` as it is there (in JSON all at the end), the
/// rest to `notes`. True when every operation did what it should; false also when `stop` was set, which ends the run
/// within milliseconds and leaves what was not finished out.
pub fn run(
    settings: &Settings,
    stop: &AtomicBool,
    results: &mut dyn Write,
    notes: &mut dyn Write,
) -> Result<bool, BenchError> {
    let mut session = Benchmark { settings, stop, results, notes, rows: Vec::new(), ok: true };
    match session.run() {
        Err(BenchError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(session.ok),
        result => result.map(|()| session.ok),
    }
}

/// One run on its way.
struct Benchmark<'a> {
    settings: &'a Settings,
    stop: &'a AtomicBool,
    results: &'a mut dyn Write,
    notes: &'a mut dyn Write,
    rows: Vec<Row>,
    /// Whether nothing has failed so far.
    ok: bool,
}

impl Benchmark<'_> {
    fn run(&mut self) -> Result<(), BenchError> {
        let settings = self.settings;
        let on_disk = settings.workloads.iter().any(|workload| *workload != Workload::Simulated);
        let scratch = if on_disk { Some(scratch_directory(&settings.temporary)?) } else { None };
        self.open(scratch.as_ref())?;
        let data = Dataset::new(settings);
        for workload in &settings.workloads {
            let place = scratch.as_ref().map_or_else(PathBuf::new, |scratch| scratch.path().join(workload.name()));
            let measured = self.measure(*workload, &data, place)?;
            if self.stop.load(Ordering::Relaxed) {
                break;
            }
            self.conclude(*workload, &measured)?;
        }
        if let Some(Err(error)) = scratch.map(TempDir::close) {
            self.note(&format!("note: the scratch directory cannot be removed: {error}"));
        }
        Ok(self.close()?)
    }

    fn measure(&self, workload: Workload, data: &Dataset, place: PathBuf) -> Result<Measurement, BenchError> {
        let progress = Progress::new(workload.name());
        let run = WorkloadRun { settings: self.settings, stop: self.stop, data, progress: &progress, place };
        let measured = match workload {
            Workload::Simulated => simulated::measure(&run)?,
            Workload::Recovery => recovery::measure(&run)?,
            _ => embedded::measure(workload, &run)?,
        };
        run.clean();
        Ok(measured)
    }

    /// What is measured, and how.
    fn open(&mut self, scratch: Option<&TempDir>) -> io::Result<()> {
        let lines = report::opening(self.settings, scratch.map(TempDir::path));
        match self.settings.format {
            Format::Text => self.emit(&lines),
            Format::Json => self.notes.write_all(lines.as_bytes()),
            Format::Csv => {
                self.notes.write_all(lines.as_bytes())?;
                self.emit(&report::csv_head())
            }
        }
    }

    fn conclude(&mut self, workload: Workload, measured: &Measurement) -> io::Result<()> {
        let row = Row::new(self.settings, workload, measured);
        match self.settings.format {
            Format::Text => self.emit(&row.text())?,
            Format::Csv => self.emit(&row.csv())?,
            Format::Json => {}
        }
        self.rows.push(row);
        if let Some(first) = &measured.failures.first {
            self.ok = false;
            let failed = measured.failures.count;
            self.note(&format!("{}: {failed} operations failed, the first with: {first}", workload.name()));
        }
        Ok(())
    }

    fn close(&mut self) -> io::Result<()> {
        if self.stop.load(Ordering::Relaxed) {
            self.ok = false;
            let (done, all) = (self.rows.len(), self.settings.workloads.len());
            self.note(&format!("stopped with {done} of {all} results; the scratch directory is removed"));
        }
        if self.settings.format == Format::Json {
            let line = report::json(&self.rows, self.ok);
            self.results.write_all(&line)?;
            self.results.flush()?;
        }
        Ok(())
    }

    /// Flushed: a result is seen when it is there.
    fn emit(&mut self, text: &str) -> io::Result<()> {
        self.results.write_all(text.as_bytes())?;
        self.results.flush()
    }

    /// A line beside the results. That nobody reads it ends nothing.
    fn note(&mut self, line: &str) {
        let _ = writeln!(self.notes, "{}", escape::escaped(line.as_bytes()));
    }
}

/// One workload's surroundings.
struct WorkloadRun<'a> {
    settings: &'a Settings,
    stop: &'a AtomicBool,
    data: &'a Dataset,
    progress: &'a Progress,
    /// A directory of its own, not made yet.
    place: PathBuf,
}

impl WorkloadRun<'_> {
    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Gives the disk its space back before the next workload. What is left goes with the scratch directory.
    fn clean(&self) {
        let _ = std::fs::remove_dir_all(&self.place);
    }
}

/// Creates `kvsim-benchmark-<process>-..` in `temporary`. It is removed when it is dropped, on a panic too.
fn scratch_directory(temporary: &Path) -> Result<TempDir, BenchError> {
    let name = format!("kvsim-benchmark-{}-", std::process::id());
    let created = tempfile::Builder::new().prefix(&name).tempdir_in(temporary);
    created.map_err(|source| BenchError::Scratch { directory: escape::path(temporary), source })
}

#[cfg(test)]
mod tests;
