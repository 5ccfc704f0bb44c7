//! Estimates the space that `fill` and `load` need. As a *guest* on somebody else's store, kvsim
//! has a space quota. It checks this estimate against the quota first, to avoid stopping halfway.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;

use kvsim_core::types::MAX_VALUE_CAP;

use crate::command::grammar::BulkCommand;
use crate::command::{Command, decoding, paths};
use crate::engine::Demand;

/// Returns the keys and bytes that `fill` or `load` will write, or `None` for other commands.
pub fn estimate(command: &Command) -> Option<Demand> {
    match command {
        Command::Bulk(BulkCommand::Fill { keys, .. }) => {
            Some(Demand::for_puts(*keys as u64, (*keys as u64).saturating_mul(FILL_BYTES)))
        }
        // Assume the minimum for an unreadable file, so that `load` runs and reports the error.
        Command::Bulk(BulkCommand::Load { path, .. }) => {
            Some(estimate_file(path).unwrap_or(Demand::for_puts(1, 0)))
        }
        _ => None,
    }
}

/// Counts each line of the file as one put.
fn estimate_file(path: &Path) -> io::Result<Demand> {
    // A pipe can be read only once, so assume the minimum. Each put is still charged to the quota.
    if paths::is_stream(path) || !fs::metadata(path)?.is_file() {
        return Ok(Demand::for_puts(1, 0));
    }
    let mut file = decoding::decoded(BufReader::new(File::open(path)?))?;
    let mut lines = 0;
    let mut bytes = 0;
    let mut line = Vec::new();
    while decoding::read_line(&mut file, MAX_VALUE_CAP, &mut line)? {
        lines += 1;
        bytes += line.len() as u64;
        line.clear();
    }
    Ok(Demand::for_puts(lines, bytes))
}

/// The maximum size of a `fill` entry: prefix, key and value.
const FILL_BYTES: u64 = "kvsim:0123abcd:key1000000value1000000".len() as u64;
