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
        for part in split_table(&Column::all(table), width) {
            out.row("");
            draw_table(out, &part, width);
        }
    }
    for plot in &findings.plots {
        out.row("");
        plot::draw(out, plot, width);
    }
    if !findings.remarks.is_empty() {
        out.row("");
    }
    for remark in &findings.remarks {
        out.dim(remark);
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
    heading: String,
    /// True for text, which is aligned left and may wrap. Numbers are aligned right.
    has_words: bool,
    cells: Vec<String>,
}

impl Column {
    /// Returns the columns that have a heading.
    pub(crate) fn all(table: &FigureTable) -> Vec<Column> {
        // All rows have the same columns, so the first row supplies the headings.
        let Some(first_row) = table.rows.first() else { return Vec::new() };

        let mut columns = Vec::new();
        for (index, first) in first_row.iter().enumerate() {
            if first.heading.is_empty() {
                continue;
            }
            let mut column =
                Column { heading: first.heading.clone(), has_words: false, cells: Vec::new() };
            for row in &table.rows {
                match row.get(index) {
                    Some(cell) => {
                        column.has_words |= cell.value.is_string();
                        column.cells.push(escape::escaped(cell.text.as_bytes()));
                    }
                    None => column.cells.push(String::new()),
                }
            }
            columns.push(column);
        }
        columns
    }

    /// Returns the width if words wrap at `wrap_width`. A heading and a single word never wrap.
    fn width(&self, wrap_width: usize) -> usize {
        let lines = (0..self.cells.len()).flat_map(|row| self.lines(row, wrap_width));
        widest(lines).max(widest(self.heading.lines()))
    }

    /// Returns the lines of one cell. Text wraps at `wrap_width`, or at its longest word.
    fn lines(&self, row: usize, wrap_width: usize) -> Vec<String> {
        let cell = &self.cells[row];
        if self.has_words {
            fold(cell, wrap_width.max(widest(cell.split(' '))), 0)
        } else {
            vec![cell.clone()]
        }
    }
}

/// Cuts a table into parts that fit `width`. Each has the first column and at least one other.
fn split_table(columns: &[Column], width: usize) -> Vec<Vec<&Column>> {
    let Some((key, others)) = columns.split_first() else { return Vec::new() };
    let mut parts: Vec<Vec<&Column>> = Vec::new();
    for column in others {
        if let Some(part) = parts.last_mut()
            && table_width(part, MIN_WRAP_WIDTH) + GAP.len() + column.width(MIN_WRAP_WIDTH) <= width
        {
            part.push(column);
        } else {
            parts.push(vec![key, column]);
        }
    }
    parts
}

fn table_width(columns: &[&Column], wrap_width: usize) -> usize {
    columns.iter().map(|column| column.width(wrap_width) + GAP.len()).sum::<usize>() - GAP.len()
}

fn draw_table(out: &mut TextWriter, columns: &[&Column], width: usize) {
    // Use the largest wrap width that fits.
    let wrap_width =
        (1..=width).rfind(|wrap_width| table_width(columns, *wrap_width) <= width).unwrap_or(1);
    let widths: Vec<usize> = columns.iter().map(|column| column.width(wrap_width)).collect();

    // All headings end on the same line.
    let height = columns.iter().map(|column| column.heading.lines().count()).max().unwrap_or(0);
    let mut headings = Vec::new();
    for Column { heading, .. } in columns {
        let mut lines = vec![String::new(); height - heading.lines().count()];
        lines.extend(heading.lines().map(str::to_owned));
        headings.push(lines);
    }
    draw_row(out, columns, &widths, Style::new().dimmed(), &headings);

    let rows = columns.first().map_or(0, |column| column.cells.len());
    for row in 0..rows {
        let cells: Vec<_> = columns.iter().map(|column| column.lines(row, wrap_width)).collect();
        draw_row(out, columns, &widths, Style::new(), &cells);
    }
}

/// Draws one row of a table. Each of the `cells` is a list of lines, and the longest list decides
/// the height of the row.
fn draw_row(
    out: &mut TextWriter,
    columns: &[&Column],
    widths: &[usize],
    style: Style,
    cells: &[Vec<String>],
) {
    let height = cells.iter().map(Vec::len).max().unwrap_or(0);
    for line in 0..height {
        let mut padded = Vec::new();
        for (index, column) in columns.iter().enumerate() {
            let text = cells[index].get(line).map_or("", String::as_str);
            let side = if column.has_words { Alignment::Left } else { Alignment::Right };
            padded.push(pad_str(text, widths[index], side, None));
        }
        out.spans([(style, padded.join(GAP).trim_end().to_owned())]);
    }
}

const GAP: &str = "  ";
/// The minimum wrap width before a table is split instead.
const MIN_WRAP_WIDTH: usize = 22;

#[cfg(test)]
mod tests;
