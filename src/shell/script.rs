//! Reads the lines of a script from a file, a pipe or `-c`. Each is available as soon as it arrives.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, IsTerminal, Read};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;
use std::{iter, thread};

use super::LineSource;
use crate::command::error::lines_are;
use crate::command::split::MAX_LINE;
use crate::command::{CommandError, FileAccess, escape};

/// Lines without their ends; none after the last. An error of the kind `Interrupted` stands for Ctrl-C.
pub type NextLines = Vec<io::Result<Vec<u8>>>;

/// The next thing that a script gives.
#[derive(PartialEq, Eq, Debug)]
pub enum ScriptInput {
    /// A line, without its end. `has_next` is true if the input after it is known to need no wait.
    Line { bytes: Vec<u8>, has_next: bool },
    /// The next line may take any time to come. Standard input says so after a silence of [`PAUSE`].
    Pause,
}

/// A source of lines that are not typed at the prompt.
pub struct Script {
    /// The name for messages.
    pub name: String,
    /// The files that its commands may use.
    pub access: FileAccess,
    /// Reading from it waits until something has arrived.
    pub input: Box<dyn Iterator<Item = io::Result<ScriptInput>>>,
    /// A channel that ends the wait for the next line of standard input.
    pub waker: Option<SyncSender<NextLines>>,
}

impl Script {
    pub fn of(source: &LineSource, is_trusted: bool) -> Result<Script, CommandError> {
        let (name, input, waker): (_, Box<dyn Iterator<Item = _>>, _) = match source {
            LineSource::File(path) => return Script::open(path, is_trusted),
            LineSource::Text(text) => {
                ("-c", Box::new(lines(Cursor::new(text.clone())).map(|line| as_input(line, true))), None)
            }
            LineSource::Standard | LineSource::Prompt | LineSource::Piped => {
                // Another thread reads, since a blocked read would not notice Ctrl-C.
                let (sender, receiver) = sync_channel(BATCHES_AHEAD);
                let waker = sender.clone();
                let input = batches(BufReader::with_capacity(BATCH_BYTES, io::stdin()));
                // The waker keeps the channel open, so the end of the input needs a message of its own.
                thread::spawn(move || input.chain([Vec::new()]).try_for_each(|lines| sender.send(lines)));
                ("standard input", Box::new(with_pauses(receiver)), Some(waker))
            }
        };

        // A pipe may bring a stranger's script. A terminal has the user's own lines, also without a prompt.
        let is_typed = matches!(source, LineSource::Text(_)) || io::stdin().is_terminal();
        let access = FileAccess::of_script(None, is_trusted || is_typed);
        Ok(Script { name: name.to_owned(), access, input, waker })
    }

    pub fn open(path: &Path, is_trusted: bool) -> Result<Script, CommandError> {
        let name = file_name(path);
        let file = File::open(path).map_err(|error| unreadable(&name, &error, 0))?;
        let access = FileAccess::of_script(Some(path), is_trusted);
        let input: Box<dyn Iterator<Item = _>> = if file.metadata().is_ok_and(|metadata| metadata.is_file()) {
            Box::new(lines(BufReader::new(file)).map(|line| as_input(line, true)))
        } else {
            // The name stands for a pipe or a device, so each read may wait.
            let batches = batches(BufReader::with_capacity(BATCH_BYTES, file));
            Box::new(batches.flat_map(|batch| inputs_of(batch).chain([Ok(ScriptInput::Pause)])))
        };
        Ok(Script { name, access, input, waker: None })
    }
}

/// Returns a path as errors show it: escaped, and cut if it is long.
pub fn file_name(path: &Path) -> String {
    escape::abbreviated(path.as_os_str().as_encoded_bytes())
}

/// Returns E402 for a script that cannot be read after `done` lines.
pub fn unreadable(name: &str, error: &io::Error, done: u64) -> CommandError {
    let changed = if done == 0 { "nothing was run" } else { &format!("{} run", lines_are(done)) };
    CommandError::file(name, &error.to_string(), changed, "check the name and the permissions")
}

/// Returns the lines of `reader`. A line that is too long is cut one byte after the limit, so the parser refuses it.
fn lines(mut reader: impl BufRead) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let mut read_line = move || {
        let mut line = Vec::new();
        let count = reader.by_ref().take(MAX_LINE as u64 + 1).read_until(b'\n', &mut line)?;
        let has_end = line.pop_if(|last| *last == b'\n').is_some();
        if !has_end && count > MAX_LINE {
            // The rest of the line must not run as a command of its own.
            let skipped = reader.by_ref().take(MAX_SKIPPED as u64).skip_until(b'\n')?;
            // A device such as /dev/zero never ends its line.
            if skipped == MAX_SKIPPED {
                return Err(io::Error::other("a line is too long"));
            }
        }
        Ok((count > 0).then_some(line))
    };
    iter::from_fn(move || read_line().transpose())
}

/// Returns the lines that have arrived together in one batch. Waking another thread for each would take longer than a put.
fn batches(mut reader: BufReader<impl Read>) -> impl Iterator<Item = NextLines> {
    iter::from_fn(move || {
        let mut batch = vec![lines(&mut reader).next()?];
        // Only whole lines: the batch must not wait for the rest of one.
        let whole = reader.buffer().iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        batch.extend(lines(&reader.buffer()[..whole]));
        reader.consume(whole);
        Some(batch)
    })
}

/// Returns the lines of the batches up to the first empty one, and a pause before each batch that is late.
fn with_pauses(batches: Receiver<NextLines>) -> impl Iterator<Item = io::Result<ScriptInput>> {
    let mut has_paused = false;
    let next_batch = move || {
        let batch = if has_paused { Ok(batches.recv().ok()?) } else { batches.recv_timeout(PAUSE) };
        has_paused = batch.is_err();
        Some(batch.map_or(vec![Ok(ScriptInput::Pause)], |batch| inputs_of(batch).collect()))
    };
    iter::from_fn(next_batch).take_while(|inputs| !inputs.is_empty()).flatten()
}

fn inputs_of(batch: NextLines) -> impl Iterator<Item = io::Result<ScriptInput>> {
    let count = batch.len();
    (1..).zip(batch).map(move |(number, line)| as_input(line, number < count))
}

fn as_input(line: io::Result<Vec<u8>>, has_next: bool) -> io::Result<ScriptInput> {
    line.map(|bytes| ScriptInput::Line { bytes, has_next })
}

/// The silence on standard input that counts as a pause.
const PAUSE: Duration = Duration::from_millis(10);
/// The most bytes that are skipped after [`MAX_LINE`]. A longer line aborts the script.
const MAX_SKIPPED: usize = 4 * MAX_LINE;
/// The batches that are read ahead while one runs. Each has a line of up to [`MAX_LINE`] bytes, and [`BATCH_BYTES`] more.
const BATCHES_AHEAD: usize = 1;
/// The capacity of a pipe on Linux.
const BATCH_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests;
