//! The handler of Ctrl-C, which sets a [`CtrlC`] flag.
//!
//! A third Ctrl-C during one command exits immediately, which the WALs survive like any other
//! crash.

use std::sync::atomic::Ordering;
use std::sync::mpsc::SyncSender;
use std::{io, process};

use super::SessionStatus;
use super::lines::NextLines;
use crate::session::CtrlC;

/// Returns a new flag, and installs the signal handler that sets it.
pub fn listen() -> CtrlC {
    let interrupt = CtrlC::default();
    install(&interrupt, None);
    interrupt
}

/// Installs the signal handler. It also sends to `waker`, to end a script's wait for its next line.
pub fn install(interrupt: &CtrlC, waker: Option<SyncSender<NextLines>>) {
    let flag = interrupt.flag();
    let mut repeats = 0;

    // If a handler is already installed, keep it.
    let _ = ctrlc::set_handler(move || {
        // The flag is cleared before each typed line, so the count starts again with it.
        let was_set = flag.swap(true, Ordering::Relaxed);
        repeats = if was_set { repeats + 1 } else { 0 };
        if repeats >= MAX_REPEATS {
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
