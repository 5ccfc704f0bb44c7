//! Prints responses, errors, notes and progress bars, as text or JSON.
//!
//! In a session on a data directory, both streams fsync the directory before each write. So
//! whatever has been printed survives a power cut. A script buffers its output, and its commands
//! then share one sync.

mod synced;

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::mem;
use std::sync::Arc;

use anstream::stream::{AsLockedWrite, RawStream};
use anstream::{AutoStream, ColorChoice};
use console::Term;
use indicatif::{HumanDuration, ProgressBar};
use kvsim_core::storage::disk::Disk;

use self::synced::SyncedStream;
use super::spinner::Spinner;
use crate::command::numbers::{bytes, grouped, seconds};
use crate::command::render::{TextStyle, TextWriter, TimeBase, json, text, tip};
use crate::command::spool::SpoolReader;
use crate::command::{CommandError, CommandResult, Milestone, Response, escape, progress_bar};
use crate::session::{CtrlC, TrackedDisk};

/// The value of `--format`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum OutputFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// The output of a session. The response stream, `answers`, gets the results of commands. The notes
/// stream gets remarks, such as the banner and tips, and in text also the errors.
pub struct Printer {
    pub(super) format: OutputFormat,
    /// The clock of the cluster whose responses are printed.
    pub(crate) time_base: TimeBase,
    pub(super) answers: Box<dyn Write>,
    answer_style: TextStyle,
    pub(super) notes: Box<dyn Write>,
    note_style: TextStyle,
    /// True from [`Printer::start_buffering`] until the next flush.
    is_buffering: bool,
    buffer: OutputBuffer,
    /// The data directory that both streams sync.
    disk: Option<Arc<TrackedDisk>>,
    /// False if progress is not shown, although standard error may be a terminal.
    shows_progress: bool,
    progress: Option<ProgressBar>,
    spinner: Option<Spinner>,
    /// The flag that cuts a long answer short on a terminal.
    pub(crate) interrupt: CtrlC,
    /// The subjects of the tips that were shown.
    tips: BTreeSet<&'static str>,
    /// True while the objects that are printed answer none of the user's own commands.
    pub(super) is_unsolicited: bool,
    /// The number of the other objects so far.
    pub(super) solicited: u64,
}

/// The pending output of both streams, in its order, because they may share a destination.
#[derive(Default)]
struct OutputBuffer {
    parts: Vec<(Stream, Vec<u8>)>,
    bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stream {
    Answers,
    Notes,
}

impl OutputBuffer {
    fn push(&mut self, stream: Stream, bytes: &[u8]) {
        self.bytes += bytes.len();
        match self.parts.last_mut() {
            Some((last_stream, part)) if *last_stream == stream => part.extend_from_slice(bytes),
            _ => self.parts.push((stream, bytes.to_vec())),
        }
    }
}

impl Printer {
    /// Returns a printer for stdout and stderr. An `interactive` text prompt uses only stdout.
    pub(crate) fn standard(format: OutputFormat, interactive: bool) -> Printer {
        let (notes, note_style) = if interactive && format == OutputFormat::Text {
            (with_escape_codes(io::stdout()), stdout_style())
        } else {
            (with_escape_codes(io::stderr()), style_of(&io::stderr()))
        };
        let answers = with_escape_codes(io::stdout());
        Printer { answer_style: stdout_style(), note_style, ..Printer::to(format, answers, notes) }
    }

    /// Returns a printer to two streams that are not terminals.
    pub fn to(format: OutputFormat, answers: Box<dyn Write>, notes: Box<dyn Write>) -> Printer {
        let style = TextStyle::default();
        Printer {
            format,
            time_base: TimeBase::Virtual,
            answers,
            answer_style: style,
            notes,
            note_style: style,
            is_buffering: false,
            buffer: OutputBuffer::default(),
            disk: None,
            shows_progress: true,
            progress: None,
            spinner: None,
            interrupt: CtrlC::default(),
            tips: BTreeSet::new(),
            is_unsolicited: false,
            solicited: 0,
        }
    }

    /// Returns a printer that discards everything.
    pub(super) fn silent() -> Printer {
        let printer = Printer::to(OutputFormat::Text, Box::new(io::sink()), Box::new(io::sink()));
        Printer { shows_progress: false, ..printer }
    }

    /// Returns a printer that shows only the progress that this one would.
    pub(super) fn muted(&self) -> Printer {
        let interrupt = self.interrupt.clone();
        Printer { shows_progress: self.shows_progress, interrupt, ..Printer::silent() }
    }

    /// Returns the style for responses, with the terminal's current width.
    pub(super) fn style(&self) -> TextStyle {
        with_current_width(self.answer_style)
    }

    /// Makes both streams fsync the dirty files of `disk` before each write.
    pub(super) fn sync_before_output(&mut self, disk: Arc<TrackedDisk>) {
        for stream in [&mut self.answers, &mut self.notes] {
            let inner = mem::replace(stream, Box::new(io::sink()));
            *stream = Box::new(SyncedStream { disk: Arc::clone(&disk), inner });
        }
        self.disk = Some(disk);
    }

    /// Returns the disk of [`Printer::sync_before_output`].
    pub(super) fn disk(&self) -> Option<Arc<TrackedDisk>> {
        self.disk.clone()
    }

    /// Fsyncs that disk, for output that takes another way than the two streams.
    pub(super) fn sync_disk(&self) -> io::Result<()> {
        match &self.disk {
            Some(disk) => disk.sync_dirty_files(),
            None => Ok(()),
        }
    }

    /// Describes the fsync of that disk that has failed, if any. Nothing is printed after it.
    pub(super) fn sync_failure(&self) -> Option<&str> {
        self.disk.as_ref()?.sync_failure()
    }

    /// Buffers subsequent output to save system calls, unless the responses go to a terminal.
    ///
    /// A full buffer is flushed. The caller must [flush](Printer::flush) before it waits for
    /// anything.
    pub(super) fn start_buffering(&mut self) {
        self.is_buffering = !self.answer_style.terminal;
    }

    /// Writes the buffered output, and stops buffering.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.is_buffering = false;
        let mut result = Ok(());
        for (stream, bytes) in mem::take(&mut self.buffer).parts {
            if stream == Stream::Notes {
                // A closed stream for notes does not end the session.
                let _ = write_and_flush(&mut self.notes, &bytes);
                continue;
            }
            result = result.and_then(|()| write_and_flush(&mut self.answers, &bytes));
            // After an error the responses stay, so the next call fails too.
            if result.is_err() {
                self.buffer.push(stream, &bytes);
            }
        }
        result
    }

    /// Prints a response. Flushes unless buffering, because another program may be waiting for it.
    pub(crate) fn answer(&mut self, command: &str, response: &Response) -> io::Result<()> {
        self.end_progress();

        // `dump -` writes its data to the response stream, so its summary goes to the notes stream.
        if let Some(lines) = response.dumped_lines() {
            self.write_dump(lines)?;
            self.answer_as_note(response);
            return Ok(());
        }

        if self.format == OutputFormat::Text {
            return self.write_answer(&text::render_with(response, self.style(), self.time_base));
        }
        self.write_object(&json::render(command, response, self.time_base))?;
        for note in response.notes() {
            self.note(note);
        }
        Ok(())
    }

    /// Prints something that answers none of the user's own commands.
    pub(crate) fn unsolicited<T>(&mut self, print: impl FnOnce(&mut Printer) -> T) -> T {
        let was_unsolicited = mem::replace(&mut self.is_unsolicited, true);
        let result = print(self);
        self.is_unsolicited = was_unsolicited;
        result
    }

    /// Writes a line of JSON to the response stream.
    pub(super) fn write_object(&mut self, line: &[u8]) -> io::Result<()> {
        if self.is_unsolicited {
            return self.write_answer(&json::unsolicited(line));
        }
        self.solicited += 1;
        self.write_answer(line)
    }

    /// Prints a command's response, or its error with the line number.
    pub(super) fn result(
        &mut self,
        name: Option<&str>,
        result: &CommandResult,
        line: Option<u64>,
    ) -> io::Result<()> {
        match result {
            Ok(response) => self.answer(name.unwrap_or_default(), response),
            Err(error) => self.failure(name, error, line),
        }
    }

    /// Writes the `lines` of `dump -`, in parts that end with a line.
    fn write_dump(&mut self, lines: SpoolReader) -> io::Result<()> {
        let mut lines = BufReader::new(lines);
        let mut part = Vec::new();
        while lines.by_ref().take(PART_BYTES as u64).read_to_end(&mut part)? > 0 {
            lines.read_until(b'\n', &mut part)?;
            if !self.answer_style.terminal {
                self.write_answer(&part)?;
            } else if self.interrupt.is_set() {
                self.note(REST_NOT_SHOWN);
                break;
            } else {
                self.write_answer(escape_fields(&part).as_bytes())?;
            }
            part.clear();
        }
        Ok(())
    }

    /// Writes or buffers a response. On a terminal, Ctrl-C truncates long output at a line
    /// boundary.
    fn write_answer(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if self.is_buffering {
            self.buffer.push(Stream::Answers, bytes);
            return if self.buffer.bytes < PART_BYTES { Ok(()) } else { self.flush() };
        }

        self.flush()?;

        // A terminal is slow, so it gets long output in parts, with a check for Ctrl-C after each.
        while self.answer_style.terminal
            && let Some(line_end) = bytes.iter().skip(PART_BYTES).position(|byte| *byte == b'\n')
        {
            let (part, rest) = bytes.split_at(PART_BYTES + line_end + 1);
            self.answers.write_all(part)?;
            bytes = rest;
            if self.interrupt.is_set() && !rest.is_empty() {
                self.note(REST_NOT_SHOWN);
                bytes = &[];
            }
        }
        write_and_flush(&mut self.answers, bytes)
    }

    /// Prints a heading for one engine's output, or one file's, to the response stream.
    pub(crate) fn heading(&mut self, engine: &str) -> io::Result<()> {
        #[derive(serde::Serialize)]
        struct Heading<'a> {
            engine: &'a str,
        }

        match self.format {
            OutputFormat::Text => writeln!(self.answers, "== {engine}"),
            OutputFormat::Json => {
                self.unsolicited(|output| output.write_object(&json::line(&Heading { engine })))
            }
        }
    }

    /// Prints a response to the notes stream, as text even if the format is JSON.
    pub(super) fn answer_as_note(&mut self, response: &Response) {
        self.write_note(&self.render_as_note(response));
    }

    pub(super) fn render_as_note(&self, response: &Response) -> Vec<u8> {
        text::render_with(response, with_current_width(self.note_style), self.time_base)
    }

    /// Prints the error of a command. In JSON, a program may be waiting for it as the response.
    pub(crate) fn failure(
        &mut self,
        command: Option<&str>,
        error: &CommandError,
        line: Option<u64>,
    ) -> io::Result<()> {
        self.end_progress();
        if self.format == OutputFormat::Json {
            return self.write_object(&json::error(command, error, line));
        }
        self.write_note(&text::error(error, line, with_current_width(self.note_style)));
        Ok(())
    }

    /// Prints an error to the notes stream, as text even if the format is JSON.
    pub(super) fn failure_as_note(&mut self, error: &CommandError) {
        self.write_note(&text::error(error, None, with_current_width(self.note_style)));
    }

    /// Prints an error to the response stream, for a command that a lesson expects to fail.
    pub(super) fn expected_failure(
        &mut self,
        command: Option<&str>,
        error: &CommandError,
    ) -> io::Result<()> {
        if self.format == OutputFormat::Json {
            return self.failure(command, error, None);
        }
        self.flush()?;
        self.answers.write_all(&text::error(error, None, self.style()))
    }

    /// Draws a progress bar on standard error, if that is a terminal. If the format is JSON, `load`
    /// instead reports its progress as objects on the notes stream.
    pub(super) fn bar(&mut self, milestone: Milestone) {
        if !self.shows_progress {
            return;
        }
        let (done, total, mut text) = match milestone {
            Milestone::Loaded(records, _) if self.format == OutputFormat::Json => {
                let object =
                    serde_json::json!({ "command": "load", "done": false, "lines": records });
                // A closed stream for notes does not end the session.
                let _ = self.notes.write_all(format!("{object}\n").as_bytes());
                return;
            }
            Milestone::Parsed(read, size) => {
                (read, size, format!("{} of {}", bytes(read), bytes(size)))
            }
            Milestone::Filled(done, total)
            | Milestone::Loaded(done, total)
            | Milestone::Dumped(done, total)
            | Milestone::Ran(done, total)
            | Milestone::Checked(done, total) => {
                (done, total, format!("{} of {}", grouped(done), grouped(total)))
            }
            Milestone::Advanced(elapsed, total) => {
                let text = format!("{} of {}", seconds(elapsed), seconds(total));
                (elapsed.as_micros(), total.as_micros(), text)
            }
            Milestone::Percent(percent) => (percent.into(), 100, format!("{percent}%")),
        };
        self.spinner = None;

        let bar = self.progress.get_or_insert_with(|| progress_bar::new(total, "{wide_bar} {msg}"));
        bar.set_length(total);
        bar.set_position(done);
        // Virtual time does not tell how long the wait is. An estimate needs a second of samples.
        if matches!(milestone, Milestone::Advanced(..)) && bar.elapsed().as_secs() >= 1 {
            text += &format!(", about {} left", HumanDuration(bar.eta()));
        }
        bar.set_message(text);
    }

    /// Shows a spinner with the `name` of a command, if that takes long and draws no bar.
    pub(super) fn start_spinner(&mut self, name: &'static str) {
        if self.shows_progress {
            self.spinner = Some(Spinner::start(name));
        }
    }

    /// Removes the progress bar. Call it before writing to the streams directly.
    pub(super) fn end_progress(&mut self) {
        self.spinner = None;
        if let Some(bar) = self.progress.take() {
            bar.finish_and_clear();
        }
    }

    /// Prints the session banner: the cluster, any notes, and suggestions for interactive users.
    pub(crate) fn greet(
        &mut self,
        opening: &[String],
        notes: &[String],
        suggestions: Option<String>,
    ) {
        for line in opening {
            self.notice(line);
        }
        for note in notes {
            self.note(note);
        }

        let mut writer = TextWriter::new(with_current_width(self.note_style));
        if let Some(suggestions) = &suggestions {
            for line in suggestions.lines() {
                writer.line(line);
            }
        }
        self.write_note(&writer.into_bytes());
    }

    /// Prints the tip that goes with a response, unless one on its subject was printed before.
    pub(super) fn tip(&mut self, response: &Response) {
        // The tips suggest commands that only a simulated cluster has.
        if self.time_base == TimeBase::Virtual
            && let Some(tip) = tip(response)
            && self.format == OutputFormat::Text
            && self.tips.insert(tip.subject)
        {
            self.notice(&format!("tip: {}", tip.text));
        }
    }

    /// Prints a dim line to the notes stream.
    pub(crate) fn notice(&mut self, text: &str) {
        let mut writer = TextWriter::new(with_current_width(self.note_style));
        writer.dim(text);
        self.write_note(&writer.into_bytes());
    }

    /// Prints `text` prefixed with `note: `.
    pub(super) fn note(&mut self, text: &str) {
        self.notice(&format!("note: {text}"));
    }

    /// Ignores errors. That of the response stream is returned by the next flush.
    fn write_note(&mut self, bytes: &[u8]) {
        self.buffer.push(Stream::Notes, bytes);
        if !self.is_buffering || self.buffer.bytes >= PART_BYTES {
            let _ = self.flush();
        }
    }
}

fn write_and_flush(stream: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes)?;
    stream.flush()
}

/// Prepares a stream for styled text. A Windows console prints escape codes literally until they
/// are enabled.
pub fn with_escape_codes(stream: impl RawStream + AsLockedWrite + 'static) -> Box<dyn Write> {
    // The style decides on colour. Letting anstream strip codes would also change the raw values in
    // a pipe.
    Box::new(AutoStream::always(stream))
}

/// Returns the style of text on standard output.
pub fn stdout_style() -> TextStyle {
    style_of(&io::stdout())
}

/// Uses colour only on a terminal that can show it, and never with `NO_COLOR`.
fn style_of(stream: &(impl RawStream + IsTerminal)) -> TextStyle {
    let terminal = IsTerminal::is_terminal(stream);
    let color = terminal && AutoStream::choice(stream) != ColorChoice::Never;
    with_current_width(TextStyle { terminal, color, ..TextStyle::default() })
}

/// Returns `style` with the present width of the terminal, whose window may have been resized.
fn with_current_width(style: TextStyle) -> TextStyle {
    if !style.terminal {
        return style;
    }
    // One of the two streams may be redirected, and then has no size.
    let size = [Term::stdout(), Term::stderr()].iter().find_map(Term::size_checked);
    match size {
        Some((_, columns)) => TextStyle { width: columns.into(), ..style },
        None => style,
    }
}

/// Escapes the lines of a dump for a terminal, apart from their tabs and line ends.
fn escape_fields(lines: &[u8]) -> String {
    let escape_line = |line: &[u8]| {
        line.split(|byte| *byte == b'\t').map(escape::escaped).collect::<Vec<_>>().join("\t")
    };
    lines.split(|byte| *byte == b'\n').map(escape_line).collect::<Vec<_>>().join("\n")
}

const REST_NOT_SHOWN: &str = "the rest of the output is not shown";
/// The size of the output buffer, and of the parts in which a terminal gets long output.
const PART_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests;
