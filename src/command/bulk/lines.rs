//! kvsim's native format: one `key<TAB>value` per line. It supports binary data and TTLs.
//!
//! On such a *plain* line, the value is everything after the first tab, byte for byte. A line ends
//! with `\n`.
//!
//! A key with a tab or a line end, or a value with a line end, does not fit on a plain line. It is
//! written as `<TAB>"key"<TAB>"value"`, quoted as at the prompt. No plain line begins with a tab,
//! because no key is empty.
//!
//! A key with a TTL is quoted too, and followed by its remaining TTL: `<TAB>ttl=90s`. A plain line
//! cannot carry a TTL, because any extra column belongs to the value.
//!
//! Windows spreadsheets write a byte order mark and `\r\n` line endings. If the first line has
//! these, `load` strips them and prints a note. UTF-16, archives and lone `\r` line endings are
//! rejected. `dump` quotes any line that could be mistaken for one of these cases. A file that
//! starts with the `EXACT` line is loaded verbatim; that line has no tab, so it cannot be mistaken
//! for a record.

use kvsim_core::types::{Duration, Key};

use super::input::{FileProblem, Input, Pair, Records, TOO_LONG, ZIP_MARK, bad_line, is_utf_16};
use crate::command::files::BYTE_ORDER_MARK;
use crate::command::numbers::{counted, duration_literal};
use crate::command::response::LoadReport;
use crate::command::{escape, units};

/// The first line of a file in which a carriage return or a byte order mark is data.
pub const EXACT: &[u8] = b"# kvsim: every byte counts\n";
/// The text in front of a TTL.
const TTL_FIELD: &str = "\tttl=";
/// The length of the longest TTL that `dump` writes: 100 years in microseconds, with the unit.
const MAX_TTL_LEN: usize = 18;
pub const LONE_RETURN_REMEDY: &str = "save the file with LF line endings, or keep the CR as data \
                                      by making `# kvsim: every byte counts` the first line";

pub struct LineReader {
    input: Input,
    max_value: usize,
    quirks: Quirks,
}

/// The unusual features that the file has shown so far. They affect parsing, hints and notes.
#[derive(Default)]
struct Quirks {
    dialect: Dialect,
    /// The number of plain lines whose value ends in a carriage return.
    kept_returns: u64,
    /// The number of plain lines with a cell in double quotes.
    quoted_cells: u64,
    /// True if the first line is the header of `dump --as tsv`.
    has_header: bool,
}

/// How the file is read, which its first line decides.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Dialect {
    #[default]
    Ordinary,
    /// The first line is [`EXACT`].
    Exact,
    /// The first line ends in CRLF, which is then stripped from every line.
    Crlf,
    /// The first line begins with a byte order mark, and does not end in CRLF.
    ByteOrderMark,
}

impl LineReader {
    pub fn new(input: Input, max_value: usize) -> LineReader {
        LineReader { input, max_value, quirks: Quirks::default() }
    }
}

impl Records for LineReader {
    fn next(&mut self) -> Result<Option<(u64, Pair)>, FileProblem> {
        if !self.input.advance()? {
            return Ok(None);
        }
        let number = self.input.line_number;
        let quirks = &mut self.quirks;
        let mut text = self.input.line.as_slice();

        // The first line decides how the whole file is read.
        if number == 1 {
            if text == EXACT {
                quirks.dialect = Dialect::Exact;
                return self.next();
            }
            if text.ends_with(b"\r\n") {
                quirks.dialect = Dialect::Crlf;
            } else if text.starts_with(BYTE_ORDER_MARK) {
                quirks.dialect = Dialect::ByteOrderMark;
            }
            quirks.has_header = text == b"key\tvalue\n";
            text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
        }

        // Check the line end. Unless the file uses CRLF, a CR before the LF belongs to the value.
        if quirks.dialect != Dialect::Exact && has_lone_return(text) {
            let problem =
                format!("line {number} ends in a carriage return (CR) without a line feed");
            return Err(FileProblem { problem, remedy: LONE_RETURN_REMEDY });
        }
        if quirks.dialect == Dialect::Crlf {
            text = text.strip_suffix(b"\r\n").unwrap_or(text);
        }

        // A plain line is stored verbatim, even with a final CR or with quotes. Count such lines,
        // so that the report can warn about them.
        let is_plain = !text.starts_with(b"\t");
        if is_plain && quirks.dialect != Dialect::Exact {
            if text.ends_with(b"\r\n") || text.ends_with(b"\r") {
                quirks.kept_returns += 1;
            }
            if text.split(|byte| *byte == b'\t').any(|cell| cell.starts_with(b"\"")) {
                quirks.quoted_cells += 1;
            }
        }

        match parse_line(text, self.max_value) {
            Ok(pair) => Ok(Some((number, pair))),
            Err(what) => {
                let mut problem = bad_line(number, what);
                if let Some(remedy) = other_format_hint(number, text, quirks) {
                    problem.remedy = remedy;
                }
                Err(problem)
            }
        }
    }

    fn input(&self) -> &Input {
        &self.input
    }

    fn describe(&self, report: &mut LoadReport) {
        report.is_cleaned = matches!(self.quirks.dialect, Dialect::Crlf | Dialect::ByteOrderMark);
        report.kept_returns = self.quirks.kept_returns;
        if self.quirks.has_header {
            report
                .notes
                .push("line 1 was stored as a key (if it is a header, add `--as tsv`)".to_owned());
        }
        if self.quirks.quoted_cells > 0 {
            let lines = counted(self.quirks.quoted_cells, "line");
            report.notes.push(format!(
                "kept the quotes in {lines} (if a spreadsheet wrote them, add `--as tsv`)"
            ));
        }
    }
}

/// Returns a hint if an invalid line suggests that the file has another format.
fn other_format_hint(number: u64, line: &[u8], quirks: &Quirks) -> Option<&'static str> {
    if number == 1 && line.starts_with(b"{") {
        Some("if the file is JSON Lines, add `--as jsonl`")
    } else if number == 1 && line.starts_with(b"[") {
        Some("convert a JSON array to JSON Lines with `jq -c '.[]'`")
    } else if number == 1 && line.iter().any(|byte| b",;|".contains(byte)) {
        Some("if the file is CSV, add `--as csv`")
    } else if quirks.quoted_cells > 0 {
        Some("if a spreadsheet wrote the file, add `--as tsv`")
    } else {
        None
    }
}

/// Returns the maximum line length: every byte escaped as `\xHH`, plus a TTL, a byte order mark and
/// CRLF.
pub(super) const fn max_line(max_value: usize) -> usize {
    BYTE_ORDER_MARK.len()
        + 4 * (Key::MAX_LEN + max_value)
        + "\t\"\"\t\"\"\r\n".len()
        + TTL_FIELD.len()
        + MAX_TTL_LEN
}

/// Returns the key and the value of a line, or what is wrong with the line.
pub fn parse_line(line: &[u8], max_value: usize) -> Result<Pair, &'static str> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    if let Some((key, rest)) = quoted_field(line)
        && let Some((value, rest)) = quoted_field(rest)
    {
        return Ok(Pair { key, value, ttl: parse_ttl(rest)? });
    }

    // The line is not quoted, so split it at its first tab.
    if line.is_empty() {
        return Err("is empty");
    }
    if line.len() > Key::MAX_LEN + 1 + max_value {
        return Err(TOO_LONG);
    }
    let Some(tab) = line.iter().position(|byte| *byte == b'\t') else {
        return Err("has no tab between key and value");
    };
    Ok(Pair { key: line[..tab].to_vec(), value: line[tab + 1..].to_vec(), ttl: None })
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
    let has_line_end = key.iter().chain(value).any(|byte| matches!(byte, b'\n' | b'\r'));
    // At the start of a file, `load` would strip these bytes or reject the file.
    let looks_like_other_format =
        plain.starts_with(BYTE_ORDER_MARK) || plain.starts_with(ZIP_MARK) || is_utf_16(&plain);
    if ttl.is_none() && !key.contains(&b'\t') && !has_line_end && !looks_like_other_format {
        return plain;
    }

    // A real engine may have a longer TTL than `load` takes.
    let ttl = match ttl {
        Some(ttl) => TTL_FIELD.to_owned() + &duration_literal(ttl.min(units::MAX_DURATION)),
        None => String::new(),
    };
    format!("\t{}\t{}{ttl}\n", escape::quoted(key), escape::quoted(value)).into_bytes()
}

/// Returns true if the file seems to end its lines with CR alone. Such a file arrives as a single
/// `line`, which ends in a CR, or has a CR and then the next record's tab: `a\t1\rb\t2`.
fn has_lone_return(line: &[u8]) -> bool {
    line.ends_with(b"\r")
        || line.iter().skip_while(|byte| **byte != b'\r').any(|byte| *byte == b'\t')
}
