//! `balance`: a bar for each node of one ring, and a table that compares several rings.
//!
//! A node's *load* is its share of the data divided by its fair share, so 1.00 is a perfect
//! balance. `fullest` is the highest load, and `spread` the standard deviation of the loads.
//!
//! ```text
//! node1 ███████████████████████ 1.13
//! node2 ████████████████████    0.98
//! node3 ██████████████████      0.89
//!
//! vnodes      spread  fullest  keys moved
//! 1            30.2%     1.40       28.0%
//! 128           9.8%     1.13       28.3%
//! hash mod N    0.0%     1.00       75.0%
//! ```

use anstyle::{AnsiColor, Style};
use kvsim_sim::api::balance::{BalanceReport, BalanceRow};

use super::TextWriter;
use super::writer::TEXT_WIDTH;
use crate::command::numbers::{counted, grouped, percent};
use crate::command::wrap::{clipped, widest};

pub(super) fn text(out: &mut TextWriter, report: &BalanceReport) {
    let main_row = &report.rows[report.main_row];
    let ring = match main_row.vnodes {
        Some(vnodes) => counted(vnodes.into(), "virtual node"),
        None => MODULO.to_owned(),
    };
    let keys = match report.keys {
        Some(keys) => counted(keys, "key"),
        None => "the whole hash space".to_owned(),
    };
    let nodes = counted(report.ids.len() as u64, "node");
    let fullest = format!("{:.2} times its fair share", main_row.fullest);
    let on_average = if report.rings > 1 { " on average" } else { "" };

    if report.primaries_only {
        out.lead(&format!("With {ring}, the fullest primary has {fullest}{on_average}."));
        out.dim(&format!(
            "Placed {keys} on {nodes}. Each holds every key, so only primaries count."
        ));
    } else {
        out.lead(&format!("With {ring}, the fullest node has {fullest}{on_average}."));
        out.dim(&format!(
            "Placed {keys} on {nodes}, with {}.",
            counted(report.replicas.into(), "replica")
        ));
    }
    if report.rings > 1 {
        // There are no bars, because on average every node has its fair share.
        let rings = counted(report.rings.into(), "ring");
        out.dim(&format!(
            "The table shows the mean and the range of {rings} with different node names."
        ));
    } else {
        bars(out, &report.ids, main_row);
    }

    out.row("");
    out.table(["vnodes", "spread", "fullest", "keys moved"], 1, report.rows.iter().map(table_row));
    out.dim(&format!(
        "Keys move when they get a new primary, here because {} joins.",
        report.joiner
    ));
}

fn table_row(row: &BalanceRow) -> [String; 4] {
    let placement = match row.vnodes {
        Some(vnodes) => grouped(vnodes.into()),
        None => MODULO.to_owned(),
    };
    let fullest = match row.fullest_range {
        Some((lowest, highest)) => format!("{:.2} ({lowest:.2} to {highest:.2})", row.fullest),
        None => format!("{:.2}", row.fullest),
    };
    [placement, percent(row.spread), fullest, percent(row.keys_moved)]
}

/// Draws the load of each node. A large cluster shows only its fullest and its emptiest nodes.
fn bars(out: &mut TextWriter, node_names: &[String], row: &BalanceRow) {
    let width = out.style.width.clamp(MIN_WIDTH, TEXT_WIDTH);
    let labels = node_names.iter().map(|node_name| clipped(node_name, width / 3));
    let mut nodes: Vec<(String, f64)> = labels.zip(row.loads.iter().copied()).collect();

    // If there are too many nodes, sort them by load and drop the middle ones.
    let hidden = nodes.len().saturating_sub(MAX_BARS);
    if hidden > 0 {
        nodes.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        nodes.drain(MAX_BARS / 2..MAX_BARS / 2 + hidden);
    }

    let label_width = widest(nodes.iter().map(|(label, _)| label));
    let load_width = format!("{:.2}", row.fullest).len();
    // The longest bar takes the rest of the line, less a space on each side.
    let columns = width - label_width - load_width - 2;

    out.row("");
    for (nth, (label, load)) in nodes.iter().enumerate() {
        if hidden > 0 && nth == MAX_BARS / 2 {
            out.dim(&format!("and {}", counted(hidden as u64, "more node")));
        }
        let length = (load / row.fullest * columns as f64).round() as usize;
        out.spans([
            (Style::new(), format!("{label:label_width$} ")),
            (AnsiColor::Cyan.on_default(), format!("{:columns$}", "█".repeat(length))),
            (Style::new(), format!(" {load:load_width$.2}")),
        ]);
    }
}

const MODULO: &str = "hash mod N";
/// More bars do not fit on one screen with the table.
const MAX_BARS: usize = 10;
/// Leaves room for a bar between the longest label and the highest load.
const MIN_WIDTH: usize = 30;
