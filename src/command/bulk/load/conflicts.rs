//! Refuses a `load` that would replace a different value. A row that the store already has is no
//! conflict, so an interrupted `load` can be repeated.

use kvsim_core::types::{Diagnostic, ErrorCode, Key, Level, Value};
use kvsim_sim::api::RequestOptions;

use super::parsed::ParsedFile;
use super::{Load, stopped_early};
use crate::command::bulk::KEYS_PER_REPORT;
use crate::command::bulk::input::Pair;
use crate::command::bulk::reads::KeyReader;
use crate::command::bulk::window::MAX_BYTES;
use crate::command::numbers::grouped;
use crate::command::response::{Milestone, ProgressFn};
use crate::command::{CommandBackend, CommandError, Hints, escape};

/// A stored value, and true if it has a TTL.
type Stored = Option<(Value, bool)>;

/// Compares the last row of each key with the store. Returns for each whether its put can be
/// skipped, because the store has the row on as many replicas as a put would need.
pub(super) fn check(
    load: &Load<'_>,
    backend: &mut dyn CommandBackend,
    file: &ParsedFile,
    progress: ProgressFn<'_>,
) -> Result<Vec<bool>, CommandError> {
    let skipping_level = backend.skipping_level(load.options.level);
    // The level of `load` is that of its puts, and Valkey reads at no level above one.
    let level = skipping_level.or(load.options.level.filter(|level| *level == Level::One));
    let mut reader = KeyReader::new(&RequestOptions { level, ..load.options.clone() });

    let total = file.keys();
    let spool_error = |error| load.spool_error(&error, 0);
    let mut rows = file.last_rows();
    let mut done = 0;
    let mut conflicts = 0;
    let mut first = None;
    let mut is_skipped = Vec::new();

    while done < total {
        let chunk = next_chunk(&mut rows).map_err(spool_error)?;
        read_chunk(load, backend, &mut reader, &chunk, |pair, stored| {
            is_skipped.push(skipping_level.is_some() && stored.is_some());
            let Some(difference) = difference(pair, stored) else { return };
            conflicts += 1;
            first.get_or_insert_with(|| (pair.line, escape::abbreviated(&pair.key), difference));
        })?;
        done += chunk.len() as u64;
        if done < total {
            progress(Milestone::Checked(done, total));
        }
    }

    let Some((line, key, difference)) = first else { return Ok(is_skipped) };
    let count = match conflicts {
        1 => String::new(),
        _ => format!(" (the first of {} rows that differ)", grouped(conflicts)),
    };
    let message = format!("the key '{key}' already has {difference}");
    let cause = Diagnostic::new(ErrorCode::KeyExists, message)
        .hint("add `--overwrite` to replace such values");
    Err(load.refuse_row(line, &count, cause))
}

/// Takes as many rows as are compared between two reports of progress.
fn next_chunk<E>(rows: &mut impl Iterator<Item = Result<Pair, E>>) -> Result<Vec<Pair>, E> {
    let mut chunk = Vec::new();
    let mut bytes = 0;
    for row in rows.take(KEYS_PER_REPORT as usize) {
        let pair = row?;
        bytes += pair.value.len();
        chunk.push(pair);
        if bytes >= MAX_BYTES {
            break;
        }
    }
    Ok(chunk)
}

/// Passes each row to `compare`, with what the store has for its key.
fn read_chunk(
    load: &Load<'_>,
    backend: &mut dyn CommandBackend,
    reader: &mut KeyReader,
    chunk: &[Pair],
    mut compare: impl FnMut(&Pair, Stored),
) -> Result<(), CommandError> {
    if backend.must_stop() {
        return Err(stopped_early());
    }
    let unreadable = |pair: &Pair, cause: Diagnostic| {
        let key = escape::abbreviated(&pair.key);
        load.refuse_row(pair.line, "", cause.context(format!("cannot read the key '{key}'")))
    };

    // Gets would take virtual time, so the simulator looks into its nodes.
    if let Some(cluster) = backend.simulator() {
        for pair in chunk {
            let key = Key::new(&pair.key).expect("the limits have been checked");
            let Some(stored) = cluster.inspect().newest_value(&key, reader.level()) else {
                let cause = Diagnostic::new(ErrorCode::Unavailable, "too few replicas can answer")
                    .hint("see `nodes`, or add `--overwrite` to write without reading");
                return Err(unreadable(pair, cause));
            };
            compare(pair, stored);
        }
        return Ok(());
    }

    let keys: Vec<Vec<u8>> = chunk.iter().map(|pair| pair.key.clone()).collect();
    let mut done = 0;
    let result = reader.read(backend, &keys, |_, read| {
        let read = read?;
        compare(&chunk[done], read.value.map(|value| (value, read.ttl.is_some())));
        done += 1;
        Ok(())
    });
    result.map_err(|error| match error {
        CommandError::Cluster { error, .. } if !backend.must_stop() => {
            unreadable(&chunk[done], Hints::new(backend).diagnose(&error))
        }
        _ => stopped_early(),
    })
}

/// Returns what the store has instead of the row, or `None` if the row replaces nothing else.
fn difference(row: &Pair, stored: Stored) -> Option<&'static str> {
    match stored? {
        (value, _) if *value != *row.value => Some("another value"),
        (_, true) if row.ttl.is_none() => Some("this value, but with a TTL"),
        (_, false) if row.ttl.is_some() => Some("this value, but without a TTL"),
        _ => None,
    }
}
