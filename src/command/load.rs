//! `load FILE`: puts the lines of a file, `key<TAB>value`, one after the other.
//!
//! The value is everything behind the first tab, byte for byte; a line ends with `\n` and has no quoting. Lines are
//! read one at a time and none is longer than the limits allow, so a file of any size takes little memory. It stops
//! at the first line that cannot be put, so that "n keys" always means the first n lines.
//!
//! A spreadsheet on Windows writes a byte order mark in front and ends lines with `\r\n`. Both are left out, and a note
//! says so, if the first line has them. A [dump](super::dump) whose own first line looks like that begins with a line
//! that has no tab, and so can be no key: then every byte counts.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use super::backend::{Backend, BackendReply, BackendRequest, ask};
use super::error::{CommandError, lines_are};
use super::escape;
use super::execute::{Milestone, ProgressFn};
use super::response::LoadProgress;
use crate::cluster::RequestOptions;
use crate::types::{Key, Time};

/// The first line of a file whose every byte counts.
pub(super) const EXACT: &[u8] = b"# kvsim: every byte counts\n";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
const UTF_16_MARK: &[u8] = b"\xff\xfe";

/// How many keys lie between two reports of progress.
pub const REPORT_EVERY: u64 = 500;

pub(super) fn load(
    backend: &mut impl Backend,
    path: &Path,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
) -> Result<LoadProgress, CommandError> {
    let name = escape::abbreviated(path.as_os_str().as_encoded_bytes());
    let problem = |problem: String, keys: u64, remedy| CommandError::File {
        path: name.clone(),
        problem,
        changed: if keys == 0 { "nothing was changed".to_owned() } else { format!("{} acknowledged", lines_are(keys)) },
        remedy,
    };
    let unreadable = |error: io::Error, keys| problem(error.to_string(), keys, "check the name and the permissions");
    let file = open(path).map_err(|error| unreadable(error, 0))?;
    let total = file.metadata().map_or(0, |metadata| metadata.len());
    let mut reader = BufReader::new(file);
    let longest = Key::MAX_LEN + 1 + backend.max_value();
    let mut so_far = LoadProgress { keys: 0, bytes: (0, total), is_cleaned: false, done: false, took: Time(0) };
    let (mut line, mut has_returns) = (Vec::new(), false);
    loop {
        if backend.must_stop() {
            return Err(CommandError::Stopped {
                command: "load",
                holds: format!(": {} acknowledged", lines_are(so_far.keys)),
            });
        }
        line.clear();
        let limit = u64::try_from(BYTE_ORDER_MARK.len() + longest + 3).unwrap_or(u64::MAX);
        let read = reader.by_ref().take(limit).read_until(b'\n', &mut line);
        let read = read.map_err(|error| unreadable(error, so_far.keys))?;
        if read == 0 {
            return Ok(LoadProgress { done: true, ..so_far });
        }
        let is_first = so_far.bytes.0 == 0;
        so_far.bytes.0 += u64::try_from(read).unwrap_or(0);
        if is_first {
            if line == EXACT {
                continue;
            }
            if line.starts_with(UTF_16_MARK) {
                return Err(problem("is UTF-16".to_owned(), 0, "save it as UTF-8 and load again"));
            }
            so_far.is_cleaned = has_windows_marks(&line);
            has_returns = line.ends_with(b"\r\n");
        }
        let number = so_far.keys + 1;
        let text = line.strip_prefix(BYTE_ORDER_MARK).filter(|_| is_first).unwrap_or(&line);
        let text = text.strip_suffix(b"\r\n").filter(|_| has_returns).unwrap_or(text);
        let (key, value) = pair(text, longest)
            .map_err(|what| problem(format!("line {number} {what}"), so_far.keys, "mend the line and load again"))?;
        let written = ask(backend, BackendRequest::Put(key, value, options)).map(BackendReply::written);
        let written = written.map_err(|source| CommandError::Load { path: name.clone(), line: number, source })?;
        so_far.keys = number;
        so_far.took = so_far.took.plus(written.took);
        if so_far.keys.is_multiple_of(REPORT_EVERY) {
            progress(Milestone::Loaded(so_far))?;
        }
    }
}

/// A directory opens on some systems and fails at the first read, with a stranger message.
fn open(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    if file.metadata()?.is_dir() {
        return Err(io::Error::new(io::ErrorKind::IsADirectory, "is a directory"));
    }
    Ok(file)
}

/// Whether a file that begins with this line was written by a program on Windows.
pub(super) fn has_windows_marks(first: &[u8]) -> bool {
    first.starts_with(BYTE_ORDER_MARK) || first.starts_with(UTF_16_MARK) || first.ends_with(b"\r\n")
}

/// Key and value of a line, or what is wrong with it.
fn pair(line: &[u8], longest: usize) -> Result<(&[u8], &[u8]), &'static str> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    if line.len() > longest {
        return Err("is longer than the largest key and value");
    }
    let tab = line.iter().position(|byte| *byte == b'\t').ok_or("has no tab between key and value")?;
    Ok((line.get(..tab).unwrap_or_default(), line.get(tab + 1..).unwrap_or_default()))
}
