//! Commands on live nodes.

use crate::api::Backend;
use crate::api::error::unchanged;
use crate::command::error::lines_are;
use crate::command::grammar::Spec;
use crate::command::numbers::counted;
use crate::command::{self, Command, CommandError, Effect, ProgressFn, Response};
use crate::remote::LiveClient;

/// Executes a command. Errors of the nodes keep their own text.
pub(super) fn execute(
    client: &mut LiveClient,
    spec: &Spec,
    command: Command,
    progress: ProgressFn,
) -> Result<Response, CommandError> {
    client.refresh();
    match command::execute(client, command, progress) {
        Ok(response) => Ok(Response::Live(Box::new(response))),
        Err(error) if client.must_stop() => Err(stopped(spec, error)),
        Err(error) => Err(error),
    }
}

/// Turns the error of a command that Ctrl-C has stopped into one that says how far it came.
fn stopped(spec: &Spec, error: CommandError) -> CommandError {
    let holds = match error {
        CommandError::Load { line, .. } => format!(": {} acknowledged", lines_are(line.saturating_sub(1))),
        CommandError::Fill { number, .. } => format!(" after {}", counted(number - 1, "key")),
        CommandError::Cluster(error) if error.is_indeterminate() => {
            // Ctrl-C leaves the same doubt as a timeout, so the same advice on repeating holds.
            let advice = error.diagnostic().hint.map_or(String::new(), |hint| format!("; {hint}"));
            format!(": the command may or may not take effect{advice}")
        }
        CommandError::Cluster(_) => unchanged(spec.effect == Effect::Writes).to_owned(),
        error => return error,
    };
    CommandError::Stopped { command: spec.name, holds }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Error;
    use crate::command::grammar::find;

    #[test]
    fn stopped_write_may_take_effect() {
        let error = Error::WriteUnanswered { asked: "node a does not answer".to_owned() };
        let text = stopped(find("put").unwrap(), error.into()).to_string();
        assert!(text.starts_with("put stopped: the command may or may not take effect; "), "{text}");
        assert!(text.ends_with("write it again"), "{text}");
    }

    #[test]
    fn stopped_fill_counts_its_keys() {
        let source = Error::WriteUnanswered { asked: "node a does not answer".to_owned() };
        let error = stopped(find("fill").unwrap(), CommandError::Fill { number: 8, source });
        assert_eq!(error.to_string(), "fill stopped after 7 keys");
    }
}
