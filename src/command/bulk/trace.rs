//! Reads the file of `clients --trace`. Its keys are checked, and copied to a [`Spool`] from which
//! the clients take them one by one. So a trace of any length needs little memory, and a later
//! change of the file does not matter.

use std::io::{self, BufReader, BufWriter, Read, Write};

use kvsim_core::types::Key;
use kvsim_sim::cluster::Trace;

use super::input::{FileProblem, Input, Pair, Row, Rows, bad_line};
use super::{KEYS_PER_REPORT, lines, load, shown_name};
use crate::command::files::OpenFn;
use crate::command::grammar::{FileLayout, TraceFile};
use crate::command::response::{Milestone, ProgressFn};
use crate::command::spool::Spool;
use crate::command::{CommandBackend, CommandError, decoding};

/// The other columns of a row may be as large as a value of this size.
const MAX_OTHER_BYTES: usize = 1 << 20;

pub(in crate::command) fn read_trace(
    file: &TraceFile,
    backend: &mut dyn CommandBackend,
    open_input: OpenFn<'_>,
    progress: ProgressFn<'_>,
) -> Result<Trace, CommandError> {
    let name = shown_name(&file.path);
    let refuse = |FileProblem { problem, remedy }| {
        CommandError::file(&name, &problem, "no new clients were started", remedy)
    };
    let mut rows = open(file, open_input).map_err(refuse)?;
    let mut copy = BufWriter::new(Spool::default());
    let mut count = 0;
    while let Some(row) = rows.next().map_err(refuse)? {
        if backend.must_stop() {
            let detail = " before the new clients had started".to_owned();
            return Err(CommandError::stopped("clients", detail));
        }
        match row {
            Row::Pair(pair) => {
                keep(&pair, &mut copy).map_err(refuse)?;
                count += 1;
            }
            Row::Skipped => {}
            Row::Bad(problem) => return Err(refuse(problem)),
        }
        let input = rows.input();
        if input.line_number.is_multiple_of(KEYS_PER_REPORT) {
            progress(Milestone::Parsed(input.bytes_read, input.size));
        }
    }
    if count == 0 {
        let problem = "the trace has no keys".to_owned();
        return Err(refuse(FileProblem { problem, remedy: "write one key on each line" }));
    }

    copy.flush().map_err(|error| refuse(spool_problem(&error)))?;
    let mut reader = BufReader::new(copy.get_ref().since(0));
    let next_key = move || {
        read_key(&mut reader).map_err(|error| {
            let FileProblem { problem, remedy } = spool_problem(&error);
            CommandError::file(&name, &problem, "the rest was not read", remedy).diagnostic()
        })
    };
    Ok(Trace { remaining: count, next_key: Box::new(next_key) })
}

fn open(file: &TraceFile, open_input: OpenFn<'_>) -> Result<Box<dyn Rows>, FileProblem> {
    let Some(table) = &file.table else {
        let input = Input::open(&file.path, open_input, lines::max_line(MAX_OTHER_BYTES))?;
        return Ok(Box::new(KeyLines(input)));
    };
    // The key doubles as the value, so that the other columns do not matter.
    let layout = FileLayout { value: table.key.clone(), ..table.clone() };
    load::open(&file.path, &layout, open_input, MAX_OTHER_BYTES)
}

/// Appends the length and the bytes of a key to the `copy`.
fn keep(Pair { line, key, .. }: &Pair, copy: &mut impl Write) -> Result<(), FileProblem> {
    if !(1..=Key::MAX_LEN).contains(&key.len()) {
        let problem = format!("has a key of {} bytes, not of 1 to {}", key.len(), Key::MAX_LEN);
        return Err(bad_line(*line, &problem));
    }
    let length = (key.len() as u16).to_le_bytes();
    copy.write_all(&length).and_then(|()| copy.write_all(key)).map_err(|it| spool_problem(&it))
}

fn read_key(copy: &mut impl Read) -> io::Result<Key> {
    let mut length = [0; 2];
    copy.read_exact(&mut length)?;
    let mut bytes = vec![0; u16::from_le_bytes(length).into()];
    copy.read_exact(&mut bytes)?;
    Key::new(bytes).map_err(io::Error::other)
}

fn spool_problem(error: &io::Error) -> FileProblem {
    FileProblem {
        problem: format!("its keys cannot be kept in a temporary file ({error})"),
        remedy: "check the free space of the directory for temporary files",
    }
}

/// A file with one key on each line.
struct KeyLines(Input);

impl Rows for KeyLines {
    fn next(&mut self) -> Result<Option<Row>, FileProblem> {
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
        Ok(Some(Row::Pair(Pair { line, key: key.to_vec(), value: Vec::new(), ttl: None })))
    }

    fn input(&self) -> &Input {
        &self.0
    }

    fn notes(&self) -> Vec<String> {
        Vec::new()
    }
}
