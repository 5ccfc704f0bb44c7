//! Prints the text of a lesson, folded to the width of the terminal.

use std::io;

use super::MAX_WIDTH;
use crate::command::Response;
use crate::command::wrap::fold;
use crate::repl::console::Console;

pub(super) fn print(paragraph: &str, console: &mut Console) -> io::Result<()> {
    print_indented(paragraph, 0, console)
}

/// Prints a title or a conclusion.
pub(super) fn emphasise(paragraph: &str, console: &mut Console) -> io::Result<()> {
    let lines = fold(paragraph, width(console), 0);
    console.output.unsolicited(|output| output.answer("lesson", &Response::Emphasised(lines)))
}

/// Prints a paragraph, and indents its lines after the first.
pub(super) fn print_indented(
    paragraph: &str,
    indent: usize,
    console: &mut Console,
) -> io::Result<()> {
    let lines = fold(paragraph, width(console), indent);
    console.output.unsolicited(|output| output.answer("lesson", &Response::Demonstrated(lines)))
}

pub(super) fn width(console: &Console) -> usize {
    console.output.style().width.min(MAX_WIDTH)
}
