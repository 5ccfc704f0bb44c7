//! Reads the lines of a script from a file, a pipe or `-c`. Each is available as soon as it
//! arrives.

use std::io::{self, BufRead, BufReader, Cursor, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::{iter, thread};

use crate::command::decoding::{self, script_line};
use crate::command::error::lines_are;
use crate::command::paths::file_name;
use crate::command::{CommandError, FileAccess, files};

/// The source of a session's lines.
#[derive(Clone, Debug, Default)]
pub enum LineSource {
    /// The prompt if there is a terminal, otherwise standard input.
    #[default]
    Standard,
    /// The prompt, even without a terminal.
    Prompt,
    /// Standard input, as a script.
    Piped,
    /// A file.
    File(PathBuf),
    /// The text of `-c`.
    Text(String),
    /// A single command from the shell, as in `kvsim get apple`.
    Shell(String),
}

/// A batch of lines without line endings, as the thread that reads standard input sends it. An
/// empty batch ends the input. The Ctrl-C handler sends a batch with an `Interrupted` error.
pub type NextLines = Vec<io::Result<Vec<u8>>>;

/// A line of a script.
#[derive(PartialEq, Eq, Debug)]
pub struct ScriptLine {
    /// The text, without its line ending.
    pub bytes: Vec<u8>,
    /// True if more input is known to be available without blocking.
    pub has_next: bool,
}

type ScriptLines = Box<dyn Iterator<Item = io::Result<ScriptLine>>>;

/// A source of lines that are not typed at the prompt.
pub struct Script {
    /// The name for messages.
    pub name: String,
    /// The files that its commands may use.
    pub access: FileAccess,
    /// A blocking iterator over the lines.
    pub input: ScriptLines,
    /// True for a regular file, whose header can be read before the script runs.
    pub is_file: bool,
    /// For standard input, a second sender of the reading thread's channel. The Ctrl-C handler uses
    /// it to end the wait for the next line.
    pub waker: Option<SyncSender<NextLines>>,
}

impl Script {
    pub fn from_source(source: &LineSource, is_trusted: bool) -> Result<Script, CommandError> {
        match source {
            LineSource::File(path) => Script::open(path, is_trusted),
            LineSource::Text(text) | LineSource::Shell(text) => Ok(Script::from_text(text)),
            LineSource::Standard | LineSource::Prompt | LineSource::Piped => {
                Ok(Script::from_stdin(is_trusted))
            }
        }
    }

    /// Reads the text of `-c`, which is trusted because it comes from the user.
    fn from_text(text: &str) -> Script {
        let is_trusted = true;
        Script {
            name: "-c".to_owned(),
            access: FileAccess::for_script(None, is_trusted),
            input: numbered(available_lines(Cursor::new(text.to_owned()))),
            is_file: false,
            waker: None,
        }
    }

    fn from_stdin(is_trusted: bool) -> Script {
        // Another thread reads, since a blocked read would not notice Ctrl-C.
        let (sender, receiver) = sync_channel(BATCHES_AHEAD);
        let waker = sender.clone();
        // The waker keeps the channel open, so the end of the input needs a message of its own.
        thread::spawn(move || {
            decoded_batches(io::stdin()).chain([Vec::new()]).try_for_each(|it| sender.send(it))
        });
        let batches = receiver.into_iter().take_while(|batch| !batch.is_empty());

        // Piped input is untrusted, but terminal input comes from the user.
        let is_typed = io::stdin().is_terminal();
        Script {
            name: "standard input".to_owned(),
            access: FileAccess::for_script(None, is_trusted || is_typed),
            input: numbered(Box::new(batches.flat_map(script_lines))),
            is_file: false,
            waker: Some(waker),
        }
    }

    pub fn open(path: &Path, is_trusted: bool) -> Result<Script, CommandError> {
        let name = file_name(path);
        let file = files::open(path).map_err(|error| unreadable(&name, &error, 0))?;
        let access = FileAccess::for_script(Some(path), is_trusted);

        let is_regular = file.metadata().is_ok_and(|metadata| metadata.is_file());
        let input: ScriptLines = if is_regular {
            available_lines(BufReader::new(file))
        } else {
            // Reads from a pipe or device may block.
            Box::new(decoded_batches(file).flat_map(script_lines))
        };
        Ok(Script { name, access, input: numbered(input), is_file: is_regular, waker: None })
    }
}

/// Returns E402 for a script that cannot be read after `done` lines.
pub fn unreadable(name: &str, error: &io::Error, done: u64) -> CommandError {
    let changed = if done == 0 { "nothing was run" } else { &format!("{} run", lines_are(done)) };
    CommandError::file(name, &error.to_string(), changed, files::read_hint(error))
}

/// Returns the lines of `-c` or of a regular file, where reading the next line never blocks.
fn available_lines(reader: impl BufRead + 'static) -> ScriptLines {
    let with_next = |bytes| ScriptLine { bytes, has_next: true };
    match decoding::decoded(reader) {
        Ok(text) => Box::new(decoding::script_lines(text).map(move |line| line.map(with_next))),
        Err(error) => Box::new(iter::once(Err(error))),
    }
}

/// Returns the [`batches`] of a pipe. Waits for its first bytes, which may be a byte order mark.
fn decoded_batches(pipe: impl Read + 'static) -> Box<dyn Iterator<Item = NextLines>> {
    match decoding::decoded(BufReader::with_capacity(BATCH_BYTES, pipe)) {
        Ok(text) => Box::new(batches(BufReader::with_capacity(BATCH_BYTES, text))),
        Err(error) => Box::new(iter::once(vec![Err(error)])),
    }
}

/// Batches the available lines, because a thread wakeup per line costs more than a put.
fn batches(mut reader: BufReader<impl Read>) -> impl Iterator<Item = NextLines> {
    iter::from_fn(move || {
        // Wait for one line. Then add the complete lines in the buffer, which need no wait.
        let mut batch = vec![script_line(&mut reader).transpose()?];
        if let Some(last_newline) = reader.buffer().iter().rposition(|byte| *byte == b'\n') {
            batch.extend(decoding::script_lines(&reader.buffer()[..=last_newline]));
            reader.consume(last_newline + 1);
        }
        Some(batch)
    })
}

/// Adds its number to the error about a line that is not text.
fn numbered(lines: ScriptLines) -> ScriptLines {
    let lines = (1..).zip(lines);
    Box::new(lines.map(|(number, line)| line.map_err(|error| decoding::on_line(number, error))))
}

/// Returns the lines of a batch. Only the last one may be followed by a wait.
fn script_lines(batch: NextLines) -> impl Iterator<Item = io::Result<ScriptLine>> {
    let count = batch.len();
    (1..)
        .zip(batch)
        .map(move |(number, line)| line.map(|bytes| ScriptLine { bytes, has_next: number < count }))
}

/// The read-ahead limit. A batch holds at most one longest line plus [`BATCH_BYTES`] bytes.
const BATCHES_AHEAD: usize = 1;
/// The capacity of a pipe on Linux.
const BATCH_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests;
