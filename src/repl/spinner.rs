//! Shows a spinner while a long command runs.

use std::io::{self, IsTerminal};
use std::time::Duration;

use crate::command::progress_bar;
use crate::session::side_thread::{SideThread, StopSignal};

/// A line on standard error with a task's name and elapsed seconds. It is cleared on drop.
pub struct Spinner {
    _thread: Option<SideThread>,
}

impl Spinner {
    /// Shows a spinner after a second, if standard error is a terminal.
    pub fn start(work: &'static str) -> Spinner {
        if !io::stderr().is_terminal() {
            return Spinner { _thread: None };
        }
        // If no thread can be started, the command runs without a spinner.
        Spinner { _thread: SideThread::start(move |stop| spin(work, &stop)).ok() }
    }
}

fn spin(work: &str, stop: &StopSignal) {
    if !stop.sleep(SPINNER_DELAY) {
        return;
    }

    let spinner = progress_bar::new(0, "{spinner} {msg}");
    loop {
        let seconds = (SPINNER_DELAY + spinner.elapsed()).as_secs();
        spinner.set_message(format!("{work}: {seconds} s"));
        spinner.tick();
        if !stop.sleep(TICK) {
            break;
        }
    }
    spinner.finish_and_clear();
}

const SPINNER_DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(200);
