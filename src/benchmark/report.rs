//! Formats the results of `kvsim benchmark` as text, JSON or CSV.

use serde_json::{Map, Value, json};

use super::flags::{BenchWorkload, Settings, Target};
use super::rounds::Spread;
use super::workers::Measurement;
use crate::command::escape;
use crate::command::numbers::{counted, grouped, percent, significant};
use crate::command::render::{TextStyle, TextWriter};

/// The result of one workload on one target.
pub struct Row<'a> {
    pub settings: &'a Settings,
    pub target: Target,
    pub workload: BenchWorkload,
    pub measured: Measurement,
    /// The result of the [probe](super::cpu_wait) that followed the workload.
    pub cpu_wait_share: f64,
}

impl Row<'_> {
    /// Returns the cells under [`HEADER`].
    fn cells(&self) -> [String; 6] {
        // A single call has no percentiles.
        let is_single_call =
            matches!(self.workload, BenchWorkload::Recovery | BenchWorkload::Addnode);
        let has_latency = !is_single_call && self.measured.ops > 0;
        let latency = |quantile| {
            if has_latency { significant(self.latency_us(quantile)) } else { "-".to_owned() }
        };
        let throughput = grouped(self.ops_per_second().round() as u64);
        // Rounded down, so that 100% means no miss.
        let hits = self.measured.hit_rate.map(|rate| format!("{}%", (rate * 100.0).floor()));
        [
            self.workload.name().to_owned(),
            throughput,
            self.throughput_detail(),
            latency(0.50),
            latency(0.99),
            hits.unwrap_or_default(),
        ]
    }

    /// Returns the spread of the throughput. A single call has none, so it gives its unit instead.
    fn throughput_detail(&self) -> String {
        match self.workload {
            BenchWorkload::Addnode if let Some(share) = self.measured.moved_share => {
                format!("({} of copies)", percent(share))
            }
            BenchWorkload::Recovery => "(WAL records)".to_owned(),
            _ => Spread::cell(self.spread(), self.measured.ops),
        }
    }

    /// Returns true if both rows belong in one table.
    fn shares_table_with(&self, other: &Row<'_>) -> bool {
        self.target == other.target && self.workload.is_durable() == other.workload.is_durable()
    }

    /// Returns the fields of a JSON result, which are also the columns of the CSV.
    fn fields(&self) -> Map<String, Value> {
        let Row { settings, target, workload, ref measured, cpu_wait_share } = *self;
        let spread = self.spread();
        let fields = json!({
            "name": workload.name(),
            "engine": if target == Target::Simulated { "sim" } else { "inline" },
            "threads": settings.threads_for(target, workload),
            // Each thread waits for its response.
            "in_flight": 1,
            "ops": measured.ops,
            "keys": settings.keys,
            "value_bytes": settings.value_bytes,
            "replicas": settings.replicas(),
            "read_quorum": settings.read_quorum(),
            "write_quorum": settings.write_quorum(),
            "sync": settings.sync_for(workload).name(),
            "ops_per_sec": (self.ops_per_second() * 100.0).round() / 100.0,
            "p50_us": self.latency_us(0.50),
            "p99_us": self.latency_us(0.99),
            "p999_us": self.latency_us(0.999),
            "hit_rate": measured.hit_rate,
            "moved_share": measured.moved_share,
            "min_ops_per_sec": spread.map(|spread| spread.min),
            "max_ops_per_sec": spread.map(|spread| spread.max),
            "cpu_wait_share": cpu_wait_share,
        });
        let Value::Object(fields) = fields else { unreachable!("the literal is an object") };
        fields
    }

    /// Returns the latency of a call at `quantile`, in microseconds.
    fn latency_us(&self, quantile: f64) -> f64 {
        self.measured.calls.value_at_quantile(quantile) as f64 / 1e3
    }

    fn spread(&self) -> Option<Spread> {
        self.measured.rounds.spread(self.measured.ops, self.measured.elapsed)
    }

    fn ops_per_second(&self) -> f64 {
        let seconds = self.measured.elapsed.as_secs_f64();
        if seconds > 0.0 { self.measured.ops as f64 / seconds } else { 0.0 }
    }
}

/// Returns the lines that are printed before the workloads run: the build, the cluster and its
/// data.
pub fn opening(settings: &Settings, style: TextStyle) -> Vec<u8> {
    let nodes = counted(settings.cluster.nodes as u64, "node");
    let replicas = counted(settings.replicas() as u64, "replica");
    let quorum = match (settings.read_quorum(), settings.write_quorum()) {
        (read, write) if read == write => format!("quorum {read}"),
        (read, write) => format!("read quorum {read}, write quorum {write}"),
    };
    let cache = match settings.cluster.cache_entries {
        0 => "off".to_owned(),
        entries => grouped(entries as u64),
    };
    let keys = counted(settings.keys.into(), "key");
    let size = counted(settings.value_bytes as u64, "byte");

    let mut out = TextWriter::new(style);
    if cfg!(debug_assertions) {
        out.line("note: this is a debug build, so `cargo run --release` is faster");
    }
    out.line(&format!("Measuring a temporary cluster of {nodes} in wall-clock time."));
    out.dim(&format!("{keys} of {size}, {replicas}, {quorum}, cache {cache}"));
    out.into_bytes()
}

/// Returns one table per target, and one for the durable writes. Without rows the text is empty.
pub fn text(rows: &[Row<'_>], style: TextStyle) -> Vec<u8> {
    let mut out = TextWriter::new(style);
    for table in rows.chunk_by(Row::shares_table_with) {
        out.row("");
        out.lead(&heading(table));
        out.table_keeping(MIN_COLUMNS, HEADER, LABEL_COLUMNS, table.iter().map(Row::cells));
    }

    let mut remarks = Vec::new();
    if rows.iter().any(|row| row.workload.is_durable()) {
        remarks.push("The library defaults to sync always, where a put waits for the disk.");
    }
    if Target::ALL.iter().all(|target| rows.iter().any(|row| row.target == *target)) {
        remarks.push("The simulator computes every message, so it can be slower than the library.");
    }
    if !remarks.is_empty() {
        out.row("");
    }
    for remark in remarks {
        out.dim(remark);
    }
    out.into_bytes()
}

/// Describes what the rows of a table have run on.
fn heading(table: &[Row<'_>]) -> String {
    let Row { settings, target, workload, .. } = table[0];
    let sync = settings.sync_for(workload).name();
    if target == Target::Simulated {
        return format!("Simulated cluster (1 thread, sync {sync}, in memory)");
    }

    let files = escape::path(&settings.temporary);
    let threads = if workload.is_durable() {
        let count = |row: &Row<'_>| settings.threads_for(target, row.workload) as u64;
        let counts: Vec<_> = table.iter().map(|row| counted(count(row), "thread")).collect();
        counts.join(", then ")
    } else {
        counted(settings.threads as u64, "thread")
    };
    format!("Library ({threads}, sync {sync}, files in {files})")
}

/// Returns one object on one line.
pub fn json(rows: &[Row<'_>], ok: bool) -> Vec<u8> {
    let results: Vec<_> = rows.iter().map(Row::fields).collect();
    format!("{}\n", json!({ "command": "benchmark", "ok": ok, "results": results })).into_bytes()
}

/// Returns a header, and one line per row.
pub fn csv(settings: &Settings, rows: &[Row<'_>]) -> Vec<u8> {
    // The names come from an empty row, so that there is a header even if no workload has finished.
    let empty = Row {
        settings,
        target: Target::Library,
        workload: BenchWorkload::Write,
        measured: Measurement::default(),
        cpu_wait_share: 0.0,
    };
    let header: Vec<String> = empty.fields().into_iter().map(|(name, _)| name).collect();

    let mut text = header.join(",") + "\n";
    for row in rows {
        let cells: Vec<String> = row.fields().values().map(csv_cell).collect();
        text += &cells.join(",");
        text.push('\n');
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

const HEADER: [&str; 6] = ["workload", "ops/s", Spread::HEADING, "p50 µs", "p99 µs", "cache hits"];
/// The narrowest terminal still shows the workload and its throughput.
const MIN_COLUMNS: usize = 2;
/// Only the workload is aligned left.
const LABEL_COLUMNS: usize = 1;

#[cfg(test)]
mod tests;
