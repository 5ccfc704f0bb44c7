//! Control flow, exit statuses and fatal errors of the REPL.

use std::io;

use kvsim_core::storage::directory::LockHolder;
use kvsim_core::types::{Diagnostic, ErrorCode, error_with_diagnostic};
use kvsim_sim::api::Error;

use crate::command::{CommandError, CommandResult, Hints, Response};

/// The control flow after a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flow {
    Continue,
    /// The command was `exit`.
    Exit,
    /// Ctrl-C: the rest of the line or of the script is not run.
    Interrupted,
    /// A command on a file has failed, so the rest of the line or of the script is not run.
    Abandoned,
}

impl Flow {
    pub fn after(result: &CommandResult) -> Flow {
        match result {
            Ok(Response::Exit) => Flow::Exit,
            Err(CommandError::Stopped { .. } | CommandError::StoppedPartway(_)) => {
                Flow::Interrupted
            }
            _ => Flow::Continue,
        }
    }
}

/// The outcome of a session or another subcommand. Its number is the program's exit code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionStatus {
    /// Success. Failed commands at the interactive prompt do not change this status.
    Done = 0,
    /// A command or a check failed.
    Failed = 1,
    /// A command-line argument is invalid.
    WrongArguments = 2,
    /// A check could not decide whether a history is linearizable, and nothing else has failed.
    Undecided = 3,
    /// A command from the shell has read a key that has no value.
    MissingKey = 4,
    /// Interrupted by Ctrl-C: 128 + SIGINT, as a shell reports a death by that signal.
    Interrupted = 130,
}

impl SessionStatus {
    /// Returns `Done` or `Failed`.
    pub fn from_success(succeeded: bool) -> SessionStatus {
        if succeeded { SessionStatus::Done } else { SessionStatus::Failed }
    }
}

/// A fatal error that ends a session early. The cluster is closed.
#[derive(Debug)]
pub enum ReplError {
    /// The cluster could not be opened or closed.
    Cluster(Error),
    /// E121: an fsync of the data directory has failed, for this reason.
    NotSynced(String),
    /// E102: a read from the shell needs a cluster, and this directory has none.
    NoCluster(String),
    /// E110: another session, of a known kind, has the data directory.
    InUse { directory: String, pid: u32, holder: LockHolder },
    /// E140: `--nodes` differs from the number of nodes in the data directory. The text names both.
    Members(String),
    /// E144: `kvsim ui` cannot listen on the port.
    Port(u16, io::Error),
    /// The script cannot be read, or the session cannot be saved.
    Script(CommandError),
    /// Responses cannot be written.
    Output(io::Error),
    /// The demo cannot be written.
    Demo(io::Error),
    /// The line editor failed.
    Terminal(rustyline::error::ReadlineError),
}

error_with_diagnostic!(
    ReplError,
    Cluster(Error),
    Output(io::Error),
    Terminal(rustyline::error::ReadlineError)
);

impl From<CommandError> for ReplError {
    fn from(error: CommandError) -> ReplError {
        match error {
            CommandError::Output(error) => ReplError::Output(error),
            error => ReplError::Script(error),
        }
    }
}

impl ReplError {
    /// Describes the error for a user.
    pub(crate) fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Cluster(error) => Hints::PROMPT.diagnose(error),
            Self::NotSynced(why) => {
                let message = format!(
                    "cannot sync the data directory ({why}), so the commands without an answer \
                     may or may not have taken effect"
                );
                let diagnostic = Diagnostic::new(ErrorCode::WriteFailed, message);
                Diagnostic { is_indeterminate: true, ..diagnostic }
                    .hint("check the disk, then start kvsim again and read their keys")
            }
            Self::NoCluster(directory) => Diagnostic::new(
                ErrorCode::MissingFiles,
                format!("there is no cluster in {directory}"),
            )
            .hint("check the working directory, `--data-dir` and `KVSIM_DATA_DIR`"),
            Self::InUse { directory, pid, holder } => {
                let (session, hint) = match holder {
                    LockHolder::Prompt => ("a prompt", "type the command there, or `exit` it"),
                    LockHolder::Page => ("a page", "type the command there, or stop `kvsim ui`"),
                    LockHolder::Call => ("another command", "try again when it has ended"),
                };
                let message = format!("{directory} is in use by {session} (process {pid})");
                Diagnostic::new(ErrorCode::InUse, message).hint(hint)
            }
            Self::Members(conflict) => {
                Diagnostic::new(ErrorCode::SettingConflict, conflict.to_string()).hint(
                    "omit the flag and use `addnode` or `removenode`, or start a new cluster with \
                     `--ephemeral` or another `--data-dir`",
                )
            }
            Self::Port(port, why) => Diagnostic::new(
                ErrorCode::CannotListen,
                format!("cannot listen on port {port}: {why}"),
            )
            .hint("choose another `--port`, or omit the flag"),
            Self::Script(inner) => inner.diagnostic(),
            Self::Output(why) => {
                Diagnostic::new(None, format!("cannot write to standard output: {why}"))
            }
            Self::Demo(why) => Diagnostic::new(None, why.to_string()),
            Self::Terminal(why) => {
                Diagnostic::new(None, format!("cannot read from the terminal: {why}"))
            }
        }
    }
}
