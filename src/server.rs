//! The servers that other programs talk to.
//!
//! - [`node`]: one node of a cluster as a process of its own.
//! - [`http`]: its HTTP server, in front of a [`service::Service`]; and the server of `kvsim ui`.
//!
//! Tests: the `tests` beside each module; `tests/integration/processes` and
//! `tests/integration/cli/ui.rs`.

pub mod http;
pub mod limits;
pub mod node;
mod prometheus;
pub mod service;

use std::io;

/// Installs handlers for Ctrl-C, SIGTERM and SIGHUP, and returns a future that resolves on the
/// first signal. Must be called within a tokio runtime.
#[cfg(unix)]
fn catch_termination() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    // A handler would undo `nohup`.
    let hangup = if ignores_hangup() { None } else { Some(signal(SignalKind::hangup())?) };
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            Some(()) = async { hangup?.recv().await } => {}
        }
    })
}

/// Returns true if SIGHUP is ignored. Asking the system would need unsafe code, so this starts a
/// shell, which inherits the setting, and checks whether it survives the signal.
#[cfg(unix)]
fn ignores_hangup() -> bool {
    std::process::Command::new("/bin/sh")
        .args(["-c", "kill -s HUP $$"])
        .status()
        .is_ok_and(|status| status.success())
}

/// The Windows equivalent. A process has five seconds to exit after its console closes.
#[cfg(windows)]
fn catch_termination() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close};
    let mut interrupt = ctrl_c()?;
    let mut terminate = ctrl_break()?;
    let mut close = ctrl_close()?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = close.recv() => {}
        }
    })
}
