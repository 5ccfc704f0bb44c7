//! Simulated clients that read and write at once while the next commands go on.
//!
//! Each asks, waits for its answer and asks again until its time is over (a closed loop), reading and
//! writing `client:0` to `client:999`, every write another value. Any node that is up coordinates, and the way to it and
//! back takes the network's time. Whatever becomes of an operation is counted; an error is no end, the client tries the next
//! key. Choices come from a random stream of their own, so the clients do not shift what the network draws.
//!
//! A client that waits does not ask, so a pause would show as one slow request among thousands. The latencies are therefore
//! corrected for coordinated omission: a request that took longer than usual counts also for those that its client would
//! have sent meanwhile (Gil Tene, HdrHistogram). Requests that timed out count with the time that their clients waited.
//!
//! A read is stale when it returns an older version than the newest that had been acknowledged before it began, by the
//! observer's [ledger](super::ack_history). Where reads and writes ask a majority there are none; at ONE there can be.
//!
//! Caveats: a read begins when its coordinator has it, and a write is acknowledged when its coordinator answers. Together
//! the clients ask at most 100,000 times a virtual second, so that a thousand of them can be played in about the time that
//! they are to take; up to about two hundred ask as fast as they are answered. What power losses have taken from everyone who
//! had confirmed it is lost, and no read without it is stale.

use std::collections::BTreeMap;

use super::event::SimEvent;
use super::metrics::{OpStats, OpStatus};
use super::report::{ClientsOptions, ClientsReport, OpReport};
use super::{Cluster, NodeId, OperationId, RequestOptions};
use crate::error::Error;
use crate::types::rng::Rng;
use crate::types::{Key, Time, Version};

/// Simulated clients, and what they have done.
#[derive(Debug, Default)]
pub(super) struct WorkloadState {
    pub(super) running: Option<SimulatedClients>,
    /// The report of those that ended.
    pub(super) ended: Option<ClientsReport>,
    pub(super) started: u64,
}

impl WorkloadState {
    /// Whether one of the clients waits for this operation.
    pub(super) fn waits_for(&self, operation: OperationId) -> bool {
        self.running.as_ref().is_some_and(|clients| clients.waiting.contains_key(&operation))
    }
}

/// The clients at work.
#[derive(Debug)]
pub(super) struct SimulatedClients {
    options: ClientsOptions,
    pub(super) rng: Rng,
    started: Time,
    /// With the time that the way to the coordinator and back takes.
    waiting: BTreeMap<OperationId, (WorkloadOp, Time)>,
    /// Clients that have not ended.
    active: usize,
    writes_begun: u64,
    reads: OpStats,
    writes: OpStats,
    stale: u64,
}

/// What a client waits for.
#[derive(Debug)]
enum WorkloadOp {
    Write,
    /// The key, and its newest version acknowledged before the read began.
    Read(Option<(Key, Version)>),
}

impl Cluster {
    /// Sets clients to work; returns at once. They go on in the time that commands take, and with
    /// [`Cluster::advance`].
    ///
    /// E135 without nodes; E401 for no client or more than [`MAX_CLIENTS`]; E203 while others are at work.
    pub fn start_clients(&mut self, options: ClientsOptions) -> Result<(), Error> {
        if self.simulation.nodes.is_empty() {
            return Err(Error::NoNodes);
        }
        if !(1..=MAX_CLIENTS).contains(&options.clients) {
            return Err(Error::Setting { setting: "clients", given: options.clients, least: 1, most: MAX_CLIENTS });
        }
        if let Some(others) = &self.workload.running {
            return Err(Error::ClientsRunning { clients: others.active });
        }
        self.workload.started += 1;
        self.with_branch(|branch, _| branch.on_clients_started());
        let rng = self.streams.stream(&format!("clients {}", self.workload.started));
        self.workload.running = Some(SimulatedClients {
            options,
            rng,
            started: self.simulation.now,
            waiting: BTreeMap::new(),
            active: options.clients,
            writes_begun: 0,
            reads: OpStats::default(),
            writes: OpStats::default(),
            stale: 0,
        });
        for _ in 0..options.clients {
            self.queue.schedule(self.simulation.now, SimEvent::ClientTurn);
        }
        Ok(())
    }

    /// The report of clients that have ended since this was last asked.
    pub fn take_clients(&mut self) -> Option<ClientsReport> {
        self.workload.ended.take()
    }

    /// Clients at work ask for nothing more: each ends with the answer that it waits for.
    pub(crate) fn stop_clients(&mut self) {
        if let Some(clients) = &mut self.workload.running {
            clients.options.duration = self.simulation.now.since(clients.started);
        }
    }

    /// One client asks for the next thing, or ends.
    pub(super) fn on_client_turn(&mut self) {
        let Some(clients) = &mut self.workload.running else { return };
        if self.simulation.now >= clients.until() {
            clients.active -= 1;
            if clients.active == 0 {
                self.end_clients();
            }
            return;
        }
        let (key, value) = clients.choose();
        let serving: Vec<NodeId> = self
            .simulation
            .nodes
            .iter()
            .filter(|(_, node)| node.is_serving() && !node.is_retiring)
            .map(|(id, _)| *id)
            .collect();
        let node = serving.get(clients.rng.below(serving.len().max(1) as u64) as usize).copied();
        let travel = node.map_or(Time(0), |node| self.simulation.network.round_trip(node, &mut clients.rng));
        let options = RequestOptions {
            level: clients.options.level,
            via: node.map(|node| self.label(node)),
            ..RequestOptions::default()
        };
        let (asked, started) = match &value {
            Some(value) => (WorkloadOp::Write, self.start_put(key.as_bytes(), value.as_bytes(), &options)),
            None => {
                let due = Key::new(&key).ok().and_then(|key| self.checkers.acks.due(&key).map(|newest| (key, newest)));
                (WorkloadOp::Read(due), self.start_get(key.as_bytes(), &options))
            }
        };
        let Some(clients) = &mut self.workload.running else { return };
        match started {
            Ok(id) => {
                clients.waiting.insert(id, (asked, travel));
            }
            Err(_) => {
                clients.account(&asked).ended(OpStatus::Failed, None);
                self.queue.schedule(self.simulation.now.plus(PAUSE_AFTER_REFUSAL), SimEvent::ClientTurn);
            }
        }
    }

    /// Notes the end of a client's operation. False if it was none of theirs.
    pub(super) fn on_simulated_answer(
        &mut self,
        id: OperationId,
        answer: &Result<OpReport, Error>,
        ending: OpStatus,
        took: Time,
    ) -> bool {
        let Some(clients) = &mut self.workload.running else { return false };
        let Some((asked, travel)) = clients.waiting.remove(&id) else { return false };
        if let (WorkloadOp::Read(Some((key, newest))), Ok(OpReport::Read(report))) = (&asked, answer) {
            // What has been deleted or lost with its nodes meanwhile is nothing that a read should return.
            let is_due = self.checkers.acks.due(key).is_some_and(|due| due >= *newest);
            clients.stale += u64::from(is_due && report.version.is_none_or(|version| version < *newest));
        }
        let waited = Some(took.plus(travel)).filter(|_| ending != OpStatus::Failed);
        clients.account(&asked).ended(ending, waited);
        // The way back of this request and the way there of the next take as long as both ways of this one. Time must pass, or
        // the clients would never let it.
        let next = self.simulation.now.plus(travel.max(Time(1)));
        self.queue.schedule(next.max(self.simulation.now.since(took).plus(clients.pace())), SimEvent::ClientTurn);
        true
    }

    fn end_clients(&mut self) {
        let Some(clients) = self.workload.running.take() else { return };
        let usual = clients.usual_interval();
        self.workload.ended = Some(ClientsReport {
            clients: clients.options.clients,
            took: self.simulation.now.since(clients.started),
            operations: vec![
                clients.writes.corrected(usual).report("put"),
                clients.reads.corrected(usual).report("get"),
            ],
            stale: clients.stale,
        });
    }
}

impl SimulatedClients {
    fn until(&self) -> Time {
        self.started.plus(self.options.duration)
    }

    /// From one request of a client to its next, at least.
    fn pace(&self) -> Time {
        Time(PACE.0 * self.options.clients as u64)
    }

    /// From one request of a client to its next, where nothing is in the way.
    fn usual_interval(&self) -> Time {
        let mut all = OpStats::default();
        all.add(&self.reads);
        all.add(&self.writes);
        all.report("all").p50.max(self.pace())
    }

    /// A key, and what to write there; nothing for a read.
    fn choose(&mut self) -> (String, Option<String>) {
        let key = format!("client:{}", self.rng.below(KEYS));
        if self.rng.unit() < self.options.reads {
            return (key, None);
        }
        self.writes_begun += 1;
        (key, Some(format!("{}.{}", self.started.0, self.writes_begun)))
    }

    fn account(&mut self, asked: &WorkloadOp) -> &mut OpStats {
        match asked {
            WorkloadOp::Read(_) => &mut self.reads,
            WorkloadOp::Write => &mut self.writes,
        }
    }
}

/// The most clients at once.
pub const MAX_CLIENTS: usize = 1_000;
/// The keys they share.
const KEYS: u64 = 1_000;
/// From one request of all clients to the next, on average, at least.
const PACE: Time = Time(10);
/// A client that was refused at once tries again after this.
const PAUSE_AFTER_REFUSAL: Time = Time(1_000);
