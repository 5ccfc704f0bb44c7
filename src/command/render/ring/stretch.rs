//! The stretch of the ring from a key to its last replica, magnified to a straight line.
//!
//! ```text
//! Clockwise from apple, magnified:
//!                     apple *──2─────1─2────────3─>
//! node2  primary ──────────────┘     │ │        │
//! node1  replica ────────────────────┘ │        │
//! node2  skipped (same node) ──────────┘        │
//! node3  replica ───────────────────────────────┘
//! ```
//!
//! The line is to scale, except that each step needs a column of its own.

use anstyle::Style;
use console::{Alignment, measure_text_width, pad_str};
use kvsim_core::types::Key;
use kvsim_sim::api::RingReport;

use super::legend::Legend;
use super::{Row, Span, key_label};
use crate::command::numbers::counted;
use crate::command::wrap::{clipped, widest};

/// A point on the way from a key to its last replica.
#[derive(Clone, Copy)]
pub(super) struct Step<'a> {
    /// The number of hashes from the key to this point, clockwise.
    distance: u64,
    kind: StepKind<'a>,
}

#[derive(Clone, Copy)]
enum StepKind<'a> {
    /// A virtual node of this node.
    VirtualNode(&'a str, Role),
    /// This many skipped virtual nodes in a row.
    Skips(usize),
    /// The top of the circle, where the hashes start again from 0.
    Top,
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Primary,
    Replica,
    SameNode,
    SameZone,
}

/// Walks clockwise from a key until it has met all replicas.
pub(super) fn walk<'a>(ring: &'a RingReport, key: &Key) -> Vec<Step<'a>> {
    let hash = key.token().0;
    // The preference list is in clockwise order, also with zones, so one lap meets all of it.
    let replicas = ring.replicas(key);
    let (before, after) = ring.tokens.split_at(ring.owner_index(key));

    let mut steps = Vec::new();
    let mut found = 0;
    let mut has_wrapped = false;
    for token in after.iter().chain(before) {
        let Some(next_replica) = replicas.get(found) else { break };
        let Some(name) = token.replicas.first() else { break };
        if token.token < hash && !has_wrapped {
            has_wrapped = true;
            steps.push(Step { distance: hash.wrapping_neg(), kind: StepKind::Top });
        }

        let role = if name == next_replica {
            found += 1;
            if found == 1 { Role::Primary } else { Role::Replica }
        } else if replicas[..found].contains(name) {
            Role::SameNode
        } else {
            Role::SameZone
        };
        let distance = token.token.wrapping_sub(hash);
        steps.push(Step { distance, kind: StepKind::VirtualNode(name, role) });
    }
    if steps.len() > MAX_STEPS { with_skips_merged(&steps) } else { steps }
}

/// Makes one step of each run of skipped virtual nodes. A walk can have thousands, for example to
/// reach a small zone.
fn with_skips_merged<'a>(steps: &[Step<'a>]) -> Vec<Step<'a>> {
    let runs = steps.chunk_by(|one, next| one.is_skipped() && next.is_skipped());
    runs.map(|run| match run {
        [step] => *step,
        _ => Step { distance: run[run.len() - 1].distance, kind: StepKind::Skips(run.len()) },
    })
    .collect()
}

/// Draws a heading, the line, and a row that explains each of its `steps`, in `width` columns.
pub(super) fn draw(
    ring: &RingReport,
    key: &Key,
    steps: &[Step],
    legend: &Legend,
    width: usize,
) -> Vec<Row> {
    // The line needs a column for each step, for the space and the `*` before them, and for `─>`.
    let labels = labels(ring, steps, width.saturating_sub(steps.len() + 4));
    let star = widest(&labels) + 1;
    let columns = columns(steps, star, width.saturating_sub(3));

    let heading = format!("Clockwise from {}, magnified:", key_label(key, MAX_KEY));
    let name = key_label(key, star - 1);
    let name = pad_str(&name, star - 1, Alignment::Right, None);
    let mut line = vec![(Style::new().bold(), format!("{name} *"))];
    let mut previous = star;
    for (step, column) in steps.iter().zip(&columns) {
        // A virtual node owns the arc that ends at it, so that arc has its colour.
        let (style, symbol) = step.mark(legend);
        line.push((style, "─".repeat(column - previous - 1) + &symbol));
        previous = *column;
    }
    line.push((Style::new().dimmed(), "─>".to_owned()));

    let mut rows = vec![vec![(Style::new(), heading)], line];
    for (index, label) in labels.iter().enumerate() {
        let dashes = "─".repeat(columns[index] - measure_text_width(label) - 1);
        let mut row = vec![(steps[index].label_style(legend), format!("{label} {dashes}┘"))];
        for later in index + 1..steps.len() {
            let gap = " ".repeat(columns[later] - columns[later - 1] - 1);
            row.push((steps[later].label_style(legend), gap + "│"));
        }
        rows.push(row);
    }
    rows
}

/// Returns the label of each step, such as `node1  primary`, in at most `width` columns.
fn labels(ring: &RingReport, steps: &[Step], width: usize) -> Vec<String> {
    // A long name gives way to the longest role, but only while it can be recognised.
    let max_name_width = width.saturating_sub(Role::SameNode.text().len() + 2).max(MIN_NAME);
    let name = |node: &str| clipped(&with_zone(ring, node), max_name_width);
    let name_width = widest(steps.iter().filter_map(Step::node).map(name));

    let label = |step: &Step| match step.kind {
        StepKind::VirtualNode(node, role) => format!("{:name_width$}  {}", name(node), role.text()),
        StepKind::Skips(count) => format!("{} skipped", counted(count as u64, "virtual node")),
        StepKind::Top => "the top of the ring".to_owned(),
    };
    steps.iter().map(|step| clipped(&label(step), width)).collect()
}

/// Returns the column of each step on a line that runs from the key at `star` to the `last` column.
fn columns(steps: &[Step], star: usize, last: usize) -> Vec<usize> {
    let length = steps.last().map_or(0, |step| step.distance).max(1);
    // Each step has a column of its own, and the distances share out the others.
    let spare = last.saturating_sub(star + steps.len());
    let scaled = |step: &Step| u128::from(step.distance) * spare as u128 / u128::from(length);
    steps.iter().zip(star + 1..).map(|(step, first)| first + scaled(step) as usize).collect()
}

/// Returns `node1`, or `node1 (a)` if there are zones.
fn with_zone(ring: &RingReport, name: &str) -> String {
    let owner = ring.owners.iter().find(|owner| owner.id == name);
    match owner.and_then(|owner| owner.zone.as_ref()) {
        Some(zone) => format!("{name} ({zone})"),
        None => name.to_owned(),
    }
}

impl<'a> Step<'a> {
    /// Returns the name of the node that the step shows, if it shows one.
    pub fn node(&self) -> Option<&'a str> {
        match self.kind {
            StepKind::VirtualNode(name, _) => Some(name),
            StepKind::Skips(_) | StepKind::Top => None,
        }
    }

    fn is_skipped(&self) -> bool {
        matches!(self.kind, StepKind::VirtualNode(_, Role::SameNode | Role::SameZone))
    }

    fn mark(&self, legend: &Legend) -> Span {
        match self.kind {
            StepKind::VirtualNode(name, _) => legend.mark(name),
            StepKind::Skips(_) => (Style::new().dimmed(), "…".to_owned()),
            StepKind::Top => (Style::new().dimmed(), "┬".to_owned()),
        }
    }

    /// Only replicas have a colour, so that they stand out.
    fn label_style(&self, legend: &Legend) -> Style {
        match self.kind {
            StepKind::VirtualNode(name, Role::Primary | Role::Replica) => legend.style(name),
            _ => Style::new().dimmed(),
        }
    }
}

impl Role {
    fn text(self) -> &'static str {
        match self {
            Role::Primary => "primary",
            Role::Replica => "replica",
            Role::SameNode => "skipped (same node)",
            Role::SameZone => "skipped (same zone)",
        }
    }
}

/// The most steps that fit beside the circle, below the heading and the line.
const MAX_STEPS: usize = 9;
/// The most columns of the key in the heading, which then fits into 40.
const MAX_KEY: usize = 13;
/// The columns that a name always gets: enough for `node10 (a)`.
const MIN_NAME: usize = 10;
