//! `kvsim benchmark`: throughput and latency on this machine, by the wall clock.
//!
//! Each [`Workload`] gives one result. Most run real threads on a new [`KeyValueStore`](crate::KeyValueStore) with real
//! log files. The store is in a scratch directory, and holds every key before anything is measured. A twentieth of the
//! operations runs first, unmeasured, to warm caches and allocators. `simulated` measures in-memory
//! [`Cluster`](crate::cluster::Cluster)s instead.
//!
//! The figures:
//! - `ops` counts successful operations on one key. A batch of 64 counts as 64.
//! - A latency is the time from one answer to the next, so it includes making the request and checking the answer. The
//!   loop is closed: a thread sends its next request when it has its answer.
//! - Every value that is read is compared with the written one. After a workload that writes, every key is read back.
//! - Interval syncs run beside the measured work. The last sync, when the store is closed, is not measured.
//!
//! Caveats: all nodes share one process, its cores and its disk. Cold reads miss kvsim's cache, but not the operating
//! system's. A killed process leaves its scratch directory behind; the name has the number of the process.
//!
//! Tests: `bench/tests.rs`; `tests/bench_output.rs` checks the formats, `tests/bench_acknowledged.rs` that counted writes
//! reach the files.

mod dataset;
mod embedded;
mod flags;
mod report;
mod simulated;
mod workers;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

pub use flags::{Flags, Format, Settings, Workload};
use indicatif::{ProgressBar, ProgressStyle};
use tempfile::TempDir;

use crate::command::escape;
use crate::command::render::json;
use crate::error::Error;
use dataset::Dataset;
use report::Row;
use workers::{Failures, Measurement};

/// An error that ends a benchmark early. The scratch directory is still removed.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// There is no place for the log files.
    #[error("no scratch directory can be made in {directory}: {source}; TMPDIR names another place")]
    Scratch {
        /// The directory, escaped.
        directory: String,
        /// The error of the operating system.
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
    /// Returns the error as a line of JSON.
    pub fn json(&self) -> Vec<u8> {
        let code = if let BenchError::Store(error) = self { Some(error.code()) } else { None };
        json::failure(Some("benchmark"), code, &self.to_string(), None)
    }
}

/// Runs the workloads of `settings`. Writes each result to `results` when it is ready (JSON comes at the end), and all other
/// lines to `notes`.
///
/// Returns true if every operation succeeded. Setting `stop` ends the run within milliseconds; then unfinished workloads are
/// left out, and the result is false.
pub fn run(
    settings: &Settings,
    stop: &AtomicBool,
    results: &mut dyn Write,
    notes: &mut dyn Write,
) -> Result<bool, BenchError> {
    let mut benchmark = Benchmark { settings, stop, results, notes, ok: true };
    match benchmark.run() {
        Err(BenchError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(benchmark.ok),
        result => result.map(|()| benchmark.ok),
    }
}

/// A running benchmark.
struct Benchmark<'a> {
    settings: &'a Settings,
    stop: &'a AtomicBool,
    results: &'a mut dyn Write,
    notes: &'a mut dyn Write,
    /// True while nothing has failed.
    ok: bool,
}

impl Benchmark<'_> {
    fn run(&mut self) -> Result<(), BenchError> {
        let Benchmark { settings, stop, .. } = *self;
        let on_disk = settings.workloads.iter().any(|workload| *workload != Workload::Simulated);
        let scratch = on_disk.then(|| scratch_directory(&settings.temporary)).transpose()?;
        let opening = report::opening(settings, scratch.as_ref().map(TempDir::path));
        match settings.format {
            Format::Text => self.emit(&opening)?,
            Format::Json | Format::Csv => self.notes.write_all(opening.as_bytes())?,
        }
        if settings.format == Format::Csv {
            self.emit(&report::csv_head(settings))?;
        }
        let (data, mut rows) = (Dataset::new(settings), Vec::new());
        for &workload in &settings.workloads {
            let directory = scratch.as_ref().map_or_else(PathBuf::new, |scratch| scratch.path().join(workload.name()));
            let measured = WorkloadRun::new(workload, settings, stop, &data, directory).measure()?;
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let row = Row { settings, workload, measured: &measured };
            match settings.format {
                Format::Text => self.emit(&row.text())?,
                Format::Csv => self.emit(&row.csv())?,
                Format::Json => {}
            }
            rows.push(row.fields());
            if let Failures { count, first: Some(first) } = &measured.failures {
                self.ok = false;
                self.note(&format!("{}: {count} operations failed, the first with: {first}", workload.name()));
            }
        }
        if let Some(Err(error)) = scratch.map(TempDir::close) {
            self.note(&format!("note: the scratch directory cannot be removed: {error}"));
        }
        if stop.load(Ordering::Relaxed) {
            self.ok = false;
            let (done, all) = (rows.len(), settings.workloads.len());
            self.note(&format!("stopped with {done} of {all} results; the scratch directory is removed"));
        }
        if settings.format == Format::Json {
            self.emit(&format!("{}\n", serde_json::json!({ "command": "benchmark", "ok": self.ok, "results": rows })))?;
        }
        Ok(())
    }

    /// Writes a result and flushes it, so that it is seen at once.
    fn emit(&mut self, text: &str) -> io::Result<()> {
        self.results.write_all(text.as_bytes())?;
        self.results.flush()
    }

    /// Writes a line beside the results. The benchmark goes on if that fails.
    fn note(&mut self, line: &str) {
        let _ = writeln!(self.notes, "{}", escape::escaped(line.as_bytes()));
    }
}

/// The run of one workload.
struct WorkloadRun<'a> {
    workload: Workload,
    settings: &'a Settings,
    stop: &'a AtomicBool,
    data: &'a Dataset,
    /// Shown on a terminal only, and cleared when it is dropped.
    progress: ProgressBar,
    /// A directory for this workload alone. It does not exist yet.
    directory: PathBuf,
}

impl<'a> WorkloadRun<'a> {
    fn new(
        workload: Workload,
        settings: &'a Settings,
        stop: &'a AtomicBool,
        data: &'a Dataset,
        directory: PathBuf,
    ) -> Self {
        let style = ProgressStyle::with_template("{msg:32} {bar:30} {percent:>3} %");
        let progress = ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
        WorkloadRun { workload, settings, stop, data, progress, directory }
    }

    fn measure(self) -> Result<Measurement, Error> {
        let measured = match self.workload {
            Workload::Simulated => simulated::measure(&self),
            Workload::Recovery => embedded::measure_recovery(&self),
            _ => embedded::measure(&self),
        };
        // The next workload needs the space. If this fails, the files go with the scratch directory.
        let _ = std::fs::remove_dir_all(&self.directory);
        measured
    }

    /// Shows that a phase of `total` steps begins.
    fn begin(&self, phase: &str, total: u64) {
        self.progress.set_length(total);
        self.progress.set_position(0);
        self.progress.set_message(format!("{}: {phase}", self.workload.name()));
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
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
