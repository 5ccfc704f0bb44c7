//! A session: runs lines one after the other on a cluster, and prints the answers.

mod lesson;
mod roles;
mod source;
mod steps;

use std::io;
use std::path::{Path, PathBuf};

use kvsim_core::storage::log::SyncPolicy;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{ErrorCode, Key};
use kvsim_sim::api::backend::unsupported;
use kvsim_sim::api::{Backend, Error, OpenTransactions, RealTime};
use kvsim_sim::history::Verdict;

use self::lesson::OpenLesson;
use self::roles::Roles;
use super::complete::{KnownNames, UsedKeys};
use super::editor::LineEditor;
use super::save::{self, SaveTarget};
use super::simulated::SimSession;
use super::tracked_disk::SyncTimer;
use super::{CtrlC, OutputFormat, Printer, ReplError, SessionStatus, benchmark, engine, lessons};
use crate::calculators;
use crate::command::grammar::{
    BulkCommand, DataCommand, HelpSubject, InspectCommand, OperatorCommand, SessionCommand, Spec,
};
use crate::command::numbers::{plural, timespan};
use crate::command::split::{self, Statement};
use crate::command::{
    Command, CommandError, Effect, FileAccess, ParsedCommand, RealCluster, Response, UsageError, escape, parse, paths,
    take_ended,
};
use crate::engine::EngineCluster;

/// The way to go on after a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flow {
    Continue,
    /// The command was `exit`.
    Exit,
    /// Ctrl-C: the rest of the line or of the script is not run.
    Interrupted,
}

/// The source of a line. It decides which commands the line may have.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum LineOrigin {
    /// The prompt or a script of the user.
    #[default]
    User,
    /// The page in the browser.
    Page,
    /// The text of a lesson.
    Lesson,
    /// A solution that is being marked.
    Answer,
}

/// The circumstances in which a line runs.
#[derive(Clone, Copy, Default)]
pub struct LineContext<'a> {
    pub origin: LineOrigin,
    /// The files that the script or lesson of the line may use; `None` for a typed line.
    pub access: Option<&'a FileAccess>,
    /// The number of the line in a script.
    pub number: Option<u64>,
    /// True if the script goes on after this line without a wait.
    pub has_next: bool,
    /// True to stop at the first error.
    pub bail: bool,
    /// True to hide the answers.
    pub is_quiet: bool,
}

/// The cluster that a session's commands run on.
pub enum Subject {
    Simulated(Box<SimSession>),
    Engine(Box<EngineCluster>),
}

impl Subject {
    pub fn simulated(&mut self) -> Option<&mut SimSession> {
        if let Subject::Simulated(simulated) = self { Some(simulated) } else { None }
    }

    /// Returns the simulated cluster for a command that needs one, or E147.
    fn require_simulated(&mut self) -> Result<&mut SimSession, Error> {
        self.simulated().ok_or_else(|| unsupported("virtual time"))
    }

    /// Returns the kind of the cluster, if it is a real one.
    fn real(&self) -> Option<RealCluster> {
        match self {
            Subject::Simulated(_) => None,
            Subject::Engine(cluster) if cluster.is_operator() => Some(RealCluster::Nodes),
            Subject::Engine(cluster) => Some(RealCluster::Engine(cluster.kind.name())),
        }
    }

    /// Executes a command that was typed as `text`, and needs nothing of the session.
    fn execute(&mut self, parsed: ParsedCommand, text: &str, output: &mut Printer) -> Result<Response, CommandError> {
        // A command on keys ends at its timeout, and is spared the threads of a spinner and a note.
        let slow_name = parsed.command.keys().is_empty().then_some(parsed.spec.name);
        match self {
            Subject::Simulated(simulated) => {
                output.with_spinner(slow_name, |output| simulated.execute(parsed, text, output))
            }
            Subject::Engine(cluster) if cluster.is_operator() => {
                output.with_spinner(slow_name, |output| engine::execute(cluster, parsed.spec, parsed.command, output))
            }
            Subject::Engine(cluster) => engine::execute(cluster, parsed.spec, parsed.command, output),
        }
    }

    /// Returns true for another store than kvsim that somebody else runs.
    fn is_guest(&self) -> bool {
        matches!(self, Subject::Engine(cluster) if cluster.is_guest())
    }

    fn nodes(&self) -> Vec<String> {
        match self {
            Subject::Simulated(simulated) => simulated.cluster.members(),
            Subject::Engine(cluster) => cluster.addresses().into_iter().map(|(name, _)| name).collect(),
        }
    }

    /// Returns the transactions of the prompt.
    pub fn transactions(&mut self) -> Option<&mut OpenTransactions> {
        match self {
            Subject::Simulated(simulated) => simulated.cluster.open_transactions().ok(),
            Subject::Engine(cluster) => cluster.open_transactions().ok(),
        }
    }

    /// Returns the number of keys that `clear --data` would delete.
    fn keys_to_clear(&mut self) -> Result<u64, Error> {
        Ok(match self {
            Subject::Simulated(simulated) => simulated.cluster.count(),
            Subject::Engine(cluster) => cluster.key_count()?.found,
        })
    }

    /// Saves the session. Returns `None` on live nodes, where nothing is recorded.
    fn save(&mut self, target: &SaveTarget) -> Option<Result<Response, CommandError>> {
        match self {
            Subject::Simulated(simulated) => Some(simulated.save(target)),
            Subject::Engine(cluster) if cluster.is_operator() => None,
            Subject::Engine(cluster) => Some(target.write_history(&cluster.history(), &cluster.title())),
        }
    }

    /// Closes the cluster. Returns a line for the user, if anything was done that they should know.
    fn close(self, data_dir: Option<&Path>) -> Result<Option<String>, Error> {
        Ok(match self {
            Subject::Simulated(simulated) => {
                let logs = plural(simulated.cluster.close()?, "log");
                data_dir.map(|directory| format!("{logs} synced in {}", escape::path(directory)))
            }
            Subject::Engine(cluster) => {
                let prefix = cluster.prefix.clone();
                let removed = cluster.close()?;
                (removed > 0).then(|| engine::removed_keys(removed, &prefix))
            }
        })
    }
}

/// A cluster, the output, and the state that lasts from one line to the next.
pub struct Session {
    pub subject: Subject,
    pub output: Printer,
    pub interrupt: CtrlC,
    /// The editor of the prompt, if the session has one.
    pub editor: Option<LineEditor>,
    pub lesson: Option<OpenLesson>,
    pub save_at_end: Option<SaveTarget>,
    pub data_dir: Option<PathBuf>,
    /// The timer that syncs the data directory.
    pub sync_timer: Option<SyncTimer>,
    /// True if scripts and lessons may use any file.
    pub trusts_scripts: bool,
    /// True if standard input is a pipe or a file that only `load -` reads.
    pub has_data_input: bool,
    /// The number of commands and checks that have failed.
    pub failures: u64,
    /// The number of those that are undecided verdicts.
    undecided: u64,
    /// The verdict of the last command, or of the last before a `save`.
    pub last_verdict: Option<Verdict>,
    /// The text in front of the name of each file that `save` writes.
    pub save_prefix: String,
    /// The scripts that `source` is running, the outermost first.
    sourcing: Vec<PathBuf>,
    used_keys: UsedKeys,
    roles: Roles,
    /// The key that `ring` draws if it is given none.
    pub last_key: Option<Vec<u8>>,
    is_timing: bool,
}

impl Session {
    pub fn new(subject: Subject, output: Printer) -> Session {
        Session {
            subject,
            output,
            interrupt: CtrlC::default(),
            editor: None,
            lesson: None,
            save_at_end: None,
            data_dir: None,
            sync_timer: None,
            trusts_scripts: false,
            has_data_input: false,
            failures: 0,
            undecided: 0,
            last_verdict: None,
            save_prefix: String::new(),
            sourcing: Vec::new(),
            used_keys: UsedKeys::default(),
            roles: Roles::default(),
            last_key: None,
            is_timing: false,
        }
    }

    /// Lets `interrupt` stop the commands from now on.
    pub fn set_interrupt(&mut self, interrupt: CtrlC) {
        match &mut self.subject {
            Subject::Simulated(simulated) => simulated.set_interrupt(&interrupt),
            Subject::Engine(cluster) => cluster.set_interrupt(interrupt.flag()),
        }
        self.output.interrupt = interrupt.clone();
        self.interrupt = interrupt;
    }

    /// Returns the names that TAB can complete.
    pub fn names(&self) -> KnownNames {
        KnownNames { nodes: self.subject.nodes(), keys: self.used_keys.words() }
    }

    /// Reports that Ctrl-C has stopped a script or a line between two commands.
    pub fn stop_at(&mut self, line: Option<u64>) -> Flow {
        let place = line.map_or("the rest of the line".to_owned(), |line| format!("line {line}"));
        self.output.notice(&format!("stopped before {place}: all earlier commands have run"));
        Flow::Interrupted
    }

    /// Saves the session if `--save` was given, and closes the cluster. `ran` is the result of its lines.
    ///
    /// Failed commands do not make an `interactive` session fail: the user has seen them.
    pub fn end(mut self, ran: Result<Flow, ReplError>, interactive: bool) -> Result<SessionStatus, ReplError> {
        if let Subject::Engine(cluster) = &mut self.subject {
            // A script lets its clients finish. A user who leaves the prompt does not want to wait.
            let report = if interactive || ran.is_err() { cluster.stop_clients() } else { cluster.finish_clients() };
            let _ = engine::report_clients(report, &mut self.output);
            self.failures += self.output.failed_clients;
        }
        // Errors are returned only at the end, so that none of them keeps the logs from being synced and closed.
        let saved = if matches!(ran, Ok(_) | Err(ReplError::Output(_))) { self.save() } else { Ok(()) };
        self.leave_lesson();
        self.note_unfinished_transactions();
        // A reader that goes away, such as `head`, is no error. But the user must not count on writes that never ran.
        let has_lost_reader = matches!(&ran, Err(ReplError::Output(why)) if why.kind() == io::ErrorKind::BrokenPipe);
        if has_lost_reader && (self.data_dir.is_some() || self.subject.real().is_some()) {
            self.output.notice("stopped because standard output was closed: no further command has run");
        }
        let closed = self.subject.close(self.data_dir.as_deref());
        if let Ok(Some(line)) = &closed {
            self.output.notice(line);
        }

        let was_stopped = !has_lost_reader && ran? == Flow::Interrupted;
        closed?;
        saved?;
        Ok(match self.failures {
            _ if was_stopped => SessionStatus::Interrupted,
            failures if interactive || failures == 0 => SessionStatus::Done,
            failures if failures == self.undecided => SessionStatus::Undecided,
            _ => SessionStatus::Failed,
        })
    }

    /// Writes the file of `--save`. An open lesson is saved only if the session's own cluster is unused.
    fn save(&mut self) -> Result<(), CommandError> {
        if self.lesson.as_ref().is_some_and(|lesson| !lesson.own_cluster.undo.entries.is_empty()) {
            self.leave_lesson();
        }
        if let Some(saved) = self.save_at_end.as_ref().and_then(|target| self.subject.save(target)) {
            self.output.answer_as_note(&saved?);
        }
        Ok(())
    }

    /// Runs a line that a person has typed, then syncs the data directory.
    pub fn run_typed(&mut self, line: &[u8], origin: LineOrigin) -> io::Result<Flow> {
        let context = LineContext { origin, ..LineContext::default() };
        self.interrupt.set(false);
        let flow = self.run(line, context)?;
        // Ctrl-C discards all input behind the running command, and that may have steps.
        if self.interrupt.is_set() && self.is_in_transaction() {
            self.drop_input(&String::from_utf8_lossy(line), None);
        }

        self.sync_directory(context)?;
        Ok(flow)
    }

    /// Runs the commands of a line in order. Fails only if the answers cannot be written.
    pub fn run(&mut self, line: &[u8], context: LineContext) -> io::Result<Flow> {
        let statements = match split::statements(line) {
            Ok(statements) => statements,
            Err(error) => return self.refuse_step(&String::from_utf8_lossy(line), None, error.into(), context),
        };

        // `split::statements` has checked the whole line, so `flatten` drops no error.
        for statement in statements.flatten() {
            if self.interrupt.is_set() {
                return Ok(self.stop_at(context.number));
            }
            let failures = self.failures;
            let ran = self.run_statement(statement, context);
            let flow = ran.or_else(|error| self.fail(Some("lesson"), error, context))?;
            if flow != Flow::Continue || (context.bail && self.failures > failures) {
                return Ok(flow);
            }
        }

        if matches!(context.origin, LineOrigin::User | LineOrigin::Page)
            && let Err(error) = self.report_attempt()
        {
            return self.fail(Some("lesson"), error, context);
        }
        Ok(Flow::Continue)
    }

    /// Runs a command, or an input to the lesson. Returns the errors of the lesson and of the output; prints the
    /// others.
    fn run_statement(&mut self, statement: Statement, context: LineContext) -> Result<Flow, CommandError> {
        let text = split::joined(&statement.words);
        match context.origin {
            LineOrigin::Answer if !self.skip_to_exercise()? => return Ok(Flow::Exit),
            LineOrigin::User | LineOrigin::Page if let Some(input) = self.lesson_input(&text) => {
                return self.on_lesson_input(input).map(|()| Flow::Continue);
            }
            _ => {}
        }

        let parsed = parse(statement);
        let failures = self.failures;
        self.poll_sync_timer(context)?;
        if context.has_next && parsed.as_ref().is_ok_and(|parsed| self.is_fast(&parsed.command)) {
            self.output.start_buffering();
        } else {
            self.output.flush()?;
        }
        if context.bail && self.failures > failures {
            return Ok(Flow::Continue);
        }
        let command = parsed.as_ref().map(|parsed| &parsed.command);
        let asks_for_help = matches!(context.origin, LineOrigin::User | LineOrigin::Page)
            && matches!(command, Ok(Command::Session(SessionCommand::Help { about: HelpSubject::Basics })));
        let flow = match parsed {
            Err(error) => self.refuse_step(&text, error.command().map(str::to_owned).as_deref(), error.into(), context),
            Ok(parsed) if let Err(error) = self.check_allowed(&parsed, &text, context) => {
                let refuse =
                    if self.step_of(&parsed.command, &text).is_some() { Session::refuse_step } else { Session::refuse };
                refuse(self, &text, Some(parsed.spec.name), error, context)
            }
            Ok(ParsedCommand { command: Command::Session(SessionCommand::Source { path }), .. }) => {
                self.source(&path, context).or_else(|error| self.refuse_step(&text, Some("source"), error, context))
            }
            Ok(ParsedCommand { command: Command::Session(SessionCommand::Lesson { name: Some(name) }), .. })
                if self.subject.simulated().is_some() =>
            {
                let opened = self.start_lesson(&name).map(|()| Flow::Continue);
                opened.or_else(|error| self.refuse(&text, Some("lesson"), error, context))
            }
            Ok(parsed) => {
                self.note_attempt(parsed.effect);
                self.run_command(parsed, text, context)
            }
        }?;

        if asks_for_help {
            self.add_lesson_help()?;
        }
        if context.origin != LineOrigin::Lesson && flow == Flow::Continue {
            self.check_exercise()?;
        }
        Ok(flow)
    }

    /// Returns true for a simulated single-key request. Any other command may take long, so buffered output must not wait
    /// for it.
    fn is_fast(&self, command: &Command) -> bool {
        match command {
            Command::Data(DataCommand::PutMany { .. } | DataCommand::GetMany { .. }) => false,
            Command::Data(_) => self.lesson.is_none() && self.subject.real().is_none(),
            _ => false,
        }
    }

    /// Applies the current sync policy to the timer, and reports a failed background sync.
    fn poll_sync_timer(&mut self, context: LineContext) -> io::Result<()> {
        let policy = self.own_cluster().map(|own| own.cluster.config().sync);
        let Some(timer) = &self.sync_timer else { return Ok(()) };
        timer.turn(policy != Some(SyncPolicy::Never));
        if timer.take_failure() {
            // The file's next sync returns the error, and stops the node.
            self.sync_directory(context)?;
        }
        Ok(())
    }

    /// Syncs the data directory, if there is one. Prints and counts a failure.
    fn sync_directory(&mut self, context: LineContext) -> io::Result<()> {
        if self.data_dir.is_some()
            && let Some(own) = self.own_cluster()
            && let Err(error) = own.cluster.sync_host()
        {
            // The current line did not cause the error.
            self.fail(None, error.into(), LineContext { number: None, ..context })?;
        }
        Ok(())
    }

    /// Returns the simulated cluster of the session, even while a lesson has put it aside.
    fn own_cluster(&mut self) -> Option<&mut SimSession> {
        match &mut self.lesson {
            Some(lesson) => Some(&mut lesson.own_cluster),
            None => self.subject.simulated(),
        }
    }

    fn check_allowed(&self, parsed: &ParsedCommand, text: &str, context: LineContext) -> Result<(), CommandError> {
        let origin = context.origin;
        // `remove node2` would delete the key of that name, although the user may mean the node.
        if let Command::Data(DataCommand::Delete { key, .. }) | Command::Data(DataCommand::Change { key, .. }) =
            &parsed.command
            && text.split(' ').next().is_some_and(|name| name.eq_ignore_ascii_case("remove"))
            && let Some(name) = self.subject.nodes().into_iter().find(|node| node.as_bytes() == key)
        {
            return Err(UsageError::NodeOrKey { name, is_guest: self.subject.is_guest() }.into());
        }
        if let (
            LineOrigin::User,
            Command::Session(SessionCommand::Save { path, .. }) | Command::Bulk(BulkCommand::Dump { path, .. }),
        ) = (origin, &parsed.command)
            && !paths::is_stream(path)
        {
            save::check_outside(path, self.data_dir.as_deref())?;
        }

        let name = parsed.spec.name;
        let instead = "type it at the prompt in a terminal: kvsim";
        let needs_terminal = parsed.command.needs_terminal();
        let is_save = matches!(parsed.command, Command::Session(SessionCommand::Save { .. }));
        let runs_lines =
            matches!(parsed.command, Command::Session(SessionCommand::Source { .. } | SessionCommand::Lesson { .. }));
        let (command, place) = match origin {
            LineOrigin::Page if parsed.opens_file() => {
                let instead = if is_save { "press Save, or start with kvsim ui --save FILE" } else { instead };
                return Err(CommandError::OpensFile { command: name, instead });
            }
            LineOrigin::Page if needs_terminal => (name, "the browser"),
            LineOrigin::Answer if needs_terminal || parsed.opens_file() || runs_lines => (name, "a solution"),
            LineOrigin::Lesson if matches!(&parsed.command, Command::Session(SessionCommand::Query(query)) if query.has("--save")) => {
                ("--save", "a chapter")
            }
            LineOrigin::Lesson if needs_terminal || runs_lines || parsed.command.written_file().is_some() => {
                (name, "a chapter")
            }
            _ => {
                self.check_exercise_allows(parsed, text)?;
                self.check_streams(&parsed.command)?;
                return context.access.map_or(Ok(()), |access| access.check(parsed));
            }
        };
        Err(UsageError::NotHere { command, place, instead: instead.to_owned() }.into())
    }

    /// Refuses `load -` and `dump -` where their stream is in use.
    fn check_streams(&self, command: &Command) -> Result<(), UsageError> {
        let (command, place, instead) = match command {
            Command::Bulk(BulkCommand::Load { path, .. }) if paths::is_stream(path) && !self.has_data_input => {
                ("load -", "this session", "name a file, or pipe the data into: kvsim -c 'load -'")
            }
            Command::Bulk(BulkCommand::Dump { path, .. })
                if paths::is_stream(path) && self.output.format == OutputFormat::Json =>
            {
                ("dump -", "the JSON format", "name a file, or omit --format json")
            }
            _ => return Ok(()),
        };
        Err(UsageError::NotHere { command, place, instead: instead.to_owned() })
    }

    /// Executes a command that is allowed, records it and prints its answer.
    fn run_command(&mut self, mut parsed: ParsedCommand, text: String, context: LineContext) -> io::Result<Flow> {
        let name = parsed.spec.name;
        self.track_keys(&mut parsed);
        match &mut parsed.command {
            Command::Session(SessionCommand::Save { path, .. }) => save::add_prefix(path, &self.save_prefix),
            _ => self.last_verdict = None,
        }

        // The `--save` of a query is checked before its long work.
        let confirm = |question: &str| self.editor.as_mut().is_some_and(|editor| editor.confirm(question));
        let target = match &parsed.command {
            Command::Session(SessionCommand::Query(query)) => {
                SaveTarget::of_query(query, "kvsim>", self.data_dir.as_deref(), confirm)
            }
            _ => Ok(None),
        };
        let target = match target {
            Ok(target) => target,
            Err(error) => return self.refuse(&text, Some(name), error, context),
        };

        // The commands that are not recorded say nothing about the cluster, or differ from run to run.
        let is_save = matches!(parsed.command, Command::Session(SessionCommand::Save { .. }));
        let is_recorded = !is_save && !parsed.command.needs_terminal();
        if is_recorded && let Some(simulated) = self.subject.simulated() {
            simulated.record_command(&text);
            simulated.undo.is_scripted = context.number.is_some();
        }

        let step = self.step_of(&parsed.command, &text);
        let stopwatch = self.is_timing.then(MonotonicClock::start);
        let Some(answer) = self.execute(parsed, text, context.origin).transpose() else { return Ok(Flow::Continue) };
        // The executor spoils the transaction, unless the step has failed before it got there, or is a `begin` or a `switch`.
        if let (Some(text), Err(error)) = (step, &answer) {
            self.fail_step(&text, error.code());
        }
        let mut piped_text = None;
        if let Some(simulated) = self.subject.simulated() {
            // After Ctrl-C the answer is not hidden, since its error is what stops the lesson.
            if context.is_quiet && !self.interrupt.is_set() {
                // The report of clients that have ended would otherwise appear behind the next command.
                drop(simulated.cluster.take_clients());
                while take_ended(&mut simulated.cluster).is_some() {}
                return Ok(Flow::Continue);
            }
            if is_recorded {
                piped_text = simulated.record_answer(answer.as_ref());
            }
        }

        let flow = match answer {
            Ok(response) => {
                self.count_response(&response, context.origin);
                self.output.answer_with(name, &response, piped_text)?;
                // Tips are only for lines that are typed at the prompt, outside a lesson.
                if self.editor.is_some() && self.lesson.is_none() && context.number.is_none() {
                    self.output.tip(&response);
                }
                match (&response, target) {
                    (Response::Findings(findings), Some(target)) => match target.write_findings(findings) {
                        Ok(saved) => self.output.answer_as_note(&saved),
                        Err(error) => return self.fail(Some(name), error, context),
                    },
                    (Response::Timing { on }, _) => self.is_timing = *on,
                    _ => {}
                }
                if matches!(response, Response::Exit) { Flow::Exit } else { Flow::Continue }
            }
            Err(error) => self.fail(Some(name), error, context)?,
        };

        self.report_background(context.origin)?;
        if let Some(stopwatch) = stopwatch {
            self.output.notice(&format!("{} wall clock", timespan(stopwatch.elapsed())));
        }
        Ok(flow)
    }

    /// Keeps what the end of the session needs to know of a response.
    fn count_response(&mut self, response: &Response, origin: LineOrigin) {
        let verdict = if let Response::Judged { verdict, .. } = response { Some(&**verdict) } else { None };
        // A lesson shows failures on purpose.
        if !response.ok() && origin != LineOrigin::Lesson {
            self.failures += 1;
            self.undecided += u64::from(verdict.is_some_and(|verdict| verdict.is_linearizable().is_none()));
        }
        if verdict.is_some() {
            self.last_verdict = verdict.cloned();
        }
    }

    /// Prints what has happened beside a command, and counts the clients that have failed.
    fn report_background(&mut self, origin: LineOrigin) -> io::Result<()> {
        match &mut self.subject {
            Subject::Simulated(simulated) => {
                simulated.report_ended_requests(&mut self.output)?;
                simulated.report_ended_clients(&mut self.output)?;
            }
            Subject::Engine(cluster) => {
                for note in cluster.own_nodes().map(|own| own.take_notes()).unwrap_or_default() {
                    self.output.note(&note);
                }
                engine::report_clients(cluster.take_clients(), &mut self.output)?;
            }
        }
        let failed = std::mem::take(&mut self.output.failed_clients);
        if origin != LineOrigin::Lesson {
            self.failures += failed;
        }
        Ok(())
    }

    /// Remembers the keys of a command for `ring` and for completion. A `ring` without a key gets the last one that was
    /// read or written.
    fn track_keys(&mut self, ParsedCommand { command, effect, .. }: &mut ParsedCommand) {
        if let Command::Inspect(InspectCommand::Ring { key: key @ None, .. }) = command {
            key.clone_from(&self.last_key);
        }
        let keys = command.keys();
        if *effect != Effect::Looks
            && let Some(key) = keys.last()
            && Key::new(key).is_ok()
        {
            (*key).clone_into(self.last_key.get_or_insert_default());
        }
        for key in keys {
            self.used_keys.push(key);
        }
    }

    /// Executes a command. Returns `None` if the user declined it.
    fn execute(
        &mut self,
        mut parsed: ParsedCommand,
        mut text: String,
        origin: LineOrigin,
    ) -> Result<Option<Response>, CommandError> {
        self.roles.resolve(&mut parsed.command, &mut self.subject)?;
        // Only the user's own lines may ask a question or read the history.
        let is_prompt = origin == LineOrigin::User && self.editor.is_some();
        if let Command::Operator(OperatorCommand::ClearData { confirmed }) = &mut parsed.command {
            // Before the user is asked to confirm it.
            if let Subject::Engine(cluster) = &mut self.subject {
                cluster.check_not_guest()?;
            }
            // Without a terminal to ask on, and in a transaction, the command refuses itself.
            if !*confirmed && is_prompt && !self.is_in_transaction() {
                let question = format!("Delete every key ({}) on every node? [y/N] ", self.subject.keys_to_clear()?);
                *confirmed = self.editor.as_mut().is_some_and(|editor| editor.confirm(&question));
                if !*confirmed {
                    self.output.notice("nothing was changed");
                    return Ok(None);
                }
                // A saved script has nobody to ask, so it gets the confirmed form.
                text = "clear --data --yes".to_owned();
            }
        }

        let spec = parsed.spec;
        let answer = match parsed.command {
            Command::Session(command) => self.answer(spec, command, &text, is_prompt),
            _ => self.subject.execute(parsed, &text, &mut self.output),
        };
        match self.subject.real() {
            Some(real) => answer.map(Some).map_err(|error| real.refusal(spec, error)),
            None => answer.map(Some),
        }
    }

    /// Executes a command of the session, which was typed as `text`.
    fn answer(
        &mut self,
        spec: &'static Spec,
        command: SessionCommand,
        text: &str,
        is_prompt: bool,
    ) -> Result<Response, CommandError> {
        let Session { subject, output, interrupt, .. } = self;
        let editor = self.editor.as_mut().filter(|_| is_prompt);
        Ok(match command {
            SessionCommand::Help { about } => match (subject.real(), about) {
                (Some(RealCluster::Engine(_)), HelpSubject::Basics) => Response::Help(HelpSubject::Engine),
                (Some(RealCluster::Nodes), _) => Response::Live(Box::new(Response::Help(about))),
                _ => Response::Help(about),
            },
            SessionCommand::ClearScreen => Response::ClearScreen,
            SessionCommand::Timing { on } => Response::Timing { on },
            SessionCommand::History { limit } => {
                Response::History(editor.map_or(Vec::new(), |editor| editor.history(limit)))
            }
            SessionCommand::Exit => Response::Exit,
            SessionCommand::Save { path, confirmed } => {
                // Before the user is asked to overwrite a file.
                if let Some(RealCluster::Nodes) = subject.real() {
                    return Err(unsupported("a recording").into());
                }
                let confirm = |question: &str| confirmed || editor.is_some_and(|editor| editor.confirm(question));
                let target = SaveTarget::new(&path, "choose another name, or add --yes to overwrite it", confirm)?;
                subject.save(&target).ok_or_else(|| unsupported("a recording"))??
            }
            SessionCommand::CheckHistory | SessionCommand::Benchmark { .. }
                if let Subject::Engine(cluster) = subject
                    && !cluster.is_operator() =>
            {
                engine::execute(cluster, spec, Command::Session(command), output)?
            }
            SessionCommand::CheckHistory => {
                let simulated = subject.require_simulated()?;
                simulated.script.push(text);
                output.with_spinner(Some(spec.name), |output| simulated.check_history(output))?
            }
            SessionCommand::Back { count } => {
                let simulated = subject.require_simulated()?;
                output.with_spinner(Some(spec.name), |output| simulated.back(count, text, output))?
            }
            SessionCommand::Replay { vnodes } => {
                let simulated = subject.require_simulated()?;
                output.with_spinner(Some(spec.name), |_| simulated.set_vnodes(vnodes, text))?
            }
            SessionCommand::Benchmark { ops } => {
                benchmark::run(ops, &subject.require_simulated()?.cluster, output, interrupt, is_prompt)?
            }
            SessionCommand::Demo { chapter } => {
                lesson::demo_command(chapter, &subject.require_simulated()?.cluster, output, interrupt, editor)?
            }
            SessionCommand::Query(query) => {
                let simulated = subject.require_simulated()?;
                let findings = calculators::answer(&query, Some(&simulated.cluster), interrupt.flag())?;
                simulated.draw_findings(&findings);
                Response::Findings(Box::new(findings))
            }
            // `run_statement` has started a lesson that is named, if the cluster is simulated.
            SessionCommand::Lesson { .. } => subject.require_simulated().map(|_| lessons::list_lessons())?,
            SessionCommand::Source { .. } => unreachable!("run_statement runs the lines of a script"),
        })
    }

    /// Records and prints the error of a command that is not executed.
    fn refuse(
        &mut self,
        text: &str,
        name: Option<&str>,
        error: CommandError,
        context: LineContext,
    ) -> io::Result<Flow> {
        if let Some(simulated) = self.subject.simulated() {
            simulated.record_command(text);
            simulated.record_answer(Err(&error));
        }
        self.fail(name, error, context)
    }

    /// Prints and counts the error of the command `name`.
    fn fail(&mut self, name: Option<&str>, error: CommandError, context: LineContext) -> io::Result<Flow> {
        // The output has failed, and not the command. That ends the session.
        if let CommandError::Output(error) = error {
            return Err(error);
        }

        if context.origin == LineOrigin::Lesson {
            self.output.expected_failure(name, &error)?;
        } else {
            self.failures += 1;
            self.output.failure(name, &error, context.number);
        }
        if matches!(context.origin, LineOrigin::User | LineOrigin::Page) {
            self.correct_hint(&error)?;
        }
        if error.code() != Some(ErrorCode::StepFailed) {
            self.note_if_spoiled();
        }
        Ok(if matches!(error, CommandError::Stopped { .. }) { Flow::Interrupted } else { Flow::Continue })
    }
}
