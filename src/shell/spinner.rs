//! Shows that a command is still at work, if it reports no progress of its own.

use std::io::{self, IsTerminal};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

/// A line on standard error with the name of the work and its seconds so far. It goes when it is dropped.
pub struct Spinner(Option<(Sender<()>, JoinHandle<()>)>);

impl Spinner {
    /// Shows a spinner after a second, if standard error is a terminal.
    pub fn start(work: &'static str) -> Spinner {
        if !io::stderr().is_terminal() {
            return Spinner(None);
        }

        let (sender, stop) = channel();
        let goes_on = move |wait| stop.recv_timeout(wait) == Err(RecvTimeoutError::Timeout);
        let spin = move || {
            if !goes_on(DELAY) {
                return;
            }
            let style = ProgressStyle::default_spinner().tick_chars("|/-\\ ");
            let spinner = ProgressBar::new_spinner().with_style(style);
            loop {
                spinner.set_message(format!("{work}: {} s", (DELAY + spinner.elapsed()).as_secs()));
                spinner.tick();
                if !goes_on(TICK) {
                    return spinner.finish_and_clear();
                }
            }
        };
        // Without a thread the command runs all the same.
        Spinner(thread::Builder::new().spawn(spin).ok().map(|thread| (sender, thread)))
    }
}

impl Drop for Spinner {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            // The line must be gone before the answer is printed.
            let _ = thread.join();
        }
    }
}

const DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(200);
