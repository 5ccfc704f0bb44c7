//! Reads text as editors, spreadsheets and PowerShell save it. Every reader of a user's file goes
//! through here, so that all of them take the same encodings and line ends.
//!
//! No encoding is guessed. A byte order mark names one, and a file without a mark is UTF-8.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::iter;

use encoding_rs::Encoding;
use encoding_rs_rw::DecodingReader;

use super::split::{self, MAX_LINE};

/// Returns the text of `reader` in UTF-8, without its byte order mark. Without a mark, the bytes
/// pass unchecked, because kvsim's native format may hold any.
pub(crate) fn decoded<'a>(mut reader: impl BufRead + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let Some((encoding, mark_length)) = Encoding::for_bom(reader.fill_buf()?) else {
        return Ok(Box::new(reader));
    };
    reader.consume(mark_length);
    // This reader fails on malformed text, where that of `encoding_rs_io` would replace it.
    let decoder = encoding.new_decoder_without_bom_handling();
    Ok(Box::new(BufReader::new(DecodingReader::new(reader, decoder))))
}

/// Returns true if a file that began with `bytes` would be [decoded].
pub(super) fn has_mark(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some()
}

/// Returns `line` as text. The error continues a sentence such as "line 3", as in [`on_line`].
pub(super) fn text(line: &[u8]) -> io::Result<&str> {
    match str::from_utf8(line) {
        Err(_) => Err(not_text("is not UTF-8")),
        Ok(text) if text.contains('\0') => Err(not_text("holds a NUL byte")),
        Ok(text) => Ok(text),
    }
}

fn not_text(what: &'static str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}

/// Adds the `number` of the line to an error about its text. Returns other errors unchanged.
pub(crate) fn on_line(number: u64, error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::InvalidData => io::Error::new(error.kind(), format!("line {number} {error}")),
        _ => error,
    }
}

/// Appends to `line` the bytes up to the next LF, CRLF or CR, and that line end. It stops early if
/// `line` has grown to `limit` bytes. Returns false at the end of the input.
pub(crate) fn read_line(
    reader: &mut impl BufRead,
    limit: usize,
    line: &mut Vec<u8>,
) -> io::Result<bool> {
    let start = line.len();
    while line.len() < limit {
        let buffer = fill(reader)?;
        let buffer = &buffer[..buffer.len().min(limit - line.len())];
        let end = memchr::memchr2(b'\n', b'\r', buffer);
        let count = end.map_or(buffer.len(), |at| at + 1);
        line.extend_from_slice(&buffer[..count]);
        reader.consume(count);
        if end.is_some() || count == 0 {
            break;
        }
    }

    if line[start..].ends_with(b"\r") && fill(reader)?.starts_with(b"\n") {
        line.push(b'\n');
        reader.consume(1);
    }
    Ok(line.len() > start)
}

fn fill(reader: &mut impl BufRead) -> io::Result<&[u8]> {
    reader.fill_buf().map_err(|error| match error.kind() {
        ErrorKind::InvalidData => not_text("is not in the encoding of the byte order mark"),
        _ => error,
    })
}

/// Returns `line` without its LF, CRLF or CR.
pub(super) fn without_line_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Returns the lines of a script, as [`script_line`] reads them.
pub(crate) fn script_lines(mut reader: impl BufRead) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    iter::from_fn(move || script_line(&mut reader).transpose())
}

/// Reads a line of a script, without its line end. Returns `None` at the end of the input.
///
/// A line that is too long is cut one byte after the limit, so the parser refuses it.
pub(crate) fn script_line(reader: &mut impl BufRead) -> io::Result<Option<Vec<u8>>> {
    let limit = MAX_LINE + 1;
    let mut line = Vec::new();
    if !read_line(reader, limit, &mut line)? {
        return Ok(None);
    }

    // A CR inside quotes is data. Only the newest part is searched for quotes, behind the one that
    // was open before it, or a value with many CRs would take quadratic time.
    let mut open_quote = None;
    let mut searched = 0;
    while line.ends_with(b"\r") {
        open_quote = split::open_quote(&[open_quote.as_slice(), &line[searched..]].concat());
        searched = line.len();
        if open_quote.is_none() || !read_line(reader, limit, &mut line)? {
            break;
        }
    }

    line.truncate(without_line_end(&line).len());
    if line.len() < limit {
        text(&line)?;
        return Ok(Some(line));
    }
    // The rest of the line must not run as a command of its own.
    let skipped = reader.take(MAX_SKIPPED as u64).skip_until(b'\n')?;
    // A device such as /dev/zero never ends its line.
    if skipped == MAX_SKIPPED {
        return Err(io::Error::other("a line is too long"));
    }
    Ok(Some(line))
}

/// The most bytes that are skipped after [`MAX_LINE`]. A longer line aborts the script.
const MAX_SKIPPED: usize = 4 * MAX_LINE;

#[cfg(test)]
mod tests;
