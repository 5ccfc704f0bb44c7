//! The requests of a session and its background clients, each recorded in one history.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};

use super::adapter::{Access, Answer, Client, Engine, Request, Retry, error, locked};
use crate::api::workload::Workload;
use crate::api::{ClientsOptions, ClientsReport, Error, ErrorCode, KeyAction, OpReport, ReadReport, WriteReport};
use crate::history::HistoryRecorder;
use crate::types::clock::time::MonotonicClock;
use crate::types::rng::Rng;
use crate::types::{Key, Levels, Time, Version, escape};

/// A history that several threads add to, and the clock of its times.
pub struct SharedHistory {
    recorder: Mutex<HistoryRecorder>,
    clock: MonotonicClock,
}

impl SharedHistory {
    pub fn new(recorder: HistoryRecorder) -> Arc<SharedHistory> {
        Arc::new(SharedHistory { recorder: Mutex::new(recorder), clock: MonotonicClock::start() })
    }

    pub fn recorder(&self) -> MutexGuard<'_, HistoryRecorder> {
        locked(&self.recorder)
    }

    /// Sends a request, and records its start before it leaves and its end after the answer has come.
    pub fn call(&self, client: &mut dyn Client, request: &Request) -> Result<OpReport, Error> {
        // The clock is read under the lock, so that the times are in the order of the events.
        let ticket = self.recorder().begin(request.key, request.action, request.ttl, self.clock.now());
        let result = call(client, request);
        self.recorder().end(ticket, result.as_ref(), self.clock.now());
        result
    }
}

/// Sends a request without recording it.
pub fn call(client: &mut dyn Client, request: &Request) -> Result<OpReport, Error> {
    let clock = MonotonicClock::start();
    let answer = client.call(request)?;
    let took = clock.now();
    if let KeyAction::Put(value) = request.action
        && answer.existed
    {
        let read = Request { action: &KeyAction::Get, only_if_absent: false, via: None, ..*request };
        // A load that was stopped can be repeated, because the same value is no conflict.
        if !client.call(&read).is_ok_and(|found| found.value.as_ref() == Some(value)) {
            let message = format!("the key '{}' has a value already", escape::abbreviated(request.key.bytes()));
            return Err(error(ErrorCode::KeyExists, message, "add --overwrite to replace such values"));
        }
    }

    let Answer { value, version, existed, replicas, acks, needed } = answer;
    Ok(if request.is_write() {
        OpReport::Written(WriteReport {
            replicas,
            acks,
            needed,
            existed,
            took,
            value,
            ..WriteReport::new(request.key, version.unwrap_or(Version::ZERO))
        })
    } else {
        let key = request.key.bytes().to_vec();
        OpReport::Read(ReadReport { key, value, version, replicas, acks, needed, took, ..ReadReport::default() })
    })
}

/// The settings of one run of clients.
pub struct ClientsPlan {
    pub engine: &'static dyn Engine,
    pub access: Arc<Access>,
    pub history: Arc<SharedHistory>,
    pub options: ClientsOptions,
    pub levels: Levels,
    /// The text in front of each key.
    pub prefix: String,
    /// The number of requests after which all clients end, even if they have time left.
    pub max_requests: u64,
}

/// Clients on threads of their own. Each sends a request, waits for the answer, and sends the next.
pub struct BackgroundClients {
    shared: Arc<SharedRun>,
    threads: Vec<JoinHandle<()>>,
}

struct SharedRun {
    plan: ClientsPlan,
    clock: MonotonicClock,
    must_stop: AtomicBool,
    state: Mutex<RunState>,
}

struct RunState {
    workload: Workload,
    rng: Rng,
    requests: u64,
    /// The time at which the last client so far has ended.
    ended: Time,
}

impl BackgroundClients {
    pub fn start(plan: ClientsPlan) -> Result<BackgroundClients, Error> {
        let started = plan.history.clock.now();
        let workload = Workload::new(plan.options, started);
        let state = Mutex::new(RunState { workload, rng: Rng::from_seed(started.0), requests: 0, ended: Time(0) });
        let shared = Arc::new(SharedRun { plan, clock: MonotonicClock::start(), must_stop: false.into(), state });

        let mut clients = BackgroundClients { shared, threads: Vec::new() };
        for number in 0..clients.count() {
            let shared = Arc::clone(&clients.shared);
            let thread = thread::Builder::new().spawn(move || shared.run_client(number)).map_err(|failure| {
                error(ErrorCode::Unavailable, format!("cannot start a client: {failure}"), "start fewer clients")
            })?;
            clients.threads.push(thread);
        }
        Ok(clients)
    }

    pub fn count(&self) -> usize {
        self.shared.plan.options.clients
    }

    pub fn has_ended(&self) -> bool {
        self.threads.iter().all(JoinHandle::is_finished)
    }

    /// Ends each client after the answer that it waits for, and returns their report.
    pub fn finish(mut self) -> ClientsReport {
        self.stop();
        let state = locked(&self.shared.state);
        state.workload.report(state.ended, None)
    }

    fn stop(&mut self) {
        self.shared.must_stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // A client that has panicked has printed why.
            let _ = thread.join();
        }
    }
}

impl Drop for BackgroundClients {
    fn drop(&mut self) {
        self.stop();
    }
}

impl SharedRun {
    fn run_client(&self, number: usize) {
        let ClientsPlan { engine, access, history, options, levels, .. } = &self.plan;
        let mut client = engine.client(Arc::clone(access), number);
        while let Some((key, action)) = self.next_request() {
            let is_read = matches!(action, KeyAction::Get);
            let level = options.level.unwrap_or(if is_read { levels.read } else { levels.write });
            let request = Request { key: &key, action: &action, level, via: None, ttl: None, only_if_absent: false };

            let started = self.clock.now();
            let result = history.call(&mut *client, &request);
            let took = self.clock.now().since(started);
            locked(&self.state).workload.count(is_read, &result, took);
            // Errors that come at once would fill the history, and take the cores from the nodes.
            if result.is_err() {
                Retry::default().pause();
            }
        }
        locked(&self.state).ended = self.clock.now();
    }

    fn next_request(&self) -> Option<(Key, KeyAction)> {
        let RunState { workload, rng, requests, .. } = &mut *locked(&self.state);
        let is_over = self.clock.now() >= self.plan.options.duration || *requests >= self.plan.max_requests;
        if is_over || self.must_stop.load(Ordering::Relaxed) {
            return None;
        }
        *requests += 1;
        let (key, action) = workload.draw(rng);
        Some((Key::new(self.plan.prefix.clone() + &key).ok()?, action))
    }
}
