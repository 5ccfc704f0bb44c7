//! `nodes`, `stats` and `status`: tables with a row for each node.

use super::numbers::share;
use super::{TextWriter, TimeBase, bytes, counted, grouped};
use crate::api::{ChangeUnderWay, Fault, NodeReport, NodeStatus, OperationCounts, StatsReport, StatusReport};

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
        let if_up = |number: String| if node.state == "down" { "?".to_owned() } else { number };
        let [copies, hits, misses] = [node.keys, node.cache_hits, node.cache_misses].map(grouped).map(if_up);
        [node.id.clone(), state(node), copies, if_up(bytes(node.log_bytes)), hits, misses]
    });
    out.table(["node", "state", "copies", "log size", "cache hits", "misses"], 2, rows);
    let (keys, copies) = (counted(stats.keys, "key"), counted(stats.copies, "copy"));
    let fullest = format!("; the fullest node has {:.2} times its fair share", stats.max_over_mean);
    let at_least = if stats.is_partial { "at least " } else { "" };
    out.line(&format!(
        "{at_least}{keys}, {copies}{}",
        if stats.copies > 0 && stats.nodes.len() > 1 { &fullest } else { "" }
    ));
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
        line.extend((count > 0).then(|| format!(", {} {outcome}", grouped(count))));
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
    seen_by.into_iter().for_each(|node| out.line(&format!("as {node} sees it")));
    out.line(if seen_by.is_some() { "Status=Up/Down/?unknown" } else { "Status=Up/Down" });
    out.line("|/ State=Normal/Leaving/Joining/Moving");
    let rows = nodes.iter().map(|node| {
        let letter = match node.vitality {
            NodeStatus::Up => 'U',
            NodeStatus::Down => 'D',
            NodeStatus::Unknown => '?',
        };
        let (load, tokens) = (node.load_bytes.map_or("?".to_owned(), bytes), grouped(node.tokens.into()));
        let (owns, host_id) = (format!("{:.1}%", node.owns * 100.0), format!("{:016x}", node.host_id));
        [format!("{letter}{}", node.phase), node.id.clone(), load, tokens, owns, host_id]
    });
    out.table(["--", "Node", "Load", "Tokens", "Owns (effective)", "Host ID"], 2, rows);
    for node in nodes.iter().filter(|node| node.is_recovering || !node.faults.is_empty()) {
        let recovering = node.is_recovering.then(|| "recovering, answers no reads yet".to_owned());
        let problems: Vec<String> = recovering.into_iter().chain(node.faults.iter().map(Fault::short)).collect();
        out.line(&format!("{}: {}", node.id, problems.join(", ")));
    }
    running_change(out, change);
}
