//! `nodes`, `show`, `stats`, `status` and `ring`: tables with a row for each node.
//! Each suggests the next command to try.

use super::numbers::{share, shares};
use super::{TextWriter, TimeBase, bytes, counted, grouped, percent, widest};
use crate::cluster::{ChangeUnderWay, Fault, NodeReport, NodeStatus, RingReport, StatsReport, StatusReport};

pub(super) fn nodes(out: &mut TextWriter, nodes: &[NodeReport], change: Option<&ChangeUnderWay>) {
    let rows = nodes.iter().map(|node| [node.id.clone(), state(node), grouped(node.tokens.into())]);
    out.table(["node", "state", "tokens"], 2, rows);
    running_change(out, change);
    out.dim("next: show");
}

pub(super) fn running_change(out: &mut TextWriter, change: Option<&ChangeUnderWay>) {
    if let Some(ChangeUnderWay { stage, percent, what }) = change {
        out.line(&format!("ring change: {stage}, {percent} %: {what}"));
    }
}

/// Draws a bar for each node. Its length is the node's number of copies, relative to the fullest node.
pub(super) fn show(out: &mut TextWriter, stats: &StatsReport) {
    let column = |cell: fn(&NodeReport) -> String| Vec::from_iter(stats.nodes.iter().map(cell));
    let copies = column(|node| if node.state == "down" { "? copies".to_owned() } else { counted(node.keys, "copy") });
    let states = column(|node| Some(state(node)).filter(|state| state != "up").unwrap_or_default());
    let mut numbers = [copies, column(|node| counted(node.primaries, "primary")), node_shares(stats)];
    let label = widest(stats.nodes.iter().map(|node| &node.id));
    let used =
        |numbers: &[Vec<String>]| label + 2 + numbers.iter().chain([&states]).map(|c| widest(c) + 2).sum::<usize>();
    // A narrow window leaves the primaries, then the shares, to `stats`.
    for column in [1, 2] {
        if out.style.terminal && used(&numbers) + MIN_BAR > out.style.width {
            numbers[column].clear();
        }
    }
    let room = out.style.width.saturating_sub(used(&numbers)).clamp(MIN_BAR, MAX_BAR);
    let fullest = stats.nodes.iter().map(|node| node.keys).fold(1, u64::max);
    let widths = numbers.each_ref().map(widest);
    for (row, (node, state)) in stats.nodes.iter().zip(&states).enumerate() {
        let length = (u128::from(node.keys) * room as u128 / u128::from(fullest)) as usize;
        let bar = "█".repeat(length.max(usize::from(node.keys > 0)));
        let cells =
            numbers.iter().zip(widths).filter_map(|(cells, width)| Some(format!("  {:>width$}", cells.get(row)?)));
        out.row(format!("{:<label$}  {bar:<room$}{}  {state}", node.id, String::from_iter(cells)).trim_end());
    }
    out.dim(&totals(stats));
    out.notes(&stats.notes);
    out.dim("next: stats");
}

pub(super) fn stats(out: &mut TextWriter, stats: &StatsReport) {
    let rows = stats.nodes.iter().zip(node_shares(stats)).map(|(node, share)| {
        let if_up = |number: String| if node.state == "down" { "?".to_owned() } else { number };
        let (copies, log) = (if_up(grouped(node.keys)), if_up(bytes(node.log_bytes)));
        let [primaries, hits, misses] = [node.primaries, node.cache_hits, node.cache_misses].map(grouped);
        [node.id.clone(), state(node), copies, primaries, share, hits, misses, log]
    });
    out.table(["node", "state", "copies", "primaries", "share", "cache hits", "misses", "log"], 2, rows);
    let hits: u64 = stats.nodes.iter().map(|node| node.cache_hits).sum();
    let misses: u64 = stats.nodes.iter().map(|node| node.cache_misses).sum();
    out.line(&format!("{}; {} of reads from the cache", totals(stats), share(hits, hits + misses)));
    let StatsReport { cv, max_over_mean, operations: ops, .. } = stats;
    out.line(&format!("balance: coefficient of variation {cv:.3}, fullest {max_over_mean:.3} of the mean"));
    // The embedded store counts no operations, because that would slow its calls down.
    let is_counted = out.base == TimeBase::Virtual || ops.issued > 0;
    if is_counted {
        let [ok, failed, unknown, in_flight] = [ops.ok, ops.failed, ops.indeterminate, ops.in_flight].map(grouped);
        let issued = counted(ops.issued, "operation");
        out.line(&format!("{issued}: {ok} ok, {failed} failed, {unknown} indeterminate, {in_flight} in flight"));
    }
    out.notes(&stats.notes);
    out.dim(match out.base {
        TimeBase::Wall if is_counted => "next: metrics",
        TimeBase::Wall => "next: repair",
        TimeBase::Virtual => "next: check",
    });
}

fn totals(stats: &StatsReport) -> String {
    format!("{}, {}", counted(stats.keys, "key"), counted(stats.copies, "copy"))
}

fn node_shares(stats: &StatsReport) -> Vec<String> {
    shares(&Vec::from_iter(stats.nodes.iter().map(|node| node.share)))
}

/// Returns a node's state, with its other faults in parentheses.
fn state(node: &NodeReport) -> String {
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
    out.dim(&seen_by.map_or("next: ring".to_owned(), |node| format!("next: members --as {node}")));
}

/// Shows each node's share of the ring and draws the ring, or lists every token.
pub(super) fn ring(out: &mut TextWriter, ring: &RingReport, lists_tokens: bool) {
    if lists_tokens {
        ring.tokens.iter().for_each(|token| out.line(&format!("{:016x}  {}", token.token, token.replicas.join(" "))));
    } else {
        let rows = ring.owners.iter().zip(letters()).map(|(owner, letter)| {
            let [primary, effective] = [owner.primary, owner.effective].map(percent);
            [letter.to_string(), owner.id.clone(), grouped(owner.tokens.into()), primary, effective]
        });
        out.table(["", "node", "tokens", "primary", "with copies"], 2, rows);
        unrolled_ring(out, ring);
    }
    let tokens = counted(ring.tokens.len() as u64, "token");
    out.dim(&format!("{tokens}, epoch {}, ring hash {:016x}", ring.epoch.0, ring.hash));
    out.dim("next: where apple");
}

/// Draws the hashes from 0 to 2^64 as a grid. Each cell has the letter of the primary for the hash in its middle.
fn unrolled_ring(out: &mut TextWriter, ring: &RingReport) {
    let columns = out.style.width.clamp(20, 64) as u64;
    let step = u64::MAX / (columns * RING_ROWS);
    let letter = |cell: u64| {
        let next = ring.tokens.partition_point(|token| token.token < step * cell + step / 2);
        let primary = ring.tokens.get(next).or(ring.tokens.first()).and_then(|token| token.replicas.first());
        ring.owners.iter().zip(letters()).find(|(owner, _)| Some(&owner.id) == primary).map_or('.', |found| found.1)
    };
    out.dim("the ring, unrolled; each letter is the primary of that part:");
    (0..RING_ROWS).for_each(|row| out.line(&String::from_iter((row * columns..(row + 1) * columns).map(letter))));
}

/// Returns a letter for each of the first 52 nodes, then dots.
fn letters() -> impl Iterator<Item = char> {
    ('a'..='z').chain('A'..='Z').chain(std::iter::repeat('.'))
}

/// The shortest and the longest bar for the fullest node, in columns.
const MIN_BAR: usize = 8;
const MAX_BAR: usize = 40;
const RING_ROWS: u64 = 4;
