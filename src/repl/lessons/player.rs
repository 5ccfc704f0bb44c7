//! Runs a lesson in its own session.
//!
//! A lesson plays the [chapters] of a course. A chapter is a list of *steps*: paragraphs, scripted
//! commands, questions and exercises.
//!
//! 1. [`Lesson::play_from`] runs steps until it reaches a question, an exercise or the chapter's
//!    end. It then sets a *checkpoint*, the state to which the user's commands can be undone.
//! 2. The user's [`Driver`] reads input as usual, so a lesson works the same way at the prompt, in
//!    a pipe and in the browser.
//! 3. Each statement is first offered to [`Lesson::try_word`], which handles answers and words such
//!    as `hint` and `next`. [`Lesson::run`] runs any other statement on the lesson's cluster.
//! 4. Once the question is answered, or the exercise is solved or skipped, the steps continue.
//!
//! A terminal can scroll back, but the page shows one step at a time. So there a solved exercise
//! waits for `next`, and the student can run more commands. The later steps were written for the
//! solved cluster, so `next` first undoes those commands.
//!
//! The demo is a lesson that never waits within a chapter. Besides printing, a lesson *narrates*:
//! it adds its text to the cluster's recording, which the browser page shows.

use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;

use kvsim_sim::api::recording::{QuizQuestion, RecordedEvent};

use super::chapters::{self, AllowedCommand, Chapter, ChapterStep as Step, Exercise};
use super::goal::{Baseline, GoalStatus};
use super::{ExerciseGoal, LESSON_SEED, MAX_WIDTH, checkbox};
use crate::command::grammar::{self, SessionCommand, SimulatorCommand, TransactionCommand};
use crate::command::wrap::{flow, fold};
use crate::command::{
    Command, CommandError, CommandResult, Effect, FileAccess, ParsedCommand, Response, UsageError,
};
use crate::repl::console::{Console, StatementOutcome};
use crate::repl::driver::{Driver, not_here};
use crate::repl::{Flow, Printer};
use crate::session::input::{Input, parse_line};
use crate::session::interrupt;
use crate::session::simulation::{Bookmark, Simulation, SimulationOptions};

/// A lesson in progress.
pub struct Lesson {
    pub simulation: Simulation,
    /// True once the user has left the lesson, or Ctrl-C has interrupted its scripted commands.
    pub is_over: bool,
    pub(super) course: Course,
    /// The index of the current chapter in the course.
    pub(super) chapter: usize,
    /// The index of the step that is waiting for the user, or past the last step at the end of a
    /// chapter.
    pub(super) step: usize,
    /// The state of the cluster when the current exercise began.
    baseline: Baseline,
    /// The *checklist*, the exercise's goals and whether each is met, as it was last printed.
    shown_goals: Vec<GoalStatus>,
    /// The steps of this chapter's exercises that were solved rather than skipped.
    solved_exercises: BTreeSet<usize>,
    /// The point at which the current exercise was solved, if the lesson has waited there.
    solved_at: Option<Bookmark>,
}

/// A list of chapters, with the options for running them.
#[derive(Clone)]
pub(super) struct Course {
    pub chapters: Rc<[Chapter]>,
    pub seed: u64,
    pub is_demo: bool,
    /// True to keep a recording up to date, for a page.
    pub records: bool,
}

/// A statement that is meant for the lesson and not for its cluster.
#[derive(Clone, Copy)]
enum LessonWord {
    /// An answer to a question: 0 for `a`, and so on. The question may have no such choice.
    Choice(usize),
    Hint,
    Solution,
    Again,
    Next,
    Leave,
}

/// The commands that a lesson adds to the grammar's.
const COMMANDS: [(&str, LessonWord); 5] = [
    ("hint", LessonWord::Hint),
    ("solution", LessonWord::Solution),
    ("again", LessonWord::Again),
    ("next", LessonWord::Next),
    ("leave", LessonWord::Leave),
];

impl Course {
    /// Runs a chapter on a new cluster, up to its first question or exercise.
    pub fn open(self, chapter: usize, console: &mut Console) -> Result<Lesson, CommandError> {
        let chapters = Rc::clone(&self.chapters);
        let first = chapters::first_on_cluster(&chapters, chapter);
        let options = SimulationOptions::new(chapters[first].config(self.seed));
        let (mut simulation, _) =
            Simulation::open(&options, None, self.records, console.interrupt.clone())?;
        simulation.title.clone_from(&chapters[first].title);
        console.last_key = None;

        let baseline = Baseline::capture(simulation.cluster());
        let mut lesson = Lesson {
            simulation,
            is_over: false,
            course: self,
            chapter,
            step: 0,
            baseline,
            shown_goals: Vec::new(),
            solved_exercises: BTreeSet::new(),
            solved_at: None,
        };
        // A chapter may continue on the cluster of the chapters before it, from `first` on. Replay
        // their commands quietly, to reach the state that they leave behind.
        let is_quiet = true;
        let earlier_steps = chapters[first..chapter].iter().flat_map(|earlier| &earlier.steps);
        for line in earlier_steps.flat_map(Step::commands) {
            lesson.run_scripted_line(line, is_quiet, console)?;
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
    ) -> Result<StatementOutcome, CommandError> {
        input.check(|parsed, text| {
            driver.allow(parsed)?;
            Ok(self.allow(parsed, text)?)
        });
        let asks_for_help = matches!(
            input.command(),
            Some(Command::Session(SessionCommand::Help { words })) if words.is_empty()
        );
        let outcome = console.run(&mut self.simulation, input, driver)?;
        // Show the statement's output now, because the lesson's next steps may take long.
        console.output.flush()?;

        if asks_for_help {
            self.say(LESSON_COMMANDS, console)?;
        }

        // Warn if the hint of an error suggests a command that the exercise refuses. The hint is
        // not split at hyphens, or the flag `--consistency` would look like that command.
        if let Some(error) = &outcome.error
            && let Some(hint) = error.diagnostic().hint
        {
            let mut words = hint.split([' ', ',', ';', ':', '`']);
            if let Some(name) = words.find(|word| self.refuses(word)) {
                self.say(&format!("This exercise does not allow `{name}`."), console)?;
            }
        }

        if outcome.flow == Flow::Continue {
            self.check_exercise(console)?;
        }
        Ok(outcome)
    }

    /// Handles an answer to a question, or a lesson command such as `hint` or `next`. Returns false
    /// for other input.
    pub fn try_word(&mut self, text: &str, console: &mut Console) -> Result<bool, CommandError> {
        let Some(word) = self.parse_word(text) else { return Ok(false) };
        let step = self.step().cloned();
        match (&step, word) {
            // At a question.
            (Some(Step::Question(question)), LessonWord::Choice(index))
                if index < question.choices.len() =>
            {
                self.reveal(question, Some(index), console)?;
            }
            (Some(Step::Question(question)), LessonWord::Next | LessonWord::Solution) => {
                self.reveal(question, None, console)?;
            }
            (Some(Step::Question(_)), LessonWord::Hint) => {
                let text = "Questions have no hints. Type a letter, or `next` to see the answer.";
                self.say(text, console)?;
            }

            // At an exercise.
            (Some(Step::Exercise(exercise)), LessonWord::Hint) => {
                let text = format!("{} Type `again` to start over.", exercise.hint);
                self.say(text.trim_start(), console)?;
                self.show_goals(console)?;
            }
            (Some(Step::Exercise(_)), LessonWord::Again) => {
                self.simulation.return_to_checkpoint()?;
                self.say("The cluster is back at the start of the exercise.", console)?;
                self.show_goals(console)?;
            }
            (Some(Step::Exercise(exercise)), LessonWord::Solution)
                if exercise.solution.is_empty() =>
            {
                self.say("This exercise comes without a solution.", console)?;
            }
            (Some(Step::Exercise(exercise)), LessonWord::Solution) => {
                // The solution was written for the cluster as it was when the exercise began.
                self.simulation.return_to_checkpoint()?;
                self.play_solution(&exercise.solution, console)?;
                self.check_exercise(console)?;
            }
            (Some(Step::Exercise(_)), LessonWord::Next) if self.is_solved() => {
                self.continue_after_solving(console)?;
            }

            // The word has no special meaning at this step. There is no step at a chapter's end.
            (Some(_), LessonWord::Next) => self.play_from(self.step + 1, console)?,
            (None, LessonWord::Next) => self.finish_chapter(console)?,
            (_, LessonWord::Leave) => self.leave(console)?,
            (_, LessonWord::Again) => self.go_to_chapter(self.chapter, console)?,
            (_, LessonWord::Choice(_) | LessonWord::Hint | LessonWord::Solution) => {
                self.say(self.help(), console)?;
            }
        }
        Ok(true)
    }

    /// Returns the checklist of the current exercise, or an empty list if there is no exercise.
    pub fn goals(&self) -> Vec<GoalStatus> {
        let Some(exercise) = self.exercise() else { return Vec::new() };
        let status = |goal: &ExerciseGoal| goal.status(self.simulation.cluster(), &self.baseline);
        exercise.goals.iter().map(status).collect()
    }

    /// Prints the checklist if it has changed since it was last printed.
    pub fn show_changed_goals(&mut self, console: &mut Console) -> io::Result<()> {
        if self.goals() == self.shown_goals {
            return Ok(());
        }
        self.show_goals(console)
    }

    /// Ends the exercise if its goals are met. Without a page, the lesson then continues.
    pub fn check_exercise(&mut self, console: &mut Console) -> Result<(), CommandError> {
        if self.open_exercise().is_none() || !self.unmet_goals().is_empty() {
            return Ok(());
        }
        self.solved_exercises.insert(self.step);
        self.show_goals(console)?;
        self.record_solved();
        print("=> Solved.", console)?;
        if console.has_page {
            self.solved_at = self.simulation.bookmark();
            return Ok(());
        }
        self.play_from(self.step + 1, console)
    }

    /// Returns the number of this lesson if it is built in and all its exercises are solved.
    pub fn solved_number(&self) -> Option<usize> {
        let chapter = &self.course.chapters[self.chapter];
        if self.solved_exercises.len() == chapter.exercises() { self.number() } else { None }
    }

    /// Returns the number of this lesson if it is built in.
    pub fn number(&self) -> Option<usize> {
        self.course.chapters[self.chapter].number
    }

    /// Returns true at the end of the last built-in lesson.
    pub fn ends_course(&self) -> bool {
        self.number().is_some() && !self.has_next_chapter() && self.step().is_none()
    }

    /// Returns the indices of the current chapter and step.
    pub fn position(&self) -> (usize, usize) {
        (self.chapter, self.step)
    }

    /// Counts the paragraphs, questions and exercises that the chapter has not shown yet.
    pub fn steps_ahead(&self) -> usize {
        let later = self.course.chapters[self.chapter].steps.iter().skip(self.step + 1);
        later.filter(|step| !matches!(step, Step::Scene(_) | Step::Type(..))).count()
    }

    /// Returns true if the current exercise rejects the command `name` regardless of its arguments.
    pub fn refuses(&self, name: &str) -> bool {
        let Some(exercise) = self.open_exercise() else { return false };
        let Some(spec) = grammar::find(name) else { return false };
        // Ignore aliases such as `set`, which appear in hints as ordinary words.
        if spec.name != name {
            return false;
        }

        let is_listed = exercise.allowed.is_empty()
            || exercise.allowed.iter().any(|allowed| allowed.name == spec.name);
        !is_listed && matches!(spec.effect, Effect::Reads | Effect::Writes)
    }

    /// Returns the words of each command that the current exercise allows. An empty list allows all
    /// commands.
    pub fn allowed(&self) -> Vec<Vec<String>> {
        let Some(exercise) = self.exercise() else { return Vec::new() };
        exercise.allowed.iter().map(AllowedCommand::words).collect()
    }

    /// Returns the names of the commands that a lesson adds, such as `hint`.
    pub fn commands() -> Vec<&'static str> {
        COMMANDS.iter().map(|(name, _)| *name).collect()
    }

    pub fn is_at_question(&self) -> bool {
        matches!(self.step(), Some(Step::Question(_)))
    }

    /// Returns `question`, `exercise`, `solved` or `end`.
    pub fn waits_for(&self) -> &'static str {
        match self.step() {
            Some(Step::Question(_)) => "question",
            Some(Step::Exercise(_)) if self.is_solved() => "solved",
            Some(Step::Exercise(_)) => "exercise",
            _ => "end",
        }
    }

    /// Plays a chapter from its start. The lesson is over if the chapter cannot be opened.
    pub(super) fn go_to_chapter(
        &mut self,
        chapter: usize,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        if chapter == self.chapter + 1 && self.course.chapters[chapter].continues {
            // The chapter was written for the cluster as the previous one left it, without the
            // user's later commands.
            self.simulation.return_to_checkpoint()?;
            return self.play_chapter(chapter, console);
        }

        match self.course.clone().open(chapter, console) {
            Ok(lesson) => *self = lesson,
            Err(error) => {
                self.is_over = true;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Undoes the commands since the exercise was solved, and continues with the next step.
    fn continue_after_solving(&mut self, console: &mut Console) -> Result<(), CommandError> {
        if let Some(solved_at) = self.solved_at
            && self.simulation.return_to(solved_at)?
        {
            self.say(COMMANDS_UNDONE, console)?;
        }
        let is_last = self.steps_ahead() == 0;
        self.play_from(self.step + 1, console)?;
        if is_last { self.finish_chapter(console) } else { Ok(()) }
    }

    fn finish_chapter(&mut self, console: &mut Console) -> Result<(), CommandError> {
        if self.has_next_chapter() {
            return self.go_to_chapter(self.chapter + 1, console);
        }
        Ok(self.leave(console)?)
    }

    fn leave(&mut self, console: &mut Console) -> io::Result<()> {
        self.is_over = true;
        print("You have left the lesson.", console)
    }

    fn play_chapter(&mut self, chapter: usize, console: &mut Console) -> Result<(), CommandError> {
        let Course { chapters, is_demo, .. } = self.course.clone();
        let Chapter { title, continues, .. } = &chapters[chapter];
        let kind = if is_demo { "" } else { "Lesson " };
        emphasise(
            &format!("--- {kind}{} of {}: {title} ---", chapter + 1, chapters.len()),
            console,
        )?;
        // The cluster's first chapter gives the recording its title, so only later ones need an
        // event for theirs.
        if *continues {
            self.simulation.narrate(RecordedEvent::Chapter { text: title.clone() });
        }
        self.chapter = chapter;
        self.solved_exercises.clear();
        self.play_from(0, console)
    }

    /// Runs the steps starting at `first`, until one waits for the user.
    pub(super) fn play_from(
        &mut self,
        first: usize,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        self.step = first;
        self.solved_at = None;
        while let Some(step) = self.step().cloned() {
            // A goal that counts something counts only from the start of its exercise.
            if let Step::Exercise(_) = step {
                self.baseline = Baseline::capture(self.simulation.cluster());
            }
            self.show(&step, console)?;

            match step {
                Step::Type(line, is_quiet) => self.run_scripted_line(&line, is_quiet, console)?,
                Step::Question(_) | Step::Exercise(_) if self.course.is_demo => {
                    self.say("[`kvsim lesson FILE` waits for your answer here]", console)?;
                }
                Step::Exercise(_) if self.unmet_goals().is_empty() => {
                    self.solved_exercises.insert(self.step);
                    self.record_solved();
                    print("=> Solved, because the goals were already met.", console)?;
                }
                Step::Question(_) | Step::Exercise(_) => break,
                Step::Scene(_) | Step::Say(_) | Step::Conclude(_) => {}
            }
            self.step += 1;
        }

        // The user must not undo the lesson's own commands: the following steps depend on them.
        self.simulation.set_checkpoint();
        // A read can spoil an exercise, for example by evicting a value or repairing a replica.
        self.simulation.counts_reads = self.exercise().is_some();
        self.show_goals(console)?;
        self.show_commands(console)?;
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
            self.run_scripted_line(line, chapters::hides_answers(line), console)?;
        }
        let missing = self.unmet_goals().join(", ");
        if !missing.is_empty() {
            self.say(&format!("{MISSES_GOAL}: {missing}"), console)?;
        }
        Ok(())
    }

    /// Runs one of the lesson's own command lines. Ctrl-C ends the lesson.
    fn run_scripted_line(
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

            if console.interrupt.is_set() {
                return Err(self.stop());
            }
            let outcome = console.run(&mut self.simulation, input, &mut teacher)?;
            if outcome.flow == Flow::Interrupted {
                return Err(self.stop());
            }
        }
        Ok(())
    }

    /// Ends the lesson after Ctrl-C, and returns the error that says so.
    fn stop(&mut self) -> CommandError {
        self.is_over = true;
        if self.course.is_demo {
            return interrupt::stopped("demo");
        }
        let detail = ", and you have left it".to_owned();
        CommandError::Stopped { command: "lesson", detail }
    }

    /// Prints the answer to a question, with a verdict on the user's `choice` if there is one, then
    /// continues.
    fn reveal(
        &mut self,
        question: &QuizQuestion,
        choice: Option<usize>,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        // The following steps were written for the cluster as it was when the question was asked.
        if self.simulation.return_to_checkpoint()? {
            self.say(COMMANDS_UNDONE, console)?;
        }
        if let Some(choice) = choice {
            self.simulation.narrate(RecordedEvent::Choice { choice });
        }
        for paragraph in chapters::verdict(question, choice).paragraphs() {
            print(&paragraph, console)?;
        }
        self.play_from(self.step + 1, console)
    }

    /// Parses a lesson command, or a choice given by letter or text.
    fn parse_word(&self, text: &str) -> Option<LessonWord> {
        if let Some((_, word)) = COMMANDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)) {
            return Some(*word);
        }
        match text.to_ascii_lowercase().as_bytes() {
            [letter @ b'a'..=b'z'] | [letter @ b'a'..=b'z', b')'] => {
                Some(LessonWord::Choice(usize::from(letter - b'a')))
            }
            _ => self.parse_choice_text(text),
        }
    }

    /// Parses the text of one of the current question's choices.
    fn parse_choice_text(&self, text: &str) -> Option<LessonWord> {
        let Step::Question(question) = self.step()? else { return None };
        let typed = text.trim_end_matches('.');
        for (index, choice) in question.choices.iter().enumerate() {
            if choice.trim_end_matches('.').eq_ignore_ascii_case(typed) {
                return Some(LessonWord::Choice(index));
            }
        }

        // Any other number could be meant as a choice's position or as its text. It counts as a
        // choice that does not exist, so the lesson prompts for a letter.
        if text.parse::<u64>().is_ok() { Some(LessonWord::Choice(usize::MAX)) } else { None }
    }

    /// Refuses a command that the exercise does not allow. Looking, waiting and going back are
    /// always allowed.
    fn allow(&self, parsed: &ParsedCommand, text: &str) -> Result<(), UsageError> {
        let ParsedCommand { spec, command, effect, .. } = parsed;
        if let Command::Session(SessionCommand::Reset { .. }) = command {
            let instead =
                "type `again` to start over, or `leave` to return to your own cluster".to_owned();
            return Err(UsageError::NotHere { command: "reset", place: "a lesson", instead });
        }
        let Some(exercise) = self.open_exercise() else { return Ok(()) };

        // `explain put k v` really runs the put, so it counts as `put` with the arguments `k v`.
        let name = match command {
            Command::Simulator(SimulatorCommand::Explain { action, .. }) => action.kind().name(),
            Command::Transaction(TransactionCommand::Explain { .. }) => "commit",
            _ => spec.name,
        };
        let is_explain = name != spec.name;
        let words_of_name = if is_explain { 2 } else { 1 };
        let arguments: Vec<&str> = text.split(' ').skip(words_of_name).collect();
        if exercise.allows(name, &arguments) || matches!(effect, Effect::Looks | Effect::Waits) {
            return Ok(());
        }

        let instead =
            format!("use only {}, or type `again` to start over", exercise.allowed_commands());
        let has_other_form = exercise.allowed.iter().any(|allowed| allowed.name == name);
        let place = if has_other_form { "this form in this exercise" } else { "this exercise" };
        Err(UsageError::NotHere { command: name, place, instead })
    }

    pub(super) fn step(&self) -> Option<&Step> {
        self.course.chapters[self.chapter].steps.get(self.step)
    }

    pub(super) fn exercise(&self) -> Option<&Exercise> {
        if let Step::Exercise(exercise) = self.step()? { Some(exercise) } else { None }
    }

    /// Returns the current exercise, unless it is solved.
    fn open_exercise(&self) -> Option<&Exercise> {
        if self.is_solved() { None } else { self.exercise() }
    }

    /// Returns true while the lesson waits at a solved exercise. Undoing the move that solved the
    /// exercise opens it again.
    fn is_solved(&self) -> bool {
        self.solved_at.is_some_and(|solved_at| self.simulation.has_passed(solved_at))
    }

    /// Returns true unless this is the last chapter.
    pub fn has_next_chapter(&self) -> bool {
        self.chapter + 1 < self.course.chapters.len()
    }

    pub(super) fn unmet_goals(&self) -> Vec<String> {
        self.goals().into_iter().filter(|goal| !goal.is_met).map(|goal| goal.text).collect()
    }

    /// Prints the checklist. It is not recorded, because the page draws its own.
    fn show_goals(&mut self, console: &mut Console) -> io::Result<()> {
        self.shown_goals = self.goals();
        for GoalStatus { text, is_met } in &self.shown_goals {
            print_indented(&format!("  {} {text}", checkbox(*is_met)), "  [x] ".len(), console)?;
        }
        Ok(())
    }

    /// Prints the commands to choose from. A line breaks within a command only if it must.
    fn show_commands(&self, console: &mut Console) -> io::Result<()> {
        let Some(exercise) = self.exercise() else { return Ok(()) };
        let commands = exercise.suggested_commands();
        if commands.is_empty() {
            return Ok(());
        }

        let label = "Commands: ";
        for line in flow(label, commands, ", ", width(console)) {
            print_indented(&line, label.len() + 2, console)?;
        }
        Ok(())
    }

    /// Returns the line that tells the user what to type at the current step.
    fn help(&self) -> &'static str {
        if self.course.is_demo {
            return "";
        }
        match self.step() {
            Some(Step::Question(_)) => "[type a letter, `next` or `leave`]",
            Some(_) => "[type a command, `hint`, `back`, `again`, `solution`, `next` or `leave`]",
            None if self.has_next_chapter() => {
                "[end of the lesson: type `next`, `again`, `leave` or any command]"
            }
            None => "[end of the last lesson: type `next` to finish, `again` or any command]",
        }
    }

    /// Records and prints a reply to the student.
    pub(super) fn say(&mut self, text: &str, console: &mut Console) -> io::Result<()> {
        self.simulation.narrate(RecordedEvent::Feedback { text: text.to_owned() });
        print(text, console)
    }

    /// Records the end of the exercise, so that the page keeps its checklist.
    pub(super) fn record_solved(&mut self) {
        let goals = self.goals().into_iter().map(|goal| goal.text).collect();
        self.simulation.narrate(RecordedEvent::Solved { goals });
    }

    /// Records and prints a step.
    fn show(&mut self, step: &Step, console: &mut Console) -> io::Result<()> {
        if let Some(event) = step.event() {
            self.simulation.narrate(event);
        }
        for paragraph in step.paragraphs() {
            if let Step::Conclude(_) = step {
                emphasise(&paragraph, console)?;
                continue;
            }
            // Only the choices of a question begin with a space.
            let indent = if paragraph.starts_with(' ') { "  a) ".len() } else { 0 };
            print_indented(&paragraph, indent, console)?;
        }
        Ok(())
    }
}

pub(super) fn print(paragraph: &str, console: &mut Console) -> io::Result<()> {
    print_indented(paragraph, 0, console)
}

/// Prints a title or a conclusion.
fn emphasise(paragraph: &str, console: &mut Console) -> io::Result<()> {
    let lines = fold(paragraph, width(console), 0);
    console.output.answer("lesson", &Response::Emphasised(lines))
}

/// Prints a paragraph, and indents its lines after the first.
fn print_indented(paragraph: &str, indent: usize, console: &mut Console) -> io::Result<()> {
    let lines = fold(paragraph, width(console), indent);
    console.output.answer("lesson", &Response::Demonstrated(lines))
}

fn width(console: &Console) -> usize {
    console.output.style().width.min(MAX_WIDTH)
}

/// Drives a lesson's scripted lines. Some fail on purpose, so errors print as normal output.
struct Teacher {
    access: FileAccess,
    is_quiet: bool,
}

impl Driver for Teacher {
    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        let command = &parsed.command;
        if command.needs_terminal() || command.runs_lines() || command.written_file().is_some() {
            return Err(not_here(parsed.spec.name, "a chapter"));
        }
        self.access.check(parsed)
    }

    fn show(
        &mut self,
        output: &mut Printer,
        name: Option<&str>,
        result: &CommandResult,
    ) -> io::Result<()> {
        match result {
            // A quiet line hides its response, and errors of the cluster or the session. Other
            // errors are mistakes in the lesson itself, and are always shown.
            Ok(_) | Err(CommandError::Cluster { .. } | CommandError::Session(_))
                if self.is_quiet =>
            {
                Ok(())
            }
            Ok(_) => output.result(name, result, None),
            Err(error) => output.expected_failure(name, error),
        }
    }

    /// Drops the notes. They are about undo, which the student cannot use on these lines.
    fn note(&mut self, _: &mut Printer, _: &str) {}
}

/// The trailing comment that marks the lesson's own lines in a saved script. Grading skips these
/// lines.
pub(super) const TYPED_BY_LESSON: &str = "  # typed by the lesson";
pub(super) const MISSES_GOAL: &str = "warning: the lesson's own solution misses its goal";
const COMMANDS_UNDONE: &str = "Your commands were undone so that the lesson can continue.";
const LESSON_COMMANDS: &str = "In a lesson, a letter answers a question, and `hint` and `solution` \
                               help with an exercise. `again` starts over, `next` skips ahead, \
                               and `leave` returns to your own cluster.";
