//! A subject, and where its answers go: runs one line after the other.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::complete::KnownNames;
use super::interrupt::CtrlC;
use super::lesson::{self, OpenLesson};
use super::save::{self, FindingsTarget, SaveTarget};
use super::script::{self, Lines};
use super::subject::{SessionContext, Subject, TypedCommand};
use super::{Printer, ShellError};
use crate::command::render::text::error_line;
use crate::command::render::timespan;
use crate::command::script_header::ScriptHeader;
use crate::command::split::{self, Statement, Word};
use crate::command::{Command, CommandError, ParsedCommand, Response, UsageError, escape, parse};
use crate::demo::NextChapter;
use crate::types::Time;

/// Whether more lines are wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flow {
    /// Yes.
    Continue,
    /// No: `exit`.
    Exit,
    /// Ctrl-C: what is left of the line, or of the script, is not run.
    Interrupted,
}

/// A person at a terminal.
pub(super) trait Terminal: 'static {
    /// Asks a question; true for yes.
    fn confirm(&mut self, question: &str) -> bool;

    /// Asks, after a chapter of the walkthrough, what is next.
    fn next_chapter(&mut self) -> NextChapter;

    /// The last `limit` lines that were typed, numbered, oldest first.
    fn history(&self, limit: usize) -> Vec<(usize, String)>;
}

/// The source of a line. It decides which commands the line may have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LineOrigin {
    /// The prompt or a script of the user.
    User,
    /// The page in the browser.
    Page,
    /// The text of a lesson.
    Lesson,
    /// A solution that is being marked.
    Answer,
}

/// The circumstances in which a line runs.
pub(super) struct LineContext<'a> {
    pub(super) origin: LineOrigin,
    /// Its number in a script.
    pub(super) number: Option<u64>,
    /// True to stop at the first error.
    pub(super) bail: bool,
    /// True to leave the answers out.
    pub(super) is_quiet: bool,
    pub(super) terminal: Option<&'a mut dyn Terminal>,
}

impl LineContext<'_> {
    pub(super) fn new(origin: LineOrigin) -> Self {
        LineContext { origin, number: None, bail: false, is_quiet: false, terminal: None }
    }
}

/// What commands are executed on, and its output.
pub struct Session {
    pub(super) subject: Box<dyn Subject>,
    pub(super) output: Printer,
    pub(super) interrupt: CtrlC,
    pub(super) lesson: Option<OpenLesson>,
    pub(super) save_at_end: Option<SaveTarget>,
    pub(super) data_dir: Option<PathBuf>,
    /// The scripts that `source` is in the middle of.
    sourcing: Vec<PathBuf>,
    failures: u64,
    /// The first command that was mistyped, or lacked its file.
    pub(super) first_mistake: Option<String>,
    names: KnownNames,
    is_timing: bool,
}

impl Session {
    /// A session on `subject`.
    pub(super) fn new(subject: Box<dyn Subject>, output: Printer) -> Session {
        Session {
            subject,
            output,
            lesson: None,
            save_at_end: None,
            data_dir: None,
            sourcing: Vec::new(),
            failures: 0,
            first_mistake: None,
            interrupt: CtrlC::default(),
            names: KnownNames::default(),
            is_timing: false,
        }
    }

    /// From here on `interrupt` stops what runs.
    pub(super) fn set_interrupt(&mut self, interrupt: CtrlC) {
        self.subject.heed(&interrupt);
        self.interrupt = interrupt;
    }

    /// Says where Ctrl-C has stopped a script or a line, between two commands.
    pub(super) fn stopped_before(&mut self, line: Option<u64>) -> Flow {
        let place = line.map_or("the rest of the line".to_owned(), |line| format!("line {line}"));
        self.output.notice(&format!("stopped before {place}: what was answered is done"));
        Flow::Interrupted
    }

    /// Runs a line that a person has typed. What it did is safe when this returns.
    pub(super) fn run_typed(&mut self, line: &[u8], mut context: LineContext<'_>) -> io::Result<Flow> {
        self.interrupt.clear();
        let flow = self.run(line, &mut context)?;
        if let Err(error) = self.subject.settle() {
            self.fail(None, error, &context)?;
        }
        Ok(flow)
    }

    /// Writes the file of `--save`, if there is one. An open lesson is saved only if the session's own cluster is unused.
    pub(super) fn save(&mut self) -> Result<(), CommandError> {
        let own = self.lesson.as_mut().and_then(|lesson| lesson.waiting.simulated());
        if own.is_some_and(|own| !own.undo.is_empty()) {
            self.leave_lesson();
        }
        if let (Some(target), Some(simulated)) = (&self.save_at_end, self.subject.simulated()) {
            self.output.aside_answer(&target.write(simulated.export())?);
        }
        Ok(())
    }

    /// What can be completed now.
    pub(super) fn names(&mut self) -> KnownNames {
        self.names.nodes = self.subject.nodes();
        self.names.clone()
    }

    /// Whether a command has failed, or a check.
    pub(super) fn has_failed(&self) -> bool {
        self.failures > 0
    }

    /// Ends the subject, and says what there is to say of that. True if no command has failed.
    pub(super) fn close(mut self) -> Result<bool, ShellError> {
        self.leave_lesson();
        let closing = self.subject.close()?;
        closing.iter().for_each(|closing| self.output.notice(closing));
        Ok(self.failures == 0)
    }

    /// Runs a line's commands in order. An error here means that answers cannot be written.
    pub(super) fn run(&mut self, line: &[u8], context: &mut LineContext<'_>) -> io::Result<Flow> {
        let statements = match split::statements(line) {
            Ok(statements) => statements,
            Err(error) => return self.refuse(&escape::abbreviated(line), None, error.into(), context),
        };
        // `statements` has checked them all.
        for statement in statements.flatten() {
            if self.interrupt.is_set() {
                return Ok(self.stopped_before(context.number));
            }
            let failures = self.failures;
            let flow =
                self.run_statement(statement, context).or_else(|error| self.fail(Some("lesson"), error, context))?;
            if flow != Flow::Continue || (context.bail && self.failures > failures) {
                return Ok(flow);
            }
        }
        Ok(Flow::Continue)
    }

    /// Runs a command or an input to the lesson. An error is of the lesson or of the output; others have been shown.
    fn run_statement(&mut self, statement: Statement, context: &mut LineContext<'_>) -> Result<Flow, CommandError> {
        let text = statement.words.iter().map(as_typed).collect::<Vec<_>>().join(" ");
        match context.origin {
            LineOrigin::Answer if !self.skip_to_exercise()? => return Ok(Flow::Exit),
            LineOrigin::User | LineOrigin::Page => {
                if let Some(input) = self.lesson.as_ref().and_then(|lesson| lesson.input(&text)) {
                    return self.on_lesson_input(input).map(|()| Flow::Continue);
                }
            }
            _ => {}
        }
        let flow = match parse(statement) {
            Err(error) => self.refuse(&text, error.command().map(str::to_owned).as_deref(), error.into(), context),
            Ok(parsed) if self.skips(&parsed.command) => Ok(Flow::Continue),
            Ok(parsed) => match (self.check_allowed(&parsed, &text, context.origin), parsed) {
                (Err(error), parsed) => self.refuse(&text, Some(parsed.spec.name), error, context),
                (Ok(()), ParsedCommand { command: Command::Source { path }, .. }) => {
                    self.source(&path, context).or_else(|error| self.fail(Some("source"), error, context))
                }
                (Ok(()), ParsedCommand { command: Command::Lesson { name: Some(name) }, .. })
                    if self.subject.simulated().is_some() =>
                {
                    let opened = self.start_lesson(&name).map(|()| Flow::Continue);
                    opened.or_else(|error| self.refuse(&text, Some("lesson"), error, context))
                }
                (Ok(()), ParsedCommand { spec, command, opens_file }) => {
                    self.run_command(TypedCommand { name: spec.name, text, command, opens_file }, context)
                }
            },
        }?;
        if context.origin != LineOrigin::Lesson && flow == Flow::Continue {
            self.check_exercise()?;
        }
        Ok(flow)
    }

    /// Returns true in a dry run for a command that does its work outside the cluster.
    fn skips(&mut self, command: &Command) -> bool {
        use Command as C;
        matches!(command, C::Save { .. } | C::Query(_) | C::Demo { .. } | C::Benchmark { .. } | C::Lesson { .. })
            && self.subject.simulated().is_some_and(|simulated| simulated.undo.is_dry_run)
    }

    fn check_allowed(&self, parsed: &ParsedCommand, text: &str, origin: LineOrigin) -> Result<(), CommandError> {
        if let Command::Delete { key, .. } = &parsed.command
            && text.split(' ').next().is_some_and(|name| name.eq_ignore_ascii_case("remove"))
            && let Some(name) = self.subject.nodes().into_iter().find(|node| node.as_bytes() == key)
        {
            return Err(UsageError::NodeOrKey { name }.into());
        }
        if let (LineOrigin::User, Command::Save { path, .. } | Command::Dump { path, .. }) = (origin, &parsed.command) {
            save::check_outside(path, self.data_dir.as_deref())?;
        }
        let (command, instead) = (parsed.spec.name, "type it at the prompt in a terminal: kvsim");
        let needs_terminal = ["demo", "benchmark", "history", "timing", "exit"].contains(&command)
            || matches!(parsed.command, Command::ClearScreen);
        let place = match origin {
            LineOrigin::Page if parsed.opens_file => {
                let instead =
                    if command == "save" { "kvsim ui --save FILE saves the session at its end" } else { instead };
                return Err(CommandError::OpensFile { command, instead });
            }
            LineOrigin::Page if needs_terminal => "the browser",
            LineOrigin::Answer if needs_terminal || parsed.opens_file || command == "lesson" => "a solution",
            LineOrigin::Lesson if needs_terminal || ["save", "dump", "source", "lesson"].contains(&command) => {
                "a chapter"
            }
            LineOrigin::Lesson if matches!(&parsed.command, Command::Query(query) if query.has("--save")) => {
                return Err(
                    UsageError::NotHere { command: "--save", place: "a chapter", instead: instead.into() }.into()
                );
            }
            _ => return Ok(self.lesson.as_ref().map_or(Ok(()), |lesson| lesson.check_allowed(parsed))?),
        };
        Err(UsageError::NotHere { command, place, instead: instead.to_owned() }.into())
    }

    fn run_command(&mut self, asked: TypedCommand, context: &mut LineContext<'_>) -> io::Result<Flow> {
        asked.command.keys().into_iter().for_each(|key| self.names.use_key(key));
        let target = match self.findings_target(&asked.command, context.terminal.as_deref_mut()) {
            Ok(target) => target,
            Err(error) => return self.refuse(&asked.text, Some(asked.name), error, context),
        };
        // These say nothing of the cluster, or not the same every time.
        let is_recorded = !["save", "exit", "history", "timing", "demo", "benchmark"].contains(&asked.name)
            && !matches!(asked.command, Command::ClearScreen);
        if let Some(simulated) = self.subject.simulated().filter(|_| is_recorded) {
            simulated.record_command(&asked.text);
        }
        let (name, started) = (asked.name, self.is_timing.then(now));
        let Some(answer) = self.perform(asked, context.terminal.as_deref_mut()).transpose() else {
            return Ok(Flow::Continue);
        };
        match self.subject.simulated() {
            Some(simulated) if context.is_quiet && !self.interrupt.is_set() => {
                drop(simulated.cluster.take_clients());
                return Ok(Flow::Continue);
            }
            Some(simulated) if is_recorded => simulated.record_answer(answer.as_ref()),
            _ => {}
        }
        let flow = match answer {
            Ok(response) => {
                self.failures += u64::from(!response.ok() && context.origin != LineOrigin::Lesson);
                self.output.answer(name, &response)?;
                if let (Some(target), Response::Findings(findings)) = (target, &response) {
                    match target.write(findings) {
                        Ok(saved) => self.output.aside_answer(&saved),
                        Err(error) => return self.fail(Some(name), error, context),
                    }
                }
                if let Response::Timing { on } = response {
                    self.is_timing = on;
                }
                if matches!(response, Response::Exit) { Flow::Exit } else { Flow::Continue }
            }
            Err(error) => self.fail(Some(name), error, context)?,
        };
        self.subject.tell_the_rest(&mut self.output)?;
        self.print_elapsed(started);
        Ok(flow)
    }

    /// Checks the `--save` of a query, before its long work.
    fn findings_target(
        &self,
        command: &Command,
        terminal: Option<&mut dyn Terminal>,
    ) -> Result<Option<FindingsTarget>, CommandError> {
        let Command::Query(query) = command else { return Ok(None) };
        let confirm = |question: &str| terminal.is_some_and(|terminal| terminal.confirm(question));
        FindingsTarget::new(query, "kvsim>", self.data_dir.as_deref(), confirm)
    }

    /// Executes the command, or does what only a terminal can. Nothing is answered when the user does not want it.
    fn perform(
        &mut self,
        mut asked: TypedCommand,
        mut terminal: Option<&mut dyn Terminal>,
    ) -> Result<Option<Response>, CommandError> {
        match (&mut asked.command, &mut terminal) {
            (Command::Lesson { .. }, _) if self.subject.simulated().is_some() => return Ok(Some(lesson::list())),
            (Command::History { limit }, Some(terminal)) => {
                return Ok(Some(Response::History(terminal.history(*limit))));
            }
            (Command::ClearData { confirmed }, Some(terminal)) if !*confirmed => {
                *confirmed = self.confirms_clear(&mut **terminal)?;
                if !*confirmed {
                    return Ok(None);
                }
                asked.text = "clear --data --yes".to_owned();
            }
            _ => {}
        }
        self.subject.perform(asked, SessionContext { output: &mut self.output, interrupt: &self.interrupt, terminal })
    }

    /// `source FILE`. An `exit` in the file ends only the file.
    fn source(&mut self, path: &Path, context: &mut LineContext<'_>) -> Result<Flow, CommandError> {
        let (lines, name) = Lines::of_file(path)?;
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        if self.sourcing.contains(&path) || self.sourcing.len() >= MAX_SOURCE_DEPTH {
            return Err(CommandError::File {
                path: name,
                problem: format!("scripts run each other in a circle, or more than {MAX_SOURCE_DEPTH} deep"),
                changed: "it is not run".to_owned(),
                remedy: "remove this source command",
            });
        }
        if ScriptHeader::from_file(&path).is_ok_and(|shape| shape != ScriptHeader::default()) {
            self.output.note(&format!("source runs on this cluster; kvsim run {name} obeys the line `# with:`"));
        }
        self.sourcing.push(path);
        let inner = LineContext {
            bail: context.bail,
            terminal: context.terminal.as_deref_mut(),
            ..LineContext::new(context.origin)
        };
        let flow = script::run(self, lines, &name, inner);
        self.sourcing.pop();
        flow.map(|flow| if flow == Flow::Exit { Flow::Continue } else { flow })
    }

    fn print_elapsed(&mut self, started: Option<Instant>) {
        if let Some(started) = started {
            let took = u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX);
            self.output.notice(&format!("{} wall clock", timespan(Time(took))));
        }
    }

    /// Whether the user wants all data deleted. Without anyone to ask it is refused when executed.
    fn confirms_clear(&mut self, terminal: &mut dyn Terminal) -> Result<bool, CommandError> {
        let question = format!("Delete every key ({}) on every node? [y/N] ", self.subject.count()?);
        let confirmed = terminal.confirm(&question);
        if !confirmed {
            self.output.notice("nothing was changed");
        }
        Ok(confirmed)
    }

    /// Records and shows a command that is not executed.
    fn refuse(
        &mut self,
        text: &str,
        command: Option<&str>,
        error: CommandError,
        context: &LineContext<'_>,
    ) -> io::Result<Flow> {
        if let Some(simulated) = self.subject.simulated() {
            simulated.record_command(text);
            simulated.record_answer(Err(&error));
        }
        self.fail(command, error, context)
    }

    fn fail(&mut self, command: Option<&str>, error: CommandError, context: &LineContext<'_>) -> io::Result<Flow> {
        match error {
            CommandError::Output(error) => return Err(error),
            _ if context.origin == LineOrigin::Lesson => self.output.expected_failure(command, &error)?,
            _ => {
                self.failures += 1;
                if matches!(error, CommandError::Usage(_) | CommandError::File { .. }) {
                    self.first_mistake.get_or_insert_with(|| error_line(&error, context.number));
                }
                self.output.failure(command, &error, context.number);
            }
        }
        Ok(if matches!(error, CommandError::Stopped { .. }) { Flow::Interrupted } else { Flow::Continue })
    }
}

/// Returns a word so that it reads back the same.
fn as_typed(word: &Word) -> String {
    let plain = escape::escaped(&word.bytes);
    if word.quoted || plain.as_bytes() != word.bytes { escape::word(&word.bytes) } else { plain }
}

const MAX_SOURCE_DEPTH: usize = 16;

#[expect(clippy::disallowed_methods, reason = "timing is of the wall clock, and only told")]
fn now() -> Instant {
    Instant::now()
}
