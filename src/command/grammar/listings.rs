//! Builds `keys` and `log` from their arguments.

use super::{Args, BulkCommand, Command, InspectCommand, SimulatorCommand};
use crate::command::UsageError;
use crate::command::units::count;

/// `keys [NODE]`: lists the keys of the cluster, or of one node.
pub(super) fn keys(args: &mut Args) -> Result<Command, UsageError> {
    match args.optional_text() {
        // In redis-cli, `keys *` lists all keys. No node can have such a name.
        Some(pattern) if pattern == "*" => Ok(Command::Bulk(BulkCommand::Keys)),
        Some(pattern) if pattern.contains(['*', '?']) => Err(UsageError::BadSetting {
            command: "keys",
            problem: "`keys` does not take a pattern".to_owned(),
            hint: "type `keys` to list all keys, or pipe `kvsim -c keys` to `grep`".to_owned(),
        }),
        Some(name) => Ok(Command::Inspect(InspectCommand::KeysOn { name })),
        None => Ok(Command::Bulk(BulkCommand::Keys)),
    }
}

/// `log NODE [N] [--all]`: lists the last N writes in a node's WAL. `--all` includes the other
/// kinds of records, and lifts the default limit.
pub(super) fn log(args: &mut Args) -> Result<Command, UsageError> {
    let name = args.text()?;
    let all = args.has("--all");
    let default_limit = if all { usize::MAX } else { 10 };
    let limit = args.optional(|text| count(text)?.try_into().ok()).unwrap_or(default_limit);
    Ok(Command::Simulator(SimulatorCommand::Log { name, limit, all }))
}
