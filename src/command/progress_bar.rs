//! Progress bars that are cleared correctly after Ctrl-C.
//!
//! indicatif leaves the cursor in the last column. The terminal's echo of `^C` then wraps, and the
//! wrong line is cleared. So these bars return the cursor to the first column.

use std::io;

use console::Term;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, TermLike};

/// Returns a bar of `length` steps on standard error. The `template` is in indicatif's syntax.
pub(crate) fn new(length: u64, template: &str) -> ProgressBar {
    let style =
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::with_draw_target(Some(length), target()).with_style(style.tick_chars("|/-\\ "))
}

/// Returns standard error, or a hidden target if that is not a terminal.
pub(crate) fn target() -> ProgressDrawTarget {
    if ProgressDrawTarget::stderr().is_hidden() {
        return ProgressDrawTarget::hidden();
    }
    ProgressDrawTarget::term_like_with_hz(
        Box::new(StatusLine(Term::buffered_stderr())),
        DRAWS_PER_SECOND,
    )
}

/// A terminal that returns the cursor to the first column after each draw.
#[derive(Debug)]
struct StatusLine(Term);

impl TermLike for StatusLine {
    fn flush(&self) -> io::Result<()> {
        self.0.write_str("\r")?;
        self.0.flush()
    }

    fn width(&self) -> u16 {
        self.0.width()
    }

    fn move_cursor_up(&self, count: usize) -> io::Result<()> {
        self.0.move_cursor_up(count)
    }

    fn move_cursor_down(&self, count: usize) -> io::Result<()> {
        self.0.move_cursor_down(count)
    }

    fn move_cursor_right(&self, count: usize) -> io::Result<()> {
        self.0.move_cursor_right(count)
    }

    fn move_cursor_left(&self, count: usize) -> io::Result<()> {
        self.0.move_cursor_left(count)
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.0.write_line(text)
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        self.0.write_str(text)
    }

    fn clear_line(&self) -> io::Result<()> {
        self.0.clear_line()
    }
}

const DRAWS_PER_SECOND: u8 = 20;
