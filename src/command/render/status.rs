//! `nodes`: what is wrong with the cluster now.
//!
//! ```text
//! node            state  seen as      copies  requests/s
//! node1           up     dead          1,000          31
//! node2 (leader)  up     up (1 of 2)   1,000         104
//! node3           up     up (1 of 2)   1,000         101
//! Network faults: partition node1 | node2,node3 (`heal` ends them)
//! ```

use std::cmp::Reverse;

use anstyle::{AnsiColor, Style};
use kvsim_core::ring::Zone;
use kvsim_core::types::prose::first_names;
use kvsim_sim::api::{
    ChangeUnderWay, Fault, MemberState, NodeQueueReport, NodeState, StatusReport,
};

use super::{TextWriter, nodes};
use crate::command::numbers::{grouped, percent, plural};

/// Writes a table of the nodes, then what concerns the whole cluster. If there are more than
/// `max_rows` nodes, the table has those in the worst health.
pub(super) fn text(
    out: &mut TextWriter,
    reports: &[StatusReport],
    network_faults: &[Fault],
    change: Option<&ChangeUnderWay>,
    max_rows: usize,
) {
    let mut shown: Vec<&StatusReport> = reports.iter().collect();
    let mut hidden = Vec::new();
    if shown.len() > max_rows {
        shown.sort_by_key(|report| Reverse((health(report), report.is_leader)));
        hidden = shown.split_off(max_rows);
    }
    table(out, &columns(reports), &shown);
    hidden_nodes(out, &hidden);

    if !reports.iter().any(|report| report.is_leader) {
        out.warning("There is no leader (`leader` says why).");
    }
    if !network_faults.is_empty() {
        let faults: Vec<String> = network_faults.iter().map(abbreviated).collect();
        out.warning(&format!("Network faults: {} (`heal` ends them)", faults.join(", ")));
    }
    nodes::running_change(out, change);
}

/// The title of a column, and the function that returns its cell for a node.
type Column = (&'static str, fn(&StatusReport) -> String);

/// Returns the columns for which some node has a value, the most important first.
fn columns(reports: &[StatusReport]) -> Vec<Column> {
    let mut columns: Vec<Column> = vec![("node", name)];
    if reports.iter().any(|report| report.node.zone.is_some()) {
        columns.push(("zone", zone));
    }
    columns.push(("state", |report| nodes::state(&report.node)));
    columns.push((SEEN_AS, seen_as));
    columns.push(("copies", copies));
    if reports.iter().any(|report| report.load.is_some()) {
        columns.push(("requests/s", |report| or_dash(report.load, |load| grouped(load.requests))));
    }
    if reports.iter().any(|report| queue(report).is_some()) {
        columns.push(("busy", |report| or_dash(queue(report), |queue| percent(queue.utilisation))));
        columns
            .push(("queue", |report| or_dash(queue(report), |queue| grouped(queue.length as u64))));
    }
    columns
}

fn table(out: &mut TextWriter, columns: &[Column], reports: &[&StatusReport]) {
    let header: Vec<&str> = columns.iter().map(|(title, _)| *title).collect();
    let rows = reports.iter().map(|report| {
        let cells = columns.iter().map(|(_, cell)| cell(report));
        (health(report).style(), cells.collect())
    });

    // A state with faults is wide, so a narrow window may have no room for the columns after it.
    let up_to_state = header.iter().take_while(|title| **title != SEEN_AS).count();
    let labels = up_to_state + 1;
    out.styled_table(up_to_state, &header, labels, rows);
}

fn hidden_nodes(out: &mut TextWriter, hidden: &[&StatusReport]) {
    if hidden.is_empty() {
        return;
    }
    let more = plural(hidden.len(), "more node");
    match hidden.iter().filter(|report| health(report) != Health::Good).count() {
        0 => out.dim(&format!("and {more}")),
        troubled => out.warning(&format!("and {more}, {troubled} in trouble")),
    }
}

fn name(report: &StatusReport) -> String {
    let name = &report.node.id;
    if report.is_leader { format!("{name} (leader)") } else { name.clone() }
}

fn zone(report: &StatusReport) -> String {
    report.node.zone.as_ref().map(Zone::to_string).unwrap_or_default()
}

/// Returns the common belief about a node, with the number of nodes that hold it unless all do.
fn seen_as(report: &StatusReport) -> String {
    or_dash(common_belief(report), |(state, count)| {
        // The word of `advance`. It also tells a belief from the true state, `down`.
        let belief = if state == MemberState::Down { "dead" } else { state.name() };
        let observers: usize = report.seen_as.values().sum();
        if count == observers {
            belief.to_owned()
        } else {
            format!("{belief} ({count} of {observers})")
        }
    })
}

/// Returns the state that most other nodes see, and their number. A tie goes to the better state,
/// or one isolated node of three would make the other two look dead.
fn common_belief(report: &StatusReport) -> Option<(MemberState, usize)> {
    let beliefs = report.seen_as.iter().map(|(state, count)| (*state, *count));
    beliefs.max_by_key(|(state, count)| (*count, Reverse(*state)))
}

fn copies(report: &StatusReport) -> String {
    // A node that is down cannot be asked, and 0 would be misleading.
    if report.node.state == NodeState::Down { "?".to_owned() } else { grouped(report.node.keys) }
}

fn queue(report: &StatusReport) -> Option<NodeQueueReport> {
    report.load?.queue
}

fn or_dash<T>(value: Option<T>, format: impl FnOnce(T) -> String) -> String {
    value.map_or_else(|| "-".to_owned(), format)
}

/// Returns a fault as its command, but with only the first nodes of a large side of a partition.
fn abbreviated(fault: &Fault) -> String {
    let mut fault = fault.clone();
    if let Fault::Partition { sides, .. } = &mut fault {
        // Writing "1 more" instead of a single name would save no space.
        for side in sides.iter_mut().filter(|side| side.len() > MAX_NAMES + 1) {
            *side = vec![first_names(side, MAX_NAMES)];
        }
    }
    fault.to_string()
}

/// A summary of a node's row, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Good,
    /// It has a fault, is suspected, or cannot keep up.
    Impaired,
    /// It refuses requests, or most nodes have given up on it.
    Failed,
}

impl Health {
    fn style(self) -> Style {
        match self {
            Health::Good => Style::new(),
            Health::Impaired => AnsiColor::Yellow.on_default(),
            Health::Failed => AnsiColor::Red.on_default(),
        }
    }
}

fn health(report: &StatusReport) -> Health {
    let is_serving =
        matches!(report.node.state, NodeState::Up | NodeState::Joining | NodeState::Leaving);
    let belief = common_belief(report).map(|(state, _)| state);
    let is_overloaded = queue(report).is_some_and(|queue| queue.is_overloaded);

    if !is_serving || belief == Some(MemberState::Down) {
        Health::Failed
    } else if belief == Some(MemberState::Suspect)
        || is_overloaded
        || !report.node.faults.is_empty()
    {
        Health::Impaired
    } else {
        Health::Good
    }
}

const SEEN_AS: &str = "seen as";
/// The most nodes that are named of a large side of a partition.
const MAX_NAMES: usize = 3;
