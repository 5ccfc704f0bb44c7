//! CSV, and TSV as spreadsheets write it: rows of cells that are quoted as in RFC 4180.

use std::collections::BTreeSet;
use std::io::{self, Read};

use csv::{ByteRecord, StringRecord};
use kvsim_core::types::prose::first_names;

use super::input::{FileProblem, Input, Pair, Records, SAVE_AS_UTF_8, bad_line};
use crate::command::escape;
use crate::command::files::BYTE_ORDER_MARK;
use crate::command::grammar::FileLayout;
use crate::command::numbers::plural;
use crate::command::response::LoadReport;

pub struct TableReader {
    rows: csv::Reader<LineFeed>,
    delimiter: u8,
    layout: FileLayout,
    /// Set when the first row is read.
    columns: Option<Columns>,
}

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
struct LineFeed {
    input: Input,
    /// Bytes of the current line already passed to the parser.
    taken: usize,
    /// The current row, once it has begun.
    row: Option<RawRow>,
    /// The reason why the last read failed, which the parser cannot pass on.
    problem: Option<FileProblem>,
}

/// A row as the file has it, as far as it has been read.
#[derive(Default)]
struct RawRow {
    first_line: u64,
    bytes: Vec<u8>,
}

impl TableReader {
    /// Reads the first row at once, to detect the delimiter.
    pub fn csv(input: Input, layout: &FileLayout) -> Result<TableReader, FileProblem> {
        let mut feed = LineFeed::new(input);
        let delimiter = feed.detect_delimiter()?;
        Ok(TableReader::new(feed, delimiter, layout))
    }

    pub fn tsv(input: Input, layout: &FileLayout) -> TableReader {
        TableReader::new(LineFeed::new(input), b'\t', layout)
    }

    fn new(feed: LineFeed, delimiter: u8, layout: &FileLayout) -> TableReader {
        let rows = csv::ReaderBuilder::new()
            .delimiter(delimiter)
            .has_headers(false)
            .flexible(true)
            .from_reader(feed);
        TableReader { rows, delimiter, layout: layout.clone(), columns: None }
    }

    fn next_row(&mut self) -> Result<Option<(u64, StringRecord)>, FileProblem> {
        let mut row = ByteRecord::new();
        // With these settings only the feed can fail.
        let has_row = self.rows.read_byte_record(&mut row).unwrap_or(false);
        let feed = self.rows.get_mut();
        if !has_row {
            return match feed.problem.take() {
                Some(problem) => Err(problem),
                None => Ok(None),
            };
        }

        let RawRow { first_line: line, bytes } = feed.row.take().unwrap_or_default();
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

        // The first row decides the columns. If it is a header, it is no record.
        let is_first = self.columns.is_none();
        let Columns { names, key, value, .. } = match &self.columns {
            Some(columns) => columns,
            None => &*self.columns.insert(Columns::choose(line, &row, &self.layout)?),
        };
        if is_first && !self.layout.no_header {
            return self.next();
        }
        if row.len() != names.len() {
            return Err(bad_line(
                line,
                &format!("has {} instead of {}", plural(row.len(), "column"), names.len()),
            ));
        }

        let value = match value {
            Some(column) => row[*column].to_owned(),
            None => serde_json::Value::from_iter(names.iter().zip(&row)).to_string(),
        };
        Ok(Some((line, Pair { key: row[*key].into(), value: value.into(), ttl: None })))
    }

    fn input(&self) -> &Input {
        &self.rows.get_ref().input
    }

    fn describe(&self, report: &mut LoadReport) {
        let Some(Columns { names, header_line, key, value }) = &self.columns else { return };
        if self.delimiter == b';' {
            report.notes.push("the columns are separated by semicolons".to_owned());
        }
        let column = |at: usize| match header_line {
            Some(_) => format!("column '{}'", escape::abbreviated(names[at].as_bytes())),
            None => format!("column {}", at + 1),
        };
        let value = value.map_or("the whole row, as JSON".to_owned(), column);
        report.notes.push(format!("took keys from {} and values from {value}", column(*key)));
        if let Some(line) = header_line {
            let note = format!("skipped the header on line {line} (`--no-header` loads it too)");
            report.notes.push(note);
        }
    }
}

impl Columns {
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
                "check the separator, or add `--value 1` if the file is only a list of keys";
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
            None if names.len() == 2 => Some(1 - key),
            None => None,
        };

        // A JSON object of the whole row would lose one of two columns with the same name.
        if value.is_none() && names.iter().collect::<BTreeSet<_>>().len() < names.len() {
            let problem = format!("the header on line {line} has two columns with the same name");
            let remedy = "rename one of them, or add `--value COLUMN` or `--no-header`";
            return Err(FileProblem { problem, remedy });
        }

        let header_line = if layout.no_header { None } else { Some(line) };
        Ok(Columns { names, header_line, key, value })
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

impl LineFeed {
    fn new(input: Input) -> LineFeed {
        LineFeed { input, taken: 0, row: None, problem: None }
    }

    /// Returns the comma or semicolon that ends the first cell. The parser still gets that row.
    fn detect_delimiter(&mut self) -> Result<u8, FileProblem> {
        self.advance()?;
        while self.row.is_none() && !self.input.line.is_empty() {
            self.advance()?;
        }
        let line = &self.input.line;
        let line = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line);

        // Files meant for Excel may name their delimiter on a line that is not a row.
        if let Some(&[delimiter @ (b',' | b';')]) = line.trim_ascii_end().strip_prefix(b"sep=") {
            self.row = None;
            self.input.line.clear();
            return Ok(delimiter);
        }
        if !line.starts_with(b"\"") {
            return Ok(first_delimiter(line));
        }

        // A quoted cell may contain both delimiters, and span lines.
        let mut lines = Vec::new();
        let mut is_quoted = false;
        loop {
            lines.extend_from_slice(&self.input.line);
            for &byte in &self.input.line {
                if byte == b'"' {
                    is_quoted = !is_quoted;
                } else if !is_quoted && b",;\n".contains(&byte) {
                    self.input.line = lines;
                    return Ok(if byte == b';' { b';' } else { b',' });
                }
            }
            self.advance()?;
        }
    }

    fn advance(&mut self) -> Result<(), FileProblem> {
        self.taken = 0;
        let has_line = self.input.advance()?;
        let Input { line, number, max_line, .. } = &mut self.input;
        match &mut self.row {
            Some(row) if has_line && row.bytes.len() <= *max_line => {
                row.bytes.extend_from_slice(line)
            }
            Some(row) => return Err(bad_line(row.first_line, "has a quote that is not closed")),
            // The parser skips empty lines.
            None if line.iter().all(|byte| b"\r\n".contains(byte)) => {}
            None => self.row = Some(RawRow { first_line: *number, bytes: line.clone() }),
        }
        // Otherwise the parser could not tell that the last row has ended.
        if has_line && !line.ends_with(b"\n") {
            line.push(b'\n');
        }
        Ok(())
    }
}

impl Read for LineFeed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.taken == self.input.line.len()
            && let Err(problem) = self.advance()
        {
            self.problem = Some(problem);
            return Err(io::ErrorKind::InvalidData.into());
        }
        let count = (&self.input.line[self.taken..]).read(buffer)?;
        self.taken += count;
        Ok(count)
    }
}

/// Returns the first comma or semicolon of a line. Prefers one without a space after it, because
/// Excel does not quote the comma in `Name, first name;Age`.
fn first_delimiter(line: &[u8]) -> u8 {
    let mut candidates = line.windows(2).filter(|pair| b",;".contains(&pair[0]));
    let unspaced = candidates.clone().find(|pair| pair[1] != b' ');
    unspaced.or(candidates.next()).map_or(b',', |pair| pair[0])
}

/// Checks the parsed cells against the raw text, because a stray quote makes the parser silently
/// merge rows.
fn check_quotes(row: &StringRecord, written: &str, line: u64) -> Result<(), FileProblem> {
    let mut rest =
        if line == 1 { written.strip_prefix('\u{feff}').unwrap_or(written) } else { written };
    for cell in row {
        let cell = if rest.starts_with('"') {
            &format!("\"{}\"", cell.replace('"', "\"\""))
        } else {
            cell
        };
        let after = rest
            .strip_prefix(cell)
            .ok_or_else(|| bad_line(line, "has text after a closing quote"))?;
        // A delimiter or the line end follows.
        rest = after.get(1..).unwrap_or_default();
    }
    if rest.trim_matches(['\r', '\n']).is_empty() {
        return Ok(());
    }
    Err(FileProblem {
        problem: format!("line {line} ends in a carriage return (CR) without a line feed"),
        remedy: "save the file with LF or CRLF line endings",
    })
}

pub fn format_row(delimiter: u8, cells: [&str; 2]) -> Vec<u8> {
    let mut row = Vec::new();
    // Writing to memory cannot fail, and dropping the writer flushes it.
    let _ =
        csv::WriterBuilder::new().delimiter(delimiter).from_writer(&mut row).write_record(cells);
    row
}

fn listed(names: &[String]) -> String {
    let names: Vec<_> = names.iter().map(|name| escape::abbreviated(name.as_bytes())).collect();
    first_names(&names, NAMED_COLUMNS)
}

/// The most columns that a message names.
const NAMED_COLUMNS: usize = 8;
