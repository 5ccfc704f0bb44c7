//! Measures, wraps and truncates text to fit a column width.

use console::measure_text_width;
use textwrap::{Options, WordSplitter};

use super::escape;

/// Breaks `text` between words into lines of at most `width` columns. Indents the lines after the
/// first.
///
/// Keeps runs of spaces within a line. Never splits a word, even at a hyphen, so that flags and
/// paths can be copied. A command in backticks is not split either, if it fits on a line.
pub fn fold(text: &str, width: usize, indent: usize) -> Vec<String> {
    let indent = " ".repeat(indent);
    let options = Options::new(width)
        .subsequent_indent(&indent)
        .break_words(false)
        .word_splitter(WordSplitter::NoHyphenation);
    let text = join_commands(text, width.saturating_sub(indent.len()));
    textwrap::wrap(&text, options).iter().map(|line| line.replace(JOINER, " ")).collect()
}

/// Makes one word of each command in backticks that fits into `width` with its punctuation.
fn join_commands(text: &str, width: usize) -> String {
    let mut parts: Vec<String> = text.split('`').map(str::to_owned).collect();
    // Every second part is a command, unless its closing backtick is missing.
    let closed = parts.len() - 1;
    for command in parts[..closed].iter_mut().skip(1).step_by(2) {
        if measure_text_width(command) + "(``),".len() <= width {
            *command = command.replace(' ', JOINER);
        }
    }
    parts.join("`")
}

/// Joins `items` with `separator` after `prefix`, on lines of at most `width` bytes where the items
/// allow it.
///
/// The lines after the first are indented by the length of the prefix.
pub(crate) fn flow(
    prefix: &str,
    items: impl IntoIterator<Item: AsRef<str>>,
    separator: &str,
    width: usize,
) -> Vec<String> {
    // A line that breaks ends with the separator, so each item must leave room for it.
    let end = separator.trim_end();
    let mut lines = Vec::new();
    let mut line = prefix.to_owned();
    for (nth, item) in items.into_iter().enumerate() {
        let item = item.as_ref();
        if nth > 0 {
            let fits = line.len() + separator.len() + item.len() + end.len() <= width;
            if fits {
                line += separator;
            } else {
                lines.push(line + end);
                line = " ".repeat(prefix.len());
            }
        }
        line += item;
    }
    lines.push(line);
    lines
}

/// Escapes a label, and cuts it to `width` columns.
pub(crate) fn clipped(label: &str, width: usize) -> String {
    let label = escape::escaped(label.as_bytes());
    if measure_text_width(&label) <= width {
        return label;
    }

    // Keep the longest prefix that leaves the last column for the ellipsis.
    let mut prefix = "";
    for (end, _) in label.char_indices() {
        if measure_text_width(&label[..end]) >= width {
            break;
        }
        prefix = &label[..end];
    }
    format!("{prefix}…")
}

/// Returns the number of columns of the widest text.
pub(crate) fn widest<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> usize {
    texts.into_iter().map(|text| measure_text_width(text.as_ref())).max().unwrap_or(0)
}

/// Stands for a space that must not break: a private-use character, one column wide.
const JOINER: &str = "\u{e000}";

#[cfg(test)]
mod tests;
