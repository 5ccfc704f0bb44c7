//! The handler of Ctrl-C, which sets a [`CtrlC`] flag.
//!
//! A third Ctrl-C during one command exits immediately, which the WALs survive like any other
//! crash.
//!
//! Outside the prompt, the process then [dies of the signal](pass_on). A shell that sees an exit
//! code instead assumes that Ctrl-C was ordinary input, and goes on with its script.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, LazyLock};
use std::{io, process};

use signal_hook::consts::SIGINT;

use super::SessionStatus;
use super::lines::NextLines;
use crate::session::CtrlC;

/// Set by a Ctrl-C outside the prompt.
static WAS_PRESSED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Returns a new flag, and installs the signal handler that sets it.
pub fn listen() -> CtrlC {
    let interrupt = CtrlC::default();
    install(&interrupt, None);
    interrupt
}

/// Installs the signal handler. It also sends to `waker`, to end a script's wait for its next line.
pub fn install(interrupt: &CtrlC, waker: Option<SyncSender<NextLines>>) {
    set_handler(interrupt, waker);
    // The handler above runs on a thread, which may be too late for a process that is ending.
    if cfg!(unix) {
        let _ = signal_hook::flag::register(SIGINT, Arc::clone(&WAS_PRESSED));
    }
}

/// Like [`install`], for the prompt, where Ctrl-C stops only the running command.
pub fn install_for_prompt(interrupt: &CtrlC) {
    set_handler(interrupt, None);
}

/// Takes a Ctrl-C as the ordinary end of a command, after which a script goes on.
pub fn consume(interrupt: &CtrlC) {
    interrupt.set(false);
    WAS_PRESSED.store(false, Ordering::SeqCst);
}

/// Ends the process by SIGINT, if Ctrl-C has come before it was ready to exit with `status`.
/// Windows has no such end.
pub fn pass_on(status: SessionStatus) {
    if cfg!(unix) && (status == SessionStatus::Interrupted || WAS_PRESSED.load(Ordering::SeqCst)) {
        let _ = signal_hook::low_level::emulate_default_handler(SIGINT);
    }
}

fn set_handler(interrupt: &CtrlC, waker: Option<SyncSender<NextLines>>) {
    let flag = interrupt.flag();
    let mut repeats = 0;

    // If a handler is already installed, keep it.
    let _ = ctrlc::set_handler(move || {
        // The flag is cleared before each typed line, so the count starts again with it.
        let was_set = flag.swap(true, Ordering::Relaxed);
        repeats = if was_set { repeats + 1 } else { 0 };
        if repeats >= MAX_REPEATS {
            pass_on(SessionStatus::Failed);
            process::exit(SessionStatus::Interrupted as i32);
        }
        if let Some(waker) = &waker {
            // A full channel needs no message: the script checks the flag before it runs the
            // waiting line.
            let _ = waker.try_send(vec![Err(io::ErrorKind::Interrupted.into())]);
        }
    });
}

/// The number of repeated Ctrl-C presses that forces an exit.
const MAX_REPEATS: u32 = 2;
