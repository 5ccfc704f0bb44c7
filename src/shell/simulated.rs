//! A simulated cluster as a session's subject, with what is needed to undo and to save the session.

use std::io;
use std::path::PathBuf;

use super::interrupt::CtrlC;
use super::replay_script::ReplayScript;
use super::save::{SaveTarget, SessionExport};
use super::subject::{SessionContext, Subject, TypedCommand};
use super::undo::{Rewound, UndoLog};
use super::{Printer, ShellError, open, sandbox};
use crate::cluster::Cluster;
use crate::command::findings::Findings;
use crate::command::render::{TextStyle, duration_literal, text};
use crate::command::{Command, CommandError, Response, escape};
use crate::page::svg;
use crate::sim::recording::RecordedEvent;
use crate::types::Time;

/// An open cluster.
pub(super) struct SimSession {
    pub(super) cluster: Cluster,
    pub(super) undo: UndoLog,
    pub(super) script: ReplayScript,
    /// The title of the recording.
    pub(super) title: String,
    directory: Option<PathBuf>,
    picture: Picture,
    /// The moment since which time runs by itself, in `kvsim ui`.
    running_since: Option<Time>,
}

/// The picture that `save FILE.svg` writes.
enum Picture {
    Ring { key: Option<Vec<u8>> },
    Drawn { svg: String },
}

impl SimSession {
    /// Starts to record a cluster that was just opened.
    pub(super) fn new(mut cluster: Cluster, journal: UndoLog, directory: Option<PathBuf>) -> SimSession {
        cluster.start_recording();
        let script = ReplayScript::new(cluster.config(), cluster.members().len());
        let picture = Picture::Ring { key: None };
        SimSession { cluster, undo: journal, script, title: String::new(), directory, picture, running_since: None }
    }

    pub(super) fn export(&self) -> SessionExport {
        SessionExport {
            recordings: vec![self.cluster.recording(&self.title)],
            script: Ok(self.script.finish(self.cluster.event_hash())),
            svg: match &self.picture {
                Picture::Ring { key } => svg::ring(&self.cluster, key.as_deref()),
                Picture::Drawn { svg } => svg.clone(),
            },
        }
    }

    /// Adds an answer to the recording, without line breaks in sentences: the page makes its own.
    pub(super) fn record_answer(&mut self, answer: Result<&Response, &CommandError>) {
        let look = TextStyle::default();
        let (bytes, plots) = match answer {
            Ok(Response::Findings(findings)) => {
                let rest = Response::Findings(Box::new(Findings { plots: Vec::new(), ..(**findings).clone() }));
                (text::render(&rest, look), findings.plots.iter().map(svg::plot).collect())
            }
            Ok(response) => (text::render(response, look), Vec::new()),
            Err(error) => (text::error(error, None, look), Vec::new()),
        };
        let whole = bytes.split(|byte| *byte == b'\n').map(escape::escaped).collect::<Vec<_>>().join("\n");
        let ok = answer.is_ok_and(Response::ok);
        self.cluster.narrate(|| RecordedEvent::Answer { text: cut(whole.trim_end()), ok, plots });
    }

    pub(super) fn record_command(&mut self, text: &str) {
        self.cluster.narrate(|| RecordedEvent::Command { text: cut(text) });
    }

    /// Lets time pass. All calls up to [`SimSession::stop_time`] count as one `advance`.
    pub(super) fn run_time(&mut self, duration: Time) {
        if self.running_since.is_none() {
            self.record_command("advance");
        }
        let since = *self.running_since.get_or_insert(self.cluster.now());
        self.cluster.advance_part(self.cluster.now().plus(duration));
        self.cluster.amend_transcript(RecordedEvent::Command { text: self.advance_since(since) });
    }

    pub(super) fn stop_time(&mut self) {
        if let Some(since) = self.running_since.take() {
            let text = self.advance_since(since);
            self.script.push(&text);
            self.undo.end_advance(&mut self.cluster, text, since);
        }
    }

    fn advance_since(&self, since: Time) -> String {
        format!("advance {}", duration_literal(self.cluster.now().since(since)))
    }

    /// Undoes everything since the journal's checkpoint. Returns false if there was nothing.
    pub(super) fn return_to_checkpoint(&mut self, interrupt: &CtrlC) -> Result<bool, CommandError> {
        let Some(travelled) = self.undo.return_to_checkpoint(interrupt)? else { return Ok(false) };
        self.script.return_to_checkpoint();
        self.arrive(travelled);
        Ok(true)
    }

    /// From here on `back` and `goto` stop at the present state.
    pub(super) fn set_checkpoint(&mut self) {
        self.undo.set_checkpoint();
        self.script.set_checkpoint();
    }

    fn arrive(&mut self, Rewound { undone, mut cluster, transcript_end }: Rewound) -> Response {
        cluster.take_transcript(&mut self.cluster, transcript_end);
        self.cluster = cluster;
        self.picture = Picture::Ring { key: None };
        Response::WentBack { undone, now: self.cluster.now() }
    }

    fn execute(&mut self, asked: TypedCommand, output: &mut Printer) -> Result<Response, CommandError> {
        let TypedCommand { text, command, opens_file, .. } = asked;
        let is_for_script = !matches!(
            command,
            Command::Help { .. }
                | Command::History { .. }
                | Command::Timing { .. }
                | Command::ClearScreen
                | Command::Exit
        );
        let is_dump = matches!(command, Command::Dump { .. });
        let before = self.cluster.event_hash();
        let progress = &mut |milestone| output.progress(milestone, Response::Loaded);
        let answer = self.undo.execute(&mut self.cluster, (text.clone(), command), progress);
        let was_refused = matches!(answer, Err(CommandError::Usage(_) | CommandError::File { .. }));
        if is_for_script && !(was_refused && self.cluster.event_hash() == before) {
            self.script.push(&text);
            if self.cluster.stopped().0.is_some() {
                self.script.lacks(format!("'{text}' was stopped, and the script runs it to its end"));
            } else if opens_file {
                let need = if is_dump { "fails while its file exists" } else { "needs its file, as it was" };
                self.script.lacks(format!("'{text}' {need}"));
            }
        }
        match &answer {
            Ok(Response::Ring { .. }) => self.picture = Picture::Ring { key: None },
            Ok(Response::Where { key, .. }) => self.picture = Picture::Ring { key: Some(key.clone()) },
            Ok(Response::Explained { key, put, explanation }) => {
                self.picture = Picture::Drawn { svg: svg::explanation(key, put.as_deref(), explanation) };
            }
            _ => {}
        }
        answer
    }
}

impl Subject for SimSession {
    fn simulated(&mut self) -> Option<&mut SimSession> {
        Some(self)
    }

    fn heed(&mut self, interrupt: &CtrlC) {
        self.cluster.set_interrupt(interrupt.flag());
    }

    fn nodes(&self) -> Vec<String> {
        self.cluster.members()
    }

    fn count(&mut self) -> Result<u64, CommandError> {
        Ok(self.cluster.count())
    }

    fn perform(&mut self, asked: TypedCommand, desk: SessionContext<'_>) -> Result<Option<Response>, CommandError> {
        let SessionContext { output, interrupt, terminal } = desk;
        let bar = &mut |milestone| {
            output.bar(milestone);
            Ok(())
        };
        let travelled = match asked.command {
            Command::Back { count } => self.undo.back(count, interrupt, bar)?,
            Command::GoTo { time } if time < self.cluster.now() => self.undo.go_to(time, interrupt, bar)?,
            Command::Demo { chapter } => return sandbox::demo(chapter, &self.cluster, output, interrupt, terminal),
            Command::Benchmark { ops } => {
                return sandbox::benchmark(ops, &self.cluster, output, interrupt, terminal.is_some()).map(Some);
            }
            Command::Query(query) => {
                let findings = super::inevitable::answer(&query, Some(self), interrupt)?;
                self.picture = Picture::Drawn { svg: svg::findings(&findings) };
                return Ok(Some(Response::Findings(Box::new(findings))));
            }
            Command::Save { path, confirmed } => {
                let confirm = |question: &str| confirmed || terminal.is_some_and(|terminal| terminal.confirm(question));
                let target = SaveTarget::new(&path, "choose another name, or add --yes to overwrite it", confirm)?;
                return target.write(self.export()).map(Some);
            }
            _ => return self.execute(asked, output).map(Some),
        };
        let response = self.arrive(travelled);
        self.script.push(&asked.text);
        self.record_command(&asked.text);
        Ok(Some(response))
    }

    /// Clients that have ended while the command ran.
    fn tell_the_rest(&mut self, output: &mut Printer) -> io::Result<()> {
        let Some(response) = self.cluster.take_clients().map(Response::ClientsEnded) else { return Ok(()) };
        self.stop_time();
        self.record_answer(Ok(&response));
        output.answer("clients", &response)
    }

    /// The host's files are synced.
    fn settle(&mut self) -> Result<(), CommandError> {
        if self.directory.is_some() {
            self.cluster.sync_host()?;
        }
        Ok(())
    }

    /// Syncs and closes every log, and says so if there are files.
    fn close(self: Box<Self>) -> Result<Option<String>, ShellError> {
        let logs = self.cluster.close()?;
        Ok(self.directory.map(|directory| open::closing(logs, &directory)))
    }
}

fn cut(text: &str) -> String {
    match text.split_at(text.floor_char_boundary(MAX_RECORDED_BYTES)) {
        (all, "") => all.to_owned(),
        (start, rest) => format!("{start}\n.. and {} more bytes", rest.len()),
    }
}

/// Of one command or answer: enough for a table of a hundred nodes.
const MAX_RECORDED_BYTES: usize = 12_000;
