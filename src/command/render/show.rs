//! `show`: data placement for the whole cluster, one node or one key.

use kvsim_sim::api::{Availability, CopyState, NodeReport, NodeState, ReplicaCopy, StatsReport};

use super::writer::TEXT_WIDTH;
use super::{TextWriter, nodes};
use crate::command::escape;
use crate::command::numbers::{counted, grouped, percent, share};
use crate::command::wrap::{flow, widest};

/// Draws a bar for each node. Its length is the node's number of copies, relative to the fullest
/// node.
pub(super) fn cluster(out: &mut TextWriter, stats: &StatsReport) {
    let keys = counted(stats.keys, "key");
    let copies = counted(stats.copies, "copy");
    let at_least = if stats.is_partial { "At least " } else { "" };
    out.lead(&format!(
        "{at_least}{keys}, stored as {copies} on {}.",
        counted(stats.nodes.len() as u64, "node")
    ));

    bar_chart(out, stats);
    out.dim(&format!("{PRIMARY} primary copies   {OTHER} other copies"));

    if let Some(counts) = stats.availability
        && counts.keys > 0
    {
        availability(out, counts);
    }
}

/// Writes a row of titles, then for each node its name, its bar, its numbers and its state.
///
/// The chart is built as [columns](column()), whose first cell is the title. The bars and the
/// states have an empty title.
fn bar_chart(out: &mut TextWriter, stats: &StatsReport) {
    let names = column("node", stats.nodes.iter().map(|node| node.id.clone()));
    let states = column("", stats.nodes.iter().map(unusual_state));
    let mut numbers = number_columns(stats);

    // The width of all columns but the bars, each with a gap of two spaces.
    let text_width = |numbers: &[Vec<String>]| -> usize {
        numbers.iter().chain([&names, &states]).map(|cells| widest(cells) + 2).sum()
    };
    // In a narrow window, drop columns from the right to preserve the minimum bar length.
    while (out.style.terminal || out.style.width < TEXT_WIDTH)
        && numbers.len() > 1
        && text_width(&numbers) + MIN_BAR > out.style.width
    {
        numbers.pop();
    }

    // The bars get the remaining width.
    let bar_width = out.style.width.saturating_sub(text_width(&numbers)).clamp(MIN_BAR, MAX_BAR);
    // `fullest` is at least 1, because `bar` divides by it.
    let fullest = stats.nodes.iter().map(|node| node.keys).fold(1, u64::max);
    let bars = column("", stats.nodes.iter().map(|node| bar(node, fullest, bar_width)));

    let name_width = widest(&names);
    let number_widths: Vec<_> = numbers.iter().map(widest).collect();
    for (row, bar) in bars.iter().enumerate() {
        let mut cells = String::new();
        for (values, width) in numbers.iter().zip(&number_widths) {
            cells += &format!("  {:>width$}", values[row]);
        }
        let line = format!("{:name_width$}  {bar:bar_width$}{cells}  {}", names[row], states[row]);
        out.row(line.trim_end());
    }
}

fn availability(out: &mut TextWriter, counts: Availability) {
    let Availability { keys, no_quorum, no_replica, partial_quorum, .. } = counts;
    let part = |count: u64| {
        format!("{} of {} ({})", grouped(count), counted(keys, "key"), share(count, keys))
    };

    if no_quorum > 0 {
        out.line(&format!("No quorum: {}", part(no_quorum)));
        out.line(&format!("No readable replica: {}", part(no_replica)));
    }
    if partial_quorum > 0 {
        out.line(&format!("A quorum only through some nodes: {}", part(partial_quorum)));
    } else if no_quorum == 0 {
        out.line("Every key still has a quorum.");
    }
}

/// Returns the columns to the right of the bars, the most important first.
fn number_columns(stats: &StatsReport) -> Vec<Vec<String>> {
    let mut copies = Vec::new();
    let mut primaries = Vec::new();
    for node in &stats.nodes {
        // The copies on a node that is down cannot be counted. Its primaries are computed from the
        // keys that the other nodes hold, which misses keys if all replicas of a range are down.
        let is_down = node.state == NodeState::Down;
        let is_count_partial = is_down && stats.is_partial;
        copies.push(if is_down { "?".to_owned() } else { grouped(node.keys) });
        primaries.push(if is_count_partial { "?".to_owned() } else { grouped(node.primaries) });
    }

    let mut columns = vec![column("copies", copies), column("primaries", primaries)];
    if !stats.is_partial {
        columns.push(column("primary share", stats.nodes.iter().map(|node| percent(node.share))));
    }
    columns
}

/// Returns the cells of a column, with its title first.
fn column(title: &str, cells: impl IntoIterator<Item = String>) -> Vec<String> {
    std::iter::once(title.to_owned()).chain(cells).collect()
}

/// Returns a node's state, or an empty string if it is up and has no fault.
fn unusual_state(node: &NodeReport) -> String {
    if node.state == NodeState::Up && node.faults.is_empty() {
        String::new()
    } else {
        nodes::state(node)
    }
}

/// Returns a node's bar: its primary copies, then its other copies. The scale is `bar_width` cells
/// for `fullest` copies, and lengths are rounded up.
fn bar(node: &NodeReport, fullest: u64, bar_width: usize) -> String {
    let cells =
        |keys: u64| (u128::from(keys) * bar_width as u128).div_ceil(fullest.into()) as usize;
    let primary = cells(node.primaries.min(node.keys));
    PRIMARY.repeat(primary) + &OTHER.repeat(cells(node.keys) - primary)
}

/// Lists the first keys of a node.
pub(super) fn node(out: &mut TextWriter, name: &str, primaries: &[Vec<u8>], others: &[Vec<u8>]) {
    out.lead(&format!("{name} holds {}.", counted((primaries.len() + others.len()) as u64, "key")));
    for (keys, role) in [(primaries, "as the primary"), (others, "as another replica")] {
        if keys.is_empty() {
            continue;
        }
        out.line(&format!("{} {role}:", grouped(keys.len() as u64)));

        let mut words: Vec<String> = keys
            .iter()
            .take(MAX_KEYS)
            .map(|key| escape::abbreviated(escape::word(key).as_bytes()))
            .collect();
        if keys.len() > MAX_KEYS {
            words.push(format!("and {} more", grouped((keys.len() - MAX_KEYS) as u64)));
        }
        for line in flow("  ", words, ", ", out.style.width.min(80)) {
            out.row(&line);
        }
    }
    if primaries.len().max(others.len()) > MAX_KEYS {
        out.dim(&format!("`keys {name}` lists them all."));
    }
}

/// Shows what each replica holds, and marks those that are behind the others.
pub(super) fn key(out: &mut TextWriter, key: &[u8], copies: &[ReplicaCopy], verbose: bool) {
    let key = escape::word(key);
    let is_absent = copies.iter().all(|copy| copy.state == CopyState::Missing);
    if is_absent {
        out.lead(&format!("No replica has the key {key}."));
    } else {
        out.lead(&format!("The replicas of {key}:"));
    }

    let newest = copies.iter().filter_map(|copy| copy.version).max();
    let mut rows = Vec::new();
    for (nth, copy) in copies.iter().enumerate() {
        let mut remarks = Vec::new();
        if nth == 0 {
            remarks.push("primary".to_owned());
        }
        let is_settled = !matches!(copy.state, CopyState::Arriving | CopyState::Unknown);
        // `None` is less than any version, so a replica that lacks the key is out of date too.
        if is_settled && copy.version < newest {
            remarks.push("out of date".to_owned());
        }
        // An intent is the pending write of an unfinished transaction.
        match &copy.intent {
            Some(Some(new)) => remarks.push(format!("intent to put {}", escape::abbreviated(new))),
            Some(None) => remarks.push("intent to delete".to_owned()),
            None => {}
        }
        if verbose && let Some(version) = copy.version {
            remarks.push(format!("version {version}"));
        }
        rows.push([copy.node.clone(), content(copy), remarks.join(", ")]);
    }
    out.table(["node", "holds", ""], 3, rows);
}

/// Returns the value of a copy, or the reason why it has none.
fn content(copy: &ReplicaCopy) -> String {
    if let Some(value) = &copy.value {
        return escape::abbreviated(escape::word(value).as_bytes());
    }
    let reason = match copy.state {
        CopyState::Deleted if copy.intent.is_some() => "(nothing)",
        CopyState::Deleted => "(deleted: a tombstone)",
        CopyState::Expired => "(expired)",
        CopyState::Arriving => "(a write is on its way)",
        CopyState::Unknown => "(cannot be read: down or failed)",
        CopyState::Stored | CopyState::Missing => "(nothing)",
    };
    reason.to_owned()
}

const PRIMARY: &str = "█";
const OTHER: &str = "░";
/// The shortest and the longest bar for the fullest node, in columns.
const MIN_BAR: usize = 8;
const MAX_BAR: usize = 40;
/// The most keys of each kind that `show NODE` lists, so that it fits a screen.
const MAX_KEYS: usize = 50;
