//! The workload of `clients`, which is the same on every backend: its requests, and the report on their answers.
//!
//! Clients use the keys `client:0` to `client:999`, and every write has a new value. So each key of their history can
//! be judged by the fast check for unique values.
//!
//! Latencies are reported as measured; a request that timed out counts with the time that its client waited. A waiting
//! client sends nothing, so a long pause is only one slow request among thousands (coordinated omission). The report
//! therefore lists such requests separately, as a [`Stall`].

use super::error::Error;
use super::report::{ClientsOptions, ClientsReport, Stall};
use super::request::KeyAction;
use super::stats::{OpStats, OpStatus};
use crate::types::Time;
use crate::types::rng::Rng;

/// The largest number of clients.
pub const MAX_CLIENTS: usize = 1_000;
/// The number of keys that they share.
const KEYS: u64 = 1_000;
/// A request stalls if it takes this many times the median. On a network that is always slow, none does.
const STALL_FACTOR: u64 = 10;
/// The lowest threshold of a stall. It is well above a read that has to ask another replica.
const MIN_STALL: Time = Time(100_000);

/// One run of clients.
#[derive(Debug)]
pub(crate) struct Workload {
    pub(crate) options: ClientsOptions,
    /// The time of its start. It keeps the values of this run apart from those of other runs.
    pub(crate) started: Time,
    writes_begun: u64,
    reads: OpStats,
    writes: OpStats,
}

impl Workload {
    /// Returns E401 for no clients, or for more than [`MAX_CLIENTS`].
    pub(crate) fn check(options: ClientsOptions) -> Result<(), Error> {
        if (1..=MAX_CLIENTS).contains(&options.clients) {
            return Ok(());
        }
        Err(Error::Setting { setting: "clients", given: options.clients, least: 1, most: MAX_CLIENTS })
    }

    pub(crate) fn new(options: ClientsOptions, started: Time) -> Workload {
        Workload { options, started, writes_begun: 0, reads: OpStats::default(), writes: OpStats::default() }
    }

    /// Draws the key and the action of the next request.
    pub(crate) fn draw(&mut self, rng: &mut Rng) -> (String, KeyAction) {
        let key = format!("client:{}", rng.below(KEYS));
        if rng.unit() < self.options.reads {
            return (key, KeyAction::Get);
        }
        self.writes_begun += 1;
        (key, KeyAction::Put(format!("{}.{}", self.started.0, self.writes_begun).as_bytes().into()))
    }

    /// Counts an answer for which its client has waited this long.
    pub(crate) fn count<T>(&mut self, is_read: bool, answer: &Result<T, Error>, took: Time) {
        let status = OpStatus::of(answer);
        let stats = if is_read { &mut self.reads } else { &mut self.writes };
        stats.ended(status, (status != OpStatus::Failed).then_some(took));
    }

    /// Returns the report of a run that `took` this long.
    pub(crate) fn report(&self, took: Time, stale: Option<u64>) -> ClientsReport {
        let all = OpStats::sum([&self.reads, &self.writes]);
        let median = all.report("all").p50;
        let threshold = Time(median.0.saturating_mul(STALL_FACTOR)).max(MIN_STALL);
        let (requests, waited) = all.slower_than(threshold);

        ClientsReport {
            clients: self.options.clients,
            took,
            operations: vec![self.writes.report("put"), self.reads.report("get")],
            stall: (requests > 0).then_some(Stall { requests, threshold, waited }),
            stale,
        }
    }
}
