//! Ctrl-C while a command runs, or while a script waits for its next line.
//!
//! The signal sets a flag. The [`Cluster`](kvsim_sim::cluster::Cluster) checks it between events,
//! and the client of live nodes while it waits. The prompt itself gets no signal: the line editor
//! reads Ctrl-C as a key.
//!
//! Other long-running work also polls the flag: listings between shards, replays between records,
//! and `check` between WALs. A third Ctrl-C during one command exits immediately, which the WALs
//! survive like any other crash.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::{io, process};

use super::SessionStatus;
use super::lines::NextLines;
use crate::command::CommandError;

/// The flag that Ctrl-C sets.
#[derive(Clone, Debug, Default)]
pub struct CtrlC(Arc<AtomicBool>);

impl CtrlC {
    /// Returns a new flag, and installs the signal handler that sets it.
    pub fn listen() -> CtrlC {
        let interrupt = CtrlC::default();
        interrupt.install(None);
        interrupt
    }

    /// Installs the signal handler. It also sends to `waker`, to end a script's wait for its next
    /// line.
    pub fn install(&self, waker: Option<SyncSender<NextLines>>) {
        let flag = self.flag();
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

    pub fn flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.0)
    }

    pub fn set(&self, is_set: bool) {
        self.0.store(is_set, Ordering::Relaxed);
    }

    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Returns the error for Ctrl-C during a command that runs on clusters of its own.
pub(crate) fn stopped(command: &'static str) -> CommandError {
    CommandError::Stopped { command, detail: "; your cluster is unchanged".to_owned() }
}

/// The number of repeated Ctrl-C presses that forces an exit.
const MAX_REPEATS: u32 = 2;
