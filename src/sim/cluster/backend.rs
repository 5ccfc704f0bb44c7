//! The simulated cluster as a [`Backend`].

use std::task::Poll;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Key, Levels};

use super::inspect::{notes_on_copies, stats_of};
use super::replies::STOPPED;
use super::{AdminJob, Cluster, ReplayPoint, availability};
use crate::api::{
    AdminCommand, AdminResult, Administration, Backend, Error, FaultInjection, Inspection,
    KeyCount, KeyRequest, LeaderReport, MembersReport, MetricsView, OpReport, OpenTransactions,
    Placement, ReplicaCopy, RingReport, Scanned, StatsReport, StatusReport,
};

/// The number of events between two progress reports of a ring change. It is low because these
/// events carry whole pages of keys, and so are slow.
const EVENTS_PER_REPORT: u64 = 2_000;
/// The requests that a bulk command has in flight: enough for group commit, and few enough for the
/// CPU cache.
const MAX_BATCH: usize = 128;

impl Cluster {
    /// Starts a request without waiting, so that the caller can have many in flight.
    #[doc(hidden)]
    pub fn start(
        &mut self,
        KeyRequest { key, action, options }: KeyRequest,
    ) -> Result<OperationId, Error> {
        if self.replies.is_command_stopped() {
            return Err(STOPPED);
        }
        action.check_limits(self.world.config.max_value)?;
        if let Some(effects) = &mut self.observers.effects {
            effects.expect_request(&self.world);
        }
        self.start_recorded(key, action, &options)
    }

    /// Waits for the reply to a request that [`Cluster::start`] has started.
    #[doc(hidden)]
    pub fn wait_for(&mut self, id: OperationId) -> Result<OpReport, Error> {
        loop {
            if let Some(reply) = self.clients().poll(id) {
                return reply;
            }
            if !self.step_until_stop() {
                self.replies.leave_in_flight(&self.world, id);
                return Err(STOPPED);
            }
        }
    }
}

/// Virtual time advances only while the caller waits for a reply.
impl Backend for Cluster {
    fn call(&mut self, request: KeyRequest) -> Result<OpReport, Error> {
        let id = self.start(request)?;
        self.wait_for(id)
    }

    fn call_batch(&mut self, requests: Vec<KeyRequest>) -> Vec<Result<OpReport, Error>> {
        let started: Vec<_> = requests.into_iter().map(|request| self.start(request)).collect();
        started.into_iter().map(|id| self.wait_for(id?)).collect()
    }

    /// Reads all nodes at one instant, so a ring change cannot hide a key.
    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let found = self.world.keys(None)?;
        Ok(Scanned { skipped: self.world.hosts.down_nodes(), ..Scanned::complete(found) })
    }

    fn key_count(&mut self) -> Result<Scanned<KeyCount>, Error> {
        let found = KeyCount::new(self.world.scan_keys()?.keys.iter().map(Key::bytes));
        Ok(Scanned { skipped: self.world.hosts.down_nodes(), ..Scanned::complete(found) })
    }

    fn sync(&mut self) -> Result<(), Error> {
        Ok(self.world.sync_real_disk()?)
    }

    /// Nodes with a limited capacity might shed queued requests, or let them time out.
    fn max_batch(&mut self) -> usize {
        if self.world.config.capacity.is_some() { 1 } else { MAX_BATCH }
    }

    fn must_stop(&mut self) -> bool {
        self.is_interrupted()
    }

    fn max_value(&mut self) -> usize {
        self.world.config.max_value
    }

    fn open_transactions(&mut self) -> Result<&mut OpenTransactions, Error> {
        Ok(&mut self.transactions)
    }

    fn administration(&mut self) -> Result<&mut dyn Administration, Error> {
        Ok(self)
    }

    fn inspection(&mut self) -> Result<&mut dyn Inspection, Error> {
        Ok(self)
    }

    fn faults(&mut self) -> Result<&mut dyn FaultInjection, Error> {
        Ok(self)
    }
}

impl Cluster {
    /// Like [`Administration::administer`] with a restart of each node. All processes start before
    /// any is awaited, because one may need another to elect a leader or to restore its data.
    #[doc(hidden)]
    pub fn restart_together(
        &mut self,
        names: &[String],
        progress: &mut dyn FnMut(u8),
    ) -> Vec<Result<AdminResult, Error>> {
        let lost_before = self.observers.checkers.acks.anomalies.counts().lost_to_disks;
        let mut jobs = Vec::new();
        for name in names {
            let command = AdminCommand::Restart { name: name.clone() };
            jobs.push((self.start_admin(command.clone()), command));
        }
        let mut results: Vec<_> = jobs
            .into_iter()
            .map(|(job, command)| self.finish_admin(&command, job, progress))
            .collect();

        // Count only now, because a hint may have brought a write back during the wait.
        let lost = self.observers.checkers.acks.anomalies.counts().lost_to_disks;
        if let Some(AdminResult::Restarted(first)) = results.iter_mut().flatten().next() {
            first.lost_writes = lost.saturating_sub(lost_before);
        }
        results
    }

    /// Runs events until an admin command is done. `started` is the result of starting it: the
    /// command in progress, which is polled after each event.
    fn finish_admin(
        &mut self,
        command: &AdminCommand,
        started: Result<AdminJob, Error>,
        progress: &mut dyn FnMut(u8),
    ) -> Result<AdminResult, Error> {
        let mut job = started?;
        let mut events = 0_u64;
        let result = loop {
            if let Poll::Ready(result) = job.poll(self) {
                break result;
            }

            // A replayed command must be interrupted at the same virtual time as the original. So
            // the clock halts at that time, and the next poll sees the interrupt. If the job
            // continues regardless, the later events run as usual.
            if let Some(ReplayPoint::Time(at)) = self.interrupt.planned
                && self.world.now < at
            {
                self.step_until_stop();
            } else {
                assert!(
                    self.step(),
                    "a request without an answer has a timer or a message in the queue"
                );
            }

            events += 1;
            if events.is_multiple_of(EVENTS_PER_REPORT)
                && let Some(change) = self.inspect().change_under_way()
            {
                progress(change.percent);
            }
        };

        // Clearing the data starts a new client history. It starts only when the command has ended,
        // because the nodes do not all drop their keys at the same moment.
        let is_clear = matches!(command, AdminCommand::ClearData);
        let may_have_happened = match &result {
            Ok(_) => true,
            Err(error) => error.is_indeterminate(),
        };
        if is_clear && may_have_happened {
            self.observers.history.recorder.restart();
        }
        result
    }
}

impl Administration for Cluster {
    fn administer(
        &mut self,
        command: AdminCommand,
        progress: &mut dyn FnMut(u8),
    ) -> Result<AdminResult, Error> {
        if let AdminCommand::Restart { name } = command {
            return self.restart_together(&[name], progress).remove(0);
        }
        let job = self.start_admin(command.clone());
        self.finish_admin(&command, job, progress)
    }

    fn default_levels(&mut self) -> Levels {
        self.world.config.levels
    }

    fn set_default_levels(&mut self, levels: Levels) -> Result<(), Error> {
        self.world.config.levels = levels;
        Ok(())
    }
}

impl Inspection for Cluster {
    fn ring_report(&mut self) -> RingReport {
        self.world.ring()
    }

    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error> {
        self.world.locate(key)
    }

    fn replica_copies(&mut self, key: &[u8]) -> Result<Vec<ReplicaCopy>, Error> {
        self.world.copies_of(key)
    }

    fn keys_on(&mut self, name: &str) -> Result<Vec<Vec<u8>>, Error> {
        self.world.keys(Some(name))
    }

    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        let stored = self.world.scan_keys()?;
        let mut report = stats_of(&self.world, &stored);
        report.availability =
            availability::count(&self.world, &self.observers.checkers.acks, &stored.keys);
        report.notes.extend(notes_on_copies(&self.world, &stored));
        Ok(report)
    }

    fn status_reports(&mut self) -> Result<Vec<StatusReport>, Error> {
        self.inspect().status()
    }

    fn members_report(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        self.inspect().member_views(seen_by)
    }

    fn leader_report(&mut self) -> Result<LeaderReport, Error> {
        Ok(self.inspect().leader())
    }

    fn metrics_report(&mut self) -> Result<MetricsView, Error> {
        Ok(MetricsView::Cluster(Box::new(self.inspect().metrics())))
    }
}
