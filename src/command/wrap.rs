//! Fits text into a number of columns: measures it, breaks it into lines, or cuts it.

use console::measure_text_width;

use super::escape;

/// Breaks `text` between words into lines of at most `width` columns. Indents the lines after the first.
///
/// Keeps runs of spaces within a line. Never breaks a word, or a number from its `%`: a longer one ends its line.
pub fn fold(text: &str, width: usize, indent: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest = text.to_owned();
    while let Some(edge) = first_beyond(&rest, width) {
        // A break within the indent would not shorten the rest, and the loop would never end.
        let spaces = rest.match_indices(' ').map(|(at, _)| at);
        let mut breaks = spaces.filter(|at| *at > indent && !rest[at + 1..].starts_with('%'));
        // If the first character beyond the width is a space, the line is exactly full.
        let Some(at) = breaks.clone().take_while(|at| *at <= edge).last().or_else(|| breaks.next()) else { break };

        let tail = rest.split_off(at);
        lines.push(rest);
        rest = " ".repeat(indent) + tail.trim_start();
    }
    lines.push(rest);
    lines
}

/// Returns the offset of the first character that does not fit into `width` columns.
fn first_beyond(text: &str, width: usize) -> Option<usize> {
    let mut columns = 0;
    text.char_indices().find_map(|(at, letter)| {
        columns += if letter.is_ascii() { 1 } else { measure_text_width(letter.encode_utf8(&mut [0; 4])) };
        (columns > width).then_some(at)
    })
}

/// Joins `items` with `separator` after `prefix`, on lines of at most `width` bytes where the items allow it.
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
        if nth > 0 && line.len() + separator.len() + item.as_ref().len() + end.len() > width {
            lines.push(line + end);
            line = " ".repeat(prefix.len());
        } else if nth > 0 {
            line += separator;
        }
        line += item.as_ref();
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
    // The last column is left for the ellipsis.
    let starts = label.char_indices().map(|(end, _)| &label[..end]);
    let longest = starts.take_while(|start| measure_text_width(start) < width).last().unwrap_or_default();
    format!("{longest}…")
}

/// Returns the number of columns of the widest text.
pub(crate) fn widest<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> usize {
    texts.into_iter().map(|text| measure_text_width(text.as_ref())).max().unwrap_or(0)
}

#[cfg(test)]
mod tests;
