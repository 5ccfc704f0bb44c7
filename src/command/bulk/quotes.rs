//! Follows the quotes in the rows of a table, before the CSV parser sees them.

/// A position within a cell.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Place {
    /// The cell has only spaces so far.
    #[default]
    Start,
    /// A quote is ordinary text here, as in `27" wide`.
    Unquoted,
    Quoted,
    /// After a quote that either closes the cell, or is the first of a doubled quote.
    AfterQuote,
}

impl Place {
    pub fn after(self, byte: u8, is_delimiter: bool) -> Place {
        match (self, byte) {
            (Place::Quoted, b'"') => Place::AfterQuote,
            (Place::Quoted, _) | (Place::Start | Place::AfterQuote, b'"') => Place::Quoted,
            (Place::Start, b' ') | (_, b'\n' | b'\r') => Place::Start,
            _ if is_delimiter => Place::Start,
            _ => Place::Unquoted,
        }
    }

    /// Moves to the end of `line`, and appends it to `row` without the spaces before an opening
    /// quote. The parser would take ` "3"` for a cell without quotes, and keep them as text.
    /// If `is_spaced`, the first space after a delimiter is dropped too.
    pub fn copy_line(&mut self, line: &[u8], delimiter: u8, is_spaced: bool, row: &mut Vec<u8>) {
        let mut previous = None;
        for &byte in line {
            let follows_delimiter = *self == Place::Start && previous == Some(delimiter);
            previous = Some(byte);
            if is_spaced && follows_delimiter && byte == b' ' {
                continue;
            }
            if *self == Place::Start && byte == b'"' {
                while row.pop_if(|last| *last == b' ').is_some() {}
            }
            row.push(byte);
            *self = self.after(byte, byte == delimiter);
        }
    }
}
