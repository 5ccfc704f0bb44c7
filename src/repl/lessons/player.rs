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
//! 4. Once the question is answered, or the exercise is solved or skipped, the steps continue. The
//!    [`Homework`] keeps the student's answer or moves.
//!
//! A terminal can scroll back, but the page shows one step at a time. So there a solved exercise
//! waits for `next`, and the student can run more commands. The later steps were written for the
//! solved cluster, so `next` first undoes those commands.
//!
//! The demo is a lesson that never waits within a chapter. Besides printing, a lesson *narrates*:
//! it adds its text to the cluster's recording, which the browser page shows.

mod handout;
mod judging;
mod retake;
mod rules;
mod saved_moves;
mod seen_step;

use std::io;
use std::rc::Rc;

use kvsim_sim::api::recording::{QuizQuestion, RecordedEvent};

use self::retake::Detour;
pub(crate) use self::seen_step::SeenSteps;
use super::answer_file::AnswerFile;
use super::chapters::{self, Chapter, ChapterStep as Step};
use super::exercise::{AllowedCommand, Exercise};
use super::goal::{Baseline, GoalStatus};
use super::homework::{Homework, Outcome, tasks};
use super::screen::{emphasise, print, print_indented, width};
use super::{ExerciseGoal, LESSON_COUNT, LESSON_SEED, checkbox};
use crate::command::wrap::flow;
use crate::command::{
    Command, CommandError, CommandResult, FileAccess, ParsedCommand, UsageError, Work,
};
use crate::repl::console::{Console, StatementOutcome};
use crate::repl::driver::{Driver, not_here};
use crate::repl::{Flow, Printer};
use crate::session::input::{Input, Suggestions, parse_line};
use crate::session::interrupt;
use crate::session::simulation::{Bookmark, Simulation, SimulationOptions};

/// A lesson in progress.
pub struct Lesson {
    pub simulation: Simulation,
    /// Set once the lesson takes no more input.
    pub ending: Option<Ending>,
    pub(super) course: Course,
    /// The index of the current chapter in the course.
    pub(super) chapter: usize,
    /// The index of the step that is waiting for the user, or past the last step at the end of a
    /// chapter.
    pub(super) step: usize,
    pub(super) homework: Homework,
    /// The file that keeps the homework of a handout, at a terminal and on the page.
    answer_file: Option<AnswerFile>,
    detour: Option<Detour>,
    /// The state of the cluster when the current exercise began.
    baseline: Baseline,
    /// The *checklist*, the exercise's goals and whether each is met, as it was last printed.
    shown_goals: Vec<GoalStatus>,
    /// The step that the page has shown last, counted from the first one on this cluster.
    pub seen_step: Option<usize>,
    /// The point at which the current exercise was solved, if the lesson has waited there.
    solved_at: Option<Bookmark>,
}

/// The way in which a lesson has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Left,
    /// The user goes on to the built-in lesson with this number.
    Next(usize),
    /// Ctrl-C or an error has stopped the lesson's own commands halfway.
    Broken,
}

/// A list of chapters, with the options for running them.
#[derive(Clone)]
pub(super) struct Course {
    pub chapters: Rc<[Chapter]>,
    pub seed: u64,
    pub is_demo: bool,
    /// True to keep a recording up to date, for a page.
    pub records: bool,
    /// The events that the moves of one exercise may run.
    pub budget: u64,
    /// True if the lesson's own lines have a budget too. A student's moves can make them costly,
    /// and in grading nobody is there to stop them.
    pub is_graded: bool,
}

/// A statement that is meant for the lesson and not for its cluster.
#[derive(Clone, Copy)]
enum LessonWord {
    /// An answer to a question: 0 for `a`, and so on. The question may have no such choice.
    Choice(usize),
    Hint,
    Solution,
    Again,
    /// `again N`. There may be no task with that number.
    Retake(usize),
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
    /// Returns the course that a student takes.
    pub fn new(chapters: impl Into<Rc<[Chapter]>>) -> Course {
        Course {
            chapters: chapters.into(),
            seed: LESSON_SEED,
            is_demo: false,
            records: false,
            budget: EXERCISE_BUDGET,
            is_graded: false,
        }
    }

    /// Returns the events that grading spends on the moves of an exercise with all their replays,
    /// and also on the lesson's lines between two tasks.
    pub fn grading_budget(&self) -> u64 {
        10 * self.budget
    }

    /// Runs a chapter on a new cluster, up to its first question or exercise.
    pub fn open(self, chapter: usize, console: &mut Console) -> Result<Lesson, CommandError> {
        let mut lesson = self.prepare(chapter, console)?;
        lesson.begin_chapter(chapter, console)?;
        Ok(lesson)
    }

    /// Returns the lesson with a new cluster for `chapter`, before it has played anything.
    fn prepare(self, chapter: usize, console: &mut Console) -> Result<Lesson, CommandError> {
        let simulation = self.new_cluster(chapter, console)?;
        Ok(Lesson {
            baseline: Baseline::capture(&simulation),
            simulation,
            ending: None,
            chapter,
            step: self.chapters[chapter].steps.len(),
            course: self,
            homework: Homework::default(),
            answer_file: None,
            detour: None,
            shown_goals: Vec::new(),
            seen_step: None,
            solved_at: None,
        })
    }

    fn new_cluster(
        &self,
        chapter: usize,
        console: &mut Console,
    ) -> Result<Simulation, CommandError> {
        let first = &self.chapters[self.first_on_cluster(chapter)];
        let options = SimulationOptions::new(first.config(self.seed));
        let (mut simulation, _) =
            Simulation::open(&options, None, self.records, console.interrupt.clone())?;
        simulation.title.clone_from(&first.title);
        console.last_key = None;
        Ok(simulation)
    }

    fn first_on_cluster(&self, chapter: usize) -> usize {
        chapters::first_on_cluster(&self.chapters, chapter)
    }
}

impl Lesson {
    /// Runs the first chapter up to its first question or exercise.
    pub fn open(
        chapters: impl Into<Rc<[Chapter]>>,
        records: bool,
        console: &mut Console,
    ) -> Result<Lesson, CommandError> {
        Course { records, ..Course::new(chapters) }.open(0, console)
    }

    /// Returns to the step at which the user has left. At a terminal, a lesson that was played to
    /// its end begins again. The page shows one step at a time, so its reader may not be there yet.
    pub fn resume(&mut self, console: &mut Console) -> Result<(), CommandError> {
        if self.ending.take() == Some(Ending::Broken) {
            return self.go_to_chapter(self.chapter, console);
        }
        if self.is_at_end() && !console.has_page && !self.is_handout() {
            return self.go_to_chapter(0, console);
        }

        console.last_key = None;
        self.show_title(console)?;
        print("You are back where you left off.", console)?;
        if let Some(step) = self.step() {
            print_step(step, console)?;
        }
        Ok(self.show_task(console)?)
    }

    /// Runs a student's statement, and continues the lesson if that solves the exercise.
    pub fn run(
        &mut self,
        input: Input,
        driver: &mut dyn Driver,
        console: &mut Console,
    ) -> Result<StatementOutcome, CommandError> {
        let before = self.simulation.bookmark();
        let outcome = self.run_statement(input, driver, console)?;
        if let Some(before) = before {
            self.undo_what_cannot_be_graded(before, console)?;
        }
        if outcome.flow == Flow::Continue {
            self.check_exercise(console)?;
        }
        Ok(outcome)
    }

    /// Runs a statement under the rules of the current exercise, which stays open.
    pub(super) fn run_statement(
        &mut self,
        mut input: Input,
        driver: &mut dyn Driver,
        console: &mut Console,
    ) -> Result<StatementOutcome, CommandError> {
        self.restrict_hints(&mut input);
        input.check(|parsed, text| {
            driver.allow(parsed)?;
            Ok(self.allow(parsed, text)?)
        });
        let asks_for_help = matches!(
            input.command(),
            Some(Command::Help { words }) if words.is_empty()
        );
        let outcome = console.run(&mut self.simulation, input, driver)?;
        // Show the statement's output now, because the lesson's next steps may take long.
        console.output.flush()?;

        if asks_for_help {
            self.say(if self.is_handout() { HANDOUT_COMMANDS } else { LESSON_COMMANDS }, console)?;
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
            (Some(Step::Question(question)), LessonWord::Hint) => {
                let next = if question.correct.is_some() { "see the answer" } else { "go on" };
                let text = format!("Questions have no hints. Type a letter, or `next` to {next}.");
                self.say(&text, console)?;
            }

            // At an exercise.
            (Some(Step::Exercise(exercise)), LessonWord::Hint) => {
                let text = format!("{} {UNDO_HINT}", exercise.hint);
                self.say(text.trim_start(), console)?;
                self.show_goals(console)?;
            }
            (Some(Step::Exercise(_)), LessonWord::Again) => {
                self.undo_moves()?;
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
                self.undo_moves()?;
                self.play_solution(&exercise.solution, console)?;
                self.check_exercise(console)?;
            }
            (Some(Step::Exercise(_)), LessonWord::Next) if self.is_solved() => {
                self.continue_after_solving(console)?;
            }
            (Some(Step::Exercise(exercise)), LessonWord::Next) => self.skip(exercise, console)?,

            // The word has no special meaning at this step. There is no step at a chapter's end.
            (_, LessonWord::Next) => self.finish_chapter(console)?,
            (_, LessonWord::Leave) => self.leave(console)?,
            (_, LessonWord::Again) => self.go_to_chapter(self.chapter, console)?,
            (_, LessonWord::Retake(number)) => self.retake(number, console)?,
            (_, LessonWord::Choice(_) | LessonWord::Hint | LessonWord::Solution) => {
                self.say(&self.help(), console)?;
            }
        }
        Ok(true)
    }

    /// Returns the checklist of the current exercise, or an empty list if there is no exercise.
    pub fn goals(&self) -> Vec<GoalStatus> {
        let Some(exercise) = self.exercise() else { return Vec::new() };
        let status = |goal: &ExerciseGoal| goal.status(&self.simulation, &self.baseline);
        exercise.goals.iter().map(status).collect()
    }

    /// Prints the checklist if the last line has changed it.
    pub fn show_progress(&mut self, console: &mut Console) -> io::Result<()> {
        if self.goals() != self.shown_goals {
            self.show_goals(console)?;
        }
        Ok(())
    }

    /// Returns true if the lesson has these chapters. A file that has changed is another lesson.
    pub fn plays(&self, chapters: &[Chapter]) -> bool {
        let (own, other) = (&self.course.chapters[0], &chapters[0]);
        own.number == other.number && own.script == other.script
    }

    /// Returns true if the lesson has a question or an exercise.
    pub fn has_tasks(&self) -> bool {
        !tasks(&self.course.chapters).is_empty()
    }

    /// Returns the number of this lesson if it is built in, and the student has solved all its
    /// exercises.
    pub fn solved_number(&self) -> Option<usize> {
        let number = self.number()?;
        let is_solved = tasks(&self.course.chapters).iter().all(|task| {
            !matches!(task.step, Step::Exercise(_)) || self.homework.has_solved(task.place)
        });
        if is_solved { Some(number) } else { None }
    }

    /// Returns the number of this lesson if it is built in.
    pub fn number(&self) -> Option<usize> {
        self.course.chapters[self.chapter].number
    }

    /// Returns true at the end of the last built-in lesson.
    pub fn ends_course(&self) -> bool {
        self.number() == Some(*LESSON_COUNT) && self.is_at_end()
    }

    /// Returns true if `next` leads from the chapter's end to another chapter or lesson.
    pub fn has_sequel(&self) -> bool {
        self.has_next_chapter() || self.next_number().is_some()
    }

    fn next_number(&self) -> Option<usize> {
        let next = self.number()? + 1;
        if next <= *LESSON_COUNT { Some(next) } else { None }
    }

    fn is_at_end(&self) -> bool {
        self.step().is_none() && !self.has_next_chapter()
    }

    /// Returns the indices of the current chapter and step.
    pub fn place(&self) -> (usize, usize) {
        (self.chapter, self.step)
    }

    fn first_on_cluster(&self) -> usize {
        self.course.first_on_cluster(self.chapter)
    }

    /// Counts the paragraphs, questions and exercises that the chapter has not shown yet.
    pub fn steps_ahead(&self) -> usize {
        let later = self.course.chapters[self.chapter].steps.iter().skip(self.step + 1);
        later.filter(|step| step.is_shown()).count()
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

        self.homework.start_over(self.course.first_on_cluster(chapter), (chapter, 0));
        let opened = self.renew_cluster(chapter, console);
        opened
            .and_then(|()| self.begin_chapter(chapter, console))
            .inspect_err(|_| self.ending = Some(Ending::Broken))
    }

    /// Replaces the cluster with a new one for `chapter`, on which nothing has run.
    fn renew_cluster(&mut self, chapter: usize, console: &mut Console) -> Result<(), CommandError> {
        self.simulation = self.course.new_cluster(chapter, console)?;
        self.solved_at = None;
        self.seen_step = None;
        self.detour = None;
        self.skip_to_end_of(chapter);
        Ok(())
    }

    /// Plays a chapter on a new cluster.
    fn begin_chapter(&mut self, chapter: usize, console: &mut Console) -> Result<(), CommandError> {
        // It may continue on the cluster of the chapters before it. Replay their commands quietly,
        // to reach the state that they leave behind.
        if self.is_handout() {
            self.replay_until((chapter, 0), console)?;
        } else {
            for earlier in self.first_on_cluster()..chapter {
                for line in self.lines_of_chapter(earlier) {
                    let is_quiet = true;
                    self.run_scripted_line(&line, is_quiet, console)?;
                }
            }
        }
        self.play_chapter(chapter, console)
    }

    /// Returns the lines that complete a chapter: as the student played it, or with its solutions.
    fn lines_of_chapter(&self, chapter: usize) -> Vec<String> {
        let mut lines = Vec::new();
        for (index, step) in self.course.chapters[chapter].steps.iter().enumerate() {
            match step {
                Step::Type(line, _) => lines.push(line.clone()),
                Step::Exercise(exercise) => lines.extend_from_slice(
                    self.homework.passing_lines((chapter, index)).unwrap_or(&exercise.solution),
                ),
                _ => {}
            }
        }
        lines
    }

    /// Returns to the start of the exercise. The homework keeps the moves that this undoes.
    fn undo_moves(&mut self) -> Result<(), CommandError> {
        self.keep_open_attempt();
        self.homework.start_over(self.first_on_cluster(), self.place());
        self.simulation.return_to_checkpoint()?;
        self.baseline.follow_shape(&self.simulation)
    }

    /// Passes an unsolved exercise. The later steps describe the solved cluster, so the lesson
    /// continues from its own solution.
    fn skip(&mut self, exercise: &Exercise, console: &mut Console) -> Result<(), CommandError> {
        let failed = self.unsuccessful_moves().unwrap_or_default();
        if self.is_handout() && self.solve_as_before(console)? {
            return Ok(());
        }
        self.undo_moves()?;
        if !exercise.solution.is_empty() {
            self.say("The lesson continues from its own solution.", console)?;
            self.play_solution(&exercise.solution, console)?;
            let is_own = false;
            self.record_solved(is_own);
        } else if let Some(number) = self.task_number().filter(|_| self.is_handout()) {
            let text =
                format!("Later steps may build on this exercise. `again {number}` retakes it.");
            self.say(&format!("Your moves are undone. {text}"), console)?;
        } else if self.steps_ahead() > 0 {
            self.say(SKIPPED_WITHOUT_SOLUTION, console)?;
        }
        self.keep_skip(failed);
        self.play_from(self.step + 1, console)
    }

    /// Goes to the end of a chapter without playing any step.
    pub(super) fn skip_to_end_of(&mut self, chapter: usize) {
        self.chapter = chapter;
        self.step = self.course.chapters[chapter].steps.len();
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
        match self.next_number() {
            Some(number) => self.ending = Some(Ending::Next(number)),
            None => self.leave(console)?,
        }
        Ok(())
    }

    fn leave(&mut self, console: &mut Console) -> io::Result<()> {
        self.ending = Some(Ending::Left);
        print("You have left the lesson.", console)?;
        if self.is_handout() { self.show_farewell(console) } else { Ok(()) }
    }

    fn play_chapter(&mut self, chapter: usize, console: &mut Console) -> Result<(), CommandError> {
        self.chapter = chapter;
        self.show_title(console)?;
        self.narrate_chapter();
        self.play_from(0, console)
    }

    fn narrate_chapter(&mut self) {
        let Chapter { title, continues, .. } = &self.course.chapters[self.chapter];
        // The cluster's first chapter gives the recording its title, so only later ones need an
        // event for theirs.
        if *continues {
            self.simulation.narrate(RecordedEvent::Chapter { text: title.clone() });
        }
    }

    /// Runs the steps starting at `first`, until one waits for the user.
    pub(super) fn play_from(
        &mut self,
        first: usize,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        self.step = first;
        self.solved_at = None;
        let own_budget = self.course.is_graded.then(|| self.course.grading_budget());
        self.simulation.set_budget(own_budget);
        while let Some(step) = self.step().cloned() {
            // A goal that counts something counts only from the start of its exercise.
            if let Step::Exercise(_) = step {
                self.baseline = Baseline::capture(&self.simulation);
            }
            self.show(&step, console)?;

            match step {
                Step::Type(line, is_quiet) => self.run_scripted_line(&line, is_quiet, console)?,
                Step::Question(_) | Step::Exercise(_) if self.course.is_demo => {
                    self.say("[`kvsim lesson FILE` waits for your answer here]", console)?;
                }
                Step::Exercise(_) if self.missing_goals()?.is_empty() => {
                    self.keep_attempt(Vec::new(), Outcome::Solved);
                    let is_own = true;
                    self.record_solved(is_own);
                    self.announce("=> Solved, because the goals were already met.", console)?;
                }
                Step::Question(_) | Step::Exercise(_) => break,
                Step::Scene(_) | Step::Say(_) | Step::Conclude(_) => {}
            }
            self.step += 1;
        }

        self.hand_over();
        Ok(self.show_task(console)?)
    }

    /// Prepares the cluster for the user's commands at the current step.
    fn hand_over(&mut self) {
        // The user must not undo the lesson's own commands: the following steps depend on them.
        self.simulation.set_checkpoint();
        let is_exercise = self.exercise().is_some();
        // A read can spoil an exercise, for example by evicting a value or repairing a replica.
        self.simulation.counts_reads = is_exercise;
        self.simulation.set_budget(is_exercise.then_some(self.course.budget));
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
        let missing = self.missing_goals()?.join(", ");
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
            input.typed.is_by_lesson = true;
            input.typed.is_quiet = is_quiet;
            // The student could not follow a suggestion here, and it may give an exercise away.
            if !self.course.is_demo {
                input.typed.suggestions = Suggestions::Hidden;
            }

            if console.interrupt.is_set() {
                return Err(self.stop());
            }
            let outcome = console.run(&mut self.simulation, input, &mut teacher)?;
            if outcome.flow == Flow::Interrupted {
                return Err(self.stop());
            }
            if let Some(error @ CommandError::Usage(UsageError::OverBudget { .. })) = outcome.error
                && self.course.is_graded
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Ends the lesson after Ctrl-C, and returns the error that says so.
    fn stop(&mut self) -> CommandError {
        self.ending = Some(Ending::Broken);
        if self.course.is_demo {
            return interrupt::stopped(Work::Command("demo"));
        }
        let detail = ", and you have left it".to_owned();
        CommandError::stopped("lesson", detail)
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
            self.homework.choose(self.place(), choice);
            self.keep_answers(console)?;
        }
        // In a handout, skipping a question leaves its earlier answer.
        let choice = choice.or(self.homework.choice(self.place()).filter(|_| self.is_handout()));
        if let Some(choice) = choice {
            self.simulation.narrate(RecordedEvent::Choice { choice });
        }
        for paragraph in chapters::verdict(question, choice).paragraphs() {
            print(&paragraph, console)?;
        }
        self.leave_question(console)
    }

    /// Parses a lesson command, or a choice given by letter or text.
    fn parse_word(&self, text: &str) -> Option<LessonWord> {
        if let Some((_, word)) = COMMANDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)) {
            return Some(*word);
        }
        let question = match self.step() {
            Some(Step::Question(question)) => Some(question),
            _ => None,
        };
        if let Some(choice) = chapters::parse_choice(text, question) {
            return Some(LessonWord::Choice(choice));
        }
        if let Some((word, number)) = text.split_once(' ')
            && word.eq_ignore_ascii_case("again")
        {
            return Some(LessonWord::Retake(number.parse().unwrap_or(0)));
        }

        // Any other number could be meant as a choice's position or as its text. It counts as a
        // choice that does not exist, so the lesson prompts for a letter.
        let is_number = question.is_some() && text.parse::<u64>().is_ok();
        if is_number { Some(LessonWord::Choice(usize::MAX)) } else { None }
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
    pub(super) fn has_next_chapter(&self) -> bool {
        self.chapter + 1 < self.course.chapters.len()
    }

    fn show_title(&self, console: &mut Console) -> io::Result<()> {
        let Course { chapters, is_demo, .. } = &self.course;
        let (number, count) = match self.number() {
            Some(number) => (number, *LESSON_COUNT),
            None => (self.chapter + 1, chapters.len()),
        };
        let kind = if *is_demo { "" } else { "Lesson " };
        let title = &chapters[self.chapter].title;
        emphasise(&format!("--- {kind}{number} of {count}: {title} ---"), console)
    }

    /// Prints what the lesson waits for.
    fn show_task(&mut self, console: &mut Console) -> io::Result<()> {
        self.show_goals(console)?;
        self.show_commands(console)?;
        if self.is_handout() && self.homework.has_solved(self.place()) {
            print("You have solved this before, and `next` tries that solution.", console)?;
        }
        if self.is_handout() && self.is_at_end() && !self.course.is_demo {
            self.show_tasks(console)?;
            print(&self.whereabouts(), console)?;
        }
        print(&self.help(), console)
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
    fn help(&self) -> String {
        let text = match self.step() {
            _ if self.course.is_demo => "",
            _ if self.is_handout() => return self.help_in_handout(),
            Some(Step::Question(_)) => "[type a letter, `next` or `leave`]",
            Some(_) => "[type a command, `hint`, `back`, `again`, `solution`, `next` or `leave`]",
            None if self.has_sequel() => {
                "[end of the lesson: type `next`, `again`, `leave` or any command]"
            }
            None if self.number().is_none() && self.has_tasks() => {
                "[end of the last lesson: `save NAME.kvsim` keeps your answers, `next` finishes]"
            }
            None => "[end of the last lesson: type `next` to finish, `again` or any command]",
        };
        text.to_owned()
    }

    /// Records and prints a reply to the student.
    pub(super) fn say(&mut self, text: &str, console: &mut Console) -> io::Result<()> {
        self.simulation.narrate(RecordedEvent::Feedback { text: text.to_owned() });
        print(text, console)
    }

    /// Records the end of the exercise, so that the page keeps its checklist.
    pub(super) fn record_solved(&mut self, is_own: bool) {
        let goals = self.goals().into_iter().map(|goal| goal.text).collect();
        self.simulation.narrate(RecordedEvent::Solved { goals, own: is_own });
    }

    /// Records and prints a step.
    fn show(&mut self, step: &Step, console: &mut Console) -> io::Result<()> {
        if let Some(event) = step.event() {
            self.simulation.narrate(event);
        }
        print_step(step, console)
    }
}

fn print_step(step: &Step, console: &mut Console) -> io::Result<()> {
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

/// Drives a lesson's scripted lines. Some fail on purpose, so errors print as normal output.
struct Teacher {
    access: FileAccess,
    is_quiet: bool,
}

impl Driver for Teacher {
    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        let treatment = parsed.command.treatment();
        if treatment.needs_terminal || treatment.runs_lines || treatment.written_file().is_some() {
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
            Ok(_) => output.unsolicited(|output| output.result(name, result, None)),
            Err(error) => output.unsolicited(|output| output.expected_failure(name, error)),
        }
    }

    /// Drops the notes. They are about undo, which the student cannot use on these lines.
    fn note(&mut self, _: &mut Printer, _: &str) {}
}

/// A release build runs that many events in some seconds.
const EXERCISE_BUDGET: u64 = 10_000_000;
pub(super) const MISSES_GOAL: &str = "warning: the lesson's own solution misses its goal";
const SKIPPED_WITHOUT_SOLUTION: &str =
    "This exercise comes without a solution, so the next steps may not match the cluster.";
const UNDO_HINT: &str = "Type `back` to undo your last move, or `again` to start over.";
const COMMANDS_UNDONE: &str = "Your commands were undone so that the lesson can continue.";
const HANDOUT_COMMANDS: &str = "In a handout, a letter answers a question, and `hint` helps with \
                                an exercise. `again` starts over, `again N` retakes task N, \
                                `next` skips ahead, and `leave` returns to your own cluster.";
const LESSON_COMMANDS: &str = "In a lesson, a letter answers a question, and `hint` and `solution` \
                               help with an exercise. `again` starts over, `next` skips ahead, \
                               and `leave` returns to your own cluster.";
