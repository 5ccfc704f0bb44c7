//! Draws a linearizability violation: one row per operation, with a bar from its start to its end.

use kvsim_sim::api::recording::PlotImage;
use kvsim_sim::history::{Action, OpStatus, Proof, RecordedOp};

use super::{COLORS, DASHED, INK, Svg, short};
use crate::command::numbers::precise_clock;
use crate::command::render::{ProofDiagram, operation_label};

/// Draws a proof: operations on one key whose results no order explains.
pub fn violation(proof: &Proof) -> PlotImage {
    let diagram = ProofDiagram::new(proof);
    // A tick is the rank of a start or an end in the history. The ticks are spaced evenly, so the
    // horizontal axis shows order, not elapsed time.
    let x = |tick: u64| {
        LEFT + (RIGHT - LEFT) * diagram.column(tick) as f64 / diagram.ticks.len() as f64
    };
    let bottom = TOP + ROW_HEIGHT * diagram.rows.len() as f64;

    let mut svg = Svg::new(RIGHT + MARGIN, bottom + 30.0, &diagram.claim);
    svg.text((MARGIN, 32.0), "bold", &diagram.claim);
    svg.text((LEFT, TOP - 30.0), "dim", "time →");
    for (row, operation) in diagram.rows.iter().enumerate() {
        let y = TOP + ROW_HEIGHT * row as f64;
        svg.text((MARGIN, y), "", &short(operation_label(operation).as_bytes(), 50));
        svg.text((MARGIN, y + 18.0), "dim", &circumstances(operation));

        let color = match (operation.outcome, &operation.action) {
            (OpStatus::Failed, _) => INK,
            (_, Action::Read(_)) => READ_COLOR,
            _ => WRITE_COLOR,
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
    svg.text((MARGIN, bottom + 4.0), "dim", "A bar spans from a request to its response.");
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

const READ_COLOR: &str = COLORS[5];
const WRITE_COLOR: &str = COLORS[0];

const MARGIN: f64 = 24.0;
/// The bars lie between `LEFT` and `RIGHT`. Their labels are to the left.
const LEFT: f64 = 450.0;
const RIGHT: f64 = 816.0;
/// The height at which the first bar is drawn.
const TOP: f64 = 98.0;
const ROW_HEIGHT: f64 = 46.0;
