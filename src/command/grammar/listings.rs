//! Builds `keys` and `log` from their arguments.

use super::{Args, BulkCommand, Command, InspectCommand, TimeCommand};
use crate::command::UsageError;
use crate::command::units::count;

pub(super) fn keys(args: &mut Args) -> Result<Command, UsageError> {
    // In redis-cli, `keys *` lists all keys. No node can have such a name.
    match args.optional_text().filter(|word| word != "*") {
        Some(pattern) if pattern.contains(['*', '?']) => Err(UsageError::BadSetting {
            command: "keys",
            problem: "`keys` does not take a pattern".to_owned(),
            hint: "type `keys` to list all keys, or pipe `kvsim -c keys` to `grep`".to_owned(),
        }),
        Some(node) => Ok(Command::Inspect(InspectCommand::KeysOn { node })),
        None => Ok(Command::Bulk(BulkCommand::Keys)),
    }
}

pub(super) fn log(args: &mut Args) -> Result<Command, UsageError> {
    let node = args.text()?;
    let all = args.has("--all");
    let limit = args.optional(|text| count(text)?.try_into().ok()).unwrap_or(if all {
        usize::MAX
    } else {
        10
    });
    Ok(Command::Time(TimeCommand::Log { node, limit, all }))
}
