//! Sends requests to a real cluster, and records them for `check`.
//!
//! - [`call`] and [`call_batch`] send requests and time them.
//! - [`SharedHistory`] wraps both, and records when each request starts and ends.
//! - [`BackgroundClients`] runs the `clients` command. A [`Workload`] draws the requests and keeps
//!   the statistics, and one thread per client sends them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::thread::{self, JoinHandle};

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Duration, Key, Levels, Time, Value, escape};
use kvsim_sim::api::workload::{FaultLog, Workload, WorkloadRequest};
use kvsim_sim::api::{
    ClientsOptions, ClientsReport, ClientsSample, Diagnostic, Error, ErrorCode, KeyAction, Load,
    OpReport,
};
use kvsim_sim::history::{HistoryRecorder, Ticket};

use super::adapter::{Access, Client, Request, Retry, error, locked};
use super::room::Permit;

/// A history shared between threads, with the clock that timestamps it.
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

    /// Sends a request, recording its start before sending and its end after the response.
    pub fn call(&self, client: &mut dyn Client, request: &Request) -> Result<OpReport, Error> {
        let ticket = self.begin(request);
        let result = call(client, request);
        self.end(ticket, request, &result);
        result
    }

    /// Records the start of a request. The clock is read under the lock, so that the times are in
    /// the order of the events.
    fn begin(&self, request: &Request) -> Option<Ticket> {
        self.recorder().begin(request.key, request.action, request.ttl, self.clock.now())
    }

    fn end(&self, ticket: Option<Ticket>, request: &Request, result: &Result<OpReport, Error>) {
        let mut recorder = self.recorder();
        if let Some(name) = request.sent_to.take() {
            recorder.note_node(ticket, &name);
        }
        recorder.end(ticket, result.as_ref(), self.clock.now());
    }

    /// Records the currently active faults.
    pub fn note_faults(&self, faults: Vec<String>) {
        self.recorder().note_faults(faults, self.clock.now());
    }

    /// Like [`call_batch`], but records each request. Skipped requests are recorded as failed.
    pub fn call_batch(
        &self,
        client: &mut dyn Client,
        requests: &[Request],
        on_failure: OnFailure,
    ) -> Vec<Result<OpReport, Error>> {
        let tickets: Vec<_> = requests.iter().map(|request| self.begin(request)).collect();
        let results = call_batch(client, requests, on_failure);
        for ((ticket, request), result) in tickets.into_iter().zip(requests).zip(&results) {
            self.end(ticket, request, result);
        }
        results
    }
}

/// What becomes of the unsent requests of a batch once one has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnFailure {
    Stop,
    GoOn,
}

/// Sends the requests of a [batch](Client::call_batch) without recording them. Requests that
/// the client could not batch are sent one by one. Each batched report gets an equal share of the
/// batch's time.
pub fn call_batch(
    client: &mut dyn Client,
    requests: &[Request],
    on_failure: OnFailure,
) -> Vec<Result<OpReport, Error>> {
    let clock = MonotonicClock::start();
    let answers = client.call_batch(requests);
    let elapsed = clock.elapsed();
    let batched = answers.iter().flatten().count();
    let share = elapsed / batched.max(1) as u64;

    let mut has_failed = false;
    let mut results = Vec::new();
    for (request, answer) in requests.iter().zip(answers) {
        let result = match answer {
            Some(answer) => answer.and_then(|report| finish_report(client, request, report, share)),
            None if has_failed => Err(error(
                ErrorCode::Unavailable,
                "an earlier request has failed",
                "repeat the command",
            )),
            None => call(client, request),
        };
        // A value that is too large to read says nothing about the other keys.
        let stops = |error: &Error| request.is_write() || error.code() != ErrorCode::TooLarge;
        has_failed |= result.as_ref().is_err_and(stops) && on_failure == OnFailure::Stop;
        results.push(result);
    }
    results
}

/// Sends a request without recording it.
pub fn call(client: &mut dyn Client, request: &Request) -> Result<OpReport, Error> {
    let clock = MonotonicClock::start();
    let report = client.call(request)?;
    finish_report(client, request, report, clock.elapsed())
}

/// Sets the report's duration. Fails if an `only_if_absent` put found a conflicting value. For a
/// put, `existed` then means that the store had the value, and nothing was written.
fn finish_report(
    client: &mut dyn Client,
    request: &Request,
    mut report: OpReport,
    took: Duration,
) -> Result<OpReport, Error> {
    if let (KeyAction::Put(value), OpReport::Written(written)) = (request.action, &mut report) {
        written.existed &= request.only_if_absent;
        if written.existed {
            check_same(client, request, value)?;
        }
    }

    match &mut report {
        OpReport::Written(report) => report.took = took.into(),
        OpReport::Read(report) => report.took = took.into(),
        OpReport::Committed(report) => report.took = took.into(),
    }
    Ok(report)
}

/// Returns E138 unless the existing key matches `put`: the same `value`, and both or neither have a
/// TTL.
///
/// Accepting a match lets an interrupted load be repeated.
fn check_same(client: &mut dyn Client, put: &Request, value: &Value) -> Result<(), Error> {
    let read = Request { reads_ttl: true, ..Request::new(put.key, &KeyAction::Get, put.level) };
    let conflict = match client.call(&read).map(OpReport::into_read) {
        Ok(found) if found.value.as_ref() == Some(value) => match (found.ttl, put.ttl) {
            (Some(_), None) => "this value, but with a TTL",
            (None, Some(_)) => "this value, but without a TTL",
            _ => return Ok(()),
        },
        // Even if the read fails, the put has shown that the key exists.
        _ => "a value",
    };
    let message =
        format!("the key '{}' already has {conflict}", escape::abbreviated(put.key.bytes()));
    Err(error(ErrorCode::KeyExists, message, "add `--overwrite` to replace such values"))
}

/// The settings of one run of clients.
pub struct ClientsPlan {
    pub access: Arc<Access>,
    pub history: Arc<SharedHistory>,
    pub options: ClientsOptions,
    pub levels: Levels,
    /// The key prefix.
    pub prefix: String,
    /// The total request limit across all clients.
    pub max_requests: u64,
    /// The permit to use space on an external cluster. The clients stop when its quota runs out or
    /// the store is too full.
    pub permit: Option<Permit>,
}

/// Clients on threads of their own, each with its own connections.
///
/// In a closed loop, each client waits for a response before sending its next request. In an open
/// loop, clients share an arrival schedule, and latency is measured from the scheduled arrival even
/// if no client was free (as in wrk2).
pub struct BackgroundClients {
    shared: Arc<SharedRun>,
    threads: Vec<JoinHandle<()>>,
    faults: FaultLog,
}

/// The state that the client threads of one run share.
struct SharedRun {
    plan: ClientsPlan,
    /// Measures the time since the start of the run.
    clock: MonotonicClock,
    must_stop: AtomicBool,
    /// The out-of-space error that ended the run early.
    stopped_by: OnceLock<Diagnostic>,
    state: Mutex<RunState>,
}

struct RunState {
    workload: Workload,
    rng: Rng,
    /// The number of requests begun.
    requests: u64,
    /// The latest time at which a client finished.
    ended: Duration,
}

impl BackgroundClients {
    /// Starts the clients. `new_client` creates the client with a given number.
    pub fn start(
        plan: ClientsPlan,
        mut new_client: impl FnMut(usize) -> Box<dyn Client>,
    ) -> Result<BackgroundClients, Error> {
        let started = plan.history.clock.now();
        let workload = Workload::new(plan.options, started);
        let state = Mutex::new(RunState {
            workload,
            rng: Rng::from_seed(started.0),
            requests: 0,
            ended: Duration::ZERO,
        });
        let shared = Arc::new(SharedRun {
            plan,
            clock: MonotonicClock::start(),
            must_stop: false.into(),
            stopped_by: OnceLock::new(),
            state,
        });

        let mut clients =
            BackgroundClients { shared, threads: Vec::new(), faults: FaultLog::new(Time(0)) };
        for number in 0..clients.count() {
            let shared = Arc::clone(&clients.shared);
            let client = new_client(number);
            let spawned = thread::Builder::new().spawn(move || shared.run_client(client));
            let thread = spawned.map_err(|failure| {
                let message = format!("cannot start a client: {failure}");
                error(ErrorCode::Unavailable, message, "start fewer clients")
            })?;
            clients.threads.push(thread);
        }
        Ok(clients)
    }

    pub fn count(&self) -> usize {
        client_count(self.shared.plan.options.load)
    }

    pub fn has_ended(&self) -> bool {
        self.threads.iter().all(JoinHandle::is_finished)
    }

    /// Records the currently active faults, for the report.
    pub fn note_faults(&mut self, faults: Vec<String>) {
        self.faults.update(self.shared.clock.now(), faults);
    }

    /// Returns what the clients have seen since the previous call, or `None` if they had ended by
    /// then.
    pub fn take_sample(&self) -> Option<ClientsSample> {
        let has_ended = self.has_ended();
        let RunState { workload, ended, .. } = &mut *locked(&self.shared.state);
        workload.take_sample(if has_ended { *ended } else { self.shared.clock.elapsed() })
    }

    /// Stops the clients, and returns the report.
    pub fn finish(mut self) -> ClientsReport {
        self.stop();
        let RunState { workload, ended, .. } = &mut *locked(&self.shared.state);
        end_intervals(workload, *ended);
        // The last interval is cut short.
        if workload.interval_end().is_some() {
            workload.end_interval(*ended, None);
        }
        let mut report = workload.report(*ended);
        report.stopped_by = self.shared.stopped_by.get().cloned();
        self.faults.add_to(&mut report);
        report
    }

    /// Stops each client after its outstanding request.
    pub fn stop(&mut self) {
        self.shared.stop();
        for thread in self.threads.drain(..) {
            thread.thread().unpark();
            // A client's panic has already been printed.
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
    /// Sends requests until the run is over.
    fn run_client(&self, mut client: Box<dyn Client>) {
        while let Some((request, arrival)) = self.next_request() {
            // In an open loop, a request may time out while it waits for a free client.
            if self.clock.elapsed() - arrival > self.plan.access.timeout {
                self.with_workload(|workload, now, _| workload.on_unsent(&request, now));
                continue;
            }

            let mut next = self.send_attempt(&mut *client, request);
            while let Some((request, wait)) = next {
                self.wait_until(self.clock.elapsed() + wait);
                next = self.send_attempt(&mut *client, request);
            }
        }
        let mut state = locked(&self.state);
        state.ended = self.clock.elapsed();
    }

    /// Waits for the next request, and returns it with the time of its arrival.
    fn next_request(&self) -> Option<(WorkloadRequest, Duration)> {
        // An open loop follows its schedule, unless the run has ended early. In a closed loop, the
        // next request arrives at once.
        let arrival = self.with_workload(|workload, now, rng| match workload.options.load {
            Load::Rate(rate) if !workload.is_over(Duration::ZERO) => {
                workload.next_arrival(rate, rng)
            }
            _ => now,
        });
        self.wait_until(arrival);

        let RunState { workload, rng, requests, .. } = &mut *locked(&self.state);
        if workload.is_over(arrival) || *requests >= self.plan.max_requests {
            return None;
        }
        *requests += 1;
        end_intervals(workload, self.clock.elapsed());
        Some((workload.begin(arrival, rng), arrival))
    }

    /// Sends one attempt. If another is needed, returns the request and the delay before it.
    fn send_attempt(
        &self,
        client: &mut dyn Client,
        request: WorkloadRequest,
    ) -> Option<(WorkloadRequest, Duration)> {
        let ClientsPlan { options, levels, prefix, .. } = &self.plan;
        let (key, action) = self.with_workload(|workload, _, _| workload.attempt(&request));
        let level =
            options.level.unwrap_or(if action.is_write() { levels.write } else { levels.read });
        let result = Key::new(prefix.clone() + &key)
            .map_err(Error::from)
            .and_then(|key| self.call(client, Request::new(&key, &action, level)));

        let next = self.with_workload(|workload, now, rng| {
            workload.on_answer(request, result.as_ref(), now, rng)
        });
        // Back off, or instant errors in a closed loop would flood the history and starve the nodes
        // of CPU.
        if result.is_err() && matches!(options.load, Load::Clients(_)) {
            Retry::default().pause();
        }
        next
    }

    /// Sends a request. Under a permit, the first out-of-space error stops all clients.
    fn call(&self, client: &mut dyn Client, mut request: Request) -> Result<OpReport, Error> {
        let Some(permit) = &self.plan.permit else {
            return self.plan.history.call(client, &request);
        };
        let charged = permit.charge(&mut request);
        let result = charged.and_then(|()| self.plan.history.call(client, &request));
        if let Err(error) = &result
            && error.code() == ErrorCode::NoRoom
        {
            self.stopped_by.get_or_init(|| error.diagnostic());
            self.stop();
        }
        result
    }

    fn stop(&self) {
        self.must_stop.store(true, Ordering::Relaxed);
        // Not `with_workload`, which would end the report's intervals up to now: the clients may
        // have finished long ago.
        let mut state = locked(&self.state);
        state.workload.stop_at(self.clock.elapsed());
    }

    /// Calls `act` with the workload and the time. Reading the clock under the lock keeps times
    /// monotonic.
    fn with_workload<T>(&self, act: impl FnOnce(&mut Workload, Duration, &mut Rng) -> T) -> T {
        let RunState { workload, rng, .. } = &mut *locked(&self.state);
        let now = self.clock.elapsed();
        end_intervals(workload, now);
        act(workload, now, rng)
    }

    /// Sleeps until `time` after the start, or until the clients are stopped.
    fn wait_until(&self, time: Duration) {
        while self.clock.elapsed() < time && !self.must_stop.load(Ordering::Relaxed) {
            thread::park_timeout((time - self.clock.elapsed()).min(MAX_SLEEP).into());
        }
    }
}

pub fn client_count(load: Load) -> usize {
    match load {
        Load::Clients(clients) => clients,
        Load::Rate(_) => OPEN_LOOP_CLIENTS,
    }
}

/// Ends the intervals of the report that are over by `now`.
fn end_intervals(workload: &mut Workload, now: Duration) {
    while let Some(end) = workload.interval_end()
        && end <= now
    {
        workload.end_interval(end, None);
    }
}

/// The maximum number of open-loop requests in flight. Each client needs several file descriptors
/// per node.
const OPEN_LOOP_CLIENTS: usize = 64;
/// The interval at which sleeping clients check whether another client has stopped the run.
const MAX_SLEEP: Duration = Duration::from_millis(100);
