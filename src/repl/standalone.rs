//! Runs the subcommands that print one result without opening a session: `balance` and
//! `benchmark --curve`.

use std::io::{self, ErrorKind};
use std::path::Path;

use kvsim_sim::api::balance::{BalanceOptions, BalanceReport};

use super::{OutputFormat, Printer, ReplError, SessionStatus, editor, signal};
use crate::benchmark::{Curve, Settings};
use crate::command::settings::{defaults, difference, flags};
use crate::command::{CommandError, Response};
use crate::session::interrupt;
use crate::session::save::SaveTarget;

/// Runs `kvsim balance`.
pub(crate) fn run_balance(
    options: &BalanceOptions,
    format: OutputFormat,
) -> Result<SessionStatus, ReplError> {
    let report = BalanceReport::without_cluster(options).map_err(CommandError::from)?;
    status_after(Printer::standard(format, false).answer("balance", &Response::Balance(report)))
}

/// Runs `kvsim benchmark --curve`, and optionally saves the result.
pub(crate) fn run_curve(
    curve: Curve,
    settings: &Settings,
    save: Option<&Path>,
    format: OutputFormat,
) -> Result<SessionStatus, ReplError> {
    let flags = flags(difference(&defaults(), &settings.cluster));
    let command = format!("kvsim benchmark --curve {} {flags}", curve.name());
    let target = save.map(|path| SaveTarget::for_findings(path, editor::confirm)).transpose()?;
    let interrupt = signal::listen();
    let mut output = Printer::standard(format, false);
    let findings = match curve.measure(settings, &interrupt.flag()) {
        Ok(findings) => findings,
        Err(error) if error.is_interrupt() => {
            output.failure(Some("benchmark"), &interrupt::stopped("benchmark"), None);
            return Ok(SessionStatus::Interrupted);
        }
        Err(error) => {
            output.failure(Some("benchmark"), &error.into(), None);
            return Ok(SessionStatus::Failed);
        }
    };

    // Try to save and to print before returning either error, so that one failure does not lose the
    // measurements.
    let saved = target.map(|target| target.write_findings(&command, &findings));
    let response = Response::Findings(Box::new(findings));
    let printed = output.answer("benchmark", &response);
    if let Some(saved) = saved {
        output.answer_as_note(&saved?);
    }
    status_after(printed)
}

/// Returns the status after printing a result. A reader that goes away, such as `head`, is not an
/// error.
fn status_after(printed: io::Result<()>) -> Result<SessionStatus, ReplError> {
    match printed {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(SessionStatus::Done),
    }
}
