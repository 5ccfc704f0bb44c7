//! `compare`: latency, staleness and fault tolerance for every N, R and W. With [`ChoiceLimits`] it chooses one.

use kvsim_core::error::first_names;
use kvsim_core::protocol::operation::RETRY_EVERY;
use kvsim_core::types::MAX_COPIES;
use kvsim_sim::api::Fault;
use kvsim_sim::cluster::{Cluster, ClusterConfig};

use super::layout::default_copies;
use super::limits::ChoiceLimits;
use super::staleness::{
    MAX_REPLICAS, Prediction, QuorumTimes, Quorums, ReadStrategy, StalenessModel, milliseconds_bar, percentiles,
};
use super::{QueryContext, bar_plot, line_plot, table};
use crate::command::CommandError;
use crate::command::findings::{Figure, Findings, Plot, Scale};
use crate::command::numbers::{chance, counted, duration_literal, significant};

pub fn answer(context: &QueryContext<'_>) -> Result<Findings, CommandError> {
    let query = context.query;
    let within = query.milliseconds("--within")?;
    let model = StalenessModel::read(context)?;
    let ms = within.unwrap_or(0.0);
    let when = within.map_or("immediately".to_owned(), |ms| format!("{ms} ms"));
    let limits = ChoiceLimits::read(query, ms, model.trials)?;

    let members = context.cluster.map_or(u64::MAX, |cluster| cluster.members().len() as u64);
    let default = match &limits {
        Some(limits) => limits.replicas(),
        // A key has no more replicas than the session has nodes.
        None => vec![default_copies(context).min(members).max(1)],
    };
    let replicas = query.counts("--replicas", 1..=MAX_REPLICAS as u64)?.unwrap_or(default);
    let predictions = model.predict_each(&replicas, &context.pool)?;
    let rows: Vec<_> = predictions.iter().flat_map(Prediction::rows).collect();

    let mut findings = match limits {
        Some(limits) => limits.choose(&rows, |row| figures(row, ms)),
        None => {
            // Three is the smallest N whose majorities survive a dead node.
            let main = predictions.iter().find(|prediction| prediction.n >= 3);
            let main = main.unwrap_or(&predictions[predictions.len() - 1]);
            let title = "A key has N replicas. A read waits for R of them, a write for W. Times in ms.";
            Findings {
                headline: headline(main, ms, &when),
                tables: vec![table("rows", title, 3, rows.iter().map(|row| figures(row, ms)).collect())],
                plots: staleness_plot(&rows, model.trials).into_iter().chain([latency_plot(main)]).collect(),
                ..Findings::default()
            }
        }
    };

    if rows.iter().any(|row| row.quorums.n > MAX_COPIES) {
        findings.headline += &format!(" A kvsim cluster supports at most {MAX_COPIES} replicas.");
    }
    // A resend cannot change a latency that is shorter than its interval.
    let resend_ms = RETRY_EVERY.as_micros() as f64 / 1_000.0;
    if rows.iter().any(|row| row.write.quantile(0.999) > resend_ms) {
        findings.headline +=
            &format!(" The model sends a write once; kvsim resends it after {resend_ms} ms, which can be faster.");
    }
    if model.reads == ReadStrategy::Needed && rows.iter().any(|row| row.read.quantile(0.999) > resend_ms) {
        findings.headline += &format!(" Even with --hedge off, kvsim resends a read after {resend_ms} ms.");
    }
    findings.headline += &format!(" {}", model.reads.sentence(context.cluster));
    if let Some(cluster) = context.cluster
        && let ignored @ [_, ..] = &ignored_settings(cluster, &rows)[..]
    {
        findings.headline += &format!(" The model leaves out this session's {}.", first_names(ignored, MAX_IGNORED));
    }

    findings.fields = [model.fields(), vec![("within_ms", ms.into())]].concat();
    findings.remarks.extend([
        format!("fresh: the chance that a read sees a write {when} after its acknowledgement."),
        "stale age: the median time by which a stale read is out of date.".to_owned(),
        "may die: how many replicas may die while reads work / writes work / no acknowledged write is lost.".to_owned(),
        model.remark(),
    ]);
    Ok(findings)
}

/// Returns the settings and faults of a session that can make its requests differ from the `rows`.
fn ignored_settings(cluster: &Cluster, rows: &[QuorumTimes<'_>]) -> Vec<String> {
    let (config, usual) = (cluster.config(), ClusterConfig::default());
    let mut ignored = Vec::new();
    // The other queueing flags require --capacity, so naming it suffices.
    ignored.extend(config.capacity.map(|capacity| format!("--capacity {}", capacity.rate)));
    if config.resends.budget != usual.resends.budget {
        ignored.push("--resend-budget".to_owned());
    }
    if config.sync != usual.sync {
        ignored.push(format!("--sync {}", config.sync.name()));
    }
    let timeout_ms = config.timeout.as_micros() as f64 / 1_000.0;
    if rows.iter().any(|row| row.read.quantile(0.999).max(row.write.quantile(0.999)) > timeout_ms) {
        ignored.push(format!("--timeout {}", duration_literal(config.timeout)));
    }

    // The model already accounts for latency.
    let faults = cluster.inspect().faults().into_iter().filter(|fault| !matches!(fault, Fault::Latency(_)));
    ignored.extend(faults.map(|fault| fault.to_string()));
    ignored.extend(cluster.world_view().down_nodes().into_iter().map(|node| format!("dead node {node}")));
    ignored
}

/// Contrasts overlapping quorums with R=1 W=1.
fn headline(prediction: &Prediction, within: f64, when: &str) -> String {
    let n = prediction.n;
    // W is a majority, and R is the smallest quorum that overlaps with it.
    let safe = prediction.of(n - n / 2, n / 2 + 1);
    let p999 = |row: &QuorumTimes<'_>| [row.read, row.write].map(|times| significant(times.quantile(0.999)));
    let [read, write] = p999(&safe);
    let survival = match safe.quorums.survives() {
        0 => "but does not survive a dead node".to_owned(),
        dead => format!("and survives {}", counted(dead as u64, "dead node")),
    };
    let choice = format!(
        "{} is never stale {survival}. With all nodes up, reads take {read} ms and writes {write} ms (p99.9).",
        safe.quorums
    );
    if n == 1 {
        return choice;
    }

    let fast = prediction.of(1, 1);
    let [read, write] = p999(&fast);
    let stale = chance(1.0 - fast.fresh_after.share_within(within));
    format!(
        "{choice} With R=1 W=1, reads take {read} ms and writes {write} ms, and {stale} of the sampled reads were \
         stale {when} after a write."
    )
}

fn figures(row: &QuorumTimes<'_>, within: f64) -> Vec<Figure> {
    let Quorums { n, r, w } = row.quorums;
    let age = |field, heading, share| {
        let age = row.fresh_after.age_quantile(share);
        Figure::new(field, heading, age, age.map_or("-".to_owned(), significant))
    };

    let mut figures = row.quorums.figures();
    figures.extend(percentiles(row.read, row.write).map(|(field, heading, ms)| Figure::number(field, heading, ms)));
    figures.extend([
        Figure::chance("fresh_at_0", "", row.fresh_after.share_within(0.0)),
        row.fresh(within),
        Figure::number("t_999_ms", "ms to\n99.9%\nfresh", row.fresh_after.quantile(0.999)),
        age("stale_age_p50_ms", "stale\nage", 0.5),
        age("stale_age_p90_ms", "", 0.9),
        Figure::count("survives_reads", "", (n - r) as u64),
        Figure::count("survives_writes", "", (n - w) as u64),
        Figure::count("survives", "", row.quorums.survives() as u64),
        Figure::words("", "may\ndie", &format!("{}/{}/{}", n - r, n - w, w - 1)),
    ]);
    figures
}

/// Plots staleness for the smallest quorums, omitting points backed by fewer than ten trials.
fn staleness_plot(rows: &[QuorumTimes<'_>], trials: u64) -> Option<Plot> {
    let least = 10.0 / trials as f64;
    let mut stale: Vec<_> = rows.iter().filter(|row| 1.0 - row.fresh_after.share_within(0.0) >= least).collect();
    stale.sort_by_key(|row| row.quorums.r + row.quorums.w);

    let curve_end =
        |row: &&QuorumTimes<'_>| row.fresh_after.quantile(0.999).max(row.fresh_after.age_quantile(0.5).unwrap_or(0.0));
    // Without a stale choice there is no plot.
    let end = 1.2 * stale.iter().map(curve_end).reduce(f64::max)?;

    let curve = |row: &&QuorumTimes<'_>| {
        let times = (0..=120).map(|step| end * f64::from(step) / 120.0);
        let points = times.map(|ms| (ms, 1.0 - row.fresh_after.share_within(ms)));
        (row.quorums.to_string(), points.take_while(|(_, share)| *share >= least).collect())
    };
    let labels = ["chance of a stale read", "ms after the write was acknowledged"];
    Some(line_plot(labels, (Scale::Linear, Scale::LogPercent), stale.iter().take(6).map(curve).collect()))
}

fn latency_plot(prediction: &Prediction) -> Plot {
    let Prediction { n, reads, writes, .. } = prediction;
    let reads = (1..).zip(reads).map(|(r, times)| milliseconds_bar(format!("read, R={r}"), times.quantile(0.999)));
    let writes = (1..).zip(writes).map(|(w, times)| milliseconds_bar(format!("write, W={w}"), times.quantile(0.999)));
    bar_plot(&format!("latency at p99.9, N={n}"), reads.chain(writes).collect(), None)
}

/// The most settings and faults that a headline names.
const MAX_IGNORED: usize = 6;
