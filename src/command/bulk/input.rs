//! Line-by-line input for `load`, and the types shared by all format readers.

use std::io::{self, BufRead, Read};
use std::mem;
use std::path::Path;

use kvsim_core::types::Duration;

use crate::command::files::{self, BYTE_ORDER_MARK, InputFile, OpenFn, UTF_16_MARKS};
use crate::command::response::LoadReport;

/// Reads the records of one file format from an [`Input`]. A record may span several lines.
pub trait Records {
    /// Returns the next record with the line on which it begins, or `None` at the end of the file.
    fn next(&mut self) -> Result<Option<(u64, Pair)>, FileProblem>;

    /// Returns the input, which knows how much of the file has been read.
    fn input(&self) -> &Input;

    /// Adds notes on how the file was parsed.
    fn describe(&self, report: &mut LoadReport);
}

/// A key, its value and its remaining TTL.
pub struct Pair {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub ttl: Option<Duration>,
}

/// A problem with a file, and its remedy.
#[derive(PartialEq, Eq, Debug)]
pub struct FileProblem {
    pub problem: String,
    pub remedy: &'static str,
}

/// A file or standard input. Holds one line in memory at a time.
pub struct Input {
    reader: Box<dyn BufRead>,
    /// The maximum length of a line, in bytes.
    pub max_line: usize,
    /// The current line, with its line end.
    pub line: Vec<u8>,
    /// The number of the current line, from 1.
    pub line_number: u64,
    pub bytes_read: u64,
    /// The size of the file, or 0 if that is unknown.
    pub size: u64,
}

impl Input {
    pub fn open(
        path: &Path,
        open_input: OpenFn<'_>,
        max_line: usize,
    ) -> Result<Input, FileProblem> {
        let InputFile { reader, size } = open_input(path).map_err(|error| unreadable(&error))?;
        Ok(Input { reader, max_line, line: Vec::new(), line_number: 0, bytes_read: 0, size })
    }

    /// Reads the next line. Returns false at the end of the file.
    pub fn advance(&mut self) -> Result<bool, FileProblem> {
        self.line.clear();
        // Without a limit, a file without line ends would be read into memory whole.
        let mut limited = self.reader.by_ref().take(self.max_line as u64 + 1);
        let read = limited.read_until(b'\n', &mut self.line).map_err(|error| unreadable(&error))?;
        if read == 0 {
            return Ok(false);
        }
        self.bytes_read += self.line.len() as u64;
        self.line_number += 1;

        if self.line_number == 1 && self.line.starts_with(ZIP_MARK) {
            let problem = "the file is a ZIP archive (such as .xlsx)".to_owned();
            return Err(FileProblem { problem, remedy: "save it as CSV and load it again" });
        }
        if self.line_number == 1 && is_utf_16(&self.line) {
            let problem = "the file is UTF-16".to_owned();
            return Err(FileProblem { problem, remedy: SAVE_AS_UTF_8 });
        }
        if self.line.len() > self.max_line {
            return Err(bad_line(self.line_number, TOO_LONG));
        }
        Ok(true)
    }

    /// Returns the current line, without the file's byte order mark.
    pub fn text(&self) -> &[u8] {
        match self.line.strip_prefix(BYTE_ORDER_MARK) {
            Some(rest) if self.line_number == 1 => rest,
            _ => &self.line,
        }
    }

    /// Returns true if the current line has only a line end. The CSV parser skips such lines.
    pub fn is_blank(&self) -> bool {
        self.text().iter().all(|byte| matches!(byte, b'\r' | b'\n'))
    }

    /// Returns to the start of the file, given all the `bytes` that have been read. A pipe cannot
    /// seek.
    pub fn rewind(&mut self, bytes: Vec<u8>) {
        let rest = mem::replace(&mut self.reader, Box::new(io::empty()));
        self.reader = Box::new(io::Cursor::new(bytes).chain(rest));
        self.line.clear();
        self.line_number = 0;
        self.bytes_read = 0;
    }
}

pub fn bad_line(number: u64, what: &str) -> FileProblem {
    let problem = format!("line {number} {what}");
    FileProblem { problem, remedy: "fix the line and load the file again" }
}

fn unreadable(error: &io::Error) -> FileProblem {
    FileProblem { problem: error.to_string(), remedy: files::read_hint(error) }
}

/// Returns true if a file's first line has the byte order mark of UTF-16, or a zero as every other
/// byte.
pub fn is_utf_16(line: &[u8]) -> bool {
    if UTF_16_MARKS.iter().any(|mark| line.starts_with(mark)) {
        return true;
    }

    // UTF-16 pairs each ASCII character with a zero. The shortest record is a one-letter key and a
    // tab, of two bytes each, and the byte `\n` at which the line was cut.
    let has_zeros_from = |start: usize| line.iter().skip(start).step_by(2).all(|byte| *byte == 0);
    line.len() >= 5 && (has_zeros_from(0) || has_zeros_from(1))
}

/// The first bytes of a ZIP archive.
pub const ZIP_MARK: &[u8] = b"PK\x03\x04";
pub const TOO_LONG: &str = "is too long for a key and a value";
pub const SAVE_AS_UTF_8: &str = "save it as UTF-8 and load it again";
