//! Chooses the delimiter of a CSV file.
//!
//! Spreadsheets write commas or semicolons, depending on the language, and leave the other one
//! unquoted in the cells. The delimiter is the one that splits the first rows into equally many
//! cells. If both do, the file is refused, because the wrong one would silently merge rows.

use super::input::{FileProblem, Input};
use crate::command::grammar::Delimiter;

/// Returns the `given` delimiter, or else the file's own. Leaves `input` before the first row.
pub fn choose(input: &mut Input, given: Option<Delimiter>) -> Result<Delimiter, FileProblem> {
    let mut sample = Sample { input, bytes: Vec::new() };
    let first_row = sample.next_row()?;

    // Files meant for Excel may name their delimiter on a line that is not a row.
    if let Some(declared) = declared_by(sample.input.text()) {
        input.line.clear();
        return Ok(given.unwrap_or(declared));
    }

    let delimiter = match given {
        Some(delimiter) => delimiter,
        None => sample.detect(first_row.unwrap_or_default())?,
    };
    let bytes = sample.bytes;
    input.rewind(bytes);
    Ok(delimiter)
}

/// Returns the delimiter of a line such as `sep=;`.
fn declared_by(line: &[u8]) -> Option<Delimiter> {
    let name = line.trim_ascii_end().strip_prefix(b"sep=")?;
    Delimiter::ALL.into_iter().find(|delimiter| delimiter.name().as_bytes() == name)
}

/// Reads the start of a file, and keeps it for the parser.
struct Sample<'a> {
    input: &'a mut Input,
    bytes: Vec<u8>,
}

impl Sample<'_> {
    /// Reads as many rows after the `first` as are needed to tell the delimiter.
    fn detect(&mut self, first: Counts) -> Result<Delimiter, FileProblem> {
        if first.semicolons == 0 {
            return Ok(Delimiter::Comma);
        }
        if first.commas == 0 {
            return Ok(Delimiter::Semicolon);
        }

        for _ in 1..MAX_ROWS {
            let Some(row) = self.next_row()? else { break };
            match (row.commas == first.commas, row.semicolons == first.semicolons) {
                (true, true) => {}
                (true, false) => return Ok(Delimiter::Comma),
                (false, true) => return Ok(Delimiter::Semicolon),
                (false, false) => break,
            }
        }
        Err(FileProblem {
            problem: "the delimiter could be a comma or a semicolon".to_owned(),
            remedy: "add `--delimiter ';'` or `--delimiter ','`",
        })
    }

    /// Counts the possible delimiters of the next row, which spans lines if a quoted cell does.
    /// Returns `None` if the file ends first, or if the sample has outgrown the longest valid row.
    fn next_row(&mut self) -> Result<Option<Counts>, FileProblem> {
        let mut scanner = RowScanner::default();
        while self.bytes.len() <= self.input.max_line && self.input.advance()? {
            self.bytes.extend_from_slice(&self.input.line);
            scanner.scan(self.input.text());
            if scanner.place != Place::Quoted && !self.input.is_blank() {
                return Ok(Some(scanner.counts()));
            }
        }
        Ok(None)
    }
}

/// The number of commas and semicolons that could be delimiters in a row.
#[derive(Clone, Copy, Default)]
struct Counts {
    commas: usize,
    semicolons: usize,
}

/// Follows the quotes of a row whose delimiter is not known yet.
#[derive(Default)]
struct RowScanner {
    place: Place,
    /// The commas and semicolons outside quotes.
    unquoted: Counts,
    /// The comma or semicolon that follows the first cell, if that cell is quoted.
    after_first_cell: Option<u8>,
}

/// A position within a cell.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Place {
    #[default]
    Start,
    /// A quote is ordinary text here, as in `27" wide`.
    Unquoted,
    Quoted,
    /// After a quote that either closes the cell, or is the first of a doubled quote.
    AfterQuote,
}

impl RowScanner {
    fn scan(&mut self, line: &[u8]) {
        for &byte in line {
            self.place = match (self.place, byte) {
                (Place::Quoted, b'"') => Place::AfterQuote,
                (Place::Quoted, _) | (Place::Start | Place::AfterQuote, b'"') => Place::Quoted,
                (_, b',' | b';') => {
                    self.count(byte);
                    Place::Start
                }
                (_, b'\n') => Place::Start,
                _ => Place::Unquoted,
            };
        }
    }

    fn count(&mut self, byte: u8) {
        let ends_first_cell = self.unquoted.commas == 0 && self.unquoted.semicolons == 0;
        if ends_first_cell && self.place == Place::AfterQuote {
            self.after_first_cell = Some(byte);
        }
        if byte == b',' {
            self.unquoted.commas += 1;
        } else {
            self.unquoted.semicolons += 1;
        }
    }

    /// Only the delimiter may follow a closing quote, so a quoted first cell rules the other out.
    fn counts(&self) -> Counts {
        match self.after_first_cell {
            Some(b',') => Counts { semicolons: 0, ..self.unquoted },
            Some(_) => Counts { commas: 0, ..self.unquoted },
            None => self.unquoted,
        }
    }
}

/// The most rows that are compared. A single malformed row further down must not decide for the
/// whole file.
const MAX_ROWS: usize = 10;
