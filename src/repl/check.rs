//! `kvsim check FILE`: checks a recorded history for linearizability.
//!
//! The check is read-only, so Ctrl-C needs no handler and simply exits.

use std::io::ErrorKind;
use std::path::Path;

use kvsim_core::types::Duration;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_sim::history::{self, RecordedHistory, Verdict};

use super::save::SaveTarget;
use super::{OutputFormat, Printer, ReplError, SessionStatus};
use crate::command::{CommandError, Milestone, Response, escape, files};

/// Prints the verdict on the history in a file.
///
/// An invalid history file counts as a usage error, so that a script can tell it from a violation.
pub(crate) fn check_history(
    path: &Path,
    format: OutputFormat,
    save: Option<&Path>,
) -> Result<SessionStatus, ReplError> {
    let target = save.map(SaveTarget::of_page).transpose()?;
    let mut output = Printer::standard(format, false);
    let (history, verdict) = match read_and_judge(path, &mut output) {
        Ok(judged) => judged,
        Err(error) => {
            output.failure(Some("check"), &error, None);
            return Ok(SessionStatus::WrongArguments);
        }
    };

    let status = verdict.is_linearizable().map_or(SessionStatus::Undecided, SessionStatus::of);
    if let Some(target) = target {
        let command = format!("kvsim check {}", escape::path(path));
        output.answer_as_note(&target.write_verdict(&command, &history, &verdict, &[])?);
    }
    match output.answer("check", &Response::Judged { verdict: Box::new(verdict), is_own: false, notes: Vec::new() }) {
        // A reader that goes away, such as `head`, is not an error.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(status),
    }
}

fn read_and_judge(path: &Path, output: &mut Printer) -> Result<(RecordedHistory, Verdict), CommandError> {
    let name = escape::path(path);
    let failure = |problem: String, remedy| CommandError::file(&name, &problem, "nothing was checked", remedy);
    if path.is_dir() {
        let remedy = "to check a data directory, run kvsim --data-dir DIR -c check";
        return Err(failure("it is a directory, not a history file".to_owned(), remedy));
    }
    let clock = MonotonicClock::start();
    let mut report = |done: usize, all: usize| {
        if clock.elapsed() > QUIET_TIME {
            output.bar(Milestone::Checked(done as u64, all as u64));
        }
    };

    let text = files::read_text_within(path, MAX_HISTORY_MIB);
    let text = text.map_err(|error| failure(error.to_string(), "check the name, the permissions and the content"))?;
    let lines = text.lines().count();
    let history = history::read(&text, &mut |line| report(line, lines));
    let history = history.map_err(|error| failure(error.to_string(), "kvsim guide histories shows the format"))?;
    drop(text);

    let verdict = history.judge(&mut |judged| report(judged, history.operations.len()));
    Ok((history, verdict))
}

/// The history file size limit: about five million operations, or a few gigabytes of memory.
const MAX_HISTORY_MIB: u64 = 1_024;
/// A check that ends within this time shows no progress bar.
const QUIET_TIME: Duration = Duration::SECOND;
