//! Output for sessions on real engines: the banner, benchmark results, and the engine comparison.

use kvsim_core::types::Duration;
use kvsim_sim::api::{Backend, ClientsReport, FrequentError, OperationMetrics};
use kvsim_sim::history::Verdict;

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
    let line = |(name, address): (String, String)| {
        if name == address { name } else { format!("{name} {address}") }
    };
    vec![first, addresses.into_iter().map(line).collect::<Vec<_>>().join(", ")]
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

pub fn benchmark(
    cluster: &mut EngineCluster,
    clients: usize,
    workloads: &[&str],
    reports: &[ClientsReport],
) -> Response {
    let mut rows = Vec::new();
    for (workload, report) in workloads.iter().zip(reports) {
        for metrics in &report.operations {
            let OperationMetrics { kind, ok, failed, indeterminate, p50, p99, .. } = *metrics;
            let name = kind.name();
            let time = |field, heading, time: Duration| {
                Figure::new(field, heading, time.as_micros(), timespan(time))
            };
            if ok + failed + indeterminate > 0 {
                rows.push(vec![
                    Figure::words("workload", "workload", workload),
                    Figure::words("operation", "op", name),
                    Figure::count(
                        "per_second",
                        "ops/s",
                        ok.saturating_mul(Duration::SECOND.as_micros())
                            / report.took.as_micros().max(1),
                    ),
                    time("p50_us", "p50", p50),
                    time("p99_us", "p99", p99),
                    Figure::count("errors", "errors", failed + indeterminate),
                ]);
            }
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
    let mut findings = with_table(headline, rows, remarks);
    if let Some((run, frequent)) = most_frequent_error(reports) {
        findings.remarks.insert(0, format!("{}: {}", workloads[run], frequent_error(frequent)));
        findings.fields.push(("frequent_error", serde_json::json!(frequent)));
    }
    Response::Findings(Box::new(findings))
}

/// Returns the error that occurred most often within one run, with that run's index.
pub fn most_frequent_error(reports: &[ClientsReport]) -> Option<(usize, &FrequentError)> {
    let errors = reports
        .iter()
        .enumerate()
        .filter_map(|(run, report)| Some((run, report.frequent_error.as_ref()?)));
    errors.max_by_key(|(_, frequent)| frequent.count)
}

/// Returns the final table of a multi-engine script: each engine's name, version and verdict.
///
/// `left_out` has the engines that could not be started, each with the reason.
pub fn comparison(runs: &[(&str, String, Verdict)], left_out: &[(&str, String)]) -> Response {
    let row = |(engine, version, verdict): &(&str, String, Verdict)| {
        let is_linearizable = verdict.is_linearizable();
        let word = match is_linearizable {
            Some(true) => "yes",
            Some(false) => "no",
            None => "undecided",
        };
        vec![
            Figure::words("engine", "engine", engine),
            Figure::words("version", "version", version),
            Figure::count("acknowledged_writes", "writes\ndone", verdict.done_writes),
            Figure::count(
                "indeterminate_writes",
                "writes\nindeterminate",
                verdict.indeterminate_writes,
            ),
            Figure::count("lost_writes", "writes\nlost", verdict.anomalies.lost_writes),
            Figure::count(
                "unchecked_writes",
                "writes\nunchecked",
                verdict.anomalies.unchecked_writes,
            ),
            Figure::count("stale_reads", "stale\nreads", verdict.anomalies.stale_reads),
            Figure::new("linearizable", "linearizable", is_linearizable, word),
        ]
    };
    let mut remarks = vec![
        "Each row is one run on one machine. A run can show a loss, but cannot prove that there \
         is none."
            .to_owned(),
    ];
    for (engine, _, verdict) in
        runs.iter().filter(|(.., verdict)| verdict.anomalies.unread_keys > 0)
    {
        let keys = counted(verdict.anomalies.unread_keys, "key");
        remarks.push(format!(
            "On {engine}, {keys} could not be read at the end, so more writes may be lost."
        ));
    }
    let headline = format!("the verdicts of {}", plural(runs.len(), "engine"));
    let outage = |(engine, _, verdict): &(&str, String, Verdict)| {
        Some(format!("{engine} {}", timespan(verdict.write_outage.as_ref()?.length)))
    };
    let outages: Vec<_> = runs.iter().filter_map(outage).collect();
    if !outages.is_empty() {
        remarks.insert(0, format!("Longest write outage: {}.", outages.join(", ")));
    }
    remarks.extend(left_out.iter().map(|(engine, why)| format!("{engine} is left out: {why}")));
    let fields = vec![("left_out", left_out.iter().map(|(engine, _)| *engine).collect())];
    let findings = with_table(headline, runs.iter().map(row).collect(), remarks);
    let has_failed = !left_out.is_empty()
        || runs.iter().any(|(.., verdict)| verdict.is_linearizable() != Some(true));
    Response::Findings(Box::new(Findings { fields, has_failed, ..findings }))
}

fn with_table(headline: String, rows: Vec<Vec<Figure>>, remarks: Vec<String>) -> Findings {
    let table = Some(FigureTable { field: "rows", rows });
    Findings { headline, table, remarks, ..Findings::default() }
}
