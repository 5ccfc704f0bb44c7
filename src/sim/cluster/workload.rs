//! Simulated clients that read and write in the background while other commands run.
//!
//! [`Workload`] generates the requests and retries, and this module schedules them in virtual time.
//! A *run* is one `clients` command. A request takes one or more *attempts*, and a *turn* is the
//! scheduled event that sends one. In a *closed loop* (`Load::Clients`) each client waits for its
//! response, and in an *open loop* (`Load::Rate`) requests arrive regardless of responses.
//!
//! A run goes through these calls:
//!
//! 1. `start` schedules the first turns.
//! 2. At a turn, `next_attempt` prepares the attempt. The cluster starts it, and calls
//!    `on_started`.
//! 3. `on_answer` schedules the next turn: a retry, or in a closed loop the client's next request.
//!    In an open loop, each new request schedules the next one instead, in `next_attempt`.
//! 4. `end_if_idle` makes the report, once no turn is scheduled and no attempt waits.
//!
//! Each attempt goes to a random serving node and costs a network round trip. An attempt ends at
//! the cluster's timeout, but its requests stay in the nodes' queues. The clients have their own
//! random stream, so they do not disturb the network's.
//!
//! A read is stale if it misses a write that was acknowledged before the read began, according to
//! the [ack history](crate::check::ack_history). That can happen at level ONE. With quorum reads
//! and writes, it happens only if a clock is wrong or replicas have lost data.
//!
//! Caveats: a read begins when its coordinator receives it, and a write is acknowledged when its
//! coordinator replies. The total rate is capped at 100,000 requests per virtual second, so that a
//! thousand clients run in roughly real time.

mod counters;
mod hot_keys;
mod key_set;
mod measurement;
mod memory;
mod operations;
mod trace;

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use kvsim_core::protocol::message::{Origin, Request};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{CacheMode, Diagnostic, Duration, Key, NodeId, Time, Token, Version};

use self::hot_keys::KeyCounter;
use self::key_set::KeySet;
use self::measurement::fills_cache;
pub use self::measurement::{Measurement, ReadCounts};
use self::operations::OwnOperations;
pub use self::trace::Trace;
use super::observers::Observers;
use crate::api::workload::{FaultLog, Workload, WorkloadRequest};
use crate::api::{
    ClientsOptions, ClientsReport, ClientsSample, Error, Increments, KeyRequest, Load, MAX_RATE,
    NodeUtilisation, OpReport, QueueCounts, QueueDrops, ReadReport, RequestOptions, TraceTiming,
};
use crate::world::World;
use crate::world::event::SimEvent;
use crate::world::observation::{Observation, Sink};
use crate::world::queue::EventId;

/// The least average time between two requests of all clients together.
const PACE: Duration = Duration::from_micros(1_000_000 / MAX_RATE as u64);
/// The time after which a client that was refused at once tries again.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_millis(1);

/// The simulated clients of a cluster.
#[derive(Debug, Default)]
pub struct WorkloadState {
    running: Option<SimulatedClients>,
    /// The report of the last run, until it is taken.
    ended: Option<ClientsReport>,
    /// The last sample of that run, until it is taken.
    last_sample: Option<ClientsSample>,
    /// True once clients may have written a key, even if only in a preload that was stopped.
    pub(super) has_run: bool,
    /// The number of runs so far.
    runs: u64,
    /// The whole of the last run, once it has ended.
    last_run: Option<Measurement>,
    /// The last `advance` of the last run.
    last_advance: Option<Measurement>,
    /// The report of the last run, and the time of its end.
    last_report: Option<(ClientsReport, Time)>,
    /// The reads that no simulated client has sent.
    other_reads: ReadCounts,
    /// The messages between nodes for the requests that were sent while no clients ran.
    other_messages: u64,
}

impl WorkloadState {
    /// Counts a message that serves a request.
    pub(super) fn on_send(&mut self, envelope: &Envelope) {
        let RequestId::Task { operation, .. } = envelope.request_id else { return };
        let is_counted = envelope.travels() && operation != OperationId::BACKGROUND;
        let Some(clients) = &mut self.running else {
            self.other_messages += u64::from(is_counted);
            return;
        };
        if is_counted && let Some(is_measured) = clients.operations.is_measured(operation) {
            clients.workload.on_message(is_measured);
        }
        if let Body::Request(Request::Put { origin: Origin::ReadRepair, .. }) = envelope.body {
            clients.write_backs += 1;
        }
    }

    /// Returns true if a simulated client waits for this operation.
    pub(super) fn waits_for(&self, operation: OperationId) -> bool {
        self.running.as_ref().is_some_and(|clients| clients.waiting.contains_key(&operation))
    }

    /// Returns true from the start of a run until its last request has ended.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Returns the load of the running clients, or `None` if there are none.
    pub fn load(&self) -> Option<Load> {
        Some(self.running.as_ref()?.workload.options.load)
    }

    /// Returns the latest time at which the running clients begin a request. Returns `None` if
    /// there are none, or if they run until they are stopped.
    pub fn end(&self) -> Option<Time> {
        let Workload { options, started, .. } = self.running.as_ref()?.workload;
        if options.is_endless() { None } else { Some(started + options.duration) }
    }

    /// Returns what the clients have seen since the previous call, or `None` if none ran.
    pub(super) fn take_sample(&mut self, now: Time) -> Option<ClientsSample> {
        let last_sample = self.last_sample.take();
        let Some(SimulatedClients { workload, .. }) = &mut self.running else { return last_sample };
        workload.take_sample(now.since(workload.started))
    }

    pub(super) fn take_report(&mut self) -> Option<ClientsReport> {
        self.ended.take()
    }

    /// Checks that a run can start, and chooses its keys.
    pub(super) fn prepare(
        world: &World,
        observers: &Observers,
        options: ClientsOptions,
        trace: Option<Trace>,
    ) -> Result<KeySet, Error> {
        if world.hosts.is_empty() {
            return Err(Error::NoNodes);
        }
        Workload::check(options, world.config.max_value)?;
        match trace {
            Some(trace) => KeySet::of_trace(world, &observers.checkers.acks, &options, trace),
            None => KeySet::choose(world, &observers.checkers.acks, &options),
        }
    }

    /// Starts a prepared run, and schedules its first requests. The previous run must have ended.
    pub(super) fn start(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
        options: ClientsOptions,
        keys: KeySet,
        preloaded: u64,
    ) {
        let mut workload = Workload::new(ClientsOptions { keys: keys.own, ..options }, world.now);
        workload.add_read_only_keys(keys.others.len() as u64);

        self.runs += 1;
        self.last_run = None;
        self.last_advance = None;
        self.last_report = None;
        let clients = self.running.insert(SimulatedClients {
            workload,
            rng: world.streams.stream(&format!("clients {}", self.runs)),
            other_keys: keys.others,
            trace: keys.trace,
            trace_error: None,
            key_counter: KeyCounter::default(),
            in_busiest_second: KeyCounter::default(),
            preloaded,
            reads: ReadCounts::default(),
            advance: None,
            waiting: BTreeMap::new(),
            operations: OwnOperations::default(),
            scheduled_turns: 0,
            write_backs: 0,
            cleared_before: world.topology.record().cleared_before,
            queues_at_start: world.queue_counts(),
            interval_timer: None,
            work_at_start: WorkDone::capture(world),
            work_at_interval: WorkDone::capture(world),
            busiest: None,
        });
        // A report with intervals also shows when faults were active.
        if options.every.is_some() {
            let faults = observers.faults.insert(FaultLog::new(world.now));
            faults.update(world.now, world.disturbances());
        }

        clients.schedule_interval_end(world);
        match options.load {
            Load::Clients(count) => {
                for _ in 0..count {
                    clients.schedule_turn(world, world.now, None);
                }
            }
            Load::Rate(rate) => clients.schedule_arrival(world, rate),
        }
        let until = Some(world.now + options.duration);
        observers.observe(world, Observation::Clients { until });
    }

    /// Lets endless clients begin no further request. Those that have begun keep their retries, as
    /// at the end of a run with a duration.
    pub(super) fn end_endless_load(&mut self, world: &mut World) {
        let Some(clients) = &mut self.running else { return };
        if !clients.workload.options.is_endless() {
            return;
        }
        clients.workload.end_load_at(world.now.since(clients.workload.started));
        clients.schedule_interval_end(world);
        world.queue.move_to(world.now, |event| matches!(event, SimEvent::ClientTurn(None)));
    }

    /// Lets the simulated clients begin no further request, and no further retry.
    pub(super) fn end_arrivals(&mut self, world: &mut World) {
        let Some(clients) = &mut self.running else { return };
        clients.workload.stop_at(world.now.since(clients.workload.started));
        clients.schedule_interval_end(world);
        // Move all turns to now. A retry then makes its last attempt at once, instead of after a
        // backoff that may last a minute.
        world.queue.move_to(world.now, |event| matches!(event, SimEvent::ClientTurn(_)));
    }

    /// Returns the last run as its report describes it. While it lasts, that is only the requests
    /// that have ended by `now`.
    pub fn whole_run(&self, now: Time) -> Option<Measurement> {
        match &self.running {
            Some(clients) => clients.measurement(now),
            None => self.last_run,
        }
    }

    /// Returns the report of the last run. While it lasts, that has only what describes the
    /// [whole run](WorkloadState::whole_run).
    pub fn report_so_far(&self, now: Time) -> Option<ClientsReport> {
        let Some(clients) = &self.running else {
            return self.last_report.as_ref().map(|(report, _)| report.clone());
        };
        let sample = clients.measurement(now).map(|measurement| measurement.sample);
        Some(ClientsReport { sample, ..clients.report(now) })
    }

    /// Returns the time at which the last run has ended, if it followed a trace.
    pub(super) fn trace_end(&self) -> Option<Time> {
        let (report, end) = self.last_report.as_ref()?;
        report.options.trace.map(|_| *end)
    }

    /// Returns the last `advance` in which the clients of the last run ran. Without such an
    /// `advance`, returns the whole run once it has ended.
    pub fn last_advance(&self) -> Option<Measurement> {
        self.last_advance.or(self.last_run)
    }

    /// Returns the number of requests that the [whole run](WorkloadState::whole_run) still lacks,
    /// because they have not ended.
    pub fn unfinished(&self) -> u64 {
        self.running.as_ref().map_or(0, |clients| clients.workload.unfinished())
    }

    /// Returns all reads of the session, unless clients have run.
    pub fn own_reads(&self) -> Option<ReadCounts> {
        if self.runs == 0 { Some(self.other_reads) } else { None }
    }

    /// Returns the messages between nodes for all requests of the session, unless clients have run.
    pub fn own_messages(&self) -> Option<u64> {
        if self.runs == 0 { Some(self.other_messages) } else { None }
    }

    /// Returns the increments of the last run, if it had counters and has ended.
    pub fn increments(&self) -> Option<Increments> {
        self.last_report.as_ref()?.0.increments
    }

    pub(super) fn begin_advance(&mut self, now: Time) {
        let Some(clients) = &mut self.running else { return };
        // Drop what the clients saw before.
        clients.workload.take_goals_sample(now.since(clients.workload.started));
        clients.advance = Some((now, ReadCounts::default()));
    }

    pub(super) fn end_advance(&mut self, now: Time) {
        let Some(clients) = &mut self.running else { return };
        self.last_advance = clients.end_advance(now).or(self.last_advance);
    }

    /// Ends an interval of the clients' report.
    pub(super) fn on_interval(&mut self, world: &mut World) {
        if let Some(clients) = &mut self.running {
            clients.interval_timer = None;
            clients.end_interval(world);
            clients.schedule_interval_end(world);
        }
    }

    /// Handles a turn: prepares a retry of `request`, or with `None` a new request. Returns the
    /// attempt, to pass to `on_started`, and the request to send to the cluster. Returns `None` if
    /// a new request is due but the run is over.
    pub(super) fn next_attempt(
        &mut self,
        world: &mut World,
        request: Option<Box<WorkloadRequest>>,
    ) -> Option<(Attempt, Result<KeyRequest, Error>)> {
        let clients = self.running.as_mut()?;
        clients.scheduled_turns -= 1;
        let elapsed = world.now.since(clients.workload.started);
        let is_new = request.is_none();
        let request = match request {
            Some(request) => *request,
            None => clients.begin(world, elapsed)?,
        };

        let (key, action) = match clients.workload.attempt_traced(&request) {
            Some((key, action)) => (Ok(key), action),
            None => {
                let (own, action) = clients.workload.attempt(&request);
                (clients.other_key(request.key).map_or_else(|| Key::new(own), Key::new), action)
            }
        };
        if let Ok(key) = &key
            && is_new
            && clients.workload.is_measured(&request)
        {
            clients.count_key(key, elapsed);
        }

        // Choose a random coordinator among the nodes that can serve.
        let mut serving = world.hosts.ids_where(|_, host| host.is_serving() && !host.is_retiring);
        serving.retain(|node| !world.is_known_to_hang(*node));
        let index = clients.rng.below(serving.len().max(1) as u64) as usize;
        // If the list is empty, the request names no coordinator, and the cluster chooses one or
        // refuses it.
        let node = serving.get(index).copied();
        let travel = match node {
            Some(node) => world.network.round_trip(node, &mut clients.rng),
            None => Duration::ZERO,
        };

        let via = node.map(|node| world.hosts.name(node));
        let options = RequestOptions {
            level: clients.workload.options.level,
            via,
            ttl: None,
            cache: CacheMode::Fill,
        };

        clients.operations.begin(clients.workload.is_measured(&request));
        let token = key.as_ref().ok().map(Key::token);
        let to_send = key.map(|key| KeyRequest { key, action, options }).map_err(Error::from);
        Some((Attempt { request, token, node, travel }, to_send))
    }

    /// Notes that the cluster has accepted or refused an attempt.
    pub(super) fn on_started(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
        attempt: Attempt,
        started: Result<OperationId, Error>,
    ) {
        let Some(clients) = &mut self.running else { return };
        clients.operations.on_started(started.as_ref().ok().copied());
        match started {
            Ok(id) => {
                clients.waiting.insert(id, attempt);
            }
            Err(error) => {
                if let Some(recorder) = &mut observers.recorder
                    && let Some(node) = attempt.node
                {
                    recorder.on_refusal(node, attempt.token);
                }
                // A refusal is an immediate answer. The pause takes the place of the round trip.
                let attempt = Attempt { travel: PAUSE_AFTER_REFUSAL, ..attempt };
                clients.end_attempt(world, observers, attempt, Err(&error), world.now);
            }
        }
    }

    /// Gives an answer to the simulated client that waits for it. Returns false if there is none.
    pub(super) fn on_answer(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
        id: OperationId,
        answer: &Result<OpReport, Error>,
        took: Duration,
    ) -> bool {
        if let Ok(OpReport::Read(read)) = answer {
            self.count_read(id, read, fills_cache(world, read));
        }
        let Some(clients) = &mut self.running else { return false };
        let Some(mut attempt) = clients.waiting.remove(&id) else { return false };
        attempt.request.note_time_at_coordinator(took);

        let began = world.now - took;
        clients.end_attempt(world, observers, attempt, answer.as_ref(), began);
        observers.history.on_answer(id, answer, world.now);
        self.end_if_idle(world, observers);
        true
    }

    fn count_read(&mut self, id: OperationId, read: &ReadReport, is_filling: bool) {
        match &mut self.running {
            Some(clients) if let Some(attempt) = clients.waiting.get(&id) => {
                if clients.workload.is_measured(&attempt.request) {
                    clients.reads.add(read, is_filling);
                }
                if let Some((_, reads)) = &mut clients.advance {
                    reads.add(read, is_filling);
                }
            }
            _ => self.other_reads.add(read, is_filling),
        }
    }

    /// Delivers the report of the clients, if they have nothing left to do.
    pub(super) fn end_if_idle(&mut self, world: &mut World, observers: &mut Observers) {
        let is_idle = |clients: &mut SimulatedClients| {
            clients.scheduled_turns == 0 && clients.waiting.is_empty()
        };
        let Some(mut clients) = self.running.take_if(is_idle) else { return };
        observers.observe(world, Observation::Clients { until: None });
        // A run that was stopped, or is through with its keys, ends within an interval.
        if clients.workload.interval_end().is_some() {
            clients.end_interval(world);
            world.queue.reset(&mut clients.interval_timer, Time::NEVER, SimEvent::ClientInterval);
        }

        let took = world.now.since(clients.workload.started);
        self.last_sample = clients.workload.take_sample(took);
        self.last_advance = clients.end_advance(world.now).or(self.last_advance);

        let mut report = clients.report(world.now);
        report.shortage = world.replica_shortage();
        let was_cleared = world.topology.record().cleared_before != clients.cleared_before;
        if let Some(increments) = &mut report.increments
            && !was_cleared
        {
            increments.rise = counters::sum(world, &observers.checkers.acks, &clients.workload);
        }
        let (before, after) = (clients.queues_at_start, world.queue_counts());
        // Requests pass through queues only while the nodes have a capacity.
        if after.arrived > before.arrived {
            report.write_backs = Some(clients.write_backs);
            report.drops = Some(QueueDrops {
                overflowed: after.overflowed - before.overflowed,
                shed: after.shed - before.shed,
            });
        }
        if !clients.other_keys.is_empty() {
            report.existing_keys = Some(report.options.keys + clients.other_keys.len() as u64);
        }
        report.preloaded = Some(clients.preloaded);
        let primary_of = |key: &Key| {
            let primary = world.topology.replicas(key.token()).as_slice().first()?;
            Some(world.hosts.name(*primary))
        };
        report.hot_keys = clients.key_counter.hot_keys(primary_of);
        report.busiest_second_key =
            clients.in_busiest_second.standing_out_from(&clients.key_counter, primary_of);
        report.stopped_by = clients.trace_error;
        report.total.busiest = clients.busiest;
        if let Some(faults) = observers.faults.take() {
            faults.add_to(&mut report);
        }

        let began = clients.workload.started + report.total.from;
        self.last_run =
            report.sample.map(|sample| Measurement { began, sample, reads: clients.reads });
        self.last_report = Some((report.clone(), world.now));
        self.ended = Some(report);
    }
}

/// One run of simulated clients.
#[derive(Debug)]
struct SimulatedClients {
    workload: Workload,
    /// The keys that the clients read besides their own.
    other_keys: Vec<Vec<u8>>,
    /// The requests that they send instead of drawing any.
    trace: Option<Trace>,
    trace_error: Option<Diagnostic>,
    /// The keys of the requests that began after the warm-up.
    key_counter: KeyCounter,
    /// Those of them in the busiest second of a trace.
    in_busiest_second: KeyCounter,
    /// The number of keys that were written before the run, so that reads find values.
    preloaded: u64,
    /// The reads of the requests that began after the warm-up.
    reads: ReadCounts,
    /// The start of the `advance` in progress, and the reads since then.
    advance: Option<(Time, ReadCounts)>,
    rng: Rng,
    /// The attempts that have no answer yet.
    waiting: BTreeMap<OperationId, Attempt>,
    operations: OwnOperations,
    scheduled_turns: usize,
    /// The number of puts that read repair has sent.
    write_backs: u64,
    /// The version of the last `clear --data` before the run.
    cleared_before: Version,
    queues_at_start: QueueCounts,
    /// The report divides the run into intervals. This event ends the present one.
    interval_timer: Option<EventId>,
    /// The work of the nodes after the warm-up, and at the start of that interval.
    work_at_start: WorkDone,
    work_at_interval: WorkDone,
    /// The busiest node from the warm-up to the end of the last interval.
    busiest: Option<NodeUtilisation>,
}

/// An attempt that a simulated client waits for.
#[derive(Debug)]
pub(super) struct Attempt {
    request: WorkloadRequest,
    /// The token of its key, unless that is invalid.
    token: Option<Token>,
    /// The coordinator that the client has chosen, if any node was serving.
    node: Option<NodeId>,
    /// The network time from the client to the coordinator and back.
    travel: Duration,
}

/// The total time for which each node had been busy, as of the moment `at`.
#[derive(Debug)]
struct WorkDone {
    at: Time,
    busy: BTreeMap<NodeId, Duration>,
}

impl WorkDone {
    fn capture(world: &World) -> WorkDone {
        let busy =
            world.hosts.iter().map(|(id, host)| (*id, host.queue.busy_time(world.now))).collect();
        WorkDone { at: world.now, busy }
    }

    /// Returns the node with the highest utilisation since `at`; among equals, the one with the
    /// longest queue. Returns `None` if the nodes have no capacity limit.
    fn busiest_since(&self, world: &World) -> Option<NodeUtilisation> {
        world.config.capacity?;

        // `max_by_key` takes the last of equal nodes, so the order is reversed to get the first.
        let nodes = world.hosts.iter().rev().map(|(id, host)| {
            let before = self.busy.get(id).copied().unwrap_or_default();
            let busy = host.queue.busy_time(world.now) - before;
            let existed = world.now.since(self.at.max(host.added_at));
            NodeUtilisation {
                node: host.name.to_string(),
                utilisation: busy.as_micros() as f64 / existed.as_micros().max(1) as f64,
                queue: host.queue.len() as u64,
            }
        });
        // In an overload many nodes are 100.0% busy, and only their queues tell them apart.
        nodes.max_by_key(|node| ((node.utilisation * 1_000.0).round() as u64, node.queue))
    }
}

impl SimulatedClients {
    /// Begins a new request at the time `elapsed` since the start. Returns `None` if the run is
    /// over.
    fn begin(&mut self, world: &mut World, elapsed: Duration) -> Option<WorkloadRequest> {
        if self.workload.is_over(elapsed) {
            return None;
        }
        let request = match self.trace.as_mut().map(Trace::take) {
            None => self.workload.begin(elapsed, &mut self.rng),
            Some(Ok(traced)) => {
                let traced = traced?;
                // A row at the very end of an interval belongs to the next one.
                if traced.slot.is_some() && self.workload.interval_end() == Some(elapsed) {
                    self.end_interval(world);
                    self.schedule_interval_end(world);
                }
                self.workload.begin_traced(elapsed, traced)
            }
            Some(Err(error)) => {
                self.trace_error = Some(error);
                self.workload.stop_at(elapsed);
                return None;
            }
        };
        if let Load::Rate(rate) = self.workload.options.load {
            self.schedule_arrival(world, rate);
        }
        Some(request)
    }

    /// Counts the key of a request that has arrived at the time `elapsed` since the start.
    fn count_key(&mut self, key: &Key, elapsed: Duration) {
        self.key_counter.add(key);
        if let Some(TraceTiming { busiest_second: start, .. }) = self.workload.options.timing()
            && (start..start + Duration::SECOND).contains(&elapsed)
        {
            self.in_busiest_second.add(key);
        }
    }

    fn report(&self, now: Time) -> ClientsReport {
        let report = self.workload.report(now.since(self.workload.started));
        ClientsReport { stale: Some(self.reads.stale), cache: Some(self.reads.cache), ..report }
    }

    /// Returns the run so far, without its warm-up.
    fn measurement(&self, now: Time) -> Option<Measurement> {
        let Workload { options, started, .. } = self.workload;
        let sample = self.workload.sample_so_far(now.since(started))?;
        Some(Measurement { began: started + options.warmup, sample, reads: self.reads })
    }

    /// Returns what the clients saw during the `advance` in progress, if they ran in it.
    fn end_advance(&mut self, now: Time) -> Option<Measurement> {
        let (began, reads) = self.advance.take()?;
        let sample = self.workload.take_goals_sample(now.since(self.workload.started))?;
        Some(Measurement { began, sample, reads })
    }

    /// Returns the key with this number, unless it is one of the clients' own. The own keys have
    /// the lowest numbers, and `other_keys` follow.
    fn other_key(&self, number: u64) -> Option<&Vec<u8>> {
        let index = number.checked_sub(self.workload.options.keys)?;
        self.other_keys.get(index as usize)
    }

    /// Schedules a turn that retries `request`. With `None`, the turn begins a new request.
    fn schedule_turn(&mut self, world: &mut World, at: Time, request: Option<WorkloadRequest>) {
        self.scheduled_turns += 1;
        world.queue.schedule(at, SimEvent::ClientTurn(request.map(Box::new)));
    }

    /// Schedules the next request of an open loop.
    fn schedule_arrival(&mut self, world: &mut World, rate: usize) {
        let arrival = match &mut self.trace {
            Some(trace) if self.workload.options.timing().is_some() => {
                self.workload.next_arrival_in(trace.next_slot(), &mut self.rng)
            }
            _ => self.workload.next_arrival(rate, &mut self.rng),
        };
        self.schedule_turn(world, self.workload.started + arrival, None);
    }

    fn schedule_interval_end(&mut self, world: &mut World) {
        let end = match self.workload.interval_end() {
            Some(end) => self.workload.started + end,
            None => Time::NEVER,
        };
        world.queue.reset(&mut self.interval_timer, end, SimEvent::ClientInterval);
    }

    fn end_interval(&mut self, world: &World) {
        let at_start = std::mem::replace(&mut self.work_at_interval, WorkDone::capture(world));
        let busiest = at_start.busiest_since(world);
        let was_warmup = self.workload.is_warming_up();
        self.workload.end_interval(world.now.since(self.workload.started), busiest);
        if was_warmup {
            self.work_at_start = WorkDone::capture(world);
            self.queues_at_start = world.queue_counts();
            self.write_backs = 0;
        } else {
            self.busiest = self.work_at_start.busiest_since(world);
        }
    }

    /// Takes the answer to an attempt that `began` at the coordinator, and schedules what follows.
    ///
    /// An attempt reaches its coordinator at once, so its whole round trip, `travel`, is added
    /// here, before the client's next turn.
    fn end_attempt(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
        Attempt { request, travel, .. }: Attempt,
        answer: Result<&OpReport, &Error>,
        began: Time,
    ) {
        // Some time must pass, or the clients would keep the clock from ever moving.
        let answered_at = world.now + travel.max(Duration::from_micros(1));
        let elapsed = (world.now + travel).since(self.workload.started);
        let status = request.status_after(answer);
        let took = elapsed - request.arrived;
        let retry = self.workload.on_answer(request, answer, elapsed, &mut self.rng);
        if retry.is_none()
            && let Some(recorder) = &mut observers.recorder
        {
            recorder.count_request(world, status);
            recorder.traffic.add(world.now, status, took);
            if let Err(error) = answer {
                recorder.traffic.last_error = Some(error.clone());
            }
        }

        // Only a closed loop sends a new request after an answer. Any load may retry.
        match (retry, self.workload.options.load) {
            (Some((request, wait)), _) => {
                self.schedule_turn(world, answered_at + wait, Some(request))
            }
            (None, Load::Clients(clients)) => {
                // Each client may use only its share of the maximum rate.
                let paced_at = began + PACE * clients as u64;
                self.schedule_turn(world, answered_at.max(paced_at), None);
            }
            (None, Load::Rate(_)) => {}
        }
    }
}
