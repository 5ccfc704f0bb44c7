//! Reads the file of `clients --trace`. Its keys are checked, and kept as [`SpooledRows`] from
//! which the clients take them one by one. So a trace of any length needs little memory, and a
//! later change of the file does not matter.

use std::borrow::Cow;
use std::io::{self, ErrorKind};

use kvsim_core::types::Key;
use kvsim_sim::cluster::Trace;

use super::input::{FileProblem, Input, Pair, Row, Rows, bad_line};
use super::spooled_rows::{RowWriter, SpooledRows, spool_problem};
use super::{KEYS_PER_REPORT, lines, load, shown_name};
use crate::command::grammar::{FileLayout, TraceFile};
use crate::command::response::{Milestone, ProgressFn};
use crate::command::spool::Spool;
use crate::command::{CommandError, decoding};

/// The other columns of a row may be as large as a value of this size.
const MAX_OTHER_BYTES: usize = 1 << 20;

/// Parses a trace into the `spool`, as rows without a value.
pub(in crate::command) fn read_trace(
    file: &TraceFile,
    spool: &Spool,
    mut must_stop: impl FnMut() -> bool,
    progress: ProgressFn<'_>,
) -> Result<SpooledRows, CommandError> {
    let refuse = |FileProblem { problem, remedy }| {
        CommandError::file(&shown_name(&file.path), &problem, "no new clients were started", remedy)
    };
    let spool_error = |error| refuse(spool_problem(&error));
    let mut rows = open(file).map_err(refuse)?;
    let mut writer = RowWriter::new(spool);
    while let Some(row) = rows.next().map_err(refuse)? {
        if must_stop() {
            let detail = " before the new clients had started".to_owned();
            return Err(CommandError::stopped("clients", detail));
        }
        match row {
            Row::Pair(Pair { line, key, .. }) => {
                check_key(line, &key).map_err(refuse)?;
                let pair = Pair { line, key, value: Cow::default(), ttl: None };
                writer.push(&pair).map_err(spool_error)?;
            }
            Row::Skipped => {}
            Row::Bad(problem) => return Err(refuse(problem)),
        }
        let input = rows.input();
        if input.line_number.is_multiple_of(KEYS_PER_REPORT) {
            progress(Milestone::Parsed(input.bytes_read, input.size));
        }
    }

    let rows = writer.finish().map_err(spool_error)?;
    if rows.count() == 0 {
        let problem = "the trace has no keys".to_owned();
        return Err(refuse(FileProblem { problem, remedy: "write one key on each line" }));
    }
    Ok(rows)
}

/// Returns the trace that gives the clients the keys of `rows`, which came from `file`.
pub(in crate::command) fn trace_of(file: &TraceFile, rows: &SpooledRows) -> Trace {
    let name = shown_name(&file.path);
    let mut keys = rows.iter().map(|row| Key::new(row?.key).map_err(io::Error::other));
    let next_key = move || {
        keys.next().unwrap_or(Err(ErrorKind::UnexpectedEof.into())).map_err(|error| {
            let FileProblem { problem, remedy } = spool_problem(&error);
            CommandError::file(&name, &problem, "the rest was not read", remedy).diagnostic()
        })
    };
    Trace { remaining: rows.count(), next_key: Box::new(next_key) }
}

fn open(file: &TraceFile) -> Result<Box<dyn Rows>, FileProblem> {
    let Some(table) = &file.table else {
        let input = Input::open(&file.path, lines::max_line(MAX_OTHER_BYTES))?;
        return Ok(Box::new(KeyLines(input)));
    };
    // The key doubles as the value, so that the other columns do not matter.
    let layout = FileLayout { value: table.key.clone(), ..table.clone() };
    load::open(&file.path, &layout, MAX_OTHER_BYTES)
}

fn check_key(line: u64, key: &[u8]) -> Result<(), FileProblem> {
    if (1..=Key::MAX_LEN).contains(&key.len()) {
        return Ok(());
    }
    Err(bad_line(line, &format!("has a key of {} bytes, not of 1 to {}", key.len(), Key::MAX_LEN)))
}

/// A file with one key on each line.
struct KeyLines(Input);

impl Rows for KeyLines {
    fn next(&mut self) -> Result<Option<Row<'_>>, FileProblem> {
        let input = &mut self.0;
        if !input.advance()? {
            return Ok(None);
        }
        if input.is_blank() {
            return Ok(Some(Row::Skipped));
        }

        // A key in another encoding would silently match none of the cluster's.
        let key = decoding::without_line_end(input.text()?.as_bytes());
        let line = input.line_number;
        if key.contains(&b'\t') {
            let remedy = "if the file is a table, name the column of its keys with `--key`";
            return Err(FileProblem { problem: format!("line {line} has a tab"), remedy });
        }
        Ok(Some(Row::Pair(Pair { line, key: key.into(), value: Cow::default(), ttl: None })))
    }

    fn input(&self) -> &Input {
        &self.0
    }

    fn notes(&self) -> Vec<String> {
        Vec::new()
    }
}
