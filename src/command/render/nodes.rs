//! `stats`, and the words for the state of a node or a ring change that other commands share.

use kvsim_sim::api::summary::saturating_sum;
use kvsim_sim::api::{ChangeUnderWay, Fault, NodeReport, NodeState, OperationCounts, StatsReport};

use super::{TextWriter, TimeBase};
use crate::command::numbers::{bytes, counted, grouped, share};

pub(super) fn running_change(out: &mut TextWriter, change: Option<&ChangeUnderWay>) {
    if let Some(ChangeUnderWay { stage, percent, what }) = change {
        let stage = stage.map(|stage| format!(" ({})", stage.name())).unwrap_or_default();
        out.line(&format!("A ring change is {percent}% done{stage}: {what}."));
    }
}

/// Writes the operation counts, each node's storage and cache numbers, and their totals.
pub(super) fn stats(out: &mut TextWriter, stats: &StatsReport) {
    if out.base == TimeBase::Virtual || stats.operations.issued > 0 {
        out.lead(&operations(stats.operations));
    }

    let rows = stats.nodes.iter().map(|node| {
        // A node that is down cannot be asked, and 0 would be misleading.
        let if_up =
            |number: String| if node.state == NodeState::Down { "?".to_owned() } else { number };
        [
            node.id.clone(),
            state(node),
            if_up(grouped(node.keys)),
            if_up(bytes(node.store.log_bytes)),
            if_up(grouped(node.store.cache_hits)),
            if_up(grouped(node.store.cache_misses)),
        ]
    });
    out.table(["node", "state", "copies", "log size", "cache hits", "misses"], 2, rows);

    let at_least = if stats.is_partial { "At least " } else { "" };
    let copies = counted(stats.copies, "copy");
    let mut totals = format!("{at_least}{copies} of {}.", counted(stats.keys, "key"));
    if stats.copies > 0 && stats.nodes.len() > 1 {
        totals +=
            &format!(" The fullest node has {:.2} times its fair share.", stats.max_over_mean);
    }
    out.line(&totals);

    let hits = saturating_sum(stats.nodes.iter().map(|node| node.store.cache_hits));
    let misses = saturating_sum(stats.nodes.iter().map(|node| node.store.cache_misses));
    let reads = hits.saturating_add(misses);
    if reads > 0 {
        out.line(&format!(
            "The cache hit rate is {} ({} of {}).",
            share(hits, reads),
            grouped(hits),
            counted(reads, "lookup")
        ));
    }
}

/// Returns a line such as `12 operations: 11 ok, 1 failed`.
fn operations(
    OperationCounts { issued, ok, failed, indeterminate, in_flight }: OperationCounts,
) -> String {
    let mut line =
        format!("{}: {} ok, {} failed", counted(issued, "operation"), grouped(ok), grouped(failed));
    for (count, outcome) in [(indeterminate, "indeterminate"), (in_flight, "in flight")] {
        if count > 0 {
            line += &format!(", {} {outcome}", grouped(count));
        }
    }
    line
}

/// Returns a node's state, with its other faults in parentheses.
pub(super) fn state(node: &NodeReport) -> String {
    let mut faults = Vec::new();
    for fault in &node.faults {
        let repeats_state = node.state == NodeState::Paused && matches!(fault, Fault::Pause { .. });
        if !repeats_state {
            faults.push(fault.short());
        }
    }

    if faults.is_empty() {
        node.state.to_string()
    } else {
        format!("{} ({})", node.state, faults.join(", "))
    }
}
