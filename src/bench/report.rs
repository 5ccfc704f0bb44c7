//! Results as text, JSON and CSV.

use std::path::Path;

use serde_json::{Value, json};

use super::flags::{Settings, Workload};
use super::workers::Measurement;
use crate::command::escape;
use crate::command::render::{counted, grouped};
use crate::storage::log::SyncPolicy;

/// The result of one workload.
pub struct Row<'a> {
    pub settings: &'a Settings,
    pub workload: Workload,
    pub measured: &'a Measurement,
}

impl Row<'_> {
    /// Returns the result in the form of redis-benchmark's summary.
    pub fn text(&self) -> String {
        let (Measurement { ops, elapsed, calls, .. }, in_flight) =
            (self.measured, self.settings.in_flight_of(self.workload));
        let (min, max) = if calls.is_empty() { (0, 0) } else { (calls.min(), calls.max()) };
        let [p50, p95, p99] = [0.50, 0.95, 0.99].map(|quantile| calls.value_at_quantile(quantile) as f64);
        let figures =
            [calls.mean(), min as f64, p50, p95, p99, max as f64].map(|ns| format!("{:10.3}", ns / 1e6)).concat();
        let names = ["avg", "min", "p50", "p95", "p99", "max"].map(|name| format!("{name:>10}")).concat();
        let (threads, each) =
            (counted(self.threads() as u64, "thread"), if self.threads() == 1 { "" } else { " each" });
        let batch = if in_flight > 1 { format!(", of a batch of {in_flight}") } else { String::new() };
        let (noun, load, call) = match self.workload {
            Workload::Recovery => ("records", threads, ", of opening the directory once".to_owned()),
            _ => ("requests", format!("{threads}, {in_flight} in flight{each}"), batch),
        };
        let (name, meaning, ops) = (self.workload.name(), meaning(self.workload), grouped(*ops));
        let (seconds, rate) = (elapsed.as_secs_f64(), self.ops_per_second());
        format!(
            "\n====== {name} ======\n  {meaning}\n  {ops} {noun} in {seconds:.2} seconds; {load}\n\n  \
             throughput summary: {rate:.2} {noun} per second\n  latency summary (msec{call}):\n  {names}\n  {figures}\n"
        )
    }

    pub fn csv(&self) -> String {
        self.csv_line(|_, value| match value {
            Value::String(text) => text.clone(),
            // JSON would print a whole number as `5.0`.
            _ => value.as_f64().unwrap_or_default().to_string(),
        })
    }

    fn csv_line(&self, cell: fn(&str, &Value) -> String) -> String {
        let fields = self.fields();
        Vec::from_iter(fields.as_object().into_iter().flatten().map(|(name, value)| cell(name, value))).join(",") + "\n"
    }

    /// Returns the fields of JSON and CSV, as an object.
    pub fn fields(&self) -> Value {
        let Row { settings, workload, measured } = *self;
        let microseconds = |quantile| measured.calls.value_at_quantile(quantile) as f64 / 1e3;
        json!({
            "name": workload.name(),
            "engine": if workload == Workload::Simulated { "sim" } else { "inline" },
            "threads": self.threads(),
            "in_flight": settings.in_flight_of(workload),
            "ops": measured.ops,
            "keys": settings.keys,
            "value_bytes": settings.value_bytes,
            "replicas": settings.copies_held(),
            "read_quorum": settings.quorum(),
            "write_quorum": settings.quorum(),
            "sync": settings.sync.name(),
            "ops_per_sec": (self.ops_per_second() * 100.0).round() / 100.0,
            "p50_us": microseconds(0.50),
            "p99_us": microseconds(0.99),
            "p999_us": microseconds(0.999),
        })
    }

    fn threads(&self) -> usize {
        if self.workload == Workload::Recovery { 1 } else { self.settings.threads }
    }

    fn ops_per_second(&self) -> f64 {
        let seconds = self.measured.elapsed.as_secs_f64();
        if seconds > 0.0 { self.measured.ops as f64 / seconds } else { 0.0 }
    }
}

/// Returns the first lines of a benchmark: its settings, and the promise of an acknowledged write.
pub fn opening(settings: &Settings, scratch: Option<&Path>) -> String {
    let Settings { vnodes, seed, value_bytes, .. } = settings;
    let place = scratch.map_or_else(|| "no files".to_owned(), |path| format!("real files in {}", escape::path(path)));
    let (nodes, copies) = (counted(settings.nodes as u64, "node"), counted(settings.copies_held() as u64, "copy"));
    let (keys, ops) = (counted(settings.keys.into(), "key"), counted(settings.ops, "operation"));
    let (quorum, sync, promise) = (settings.quorum(), settings.sync.name(), promise(settings.sync));
    format!(
        "kvsim {} benchmark: wall-clock time, {place}\n\
         {nodes} of {vnodes} tokens, {copies}, read quorum {quorum}, write quorum {quorum}, seed {seed}\n\
         {keys}, values of {value_bytes} bytes, {ops} for each result\n\
         --sync {sync}, so that OK means: {promise}\n",
        env!("CARGO_PKG_VERSION"),
    )
}

/// Returns the names of the columns of [`Row::csv`].
pub fn csv_head(settings: &Settings) -> String {
    Row { settings, workload: Workload::Write, measured: &Measurement::default() }.csv_line(|name, _| name.to_owned())
}

fn meaning(workload: Workload) -> &'static str {
    match workload {
        Workload::Write => "puts, each acknowledged before the next",
        Workload::WriteBatched => "puts in batches that share the writes of the logs",
        Workload::Read => "gets of keys whose values are cached",
        Workload::ReadCold => "gets without a cache: each is a positioned read of a log",
        Workload::Mixed => "half puts, half gets; 1,000 values cached a node",
        Workload::Simulated => {
            "half puts, half gets of one simulated cluster a thread, in memory; virtual time, wall-clock figures"
        }
        Workload::Recovery => "the directory of a store that was closed, opened again",
    }
}

/// Describes the failures that an acknowledged write survives.
fn promise(sync: SyncPolicy) -> &'static str {
    match sync {
        SyncPolicy::Always => {
            "The disk reported the write flushed. Survives kill -9 and power loss if the drive is honest."
        }
        SyncPolicy::Interval => {
            "The operating system has it. Survives kill -9. Power loss can lose about the last 100 ms of \
             acknowledged writes, on every node at once."
        }
        SyncPolicy::Never => {
            "The operating system has it. Survives kill -9. Power loss can lose what it had not flushed."
        }
    }
}
