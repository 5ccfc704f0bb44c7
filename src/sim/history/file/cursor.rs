//! A position in the text of a history.

use super::MalformedHistory;

/// The unread text and its position.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub rest: &'a str,
    /// The line, from 1.
    pub line: usize,
    /// The byte offset within the line.
    pub column: usize,
}

impl<'a> Cursor<'a> {
    pub fn new(text: &'a str) -> Cursor<'a> {
        Cursor { rest: text, line: 1, column: 0 }
    }

    /// Consumes and returns `length` bytes.
    pub fn advance(&mut self, length: usize) -> &'a str {
        let (passed, rest) = self.rest.split_at(length);
        self.line += passed.bytes().filter(|byte| *byte == b'\n').count();
        self.column = passed.rfind('\n').map_or(self.column + length, |last| length - last - 1);
        self.rest = rest;
        passed
    }

    /// Advances to `rest`, which must be a suffix of the text.
    pub fn advance_to(&mut self, rest: &str) {
        self.advance(self.rest.len() - rest.len());
    }

    /// Skips `sign`. Returns false if it is not next.
    pub fn take(&mut self, sign: char) -> bool {
        let Some(rest) = self.rest.strip_prefix(sign) else { return false };
        self.advance_to(rest);
        true
    }

    pub fn error(&self, problem: &str) -> MalformedHistory {
        MalformedHistory { line: self.line, problem: problem.to_owned() }
    }
}

/// A truncated file lacks operations, so its verdict could be wrong.
pub(super) const NOT_CLOSED: &str = "the list of events is not closed";
pub(super) const TEXT_FOLLOWS: &str = "text follows the list of events";
