//! Runs a command of [`crate::answers`] for the program, without a session.

use super::interrupt::CtrlC;
use super::save::{FindingsTarget, confirm_on_terminal};
use super::{OutputFormat, Printer, SessionStatus, ShellError};
use crate::command::{CommandError, Query, Response};

/// Answers `kvsim compare ..` and its like.
pub fn run_query(query: &Query, format: OutputFormat) -> Result<SessionStatus, ShellError> {
    let target = FindingsTarget::new(query, "kvsim", None, confirm_on_terminal)?;
    let mut output = Printer::standard(format, false);
    match super::inevitable::answer(query, None, &CtrlC::listen(None)) {
        Ok(findings) => {
            let saved = target.map(|target| target.write(&findings));
            let response = Response::Findings(Box::new(findings));
            let shown = output.answer(query.spec.name, &response);
            saved.transpose()?.iter().for_each(|saved| output.aside_answer(saved));
            match shown {
                Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => Err(error.into()),
                _ => Ok(if response.ok() { SessionStatus::Done } else { SessionStatus::Failed }),
            }
        }
        Err(error) => {
            output.failure(Some(query.spec.name), &error, None);
            Ok(match error {
                CommandError::Stopped { .. } => SessionStatus::Interrupted,
                CommandError::Usage(_) => SessionStatus::WrongArguments,
                _ => SessionStatus::Failed,
            })
        }
    }
}
