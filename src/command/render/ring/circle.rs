//! A circle of text with labelled marks. Hash 0 is at the top, and hashes grow clockwise.
//!
//! ```text
//!               · · > · ·
//!           ·               ·
//!         ·                   ·
//!        ·                     o node3
//!       ·                       ·
//! node3 o                       ·
//! node2 o                       o node2
//!  node4 o                     o node4
//!         ·                   * apple
//!           ·               ·
//!         node1 o · < · o node1
//! ```
//!
//! Each row has one slot on its right and one on its left, so labels never overlap. A mark takes
//! the slot nearest to its hash, or a neighbouring one. Its position is therefore approximate, but
//! the order of the marks is exact.

use anstyle::Style;
use console::measure_text_width;

/// A line of text, in pieces that each have a style.
pub(super) type Row = Vec<(Style, String)>;

/// A labelled point on the circle.
pub(super) struct Mark {
    pub hash: u64,
    pub symbol: char,
    pub label: String,
    pub style: Style,
}

/// Returns the longest label that fits on each side of the circle in `width` columns.
pub(super) fn label_width(width: usize) -> usize {
    (width.saturating_sub(DIAMETER) / 2).saturating_sub(1).max(1)
}

/// Draws a circle of `dot`s with at most [`SLOTS`] marks, and a `caption` in its centre.
pub(super) fn draw(marks: Vec<Mark>, dot: char, caption: &[&str]) -> Vec<Row> {
    let slots = place(marks);
    // The slots run down the right side, and then up the left side.
    let (right, left) = slots.split_at(ROWS);
    let labels_on_left = left.iter().flatten().map(|mark| measure_text_width(&mark.label) + 1);
    let margin = labels_on_left.max().unwrap_or(0).max(MIN_MARGIN);

    let dim = Style::new().dimmed();
    let mut rows = Vec::new();
    for (index, &(indent, _)) in OUTLINE.iter().enumerate() {
        let (left_style, left_text) = match &left[ROWS - 1 - index] {
            Some(mark) => (mark.style, format!("{} {}", mark.label, mark.symbol)),
            None => (dim, dot.to_string()),
        };
        let padding = " ".repeat(margin + indent + 1 - measure_text_width(&left_text));

        // The circle is indented on both sides, and each of its two ends takes a column.
        let inner_width = DIAMETER - 2 * indent - 2;
        let inside = (dim, format!("{:^inner_width$}", inner_text(index, dot, caption)));

        let right_end = match &right[index] {
            Some(mark) => (mark.style, format!("{} {}", mark.symbol, mark.label)),
            None => (dim, dot.to_string()),
        };
        rows.push(vec![(Style::new(), padding), (left_style, left_text), inside, right_end]);
    }
    rows
}

/// Returns the text between the two ends of a row. Arrows at the top and at the bottom show the
/// direction, and the `caption` is centred between them.
fn inner_text(row: usize, dot: char, caption: &[&str]) -> String {
    let caption_top = (ROWS - caption.len()) / 2;
    if row == 0 {
        format!("{dot} > {dot}")
    } else if row == ROWS - 1 {
        format!("{dot} < {dot}")
    } else if (caption_top..caption_top + caption.len()).contains(&row) {
        caption[row - caption_top].to_owned()
    } else {
        String::new()
    }
}

/// Gives each mark a slot of its own. Returns the slots, clockwise from the top.
fn place(mut marks: Vec<Mark>) -> [Option<Mark>; SLOTS] {
    marks.sort_by_key(|mark| mark.hash);
    let count = marks.len();
    let mut slots = [const { None }; SLOTS];
    let mut first_free = 0;
    for (index, mark) in marks.into_iter().enumerate() {
        // The later marks need slots too.
        let last_allowed = SLOTS - (count - index);
        let slot = nearest_slot(mark.hash).clamp(first_free, last_allowed);
        slots[slot] = Some(mark);
        first_free = slot + 1;
    }
    slots
}

fn nearest_slot(hash: u64) -> usize {
    // The 2^64 hashes make one full turn.
    let degrees = ((u128::from(hash) * 360) >> 64) as u32;
    (0..SLOTS).min_by_key(|slot| slot_angle(*slot).abs_diff(degrees)).expect("a circle has slots")
}

/// Returns the angle of a slot, in degrees from the top. The left side is the right side rotated by
/// half a turn.
fn slot_angle(slot: usize) -> u32 {
    let (_, angle) = OUTLINE[slot % ROWS];
    if slot < ROWS { angle } else { 180 + angle }
}

/// For each row, its indentation, and the angle of its right end in degrees from the top.
const OUTLINE: [(usize, u32); ROWS] = [
    (8, 19),
    (4, 41),
    (2, 55),
    (1, 67),
    (0, 79),
    (0, 90),
    (0, 101),
    (1, 113),
    (2, 125),
    (4, 139),
    (8, 161),
];
const ROWS: usize = 11;
const SLOTS: usize = 2 * ROWS;
/// The width in columns. A character is about twice as high as it is wide.
const DIAMETER: usize = 25;
const MIN_MARGIN: usize = 2;
