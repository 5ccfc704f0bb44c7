//! Runs a query of [`crate::tools::calculators`], such as `compare`, as a command of the program.

use std::io::ErrorKind;

use super::save::SaveTarget;
use super::{CtrlC, OutputFormat, Printer, SessionStatus, ShellError, prompt};
use crate::command::{CommandError, Query, Response};
use crate::tools::calculators;

/// Answers a query from the command line, without a session.
pub fn run_query(query: &Query, format: OutputFormat) -> Result<SessionStatus, ShellError> {
    let target = SaveTarget::of_query(query, "kvsim", None, prompt::confirm)?;
    let mut output = Printer::standard(format, false);
    let interrupt = CtrlC::listen(None);
    let findings = calculators::answer(query, None, interrupt.flag());
    let findings = match findings.inspect_err(|error| output.failure(Some(query.spec.name), error, None)) {
        Ok(findings) => findings,
        Err(CommandError::Stopped { .. }) => return Ok(SessionStatus::Interrupted),
        Err(CommandError::Usage(_)) => return Ok(SessionStatus::WrongArguments),
        Err(_) => return Ok(SessionStatus::Failed),
    };
    let saved = target.map(|target| target.write_findings(&findings));
    let response = Response::Findings(Box::new(findings));
    let printed = output.answer(query.spec.name, &response);
    saved.transpose()?.iter().for_each(|saved| output.answer_as_note(saved));
    match printed {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(SessionStatus::of(response.ok())),
    }
}
