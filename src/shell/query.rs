//! Runs a query of [`crate::tools::calculators`], such as `compare`, as a command of the program.

use std::io::ErrorKind;

use super::save::SaveTarget;
use super::{CtrlC, OutputFormat, Printer, SessionStatus, ShellError, editor};
use crate::command::{CommandError, Query, Response};
use crate::tools::calculators;

/// Answers a query from the command line, without a session.
pub fn run_query(query: &Query, format: OutputFormat) -> Result<SessionStatus, ShellError> {
    let target = SaveTarget::of_query(query, "kvsim", None, editor::confirm)?;
    let mut output = Printer::standard(format, false);
    let interrupt = CtrlC::listen(None);

    let findings = match calculators::answer(query, None, interrupt.flag()) {
        Ok(findings) => findings,
        Err(error) => {
            output.failure(Some(query.spec.name), &error, None);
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
    let printed = output.answer(query.spec.name, &response);
    if let Some(saved) = saved {
        output.answer_as_note(&saved?);
    }

    // A reader that goes away, such as `head`, is not an error.
    match printed {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(SessionStatus::of(response.ok())),
    }
}
