//! `nodes`, `stats` and `status`: tables with a row for each node.

use super::{TextWriter, TimeBase};
use crate::api::{ChangeUnderWay, Fault, NodeReport, NodeStatus, OperationCounts, StatsReport, StatusReport};
use crate::command::numbers::{bytes, counted, grouped, share};

pub(super) fn nodes(out: &mut TextWriter, nodes: &[NodeReport], change: Option<&ChangeUnderWay>) {
    let rows = nodes.iter().map(|node| [node.id.clone(), state(node), grouped(node.tokens.into())]);
    out.table(["node", "state", "virtual nodes"], 2, rows);
    running_change(out, change);
}

pub(super) fn running_change(out: &mut TextWriter, change: Option<&ChangeUnderWay>) {
    if let Some(ChangeUnderWay { stage, percent, what }) = change {
        out.line(&format!("ring change: {stage}, {percent} %: {what}"));
    }
}

pub(super) fn stats(out: &mut TextWriter, stats: &StatsReport) {
    // The embedded store counts no operations, because that would slow its calls down.
    if out.base == TimeBase::Virtual || stats.operations.issued > 0 {
        out.lead(&operations(stats.operations));
    }

    let rows = stats.nodes.iter().map(|node| {
        // A node that is down cannot be asked, and 0 would be misleading.
        let if_up = |number: String| if node.state == "down" { "?".to_owned() } else { number };
        [
            node.id.clone(),
            state(node),
            if_up(grouped(node.keys)),
            if_up(bytes(node.log_bytes)),
            if_up(grouped(node.cache_hits)),
            if_up(grouped(node.cache_misses)),
        ]
    });
    out.table(["node", "state", "copies", "log size", "cache hits", "misses"], 2, rows);

    let at_least = if stats.is_partial { "at least " } else { "" };
    let mut totals = format!("{at_least}{}, {}", counted(stats.keys, "key"), counted(stats.copies, "copy"));
    if stats.copies > 0 && stats.nodes.len() > 1 {
        totals += &format!("; the fullest node has {:.2} times its fair share", stats.max_over_mean);
    }
    out.line(&totals);

    let hits: u64 = stats.nodes.iter().map(|node| node.cache_hits).sum();
    let reads = hits + stats.nodes.iter().map(|node| node.cache_misses).sum::<u64>();
    if reads > 0 {
        out.line(&format!("cache hit rate {}, in {} at replicas", share(hits, reads), counted(reads, "lookup")));
    }
}

/// Returns a line such as `12 operations: 11 ok, 1 failed`.
fn operations(OperationCounts { issued, ok, failed, indeterminate, in_flight }: OperationCounts) -> String {
    let mut line = format!("{}: {} ok, {} failed", counted(issued, "operation"), grouped(ok), grouped(failed));
    for (count, outcome) in [(indeterminate, "indeterminate"), (in_flight, "in flight")] {
        if count > 0 {
            line += &format!(", {} {outcome}", grouped(count));
        }
    }
    line
}

/// Returns a node's state, with its other faults in parentheses.
pub(super) fn state(node: &NodeReport) -> String {
    let faults: Vec<String> = node.faults.iter().map(Fault::short).filter(|fault| fault != node.state).collect();
    if faults.is_empty() { node.state.to_owned() } else { format!("{} ({})", node.state, faults.join(", ")) }
}

/// Shows the nodes as Cassandra's `nodetool status` does, without data centers.
pub(super) fn status(
    out: &mut TextWriter,
    nodes: &[StatusReport],
    seen_by: Option<&str>,
    change: Option<&ChangeUnderWay>,
) {
    if let Some(node) = seen_by {
        out.line(&format!("as {node} sees it"));
    }
    out.line(if seen_by.is_some() { "Status=Up/Down/?unknown" } else { "Status=Up/Down" });
    out.line("|/ State=Normal/Leaving/Joining/Moving");

    let rows = nodes.iter().map(|node| {
        let letter = match node.vitality {
            NodeStatus::Up => 'U',
            NodeStatus::Down => 'D',
            NodeStatus::Unknown => '?',
        };
        let load = node.load_bytes.map_or("?".to_owned(), bytes);
        let tokens = grouped(node.tokens.into());
        let owns = format!("{:.1}%", node.owns * 100.0);
        let host_id = format!("{:016x}", node.host_id);
        [format!("{letter}{}", node.phase), node.id.clone(), load, tokens, owns, host_id]
    });
    out.table(["--", "Node", "Load", "Tokens", "Owns (effective)", "Host ID"], 2, rows);

    for node in nodes {
        let mut problems: Vec<String> = Vec::new();
        if node.is_recovering {
            problems.push("recovering, answers no reads yet".to_owned());
        }
        problems.extend(node.faults.iter().map(Fault::short));
        if !problems.is_empty() {
            out.line(&format!("{}: {}", node.id, problems.join(", ")));
        }
    }
    running_change(out, change);
}
