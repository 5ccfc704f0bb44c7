//! `metrics`: operations by kind, their latencies, and anomalies.

use kvsim_core::protocol::hints::{HintCounts, HintOutcome};
use kvsim_core::types::Duration;
use kvsim_sim::api::{
    AnomalyCounts, MetricsReport, NodeCounters, NodeMetrics, OperationMetrics, OverruledWrite,
    QueueCounts, ReadReport, WriteSummary,
};

use super::TextWriter;
use crate::command::escape;
use crate::command::numbers::{bytes, clock, counted, grouped, precise_clock, share, timespan};

/// Shows a table of each node's counters, and one of its latencies.
pub(super) fn node_counters(out: &mut TextWriter, nodes: &[NodeCounters]) {
    let rows = nodes.iter().map(|node| {
        [
            node.id.clone(),
            grouped(node.operations.ok),
            grouped(node.operations.failed),
            grouped(node.operations.indeterminate),
            grouped(node.operations.in_flight),
            grouped(node.store.cache_hits),
            grouped(node.store.cache_misses),
            grouped(node.hints),
            grouped(node.store.tombstones),
            bytes(node.store.log_bytes),
        ]
    });
    let header = [
        "node",
        "ok",
        "failed",
        "indeterminate",
        "in flight",
        "cache hits",
        "misses",
        "hints",
        "tombstones",
        "log",
    ];
    out.table(header, 1, rows);
    node_latencies(out, nodes);
}

fn node_latencies(out: &mut TextWriter, nodes: &[NodeCounters]) {
    let mut rows = Vec::new();
    for node in nodes {
        for [op, ok, _, _, mean, p50, p95, p99, max] in node.latencies.iter().map(cells) {
            rows.push([node.id.clone(), op, ok, mean, p50, p95, p99, max]);
        }
    }
    if !rows.is_empty() {
        out.line("Latency of successes, measured at the coordinator:");
        out.table(["node", "op", "ok", "mean", "p50", "p95", "p99", "max"], 2, rows);
    }
}

/// Shows the output of `metrics`: the tables of operations, then a line for each other subject.
pub(super) fn metrics(out: &mut TextWriter, report: &MetricsReport) {
    by_kind(out, &report.operations, "coordinator");
    if !report.nodes.is_empty() {
        by_coordinator(out, &report.nodes);
    }

    messages(out, report);

    let hits = report.cache_hits;
    let reads = hits + report.cache_misses;
    out.line(&format!(
        "Cache: {} in {} ({})",
        counted(hits, "hit"),
        counted(reads, "lookup"),
        share(hits, reads)
    ));
    out.line(&format!("Read repairs: {}", grouped(report.read_repairs)));
    repairs(out, report);
    out.line(&hints(&report.hints));
    anomalies(out, &report.anomalies, &report.conflicts, &report.skewed);
}

/// Shows what became of the messages and of the queued requests.
fn messages(out: &mut TextWriter, report: &MetricsReport) {
    let messages = &report.messages;
    let sent = grouped(messages.sent);
    let delivered = grouped(messages.delivered);
    let dropped = grouped(messages.dropped);
    let in_flight = grouped(messages.in_flight);
    let duplicated = if messages.duplicated > 0 {
        grouped(messages.duplicated) + " duplicated, "
    } else {
        String::new()
    };
    out.line(&format!(
        "Messages: {sent} sent, {duplicated}{delivered} delivered, {dropped} dropped, {in_flight} \
         in flight"
    ));
    if let Some(queues) = &report.queues {
        out.line(&queue_outcomes(queues));
    }
    if report.late_answers > 0 {
        let responses = grouped(report.late_answers);
        out.line(&format!("Responses to processes that had exited: {responses}"));
    }
}

/// Shows the work of anti-entropy repair, if it has run.
fn repairs(out: &mut TextWriter, report: &MetricsReport) {
    let repairs = &report.repairs;
    if repairs.passes == 0 {
        return;
    }

    let passes = counted(repairs.passes, "run");
    let versions = counted(repairs.versions_streamed, "version");
    let size = bytes(repairs.bytes_streamed);
    let tombstones = counted(repairs.tombstones_collectable, "tombstone");
    out.line(&format!("Repair: {passes}, {versions} sent ({size}), {tombstones} purged"));
    if repairs.values_dropped > 0 {
        out.line(&format!(
            "Repair dropped {} that other replicas had deleted.",
            counted(repairs.values_dropped, "value")
        ));
    }
}

/// Returns a line such as `Queues: 9 requests, 7 served, 2 shed, 0 waiting`.
fn queue_outcomes(counts: &QueueCounts) -> String {
    let drops = [
        (counts.copies, "re-sends dropped"),
        (counts.overflowed, "dropped by a full queue"),
        (counts.shed, "shed"),
        (counts.lost_by_kill, "lost with their node"),
    ];
    let drops: String = drops
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, reason)| format!("{} {reason}, ", grouped(*count)))
        .collect();
    let served = grouped(counts.served);
    let waiting = grouped(counts.queued);
    format!(
        "Queues: {}, {served} served, {drops}{waiting} waiting",
        counted(counts.arrived, "request")
    )
}

/// Returns a line such as `Hints: 5 created, 3 delivered, 1 expired, 1 pending`.
fn hints(counts: &HintCounts) -> String {
    let mut line = format!("Hints: {} created", grouped(counts.created));
    for outcome in HintOutcome::ALL {
        let count = counts.ended(outcome);
        if count > 0 {
            line += &format!(", {} {}", grouped(count), outcome.name());
        }
    }
    if counts.pending > 0 {
        line += &format!(", {} pending", grouped(counts.pending));
    }
    line
}

/// Shows the number of each anomaly that has occurred. Lists the latest `conflicts`, and the latest
/// writes that were lost to clock skew (`skewed`).
fn anomalies(
    out: &mut TextWriter,
    counts: &AnomalyCounts,
    conflicts: &[OverruledWrite],
    skewed: &[OverruledWrite],
) {
    conflict_count(out, counts.conflicts);
    list_latest(out, counts.conflicts, conflicts, describe_conflict);

    lost_writes(out, counts);
    list_latest(out, counts.lost_to_skew, skewed, describe_skew);
    stale_reads(out, counts);
}

pub(super) fn lost_writes(out: &mut TextWriter, counts: &AnomalyCounts) {
    if counts.lost_writes == 0 {
        return;
    }
    let causes = [
        (counts.lost_to_skew, "clock skew"),
        (counts.lost_to_disks, "a power loss or disk fault"),
        (counts.lost_to_removal, "`removenode --force`"),
        (counts.lost_to_updates, "an update that kept an older value"),
    ];
    let causes: Vec<String> = causes
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, cause)| format!("{} to {cause}", grouped(count)))
        .collect();
    out.error(&format!("Lost writes: {}", causes.join(", ")));
}

pub(super) fn stale_reads(out: &mut TextWriter, counts: &AnomalyCounts) {
    if counts.stale_reads > 0 {
        out.line(&format!("Stale reads: {}", grouped(counts.stale_reads)));
    }
}

pub(super) fn conflict_count(out: &mut TextWriter, count: u64) {
    if count > 0 {
        out.line(&format!("Conflicts: {} (the later timestamp won)", grouped(count)));
    }
}

/// Lists `writes`, which are the latest of `total`, and says how many older ones are left out.
fn list_latest(
    out: &mut TextWriter,
    total: u64,
    writes: &[OverruledWrite],
    describe: fn(&OverruledWrite) -> String,
) {
    let older = total.saturating_sub(writes.len() as u64);
    if older > 0 && !writes.is_empty() {
        out.dim(&format!("  ({} not listed)", grouped(older)));
    }
    for write in writes {
        out.line(&format!("  {}: {}", escape::word(&write.key), describe(write)));
    }
}

fn describe_skew(OverruledWrite { loser, winner, before, ahead, .. }: &OverruledWrite) -> String {
    let before = timespan(Duration::from(*before));
    let ahead = timespan(Duration::from(*ahead));
    let winner = format!(
        "a write through {} that came {before} earlier with a timestamp {ahead} later",
        winner.through
    );
    format!("written through {} at {}, hidden by {winner}", loser.through, clock(loser.at))
}

fn describe_conflict(OverruledWrite { loser, winner, .. }: &OverruledWrite) -> String {
    let describe = |write: &WriteSummary| {
        let what =
            describe_write(write, |value| format!("\"{value}\""), "a deletion", "a long value");
        format!("{what} through {} at {}", write.through, clock(write.at))
    };
    format!("{}, hidden by {}", describe(loser), describe(winner))
}

/// Shows the two writes of each conflict.
pub(super) fn conflicts(out: &mut TextWriter, writes: &[OverruledWrite]) {
    for OverruledWrite { key, loser, winner, .. } in writes {
        let key = escape::word(key);
        let deletion = format!("the delete of {key}");
        let long_value = format!("a long value of {key}");
        for (label, write) in [("Conflict: ", loser), ("Hidden by:", winner)] {
            let what =
                describe_write(write, |value| format!("{key} = {value}"), &deletion, &long_value);
            out.line(&format!(
                "{label} {what}, acknowledged by {} at {} s",
                write.through,
                precise_clock(write.at)
            ));
        }
    }
    if !writes.is_empty() {
        out.dim("Neither write saw the other, so the later timestamp wins.");
    }
}

/// Shows the write that a stale read missed, and the conflicts that the read resolved.
pub(super) fn read_anomalies(out: &mut TextWriter, read: &ReadReport) {
    if let Some(missed) = &read.missed {
        let what = describe_write(&missed.write, |value| value, "a delete", "a newer value");
        out.line(&match missed.before.map(Duration::from) {
            Some(Duration::ZERO) => {
                format!("This read is stale: {what} was acknowledged just before.")
            }
            Some(before) => {
                format!("This read is stale: {what} was acknowledged {} earlier.", timespan(before))
            }
            None => format!("This read may be stale: {what} was written in an earlier session."),
        });
    }
    conflicts(out, &read.conflicts);
}

/// Describes a write in the caller's words: `value` formats the written value, `deletion` stands
/// for a delete, and `long_value` for a value that was too long to keep in the report.
fn describe_write(
    write: &WriteSummary,
    value: impl FnOnce(String) -> String,
    deletion: &str,
    long_value: &str,
) -> String {
    match &write.value {
        Some(bytes) => value(escape::abbreviated(bytes)),
        None if write.is_deletion => deletion.to_owned(),
        None => long_value.to_owned(),
    }
}

/// Adds a table with a row for each kind of operation that has occurred. `place` says where the
/// latencies were measured.
pub(super) fn by_kind(out: &mut TextWriter, operations: &[OperationMetrics], place: &str) {
    let occurred = operations.iter().filter(|op| op.ok + op.failed + op.indeterminate > 0);
    let rows: Vec<_> = occurred.map(cells).collect();
    if rows.is_empty() {
        return;
    }
    let header = ["op", "ok", "failed", "indeterminate", "mean", "p50", "p95", "p99", "max"];
    out.table(header, 1, rows);
    if operations.iter().any(|op| op.ok > 0) {
        out.dim(&format!("Latencies are those of successes, measured at the {place}."));
    }
}

fn by_coordinator(out: &mut TextWriter, nodes: &[NodeMetrics]) {
    let mut rows = Vec::new();
    for node in nodes {
        let name = node.id.as_deref().unwrap_or("(none)");
        for operation in &node.operations {
            let [op, ok, failed, indeterminate, mean, p50, _p95, p99, max] = cells(operation);
            rows.push([name.to_owned(), op, ok, failed, indeterminate, mean, p50, p99, max]);
        }
    }
    out.line("By coordinator:");
    out.table(
        ["node", "op", "ok", "failed", "indeterminate", "mean", "p50", "p99", "max"],
        2,
        rows,
    );
}

/// Formats an operation's name, its ok, failed and indeterminate counts, and its mean, p50, p95,
/// p99 and maximum latency, in that order.
fn cells(op: &OperationMetrics) -> [String; 9] {
    let latency = |time| if op.ok == 0 { "-".to_owned() } else { timespan(time) };
    let [mean, p50, p95, p99, max] = [op.mean, op.p50, op.p95, op.p99, op.max].map(latency);
    [
        op.kind.name().to_owned(),
        grouped(op.ok),
        grouped(op.failed),
        grouped(op.indeterminate),
        mean,
        p50,
        p95,
        p99,
        max,
    ]
}
