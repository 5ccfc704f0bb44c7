//! Reads the pipe of a `load` before the data directory is locked, because the pipe's writer may
//! need that lock: `kvsim dump - | kvsim load -`.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use crate::command::bulk::ParsedFile;
use crate::command::grammar::BulkCommand;
use crate::command::{Command, CommandError, InputSpool, paths};

/// The input of a `load` that has not run yet.
pub struct EarlyInput {
    path: PathBuf,
    /// An error waits for the `load` too, because the commands before it must still run.
    rows: Result<ParsedFile, CommandError>,
}

impl EarlyInput {
    /// Reads the input of `command`, if that loads from a pipe or a device.
    pub fn read(command: &Command) -> Option<EarlyInput> {
        let Command::Bulk(BulkCommand::Load { path, layout, .. }) = command else { return None };
        let is_pipe = if paths::is_stream(path) {
            // A `load` from the terminal is refused.
            !io::stdin().is_terminal()
        } else {
            // An earlier command may yet create a file that is missing.
            path.exists() && !path.is_file()
        };
        if !is_pipe {
            return None;
        }

        let InputSpool(spool) = InputSpool::default();
        let is_simulated = true;
        let rows = ParsedFile::read(path, layout, &spool, is_simulated, || false, &mut |_| {});
        Some(EarlyInput { path: path.clone(), rows })
    }

    /// Takes the rows out of `slot`, if they are the input of `command`.
    pub(super) fn take_for(
        slot: &mut Option<EarlyInput>,
        command: &Command,
    ) -> Option<Result<ParsedFile, CommandError>> {
        let Command::Bulk(BulkCommand::Load { path, .. }) = command else { return None };
        slot.take_if(|input| input.path == *path).map(|input| input.rows)
    }
}
