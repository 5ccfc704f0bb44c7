//! Commands on many keys: `fill N`, and `load FILE` and `dump FILE` for a file with one `key<TAB>value` a line.
//!
//! The value is everything after the first tab, byte for byte. A line ends with `\n`.
//!
//! A key with a tab or a line end, or a value with a line end, does not fit on such a line. It is written as
//! `<TAB>"key"<TAB>"value"`, quoted as at the prompt. No plain line begins with a tab, because no key is empty.
//!
//! A key with a TTL is quoted too, and followed by the time that it has left: `<TAB>ttl=90s`. A plain line has no room
//! for that, because a further column is part of its value.
//!
//! A spreadsheet on Windows writes a byte order mark and ends lines with `\r\n`. If the first line has these marks,
//! `load` leaves them out and says so. It refuses UTF-16, archives, and lines that end in a lone `\r`. `dump` quotes a line that
//! could be mistaken for any of these. A file that begins with `EXACT` is taken as it is. That line has no tab, so it
//! cannot be taken for a key.

mod window;

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read, Write};
use std::path::Path;

use kvsim_core::types::{CacheMode, Duration, Key, Value};
use kvsim_sim::api::summary::down_note;
use kvsim_sim::api::{Backend, Error, KeyAction, KeyRequest, ReadReport, RequestOptions, Scanned, WriteReport};

use self::window::{FailedPut, PutWindow};
use super::error::{CommandError, lines_are};
use super::numbers::{counted, duration_literal};
use super::response::{DumpSize, LoadProgress, Milestone, ProgressFn, Response};
use super::{escape, files, paths, units};

/// The first line of a file in which a carriage return or a byte order mark is data.
const EXACT: &[u8] = b"# kvsim: every byte counts\n";
/// The text in front of a TTL.
const TTL_FIELD: &str = "\tttl=";
/// The length of the longest TTL that `dump` writes: 100 years in microseconds, with the unit.
const MAX_TTL_LEN: usize = 18;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
const UTF_16_MARKS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];
const ZIP_MARK: &[u8] = b"PK\x03\x04";
const LONE_RETURN_REMEDY: &str = "save the file with LF line ends; or, if the CR is part of a value, begin the file with \
                                  the line '# kvsim: every byte counts'";
/// The number of lines between two reports of a `load`.
const LINES_PER_REPORT: u64 = 500;
/// The number of keys between two reports of a `fill` or a `dump`. A shorter one shows no progress bar.
const KEYS_PER_REPORT: u64 = 2_000;
/// The limit of `dump -`, which is held in memory.
const MAX_PRINTED_BYTES: usize = 1 << 30;
/// The most keys of a `fill`. All keys are in memory.
const MAX_FILL: usize = 1_000_000;

/// Puts `key1` = `value1` and so on, in order. Stops at the first key that cannot be put.
pub(super) fn fill(
    backend: &mut impl Backend,
    keys: usize,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    if !(1..=MAX_FILL).contains(&keys) {
        return Err(Error::Setting { setting: "the number of keys", given: keys, least: 1, most: MAX_FILL }.into());
    }

    let keys = keys as u64;
    let mut took = Duration::ZERO;
    for number in 1..=keys {
        if backend.must_stop() {
            let holds = format!(" after {}", counted(number - 1, "key"));
            return Err(CommandError::Stopped { command: "fill", holds });
        }

        let key = format!("key{number}");
        let value = format!("value{number}");
        let reply = put(backend, key.as_bytes(), value.as_bytes().into(), options);
        let report = reply.map_err(|source| CommandError::Fill { number, source })?;
        took = took.plus(report.took);
        if number.is_multiple_of(KEYS_PER_REPORT) {
            progress(Milestone::Filled(number, keys))?;
        }
    }

    Ok(Response::Filled { keys, took, prefix: String::new() })
}

/// Puts the lines of a file, through a [`PutWindow`].
///
/// Stops at the first line that cannot be put, so that "n lines" always means the first n.
pub(super) fn load(
    backend: &mut impl Backend,
    path: &Path,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
) -> Result<LoadProgress, CommandError> {
    let name = shown_name(path);
    let failure = |(problem, remedy): FileProblem, lines: u64| match lines {
        0 => CommandError::file(&name, &problem, "nothing was changed", remedy),
        _ => CommandError::file(&name, &problem, &format!("{} acknowledged", lines_are(lines)), remedy),
    };
    let refused = |FailedPut { number, last_sent, error }, file: &PairReader| CommandError::Load {
        path: name.clone(),
        line: file.line_of(number),
        last_sent: file.line_of(last_sent),
        source: error,
    };

    let mut file = PairReader::open(path, backend.max_value()).map_err(|problem| failure(problem, 0))?;
    let mut puts = PutWindow::new();
    let mut next_report = LINES_PER_REPORT;
    let is_done = loop {
        if backend.must_stop() {
            break Ok(false);
        }
        match file.next_pair() {
            Ok(Some(Pair { key, value, ttl })) => {
                let options = RequestOptions { ttl, ..options.clone() };
                puts.put(backend, &key, &value, &options).map_err(|failed| refused(failed, &file))?;
            }
            Ok(None) => break Ok(true),
            Err(problem) => break Err(problem),
        }
        if puts.acknowledged >= next_report {
            next_report += LINES_PER_REPORT;
            progress(Milestone::Loaded(file.progress(&puts)))?;
        }
    };

    puts.finish(backend).map_err(|failed| refused(failed, &file))?;
    let lines = file.line_of(puts.acknowledged);
    if is_done.map_err(|problem| failure(problem, lines))? {
        Ok(LoadProgress { done: true, ..file.progress(&puts) })
    } else {
        Err(CommandError::Stopped { command: "load", holds: format!(": {} acknowledged", lines_are(lines)) })
    }
}

/// Reads the keys and values of a file. Holds one line in memory at a time.
struct PairReader {
    reader: Box<dyn BufRead>,
    max_value: usize,
    line: Vec<u8>,
    pairs: u64,
    /// The bytes read so far, and the size of the file.
    bytes: (u64, u64),
    /// True if the first line has a mark of Windows, and if that is a carriage return.
    is_cleaned: bool,
    has_returns: bool,
    /// True if the file begins with [`EXACT`].
    is_exact: bool,
    /// The plain lines whose value ends in a carriage return.
    kept_returns: u64,
}

/// A problem with a file, and its remedy.
type FileProblem = (String, &'static str);

impl PairReader {
    fn open(path: &Path, max_value: usize) -> Result<PairReader, FileProblem> {
        let (reader, size) = open(path).map_err(|error| unreadable(&error))?;
        let bytes = (0, size);
        Ok(PairReader {
            reader,
            max_value,
            line: Vec::new(),
            pairs: 0,
            bytes,
            is_cleaned: false,
            has_returns: false,
            is_exact: false,
            kept_returns: 0,
        })
    }

    /// Returns the next key with its value, or `None` at the end of the file.
    fn next_pair(&mut self) -> Result<Option<Pair>, FileProblem> {
        let is_first = self.bytes.0 == 0;
        self.line.clear();
        // Without a limit, a file without line ends would be read into memory whole.
        let mut limited = self.reader.by_ref().take(max_line(self.max_value) as u64 + 1);
        if limited.read_until(b'\n', &mut self.line).map_err(|error| unreadable(&error))? == 0 {
            return Ok(None);
        }

        self.bytes.0 += self.line.len() as u64;
        let mut text = self.line.as_slice();
        if is_first {
            if text == EXACT {
                self.is_exact = true;
                return self.next_pair();
            }
            if text.starts_with(ZIP_MARK) {
                return Err(("is a ZIP archive, such as .xlsx".to_owned(), "save it as tab-separated text"));
            }
            if is_utf_16(text) {
                return Err(("is UTF-16".to_owned(), "save it as UTF-8 and load again"));
            }
            // The first line decides for the whole file. In any other file, a final `\r` belongs to the value.
            self.has_returns = text.ends_with(b"\r\n");
            self.is_cleaned = self.has_returns || text.starts_with(BYTE_ORDER_MARK);
            text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
        }
        let has_lone_return = has_lone_return(text);
        if self.has_returns {
            text = text.strip_suffix(b"\r\n").unwrap_or(text);
        }

        self.pairs += 1;
        if !self.is_exact {
            if has_lone_return {
                let problem = format!("line {} ends in a carriage return (CR) without a line feed", self.pairs);
                return Err((problem, LONE_RETURN_REMEDY));
            }
            let keeps_return = text.ends_with(b"\r\n") || text.ends_with(b"\r");
            // A quoted line begins with a tab, and its value ends at its quote.
            self.kept_returns += u64::from(keeps_return && !text.starts_with(b"\t"));
        }
        let is_csv = self.pairs == 1 && !text.contains(&b'\t') && text.iter().any(|byte| matches!(byte, b',' | b';'));
        let remedy = if is_csv { "save the file as tab-separated text" } else { "fix the line and load again" };
        let malformed = |what| (format!("line {} {what}", self.line_of(self.pairs)), remedy);
        parse_line(text, self.max_value).map(Some).map_err(malformed)
    }

    /// Returns the line of the pair with this `number`, both counted from 1; and 0 for 0.
    fn line_of(&self, number: u64) -> u64 {
        number + u64::from(self.is_exact && number > 0)
    }

    fn progress(&self, puts: &PutWindow<impl Backend>) -> LoadProgress {
        LoadProgress {
            lines: puts.acknowledged,
            keys: puts.written_keys(),
            ttls: puts.ttls,
            bytes: self.bytes,
            is_cleaned: self.is_cleaned,
            kept_returns: self.kept_returns,
            done: false,
            took: puts.took,
        }
    }
}

/// A key and its value, with the time that it has left.
struct Pair {
    key: Vec<u8>,
    value: Vec<u8>,
    ttl: Option<Duration>,
}

fn unreadable(error: &io::Error) -> FileProblem {
    (error.to_string(), "check the name and the permissions")
}

/// Opens a file or standard input. Returns its size too, or 0 if that is unknown.
fn open(path: &Path) -> io::Result<(Box<dyn BufRead>, u64)> {
    if paths::is_stream(path) {
        return Ok((Box::new(io::stdin().lock()), 0));
    }
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    // Some systems open a directory and fail at the first read, with a stranger message.
    if metadata.is_dir() {
        return Err(io::Error::new(ErrorKind::IsADirectory, "is a directory"));
    }
    Ok((Box::new(BufReader::new(file)), metadata.len()))
}

/// Returns the length of the longest line: a quoted one with each byte written `\xHH`, a TTL, and the marks of Windows.
pub(crate) const fn max_line(max_value: usize) -> usize {
    BYTE_ORDER_MARK.len() + 4 * (Key::MAX_LEN + max_value) + "\t\"\"\t\"\"\r\n".len() + TTL_FIELD.len() + MAX_TTL_LEN
}

/// Returns the key and the value of a line, or what is wrong with the line.
fn parse_line(line: &[u8], max_value: usize) -> Result<Pair, &'static str> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    if let Some((key, rest)) = quoted_field(line)
        && let Some((value, rest)) = quoted_field(rest)
    {
        return Ok(Pair { key, value, ttl: parse_ttl(rest)? });
    }
    if line.is_empty() {
        return Err("is empty");
    }
    if line.len() > Key::MAX_LEN + 1 + max_value {
        return Err("is longer than the largest key and value");
    }
    let mut parts = line.splitn(2, |byte| *byte == b'\t').map(<[u8]>::to_vec);
    match (parts.next(), parts.next()) {
        (Some(key), Some(value)) => Ok(Pair { key, value, ttl: None }),
        _ => Err("has no tab between key and value"),
    }
}

/// Returns the first field of a line in the quoted form, and the bytes after it. Returns `None` for any other line.
pub(crate) fn quoted_field(line: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    escape::unquote(b'"', line.strip_prefix(b"\t\"")?)
}

/// Returns the TTL in the text after a quoted value, if it has one.
fn parse_ttl(rest: &[u8]) -> Result<Option<Duration>, &'static str> {
    let rest = rest.trim_ascii_end();
    if rest.is_empty() {
        return Ok(None);
    }
    let text = str::from_utf8(rest).ok().and_then(|rest| rest.strip_prefix(TTL_FIELD));
    let ttl = text.and_then(units::duration).filter(|ttl| *ttl > Duration::ZERO);
    ttl.map(Some).ok_or("has text after its value that is not a TTL above zero, such as ttl=90s")
}

/// Writes every key to a new file, or for `-` into the response.
///
/// The file gets its name only when it is whole, because a partial dump would be taken for a whole one.
pub(super) fn dump(
    backend: &mut impl Backend,
    path: &Path,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    let name = shown_name(path);
    let failure = |problem: &str, remedy| CommandError::file(&name, problem, "no file was written", remedy);
    let unwritable = |error: io::Error| match error.kind() {
        ErrorKind::AlreadyExists => failure("the file exists", "choose another name"),
        _ => failure(&error.to_string(), "check the name, the permissions and the space"),
    };

    // Checked before the long work too, not only when the file gets its name.
    let is_stream = paths::is_stream(path);
    if !is_stream && path.symlink_metadata().is_ok() {
        return Err(unwritable(ErrorKind::AlreadyExists.into()));
    }

    let Scanned { found, skipped } = backend.scan()?;
    if lacks_a_range(backend, &skipped, options) {
        let problem = format!("too few replicas of some keys are up (down: {})", skipped.join(", "));
        return Err(failure(
            &problem,
            "bring nodes back; or risk missing keys, with a lower --consistency or removenode --force",
        ));
    }
    let notes = skipped_note(&skipped);

    if is_stream {
        // The reader of a pipe could not tell a partial dump from a whole one, so nothing is printed before the end.
        let mut lines = Vec::new();
        let size = write_lines(backend, found, options, progress, |line| {
            if lines.len() + line.len() > MAX_PRINTED_BYTES {
                return Err(failure("standard output takes a dump of at most 1 GiB", "name a file"));
            }
            lines.extend_from_slice(line);
            Ok(())
        })?;
        return Ok(Response::Dumped { size, lines: Some(lines), notes });
    }

    let mut file = BufWriter::new(files::temporary_beside(path).map_err(unwritable)?);
    let size = write_lines(backend, found, options, progress, |line| file.write_all(line).map_err(unwritable))?;

    // The content is synced before the file gets its name, or a power loss could leave a partial dump under it.
    let file = file.into_inner().map_err(|error| unwritable(error.into_error()))?;
    file.as_file().sync_all().map_err(unwritable)?;
    file.persist_noclobber(path).map_err(|error| unwritable(error.error))?;
    let unsynced = |error: io::Error| {
        CommandError::file(&name, &error.to_string(), "a power loss may remove the file", "check the disk")
    };
    files::sync_name(path).map_err(unsynced)?;
    Ok(Response::Dumped { size, lines: None, notes })
}

/// Reads each of `keys`, and passes its line to `write`.
fn write_lines(
    backend: &mut impl Backend,
    keys: Vec<Vec<u8>>,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
    mut write: impl FnMut(&[u8]) -> Result<(), CommandError>,
) -> Result<DumpSize, CommandError> {
    let mut size = DumpSize::default();
    let all = keys.len() as u64;
    for (number, key) in (1_u64..).zip(keys) {
        if backend.must_stop() {
            return Err(CommandError::Stopped { command: "dump", holds: ": no file was written".to_owned() });
        }
        if number.is_multiple_of(KEYS_PER_REPORT) {
            progress(Milestone::Dumped(number, all))?;
        }

        let read = backend.read_with_ttl(dump_request(&key, options)?)?;
        // The key may have expired or been deleted since the scan.
        let Some(value) = read.value else { continue };
        let line = format_line(&key, &value, read.ttl);
        write(&line)?;
        size.keys += 1;
        size.ttls += u64::from(read.ttl.is_some());
        size.bytes += line.len() as u64;
    }
    Ok(size)
}

/// Reads every key as [`dump`] does, but writes no file.
pub(super) fn read_all(backend: &mut impl Backend, options: &RequestOptions) {
    let Ok(Scanned { found, skipped }) = backend.scan() else { return };
    if lacks_a_range(backend, &skipped, options) {
        return;
    }
    for key in found {
        if backend.must_stop() || dump_request(&key, options).and_then(|get| backend.call(get)).is_err() {
            return;
        }
    }
}

/// Returns a get that only peeks into the caches, because reading every key would evict the values that clients use.
fn dump_request(key: &[u8], options: &RequestOptions) -> Result<KeyRequest, Error> {
    KeyRequest::new(key, KeyAction::Get, &RequestOptions { cache: CacheMode::Peek, ..options.clone() })
}

/// Returns true if so many replicas of some range were `skipped` that a read would fail. The others may lack acknowledged
/// keys, and a scan cannot even tell which.
fn lacks_a_range(backend: &mut impl Backend, skipped: &[String], options: &RequestOptions) -> bool {
    if skipped.is_empty() {
        return false;
    }
    let Ok(usual) = backend.administration().map(|administration| administration.default_levels()) else { return true };
    let level = options.level.unwrap_or(usual.read);
    let Ok(inspection) = backend.inspection() else { return true };
    inspection.ring_report().tokens.iter().any(|token| {
        let up = token.replicas.iter().filter(|node| !skipped.contains(node));
        up.count() < level.need(token.replicas.len())
    })
}

/// Returns a note that names the nodes whose keys are missing from a list or a count.
pub(super) fn skipped_note(skipped: &[String]) -> Vec<String> {
    down_note(skipped, "keys that only it holds are missing", "keys that only they hold are missing")
}

pub(super) fn put(
    backend: &mut impl Backend,
    key: &[u8],
    value: Value,
    options: &RequestOptions,
) -> Result<WriteReport, Error> {
    let request = KeyRequest::new(key, KeyAction::Put(value), options)?;
    Ok(backend.call(request)?.into_written())
}

pub(super) fn get(backend: &mut impl Backend, key: &[u8], options: &RequestOptions) -> Result<ReadReport, Error> {
    let request = KeyRequest::new(key, KeyAction::Get, options)?;
    Ok(backend.call(request)?.into_read())
}

/// Returns the line for a key and its value. It is quoted only if `load` could misread the plain form.
fn format_line(key: &[u8], value: &[u8], ttl: Option<Duration>) -> Vec<u8> {
    let plain = [key, b"\t", value, b"\n"].concat();
    let has_line_end = key.iter().chain(value).any(|byte| matches!(byte, b'\n' | b'\r'));
    let has_mark = plain.starts_with(BYTE_ORDER_MARK) || plain.starts_with(ZIP_MARK) || is_utf_16(&plain);
    if ttl.is_none() && !key.contains(&b'\t') && !has_line_end && !has_mark {
        return plain;
    }

    // A real engine may have a longer TTL than `load` takes.
    let field = |ttl: Duration| TTL_FIELD.to_owned() + &duration_literal(ttl.min(units::MAX_DURATION));
    let ttl = ttl.map(field).unwrap_or_default();
    format!("\t{}\t{}{ttl}\n", escape::quoted(key), escape::quoted(value)).into_bytes()
}

/// Returns true if a file's first line has the byte order mark of UTF-16, or a zero as every other byte.
fn is_utf_16(line: &[u8]) -> bool {
    let has_zeros = |first: usize| line.iter().skip(first).step_by(2).all(|byte| *byte == 0);
    // A key, a tab and a line feed take at least five bytes.
    UTF_16_MARKS.iter().any(|mark| line.starts_with(mark)) || line.len() >= 5 && (has_zeros(0) || has_zeros(1))
}

/// Returns true if a carriage return in `line` ends the file, or is followed by a tab, as it is by another row.
fn has_lone_return(line: &[u8]) -> bool {
    line.ends_with(b"\r") || line.iter().skip_while(|byte| **byte != b'\r').any(|byte| *byte == b'\t')
}

fn shown_name(path: &Path) -> String {
    escape::abbreviated(path.as_os_str().as_encoded_bytes())
}

#[cfg(test)]
mod tests;
