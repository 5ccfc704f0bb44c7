//! The servers that other programs talk to.
//!
//! - [`node`]: one node of a cluster as a process of its own.
//! - [`http`]: its HTTP server, in front of a [`service::Service`]; and the server of `kvsim ui`.
//!
//! Tests: the `tests` beside each module; `tests/integration/processes` and `tests/integration/cli/ui.rs`.

pub mod http;
pub mod limits;
pub mod node;
mod prometheus;
pub mod service;

use std::io;

/// The termination signals. Until this value is created, they kill the process.
struct Termination {
    #[cfg(unix)]
    signals: (tokio::signal::unix::Signal, tokio::signal::unix::Signal),
    #[cfg(windows)]
    signals: (tokio::signal::windows::CtrlC, tokio::signal::windows::CtrlBreak),
}

impl Termination {
    /// Installs the signal handlers. Must be called within a tokio runtime.
    #[cfg(unix)]
    fn catch() -> io::Result<Termination> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Termination { signals: (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?) })
    }

    /// Installs the signal handlers. Must be called within a tokio runtime.
    #[cfg(windows)]
    fn catch() -> io::Result<Termination> {
        use tokio::signal::windows::{ctrl_break, ctrl_c};
        Ok(Termination { signals: (ctrl_c()?, ctrl_break()?) })
    }

    /// Waits for one of the signals.
    async fn wait(mut self) {
        let (interrupt, stop) = &mut self.signals;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = stop.recv() => {}
        }
    }
}
