//! Builds `keys` and `log` from their arguments.

use super::{Args, BulkCommand, Command, InspectCommand, SimulatorCommand};
use crate::command::units::count;
use crate::command::{UsageError, escape};

/// `keys [PREFIX*|NODE]`: lists the keys of the cluster, those with a prefix, or those of one node.
pub(super) fn keys(args: &mut Args) -> Result<Command, UsageError> {
    let word = args.optional_bytes().unwrap_or(b"*".to_vec());
    // These are the wildcards of Redis. No node has one in its name.
    let Some(wildcard) = word.iter().position(|byte| b"*?[".contains(byte)) else {
        return Ok(Command::Inspect(InspectCommand::KeysOn { name: escape::abbreviated(&word) }));
    };

    let (prefix, rest) = word.split_at(wildcard);
    if rest != b"*" {
        let wider = escape::word(&[prefix, b"*"].concat());
        return Err(UsageError::BadSetting {
            command: "keys",
            problem: "`keys` takes a prefix, but no other pattern".to_owned(),
            hint: format!("`keys {wider}` lists these keys among others"),
        });
    }
    Ok(Command::Bulk(BulkCommand::Keys { prefix: prefix.to_vec() }))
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
