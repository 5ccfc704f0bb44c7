//! Runs a lesson in its own session.
//!
//! A lesson runs until it reaches a question or an exercise, and then the user's driver reads input
//! as usual. It therefore works the same way at the prompt, in a pipe and in the browser. The demo
//! is a lesson that never waits within a chapter.

use std::rc::Rc;
use std::{io, mem};

use kvsim_sim::api::recording::{QuizQuestion, RecordedEvent};

use super::chapters::{self, AllowedCommand, Chapter, ChapterStep as Step, Exercise};
use super::goal::Baseline;
use super::{LESSON_SEED, MAX_WIDTH};
use crate::command::grammar::{self, HelpSubject, SessionCommand, TimeCommand, TransactionCommand};
use crate::command::wrap::fold;
use crate::command::{
    Command, CommandError, CommandResult, Effect, FileAccess, ParsedCommand, Response, UsageError,
};
use crate::repl::console::{Console, Ran};
use crate::repl::driver::{Driver, not_here};
use crate::repl::input::{Input, parse_line};
use crate::repl::session::Session;
use crate::repl::simulation::Simulation;
use crate::repl::{Flow, Printer, SessionOptions, interrupt};

/// A lesson in progress.
pub struct Lesson {
    pub session: Session,
    /// True once the user has left the lesson, or Ctrl-C has interrupted its scripted commands.
    pub is_over: bool,
    pub(super) course: Course,
    pub(super) chapter: usize,
    /// The index of the step that is waiting for the user, or past the last step at the end of a
    /// chapter.
    pub(super) step: usize,
    baseline: Baseline,
    attempt: Attempt,
}

/// A list of chapters, with the options for running them.
#[derive(Clone)]
pub(super) struct Course {
    pub chapters: Rc<[Chapter]>,
    pub seed: u64,
    pub is_demo: bool,
    pub records: bool,
}

/// Tracks when to remind the student of unmet goals.
#[derive(Default)]
struct Attempt {
    /// The unmet goals at the start, or at the last report.
    known_goals: Vec<String>,
    /// True if the current line ran a command other than an inspection.
    has_acted: bool,
    /// The number of such lines since the last report.
    silent_lines: usize,
}

/// A statement that is meant for the lesson and not for its cluster.
#[derive(Clone, Copy)]
enum LessonWord {
    Choice(usize),
    Hint,
    Solution,
    Again,
    Next,
    Leave,
}

impl Course {
    /// Runs a chapter on a new cluster, up to its first question or exercise.
    pub fn open(self, chapter: usize, console: &mut Console) -> Result<Lesson, CommandError> {
        let chapters = Rc::clone(&self.chapters);
        let first = chapters::first_on_cluster(&chapters, chapter);
        let config = chapters[first].config(self.seed);
        let options =
            SessionOptions { nodes: Some(config.nodes), config, ..SessionOptions::default() };
        let (mut simulation, _) =
            Simulation::open(&options, None, self.records, console.interrupt.clone())?;
        simulation.title.clone_from(&chapters[first].title);
        console.last_key = None;

        let baseline = Baseline::of(simulation.cluster());
        let session = Session::Simulated(Box::new(simulation));
        let attempt = Attempt::default();
        let mut lesson =
            Lesson { session, is_over: false, course: self, chapter, step: 0, baseline, attempt };
        // The chapter needs the state that the earlier chapters on its cluster leave behind.
        for line in chapters[first..chapter]
            .iter()
            .flat_map(|earlier| &earlier.steps)
            .flat_map(Step::commands)
        {
            lesson.run_own_line(line, true, console)?;
        }
        lesson.play_chapter(chapter, console)?;
        Ok(lesson)
    }
}

impl Lesson {
    /// Runs a chapter up to its first question or exercise.
    pub fn open(
        chapters: Vec<Chapter>,
        chapter: usize,
        records: bool,
        console: &mut Console,
    ) -> Result<Lesson, CommandError> {
        Course { chapters: chapters.into(), seed: LESSON_SEED, is_demo: false, records }
            .open(chapter, console)
    }

    /// Runs a student's statement, and continues the lesson if that solves the exercise.
    pub fn run(
        &mut self,
        mut input: Input,
        driver: &mut dyn Driver,
        console: &mut Console,
    ) -> Result<Ran, CommandError> {
        input.check(|parsed, text| {
            driver.allow(parsed)?;
            self.allow(parsed, text)?;
            self.attempt.has_acted |= parsed.effect != Effect::Looks;
            Ok(())
        });
        let asks_for_help = matches!(
            input.command(),
            Some(Command::Session(SessionCommand::Help { about: HelpSubject::Basics }))
        );
        let ran = console.run(&mut self.session, input, driver)?;
        // The lesson's next steps may take long.
        console.output.flush()?;

        if asks_for_help {
            self.say(LESSON_COMMANDS, console)?;
        }
        // A hyphen does not end a word: a flag such as `--consistency` is not the command of that
        // name.
        if let Some(hint) = ran.error.as_ref().and_then(|error| error.diagnostic().hint)
            && let Some(name) =
                hint.split([' ', ',', ';', ':', '`']).find(|word| self.refuses(word))
        {
            self.say(
                &format!("This exercise does not allow {name}. To start over, type again."),
                console,
            )?;
        }
        if ran.flow == Flow::Continue {
            self.check_exercise(console)?;
        }
        Ok(ran)
    }

    /// Handles an answer to a question, or a lesson command such as `hint` or `next`. Returns false
    /// for other input.
    pub fn on_word(&mut self, text: &str, console: &mut Console) -> Result<bool, CommandError> {
        use LessonWord::{Again, Choice, Hint, Leave, Next, Solution};
        let Some(word) = self.parse_word(text) else { return Ok(false) };

        match (word, self.step().cloned()) {
            (Choice(at), Some(Step::Question(question))) if at < question.choices.len() => {
                self.reveal(&question, Some(at), console)?;
            }
            (Next | Solution, Some(Step::Question(question))) => {
                self.reveal(&question, None, console)?
            }
            (Hint, Some(Step::Exercise(Exercise { hint, .. }))) => {
                let missing = self.unmet_goals().join(", and ");
                self.reset_attempt();
                self.say(
                    format!("{hint} To solve it, {missing}. To start over, type again.")
                        .trim_start(),
                    console,
                )?;
            }
            (Hint, Some(Step::Question(_))) => {
                self.say(
                    "A question has no hint. Type a letter, or next for the answer.",
                    console,
                )?;
            }
            (Again, Some(Step::Exercise(_))) => {
                self.simulation().return_to_checkpoint()?;
                self.reset_attempt();
                self.say("The cluster is as it was when the exercise began.", console)?;
            }
            (Solution, Some(Step::Exercise(exercise))) if exercise.solution.is_empty() => {
                self.say("This exercise has no solution text.", console)?;
            }
            (Solution, Some(Step::Exercise(exercise))) => {
                // The solution was written for the cluster as it was when the exercise began.
                self.simulation().return_to_checkpoint()?;
                self.play_solution(&exercise.solution, console)?;
                self.check_exercise(console)?;
            }
            (Next, Some(_)) => self.play_from(self.step + 1, console)?,
            (Next, None) if self.has_next_chapter() => {
                self.go_to_chapter(self.chapter + 1, console)?
            }
            (Again, _) => self.go_to_chapter(self.chapter, console)?,
            (Next | Leave, _) => {
                self.is_over = true;
                print("You are back at your own cluster.", console)?;
            }
            _ => self.say(self.help(), console)?,
        }
        Ok(true)
    }

    /// Reports the unmet goals after a student's line, if their values changed or several lines
    /// have left them unchanged.
    pub fn report_attempt(&mut self, console: &mut Console) -> io::Result<()> {
        if !mem::take(&mut self.attempt.has_acted) {
            return Ok(());
        }
        let missing = self.unmet_goals();
        self.attempt.silent_lines += 1;
        if missing.is_empty()
            || (missing == self.attempt.known_goals
                && self.attempt.silent_lines <= MAX_SILENT_LINES)
        {
            return Ok(());
        }

        self.reset_attempt();
        let missing = missing.join(", and ");
        let back =
            if self.simulation().can_go_back() { "back to undo the last change, or " } else { "" };
        self.say(
            &format!("Not solved yet: {missing}. If you are stuck, use {back}again to start over."),
            console,
        )
    }

    /// Continues the lesson if its exercise is solved.
    pub fn check_exercise(&mut self, console: &mut Console) -> Result<(), CommandError> {
        if self.exercise().is_none() || !self.unmet_goals().is_empty() {
            return Ok(());
        }
        self.show(&Step::Conclude("Solved.".to_owned()), console)?;
        self.play_from(self.step + 1, console)
    }

    /// Returns true if the current exercise rejects the command `name` regardless of its arguments.
    pub fn refuses(&self, name: &str) -> bool {
        // Ignore aliases such as `set`, which appear in hints as ordinary words.
        let spec = grammar::find(name).filter(|spec| spec.name == name);
        let (Some(exercise), Some(spec)) = (self.exercise(), spec) else { return false };
        let is_listed = exercise.allowed.is_empty()
            || exercise.allowed.iter().any(|allowed| allowed.name == spec.name);
        !is_listed && matches!(spec.effect, Effect::Reads | Effect::Writes)
    }

    /// Returns the words of each command that the current exercise allows. An empty list allows all
    /// commands.
    pub fn allowed(&self) -> Vec<Vec<String>> {
        self.exercise()
            .iter()
            .flat_map(|exercise| &exercise.allowed)
            .map(AllowedCommand::words)
            .collect()
    }

    /// Returns `question`, `exercise` or `end`.
    pub fn waits_for(&self) -> &'static str {
        match self.step() {
            Some(Step::Question(_)) => "question",
            Some(Step::Exercise(_)) => "exercise",
            _ => "end",
        }
    }

    pub(super) fn go_to_chapter(
        &mut self,
        chapter: usize,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        if chapter == self.chapter + 1 && self.course.chapters[chapter].continues {
            // The chapter was written for the cluster as the previous one left it, without the
            // user's later commands.
            self.simulation().return_to_checkpoint()?;
            return self.play_chapter(chapter, console);
        }
        *self = self.course.clone().open(chapter, console).inspect_err(|_| self.is_over = true)?;
        Ok(())
    }

    fn play_chapter(&mut self, chapter: usize, console: &mut Console) -> Result<(), CommandError> {
        let Course { chapters, is_demo, .. } = self.course.clone();
        let Chapter { title, continues, .. } = &chapters[chapter];
        let kind = if is_demo { "" } else { "Lesson " };
        print(&format!("--- {kind}{} of {}: {title} ---", chapter + 1, chapters.len()), console)?;
        // The title of the recording is that of the cluster's first chapter.
        if *continues {
            self.simulation().narrate(RecordedEvent::Chapter { text: title.clone() });
        }
        self.chapter = chapter;
        self.play_from(0, console)
    }

    /// Runs the steps starting at `first`, until one waits for the user.
    pub(super) fn play_from(
        &mut self,
        first: usize,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        self.step = first;
        while let Some(step) = self.step().cloned() {
            // The counters in a goal count from the start of the exercise.
            if let Step::Exercise(_) = step {
                self.baseline = Baseline::of(self.simulation().cluster());
            }
            self.show(&step, console)?;

            match step {
                Step::Type(line, is_quiet) => self.run_own_line(&line, is_quiet, console)?,
                Step::Question(_) | Step::Exercise(_) if self.course.is_demo => {
                    self.say("[kvsim lesson FILE waits for your answer here]", console)?;
                }
                Step::Exercise(_) if self.unmet_goals().is_empty() => {
                    self.show(
                        &Step::Conclude("Solved: its goals were already met.".to_owned()),
                        console,
                    )?;
                }
                Step::Question(_) | Step::Exercise(_) => break,
                Step::Say(_) | Step::Conclude(_) => {}
            }
            self.step += 1;
        }

        // The user must not undo the lesson's own commands: the following steps depend on them.
        self.simulation().set_checkpoint();
        self.reset_attempt();
        Ok(print(self.help(), console)?)
    }

    /// Runs the lesson's own solution, and warns if that does not solve the exercise.
    pub(super) fn play_solution(
        &mut self,
        solution: &[String],
        console: &mut Console,
    ) -> Result<(), CommandError> {
        for line in solution {
            print(&format!("kvsim> {line}"), console)?;
            self.run_own_line(line, chapters::hides_answers(line), console)?;
        }
        let missing = self.unmet_goals().join(", ");
        if !missing.is_empty() {
            self.say(&format!("{MISSES_GOAL}: {missing}"), console)?;
        }
        Ok(())
    }

    fn run_own_line(
        &mut self,
        line: &str,
        is_quiet: bool,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        let mut teacher =
            Teacher { access: self.course.chapters[self.chapter].access.clone(), is_quiet };
        for mut input in parse_line(line.as_bytes()) {
            input.check(|parsed, text| Ok(self.allow(parsed, text)?));
            input.typed.comment = TYPED_BY_LESSON;
            input.typed.is_quiet = is_quiet;
            if console.interrupt.is_set()
                || console.run(&mut self.session, input, &mut teacher)?.flow == Flow::Interrupted
            {
                self.is_over = true;
                if self.course.is_demo {
                    return Err(interrupt::stopped("demo"));
                }
                return Err(CommandError::Stopped {
                    command: "lesson",
                    holds: ": you are back at your own cluster".into(),
                });
            }
        }
        Ok(())
    }

    /// Grades a choice or reveals the answer, then continues.
    fn reveal(
        &mut self,
        question: &QuizQuestion,
        choice: Option<usize>,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        // The following steps were written for the cluster as it was.
        if self.simulation().return_to_checkpoint()? {
            self.say("Your commands are undone, so that the lesson can continue.", console)?;
        }
        self.show(&chapters::verdict(question, choice), console)?;
        self.play_from(self.step + 1, console)
    }

    /// Parses a lesson command, or a choice given by letter or text.
    fn parse_word(&self, text: &str) -> Option<LessonWord> {
        Some(match text.to_ascii_lowercase().as_bytes() {
            [letter @ b'a'..=b'z'] | [letter @ b'a'..=b'z', b')'] => {
                LessonWord::Choice(usize::from(letter - b'a'))
            }
            b"hint" => LessonWord::Hint,
            b"solution" => LessonWord::Solution,
            b"again" => LessonWord::Again,
            b"next" => LessonWord::Next,
            b"leave" => LessonWord::Leave,
            _ => {
                let Step::Question(QuizQuestion { choices, .. }) = self.step()? else {
                    return None;
                };
                let is_typed = |choice: &String| {
                    choice.trim_end_matches('.').eq_ignore_ascii_case(text.trim_end_matches('.'))
                };
                match choices.iter().position(is_typed) {
                    Some(at) => LessonWord::Choice(at),
                    // Other numbers are ambiguous, so prompt for a letter.
                    None if text.parse::<u64>().is_ok() => LessonWord::Choice(usize::MAX),
                    None => return None,
                }
            }
        })
    }

    /// Refuses a command that the exercise does not allow. Looking, waiting and going back are
    /// always allowed.
    fn allow(
        &self,
        ParsedCommand { spec, command, effect, .. }: &ParsedCommand,
        text: &str,
    ) -> Result<(), UsageError> {
        if let Command::Session(SessionCommand::Reset { .. }) = command {
            let instead =
                "type again to start over, or leave to return to your own cluster".to_owned();
            return Err(UsageError::NotHere { command: "reset", place: "a lesson", instead });
        }
        let Some(exercise) = self.exercise() else { return Ok(()) };
        // `explain` really runs the request, so it counts as that command.
        let name = match command {
            Command::Time(TimeCommand::Explain { operation, .. }) => operation.name(),
            Command::Transaction(TransactionCommand::Explain { .. }) => "commit",
            _ => spec.name,
        };
        let words_of_name = if name == spec.name { 1 } else { 2 };
        let arguments: Vec<&str> = text.split(' ').skip(words_of_name).collect();
        if exercise.allows(name, &arguments) || matches!(effect, Effect::Looks | Effect::Waits) {
            return Ok(());
        }

        let instead =
            format!("use only {}, or type again to start over", exercise.allowed_commands());
        let has_other_form = exercise.allowed.iter().any(|allowed| allowed.name == name);
        let place = if has_other_form { "this form in this exercise" } else { "this exercise" };
        Err(UsageError::NotHere { command: name, place, instead })
    }

    pub(super) fn simulation(&mut self) -> &mut Simulation {
        let Some(simulation) = self.session.simulation() else {
            unreachable!("a lesson opens a simulated cluster")
        };
        simulation
    }

    pub(super) fn step(&self) -> Option<&Step> {
        self.course.chapters[self.chapter].steps.get(self.step)
    }

    pub(super) fn exercise(&self) -> Option<&Exercise> {
        if let Step::Exercise(exercise) = self.step()? { Some(exercise) } else { None }
    }

    pub(super) fn has_next_chapter(&self) -> bool {
        self.chapter + 1 < self.course.chapters.len()
    }

    pub(super) fn unmet_goals(&self) -> Vec<String> {
        let (Some(exercise), Session::Simulated(simulation)) = (self.exercise(), &self.session)
        else {
            return Vec::new();
        };
        exercise
            .goals
            .iter()
            .filter_map(|goal| goal.unmet(simulation.cluster(), &self.baseline))
            .collect()
    }

    fn reset_attempt(&mut self) {
        self.attempt = Attempt { known_goals: self.unmet_goals(), ..Attempt::default() };
    }

    fn help(&self) -> &'static str {
        match self.step() {
            _ if self.course.is_demo => "",
            Some(Step::Question(_)) => "[type a letter; or next, leave]",
            Some(_) => "[type commands; or hint, back, again, solution, next, leave]",
            None if self.has_next_chapter() => {
                "[end of the lesson: try more commands; or next, again, leave]"
            }
            None => "[end of the last lesson: try more commands; or again, leave]",
        }
    }

    pub(super) fn say(&mut self, text: &str, console: &mut Console) -> io::Result<()> {
        self.show(&Step::Say(text.to_owned()), console)
    }

    /// Records and prints a step.
    fn show(&mut self, step: &Step, console: &mut Console) -> io::Result<()> {
        if let Some(event) = step.event() {
            self.simulation().narrate(event);
        }
        step.paragraphs().iter().try_for_each(|paragraph| print(paragraph, console))
    }
}

pub(super) fn print(paragraph: &str, Console { output, .. }: &mut Console) -> io::Result<()> {
    let lines = fold(paragraph, output.style().width.min(MAX_WIDTH), 0);
    output.answer("lesson", &Response::Demonstrated(lines))
}

/// Drives a lesson's scripted lines. Some fail on purpose, so errors print as normal output.
struct Teacher {
    access: FileAccess,
    is_quiet: bool,
}

impl Driver for Teacher {
    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        match &parsed.command {
            command
                if command.needs_terminal()
                    || command.runs_lines()
                    || command.written_file().is_some() =>
            {
                Err(not_here(parsed.spec.name, "a chapter"))
            }
            _ => self.access.check(parsed),
        }
    }

    fn show(
        &mut self,
        output: &mut Printer,
        name: Option<&str>,
        result: &CommandResult,
    ) -> io::Result<()> {
        match result {
            // A mistake in the lesson itself is never hidden.
            Ok(_) | Err(CommandError::Cluster { .. } | CommandError::Session(_))
                if self.is_quiet =>
            {
                Ok(())
            }
            Ok(_) => output.result(name, result, None),
            Err(error) => output.expected_failure(name, error),
        }
    }

    /// The notes are about undo, which the student cannot use on these lines.
    fn note(&mut self, _: &mut Printer, _: &str) {}
}

/// The trailing comment that marks the lesson's own lines in a saved script. Grading skips these
/// lines.
pub(super) const TYPED_BY_LESSON: &str = "  # typed by the lesson";
pub(super) const MISSES_GOAL: &str = "warning: the lesson's own solution misses its goal";
const LESSON_COMMANDS: &str = "In a lesson, a letter answers a question, and hint and solution \
                               help with an exercise. Also: again starts over, next skips ahead, \
                               and leave returns to your own cluster.";
/// The number of lines without progress allowed before a reminder, since solutions take several
/// steps.
const MAX_SILENT_LINES: usize = 2;
