//! The start and the report of `clients`.

use super::metrics::by_kind;
use super::{TextWriter, TimeBase};
use crate::api::{ClientsOptions, ClientsReport, OperationMetrics, Stall};
use crate::command::numbers::{clock, counted, grouped, percent, share, timespan};
use crate::types::Time;

pub(super) fn started(out: &mut TextWriter, options: &ClientsOptions, until: Time) {
    let clients = counted(options.clients as u64, "client");
    let reads = percent(options.reads);
    let level = options.level.map_or(String::new(), |level| format!(", consistency {}", level.name()));
    let end = match out.base {
        TimeBase::Virtual => format!("until virtual time {}", clock(until)),
        TimeBase::Wall => format!("for {}", out.base.timespan(until)),
    };
    out.line(&format!("{clients} started: {reads} reads{level}, {end}"));
}

pub(super) fn ended(out: &mut TextWriter, report: &ClientsReport) {
    let sum = |count: fn(&OperationMetrics) -> u64| report.operations.iter().map(count).sum::<u64>();
    let ok = grouped(sum(|op| op.ok));
    let failed = grouped(sum(|op| op.failed));
    let unknown = grouped(sum(|op| op.indeterminate));
    let clients = counted(report.clients as u64, "client");
    out.lead(&format!("{clients} ended: {ok} ok, {failed} failed, {unknown} indeterminate"));
    by_kind(out, &report.operations);

    if let Some(Stall { requests, threshold, waited }) = report.stall {
        let requests = counted(requests, "request");
        let threshold = timespan(threshold);
        // The clients run side by side, so their time is the duration once for each of them.
        let share = share(waited.0, report.took.0.saturating_mul(report.clients as u64));
        out.line(&format!("stall: {requests} took over {threshold} and used {share} of the clients' time"));
    }
    match report.stale {
        Some(0) => out.dim("no stale reads"),
        Some(stale) => out.line(&format!("{} missed an acknowledged write", counted(stale, "stale read"))),
        None => {}
    }

    let per_second = sum(|op| op.ok).saturating_mul(1_000_000) / report.took.0.max(1);
    let rate = counted(per_second, "operation");
    let took = out.base.timespan(report.took);
    out.dim(&format!("{rate} per second for {took}; latency at the client"));
}
