//! The read-eval-print loop. [`Repl::run_statements`] is the entry point for each line.
//!
//! ```text
//! drivers   prompt    script    ui (the page)    lessons  read lines, and own their rules
//!               \       |       /                   |
//!            Repl::run_statements                   |     handles source, lesson and demo
//!                       |                           |
//!                  Console::run  -------------------+     confirms and prints
//!                       |
//!                  Session::run                           command in, result out
//! ```
//!
//! The [`Session`] is a simulated cluster with its journal, or a real one that `cli` has opened.
//!
//! If a step of a transaction fails or is lost, the transaction is *spoiled*: it cannot commit.
//!
//! Nothing is printed or published before the data directory is synced: see [`output`].
//!
//! Responses go to standard output. Errors and notes go to standard error, except at a prompt in
//! text format. Ctrl-C stops the running command and leaves the cluster consistent: the prompt
//! returns, and a script ends. The commands themselves are in [`command`](crate::command).
//!
//! Tests: `tests/integration/cli` (golden scripts), `tests/integration/fuzzing`, and each module's
//! `tests.rs`.

mod benchmark;
mod complete;
mod console;
mod course;
mod driver;
mod editor;
pub mod lessons;
mod lines;
pub(crate) mod open;
mod options;
mod output;
mod prompt;
mod sandbox;
mod script;
mod shell;
pub(crate) mod signal;
pub(crate) mod spinner;
mod standalone;
mod status;
mod sweep;
mod ui;
mod watch;

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use kvsim_sim::history::Verdict;

use self::complete::KnownNames;
use self::console::Console;
use self::course::{Classroom, Host};
use self::driver::Driver;
use self::lessons::Lesson;
pub use self::lines::LineSource;
use self::lines::Script;
pub use self::options::SessionOptions;
pub use self::output::{OutputFormat, Printer, stdout_style, with_escape_codes};
pub use self::sandbox::save_seed;
pub(crate) use self::sandbox::{demo, grade, handout, lesson};
use self::script::Batch;
pub(crate) use self::standalone::run_balance;
use self::status::Flow;
pub use self::status::{ReplError, SessionStatus};
pub(crate) use self::sweep::run_sweep;
pub(crate) use self::ui::run_ui;
use crate::command::grammar::{ConsoleCommand, NestedCommand, Spec};
use crate::command::render::json;
use crate::command::{Command, CommandError, Response};
use crate::session::Session;
use crate::session::input::{Input, LostStep, parse_line, parse_typed};
use crate::session::progress::NoProgress;
use crate::session::save::{self, SaveTarget};
pub use crate::session::simulation::SimulationOptions;

/// The state that lasts from one line to the next.
pub(crate) struct Repl {
    console: Console,
    session: Box<dyn Session>,
    classroom: Classroom,
    /// The file of `--save`.
    save_at_end: Option<SaveTarget>,
    /// True if scripts and lessons may use any file.
    trusts_scripts: bool,
    /// The scripts that `source` is running, the outermost first.
    sourcing: Vec<PathBuf>,
    /// True to omit the closing message.
    is_quiet: bool,
    /// True for `--ephemeral`: the typed lines do not go to disk.
    is_ephemeral: bool,
    /// The name of the previous command, if it is about a file and has failed on data that is
    /// kept. The next command may rely on it, as `clear` does on `dump`.
    failed_file_command: Option<&'static str>,
}

impl Repl {
    /// Runs the statements of a line and prints their results. Fails only if these cannot be
    /// written.
    fn run_statements(
        &mut self,
        statements: impl Iterator<Item = Input>,
        driver: &mut dyn Driver,
    ) -> io::Result<Flow> {
        for input in statements {
            if let Some(why) = self.console.output.sync_failure() {
                return Err(io::Error::other(why));
            }
            if driver.bails() {
                break;
            }
            if self.console.interrupt.is_set() {
                return Ok(self.console.stop_at(driver.line()));
            }
            if let Some(failed) = self.failed_file_command.take() {
                return Ok(self.console.abandon_at(driver.line(), failed));
            }

            let flow = self.run_statement(input, driver)?;
            if flow != Flow::Continue {
                return Ok(flow);
            }
        }

        if let Some(lesson) = &mut self.classroom.lesson {
            lesson.show_progress(&mut self.console)?;
        }
        Ok(Flow::Continue)
    }

    /// Runs one statement, and follows the lesson. In JSON, exactly one object answers it.
    fn run_statement(&mut self, input: Input, driver: &mut dyn Driver) -> io::Result<Flow> {
        let Printer { format, is_unsolicited, solicited, .. } = self.console.output;
        let awaits_object = format == OutputFormat::Json && !is_unsolicited;
        // A word of a lesson, such as `next`, is no command.
        let name = input.parsed.as_ref().map_or("lesson", |parsed| parsed.spec.name);

        let mut flow = match self.route(input, driver) {
            Ok(flow) => flow,
            Err(error) => self.fail_in_lesson(error, solicited, driver)?,
        };
        if let Err(error) = self.in_classroom(Classroom::follow) {
            flow = self.fail_in_lesson(error, solicited, driver)?;
        }

        // Commands such as `source` print only the objects of other commands.
        if awaits_object && self.console.output.solicited == solicited {
            let has_ended = matches!(flow, Flow::Continue | Flow::Exit);
            self.console.output.write_object(&json::acknowledgement(name, has_ended))?;
        }
        Ok(flow)
    }

    /// Prints an error of the lesson. It answers the statement, unless an object has done so since
    /// the printer had counted `solicited`.
    fn fail_in_lesson(
        &mut self,
        error: CommandError,
        solicited: u64,
        driver: &mut dyn Driver,
    ) -> io::Result<Flow> {
        let output = &mut self.console.output;
        let was_unsolicited = output.is_unsolicited;
        output.is_unsolicited |= output.solicited != solicited;
        let flow = self.console.fail(Some("lesson"), error, driver);
        self.console.output.is_unsolicited = was_unsolicited;
        flow
    }

    /// Runs one statement: as a word for the open lesson (such as `hint`), as a nested command, or
    /// on the current session. A failed command is printed. Only lesson and output errors are
    /// returned.
    fn route(&mut self, mut input: Input, driver: &mut dyn Driver) -> Result<Flow, CommandError> {
        if let Some(lesson) = &mut self.classroom.lesson
            && lesson.try_word(&input.typed.text, &mut self.console)?
        {
            return Ok(Flow::Continue);
        }

        match self.run_own(&input, driver) {
            Ok(Some(flow)) => return Ok(flow),
            Ok(None) => {}
            // The session reports the error, like that of any refused statement.
            Err(error) => input.refuse(error),
        }

        let file_command = input.find(Spec::is_file_command);
        let outcome = match &mut self.classroom.lesson {
            Some(lesson) => lesson.run(input, driver, &mut self.console)?,
            None => self.console.run(&mut *self.session, input, driver)?,
        };
        if outcome.has_failed && self.current().keeps_data() {
            self.failed_file_command = file_command;
        }
        if outcome.may_need_transaction_warning() {
            self.note_if_spoiled();
        }
        Ok(outcome.flow)
    }

    /// Runs a nested command, or saves homework. Returns `None` if the statement is for the
    /// session.
    fn run_own(
        &mut self,
        input: &Input,
        driver: &mut dyn Driver,
    ) -> Result<Option<Flow>, CommandError> {
        let Ok(parsed) = &input.parsed else { return Ok(None) };
        if let Some(path) = parsed.command.treatment().written_file() {
            driver.allow(parsed)?;
            self.classroom.check_not_answer_file(path)?;
        }
        match &parsed.command {
            Command::Nested(command) => {
                driver.allow(parsed)?;
                self.console.output.flush()?;
                self.run_nested(command, &input.typed.text, driver)
            }
            Command::Console(ConsoleCommand::Save { path, confirmed })
                if save::is_script(path)
                    && let Some(homework) = self.in_classroom(|it, host| it.homework(host)) =>
            {
                driver.allow(parsed)?;
                self.console.output.flush()?;
                self.console.check_written_file(&parsed.command)?;
                let target = self.console.save_target(path, *confirmed, driver)?;
                let saved = target.write_homework(homework)?;
                let result =
                    self.current().answer(input.typed.text.clone().into(), None, Ok(saved));
                driver.show(&mut self.console.output, Some("save"), &result)?;
                Ok(Some(Flow::Continue))
            }
            _ => Ok(None),
        }
    }

    /// Runs `source`, `lesson` or `demo`. Returns `None` for the last two on a real cluster, which
    /// then gets the command and refuses it.
    fn run_nested(
        &mut self,
        command: &NestedCommand,
        text: &str,
        driver: &mut dyn Driver,
    ) -> Result<Option<Flow>, CommandError> {
        let seed = self.current().simulation().map(|simulation| simulation.cluster().config().seed);
        match (command, seed) {
            (NestedCommand::Source { path }, _) => {
                return script::source(self, path, driver).map(Some);
            }
            (NestedCommand::Lesson { .. } | NestedCommand::Demo { .. }, None) => return Ok(None),
            (NestedCommand::Lesson { name: Some(name) }, Some(_)) => {
                let chapters = lessons::find_lesson(name, self.trusts_scripts)?.into();
                self.in_classroom(|it, host| it.open(chapters, host))?;
            }
            (NestedCommand::Lesson { name: None }, Some(_)) => {
                let list = lessons::list_lessons(&self.classroom.solved.numbers(), "lesson");
                let result = self.current().answer(text.to_owned().into(), None, Ok(list));
                driver.show(&mut self.console.output, Some("lesson"), &result)?;
            }
            (NestedCommand::Demo { chapter }, Some(seed)) => {
                let only = chapter.map(|chapter| usize::try_from(chapter).unwrap_or(usize::MAX));
                self.play_demo(only, seed, driver)?;
            }
        }
        Ok(Some(Flow::Continue))
    }

    /// Plays the tour, or `only` one of its chapters, on a separate cluster.
    fn play_demo(
        &mut self,
        only: Option<usize>,
        seed: u64,
        driver: &mut dyn Driver,
    ) -> Result<(), CommandError> {
        // `ring` draws the last key that was used. The demo shares the console, so set that key
        // aside, or one cluster's key would be drawn on the other's ring.
        let last_key = self.console.last_key.take();
        let result =
            lessons::play_demo(lessons::tour(), only, seed, driver.editor(), &mut self.console);
        self.console.last_key = last_key;
        result?;

        let end = Response::Demonstrated(vec!["The demo ran on its own cluster.".to_owned()]);
        driver.show(&mut self.console.output, Some("demo"), &Ok(end))?;
        Ok(())
    }

    /// Lends the classroom the rest of the session.
    fn in_classroom<T>(&mut self, act: impl FnOnce(&mut Classroom, &mut Host) -> T) -> T {
        let Repl { classroom, console, session, save_at_end, .. } = self;
        act(classroom, &mut Host { console, session: &mut **session, save_at_end })
    }

    /// Runs a line that a person has typed.
    fn run_typed(&mut self, line: &[u8], driver: &mut dyn Driver) -> io::Result<Flow> {
        self.console.interrupt.set(false);
        self.failed_file_command = None;
        let flow = self.run_statements(parse_typed(line), driver)?;

        // Ctrl-C discards typed-ahead input, which may contain steps of the open transaction. So
        // spoil that transaction, unless it is spoiled already.
        if self.console.interrupt.is_set()
            && let Some(transactions) = self.current().transactions()
            && transactions.current().is_some()
            && transactions.failed_step().is_none()
        {
            self.lose_input(LostStep::from_line(&String::from_utf8_lossy(line), None));
        }
        Ok(flow)
    }

    pub(crate) fn new(
        session: Box<dyn Session>,
        output: Printer,
        save_at_end: Option<SaveTarget>,
        options: &SessionOptions,
    ) -> Repl {
        let console = Console::new(output, options);
        let trusts_scripts = options.trusts_scripts;
        Repl {
            console,
            session,
            classroom: Classroom::new(options),
            save_at_end,
            trusts_scripts,
            sourcing: Vec::new(),
            is_quiet: options.only_reads,
            is_ephemeral: options.is_ephemeral,
            failed_file_command: None,
        }
    }

    /// Runs the prompt or the script of `options`, and closes the cluster.
    pub(crate) fn run(mut self, options: &SessionOptions) -> Result<SessionStatus, ReplError> {
        if let LineSource::Shell(line) = &options.input {
            return shell::run(self, line);
        }
        let status = if options.is_interactive() {
            prompt::run(&mut self)
        } else {
            let handles_ctrl_c = true;
            self.run_script(options, handles_ctrl_c)
        };
        self.end(status)
    }

    fn run_script(
        &mut self,
        options: &SessionOptions,
        handles_ctrl_c: bool,
    ) -> Result<SessionStatus, ReplError> {
        let script = Script::from_source(&options.input, options.trusts_scripts)?;
        if handles_ctrl_c {
            signal::install(&self.console.interrupt, script.waker.clone());
        }
        let mut batch = Batch::new(options.bail);
        let result = script::run(self, script, &mut batch);
        Ok(batch.finish(self, result)?)
    }

    /// Runs the script of `options` as one `engine` of a comparison, checks its history, and closes
    /// the cluster. Returns the verdict, if there is one.
    pub(crate) fn run_and_check(
        mut self,
        engine: &str,
        options: &SessionOptions,
    ) -> Result<(SessionStatus, Option<Verdict>), ReplError> {
        // All engines run the same script, so a `save` would otherwise write the same file.
        self.console.save_prefix = format!("{engine}-");
        // Standard input can be read only once, so no engine may load data from it.
        self.console.has_data_input = false;

        let mut batch = Batch::new(options.bail);
        let result = self.run_checked_script(options, &mut batch);
        let verdict = batch.last_verdict.take();
        let status = batch.finish(&mut self, result).map_err(ReplError::from);
        Ok((self.end(status)?, verdict))
    }

    fn run_checked_script(
        &mut self,
        options: &SessionOptions,
        batch: &mut Batch,
    ) -> Result<Flow, CommandError> {
        let script = Script::from_source(&options.input, options.trusts_scripts)?;
        let flow = script::run(self, script, batch)?;

        // Skip the check if the script has its own verdict. A second check would read all keys
        // again, and add those reads to the history.
        if flow == Flow::Interrupted || batch.last_verdict.is_some() {
            return Ok(flow);
        }
        batch.bail = false;
        self.failed_file_command = None;
        self.console.finish_clients(&mut *self.session, batch);
        Ok(self.run_statements(parse_line(b"check --history"), batch)?)
    }

    /// Writes the `--save` file and closes the cluster. Returns `status` unless either step fails.
    fn end(mut self, status: Result<SessionStatus, ReplError>) -> Result<SessionStatus, ReplError> {
        self.console.stop_clients(&mut *self.session, &mut Batch::default());

        self.classroom.close_answer_files(&mut self.console);

        // Defer errors, so that an early return cannot skip closing the cluster.
        let saved = match status {
            Ok(_) | Err(ReplError::Output(_)) => self.save(),
            Err(_) => Ok(()),
        };
        let shut_down = self.shut_down();
        for note in self.session.unfinished_transactions() {
            self.console.output.note(&note);
        }
        let closed = self.session.close();
        if let Ok(Some(line)) = &closed
            && !self.is_quiet
        {
            self.console.output.notice(line);
        }

        // Any other error may be a mere effect of a failed sync.
        if let Some(why) = self.console.output.sync_failure() {
            return Err(ReplError::NotSynced(why.to_owned()));
        }
        // The session's own error takes precedence over those of closing and saving.
        let status = match status {
            Err(ReplError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                SessionStatus::Done
            }
            status => status?,
        };
        shut_down?;
        closed?;
        saved?;
        Ok(status)
    }

    /// Lets a simulated cluster finish its work in flight, and prints the outcomes.
    fn shut_down(&mut self) -> Result<(), CommandError> {
        let Some(simulation) = self.session.simulation() else { return Ok(()) };
        self.console.output.start_spinner("exit");
        let result = simulation.shut_down();
        self.console.output.end_progress();
        // Ignore an error, because standard output may be a closed pipe.
        let _ = self.console.report(simulation.take_reports(), &mut Batch::default());
        result
    }

    /// Writes the file of `--save`, if there is one.
    fn save(&mut self) -> Result<(), CommandError> {
        let Some(target) = self.save_at_end.take() else { return Ok(()) };
        if !self.session.can_save() {
            return Ok(());
        }

        let saved = match self.in_classroom(Classroom::final_homework) {
            Some(homework) if target.is_script() => target.write_homework(homework)?,
            _ => self.current().save(&target, &mut NoProgress)?,
        };
        self.console.output.answer_as_note(&saved);
        Ok(())
    }

    /// Returns the session that takes the next command.
    fn current(&mut self) -> &mut dyn Session {
        match &mut self.classroom.lesson {
            Some(lesson) => &mut lesson.simulation,
            None => &mut *self.session,
        }
    }

    /// Returns the names that the editor completes and accepts.
    fn names(&mut self) -> KnownNames {
        KnownNames {
            nodes: self.current().backend().node_names(),
            keys: self.console.used_keys.words(),
            lesson_commands: if self.classroom.lesson.is_some() {
                Lesson::commands()
            } else {
                Vec::new()
            },
            awaits_answer: self.classroom.lesson.as_ref().is_some_and(Lesson::is_at_question),
        }
    }

    /// Reports lost input to the session, spoiling any affected transaction.
    fn lose_input(&mut self, step: LostStep) {
        self.current().lose_input(step);
        self.note_if_spoiled();
    }

    /// Warns if the current transaction is spoiled, which the step's own error does not mention.
    fn note_if_spoiled(&mut self) {
        let Some(transactions) = self.current().transactions() else { return };
        if transactions.failed_step().is_none() {
            return;
        }
        let Some(name) = transactions.current().map(str::to_owned) else { return };

        let may_undo =
            self.current().simulation().is_some_and(|simulation| simulation.may_travel());
        let may_abort =
            !self.classroom.lesson.as_ref().is_some_and(|lesson| lesson.refuses("abort"));
        let remedy = if may_abort && may_undo {
            "`abort` it, or undo that step with `back`"
        } else if may_abort {
            "`abort` it"
        } else if may_undo {
            "undo that step with `back`"
        } else {
            "type `again` to start over"
        };
        self.console.output.note(&format!("a step has failed, so {name} cannot commit; {remedy}"));
    }
}

/// Runs a session on a simulated cluster.
///
/// A broken pipe (`kvsim .. | head -1`) ends the session without an error. In every case the
/// cluster is closed and its WALs are fsynced before this returns.
pub(crate) fn run(options: &SessionOptions) -> Result<SessionStatus, ReplError> {
    let has_page = false;
    open::simulated(options, options.printer(), has_page)?.run(options)
}

/// Runs a script as `run` does, but prints to `output` and installs no handler for Ctrl-C.
pub fn run_into(options: &SessionOptions, output: Printer) -> Result<SessionStatus, ReplError> {
    let has_page = false;
    let handles_ctrl_c = false;
    let mut repl = open::simulated(options, output, has_page)?;
    let status = repl.run_script(options, handles_ctrl_c);
    repl.end(status)
}

/// Returns true if standard input and output are a terminal, so that the user can be asked.
fn is_on_terminal() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}
