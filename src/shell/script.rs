//! Scripts: the lines of a file, a pipe or `-c`. Each line runs as soon as it arrives.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, IsTerminal, Read};
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::{iter, mem, thread};

use super::LineSource;
use super::demo;
use super::session::{Flow, LineContext, LineOrigin, Session};
use super::simulated::TYPED_BY_LESSON;
use crate::command::error::lines_are;
use crate::command::split::MAX_LINE;
use crate::command::{CommandError, FileAccess, escape};

/// A line without its end, or `None` after the last. An error of the kind `Interrupted` stands for Ctrl-C.
pub type NextLine = Option<io::Result<Vec<u8>>>;

/// A source of lines that are not typed at the prompt.
pub struct Script {
    /// The name for messages.
    pub name: String,
    /// The files that its commands may use.
    pub access: FileAccess,
    lines: Box<dyn Iterator<Item = io::Result<Vec<u8>>>>,
    /// A channel that ends the wait for the next line of standard input.
    pub waker: Option<SyncSender<NextLine>>,
}

impl Script {
    pub fn of(source: &LineSource, is_trusted: bool) -> Result<Script, CommandError> {
        let (name, lines, waker): (_, Box<dyn Iterator<Item = _>>, _) = match source {
            LineSource::File(path) => return Script::open(path, is_trusted),
            LineSource::Text(text) => ("-c", Box::new(lines(Cursor::new(text.clone()))), None),
            LineSource::Standard | LineSource::Prompt | LineSource::Piped => {
                // Another thread reads, since a blocked read would not notice Ctrl-C.
                let (sender, receiver) = sync_channel(LINES_AHEAD);
                let waker = sender.clone();
                let input = lines(BufReader::new(io::stdin()));
                // The waker keeps the channel open, so the end of the input needs a message of its own.
                thread::spawn(move || input.map(Some).chain([None]).try_for_each(|line| sender.send(line)));
                ("standard input", Box::new(receiver.into_iter().map_while(|line| line)), Some(waker))
            }
        };

        // A pipe may bring a stranger's script. A terminal has the user's own lines, also without a prompt.
        let is_typed = matches!(source, LineSource::Text(_)) || io::stdin().is_terminal();
        let access = FileAccess::of_script(None, is_trusted || is_typed);
        Ok(Script { name: name.to_owned(), access, lines, waker })
    }

    pub fn open(path: &Path, is_trusted: bool) -> Result<Script, CommandError> {
        let name = file_name(path);
        let file = File::open(path).map_err(|error| unreadable(&name, &error, 0))?;
        let access = FileAccess::of_script(Some(path), is_trusted);
        Ok(Script { name, access, lines: Box::new(lines(BufReader::new(file))), waker: None })
    }

    /// Runs every line; with `bail`, up to the first error.
    pub fn run(self, session: &mut Session, context: LineContext) -> Result<Flow, CommandError> {
        let mut comments = String::new();
        let mut chapters: u64 = 0;
        for (number, line) in (1..).zip(self.lines) {
            let line = match line {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(session.stop_at(Some(number))),
                line => line.map_err(|error| unreadable(&self.name, &error, number - 1))?,
            };
            let mut text = line.as_slice();
            if number == 1 {
                text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
            }

            // Comments are collected up to the next command, since a paragraph or a question takes several lines.
            let is_comment = text.trim_ascii_start().first().is_none_or(|first| *first == b'#');
            if is_comment && comments.len() + text.len() < MAX_COMMENT_BYTES {
                comments.extend([&String::from_utf8_lossy(text), "\n"]);
            } else {
                record_comments(session, &mem::take(&mut comments), &self.access);
            }

            // The lesson that marks an answer types these lines itself. They would run twice.
            if context.origin == LineOrigin::Answer && text.trim_ascii_end().ends_with(TYPED_BY_LESSON.as_bytes()) {
                continue;
            }
            if text.starts_with(b"# chapter:") {
                chapters += 1;
                if chapters == 2 {
                    session
                        .output
                        .note("a script runs all chapters on one cluster; kvsim run --demo gives each its own");
                }
            }

            let flow =
                session.run(text, LineContext { number: Some(number), access: Some(&self.access), ..context })?;
            if flow != Flow::Continue || (context.bail && session.failures > 0) {
                return Ok(flow);
            }
        }

        record_comments(session, &comments, &self.access);
        Ok(Flow::Continue)
    }
}

/// Adds the title, paragraphs and questions among the comments to the recording. A mistake in them is no error here.
fn record_comments(session: &mut Session, comments: &str, access: &FileAccess) {
    let Some(simulated) = session.subject.simulated() else { return };
    for chapter in demo::read(comments, "", access).unwrap_or_default() {
        for step in &chapter.steps {
            simulated.record_step(step);
        }
        if simulated.title.is_empty() {
            simulated.title = chapter.title;
        }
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

/// The most bytes that are skipped after [`MAX_LINE`]. A longer line aborts the script.
const MAX_SKIPPED: usize = 4 * MAX_LINE;
/// The limit of the comments between two commands that are recorded.
const MAX_COMMENT_BYTES: usize = 16 << 10;
/// Some editors put these bytes at the beginning of a file.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The lines that are read ahead while one runs. Each may have [`MAX_LINE`] bytes.
const LINES_AHEAD: usize = 1;

#[cfg(test)]
mod tests;
