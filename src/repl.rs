//! The prompt, scripts and pipes: reads lines, runs their commands and prints the answers.
//!
//! [`run`] opens a simulated cluster, runs lines until they end, and closes it. [`run_engines`] does the same on real
//! stores that it starts, and [`run_connected`] on running ones. A terminal gets a line editor with history. Other input is read line by line as it arrives, and
//! its errors have line numbers. Answers go to standard output. Errors and notes go to standard error, except at a
//! prompt in text format. Ctrl-C stops the running command and leaves the cluster sound: the prompt returns, a script
//! ends.
//!
//! Everything that needs a session is here too: undo, saving, lessons and the page in the browser. The commands
//! themselves are in [`command`](crate::command).
//!
//! From top to bottom: `prompt`, `ui` and `sandbox` feed lines to a `session`, which `open` creates. The session runs
//! them on a `simulated` cluster, or on an `engine`. It reads through `script` and `editor`, and writes through `output` and
//! `save`; none of these knows the session.
//!
//! Tests: `tests/integration/cli/scripts.rs` (the golden scripts in `tests/integration/cli/scripts`), the other
//! `tests/integration/cli`, `tests/integration/fuzzing/scripts.rs`, and the `tests.rs` beside the files.

mod benchmark;
mod check;
mod complete;
mod editor;
mod engine;
mod interrupt;
pub mod lessons;
mod lines;
mod open;
mod output;
mod prompt;
mod query;
mod real;
mod sandbox;
mod save;
mod session;
mod side_thread;
mod simulated;
mod spinner;
mod tracked_disk;
mod ui;
mod undo;
mod verdict;

use std::io::{self, IsTerminal};
use std::path::PathBuf;

pub(crate) use self::check::check_history;
use self::interrupt::CtrlC;
use self::lines::Script;
pub use self::output::{OutputFormat, Printer, stdout_style};
pub(crate) use self::query::{run_curve, run_query};
pub(crate) use self::real::{remove_prefix, run_connected, run_engines};
pub use self::sandbox::save_seed;
pub(crate) use self::sandbox::{demo, lesson};
use self::session::{Flow, LineContext, Session};
pub(crate) use self::ui::run_ui;
use kvsim_core::types::{Diagnostic, ErrorCode, error_with_diagnostic};
use kvsim_sim::api::Error;
use kvsim_sim::cluster::ClusterConfig;

use crate::command::CommandError;

/// The settings of a session.
#[derive(Clone, Debug, Default)]
pub struct SessionOptions {
    /// The configuration of the cluster.
    pub config: ClusterConfig,
    /// `--replicas`, if it was given. A data directory must agree with it.
    pub copies: Option<u8>,
    /// `--vnodes`, if it was given. A data directory must agree with it.
    pub vnodes: Option<u16>,
    /// `--nodes`, if it was given. Without it a new cluster has three.
    pub nodes: Option<usize>,
    /// The data directory; `None` keeps the data in memory.
    pub directory: Option<PathBuf>,
    /// Text or JSON.
    pub format: OutputFormat,
    /// True to stop a script at its first error.
    pub bail: bool,
    /// The source of the lines.
    pub input: LineSource,
    /// `--save`: the file that the session is saved in at its end.
    pub save: Option<PathBuf>,
    /// `--trust`: scripts and lessons may use any file.
    pub trusts_scripts: bool,
}

impl SessionOptions {
    /// Returns true if a person types the lines at a prompt.
    fn is_interactive(&self) -> bool {
        matches!(self.input, LineSource::Prompt) || matches!(self.input, LineSource::Standard) && is_on_terminal()
    }

    fn printer(&self) -> Printer {
        Printer::standard(self.format, self.is_interactive())
    }
}

/// The source of a session's lines.
#[derive(Clone, Debug, Default)]
pub enum LineSource {
    /// The prompt if there is a terminal, otherwise standard input.
    #[default]
    Standard,
    /// The prompt, even without a terminal.
    Prompt,
    /// Standard input, as a script.
    Piped,
    /// A file.
    File(PathBuf),
    /// The text of `-c`.
    Text(String),
}

/// The outcome of a session or another subcommand. Its number is the program's exit code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionStatus {
    /// Every command succeeded. A prompt always ends so, since the user has seen each failure.
    Done = 0,
    /// A command or a check failed.
    Failed = 1,
    /// An argument of the program is wrong.
    WrongArguments = 2,
    /// A check could not decide whether a history is linearizable, and nothing else has failed.
    Undecided = 3,
    /// Ctrl-C stopped it: 128 plus the number of SIGINT.
    Interrupted = 130,
}

impl SessionStatus {
    /// Returns `Done` or `Failed`.
    pub fn of(succeeded: bool) -> SessionStatus {
        if succeeded { SessionStatus::Done } else { SessionStatus::Failed }
    }
}

/// An error that ends a session before its lines do. The cluster is closed.
#[derive(Debug)]
pub enum ReplError {
    /// The cluster could not be opened or closed.
    Cluster(Error),
    /// E140: `--nodes` differs from the number of nodes in the data directory. The text names both.
    Members(String),
    /// E144: `kvsim ui` cannot listen on the port.
    Port(u16, io::Error),
    /// The script cannot be read, or the session cannot be saved.
    Script(CommandError),
    /// Answers cannot be written.
    Output(io::Error),
    /// The demo cannot be written.
    Demo(io::Error),
    /// The line editor failed.
    Terminal(rustyline::error::ReadlineError),
}

error_with_diagnostic!(
    ReplError,
    Cluster(Error),
    Script(CommandError),
    Output(io::Error),
    Terminal(rustyline::error::ReadlineError)
);

impl ReplError {
    /// Describes the error for a user.
    pub(crate) fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Cluster(inner) => inner.diagnostic(),
            Self::Members(conflict) => Diagnostic::new(ErrorCode::SettingConflict, conflict.to_string()).hint(
                "omit the flag and use addnode or removenode, or start a new cluster with --ephemeral or \
                 another --data-dir",
            ),
            Self::Port(port, why) => {
                Diagnostic::new(ErrorCode::CannotListen, format!("cannot listen on port {port}: {why}"))
                    .hint("choose another --port, or omit the flag")
            }
            Self::Script(inner) => inner.diagnostic(),
            Self::Output(why) => Diagnostic::new(None, format!("cannot write to standard output: {why}")),
            Self::Demo(why) => Diagnostic::new(None, why.to_string()),
            Self::Terminal(why) => Diagnostic::new(None, format!("cannot read from the terminal: {why}")),
        }
    }
}

/// Runs a session on a simulated cluster.
///
/// A reader that goes away (`kvsim .. | head -1`) ends the session without an error. In every case the cluster is
/// closed and its logs are synced before this returns.
pub(crate) fn run(options: &SessionOptions) -> Result<SessionStatus, ReplError> {
    run_to_the_end(open::session(options, options.printer())?, options)
}

/// Runs a script as `run` does, but prints to `output` and installs no handler for Ctrl-C.
pub fn run_into(options: &SessionOptions, output: Printer) -> Result<SessionStatus, ReplError> {
    let mut session = open::session(options, output)?;
    let ran = run_script(&mut session, options, false);
    session.end(ran, false)
}

fn run_to_the_end(mut session: Session, options: &SessionOptions) -> Result<SessionStatus, ReplError> {
    let interactive = options.is_interactive();
    session.has_data_input =
        matches!(options.input, LineSource::File(_) | LineSource::Text(_)) && !io::stdin().is_terminal();
    let ran = if interactive { prompt::run(&mut session) } else { run_script(&mut session, options, true) };
    // An error goes to `end` too, so that the cluster is closed in every case.
    session.end(ran, interactive)
}

fn run_script(session: &mut Session, options: &SessionOptions, handles_ctrl_c: bool) -> Result<Flow, ReplError> {
    let script = Script::of(&options.input, options.trusts_scripts)?;
    if handles_ctrl_c {
        session.set_interrupt(CtrlC::listen(script.waker.clone()));
    }

    match session.run_script(script, LineContext { bail: options.bail, ..LineContext::default() }) {
        Err(CommandError::Output(error)) => Err(error.into()),
        ran => Ok(ran?),
    }
}

/// Checks that a number is between 1 and `most`.
fn check_range(setting: &'static str, given: usize, most: usize) -> Result<(), Error> {
    if (1..=most).contains(&given) { Ok(()) } else { Err(Error::Setting { setting, given, least: 1, most }) }
}

/// Returns true if standard input and output are a terminal, so that the user can be asked.
fn is_on_terminal() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}
