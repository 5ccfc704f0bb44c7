//! Line-by-line input for `load`, and the types shared by all format readers.

use std::borrow::Cow;
use std::io::{self, BufRead, Read};
use std::mem;
use std::path::Path;

use kvsim_core::types::Duration;

use crate::command::decoding;
use crate::command::files::{self, InputFile};

/// Reads the rows of one file format from an [`Input`]. A row may span several lines.
pub trait Rows {
    /// Returns the next row, or `None` at the end of the file. After an error, the rest of the file
    /// cannot be read.
    fn next(&mut self) -> Result<Option<Row<'_>>, FileProblem>;

    /// Returns the input, which knows how much of the file has been read.
    fn input(&self) -> &Input;

    /// Returns notes on how the file was parsed.
    fn notes(&self) -> Vec<String>;
}

pub enum Row<'a> {
    Pair(ParsedPair<'a>),
    /// An empty row, or the header. It is returned so that Ctrl-C can stop endless empty lines.
    Skipped,
    /// A row that cannot be loaded. The next one can still be read.
    Bad(FileProblem),
}

impl<'a> From<Result<ParsedPair<'a>, FileProblem>> for Row<'a> {
    fn from(parsed: Result<ParsedPair<'a>, FileProblem>) -> Row<'a> {
        parsed.map_or_else(Row::Bad, Row::Pair)
    }
}

/// A key, its value and its remaining TTL.
pub struct Pair<Bytes = Vec<u8>> {
    /// The line on which its row begins.
    pub line: u64,
    pub key: Bytes,
    pub value: Bytes,
    pub ttl: Option<Duration>,
}

/// A pair that borrows from the text of its row, unless that had to be decoded.
pub type ParsedPair<'a> = Pair<Cow<'a, [u8]>>;

/// A problem with a file, and its remedy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileProblem {
    pub problem: String,
    pub remedy: &'static str,
}

impl From<io::Error> for FileProblem {
    fn from(error: io::Error) -> FileProblem {
        FileProblem { problem: error.to_string(), remedy: files::read_hint(&error) }
    }
}

/// A file or standard input. Holds one line in memory at a time.
pub struct Input {
    reader: Box<dyn BufRead>,
    /// The maximum length of a line, in bytes.
    pub max_line: usize,
    /// True if only LF ends a line, and a CR is data.
    pub keeps_returns: bool,
    /// The current line, with its line end.
    pub line: Vec<u8>,
    /// The number of the current line, from 1.
    pub line_number: u64,
    /// The size of the lines so far, once decoded.
    pub bytes_read: u64,
    /// The size of the file, or 0 if that is unknown.
    pub size: u64,
}

impl Input {
    pub fn open(path: &Path, max_line: usize) -> Result<Input, FileProblem> {
        let InputFile { reader, size } = files::open_input(path)?;
        check_size(size)?;
        Ok(Input {
            reader: decoding::decoded(reader)?,
            max_line,
            keeps_returns: false,
            line: Vec::new(),
            line_number: 0,
            bytes_read: 0,
            size,
        })
    }

    /// Reads the next line. Returns false at the end of the file.
    pub fn advance(&mut self) -> Result<bool, FileProblem> {
        self.line.clear();
        let number = self.line_number + 1;
        // Without a limit, a file without line ends would be read into memory whole.
        while decoding::read_line(&mut self.reader, self.max_line + 1, &mut self.line)
            .map_err(|error| decoding::on_line(number, error))?
        {
            if !(self.keeps_returns && self.line.ends_with(b"\r")) {
                break;
            }
        }
        if self.line.is_empty() {
            return Ok(false);
        }
        self.bytes_read += self.line.len() as u64;
        self.line_number = number;
        check_size(self.bytes_read)?;

        if number == 1
            && let Some(problem) = packing(&self.line)
        {
            return Err(problem);
        }
        if self.line.len() > self.max_line {
            return Err(too_long(number));
        }
        Ok(true)
    }

    /// Returns the current line as text.
    pub fn text(&self) -> Result<&str, FileProblem> {
        Ok(decoding::text(&self.line)
            .map_err(|error| decoding::on_line(self.line_number, error))?)
    }

    /// Returns true if the current line has only white space.
    pub fn is_blank(&self) -> bool {
        self.line.trim_ascii().is_empty()
    }

    /// Takes back the last `lines`, whose text is in `bytes`. A pipe cannot seek.
    pub fn unread(&mut self, bytes: Vec<u8>, lines: u64) {
        self.line.clear();
        self.line_number -= lines;
        self.bytes_read -= bytes.len() as u64;
        let rest = mem::replace(&mut self.reader, Box::new(io::empty()));
        self.reader = Box::new(io::Cursor::new(bytes).chain(rest));
    }
}

/// Returns the problem of a file that begins with these `bytes`, if it must be unpacked first.
pub fn packing(bytes: &[u8]) -> Option<FileProblem> {
    let (what, remedy) = match bytes {
        [b'P', b'K', 3, 4, ..] => {
            ("a ZIP archive (such as .xlsx)", "save it as CSV and load it again")
        }
        [0x1f, 0x8b, 8, ..] => (
            "compressed with gzip",
            "unpack it first, or pipe it in as `-`: `gzip -dc FILE | kvsim load -`",
        ),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => (
            "compressed with zstd",
            "unpack it first, or pipe it in as `-`: `zstd -dc FILE | kvsim load -`",
        ),
        _ => return None,
    };
    Some(FileProblem { problem: format!("the file is {what}"), remedy })
}

fn check_size(bytes: u64) -> Result<(), FileProblem> {
    if bytes <= MAX_FILE_GIB << 30 {
        return Ok(());
    }
    let problem = format!("it is larger than {MAX_FILE_GIB} GiB");
    Err(FileProblem { problem, remedy: "split it, and load each part" })
}

pub fn bad_line(number: u64, what: &str) -> FileProblem {
    let problem = format!("line {number} {what}");
    FileProblem { problem, remedy: "fix the line and load the file again" }
}

/// Returns the problem of a row that cannot hold a value within the limit.
pub fn too_long(number: u64) -> FileProblem {
    bad_line(number, "is too long for a key and a value")
}

/// The limit of a file or a pipe, whose rows wait in a temporary file.
const MAX_FILE_GIB: u64 = 4;
