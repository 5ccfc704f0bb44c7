//! [`TextWriter`], which collects the lines of a response, and [`TextStyle`], which describes where
//! they go.

use anstyle::{AnsiColor, Style};
use console::{Alignment, pad_str};
use kvsim_sim::api::{Diagnostic, ErrorCode};

use super::TimeBase;
use crate::command::escape;
use crate::command::wrap::{fold, widest};

/// The properties of the output stream.
#[derive(Clone, Copy, Debug)]
pub struct TextStyle {
    /// True for a terminal. Long lines are then folded, and stored values are escaped like all
    /// other text.
    pub terminal: bool,
    /// True if colour may be used.
    pub color: bool,
    /// The width in columns; 80 if it is unknown.
    pub width: usize,
}

/// The style of a pipe or a file.
impl Default for TextStyle {
    fn default() -> TextStyle {
        TextStyle { terminal: false, color: false, width: TEXT_WIDTH }
    }
}

/// A buffer for text output. It adds colour, and escapes everything except raw values.
///
/// On a terminal, lines are folded between words at the edge of the window. Rows are never folded.
#[derive(Debug)]
pub struct TextWriter {
    bytes: Vec<u8>,
    pub(super) style: TextStyle,
    /// Whether the durations in the response are virtual or wall-clock times.
    pub(super) base: TimeBase,
}

impl TextWriter {
    /// Returns an empty writer.
    pub fn new(style: TextStyle) -> TextWriter {
        TextWriter { bytes: Vec::with_capacity(USUAL_BYTES), style, base: TimeBase::Virtual }
    }

    /// Adds a line that is never folded: a row of a table, or user data.
    pub fn row(&mut self, text: &str) {
        self.styled(Style::new(), &escape::printable(text.as_bytes()));
    }

    /// Adds a row whose parts have their own styles.
    pub(super) fn spans(&mut self, spans: impl IntoIterator<Item = (Style, String)>) {
        for (style, text) in spans {
            let style = if self.style.color { style } else { Style::new() };
            self.bytes
                .extend(format!("{style}{}{style:#}", escape::escaped(text.as_bytes())).bytes());
        }
        self.bytes.push(b'\n');
    }

    /// Adds a line of plain text.
    pub fn line(&mut self, text: &str) {
        self.sentence(Style::new(), text);
    }

    /// Adds `text` after an ASCII `prefix`. If the line is folded, the further lines are indented
    /// to the start of `text`.
    pub(super) fn hanging(&mut self, prefix: &str, text: &str) {
        let line = format!("{prefix}{text}");
        if !self.style.terminal {
            return self.row(&line);
        }
        for part in fold(&line, self.style.width, prefix.len()) {
            self.row(&part);
        }
    }

    /// Adds a dim line, for details.
    pub(crate) fn dim(&mut self, text: &str) {
        self.sentence(Style::new().dimmed(), text);
    }

    /// Adds a bold line, for the outcome of a command.
    pub fn lead(&mut self, text: &str) {
        self.sentence(Style::new().bold(), text);
    }

    /// Adds a yellow line.
    pub(super) fn warning(&mut self, text: &str) {
        self.sentence(AnsiColor::Yellow.on_default(), text);
    }

    /// Adds a red line.
    pub fn error(&mut self, text: &str) {
        self.sentence(AnsiColor::Red.on_default(), text);
    }

    /// Adds an error message, with its hint on a line of its own.
    pub(crate) fn failure(&mut self, error: &Diagnostic) {
        self.error(&headline(error, self.style.terminal));
        self.hint(error);
    }

    /// Adds the hint of an error, if it has one.
    pub(super) fn hint(&mut self, error: &Diagnostic) {
        if let Some(hint) = &error.hint {
            self.line(&format!("hint: {hint}"));
        }
    }

    /// Adds a value that was read, or `(nil)`.
    pub(super) fn value(&mut self, value: Option<&[u8]>) {
        match value {
            // A terminal would obey control characters in a value. A pipe gets the exact bytes.
            Some(value) if self.style.terminal => self.row(&escape::escaped(value)),
            Some(value) => self.raw(value),
            None => self.line("(nil)"),
        }
    }

    /// Adds a value and a line end without escaping. Never use this for a terminal.
    pub(crate) fn raw(&mut self, value: &[u8]) {
        self.bytes.extend_from_slice(value);
        self.bytes.push(b'\n');
    }

    /// Clears a terminal's screen and its scrollback.
    pub(crate) fn clear_screen(&mut self) {
        self.bytes.extend_from_slice(b"\x1b[H\x1b[2J\x1b[3J");
    }

    /// Returns the text.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Adds a row that stands out from the output of commands: a title or a conclusion.
    pub(super) fn emphasised(&mut self, text: &str) {
        self.styled(AnsiColor::Cyan.on_default().bold(), &escape::printable(text.as_bytes()));
    }

    /// Adds a dim line for each note. Of many notes, those that differ only in their subject and
    /// their numbers share a line.
    pub(super) fn notes(&mut self, notes: &[String]) {
        let mut kinds: Vec<(String, &String, usize)> = Vec::new();
        for note in notes {
            let subject = note.split(' ').next().unwrap_or_default();
            let kind = note.replace(subject, "").replace(|it: char| it.is_ascii_digit(), "");
            match kinds.iter_mut().find(|(other, ..)| *other == kind) {
                Some((.., others)) if notes.len() > MAX_NOTES => *others += 1,
                _ => kinds.push((kind, note, 0)),
            }
        }
        for (_, note, others) in kinds {
            match others {
                0 => self.dim(&format!("note: {note}")),
                _ => self.dim(&format!("note: {note} (and {others} more like this)")),
            }
        }
    }

    /// Adds a table without borders. The first `label_columns` are aligned left, the others right.
    ///
    /// On a narrow terminal, columns are dropped from the right and listed below the table.
    pub(super) fn table<const N: usize>(
        &mut self,
        header: [&str; N],
        label_columns: usize,
        rows: impl IntoIterator<Item = [String; N]>,
    ) {
        self.table_keeping(MIN_COLUMNS, header, label_columns, rows);
    }

    /// Adds a [table](TextWriter::table) that never drops its first `min_columns` columns.
    pub(crate) fn table_keeping<const N: usize>(
        &mut self,
        min_columns: usize,
        header: [&str; N],
        label_columns: usize,
        rows: impl IntoIterator<Item = [String; N]>,
    ) {
        let rows = rows.into_iter().map(|cells| (Style::new(), Vec::from(cells)));
        self.styled_table(min_columns, &header, label_columns, rows);
    }

    /// Like [`TextWriter::table_keeping`], but each row has a style. It has a cell for each title
    /// in `header`.
    pub(super) fn styled_table(
        &mut self,
        min_columns: usize,
        header: &[&str],
        label_columns: usize,
        rows: impl IntoIterator<Item = (Style, Vec<String>)>,
    ) {
        let titles = (Style::new(), header.iter().map(|title| title.to_string()).collect());
        let rows: Vec<(Style, Vec<String>)> = std::iter::once(titles).chain(rows).collect();
        let mut widths: Vec<usize> = (0..header.len())
            .map(|column| widest(rows.iter().map(|(_, row)| &row[column])))
            .collect();

        // Drop columns until the table fits, with two spaces between its columns.
        let total = |widths: &[usize]| widths.iter().sum::<usize>() + 2 * (widths.len() - 1);
        while self.style.terminal && widths.len() > min_columns && total(&widths) > self.style.width
        {
            widths.pop();
        }

        for (style, row) in &rows {
            // `zip` leaves out the columns whose widths were removed.
            let mut cells = Vec::with_capacity(widths.len());
            for (column, (cell, width)) in row.iter().zip(&widths).enumerate() {
                let side = if column < label_columns { Alignment::Left } else { Alignment::Right };
                cells.push(pad_str(cell, *width, side, None));
            }
            self.styled(*style, &escape::printable(cells.join("  ").trim_end().as_bytes()));
        }
        if widths.len() < header.len() {
            self.dim(&format!("A wider window also shows: {}", header[widths.len()..].join(", ")));
        }
    }

    /// Adds escaped text, which is folded on a terminal.
    fn sentence(&mut self, style: Style, text: &str) {
        let text = escape::printable(text.as_bytes());
        if self.style.terminal {
            for line in fold(&text, self.style.width, 0) {
                self.styled(style, &line);
            }
        } else {
            self.styled(style, &text);
        }
    }

    /// Adds a line of text that is already escaped.
    fn styled(&mut self, style: Style, text: &str) {
        let line = if self.style.color { &format!("{style}{text}{style:#}") } else { text };
        self.raw(line.as_bytes());
    }
}

/// Returns the first line of an error: `error[KV-E136]: node2 is down`.
pub(crate) fn headline(error: &Diagnostic, is_terminal: bool) -> String {
    match error.code {
        // Nobody looks up the code of a typing mistake, but a program may match it.
        Some(ErrorCode::Usage) if is_terminal => format!("error: {}", error.sentence()),
        Some(code) => format!("error[{code}]: {}", error.sentence()),
        None => error.sentence(),
    }
}

/// The width of an ordinary terminal, in columns.
pub(super) const TEXT_WIDTH: usize = 80;
/// Enough for the response to a put or a get.
const USUAL_BYTES: usize = 256;
/// The number of columns that most tables keep in the narrowest window.
const MIN_COLUMNS: usize = 4;

/// More notes would bury the result.
const MAX_NOTES: usize = 3;
