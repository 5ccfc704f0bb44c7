//! Where answers and errors go, in which form.

use std::io::{self, IsTerminal, Write};

use anstream::{AutoStream, ColorChoice};
use console::Term;
use indicatif::{ProgressBar, ProgressStyle};

use crate::command::render::{TextStyle, TextWriter, bytes, clock, json, text};
use crate::command::response::LoadProgress;
use crate::command::{CommandError, Milestone, Response};

/// `--format`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum OutputFormat {
    /// For people.
    #[default]
    Text,
    /// One object a line.
    Json,
}

/// Two streams: results, and everything else.
pub struct Printer {
    format: OutputFormat,
    results: Box<dyn Write>,
    results_look: TextStyle,
    asides: Box<dyn Write>,
    asides_look: TextStyle,
    progress: Option<ProgressBar>,
}

impl Printer {
    /// Standard output and standard error. `interactive`: a person talks to the prompt, so that in text everything
    /// is part of one conversation.
    pub fn standard(format: OutputFormat, interactive: bool) -> Printer {
        let results_look = look(&io::stdout(), io::stdout().is_terminal());
        let (asides, asides_look): (Box<dyn Write>, TextStyle) = if interactive && format == OutputFormat::Text {
            (Box::new(io::stdout()), results_look)
        } else {
            (Box::new(io::stderr()), look(&io::stderr(), io::stderr().is_terminal()))
        };
        Printer { format, results: Box::new(io::stdout()), results_look, asides, asides_look, progress: None }
    }

    /// Two streams that are no terminals.
    pub fn to(format: OutputFormat, results: Box<dyn Write>, asides: Box<dyn Write>) -> Printer {
        let (results_look, asides_look) = (TextStyle::default(), TextStyle::default());
        Printer { format, results, results_look, asides, asides_look, progress: None }
    }

    /// Discards everything.
    pub(super) fn silent() -> Printer {
        Printer::to(OutputFormat::Text, Box::new(io::sink()), Box::new(io::sink()))
    }

    /// Discards answers, and writes errors to standard error.
    pub(super) fn errors_only(format: OutputFormat) -> Printer {
        Printer { results: Box::new(io::sink()), ..Printer::standard(format, false) }
    }

    /// Shows an answer that no command asked for, as text among the asides.
    pub(super) fn aside_answer(&mut self, response: &Response) {
        self.aside(&text::render(response, fitted(self.asides_look)));
    }

    /// Shows an error that a lesson is meant to show, among the answers.
    pub(super) fn expected_failure(&mut self, command: Option<&str>, error: &CommandError) -> io::Result<()> {
        self.results.write_all(&match self.format {
            OutputFormat::Text => text::error(error, None, fitted(self.results_look)),
            OutputFormat::Json => json::error(command, error, None),
        })
    }

    /// Where answers go, to be flushed by who writes there, and how wide that is.
    pub(super) fn results(&mut self) -> (&mut dyn Write, usize) {
        self.end_progress();
        (&mut *self.results, fitted(self.results_look).width)
    }

    /// Both streams.
    pub(super) fn streams(&mut self) -> (&mut dyn Write, &mut dyn Write) {
        self.end_progress();
        (&mut *self.results, &mut *self.asides)
    }

    /// Text or JSON.
    pub(super) fn format(&self) -> OutputFormat {
        self.format
    }

    /// Whether answers are coloured.
    pub(super) fn has_color(&self) -> bool {
        self.results_look.color
    }

    /// An answer, flushed: whoever reads the line may rely on it.
    pub(super) fn answer(&mut self, command: &str, response: &Response) -> io::Result<()> {
        self.end_progress();
        let bytes = match self.format {
            OutputFormat::Text => text::render(response, fitted(self.results_look)),
            OutputFormat::Json => json::render(command, response),
        };
        self.results.write_all(&bytes)?;
        self.results.flush()?;
        if self.format == OutputFormat::Json {
            response.notes().iter().for_each(|note| self.note(note));
        }
        Ok(())
    }

    /// Shows how far a command has come: as a bar, or for a `load` in JSON as a line.
    pub(super) fn progress(
        &mut self,
        milestone: Milestone,
        answer: impl FnOnce(LoadProgress) -> Response,
    ) -> io::Result<()> {
        if let (OutputFormat::Json, Milestone::Loaded(loaded)) = (self.format, milestone) {
            return self.answer("load", &answer(loaded));
        }
        self.bar(milestone);
        Ok(())
    }

    /// Draws a bar on standard error, if that is a terminal.
    pub(super) fn bar(&mut self, milestone: Milestone) {
        let (done, total, text) = match milestone {
            Milestone::Loaded(LoadProgress { bytes: (read, all), .. }) => (read, all, [read, all].map(bytes)),
            Milestone::Advanced(played, all) => (played.0, all.0, [played, all].map(clock)),
        };
        let style =
            || ProgressStyle::with_template("{wide_bar} {msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
        let bar = self.progress.get_or_insert_with(|| ProgressBar::new(total).with_style(style()));
        bar.set_message(text.join(" of "));
        bar.set_length(total);
        bar.set_position(done);
    }

    /// An error, on the stream for asides. That this stream may be closed does not end the session.
    pub(super) fn failure(&mut self, command: Option<&str>, error: &CommandError, line: Option<u64>) {
        self.end_progress();
        let bytes = match self.format {
            OutputFormat::Text => text::error(error, line, fitted(self.asides_look)),
            OutputFormat::Json => json::error(command, error, line),
        };
        self.aside(&bytes);
    }

    /// An opening or closing line.
    pub(super) fn notice(&mut self, text: &str) {
        let mut page = TextWriter::new(fitted(self.asides_look));
        page.dim(text);
        self.aside(&page.into_bytes());
    }

    /// A note: a complete sentence.
    pub(super) fn note(&mut self, text: &str) {
        self.notice(&text::with_prefix("note: ", text));
    }

    fn aside(&mut self, bytes: &[u8]) {
        let _ = self.asides.write_all(bytes).and_then(|()| self.asides.flush());
    }

    fn end_progress(&mut self) {
        if let Some(bar) = self.progress.take() {
            bar.finish_and_clear();
        }
    }
}

/// How standard output looks.
pub fn standard_look() -> TextStyle {
    look(&io::stdout(), io::stdout().is_terminal())
}

/// Colour only on a terminal that can show it, and never with `NO_COLOR`.
fn look<S: anstream::stream::RawStream>(stream: &S, terminal: bool) -> TextStyle {
    let color = terminal && AutoStream::choice(stream) != ColorChoice::Never;
    fitted(TextStyle { terminal, color, ..TextStyle::default() })
}

/// As wide as the terminal is now: its window may have been resized.
fn fitted(look: TextStyle) -> TextStyle {
    let size = || [Term::stdout(), Term::stderr()].iter().find_map(Term::size_checked);
    look.terminal.then(size).flatten().map_or(look, |(_, columns)| TextStyle { width: columns.into(), ..look })
}
