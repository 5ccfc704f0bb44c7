//! A simulated cluster in a session, with everything that is needed to undo and to save the session.

mod branch;

use std::collections::{BTreeSet, VecDeque};
use std::io;

use kvsim_core::types::{Duration, Key, Level, Levels, Time};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::recording::{AsText, RecordedEvent, ShortKey};
use kvsim_sim::api::{AdminResult, Backend, ClientsReport, Error, FailedStep, OpenReport, RequestOptions, Spoils};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

use self::branch::{Branch, EarlierRing};
use super::lessons::ChapterStep;
use super::save::{SaveTarget, SessionExport};
use super::undo::{UndoLog, is_refusal};
use super::{CtrlC, Printer, verdict};
use crate::command::capacity_flags::CapacityFlags;
use crate::command::findings::Findings;
use crate::command::grammar::{DataCommand, TimeCommand, TransactionCommand};
use crate::command::numbers::duration_literal;
use crate::command::render::{TextStyle, clients_with_plots, text};
use crate::command::{Command, CommandError, Effect, ParsedCommand, Response, UsageError, escape, paths, take_ended};
use crate::page::{self, svg};

/// An open cluster that is being recorded.
pub struct SimSession {
    pub cluster: Cluster,
    pub undo: UndoLog,
    pub script: ReplayScript,
    /// The title of the recording.
    pub title: String,
    picture: Picture,
    /// The time at which `kvsim ui` began to let time run.
    running_since: Option<Time>,
    /// The last entry of the transcript at the checkpoint of a lesson.
    checkpoint_position: u64,
    /// The courses of the session that the page has left, the latest last.
    pub branches: VecDeque<Branch>,
    /// The rings that `config vnodes` has replaced since the checkpoint, the latest last.
    earlier_rings: Vec<EarlierRing>,
}

/// The picture that `save FILE.svg` writes.
enum Picture {
    /// The ring at the time of saving, perhaps with the position of a key.
    Ring(Option<Vec<u8>>),
    /// The last join or removal.
    Movement,
    Svg(String),
}

impl Picture {
    /// Returns the plots of a report, if it has any.
    fn of_clients(report: &ClientsReport) -> Option<Picture> {
        let (_, plots) = clients_with_plots(report, TextStyle::default());
        let findings = Findings { headline: "The clients over time".to_owned(), plots, ..Findings::default() };
        (!findings.plots.is_empty()).then(|| Picture::Svg(svg::findings(&findings)))
    }
}

impl SimSession {
    /// Opens a cluster and starts to record it.
    pub fn open(config: ClusterConfig, backing: Backing) -> Result<(Box<SimSession>, OpenReport), Error> {
        // The undo log copies the files first, since opening the cluster may change them.
        let undo = UndoLog::new(config.clone(), &backing);
        let (mut cluster, opened) = Cluster::open(config, backing)?;
        cluster.start_recording();
        let script = ReplayScript::new(cluster.config(), cluster.members().len(), opened.is_new);
        let session = SimSession {
            cluster,
            undo,
            script,
            title: String::new(),
            picture: Picture::Ring(None),
            running_since: None,
            checkpoint_position: 0,
            branches: VecDeque::new(),
            earlier_rings: Vec::new(),
        };
        Ok((Box::new(session), opened))
    }

    pub fn set_interrupt(&mut self, interrupt: &CtrlC) {
        self.cluster.set_interrupt(interrupt.flag());
        self.undo.interrupt = interrupt.clone();
    }

    /// Executes a command that was typed as `text`, and adds it to the undo log and to the script.
    pub fn execute(&mut self, parsed: ParsedCommand, text: &str, out: &mut Printer) -> Result<Response, CommandError> {
        match parsed.command {
            Command::Time(TimeCommand::GoTo { time }) if time < self.cluster.now() => {
                let unlogged = self.undo.unlogged();
                let undone = self.undo.go_to(&mut self.cluster, time, &mut |milestone| out.bar(milestone))?;
                Ok(self.went_back(text, undone, unlogged))
            }
            _ => self.go_forward(parsed, text, out),
        }
    }

    /// Executes a `back` that was typed as `text`.
    pub fn back(&mut self, count: usize, text: &str, out: &mut Printer) -> Result<Response, CommandError> {
        let undone = self.undo_changes(count, &mut |milestone| out.bar(milestone))?;
        // `back` is refused once a command has found no room in the log.
        Ok(self.went_back(text, undone, 0))
    }

    fn went_back(&mut self, text: &str, undone: Vec<String>, unlogged: usize) -> Response {
        self.picture = Picture::Ring(None);
        self.keep_rings();
        self.script.push(text);
        // The rewind has cut the transcript, and with it the record of this command.
        self.record_command(text);
        Response::WentBack {
            undone,
            unlogged,
            now: self.cluster.now(),
            in_flight: self.cluster.requests_in_flight(),
            change: self.cluster.change_under_way(),
        }
    }

    fn go_forward(&mut self, parsed: ParsedCommand, text: &str, out: &mut Printer) -> Result<Response, CommandError> {
        // `dump -` can be repeated as it is.
        let written_file = parsed.command.written_file();
        let opens_file = parsed.opens_file() && !written_file.is_some_and(paths::is_stream);
        let need = if written_file.is_some() { "fails while its file exists" } else { "needs its file, as it was" };
        let ParsedCommand { command, effect, .. } = parsed;
        let before = self.undo.logged();
        let was_complete = self.undo.unlogged() == 0;
        let answer =
            self.undo.execute(&mut self.cluster, text, command, effect, &mut |at| out.progress(at, Response::Loaded));
        if was_complete && let Some(reach) = self.undo.reach() {
            out.note(&format!(
                "note: {reach}. From now on back is refused, and goto reaches only that time or earlier."
            ));
        }

        // A command that failed stays in the script, unless it was refused without any effect.
        let was_refused = answer.as_ref().is_err_and(|error| is_refusal(error, &self.cluster));
        if !(was_refused && self.undo.logged() == before) {
            self.script.push(text);
            if self.cluster.stopped().0.is_some() {
                self.script.caveats.insert(format!("'{text}' was stopped, and the script runs it to its end"));
            } else if opens_file {
                self.script.caveats.insert(format!("'{text}' {need}"));
            }
        }

        self.picture = match &answer {
            Ok(Response::Ring { key, .. }) => Picture::Ring(key.as_ref().map(|key| key.bytes().to_vec())),
            Ok(Response::Where { key, .. }) => Picture::Ring(Some(key.clone())),
            Ok(Response::Admin(AdminResult::Added(_) | AdminResult::Removed(_))) => Picture::Movement,
            Ok(Response::Explained { operation, key, put, explanation, .. }) => {
                Picture::Svg(svg::explanation(operation.name(), key, put.as_deref(), explanation))
            }
            Ok(Response::ClientsEnded(report)) if let Some(picture) = Picture::of_clients(report) => picture,
            _ => return answer,
        };
        answer
    }

    /// Spoils transactions by a line that was never executed. `back` undoes that, and the script repeats it.
    pub fn fail_step(&mut self, which: Spoils, step: FailedStep) {
        // The step may work in a script, or be cut short. This word is no command and no name, so it fails everywhere.
        let word = escape::quoted(format!("failed: {}", step.text).as_bytes());
        let line = match which {
            Spoils::Current => word,
            Spoils::New => format!("begin {word}"),
            Spoils::All => format!("switch {word}"),
        };
        self.script.push(&line);
        let command = Command::Transaction(TransactionCommand::Fail(which, step));
        drop(self.undo.execute(&mut self.cluster, &line, command, Effect::Writes, &mut |_| Ok(())));
    }

    /// Reads every key of the history from all its replicas, and judges the history.
    pub fn check_history(&mut self, out: &mut Printer) -> Result<Response, CommandError> {
        if self.cluster.open_transactions()?.current().is_some() {
            let instead = "commit or abort first, or leave it open with switch".to_owned();
            return Err(UsageError::NotHere { command: "check --history", place: "a transaction", instead }.into());
        }
        let keys: Vec<Vec<u8>> = self.cluster.history().keys().iter().map(|key| key.to_vec()).collect();
        // A write at level one may be on a single replica.
        let options = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
        let reads = Command::Data(DataCommand::GetMany { keys, options });
        let answer =
            self.undo.execute(&mut self.cluster, "check --history", reads, Effect::Reads, &mut |at| out.bar(at))?;
        let unread = match answer {
            Response::GetMany(reads) => reads.iter().filter(|read| read.result.is_err()).count(),
            _ => 0,
        };
        Ok(verdict::judge(&self.cluster.history().history(), unread))
    }

    /// Saves the session, or its history.
    pub fn save(&mut self, target: &SaveTarget) -> Result<Response, CommandError> {
        if target.is_history() {
            target.write_history(&self.cluster.history().history(), "a simulated cluster")
        } else {
            target.write(self.export())
        }
    }

    /// Makes the plots of a query the picture to save.
    pub fn draw_findings(&mut self, findings: &Findings) {
        self.picture = Picture::Svg(svg::findings(findings));
    }

    /// Prints the answers of the requests that `goto` has left in flight, if they have ended meanwhile.
    pub fn report_ended_requests(&mut self, output: &mut Printer) -> io::Result<()> {
        while let Some((name, answer)) = take_ended(&mut self.cluster) {
            self.stop_time();
            self.record_answer(answer.as_ref());
            match answer {
                Ok(response) => output.answer(name, &response)?,
                Err(error) if self.script.is_lesson_typing => output.expected_failure(Some(name), &error)?,
                Err(error) => {
                    output.failed_clients += 1;
                    output.failure(Some(name), &error, None);
                }
            }
        }
        Ok(())
    }

    /// Prints the report of simulated clients, if they have ended meanwhile.
    pub fn report_ended_clients(&mut self, output: &mut Printer) -> io::Result<()> {
        let Some(report) = self.cluster.take_clients() else { return Ok(()) };
        if let Some(picture) = Picture::of_clients(&report) {
            self.picture = picture;
        }
        let response = Response::ClientsEnded(Box::new(report));
        self.stop_time();
        self.record_answer(Ok(&response));
        output.clients_ended(&response)
    }

    pub fn export(&mut self) -> SessionExport {
        self.cluster.record_present_state();
        let recording = self.cluster.recording(&self.title);
        let svg = match &self.picture {
            Picture::Ring(key) => svg::ring(&self.cluster, key.as_deref()),
            Picture::Movement => svg::last_movement(&recording).unwrap_or_else(|| svg::ring(&self.cluster, None)),
            Picture::Svg(svg) => svg.clone(),
        };
        let script = Ok(self.script.finish(self.cluster.event_hash()));
        SessionExport { recordings: vec![recording], script, svg }
    }

    pub fn record_command(&mut self, text: &str) {
        self.cluster.narrate(|| RecordedEvent::Command { text: cut(text) });
    }

    /// Adds an answer to the recording. Its sentences have no line breaks, since the page makes its own.
    ///
    /// Returns the text that a pipe gets for a response, if the recording has the same.
    pub fn record_answer(&mut self, answer: Result<&Response, &CommandError>) -> Option<Vec<u8>> {
        let style = TextStyle::default();
        let mut is_piped_text = false;
        let (bytes, plots) = match answer {
            Ok(Response::Findings(findings)) => {
                let rest = Response::Findings(Box::new(Findings { plots: Vec::new(), ..(**findings).clone() }));
                (text::render(&rest, style), findings.plots.iter().map(svg::plot).collect())
            }
            Ok(Response::ClientsEnded(report)) => {
                let (text, plots) = clients_with_plots(report, style);
                (text, plots.iter().map(svg::plot).collect())
            }
            Ok(Response::Judged { verdict, notes, .. }) => {
                let (text, pictures) = page::verdict_with_pictures(&self.cluster.history().history(), verdict, notes);
                (text.into_bytes(), pictures)
            }
            Ok(response) => {
                is_piped_text = true;
                (text::render(response, style), Vec::new())
            }
            Err(error) => (text::error(error, None, style), Vec::new()),
        };

        let key = match answer {
            Ok(Response::Where { key, .. } | Response::KeyCopies { key, .. }) => Some(Key::new(key).ok()),
            Ok(Response::Ring { key, .. }) => Some(key.clone()),
            _ => None,
        };
        if let Some(key) = key {
            self.cluster.narrate(|| RecordedEvent::Focus { key: key.map(|key| AsText(ShortKey(key))) });
        }

        let whole = escape::lines(&bytes);
        let ok = answer.is_ok_and(Response::ok);
        self.cluster.narrate(|| RecordedEvent::Answer { text: cut(whole.trim_end()), ok, plots });
        is_piped_text.then_some(bytes)
    }

    /// Adds a paragraph, question or exercise to the recording.
    pub fn record_step(&mut self, step: &ChapterStep) {
        let event = match step.clone() {
            ChapterStep::Say(text) => RecordedEvent::Say { text, conclusion: false },
            ChapterStep::Conclude(text) => RecordedEvent::Say { text, conclusion: true },
            ChapterStep::Question(question) => RecordedEvent::Question(question),
            ChapterStep::Exercise(exercise) => {
                RecordedEvent::Exercise { text: exercise.task(), hint: exercise.hint, solution: exercise.solution }
            }
            ChapterStep::Type(..) => return,
        };
        self.cluster.narrate(|| event);
    }

    /// Lets time pass. All calls up to [`SimSession::stop_time`] count as one `advance`.
    pub fn run_time(&mut self, duration: Duration) {
        if self.running_since.is_none() {
            self.record_command("advance");
        }
        let since = *self.running_since.get_or_insert(self.cluster.now());
        self.cluster.advance_part(self.cluster.now().plus(duration));
        // The recording has one `advance` for all calls, and its duration grows with each.
        self.cluster.amend_transcript(RecordedEvent::Command { text: self.advance_since(since) });
    }

    /// Ends the time that [`SimSession::run_time`] has let pass, and logs it as one `advance`.
    pub fn stop_time(&mut self) {
        let Some(since) = self.running_since.take() else { return };
        let text = self.advance_since(since);
        self.script.push(&text);
        self.undo.end_advance(&mut self.cluster, &text, since);
    }

    fn advance_since(&self, since: Time) -> String {
        format!("advance {}", duration_literal(self.cluster.now().since(since)))
    }

    /// Makes the present state the earliest that `back` and `goto` can reach.
    pub fn set_checkpoint(&mut self) {
        self.undo.checkpoint = self.undo.entries.len();
        self.script.checkpoint = self.script.lines.len();
        self.checkpoint_position = self.cluster.transcript_position();
        self.branches.clear();
        self.earlier_rings.clear();
    }

    /// Undoes the commands since the checkpoint. Returns false if there are none.
    pub fn return_to_checkpoint(&mut self) -> Result<bool, CommandError> {
        if self.restore_first_ring()? {
            self.script.lines.truncate(self.script.checkpoint);
            return Ok(true);
        }
        let has_changes = self.undo.entries.len() > self.undo.checkpoint;
        if has_changes {
            self.undo.rewind(&mut self.cluster, self.undo.checkpoint, None, &mut |_| Ok(()))?;
            self.script.lines.truncate(self.script.checkpoint);
            self.picture = Picture::Ring(None);
        }
        Ok(has_changes)
    }
}

/// The commands of a session as a script that reaches the same event hash.
#[derive(Default)]
pub struct ReplayScript {
    lines: String,
    /// The length of `lines` at the checkpoint of a lesson, or else before the first command.
    checkpoint: usize,
    /// True while a lesson types its own commands.
    pub is_lesson_typing: bool,
    /// The reasons why the script alone cannot repeat the session, as sentences.
    caveats: BTreeSet<String>,
}

impl ReplayScript {
    /// Begins the script of a cluster that was just opened with `nodes` nodes.
    fn new(config: &ClusterConfig, nodes: usize, is_new: bool) -> ReplayScript {
        let ClusterConfig { replicas: copies, vnodes, seed, latency, levels: Levels { read, write }, .. } = config;
        let usual = ClusterConfig::default();
        let latency = if *latency == usual.latency { String::new() } else { format!(" --latency {latency}") };
        let capacity = CapacityFlags::of(config);
        let mut lines =
            format!("# with: --nodes {nodes} --replicas {copies} --vnodes {vnodes} --seed {seed}{latency}{capacity}\n");
        if config.levels != usual.levels {
            lines += &format!("consistency --read {} --write {}\n", read.name(), write.name());
        }

        let mut flags = String::new();
        if config.sync != usual.sync {
            flags += &format!(" --sync {}", config.sync.name());
        }
        if config.timeout != usual.timeout {
            flags += &format!(" --timeout {}us", config.timeout.as_micros());
        }
        if config.cache_entries != usual.cache_entries {
            flags += &format!(" --cache-entries {}", config.cache_entries);
        }
        if config.max_value != usual.max_value {
            flags += &format!(" --max-value {}", config.max_value);
        }

        let mut caveats = BTreeSet::new();
        if matches!(config.latency, Latency::Measured { .. }) {
            caveats.insert(format!("the script needs the file of{latency}"));
        }
        if !flags.is_empty() {
            caveats.insert(format!("the script cannot hold these flags, so run it with them:{flags}"));
        }
        if !is_new {
            let recovered =
                "the script lacks what the data directory held at the start, so it ends with another event hash";
            caveats.insert(recovered.to_owned());
        }
        ReplayScript { checkpoint: lines.len(), lines, caveats, ..ReplayScript::default() }
    }

    fn is_full(&self) -> bool {
        self.lines.len() >= MAX_SCRIPT_MIB << 20
    }

    pub fn push(&mut self, line: &str) {
        if self.is_full() {
            return;
        }
        self.lines.push_str(line);
        if self.is_lesson_typing {
            self.lines.push_str(TYPED_BY_LESSON);
        }
        self.lines.push('\n');
    }

    /// Returns the script and its caveats.
    fn finish(&self, event_hash: u64) -> (String, Vec<String>) {
        let mut caveats = Vec::from_iter(self.caveats.iter().cloned());
        if self.is_full() {
            caveats.push(format!("the script ends after the first {MAX_SCRIPT_MIB} MiB of commands"));
        }
        let notes: String = caveats.iter().map(|note| format!("# note: {note}\n")).collect();
        (format!("{}{notes}# event hash {event_hash:016x}\n", self.lines), caveats)
    }
}

/// Shortens a text to [`MAX_RECORDED_BYTES`], and says how much is missing.
fn cut(text: &str) -> String {
    match text.split_at(text.floor_char_boundary(MAX_RECORDED_BYTES)) {
        (all, "") => all.to_owned(),
        (start, rest) => format!("{start}\n.. and {} more bytes", rest.len()),
    }
}

/// A script takes no more commands once it is this large.
const MAX_SCRIPT_MIB: usize = 16;
/// The limit of one recorded command or answer: enough for a table of a hundred nodes.
const MAX_RECORDED_BYTES: usize = 12_000;
/// The end of the lines in a script that the student did not type. Marking skips them.
pub const TYPED_BY_LESSON: &str = "  # typed by the lesson";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_script_says_where_it_ends() {
        let mut script = ReplayScript::default();
        script.push(&"x".repeat(MAX_SCRIPT_MIB << 20));
        script.push("put late 1");
        let (text, caveats) = script.finish(0);
        assert!(!text.contains("put late"));
        assert_eq!(caveats, ["the script ends after the first 16 MiB of commands"]);
    }
}
