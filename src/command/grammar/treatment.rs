//! How a session treats each command.
//!
//! Drivers, the journal and the executor ask a command's [`Treatment`], and keep no lists of
//! commands themselves. The matches here have no wildcard, so a new command does not compile until
//! it has one.

use std::path::Path;

use kvsim_core::types::KeyChange;
use kvsim_sim::api::{KeyAction, RequestSender};

use self::FileUse::{NoFile, Reads, ReadsStream, Writes, WritesStream};
use self::Pace::{Open, Quick};
use super::{
    BulkCommand, Command, ConsoleCommand, DataCommand, FaultCommand, InspectCommand,
    JournalCommand, NestedCommand, OperatorCommand, SimulatorCommand, TransactionCommand,
};
use crate::command::paths::is_stream;
use crate::command::settings::{self, Setting};

/// The properties of a command, in the form that was typed.
pub struct Treatment<'a> {
    pub pace: Pace,
    pub file: FileUse<'a>,
    pub time: TimeUse,
    /// True if it makes sense only for a person at a terminal.
    pub needs_terminal: bool,
    /// True if it runs the lines of a script or a lesson.
    pub runs_lines: bool,
    /// True if it opens other clusters, which a run of a sweep must not.
    pub opens_clusters: bool,
    /// True if it begins by stopping the clients that are running.
    pub stops_clients: bool,
    /// True if `zone:Z` may stand for the nodes that it names.
    pub accepts_zones: bool,
    /// Its name in an error, if it uses keys but cannot be a step of a transaction. A commit can
    /// validate single keys, but not scans.
    pub refused_in_transaction: Option<&'static str>,
    /// The key that it names. A [`DataCommand`] may name [several](Command::keys) instead.
    pub key: Option<&'a [u8]>,
    /// The conditional write or the increment that it sends.
    pub key_change: Option<&'a KeyChange>,
    /// The tag of its requests, unless a request alone determines how its reply is shown. For
    /// example, `exists` sends a get, but does not print the value.
    pub sender: Option<RequestSender>,
    /// The settings that it changes or overrides.
    pub settings: Vec<&'static Setting>,
}

/// How long a simulated command takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pace {
    /// That depends only on what was typed, so its output may wait for that of the next command.
    Quick,
    /// That depends on the amount of data or of time.
    Open,
}

/// What a command does with the file that it names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileUse<'a> {
    NoFile,
    /// It reads a file, if it names one.
    Reads,
    /// It reads standard input. `shell` is a command of the shell that may do so.
    ReadsStream {
        form: &'static str,
        shell: &'static str,
    },
    Writes(&'a Path),
    /// It writes to standard output, which `path` names.
    WritesStream {
        form: &'static str,
        path: &'a Path,
    },
}

/// What a command does with virtual time, apart from taking some.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeUse {
    Nothing,
    /// It only lets time pass, so `advance` can stand in for the part before a Ctrl-C.
    Waits,
    /// It undoes or redoes commands.
    Travels,
    WaitsOrTravels,
}

impl<'a> Treatment<'a> {
    /// Returns the treatment of a command that has no other property.
    fn new(pace: Pace, file: FileUse<'a>) -> Treatment<'a> {
        Treatment {
            pace,
            file,
            time: TimeUse::Nothing,
            needs_terminal: false,
            runs_lines: false,
            opens_clusters: false,
            stops_clients: false,
            accepts_zones: false,
            refused_in_transaction: None,
            key: None,
            key_change: None,
            sender: None,
            settings: Vec::new(),
        }
    }

    pub fn written_file(&self) -> Option<&'a Path> {
        match self.file {
            Writes(path) | WritesStream { path, .. } => Some(path),
            NoFile | Reads | ReadsStream { .. } => None,
        }
    }
}

impl Command {
    pub(crate) fn treatment(&self) -> Treatment<'_> {
        match self {
            Command::Data(command) => command.treatment(),
            Command::Bulk(command) => command.treatment(),
            Command::Transaction(command) => command.treatment(),
            Command::Inspect(command) => command.treatment(),
            Command::Operator(command) => command.treatment(),
            Command::Fault(command) => command.treatment(),
            Command::Simulator(command) => command.treatment(),
            Command::Nested(command) => command.treatment(),
            Command::Console(command) => command.treatment(),
            Command::Journal(command) => command.treatment(),
            Command::Help { .. } => Treatment::new(Open, NoFile),
            Command::CheckHistory => {
                Treatment { stops_clients: true, ..Treatment::new(Open, NoFile) }
            }
        }
    }
}

impl DataCommand {
    fn treatment(&self) -> Treatment<'_> {
        let (key_change, sender) = match self {
            Self::Write { action, .. } => (action.change(), None),
            Self::Get { quiet, .. } => (None, quiet.then_some(RequestSender::QuietGet)),
            Self::Exists { .. } => (None, Some(RequestSender::Exists)),
            Self::Ttl { .. }
            | Self::GetMany { .. }
            | Self::PutMany { .. }
            | Self::DeleteMany { .. } => (None, Some(RequestSender::ManyKeys)),
        };
        Treatment { key_change, sender, ..Treatment::new(Quick, NoFile) }
    }
}

impl BulkCommand {
    fn treatment(&self) -> Treatment<'_> {
        let (name, file) = match self {
            Self::Fill { .. } => ("fill", NoFile),
            Self::Load { path, .. } => ("load", input(path, "load -", "kvsim load -")),
            Self::Dump { path, .. } if is_stream(path) => {
                ("dump", WritesStream { form: "dump -", path })
            }
            Self::Dump { path, .. } => ("dump", Writes(path)),
            Self::Keys { .. } => ("keys", NoFile),
            Self::Count => ("count", NoFile),
        };
        let sender = Some(RequestSender::ManyKeys);
        Treatment { refused_in_transaction: Some(name), sender, ..Treatment::new(Open, file) }
    }
}

impl TransactionCommand {
    fn treatment(&self) -> Treatment<'_> {
        match self {
            Self::Begin { .. }
            | Self::Switch { .. }
            | Self::Abort { .. }
            | Self::Commit { .. }
            | Self::Explain { .. } => Treatment::new(Quick, NoFile),
        }
    }
}

impl InspectCommand {
    /// These may run beside a transaction: they look into nodes, which no client can do.
    fn treatment(&self) -> Treatment<'_> {
        match self {
            Self::Where { key, .. } => {
                Treatment { key: Some(key), ..Treatment::new(Quick, NoFile) }
            }
            Self::Ring { key, .. } => {
                Treatment { key: key.as_deref(), ..Treatment::new(Open, NoFile) }
            }
            Self::Leader => Treatment::new(Quick, NoFile),
            Self::KeysOn { .. }
            | Self::Nodes
            | Self::Show
            | Self::ShowNamed { .. }
            | Self::Stats
            | Self::Balance(_)
            | Self::Members { .. }
            | Self::Metrics => Treatment::new(Open, NoFile),
        }
    }
}

impl OperatorCommand {
    fn treatment(&self) -> Treatment<'_> {
        match self {
            Self::AddNode { .. }
            | Self::RemoveNode { .. }
            | Self::PlanAddNode { .. }
            | Self::PlanRemoveNode { .. }
            | Self::Repair { .. } => Treatment::new(Open, NoFile),
            Self::ClearData { .. } => Treatment {
                refused_in_transaction: Some("clear --data"),
                ..Treatment::new(Open, NoFile)
            },
            Self::Restart { .. } => {
                Treatment { accepts_zones: true, ..Treatment::new(Open, NoFile) }
            }
            Self::Consistency { read, write } => {
                let names = [read.map(|_| "read"), write.map(|_| "write")];
                let settings = names.into_iter().flatten().map(settings::named).collect();
                Treatment { settings, ..Treatment::new(Open, NoFile) }
            }
        }
    }
}

impl FaultCommand {
    fn treatment(&self) -> Treatment<'_> {
        match self {
            Self::OnNodes { .. } | Self::Partition { .. } => {
                Treatment { accepts_zones: true, ..Treatment::new(Open, NoFile) }
            }
            Self::OnRandomNodes { .. }
            | Self::Heal { .. }
            | Self::Drop { .. }
            | Self::Duplicate { .. } => Treatment::new(Open, NoFile),
            Self::Latency { .. } => Treatment {
                settings: vec![settings::named("latency")],
                ..Treatment::new(Open, Reads)
            },
        }
    }
}

impl SimulatorCommand {
    fn treatment(&self) -> Treatment<'_> {
        match self {
            Self::Advance { .. } | Self::WaitFailover => {
                Treatment { time: TimeUse::Waits, ..Treatment::new(Open, NoFile) }
            }
            Self::GoTo { .. } => {
                Treatment { time: TimeUse::WaitsOrTravels, ..Treatment::new(Open, NoFile) }
            }
            // The clients are others than the user, so they may start beside a transaction.
            Self::Clients(options, trace) => {
                let file = trace.as_ref().map_or(NoFile, |trace| {
                    input(&trace.path, "clients --trace -", "kvsim -c 'clients --trace -'")
                });
                let settings =
                    Vec::from_iter(options.level.map(|_| settings::named("consistency")));
                Treatment { stops_clients: true, settings, ..Treatment::new(Open, file) }
            }
            Self::Configure(change) => {
                Treatment { settings: vec![change.setting], ..Treatment::new(Open, Reads) }
            }
            Self::Explain { key, action, .. } => Treatment {
                key: Some(key),
                key_change: action.change(),
                refused_in_transaction: Some(explain_form(action)),
                ..Treatment::new(Quick, NoFile)
            },
            Self::Clock | Self::Events { .. } | Self::Cache { .. } | Self::ShowSettings { .. } => {
                Treatment::new(Quick, NoFile)
            }
            Self::Step { .. } | Self::StopClients | Self::Log { .. } | Self::Check { .. } => {
                Treatment::new(Open, NoFile)
            }
        }
    }
}

impl NestedCommand {
    fn treatment(&self) -> Treatment<'_> {
        match self {
            Self::Source { .. } => Treatment { runs_lines: true, ..Treatment::new(Open, Reads) },
            Self::Lesson { .. } => {
                Treatment { runs_lines: true, opens_clusters: true, ..Treatment::new(Open, Reads) }
            }
            Self::Demo { .. } => Treatment {
                needs_terminal: true,
                opens_clusters: true,
                ..Treatment::new(Open, NoFile)
            },
        }
    }
}

impl ConsoleCommand {
    fn treatment(&self) -> Treatment<'_> {
        match self {
            Self::Save { path, .. } => Treatment::new(Open, Writes(path)),
            Self::ClearScreen
            | Self::Timing { .. }
            | Self::History { .. }
            | Self::Exit
            | Self::Watch { .. }
            | Self::Benchmark { .. } => {
                Treatment { needs_terminal: true, ..Treatment::new(Open, NoFile) }
            }
        }
    }
}

impl JournalCommand {
    fn treatment(&self) -> Treatment<'_> {
        match self {
            Self::Back { .. } | Self::Redo { .. } => {
                Treatment { time: TimeUse::Travels, ..Treatment::new(Open, NoFile) }
            }
            Self::Reset { .. } => Treatment::new(Open, NoFile),
            Self::Reshape { change, .. } => {
                Treatment { settings: vec![change.setting], ..Treatment::new(Open, Reads) }
            }
            Self::Sweep(_) => Treatment { opens_clusters: true, ..Treatment::new(Open, Reads) },
        }
    }
}

fn input(path: &Path, form: &'static str, shell: &'static str) -> FileUse<'static> {
    if is_stream(path) { ReadsStream { form, shell } } else { Reads }
}

fn explain_form(action: &KeyAction) -> &'static str {
    match action {
        KeyAction::Get => "explain get",
        KeyAction::Put(_) | KeyAction::Change(KeyChange::Write { .. }) => "explain put",
        KeyAction::Change(KeyChange::Increment(_)) => "explain incr",
        KeyAction::Delete | KeyAction::Transaction(_) => "explain",
    }
}
