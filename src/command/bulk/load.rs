//! `load FILE`, in three passes. Only the last one writes, so a file that is refused changes
//! nothing.
//!
//! 1. Parse the whole file, and refuse it if a row is bad: see [`ParsedFile`].
//! 2. Without `--overwrite`, refuse it if a key has another value in the store: see [`conflicts`].
//! 3. Put the last row of each key.

mod conflicts;
mod parsed;
mod puts;

use std::io;
use std::path::Path;

use kvsim_core::types::{Diagnostic, ErrorCode};
use kvsim_sim::api::{Error, RequestOptions};

pub(crate) use self::parsed::ParsedFile;
use self::parsed::{Cause, Refusal};
pub(super) use self::parsed::{MAX_MEMORY_GIB, fits_into_memory, memory_for};
use super::input::{FileProblem, Input, Rows};
use super::spooled_rows::spool_problem;
use super::{json_lines, lines, shown_name, table};
use crate::command::error::{CommandError, keys_loaded};
use crate::command::grammar::{FileFormat, FileLayout};
use crate::command::numbers::counted;
use crate::command::response::{LoadReport, ProgressFn};
use crate::command::{CommandBackend, Hints};

/// The arguments of a `load`.
pub(in crate::command) struct Load<'a> {
    pub path: &'a Path,
    pub options: &'a RequestOptions,
    pub overwrites: bool,
}

impl Load<'_> {
    pub fn run(
        &self,
        backend: &mut dyn CommandBackend,
        file: &ParsedFile,
        progress: ProgressFn<'_>,
    ) -> Result<LoadReport, CommandError> {
        self.check_rows(backend, file)?;
        let mut is_skipped = Vec::new();
        if !self.overwrites {
            is_skipped = conflicts::check(self, backend, file, progress)?;
        }
        let puts = puts::put_all(self, backend, file, &is_skipped, progress)?;
        let mut notes = file.notes.clone();
        let skipped = is_skipped.iter().filter(|is_skipped| **is_skipped).count() as u64;
        if skipped > 0 {
            let rows = counted(skipped, "row");
            notes.push(format!(
                "the nodes had {rows} already; `--overwrite` writes such rows again"
            ));
        }
        Ok(LoadReport {
            keys: file.keys(),
            lines: file.rows(),
            ttls: puts.ttls,
            bytes: file.size,
            notes,
            took: puts.took,
        })
    }

    /// Fails if the `backend` cannot take all rows. The error names the first bad one, and counts
    /// them.
    fn check_rows(
        &self,
        backend: &mut dyn CommandBackend,
        file: &ParsedFile,
    ) -> Result<(), CommandError> {
        let copies = backend.simulator().map_or(0, |cluster| cluster.config().replicas);
        let refusal = file.refusal(backend.max_loaded_value(), copies.into());
        match refusal.map_err(|error| self.spool_error(&error, 0))? {
            None => Ok(()),
            Some(Refusal {
                cause: Cause::File(FileProblem { problem, remedy }), count, ..
            }) => Err(refuse(self.path, FileProblem { problem: problem + &count, remedy })),
            Some(Refusal { cause: Cause::Limit(error), line, count }) => {
                let error = Error::from(error);
                let mut cause = Hints::new(backend).diagnose(&error);
                if error.code() == ErrorCode::InvalidKey {
                    cause = cause.hint(BAD_KEY_HINT);
                }
                Err(self.refuse_row(line, &count, cause))
            }
        }
    }

    /// Returns the refusal of the file for the row on `line`. `count` says how many are like it.
    fn refuse_row(&self, line: u64, count: &str, cause: Diagnostic) -> CommandError {
        let place = format!("line {line} of {}{count}", shown_name(self.path));
        CommandError::Session(cause.unchanged().context(place))
    }

    /// Returns the error for a failure of the spool, after `keys` keys were loaded.
    fn spool_error(&self, error: &io::Error, keys: u64) -> CommandError {
        let FileProblem { problem, remedy } = spool_problem(error);
        let consequence = match keys {
            0 => NOTHING_LOADED.to_owned(),
            _ => format!("only {}", keys_loaded(keys)),
        };
        CommandError::file(&shown_name(self.path), &problem, &consequence, remedy)
    }
}

fn refuse(path: &Path, FileProblem { problem, remedy }: FileProblem) -> CommandError {
    CommandError::file(&shown_name(path), &problem, NOTHING_LOADED, remedy)
}

fn format(path: &Path, layout: &FileLayout) -> Option<FileFormat> {
    layout.format.or(FileFormat::from_path(path))
}

/// Opens a file with the reader for its format.
fn open(path: &Path, layout: &FileLayout, max_value: usize) -> Result<Box<dyn Rows>, FileProblem> {
    // The native format escapes a byte as at most four, but JSON as up to six. So double the limit.
    let input = Input::open(path, 2 * lines::max_line(max_value))?;
    Ok(match format(path, layout) {
        None => Box::new(lines::LineReader::new(input)),
        Some(FileFormat::Csv) => Box::new(table::TableReader::csv(input, layout)?),
        Some(FileFormat::Tsv) => Box::new(table::TableReader::tsv(input, layout)),
        Some(FileFormat::JsonLines) => Box::new(json_lines::JsonReader::new(input, layout)),
    })
}

/// Returns the error for Ctrl-C before the first put.
fn stopped_early() -> CommandError {
    CommandError::stopped("load", " before it loaded a key")
}

const NOTHING_LOADED: &str = "nothing was loaded";
const BAD_KEY_HINT: &str = "fix the line; for a spreadsheet's table, `--as` skips empty rows and \
                            `--key` chooses the column";
