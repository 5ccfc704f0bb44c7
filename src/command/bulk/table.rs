//! CSV, and TSV as spreadsheets write it: rows of cells that are quoted as in RFC 4180.
//!
//! The `csv` crate splits rows into cells, but it accepts any input: a stray quote silently merges
//! rows. So it reads through a [`LineSource`], which hands it one line at a time and keeps the raw
//! text of the current row. [`TableReader`] compares the cells with that text, and then picks the
//! key and the value from the [`Columns`] that the first row has defined.

use std::collections::BTreeSet;
use std::io::{self, Read};

use csv::{ByteRecord, StringRecord};
use kvsim_core::types::prose::first_names;

use super::delimiter;
use super::input::{FileProblem, Input, Pair, Records, SAVE_AS_UTF_8, bad_line};
use crate::command::escape;
use crate::command::grammar::FileLayout;
use crate::command::numbers::plural;
use crate::command::response::LoadReport;

/// Reads each row of a CSV or TSV file as a key and a value.
pub struct TableReader {
    rows: csv::Reader<LineSource>,
    delimiter: u8,
    layout: FileLayout,
    /// Set when the first row is read.
    columns: Option<Columns>,
}

/// The columns of a file, and the indexes of those with the key and the value.
struct Columns {
    /// Without a header, these are numbers from 1.
    names: Vec<String>,
    header_line: Option<u64>,
    key: usize,
    /// `None` if the value is the whole row, as a JSON object.
    value: Option<usize>,
}

/// Feeds the parser one line at a time. Otherwise an unclosed quote would swallow the rest of the
/// file, and line numbers would be wrong after CRLF.
struct LineSource {
    input: Input,
    /// Bytes of the current line already passed to the parser.
    position: usize,
    /// The row that the parser is reading. [`TableReader`] takes it when it is complete, so this is
    /// `None` between rows.
    row: Option<RawRow>,
    /// The reason why the last read failed, which the parser cannot pass on.
    problem: Option<FileProblem>,
}

/// The unparsed text of a row so far. It spans several lines if a quoted cell contains a line end.
#[derive(Default)]
struct RawRow {
    first_line: u64,
    bytes: Vec<u8>,
}

impl TableReader {
    /// Reads the first rows at once, to detect the delimiter.
    pub fn csv(mut input: Input, layout: &FileLayout) -> Result<TableReader, FileProblem> {
        let delimiter = delimiter::choose(&mut input, layout.delimiter)?;
        Ok(TableReader::new(input, delimiter.byte(), layout))
    }

    pub fn tsv(input: Input, layout: &FileLayout) -> TableReader {
        TableReader::new(input, b'\t', layout)
    }

    fn new(input: Input, delimiter: u8, layout: &FileLayout) -> TableReader {
        let rows = csv::ReaderBuilder::new()
            .delimiter(delimiter)
            .has_headers(false)
            .flexible(true)
            .from_reader(LineSource::new(input));
        TableReader { rows, delimiter, layout: layout.clone(), columns: None }
    }

    /// Returns the next row with the line on which it begins, or `None` at the end of the file.
    fn next_row(&mut self) -> Result<Option<(u64, StringRecord)>, FileProblem> {
        let mut row = ByteRecord::new();
        // With these settings only the source can fail, and it stores the reason in `problem`.
        let has_row = self.rows.read_byte_record(&mut row).unwrap_or(false);
        let source = self.rows.get_mut();
        if !has_row {
            return match source.problem.take() {
                Some(problem) => Err(problem),
                None => Ok(None),
            };
        }

        let RawRow { first_line: line, bytes } = source.row.take().unwrap_or_default();
        let Ok(row) = StringRecord::from_byte_record(row) else {
            let problem = format!("line {line} is not UTF-8");
            return Err(FileProblem { problem, remedy: SAVE_AS_UTF_8 });
        };
        check_quotes(&row, &String::from_utf8_lossy(&bytes), line)?;
        Ok(Some((line, row)))
    }
}

impl Records for TableReader {
    fn next(&mut self) -> Result<Option<(u64, Pair)>, FileProblem> {
        let Some((line, row)) = self.next_row()? else { return Ok(None) };
        if let Some(columns) = &self.columns {
            return Ok(Some((line, columns.pair(line, &row)?)));
        }

        // The first row defines the columns. It is a record only if the file has no header.
        let columns = self.columns.insert(Columns::choose(line, &row, &self.layout)?);
        if self.layout.no_header {
            return Ok(Some((line, columns.pair(line, &row)?)));
        }
        self.next()
    }

    fn input(&self) -> &Input {
        &self.rows.get_ref().input
    }

    fn describe(&self, report: &mut LoadReport) {
        let Some(columns) = &self.columns else { return };
        if b";|".contains(&self.delimiter) && self.layout.delimiter.is_none() {
            let delimiter = char::from(self.delimiter);
            report.notes.push(format!("the columns are separated by '{delimiter}'"));
        }

        let keys = columns.describe(columns.key);
        let values = match columns.value {
            Some(index) => columns.describe(index),
            None => "the whole row, as JSON".to_owned(),
        };
        report.notes.push(format!("took keys from {keys} and values from {values}"));

        if let Some(line) = columns.header_line {
            let note = format!("skipped the header on line {line} (`--no-header` loads it too)");
            report.notes.push(note);
        }
    }
}

impl Columns {
    /// Finds the columns that `layout` asks for in the `first` row, which begins on `line`.
    fn choose(
        line: u64,
        first: &StringRecord,
        layout: &FileLayout,
    ) -> Result<Columns, FileProblem> {
        // This may be a native dump with a .csv extension.
        if layout.format.is_none() && first.as_slice().contains('\t') {
            let remedy =
                "add `--as tsv` or `--as csv`, or rename the file to .tsv if kvsim wrote it";
            return Err(FileProblem { problem: format!("line {line} has tabs"), remedy });
        }
        if first.len() < 2 && layout.value.is_none() {
            let remedy =
                "check the delimiter, or add `--value 1` if the file is only a list of keys";
            return Err(FileProblem {
                problem: format!("line {line} has only one column"),
                remedy,
            });
        }

        let names: Vec<String> = if layout.no_header {
            (1..=first.len()).map(|number| number.to_string()).collect()
        } else {
            first.iter().map(str::to_owned).collect()
        };
        let key = match &layout.key {
            Some(name) => find_column(&names, name)?,
            None => 0,
        };
        let value = match &layout.value {
            Some(name) => Some(find_column(&names, name)?),
            // Of two columns, the one that is not the key holds the value.
            None if names.len() == 2 => Some(if key == 0 { 1 } else { 0 }),
            None => None,
        };

        // A JSON object of the whole row would lose one of two columns with the same name.
        let distinct_names: BTreeSet<&String> = names.iter().collect();
        if value.is_none() && distinct_names.len() < names.len() {
            let problem = format!("the header on line {line} has two columns with the same name");
            let remedy = "rename one of them, or add `--value COLUMN` or `--no-header`";
            return Err(FileProblem { problem, remedy });
        }

        let header_line = if layout.no_header { None } else { Some(line) };
        Ok(Columns { names, header_line, key, value })
    }

    /// Returns the key and the value of the row that begins on `line`.
    fn pair(&self, line: u64, row: &StringRecord) -> Result<Pair, FileProblem> {
        if row.len() != self.names.len() {
            let columns = plural(row.len(), "column");
            return Err(bad_line(line, &format!("has {columns} instead of {}", self.names.len())));
        }

        let value = match self.value {
            Some(index) => row[index].to_owned(),
            None => serde_json::Value::from_iter(self.names.iter().zip(row)).to_string(),
        };
        Ok(Pair { key: row[self.key].into(), value: value.into(), ttl: None })
    }

    /// Returns a phrase such as `column 'price'`, or `column 2` if there is no header.
    fn describe(&self, index: usize) -> String {
        match self.header_line {
            Some(_) => format!("column '{}'", escape::abbreviated(self.names[index].as_bytes())),
            None => format!("column {}", index + 1),
        }
    }
}

/// Returns the index of the column with the `wanted` name, or else with that number.
fn find_column(names: &[String], wanted: &str) -> Result<usize, FileProblem> {
    if let Some(index) = names.iter().position(|name| name == wanted) {
        return Ok(index);
    }
    if let Ok(number) = wanted.parse::<usize>()
        && (1..=names.len()).contains(&number)
    {
        return Ok(number - 1);
    }

    let wanted = escape::abbreviated(wanted.as_bytes());
    Err(FileProblem {
        problem: format!("there is no column '{wanted}' (the file has {})", listed(names)),
        remedy: "give the name or the number of a column (the first is 1)",
    })
}

impl LineSource {
    fn new(input: Input) -> LineSource {
        LineSource { input, position: 0, row: None, problem: None }
    }

    /// Reads the next line into `input.line`, and adds it to the current row or begins a new one.
    fn next_line(&mut self) -> Result<(), FileProblem> {
        self.position = 0;
        let has_line = self.input.advance()?;
        let text = self.input.text();

        if let Some(row) = &mut self.row {
            // A row continues on the next line only inside quotes.
            if !has_line || row.bytes.len() > self.input.max_line {
                return Err(bad_line(row.first_line, "has a quote that is not closed"));
            }
            row.bytes.extend_from_slice(text);
        } else if !self.input.is_blank() {
            self.row = Some(RawRow { first_line: self.input.line_number, bytes: text.to_vec() });
        }

        // Without a line end, the parser could not tell that the last row is complete.
        if has_line && !self.input.line.ends_with(b"\n") {
            self.input.line.push(b'\n');
        }
        Ok(())
    }
}

impl Read for LineSource {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let is_line_consumed = self.position == self.input.line.len();
        if is_line_consumed && let Err(problem) = self.next_line() {
            self.problem = Some(problem);
            return Err(io::ErrorKind::InvalidData.into());
        }

        let mut rest_of_line = &self.input.line[self.position..];
        let count = rest_of_line.read(buffer)?;
        self.position += count;
        Ok(count)
    }
}

/// Checks the parsed cells against the raw text, because a stray quote makes the parser silently
/// merge rows.
fn check_quotes(row: &StringRecord, raw: &str, line: u64) -> Result<(), FileProblem> {
    let mut rest = raw;

    // Encode each cell again, and expect it at the start of the remaining text.
    for cell in row {
        let encoded = if rest.starts_with('"') {
            &format!("\"{}\"", cell.replace('"', "\"\""))
        } else {
            cell
        };
        let Some(after_cell) = rest.strip_prefix(encoded) else {
            return Err(bad_line(line, "has text after a closing quote"));
        };
        // Skip the delimiter or the line end. The last line of a file may have neither.
        rest = after_cell.get(1..).unwrap_or_default();
    }

    // If text is left over, the parser has ended the row at a lone CR.
    if rest.trim_matches(['\r', '\n']).is_empty() {
        return Ok(());
    }
    Err(FileProblem {
        problem: format!("line {line} ends in a carriage return (CR) without a line feed"),
        remedy: "save the file with LF or CRLF line endings",
    })
}

/// Formats a key and a value as one row, quoted where needed.
pub fn format_row(delimiter: u8, cells: [&str; 2]) -> Vec<u8> {
    let mut row = Vec::new();
    // Writing to memory cannot fail, and dropping the writer flushes it.
    let _ =
        csv::WriterBuilder::new().delimiter(delimiter).from_writer(&mut row).write_record(cells);
    row
}

fn listed(names: &[String]) -> String {
    // The quotes show commas and leading spaces that belong to a name.
    let quote = |name: &String| format!("'{}'", escape::abbreviated(name.as_bytes()));
    let names: Vec<String> = names.iter().map(quote).collect();
    first_names(&names, NAMED_COLUMNS)
}

/// The most columns that a message names.
const NAMED_COLUMNS: usize = 8;
