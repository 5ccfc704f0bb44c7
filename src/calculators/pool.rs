//! A thread pool for long computations, with a progress bar and Ctrl-C handling.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use indicatif::ProgressDrawTarget;
use rayon::prelude::*;

use crate::command::{CommandError, Query, progress_bar};

/// The threads of one command.
pub struct Pool {
    command: &'static str,
    threads: rayon::ThreadPool,
    interrupt: Arc<AtomicBool>,
}

impl Pool {
    pub fn new(query: &Query, interrupt: Arc<AtomicBool>) -> Result<Pool, CommandError> {
        // With 0, rayon chooses the number of threads.
        let count = query.count("--threads", 1..=256)?.unwrap_or(0) as usize;
        let threads = rayon::ThreadPoolBuilder::new().num_threads(count).build();
        let threads =
            threads.map_err(|error| query.error(format!("cannot start threads: {error}"), "try --threads 1"))?;
        Ok(Pool { command: query.spec.name, threads, interrupt })
    }

    /// Returns the results of the parts `0..count`, in order. Ctrl-C is noticed between parts, so each should be short.
    pub fn map<T: Send>(
        &self,
        label: &str,
        count: usize,
        part: impl Fn(usize) -> T + Sync,
    ) -> Result<Vec<T>, CommandError> {
        let bar = progress_bar::new(count as u64, "{wide_bar} {msg}").with_message(label.to_owned());
        bar.set_draw_target(ProgressDrawTarget::hidden());
        let shown = OnceLock::new();

        let run = |index| {
            // One `None` makes rayon skip the remaining parts.
            self.check().ok()?;
            let result = part(index);
            if bar.elapsed() > BAR_DELAY {
                shown.get_or_init(|| bar.set_draw_target(progress_bar::target()));
            }
            bar.inc(1);
            Some(result)
        };
        let results: Option<_> = self.threads.install(|| (0..count).into_par_iter().with_max_len(1).map(run).collect());
        bar.finish_and_clear();

        // Ctrl-C may have cut a part short, so discard even a full result list.
        self.check()?;
        Ok(results.unwrap_or_default())
    }

    /// Returns an error after Ctrl-C.
    pub fn check(&self) -> Result<(), CommandError> {
        if self.interrupt.load(Ordering::Relaxed) {
            return Err(CommandError::Stopped { command: self.command, holds: String::new() });
        }
        Ok(())
    }
}

/// Shorter work shows no bar.
const BAR_DELAY: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calculators::testing::with_context;

    #[test]
    fn interrupt_stops_the_work() {
        with_context("compare --threads 1", |context| {
            let pool = &context.pool;
            let result = pool.map("", 2, |_| assert!(!pool.interrupt.swap(true, Ordering::Relaxed)));
            assert!(matches!(result, Err(CommandError::Stopped { command: "compare", .. })));
        });
    }
}
