//! Simulated clients that read and write in the background while other commands run.
//!
//! [`Workload`] generates the requests and retries, and this module schedules them in virtual time.
//! Each attempt goes to a random serving node and costs a network round trip. An attempt ends at
//! the cluster's timeout, but its requests stay queued. The clients have their own random stream,
//! so they do not disturb the network's.
//!
//! A read is stale if it misses a write that was acknowledged before the read began, according to
//! the [ack history](super::check::ack_history). That cannot happen with quorum reads and writes,
//! but it can at level ONE.
//!
//! Caveats: a read begins when its coordinator receives it, and a write is acknowledged when its
//! coordinator replies. Missing a write that power losses erased from all replicas does not count
//! as stale. The total rate is capped at 100,000 requests per virtual second, so that a thousand
//! clients run in roughly real time.

mod key_set;
mod memory;

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::{Body, Envelope, OperationId};
use kvsim_core::protocol::message::{Origin, Request};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{CacheMode, Duration, Key, NodeId, Time};

use self::key_set::KeySet;
use super::observers::Observers;
use super::world::World;
use super::world::event::SimEvent;
use super::world::observation::{Observation, Sink};
use super::world::queue::EventId;
use crate::api::workload::{FaultLog, Workload, WorkloadRequest};
use crate::api::{
    CacheReads, ClientsOptions, ClientsReport, Error, KeyRequest, Load, MAX_RATE, NodeUtilisation,
    OpReport, RequestOptions, ValueSource,
};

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

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn take_report(&mut self) -> Option<ClientsReport> {
        self.ended.take()
    }

    /// Checks that a run can start, and chooses its keys.
    pub(super) fn prepare(
        &self,
        world: &World,
        observers: &Observers,
        options: ClientsOptions,
    ) -> Result<KeySet, Error> {
        if world.hosts.is_empty() {
            return Err(Error::NoNodes);
        }
        Workload::check(options, world.config.max_value)?;
        if let Some(others) = &self.running {
            return Err(Error::ClientsRunning { clients: others.turns + others.waiting.len() });
        }
        KeySet::choose(world, &observers.checkers.acks, &options)
    }

    /// Starts a prepared run, and schedules its first requests.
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
        let clients = self.running.insert(SimulatedClients {
            workload,
            rng: world.streams.stream(&format!("clients {}", self.runs)),
            other_keys: keys.others,
            preloaded,
            cache: CacheReads::default(),
            waiting: BTreeMap::new(),
            turns: 0,
            stale: 0,
            write_backs: 0,
            timer: None,
            work_at_start: WorkDone::capture(world),
            work_at_interval: WorkDone::capture(world),
            busiest: None,
        });
        if options.every.is_some() {
            let faults = observers.faults.insert(FaultLog::new(world.now));
            faults.update(world.now, world.disturbances());
        }

        clients.schedule_interval_end(world);
        match options.load {
            Load::Clients(count) => {
                for _ in 0..count {
                    clients.schedule(world, world.now, None);
                }
            }
            Load::Rate(rate) => clients.schedule_arrival(world, rate),
        }
        let until = Some(world.now + options.duration);
        observers.observe(world, Observation::Clients { until });
    }

    /// Lets the simulated clients begin no further request.
    pub(super) fn end_arrivals(&mut self, world: &mut World) {
        let Some(clients) = &mut self.running else { return };
        clients.workload.stop_at(world.now.since(clients.workload.started));
        clients.schedule_interval_end(world);
        // A backoff may last a minute. Its request makes its last attempt now.
        world.queue.move_to(world.now, |event| matches!(event, SimEvent::ClientTurn(_)));
    }

    /// Returns the number of runs started so far.
    pub fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns the successes per second of the last run that has ended, unless it is one of the
    /// first `earlier_runs`.
    pub fn goodput_after(&self, earlier_runs: u64) -> Option<f64> {
        let (run, goodput) = self.last_goodput?;
        if run > earlier_runs { Some(goodput) } else { None }
    }

    /// Ends an interval of the clients' report.
    pub(super) fn on_interval(&mut self, world: &mut World) {
        if let Some(clients) = &mut self.running {
            clients.timer = None;
            clients.end_interval(world);
            clients.schedule_interval_end(world);
        }
    }

    /// Prepares the next attempt of `request`, or of a new request if there is none. Returns `None`
    /// if the run is over.
    pub(super) fn next_attempt(
        &mut self,
        world: &mut World,
        request: Option<Box<WorkloadRequest>>,
    ) -> Option<(Attempt, Result<KeyRequest, Error>)> {
        let clients = self.running.as_mut()?;
        clients.turns -= 1;
        let elapsed = world.now.since(clients.workload.started);
        let request = match request {
            Some(request) => *request,
            None if clients.workload.is_over(elapsed) => return None,
            None => {
                let request = clients.workload.begin(elapsed, &mut clients.rng);
                if let Load::Rate(rate) = clients.workload.options.load {
                    clients.schedule_arrival(world, rate);
                }
                request
            }
        };

        let (key, action) = clients.workload.attempt(&request);
        let key = match clients.other_key(request.key) {
            Some(other) => Key::new(other),
            None => Key::new(key),
        };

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

        let to_send = key.map(|key| KeyRequest { key, action, options }).map_err(Error::from);
        Some((Attempt { request, travel }, to_send))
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
        match started {
            Ok(id) => {
                clients.waiting.insert(id, attempt);
            }
            Err(error) => {
                let attempt = Attempt { travel: PAUSE_AFTER_REFUSAL, ..attempt };
                clients.on_answer(world, observers, attempt, Err(&error), world.now);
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
        let Some(clients) = &mut self.running else { return false };
        let Some(attempt) = clients.waiting.remove(&id) else { return false };

        if let Ok(OpReport::Read(report)) = answer {
            if report.missed.is_some() {
                clients.stale += 1;
            }
            match report.source {
                Some(ValueSource::Cache) => clients.cache.hits += 1,
                Some(ValueSource::Disk) => clients.cache.misses += 1,
                None => {}
            }
        }

        let began = world.now - took;
        clients.on_answer(world, observers, attempt, answer.as_ref(), began);
        observers.history.on_answer(id, answer, world.now);
        self.end_if_idle(world, observers);
        true
    }

    /// Delivers the report of the clients, if they have nothing left to do.
    pub(super) fn end_if_idle(&mut self, world: &mut World, observers: &mut Observers) {
        let is_idle =
            |clients: &mut SimulatedClients| clients.turns == 0 && clients.waiting.is_empty();
        let Some(mut clients) = self.running.take_if(is_idle) else { return };
        observers.observe(world, Observation::Clients { until: None });
        // A run that was stopped, or has loaded all keys, ends within an interval.
        if clients.workload.interval_end().is_some() {
            clients.end_interval(world);
            world.queue.reset(&mut clients.timer, Time::NEVER, SimEvent::ClientInterval);
        }

        let mut report = clients.workload.report(world.now.since(clients.workload.started));
        report.stale = Some(clients.stale);
        report.write_backs =
            if world.config.capacity.is_some() { Some(clients.write_backs) } else { None };
        if !clients.other_keys.is_empty() {
            report.existing_keys = Some(report.options.keys + clients.other_keys.len() as u64);
        }
        report.preloaded = Some(clients.preloaded);
        report.cache = Some(clients.cache);
        report.total.busiest = clients.busiest;
        if let (Some(faults), Some(last)) = (observers.faults.take(), report.intervals.last()) {
            report.faults = faults.until(last.to);
        }
        self.last_goodput = Some((self.runs, report.total.goodput()));
        self.ended = Some(report);
    }
}

/// One run of simulated clients.
#[derive(Debug)]
struct SimulatedClients {
    workload: Workload,
    /// The keys that the clients read besides their own.
    other_keys: Vec<Vec<u8>>,
    preloaded: u64,
    cache: CacheReads,
    rng: Rng,
    waiting: BTreeMap<OperationId, Attempt>,
    /// The number of turns that are scheduled. The run ends when there is none, and no attempt
    /// waits.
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
pub(super) struct Attempt {
    request: WorkloadRequest,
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
    fn capture(world: &World) -> WorkDone {
        let busy =
            world.hosts.iter().map(|(id, host)| (*id, host.queue.busy_time(world.now))).collect();
        WorkDone { at: world.now, busy }
    }

    /// Returns the node that has worked the most since then; among equals, the one with the longest
    /// queue. Returns `None` if the nodes have no capacity limit.
    fn busiest_since(&self, world: &World) -> Option<NodeUtilisation> {
        world.config.capacity?;

        // `max_by_key` takes the last of equal nodes, so the order is reversed to get the first.
        let work = world.hosts.iter().rev().map(|(id, host)| {
            let before = self.busy.get(id).copied().unwrap_or_default();
            (host.queue.busy_time(world.now) - before, host)
        });
        let (busy, host) = work.max_by_key(|(busy, host)| (*busy, host.queue.len()))?;
        let utilisation =
            busy.as_micros() as f64 / world.now.since(self.at).as_micros().max(1) as f64;
        Some(NodeUtilisation {
            node: host.name.to_string(),
            utilisation,
            queue: host.queue.len() as u64,
        })
    }
}

impl SimulatedClients {
    /// Returns the key with this number, unless it is one of the clients' own.
    fn other_key(&self, number: u64) -> Option<&Vec<u8>> {
        let index = number.checked_sub(self.workload.options.keys)?;
        self.other_keys.get(index as usize)
    }

    /// Schedules the next attempt of `request`, or without one a new request.
    fn schedule(&mut self, world: &mut World, at: Time, request: Option<WorkloadRequest>) {
        self.turns += 1;
        world.queue.schedule(at, SimEvent::ClientTurn(request.map(Box::new)));
    }

    /// Schedules the next request of an open loop.
    fn schedule_arrival(&mut self, world: &mut World, rate: usize) {
        let at = self.workload.started + self.workload.next_arrival(rate, &mut self.rng);
        self.schedule(world, at, None);
    }

    fn schedule_interval_end(&mut self, world: &mut World) {
        let end = match self.workload.interval_end() {
            Some(end) => self.workload.started + end,
            None => Time::NEVER,
        };
        world.queue.reset(&mut self.timer, end, SimEvent::ClientInterval);
    }

    fn end_interval(&mut self, world: &World) {
        let at_start = std::mem::replace(&mut self.work_at_interval, WorkDone::capture(world));
        let busiest = at_start.busiest_since(world);
        self.workload.end_interval(world.now.since(self.workload.started), busiest);
        self.busiest = self.work_at_start.busiest_since(world);
    }

    /// Takes the answer to an attempt that `began` at the coordinator, and schedules what follows.
    /// The client has the answer after `travel`: the way back of this attempt and the way there of
    /// the next take one round trip.
    fn on_answer(
        &mut self,
        world: &mut World,
        observers: &mut Observers,
        Attempt { request, travel }: Attempt,
        answer: Result<&OpReport, &Error>,
        began: Time,
    ) {
        // Some time must pass, or the clients would keep the clock from ever moving.
        let answered_at = world.now + travel.max(Duration::from_micros(1));
        let elapsed = (world.now + travel).since(self.workload.started);
        let status = request.status_after(answer);
        let next = self.workload.on_answer(request, answer, elapsed, &mut self.rng);
        if next.is_none()
            && let Some(recorder) = &mut observers.recorder
        {
            recorder.count_request(world, status);
        }

        // Only a closed loop sends a new request after an answer. Any load may retry.
        match (next, self.workload.options.load) {
            (Some((request, wait)), _) => self.schedule(world, answered_at + wait, Some(request)),
            (None, Load::Clients(clients)) => {
                let paced_at = began + PACE * clients as u64;
                self.schedule(world, answered_at.max(paced_at), None);
            }
            (None, Load::Rate(_)) => {}
        }
    }
}
