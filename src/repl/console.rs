//! Passes one statement from a [`Driver`], such as the prompt or a script, to a [`Session`]: checks
//! it, confirms it, runs it and prints the result.
//!
//! Commands that use the terminal, or that need a file name confirmed, are handled here.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{ErrorCode, Key};

use super::complete::UsedKeys;
use super::driver::Driver;
use super::{Flow, LineSource, OutputFormat, Printer, SessionOptions, benchmark, watch};
use crate::command::grammar::{
    ConsoleCommand, FileUse, InspectCommand, JournalCommand, OperatorCommand, Pace,
};
use crate::command::numbers::timespan;
use crate::command::{
    Command, CommandError, CommandResult, Effect, Milestone, ParsedCommand, Response, UsageError,
    paths,
};
use crate::session::input::{Input, parse_line};
use crate::session::progress::{Progress, Report};
use crate::session::save::{self, SaveTarget};
use crate::session::{CtrlC, Session};

/// The user-facing side of the REPL, shared by the main session and lessons.
pub struct Console {
    pub output: Printer,
    pub interrupt: CtrlC,
    /// The keys that TAB completes.
    pub used_keys: UsedKeys,
    /// The key that `ring` draws if it is given none.
    pub last_key: Option<Vec<u8>>,
    /// The prefix for the names of files that `save` writes.
    pub save_prefix: String,
    data_dir: Option<PathBuf>,
    /// True if standard input is a pipe or a file that only the file `-` reads.
    pub has_data_input: bool,
    /// True while the input comes from the page of `kvsim ui`.
    pub has_page: bool,
    /// True after `timing on`: each command reports its wall-clock time.
    is_timing: bool,
}

/// The outcome of a statement, after its output is printed.
pub struct StatementOutcome {
    pub flow: Flow,
    pub error: Option<CommandError>,
    /// True after an error, and after a response that reports a failure.
    pub has_failed: bool,
}

impl Console {
    pub fn new(output: Printer, options: &SessionOptions) -> Console {
        Console {
            interrupt: output.interrupt.clone(),
            output,
            used_keys: UsedKeys::default(),
            last_key: None,
            save_prefix: String::new(),
            data_dir: options.directory.clone(),
            has_data_input: matches!(
                options.input,
                LineSource::File(_) | LineSource::Text(_) | LineSource::Shell(_)
            ) && !io::stdin().is_terminal(),
            has_page: false,
            is_timing: false,
        }
    }

    /// Prints to `output` from now on. Returns the previous printer.
    pub fn set_output(&mut self, mut output: Printer) -> Printer {
        output.interrupt = self.interrupt.clone();
        if let Some(disk) = self.output.disk() {
            output.sync_before_output(disk);
        }
        std::mem::replace(&mut self.output, output)
    }

    /// Does some `work` without printing more than its progress.
    pub fn muted<T>(&mut self, work: impl FnOnce(&mut Console) -> T) -> T {
        let muted = self.output.muted();
        let output = std::mem::replace(&mut self.output, muted);
        let result = work(self);
        self.output = output;
        result
    }

    /// Runs a statement under the rules of `driver`, and prints its result. Fails only if that
    /// cannot be written.
    pub fn run(
        &mut self,
        session: &mut dyn Session,
        mut input: Input,
        driver: &mut dyn Driver,
    ) -> io::Result<StatementOutcome> {
        // A failed check replaces the command in `input` with the error. The statement still goes
        // to the session, which returns that error instead of running it.
        input.check(|parsed, _| {
            driver.allow(parsed)?;
            self.check_written_file(&parsed.command)?;
            self.check_stream(&parsed.command)
        });
        driver.annotate(&mut input);
        if let Ok(parsed) = &mut input.parsed {
            self.track_keys(parsed);
        }

        // Quick commands share a write and a sync. Any other command may be slow, so flush before
        // it. A refused statement does not run at all.
        let may_buffer = driver.may_buffer()
            && session.simulation().is_some()
            && input.command().is_none_or(|command| command.treatment().pace == Pace::Quick);
        if may_buffer {
            self.output.start_buffering();
        } else {
            self.output.flush()?;
        }

        if !confirm(session, &mut input, driver) {
            self.output.notice("Nothing was changed.");
            return Ok(StatementOutcome { flow: Flow::Continue, error: None, has_failed: false });
        }

        let name = input.name().map(str::to_owned);
        let is_timed = self.is_timing && input.parsed.is_ok();
        let stopwatch = if is_timed { Some(MonotonicClock::start()) } else { None };
        let own = match input.command() {
            Some(Command::Console(command)) => self.execute(session, command, driver),
            _ => None,
        };
        let result = own.unwrap_or_else(|| {
            self.start_spinner(&input);
            session.run(input, &mut PrintedProgress { output: &mut self.output, driver })
        });
        self.output.end_progress();
        if let Err(CommandError::Output(error)) = result {
            return Err(error);
        }
        driver.show(&mut self.output, name.as_deref(), &result)?;

        self.report(session.take_reports(), driver)?;
        if let Some(stopwatch) = stopwatch {
            self.output.notice(&format!("Took {} (wall clock).", timespan(stopwatch.elapsed())));
        }
        let has_failed = !result.as_ref().is_ok_and(Response::ok);
        Ok(StatementOutcome { flow: Flow::after(&result), error: result.err(), has_failed })
    }

    /// Prints an error that arose outside the session. An output error ends the REPL instead.
    pub fn fail(
        &mut self,
        name: Option<&str>,
        error: CommandError,
        driver: &mut dyn Driver,
    ) -> io::Result<Flow> {
        if let CommandError::Output(error) = error {
            return Err(error);
        }
        let result = Err(error);
        driver.show(&mut self.output, name, &result)?;
        Ok(Flow::after(&result))
    }

    /// Prints background events through `driver`.
    pub fn report(
        &mut self,
        reports: impl IntoIterator<Item = Report>,
        driver: &mut dyn Driver,
    ) -> io::Result<()> {
        let mut progress = PrintedProgress { output: &mut self.output, driver };
        for report in reports {
            progress.report(report)?;
        }
        Ok(())
    }

    /// Lets the clients run to their end, and prints their report.
    pub fn finish_clients(&mut self, session: &mut dyn Session, driver: &mut dyn Driver) {
        self.output.start_spinner("clients");
        session.finish_clients(&mut PrintedProgress { output: &mut self.output, driver });
        self.output.end_progress();
        // Ignore an error, because standard output may be a closed pipe.
        let _ = self.report(session.take_reports(), driver);
    }

    /// Stops the clients, if there are any, and prints their report.
    pub fn stop_clients(&mut self, session: &mut dyn Session, driver: &mut dyn Driver) {
        session.stop_clients();
        // Ignore an error, because standard output may be a closed pipe.
        let _ = self.report(session.take_reports(), driver);
    }

    /// Reports that Ctrl-C stopped a script or a line between two commands.
    pub fn stop_at(&mut self, line: Option<u64>) -> Flow {
        let place = match line {
            Some(line) => format!("line {line}"),
            None => "the rest of the line".to_owned(),
        };
        self.output.notice(&format!("Stopped before {place}. All earlier commands have run."));
        Flow::Interrupted
    }

    /// Reports that a script or a line ends here, because the command `failed` has failed.
    pub fn abandon_at(&mut self, line: Option<u64>, failed: &str) -> Flow {
        let whole = if line.is_some() { "script" } else { "line" };
        self.output
            .notice(&format!("Skipped the rest of the {whole}, because `{failed}` has failed."));
        Flow::Abandoned
    }

    /// Runs a command that concerns the console. Returns `None` if the session must answer it.
    fn execute(
        &mut self,
        session: &mut dyn Session,
        command: &ConsoleCommand,
        driver: &mut dyn Driver,
    ) -> Option<CommandResult> {
        Some(match command {
            ConsoleCommand::Exit => Ok(Response::Exit),
            ConsoleCommand::ClearScreen => Ok(Response::ClearScreen),
            ConsoleCommand::Timing { on } => {
                self.is_timing = *on;
                Ok(Response::Timing { on: *on })
            }
            ConsoleCommand::History { limit } => {
                let lines = match driver.editor() {
                    Some(editor) => editor.history(*limit),
                    None => Vec::new(),
                };
                Ok(Response::History(lines))
            }
            ConsoleCommand::Watch { line } => self.watch(session, line.as_deref(), driver),
            ConsoleCommand::Save { path, confirmed } if session.can_save() => {
                self.save(session, path, *confirmed, driver)
            }
            ConsoleCommand::Benchmark { ops } if let Some(simulation) = session.simulation() => {
                let is_prompt = driver.editor().is_some();
                let cluster = simulation.cluster();
                benchmark::run(*ops, cluster, &mut self.output, &self.interrupt, is_prompt)
            }
            // A real cluster words its own refusal, and has a benchmark of its own.
            ConsoleCommand::Save { .. } | ConsoleCommand::Benchmark { .. } => return None,
        })
    }

    /// A command that names keys needs no spinner, because its timeout bounds the wait.
    fn start_spinner(&mut self, input: &Input) {
        if let Ok(ParsedCommand { spec, command, .. }) = &input.parsed
            && command.keys().is_empty()
        {
            self.output.start_spinner(spec.name);
        }
    }

    fn save(
        &mut self,
        session: &mut dyn Session,
        path: &Path,
        confirmed: bool,
        driver: &mut dyn Driver,
    ) -> CommandResult {
        let target = self.save_target(path, confirmed, driver)?;
        self.output.start_spinner("save");
        session.save(&target, &mut PrintedProgress { output: &mut self.output, driver })
    }

    /// Checks the file of `save`, and asks before it is overwritten.
    pub fn save_target(
        &self,
        path: &Path,
        confirmed: bool,
        driver: &mut dyn Driver,
    ) -> Result<SaveTarget, CommandError> {
        let mut path = path.to_owned();
        save::add_prefix(&mut path, &self.save_prefix);
        let remedy = "choose another name, or add `--yes` to overwrite it";
        SaveTarget::new(&path, remedy, |question| confirmed || ask(driver, question))
    }

    /// Runs `watch` on the command in `line`, or else on its overview.
    fn watch(
        &mut self,
        session: &mut dyn Session,
        line: Option<&str>,
        driver: &mut dyn Driver,
    ) -> CommandResult {
        let text = line.unwrap_or("nodes");
        let input = parse_line(text.as_bytes()).next().expect("the line has a command");
        let mut parsed = input.parsed.map_err(|refusal| refusal.error)?;
        self.track_keys(&mut parsed);

        let is_overview = line.is_none();
        let mut reports = Vec::new();
        let result = watch::run(session, parsed, is_overview, &mut self.output, &mut reports);
        // After Ctrl-C the terminal has dropped its part of the typed-ahead input.
        if result.is_ok()
            && let Some(editor) = driver.editor()
        {
            editor.discard_input().map_err(io::Error::other)?;
        }
        self.report(reports, driver)?;
        result
    }

    /// Refuses to write a file in the data directory.
    pub fn check_written_file(&self, command: &Command) -> Result<(), CommandError> {
        match command.treatment().written_file() {
            Some(path) if !paths::is_stream(path) => {
                save::check_outside(path, self.data_dir.as_deref())
            }
            _ => Ok(()),
        }
    }

    /// Refuses the file `-` if its standard stream is in use.
    fn check_stream(&self, command: &Command) -> Result<(), CommandError> {
        let refusal = match command.treatment().file {
            FileUse::ReadsStream { form, shell } if !self.has_data_input => {
                let instead = format!("name a file, or pipe the data into `{shell}`");
                UsageError::NotHere { command: form, place: "this session", instead }
            }
            FileUse::WritesStream { form, .. } if self.output.format == OutputFormat::Json => {
                let instead = "name a file, or omit `--format json`".to_owned();
                UsageError::NotHere { command: form, place: "the JSON format", instead }
            }
            _ => return Ok(()),
        };
        Err(refusal.into())
    }

    /// Remembers the keys of a command. A `ring` without a key gets the last one that was read or
    /// written.
    fn track_keys(&mut self, parsed: &mut ParsedCommand) {
        let ParsedCommand { command, effect, .. } = parsed;
        if let Command::Inspect(InspectCommand::Ring { key: key @ None, .. }) = command {
            key.clone_from(&self.last_key);
        }

        // A command that only looks, such as `where`, does not change the last key.
        let keys = command.keys();
        if *effect != Effect::Looks
            && let Some(key) = keys.last()
            && Key::new(key).is_ok()
        {
            // This runs for every request, so reuse the allocation.
            (*key).clone_into(self.last_key.get_or_insert_default());
        }
        for key in keys {
            self.used_keys.push(key);
        }
    }
}

impl StatementOutcome {
    /// Returns true if the user may need a warning that the open transaction can no longer commit.
    /// That holds after any error but `StepFailed`, which itself says that an earlier step failed.
    pub fn may_need_transaction_warning(&self) -> bool {
        self.error.as_ref().is_some_and(|error| error.code() != Some(ErrorCode::StepFailed))
    }
}

/// Asks before a destructive command, if there is a person to ask. Returns false if the answer is
/// no.
fn confirm(session: &mut dyn Session, input: &mut Input, driver: &mut dyn Driver) -> bool {
    let Ok(parsed) = &mut input.parsed else { return true };
    if !driver.can_ask(&parsed.command) {
        return true;
    }
    let question = match session.question_before(&parsed.command) {
        Ok(Some(question)) => question,
        Ok(None) if let Some(own) = driver.own_question(session, &parsed.command) => own,
        Ok(None) => return true,
        Err(error) => {
            // Let the statement go on, and fail with this error.
            input.refuse(error.into());
            return true;
        }
    };

    // The command runs only if the person agrees, so it can be marked as confirmed already.
    if let Command::Operator(OperatorCommand::ClearData { confirmed })
    | Command::Journal(
        JournalCommand::Reset { confirmed } | JournalCommand::Reshape { confirmed, .. },
    ) = &mut parsed.command
    {
        *confirmed = true;
        // Record the confirmation, because saved scripts cannot prompt.
        input.typed.text += " --yes";
    }
    driver.ask(&question, &input.typed.text)
}

/// Asks a yes-or-no question. Returns false if there is no person to ask.
fn ask(driver: &mut dyn Driver, question: &str) -> bool {
    driver.editor().is_some_and(|editor| editor.confirm(question))
}

/// Prints the progress of a command, and the background events that occur during it.
struct PrintedProgress<'a> {
    output: &'a mut Printer,
    driver: &'a mut dyn Driver,
}

impl Progress for PrintedProgress<'_> {
    fn show(&mut self, milestone: Milestone) {
        self.output.bar(milestone);
    }

    fn report(&mut self, report: Report) -> io::Result<()> {
        self.output.end_progress();
        match report {
            Report::Note(text) => self.driver.note(self.output, &text),
            Report::Ended(name, result) => {
                self.driver.show_unrelated(self.output, Some(name), &result)?
            }
        }
        Ok(())
    }
}
