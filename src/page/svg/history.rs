//! Draws a linearizability violation: one row per operation, with a bar from its start to its end.

use kvsim_sim::api::recording::PlotImage;
use kvsim_sim::history::{Action, OpStatus, Proof, RecordedOp};

use super::{COLORS, DASHED, INK, Svg, short};
use crate::command::numbers::precise_clock;
use crate::command::render::{ProofDiagram, operation_label};

/// Draws a proof. The horizontal axis shows order, not elapsed time.
pub fn violation(violation: &Proof) -> PlotImage {
    let diagram = ProofDiagram::new(violation);
    let x = |tick: u64| {
        LEFT + (RIGHT - LEFT) * diagram.column(tick) as f64 / diagram.ticks.len() as f64
    };
    let bottom = TOP + ROW * diagram.rows.len() as f64;

    let mut svg = Svg::new(RIGHT + 24.0, bottom + 30.0, &diagram.claim);
    svg.text((24.0, 32.0), "bold", &diagram.claim);
    svg.text((LEFT, TOP - 30.0), "dim", "time →");
    for (row, operation) in diagram.rows.iter().enumerate() {
        let y = TOP + ROW * row as f64;
        svg.text((24.0, y), "", &short(operation_label(operation).as_bytes(), 50));
        svg.text((24.0, y + 18.0), "dim", &circumstances(operation));

        let color = match (operation.outcome, &operation.action) {
            (OpStatus::Failed, _) => INK,
            (_, Action::Read(_)) => COLORS[5],
            _ => COLORS[0],
        };
        let start = (x(operation.start.tick), y);
        // An indeterminate operation may take effect at any later time.
        if operation.outcome == OpStatus::Indeterminate {
            svg.line(start, (RIGHT, y), color, DASHED);
        } else {
            svg.line(start, (x(operation.end.tick), y), color, "");
            svg.dot((x(operation.end.tick), y), 6.0, color);
        }
        svg.dot(start, 6.0, color);
    }
    svg.text((24.0, bottom + 4.0), "dim", "A bar spans from a request to its response.");
    PlotImage { title: diagram.claim, svg: svg.finish().into() }
}

/// Returns a line such as `client 0 to node1 at 0.412999 s`.
fn circumstances(operation: &RecordedOp) -> String {
    if matches!(operation.action, Action::Initial(_)) {
        return "before the first request".to_owned();
    }
    let target = match &operation.node {
        Some(name) => format!(" to {}", short(name.as_bytes(), 21)),
        None => String::new(),
    };
    format!("client {}{target} at {} s", operation.client, precise_clock(operation.start.time))
}

/// The edges of the bars, the middle of the first row, and the height of a row.
const LEFT: f64 = 450.0;
const RIGHT: f64 = 816.0;
const TOP: f64 = 98.0;
const ROW: f64 = 46.0;
