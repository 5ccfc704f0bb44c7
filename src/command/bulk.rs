//! Bulk commands: `fill N`, `load FILE` and `dump FILE`. Each file format has its own module.
//!
//! `fill` and `load` keep many puts in flight through a [`window`]. `dump` lists the keys, then
//! reads them in batches. A file with no [`FileFormat`] (`None`) has kvsim's native format,
//! [`lines`].

mod columns;
mod delimiter;
mod fill;
mod input;
mod json_lines;
mod lines;
mod load;
mod quotes;
mod reads;
mod spool;
mod table;
mod trace;
mod window;

use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::Path;

use kvsim_core::types::Level;
use kvsim_core::types::prose::list;
use kvsim_sim::api::summary::{REBALANCING_NOTE, down_note};
use kvsim_sim::api::{Backend, NodeState, ReadReport, RequestOptions, Scanned, is_client_key};

pub(super) use self::fill::fill;
pub(super) use self::load::Load;
pub(crate) use self::load::read_ahead;
use self::reads::read_keys;
pub(super) use self::trace::read_trace;
use super::error::CommandError;
use super::grammar::FileFormat;
use super::numbers::counted;
use super::response::{DumpSize, Milestone, ProgressFn, Response};
use super::{decoding, escape, files, formula, paths};

/// Keys between progress reports. Smaller runs show no progress bar.
const KEYS_PER_REPORT: u64 = 2_000;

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

/// Writes every key of the user to a new file, or for `-` into the response.
///
/// The file is renamed into place only when complete, so a partial dump is never mistaken for a
/// full one.
pub(super) fn dump(
    backend: &mut dyn Backend,
    path: &Path,
    format: Option<FileFormat>,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    let file_name = shown_name(path);
    let file_error = |problem: &str, remedy| {
        CommandError::file(&file_name, problem, "no file was written", remedy)
    };
    let write_error = |error: io::Error| match error.kind() {
        ErrorKind::AlreadyExists => file_error("the file already exists", "choose another name"),
        ErrorKind::NotFound => file_error("its directory does not exist", "check the path"),
        _ => file_error(&error.to_string(), "check the name, the permissions and the free space"),
    };

    if format.is_none()
        && let Some(remedy) = unsupported_format_hint(path)
    {
        return Err(file_error("kvsim cannot write this format", remedy));
    }

    // Refuse an existing file before reading any key. The final rename checks again.
    let is_stream = paths::is_stream(path);
    if !is_stream && path.symlink_metadata().is_ok() {
        return Err(write_error(ErrorKind::AlreadyExists.into()));
    }

    // List the keys. The scan skips the nodes that are down.
    let scanned = backend.scan()?;
    let notes = scan_notes(&scanned);
    let Scanned { found, skipped, is_rebalancing, omitted } = scanned;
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
    if is_stream {
        // Hold the output back, because a pipe reader could not detect a truncated dump.
        let spool_error = |error: io::Error| {
            let problem = format!("its lines cannot be kept in a temporary file ({error})");
            file_error(&problem, "dump to a file, or set `TMPDIR` to a directory with enough space")
        };
        let mut spool = BufWriter::new(super::spool::Spool::default());
        let size = write_lines(backend, keys, &file_name, format, options, progress, |line| {
            spool.write_all(line).map_err(spool_error)
        })?;
        spool.flush().map_err(spool_error)?;
        let lines = spool.get_ref().since(0);
        return Ok(Response::Dumped { size, client_keys, omitted, lines: Some(lines), notes });
    }

    let mut file = BufWriter::new(files::temporary_beside(path).map_err(write_error)?);
    let size = write_lines(backend, keys, &file_name, format, options, progress, |line| {
        file.write_all(line).map_err(write_error)
    })?;

    // The dump must not outlive the writes that it shows.
    backend.sync()?;
    // Fsync before renaming, or a power loss could leave a partial dump at `path`.
    let file = file.into_inner().map_err(|error| write_error(error.into_error()))?;
    file.as_file().sync_all().map_err(write_error)?;
    file.persist_noclobber(path).map_err(|error| write_error(error.error))?;
    files::sync_name(path)?;
    Ok(Response::Dumped { size, client_keys, omitted, lines: None, notes })
}

/// Returns a hint if the extension promises a well-known format that `dump` does not write.
fn unsupported_format_hint(path: &Path) -> Option<&'static str> {
    match path.extension()?.to_ascii_lowercase().to_str()? {
        "json" => Some("dump to a .jsonl file, which has one JSON object per line"),
        "xlsx" | "xls" | "ods" => Some("dump to a .csv file, which spreadsheets open"),
        "xml" | "html" | "yaml" | "yml" | "toml" | "pdf" | "parquet" | "sql" | "sqlite" | "rdb"
        | "zip" | "tar" | "gz" | "bz2" | "xz" | "zst" => {
            Some("dump to a .tsv, .csv or .jsonl file")
        }
        _ => None,
    }
}

/// Passes the header of the format to `write`, and then the line of each key that has a value.
fn write_lines(
    backend: &mut dyn Backend,
    keys: Vec<Vec<u8>>,
    file_name: &str,
    format: Option<FileFormat>,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
    mut write: impl FnMut(&[u8]) -> Result<(), CommandError>,
) -> Result<DumpSize, CommandError> {
    let header: &[u8] = match format {
        Some(FileFormat::Csv) => b"key,value\n",
        Some(FileFormat::Tsv) => b"key\tvalue\n",
        Some(FileFormat::JsonLines) | None => b"",
    };
    write(header)?;

    let mut size = DumpSize { bytes: header.len() as u64, ..DumpSize::default() };
    read_keys(backend, &keys, options, progress, |read| {
        let Some(value) = &read.value else {
            size.missing += 1;
            return Ok(());
        };
        let line = format_record(format, &read, value, &mut size.guarded).map_err(|what| {
            let key = escape::abbreviated(&read.key);
            let problem = format!("this format cannot hold the {what} of '{key}'");
            CommandError::file(
                file_name,
                &problem,
                "no file was written",
                "dump to a .tsv file, without `--as`",
            )
        })?;
        write(&line)?;
        size.keys += 1;
        if read.ttl.is_some() {
            size.ttls += 1;
        }
        size.bytes += line.len() as u64;
        Ok(())
    })?;
    Ok(size)
}

/// Reads every key as [`dump`] does, but writes no file. A replay of the session runs this in place
/// of a `dump`.
pub(super) fn read_all(backend: &mut dyn Backend, options: &RequestOptions) {
    let Ok(Scanned { found, skipped, is_rebalancing, .. }) = backend.scan() else { return };
    if is_rebalancing || has_unreadable_range(backend, &skipped, options) {
        return;
    }
    let (keys, _) = without_client_keys(found);
    // Ignore errors, because the user has already seen the result of the `dump`.
    let _ = read_keys(backend, &keys, options, &mut |_| {}, |_| Ok(()));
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
