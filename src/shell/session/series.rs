//! Makes a long series of requests cheap: its answers are printed in batches, and the nodes' syncs are deferred.
//!
//! Virtual time races while a script sends request after request, so most of the real time would go into the nodes'
//! periodic syncs. The [timer](crate::shell::sync_timer) stands in for them.

use std::io;

use kvsim_core::storage::log::SyncPolicy;
use kvsim_core::types::Duration;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_sim::api::Error;
use kvsim_sim::cluster::Cluster;

use super::{LineContext, Session};
use crate::command::grammar::DataCommand;
use crate::command::{Command, ParsedCommand};
use crate::shell::simulated::SimSession;

/// The requests that a session has just run in a row.
#[derive(Default)]
pub(super) struct Series {
    requests: u64,
    /// Runs from the last call of [`Cluster::defer_syncs`] in this series.
    deferral: Option<MonotonicClock>,
}

impl Session {
    /// Continues the series with `command`, or ends it. `None` is a wrong command, or the end of a script.
    pub(super) fn prepare_for(&mut self, command: Option<&ParsedCommand>, context: LineContext) -> io::Result<()> {
        // A real cluster may take seconds for a request.
        let is_own = self.lesson.is_none() && self.subject.simulated().is_some();
        let is_request = is_own && command.is_some_and(|command| is_request(&command.command));
        self.series.requests = if is_request { self.series.requests + 1 } else { 0 };
        let is_long = self.series.requests >= LONG_SERIES;

        self.plan_syncs(is_long, context)?;
        if is_long && context.has_next { self.output.hold() } else { self.output.release() }
    }

    /// Defers the nodes' syncs if the series `is_long`, and reports the failures of the timer.
    fn plan_syncs(&mut self, is_long: bool, context: LineContext) -> io::Result<()> {
        let policy = self.own_cluster().map(|own| own.cluster.config().sync);
        let Some(timer) = &self.sync_timer else { return Ok(()) };
        timer.turn(policy != Some(SyncPolicy::Never));

        if timer.take_failure() || (!is_long && self.series.deferral.is_some()) {
            self.sync_directory(context)?;
        } else if is_long && self.series.deferral.as_ref().is_none_or(|since| since.elapsed() >= RENEWAL) {
            self.series.deferral = Some(MonotonicClock::start());
            self.sync_with(Cluster::defer_syncs, context)?;
        }
        Ok(())
    }

    /// Syncs the data directory, if there is one, and ends a series of requests. Prints and counts a failure.
    pub(super) fn sync_directory(&mut self, context: LineContext) -> io::Result<()> {
        self.series = Series::default();
        self.sync_with(Cluster::sync_host, context)
    }

    fn sync_with(&mut self, sync: fn(&mut Cluster) -> Result<(), Error>, context: LineContext) -> io::Result<()> {
        if self.data_dir.is_some()
            && let Some(own) = self.own_cluster()
            && let Err(error) = sync(&mut own.cluster)
        {
            // The present line is not to blame.
            self.fail(None, error.into(), LineContext { number: None, ..context })?;
        }
        Ok(())
    }

    /// Returns the simulated cluster of the session, even while a lesson has put it aside.
    fn own_cluster(&mut self) -> Option<&mut SimSession> {
        match &mut self.lesson {
            Some(lesson) => Some(&mut lesson.own_cluster),
            None => self.subject.simulated(),
        }
    }
}

/// Returns true for a request for one key. It ends too soon to keep an answer waiting.
fn is_request(command: &Command) -> bool {
    matches!(command, Command::Data(data) if !matches!(data, DataCommand::PutMany { .. } | DataCommand::GetMany { .. }))
}

/// Beginning and ending a deferral take about as many syncs as the nodes make during so many puts.
const LONG_SERIES: u64 = 200;
/// After a crash, damage in the records since the last renewal of a deferral counts as a torn end.
const RENEWAL: Duration = Duration::from_secs(1);
