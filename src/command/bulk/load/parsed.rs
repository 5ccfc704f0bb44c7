//! Parses the file of a `load`, and tells whether a cluster can take it.
//!
//! The two steps are apart because the file is parsed only once, and a replay may load it into a
//! cluster with another limit for values, or with more replicas. So [`ParsedFile::read`] applies
//! only the limits that hold everywhere, and [`ParsedFile::refusal`] those of one cluster.

use std::collections::HashMap;
use std::io;
use std::path::Path;

use kvsim_core::types::{Key, LimitError, MAX_VALUE_CAP};
use xxhash_rust::xxh3::xxh3_128;

use super::{format, open, refuse, stopped_early};
use crate::command::bulk::KEYS_PER_REPORT;
use crate::command::bulk::input::{FileProblem, Input, Pair, ParsedPair, Row};
use crate::command::bulk::spooled_rows::{RowWriter, SpooledRows, spool_problem};
use crate::command::grammar::{FileFormat, FileLayout};
use crate::command::numbers::grouped;
use crate::command::response::{Milestone, ProgressFn};
use crate::command::spool::Spool;
use crate::command::{CommandError, units};

/// The rows of a file, and what is known about them.
pub(crate) struct ParsedFile {
    rows: SpooledRows,
    /// For each row, true if its key comes again later.
    is_superseded: Vec<bool>,
    totals: Totals,
    /// The rows that no cluster takes. They are not among `rows`.
    bad_rows: BadRows,
    /// False if parsing has ended early, because every cluster would refuse the file.
    is_complete: bool,
    /// The size of the file.
    pub size: u64,
    /// Notes on how the file was parsed.
    pub notes: Vec<String>,
}

/// The reason why a file cannot be loaded.
pub(super) struct Refusal {
    pub line: u64,
    pub cause: Cause,
    /// Says how many rows are bad, if there are several. It continues a sentence.
    pub count: String,
}

#[derive(Clone)]
pub(super) enum Cause {
    File(FileProblem),
    Limit(LimitError),
}

#[derive(Default)]
struct Totals {
    /// The number of different keys.
    keys: u64,
    /// The size of the key and the value in the last row of each.
    bytes: u64,
    largest_value: usize,
    /// The simulator's memory for one copy of every row.
    memory: u64,
}

#[derive(Clone, Default)]
struct BadRows {
    /// The line and the cause of the first.
    first: Option<(u64, Cause)>,
    count: u64,
}

/// Finds the rows whose key comes again.
#[derive(Default)]
struct Tally {
    /// The index and the size of each key's last row. A hash stands for the key, to save memory.
    /// Collisions are negligible at 128 bits.
    last_rows: HashMap<u128, (usize, u64)>,
    is_superseded: Vec<bool>,
    totals: Totals,
}

impl ParsedFile {
    /// Parses a file into the `spool`. It reads to the end, or until the file is certain to be
    /// refused, because a pipe may never end. That happens sooner if the cluster `is_simulated`.
    ///
    /// # Errors
    /// The file cannot be opened, the spool fails, or `must_stop` returns true. A bad row is no
    /// error yet.
    pub fn read(
        path: &Path,
        layout: &FileLayout,
        spool: &Spool,
        is_simulated: bool,
        mut must_stop: impl FnMut() -> bool,
        progress: ProgressFn<'_>,
    ) -> Result<ParsedFile, CommandError> {
        let mut file = open(path, layout, MAX_VALUE_CAP).map_err(|it| refuse_unopened(path, it))?;
        let spool_error = |error| refuse(path, spool_problem(&error));
        let max_memory = if is_simulated { MAX_MEMORY_GIB << 30 } else { u64::MAX };
        let mut writer = RowWriter::new(spool);
        let mut tally = Tally::default();
        let mut bad_rows = BadRows::default();

        let mut is_complete = false;
        while bad_rows.count < MAX_BAD_ROWS && tally.totals.memory <= max_memory {
            if must_stop() {
                return Err(stopped_early());
            }
            let line = file.input().line_number + 1;
            match file.next() {
                Ok(Some(Row::Pair(pair))) => match check_limits(&pair) {
                    Ok(()) => {
                        writer.push(&pair).map_err(spool_error)?;
                        tally.add(&pair.key, &pair.value);
                    }
                    Err(error) => bad_rows.add(line, Cause::Limit(error)),
                },
                Ok(Some(Row::Skipped)) => {}
                Ok(Some(Row::Bad(problem))) => bad_rows.add(line, Cause::File(problem)),
                Ok(None) => {
                    is_complete = true;
                    break;
                }
                Err(problem) => {
                    bad_rows.add(line, Cause::File(problem));
                    break;
                }
            }

            let input = file.input();
            if input.line_number.is_multiple_of(KEYS_PER_REPORT) {
                progress(Milestone::Parsed(input.bytes_read, input.size));
            }
        }

        let rows = writer.finish().map_err(spool_error)?;
        let Tally { is_superseded, totals, .. } = tally;
        let mut notes = file.notes();
        if rows.count() > totals.keys {
            notes.push(repeated_keys_note(format(path, layout)));
        }
        let Input { size, bytes_read, .. } = *file.input();
        let size = if size > 0 { size } else { bytes_read };
        Ok(ParsedFile { rows, is_superseded, totals, bad_rows, is_complete, size, notes })
    }

    /// Returns the number of different keys.
    pub fn keys(&self) -> u64 {
        self.totals.keys
    }

    /// Returns the size of the keys and values that a `load` writes.
    pub fn bytes(&self) -> u64 {
        self.totals.bytes
    }

    /// Returns the number of rows.
    pub fn rows(&self) -> u64 {
        self.rows.count()
    }

    /// Returns the last row of each key, in the order of the file.
    pub(super) fn last_rows(&self) -> impl Iterator<Item = io::Result<Pair>> {
        let rows = self.rows.iter().zip(&self.is_superseded);
        rows.filter(|(row, is_superseded)| row.is_err() || !**is_superseded).map(|(row, _)| row)
    }

    /// Returns the reason why a cluster cannot load the file, if there is one. A simulated cluster
    /// keeps that many `copies` of each row in memory, and a real one none.
    pub(super) fn refusal(&self, max_value: usize, copies: u64) -> io::Result<Option<Refusal>> {
        let BadRows { first, count } = self.bad_rows_for(max_value)?;
        if let Some((line, cause)) = first {
            let is_exact = self.is_complete && count < MAX_BAD_ROWS;
            let count = match count {
                1 => String::new(),
                _ if is_exact => format!(" (the first of {} bad rows)", grouped(count)),
                _ => format!(" (the first of at least {} bad rows)", grouped(count)),
            };
            return Ok(Some(Refusal { line, cause, count }));
        }

        let Some(line) = self.line_beyond_memory(copies)? else { return Ok(None) };
        let problem = format!(
            "the copies of its rows up to line {line} exceed the simulator's {MAX_MEMORY_GIB} GiB"
        );
        let remedy = "load a part of the file, or use real nodes";
        let cause = Cause::File(FileProblem { problem, remedy });
        Ok(Some(Refusal { line, cause, count: String::new() }))
    }

    /// Returns the bad rows, with those whose value is larger than `max_value`.
    fn bad_rows_for(&self, max_value: usize) -> io::Result<BadRows> {
        let mut bad_rows = self.bad_rows.clone();
        if self.totals.largest_value > max_value {
            for row in self.rows.iter() {
                let Pair { line, value, .. } = row?;
                if let Err(error) = check_value(&value, max_value) {
                    bad_rows.add(line, Cause::Limit(error));
                }
                if bad_rows.count == MAX_BAD_ROWS && bad_rows.begin_by(line) {
                    break;
                }
            }
        }
        Ok(bad_rows)
    }

    /// Returns the first line whose `copies` no longer fit into the simulator's memory.
    fn line_beyond_memory(&self, copies: u64) -> io::Result<Option<u64>> {
        let fits = |memory: u64| fits_into_memory(memory, copies);
        if fits(self.totals.memory) {
            return Ok(None);
        }
        let mut memory = 0;
        for row in self.rows.iter() {
            let Pair { line, key, value, .. } = row?;
            memory += memory_for(key.len() + value.len());
            if !fits(memory) {
                return Ok(Some(line));
            }
        }
        Ok(None)
    }
}

impl BadRows {
    fn add(&mut self, line: u64, cause: Cause) {
        self.count = (self.count + 1).min(MAX_BAD_ROWS);
        if !self.begin_by(line) {
            self.first = Some((line, cause));
        }
    }

    /// Returns true if the first bad row is on `line` or before it.
    fn begin_by(&self, line: u64) -> bool {
        self.first.as_ref().is_some_and(|(first, _)| *first <= line)
    }
}

impl Tally {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        let Tally { last_rows, is_superseded, totals } = self;
        let bytes = (key.len() + value.len()) as u64;
        match last_rows.insert(xxh3_128(key), (is_superseded.len(), bytes)) {
            Some((index, old_bytes)) => {
                is_superseded[index] = true;
                totals.bytes -= old_bytes;
            }
            None => totals.keys += 1,
        }
        is_superseded.push(false);
        totals.bytes += bytes;
        totals.largest_value = totals.largest_value.max(value.len());
        totals.memory += memory_for(key.len() + value.len());
    }
}

/// `load 100` probably means 100 keys, or a load of 100 requests per second.
fn refuse_unopened(path: &Path, mut problem: FileProblem) -> CommandError {
    if path.to_str().and_then(units::count).is_some() {
        problem.remedy = "`load` takes a file; see also `fill N` and `clients --rate R`";
    }
    refuse(path, problem)
}

fn repeated_keys_note(format: Option<FileFormat>) -> String {
    let choice = match format {
        None => "column with `--as tsv --key COLUMN`",
        Some(FileFormat::Csv | FileFormat::Tsv) => "column with `--key`",
        Some(FileFormat::JsonLines) => "field with `--key`",
    };
    format!("to keep every row, choose a unique {choice}")
}

fn check_limits(Pair { key, value, .. }: &ParsedPair) -> Result<(), LimitError> {
    // `Key::new` would also hash and copy the key.
    if !(1..=Key::MAX_LEN).contains(&key.len()) {
        return Err(LimitError::Key { len: key.len(), max: Key::MAX_LEN });
    }
    check_value(value, MAX_VALUE_CAP)
}

fn check_value(value: &[u8], max: usize) -> Result<(), LimitError> {
    if value.len() > max { Err(LimitError::Value { len: value.len(), max }) } else { Ok(()) }
}

/// Estimates the memory for one copy of a row, as measured with values of 100 bytes and 10 KB. A
/// data directory needs as much when the session is replayed.
pub fn memory_for(row_bytes: usize) -> u64 {
    BYTES_PER_COPY + row_bytes as u64 * 3 / 2
}

/// Returns true if the simulator has room for that many `copies` of what takes this `memory`.
pub fn fits_into_memory(memory: u64, copies: u64) -> bool {
    memory * copies <= MAX_MEMORY_GIB << 30
}

/// Parsing ends at this many bad rows, because a pipe may never end.
const MAX_BAD_ROWS: u64 = 1_000;
/// The memory that the simulator may need for one file, by the estimate of [`memory_for`].
pub const MAX_MEMORY_GIB: u64 = 4;
/// The memory that a copy of a key takes in the simulator, whatever its size.
const BYTES_PER_COPY: u64 = 400;
