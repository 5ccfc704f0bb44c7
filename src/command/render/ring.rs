//! `ring` and `where`: the hash ring as a circle, and the walk from a key to its replicas.

mod circle;
mod legend;
mod stretch;

use std::collections::BTreeSet;
use std::mem;

use anstyle::Style;
use console::measure_text_width;
use kvsim_core::types::Key;
use kvsim_core::types::prose::list;
use kvsim_sim::api::{OwnerReport, Placement, RingReport};

use self::circle::MARKS;
use self::legend::{Legend, natural_order};
use self::stretch::Step;
use super::TextWriter;
use super::writer::TEXT_WIDTH;
use crate::command::escape;
use crate::command::numbers::{counted, percent};
use crate::command::wrap::clipped;

/// A piece of text with its style.
type Span = (Style, String);
/// A line of a picture.
type Row = Vec<Span>;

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

/// Draws the [circle], the [stretch] from a `key` to its replicas, and the [legend].
fn picture(out: &mut TextWriter, ring: &RingReport, key: Option<&Key>) {
    out.lead(&summary(ring));

    let owners = circle::points(key).map(|point| owner_at(ring, point));
    let steps = key.map_or(Vec::new(), |key| stretch::walk(ring, key));
    // Of more nodes than the circle has marks, the legend lists only those on the circle.
    let mut listed: Vec<&OwnerReport> = ring.owners.iter().collect();
    if listed.len() > MARKS {
        listed.retain(|owner| owners.contains(&Some(&owner.id)));
    }
    listed.sort_by_key(|owner| natural_order(&owner.id));
    let names = listed.iter().map(|owner| owner.id.as_str());
    let legend = Legend::new(names.chain(steps.iter().filter_map(Step::node)).collect());

    let width = out.style.width.min(TEXT_WIDTH);
    let marks = owners.map(|owner| owner.map(|name| legend.mark(name)).unwrap_or_default());
    let mut rows = circle::draw(marks, key);
    if let Some(key) = key {
        if width >= STRETCH_COLUMN + MIN_STRETCH_WIDTH {
            let stretch = stretch::draw(ring, key, &steps, &legend, width - STRETCH_COLUMN);
            put_beside(&mut rows, stretch);
        } else {
            rows.extend(stretch::draw(ring, key, &steps, &legend, width));
        }
    }
    rows.extend(shares(&listed, &legend, width));
    for row in rows {
        out.spans(row);
    }

    if listed.len() < ring.owners.len() {
        out.dim(&unlisted(ring, listed.len()));
    }
}

/// Returns the name of the node that owns a point, unless the ring is empty.
fn owner_at(ring: &RingReport, point: u64) -> Option<&str> {
    let next = ring.tokens.partition_point(|token| token.token < point);
    let token = ring.tokens.get(next).or(ring.tokens.first())?;
    token.replicas.first().map(String::as_str)
}

/// Adds the rows of the `stretch` to the right of those of the `circle`, centred.
fn put_beside(circle: &mut Vec<Row>, stretch: Vec<Row>) {
    circle.resize(circle.len().max(stretch.len()), Row::new());
    let top = (circle.len() - stretch.len()) / 2;
    for (row, beside) in circle[top..].iter_mut().zip(stretch) {
        row.push((Style::new(), " ".repeat(STRETCH_COLUMN - row_width(row))));
        row.extend(beside);
    }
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

/// Lists the mark, the name and the share of each node: `1=node1 22.5%`.
fn shares(owners: &[&OwnerReport], legend: &Legend, width: usize) -> Vec<Row> {
    let dim = Style::new().dimmed();
    let mut rows = Vec::new();
    let mut row = vec![(dim, "Shares of the ring:".to_owned())];
    for (index, owner) in owners.iter().enumerate() {
        let (style, symbol) = legend.mark(&owner.id);
        let comma = if index + 1 < owners.len() { "," } else { "" };
        let share = format!(" {}{comma}", percent(owner.primary));
        let name = clipped(&format!("{symbol}={}", owner.id), width.saturating_sub(share.len()));
        let entry = vec![(style, name), (dim, share)];

        if row_width(&row) + 1 + row_width(&entry) <= width {
            row.push((Style::new(), " ".to_owned()));
        } else {
            rows.push(mem::take(&mut row));
        }
        row.extend(entry);
    }
    rows.push(row);
    rows
}

/// Counts the nodes that are not listed, and gives the range of all shares.
fn unlisted(ring: &RingReport, listed_count: usize) -> String {
    let shares = ring.owners.iter().map(|owner| owner.primary);
    let smallest = percent(shares.clone().fold(1.0, f64::min));
    let largest = percent(shares.fold(0.0, f64::max));
    let nodes = counted((ring.owners.len() - listed_count) as u64, "node");
    format!("Not on the circle: {nodes}. Shares range from {smallest} to {largest}.")
}

/// Returns a key as it would be typed, in at most `width` columns.
fn key_label(key: &Key, width: usize) -> String {
    clipped(&escape::word(key.bytes()), width)
}

fn row_width(row: &Row) -> usize {
    row.iter().map(|(_, text)| measure_text_width(text)).sum()
}

/// The column at which the stretch begins if it is beside the circle.
const STRETCH_COLUMN: usize = circle::WIDTH + 3;
/// With fewer columns beside the circle, the stretch goes below it.
const MIN_STRETCH_WIDTH: usize = 44;

#[cfg(test)]
mod tests;
