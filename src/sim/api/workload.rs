//! The workload of `clients`, which is the same on every backend: its requests, their retries, and
//! the report.
//!
//! The workload does no I/O. The backend's *driver* draws a [request](Workload::begin), sends an
//! [attempt](Workload::attempt), and reports the [reply](Workload::on_answer), which decides
//! whether to retry. All times are durations since the start of the run.
//!
//! In a [closed loop](Load::Clients), each client waits for its reply before its next request. In
//! an [open loop](Load::Rate), requests arrive at a given rate, regardless of the replies.
//!
//! Without a trace, clients write only under [`KEY_PREFIX`]: to the keys `0`, `1` and so on, and
//! their [probes](ClientsOptions::has_probes) to `once:..` and `counter:..`. Every put attempt
//! writes a unique value, so all keys but the counters qualify for the fast linearizability check.
//!
//! A workload [with counters](ClientsOptions::has_counters) gets new ones for each run. They start
//! at 0, and no late write of an earlier run can change them.
//!
//! # Latency
//! A request's latency is measured at the client, and includes all its attempts. Only a success has
//! one.
//!
//! A waiting client sends nothing, so in a closed loop a long pause shows up as only one slow
//! request among thousands (coordinated omission). No samples are made up to correct that. Instead
//! the report lists the slow requests separately, as a [`Stall`]. That includes those which got no
//! response, because their clients waited too.

mod errors;
mod keys;
#[cfg(test)]
mod tests;
mod timeline;
mod traced;

pub use timeline::{FaultLog, FaultPeriod, MAX_FAULT_SPANS};
pub(crate) use traced::made_up_value;
pub use traced::{Slot, TracedAction, TracedRequest};

use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Duration, Key, KeyChange, LimitError, Time, Value, parse_integer};

use self::errors::ErrorTally;
use self::keys::KeyChooser;
use self::timeline::{Ending, Sampler, Timeline};
use super::Error;
use super::report::{
    ClientsOptions, ClientsReport, ClientsSample, Increments, Load, MAX_RATE, NodeUtilisation,
    OpReport, Preset, Stall, TraceFacts,
};
use super::request::KeyAction;
use super::stats::{OpStats, OpStatus};
use crate::api::OperationKind;
use crate::api::latency::exponential;

/// The reserved prefix of all keys that the clients write.
pub const KEY_PREFIX: &str = "kvsim:client:";
/// The largest number of clients.
pub const MAX_CLIENTS: usize = 1_000;

/// One run of clients.
#[derive(Debug)]
pub struct Workload {
    pub options: ClientsOptions,
    /// The start time, which distinguishes this run's values from those of other runs.
    pub(crate) started: Time,
    is_stopped: bool,
    /// The time of the last arrival of an open loop, in microseconds.
    last_arrival_us: f64,
    keys: KeyChooser,
    writes_begun: u64,
    /// The retries that the [budget](ClientsOptions::retry_budget) still allows.
    retry_tokens: f64,
    reads: OpStats,
    writes: OpStats,
    increments: OpStats,
    deletes: OpStats,
    /// In a closed loop, the requests that a client has waited for, with or without a response.
    waits: OpStats,
    /// The outcomes of all writes. Unlike the other counts, these include the warm-up, as counters
    /// do.
    all_writes: Increments,
    /// The number of reads that found no value.
    empty_reads: u64,
    /// The number of requests that could not be sent in time.
    unsent: u64,
    errors: ErrorTally,
    timeline: Timeline,
}

/// A request in progress.
#[derive(Debug)]
pub struct WorkloadRequest {
    /// The number of its key, from 0.
    pub(crate) key: u64,
    /// The key from a trace, which takes the place of that number, and what to do with it.
    pub(crate) traced: Option<(Key, TracedAction)>,
    is_write: bool,
    probe: Option<Probe>,
    /// True while its next attempt is a get. Some workloads write by read-modify-write, which
    /// begins with a get.
    reads_next: bool,
    /// True if that get has just succeeded. The write that follows belongs to the same attempt.
    has_just_read: bool,
    /// Under [`Preset::Counter`], the number that this get has returned.
    counter: i64,
    pub(crate) arrived: Duration,
    /// The time that its last attempt spent at a simulated coordinator.
    at_coordinator: Option<Duration>,
    retries: usize,
    /// True if one of its attempts may have had an effect.
    is_indeterminate: bool,
    /// True if an attempt got no response.
    was_unanswered: bool,
}

impl WorkloadRequest {
    /// Returns a get of the key with the number 0.
    fn new(arrived: Duration) -> WorkloadRequest {
        WorkloadRequest {
            key: 0,
            traced: None,
            is_write: false,
            probe: None,
            reads_next: true,
            has_just_read: false,
            counter: 0,
            arrived,
            at_coordinator: None,
            retries: 0,
            is_indeterminate: false,
            was_unanswered: false,
        }
    }

    /// Takes the time that a coordinator `took`. Both halves of a read-modify-write count.
    pub(crate) fn note_time_at_coordinator(&mut self, took: Duration) {
        let read = self.at_coordinator.filter(|_| self.has_just_read);
        self.at_coordinator = Some(read.unwrap_or_default() + took);
    }

    /// Returns the status that the request has if it ends with this answer.
    pub(crate) fn status_after(&self, answer: Result<&OpReport, &Error>) -> OpStatus {
        match answer {
            Ok(_) => OpStatus::Ok,
            Err(_) if self.is_indeterminate => OpStatus::Indeterminate,
            Err(error) => OpStatus::from_error(error),
        }
    }
}

/// A write whose loss stays visible. If an ordinary put is lost, the next put of its key hides
/// that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Probe {
    /// A put of a key that is never written again, not even by a retry.
    NewKey,
    /// An increment of the counter with this number.
    Counter(u64),
}

impl Probe {
    /// Replaces 2 in 16 writes with a new key, and 1 in 16 with an increment.
    fn draw(rng: &mut Rng) -> Option<Probe> {
        match rng.below(16) {
            0 | 1 => Some(Probe::NewKey),
            2 => Some(Probe::Counter(rng.below(COUNTERS))),
            _ => None,
        }
    }
}

impl Workload {
    /// Returns E401 for a setting out of range, and E131 for values above `max_value` bytes.
    pub fn check(options: ClientsOptions, max_value: usize) -> Result<(), Error> {
        let check = |setting, given: u64, least: usize, most: usize| {
            let given = usize::try_from(given).unwrap_or(usize::MAX);
            if (least..=most).contains(&given) {
                Ok(())
            } else {
                Err(Error::Setting { setting, given, least, most })
            }
        };

        if options.value_size > max_value {
            return Err(LimitError::Value { len: options.value_size, max: max_value }.into());
        }
        match options.load {
            Load::Clients(clients) => check("clients", clients as u64, 1, MAX_CLIENTS)?,
            Load::Rate(rate) => {
                check("`--rate`", rate as u64, 1, MAX_RATE)?;
                let max_rate = MAX_BYTES_PER_SECOND / options.value_size.max(1);
                let (setting, rate) = match options.timing() {
                    Some(timing) => ("the highest rate with these sizes", timing.highest_rate),
                    None => ("`--rate` with this `--value-size`", rate as u64),
                };
                check(setting, rate, 1, max_rate)?;
            }
        }

        let max_keys = if options.has_counters() { MAX_COUNTERS } else { MAX_KEYS };
        check("`--keys`", options.keys, 1, max_keys)?;
        check("`--retries`", options.retries as u64, 0, MAX_RETRIES)?;

        let backoff_ms = options.backoff.as_micros().div_ceil(1_000);
        let max_backoff_ms = (MAX_BACKOFF.as_micros() / 1_000) as usize;
        check("`--backoff` in ms", backoff_ms, 0, max_backoff_ms)?;

        let Some(every) = options.every else { return Ok(()) };
        let intervals = |length: Duration| length.as_micros().div_ceil(every.as_micros().max(1));
        let length = match (options.trace, options.load) {
            (None, _) => {
                let setting = "`--for` divided by `--every`";
                return check(setting, intervals(options.duration), 1, MAX_INTERVALS);
            }
            (Some(TraceFacts { timing: Some(timing), .. }), _) => timing.span,
            (Some(trace), Load::Rate(rate)) => {
                Duration::from_micros(trace.rows() * Duration::SECOND.as_micros() / rate as u64)
            }
            // A closed loop takes at least this long. Its last interval has whatever is left.
            (Some(trace), Load::Clients(_)) => {
                Duration::from_micros(trace.rows() * Duration::SECOND.as_micros() / MAX_RATE as u64)
            }
        };
        let setting = "the trace's length divided by `--every`";
        check(setting, intervals(length.min(options.duration)), 1, MAX_INTERVALS)
    }

    pub fn new(options: ClientsOptions, started: Time) -> Workload {
        Workload {
            options,
            started,
            is_stopped: false,
            last_arrival_us: 0.0,
            keys: KeyChooser::new(&options),
            writes_begun: 0,
            retry_tokens: MAX_RETRY_TOKENS,
            reads: OpStats::default(),
            writes: OpStats::default(),
            increments: OpStats::default(),
            deletes: OpStats::default(),
            waits: OpStats::default(),
            all_writes: Increments::default(),
            empty_reads: 0,
            unsent: 0,
            errors: ErrorTally::default(),
            timeline: Timeline::new(options.warmup, options.duration, options.every),
        }
    }

    /// Lets reads also draw `count` keys that are numbered after the clients' own. The driver must
    /// supply their names.
    pub(crate) fn add_read_only_keys(&mut self, count: u64) {
        self.keys.read_only = count;
    }

    /// Stops new requests and retries, and ends the last interval at `now`.
    pub fn stop_at(&mut self, now: Duration) {
        self.is_stopped = true;
        self.end_load_at(now);
    }

    /// Ends the load as if the run had been planned to last until `now`. Requests keep their
    /// retries.
    pub(crate) fn end_load_at(&mut self, now: Duration) {
        self.timeline.shorten(now);
    }

    /// Returns true if the report includes `request`, which it does unless that began in the
    /// warm-up.
    pub(crate) fn is_measured(&self, request: &WorkloadRequest) -> bool {
        self.timeline.is_measured(request.arrived)
    }

    /// Returns true if the current interval is the warm-up.
    pub(crate) fn is_warming_up(&self) -> bool {
        self.timeline.is_warming_up()
    }

    /// Returns true if no request begins at this time or later.
    pub fn is_over(&self, at: Duration) -> bool {
        self.is_stopped || at >= self.timeline.load_end() || self.keys.is_loaded()
    }

    /// Draws the time of the next request of an open loop, or the end of the run if that comes
    /// first.
    pub fn next_arrival(&mut self, rate: usize, rng: &mut Rng) -> Duration {
        self.last_arrival_us +=
            exponential(rng) * Duration::SECOND.as_micros() as f64 / rate as f64;
        Duration::from_micros(self.last_arrival_us as u64).min(self.options.duration)
    }

    /// Like [`Workload::next_arrival`], for a request in this `slot`. Without one the trace has no
    /// more requests.
    pub(crate) fn next_arrival_in(&mut self, slot: Option<Slot>, rng: &mut Rng) -> Duration {
        let (Some(slot), Some(timing)) = (slot, self.options.timing()) else {
            return self.options.duration;
        };
        self.last_arrival_us = slot.draw(self.last_arrival_us, rng);
        // Rounding must not push the last row out of the run.
        let micros = (self.last_arrival_us as u64).min(timing.span.as_micros() - 1);
        Duration::from_micros(micros).min(self.options.duration)
    }

    /// Draws a request that has `arrived` at this time.
    pub fn begin(&mut self, arrived: Duration, rng: &mut Rng) -> WorkloadRequest {
        self.timeline.on_arrival(arrived);
        let drawn_key = self.keys.existing(rng);
        let is_write = rng.unit() >= self.options.reads;
        let is_insert =
            is_write && matches!(self.options.preset, Some(Preset::YcsbLoad | Preset::YcsbD));
        let key = if is_insert {
            self.keys.next_new()
        } else if is_write {
            self.keys.writable(drawn_key, rng)
        } else {
            drawn_key
        };

        let reads_next = !is_write || self.write_kind() == OperationKind::GetAndPut;
        let probe = if is_write && self.options.has_probes { Probe::draw(rng) } else { None };
        WorkloadRequest { key, is_write, probe, reads_next, ..WorkloadRequest::new(arrived) }
    }

    /// Begins the request of a trace that has `arrived` at this time.
    pub(crate) fn begin_traced(
        &mut self,
        arrived: Duration,
        TracedRequest { key, action, .. }: TracedRequest,
    ) -> WorkloadRequest {
        self.timeline.on_arrival(arrived);
        let is_write = action != TracedAction::Get;
        let traced = Some((key, action));
        WorkloadRequest { traced, is_write, reads_next: !is_write, ..WorkloadRequest::new(arrived) }
    }

    /// Like [`Workload::attempt`], if the request comes from a trace.
    pub(crate) fn attempt_traced(&mut self, request: &WorkloadRequest) -> Option<(Key, KeyAction)> {
        let (key, action) = request.traced.clone()?;
        self.timeline.on_attempt(request.arrived);
        let action = match action {
            TracedAction::Get => KeyAction::Get,
            TracedAction::Delete => KeyAction::Delete,
            TracedAction::Put { size } => {
                self.writes_begun += 1;
                KeyAction::Put(made_up_value(self.started, self.writes_begun, size))
            }
        };
        Some((key, action))
    }

    /// Returns the key and the action of a request's next attempt.
    pub fn attempt(&mut self, request: &WorkloadRequest) -> (String, KeyAction) {
        if !request.has_just_read {
            self.timeline.on_attempt(request.arrived);
        }
        let key = self.key_name(request.key);
        if request.reads_next {
            return (key, KeyAction::Get);
        }
        if self.options.preset == Some(Preset::Counter) {
            let value = request.counter.saturating_add(1).to_string();
            return (key, KeyAction::Put(value.as_bytes().into()));
        }
        if self.options.preset == Some(Preset::Incr) {
            return (key, KeyAction::Change(KeyChange::Increment(1)));
        }

        self.writes_begun += 1;
        // Unique across runs, for use as a value or in a key.
        let write_id = format!("{}.{}", self.started.0, self.writes_begun);
        match request.probe {
            Some(Probe::Counter(nth)) => {
                (format!("{KEY_PREFIX}counter:{nth}"), KeyAction::Change(KeyChange::Increment(1)))
            }
            // These keys accumulate, so keep their values short.
            Some(Probe::NewKey) => {
                (format!("{KEY_PREFIX}once:{write_id}"), KeyAction::Put(write_id.as_bytes().into()))
            }
            None => (key, KeyAction::Put(padded(write_id, self.options.value_size))),
        }
    }

    /// Returns the name of the clients' own key with this number.
    pub(crate) fn key_name(&self, number: u64) -> String {
        if self.options.has_counters() {
            format!("{KEY_PREFIX}counter:{}.{number}", self.started.0)
        } else {
            client_key(number)
        }
    }

    fn write_kind(&self) -> OperationKind {
        match self.options.preset {
            Some(Preset::YcsbF | Preset::Counter) => OperationKind::GetAndPut,
            Some(Preset::Incr) => OperationKind::Increment,
            _ => OperationKind::Put,
        }
    }

    /// Handles the reply to an attempt, received at `now`. If the request needs another attempt,
    /// returns it with the delay before that attempt.
    pub fn on_answer(
        &mut self,
        mut request: WorkloadRequest,
        answer: Result<&OpReport, &Error>,
        now: Duration,
        rng: &mut Rng,
    ) -> Option<(WorkloadRequest, Duration)> {
        let error = match answer {
            // The read of a read-modify-write has succeeded, so its write follows at once.
            Ok(report) if request.is_write && request.reads_next => {
                if let OpReport::Read(read) = report {
                    request.counter = read.value.as_deref().and_then(parse_integer).unwrap_or(0);
                }
                request.reads_next = false;
                request.has_just_read = true;
                return Some((request, Duration::ZERO));
            }
            Ok(report) => {
                self.on_success(&request, report, now);
                return None;
            }
            Err(error) => error,
        };

        let status = request.status_after(answer);
        request.is_indeterminate = status == OpStatus::Indeterminate;
        if error.is_indeterminate() {
            self.all_writes.indeterminate += 1;
        }
        request.has_just_read = false;
        request.was_unanswered |= error.is_unanswered();
        if request.retries < self.options.retries && !self.is_stopped && self.try_pay_for_retry() {
            // Full jitter (Brooker, "Exponential Backoff And Jitter", 2015).
            let doublings = request.retries.min(u32::BITS as usize);
            let limit = (self.options.backoff * (1 << doublings)).min(MAX_BACKOFF);
            request.retries += 1;
            return Some((request, Duration::from_micros(rng.below(limit.as_micros()))));
        }

        // Count only the last error, so that retries do not inflate the tally.
        if self.is_measured(&request) {
            self.errors.add(error);
        }
        self.end(&request, status, now);
        None
    }

    fn on_success(&mut self, request: &WorkloadRequest, report: &OpReport, now: Duration) {
        let is_empty_read = matches!(report, OpReport::Read(read) if read.value.is_none());
        if is_empty_read && self.is_measured(request) {
            self.empty_reads += 1;
        }
        if let Some(earned_tokens) = self.options.retry_budget {
            self.retry_tokens = MAX_RETRY_TOKENS.min(self.retry_tokens + earned_tokens);
        }
        if request.is_write {
            self.keys.on_written(request.key);
            self.all_writes.acknowledged += 1;
        }
        self.end(request, OpStatus::Ok, now);
    }

    /// Counts a message between nodes, for a request that the report includes or not.
    pub(crate) fn on_message(&mut self, is_measured: bool) {
        self.timeline.on_message(is_measured);
    }

    /// Fails a request that could not be sent in time.
    pub fn on_unsent(&mut self, request: &WorkloadRequest, now: Duration) {
        if self.is_measured(request) {
            self.unsent += 1;
        }
        self.end(request, OpStatus::Failed, now);
    }

    /// Pays for a retry. Returns false if the retry budget is spent.
    fn try_pay_for_retry(&mut self) -> bool {
        if self.options.retry_budget.is_none() {
            return true;
        }
        let has_token = self.retry_tokens >= 1.0;
        if has_token {
            self.retry_tokens -= 1.0;
        }
        has_token
    }

    fn end(&mut self, request: &WorkloadRequest, status: OpStatus, now: Duration) {
        let WorkloadRequest { arrived, at_coordinator, is_write, .. } = *request;
        let took = now - arrived;
        self.timeline.on_end(Ending { arrived, took, at_coordinator, status, is_write });
        if !self.is_measured(request) {
            return;
        }

        let is_ok = status == OpStatus::Ok;
        if matches!(self.options.load, Load::Clients(_)) && (is_ok || request.was_unanswered) {
            self.waits.ended(status, Some(took));
        }

        let stats = match (request.probe, &request.traced) {
            (Some(Probe::Counter(_)), _) => &mut self.increments,
            (_, Some((_, TracedAction::Delete))) => &mut self.deletes,
            _ if request.is_write => &mut self.writes,
            _ => &mut self.reads,
        };
        stats.ended(status, if is_ok { Some(took) } else { None });
    }

    /// Returns the time at which the driver must call [`Workload::end_interval`]; `None` after the
    /// last interval.
    pub fn interval_end(&self) -> Option<Duration> {
        self.timeline.interval_end()
    }

    /// Closes a reporting interval at `now`: either [`Workload::interval_end`] or the run's early
    /// end.
    pub fn end_interval(&mut self, now: Duration, busiest: Option<NodeUtilisation>) {
        self.timeline.end_interval(now, busiest);
    }

    /// Returns what the clients have seen since the previous call, or `None` if they began no
    /// requests in that time.
    pub fn take_sample(&mut self, now: Duration) -> Option<ClientsSample> {
        self.timeline.take_sample(Sampler::Display, now)
    }

    /// Like [`Workload::take_sample`], for the goals of lessons. Neither call affects the other.
    pub(crate) fn take_goals_sample(&mut self, now: Duration) -> Option<ClientsSample> {
        self.timeline.take_sample(Sampler::Goals, now)
    }

    /// Returns what the report would say of the requests that have ended by `now`.
    pub(crate) fn sample_so_far(&self, now: Duration) -> Option<ClientsSample> {
        self.timeline.total_sample(now)
    }

    /// Returns the number of requests that the report will include, and that have not ended.
    pub(crate) fn unfinished(&self) -> u64 {
        self.timeline.unfinished()
    }

    /// Returns the report of a run that `took` this long, without the parts that only its driver
    /// knows.
    pub fn report(&self, took: Duration) -> ClientsReport {
        let median = self.waits.report(OperationKind::Any).p50;
        let threshold = (median * STALL_FACTOR).max(MIN_STALL);
        let (requests, waited) = self.waits.slower_than(threshold);
        let stall = if requests > 0 { Some(Stall { requests, threshold, waited }) } else { None };

        let (total, late_successes) = self.timeline.total();
        let mut operations = vec![self.writes.report(self.write_kind())];
        if self.options.has_probes {
            operations.push(self.increments.report(OperationKind::Increment));
        }
        if self.options.trace.is_some_and(|trace| trace.deletes > 0) {
            operations.push(self.deletes.report(OperationKind::Delete));
        }
        operations.push(self.reads.report(OperationKind::Get));

        ClientsReport {
            options: self.options,
            took,
            operations,
            stall,
            stale: None,
            increments: self.options.has_counters().then_some(self.all_writes),
            write_backs: None,
            drops: None,
            existing_keys: None,
            preloaded: None,
            cache: None,
            hot_keys: None,
            busiest_second_key: None,
            empty_reads: self.empty_reads,
            unsent: self.unsent,
            stopped_by: None,
            frequent_error: self.errors.most_frequent(),
            sample: self.timeline.total_sample(total.to),
            total,
            late_successes,
            intervals: if self.options.every.is_some() {
                self.timeline.intervals().to_vec()
            } else {
                Vec::new()
            },
            faults: Vec::new(),
            faults_omitted_from: None,
            shortage: None,
        }
    }
}

/// Returns the name of the clients' key with this number.
pub(crate) fn client_key(number: u64) -> String {
    format!("{KEY_PREFIX}{number}")
}

/// Returns true if clients could have chosen this name. Other keys under [`KEY_PREFIX`] are a
/// user's.
pub(crate) fn is_named_by_clients(key: &[u8]) -> bool {
    let Some(Ok(name)) = key.strip_prefix(KEY_PREFIX.as_bytes()).map(str::from_utf8) else {
        return false;
    };
    // Clients write no sign and no leading zero.
    let number = |text: &str| text.parse::<u64>().ok().filter(|number| number.to_string() == text);
    let is_pair = |text: &str| {
        text.split_once('.').is_some_and(|(run, nth)| number(run).and(number(nth)).is_some())
    };
    match name.split_once(':') {
        None => number(name).is_some(),
        Some(("counter", rest)) => is_pair(rest) || number(rest).is_some_and(|nth| nth < COUNTERS),
        Some(("once", rest)) => is_pair(rest),
        Some(_) => false,
    }
}

/// Returns the value of a key that is preloaded at `now`. No client writes the same value, because
/// clients number their writes from 1.
pub(crate) fn preloaded_value(now: Time, size: usize) -> Value {
    padded(format!("{}.0", now.0), size)
}

fn padded(text: String, size: usize) -> Value {
    let mut value = text.into_bytes();
    value.resize(value.len().max(size), PADDING);
    value.into()
}

/// Returns true if clients with this value size could have written `value`. They pad a unique id to
/// `size`, but never cut it, so a value without padding may be longer.
pub(crate) fn is_padded_to(value: &[u8], size: usize) -> bool {
    value.len() == size || (value.len() > size && !value.ends_with(&[PADDING]))
}

const PADDING: u8 = b'.';
/// The number of counters for probes: increments sometimes overlap, but rarely contend.
const COUNTERS: u64 = 8;
/// The report reads each counter of a workload.
const MAX_COUNTERS: usize = 10_000;
/// More keys could not be written in a day.
const MAX_KEYS: usize = 1_000_000_000;
/// Bounds the memory used by the values of queued requests.
const MAX_BYTES_PER_SECOND: usize = 1_000_000_000;
const MAX_RETRIES: usize = 100;
/// The backoff stops growing here.
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// The capacity of the shared retry token bucket, as in gRPC's retry throttling.
const MAX_RETRY_TOKENS: f64 = 10.0;
/// Each interval is a row of the report.
const MAX_INTERVALS: usize = 1_000;
/// A request stalls if it takes this many times the median. On a network that is always slow, none
/// does.
const STALL_FACTOR: u64 = 10;
/// The lowest threshold of a stall. It is well above a read that has to ask another replica.
const MIN_STALL: Duration = Duration::from_millis(100);
