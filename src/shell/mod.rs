//! The prompt, scripts and pipes: where lines come from and where answers go.
//!
//! [`run`] opens a cluster, says on what, runs lines until they end, and closes it; `run_live` does the same on nodes that
//! are processes of their own. A terminal gets an editor with
//! history; everything else is read line by line as it arrives, with line numbers in its errors. Results go to
//! standard output, the rest (errors, notes, opening and closing lines) to standard error, except at a prompt in
//! text, which is a conversation. Ctrl-C stops what runs and leaves the cluster sound: a prompt is there again, a
//! script ends.

mod batch;
mod complete;
mod error;
mod inevitable;
mod interrupt;
mod lesson;
mod live;
mod open;
mod output;
mod prompt;
mod query;
mod replay_script;
mod sandbox;
mod save;
mod script;
mod session;
mod simulated;
mod snapshot;
mod subject;
mod ui;
mod undo;

use std::io::{self, Cursor, IsTerminal};
use std::path::PathBuf;
use std::sync::mpsc::SyncSender;

pub use batch::{LessonOptions, lesson, save_seed};
pub use error::ShellError;
pub use live::{LiveOptions, run_live};
pub use output::{OutputFormat, Printer, standard_look as look};
pub use query::run_query;
pub use sandbox::{DemoOptions, walkthrough};
pub use session::{Flow, Session};
pub use ui::{UiOptions, run_ui};

use crate::cluster::ClusterConfig;
use crate::command::CommandError;
use interrupt::CtrlC;
use save::SaveTarget;
use script::{Lines, NextLine};
use session::{LineContext, LineOrigin};
use simulated::SimSession;

/// What a run of the program is to do.
#[derive(Clone, Debug, Default)]
pub struct SessionOptions {
    /// How the cluster is made.
    pub config: ClusterConfig,
    /// `--replicas`, if it was given.
    pub copies: Option<u8>,
    /// `--vnodes`, if it was given.
    pub vnodes: Option<u16>,
    /// `--nodes`, if it was given: nodes of a new cluster, three otherwise.
    pub nodes: Option<usize>,
    /// The data directory; in memory without one.
    pub directory: Option<PathBuf>,
    /// Text or JSON.
    pub format: OutputFormat,
    /// Whether a script stops at its first error.
    pub bail: bool,
    /// Where the lines come from.
    pub input: LineSource,
    /// `--save`: the file that the session is saved in at its end.
    pub save: Option<PathBuf>,
}

/// Where the lines come from.
#[derive(Clone, Debug, Default)]
pub enum LineSource {
    /// The prompt if there is a terminal, otherwise whatever is piped in.
    #[default]
    Standard,
    /// Standard input, as a script.
    Piped,
    /// A file.
    File(PathBuf),
    /// The text itself.
    Text(String),
}

/// How a session ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionStatus {
    /// Every command of a script did what was asked. A prompt, where each failure has been seen, always ends so.
    Done,
    /// A command of a script failed, or a check.
    Failed,
    /// An argument of the program has a wrong value.
    WrongArguments,
    /// A script was stopped by Ctrl-C.
    Interrupted,
}

impl SessionStatus {
    /// What the program returns.
    pub fn exit_code(self) -> u8 {
        match self {
            SessionStatus::Done => 0,
            SessionStatus::Failed => 1,
            SessionStatus::WrongArguments => 2,
            SessionStatus::Interrupted => interrupt::EXIT_CODE,
        }
    }
}

/// Runs a session.
///
/// A reader that goes away (`kvsim .. | head -1`) ends the session quietly. Whatever happens, the cluster is closed
/// and its logs are synced before this returns.
pub fn run(options: &SessionOptions) -> Result<SessionStatus, ShellError> {
    let (output, interactive) = detect_terminal(options.format, &options.input);
    let session = begin(options, output, interactive)?;
    run_to_the_end(session, &options.input, options.bail, interactive)
}

/// Where answers go, and whether a person types at a prompt.
fn detect_terminal(format: OutputFormat, input: &LineSource) -> (Printer, bool) {
    let interactive = matches!(input, LineSource::Standard) && io::stdin().is_terminal() && io::stdout().is_terminal();
    (Printer::standard(format, interactive), interactive)
}

fn run_to_the_end(
    mut session: Session,
    input: &LineSource,
    bail: bool,
    interactive: bool,
) -> Result<SessionStatus, ShellError> {
    let ran = if interactive { run_prompt(&mut session) } else { run_script(&mut session, input, bail) };
    end(session, ran, interactive)
}

/// As [`run`] for a script, with its answers in `output`; Ctrl-C is left to the program that calls.
pub fn run_into(options: &SessionOptions, output: Printer) -> Result<SessionStatus, ShellError> {
    let mut session = begin(options, output, false)?;
    let ran = lines(&options.input).and_then(|(lines, name, _)| run_lines(&mut session, lines, &name, options.bail));
    end(session, ran, false)
}

fn begin(options: &SessionOptions, mut output: Printer, interactive: bool) -> Result<Session, ShellError> {
    let target =
        options.save.as_ref().map(|path| SaveTarget::of_flag(path, options.directory.as_deref())).transpose()?;
    let (cluster, journal, opened) = open::open(options)?;
    output.notice(&open::opening(&cluster, &opened, options.directory.as_deref()));
    opened.notes.iter().for_each(|note| output.note(note));
    if interactive {
        output.notice(&open::suggestions(&cluster));
    }
    let mut subject = SimSession::new(cluster, journal, options.directory.clone());
    if !opened.is_new {
        let note = "the script lacks what the data directory held at the start, so it ends with another event hash";
        subject.script.lacks(note.to_owned());
    }
    let mut session = Session::new(Box::new(subject), output);
    (session.save_at_end, session.data_dir) = (target, options.directory.clone());
    Ok(session)
}

fn end(mut session: Session, ran: Result<Flow, ShellError>, interactive: bool) -> Result<SessionStatus, ShellError> {
    let saved = if matches!(ran, Ok(_) | Err(ShellError::Output(_))) { session.save() } else { Ok(()) };
    let closed = session.close();
    let was_stopped = match ran {
        Err(ShellError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => false,
        Err(error) => return Err(error),
        Ok(flow) => flow == Flow::Interrupted,
    };
    let succeeded = closed?;
    saved?;
    Ok(match succeeded || interactive {
        _ if was_stopped => SessionStatus::Interrupted,
        true => SessionStatus::Done,
        false => SessionStatus::Failed,
    })
}

fn run_prompt(session: &mut Session) -> Result<Flow, ShellError> {
    let interrupt = CtrlC::listen(None);
    session.set_interrupt(interrupt.clone());
    prompt::run(session, &interrupt).map(|()| Flow::Exit)
}

fn run_script(session: &mut Session, input: &LineSource, bail: bool) -> Result<Flow, ShellError> {
    let (lines, name, waiting) = lines(input)?;
    session.set_interrupt(CtrlC::listen(waiting));
    run_lines(session, lines, &name, bail)
}

fn run_lines(session: &mut Session, lines: Lines, name: &str, bail: bool) -> Result<Flow, ShellError> {
    script::run(session, lines, name, LineContext { bail, ..LineContext::new(LineOrigin::User) }).map_err(|error| {
        match error {
            CommandError::Output(error) => error.into(),
            error => error.into(),
        }
    })
}

/// The lines, what they are called, and where to say that waiting for them is over.
fn lines(input: &LineSource) -> Result<(Lines, String, Option<SyncSender<NextLine>>), ShellError> {
    Ok(match input {
        LineSource::Standard | LineSource::Piped => {
            let (lines, waiting) = Lines::of_standard_input();
            (lines, "standard input".to_owned(), Some(waiting))
        }
        LineSource::Text(text) => (Lines::Here(Box::new(Cursor::new(text.clone()))), "-c".to_owned(), None),
        LineSource::File(path) => Lines::of_file(path).map(|(lines, name)| (lines, name, None))?,
    })
}
