//! Splits a line into statements and words.
//!
//! Outside quotes, `;` and newlines separate statements, and `#` at the start of a word begins a
//! comment that runs to the end of the line. Words need not be UTF-8. Quotes work like this:
//!
//! - `"a\tb"`: double quotes support redis-cli's escapes, `\n \r \t \b \a \\ \"` and `\xHH`. Any
//!   other escape is an error. Outside double quotes, a backslash is an ordinary byte.
//! - `'a b'`: single quotes hold anything but a single quote, as in the shell.
//! - `a"b c"`: a double quote may open inside a word.
//! - `it's`: a single quote inside a word is an ordinary byte, except after the `=` of a flag, as
//!   in `--key='a b'`.
//! - `"a"b` is an error, because a closing quote must end the word.
//!
//! Text pasted from a web page also works: no-break spaces count as spaces, and a leading prompt is
//! skipped.
//!
//! [`statements`] checks the whole line first, so that a line with an unclosed quote runs nothing.
//! It then yields one statement at a time, which bounds its memory.

use std::borrow::Cow;
use std::ops::Range;

use super::error::UsageError;
use super::escape;

/// One word of a statement.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Word {
    /// The bytes, with escapes decoded.
    pub bytes: Vec<u8>,
    /// True if any part was quoted, other than the value of a flag (`--key="a b"`). A quoted word
    /// is never a flag.
    pub quoted: bool,
}

impl Word {
    /// Returns the word with the quotes that it needs to be typed again. A flag stays a flag.
    pub(crate) fn as_typed(&self) -> Cow<'_, str> {
        if self.quoted {
            // Without quotes, a prompt such as `kvsim>` would be skipped as a first word.
            if PROMPTS.contains(&self.bytes.as_slice()) {
                return escape::quoted(&self.bytes).into();
            }
            return escape::word(&self.bytes).into();
        }
        // Quote only the value of `--flag=value`, because a quoted word is never a flag.
        if self.bytes.starts_with(b"--")
            && let Some(equals) = self.bytes.iter().position(|byte| *byte == b'=')
            && let (flag, value) = self.bytes.split_at(equals + 1)
            && let Some(flag) = text_without_escapes(flag)
        {
            return format!("{flag}{}", escape::word(value)).into();
        }
        match text_without_escapes(&self.bytes) {
            Some(text) => text.into(),
            None => escape::word(&self.bytes).into(),
        }
    }
}

/// Returns `bytes` as text, or `None` if any of them must be escaped.
fn text_without_escapes(bytes: &[u8]) -> Option<&str> {
    match escape::printable(bytes) {
        Cow::Borrowed(unchanged) => Some(unchanged),
        Cow::Owned(_) => None,
    }
}

/// Returns the words [as typed](Word::as_typed), with spaces between them.
pub(crate) fn joined(words: &[Word]) -> String {
    let mut text = String::with_capacity(words.iter().map(|word| word.bytes.len() + 1).sum());
    for word in words {
        text.push_str(&word.as_typed());
        text.push(' ');
    }
    text.pop();
    text
}

/// The words up to a `;`, a newline or the end of the line. Never empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Statement {
    /// The words, beginning with the command's name.
    pub words: Vec<Word>,
    /// True if a comment ended the statement. If an argument is missing, the `#` may have been
    /// meant as one.
    pub commented: bool,
}

/// The maximum number of words per statement. This bounds memory: a one-byte word costs about fifty
/// bytes.
pub(crate) const MAX_WORDS: usize = 65_536;

/// The maximum line length in bytes: the largest value with every byte escaped as `\xHH`, plus its
/// command.
pub(crate) const MAX_LINE: usize = 4 * kvsim_core::types::MAX_VALUE_CAP + (64 << 10);

/// Returns the statements of `line`.
///
/// # Errors
/// Fails if the line is too long, or any of its statements is malformed. None of them should run
/// then.
pub fn statements(line: &[u8]) -> Result<Statements<'_>, UsageError> {
    if line.len() > MAX_LINE {
        return Err(UsageError::LineTooLong { max: MAX_LINE });
    }

    // The line is read twice. Keeping the statements of the first pass would take many times the
    // line's size.
    let statements = Statements { rest: line };
    // Skip the first pass if it cannot fail. Only quotes and too many words make a line malformed,
    // and each word takes at least one byte.
    let may_have_too_many_words = line.len() > MAX_WORDS;
    if may_have_too_many_words || line.contains(&b'"') || line.contains(&b'\'') {
        for statement in statements.clone() {
            statement?;
        }
    }
    Ok(statements)
}

/// Returns true if `line` ends inside quotes, so that a prompt should read another line.
pub fn is_open(line: &[u8]) -> bool {
    open_quote(line).is_some()
}

/// Returns the quote that is still open at the end of `line`.
pub(super) fn open_quote(line: &[u8]) -> Option<u8> {
    match statements(line) {
        Err(UsageError::UnclosedQuote { quote }) => u8::try_from(quote).ok(),
        _ => None,
    }
}

/// Returns the first word of each statement, with its position in `line`. The line may be
/// unfinished: the list ends where it is malformed.
pub fn first_words(line: &[u8]) -> Vec<(Range<usize>, Word)> {
    let mut words = Vec::new();
    let mut statements = Statements { rest: line };
    loop {
        statements.skip_to_statement();
        let start = line.len() - statements.rest.len();
        let mut ahead = statements.clone();
        match ahead.word() {
            Ok(word) if start < line.len() => {
                words.push((start..line.len() - ahead.rest.len(), word));
            }
            _ => return words,
        }
        statements.next();
    }
}

/// An iterator over the statements of a line. It ends after an error.
#[derive(Clone, Debug)]
pub struct Statements<'a> {
    rest: &'a [u8],
}

impl Iterator for Statements<'_> {
    type Item = Result<Statement, UsageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let statement = self.statement();
        if statement.is_err() {
            self.rest = &[];
        }
        statement.transpose()
    }
}

impl<'a> Statements<'a> {
    /// Reads the next statement that has words.
    fn statement(&mut self) -> Result<Option<Statement>, UsageError> {
        self.skip_to_statement();
        let mut words = Vec::new();
        let mut commented = false;
        while let Some(&byte) = self.rest.first() {
            if matches!(byte, b';' | b'\n') {
                break;
            }

            let separator = separator_length(self.rest);
            if separator > 0 {
                self.rest = &self.rest[separator..];
            } else if byte == b'#' {
                commented = true;
                self.skip_comment();
            } else if words.len() == MAX_WORDS {
                return Err(UsageError::TooManyWords { max: MAX_WORDS });
            } else {
                words.push(self.word()?);
            }
        }

        if words.is_empty() {
            return Ok(None);
        }
        Ok(Some(Statement { words, commented }))
    }

    /// Skips the separators, comments and prompts before a statement, so that none is empty.
    fn skip_to_statement(&mut self) {
        loop {
            let separator = separator_length(self.rest);
            if separator > 0 {
                self.rest = &self.rest[separator..];
            } else if self.rest.starts_with(b"#") {
                self.skip_comment();
            } else if let Some(rest) = PROMPTS.iter().find_map(|text| self.rest.strip_prefix(*text))
                && ends_word(rest)
            {
                self.rest = rest;
            } else {
                return;
            }
        }
    }

    fn skip_comment(&mut self) {
        self.take_until(|rest| rest.starts_with(b"\n"));
    }

    /// Reads one word: an unquoted part, a quoted part, or the first followed by the second.
    fn word(&mut self) -> Result<Word, UsageError> {
        let mut bytes = self.unquoted_text();
        let Some(&quote @ (b'"' | b'\'')) = self.rest.first() else {
            return Ok(Word { bytes, quoted: false });
        };
        let quoted = !is_flag_prefix(&bytes);
        bytes.extend(self.quoted_text(quote)?);
        Ok(Word { bytes, quoted })
    }

    /// Reads up to the end of the word, or to an opening quote.
    fn unquoted_text(&mut self) -> Vec<u8> {
        let mut text =
            self.take_until(|rest| ends_word(rest) || matches!(rest, [b'"' | b'\'', ..])).to_vec();

        // In a word like `it's`, this single quote and all later ones are ordinary bytes.
        let is_apostrophe =
            self.rest.starts_with(b"'") && !text.is_empty() && !is_flag_prefix(&text);
        if is_apostrophe {
            text.extend(self.take_until(|rest| ends_word(rest) || rest.starts_with(b"\"")));
        }
        text
    }

    /// Reads from an opening `quote` to the closing one, which must end the word. Returns the text
    /// between them. Only double quotes have escapes.
    fn quoted_text(&mut self, quote: u8) -> Result<Vec<u8>, UsageError> {
        let inner = &self.rest[1..];
        let unclosed = || UsageError::UnclosedQuote { quote: char::from(quote) };
        let (text, rest) = if quote == b'"' {
            let (text, rest) = escape::unquote(quote, inner).ok_or_else(unclosed)?;
            let closing_quote = inner.len() - rest.len() - 1;
            check_escapes(&inner[..closing_quote])?;
            (text, rest)
        } else {
            let end = inner.iter().position(|byte| *byte == quote).ok_or_else(unclosed)?;
            (inner[..end].to_vec(), &inner[end + 1..])
        };

        if !ends_word(rest) {
            return Err(UsageError::TextAfterQuote { quote: char::from(quote) });
        }
        self.rest = rest;
        Ok(text)
    }

    /// Takes bytes until `is_end` is true for the remaining ones, or none remain. `is_end` must be
    /// false in front of a [plain](is_plain) byte, because those are taken without calling it.
    fn take_until(&mut self, is_end: impl Fn(&[u8]) -> bool) -> &'a [u8] {
        // Fast path: take plain bytes a chunk at a time.
        let plain_chunks = self.rest.chunks(32).take_while(|chunk| are_plain(chunk));
        let mut end: usize = plain_chunks.map(<[u8]>::len).sum();

        while end < self.rest.len() && (is_plain(self.rest[end]) || !is_end(&self.rest[end..])) {
            end += 1;
        }
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }
}

/// Returns true if `byte` can neither end a word or a comment nor open a quote. White space and
/// both quotes come before `(` in ASCII, and the bytes of a no-break space come after `~`.
#[inline]
fn is_plain(byte: u8) -> bool {
    (b'('..=b'~').contains(&byte) & (byte != b';')
}

/// Returns true if all bytes are plain. Unlike `all`, the branch-free `fold` can be vectorised.
#[inline]
fn are_plain(chunk: &[u8]) -> bool {
    chunk.iter().fold(true, |all, byte| all & is_plain(*byte))
}

/// Returns true if `text` has the form `--flag=`.
fn is_flag_prefix(text: &[u8]) -> bool {
    text.starts_with(b"--") && text.ends_with(b"=")
}

/// Returns true if a word ends in front of `rest`.
fn ends_word(rest: &[u8]) -> bool {
    rest.is_empty() || separator_length(rest) > 0
}

/// Rejects unknown escapes. Redis drops the backslash instead, which corrupts `"C:\data"`.
fn check_escapes(mut text: &[u8]) -> Result<(), UsageError> {
    while let Some(at) = text.iter().position(|byte| *byte == b'\\') {
        text = match &text[at + 1..] {
            [b'n' | b'r' | b't' | b'b' | b'a' | b'\\' | b'"', rest @ ..] => rest,
            [b'x', high, low, rest @ ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                rest
            }
            unknown => {
                let letter = escape::abbreviated(unknown).chars().take(1).collect::<String>();
                return Err(UsageError::UnknownEscape { typed: format!("\\{letter}") });
            }
        };
    }
    Ok(())
}

/// Returns the length of the `;` or the space that `text` begins with, or 0.
fn separator_length(text: &[u8]) -> usize {
    match text {
        [byte, ..] if *byte == b';' || byte.is_ascii_whitespace() || *byte == VERTICAL_TAB => 1,
        _ if text.starts_with(NO_BREAK_SPACE) => NO_BREAK_SPACE.len(),
        _ => 0,
    }
}

const PROMPTS: [&[u8]; 3] = [b">", b"kvsim>", b"lesson>"];
const NO_BREAK_SPACE: &[u8] = "\u{a0}".as_bytes();
const VERTICAL_TAB: u8 = 0x0b;

#[cfg(test)]
mod tests;
