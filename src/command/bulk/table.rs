//! CSV, and TSV as spreadsheets write it: rows of cells that are quoted as in RFC 4180.
//!
//! The `csv` crate splits rows into cells, but it accepts any input: a stray quote silently merges
//! rows. So it reads through a [`RowSource`], which hands it one whole row at a time and keeps its
//! raw text. [`TableReader`] compares the cells with that text, and then picks the key and the
//! value from the [`Columns`] that the first row has defined.

use std::io::{self, Read};
use std::mem;

use csv::{QuoteStyle, StringRecord};

use super::columns::{Columns, text_of};
use super::delimiter;
use super::escapes::Escapes;
use super::input::{FileProblem, Input, Row, Rows, bad_line};
use super::quotes::Place;
use crate::command::grammar::FileLayout;
use crate::command::numbers::counted;
use crate::command::{decoding, formula};

/// Reads each row of a CSV or TSV file as a key and a value.
pub struct TableReader {
    input: Input,
    parser: csv::Reader<RowSource>,
    cells: StringRecord,
    /// Whether each of them had quotes.
    quoted: Vec<bool>,
    delimiter: u8,
    /// True if a space after a delimiter is no data.
    is_spaced: bool,
    layout: FileLayout,
    /// Set when the first row is read.
    columns: Option<Columns>,
    /// True once a row has followed the first.
    has_second_row: bool,
    /// The number of cells that have lost the apostrophe in front of a formula.
    unguarded: u64,
    escapes: Escapes,
}

/// The text of the current row, which ends in LF. It spans several lines if a quoted cell contains
/// a line end.
#[derive(Default)]
struct RowSource {
    row: Vec<u8>,
    /// The bytes that the parser has taken.
    position: usize,
}

impl Read for RowSource {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = (&self.row[self.position..]).read(buffer)?;
        self.position += count;
        Ok(count)
    }
}

impl TableReader {
    /// Reads the first rows at once, to detect the delimiter.
    pub fn csv(mut input: Input, layout: &FileLayout) -> Result<TableReader, FileProblem> {
        let delimiter = delimiter::choose(&mut input, layout.delimiter)?.byte();
        // Only a header shows that the spaces are a style. In rows alone they may be data.
        let is_spaced = !layout.no_header && delimiter::is_spaced(&mut input, delimiter)?;
        Ok(TableReader { is_spaced, ..TableReader::new(input, delimiter, layout) })
    }

    pub fn tsv(input: Input, layout: &FileLayout) -> TableReader {
        TableReader::new(input, b'\t', layout)
    }

    fn new(input: Input, delimiter: u8, layout: &FileLayout) -> TableReader {
        let parser = csv::ReaderBuilder::new()
            .delimiter(delimiter)
            .has_headers(false)
            .flexible(true)
            .from_reader(RowSource::default());
        let cells = StringRecord::new();
        let layout = layout.clone();
        TableReader {
            input,
            parser,
            cells,
            quoted: Vec::new(),
            delimiter,
            is_spaced: false,
            layout,
            columns: None,
            has_second_row: false,
            unguarded: 0,
            escapes: Escapes::default(),
        }
    }

    pub fn column_count(&self) -> usize {
        self.columns.as_ref().map_or(0, Columns::count)
    }

    /// Returns the index of a column. A row must have been read.
    pub fn find_column(&self, name: &str) -> Result<usize, FileProblem> {
        self.columns.as_ref().expect("the first row defines the columns").find(name)
    }

    /// Returns a cell of the last row, and whether it had quotes.
    pub fn cell(&self, index: usize) -> (&str, bool) {
        (text_of(&self.cells[index]), self.quoted[index])
    }

    /// Reads the text of the row that begins with the current line.
    fn read_row(&mut self) -> Result<(), FileProblem> {
        let first_line = self.input.line_number;
        let RowSource { row, position } = self.parser.get_mut();
        row.clear();
        *position = 0;

        let mut place = Place::Start;
        place.copy_line(&self.input.line, self.delimiter, self.is_spaced, row);
        while place == Place::Quoted {
            if row.len() > self.input.max_line {
                return Err(bad_line(first_line, "has an unclosed quote, or is too long"));
            }
            if !self.input.advance()? {
                return Err(bad_line(first_line, "has a quote that is not closed"));
            }
            place.copy_line(&self.input.line, self.delimiter, self.is_spaced, row);
        }
        row.truncate(decoding::without_line_end(row).len());
        row.push(b'\n');
        Ok(())
    }

    /// Splits the row that begins on `line` into `cells`. Returns false if it is empty.
    fn parse_row(&mut self, line: u64) -> Result<bool, FileProblem> {
        let row = &self.parser.get_ref().row;
        decoding::text(row).map_err(|error| decoding::on_line(line, error))?;
        if delimiter::is_empty_row(row, self.delimiter) {
            return Ok(false);
        }
        if self.delimiter == b'\t' {
            self.escapes.scan(line, row);
        }

        self.parser.read_record(&mut self.cells).expect("the row is text, and in memory");
        check_quotes(&self.cells, &self.parser.get_ref().row, line, &mut self.quoted)?;
        Ok(!self.cells.as_slice().is_empty())
    }
}

impl Rows for TableReader {
    fn next(&mut self) -> Result<Option<Row<'_>>, FileProblem> {
        if !self.input.advance()? {
            return Ok(None);
        }
        let line = self.input.line_number;
        self.read_row()?;
        match self.parse_row(line) {
            Ok(true) => {}
            Ok(false) => return Ok(Some(Row::Skipped)),
            // Without its header, no other row can be judged.
            Err(problem) if self.columns.is_none() => return Err(problem),
            Err(problem) => return Ok(Some(Row::Bad(problem))),
        }

        let row = &self.cells;
        self.unguarded += row.iter().filter_map(formula::unguarded).count() as u64;
        let texts = || row.iter().map(text_of).collect::<Vec<_>>();
        if let Some(columns) = &self.columns {
            if !mem::replace(&mut self.has_second_row, true) {
                columns.check_no_title(line, &texts())?;
            }
            return Ok(Some(columns.pair(line, row).into()));
        }

        // The first row defines the columns. It is a record only if the file has no header.
        let columns = self.columns.insert(Columns::choose(line, &texts(), &self.layout)?);
        let is_record = self.layout.no_header;
        Ok(Some(if is_record { columns.pair(line, row).into() } else { Row::Skipped }))
    }

    fn input(&self) -> &Input {
        &self.input
    }

    fn notes(&self) -> Vec<String> {
        let Some(columns) = &self.columns else { return Vec::new() };
        let mut notes = Vec::new();
        if b";|".contains(&self.delimiter) && self.layout.delimiter.is_none() {
            notes.push(format!("the columns are separated by '{}'", char::from(self.delimiter)));
        }
        if self.is_spaced {
            notes.push(format!("dropped the space after each '{}'", char::from(self.delimiter)));
        }
        notes.extend(columns.notes());
        notes.extend(self.escapes.note());
        if self.unguarded > 0 {
            notes.push(format!(
                "removed the apostrophe that keeps a spreadsheet from running {} (a .jsonl file is \
                 loaded exactly)",
                counted(self.unguarded, "cell")
            ));
        }
        notes
    }
}

/// Checks the parsed cells against the raw text, because the parser silently drops a stray quote.
/// Notes which cells are `quoted`.
fn check_quotes(
    cells: &StringRecord,
    raw: &[u8],
    line: u64,
    quoted: &mut Vec<bool>,
) -> Result<(), FileProblem> {
    let mut rest = raw;
    quoted.clear();

    // Expect each cell at the start of the remaining text.
    for cell in cells {
        quoted.push(rest.starts_with(b"\""));
        let after_cell = match rest.strip_prefix(b"\"") {
            Some(quoted) => strip_quoted(quoted, cell),
            None => rest.strip_prefix(cell.as_bytes()),
        };
        let Some(after_cell) = after_cell else {
            return Err(bad_line(line, "has text after a closing quote"));
        };
        // Skip the delimiter or the line end.
        rest = after_cell.get(1..).unwrap_or_default();
    }
    Ok(())
}

/// Returns what follows a quoted `cell` and its closing quote, if `raw` begins with them.
fn strip_quoted<'a>(mut raw: &'a [u8], cell: &str) -> Option<&'a [u8]> {
    for part in cell.split_inclusive('"') {
        raw = raw.strip_prefix(part.as_bytes())?;
        // A quote inside the cell is doubled.
        if part.ends_with('"') {
            raw = raw.strip_prefix(b"\"")?;
        }
    }
    raw.strip_prefix(b"\"")
}

/// Formats a key and a value as one row, quoted where needed.
pub fn format_row(delimiter: u8, cells: [&str; 2]) -> Vec<u8> {
    // Without quotes, `load` would skip a row of white space.
    let is_blank = cells.iter().all(|cell| cell.trim_ascii().is_empty());
    // PostgreSQL would read an empty cell of a CSV file as NULL.
    let looks_null = delimiter == b',' && cells.contains(&"");
    let style = if is_blank || looks_null { QuoteStyle::Always } else { QuoteStyle::Necessary };
    let mut row = Vec::new();
    // Writing to memory cannot fail, and dropping the writer flushes it.
    let mut builder = csv::WriterBuilder::new();
    let _ =
        builder.delimiter(delimiter).quote_style(style).from_writer(&mut row).write_record(cells);
    row
}
