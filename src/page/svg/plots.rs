//! Plots as SVG. The page shows these same pictures.

use kvsim_core::types::escape;
use kvsim_sim::api::recording::PlotImage;

use super::{COLORS, Point, Svg};
use crate::command::findings::Plot;
use crate::command::render::PlotLayout;
use crate::command::wrap::{clipped, fold, widest};

/// Draws the headline with all plots below it.
pub fn plots(headline: &str, plots: &[Plot]) -> String {
    let mut sheet = Sheet::new();
    sheet.paragraph("headline", headline, HEADLINE_COLUMNS, HEADLINE_ROW);
    for plot in plots {
        sheet.y += 20.0;
        sheet.plot(plot);
    }
    sheet.finish(headline)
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
        self.paragraph("bold", &plot.title, TITLE_COLUMNS, ROW);
        self.y += 6.0;
        let layout = PlotLayout::new(plot.y_scale, &plot.curves, &plot.bands, MAX_X_STEPS);
        self.legend(&layout);
        self.curves(&layout, &plot.x_label);
    }

    fn legend(&mut self, layout: &PlotLayout) {
        // The title says what a single curve shows.
        if layout.curves.len() < 2 {
            return;
        }
        // Each entry is a sample of the line, the curve's name and a gap.
        let entry_width = width(layout.curves.iter().map(|(name, _)| name)) + 78.0;
        let y = self.row(ROW);
        for (nth, ((name, _), (color, dashes))) in layout.curves.iter().zip(PENS).enumerate() {
            let x = LEFT + entry_width * nth as f64;
            self.stroke(&[(x, y), (x + 30.0, y)], color, 2.5, dashes);
            self.body.text((x + 37.0, y), "small", &clipped(name, 20));
        }
    }

    /// Draws the bands (shaded spans of the horizontal axis), the axes and the curves. The layout
    /// gives each coordinate as a *place*: a fraction of its axis, from 0 to 1.
    fn curves(&mut self, layout: &PlotLayout, x_label: &str) {
        let left = LEFT + width(layout.y_ticks.iter().map(|(_, label)| label)) + GAP;
        let right = RIGHT - GAP;
        // The label of each band takes a row above the curves.
        let bottom = self.y + ROW * layout.bands.len() as f64 + 16.0 + CURVES_HEIGHT;
        let x = |place: f64| left + place * (right - left);
        let y = |place: f64| bottom - place * CURVES_HEIGHT;

        for (from, to, label) in &layout.bands {
            self.band((x(*from), x(*to)), bottom, label);
        }
        for (place, label) in &layout.y_ticks {
            let color = if *place == 0.0 { AXIS } else { GRID };
            self.stroke(&[(left, y(*place)), (right, y(*place))], color, 1.0, SOLID);
            self.body.text((left - GAP, y(*place)), "end dim", label);
        }
        for (place, label) in &layout.x_ticks {
            self.stroke(&[(x(*place), bottom), (x(*place), bottom + 5.0)], AXIS, 1.0, SOLID);
            self.body.text((x(*place), bottom + 18.0), "middle dim", label);
        }

        for ((_, parts), (color, dashes)) in layout.curves.iter().zip(PENS) {
            for places in parts {
                let points: Vec<Point> =
                    places.iter().map(|&(across, up)| (x(across), y(up))).collect();
                self.stroke(&points, color, 2.5, dashes);
                if points.len() <= MAX_DOTS {
                    for point in &points {
                        self.body.dot(*point, 4.5, color);
                    }
                }
            }
        }
        self.body.text((x(0.5), bottom + 42.0), "middle dim", &clipped(x_label, 80));
        self.y = bottom + 50.0;
    }

    /// Shades a span from the next row down to `bottom`. The label is left-aligned with it if it
    /// fits.
    fn band(&mut self, (from, to): (f64, f64), bottom: f64, label: &str) {
        let y = self.row(ROW);
        let top = y - ROW / 2.0;
        let label = clipped(label, 60);
        let size = format!(r#"width="{:.1}" height="{:.1}""#, (to - from).max(1.0), bottom - top);
        self.body.add(&format!(
            r#"<rect x="{from:.1}" y="{top:.1}" {size} fill="{AXIS}" fill-opacity="0.2"/>"#
        ));
        self.body.text(((from + 4.0).min(RIGHT - width([&label])), y), "small", &label);
    }

    /// Writes `text`, wrapped at `columns` characters.
    fn paragraph(&mut self, class: &str, text: &str, columns: usize, line_height: f64) {
        let words: Vec<_> = text.split(' ').map(|word| clipped(word, columns)).collect();
        for line in fold(&words.join(" "), columns, 0) {
            let y = self.row(line_height);
            self.body.text((LEFT, y), class, &line);
        }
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

/// Estimates the width of the widest label at 8 pixels per character. The viewer chooses the font.
fn width<'a>(labels: impl IntoIterator<Item = &'a String>) -> f64 {
    8.0 * widest(labels) as f64
}

/// The left and right edges of the content, in pixels.
const LEFT: f64 = 28.0;
const RIGHT: f64 = 732.0;
const GAP: f64 = 10.0;
const ROW: f64 = 22.0;
const HEADLINE_ROW: f64 = 26.0;
const CURVES_HEIGHT: f64 = 270.0;
/// The characters per line of the headline, and of a plot's title.
const HEADLINE_COLUMNS: usize = 62;
const TITLE_COLUMNS: usize = 78;
/// The ticks divide the horizontal axis into at most this many parts.
const MAX_X_STEPS: usize = 8;
/// Curves with at most this many points also get dots.
const MAX_DOTS: usize = 12;
const AXIS: &str = "#8c959f";
const GRID: &str = "#e1e4e8";
const SOLID: &str = "none";
/// Colours and dashes. Dashes distinguish curves in print and where they overlap.
const PENS: [(&str, &str); 3] = [(COLORS[0], SOLID), (COLORS[1], "13 4"), (COLORS[2], "6 2")];

#[cfg(test)]
mod tests;
