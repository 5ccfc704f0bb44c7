//! Chooses the delimiter of a CSV file, and finds out whether a space belongs to it.
//!
//! Spreadsheets write commas or semicolons, depending on the language, and leave the other one
//! unquoted in the cells. Databases may write bars. The delimiter is the one that splits the first
//! rows into equally many cells. If several do, the file is refused, because the wrong one would
//! silently merge rows.

use std::collections::BTreeMap;

use super::input::{FileProblem, Input};
use super::quotes::Place;
use crate::command::decoding;
use crate::command::grammar::Delimiter;

/// Returns the `given` delimiter, or else the file's own. Leaves `input` before the first row.
pub fn choose(input: &mut Input, given: Option<Delimiter>) -> Result<Delimiter, FileProblem> {
    let mut sample = Sample::new(input);
    let first_row = sample.next_row()?;

    // Files meant for Excel may name their delimiter on a line that is not a row.
    if let Some(declared) = declared_by(sample.input.line.as_slice()) {
        input.line.clear();
        return Ok(given.unwrap_or(declared));
    }

    let delimiter = match given {
        Some(delimiter) => delimiter,
        None => sample.detect(first_row.unwrap_or_default())?,
    };
    sample.rewind();
    Ok(delimiter)
}

/// Returns true if the header and the first rows have a space after each `delimiter`, as in
/// `name, price`. Leaves `input` where it was.
pub fn is_spaced(input: &mut Input, delimiter: u8) -> Result<bool, FileProblem> {
    let mut sample = Sample::new(input);
    let is_spaced = sample.is_spaced(delimiter)?;
    sample.rewind();
    Ok(is_spaced)
}

/// Returns true if `row` has only delimiters and white space.
pub fn is_empty_row(row: &[u8], delimiter: u8) -> bool {
    row.iter().all(|byte| [delimiter, b' ', b'\t', b'\n'].contains(byte))
}

/// Returns the delimiter of a line such as `sep=;`.
fn declared_by(line: &[u8]) -> Option<Delimiter> {
    let line = line.trim_ascii_end().to_ascii_lowercase();
    let name = line.strip_prefix(b"sep=")?;
    Delimiter::ALL.into_iter().find(|delimiter| delimiter.name().as_bytes() == name)
}

fn ambiguous(candidates: &[Delimiter]) -> FileProblem {
    let names: Vec<String> = candidates.iter().map(|it| format!("'{}'", it.name())).collect();
    // Suggest the candidate that is least likely to be text.
    let remedy = if candidates.contains(&Delimiter::Bar) {
        "name it, as in `--delimiter '|'`"
    } else {
        "name it, as in `--delimiter ';'`"
    };
    FileProblem { problem: format!("the delimiter could be {}", names.join(" or ")), remedy }
}

/// Reads the start of a file, and keeps it for the parser.
struct Sample<'a> {
    input: &'a mut Input,
    bytes: Vec<u8>,
    lines: u64,
}

impl Sample<'_> {
    fn new(input: &mut Input) -> Sample<'_> {
        Sample { input, bytes: Vec::new(), lines: 0 }
    }

    /// Reads a line. Returns false at the end of the file, or if the sample has outgrown the
    /// longest valid row.
    fn advance(&mut self) -> Result<bool, FileProblem> {
        if self.bytes.len() > self.input.max_line || !self.input.advance()? {
            return Ok(false);
        }
        self.bytes.extend_from_slice(&self.input.line);
        self.lines += 1;
        Ok(true)
    }

    fn rewind(self) {
        self.input.unread(self.bytes, self.lines);
    }

    fn is_spaced(&mut self, delimiter: u8) -> Result<bool, FileProblem> {
        let mut place = Place::Start;
        let mut has_space = false;
        let mut rows = 0;
        while rows < MAX_ROWS && self.advance()? {
            let line = decoding::without_line_end(&self.input.line);
            if place != Place::Quoted && is_empty_row(line, delimiter) {
                continue;
            }
            for (at, &byte) in line.iter().enumerate() {
                if byte == delimiter && place != Place::Quoted {
                    match line.get(at + 1) {
                        Some(b' ') => has_space = true,
                        Some(_) => return Ok(false),
                        // An editor may have removed the space at the end of the line.
                        None => {}
                    }
                }
                place = place.after(byte, byte == delimiter);
            }

            if place != Place::Quoted {
                // Without a space in the header, those of the rows are data.
                if !has_space {
                    return Ok(false);
                }
                place = Place::Start;
                rows += 1;
            }
        }
        Ok(has_space)
    }

    /// Reads as many rows after the `first` as are needed to tell the delimiter.
    fn detect(&mut self, first: Counts) -> Result<Delimiter, FileProblem> {
        let mut candidates: Vec<Delimiter> = first.keys().copied().collect();
        for _ in 1..MAX_ROWS {
            if candidates.len() < 2 {
                break;
            }
            let Some(row) = self.next_row()? else { break };
            let fits = |delimiter: &Delimiter| row.get(delimiter) == first.get(delimiter);
            // A row that fits no candidate is malformed, and decides nothing.
            if candidates.iter().any(fits) {
                candidates.retain(fits);
            }
        }

        match candidates[..] {
            [] => Ok(Delimiter::Comma),
            [delimiter] => Ok(delimiter),
            _ => Err(ambiguous(&candidates)),
        }
    }

    /// Counts the possible delimiters of the next row, which spans lines if a quoted cell does.
    /// Returns `None` if the sample ends first.
    fn next_row(&mut self) -> Result<Option<Counts>, FileProblem> {
        let mut scanner = RowScanner::default();
        while self.advance()? {
            scanner.scan(self.input.line.as_slice());
            if scanner.place != Place::Quoted && !self.input.is_blank() {
                return Ok(Some(scanner.into_counts()));
            }
        }
        Ok(None)
    }
}

/// The possible delimiters of a row, each with the number of times that it occurs.
type Counts = BTreeMap<Delimiter, usize>;

/// Follows the quotes of a row whose delimiter is not known yet.
#[derive(Default)]
struct RowScanner {
    place: Place,
    /// The delimiters outside quotes.
    unquoted: Counts,
    /// The delimiter that follows the first cell, if that cell is quoted.
    after_first_cell: Option<Delimiter>,
}

impl RowScanner {
    fn scan(&mut self, line: &[u8]) {
        for &byte in line {
            let delimiter = Delimiter::ALL.into_iter().find(|delimiter| delimiter.byte() == byte);
            if let Some(delimiter) = delimiter
                && self.place != Place::Quoted
            {
                self.count(delimiter);
            }
            self.place = self.place.after(byte, delimiter.is_some());
        }
    }

    fn count(&mut self, delimiter: Delimiter) {
        if self.unquoted.is_empty() && self.place == Place::AfterQuote {
            self.after_first_cell = Some(delimiter);
        }
        *self.unquoted.entry(delimiter).or_default() += 1;
    }

    fn into_counts(mut self) -> Counts {
        // Only the delimiter may follow a closing quote, so a quoted first cell rules out the rest.
        if let Some(certain) = self.after_first_cell {
            self.unquoted.retain(|delimiter, _| *delimiter == certain);
        }
        self.unquoted
    }
}

/// The most rows that are compared. A single malformed row further down must not decide for the
/// whole file.
const MAX_ROWS: usize = 10;
