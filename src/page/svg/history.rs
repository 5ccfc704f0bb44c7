//! The proof that a key is not linearizable, as a picture: a row for each operation, with a bar from its start to its end.

use super::{COLORS, DASHED, INK, Svg, short};
use crate::api::recording::PlotImage;
use crate::command::render::{ProofDiagram, operation_label};
use crate::history::{Action, Outcome, Violation};

/// Draws a proof. Only the order of the moments is to scale.
pub fn violation(violation: &Violation) -> PlotImage {
    let diagram = ProofDiagram::of(violation);
    let x = |tick: u64| LEFT + (RIGHT - LEFT) * diagram.column(tick) as f64 / diagram.ticks.len() as f64;
    let bottom = TOP + ROW * diagram.rows.len() as f64;

    let mut svg = Svg::new(RIGHT + 24.0, bottom + 30.0, &diagram.claim);
    svg.text((24.0, 32.0), "bold", &diagram.claim);
    svg.text((LEFT, TOP - ROW), "dim", "time →");
    for (row, operation) in diagram.rows.iter().enumerate() {
        let y = TOP + ROW * row as f64;
        svg.text((24.0, y), "dim", &format!("client {}", operation.client));
        svg.text((110.0, y), "", &short(operation_label(operation).as_bytes(), 40));

        let color = match (operation.outcome, &operation.action) {
            (Outcome::Failed, _) => INK,
            (_, Action::Read(_)) => COLORS[5],
            _ => COLORS[0],
        };
        let start = (x(operation.start.tick), y);
        // An indeterminate operation may take effect at any later time.
        if operation.outcome == Outcome::Indeterminate {
            svg.line(start, (RIGHT, y), color, DASHED);
        } else {
            svg.line(start, (x(operation.end.tick), y), color, "");
            svg.dot((x(operation.end.tick), y), 6.0, color);
        }
        svg.dot(start, 6.0, color);
    }
    svg.text((24.0, bottom + 4.0), "dim", "A bar reaches from a request to its answer.");
    PlotImage { title: diagram.claim, svg: svg.finish().into() }
}

/// The edges of the bars, the middle of the first row, and the height of a row.
const LEFT: f64 = 450.0;
const RIGHT: f64 = 816.0;
const TOP: f64 = 98.0;
const ROW: f64 = 30.0;
