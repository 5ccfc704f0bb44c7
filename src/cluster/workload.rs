//! Simulated clients that read and write in the background while other commands run.
//!
//! Each client runs a closed loop: it sends a request, waits for the answer, and sends the next, until its time is
//! over. The requests are those of the [`Workload`]. A random serving node coordinates, and the way there and back takes
//! the network's time. Errors are counted, and the client goes on. The clients have their own random stream, so they do
//! not shift the draws of the network.
//!
//! A read is stale if it misses a write that was acknowledged before the read began, according to the
//! [ack history](super::check::ack_history). That cannot happen with quorum reads and writes, but it can at level ONE.
//!
//! Caveats: a read begins when its coordinator has it, and a write is acknowledged when its coordinator answers. A
//! write that power losses took from all its replicas is lost, and missing it is not stale. All clients together send
//! at most 100,000 requests per virtual second, so that a thousand of them run in about real time.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, Sender, channel};

use super::Cluster;
use super::world::event::SimEvent;
use crate::api::workload::Workload;
use crate::api::{ClientsOptions, ClientsReport, Error, KeyAction, OpReport, RequestOptions};
use crate::protocol::envelope::OperationId;
use crate::types::rng::Rng;
use crate::types::{Key, Time, Version};

/// The least average time between two requests of all clients together.
const PACE: Time = Time(10);
/// The time after which a client that was refused at once tries again.
const PAUSE_AFTER_REFUSAL: Time = Time(1_000);

/// The simulated clients of a cluster.
#[derive(Debug, Default)]
pub(super) struct WorkloadState {
    pub(super) running: Option<SimulatedClients>,
    /// The report of the last run, until it is taken.
    ended: Option<ClientsReport>,
    /// The number of runs so far.
    runs: u64,
}

impl WorkloadState {
    /// Returns true if a simulated client waits for this operation.
    pub(super) fn waits_for(&self, operation: OperationId) -> bool {
        self.running.as_ref().is_some_and(|clients| clients.waiting.contains_key(&operation))
    }
}

/// One run of simulated clients.
#[derive(Debug)]
pub(super) struct SimulatedClients {
    workload: Workload,
    rng: Rng,
    waiting: BTreeMap<OperationId, WorkloadOp>,
    /// The number of clients that have not ended.
    active: usize,
    stale: u64,
    /// Takes the report, in place of [`Cluster::take_clients`].
    waiter: Option<Sender<ClientsReport>>,
}

/// A request that a simulated client waits for.
#[derive(Debug)]
struct WorkloadOp {
    is_read: bool,
    /// For a read, the key and its newest version that was acknowledged before the read began.
    due: Option<(Key, Version)>,
    /// The network time from the client to the coordinator and back.
    travel: Time,
}

impl SimulatedClients {
    /// Returns the least time between two requests of one client.
    fn pace(&self) -> Time {
        Time(PACE.0 * self.workload.options.clients as u64)
    }

    fn report(self, now: Time) -> ClientsReport {
        self.workload.report(now.since(self.workload.started), Some(self.stale))
    }
}

impl Cluster {
    /// Starts simulated clients and returns at once. They run whenever virtual time moves.
    ///
    /// # Errors
    /// E135 without nodes, E401 for no clients or more than [`MAX_CLIENTS`](super::MAX_CLIENTS), E203 while other clients run.
    pub fn start_clients(&mut self, options: ClientsOptions) -> Result<(), Error> {
        if self.world.nodes.is_empty() {
            return Err(Error::NoNodes);
        }
        Workload::check(options)?;
        if let Some(others) = &self.workload.running {
            return Err(Error::ClientsRunning { clients: others.active });
        }

        self.workload.runs += 1;
        self.workload.running = Some(SimulatedClients {
            workload: Workload::new(options, self.world.now),
            rng: self.world.streams.stream(&format!("clients {}", self.workload.runs)),
            waiting: BTreeMap::new(),
            active: options.clients,
            stale: 0,
            waiter: None,
        });

        for _ in 0..options.clients {
            self.world.queue.schedule(self.world.now, SimEvent::ClientTurn);
        }
        Ok(())
    }

    /// Like [`Cluster::start_clients`], for callers that overlap: the report arrives on a channel of this run alone.
    pub(crate) fn start_own_clients(&mut self, options: ClientsOptions) -> Result<Receiver<ClientsReport>, Error> {
        self.start_clients(options)?;
        let (waiter, report) = channel();
        if let Some(clients) = &mut self.workload.running {
            clients.waiter = Some(waiter);
        }
        Ok(report)
    }

    /// Takes the report of the simulated clients, if they have ended since the previous call.
    pub fn take_clients(&mut self) -> Option<ClientsReport> {
        self.workload.ended.take()
    }

    /// Makes each simulated client end after the answer that it waits for.
    pub(crate) fn stop_clients(&mut self) {
        if let Some(clients) = &mut self.workload.running {
            // Each client finds at its next turn that its time is over.
            clients.workload.options.duration = self.world.now.since(clients.workload.started);
        }
    }

    /// Sends one client's next request, or ends the client.
    pub(super) fn on_client_turn(&mut self) {
        let now = self.world.now;
        let Some(clients) = &mut self.workload.running else { return };
        if now.since(clients.workload.started) >= clients.workload.options.duration {
            clients.active -= 1;
            // The last client to end delivers the report.
            if let Some(mut clients) = self.workload.running.take_if(|clients| clients.active == 0) {
                match clients.waiter.take() {
                    Some(waiter) => drop(waiter.send(clients.report(now))),
                    None => self.workload.ended = Some(clients.report(now)),
                }
            }
            return;
        }

        let (key, action) = clients.workload.draw(&mut clients.rng);
        let is_read = matches!(action, KeyAction::Get);

        let mut serving = self.world.ids_where(|_, host| host.is_serving() && !host.is_retiring);
        serving.retain(|node| !self.world.is_known_to_hang(*node));
        let index = clients.rng.below(serving.len().max(1) as u64) as usize;
        // If the list is empty, the request names no coordinator, and the cluster chooses one or refuses it.
        let node = serving.get(index).copied();
        let travel = node.map_or(Time(0), |node| self.world.network.round_trip(node, &mut clients.rng));
        let via = node.map(|node| self.world.label(node));
        let options = RequestOptions { level: clients.workload.options.level, via, ttl: None };

        let key = Key::new(key);
        let due = key.clone().ok().filter(|_| is_read);
        let due = due.and_then(|key| self.observers.checkers.acks.due(&key).map(|newest| (key, newest)));
        let started = key.map_err(Error::from).and_then(|key| self.start_recorded(key, action, &options));

        // Starting the request has borrowed the whole cluster, so the clients are looked up again.
        let Some(clients) = &mut self.workload.running else { return };
        if let Ok(id) = started {
            clients.waiting.insert(id, WorkloadOp { is_read, due, travel });
        } else {
            clients.workload.count(is_read, &started, Time(0));
            self.world.queue.schedule(now.plus(PAUSE_AFTER_REFUSAL), SimEvent::ClientTurn);
        }
    }

    /// Gives an answer to the simulated client that waits for it. Returns false if there is none.
    pub(super) fn on_workload_answer(&mut self, id: OperationId, answer: &Result<OpReport, Error>, took: Time) -> bool {
        let now = self.world.now;
        let Some(clients) = &mut self.workload.running else { return false };
        let Some(WorkloadOp { is_read, due, travel }) = clients.waiting.remove(&id) else { return false };

        if let Some((key, newest)) = due
            && let Ok(OpReport::Read(report)) = answer
        {
            // The read need not return a write that has since been deleted, or lost with its nodes.
            let is_due = self.observers.checkers.acks.due(&key) >= Some(newest);
            clients.stale += u64::from(is_due && report.version < Some(newest));
        }

        clients.workload.count(is_read, answer, took.plus(travel));

        // The way back of this request and the way there of the next take one round trip. Some time must pass, or the
        // clients would keep the clock from ever moving.
        let after_travel = now.plus(travel.max(Time(1)));
        let began = now.since(took);
        let next = after_travel.max(began.plus(clients.pace()));
        self.world.queue.schedule(next, SimEvent::ClientTurn);
        self.record_end(id, answer);
        true
    }
}
