//! Talks to a user who waits for a long command: a spinner, and in a debug build a note on `--release`.

use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use console::Term;
use indicatif::{ProgressBar, ProgressStyle};

use crate::command::wrap::fold;

/// A line on standard error with the name of the work and its seconds so far. It goes when it is dropped.
pub struct Spinner {
    _thread: Option<SideThread>,
}

impl Spinner {
    /// Shows a spinner after a second, if standard error is a terminal.
    pub fn start(work: &'static str) -> Spinner {
        let spin = move |command: RunningCommand| {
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
        Spinner { _thread: SideThread::start(spin) }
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

        let show = |command: RunningCommand| {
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
        ReleaseNote { _thread: SideThread::start(show) }
    }
}

/// A thread that writes to the terminal while a command runs. Dropping it ends the thread.
struct SideThread(Option<(Sender<()>, JoinHandle<()>)>);

impl SideThread {
    /// Returns `None` if standard error is not a terminal, or if no thread can be started. The command runs all the same.
    fn start(write: impl FnOnce(RunningCommand) + Send + 'static) -> Option<SideThread> {
        if !io::stderr().is_terminal() {
            return None;
        }
        let (sender, receiver) = channel();
        let thread = thread::Builder::new().spawn(|| write(RunningCommand(receiver))).ok()?;
        Some(SideThread(Some((sender, thread))))
    }
}

impl Drop for SideThread {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            // The thread must have finished with the terminal before the answer is printed.
            let _ = thread.join();
        }
    }
}

/// The command, as its [`SideThread`] sees it.
struct RunningCommand(Receiver<()>);

impl RunningCommand {
    /// Waits until the command ends, or for `time`. Returns true if it still runs.
    fn outlasts(&self, time: Duration) -> bool {
        self.0.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }
}

const SPINNER_DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(200);
const NOTE: &str = "note: this is a debug build; cargo run --release is much faster";
/// Longer than a step of the demo or of a lesson should take.
const NOTE_DELAY: Duration = Duration::from_secs(3);
