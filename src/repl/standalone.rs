//! Runs the subcommands that print one result without opening a session, such as `balance`.

use std::io::{self, ErrorKind};

use kvsim_sim::api::balance::{BalanceOptions, BalanceReport};

use super::{OutputFormat, Printer, ReplError, SessionStatus};
use crate::command::{CommandError, Response};

/// Runs `kvsim balance`.
pub(crate) fn run_balance(
    options: &BalanceOptions,
    format: OutputFormat,
) -> Result<SessionStatus, ReplError> {
    let report = BalanceReport::without_cluster(options).map_err(CommandError::from)?;
    status_after(Printer::standard(format, false).answer("balance", &Response::Balance(report)))
}

/// Returns the status after printing a result. A reader that goes away, such as `head`, is not an
/// error.
pub(super) fn status_after(printed: io::Result<()>) -> Result<SessionStatus, ReplError> {
    match printed {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(SessionStatus::Done),
    }
}
