//! The player of lessons and of the demo. A lesson has a cluster of its own; the session's cluster waits until the
//! lesson is left.
//!
//! A lesson plays its steps up to a question or an exercise, and then the session reads lines as always. So it works in
//! the same way at the prompt, in a pipe and in the browser. The demo is a lesson that never waits within a chapter.

use std::rc::Rc;
use std::{io, mem};

use kvsim_sim::api::Error;
use kvsim_sim::api::recording::{QuizQuestion, RecordedEvent};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

use super::{Flow, LineContext, LineOrigin, Session, Subject};
use crate::command::grammar::{self, TimeCommand, TransactionCommand};
use crate::command::wrap::fold;
use crate::command::{Command, CommandError, Effect, ParsedCommand, Response, UsageError};
use crate::repl::editor::{LineEditor, next_chapter};
use crate::repl::lessons::{
    self, Baseline, Chapter, ChapterStep as Step, Exercise, LESSON_SEED, MAX_WIDTH, NextChapter,
};
use crate::repl::save::SessionExport;
use crate::repl::simulated::SimSession;
use crate::repl::{CtrlC, Printer};

/// A lesson that is being played.
pub struct OpenLesson {
    chapters: Rc<[Chapter]>,
    chapter: usize,
    /// The index of the step that waits for the user; past the last one at the end.
    step: usize,
    seed: u64,
    is_demo: bool,
    baseline: Baseline,
    attempt: Attempt,
    /// The cluster to which the session returns after the lesson.
    pub own_cluster: Box<SimSession>,
}

/// The progress of the student in an exercise. kvsim cannot tell a dead end from a detour, so it reports both.
#[derive(Default)]
struct Attempt {
    /// The unmet goals at the start, or at the last report.
    known_goals: Vec<String>,
    /// True if the present line has run a command that does more than look.
    has_acted: bool,
    /// The number of such lines since the last report.
    silent_lines: usize,
}

/// A line that is meant for the lesson and not for its cluster.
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
    fn step(&self) -> Option<&Step> {
        self.chapters.get(self.chapter)?.steps.get(self.step)
    }

    fn has_next_chapter(&self) -> bool {
        self.chapter + 1 < self.chapters.len()
    }

    /// Returns `question`, `exercise` or `end`.
    pub fn waits_for(&self) -> &'static str {
        match self.step() {
            Some(Step::Question(_)) => "question",
            Some(Step::Exercise(_)) => "exercise",
            _ => "end",
        }
    }

    fn help(&self) -> &'static str {
        if self.is_demo {
            return "";
        }
        match self.step() {
            Some(Step::Question(_)) => "[type a letter; or next, leave]",
            Some(_) => "[type commands; or hint, again, solution, next, leave]",
            None if self.has_next_chapter() => "[end of the lesson: try more commands; or next, again, leave]",
            None => "[end of the last lesson: try more commands; or again, leave]",
        }
    }
}

impl Session {
    /// Runs `lesson N` or `lesson FILE`.
    pub(super) fn start_lesson(&mut self, name: &str) -> Result<(), CommandError> {
        let (chapters, first) = lessons::find_lesson(name, self.trusts_scripts)?;
        self.open_lesson(chapters.into(), first.unwrap_or(0), LESSON_SEED)
    }

    /// Plays a chapter up to its first question or exercise.
    pub fn open_lesson(&mut self, chapters: Rc<[Chapter]>, chapter: usize, seed: u64) -> Result<(), CommandError> {
        self.open_chapter(chapters, chapter, seed, false)
    }

    /// Shows the chapter `only`, counted from 1. Without it, starts at the first and asks `next` after each.
    pub fn play_demo(
        &mut self,
        chapters: &Rc<[Chapter]>,
        only: Option<usize>,
        seed: u64,
        mut next: impl FnMut() -> NextChapter,
    ) -> Result<(), CommandError> {
        let mut number = only.unwrap_or(1);
        loop {
            self.open_chapter(Rc::clone(chapters), number - 1, seed, true)?;
            if only.is_some() || number == chapters.len() {
                return Ok(());
            }

            number = loop {
                match next() {
                    NextChapter::Forward => break number + 1,
                    NextChapter::Back => break (number - 1).max(1),
                    NextChapter::Chapter(chosen) if (1..=chapters.len()).contains(&chosen) => break chosen,
                    NextChapter::End => return Ok(()),
                    NextChapter::List | NextChapter::Chapter(_) => {
                        for line in lessons::titles(chapters) {
                            self.print(&line)?;
                        }
                    }
                }
            };
        }
    }

    fn open_chapter(
        &mut self,
        chapters: Rc<[Chapter]>,
        chapter: usize,
        seed: u64,
        is_demo: bool,
    ) -> Result<(), CommandError> {
        let title = chapters[chapter].title.clone();
        let kind = if is_demo { "" } else { "Lesson " };
        self.print(&format!("--- {kind}{} of {}: {title} ---", chapter + 1, chapters.len()))?;

        let first = lessons::first_on_cluster(&chapters, chapter);
        let continues = first < chapter;
        let is_before = |open: &OpenLesson| Rc::ptr_eq(&open.chapters, &chapters) && open.chapter + 1 == chapter;
        if continues && self.lesson.as_ref().is_some_and(is_before) {
            // The chapter was written for the cluster as the previous one left it, without the user's later commands.
            self.return_to_checkpoint()?;
        } else {
            self.open_cluster(Rc::clone(&chapters), first, seed, is_demo)?;
            self.last_key = None;
            // The chapter needs the state that the earlier chapters on its cluster leave behind.
            for step in chapters[first..chapter].iter().flat_map(|earlier| &earlier.steps) {
                for line in step.commands() {
                    self.run_line(line, true)?;
                }
            }
        }

        if continues
            && let Some(lesson) = &mut self.lesson
            && let Some(simulated) = self.subject.simulated()
        {
            lesson.chapter = chapter;
            lesson.step = 0;
            // The title of the recording is that of the cluster's first chapter.
            simulated.cluster.narrate(|| RecordedEvent::Chapter { text: title });
        }
        self.play(0)
    }

    /// Puts the session on the new cluster of a chapter.
    fn open_cluster(&mut self, chapters: Rc<[Chapter]>, chapter: usize, seed: u64, is_demo: bool) -> Result<(), Error> {
        let (mut simulated, _) = SimSession::open(chapters[chapter].config(seed), Backing::Memory)?;
        simulated.set_interrupt(&self.interrupt);
        simulated.title.clone_from(&chapters[chapter].title);

        // An open lesson is left first, or its cluster would be kept as the session's own.
        self.leave_lesson();
        if let Subject::Simulated(own_cluster) = &mut self.subject {
            let baseline = Baseline::of(&simulated.cluster);
            let own_cluster = mem::replace(own_cluster, simulated);
            let attempt = Attempt::default();
            self.lesson =
                Some(OpenLesson { chapters, chapter, step: 0, seed, is_demo, baseline, attempt, own_cluster });
        }
        Ok(())
    }

    pub(super) fn leave_lesson(&mut self) {
        if let Some(OpenLesson { mut own_cluster, .. }) = self.lesson.take() {
            // The session may have got another flag while this cluster was set aside.
            own_cluster.set_interrupt(&self.interrupt);
            self.subject = Subject::Simulated(own_cluster);
        }
    }

    /// Skips `forward` steps, and plays on until a step waits for the user.
    fn play(&mut self, mut forward: usize) -> Result<(), CommandError> {
        while let (Some(lesson), Some(simulated)) = (&mut self.lesson, self.subject.simulated()) {
            lesson.step += forward;
            forward = 1;
            let Some(step) = lesson.step().cloned() else { break };
            let is_demo = lesson.is_demo;

            // The counters in a goal count from the start of the exercise.
            if let Step::Exercise(_) = step {
                lesson.baseline = Baseline::of(&simulated.cluster);
            }
            match &step {
                Step::Type(line, is_quiet) => self.type_line(line, *is_quiet)?,
                step => self.show(step)?,
            }

            match step {
                Step::Question(_) | Step::Exercise(_) if is_demo => {
                    self.say("[kvsim lesson FILE waits for your answer here]")?;
                }
                Step::Exercise(_) if self.unmet_goals().is_empty() => {
                    self.show(&Step::Conclude("Solved: its goals were already met.".to_owned()))?;
                }
                Step::Question(_) | Step::Exercise(_) => break,
                _ => {}
            }
        }

        // The user must not undo the lesson's own commands: the following steps depend on them.
        if let Some(simulated) = self.subject.simulated() {
            simulated.set_checkpoint();
        }
        self.reset_attempt();
        self.print(self.lesson.as_ref().map_or("", OpenLesson::help))
    }

    fn type_line(&mut self, line: &str, is_quiet: bool) -> Result<(), CommandError> {
        self.print(&format!("kvsim> {line}"))?;
        self.run_line(line, is_quiet)
    }

    fn run_line(&mut self, line: &str, is_quiet: bool) -> Result<(), CommandError> {
        let Some(lesson) = &self.lesson else { return Ok(()) };
        let access = lesson.chapters[lesson.chapter].access.clone();
        let is_demo = lesson.is_demo;
        let context = LineContext { origin: LineOrigin::Lesson, access: Some(&access), is_quiet, ..Default::default() };

        // A saved script marks these lines, so that they do not count as the student's answer.
        if let Some(simulated) = self.subject.simulated() {
            simulated.script.is_lesson_typing = true;
        }
        let flow = self.run(line.as_bytes(), context);
        if let Some(simulated) = self.subject.simulated() {
            simulated.script.is_lesson_typing = false;
        }

        if flow? == Flow::Interrupted {
            self.leave_lesson();
            if is_demo {
                return Err(lessons::stopped("demo"));
            }
            let holds = ": you are back at your own cluster".into();
            return Err(CommandError::Stopped { command: "lesson", holds });
        }
        Ok(())
    }

    /// Returns the meaning of a line for the open lesson. A choice is given by its letter or its text.
    pub(super) fn lesson_input(&self, text: &str) -> Option<LessonInput> {
        let step = self.lesson.as_ref()?.step();
        Some(match text.to_ascii_lowercase().as_bytes() {
            [letter @ b'a'..=b'z'] | [letter @ b'a'..=b'z', b')'] => LessonInput::Choice(usize::from(letter - b'a')),
            b"hint" => LessonInput::Hint,
            b"solution" => LessonInput::Solution,
            b"again" => LessonInput::Again,
            b"next" => LessonInput::Next,
            b"leave" => LessonInput::Leave,
            _ => {
                let Step::Question(QuizQuestion { choices, .. }) = step? else { return None };
                let text_only = text.trim_end_matches('.');
                let choice =
                    choices.iter().position(|choice| choice.trim_end_matches('.').eq_ignore_ascii_case(text_only));
                match choice {
                    Some(at) => LessonInput::Choice(at),
                    // Another number could mean a choice's position, so it only brings the request for a letter.
                    None if text.parse::<u64>().is_ok() => LessonInput::Choice(usize::MAX),
                    None => return None,
                }
            }
        })
    }

    pub(super) fn on_lesson_input(&mut self, input: LessonInput) -> Result<(), CommandError> {
        use LessonInput::{Again, Choice, Hint, Leave, Next, Solution};
        let Some(lesson) = &self.lesson else { return Ok(()) };
        let chapters = Rc::clone(&lesson.chapters);
        let chapter = lesson.chapter;
        let seed = lesson.seed;

        match (input, chapters[chapter].steps.get(lesson.step)) {
            (Choice(at), Some(Step::Question(question))) if at < question.choices.len() => {
                self.reveal(question, Some(at))
            }
            (Next | Solution, Some(Step::Question(question))) => self.reveal(question, None),
            (Hint, Some(Step::Exercise(Exercise { hint, .. }))) => {
                let missing = self.unmet_goals().join(", and ");
                self.reset_attempt();
                self.say(format!("{hint} To solve it, {missing}. To start over, type again.").trim_start())
            }
            (Hint, Some(Step::Question(_))) => {
                self.say("A question has no hint. Type a letter, or next for the answer.")
            }
            (Again, Some(Step::Exercise(_))) => {
                self.return_to_checkpoint()?;
                self.reset_attempt();
                self.say("The cluster is as it was when the exercise began.")
            }
            (Solution, Some(Step::Exercise(exercise))) if exercise.solution.is_empty() => {
                self.say("This exercise has no solution text.")
            }
            (Solution, Some(Step::Exercise(exercise))) => {
                // The solution was written for the cluster as it was when the exercise began.
                self.return_to_checkpoint()?;
                self.play_solution(&exercise.solution)?;
                self.check_exercise()
            }
            (Next, Some(_)) => self.play(1),
            (Next, None) if lesson.has_next_chapter() => self.open_lesson(chapters, chapter + 1, seed),
            (Again, _) => self.open_lesson(chapters, chapter, seed),
            (Next | Leave, _) => {
                self.leave_lesson();
                self.print("You are back at your own cluster.")
            }
            _ => self.say(lesson.help()),
        }
    }

    /// Lists the commands of the open lesson, below the answer to `help`.
    pub(super) fn add_lesson_help(&mut self) -> Result<(), CommandError> {
        if self.lesson.is_some() { self.say(LESSON_COMMANDS) } else { Ok(()) }
    }

    /// Types the lesson's own solution, and warns if that does not solve the exercise.
    fn play_solution(&mut self, solution: &[String]) -> Result<(), CommandError> {
        for line in solution {
            self.type_line(line, lessons::hides_answers(line))?;
        }

        let missing = self.unmet_goals().join(", ");
        if !missing.is_empty() {
            self.say(&format!("{MISSES_GOAL}: {missing}"))?;
        }
        Ok(())
    }

    /// Judges a choice, or shows the right answer, and goes on.
    fn reveal(&mut self, question: &QuizQuestion, choice: Option<usize>) -> Result<(), CommandError> {
        // The following steps were written for the cluster as it was.
        if self.return_to_checkpoint()? {
            self.say("Your commands are undone, so that the lesson can continue.")?;
        }
        self.show(&lessons::verdict(question, choice))?;
        self.play(1)
    }

    fn return_to_checkpoint(&mut self) -> Result<bool, CommandError> {
        self.subject.simulated().map_or(Ok(false), SimSession::return_to_checkpoint)
    }

    fn exercise(&self) -> Option<&Exercise> {
        if let Step::Exercise(exercise) = self.lesson.as_ref()?.step()? { Some(exercise) } else { None }
    }

    fn unmet_goals(&self) -> Vec<String> {
        let (Some(lesson), Subject::Simulated(simulated)) = (&self.lesson, &self.subject) else { return Vec::new() };
        let Some(exercise) = self.exercise() else { return Vec::new() };
        exercise.goals.iter().filter_map(|goal| goal.unmet(&simulated.cluster, &lesson.baseline)).collect()
    }

    /// Refuses a command that the exercise does not allow. Looking, waiting and going back are always allowed.
    pub(super) fn check_exercise_allows(
        &self,
        ParsedCommand { spec, command, effect, .. }: &ParsedCommand,
        text: &str,
    ) -> Result<(), UsageError> {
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

        let instead = format!("use only {}, or type again to start over", exercise.allowed_commands());
        let has_other_form = exercise.allowed.iter().any(|allowed| allowed.name == name);
        let place = if has_other_form { "this form in this exercise" } else { "this exercise" };
        Err(UsageError::NotHere { command: name, place, instead })
    }

    /// Returns true if an open exercise refuses the command `name` in every form.
    pub(super) fn exercise_refuses(&self, name: &str) -> bool {
        // An alias such as `set` is more often a word of a sentence.
        let spec = grammar::find(name).filter(|spec| spec.name == name);
        let (Some(exercise), Some(spec)) = (self.exercise(), spec) else { return false };
        let is_listed = exercise.allowed.is_empty() || exercise.allowed.iter().any(|allowed| allowed.name == spec.name);
        !is_listed && matches!(spec.effect, Effect::Reads | Effect::Writes)
    }

    /// Names the way out if the hint of an error has advised a command that the exercise refuses.
    pub(super) fn correct_hint(&mut self, error: &CommandError) -> io::Result<()> {
        let Some(hint) = self.exercise().and_then(|_| error.diagnostic().hint) else { return Ok(()) };
        // A hyphen does not end a word: a flag such as `--consistency` is not the command of that name.
        let Some(name) = hint.split([' ', ',', ';', ':']).find(|word| self.exercise_refuses(word)) else {
            return Ok(());
        };
        match self.say(&format!("This exercise does not allow {name}. To start over, type again.")) {
            Err(CommandError::Output(error)) => Err(error),
            _ => Ok(()),
        }
    }

    fn reset_attempt(&mut self) {
        let known_goals = self.unmet_goals();
        if let Some(lesson) = &mut self.lesson {
            lesson.attempt = Attempt { known_goals, ..Attempt::default() };
        }
    }

    /// Notes that the student runs a command with this effect.
    pub(super) fn note_attempt(&mut self, effect: Effect) {
        if let Some(lesson) = &mut self.lesson {
            lesson.attempt.has_acted |= effect != Effect::Looks;
        }
    }

    /// After a line of the student, names the unmet goals if their values have changed, or after several lines that
    /// have changed none.
    pub(super) fn report_attempt(&mut self) -> Result<(), CommandError> {
        if !self.lesson.as_mut().is_some_and(|lesson| mem::take(&mut lesson.attempt.has_acted)) {
            return Ok(());
        }
        let missing = self.unmet_goals();
        let Some(OpenLesson { attempt, .. }) = &mut self.lesson else { return Ok(()) };
        attempt.silent_lines += 1;
        if missing.is_empty() || (missing == attempt.known_goals && attempt.silent_lines <= MAX_SILENT_LINES) {
            return Ok(());
        }

        self.reset_attempt();
        self.say(&format!("Not solved yet: {}. Go on, or type hint, or again to start over.", missing.join(", and ")))
    }

    /// Goes on with the lesson if its exercise is solved.
    pub fn check_exercise(&mut self) -> Result<(), CommandError> {
        if self.exercise().is_none() || !self.unmet_goals().is_empty() {
            return Ok(());
        }

        // In the browser, time may be running. Its `advance` must be logged before the lesson's next command.
        if let Some(simulated) = self.subject.simulated() {
            simulated.stop_time();
        }
        self.show(&Step::Conclude("Solved.".to_owned()))?;
        self.play(1)
    }

    /// Skips questions and ends of chapters. Returns false if no exercise is left.
    pub fn skip_to_exercise(&mut self) -> Result<bool, CommandError> {
        let has_more = |lesson: &OpenLesson| lesson.step().is_some() || lesson.has_next_chapter();
        while self.exercise().is_none() && self.lesson.as_ref().is_some_and(has_more) {
            self.on_lesson_input(LessonInput::Next)?;
        }
        Ok(self.exercise().is_some())
    }

    /// Returns the verdict on the commands that were run as an answer to `chapters`.
    pub fn mark(&mut self, chapters: &[Chapter]) -> Result<Response, CommandError> {
        self.skip_to_exercise()?;

        // The answer has stopped at its first unsolved exercise, so all exercises before this step are solved.
        let (chapter, step) = self.lesson.as_ref().map_or((0, 0), |lesson| (lesson.chapter, lesson.step));
        let count = |steps: &[Step]| steps.iter().filter(|step| matches!(step, Step::Exercise(_))).count();
        let total = |chapters: &[Chapter]| chapters.iter().map(|chapter| count(&chapter.steps)).sum::<usize>();
        let solved = total(&chapters[..chapter]) + count(&chapters[chapter].steps[..step]);
        let unsolved = self.exercise().map(|exercise| exercise.text.clone());
        Ok(Response::Marked { solved, exercises: total(chapters), unsolved, missing: self.unmet_goals() })
    }

    /// Plays chapters to their ends without waiting, and returns them for `--save`. Warnings go to `notes`.
    pub fn export_chapters(
        &mut self,
        all: &Rc<[Chapter]>,
        seed: u64,
        notes: &mut Printer,
    ) -> Result<Option<SessionExport>, CommandError> {
        let mut exported: Option<SessionExport> = None;
        let mut missed = Vec::new();
        for chapter in 0..all.len() {
            self.open_lesson(Rc::clone(all), chapter, seed)?;
            while let Some(step) = self.lesson.as_ref().and_then(|lesson| all[chapter].steps.get(lesson.step)) {
                if let Step::Exercise(Exercise { solution, .. }) = step {
                    // The steps after an exercise take it as solved.
                    if solution.is_empty() {
                        break;
                    }
                    self.say("Pause here to think. A solution follows.")?;
                    self.play_solution(solution)?;
                    missed.extend(self.unmet_goals());
                }
                self.play(1)?;
            }

            // Chapters on one cluster make one recording.
            if all.get(chapter + 1).is_some_and(|next| next.continues) {
                continue;
            }
            let Some(simulated) = self.subject.simulated() else { continue };
            let mut export = simulated.export();
            if let Some(earlier) = exported {
                export.recordings.splice(..0, earlier.recordings);
                export.script = Err("each chapter has its own cluster, and a script has one");
            }
            exported = Some(export);
        }

        for goal in missed {
            notes.notice(&format!("{MISSES_GOAL}: {goal}"));
        }
        Ok(exported)
    }

    fn say(&mut self, text: &str) -> Result<(), CommandError> {
        self.show(&Step::Say(text.to_owned()))
    }

    /// Records and prints a step.
    fn show(&mut self, step: &Step) -> Result<(), CommandError> {
        if let Some(simulated) = self.subject.simulated() {
            simulated.record_step(step);
        }
        for paragraph in step.paragraphs() {
            self.print(&paragraph)?;
        }
        Ok(())
    }

    fn print(&mut self, paragraph: &str) -> Result<(), CommandError> {
        let lines = fold(paragraph, self.output.style().width.min(MAX_WIDTH), 0);
        Ok(self.output.answer("lesson", &Response::Demonstrated(lines))?)
    }
}

/// Runs the prompt's `demo [N]` with the session's seed. It prints its lines itself, as a lesson does.
pub(super) fn demo_command(
    chapter: Option<u64>,
    cluster: &Cluster,
    output: &mut Printer,
    interrupt: &CtrlC,
    mut editor: Option<&mut LineEditor>,
) -> Result<Response, CommandError> {
    let chapters = lessons::tour();
    let only = chapter.map(|chapter| usize::try_from(chapter).unwrap_or(usize::MAX));
    lessons::check_chapter(only, &chapters)?;

    // Each chapter brings a cluster, so the demo's session needs no nodes of its own.
    let (empty, _) = SimSession::open(ClusterConfig { nodes: 0, ..ClusterConfig::default() }, Backing::Memory)?;
    let mut session = Session::new(Subject::Simulated(empty), mem::replace(output, Printer::silent()));
    session.set_interrupt(interrupt.clone());
    let next = || next_chapter(editor.as_deref_mut());
    let played = session.play_demo(&chapters.into(), only, cluster.config().seed, next);
    // The printer goes back to the caller after an error too.
    *output = session.output;
    played.map(|()| Response::Demonstrated(Vec::new()))
}

const LESSON_COMMANDS: &str = "In a lesson, a letter answers a question, and hint and solution help with an exercise. \
    Also: again starts over, next skips ahead, and leave returns to your own cluster.";
/// The lines that may change the cluster in a row before an exercise says what is missing. A solution has a few steps.
const MAX_SILENT_LINES: usize = 2;
const MISSES_GOAL: &str = "warning: the lesson's own solution misses its goal";
