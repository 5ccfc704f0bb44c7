//! `load FILE`, in three passes. Only the last one writes, so a file that is refused changes
//! nothing.
//!
//! 1. Parse the whole file into a [`Spool`], and refuse it if a row is bad.
//! 2. Without `--overwrite`, refuse it if a key has another value in the store: see [`conflicts`].
//! 3. Put the last row of each key.

mod conflicts;
mod puts;

use std::io;
use std::path::Path;

use kvsim_core::types::{Diagnostic, ErrorCode, Key, LimitError, MAX_VALUE_CAP};
use kvsim_sim::api::{Error, RequestOptions};

use super::input::{FileProblem, Input, Pair, Row, Rows};
use super::spool::Spool;
use super::{json_lines, lines, shown_name, table};
use crate::command::error::{CommandError, keys_loaded};
use crate::command::files::OpenFn;
use crate::command::grammar::{FileFormat, FileLayout};
use crate::command::numbers::grouped;
use crate::command::response::{LoadReport, Milestone, ProgressFn};
use crate::command::{CommandBackend, Hints, units};

/// The check ends at this many bad rows, because a pipe may never end.
const MAX_BAD_ROWS: u64 = 1_000;
/// The memory that the simulator may need for one file, by the estimate of [`memory_for`].
const MAX_MEMORY_GIB: u64 = 4;
/// The memory that a copy of a key takes in the simulator, whatever its size.
const BYTES_PER_COPY: u64 = 400;

/// The arguments of a `load`.
pub(in crate::command) struct Load<'a> {
    pub path: &'a Path,
    pub layout: &'a FileLayout,
    pub options: &'a RequestOptions,
    pub overwrites: bool,
}

/// The reason why a row cannot be loaded.
enum BadRow {
    Unparsed(FileProblem),
    BeyondLimit { line: u64, error: Error },
}

impl Load<'_> {
    pub fn run(
        &self,
        backend: &mut dyn CommandBackend,
        open_input: OpenFn<'_>,
        progress: ProgressFn<'_>,
    ) -> Result<LoadReport, CommandError> {
        let mut file = open(self.path, self.layout, open_input, backend.max_value())
            .map_err(|it| self.refuse_unopened(it))?;
        let mut spool = self.parse(backend, &mut *file, progress)?;
        if !self.overwrites {
            conflicts::check(self, backend, &mut spool, progress)?;
        }
        let puts = puts::put_all(self, backend, &mut spool, progress)?;

        let mut notes = file.notes();
        if spool.rows() > spool.keys() {
            let choice = match format(self.path, self.layout) {
                None => "column with `--as tsv --key COLUMN`",
                Some(FileFormat::Csv | FileFormat::Tsv) => "column with `--key`",
                Some(FileFormat::JsonLines) => "field with `--key`",
            };
            notes.push(format!("to keep every row, choose a unique {choice}"));
        }
        let Input { size, bytes_read, .. } = *file.input();
        Ok(LoadReport {
            keys: spool.keys(),
            lines: spool.rows(),
            ttls: puts.ttls,
            bytes: if size > 0 { size } else { bytes_read },
            notes,
            took: puts.took,
        })
    }

    /// Returns all rows of the file, or an error that names the first bad one and counts them.
    fn parse(
        &self,
        backend: &mut dyn CommandBackend,
        file: &mut dyn Rows,
        progress: ProgressFn<'_>,
    ) -> Result<Spool, CommandError> {
        let max_value = backend.max_value();
        let copies = backend.simulator().map_or(0, |cluster| cluster.config().replicas);
        let mut spool = Spool::default();
        let mut memory = 0;
        let mut bad_rows = Vec::new();

        let mut is_complete = false;
        while (bad_rows.len() as u64) < MAX_BAD_ROWS {
            if backend.must_stop() {
                return Err(stopped_early());
            }
            match file.next() {
                Ok(Some(Row::Pair(pair))) => match check_limits(&pair, max_value) {
                    Ok(()) => {
                        memory += memory_for(&pair, copies.into());
                        check_memory(memory, pair.line).map_err(|it| self.refuse(it))?;
                        spool.push(&pair).map_err(|error| self.spool_error(&error, 0))?;
                    }
                    Err(error) => bad_rows.push(BadRow::BeyondLimit { line: pair.line, error }),
                },
                Ok(Some(Row::Skipped)) => {}
                Ok(Some(Row::Bad(problem))) => bad_rows.push(BadRow::Unparsed(problem)),
                Ok(None) => {
                    is_complete = true;
                    break;
                }
                Err(problem) => {
                    bad_rows.push(BadRow::Unparsed(problem));
                    break;
                }
            }

            let input = file.input();
            if input.line_number.is_multiple_of(super::KEYS_PER_REPORT) {
                progress(Milestone::Parsed(input.bytes_read, input.size));
            }
        }

        let count = match (bad_rows.len() as u64, is_complete) {
            (0 | 1, _) => String::new(),
            (count, true) => format!(" (the first of {} bad rows)", grouped(count)),
            (count, false) => format!(" (the first of at least {} bad rows)", grouped(count)),
        };
        match bad_rows.into_iter().next() {
            None => Ok(spool),
            Some(BadRow::Unparsed(FileProblem { problem, remedy })) => {
                Err(self.refuse(FileProblem { problem: problem + &count, remedy }))
            }
            Some(BadRow::BeyondLimit { line, error }) => {
                let mut cause = Hints::new(backend).diagnose(&error);
                if error.code() == ErrorCode::InvalidKey {
                    cause = cause.hint(BAD_KEY_HINT);
                }
                Err(self.refuse_row(line, &count, cause))
            }
        }
    }

    fn refuse(&self, FileProblem { problem, remedy }: FileProblem) -> CommandError {
        CommandError::file(&shown_name(self.path), &problem, NOTHING_LOADED, remedy)
    }

    /// `load 100` probably means 100 keys, or a load of 100 requests per second.
    fn refuse_unopened(&self, mut problem: FileProblem) -> CommandError {
        if self.path.to_str().and_then(units::count).is_some() {
            problem.remedy = "`load` takes a file; see also `fill N` and `clients --rate R`";
        }
        self.refuse(problem)
    }

    /// Returns the refusal of the file for the row on `line`. `count` says how many are like it.
    fn refuse_row(&self, line: u64, count: &str, cause: Diagnostic) -> CommandError {
        let place = format!("line {line} of {}{count}", shown_name(self.path));
        CommandError::Session(cause.unchanged().context(place))
    }

    /// Returns the error for a failure of the spool, after `keys` keys were loaded.
    fn spool_error(&self, error: &io::Error, keys: u64) -> CommandError {
        let problem = format!("its rows cannot be kept in a temporary file ({error})");
        let consequence = match keys {
            0 => NOTHING_LOADED.to_owned(),
            _ => format!("only {}", keys_loaded(keys)),
        };
        let remedy = "check the free space of the directory for temporary files";
        CommandError::file(&shown_name(self.path), &problem, &consequence, remedy)
    }
}

/// Reads a file as far as a `load` on any cluster would: to its end, or until it is certain to be
/// refused, because a pipe may never end.
pub(crate) fn read_ahead(path: &Path, layout: &FileLayout, open_input: OpenFn<'_>) {
    let Ok(mut file) = open(path, layout, open_input, MAX_VALUE_CAP) else { return };
    let mut bad_rows = 0;
    let mut memory = 0;
    while bad_rows < MAX_BAD_ROWS && memory <= MAX_MEMORY_GIB << 30 {
        match file.next() {
            Ok(Some(Row::Pair(pair))) if check_limits(&pair, MAX_VALUE_CAP).is_ok() => {
                memory += memory_for(&pair, 1)
            }
            Ok(Some(Row::Pair(_) | Row::Bad(_))) => bad_rows += 1,
            Ok(Some(Row::Skipped)) => {}
            Ok(None) | Err(_) => return,
        }
    }
}

fn format(path: &Path, layout: &FileLayout) -> Option<FileFormat> {
    layout.format.or(FileFormat::from_path(path))
}

/// Opens a file with the reader for its format.
pub(super) fn open(
    path: &Path,
    layout: &FileLayout,
    open_input: OpenFn<'_>,
    max_value: usize,
) -> Result<Box<dyn Rows>, FileProblem> {
    // The native format escapes a byte as at most four, but JSON as up to six. So double the limit.
    let input = Input::open(path, open_input, 2 * lines::max_line(max_value))?;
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

fn check_limits(pair: &Pair, max_value: usize) -> Result<(), Error> {
    Key::new(&pair.key)?;
    if pair.value.len() > max_value {
        return Err(LimitError::Value { len: pair.value.len(), max: max_value }.into());
    }
    Ok(())
}

/// Estimates the memory for the `copies` of a row, as measured with values of 100 bytes and 10 KB.
/// A data directory needs as much when the session is replayed.
fn memory_for(pair: &Pair, copies: u64) -> u64 {
    copies * (BYTES_PER_COPY + (pair.key.len() + pair.value.len()) as u64 * 3 / 2)
}

fn check_memory(bytes: u64, line: u64) -> Result<(), FileProblem> {
    if bytes <= MAX_MEMORY_GIB << 30 {
        return Ok(());
    }
    let problem = format!(
        "the copies of its rows up to line {line} exceed the simulator's {MAX_MEMORY_GIB} GiB"
    );
    Err(FileProblem { problem, remedy: "load a part of the file, or use real nodes" })
}

const NOTHING_LOADED: &str = "nothing was loaded";
const BAD_KEY_HINT: &str = "fix the line; for a spreadsheet's table, `--as` skips empty rows and \
                            `--key` chooses the column";
