//! Handles the inputs of the page, and keeps the state of its controls.

use std::io;

use crate::command::grammar::{ConsoleCommand, JournalCommand, SimulatorCommand};
use crate::command::{Command, CommandError, CommandResult, Effect, ParsedCommand};
use crate::page::{Controls, InputOutcome};
use crate::repl::course::Classroom;
use crate::repl::driver::{Driver, USE_TERMINAL, not_here};
use crate::repl::lessons::Lesson;
use crate::repl::{Printer, Repl};
use crate::server::http::ui::{PageInput, PastMoment, SeenStep};
use crate::session::Session;
use crate::session::input::{Input, LostStep, parse_typed};
use crate::session::simulation::Branch;

/// The state of the page's controls. It is also the [`Driver`] of the commands from the page.
#[derive(Default)]
pub(super) struct Panel {
    /// Virtual seconds per real second, or 0 while time is paused.
    pub speed: f64,
    /// The message that the page shows about the last input.
    notice: Option<String>,
    /// See [`Controls::inputs`].
    inputs: u64,
    outcome: InputOutcome,
    /// True if the present input is a [gesture](PageInput::Line).
    is_gesture: bool,
    /// The question that the last input has ended with.
    question: Option<Question>,
    /// True while a statement runs to which the user has agreed.
    has_agreed: bool,
    /// The session as it was before the user continued from its past.
    dropped: Option<Branch>,
    /// The error of the last command, if it has failed.
    error: Option<String>,
}

/// A statement that waits for the user's consent.
struct Question {
    text: String,
    statement: String,
}

impl Panel {
    /// Returns the part of the controls that does not depend on the session.
    pub fn controls(&self) -> Controls {
        Controls {
            speed: self.speed,
            notice: self.notice.clone(),
            question: self.question.as_ref().map(|question| question.text.clone()),
            can_undo: self.dropped.is_some(),
            inputs: self.inputs,
            outcome: self.outcome,
            ..Controls::default()
        }
    }

    pub fn on_input(&mut self, repl: &mut Repl, input: PageInput) -> io::Result<()> {
        repl.console.interrupt.set(false);
        let is_lesson = repl.classroom.lesson.is_some();
        let Some(simulation) = repl.current().simulation() else { return Ok(()) };
        // End the `advance` that the ticks have been extending, so that the journal has it.
        simulation.stop_time();

        if let PageInput::Speed(speed) = input {
            // In a lesson, time passes only by a command, because a goal may depend on it.
            self.speed = if is_lesson { 0.0 } else { speed };
            return Ok(());
        }
        if let PageInput::Seen(SeenStep { title, step }) = input {
            if title == simulation.title {
                repl.classroom.keep_seen_step(step);
            }
            return Ok(());
        }
        self.inputs += 1;
        self.outcome = InputOutcome::Present;
        self.is_gesture = false;
        // Any other input withdraws the question, which may no longer be accurate after it.
        let question = self.question.take();

        match input {
            PageInput::Line { line, is_gesture, refused } => {
                // Earlier lines never reached the session. If they were steps of a transaction,
                // that transaction must not commit.
                if let Some(refused) = refused {
                    repl.lose_input(LostStep::from_line(&refused.text, Some(refused.code)));
                }
                self.is_gesture = is_gesture;
                self.run_line(repl, &line)?;
            }
            PageInput::FileLesson(task) => {
                (self.speed, self.dropped) = (0.0, None);
                self.notice =
                    repl.in_classroom(Classroom::open_file_lesson).err().as_ref().map(sentence_of);
                if let Some(number) = task
                    && self.notice.is_none()
                {
                    self.run_line(repl, format!("again {number}").as_bytes())?;
                }
            }
            PageInput::Continue(moment) => self.on_past_moment(repl, moment)?,
            PageInput::Undo => match self.dropped.take().map(|branch| simulation.restore(branch)) {
                Some(Ok(())) => self.notice = Some(RESTORED.to_owned()),
                Some(Err(error)) => self.notice = Some(sentence_of(&error)),
                None => {}
            },
            PageInput::Confirm(true) if let Some(Question { statement, .. }) = question => {
                self.has_agreed = true;
                let result = self.run_line(repl, statement.as_bytes());
                self.has_agreed = false;
                result?;
            }
            PageInput::Confirm(_)
            | PageInput::Speed(_)
            | PageInput::Seen(_)
            | PageInput::Preview(..) => {}
        }
        Ok(())
    }

    /// Decides where a line runs that the user has entered while the page showed the past.
    fn on_past_moment(&mut self, repl: &mut Repl, moment: PastMoment) -> io::Result<()> {
        let Some(simulation) = repl.current().simulation() else { return Ok(()) };
        let Some(line) = &moment.line else { return self.continue_from(repl, moment) };
        self.is_gesture = moment.is_gesture;

        let keeps_data = simulation.data_dir().is_some();
        if self.only_reads(line.as_bytes()) {
            return self.run_line(repl, line.as_bytes());
        }
        // Only the button "Continue from here" may discard the later writes of a data directory.
        if keeps_data {
            self.refuse(KEEPS_DATA.to_owned());
            return Ok(());
        }
        self.continue_from(repl, moment)
    }

    /// Goes back to a moment, and runs its line there. Undo can bring back what this drops.
    fn continue_from(&mut self, repl: &mut Repl, moment: PastMoment) -> io::Result<()> {
        let place = place_of(repl);
        let Some(simulation) = repl.current().simulation() else { return Ok(()) };
        self.speed = 0.0;
        let present = simulation.branch();
        // After several steps back without a change, Undo returns to before the first.
        let has_changed = !simulation.can_redo();
        let PastMoment { commands, virtual_us, is_fault, .. } = moment;
        let summary = match simulation.continue_from(commands, virtual_us, is_fault) {
            Ok(summary) => summary,
            // The line was meant for the past, so it must not run in the present.
            Err(error) => {
                self.refuse(sentence_of(&error));
                return Ok(());
            }
        };

        let time = simulation.cluster().now();
        let earlier = self.dropped.take().filter(|_| !has_changed);
        self.error = None;
        self.outcome = InputOutcome::Past;
        if let Some(line) = &moment.line {
            self.run_line(repl, line.as_bytes())?;
        }
        if summary.is_none() || place_of(repl) != place {
            return Ok(());
        }

        // A line that has failed at once, such as `kill node9`, is a typo too.
        let Some(simulation) = repl.current().simulation() else { return Ok(()) };
        if simulation.can_redo()
            && simulation.cluster().now() == time
            && let Some(error) = self.error.take()
        {
            let failure = simulation.restore(present).err();
            self.refuse(failure.as_ref().map_or(error, sentence_of));
            self.dropped = earlier;
        } else {
            self.dropped = earlier.or(Some(present));
            self.notice = summary;
            // In a lesson, time passes only by a command, because a goal may depend on it.
            if is_fault && repl.classroom.lesson.is_none() {
                self.show_outcome(repl)?;
            }
        }
        Ok(())
    }

    /// Lets the command that a fault has struck come to its end.
    fn show_outcome(&mut self, repl: &mut Repl) -> io::Result<()> {
        let Some(simulation) = repl.current().simulation() else { return Ok(()) };
        simulation.run_until_stopped_work_ends();
        let reports = simulation.take_reports();
        repl.console.report(reports, self)
    }

    fn refuse(&mut self, reason: String) {
        self.outcome = InputOutcome::Refused;
        self.notice = Some(reason);
    }

    /// Runs a command line from the page, and updates the controls.
    fn run_line(&mut self, repl: &mut Repl, line: &[u8]) -> io::Result<()> {
        let place = place_of(repl);
        let Some(simulation) = repl.current().simulation() else { return Ok(()) };
        let could_redo = simulation.can_redo();
        let old_notice = self.notice.take();

        repl.run_typed(line, self)?;
        if let Some(Question { text, statement }) = &mut self.question
            && parse_typed(line).last().is_some_and(|last| !statement.starts_with(&last.typed.text))
        {
            text.push_str(" The rest of the line is skipped.");
        }

        // The line may have opened or left a lesson, so look the simulation up again.
        let has_moved_on = place_of(repl) != place;
        let Some(simulation) = repl.current().simulation() else { return Ok(()) };
        let can_redo = simulation.can_redo();
        // Passing time would discard the undone commands.
        if can_redo || has_moved_on {
            self.speed = 0.0;
        }

        // Undo and its notice last until the next change.
        let is_change = !(could_redo && can_redo || self.only_reads(line));
        if is_change || has_moved_on {
            self.dropped = None;
        } else if self.dropped.is_some() && self.notice.is_none() {
            self.notice = old_notice;
        }
        Ok(())
    }

    /// Returns true if each statement of a line only looks or reads, or will not run at all.
    fn only_reads(&self, line: &[u8]) -> bool {
        parse_typed(line).all(|input| match input.parsed {
            Ok(parsed) => {
                matches!(parsed.effect, Effect::Looks | Effect::Reads)
                    || self.allow(&parsed).is_err()
            }
            Err(_) => true,
        })
    }
}

impl Driver for Panel {
    fn judge(&mut self, result: &CommandResult) {
        self.error = result.as_ref().err().map(sentence_of);
    }

    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        let command = parsed.spec.name;
        if let Command::Console(ConsoleCommand::Save { .. }) = parsed.command {
            let instead = "press Save, or start with `kvsim ui --save FILE`";
            return Err(CommandError::OpensFile { command, instead });
        }
        if parsed.opens_file() {
            return Err(CommandError::OpensFile { command, instead: USE_TERMINAL });
        }
        if parsed.command.treatment().needs_terminal {
            return Err(not_here(command, "the browser"));
        }
        Ok(())
    }

    fn annotate(&self, input: &mut Input) {
        if self.is_gesture {
            input.typed.gesture = Some(self.inputs);
            // The user has not asked for the report of the clients.
            input.typed.is_quiet = matches!(
                input.command(),
                Some(Command::Simulator(
                    SimulatorCommand::Clients(..) | SimulatorCommand::StopClients
                ))
            );
        }
    }

    /// The other dangerous commands fail without `--yes`, which `goto` does not have.
    fn can_ask(&mut self, command: &Command) -> bool {
        match command {
            Command::Simulator(SimulatorCommand::GoTo { .. }) => !self.has_agreed,
            Command::Journal(JournalCommand::Reshape { .. }) => self.is_gesture,
            _ => false,
        }
    }

    /// Who drags a slider does not expect to lose writes.
    fn own_question(&self, session: &mut dyn Session, command: &Command) -> Option<String> {
        let Command::Journal(JournalCommand::Reshape { change, .. }) = command else { return None };
        session.simulation()?.question_before_fewer_replicas(change)
    }

    /// The answer comes as another input, so for now the statement does not run.
    fn ask(&mut self, question: &str, text: &str) -> bool {
        self.question = Some(Question { text: question.to_owned(), statement: text.to_owned() });
        false
    }

    fn bails(&self) -> bool {
        self.question.is_some()
    }

    fn note(&mut self, _: &mut Printer, text: &str) {
        self.notice = Some(format!("Note: {text}."));
    }
}

/// Returns the title of the session on the page, and the place in its lesson.
fn place_of(repl: &mut Repl) -> (Option<String>, Option<(usize, usize)>) {
    let title = repl.current().simulation().map(|simulation| simulation.title.clone());
    (title, repl.classroom.lesson.as_ref().map(Lesson::place))
}

/// Returns an error and its hint as one line.
fn sentence_of(error: &CommandError) -> String {
    let diagnostic = error.diagnostic();
    let summary = diagnostic.summary().to_string();
    match diagnostic.hint {
        Some(hint) => format!("{summary}; {hint}"),
        None => summary,
    }
}

const KEEPS_DATA: &str = "The command was not run, because running it in the past would drop \
                          later writes from the data directory. Press Continue from here, or go \
                          to the present.";
const RESTORED: &str = "The dropped commands are back.";
