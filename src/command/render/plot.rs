//! Plots for the terminal. Curves are drawn in Braille dots, and letters tell them apart without
//! colour.
//!
//! [`PlotLayout`] maps the data to *places* from 0 to 1 on each axis. A [`Canvas`] maps places to
//! character cells, each a Braille pattern of two by four dots. Bands, curves, error bars and
//! letters are drawn onto it in that order, and then it is written row by row with the axes around
//! it.
//!
//! ```text
//!         ░░░░░ label      <- a band: a shaded span of the horizontal axis
//! 100 ┤   ░░░░░ ⣀⠤⠒a       <- a curve with its letter
//!     │   ░░⣀⠤⠒⠉
//!   0 ┤⠤⠤⠒⠒⠉░░░
//!     └┬──────────┬
//!      0          1
//! ^^^ margin
//! ```

use std::ops::RangeInclusive;

use anstyle::{AnsiColor, Style};
use console::{Alignment, measure_text_width, pad_str};

use super::{PlotLayout, TextWriter};
use crate::command::findings::{Band, ErrorBar, MAX_CURVES, Plot};
use crate::command::wrap::{clipped, widest};

pub(super) fn draw(out: &mut TextWriter, plot: &Plot, width: usize) {
    let width = width.clamp(MIN_WIDTH, MAX_WIDTH);
    out.line(&plot.title);
    let x_steps = width / TICK_DISTANCE;
    let layout = PlotLayout::new(plot, x_steps);

    // The labels of the vertical axis take a margin, and the canvas takes the rest.
    let margin = layout.y_ticks.iter().map(|(_, label)| label.len()).max().unwrap_or(0);
    let left = margin + AXIS_WIDTH;
    // Each step between two ticks gets the same number of rows. One more row holds the last tick.
    let y_steps = layout.y_ticks.len() - 1;
    let rows = MIN_ROWS.next_multiple_of(y_steps) + 1;
    let mut canvas = Canvas::new(width - left, rows);

    // The bands come first, so that the curves are drawn over them.
    for band in &layout.bands {
        draw_band(out, &mut canvas, band, left);
    }
    draw_curves(&mut canvas, &layout);

    write_canvas(out, &canvas, &layout, margin);
    draw_x_axis(out, &layout, &plot.x_label, margin, width);
    // The title says what a single curve shows.
    if layout.curves.len() > 1 {
        draw_legend(out, &layout, width);
    }
}

/// Shades the spans of a band, and writes its label. The canvas begins at column `left`.
fn draw_band(out: &mut TextWriter, canvas: &mut Canvas, Band { spans, label }: &Band, left: usize) {
    let columns = canvas.columns;
    let spans: Vec<_> =
        spans.iter().map(|(from, to)| nearest(*from, columns)..=nearest(*to, columns)).collect();
    let mut marks = vec![' '; columns];
    for span in &spans {
        canvas.shade(span.clone());
        marks[span.clone()].fill(SHADE);
    }

    if let [span] = &spans[..] {
        out.row(&band_label(left + span.start(), span.clone().count(), label, left + columns));
    } else {
        // A label among the spans would hide some.
        out.row(&format!("{:left$}{}", "", clipped(label, columns)));
        out.row(format!("{:left$}{}", "", String::from_iter(marks)).trim_end());
    }
}

fn draw_curves(canvas: &mut Canvas, layout: &PlotLayout) {
    // A curve consists of strokes: unbroken lines with gaps between them. Its path lists the cells
    // that they touch.
    let mut paths = Vec::new();
    for ((_, strokes), pen) in layout.curves.iter().zip(PENS) {
        let mut path = Vec::new();
        for points in strokes {
            path.extend(canvas.stroke(points, pen.color));
        }
        paths.push(path);
    }

    for bar in &layout.error_bars {
        if let Some(pen) = PENS.get(bar.curve) {
            canvas.error_bar(bar, pen.color);
        }
    }

    match &paths[..] {
        _ if layout.has_markers => draw_markers(canvas, layout),
        // A lone Braille dot is easy to miss.
        [path] if path.len() == 1 => canvas.cells[path[0]].symbol = BULLET,
        // A single curve needs no letters.
        [_] => {}
        _ => {
            for (path, pen) in paths.iter().zip(PENS) {
                canvas.add_letters(path, pen);
            }
        }
    }
}

/// Marks each point with the letter of its curve, or with a bullet if there is only one curve.
fn draw_markers(canvas: &mut Canvas, layout: &PlotLayout) {
    for ((_, strokes), pen) in layout.curves.iter().zip(PENS) {
        let symbol = if layout.curves.len() == 1 { BULLET } else { pen.letter };
        for point in strokes.iter().flatten() {
            canvas.mark(*point, Cell { symbol, style: pen.letter_style() });
        }
    }
}

/// Writes each row of the canvas after its part of the vertical axis.
fn write_canvas(out: &mut TextWriter, canvas: &Canvas, layout: &PlotLayout, margin: usize) {
    for (row, mut cells) in canvas.cells.chunks(canvas.columns).enumerate() {
        // Places count from the bottom, but rows from the top.
        let tick =
            layout.y_ticks.iter().find(|(place, _)| nearest(1.0 - place, canvas.rows) == row);
        let axis = match tick {
            Some((_, label)) => format!("{label:>margin$} ┤"),
            None => format!("{:margin$} │", ""),
        };

        // A line must not end in spaces.
        while let [rest @ .., Cell { symbol: ' ', .. }] = cells {
            cells = rest;
        }

        // Each span costs an escape sequence, so neighbours of the same style share one.
        let mut spans = vec![(DIM, axis)];
        for run in cells.chunk_by(|one, next| one.style == next.style) {
            let text = run.iter().map(|cell| cell.symbol).collect();
            spans.push((run[0].style, text));
        }
        out.spans(spans);
    }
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
    let left = margin + AXIS_WIDTH;
    let columns = width - left;
    let mut axis = vec!['─'; columns];
    let mut label_rows = Vec::new();
    for ticks in layout.x_tick_rows(columns - 1) {
        let mut labels = String::new();
        for (place, label) in ticks {
            let column = nearest(place, columns);
            let label_width = measure_text_width(&label);
            // A label is centred on its tick, unless it would pass an edge.
            let centred = (left + column).saturating_sub(label_width / 2);
            let start = centred.clamp(1, width - label_width);
            // A tick is left out if its label would touch the one before.
            if start > measure_text_width(&labels) {
                axis[column] = '┬';
                labels = format!("{}{label}", pad_str(&labels, start, Alignment::Left, None));
            }
        }
        label_rows.push(labels);
    }

    let axis: String = axis.into_iter().collect();
    out.spans([(DIM, format!("{:margin$} └{axis}", ""))]);
    let x_label = pad_str(&clipped(x_label, width), width, Alignment::Right, None).into_owned();
    for line in label_rows.into_iter().chain([x_label]) {
        out.spans([(DIM, line)]);
    }
}

/// Writes an entry such as `a: offered` for each curve, in columns of equal width.
fn draw_legend(out: &mut TextWriter, layout: &PlotLayout, width: usize) {
    let letter_width = "a: ".len();
    let names: Vec<_> =
        layout.curves.iter().map(|(name, _)| clipped(name, width - letter_width)).collect();
    let name_width = widest(&names) + LEGEND_GAP;
    // The last entry of a line needs no gap.
    let per_line = (width + LEGEND_GAP) / (letter_width + name_width);

    let entries: Vec<_> = names.iter().zip(PENS).collect();
    for line in entries.chunks(per_line) {
        let mut spans = Vec::new();
        for (nth, (name, pen)) in line.iter().enumerate() {
            // The last entry is not padded, so that the line does not end in spaces.
            let is_last = nth + 1 == line.len();
            let name = pad_str(name, if is_last { 0 } else { name_width }, Alignment::Left, None);
            spans.push((pen.letter_style(), pen.letter.to_string()));
            spans.push((Style::new(), format!(": {name}")));
        }
        out.spans(spans);
    }
}

/// Returns a row with a band of `length` columns from `start`, and its label where there is room.
fn band_label(start: usize, length: usize, label: &str, width: usize) -> String {
    // Beside the band, a label needs a space. Inside, it needs a space and a shade on each side.
    let room_left = start - 1;
    let room_right = width.saturating_sub(start + length + 1);
    let room_inside = length.saturating_sub(4);
    let label = clipped(label, room_left.max(room_right).max(room_inside));

    let needed = measure_text_width(&label);
    if needed <= room_right {
        format!("{:start$}{} {label}", "", shading(length))
    } else if needed <= room_left {
        let indent = room_left - needed;
        format!("{:indent$}{label} {}", "", shading(length))
    } else {
        // Inside the band, the label follows one shade and has a space on each side.
        let rest = length.saturating_sub(needed + 3);
        format!("{:start$}{SHADE} {label} {}", "", shading(rest))
    }
}

fn shading(columns: usize) -> String {
    String::from(SHADE).repeat(columns)
}

/// A grid of characters, row by row from the top. Each has two by four dots.
struct Canvas {
    columns: usize,
    rows: usize,
    cells: Vec<Cell>,
}

#[derive(Clone, Copy)]
struct Cell {
    symbol: char,
    style: Style,
}

/// A position on the canvas, in dots from the top left corner.
#[derive(Clone, Copy)]
struct Position {
    x: f64,
    y: f64,
}

impl Canvas {
    fn new(columns: usize, rows: usize) -> Canvas {
        let blank = Cell { symbol: ' ', style: Style::new() };
        Canvas { columns, rows, cells: vec![blank; columns * rows] }
    }

    /// Shades some columns from top to bottom.
    fn shade(&mut self, columns: RangeInclusive<usize>) {
        for row in self.cells.chunks_mut(self.columns) {
            row[columns.clone()].fill(Cell { symbol: SHADE, style: DIM });
        }
    }

    /// Joins points with straight lines, and returns the cells touched.
    fn stroke(&mut self, points: &[(f64, f64)], color: AnsiColor) -> Vec<usize> {
        let mut path = Vec::new();
        let mut previous = None;
        for point in points {
            let to = self.position(*point);
            // The first point is joined with itself, so a curve of one point is drawn too.
            let from = previous.unwrap_or(to);
            previous = Some(to);

            // One step for each dot in the longer direction leaves no holes.
            let (dx, dy) = (to.x - from.x, to.y - from.y);
            let steps = dx.abs().max(dy.abs()).ceil().max(1.0);
            for step in 1..=steps as usize {
                let part = step as f64 / steps;
                let dot = Position { x: from.x + part * dx, y: from.y + part * dy };
                path.push(self.add_dot(dot, color));
            }
        }
        path.dedup();
        path
    }

    /// Returns the position of a point. The axes run from the middle of the first cell to the
    /// middle of the last, where the ticks are.
    fn position(&self, (x, y): (f64, f64)) -> Position {
        let width = 2.0 * (self.columns - 1) as f64;
        let height = 4.0 * (self.rows - 1) as f64;
        Position { x: 1.0 + x * width, y: 2.0 + (1.0 - y) * height }
    }

    /// Sets a dot, and returns the index of its cell.
    fn add_dot(&mut self, dot: Position, color: AnsiColor) -> usize {
        let (x, y) = (dot.x as usize, dot.y as usize);
        let index = y / 4 * self.columns + x / 2;

        // A dot replaces a space or a shade, but joins the dots that are there already.
        let old_dots = match self.cells[index].symbol {
            ' ' | SHADE => NO_DOTS,
            pattern => u32::from(pattern),
        };
        let dots = old_dots | DOTS[y % 4][x % 2];
        let symbol = char::from_u32(dots).expect("every Braille pattern is a character");
        self.cells[index] = Cell { symbol, style: color.on_default() };
        index
    }

    /// Draws an error bar with its caps, unless it is shorter than a row.
    fn error_bar(&mut self, bar: &ErrorBar, color: AnsiColor) {
        let top = self.index((bar.x, bar.high));
        let bottom = self.index((bar.x, bar.low));
        if (bar.high - bar.low) * ((self.rows - 1) as f64) < 1.0 {
            return;
        }
        for index in (top..=bottom).step_by(self.columns) {
            self.cells[index] = Cell { symbol: '│', style: color.on_default() };
        }
        self.cells[top].symbol = '┬';
        self.cells[bottom].symbol = '┴';
    }

    /// Puts a marker on a point. It moves to the right rather than hide a letter.
    fn mark(&mut self, point: (f64, f64), marker: Cell) {
        let index = self.index(point);
        let end_of_row = (index + 1).next_multiple_of(self.columns);
        let mut cells = self.cells[index..end_of_row].iter_mut();
        if let Some(cell) = cells.find(|cell| !cell.symbol.is_ascii_alphabetic()) {
            *cell = marker;
        }
    }

    /// Returns the index of the cell that holds a point.
    fn index(&self, (x, y): (f64, f64)) -> usize {
        nearest(1.0 - y, self.rows) * self.columns + nearest(x, self.columns)
    }

    /// Puts letters on a curve, from its end backwards. No letter hides another, so equal curves
    /// show all of theirs.
    fn add_letters(&mut self, path: &[usize], pen: Pen) {
        for stretch in path.rchunks(LETTER_DISTANCE) {
            // Take the last cell that has no letter yet. Braille patterns are not ASCII.
            let free = stretch.iter().rfind(|index| !self.cells[**index].symbol.is_ascii());
            if let Some(&index) = free {
                self.cells[index] = Cell { symbol: pen.letter, style: pen.letter_style() };
            }
        }
    }
}

/// The letter and the colour of a curve.
#[derive(Clone, Copy)]
struct Pen {
    letter: char,
    color: AnsiColor,
}

impl Pen {
    fn letter_style(self) -> Style {
        self.color.on_default().bold()
    }
}

/// Returns the index of the cell at a `place` from 0 to 1, in a line of this many `cells`.
fn nearest(place: f64, cells: usize) -> usize {
    (place * (cells - 1) as f64).round() as usize
}

/// The label of any tick fits in this many columns.
const MIN_WIDTH: usize = 30;
/// Wider curves would look flat.
const MAX_WIDTH: usize = 100;
const MIN_ROWS: usize = 12;
/// The columns of the vertical axis: a space and the line.
const AXIS_WIDTH: usize = 2;
/// The columns that each tick of the horizontal axis has for its label.
const TICK_DISTANCE: usize = 10;
/// The columns between two entries of the legend.
const LEGEND_GAP: usize = 3;
/// Cells from one letter of a curve to the next.
const LETTER_DISTANCE: usize = 16;
const SHADE: char = '░';
const BULLET: char = '•';
const DIM: Style = Style::new().dimmed();
const PENS: [Pen; MAX_CURVES] = [
    Pen { letter: 'a', color: AnsiColor::Cyan },
    Pen { letter: 'b', color: AnsiColor::Yellow },
    Pen { letter: 'c', color: AnsiColor::Green },
    Pen { letter: 'd', color: AnsiColor::Magenta },
    Pen { letter: 'e', color: AnsiColor::Blue },
    Pen { letter: 'f', color: AnsiColor::Red },
];
/// The empty Braille pattern.
const NO_DOTS: u32 = 0x2800;
/// The bit of each dot, by row and column.
const DOTS: [[u32; 2]; 4] = [[0x01, 0x08], [0x02, 0x10], [0x04, 0x20], [0x40, 0x80]];
