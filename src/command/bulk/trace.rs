//! Reads the file of `clients --trace`. Its rows are checked, and kept in a spool from which the
//! clients take them one by one. So a trace of any length needs little memory, and a later change
//! of the file does not matter.
//!
//! Tests: `tests/integration/cli/trace.rs` and `tests/integration/cli/replay.rs`.

mod fields;
mod operations;
mod sizes;
mod spooled;
mod times;

use std::collections::BTreeMap;
use std::io;

use kvsim_core::types::Key;
use kvsim_core::types::prose::first_names;
use kvsim_sim::api::{ClientsOptions, ClusterConfig, Load, MAX_RATE, TraceFacts};
use kvsim_sim::cluster::{Trace, TracedAction, TracedRequest};

use self::fields::{Fields, Source};
use self::operations::{Operation, Words};
use self::sizes::KeySizes;
use self::spooled::{Head, SpooledTrace, TraceWriter};
use self::times::{Clock, Schedule};
use super::input::FileProblem;
use super::spooled_rows::spool_problem;
use super::{KEYS_PER_REPORT, shown_name};
use crate::command::grammar::TraceFile;
use crate::command::response::{Milestone, ProgressFn, TraceReading};
use crate::command::spool::Spool;
use crate::command::{CommandError, escape};

/// A trace that has been read. It does not depend on the cluster, which a replay may change.
pub(crate) struct ParsedTrace {
    name: String,
    rows: SpooledTrace,
    facts: TraceFacts,
    reading: TraceReading,
    schedule: Option<Schedule>,
    sizes: KeySizes,
    has_sizes: bool,
}

/// What the clients need to play a trace, and what the user should know of it.
pub(in crate::command) struct PreparedTrace {
    pub options: ClientsOptions,
    pub trace: Trace,
    pub reading: TraceReading,
}

impl ParsedTrace {
    pub(in crate::command) fn read(
        file: &TraceFile,
        spool: &Spool,
        mut must_stop: impl FnMut() -> bool,
        progress: ProgressFn<'_>,
    ) -> Result<ParsedTrace, CommandError> {
        let name = shown_name(&file.path);
        let refuse = |problem| refusal(&name, problem);
        let mut source = Source::open(file).map_err(refuse)?;
        let mut parser = Parser::new(file, spool);
        while let Some(row) = source.next().map_err(refuse)? {
            if must_stop() {
                let detail = " before the new clients had started".to_owned();
                return Err(CommandError::stopped("clients", detail));
            }
            if let Some(fields) = row {
                parser.add(&fields).map_err(refuse)?;
            }
            let input = source.input();
            if input.line_number.is_multiple_of(KEYS_PER_REPORT) {
                progress(Milestone::Parsed(input.bytes_read, input.size));
            }
        }
        parser.finish(&source).map_err(refuse)
    }

    /// Adapts the trace and the clients' `options` to each other, and to a cluster.
    pub(in crate::command) fn prepare(
        &self,
        mut options: ClientsOptions,
        config: &ClusterConfig,
    ) -> Result<PreparedTrace, CommandError> {
        let (max_value, value_size) = (config.max_value, options.value_size);
        let refuse = |problem| refusal(&self.name, problem);
        self.sizes.check_memory(value_size.min(max_value), config).map_err(refuse)?;
        let cut = self.sizes.count_above(max_value, &self.rows);
        let cut = cut.map_err(|error| refuse(spool_problem(&error)))?;

        options.trace = Some(self.facts);
        options.reads = self.facts.reads as f64 / self.facts.rows() as f64;
        if self.has_sizes {
            options.value_size = self.sizes.mean_written(self.facts.writes).min(max_value);
        }
        if let Some(timing) = self.facts.timing {
            options.duration = options.duration.min(timing.span);
            if timing.speed.is_none() {
                options.load = Load::Rate((timing.mean_rate.round() as usize).clamp(1, MAX_RATE));
            }
        }

        let has_sizes = self.has_sizes;
        let size_of = move |head: Head| match value_size {
            _ if has_sizes => Some(max_value.min(head.size as usize)),
            0 => None,
            size => Some(size),
        };
        let name = self.name.clone();
        let requests = self.requests(size_of).map(move |request| {
            request.map_err(|error| {
                let FileProblem { problem, remedy } = spool_problem(&error);
                CommandError::file(&name, &problem, "the rest was not read", remedy).diagnostic()
            })
        });
        Ok(PreparedTrace {
            options,
            trace: Trace::new(requests, self.sizes.read_first(max_value)),
            reading: TraceReading { cut, max_value, ..self.reading.clone() },
        })
    }

    fn requests<F: Fn(Head) -> Option<usize>>(
        &self,
        size_of: F,
    ) -> impl Iterator<Item = io::Result<TracedRequest>> + use<F> {
        let mut rows = self.rows.reader();
        let mut slots = self.schedule.map(|schedule| schedule.slot_of_each(&self.rows));
        (0..self.facts.rows()).map(move |_| {
            let head = rows.read()?;
            let action = match head.operation {
                Operation::Read => TracedAction::Get,
                Operation::Write => TracedAction::Put { size: size_of(head) },
                Operation::Delete => TracedAction::Delete,
            };
            let key = Key::new(rows.key()).map_err(io::Error::other)?;
            let slot = slots.as_mut().and_then(Iterator::next).transpose()?;
            Ok(TracedRequest { key, action, slot })
        })
    }
}

/// Checks each row, and sums them up.
struct Parser<'a> {
    file: &'a TraceFile,
    writer: TraceWriter,
    clock: Option<Clock>,
    words: Words,
    sizes: KeySizes,
    facts: TraceFacts,
    late: u64,
}

impl<'a> Parser<'a> {
    fn new(file: &'a TraceFile, spool: &Spool) -> Parser<'a> {
        Parser {
            file,
            writer: TraceWriter::new(spool),
            clock: file.time.as_deref().map(Clock::for_column),
            words: Words::default(),
            sizes: KeySizes::default(),
            facts: TraceFacts::default(),
            late: 0,
        }
    }

    fn add(&mut self, row: &Fields) -> Result<(), FileProblem> {
        // A row that is skipped still has its place in time.
        let (at, is_late) = match &mut self.clock {
            Some(clock) => clock.place(row.line, row.time()?)?,
            None => (0, false),
        };
        let operation = match self.file.op {
            Some(_) => self.words.operation(row.op()?),
            None => Some(Operation::Read),
        };
        let Some(operation) = operation else { return Ok(()) };

        let key = row.key()?;
        let head = Head { at, operation, size: sizes::parse(row.line, row.size())? };
        if self.file.writes() {
            self.sizes.add(key, head)?;
        }
        self.late += u64::from(is_late);
        *match operation {
            Operation::Read => &mut self.facts.reads,
            Operation::Write => &mut self.facts.writes,
            Operation::Delete => &mut self.facts.deletes,
        } += 1;
        self.writer.push(head, key).map_err(|error| spool_problem(&error))
    }

    fn finish(self, source: &Source) -> Result<ParsedTrace, FileProblem> {
        let Parser { file, writer, clock, words, sizes, mut facts, late } = self;
        let rows = writer.finish().map_err(|error| spool_problem(&error))?;
        if facts.rows() == 0 {
            return Err(nothing_to_play(&words.skipped));
        }

        let schedule = clock.map(|clock| clock.schedule(facts.rows(), file.rate));
        facts.timing = schedule.map(|schedule| schedule.timing(&rows)).transpose()?;
        let has_other_columns = source.has_other_columns();
        let reading = TraceReading {
            late,
            skipped: words.skipped,
            ignores_times: has_other_columns && file.time.is_none(),
            ignores_operations: has_other_columns && file.op.is_none(),
            has_fields: source.has_fields_in_keys(),
            ..TraceReading::default()
        };
        let (name, has_sizes) = (shown_name(&file.path), file.size.is_some());
        Ok(ParsedTrace { name, rows, facts, reading, schedule, sizes, has_sizes })
    }
}

fn nothing_to_play(skipped: &BTreeMap<String, u64>) -> FileProblem {
    if skipped.is_empty() {
        let problem = "the trace has no keys".to_owned();
        return FileProblem { problem, remedy: "write one key on each line" };
    }
    let quote = |word: &String| format!("'{}'", escape::abbreviated(word.as_bytes()));
    let words = first_names(&skipped.keys().map(quote).collect::<Vec<_>>(), 5);
    FileProblem {
        problem: format!("no row reads, writes or deletes (the column of `--op` has {words})"),
        remedy: "name a column with words such as `get`, `set` and `del`",
    }
}

fn refusal(name: &str, FileProblem { problem, remedy }: FileProblem) -> CommandError {
    CommandError::file(name, &problem, "no new clients were started", remedy)
}

/// Returns the problem of a row, whose `field` is not what it should be.
fn bad_field(line: u64, field: &str, expected: &str, remedy: &'static str) -> FileProblem {
    let field = escape::abbreviated(field.as_bytes());
    FileProblem { problem: format!("line {line} has '{field}' instead of {expected}"), remedy }
}
