//! Estimates the space that `fill` and `load` need. As a *guest* on somebody else's store, kvsim
//! has a space quota. It checks this estimate against the quota first, to avoid stopping halfway.

use crate::command::grammar::BulkCommand;
use crate::command::{Command, CommandBackend, CommandError, CommandFile, ProgressFn};
use crate::engine::Demand;

/// Returns the keys and bytes that `fill` or `load` will write, or `None` for other commands. The
/// rows of a `load` stay in `file`, for the command itself.
pub fn estimate(
    command: &Command,
    file: &mut CommandFile,
    backend: &mut dyn CommandBackend,
    progress: ProgressFn<'_>,
) -> Result<Option<Demand>, CommandError> {
    let Command::Bulk(command) = command else { return Ok(None) };
    Ok(match command {
        BulkCommand::Fill { keys, .. } => {
            Some(Demand::for_puts(*keys as u64, (*keys as u64).saturating_mul(FILL_BYTES)))
        }
        BulkCommand::Load { path, layout, .. } => {
            let rows = file.rows(path, layout, backend, progress)?;
            Some(Demand::for_puts(rows.keys(), rows.bytes()))
        }
        BulkCommand::Dump { .. } | BulkCommand::Keys { .. } | BulkCommand::Count => None,
    })
}

/// The maximum size of a `fill` entry: prefix, key and value.
const FILL_BYTES: u64 = "kvsim:0123abcd:key1000000value1000000".len() as u64;
