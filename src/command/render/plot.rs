//! Plots for the terminal. Curves are drawn in Braille dots, and letters tell them apart without
//! colour.

use anstyle::{AnsiColor, Style};
use console::{Alignment, measure_text_width, pad_str};

use super::{PlotLayout, TextWriter};
use crate::command::findings::Plot;
use crate::command::wrap::{clipped, widest};

pub(super) fn draw(out: &mut TextWriter, plot: &Plot, width: usize) {
    let width = width.clamp(MIN_WIDTH, MAX_WIDTH);
    out.line(&plot.title);
    let layout = PlotLayout::new(plot.y_scale, &plot.curves, &plot.bands, width / 10);
    draw_curves(out, &layout, &plot.x_label, width);
    // The title says what a single curve shows.
    if layout.curves.len() > 1 {
        draw_legend(out, &layout, width);
    }
}

fn draw_curves(out: &mut TextWriter, layout: &PlotLayout, x_label: &str, width: usize) {
    let margin = layout.y_ticks.iter().map(|(_, label)| label.len()).max().unwrap_or(0);
    let columns = width - margin - 2;
    // The ticks are a whole number of rows apart.
    let rows = MIN_ROWS.next_multiple_of(layout.y_ticks.len() - 1) + 1;
    let mut canvas = Canvas { columns, rows, cells: vec![(' ', Style::new()); columns * rows] };

    for (from, to, label) in &layout.bands {
        let span = nearest(*from, columns)..=nearest(*to, columns);
        for row in canvas.cells.chunks_mut(columns) {
            row[span.clone()].fill((SHADE, DIM));
        }
        out.row(&band_label(margin + 2 + span.start(), span.count(), label, width));
    }

    let mut paths = Vec::new();
    for ((_, parts), (_, color)) in layout.curves.iter().zip(PENS) {
        paths.push(parts.iter().flat_map(|points| canvas.curve(points, color)).collect::<Vec<_>>());
    }
    match &paths[..] {
        // A lone Braille dot is easy to miss.
        [path] if path.len() == 1 => canvas.cells[path[0]].0 = '•',
        // A single curve needs no letters.
        [_] => {}
        _ => canvas.add_letters(&paths),
    }

    for (row, cells) in canvas.cells.chunks(columns).enumerate() {
        let tick = layout.y_ticks.iter().find(|(place, _)| nearest(1.0 - place, rows) == row);
        let (label, axis) = match tick {
            Some((_, label)) => (label.as_str(), '┤'),
            None => ("", '│'),
        };

        // Drop trailing spaces, and write each run of one style as one span.
        let end = cells.iter().rposition(|cell| cell.0 != ' ').map_or(0, |last| last + 1);
        let runs = cells[..end]
            .chunk_by(|a, b| a.1 == b.1)
            .map(|run| (run[0].1, run.iter().map(|c| c.0).collect()));
        out.spans([(DIM, format!("{label:>margin$} {axis}"))].into_iter().chain(runs));
    }
    draw_x_axis(out, layout, x_label, margin, width);
}

/// Draws the horizontal axis with its ticks and its label. The labels of the vertical axis take
/// `margin` columns.
fn draw_x_axis(
    out: &mut TextWriter,
    layout: &PlotLayout,
    x_label: &str,
    margin: usize,
    width: usize,
) {
    let columns = width - margin - 2;
    let mut axis = vec!['─'; columns];
    let mut labels = String::new();
    for (place, label) in &layout.x_ticks {
        let column = nearest(*place, columns);
        let start = (margin + 2 + column).saturating_sub(label.len() / 2).min(width - label.len());
        // A tick is left out if its label would touch the one before.
        if start > labels.len() {
            axis[column] = '┬';
            labels = format!("{labels:start$}{label}");
        }
    }

    let x_label = pad_str(&clipped(x_label, width), width, Alignment::Right, None).into_owned();
    let axis: String = axis.into_iter().collect();
    for line in [format!("{:margin$} └{axis}", ""), labels, x_label] {
        out.spans([(DIM, line)]);
    }
}

fn draw_legend(out: &mut TextWriter, layout: &PlotLayout, width: usize) {
    let names: Vec<_> = layout.curves.iter().map(|(name, _)| clipped(name, width - 3)).collect();
    let entries: Vec<_> = names.iter().zip(PENS).collect();
    let room = widest(&names) + 3;
    for line in entries.chunks((width + 3) / (room + 3)) {
        let mut spans = Vec::new();
        for (nth, (name, (letter, color))) in line.iter().enumerate() {
            // The last entry is not padded, so that the line does not end in spaces.
            let is_last = nth + 1 == line.len();
            let name = pad_str(name, if is_last { 0 } else { room }, Alignment::Left, None);
            spans.push((color.on_default().bold(), letter.to_string()));
            spans.push((Style::new(), format!(": {name}")));
        }
        out.spans(spans);
    }
}

/// Returns a row with a band of `length` columns from `start`, and its label where there is room.
fn band_label(start: usize, length: usize, label: &str, width: usize) -> String {
    let shade = |columns| String::from(SHADE).repeat(columns);
    let left = start - 1;
    let right = width.saturating_sub(start + length + 1);
    let label = clipped(label, left.max(right).max(length.saturating_sub(4)));
    let needed = measure_text_width(&label);
    if needed <= right {
        format!("{:start$}{} {label}", "", shade(length))
    } else if needed <= left {
        format!("{:indent$}{label} {}", "", shade(length), indent = left - needed)
    } else {
        format!("{:start$}{SHADE} {label} {}", "", shade(length.saturating_sub(needed + 3)))
    }
}

/// A grid of characters, row by row from the top. Each has two by four dots.
struct Canvas {
    columns: usize,
    rows: usize,
    cells: Vec<(char, Style)>,
}

impl Canvas {
    /// Joins points with straight lines, and returns the cells touched.
    fn curve(&mut self, points: &[(f64, f64)], color: AnsiColor) -> Vec<usize> {
        // Positions count in dots, from the middle of the first cell to the middle of the last,
        // where the ticks are.
        let width = 2.0 * (self.columns - 1) as f64;
        let height = 4.0 * (self.rows - 1) as f64;
        let dots: Vec<_> =
            points.iter().map(|(x, y)| (1.0 + x * width, 2.0 + (1.0 - y) * height)).collect();

        let mut path = Vec::new();
        // The first point is joined with itself, so a curve of one point is drawn too.
        for (from, to) in dots.first().into_iter().chain(&dots).zip(&dots) {
            let steps = (to.0 - from.0).abs().max((to.1 - from.1).abs()).ceil().max(1.0);
            for part in (1..=steps as usize).map(|step| step as f64 / steps) {
                let x = (from.0 + part * (to.0 - from.0)) as usize;
                let y = (from.1 + part * (to.1 - from.1)) as usize;
                let cell = y / 4 * self.columns + x / 2;
                // `max` resets spaces and band shading to the empty pattern, but keeps existing
                // dots.
                let dots = u32::from(self.cells[cell].0).max(NO_DOTS) | DOTS[y % 4][x % 2];
                self.cells[cell] = (char::from_u32(dots).unwrap_or(' '), color.on_default());
                path.push(cell);
            }
        }
        path.dedup();
        path
    }

    /// Puts letters on each curve, from its end backwards. No letter hides another, so equal curves
    /// show all of theirs.
    fn add_letters(&mut self, paths: &[Vec<usize>]) {
        for (path, (letter, color)) in paths.iter().zip(PENS) {
            for stretch in path.rchunks(LETTER_DISTANCE) {
                if let Some(cell) = stretch.iter().rfind(|cell| !self.cells[**cell].0.is_ascii()) {
                    self.cells[*cell] = (letter, color.on_default().bold());
                }
            }
        }
    }
}

fn nearest(place: f64, cells: usize) -> usize {
    (place * (cells - 1) as f64).round() as usize
}

/// The label of any tick fits in this many columns.
const MIN_WIDTH: usize = 30;
/// Wider curves would look flat.
const MAX_WIDTH: usize = 100;
const MIN_ROWS: usize = 12;
/// Cells from one letter of a curve to the next.
const LETTER_DISTANCE: usize = 16;
const SHADE: char = '░';
const DIM: Style = Style::new().dimmed();
const PENS: [(char, AnsiColor); 3] =
    [('a', AnsiColor::Cyan), ('b', AnsiColor::Yellow), ('c', AnsiColor::Green)];
/// The empty Braille pattern. All other characters of a canvas come before it in Unicode.
const NO_DOTS: u32 = 0x2800;
/// The bit of each dot, by row and column.
const DOTS: [[u32; 2]; 4] = [[0x01, 0x08], [0x02, 0x10], [0x04, 0x20], [0x40, 0x80]];
