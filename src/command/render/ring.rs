//! `ring` and `where`: the hash ring as a circle, and the walk from a key to its replicas.

mod circle;

use std::collections::BTreeSet;

use anstyle::{AnsiColor, Style};
use console::measure_text_width;
use kvsim_core::types::Key;
use kvsim_core::types::prose::list;
use kvsim_sim::api::{OwnerReport, Placement, RingReport};

use self::circle::{Mark, Row};
use super::TextWriter;
use super::writer::TEXT_WIDTH;
use crate::command::escape;
use crate::command::numbers::{counted, percent};
use crate::command::wrap::{clipped, widest};

/// Names the replicas of a key: `apple belongs on node1, node4 and node2.`
pub(super) fn placement(out: &mut TextWriter, key: &[u8], placement: &Placement, verbose: bool) {
    let mut replicas = placement.replicas.clone();
    for (replica, zone) in replicas.iter_mut().zip(&placement.zones) {
        *replica += &format!(" (zone {zone})");
    }
    out.line(&format!("{} belongs on {}.", escape::word(key), list(&replicas)));
    if verbose {
        out.dim(&hash_line(placement));
    }
}

/// Returns the hash of a key, and the token that owns it.
pub(super) fn hash_line(Placement { hash, token, .. }: &Placement) -> String {
    format!("Its hash is {hash:016x}, and the next virtual node is at {token:016x}.")
}

/// Draws the ring, or lists every token.
pub(super) fn ring(
    out: &mut TextWriter,
    ring: &RingReport,
    key: Option<&Key>,
    lists_tokens: bool,
    verbose: bool,
) {
    if lists_tokens {
        for token in &ring.tokens {
            out.line(&format!("{:016x}  {}", token.token, token.replicas.join(", ")));
        }
    } else {
        picture(out, ring, key);
    }
    if lists_tokens || verbose {
        let tokens = counted(ring.tokens.len() as u64, "token");
        out.dim(&format!("{tokens}, epoch {}, ring hash {:016x}", ring.epoch.0, ring.hash));
    }
}

/// Draws the circle, and for a `key` the walk to its replicas:
///
/// ```text
/// 4 nodes with 2 virtual nodes each, and 3 replicas per key
///               · · > · ·
///           ·               ·
///         ·                   ·
///        ·                     o node3     Clockwise from apple:
///       ·                       ·            node1  primary
/// node3 o                       ·            node1  skipped (same node)
/// node2 o                       o node2      node4  replica
///  node4 o                     o node4       node2  replica
///         ·                   * apple
///           ·               ·
///         node1 o · < · o node1
/// Shares of the ring: node1 16.7%, node2 10.3%, node3 46.7%, node4 26.3%
/// ```
fn picture(out: &mut TextWriter, ring: &RingReport, key: Option<&Key>) {
    out.lead(&summary(ring));

    let width = out.style.width.min(TEXT_WIDTH);
    let mut rows = draw_circle(ring, key, width);
    let walk = match key {
        Some(key) => walk_rows(ring, key, width),
        None => Vec::new(),
    };

    // The list goes beside the circle if there is room, or else below it.
    let circle_width = rows.iter().map(row_width).max().unwrap_or(0) + GAP;
    let list_width = walk.iter().map(row_width).max().unwrap_or(0);
    if circle_width + list_width <= width && walk.len() <= rows.len() {
        let top = (rows.len() - walk.len()) / 2;
        for (row, entry) in rows[top..].iter_mut().zip(walk) {
            row.push((Style::new(), " ".repeat(circle_width - row_width(row))));
            row.extend(entry);
        }
    } else {
        rows.extend(walk);
    }
    for row in rows {
        out.spans(row);
    }

    out.dim(&shares(ring));
}

/// Draws the key, and every virtual node if there are few.
fn draw_circle(ring: &RingReport, key: Option<&Key>, width: usize) -> Vec<Row> {
    let label_width = circle::label_width(width).min(MAX_LABEL);
    let mut marks = Vec::new();
    // The key must precede a token with the same hash, because that token owns it.
    if let Some(key) = key {
        let label = clipped(&escape::word(key.bytes()), label_width);
        marks.push(Mark { hash: key.token().0, symbol: '*', label, style: Style::new().bold() });
    }

    if ring.tokens.len() > MAX_TOKENS {
        let count = counted(ring.tokens.len() as u64, "virtual node");
        // Draw the whole outline as unlabelled virtual nodes.
        let outline = 'o';
        let caption = [count.as_str(), "are too many", "to label"];
        return circle::draw(marks, outline, &caption);
    }
    for token in &ring.tokens {
        // The first replica of a token is the node that the token belongs to.
        let Some(node_name) = token.replicas.first() else { continue };
        let label = clipped(node_name, label_width);
        marks.push(Mark { hash: token.token, symbol: 'o', label, style: colour(ring, node_name) });
    }
    let outline = '·';
    circle::draw(marks, outline, &[])
}

/// Lists the virtual nodes from a key to its last replica, each with its role.
fn walk_rows(ring: &RingReport, key: &Key, width: usize) -> Vec<Row> {
    let steps = walk(ring, key);
    // A row has two spaces before the name, and two before the role.
    let role_width = widest(steps.iter().map(|step| &step.role));
    let max_name_width = width.saturating_sub(role_width + 4);
    let names: Vec<String> =
        steps.iter().map(|step| clipped(&with_zone(ring, step.name), max_name_width)).collect();
    let name_width = widest(&names);

    let key = clipped(&escape::word(key.bytes()), MAX_LABEL);
    let mut rows = vec![vec![(Style::new(), format!("Clockwise from {key}:"))]];
    for (step, name) in steps.into_iter().zip(names) {
        let (name_style, role_style) = if step.is_replica {
            (colour(ring, step.name), Style::new())
        } else {
            (Style::new().dimmed(), Style::new().dimmed())
        };
        rows.push(vec![(name_style, format!("  {name:name_width$}  ")), (role_style, step.role)]);
    }
    rows
}

/// A virtual node on the way from a key to its last replica.
struct Step<'a> {
    name: &'a str,
    role: String,
    is_replica: bool,
}

/// Walks clockwise from a key until it has met all replicas. Virtual nodes that are skipped in a
/// row share one step.
fn walk<'a>(ring: &'a RingReport, key: &Key) -> Vec<Step<'a>> {
    let replicas = ring.replicas(key);
    let clockwise = ring.tokens.iter().cycle().skip(ring.owner_index(key));
    let mut steps: Vec<Step> = Vec::new();
    let mut found = 0;
    let mut skipped = 0;

    // With zones, a node that is skipped on the first lap may be chosen on the second.
    for token in clockwise.take(2 * ring.tokens.len()) {
        let Some(next_replica) = replicas.get(found) else { break };
        let Some(name) = token.replicas.first() else { break };
        if name == next_replica {
            let role = if found == 0 { "primary" } else { "replica" };
            steps.push(Step { name, role: role.to_owned(), is_replica: true });
            found += 1;
            skipped = 0;
            continue;
        }

        // The first skip after a replica gets a step, and further skips are counted in its role.
        skipped += 1;
        if skipped == 1 {
            let reason = if replicas[..found].contains(name) { "node" } else { "zone" };
            steps.push(Step { name, role: format!("skipped (same {reason})"), is_replica: false });
        } else if let Some(last) = steps.last_mut() {
            last.role = format!("and {} more skipped", skipped - 1);
        }
    }
    steps
}

/// Returns a line such as `5 nodes with 128 virtual nodes each, and 3 replicas per key`.
fn summary(ring: &RingReport) -> String {
    let mut nodes = counted(ring.owners.len() as u64, "node");
    let zones: BTreeSet<_> = ring.owners.iter().map(|owner| &owner.zone).collect();
    if zones.len() > 1 {
        nodes += &format!(" in {} zones", zones.len());
    }

    let has_equal_vnodes = ring.owners.windows(2).all(|pair| pair[0].tokens == pair[1].tokens);
    let vnodes = if ring.owners.len() > 1 && has_equal_vnodes {
        counted(ring.owners[0].tokens.into(), "virtual node") + " each"
    } else {
        counted(ring.tokens.len() as u64, "virtual node")
    };
    let replicas = ring.tokens.first().map_or(0, |token| token.replicas.len());
    format!("{nodes} with {vnodes}, and {} per key", counted(replicas as u64, "replica"))
}

/// Says how much of the ring each node owns. Of many nodes, it names only the extremes.
fn shares(ring: &RingReport) -> String {
    let share = |owner: &OwnerReport| format!("{} {}", owner.id, percent(owner.primary));
    let mut owners: Vec<&OwnerReport> = ring.owners.iter().collect();
    if owners.len() <= MAX_SHARES {
        let shares: Vec<String> = owners.into_iter().map(share).collect();
        return format!("Shares of the ring: {}", shares.join(", "));
    }

    owners.sort_by(|one, other| one.primary.total_cmp(&other.primary));
    let (smallest, largest) = (owners[0], owners[owners.len() - 1]);
    format!("Shares of the ring: from {} to {}", share(smallest), share(largest))
}

/// Returns `node1`, or `node1 (a)` if there are zones.
fn with_zone(ring: &RingReport, name: &str) -> String {
    let owner = ring.owners.iter().find(|owner| owner.id == name);
    match owner.and_then(|owner| owner.zone.as_ref()) {
        Some(zone) => format!("{name} ({zone})"),
        None => name.to_owned(),
    }
}

fn colour(ring: &RingReport, name: &str) -> Style {
    let index = ring.owners.iter().take_while(|owner| owner.id != name).count();
    COLOURS[index % COLOURS.len()].on_default()
}

fn row_width(row: &Row) -> usize {
    row.iter().map(|(_, text)| measure_text_width(text)).sum()
}

const COLOURS: [AnsiColor; 5] =
    [AnsiColor::Cyan, AnsiColor::Yellow, AnsiColor::Green, AnsiColor::Magenta, AnsiColor::Blue];
/// The most virtual nodes to label. More would be pushed too far from their true positions.
pub(super) const MAX_TOKENS: usize = 16;
/// The most nodes whose shares are listed. More would not fit on two lines.
const MAX_SHARES: usize = 8;
/// The most columns of a name on the circle.
const MAX_LABEL: usize = 12;
/// The columns between the circle and the list.
const GAP: usize = 4;

#[cfg(test)]
mod tests;
