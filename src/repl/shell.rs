//! The [`Driver`] of a single command from the shell, such as `kvsim get apple`.
//!
//! A terminal gets the same output as the prompt. A pipe gets only the result of a read, so that
//! `$(kvsim get apple)` is the value.

use std::io::{self, Cursor, Read, Write};

use kvsim_core::types::ErrorCode;

use super::driver::Driver;
use super::standalone::status_after;
use super::{Flow, OutputFormat, Printer, Repl, ReplError, SessionStatus, signal};
use crate::command::render::{quick_advance, text};
use crate::command::response::{KeyResult, PutResponse};
use crate::command::{CommandError, CommandResult, Response, escape};
use crate::session::input::parse_line;

/// Runs the command, closes the cluster, and returns the exit status.
pub fn run(mut repl: Repl, line: &str) -> Result<SessionStatus, ReplError> {
    signal::install(&repl.console.interrupt, None);
    let mut shell =
        Shell { status: SessionStatus::Done, piped: Box::new(io::empty()), summary: Vec::new() };
    let status = match repl.run_statements(parse_line(line.as_bytes()), &mut shell) {
        Ok(Flow::Interrupted) => Ok(SessionStatus::Interrupted),
        Ok(_) => Ok(shell.status),
        Err(error) => Err(error.into()),
    };
    let status = repl.end(status)?;

    // The directory is unlocked now, because the reader may need it: `kvsim keys | xargs ..`.
    let mut stdout = io::stdout();
    let written = io::copy(&mut shell.piped, &mut stdout).and_then(|_| stdout.flush());
    if written.is_ok() {
        // As for every note, a closed stream is no error.
        let _ = io::stderr().write_all(&shell.summary);
    }
    status_after(written)?;
    Ok(status)
}

struct Shell {
    status: SessionStatus,
    /// The result for a pipe.
    piped: Box<dyn Read>,
    /// The text for standard error, which is true only once the result is written.
    summary: Vec<u8>,
}

impl Driver for Shell {
    fn show(
        &mut self,
        output: &mut Printer,
        name: Option<&str>,
        result: &CommandResult,
    ) -> io::Result<()> {
        self.status = match result {
            Ok(response) if !response.ok() => SessionStatus::Failed,
            Ok(response) if misses_key(response) => SessionStatus::MissingKey,
            Ok(_) => SessionStatus::Done,
            Err(error) if error.code() == Some(ErrorCode::Usage) => SessionStatus::WrongArguments,
            Err(_) => SessionStatus::Failed,
        };
        let Ok(response) = result else { return output.result(name, result, None) };

        let is_piped_text = output.format == OutputFormat::Text && !output.style().terminal;
        if is_piped_text && let Some(lines) = response.dumped_lines() {
            self.piped = Box::new(lines);
            self.summary = output.render_as_note(response);
        } else if is_piped_text
            && let Some(bytes) = text::result_only(name.unwrap_or_default(), response)
        {
            self.piped = Box::new(Cursor::new(bytes));
            for error in failed_reads(response) {
                output.failure_as_note(&error);
            }
            for note in response.notes() {
                output.note(note);
            }
        } else {
            output.result(name, result, None)?;
        }

        if let Some(PutResponse { ttl: Some(ttl), .. }) = first_put(response) {
            let outcome = match quick_advance(*ttl) {
                Some(advance) => format!("run {advance} at the prompt to let the key expire"),
                None => "the key will not expire by itself".to_owned(),
            };
            output.note(&format!(
                "virtual time stands still between calls, and a call takes only milliseconds of \
                 it, so {outcome}"
            ));
        }
        Ok(())
    }

    /// Background work does not decide the exit status.
    fn show_unrelated(
        &mut self,
        output: &mut Printer,
        _: Option<&str>,
        result: &CommandResult,
    ) -> io::Result<()> {
        match result {
            Ok(response) => output.answer_as_note(response),
            Err(error) => output.failure_as_note(error),
        }
        Ok(())
    }
}

/// Returns true if a read has found no value.
fn misses_key(response: &Response) -> bool {
    match response {
        Response::Get { read, .. } | Response::Exists(read) | Response::Ttl(read) => {
            read.value.is_none()
        }
        Response::GetMany(reads) => {
            reads.iter().flat_map(|key| &key.result).any(|read| read.value.is_none())
        }
        _ => false,
    }
}

/// Returns the error of each key that `mget` could not read.
fn failed_reads(response: &Response) -> Vec<CommandError> {
    let Response::GetMany(reads) = response else { return Vec::new() };
    let error = |KeyResult { key, result }: &KeyResult<_>| {
        Some(result.as_ref().err()?.clone().context(escape::word(key)).into())
    };
    reads.iter().filter_map(error).collect()
}

fn first_put(response: &Response) -> Option<&PutResponse> {
    match response {
        Response::Put(put) => Some(put),
        Response::PutMany(puts) => puts.iter().flat_map(|key| &key.result).next(),
        _ => None,
    }
}
