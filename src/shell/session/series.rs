//! Decides when answers are printed and the data directory is synced. A long series of requests does both in batches.
//!
//! The simulated nodes sync their logs every 100 ms of virtual time, and that fits the real disk badly in two ways.
//! Virtual time stands still while the session waits for a line or only looks, so writes would stay unsynced. And it
//! races while a script sends request after request, so most of the real time would go into syncs.

use std::io;

use super::{LineContext, Session};
use crate::api::Error;
use crate::cluster::Cluster;
use crate::command::grammar::DataCommand;
use crate::command::{Command, Effect, ParsedCommand};
use crate::types::Duration;
use crate::types::clock::time::MonotonicClock;

/// The commands that a session has just run.
#[derive(Default)]
pub(super) struct Series {
    /// Runs from the start of the first command that may have written since the last sync.
    unsynced: Option<MonotonicClock>,
    /// The number of requests in a row. From [`LONG_SERIES`] on, answers are held and the nodes' own syncs deferred.
    requests: u64,
}

impl Series {
    fn is_long(&self) -> bool {
        self.requests >= LONG_SERIES
    }
}

impl Session {
    /// Prints the earlier answers and syncs the earlier writes, unless they can wait for `command`. `None` is a wrong one.
    pub(super) fn prepare_for(&mut self, command: Option<&ParsedCommand>, context: LineContext) -> io::Result<()> {
        // A real cluster may take seconds for a request.
        let is_own = self.lesson.is_none() && self.subject.simulated().is_some();
        let is_request = is_own && command.is_some_and(|command| is_request(&command.command));
        let only_looks = command.is_none_or(|command| command.effect == Effect::Looks);

        if self.series.is_long() && !is_request {
            self.sync_directory(context)?;
        } else if only_looks {
            self.sync_written(context)?;
        }
        self.series.requests = if is_request { self.series.requests + 1 } else { 0 };
        if self.series.requests == LONG_SERIES {
            self.sync_with(Cluster::defer_syncs, context)?;
        }
        self.sync_if_old(context)?;
        if !only_looks && self.data_dir.is_some() {
            self.series.unsynced.get_or_insert_with(MonotonicClock::start);
        }

        if self.series.is_long() && context.has_next { self.output.hold() } else { self.output.release() }
    }

    /// Syncs the data directory if a write may have waited for [`MAX_UNSYNCED`]. A long series goes on.
    pub(super) fn sync_if_old(&mut self, context: LineContext) -> io::Result<()> {
        if self.series.unsynced.as_ref().is_none_or(|since| since.elapsed() < MAX_UNSYNCED) {
            return Ok(());
        }
        self.sync_with(if self.series.is_long() { Cluster::defer_syncs } else { Cluster::sync_host }, context)
    }

    /// Like [`Session::sync_directory`], if a command may have written since the last sync.
    pub(super) fn sync_written(&mut self, context: LineContext) -> io::Result<()> {
        if self.series.unsynced.is_some() || self.series.is_long() { self.sync_directory(context) } else { Ok(()) }
    }

    /// Syncs the data directory, if there is one, and ends a series of requests. Prints and counts a failure.
    pub(super) fn sync_directory(&mut self, context: LineContext) -> io::Result<()> {
        self.series.requests = 0;
        self.sync_with(Cluster::sync_host, context)
    }

    fn sync_with(&mut self, sync: fn(&mut Cluster) -> Result<(), Error>, context: LineContext) -> io::Result<()> {
        self.series.unsynced = None;
        // The session may have written to its own cluster before it opened a lesson.
        let own = match &mut self.lesson {
            Some(lesson) => Some(&mut *lesson.own_cluster),
            None => self.subject.simulated(),
        };
        if self.data_dir.is_some()
            && let Some(simulated) = own
            && let Err(error) = sync(&mut simulated.cluster)
        {
            // The present line is not to blame.
            self.fail(None, error.into(), LineContext { number: None, ..context })?;
        }
        Ok(())
    }
}

/// Returns true for a request for one key. It ends too soon to keep an answer or a sync waiting.
fn is_request(command: &Command) -> bool {
    matches!(command, Command::Data(data) if !matches!(data, DataCommand::PutMany { .. } | DataCommand::GetMany { .. }))
}

/// Beginning and ending a deferral take about as many syncs as the nodes make during so many puts.
const LONG_SERIES: u64 = 200;
/// A pause in the input is noticed after 10 ms. Together that makes the 100 ms of the policy `interval`.
const MAX_UNSYNCED: Duration = Duration::from_millis(90);
