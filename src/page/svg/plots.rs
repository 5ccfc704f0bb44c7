//! Plots as SVG. The page shows these same pictures.

use kvsim_core::types::escape;
use kvsim_sim::api::recording::PlotImage;

use super::{COLORS, Point, Svg};
use crate::command::findings::{Band, Findings, MAX_CURVES, Plot};
use crate::command::render::PlotLayout;
use crate::command::wrap::{clipped, fold, widest};

/// Draws the headline, all plots below it, and then the `notes` in small print.
pub fn plots(headline: &str, plots: &[Plot], notes: &[String]) -> String {
    let mut sheet = Sheet::new();
    for line in wrapped(headline, HEADLINE_COLUMNS) {
        let y = sheet.row(HEADLINE_ROW);
        sheet.body.text((LEFT, y), "headline", &line);
    }
    for plot in plots {
        sheet.y += 20.0;
        sheet.plot(plot);
    }
    for note in notes {
        sheet.y += GAP;
        for line in wrapped(note, NOTE_COLUMNS) {
            let y = sheet.row(ROW);
            sheet.body.text((LEFT, y), "small dim", &line);
        }
    }
    sheet.finish(headline)
}

/// Draws the plots of a result, with its remarks and the `command` that has produced it.
pub fn findings(command: &str, findings: &Findings) -> String {
    // A command may hold a whole script.
    let command = console::truncate_str(command, MAX_COMMAND_COLUMNS, "…").into_owned();
    plots(&findings.headline, &findings.plots, &[&findings.remarks[..], &[command]].concat())
}

/// Draws one plot for the page.
pub fn plot(plot: &Plot) -> PlotImage {
    let mut sheet = Sheet::new();
    sheet.plot(plot);
    PlotImage {
        title: escape::escaped(plot.title.as_bytes()),
        svg: sheet.finish(&plot.title).into(),
    }
}

/// A picture that grows downwards.
struct Sheet {
    body: Svg,
    /// The top of the free space.
    y: f64,
}

impl Sheet {
    fn new() -> Sheet {
        Sheet { body: Svg(String::new()), y: 20.0 }
    }

    fn finish(self, title: &str) -> String {
        let mut svg = Svg::new(RIGHT + LEFT, self.y + 20.0, &escape::escaped(title.as_bytes()));
        svg.add(
            "<style>.headline { font-size: 19px; font-weight: 600 } .small { font-size: 14px \
             }</style>",
        );
        svg.add(self.body.0.trim_end());
        svg.finish()
    }

    fn plot(&mut self, plot: &Plot) {
        let layout = PlotLayout::new(plot, MAX_X_STEPS);
        self.legend(&layout);
        self.curves(&layout, plot);
    }

    /// Writes an entry for each curve, in columns of equal width.
    fn legend(&mut self, layout: &PlotLayout) {
        // The title says what a single curve shows.
        if layout.curves.len() < 2 {
            return;
        }
        // Each entry is a sample of the line, the curve's name and a gap.
        let names: Vec<_> = layout.curves.iter().map(|(name, _)| clipped(name, 70)).collect();
        let entry_width = SAMPLE + width(&names) + 3.0 * GAP;
        let per_row = ((RIGHT - LEFT) / entry_width) as usize;

        let mut y = self.y;
        for (nth, ((_, parts), pen)) in layout.curves.iter().zip(PENS).enumerate() {
            if nth % per_row == 0 {
                y = self.row(ROW);
            }
            let x = LEFT + entry_width * (nth % per_row) as f64;
            self.stroke(&[(x, y), (x + SAMPLE, y)], pen.color, CURVE_WIDTH, pen.dashes);
            if parts.iter().any(|part| has_markers(layout, part)) {
                self.marker((x + SAMPLE / 2.0, y), pen);
            }
            self.body.text((x + SAMPLE + 7.0, y), "small", &names[nth]);
        }
    }

    /// Draws the bands (shaded spans of the horizontal axis), the axes and the curves. The layout
    /// gives each coordinate as a *place*: a fraction of its axis, from 0 to 1.
    fn curves(&mut self, layout: &PlotLayout, plot: &Plot) {
        let title = wrapped(&plot.title, TITLE_COLUMNS);
        let title = &title[..title.len().min(MAX_TITLE_LINES)];
        let y_labels = width(layout.y_ticks.iter().map(|(_, label)| label));
        let left = LEFT + ROW * title.len() as f64 + y_labels + GAP;
        let right = RIGHT - GAP;
        // The label of each band takes a row above the curves.
        let bottom = self.y + ROW * layout.bands.len() as f64 + 16.0 + CURVES_HEIGHT;
        let x = |place: f64| left + place * (right - left);
        let y = |place: f64| bottom - place * CURVES_HEIGHT;

        for Band { spans, label } in &layout.bands {
            let spans: Vec<_> = spans.iter().map(|(from, to)| (x(*from), x(*to))).collect();
            self.band(&spans, bottom, label);
        }
        for (place, label) in &layout.y_ticks {
            let color = if *place == 0.0 { AXIS } else { GRID };
            self.stroke(&[(left, y(*place)), (right, y(*place))], color, 1.0, SOLID);
            self.body.text((left - GAP, y(*place)), "end dim", label);
        }
        self.stroke(&[(left, y(1.0)), (left, bottom)], AXIS, 1.0, SOLID);
        for (nth, line) in title.iter().enumerate() {
            self.upright_text((LEFT + ROW * nth as f64 + 6.0, y(0.5)), line);
        }
        self.y = bottom + 7.0;
        for ticks in layout.x_tick_rows(((right - left) / CHARACTER) as usize) {
            let row = self.row(ROW);
            for (place, label) in ticks {
                self.stroke(&[(x(place), bottom), (x(place), bottom + 5.0)], AXIS, 1.0, SOLID);
                // A label is centred on its tick, unless it would pass the right edge.
                let centre = x(place).min(RIGHT + LEFT - width([&label]) / 2.0);
                self.body.text((centre, row), "middle dim", &label);
            }
        }
        let row = self.row(ROW + 6.0);
        self.body.text((x(0.5), row), "middle", &clipped(&plot.x_label, 70));

        for (curve, ((_, parts), pen)) in layout.curves.iter().zip(PENS).enumerate() {
            for bar in layout.error_bars.iter().filter(|bar| bar.curve == curve) {
                self.error_bar(x(bar.x), (y(bar.low), y(bar.high)), pen.color);
            }
            for places in parts {
                let points: Vec<Point> =
                    places.iter().map(|&(across, up)| (x(across), y(up))).collect();
                self.stroke(&points, pen.color, CURVE_WIDTH, pen.dashes);
                if has_markers(layout, places) {
                    for point in points {
                        self.marker(point, pen);
                    }
                }
            }
        }
    }

    /// Draws a vertical line with a cap at each end.
    fn error_bar(&mut self, x: f64, (low, high): (f64, f64), color: &str) {
        let path = format!("M{x:.1} {low:.1}V{high:.1}m-5 0h10M{x:.1} {low:.1}m-5 0h10");
        self.body.add(&format!(
            r#"<path class="error-bar" d="{path}" stroke="{color}" stroke-width="1.5"/>"#
        ));
    }

    fn marker(&mut self, (x, y): Point, Pen { color, shape, is_filled, .. }: Pen) {
        let fill = if is_filled { color } else { "#fff" };
        let paint = format!(r#"fill="{fill}" stroke="{color}" stroke-width="1.5""#);
        self.body.add(&format!(r#"<path d="M{x:.1} {y:.1}{shape}" {paint}/>"#));
    }

    /// Writes text that is centred on a point and reads from bottom to top.
    fn upright_text(&mut self, (x, y): Point, text: &str) {
        self.body.add(&format!(r#"<g transform="rotate(-90 {x:.1} {y:.1})">"#));
        self.body.text((x, y), "middle", text);
        self.body.add("</g>");
    }

    /// Shades the `spans` from the next row down to `bottom`. The label is left-aligned with the
    /// first if it fits.
    fn band(&mut self, spans: &[(f64, f64)], bottom: f64, label: &str) {
        let y = self.row(ROW);
        let top = y - ROW / 2.0;
        for (from, to) in spans {
            let (width, height) = ((to - from).max(1.0), bottom - top);
            let size = format!(r#"width="{width:.1}" height="{height:.1}""#);
            self.body.add(&format!(
                r#"<rect x="{from:.1}" y="{top:.1}" {size} fill="{AXIS}" fill-opacity="0.2"/>"#
            ));
        }
        let label = clipped(label, 60);
        let start = spans.first().map_or(LEFT, |(from, _)| from + 4.0);
        self.body.text((start.min(RIGHT - width([&label])), y), "small", &label);
    }

    /// Allocates a row and returns its vertical centre.
    fn row(&mut self, height: f64) -> f64 {
        self.y += height;
        self.y - height / 2.0
    }

    fn stroke(&mut self, points: &[Point], color: &str, width: f64, dashes: &str) {
        let points: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
        let points = points.join(" ");
        let pen =
            format!(r#"stroke="{color}" stroke-width="{width:.1}" stroke-dasharray="{dashes}""#);
        self.body.add(&format!(r#"<polyline points="{points}" fill="none" {pen}/>"#));
    }
}

/// The look of a curve. Dashes and markers tell curves apart in print, and where they overlap.
#[derive(Clone, Copy)]
struct Pen {
    color: &'static str,
    dashes: &'static str,
    /// The marker's outline, as a path that starts from its centre.
    shape: &'static str,
    is_filled: bool,
}

/// Returns true if each point of a `part` of a curve gets a marker.
fn has_markers(layout: &PlotLayout, part: &[Point]) -> bool {
    layout.has_markers || part.len() <= MAX_DOTS
}

/// Returns the escaped lines of `text`, wrapped at `columns` characters.
pub(super) fn wrapped(text: &str, columns: usize) -> Vec<String> {
    let words: Vec<_> = text.split(' ').map(|word| clipped(word, columns)).collect();
    fold(&words.join(" "), columns, 0)
}

/// Estimates the width of the widest label in pixels.
fn width<'a>(labels: impl IntoIterator<Item = &'a String>) -> f64 {
    CHARACTER * widest(labels) as f64
}

/// The estimated width of a character in pixels. The viewer chooses the font.
const CHARACTER: f64 = 8.0;
/// The left and right edges of the content, in pixels.
const LEFT: f64 = 28.0;
const RIGHT: f64 = 732.0;
const GAP: f64 = 10.0;
const ROW: f64 = 22.0;
const HEADLINE_ROW: f64 = 26.0;
const CURVES_HEIGHT: f64 = 270.0;
const CURVE_WIDTH: f64 = 2.0;
/// The length of a line in the legend, enough to show its dashes on both sides of the marker.
const SAMPLE: f64 = 48.0;
/// The characters per line of the headline, and of the title along the vertical axis.
const HEADLINE_COLUMNS: usize = 62;
const TITLE_COLUMNS: usize = 36;
const MAX_TITLE_LINES: usize = 4;
pub(super) const NOTE_COLUMNS: usize = 90;
const MAX_COMMAND_COLUMNS: usize = 10 * NOTE_COLUMNS;
/// The ticks divide the horizontal axis into at most this many parts.
const MAX_X_STEPS: usize = 8;
/// Curves with at most this many points also get markers.
const MAX_DOTS: usize = 12;
const AXIS: &str = "#8c959f";
const GRID: &str = "#e1e4e8";
const SOLID: &str = "none";
const CIRCLE: &str = "m-3.5 0a3.5 3.5 0 0 0 7 0a3.5 3.5 0 0 0-7 0z";
const SQUARE: &str = "m-3.2-3.2h6.4v6.4h-6.4z";
const TRIANGLE: &str = "m0-4.5l4 7h-8z";
const PENS: [Pen; MAX_CURVES] = [
    Pen { color: COLORS[0], dashes: SOLID, shape: CIRCLE, is_filled: true },
    Pen { color: COLORS[1], dashes: "13 4", shape: SQUARE, is_filled: true },
    Pen { color: COLORS[2], dashes: "6 2", shape: TRIANGLE, is_filled: true },
    Pen { color: COLORS[3], dashes: "2 3", shape: CIRCLE, is_filled: false },
    Pen { color: COLORS[4], dashes: "9 3 2 3", shape: SQUARE, is_filled: false },
    Pen { color: COLORS[5], dashes: "6 7", shape: TRIANGLE, is_filled: false },
];

#[cfg(test)]
mod tests;
