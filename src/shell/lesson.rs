//! Lessons in a session. A lesson has a cluster of its own; the session's cluster waits until the lesson is left.
//!
//! A lesson plays its steps up to a question or an exercise, and then the session reads lines as always. So it works in
//! the same way at the prompt, in a pipe and in the browser.

use std::mem;
use std::path::Path;
use std::rc::Rc;

use super::sandbox;
use super::save::SessionExport;
use super::session::{Flow, LineContext, LineOrigin, Session};
use super::simulated::SimSession;
use super::subject::Subject;
use super::undo::{UndoLog, is_inspection};
use crate::cluster::{Backing, Cluster};
use crate::command::render::fold;
use crate::command::{Command, CommandError, ParsedCommand, Response, UsageError};
use crate::demo::{self, Baseline, Chapter, ChapterStep, Exercise, MAX_WIDTH};
use crate::error::Error;
use crate::sim::recording::{QuizQuestion, RecordedEvent};

/// A lesson that is being played.
pub(super) struct OpenLesson {
    chapters: Rc<[Chapter]>,
    chapter: usize,
    /// The step that waits; past the last one at the end.
    step: usize,
    seed: u64,
    baseline: Baseline,
    /// The session's own cluster.
    pub(super) waiting: Box<dyn Subject>,
}

/// A line that is for the lesson and not for its cluster.
#[derive(Clone, Copy)]
pub(super) enum LessonInput {
    Choice(usize),
    Hint,
    Solution,
    Again,
    Next,
    Leave,
}

impl OpenLesson {
    /// Returns the meaning of a line for the lesson. A choice is its letter or its text.
    pub(super) fn input(&self, text: &str) -> Option<LessonInput> {
        Some(match text.to_ascii_lowercase().as_bytes() {
            [letter @ b'a'..=b'z'] | [letter @ b'a'..=b'z', b')'] => LessonInput::Choice(usize::from(letter - b'a')),
            b"hint" => LessonInput::Hint,
            b"solution" => LessonInput::Solution,
            b"again" => LessonInput::Again,
            b"next" => LessonInput::Next,
            b"leave" => LessonInput::Leave,
            _ => {
                let Some(ChapterStep::Question(QuizQuestion { choices, .. })) = self.step() else { return None };
                let is_typed =
                    |choice: &String| choice.trim_end_matches('.').eq_ignore_ascii_case(text.trim_end_matches('.'));
                // A number could be the choice's place or its text, so it only brings the request for a letter.
                LessonInput::Choice(choices.iter().position(is_typed).or(text.parse::<u64>().ok().map(|_| usize::MAX))?)
            }
        })
    }

    fn step(&self) -> Option<&ChapterStep> {
        self.chapters.get(self.chapter)?.steps.get(self.step)
    }

    /// Returns `question`, `exercise` or `end`.
    pub(super) fn waits_for(&self) -> &'static str {
        match self.step() {
            Some(ChapterStep::Question(_)) => "question",
            Some(ChapterStep::Exercise(_)) => "exercise",
            _ => "end",
        }
    }

    /// Refuses a command that the exercise does not allow. Looking, waiting and going back are always allowed.
    pub(super) fn check_allowed(&self, ParsedCommand { spec, command, .. }: &ParsedCommand) -> Result<(), UsageError> {
        let Some(ChapterStep::Exercise(Exercise { allowed, .. })) = self.step() else { return Ok(()) };
        let name = match command {
            Command::ExplainPut { .. } => "put",
            Command::ExplainGet { .. } => "get",
            _ => spec.name,
        };
        let always = ["advance", "step", "back", "goto", "check", "save", "source", "lesson"];
        if allowed.is_empty() || allowed.contains(&name) || always.contains(&name) || is_inspection(command) {
            return Ok(());
        }
        Err(UsageError::NotHere {
            command: name,
            place: "this exercise",
            instead: format!("it allows {}, and again starts it over", allowed.join(", ")),
        })
    }
}

/// Returns the chapters that `lesson N` or `lesson FILE` names, and the index of the built-in lesson.
pub(super) fn find(name: &str) -> Result<(Vec<Chapter>, Option<usize>), CommandError> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok((sandbox::read(Path::new(name))?, None));
    }
    let (lessons, given) = (demo::lessons(), name.parse().unwrap_or(usize::MAX));
    if !(1..=lessons.len()).contains(&given) {
        return Err(Error::Setting { setting: "the number of a lesson", given, least: 1, most: lessons.len() }.into());
    }
    Ok((lessons, Some(given - 1)))
}

/// Returns the list of the built-in lessons.
pub(super) fn list() -> Response {
    let titles = (1..).zip(demo::lessons()).map(|(number, lesson)| format!("{number:>3}  {}", lesson.title));
    Response::Demonstrated(titles.chain(["lesson 1 plays the first".to_owned()]).collect())
}

impl Session {
    /// `lesson N` and `lesson FILE`.
    pub(super) fn start_lesson(&mut self, name: &str) -> Result<(), CommandError> {
        let (chapters, first) = find(name)?;
        self.open_lesson(chapters.into(), first.unwrap_or(0), LESSON_SEED)
    }

    /// Plays a chapter on a new cluster, up to its first question or exercise.
    pub(super) fn open_lesson(
        &mut self,
        chapters: Rc<[Chapter]>,
        chapter: usize,
        seed: u64,
    ) -> Result<(), CommandError> {
        let (config, title) = (chapters[chapter].config(seed), chapters[chapter].title.clone());
        let (cluster, _) = Cluster::open(config.clone(), Backing::Memory)?;
        let mut simulated = SimSession::new(cluster, UndoLog::new(config, None), None);
        simulated.heed(&self.interrupt);
        self.print(&format!("--- Lesson {} of {}: {title} ---", chapter + 1, chapters.len()))?;
        simulated.title = title;
        self.leave_lesson();
        let baseline = Baseline::of(&simulated.cluster);
        let waiting = mem::replace(&mut self.subject, Box::new(simulated));
        self.lesson = Some(OpenLesson { chapters, chapter, step: 0, seed, baseline, waiting });
        self.play(0)
    }

    pub(super) fn leave_lesson(&mut self) {
        if let Some(lesson) = self.lesson.take() {
            self.subject = lesson.waiting;
            self.subject.heed(&self.interrupt);
        }
    }

    /// Goes `forward` so many steps, and plays on until a step waits.
    fn play(&mut self, mut forward: usize) -> Result<(), CommandError> {
        while let Some(lesson) = &mut self.lesson {
            lesson.step += mem::replace(&mut forward, 1);
            let Some(step) = lesson.step().cloned() else { break };
            match &step {
                ChapterStep::Type(line, is_quiet) => self.type_line(line, *is_quiet)?,
                step => self.show(step)?,
            }
            if let (ChapterStep::Exercise(_), Some(lesson), Some(simulated)) =
                (&step, &mut self.lesson, self.subject.simulated())
            {
                lesson.baseline = Baseline::of(&simulated.cluster);
            }
            match step {
                ChapterStep::Exercise(_) if self.unmet_goals().is_empty() => {
                    self.show(&ChapterStep::Conclude("Solved: its goals hold already.".to_owned()))?
                }
                ChapterStep::Question(_) | ChapterStep::Exercise(_) => break,
                _ => {}
            }
        }
        self.subject.simulated().into_iter().for_each(SimSession::set_checkpoint);
        self.print(self.lesson_help())
    }

    fn lesson_help(&self) -> &'static str {
        match self.lesson.as_ref().map(|lesson| (lesson.step(), lesson.chapter + 1 < lesson.chapters.len())) {
            Some((Some(ChapterStep::Question(_)), _)) => "[type a letter; or next, leave]",
            Some((Some(_), _)) => "[type commands; or hint, again, solution, next, leave]",
            Some((None, true)) => "[end of the lesson: try more commands; or next, again, leave]",
            _ => "[end of the last lesson: try more commands; or again, leave]",
        }
    }

    fn type_line(&mut self, line: &str, is_quiet: bool) -> Result<(), CommandError> {
        self.print(&format!("kvsim> {line}"))?;
        let mut context = LineContext { is_quiet, ..LineContext::new(LineOrigin::Lesson) };
        self.subject.simulated().into_iter().for_each(|simulated| simulated.script.is_lesson_typing = true);
        let flow = self.run(line.as_bytes(), &mut context);
        self.subject.simulated().into_iter().for_each(|simulated| simulated.script.is_lesson_typing = false);
        if flow? == Flow::Interrupted {
            self.leave_lesson();
            return Err(CommandError::Stopped {
                command: "lesson",
                holds: ": you are back at your own cluster".to_owned(),
            });
        }
        Ok(())
    }

    pub(super) fn on_lesson_input(&mut self, input: LessonInput) -> Result<(), CommandError> {
        let Some(lesson) = &self.lesson else { return Ok(()) };
        let (chapters, chapter, seed) = (Rc::clone(&lesson.chapters), lesson.chapter, lesson.seed);
        match (input, lesson.step().cloned()) {
            (LessonInput::Choice(choice), Some(ChapterStep::Question(question))) if choice < question.choices.len() => {
                self.answer_question(&question, Some(choice))
            }
            (LessonInput::Next | LessonInput::Solution, Some(ChapterStep::Question(question))) => {
                self.answer_question(&question, None)
            }
            (LessonInput::Hint, Some(ChapterStep::Exercise(exercise))) => {
                let missing = format!("Still missing: {}. At a dead end, type again.", self.unmet_goals().join(", "));
                self.show(&ChapterStep::Say(format!("{} {missing}", exercise.hint).trim_start().to_owned()))
            }
            (LessonInput::Again, Some(ChapterStep::Exercise(_))) => {
                self.return_to_checkpoint()?;
                self.show(&ChapterStep::Say("The cluster is as it was when the exercise began.".to_owned()))
            }
            (LessonInput::Solution, Some(ChapterStep::Exercise(exercise))) if exercise.solution.is_empty() => {
                self.show(&ChapterStep::Say("This exercise comes without a solution.".to_owned()))
            }
            (LessonInput::Solution, Some(ChapterStep::Exercise(exercise))) => {
                self.return_to_checkpoint()?;
                exercise.solution.iter().try_for_each(|line| self.type_line(line, false))?;
                self.check_exercise()
            }
            (LessonInput::Next, Some(_)) => self.play(1),
            (LessonInput::Next, None) if chapter + 1 < chapters.len() => self.open_lesson(chapters, chapter + 1, seed),
            (LessonInput::Again, _) => self.open_lesson(chapters, chapter, seed),
            (LessonInput::Next | LessonInput::Leave, _) => {
                self.leave_lesson();
                self.print("You are back at your own cluster.")
            }
            _ => self.show(&ChapterStep::Say(self.lesson_help().to_owned())),
        }
    }

    fn answer_question(&mut self, question: &QuizQuestion, choice: Option<usize>) -> Result<(), CommandError> {
        // The steps that follow were written for the cluster as it was.
        if self.return_to_checkpoint()? {
            self.show(&ChapterStep::Say("Your commands are undone, so that the lesson can go on.".to_owned()))?;
        }
        self.show(&demo::verdict(question, choice))?;
        self.play(1)
    }

    fn return_to_checkpoint(&mut self) -> Result<bool, CommandError> {
        self.subject.simulated().map_or(Ok(false), |simulated| simulated.return_to_checkpoint(&self.interrupt))
    }

    fn exercise(&self) -> Option<&Exercise> {
        if let ChapterStep::Exercise(exercise) = self.lesson.as_ref()?.step()? { Some(exercise) } else { None }
    }

    fn unmet_goals(&mut self) -> Vec<String> {
        let goals = self.exercise().map(|exercise| exercise.goals.clone()).unwrap_or_default();
        let (Some(lesson), Some(simulated)) = (&self.lesson, self.subject.simulated()) else { return Vec::new() };
        goals.iter().filter_map(|goal| goal.unmet(&simulated.cluster, &lesson.baseline)).collect()
    }

    /// Goes on with the lesson if its exercise is solved.
    pub(super) fn check_exercise(&mut self) -> Result<(), CommandError> {
        if self.exercise().is_none() || !self.unmet_goals().is_empty() {
            return Ok(());
        }
        self.subject.simulated().into_iter().for_each(SimSession::stop_time);
        self.show(&ChapterStep::Conclude("Solved.".to_owned()))?;
        self.play(1)
    }

    /// Skips questions and ends of chapters. Returns false if no exercise is left.
    pub(super) fn skip_to_exercise(&mut self) -> Result<bool, CommandError> {
        while let (None, Some(lesson)) = (self.exercise(), &self.lesson) {
            if lesson.step().is_none() && lesson.chapter + 1 == lesson.chapters.len() {
                break;
            }
            self.on_lesson_input(LessonInput::Next)?;
        }
        Ok(self.exercise().is_some())
    }

    /// Returns the verdict on the commands that were run as an answer.
    pub(super) fn mark(&mut self, exercises: usize) -> Result<Response, CommandError> {
        self.skip_to_exercise()?;
        let passed = self.lesson.iter().flat_map(|lesson| {
            let earlier = lesson.chapters[..lesson.chapter].iter().flat_map(|chapter| &chapter.steps);
            earlier.chain(lesson.chapters[lesson.chapter].steps.iter().take(lesson.step))
        });
        let solved = passed.filter(|step| matches!(step, ChapterStep::Exercise(_))).count();
        let unsolved = self.exercise().map(|exercise| exercise.text.clone());
        Ok(Response::Marked { solved, exercises, unsolved, missing: self.unmet_goals() })
    }

    /// Plays chapters to their ends without waiting, and returns them for `--save`.
    pub(super) fn export_chapters(
        &mut self,
        chapters: &Rc<[Chapter]>,
        seed: u64,
    ) -> Result<Option<SessionExport>, CommandError> {
        let mut all: Option<SessionExport> = None;
        for chapter in 0..chapters.len() {
            self.open_lesson(Rc::clone(chapters), chapter, seed)?;
            while self.lesson.as_ref().is_some_and(|lesson| lesson.step().is_some()) {
                match self.exercise().map(|exercise| exercise.solution.clone()) {
                    // The steps behind an exercise take it as solved.
                    Some(solution) if solution.is_empty() => break,
                    Some(solution) => {
                        self.show(&ChapterStep::Say("Pause here to think. A solution follows.".to_owned()))?;
                        solution.iter().try_for_each(|line| self.type_line(line, false))?;
                    }
                    None => {}
                }
                self.play(1)?;
            }
            let Some(mut export) = self.subject.simulated().map(|simulated| simulated.export()) else { continue };
            if let Some(earlier) = all {
                export.recordings.splice(..0, earlier.recordings);
                export.script = Err("each chapter has its own cluster, and a script has one");
            }
            all = Some(export);
        }
        Ok(all)
    }

    fn show(&mut self, step: &ChapterStep) -> Result<(), CommandError> {
        self.record_step(step);
        step.paragraphs().iter().try_for_each(|paragraph| self.print(paragraph))
    }

    pub(super) fn record_step(&mut self, step: &ChapterStep) {
        let event = match step.clone() {
            ChapterStep::Say(text) => RecordedEvent::Say { text, conclusion: false },
            ChapterStep::Conclude(text) => RecordedEvent::Say { text, conclusion: true },
            ChapterStep::Question(question) => RecordedEvent::Question(question),
            ChapterStep::Exercise(exercise) => {
                RecordedEvent::Exercise { text: exercise.task(), hint: exercise.hint, solution: exercise.solution }
            }
            ChapterStep::Type(..) => return,
        };
        if let Some(simulated) = self.subject.simulated() {
            simulated.cluster.narrate(|| event);
        }
    }

    fn print(&mut self, paragraph: &str) -> Result<(), CommandError> {
        let width = self.output.results().1.min(MAX_WIDTH);
        Ok(self.output.answer("lesson", &Response::Demonstrated(fold(paragraph, width, 0)))?)
    }
}

/// The seed of a lesson that names none. It is not the session's: an exercise is the same for every student.
pub(super) const LESSON_SEED: u64 = 1;
