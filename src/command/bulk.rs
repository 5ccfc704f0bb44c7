//! Bulk commands: `fill N`, `load FILE` and `dump FILE`. Each file format has its own module.
//!
//! `fill` and `load` keep many puts in flight through a [`window`]. `dump` lists the keys, then
//! reads them in batches. A file with no [`FileFormat`] (`None`) has kvsim's native format,
//! [`lines`].

mod columns;
mod delimiter;
mod escapes;
mod fill;
mod input;
mod json_lines;
mod lines;
mod load;
mod output;
mod quotes;
mod reads;
mod spooled_rows;
mod table;
mod trace;
mod window;

use std::path::Path;

use kvsim_core::types::prose::list;
use kvsim_core::types::{Key, Level};
use kvsim_sim::api::summary::{REBALANCING_NOTE, down_note};
use kvsim_sim::api::{
    Backend, ErrorCode, NodeState, ReadReport, RequestOptions, Scanned, is_client_key,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(super) use self::fill::fill;
pub(super) use self::load::Load;
pub(crate) use self::load::ParsedFile;
use self::output::not_written;
pub(crate) use self::output::{Output, WriteFailure};
use self::reads::KeyReader;
pub(crate) use self::trace::ParsedTrace;
pub(super) use self::trace::PreparedTrace;
use super::error::CommandError;
use super::grammar::FileFormat;
use super::numbers::counted;
use super::response::{DumpSize, Milestone, ProgressFn, Response};
use super::{CommandBackend, decoding, escape, formula, paths};

/// Keys between progress reports. Smaller runs show no progress bar.
const KEYS_PER_REPORT: u64 = 2_000;
/// The number of keys that a note names.
const MAX_NAMED_KEYS: usize = 10;

/// Formats one key for a dump, and counts its `guarded` cells. An error names the part that the
/// format cannot represent.
fn format_record(
    format: Option<FileFormat>,
    ReadReport { key, ttl, .. }: &ReadReport,
    value: &[u8],
    guarded: &mut u64,
) -> Result<Vec<u8>, &'static str> {
    const BINARY: &str = "binary data";
    let text = |bytes| str::from_utf8(bytes).map_err(|_| BINARY);
    let mut cell = |bytes| -> Result<String, &'static str> {
        let text = decoding::text(bytes).map_err(|_| BINARY)?;
        Ok(formula::guarded(text).inspect(|_| *guarded += 1).unwrap_or_else(|| text.to_owned()))
    };
    Ok(match format {
        None => lines::format_line(key, value, ttl.map(Into::into)),
        Some(_) if ttl.is_some() => return Err("TTL"),
        Some(FileFormat::Csv) => table::format_row(b',', [&cell(key)?, &cell(value)?]),
        Some(FileFormat::Tsv) => table::format_row(b'\t', [&cell(key)?, &cell(value)?]),
        Some(FileFormat::JsonLines) => json_lines::format_object(text(key)?, text(value)?),
    })
}

/// Writes every key of the user to the `output`.
pub(super) fn dump(
    backend: &mut dyn CommandBackend,
    output: &mut Output,
    format: Option<FileFormat>,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    let path = output.path().to_owned();
    let file_error = |problem: &str, remedy| not_written(&path, problem, remedy);

    // List the keys. The scan skips the nodes that are down.
    let scanned = backend.scan()?;
    let mut notes = scan_notes(&scanned);
    let Scanned { found, skipped, is_rebalancing, mut omitted } = scanned;
    if is_rebalancing {
        let remedy = "try again when the cluster has finished rebalancing";
        return Err(file_error("keys were moving between nodes", remedy));
    }
    if has_unreadable_range(backend, &skipped, options) {
        let problem = format!("some keys have too few replicas without {}", list(&skipped));
        let remedy = unreadable_range_hint(backend, &skipped, options);
        return Err(file_error(&problem, remedy));
    }

    let (keys, client_keys) = without_client_keys(found);
    let (size, too_large) = write_lines(backend, keys, output, format, options, progress)?;
    if !too_large.is_empty() {
        omitted.insert("large value".to_owned(), too_large.len() as u64);
        notes.push(too_large_note(&too_large));
    }

    // A file must not outlive the writes that it shows. Printing syncs them by itself.
    if !paths::is_stream(&path) {
        backend.sync()?;
    }
    let lines = output.finish()?;
    Ok(Response::Dumped { size, client_keys, omitted, lines, notes, is_torn: false })
}

/// Writes the header of the format, and then the line of each key that has a value. Also returns
/// the keys of another store whose values are too large to read.
fn write_lines(
    backend: &mut dyn CommandBackend,
    keys: Vec<Vec<u8>>,
    output: &mut Output,
    format: Option<FileFormat>,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
) -> Result<(DumpSize, Vec<Key>), CommandError> {
    let header: &[u8] = match format {
        Some(FileFormat::Csv) => b"key,value\n",
        Some(FileFormat::Tsv) => b"key\tvalue\n",
        Some(FileFormat::JsonLines) | None => b"",
    };
    output.write(header)?;

    let mut size = DumpSize { bytes: header.len() as u64, ..DumpSize::default() };
    let mut too_large = Vec::new();
    KeyReader::new(options).read(backend, &keys, |key, read| {
        if read.as_ref().is_err_and(|error| error.code() == ErrorCode::TooLarge) {
            too_large.push(key.clone());
            return Ok(());
        }
        let read = read?;
        let done = size.keys + size.missing + 1;
        if done.is_multiple_of(KEYS_PER_REPORT) {
            progress(Milestone::Dumped(done, keys.len() as u64));
        }

        let Some(value) = &read.value else {
            size.missing += 1;
            return Ok(());
        };
        let line = format_record(format, &read, value, &mut size.guarded).map_err(|what| {
            let key = escape::abbreviated(&read.key);
            let problem = format!("this format cannot hold the {what} of '{key}'");
            not_written(output.path(), &problem, "dump to a .tsv file, without `--as`")
        })?;
        output.write(&line)?;
        size.hash = xxh3_64_with_seed(value, xxh3_64_with_seed(&read.key, size.hash));
        size.keys += 1;
        if read.ttl.is_some() {
            size.ttls += 1;
        }
        size.bytes += line.len() as u64;
        Ok(())
    })?;
    Ok((size, too_large))
}

fn too_large_note(keys: &[Key]) -> String {
    let name = |key: &Key| format!("'{}'", escape::abbreviated(key.bytes()));
    let mut names: Vec<String> = keys.iter().take(MAX_NAMED_KEYS).map(name).collect();
    if let Some(others @ 1..) = keys.len().checked_sub(MAX_NAMED_KEYS) {
        names.push(counted(others as u64, "other key"));
    }
    format!("left out {}, whose value is too large for kvsim to read", list(&names))
}

/// Returns true if some range of the ring has a replica among the `skipped` nodes, which are down,
/// and too few others for a read. The scan could then silently miss acknowledged keys.
fn has_unreadable_range(
    backend: &mut dyn Backend,
    skipped: &[String],
    options: &RequestOptions,
) -> bool {
    if skipped.is_empty() {
        return false;
    }

    // Without the levels, the nodes or the ring, assume the worst.
    let Ok(administration) = backend.administration() else { return true };
    let level = options.level.unwrap_or(administration.default_levels().read);
    let Ok(inspection) = backend.inspection() else { return true };
    let Ok(nodes) = inspection.node_reports() else { return true };

    // The scan includes paused and recovering nodes, but they may lack keys, and answer no reads.
    let mut unreadable = skipped.to_vec();
    for node in nodes {
        if matches!(node.state, NodeState::Paused | NodeState::Recovering) {
            unreadable.push(node.id);
        }
    }

    inspection.ring_report().tokens.iter().any(|token| {
        let has_skipped_replica = token.replicas.iter().any(|name| skipped.contains(name));
        let readable = token.replicas.iter().filter(|name| !unreadable.contains(name)).count();
        has_skipped_replica && readable < level.need(token.replicas.len())
    })
}

/// Returns the hint for an unreadable range. It offers a lower consistency level only if that
/// would help.
fn unreadable_range_hint(
    backend: &mut dyn Backend,
    skipped: &[String],
    options: &RequestOptions,
) -> &'static str {
    let weakest = RequestOptions { level: Some(Level::One), ..options.clone() };
    if has_unreadable_range(backend, skipped, &weakest) {
        "restart the nodes that are down, because some keys have no other readable replica"
    } else {
        "restart the nodes that are down, or add `--consistency one` and risk missing keys"
    }
}

/// Returns the user's keys, and the number of [client keys](is_client_key) that were removed.
pub(super) fn without_client_keys(mut keys: Vec<Vec<u8>>) -> (Vec<Vec<u8>>, u64) {
    let total = keys.len();
    keys.retain(|key| !is_client_key(key));
    let client_keys = (total - keys.len()) as u64;
    (keys, client_keys)
}

/// Returns a note for each reason why a scan may have missed keys.
pub(super) fn scan_notes<T>(scanned: &Scanned<T>) -> Vec<String> {
    let mut notes = down_note(
        &scanned.skipped,
        "keys that only it holds are missing",
        "keys that only they hold are missing",
    );
    if scanned.is_rebalancing {
        notes.push(REBALANCING_NOTE.to_owned());
    }
    if !scanned.omitted.is_empty() {
        let keys = counted(scanned.omitted.values().sum(), "key");
        let kinds = scanned.omitted.iter().map(|(kind, count)| format!("{kind}: {count}"));
        let kinds = kinds.collect::<Vec<_>>().join(", ");
        notes.push(format!("left out {keys} of the store that kvsim cannot read ({kinds})"));
    }
    notes
}

fn shown_name(path: &Path) -> String {
    escape::abbreviated(path.as_os_str().as_encoded_bytes())
}

#[cfg(test)]
mod tests;
