//! Runs commands of the prompt on the embedded store, for `KVSIM` with `--fast`.
//!
//! A command that the store does not offer is rejected with KV-E143, and one that needs a terminal with KV-E147.
//!
//! # Caveats
//! A command runs on the caller's thread, and may take long. Its writes happen between two batches of the clients, never within
//! one. They abort an `EXEC` that watches the key.

#[cfg(test)]
mod tests;

use crate::api::{Error, no_session};
use crate::command::{Command, CommandError, ParsedCommand, Response, execute};
use crate::embedded::StoreBackend;

/// Executes a statement.
pub fn run(
    store: &mut StoreBackend,
    ParsedCommand { spec, command, .. }: ParsedCommand,
) -> Result<Response, CommandError> {
    let needs_terminal =
        |instead| Err(Error::Unsupported { what: spec.name, on: "kvsim serve --fast", instead }.into());
    let needs_simulation = |instead| Err(CommandError::NeedsTime { command: spec.name, instead });
    match command {
        Command::History { .. } => return needs_terminal("use your client's history"),
        Command::Timing { .. } => return needs_terminal("use redis-cli --latency"),
        Command::Transaction(_) => return Err(no_session().into()),
        Command::Exit => return needs_simulation("QUIT closes the connection, Ctrl-C stops the server"),
        _ => {}
    }

    let instead = alternative(&command);
    match execute(store, command, &mut |_| Ok(())) {
        // These are not about the cluster.
        Ok(response @ (Response::Help(_) | Response::ClearScreen)) => Ok(response),
        Ok(response) => Ok(Response::Live(Box::new(response))),
        Err(CommandError::Cluster(Error::Unsupported { .. })) => needs_simulation(instead),
        Err(error) => Err(error),
    }
}

/// Returns the hint for a command, in case the store does not offer it.
fn alternative(command: &Command) -> &'static str {
    match command {
        Command::Kill { .. } | Command::Restart { .. } | Command::Fault(_) => {
            "start kvsim serve without --fast to inject faults"
        }
        Command::Members { .. } | Command::Leader => "use nodes, or kvsim serve --realtime for gossip and elections",
        Command::Advance { .. }
        | Command::Step { .. }
        | Command::Clock
        | Command::GoTo { .. }
        | Command::Back { .. } => "these nodes run in real time: just wait",
        Command::ExplainPut { .. } | Command::ExplainGet { .. } | Command::Events { .. } => {
            "use kvsim serve --realtime to see messages"
        }
        Command::Metrics => "use stats, or kvsim serve --realtime for all metrics",
        Command::Check { .. } => "use repair to compare the replicas, or kvsim serve --realtime",
        Command::Clients(_) => "use redis-benchmark to run many clients",
        Command::Benchmark { .. } => "run kvsim benchmark, which starts its own clusters",
        Command::Query(_) => crate::command::availability::INSTEAD_OF_QUERY,
        Command::Demo { .. } => "run kvsim --demo",
        Command::Lesson { .. } => "run kvsim lesson to list the lessons",
        _ => "start kvsim serve without --fast",
    }
}
