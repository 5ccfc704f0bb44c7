//! Renders the start message and the final report of `clients`, the load generator, and the line
//! that `advance` prints about them.
//!
//! The report has three rates: requests *offered* (begun), *attempts* (including retries), and
//! *goodput* (successes). Its time base is virtual if the cluster is simulated.

use kvsim_core::types::prose::list;
use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::{
    CacheReads, ClientsOptions, ClientsReport, ClientsSample, FrequentError, FromWarmup, HotKey,
    HotKeys, Increments, Load, LoadInterval, NodeUtilisation, OperationMetrics, Preload, Preset,
    QueueDrops, TraceTiming,
};

use super::bands::{self, seconds};
use super::metrics::by_kind;
use super::{TextStyle, TextWriter, TimeBase, plot, trace};
use crate::command::caveats::Caveats;
use crate::command::escape;
use crate::command::findings::{Findings, Plot, Scale};
use crate::command::numbers::{
    clock, counted, duration_literal, grouped, percent, share, significant, timespan,
};

/// Writes a line such as `Started 60 clients (writes only), running for ..`.
pub(super) fn started(out: &mut TextWriter, options: &ClientsOptions, until: Time) {
    let load = describe(options);
    if options.is_endless() {
        return out.line(&format!("Started {load}. `clients stop` ends them."));
    }
    let end = if until == Time::NEVER && options.trace.is_some() {
        "until it ends".to_owned()
    } else if options.trace.is_some() && options.timing().is_none() {
        format!("until it ends, or until {}", clock(until))
    } else if until == Time::NEVER {
        format!("until they have written {}", counted(options.keys, "key"))
    } else if out.base == TimeBase::Virtual {
        format!("until {}", clock(until))
    } else {
        format!("for {}", timespan(until.since_start()))
    };
    out.line(&format!("Started {load}, running {end}."));
}

/// Returns a phrase such as `60 clients (writes only)`.
fn describe(options: &ClientsOptions) -> String {
    let clients = match options.load {
        _ if let Some(TraceTiming { mean_rate, .. }) = options.timing() => {
            let rate = rate(mean_rate);
            let noun = if rate == "1" { "request" } else { "requests" };
            format!("{rate} {noun} per second on average")
        }
        Load::Clients(clients) => counted(clients as u64, "client"),
        Load::Rate(rate) => format!("{} per second", counted(rate as u64, "request")),
    };
    let mut mix = match options.preset {
        Some(workload) => workload.name().to_owned(),
        None if let Some(facts) = options.trace => trace::mix(facts),
        None if options.reads == 0.0 => "writes only".to_owned(),
        None if options.reads == 1.0 => "reads only".to_owned(),
        None => format!("{} reads", percent(options.reads).replace(".0%", "%")),
    };
    if let Some(level) = options.level {
        mix += &format!(", consistency {}", level.name());
    }
    format!("{clients} ({mix})")
}

pub(super) fn preloaded(out: &mut TextWriter, Preload { keys, took }: Preload) {
    out.line(&format!("Preloaded {} in {}.", counted(keys, "key"), timespan(took)));
}

/// Returns a line such as `Clients: 68 successes per second, 32.0% errors, p99 2.4 ms.`
pub(crate) fn clients_sample(sample: &ClientsSample) -> String {
    let Some(error_percent) = sample.error_percent() else {
        return "Clients: no request ended.".to_owned();
    };

    let mut parts = vec![format!("{} successes per second", rate(sample.goodput()))];
    parts.push(match sample.failures {
        0 => "no errors".to_owned(),
        _ => format!("{}% errors", significant(error_percent)),
    });
    if let Some(p99) = sample.latencies.p99 {
        parts.push(format!("p99 {}", timespan(p99)));
    }
    format!("Clients: {}.", parts.join(", "))
}

/// Writes the final report: the summary, then the plots.
pub(super) fn ended(out: &mut TextWriter, report: &ClientsReport) {
    summary(out, report);
    for picture in plots(report) {
        out.row("");
        plot::draw(out, &picture, out.style.width);
    }
}

/// Returns the report as text without its plots, and the plots.
pub(crate) fn clients_with_plots(report: &ClientsReport, style: TextStyle) -> (Vec<u8>, Vec<Plot>) {
    let mut out = TextWriter::new(style);
    summary(&mut out, report);
    (out.into_bytes(), plots(report))
}

/// Returns the plots for a picture of their own, which says what was run and has their caveats.
pub(crate) fn clients_picture(report: &ClientsReport) -> Findings {
    let time = since_start(report.total.to);
    Findings {
        headline: format!("{} for {time}", describe(&report.options)),
        plots: plots(report),
        remarks: Caveats::of_report(report).touching_named(&OVER_TIME).sentences(),
        ..Findings::default()
    }
}

/// Writes everything except the plots.
fn summary(out: &mut TextWriter, report: &ClientsReport) {
    let warmup = report.options.warmup;
    if report.sample.is_none() && warmup > Duration::ZERO {
        let warmup = timespan(warmup);
        out.lead(&format!(
            "The clients ended in their warm-up of {warmup}, so nothing was measured."
        ));
        if let Some(increments) = report.increments {
            lost_updates(out, increments);
        }
        return;
    }

    let sample = report.sample.unwrap_or_default();
    let failures = failures(&report.operations, sample.from_warmup);
    out.lead(&format!(
        "{} succeeded in {} ({} per second), and {failures}.",
        counted(sample.timely_successes(), "request"),
        timespan(report.total.to - report.total.from),
        rate(report.goodput())
    ));
    if report.late_successes > 0 {
        let late = grouped(report.late_successes);
        out.dim(&format!("{late} more succeeded only after the load had ended."));
    }
    if warmup > Duration::ZERO {
        let mut line = format!("The warm-up of {} is left out", timespan(warmup));
        if sample.from_warmup.successes > 0 {
            let successes = grouped(sample.from_warmup.successes);
            line += &format!(", but {successes} of these successes began in it");
        }
        out.dim(&(line + "."));
    }
    errors(out, report);
    by_kind(out, &report.operations, "client");

    match report.stale {
        Some(0) if successful_reads(report) > 0 => out.dim("No read was stale."),
        Some(stale @ 1..) => {
            out.line(&format!("{} missed an acknowledged write.", counted(stale, "stale read")))
        }
        _ => {}
    }
    if let Some(increments) = report.increments {
        lost_updates(out, increments);
    }
    keys_read(out, report);
    hot_keys(out, report);
    trace::busiest_second(out, report);
    rates(out, report);
    drops(out, report);

    let over_time = if report.intervals.is_empty() { &[][..] } else { &OVER_TIME };
    let mut shown = [&IN_SUMMARY, over_time].concat();
    shown.extend(hit_rate(report).map(|_| "hit_rate"));
    for sentence in Caveats::of_report(report).touching_named(&shown).sentences() {
        out.line(&sentence);
    }
    if !report.intervals.is_empty() {
        out.row("");
        intervals(out, report);
    }
}

/// Returns a phrase such as `3 failed and 1 may or may not have worked`.
fn failures(operations: &[OperationMetrics], from_warmup: FromWarmup) -> String {
    let failed: u64 = operations.iter().map(|op| op.failed).sum();
    let indeterminate: u64 = operations.iter().map(|op| op.indeterminate).sum();

    let mut parts = Vec::new();
    if failed > 0 {
        parts.push(format!("{} failed", grouped(failed)));
    }
    if indeterminate > 0 {
        parts.push(format!("{} may or may not have worked", grouped(indeterminate)));
    }
    if from_warmup.failures > 0 {
        parts.push(format!("{} from the warm-up got an error", grouped(from_warmup.failures)));
    }
    if parts.is_empty() { "none failed".to_owned() } else { list(&parts) }
}

fn errors(out: &mut TextWriter, report: &ClientsReport) {
    if let Some(reason) = &report.stopped_by {
        out.failure(&reason.clone().context("the clients were stopped"));
    }

    let Some(frequent) = &report.frequent_error else { return };
    // The error that stopped the clients is not shown twice.
    if report.stopped_by.as_ref().is_some_and(|reason| reason.code == frequent.error.code) {
        return;
    }
    if report.has_only_failures() {
        out.error(&frequent_error(frequent));
        out.hint(&frequent.error);
    } else {
        out.line(&frequent_error(frequent));
    }
}

/// Describes the most frequent error of a run.
pub(crate) fn frequent_error(FrequentError { error, count, .. }: &FrequentError) -> String {
    // An earlier attempt of a request may have had an effect, although its last one had none.
    let summary = error.clone().unchanged_if(false).summary();
    format!("Most frequent error ({}): {summary}", counted(*count, "request"))
}

/// Compares the increments with the rise of the counters.
fn lost_updates(out: &mut TextWriter, increments: Increments) {
    let Increments { acknowledged, indeterminate, rise } = increments;
    let (Some(rise), Some(lost)) = (rise, increments.lost()) else {
        return out.line(
            "Lost updates are unknown, because the counters were cleared or cannot be read.",
        );
    };
    // Each indeterminate increment may have taken effect or not.
    let range = |least: u64| match indeterminate {
        0 => grouped(least),
        _ => format!("{} to {}", grouped(least), grouped(least + indeterminate)),
    };

    let verdict = match lost {
        0 if indeterminate == 0 => "No update was lost.".to_owned(),
        0 => "No update is known to be lost.".to_owned(),
        1 if indeterminate == 0 => "1 update was lost.".to_owned(),
        lost => format!("{} updates were lost.", range(lost)),
    };
    out.line(&format!(
        "{verdict} The counters rose by {}, and should have risen by {}.",
        grouped(rise),
        range(acknowledged)
    ));
}

fn successful_reads(report: &ClientsReport) -> u64 {
    // The metrics of `get` come last.
    report.operations.last().map_or(0, |get| get.ok)
}

/// Writes which keys simulated clients have read, and their cache hit rate.
fn keys_read(out: &mut TextWriter, report: &ClientsReport) {
    let Some(hit_rate) = hit_rate(report) else { return };
    let keys = match report.existing_keys {
        Some(keys) => format!("the cluster's {}", counted(keys, "key")),
        None if report.options.trace.is_some() => "the trace's keys".to_owned(),
        None if report.options.preset == Some(Preset::YcsbD) => "the latest keys".to_owned(),
        None => format!("the clients' {}", counted(report.options.keys, "key")),
    };
    out.line(&format!("Reads of {keys} had a cache hit rate of {hit_rate}."));
    if report.options.trace.is_some() && report.empty_reads == 0 {
        out.dim("Every read found its key.");
    }
}

fn hit_rate(report: &ClientsReport) -> Option<String> {
    let CacheReads { hits, misses, .. } = report.cache?;
    (successful_reads(report) > 0 && hits + misses > 0).then(|| share(hits, hits + misses))
}

fn hot_keys(out: &mut TextWriter, report: &ClientsReport) {
    let Some(HotKeys { keys, are_estimated }) = &report.hot_keys else { return };
    let describe = |HotKey { key, share, primary }: &HotKey| {
        let primary = primary.as_deref().unwrap_or("none");
        format!("{} ({}, {primary})", escape::abbreviated(key), percent(*share))
    };
    let keys: Vec<String> = keys.iter().map(describe).collect();
    let share = if *are_estimated { "estimated share" } else { "share" };
    out.line(&format!("Hottest keys ({share}, primary): {}.", keys.join(", ")));
}

/// Writes the rates of the whole run, and the node that limits them.
fn rates(out: &mut TextWriter, report: &ClientsReport) {
    let total = &report.total;
    let is_open_loop = matches!(report.options.load, Load::Rate(_));
    if is_open_loop || report.options.retries > 0 {
        let offered = rate(total.per_second(total.offered));
        let attempts = rate(total.per_second(total.attempts));
        out.line(&format!(
            "Per second: {offered} requests offered, {attempts} attempts, {} successes.",
            rate(report.goodput())
        ));
    }

    if let Some(NodeUtilisation { node, utilisation, queue }) = &total.busiest {
        let waiting = counted(*queue, "request");
        out.line(&format!(
            "The busiest node was {node}: {} busy on average, with {waiting} queued at the end.",
            percent(*utilisation)
        ));
    }
}

/// Reports the requests that queues dropped, which explain a latency that the other numbers do not.
fn drops(out: &mut TextWriter, report: &ClientsReport) {
    let Some(QueueDrops { overflowed, shed }) = report.drops else { return };
    if overflowed > 0 {
        out.line(&format!("Full queues dropped {} to replicas.", counted(overflowed, "request")));
    }
    if shed > 0 {
        out.line(&format!("Load shedding dropped {} to replicas.", counted(shed, "request")));
    }
}

/// Formats a rate without rounding a nonzero value to 0.
pub(super) fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 1.0 {
        "<1".to_owned()
    } else {
        grouped(per_second.round() as u64)
    }
}

/// Writes a table with a row for each reporting interval (`--every`).
fn intervals(out: &mut TextWriter, report: &ClientsReport) {
    let rows = report.intervals.iter().map(interval_row);
    let has_queues = report.total.busiest.is_some();
    let [busy, queue] = if has_queues { ["busy", "queue"] } else { [""; 2] };
    // A narrow terminal loses the last columns.
    out.table(["until", "offered", "goodput", "p99", "errors", "attempts", busy, queue], 0, rows);
    out.dim(if has_queues {
        "Rates are per second. The last two columns show the busiest node."
    } else {
        "Rates are per second."
    });
}

fn interval_row(interval: &LoadInterval) -> [String; 8] {
    let offered = rate(interval.per_second(interval.offered));
    let attempts = rate(interval.per_second(interval.attempts));
    let goodput = rate(interval.per_second(interval.successes));
    let errors = rate(interval.per_second(interval.failures));
    let p99 = interval.p99.map_or("-".to_owned(), timespan);
    let (busy, queue) = match &interval.busiest {
        Some(node) => (percent(node.utilisation), grouped(node.queue)),
        None => (String::new(), String::new()),
    };
    let until = since_start(interval.to);
    [until, offered, goodput, p99, errors, attempts, busy, queue]
}

/// Formats the end of an interval. The last one ends with the clients, at any moment.
fn since_start(time: Duration) -> String {
    if time.as_micros().is_multiple_of(1_000) { duration_literal(time) } else { timespan(time) }
}

/// Returns the rates and the latencies over time.
fn plots(report: &ClientsReport) -> Vec<Plot> {
    if report.intervals.len() < 2 {
        return Vec::new();
    }

    let mut rates = vec![
        curve(report, "offered", |interval| interval.per_second(interval.offered)),
        curve(report, "goodput", LoadInterval::goodput),
    ];
    if report.options.retries > 0 {
        rates.push(curve(report, "attempts", |interval| interval.per_second(interval.attempts)));
    }
    let mut plots = vec![plot_over_time(report, "requests per second", Scale::Linear, rates)];

    if report.total.successes > 0 {
        let latencies = vec![
            curve(report, "p50", |interval| millis_or_gap(interval.p50)),
            curve(report, "p99", |interval| millis_or_gap(interval.p99)),
        ];
        plots.push(plot_over_time(report, "latency of successes in ms", Scale::Log, latencies));
    }
    plots
}

/// The name of a curve, and its points.
type Curve = (String, Vec<(f64, f64)>);

/// Returns a plot of the whole run, with its faults as bands.
fn plot_over_time(report: &ClientsReport, title: &str, y_scale: Scale, curves: Vec<Curve>) -> Plot {
    Plot {
        title: title.to_owned(),
        x_label: "seconds since the clients started".to_owned(),
        y_scale,
        curves,
        bands: bands::of_faults(&report.faults, report.total.to),
        ..Plot::default()
    }
}

/// Returns a curve with a point in the middle of each interval.
fn curve(report: &ClientsReport, name: &str, value: fn(&LoadInterval) -> f64) -> Curve {
    let mut points = Vec::new();
    for interval in &report.intervals {
        let middle = seconds(interval.from).midpoint(seconds(interval.to));
        points.push((middle, value(interval)));
    }
    (name.to_owned(), points)
}

/// Returns a latency in milliseconds, or NaN, which leaves a gap in a curve.
fn millis_or_gap(latency: Option<Duration>) -> f64 {
    match latency {
        Some(latency) => 1_000.0 * seconds(latency),
        None => f64::NAN,
    }
}

/// The measures that the summary always shows, and those of the table and the plots of `--every`.
const IN_SUMMARY: [&str; 4] = ["goodput", "error_share", "read_p99", "write_p99"];
const OVER_TIME: [&str; 4] = ["goodput", "attempts", "p50", "p99"];
