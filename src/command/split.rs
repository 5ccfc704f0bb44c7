//! Splits a line into statements and words, with the quoting rules of redis-cli.
//!
//! `"..."` knows `\n \r \t \b \a \\ \"` and `\xHH`; `'...'` knows `\'`; outside quotes a backslash is an ordinary byte.
//! A quote may begin inside a word, but must end the word. Outside quotes, `;` and newlines separate statements, and
//! `#` at the start of a word begins a comment that runs to the end of the line. Words need not be UTF-8.
//!
//! [`statements`] checks the whole line first, so that a line with an unclosed quote runs nothing. It then yields one
//! statement at a time, which bounds its memory.

use super::error::UsageError;
use crate::wire::resp;

/// One word of a statement.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Word {
    /// The bytes, with escapes decoded.
    pub bytes: Vec<u8>,
    /// True if any part was quoted. A quoted word is never a flag.
    pub quoted: bool,
}

/// The words up to a `;`, a newline or the end of the line. Never empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Statement {
    /// The words, beginning with the command's name.
    pub words: Vec<Word>,
    /// True if a comment ended the statement. If an argument is missing, the `#` may have been meant as one.
    pub commented: bool,
}

/// The most words in a statement, as in a Redis request. This bounds memory: a one-byte word costs some fifty bytes.
pub const MAX_WORDS: usize = 65_536;

/// The longest line, in bytes: the largest value with each byte written `\xHH`, and room for its command.
pub const MAX_LINE: usize = 4 * crate::types::MAX_VALUE_CAP + (64 << 10);

/// Returns the statements of `line`.
///
/// # Errors
/// Fails if the line is too long, or any of its statements is malformed. None of them should run then.
pub fn statements(line: &[u8]) -> Result<Statements<'_>, UsageError> {
    if line.len() > MAX_LINE {
        return Err(UsageError::LineTooLong);
    }
    Statements { rest: line }.try_for_each(|statement| statement.map(drop))?;
    Ok(Statements { rest: line })
}

/// Returns true if `line` ends inside quotes, so that a prompt should read another line.
pub fn is_open(line: &[u8]) -> bool {
    matches!(statements(line), Err(UsageError::UnclosedQuote { .. }))
}

/// An iterator over the statements of a line. It ends after an error.
#[derive(Clone, Debug)]
pub struct Statements<'a> {
    rest: &'a [u8],
}

impl Iterator for Statements<'_> {
    type Item = Result<Statement, UsageError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.statement().inspect_err(|_| self.rest = &[]).transpose()
    }
}

impl<'a> Statements<'a> {
    /// Reads the next statement that has words.
    fn statement(&mut self) -> Result<Option<Statement>, UsageError> {
        let (mut words, mut commented) = (Vec::new(), false);
        while let Some((&byte, rest)) = self.rest.split_first() {
            match byte {
                b';' | b'\n' if !words.is_empty() => break,
                b'#' => {
                    commented = !words.is_empty();
                    self.take_until(|byte| byte == b'\n');
                }
                _ if ends_word(byte) => self.rest = rest,
                _ if words.len() == MAX_WORDS => return Err(UsageError::TooManyWords),
                _ => words.push(self.word()?),
            }
        }
        Ok((!words.is_empty()).then_some(Statement { words, commented }))
    }

    fn word(&mut self) -> Result<Word, UsageError> {
        let mut bytes = self.take_until(|byte| ends_word(byte) || byte == b'"' || byte == b'\'').to_vec();
        let [quote @ (b'"' | b'\''), rest @ ..] = self.rest else { return Ok(Word { bytes, quoted: false }) };
        let (text, rest) = resp::quoted(*quote, rest).ok_or(UsageError::UnclosedQuote { quote: char::from(*quote) })?;
        if rest.first().is_some_and(|next| !ends_word(*next)) {
            return Err(UsageError::TextAfterQuote { quote: char::from(*quote) });
        }
        bytes.extend(text);
        self.rest = rest;
        Ok(Word { bytes, quoted: true })
    }

    fn take_until(&mut self, is_end: impl Fn(u8) -> bool) -> &'a [u8] {
        let end = self.rest.iter().position(|byte| is_end(*byte)).unwrap_or(self.rest.len());
        self.rest.split_off(..end).unwrap_or_default()
    }
}

fn ends_word(byte: u8) -> bool {
    byte == b';' || byte.is_ascii_whitespace() || byte == VERTICAL_TAB
}

const VERTICAL_TAB: u8 = 0x0b;

#[cfg(test)]
mod tests;
