//! The simulated cluster as a [`Backend`]. It offers everything.

use kvsim_core::error::reword_for_plan;
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Duration, Key, Levels, Time};

use super::in_flight::STOPPED;
use super::record::storage::StorageTracer;
use super::{Cluster, ReplayPoint};
use crate::api::{
    AdminCommand, AdminResult, Administration, Backend, CacheReport, ChangeUnderWay, CheckReport, ClientsOptions,
    ClientsReport, Error, EventReport, Explanation, FaultInjection, InFlightReport, Inspection, KeyRequest,
    LeaderReport, LogReport, MembersReport, MetricsView, NodeViews, OpReport, OpenTransactions, Placement, ReplicaCopy,
    RequestSender, RingPlan, RingReport, Scanned, Setting, SettingChange, SettingName, Simulator, StatsReport,
    StatusReport, StoppedRequest,
};

/// The events between two reports of a ring change. They carry whole pages of keys, so they take long.
const EVENTS_PER_REPORT: u64 = 2_000;

/// Virtual time passes while a request has no reply, and only then.
impl Backend for Cluster {
    type Pending = OperationId;

    fn start(&mut self, KeyRequest { key, action, options }: KeyRequest) -> Result<OperationId, Error> {
        if self.interrupt.first_left_request.is_some() {
            return Err(STOPPED);
        }
        action.check_limits(self.world.config.max_value)?;
        self.expect_request();
        self.start_recorded(key, action, &options)
    }

    fn poll(&mut self, id: &mut OperationId) -> Option<Result<OpReport, Error>> {
        let answer = self.take_answer(*id)?;
        self.record_end(*id, &answer);
        Some(answer)
    }

    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        Ok(Scanned { found: self.world.keys(None)?, skipped: self.world.down_nodes() })
    }

    fn key_count(&mut self) -> Result<Scanned<u64>, Error> {
        Ok(Scanned { found: self.world.scan_keys()?.keys.len() as u64, skipped: self.world.down_nodes() })
    }

    fn wait_for(&mut self, id: &mut OperationId) -> Result<OpReport, Error> {
        loop {
            if let Some(reply) = self.poll(id) {
                return reply;
            }
            if !self.step_until_stop() {
                self.leave_in_flight(*id);
                return Err(STOPPED);
            }
        }
    }

    fn pass_time(&mut self) {
        match self.interrupt.planned {
            // A command that does not stop there is played on, beyond that time.
            Some(ReplayPoint::Time(at)) if self.world.now < at => _ = self.step_until_stop(),
            _ => assert!(self.step(), "a request without an answer has a timer or a message in the queue"),
        }
    }

    fn must_stop(&mut self) -> bool {
        self.is_interrupted()
    }

    fn time(&mut self) -> Option<Time> {
        Some(self.world.now)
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

    fn node_views(&mut self) -> Result<&mut dyn NodeViews, Error> {
        Ok(self)
    }

    fn faults(&mut self) -> Result<&mut dyn FaultInjection, Error> {
        Ok(self)
    }

    fn simulator(&mut self) -> Result<&mut dyn Simulator<OperationId>, Error> {
        Ok(self)
    }
}

impl Administration for Cluster {
    fn administer(&mut self, command: AdminCommand, progress: &mut dyn FnMut(u8)) -> Result<AdminResult, Error> {
        let is_clear = matches!(command, AdminCommand::ClearData);
        let mut job = self.start_admin(command.clone()).map_err(|error| self.with_admin_remedy(&command, error))?;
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

    fn addition_plan(&mut self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        self.plan_add_node(label, weight).map_err(reword_for_plan)
    }

    fn removal_plan(&mut self, labels: &[String]) -> Result<RingPlan, Error> {
        self.plan_remove_nodes(labels).map_err(reword_for_plan)
    }

    fn base_vnodes(&mut self) -> u16 {
        self.world.config.vnodes
    }

    fn default_levels(&mut self) -> Levels {
        self.world.config.levels
    }

    fn set_default_levels(&mut self, levels: Levels) {
        self.world.config.levels = levels;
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
        self.copies_of(key)
    }

    fn keys_on(&mut self, node: &str) -> Result<Vec<Vec<u8>>, Error> {
        self.world.keys(Some(node))
    }

    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        let stored = self.world.scan_keys()?;
        let mut report = self.stats_of(&stored);
        report.notes.extend(self.notes_on_copies(&stored));
        Ok(report)
    }

    fn status_reports(&mut self) -> Result<Vec<StatusReport>, Error> {
        let nodes = self.node_reports()?;
        let ring = self.world.ring();
        Ok(nodes.into_iter().map(|node| StatusReport::of(self.world.config.host_id(&node.id), node, &ring)).collect())
    }

    fn running_change(&mut self) -> Option<ChangeUnderWay> {
        self.change_under_way()
    }
}

impl NodeViews for Cluster {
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

impl Simulator<OperationId> for Cluster {
    fn virtual_time(&self) -> Time {
        self.world.now
    }

    fn advance_time(&mut self, duration: Duration, progress: &mut dyn FnMut(Time)) {
        self.advance_with_progress(duration, progress);
    }

    fn step_events(&mut self, count: u64) -> Vec<EventReport> {
        self.step_traced(count)
    }

    fn set_stopped_sender(&mut self, sender: RequestSender) {
        self.set_sender_of_left_requests(&sender);
    }

    fn in_flight(&self) -> Vec<InFlightReport> {
        self.requests_in_flight()
    }

    fn take_ended_request(&mut self) -> Option<(StoppedRequest, Result<OpReport, Error>)> {
        self.stopped_requests.ended.pop_front()
    }

    fn start_workload(&mut self, options: ClientsOptions) -> Result<(), Error> {
        self.start_clients(options)
    }

    fn stop_workload(&mut self) -> bool {
        self.stop_clients()
    }

    fn workload_report(&mut self) -> Option<ClientsReport> {
        self.take_clients()
    }

    fn setting(&self, name: SettingName) -> Setting {
        Cluster::setting(self, name)
    }

    fn configure(&mut self, setting: Setting) -> Result<SettingChange, Error> {
        Cluster::configure(self, setting)
    }

    fn trace_hash(&self) -> u64 {
        self.event_hash()
    }

    fn last_events(&self, limit: usize, node: Option<&str>, kind: Option<&str>) -> Result<Vec<EventReport>, Error> {
        self.events(limit, node, kind)
    }

    fn log_report(&self, node: &str, limit: usize, all: bool) -> Result<LogReport, Error> {
        self.log_of(node, limit, all)
    }

    fn cache_report(&self, node: &str, limit: usize) -> Result<CacheReport, Error> {
        self.cache_of(node, limit)
    }

    fn trace_storage(&mut self, id: &OperationId, key: Key) {
        self.observers.storage = Some(Box::new(StorageTracer::new(*id, key)));
    }

    fn check_invariants(&mut self, progress: &mut dyn FnMut(u8)) -> Option<CheckReport> {
        self.check_with_progress(progress)
    }

    fn explain_request(
        &mut self,
        id: &OperationId,
        key: &[u8],
        started: Time,
        reply: Result<OpReport, Error>,
    ) -> Result<Explanation, Error> {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.on_explained(*id);
        }
        let tracer = self.observers.storage.take_if(|tracer| tracer.operation == *id);
        let storage = tracer.map(|tracer| tracer.finish(&self.world)).unwrap_or_default();
        Ok(Explanation { storage, ..self.observers.trace.explain(&self.world, *id, key, started, reply)? })
    }
}
