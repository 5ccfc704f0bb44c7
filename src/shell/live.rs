//! Commands on live nodes.

use crate::api::error::unchanged;
use crate::api::{Backend, Error};
use crate::command::error::lines_are;
use crate::command::{self, Command, CommandError, ProgressFn, Response, alternative};
use crate::remote::LiveClient;

/// Executes the command called `name`. Errors of the nodes keep their own text.
pub(super) fn execute(
    client: &mut LiveClient,
    name: &'static str,
    command: Command,
    progress: ProgressFn,
) -> Result<Response, CommandError> {
    client.refresh();
    match command::execute(client, command, progress) {
        // The session acts on these.
        Ok(response @ (Response::Exit | Response::Timing { .. })) => Ok(response),
        Ok(response) => Ok(Response::Live(Box::new(response))),
        Err(CommandError::Cluster(Error::Unsupported { .. })) if let Some(instead) = alternative(name) => {
            Err(Error::Unsupported { what: name, on: "live nodes", instead }.into())
        }
        Err(error) if client.must_stop() => Err(stopped(name, error)),
        Err(error) => Err(error),
    }
}

/// Turns the error of a command that Ctrl-C has stopped into one that says how far it came.
fn stopped(command: &'static str, error: CommandError) -> CommandError {
    let changes_data =
        ["put", "mput", "del", "incr", "commit", "load", "clear", "removenode", "repair"].contains(&command);
    let holds = match error {
        CommandError::Load { line, .. } => format!(": {} acknowledged", lines_are(line.saturating_sub(1))),
        CommandError::Cluster(error) if error.is_indeterminate() => {
            // Ctrl-C leaves the same doubt as a timeout, so the same advice on repeating holds.
            let advice = error.diagnostic().hint.map_or(String::new(), |hint| format!("; {hint}"));
            format!(": the command may or may not take effect{advice}")
        }
        CommandError::Cluster(_) => unchanged(changes_data).to_owned(),
        error => return error,
    };
    CommandError::Stopped { command, holds }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_write_may_take_effect() {
        let error = Error::WriteUnanswered { asked: "node a does not answer".to_owned() };
        let text = stopped("put", error.into()).to_string();
        assert!(text.starts_with("put stopped: the command may or may not take effect; "), "{text}");
        assert!(text.ends_with("write it again"), "{text}");
    }
}
