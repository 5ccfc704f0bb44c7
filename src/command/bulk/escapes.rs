//! Notices the backslash escapes with which psql, Miller and jq write a TSV file.
//!
//! They are not decoded, because `C:\new` is just as well a value that `dump` or a spreadsheet has
//! written.

use crate::command::numbers::counted;

/// Counts the rows that seem to have escapes.
#[derive(Default)]
pub struct Escapes {
    rows: u64,
    first_line: Option<u64>,
}

impl Escapes {
    /// Looks at the text of the row that begins on `line`.
    pub fn scan(&mut self, line: u64, row: &[u8]) {
        if memchr::memchr_iter(b'\\', row).any(|at| is_escape(&row[..at], &row[at + 1..])) {
            self.rows += 1;
            self.first_line.get_or_insert(line);
        }
    }

    pub fn note(&self) -> Option<String> {
        let first = self.first_line?;
        Some(format!(
            "kept the backslashes in {}, from line {first} on (if psql, Miller or jq wrote them as \
             escapes, delete these keys and load an export in CSV)",
            counted(self.rows, "line")
        ))
    }
}

/// Returns true if a backslash between these two parts of a row could begin an escape.
fn is_escape(before: &[u8], after: &[u8]) -> bool {
    match after {
        [b'\\' | b'n' | b'r' | b't' | b'b' | b'f' | b'v', ..] => true,
        // PostgreSQL's NULL is a whole cell.
        [b'N'] | [b'N', b'\t' | b'\n', ..] => matches!(before, [] | [.., b'\t']),
        _ => false,
    }
}
