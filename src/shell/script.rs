//! Lines of a file, a pipe or the command line, each run as it arrives.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use super::replay_script::TYPED_BY_LESSON;
use super::session::{Flow, LineContext, LineOrigin, Session};
use crate::command::error::lines_are;
use crate::command::split::MAX_LINE;
use crate::command::{CommandError, escape};
use crate::demo;

/// Where lines come from.
pub(super) enum Lines {
    /// From where they can be read at once.
    Here(Box<dyn BufRead>),
    /// From a thread that waits for them: one that waits could not hear of Ctrl-C.
    Arriving(Receiver<NextLine>),
}

/// What a script gets next.
pub(super) enum NextLine {
    /// A line without its end.
    Line(Vec<u8>),
    /// There are no more.
    End,
    /// The input cannot be read.
    Failed(io::Error),
    /// Ctrl-C.
    Interrupted,
}

impl Lines {
    /// Returns the lines of a file, and its name for messages.
    pub(super) fn of_file(path: &Path) -> Result<(Lines, String), CommandError> {
        let name = escape::abbreviated(path.as_os_str().as_encoded_bytes());
        let file = File::open(path).map_err(|error| unreadable(&name, &error, 0))?;
        Ok((Lines::Here(Box::new(BufReader::new(file))), name))
    }

    /// The lines of standard input, and where to say that waiting for them is over.
    pub(super) fn of_standard_input() -> (Lines, SyncSender<NextLine>) {
        let (sender, receiver) = sync_channel(LINES_AHEAD);
        let reading = sender.clone();
        // It ends with the input, with the script, or with the program.
        thread::spawn(move || {
            let mut reader = BufReader::new(io::stdin());
            loop {
                let arrival = read_line(&mut reader);
                let is_last = !matches!(arrival, NextLine::Line(_));
                if reading.send(arrival).is_err() || is_last {
                    return;
                }
            }
        });
        (Lines::Arriving(receiver), sender)
    }

    fn next(&mut self) -> NextLine {
        match self {
            Lines::Here(reader) => read_line(reader),
            Lines::Arriving(arrivals) => arrivals.recv().unwrap_or(NextLine::End),
        }
    }
}

/// Runs every line; with `bail`, up to the first error.
pub(super) fn run(
    session: &mut Session,
    mut lines: Lines,
    name: &str,
    mut context: LineContext<'_>,
) -> Result<Flow, CommandError> {
    let (mut comments, mut chapters) = (String::new(), 0);
    for number in 1_u64.. {
        let line = match lines.next() {
            NextLine::Line(line) => line,
            NextLine::End => break,
            NextLine::Failed(error) => return Err(unreadable(name, &error, number - 1)),
            NextLine::Interrupted => return Ok(session.stopped_before(Some(number))),
        };
        let text = if number == 1 { line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line) } else { &line };
        if text.trim_ascii_start().first().is_none_or(|first| *first == b'#')
            && comments.len() + text.len() < MAX_COMMENT_BYTES
        {
            comments.extend([&String::from_utf8_lossy(text), "\n"]);
        } else {
            record_comments(session, &std::mem::take(&mut comments));
        }
        if context.origin == LineOrigin::Answer && text.trim_ascii_end().ends_with(TYPED_BY_LESSON.as_bytes()) {
            continue;
        }
        chapters += u64::from(text.starts_with(b"# chapter:"));
        if chapters == 2 && text.starts_with(b"# chapter:") {
            session.output.note("a script plays all chapters on one cluster; kvsim run --demo gives each its own");
        }
        context.number = Some(number);
        let flow = session.run(text, &mut context)?;
        if flow != Flow::Continue || (context.bail && session.has_failed()) {
            return Ok(flow);
        }
    }
    record_comments(session, &comments);
    Ok(Flow::Continue)
}

/// Adds the title, paragraphs and questions among some comments to the recording. To a script they remain comments, so
/// a mistake in them is no error.
fn record_comments(session: &mut Session, comments: &str) {
    for chapter in demo::read(comments, "").unwrap_or_default() {
        chapter.steps.iter().for_each(|step| session.record_step(step));
        if let Some(simulated) = session.subject.simulated().filter(|simulated| simulated.title.is_empty()) {
            simulated.title = chapter.title;
        }
    }
}

/// E402 of a script of which `done` lines have been run.
pub(super) fn unreadable(name: &str, error: &io::Error, done: u64) -> CommandError {
    CommandError::File {
        path: name.to_owned(),
        problem: error.to_string(),
        changed: if done == 0 { "nothing is run".to_owned() } else { format!("{} run", lines_are(done)) },
        remedy: "check the name and the permissions",
    }
}

/// Reads a line. Of one beyond the limit one byte more than the limit is kept, so that it will be refused, and the
/// rest is passed over.
fn read_line(reader: &mut impl BufRead) -> NextLine {
    let mut line = Vec::new();
    match read_into(reader, &mut line) {
        Ok(true) => NextLine::Line(line),
        Ok(false) => NextLine::End,
        Err(error) => NextLine::Failed(error),
    }
}

/// False at the end of the input.
fn read_into(reader: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    let limit = u64::try_from(MAX_LINE).unwrap_or(u64::MAX).saturating_add(1);
    reader.by_ref().take(limit).read_until(b'\n', line)?;
    if line.is_empty() {
        return Ok(false);
    }
    if line.last() == Some(&b'\n') {
        line.pop();
    } else if line.len() > MAX_LINE {
        reader.skip_until(b'\n')?;
    }
    Ok(true)
}

/// Of the comments between two commands.
const MAX_COMMENT_BYTES: usize = 16 << 10;
/// What some editors put at the beginning of a file.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// Lines that may wait while one runs: each may be as long as a line may be.
const LINES_AHEAD: usize = 1;

#[cfg(test)]
mod tests;
