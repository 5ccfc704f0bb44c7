//! Results as text, JSON and CSV.

use kvsim_core::storage::log::SyncPolicy;
use serde_json::{Value, json};

use super::flags::{BenchWorkload, Settings};
use super::workers::Measurement;
use crate::command::escape;
use crate::command::numbers::{counted, grouped, percent, significant};
use crate::command::render::{TextStyle, TextWriter};
use crate::command::wrap::widest;

/// The result of one workload.
pub struct Row<'a> {
    pub settings: &'a Settings,
    pub workload: BenchWorkload,
    /// The keys that the workload used; fewer than in the settings if it had no time for all.
    pub keys: u32,
    pub measured: Measurement,
}

impl Row<'_> {
    /// Returns the cells under [`HEADER`].
    fn cells(&self) -> [String; 4] {
        // A single call has no percentiles.
        let has_latency =
            !matches!(self.workload, BenchWorkload::Recovery | BenchWorkload::Addnode) && self.measured.ops > 0;
        let latency = |quantile| if has_latency { significant(self.microseconds(quantile)) } else { "-".to_owned() };
        [self.workload.name().to_owned(), grouped(self.ops_per_second().round() as u64), latency(0.50), latency(0.99)]
    }

    /// Describes what the workload runs on.
    fn heading(&self) -> String {
        let threads = counted(self.settings.threads_of(self.workload) as u64, "thread");
        if self.workload.is_simulated() {
            format!("simulated cluster (the prompt): in memory, {threads}")
        } else {
            format!("embedded store (the library): files in {}, {threads}", escape::path(&self.settings.temporary))
        }
    }

    /// Describes the operations of the workload.
    fn description(&self) -> String {
        let mut text = match self.workload {
            BenchWorkload::Addnode if let Some(share) = self.measured.moved_share => {
                let ms = significant(self.measured.elapsed.as_secs_f64() * 1e3);
                format!("copies/s; moved {} in {ms} ms", percent(share))
            }
            BenchWorkload::Addnode => "the join has failed".to_owned(),
            BenchWorkload::Put | BenchWorkload::Write => "puts".to_owned(),
            BenchWorkload::WriteBatched => format!("puts; latency of a batch of {}", self.settings.in_flight),
            BenchWorkload::Get | BenchWorkload::Read => "gets".to_owned(),
            BenchWorkload::ReadCold => "gets from the log files".to_owned(),
            BenchWorkload::Mixed | BenchWorkload::Simulated => "half puts, half gets".to_owned(),
            BenchWorkload::Transaction => "reads and writes of two keys".to_owned(),
            BenchWorkload::SimulatedCas => "conditional writes".to_owned(),
            BenchWorkload::Recovery => "log records read at startup".to_owned(),
        };
        if let Some(rate) = self.measured.hit_rate {
            // Rounded down, so that 100 % means no miss.
            text += &format!("; {} % cache hits", (rate * 100.0).floor());
        }
        text
    }

    /// Returns the fields of JSON and CSV, as an object.
    fn fields(&self) -> Value {
        let Row { settings, workload, keys, ref measured } = *self;
        json!({
            "name": workload.name(),
            "engine": if workload.is_simulated() { "sim" } else { "inline" },
            "threads": settings.threads_of(workload),
            "in_flight": settings.in_flight_of(workload),
            "ops": measured.ops,
            "keys": keys,
            "value_bytes": settings.value_bytes,
            "replicas": settings.copies_held(),
            "read_quorum": settings.quorum(),
            "write_quorum": settings.quorum(),
            "sync": settings.sync.name(),
            "ops_per_sec": (self.ops_per_second() * 100.0).round() / 100.0,
            "p50_us": self.microseconds(0.50),
            "p99_us": self.microseconds(0.99),
            "p999_us": self.microseconds(0.999),
            "hit_rate": measured.hit_rate,
            "moved_share": measured.moved_share,
        })
    }

    fn microseconds(&self, quantile: f64) -> f64 {
        self.measured.calls.value_at_quantile(quantile) as f64 / 1e3
    }

    fn ops_per_second(&self) -> f64 {
        let seconds = self.measured.elapsed.as_secs_f64();
        if seconds > 0.0 { self.measured.ops as f64 / seconds } else { 0.0 }
    }
}

/// Returns the lines that are printed before the workloads run: the build, the cluster and its data.
pub fn opening(settings: &Settings, style: TextStyle) -> Vec<u8> {
    let nodes = counted(settings.nodes as u64, "node");
    let replicas = counted(settings.copies_held() as u64, "replica");
    let keys = counted(settings.keys.into(), "key");
    let size = grouped(settings.value_bytes as u64);

    let mut out = TextWriter::new(style);
    if cfg!(debug_assertions) {
        out.line("this is a debug build; cargo run --release is faster");
    }
    out.line(&format!("{nodes} in one process, {replicas}, quorum {}; {keys}, {size}-byte values", settings.quorum()));
    out.into_bytes()
}

/// Returns the table, and notes on how to read it. Without rows it is empty.
pub fn text(settings: &Settings, rows: &[Row<'_>], style: TextStyle) -> Vec<u8> {
    if rows.is_empty() {
        return Vec::new();
    }

    let mut out = TextWriter::new(style);
    out.row("");
    table(&mut out, rows, if style.terminal { style.width } else { usize::MAX });
    out.row("");

    let short = rows.iter().filter(|row| row.keys < settings.keys);
    let short = Vec::from_iter(short.map(|row| format!("{} {}", row.workload.name(), grouped(row.keys.into()))));
    if !short.is_empty() {
        out.line(&format!("fewer keys, for lack of time: {}", short.join(", ")));
    }
    out.dim("p50, p99: 50 % and 99 % of the operations took at most this many microseconds");
    if rows.iter().any(|row| row.workload == BenchWorkload::Addnode) {
        let fair = percent(settings.fair_share());
        out.dim(&format!("addnode: the copies of keys that move to one more node; {fair} of all is fair"));
    }
    if rows.iter().any(|row| row.workload.is_simulated()) {
        out.dim("all times are wall-clock; simulated delays are virtual time and do not count");
    } else {
        out.dim("all times are wall-clock");
    }
    if rows.iter().any(|row| !row.workload.is_simulated()) {
        out.dim(&format!("--sync {}: {}", settings.sync.name(), durability(settings.sync)));
    }
    if settings.workloads.len() < BenchWorkload::ALL.len() {
        out.dim("more workloads: kvsim benchmark --all");
    }
    out.into_bytes()
}

/// Writes the rows, under headings that say what they run on. Descriptions that do not fit in `width` follow the table.
fn table(out: &mut TextWriter, rows: &[Row<'_>], width: usize) {
    let cells: Vec<_> = std::iter::once(HEADER.map(str::to_owned)).chain(rows.iter().map(Row::cells)).collect();
    let [a, b, c, d] = std::array::from_fn(|column| widest(cells.iter().map(|row| &row[column])));
    let aligned = |[name, rate, p50, p99]: &[String; 4]| format!("{name:a$}  {rate:>b$}  {p50:>c$}  {p99:>d$}");
    let described = |row: &Row<'_>| format!("{}  {}", aligned(&row.cells()), row.description());
    let fits = rows.iter().all(|row| described(row).len() <= width);

    out.row(&aligned(&cells[0]));
    for group in rows.chunk_by(|one, next| one.heading() == next.heading()) {
        out.lead(&group[0].heading());
        for row in group {
            let line = if fits { described(row) } else { aligned(&row.cells()) };
            out.row(&line);
        }
    }
    if !fits {
        out.row("");
        for row in rows {
            out.dim(&format!("{}: {}", row.workload.name(), row.description()));
        }
    }
}

/// Returns one object on one line.
pub fn json(rows: &[Row<'_>], ok: bool) -> Vec<u8> {
    let results: Vec<_> = rows.iter().map(Row::fields).collect();
    format!("{}\n", json!({ "command": "benchmark", "ok": ok, "results": results })).into_bytes()
}

/// Returns a header, and one line per row.
pub fn csv(settings: &Settings, rows: &[Row<'_>]) -> Vec<u8> {
    let line = |row: &Row<'_>, cell: fn((&String, &Value)) -> String| {
        Vec::from_iter(row.fields().as_object().into_iter().flatten().map(cell)).join(",") + "\n"
    };

    // The names come from an empty row, so that there is a header even if no workload has finished.
    let empty = Row { settings, workload: BenchWorkload::Write, keys: 0, measured: Measurement::default() };
    let mut text = line(&empty, |(name, _)| name.clone());
    for row in rows {
        text.push_str(&line(row, |(_, value)| csv_cell(value)));
    }
    text.into_bytes()
}

fn csv_cell(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        // JSON would print a whole number as `5.0`.
        _ => value.as_f64().unwrap_or_default().to_string(),
    }
}

/// Describes how durable an acknowledged put is.
fn durability(sync: SyncPolicy) -> &'static str {
    match sync {
        SyncPolicy::Always => "a put is flushed to disk before it is acknowledged",
        SyncPolicy::Interval => "a power loss can lose about the last 100 ms of puts",
        SyncPolicy::Never => "a power loss can lose all puts that the OS has not flushed",
    }
}

const HEADER: [&str; 4] = ["workload", "ops/s", "p50 us", "p99 us"];

#[cfg(test)]
mod tests;
