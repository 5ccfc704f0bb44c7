//! The simulated cluster as a [`Backend`].

use std::any::Any;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Key, Levels, Time};

use super::admin::with_admin_remedy;
use super::inspect::{copies_of, notes_on_copies, stats_of};
use super::record::storage::StorageTracer;
use super::replies::STOPPED;
use super::{Cluster, ReplayPoint};
use crate::api::{
    AdminCommand, AdminResult, Administration, Backend, Error, Explanation, FaultInjection, Inspection, KeyRequest,
    LeaderReport, MembersReport, MetricsView, OpReport, OpenTransactions, Placement, ReplicaCopy, RequestSender,
    RingReport, Scanned, StatsReport, StatusReport, StoppedRequest,
};

/// The events between two reports of a ring change. They carry whole pages of keys, so they take long.
const EVENTS_PER_REPORT: u64 = 2_000;

/// Virtual time advances only while the caller waits for a reply.
impl Backend for Cluster {
    type Pending = OperationId;

    fn start(&mut self, KeyRequest { key, action, options }: KeyRequest) -> Result<OperationId, Error> {
        if self.replies.is_command_stopped() {
            return Err(STOPPED);
        }
        action.check_limits(self.world.config.max_value)?;
        if let Some(effects) = &mut self.observers.effects {
            effects.expect_request(&self.world);
        }
        self.start_recorded(key, action, &options)
    }

    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        Ok(Scanned { found: self.world.keys(None)?, skipped: self.world.down_nodes() })
    }

    fn key_count(&mut self) -> Result<Scanned<u64>, Error> {
        Ok(Scanned { found: self.world.scan_keys()?.keys.len() as u64, skipped: self.world.down_nodes() })
    }

    fn wait_for(&mut self, id: OperationId) -> Result<OpReport, Error> {
        loop {
            if let Some(reply) = self.poll(id) {
                return reply;
            }
            if !self.step_until_stop() {
                self.replies.leave_in_flight(&self.world, id);
                return Err(STOPPED);
            }
        }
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

impl Administration for Cluster {
    fn administer(&mut self, command: AdminCommand, progress: &mut dyn FnMut(u8)) -> Result<AdminResult, Error> {
        let is_clear = matches!(command, AdminCommand::ClearData);
        let mut job = self
            .start_admin(command.clone())
            .map_err(|error| with_admin_remedy(&self.world, &self.changes, &command, error))?;
        let mut events = 0_u64;
        let result = loop {
            if let Some(result) = self.poll_admin(&mut job) {
                break result;
            }
            self.pass_time();
            events += 1;
            if events.is_multiple_of(EVENTS_PER_REPORT)
                && let Some(change) = self.change_under_way()
            {
                progress(change.percent);
            }
        };

        // The nodes do not all drop their keys at the same moment, so the history begins after the last has.
        if is_clear && result.as_ref().err().is_none_or(Error::is_indeterminate) {
            self.observers.history.recorder.restart();
        }
        result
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
        copies_of(&self.world, key)
    }

    fn keys_on(&mut self, node: &str) -> Result<Vec<Vec<u8>>, Error> {
        self.world.keys(Some(node))
    }

    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        let stored = self.world.scan_keys()?;
        let mut report = stats_of(&self.world, &stored);
        report.notes.extend(notes_on_copies(&self.world, &stored));
        Ok(report)
    }

    fn status_reports(&mut self) -> Result<Vec<StatusReport>, Error> {
        let nodes = self.node_reports()?;
        let ring = self.world.ring();
        Ok(nodes.into_iter().map(|node| StatusReport::of(self.world.config.host_id(&node.id), node, &ring)).collect())
    }

    fn members_report(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        self.member_views(seen_by)
    }

    fn leader_report(&mut self) -> Result<LeaderReport, Error> {
        Ok(self.leader())
    }

    fn metrics_report(&mut self) -> Result<MetricsView, Error> {
        Ok(MetricsView::Cluster(Box::new(self.metrics())))
    }
}

/// Requests as only the simulator can run them: event by event, or with an explanation.
#[doc(hidden)]
impl Cluster {
    /// Returns `backend` as a simulated cluster, if it is one.
    pub fn downcast(backend: &mut impl Backend) -> Option<&mut Cluster> {
        (backend as &mut dyn Any).downcast_mut()
    }

    /// Takes the reply to a request, if it has arrived.
    pub fn poll(&mut self, id: OperationId) -> Option<Result<OpReport, Error>> {
        let answer = self.take_answer(id)?;
        self.observers.history.on_answer(id, &answer, self.world.now);
        Some(answer)
    }

    /// Runs the next event while a request is waiting for its reply.
    pub fn pass_time(&mut self) {
        match self.interrupt.planned {
            // A command that does not stop there is played on, beyond that time.
            Some(ReplayPoint::Time(at)) if self.world.now < at => _ = self.step_until_stop(),
            _ => assert!(self.step(), "a request without an answer has a timer or a message in the queue"),
        }
    }

    /// Records which command sent the requests that `goto` has just left in flight.
    pub fn set_sender_of_left_requests(&mut self, sender: &RequestSender) {
        self.replies.set_sender_of_left_requests(sender);
    }

    /// Takes the oldest request that `goto` left in flight and that has finished since, with its reply.
    pub fn take_ended_request(&mut self) -> Option<(StoppedRequest, Result<OpReport, Error>)> {
        self.replies.take_ended()
    }

    /// Traces the cache lookups and WAL appends of a request that has just started, for its explanation.
    pub fn trace_storage(&mut self, id: OperationId, key: Key) {
        self.observers.storage = Some(Box::new(StorageTracer::new(id, key)));
    }

    /// Explains a request for `key` that began at `started` and ended with `reply`.
    pub fn explain_request(
        &mut self,
        id: OperationId,
        key: &[u8],
        started: Time,
        reply: Result<OpReport, Error>,
    ) -> Result<Explanation, Error> {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.on_explained(id);
        }
        let tracer = self.observers.storage.take_if(|tracer| tracer.operation == id);
        let storage = tracer.map(|tracer| tracer.finish(&self.world)).unwrap_or_default();
        Ok(Explanation { storage, ..self.observers.trace.explain(&self.world, id, key, started, reply)? })
    }
}
