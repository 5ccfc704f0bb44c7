//! `ring` and `where`: each node's share of the hash ring, and the walk from a key to its replicas.
//!
//! The picture has a row for each node, and shows a part of the ring from left to right, to scale.

use std::collections::BTreeSet;

use kvsim_core::error::first_names;
use kvsim_core::types::Key;
use kvsim_sim::api::{OwnerReport, Placement, RingReport};

use super::TextWriter;
use crate::command::escape;
use crate::command::numbers::{counted, percent, significant};
use crate::command::wrap::{clipped, widest};

pub(super) fn placement(out: &mut TextWriter, key: &[u8], placement: &Placement, verbose: bool) {
    let mut replicas = placement.replicas.clone();
    for (replica, zone) in replicas.iter_mut().zip(&placement.zones) {
        *replica += &format!(" (zone {zone})");
    }
    out.line(&belongs_on(key, &replicas));
    if verbose {
        out.dim(&hash_line(placement));
    }
}

/// Returns the hash of a key, and the token that owns it.
pub(super) fn hash_line(Placement { hash, token, .. }: &Placement) -> String {
    format!("hash {hash:016x}; the next virtual node is at {token:016x}")
}

fn belongs_on(key: &[u8], replicas: &[String]) -> String {
    format!("{} belongs on {}", escape::word(key), replicas.join(" "))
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
            out.line(&format!("{:016x}  {}", token.token, token.replicas.join(" ")));
        }
    } else {
        picture(out, ring, key);
    }
    if lists_tokens || verbose {
        let tokens = counted(ring.tokens.len() as u64, "token");
        out.dim(&format!("{tokens}, epoch {}, ring hash {:016x}", ring.epoch.0, ring.hash));
    }
}

fn picture(out: &mut TextWriter, ring: &RingReport, key: Option<&Key>) {
    let replicas = key.map_or(&[][..], |key| ring.replicas(key));
    out.lead(&summary(ring));
    if let Some(key) = key {
        out.line(&belongs_on(key.bytes(), replicas));
    }
    out.line("");

    let label = widest(ring.owners.iter().map(row_label));
    let width = out.style.width.min(MAX_WIDTH);
    let bar = if width < label + SHARE_WIDTH + BAR_WIDTH + MIN_COLUMNS + MARK_WIDTH + 3 {
        0
    } else {
        BAR_WIDTH
    };
    let left = label + SHARE_WIDTH + bar + 2;
    let window = RingWindow::of(ring, key, width.saturating_sub(left + 1 + MARK_WIDTH).max(2));

    let titles = [
        format!("{:label$}  share{}", "", if bar > 0 { " of the ring" } else { "" }),
        String::new(),
    ];
    let headings = window.as_ref().map(|window| window.headings(key)).unwrap_or_default();
    for (title, heading) in titles.iter().zip(headings) {
        if !title.is_empty() || !heading.is_empty() {
            out.row(&clipped(format!("{title:left$} {heading}").trim_end(), width));
        }
    }

    let largest = ring.owners.iter().map(|owner| owner.primary).fold(0.0, f64::max);
    let percentages = ring.owners.iter().map(|owner| percent(owner.primary));
    let rows = Vec::from_iter(
        ring.owners.iter().zip(percentages).filter(|(owner, _)| is_shown(ring, owner, replicas)),
    );
    for (owner, share) in &rows {
        let bars =
            "█".repeat((owner.primary / largest * bar.saturating_sub(1) as f64).ceil() as usize);
        let arcs = window
            .as_ref()
            .map_or(String::new(), |window| format!("|{}", window.row(&owner.id, replicas)));
        let row = format!("{:label$}{share:>SHARE_WIDTH$} {bars}", row_label(owner));
        out.row(format!("{row:left$}{arcs}").trim_end());
    }
    let hidden = ring.owners.len() - rows.len();
    if hidden > 0 {
        out.dim(&format!("and {}; nodes lists all", counted(hidden as u64, "more node")));
    }

    if window.is_some() {
        out.line("");
        out.dim("o is a virtual node, and --- the keys that it owns.");
    }
    let skipped = window.map(|window| window.skipped_for_zone(replicas)).unwrap_or_default();
    match replicas.len() {
        0 => {}
        2.. if zone_count(ring) > 1 => {
            out.dim("Clockwise from the key, the zones take turns to provide its replicas.")
        }
        1 => out.dim("The first node clockwise from the key stores it."),
        count => {
            out.dim(&format!("The first {count} different nodes clockwise from the key store it."))
        }
    }
    if !skipped.is_empty() {
        let nodes = first_names(&skipped, MAX_NODES);
        out.dim(&format!("Skipped because the zone has enough replicas: {nodes}"));
    }
}

/// Returns `node1`, or `node1 (a)` if there are zones.
fn row_label(owner: &OwnerReport) -> String {
    match &owner.zone {
        Some(zone) => format!("{} ({zone})", owner.id),
        None => owner.id.clone(),
    }
}

fn zone_count(ring: &RingReport) -> usize {
    ring.owners.iter().map(|owner| &owner.zone).collect::<BTreeSet<_>>().len()
}

/// Returns a line such as `5 nodes, 128 virtual nodes each, 3 replicas per key`.
fn summary(ring: &RingReport) -> String {
    let vnodes = match &ring.owners[..] {
        [first, others @ ..]
            if !others.is_empty() && others.iter().all(|other| other.tokens == first.tokens) =>
        {
            counted(first.tokens.into(), "virtual node") + " each"
        }
        _ => counted(ring.tokens.len() as u64, "virtual node"),
    };
    let replicas =
        counted(ring.tokens.first().map_or(0, |token| token.replicas.len()) as u64, "replica");
    let mut nodes = counted(ring.owners.len() as u64, "node");
    if let zones @ 2.. = zone_count(ring) {
        nodes += &format!(" in {zones} zones");
    }
    format!("{nodes}, {vnodes}, {replicas} per key")
}

/// Returns true if a node gets a row. Large rings show only the replicas and the largest and
/// smallest owners.
fn is_shown(ring: &RingReport, owner: &OwnerReport, replicas: &[String]) -> bool {
    if ring.owners.len() <= MAX_NODES || replicas.contains(&owner.id) {
        return true;
    }
    let by_share = |one: &&OwnerReport, other: &&OwnerReport| one.primary.total_cmp(&other.primary);
    let smallest = ring.owners.iter().min_by(by_share);
    let largest = ring.owners.iter().max_by(by_share);
    [smallest, largest].into_iter().flatten().any(|extreme| extreme.id == owner.id)
}

/// The part of the ring that is drawn. Distances count clockwise from its left edge, in hashes.
struct RingWindow<'a> {
    ring: &'a RingReport,
    start: u64,
    length: u128,
    columns: usize,
    /// The indexes of the tokens from the key to its last replica.
    walk: Vec<usize>,
}

impl<'a> RingWindow<'a> {
    /// Returns the whole of a small ring, or the part around the walk from `key`. A large ring
    /// without a key has none.
    fn of(ring: &'a RingReport, key: Option<&Key>, columns: usize) -> Option<RingWindow<'a>> {
        let is_small = ring.tokens.len() <= MAX_TOKENS;
        let Some(key) = key else {
            return is_small.then_some(RingWindow {
                ring,
                start: 0,
                length: WHOLE_RING,
                columns,
                walk: Vec::new(),
            });
        };

        let last = ring.replicas(key).last();
        let mut walk = Vec::new();
        for index in
            (0..ring.tokens.len()).cycle().skip(ring.owner_index(key)).take(ring.tokens.len())
        {
            walk.push(index);
            // The first replica of a token is the node that the token belongs to.
            if ring.tokens[index].replicas.first() == last {
                break;
            }
        }

        let walked = u128::from(ring.tokens[*walk.last()?].token.wrapping_sub(key.token().0)) + 1;
        let length = if is_small { WHOLE_RING } else { WHOLE_RING.min(walked * 3 / 2) };
        // The window begins a little before the key, but never so early that the end of the walk
        // falls outside.
        let before = (length / 8).min((length - walked) / 2);
        Some(RingWindow {
            ring,
            start: key.token().0.wrapping_sub(before as u64),
            length,
            columns,
            walk,
        })
    }

    /// Returns the nodes on the walk that are not `replicas`, in the order in which it meets them.
    fn skipped_for_zone(&self, replicas: &[String]) -> Vec<&'a str> {
        let mut skipped = Vec::new();
        for node in self.walk.iter().filter_map(|index| self.ring.tokens[*index].replicas.first()) {
            if !replicas.contains(node) && !skipped.contains(&node.as_str()) {
                skipped.push(node.as_str());
            }
        }
        skipped
    }

    /// Returns the column of a hash; `None` outside the window.
    fn column(&self, hash: u64) -> Option<usize> {
        let distance = u128::from(hash.wrapping_sub(self.start));
        (distance < self.length).then(|| (distance * self.columns as u128 / self.length) as usize)
    }

    /// Returns the two lines above the rows: the size of the window, and the position of the key.
    fn headings(&self, key: Option<&Key>) -> [String; 2] {
        let part = match self.length {
            WHOLE_RING => "the whole ring".to_owned(),
            length => {
                format!("{} % of the ring", significant(100.0 * length as f64 / WHOLE_RING as f64))
            }
        };
        let pointer = if let Some(key) = key
            && let Some(column) = self.column(key.token().0)
        {
            format!("{}v {}", " ".repeat(column), escape::word(key.bytes()))
        } else {
            String::new()
        };
        [part + ", clockwise -->", pointer]
    }

    /// Returns the row of `node`: its arcs, its tokens, and the rank of each token on the walk.
    fn row(&self, node: &str, replicas: &[String]) -> String {
        let tokens = &self.ring.tokens;
        let is_own =
            |index: &usize| tokens[*index].replicas.first().is_some_and(|owner| owner == node);

        let arc = |column: usize| {
            // A column covers many hashes. It shows the owner of the one in its middle.
            let middle = self.length * (2 * column as u128 + 1) / (2 * self.columns as u128);
            let hash = self.start.wrapping_add(middle as u64);
            let next_token = tokens.partition_point(|token| token.token < hash) % tokens.len();
            if is_own(&next_token) { '-' } else { ' ' }
        };
        let mut cells: Vec<char> = (0..self.columns).map(arc).chain([' '; MARK_WIDTH]).collect();

        let column_of = |index: usize| self.column(tokens[index].token);
        for column in (0..tokens.len()).filter(is_own).filter_map(column_of) {
            cells[column] = 'o';
        }

        let rank =
            replicas.iter().position(|replica| replica == node).and_then(|rank| RANKS.get(rank));
        for (nth, column) in
            self.walk.iter().copied().filter(is_own).filter_map(column_of).enumerate()
        {
            let mark = match rank {
                Some(rank) if nth == 0 => format!(" {rank} "),
                // A node is a replica only once, so the walk skips its later tokens.
                Some(_) => " skip ".to_owned(),
                // Any other node is on the walk only if its zone has enough replicas.
                None => " zone ".to_owned(),
            };
            let is_free = |at: &usize| {
                cells[*at..*at + mark.len()].iter().all(|cell| matches!(cell, '-' | ' '))
            };
            // Rank labels shift right past other tokens. "skip" is omitted if it does not fit.
            let last = if nth == 0 { self.columns } else { column + 1 };
            if let Some(at) = (column + 1..=last).find(is_free) {
                cells.splice(at..at + mark.len(), mark.chars());
            }
        }
        cells.into_iter().collect()
    }
}

const RANKS: [&str; kvsim_core::types::MAX_COPIES] =
    ["1st", "2nd", "3rd", "4th", "5th", "6th", "7th"];
/// The number of hashes.
const WHOLE_RING: u128 = 1 << 64;
/// Rings with up to this many tokens are drawn in full.
const MAX_TOKENS: usize = 24;
/// Rings with up to this many nodes show every node.
const MAX_NODES: usize = 12;
const MAX_WIDTH: usize = 79;
/// The columns for a percentage, for its bar, and for the longest mark behind a token.
const SHARE_WIDTH: usize = 8;
const BAR_WIDTH: usize = 12;
const MARK_WIDTH: usize = 6;
/// The minimum width of the ring drawing. The bars are hidden to preserve it.
const MIN_COLUMNS: usize = 30;

#[cfg(test)]
mod tests;
