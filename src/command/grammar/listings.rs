//! Builds `keys` and `log` from their arguments.

use super::{Args, BulkCommand, Command, InspectCommand, TimeCommand};
use crate::command::UsageError;
use crate::command::units::count;

pub(super) fn keys(args: &mut Args) -> Result<Command, UsageError> {
    match args.optional_text() {
        Some(node) => Ok(Command::Inspect(InspectCommand::KeysOn { node })),
        None => Ok(Command::Bulk(BulkCommand::Keys)),
    }
}

pub(super) fn log(args: &mut Args) -> Result<Command, UsageError> {
    let node = args.text()?;
    let all = args.has("--all");
    let limit = args.optional(|text| count(text)?.try_into().ok()).unwrap_or(if all { usize::MAX } else { 10 });
    Ok(Command::Time(TimeCommand::Log { node, limit, all }))
}
