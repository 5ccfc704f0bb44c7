//! A circle of marks, each of which shows the owner of one point of the ring. Hash 0 is at the top,
//! and hashes grow clockwise.
//!
//! ```text
//!         3 3 3 3 3 ─>
//!     3 3           3 3
//!   3                   3
//!  3                     3
//! 3                       1
//! 3                       1
//! 2                       1
//!  4             apple * 1
//!   4                   1
//!     4 4           1 1
//!      <─ 4 4 4 4 4
//! ```
//!
//! The points are evenly spaced, so an arc that lies between two of them is not drawn.

use anstyle::Style;
use console::measure_text_width;
use kvsim_core::types::Key;

use super::{Row, Span, key_label};

/// Returns the hashes that the marks stand for, clockwise from the top.
pub(super) fn points(key: Option<&Key>) -> [u64; MARKS] {
    let mut points = std::array::from_fn(|mark| mark as u64 * SPACING);
    // Otherwise the mark beside the key could show another node than its primary.
    if let Some(key) = key {
        points[nearest_mark(key)] = key.token().0;
    }
    points
}

/// Draws one mark for each of the [`points`], and the key beside its mark.
pub(super) fn draw(marks: [Span; MARKS], key: Option<&Key>) -> Vec<Row> {
    // Each row's spans, with the columns at which they begin.
    let mut rows: [Vec<(usize, Span)>; ROWS] = Default::default();
    for (mark, span) in marks.into_iter().enumerate() {
        let (row, column) = position(mark);
        rows[row].push((column, span));
    }

    let dim = Style::new().dimmed();
    rows[0].push((18, (dim, "─>".to_owned())));
    rows[ROWS - 1].push((5, (dim, "<─".to_owned())));

    if let Some(key) = key {
        let (row, column, label) = label_inside(key);
        rows[row].push((column, (Style::new().bold(), label)));
    }
    rows.into_iter().map(lay_out).collect()
}

/// Returns the row, the first column and the text of a label whose `*` is next to the key's mark.
fn label_inside(key: &Key) -> (usize, usize, String) {
    let (mark_row, mark_column) = position(nearest_mark(key));
    // The top and bottom rows are full, so their labels go into the next row.
    let row = mark_row.clamp(1, ROWS - 2);

    // These columns are free, with a space between them and the marks of the row.
    let marks_in_row = (0..MARKS).map(position).filter(|(other_row, _)| *other_row == row);
    let left_columns = marks_in_row.map(|(_, column)| column).filter(|column| *column < WIDTH / 2);
    let first = left_columns.max().unwrap_or(0) + 2;
    let last = WIDTH - 1 - first;

    let star = mark_column.clamp(first, last);
    if star <= WIDTH / 2 {
        (row, star, format!("* {}", key_label(key, last - star - 1)))
    } else {
        let name = key_label(key, star - first - 1);
        (row, star - 1 - measure_text_width(&name), format!("{name} *"))
    }
}

/// Puts spaces between the spans, so that each begins at its column.
fn lay_out(mut spans: Vec<(usize, Span)>) -> Row {
    spans.sort_by_key(|(column, _)| *column);
    let mut row = Vec::new();
    let mut end = 0;
    for (column, (style, text)) in spans {
        row.push((Style::new(), " ".repeat(column - end)));
        end = column + measure_text_width(&text);
        row.push((style, text));
    }
    row
}

fn nearest_mark(key: &Key) -> usize {
    (key.token().0.wrapping_add(SPACING / 2) / SPACING) as usize
}

/// Returns the row and the column of a mark. The left half is the right half rotated by half a
/// turn.
fn position(mark: usize) -> (usize, usize) {
    let (row, column) = RIGHT_HALF[mark % RIGHT_HALF.len()];
    if mark < RIGHT_HALF.len() { (row, column) } else { (ROWS - 1 - row, WIDTH - 1 - column) }
}

/// The row and the column of each mark, from the top to just before the bottom.
const RIGHT_HALF: [(usize, usize); MARKS / 2] = [
    (0, 12),
    (0, 14),
    (0, 16),
    (1, 18),
    (1, 20),
    (2, 22),
    (3, 23),
    (4, 24),
    (5, 24),
    (6, 24),
    (7, 23),
    (8, 22),
    (9, 20),
    (9, 18),
    (10, 16),
    (10, 14),
];
pub(super) const MARKS: usize = 32;
/// The number of hashes from one mark to the next.
const SPACING: u64 = u64::MAX / MARKS as u64 + 1;
const ROWS: usize = 11;
/// The width in columns. A character is about twice as high as it is wide.
pub(super) const WIDTH: usize = 25;
