//! kvsim's native format: one `key<TAB>value` per line. It supports binary data and TTLs.
//!
//! On such a *plain* line, the value is everything after the first tab, byte for byte.
//!
//! A key with a tab, a key or a value with a line end, and bytes that are not text do not fit on a
//! plain line. They are written as `<TAB>"key"<TAB>"value"`, quoted as at the prompt. No plain line
//! begins with a tab, because no key is empty.
//!
//! A key with a TTL is quoted too, and followed by its remaining TTL: `<TAB>ttl=90s`. A plain line
//! cannot carry a TTL, because any extra column belongs to the value.
//!
//! `load` still takes any bytes on a plain line, because older dumps have them there. In a file
//! that starts with the `EXACT` line, a carriage return is data too. That line has no tab, so it
//! cannot be mistaken for a record.

use kvsim_core::types::{Duration, Key};

use super::escapes::Escapes;
use super::input::{FileProblem, Input, Pair, ParsedPair, Row, Rows, bad_line, packing};
use super::json_lines::ARRAY_REMEDY;
use crate::command::numbers::{counted, duration_literal};
use crate::command::{decoding, escape, units};

/// The first line of a file in which only LF ends a line.
pub const EXACT: &[u8] = b"# kvsim: every byte counts\n";
/// The text in front of a TTL.
const TTL_FIELD: &str = "\tttl=";
/// The length of the longest TTL that `dump` writes: 100 years in microseconds, with the unit.
const MAX_TTL_LEN: usize = 18;
pub const LONE_RETURN_REMEDY: &str = "a carriage return has ended the line before it; to keep that \
                                      as data, make `# kvsim: every byte counts` the first line";

pub struct LineReader {
    input: Input,
    /// The number of lines so far that are not empty.
    records: u64,
    quirks: Quirks,
}

/// The signs so far that the file is not what the user meant. They affect hints and notes.
#[derive(Default)]
struct Quirks {
    /// The number of plain lines with a cell in double quotes.
    quoted_cells: u64,
    /// The number of plain lines with more than two cells.
    wide_lines: u64,
    /// The number of lines that are not text.
    binary_lines: u64,
    first_binary_line: Option<u64>,
    /// The line of the first record, if it looks like the header of a table.
    header_line: Option<u64>,
    /// The plain lines with backslash escapes.
    escapes: Escapes,
}

impl LineReader {
    pub fn new(input: Input) -> LineReader {
        LineReader { input, records: 0, quirks: Quirks::default() }
    }
}

impl Rows for LineReader {
    fn next(&mut self) -> Result<Option<Row<'_>>, FileProblem> {
        let follows_return = self.input.line.ends_with(b"\r");
        if !self.input.advance()? {
            return Ok(None);
        }
        let Input { line, line_number: number, keeps_returns, .. } = &mut self.input;
        if *number == 1 && line == EXACT {
            *keeps_returns = true;
            return Ok(Some(Row::Skipped));
        }
        let text = if *keeps_returns {
            line.strip_suffix(b"\n").unwrap_or(line)
        } else {
            decoding::without_line_end(line)
        };
        if text.is_empty() {
            return Ok(Some(Row::Skipped));
        }

        self.records += 1;
        let is_first = self.records == 1;
        if !*keeps_returns {
            self.quirks.note(*number, text, is_first);
        }
        let row = parse_line(*number, text).map_err(|what| {
            let mut problem = bad_line(*number, what);
            if let Some(remedy) = other_format_hint(is_first, text, &self.quirks) {
                problem.remedy = remedy;
            } else if follows_return {
                problem.remedy = LONE_RETURN_REMEDY;
            }
            problem
        });
        Ok(Some(row.into()))
    }

    fn input(&self) -> &Input {
        &self.input
    }

    fn notes(&self) -> Vec<String> {
        let Quirks {
            quoted_cells, wide_lines, binary_lines, first_binary_line, header_line, ..
        } = self.quirks;
        let mut notes = Vec::new();
        if let Some(line) = header_line {
            notes.push(format!(
                "line {line} was stored as a key (if it is a header, delete it and add `--as tsv`)"
            ));
        }
        if quoted_cells > 0 {
            let lines = counted(quoted_cells, "line");
            notes.push(format!(
                "kept the quotes in {lines} (if a spreadsheet wrote them, delete these keys and \
                 add `--as tsv`)"
            ));
        } else if wide_lines > 0 {
            let lines = counted(wide_lines, "line");
            notes.push(format!(
                "kept the further tabs of {lines} in the value (if the file is a table, delete \
                 these keys and add `--as tsv`)"
            ));
        }
        notes.extend(self.quirks.escapes.note());
        if let Some(first) = first_binary_line {
            let lines = counted(binary_lines, "line");
            notes.push(format!(
                "stored {lines} as raw bytes, from line {first} on, so typed text will not match \
                 (if the file is text, save it as UTF-8 and load it again)"
            ));
        }
        notes
    }
}

impl Quirks {
    fn note(&mut self, number: u64, line: &[u8], is_first: bool) {
        if is_first
            && [b"key\tvalue", b"value\tkey"].iter().any(|it| line.eq_ignore_ascii_case(*it))
        {
            self.header_line = Some(number);
        }
        let is_plain = !line.starts_with(b"\t");
        let begins_cell = |at: usize| at == 0 || line[at - 1] == b'\t';
        if is_plain && memchr::memchr_iter(b'"', line).any(begins_cell) {
            self.quoted_cells += 1;
        }
        if is_plain && memchr::memchr_iter(b'\t', line).nth(1).is_some() {
            self.wide_lines += 1;
        }
        if is_plain {
            self.escapes.scan(number, line);
        }
        if decoding::text(line).is_err() {
            self.binary_lines += 1;
            self.first_binary_line.get_or_insert(number);
        }
    }
}

/// Returns a hint if an invalid line suggests that the file has another format.
fn other_format_hint(is_first: bool, line: &[u8], quirks: &Quirks) -> Option<&'static str> {
    if is_first && line.starts_with(b"{") {
        Some("if the file is JSON Lines, add `--as jsonl`")
    } else if is_first && line.starts_with(b"[") {
        Some(ARRAY_REMEDY)
    } else if is_first && line.iter().any(|byte| b",;|".contains(byte)) {
        Some("if the file is CSV, add `--as csv`")
    } else if quirks.binary_lines > 0 {
        Some("if the file is text, save it as UTF-8")
    } else if quirks.quoted_cells > 0 {
        Some("if a spreadsheet wrote the file, add `--as tsv`")
    } else {
        None
    }
}

/// Returns the maximum line length: every byte escaped as `\xHH`, plus a TTL and CRLF.
pub(super) const fn max_line(max_value: usize) -> usize {
    4 * (Key::MAX_LEN + max_value) + "\t\"\"\t\"\"\r\n".len() + TTL_FIELD.len() + MAX_TTL_LEN
}

/// Returns the key and the value in the `text` of a line, or what is wrong with it.
pub fn parse_line(line: u64, text: &[u8]) -> Result<ParsedPair<'_>, &'static str> {
    if let Some((key, rest)) = quoted_field(text)
        && let Some((value, rest)) = quoted_field(rest)
    {
        return Ok(Pair { line, key: key.into(), value: value.into(), ttl: parse_ttl(rest)? });
    }

    // The line is not quoted, so split it at its first tab.
    let Some(tab) = memchr::memchr(b'\t', text) else {
        return Err("has no tab between key and value");
    };
    Ok(Pair { line, key: text[..tab].into(), value: text[tab + 1..].into(), ttl: None })
}

/// Returns the first field of a line in the quoted form, and the bytes after it. Returns `None` for
/// any other line.
fn quoted_field(line: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    escape::unquote(b'"', line.strip_prefix(b"\t\"")?)
}

/// Returns the TTL in the text after a quoted value, if it has one.
fn parse_ttl(rest: &[u8]) -> Result<Option<Duration>, &'static str> {
    let rest = rest.trim_ascii_end();
    if rest.is_empty() {
        return Ok(None);
    }

    if let Ok(text) = str::from_utf8(rest)
        && let Some(literal) = text.strip_prefix(TTL_FIELD)
        && let Some(ttl) = units::duration(literal)
        && ttl > Duration::ZERO
    {
        return Ok(Some(ttl));
    }
    Err("ends in text that is not a TTL above zero (such as `ttl=90s`)")
}

/// Returns the line for a key and its value. It is quoted only if `load` could misread the plain
/// form.
pub fn format_line(key: &[u8], value: &[u8], ttl: Option<Duration>) -> Vec<u8> {
    let plain = [key, b"\t", value, b"\n"].concat();
    let has_line_end = memchr::memchr2(b'\n', b'\r', &plain[..plain.len() - 1]).is_some();
    // At the start of a file, `load` would strip a byte order mark, and refuse an archive.
    let is_text =
        decoding::text(&plain).is_ok() && !decoding::has_mark(&plain) && packing(&plain).is_none();
    if ttl.is_none() && !key.contains(&b'\t') && !has_line_end && is_text {
        return plain;
    }

    // A real engine may have a longer TTL than `load` takes.
    let ttl = match ttl {
        Some(ttl) => TTL_FIELD.to_owned() + &duration_literal(ttl.min(units::MAX_DURATION)),
        None => String::new(),
    };
    format!("\t{}\t{}{ttl}\n", escape::quoted(key), escape::quoted(value)).into_bytes()
}
