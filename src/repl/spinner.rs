//! Shows a spinner while a long command runs.

use std::io::{self, IsTerminal};
use std::time::Duration;

use super::side_thread::{SideThread, ThreadOwner};
use crate::command::progress_bar;

/// A line on standard error with a task's name and elapsed seconds. It is cleared on drop.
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
            let spinner = progress_bar::new(0, "{spinner} {msg}");
            loop {
                spinner.set_message(format!(
                    "{work}: {} s",
                    (SPINNER_DELAY + spinner.elapsed()).as_secs()
                ));
                spinner.tick();
                if !command.outlasts(TICK) {
                    return spinner.finish_and_clear();
                }
            }
        };
        // If no thread can be started, the command runs without a spinner.
        let thread = if io::stderr().is_terminal() { SideThread::start(spin).ok() } else { None };
        Spinner { _thread: thread }
    }
}

const SPINNER_DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(200);
