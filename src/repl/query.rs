//! Runs [`crate::calculators`] queries such as `compare`, and benchmark curves, as subcommands.

use std::io::ErrorKind;
use std::path::Path;

use super::save::SaveTarget;
use super::{CtrlC, OutputFormat, Printer, ReplError, SessionStatus, editor, interrupt};
use crate::benchmark::{Curve, Settings};
use crate::calculators;
use crate::command::capacity_flags::CapacityFlags;
use crate::command::findings::Findings;
use crate::command::{CommandError, Query, Response};

/// Answers a query from the command line, without a session.
pub(crate) fn run_query(query: &Query, format: OutputFormat) -> Result<SessionStatus, ReplError> {
    let target = SaveTarget::of_query(query, "kvsim", None, editor::confirm)?;
    let interrupt = CtrlC::listen();
    let findings = calculators::answer(query, None, interrupt.flag());
    report(query.spec.name, findings, target, format)
}

/// Runs `kvsim benchmark --curve`, and optionally saves the result.
pub(crate) fn run_curve(
    curve: Curve,
    settings: &Settings,
    save: Option<&Path>,
    format: OutputFormat,
) -> Result<SessionStatus, ReplError> {
    let command = format!("kvsim benchmark --curve {}{}", curve.name(), CapacityFlags::of(&settings.cluster));
    let target = save.map(|path| SaveTarget::of_findings(path, command, None, editor::confirm)).transpose()?;
    let interrupt = CtrlC::listen();
    let findings = curve.measure(settings, &interrupt.flag());
    let findings =
        findings.map_err(|error| if error.is_interrupt() { interrupt::stopped("benchmark") } else { error.into() });
    report("benchmark", findings, target, format)
}

/// Prints and saves the findings of the command `name`, or prints its error.
fn report(
    name: &'static str,
    findings: Result<Findings, CommandError>,
    target: Option<SaveTarget>,
    format: OutputFormat,
) -> Result<SessionStatus, ReplError> {
    let mut output = Printer::standard(format, false);
    let findings = match findings {
        Ok(findings) => findings,
        Err(error) => {
            output.failure(Some(name), &error, None);
            return Ok(match error {
                CommandError::Stopped { .. } => SessionStatus::Interrupted,
                CommandError::Usage(_) => SessionStatus::WrongArguments,
                _ => SessionStatus::Failed,
            });
        }
    };

    // Both are tried before either error is returned, so that one failure does not lose the findings.
    let saved = target.map(|target| target.write_findings(&findings));
    let response = Response::Findings(Box::new(findings));
    let printed = output.answer(name, &response);
    if let Some(saved) = saved {
        output.answer_as_note(&saved?);
    }

    // A reader that goes away, such as `head`, is not an error.
    match printed {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(SessionStatus::Done),
    }
}
