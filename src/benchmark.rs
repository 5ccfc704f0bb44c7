//! `kvsim benchmark`: throughput and latency on this machine, by the wall clock.
//!
//! Each result row is one [`BenchWorkload`] on one [`Target`]: a simulated
//! [`Cluster`](kvsim_sim::cluster::Cluster) in memory, or the library's
//! [`KeyValueStore`](crate::KeyValueStore) with real threads and WAL files in a scratch directory.
//! Each row gets a new cluster with the same [`Settings`], except that the durable workloads always
//! fsync.
//!
//! Each workload first writes all keys and warms up caches and allocators. This setup is not
//! measured.
//!
//! Metrics:
//! - `ops` counts successful operations on one key. For `addnode` it counts the copies that move.
//! - The throughput is the mean of the whole measurement. Its spread comes from [`rounds`], and
//!   [`cpu_wait`] tells whether the machine was busy.
//! - The hit rate covers the replicas' caches, during both the warm-up and the measurement.
//! - A latency is the time between two responses, so it includes building the request and checking
//!   the response. The loop is closed: a thread sends its next request only after the previous
//!   response.
//! - Every read is verified. Writing workloads also read all keys back, except simulated `mixed`.
//! - Periodic fsyncs run during the measurement. The final fsync, when the store is closed, is not
//!   measured.
//!
//! Caveats: all nodes share one process, its cores and its disk. A killed process leaves its
//! scratch directory behind; the directory name contains the process id.
//!
//! Tests: `benchmark/tests.rs`; `tests/integration/cli/benchmark.rs` checks the formats,
//! `tests/integration/embedded/durability.rs` that counted writes reach the files.

pub mod cpu_wait;
mod dataset;
mod embedded;
mod flags;
mod report;
pub mod rounds;
mod simulated;
mod workers;

use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub use flags::{BenchWorkload, Flags, Format, Settings, Target};
use indicatif::ProgressBar;
use kvsim_sim::api::Error;
use tempfile::TempDir;

use crate::command::numbers::counted;
use crate::command::progress_bar;
use crate::command::render::TextStyle;
use crate::command::{CommandError, escape};
use dataset::Dataset;
use report::Row;
use workers::{Failures, Measurement};

/// Runs the workloads of `settings`. Writes the results to `results`, using `style` for text, and
/// problems to `notes`.
///
/// Returns true if every operation succeeded. Setting `stop` ends the run early, omits unfinished
/// workloads and returns false.
pub fn run(
    settings: &Settings,
    style: TextStyle,
    stop: &Arc<AtomicBool>,
    results: &mut dyn Write,
    notes: &mut dyn Write,
) -> Result<bool, CommandError> {
    let on_disk = settings.workloads.iter().any(|(target, _)| *target == Target::Library);
    let scratch = if on_disk { Some(scratch_directory(&settings.temporary)?) } else { None };

    if settings.format == Format::Text {
        print(results, &report::opening(settings, style))?;
    } else {
        // Keep the preamble out of machine-readable output.
        print(notes, &report::opening(settings, TextStyle::default()))?;
    }

    let scratch_path = match &scratch {
        Some(directory) => directory.path(),
        // Simulated workloads never use their directory.
        None => Path::new(""),
    };
    let rows = measure_all(settings, stop, scratch_path)?;

    let mut problems: Vec<String> = rows.iter().filter_map(failure).collect();
    if rows.len() < settings.workloads.len() {
        problems.push(format!(
            "Stopped after {} of {}.",
            rows.len(),
            counted(settings.workloads.len() as u64, "workload")
        ));
    }
    // Neither a busy machine nor a directory that is left behind fails the benchmark.
    let ok = problems.is_empty();
    problems.extend(cpu_wait::warning(rows.iter().map(|row| row.cpu_wait_share)));
    if let Some(scratch) = scratch
        && let Err(error) = scratch.close()
    {
        problems.push(format!("note: cannot remove the temporary directory: {error}"));
    }

    let report = match settings.format {
        Format::Text => report::text(&rows, style),
        Format::Json => report::json(&rows, ok),
        Format::Csv => report::csv(settings, &rows),
    };
    print(results, &report)?;
    for problem in problems {
        let _ = writeln!(notes, "{}", escape::escaped(problem.as_bytes()));
    }
    Ok(ok)
}

/// Runs the workloads in turn, each in its own directory under `scratch`. Returns the rows of those
/// that finished.
fn measure_all<'a>(
    settings: &'a Settings,
    stop: &Arc<AtomicBool>,
    scratch: &Path,
) -> Result<Vec<Row<'a>>, Error> {
    let mut rows = Vec::new();
    for &(target, workload) in &settings.workloads {
        let run = WorkloadRun::new(workload, settings, stop, scratch.join(workload.name()));
        let number = rows.len() + 1;
        let total = settings.workloads.len();
        run.progress.set_prefix(format!("{number}/{total} {}", target.name()));

        let measured = run.measure(target);
        // Check this before the result, because stopping mid-setup can itself cause an error.
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let measured = measured?;

        // The workload's store is closed, so its background threads cannot compete with the probe.
        let cpu_wait_share = cpu_wait::measure(settings.threads_for(target, workload));
        rows.push(Row { settings, target, workload, measured, cpu_wait_share });
    }
    Ok(rows)
}

/// Describes the failed operations of a row, if it has any.
fn failure(row: &Row<'_>) -> Option<String> {
    let Failures { count, first } = &row.measured.failures;
    let first = first.as_ref()?;
    let operations = counted(*count, "operation");
    Some(format!(
        "warning: {operations} failed in the {} `{}` workload (first error: {first})",
        row.target.name(),
        row.workload.name()
    ))
}

/// Writes and flushes `text`, ignoring a broken pipe.
fn print(out: &mut dyn Write, text: &[u8]) -> io::Result<()> {
    match out.write_all(text).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

/// The run of one workload.
struct WorkloadRun<'a> {
    workload: BenchWorkload,
    settings: &'a Settings,
    stop: &'a Arc<AtomicBool>,
    data: Dataset,
    /// Shown on a terminal only, and cleared when it is dropped.
    progress: ProgressBar,
    /// A directory for this workload alone. It does not exist yet.
    directory: PathBuf,
}

impl<'a> WorkloadRun<'a> {
    fn new(
        workload: BenchWorkload,
        settings: &'a Settings,
        stop: &'a Arc<AtomicBool>,
        directory: PathBuf,
    ) -> Self {
        let progress = progress_bar::new(BAR_STEPS, "{prefix} {msg:27} {wide_bar}");
        WorkloadRun { workload, settings, stop, data: Dataset::new(settings), progress, directory }
    }

    fn measure(&self, target: Target) -> Result<Measurement, Error> {
        let measured = match target {
            Target::Simulated => return simulated::measure(self),
            Target::Library if self.workload == BenchWorkload::Recovery => {
                embedded::measure_recovery(self)
            }
            Target::Library => embedded::measure(self),
        };
        // Free the space for the next workload. Leftovers are removed with the scratch directory.
        let _ = std::fs::remove_dir_all(&self.directory);
        measured
    }

    /// Calls `write` for each `batch` of keys, until all keys are loaded or the run is stopped.
    fn load(
        &self,
        batch: u64,
        mut write: impl FnMut(Range<u64>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let keys = u64::from(self.data.len());
        for first in (0..keys).step_by(batch as usize) {
            if self.is_stopped() {
                break;
            }
            let end = keys.min(first + batch);
            write(first..end)?;
            self.show_progress(end as f64 / keys as f64);
        }
        Ok(())
    }

    /// Resets the progress bar for a new phase.
    fn begin_phase(&self, phase: &str) {
        self.progress.set_message(format!("{}: {phase}", self.workload.name()));
        self.show_progress(0.0);
    }

    /// Shows the share of the phase that is complete.
    fn show_progress(&self, share: f64) {
        self.progress.set_position((share * BAR_STEPS as f64) as u64);
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// Creates `kvsim-benchmark-<pid>-..` in `temporary`. The directory is removed on drop.
fn scratch_directory(temporary: &Path) -> Result<TempDir, CommandError> {
    let name = format!("kvsim-benchmark-{}-", std::process::id());
    let created = tempfile::Builder::new().prefix(&name).tempdir_in(temporary);
    created.map_err(|error| {
        let problem = format!("cannot create a temporary directory ({error})");
        CommandError::file(
            &escape::path(temporary),
            &problem,
            "nothing was measured",
            "set `TMPDIR` to another directory",
        )
    })
}

/// The resolution of the progress bar.
const BAR_STEPS: u64 = 1_000;

#[cfg(test)]
mod tests;
