//! Talks to a user who waits for a long command: a spinner, and in a debug build a note on `--release`.

use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use console::Term;
use indicatif::{ProgressBar, ProgressStyle};

use super::side_thread::{SideThread, ThreadOwner};
use crate::command::wrap::fold;

/// A line on standard error with the name of the work and its seconds so far. It goes when it is dropped.
pub struct Spinner {
    _thread: Option<SideThread>,
}

impl Spinner {
    /// Shows a spinner after a second, if standard error is a terminal.
    pub fn start(work: &'static str) -> Spinner {
        let spin = move |command: ThreadOwner| {
            if !command.outlasts(SPINNER_DELAY) {
                return;
            }
            let style = ProgressStyle::default_spinner().tick_chars("|/-\\ ");
            let spinner = ProgressBar::new_spinner().with_style(style);
            loop {
                spinner.set_message(format!("{work}: {} s", (SPINNER_DELAY + spinner.elapsed()).as_secs()));
                spinner.tick();
                if !command.outlasts(TICK) {
                    return spinner.finish_and_clear();
                }
            }
        };
        Spinner { _thread: start_on_terminal(spin) }
    }
}

/// Names `--release` on standard error if it lives for some seconds in a debug build, which plain `cargo run` makes.
pub struct ReleaseNote {
    _thread: Option<SideThread>,
}

impl ReleaseNote {
    /// Starts the wait. The note appears only on a terminal, and only once in a process.
    pub fn start() -> ReleaseNote {
        static IS_SHOWN: AtomicBool = AtomicBool::new(false);
        if !cfg!(debug_assertions) || IS_SHOWN.load(Ordering::Relaxed) {
            return ReleaseNote { _thread: None };
        }

        let show = |command: ThreadOwner| {
            if command.outlasts(NOTE_DELAY) && !IS_SHOWN.swap(true, Ordering::Relaxed) {
                // The note takes the line of the spinner or the progress bar, which is drawn again below it.
                let terminal = Term::buffered_stderr();
                let _ = terminal.clear_line();
                let (_, width) = terminal.size();
                for line in fold(NOTE, width.into(), "note: ".len()) {
                    let _ = terminal.write_line(&line);
                }
                let _ = terminal.flush();
            }
        };
        ReleaseNote { _thread: start_on_terminal(show) }
    }
}

/// Returns `None` if standard error is not a terminal, or if no thread can be started. The command runs all the same.
fn start_on_terminal(write: impl FnOnce(ThreadOwner) + Send + 'static) -> Option<SideThread> {
    if io::stderr().is_terminal() { SideThread::start(write).ok() } else { None }
}

const SPINNER_DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(200);
const NOTE: &str = "note: this is a debug build; cargo run --release is much faster";
/// Longer than a step of the demo or of a lesson should take.
const NOTE_DELAY: Duration = Duration::from_secs(3);
