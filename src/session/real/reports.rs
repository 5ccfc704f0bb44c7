//! Output for sessions on real engines: the banner, benchmark results, and the engine comparison.

use kvsim_core::types::Duration;
use kvsim_sim::api::{
    Backend, ClientsReport, FrequentError, LoadInterval, OperationKind, OperationMetrics,
};
use kvsim_sim::history::Verdict;

use crate::benchmark::cpu_wait;
use crate::benchmark::rounds::{RoundCounts, Spread};
use crate::command::findings::{Figure, FigureTable, Findings};
use crate::command::numbers::{counted, plural, timespan};
use crate::command::render::frequent_error;
use crate::command::{Response, escape};
use crate::engine::EngineCluster;

/// Returns the first lines of a session: the engine, and the addresses at which other programs can
/// reach it.
pub fn opening(cluster: &mut EngineCluster) -> Vec<String> {
    let addresses = cluster.addresses();
    let place = match cluster.directory() {
        Some(directory) => {
            format!(
                "It runs on this machine until the session ends, with its files in {}.",
                escape::path(directory)
            )
        }
        None => format!(
            "kvsim did not start it. The keys that kvsim generates begin with '{}'.",
            cluster.prefix
        ),
    };
    let nodes = plural(addresses.len(), "node");
    let first = format!("Using {} with {nodes} ({}). {place}", cluster.title(), levels(cluster));

    let mut entries = Vec::new();
    for (name, address) in addresses {
        entries.push(if name == address { name } else { format!("{name} {address}") });
    }
    vec![first, entries.join(", ")]
}

fn levels(cluster: &mut EngineCluster) -> String {
    match cluster.administration() {
        Ok(administration) => administration.default_levels().to_string(),
        Err(_) => String::new(),
    }
}

pub fn removed_keys(count: u64, prefix: &str) -> String {
    format!("Removed {} with the prefix '{prefix}'.", counted(count, "key"))
}

/// Returns the table of a benchmark, which has one report for each of the `workloads`.
pub fn benchmark(
    cluster: &mut EngineCluster,
    clients: usize,
    workloads: &[&str],
    reports: &[ClientsReport],
    cpu_wait_share: f64,
) -> Response {
    let mut rows = Vec::new();
    for (workload, report) in workloads.iter().zip(reports) {
        for metrics in &report.operations {
            let OperationMetrics { kind, ok, failed, indeterminate, p50, p99, .. } = *metrics;
            let errors = failed + indeterminate;
            if ok + errors == 0 {
                continue;
            }

            let micros = report.took.as_micros().max(1);
            let per_second = ok.saturating_mul(Duration::SECOND.as_micros()) / micros;
            let spread = round_counts(&report.intervals, kind).spread(ok, report.took.into());
            let min = spread.map(|spread| spread.min);
            let max = spread.map(|spread| spread.max);
            rows.push(vec![
                Figure::words("workload", "workload", workload),
                Figure::words("operation", "op", kind.name()),
                Figure::count("per_second", "ops/s", per_second),
                Figure::new("min_per_second", Spread::HEADING, min, Spread::cell(spread, ok)),
                Figure::new("max_per_second", "", max, ""),
                Figure::new("p50_us", "p50", p50.as_micros(), timespan(p50)),
                Figure::new("p99_us", "p99", p99.as_micros(), timespan(p99)),
                Figure::count("errors", "errors", errors),
            ]);
        }
    }

    let headline = format!(
        "{} with {}, consistency {}",
        cluster.title(),
        plural(clients, "client"),
        levels(cluster)
    );
    let mut remarks = vec![
        "Each client waits for its response. There are 1,000 keys, and values of about 12 bytes."
            .to_owned(),
    ];
    if cluster.directory().is_some() {
        remarks.push(
            "The nodes and the clients share this machine, and all their traffic goes through a \
             proxy."
                .to_owned(),
        );
    }
    remarks.extend(cpu_wait::warning([cpu_wait_share]));
    let mut findings = with_table(headline, rows, remarks);
    findings.fields.push(("cpu_wait_share", cpu_wait_share.into()));
    if let Some((run, frequent)) = most_frequent_error(reports) {
        findings.remarks.insert(0, format!("{}: {}", workloads[run], frequent_error(frequent)));
        findings.fields.push(("frequent_error", serde_json::json!(frequent)));
    }
    Response::Findings(Box::new(findings))
}

/// Returns the successes of one `kind` in each round. A benchmark sends only gets and puts.
fn round_counts(rounds: &[LoadInterval], kind: OperationKind) -> RoundCounts {
    let count = |round: &LoadInterval| match kind {
        OperationKind::Get => round.successful_reads,
        _ => round.successes - round.successful_reads,
    };
    RoundCounts(rounds.iter().map(count).collect())
}

/// Returns the error that occurred most often within one run, with that run's index.
pub fn most_frequent_error(reports: &[ClientsReport]) -> Option<(usize, &FrequentError)> {
    let errors = reports
        .iter()
        .enumerate()
        .filter_map(|(run, report)| Some((run, report.frequent_error.as_ref()?)));
    errors.max_by_key(|(_, frequent)| frequent.count)
}

/// The result of a multi-engine script on one engine.
pub struct EngineRun {
    pub engine: &'static str,
    pub version: String,
    pub verdict: Verdict,
}

/// Returns the final table of a multi-engine script.
///
/// `left_out` has the engines that could not be started, each with the reason.
pub fn comparison(runs: &[EngineRun], left_out: &[(&str, String)]) -> Response {
    let headline = format!("the verdicts of {}", plural(runs.len(), "engine"));
    let rows = runs.iter().map(comparison_row).collect();
    let mut findings = with_table(headline, rows, comparison_remarks(runs, left_out));

    findings.fields.push(("left_out", left_out.iter().map(|(engine, _)| *engine).collect()));
    let are_all_linearizable = runs.iter().all(|run| run.verdict.is_linearizable() == Some(true));
    findings.has_failed = !left_out.is_empty() || !are_all_linearizable;
    Response::Findings(Box::new(findings))
}

fn comparison_row(run: &EngineRun) -> Vec<Figure> {
    let Verdict { done_writes, indeterminate_writes, anomalies, .. } = &run.verdict;
    let is_linearizable = run.verdict.is_linearizable();
    let word = match is_linearizable {
        Some(true) => "yes",
        Some(false) => "no",
        None => "undecided",
    };
    vec![
        Figure::words("engine", "engine", run.engine),
        Figure::words("version", "version", &run.version),
        Figure::count("acknowledged_writes", "writes\ndone", *done_writes),
        Figure::count("indeterminate_writes", "writes\nindeterminate", *indeterminate_writes),
        Figure::count("lost_writes", "writes\nlost", anomalies.lost_writes),
        Figure::count("unchecked_writes", "writes\nunchecked", anomalies.unchecked_writes),
        Figure::count("stale_reads", "stale\nreads", anomalies.stale_reads),
        Figure::new("linearizable", "linearizable", is_linearizable, word),
    ]
}

fn comparison_remarks(runs: &[EngineRun], left_out: &[(&str, String)]) -> Vec<String> {
    let mut remarks = Vec::new();
    let mut outages = Vec::new();
    for EngineRun { engine, verdict, .. } in runs {
        if let Some(outage) = &verdict.write_outage {
            outages.push(format!("{engine} {}", timespan(outage.length)));
        }
    }
    if !outages.is_empty() {
        remarks.push(format!("Longest write outage: {}.", outages.join(", ")));
    }

    // The remaining remarks say what the table does not prove.
    remarks.push(
        "Each row is one run on one machine. A run can show a loss, but cannot prove that there \
         is none."
            .to_owned(),
    );
    for EngineRun { engine, verdict, .. } in runs {
        if verdict.anomalies.unread_keys > 0 {
            let keys = counted(verdict.anomalies.unread_keys, "key");
            remarks.push(format!(
                "On {engine}, {keys} could not be read at the end, so more writes may be lost."
            ));
        }
    }
    for (engine, why) in left_out {
        remarks.push(format!("{engine} is left out: {why}"));
    }
    remarks
}

fn with_table(headline: String, rows: Vec<Vec<Figure>>, remarks: Vec<String>) -> Findings {
    let table = Some(FigureTable { field: "rows", rows });
    Findings { headline, table, remarks, ..Findings::default() }
}
