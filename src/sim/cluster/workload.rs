//! Simulated clients that read and write in the background while other commands run.
//!
//! The [`Workload`] has their requests and retries; this file sends them in virtual time. A random serving node
//! coordinates each attempt, and the way there and back takes the network's time. An attempt ends at the cluster's timeout,
//! but its queued requests stay. The clients have their own random stream, so they do not shift the draws of the network.
//!
//! A read is stale if it misses a write that was acknowledged before the read began, according to the
//! [ack history](super::check::ack_history). That cannot happen with quorum reads and writes, but it can at level ONE.
//!
//! Caveats: a read begins when its coordinator has it, and a write is acknowledged when its coordinator answers. A
//! write that power losses took from all its replicas is lost, and missing it is not stale. All clients together send
//! at most 100,000 requests per virtual second, so that a thousand of them run in about real time.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::{Body, Envelope, OperationId};
use kvsim_core::protocol::message::{Origin, Request};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{CacheMode, Duration, Key, NodeId, Time, Version};

use super::Cluster;
use super::observers::Observers;
use super::world::World;
use super::world::event::SimEvent;
use super::world::observation::{Observation, Sink};
use super::world::queue::EventId;
use crate::api::workload::{FaultLog, Workload, WorkloadRequest};
use crate::api::{
    ClientsOptions, ClientsReport, Error, KeyAction, Load, MAX_RATE, NodeUtilisation, OpReport, RequestOptions,
};

/// The least average time between two requests of all clients together.
const PACE: Duration = Duration::SECOND.divided_by(MAX_RATE as u64);
/// The time after which a client that was refused at once tries again.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_millis(1);

/// The simulated clients of a cluster.
#[derive(Debug, Default)]
pub(super) struct WorkloadState {
    pub(super) running: Option<SimulatedClients>,
    /// The report of the last run, until it is taken.
    ended: Option<ClientsReport>,
    /// The number of runs so far.
    runs: u64,
    /// The number of the last run that has ended, and its successes per second.
    last_goodput: Option<(u64, f64)>,
}

impl WorkloadState {
    /// Counts a message if it is the write-back of a read.
    pub(super) fn on_send(&mut self, envelope: &Envelope) {
        if let Some(clients) = &mut self.running
            && let Body::Request(Request::Put { origin: Origin::ReadRepair, .. }) = envelope.body
        {
            clients.write_backs += 1;
        }
    }

    /// Returns true if a simulated client waits for this operation.
    pub(super) fn waits_for(&self, operation: OperationId) -> bool {
        self.running.as_ref().is_some_and(|clients| clients.waiting.contains_key(&operation))
    }
}

/// One run of simulated clients.
#[derive(Debug)]
pub(super) struct SimulatedClients {
    workload: Workload,
    /// The keys of the cluster, if the clients read these instead of their own.
    existing_keys: Vec<Vec<u8>>,
    rng: Rng,
    waiting: BTreeMap<OperationId, Attempt>,
    /// The number of turns that are scheduled. The run ends when there is none, and no attempt waits.
    turns: usize,
    stale: u64,
    write_backs: u64,
    /// The end of the present interval of the report.
    timer: Option<EventId>,
    /// The work of the nodes at the start of the run, and at the start of that interval.
    work_at_start: WorkDone,
    work_at_interval: WorkDone,
    /// The busiest node from the start to the end of the last interval.
    busiest: Option<NodeUtilisation>,
}

/// An attempt that a simulated client waits for.
#[derive(Debug)]
struct Attempt {
    request: WorkloadRequest,
    /// For a read, the key and its newest version that was acknowledged before the read began.
    due: Option<(Key, Version)>,
    /// The network time from the client to the coordinator and back.
    travel: Duration,
}

/// The time for which each node had worked at some moment.
#[derive(Debug)]
struct WorkDone {
    at: Time,
    busy: BTreeMap<NodeId, Duration>,
}

impl WorkDone {
    fn of(world: &World) -> WorkDone {
        let busy = world.nodes.iter().map(|(id, host)| (*id, host.queue.busy_time(world.now))).collect();
        WorkDone { at: world.now, busy }
    }

    /// Returns the node that has worked the most since then; among equals, the one with the longest queue.
    fn busiest_since(&self, world: &World) -> Option<NodeUtilisation> {
        world.config.capacity?;
        let work = world.nodes.iter().rev().map(|(id, host)| {
            let before = self.busy.get(id).copied().unwrap_or_default();
            (host.queue.busy_time(world.now).minus(before), host)
        });
        let (busy, host) = work.max_by_key(|(busy, host)| (*busy, host.queue.len()))?;
        let utilisation = busy.as_micros() as f64 / world.now.since(self.at).as_micros().max(1) as f64;
        Some(NodeUtilisation { node: host.label.to_string(), utilisation, queue: host.queue.len() as u64 })
    }
}

impl SimulatedClients {
    /// Schedules the next attempt of `request`, or without one a new request.
    fn schedule(&mut self, world: &mut World, at: Time, request: Option<WorkloadRequest>) {
        self.turns += 1;
        world.queue.schedule(at, SimEvent::ClientTurn(request.map(Box::new)));
    }

    /// Schedules the next request of an open loop.
    fn schedule_arrival(&mut self, world: &mut World, rate: usize) {
        let at = self.workload.started.plus(self.workload.next_arrival(rate, &mut self.rng));
        self.schedule(world, at, None);
    }

    fn schedule_interval_end(&mut self, world: &mut World) {
        let end = self.workload.interval_end().map_or(Time::NEVER, |end| self.workload.started.plus(end));
        world.queue.reset(&mut self.timer, end, SimEvent::ClientInterval);
    }

    fn end_interval(&mut self, world: &World) {
        let busiest = std::mem::replace(&mut self.work_at_interval, WorkDone::of(world)).busiest_since(world);
        self.workload.end_interval(world.now.since(self.workload.started), busiest);
        self.busiest = self.work_at_start.busiest_since(world);
    }

    /// Takes the answer to an attempt that `began` at the coordinator, and schedules what follows. The client has the
    /// answer after `travel`: the way back of this attempt and the way there of the next take one round trip.
    fn on_answer(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
        request: WorkloadRequest,
        answer: Result<&OpReport, &Error>,
        (began, travel): (Time, Duration),
    ) {
        // Some time must pass, or the clients would keep the clock from ever moving.
        let back = world.now.plus(travel.max(Duration::from_micros(1)));
        let elapsed = world.now.plus(travel).since(self.workload.started);
        let status = request.status_after(answer);
        let next = self.workload.on_answer(request, answer, elapsed, &mut self.rng);
        if let (None, Some(recorder)) = (&next, &mut observers.recorder) {
            recorder.count_request(world, status);
        }
        match (next, self.workload.options.load) {
            (Some((request, wait)), _) => self.schedule(world, back.plus(wait), Some(request)),
            (None, Load::Clients(clients)) => {
                let paced = began.plus(PACE.times(clients as u64));
                self.schedule(world, back.max(paced), None);
            }
            (None, Load::Rate(_)) => {}
        }
    }
}

impl Cluster {
    /// Starts simulated clients and returns at once. They run whenever virtual time moves.
    ///
    /// # Errors
    /// E135 without nodes, E401 for a setting out of range, such as more than [`MAX_CLIENTS`](super::MAX_CLIENTS), E131 for
    /// values that are too large, E203 while other clients run.
    #[doc(hidden)]
    pub fn start_clients(&mut self, mut options: ClientsOptions) -> Result<(), Error> {
        let world = &mut self.world;
        if world.nodes.is_empty() {
            return Err(Error::NoNodes);
        }
        Workload::check(options, world.config.max_value)?;
        if let Some(others) = &self.workload.running {
            return Err(Error::ClientsRunning { clients: others.turns + others.waiting.len() });
        }

        let mut existing_keys = if options.reads < 1.0 { Vec::new() } else { world.keys(None)? };
        if options.limits_keys {
            existing_keys.truncate(options.keys as usize);
        }
        if !existing_keys.is_empty() {
            options.keys = existing_keys.len() as u64;
        }

        self.workload.runs += 1;
        let clients = self.workload.running.insert(SimulatedClients {
            workload: Workload::new(options, world.now),
            rng: world.streams.stream(&format!("clients {}", self.workload.runs)),
            existing_keys,
            waiting: BTreeMap::new(),
            turns: 0,
            stale: 0,
            write_backs: 0,
            timer: None,
            work_at_start: WorkDone::of(world),
            work_at_interval: WorkDone::of(world),
            busiest: None,
        });
        if options.every.is_some() {
            self.observers.faults.insert(FaultLog::new(world.now)).update(world.now, world.disturbances());
        }

        clients.schedule_interval_end(world);
        match options.load {
            Load::Clients(count) => (0..count).for_each(|_| clients.schedule(world, world.now, None)),
            Load::Rate(rate) => clients.schedule_arrival(world, rate),
        }
        let until = Some(self.world.now.plus(options.duration));
        self.observers.observe(&self.world, Observation::Clients { until });
        Ok(())
    }

    /// Lets the simulated clients begin no further request, and plays events until their last one has ended. An interrupt
    /// ends only that wait. Returns false if no clients are running.
    #[doc(hidden)]
    pub fn stop_clients(&mut self) -> bool {
        let were_running = self.workload.running.is_some();
        self.end_arrivals();
        // This ends, because each attempt has a timeout and none is repeated.
        while self.workload.running.is_some() && !self.is_interrupted() {
            self.step_until_stop();
        }
        were_running
    }

    /// Lets the simulated clients begin no further request.
    pub(super) fn end_arrivals(&mut self) {
        let Some(clients) = &mut self.workload.running else { return };
        let world = &mut self.world;
        clients.workload.stop_at(world.now.since(clients.workload.started));
        clients.schedule_interval_end(world);
        // A backoff may last a minute. Its request makes its last attempt now.
        world.queue.move_to(world.now, |event| matches!(event, SimEvent::ClientTurn(_)));
    }

    /// Takes the report of the simulated clients, if they have ended since the previous call.
    #[doc(hidden)]
    pub fn take_clients(&mut self) -> Option<ClientsReport> {
        self.workload.ended.take()
    }

    /// Returns the number of runs of simulated clients that have been started.
    #[doc(hidden)]
    pub fn client_runs(&self) -> u64 {
        self.workload.runs
    }

    /// Returns the successes per second of the last run that has ended, unless it is one of the first `earlier_runs`.
    #[doc(hidden)]
    pub fn goodput_after(&self, earlier_runs: u64) -> Option<f64> {
        self.workload.last_goodput.filter(|(run, _)| *run > earlier_runs).map(|(_, goodput)| goodput)
    }

    /// Ends an interval of the clients' report.
    pub(super) fn on_client_interval(&mut self) {
        if let Some(clients) = &mut self.workload.running {
            clients.timer = None;
            clients.end_interval(&self.world);
            clients.schedule_interval_end(&mut self.world);
        }
    }

    /// Sends the next attempt of `request`, or without one begins a new request.
    pub(super) fn on_client_turn(&mut self, request: Option<Box<WorkloadRequest>>) {
        let Some(clients) = &mut self.workload.running else { return };
        clients.turns -= 1;
        let elapsed = self.world.now.since(clients.workload.started);
        if let Some(request) = request {
            self.send_attempt(*request);
        } else if !clients.workload.is_over(elapsed) {
            let request = clients.workload.begin(elapsed, &mut clients.rng);
            if let Load::Rate(rate) = clients.workload.options.load {
                clients.schedule_arrival(&mut self.world, rate);
            }
            self.send_attempt(request);
        }
        self.end_idle_clients();
    }

    fn send_attempt(&mut self, request: WorkloadRequest) {
        let Some(clients) = &mut self.workload.running else { return };
        let (key, action) = clients.workload.attempt(&request);
        let key = clients.existing_keys.get(request.key as usize).map_or_else(|| Key::new(key), Key::new);
        let is_read = matches!(action, KeyAction::Get);

        let mut serving = self.world.ids_where(|_, host| host.is_serving() && !host.is_retiring);
        serving.retain(|node| !self.world.is_known_to_hang(*node));
        let index = clients.rng.below(serving.len().max(1) as u64) as usize;
        // If the list is empty, the request names no coordinator, and the cluster chooses one or refuses it.
        let node = serving.get(index).copied();
        let travel = node.map_or(Duration::ZERO, |node| self.world.network.round_trip(node, &mut clients.rng));
        let via = node.map(|node| self.world.label(node));
        let options = RequestOptions { level: clients.workload.options.level, via, ttl: None, cache: CacheMode::Fill };

        let due = key.clone().ok().filter(|_| is_read);
        let due = due.and_then(|key| self.observers.checkers.acks.due(&key).map(|newest| (key, newest)));
        let started = key.map_err(Error::from).and_then(|key| self.start_recorded(key, action, &options));

        // Starting the request has borrowed the whole cluster, so the clients are looked up again.
        let Some(clients) = &mut self.workload.running else { return };
        match started {
            Ok(id) => drop(clients.waiting.insert(id, Attempt { request, due, travel })),
            Err(error) => {
                let now = self.world.now;
                clients.on_answer(
                    &mut self.world,
                    &mut self.observers,
                    request,
                    Err(&error),
                    (now, PAUSE_AFTER_REFUSAL),
                );
            }
        }
    }

    /// Gives an answer to the simulated client that waits for it. Returns false if there is none.
    pub(super) fn on_workload_answer(
        &mut self,
        id: OperationId,
        answer: &Result<OpReport, Error>,
        took: Duration,
    ) -> bool {
        let Some(clients) = &mut self.workload.running else { return false };
        let Some(Attempt { request, due, travel }) = clients.waiting.remove(&id) else { return false };

        if let Some((key, newest)) = due
            && let Ok(OpReport::Read(report)) = answer
        {
            // The read need not return a write that has since been deleted, or lost with its nodes.
            let is_due = self.observers.checkers.acks.due(&key) >= Some(newest);
            clients.stale += u64::from(is_due && report.version < Some(newest));
        }

        let began = self.world.now.minus(took);
        clients.on_answer(&mut self.world, &mut self.observers, request, answer.as_ref(), (began, travel));
        self.record_end(id, answer);
        self.end_idle_clients();
        true
    }

    /// Delivers the report of the clients, if they have nothing left to do.
    fn end_idle_clients(&mut self) {
        let is_idle = |clients: &mut SimulatedClients| clients.turns == 0 && clients.waiting.is_empty();
        let Some(mut clients) = self.workload.running.take_if(is_idle) else { return };
        self.observers.observe(&self.world, Observation::Clients { until: None });
        // A run that was stopped, or has loaded all keys, ends within an interval.
        if clients.workload.interval_end().is_some() {
            clients.end_interval(&self.world);
            self.world.queue.reset(&mut clients.timer, Time::NEVER, SimEvent::ClientInterval);
        }

        let mut report = clients.workload.report(self.world.now.since(clients.workload.started));
        report.stale = Some(clients.stale);
        report.write_backs = self.world.config.capacity.map(|_| clients.write_backs);
        report.existing_keys = (!clients.existing_keys.is_empty()).then_some(report.options.keys);
        report.total.busiest = clients.busiest;
        if let (Some(faults), Some(last)) = (self.observers.faults.take(), report.intervals.last()) {
            report.faults = faults.until(last.to);
        }
        self.workload.last_goodput = Some((self.workload.runs, report.total.goodput()));
        self.workload.ended = Some(report);
    }
}
