//! [`Findings`] as text and as JSON.

use anstyle::Style;
use console::{Alignment, pad_str};
use serde::Serialize;
use serde_json::{Value, json};

use super::{TextWriter, plot};
use crate::command::escape;
use crate::command::findings::{Figure, FigureTable, Findings};
use crate::command::wrap::{fold, widest};

pub(super) fn text(out: &mut TextWriter, findings: &Findings) {
    let width = out.style.width;
    out.lead(&findings.headline);

    if let Some(table) = &findings.table {
        for part in parts(&Column::all(table), width) {
            out.row("");
            draw_table(out, &part, width);
        }
    }
    if let Some(plot) = &findings.plot {
        out.row("");
        plot::draw(out, plot, width);
    }
    if !findings.remarks.is_empty() {
        out.row("");
    }
    for remark in &findings.remarks {
        out.dim(remark);
    }

    // The first line has scrolled off the screen by now.
    if out.style.terminal && out.lines() >= SCREEN_HEIGHT {
        out.row("");
        out.lead(&findings.headline);
    }
}

/// Returns the headline, the top-level fields, and the table as a list of objects.
pub(super) fn json(findings: &Findings) -> Value {
    let row = |row: &Vec<Figure>| -> Value {
        row.iter().map(|cell| (cell.field, cell.value.clone())).collect()
    };
    let mut object = json!({ "answer": findings.headline });
    for (field, value) in &findings.fields {
        object[field] = value.clone();
    }
    if let Some(table) = &findings.table {
        object[table.field] = table.rows.iter().map(row).collect();
    }
    object
}

/// A column of a table as it is displayed. Its cells are escaped.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct Column {
    heading: &'static str,
    /// True for text, which is aligned left and may wrap. Numbers are aligned right.
    has_words: bool,
    cells: Vec<String>,
}

impl Column {
    /// Returns the columns that have a heading.
    pub(crate) fn all(table: &FigureTable) -> Vec<Column> {
        // All rows have the same columns, so the first row supplies the headings.
        let Some(first_row) = table.rows.first() else { return Vec::new() };
        let shown = first_row.iter().enumerate().filter(|(_, cell)| !cell.heading.is_empty());
        let column = |(nth, first): (usize, &Figure)| {
            let cells = || table.rows.iter().map(|row| row.get(nth));
            Column {
                heading: first.heading,
                has_words: cells().flatten().any(|cell| cell.value.is_string()),
                cells: cells()
                    .map(|cell| escape::escaped(cell.map_or("", |cell| &cell.text).as_bytes()))
                    .collect(),
            }
        };
        shown.map(column).collect()
    }

    /// Returns the width if words wrap at `limit`. A heading and a single word never wrap.
    fn width(&self, limit: usize) -> usize {
        let lines = (0..self.cells.len()).flat_map(|row| self.lines(row, limit));
        widest(lines).max(widest(self.heading.lines()))
    }

    fn lines(&self, row: usize, limit: usize) -> Vec<String> {
        let cell = &self.cells[row];
        if self.has_words {
            fold(cell, limit.max(widest(cell.split(' '))), 0)
        } else {
            vec![cell.clone()]
        }
    }
}

/// Cuts a table into parts that fit `width`. Each has the first column and at least one other.
fn parts(columns: &[Column], width: usize) -> Vec<Vec<&Column>> {
    let Some((key, others)) = columns.split_first() else { return Vec::new() };
    let mut parts: Vec<Vec<&Column>> = Vec::new();
    for column in others {
        match parts.last_mut() {
            Some(part)
                if table_width(part, WRAP_WIDTH) + GAP.len() + column.width(WRAP_WIDTH)
                    <= width =>
            {
                part.push(column);
            }
            _ => parts.push(vec![key, column]),
        }
    }
    parts
}

fn table_width(columns: &[&Column], limit: usize) -> usize {
    columns.iter().map(|column| column.width(limit) + GAP.len()).sum::<usize>() - GAP.len()
}

fn draw_table(out: &mut TextWriter, columns: &[&Column], width: usize) {
    // Use the widest wrap limit that fits.
    let limit = (1..=width).rfind(|limit| table_width(columns, *limit) <= width).unwrap_or(1);
    let widths: Vec<usize> = columns.iter().map(|column| column.width(limit)).collect();

    let mut draw_row = |style: Style, cells: Vec<Vec<String>>| {
        for line in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
            let padded = cells.iter().zip(columns).zip(&widths).map(|((lines, column), width)| {
                let side = if column.has_words { Alignment::Left } else { Alignment::Right };
                pad_str(lines.get(line).map_or("", String::as_str), *width, side, None)
            });
            out.spans([(style, padded.collect::<Vec<_>>().join(GAP).trim_end().to_owned())]);
        }
    };

    // All headings end on the same line.
    let height = columns.iter().map(|column| column.heading.lines().count()).max().unwrap_or(0);
    let headings = columns.iter().map(|Column { heading, .. }| {
        std::iter::repeat_n("", height - heading.lines().count())
            .chain(heading.lines())
            .map(str::to_owned)
            .collect()
    });
    draw_row(Style::new().dimmed(), headings.collect());

    for row in 0..columns.first().map_or(0, |column| column.cells.len()) {
        draw_row(Style::new(), columns.iter().map(|column| column.lines(row, limit)).collect());
    }
}

/// The lines of an ordinary terminal. The prompt takes one.
const SCREEN_HEIGHT: usize = 24;
const GAP: &str = "  ";
/// The minimum wrap width before a table is split instead.
const WRAP_WIDTH: usize = 22;

#[cfg(test)]
mod tests;
