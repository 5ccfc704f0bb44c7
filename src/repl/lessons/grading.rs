//! Grades a file of `kvsim lesson --answer`.
//!
//! [Homework](super::homework) is replayed as the student's session ran it, and judged by the goals
//! of the teacher's lesson. The teacher's solutions play no part, because the student may never
//! have had them. The commands of a script without markers apply to each exercise in turn, so there
//! the first unsolved exercise takes all that are left.
//!
//! Each exercise has the student's budget of events. But a few lines can replay the past again and
//! again, so grading has a limit of its own, at which it gives up on the rest of that cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use kvsim_core::types::ErrorCode;
use kvsim_sim::api::recording::QuizQuestion;

use super::answers::{Answer, Answers, Line, Passed};
use super::chapters::{self, Chapter, ChapterStep, letter, parse_choice};
use super::homework::{Place, Task, tasks};
use super::player::{Course, Lesson};
use crate::command::numbers::counted;
use crate::command::response::{ExerciseResult, Grade, QuestionResult, RefusedMove};
use crate::command::{CommandError, UsageError, Work, escape};
use crate::repl::console::Console;
use crate::repl::lines::Script;
use crate::session::input::{Input, parse_line};

/// Grades the file at `path`. If that is impossible, the grade has the reason and no results.
///
/// # Errors
/// Ctrl-C has stopped it.
pub fn grade(
    chapters: &Rc<[Chapter]>,
    path: &Path,
    console: &mut Console,
) -> Result<Grade, CommandError> {
    let file = path.to_string_lossy().into_owned();
    let graded = read(chapters, path).and_then(|mut answers| {
        grade_answers(Course::new(Rc::clone(chapters)), &mut answers, console)
    });
    let error = match graded {
        Ok((grade, _)) => return Ok(Grade { file, ..grade }),
        Err(Failure::File(problem) | Failure::Command(CommandError::File { problem, .. })) => {
            problem
        }
        Err(Failure::Command(error @ CommandError::Stopped { .. })) => return Err(error),
        Err(Failure::Command(error)) => error.diagnostic().message,
    };
    let exercises = chapters.iter().map(Chapter::exercises).sum();
    Ok(Grade { file, exercises, error: Some(error), ..Grade::default() })
}

/// The reason why a file has no grade.
#[derive(Debug)]
pub(super) enum Failure {
    File(String),
    Command(CommandError),
}

impl From<CommandError> for Failure {
    fn from(error: CommandError) -> Failure {
        Failure::Command(error)
    }
}

pub(super) fn read(chapters: &[Chapter], path: &Path) -> Result<Answers, Failure> {
    let is_trusted = false;
    Answers::read(Script::open(path, is_trusted)?, chapters).map_err(Failure::File)
}

/// Returns the grade, and the first exercise at which grading has given up, if any.
pub(super) fn grade_answers(
    course: Course,
    answers: &mut Answers,
    console: &mut Console,
) -> Result<(Grade, Option<Place>), Failure> {
    // A mistake in the choices needs no replay to be found.
    let questions = judge_questions(answers, &course.chapters).map_err(Failure::File)?;

    let lesson = Course { is_graded: true, ..course }.open(0, console)?;
    let mut replay = Replay {
        lesson,
        console,
        missing: BTreeMap::new(),
        refused: Vec::new(),
        effort: Effort::default(),
        given_up: Vec::new(),
    };
    if answers.has_markers {
        replay.play_each(answers)?;
    } else if replay.skip_to_exercise()? {
        let played = replay.play_in_turn(&answers.unmarked);
        replay.give_up_if_over_budget(played)?;
    } else {
        let problem = "it has no markers, and the lesson has no exercise with an unmet goal";
        return Err(Failure::File(problem.to_owned()));
    }

    let results = replay.results(answers);
    let doubts = replay.doubts(answers);
    let grade = Grade {
        solved: results.iter().filter(|result| result.solved).count(),
        exercises: results.len(),
        missing: results.iter().flat_map(|result| result.missing.clone()).collect(),
        results,
        questions,
        refused: replay.refused,
        warnings: [answers.warnings.clone(), doubts].concat(),
        ..Grade::default()
    };
    Ok((grade, replay.given_up.first().copied()))
}

/// A lesson that plays a student's moves.
struct Replay<'a> {
    lesson: Lesson,
    console: &'a mut Console,
    /// The unmet goals of each exercise that has waited for moves: none if they solved it.
    missing: BTreeMap<Place, Vec<String>>,
    refused: Vec<RefusedMove>,
    effort: Effort,
    /// The exercises during or after which grading has reached its limit.
    given_up: Vec<Place>,
}

/// The work for the last exercise that has had a move.
#[derive(Default)]
struct Effort {
    place: Option<Place>,
    /// The events that the session had run before it.
    earlier_events: u64,
    moves: u64,
}

impl Replay<'_> {
    /// Plays each exercise with its own moves.
    fn play_each(&mut self, answers: &Answers) -> Result<(), CommandError> {
        loop {
            match self.skip_to_exercise() {
                Ok(false) => return Ok(()),
                found => {
                    let played = found.and_then(|_| self.play_exercise(answers));
                    self.give_up_if_over_budget(played)?;
                }
            }
        }
    }

    /// Plays the open exercise, and the lesson's steps after it.
    fn play_exercise(&mut self, answers: &Answers) -> Result<(), CommandError> {
        let no_answer = Answer::default();
        let place = self.lesson.place();
        let answer = answers.by_task.get(&place).unwrap_or(&no_answer);
        let is_solved = self.judge(answer)?;

        // The student's session went by the handout's goals, which may differ from these.
        let keeps_moves = answer.passed.map_or(is_solved, |passed| passed == Passed::Solved);
        if !keeps_moves {
            self.lesson.simulation.return_to_checkpoint()?;
            for (line, input) in statements(&answer.played) {
                self.run(line, input)?;
            }
        }

        // If the student stopped here, a later goal that holds by itself was never seen.
        let last = self.last_on_cluster(place);
        if !is_solved && answer.passed.is_none() && !answers.go_on(place, last) {
            self.lesson.skip_to_end_of(last);
            return Ok(());
        }
        self.lesson.play_from(place.1 + 1, self.console)
    }

    /// Leaves the cluster if `played` has reached the limit of grading.
    fn give_up_if_over_budget(
        &mut self,
        played: Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let last = self.last_on_cluster(self.lesson.place());
        match played {
            // Without a move on this cluster, the lesson itself is too long for any file.
            Err(CommandError::Usage(UsageError::OverBudget { .. }))
                if let Some(place) = self.effort.place
                    && self.last_on_cluster(place) == last =>
            {
                if !self.missing.contains_key(&place) && !self.lesson.homework.has_solved(place) {
                    self.missing.insert(place, vec!["an answer that can be replayed".to_owned()]);
                }
                self.given_up.push(place);
                self.lesson.skip_to_end_of(last);
                Ok(())
            }
            played => played,
        }
    }

    /// Counts a move. Fails if those of the open exercise have reached the limit of grading.
    fn count_move(&mut self) -> Result<(), CommandError> {
        let place = Some(self.lesson.place());
        let events = self.lesson.simulation.events_in_all();
        if self.effort.place != place {
            self.effort = Effort { place, earlier_events: events, moves: 0 };
        }
        self.effort.moves += 1;

        let limit = self.lesson.course.grading_budget();
        if events - self.effort.earlier_events > limit || self.effort.moves > MAX_MOVES {
            return Err(UsageError::OverBudget { events: limit }.into());
        }
        Ok(())
    }

    /// Plays the moves of the open exercise. Returns true if they meet its goals at some point.
    fn judge(&mut self, answer: &Answer) -> Result<bool, CommandError> {
        let mut missing = self.lesson.missing_goals()?;
        for (line, input) in statements(&answer.lines) {
            // Moves that are left over count for the next exercise only if the session made them.
            if missing.is_empty() && answer.passed != Some(Passed::Solved) {
                break;
            }
            self.run(line, input)?;
            if !missing.is_empty() {
                missing = self.lesson.missing_goals()?;
            }
        }
        let is_solved = missing.is_empty();
        self.missing.insert(self.lesson.place(), missing);
        Ok(is_solved)
    }

    /// Plays a script without markers.
    fn play_in_turn(&mut self, lines: &[Line]) -> Result<(), CommandError> {
        for (line, input) in statements(lines) {
            self.run(line, input)?;
            self.lesson.check_exercise(self.console)?;
            if !self.skip_to_exercise()? {
                return Ok(());
            }
        }
        self.missing.insert(self.lesson.place(), self.lesson.missing_goals()?);
        Ok(())
    }

    fn run(&mut self, line: u64, input: Input) -> Result<(), CommandError> {
        let command = escape::abbreviated(input.typed.text.as_bytes());
        self.count_move()?;
        let error = self.lesson.run_saved(input, self.console)?;
        if self.console.interrupt.is_set() {
            return Err(CommandError::stopped_unchanged(Work::Grading));
        }
        if let Some(error) = error
            && error.code() == Some(ErrorCode::Usage)
            && self.refused.len() < MAX_REFUSED
        {
            let diagnostic = error.diagnostic();
            let (reason, hint) = (diagnostic.message, diagnostic.hint);
            self.refused.push(RefusedMove { line, command, reason, hint });
        }
        Ok(())
    }

    /// Skips ahead to an exercise, across chapters if necessary. Returns false if none is left.
    fn skip_to_exercise(&mut self) -> Result<bool, CommandError> {
        let lesson = &mut self.lesson;
        while lesson.exercise().is_none() && (lesson.step().is_some() || lesson.has_next_chapter())
        {
            lesson.try_word("next", self.console)?;
        }
        Ok(lesson.exercise().is_some())
    }

    fn results(&self, answers: &Answers) -> Vec<ExerciseResult> {
        let mut results = Vec::new();
        for Task { place, step, .. } in tasks(&self.lesson.course.chapters) {
            let ChapterStep::Exercise(exercise) = step else { continue };
            let missing = self.missing.get(&place);
            let answer = answers.by_task.get(&place);
            // Goals that hold without a move count only if the student has got to see them.
            let was_seen = !answers.tell_outcomes() || answer.is_some_and(|it| !it.is_empty());
            let solved = match missing {
                Some(missing) => missing.is_empty(),
                None => was_seen && self.lesson.homework.has_solved(place),
            };
            results.push(ExerciseResult {
                task: exercise.text.clone(),
                solved,
                reached: solved || missing.is_some(),
                missing: missing.cloned().unwrap_or_default(),
                skipped: answer.is_some_and(|it| it.passed == Some(Passed::Skipped)),
                solution_played: answer.is_some_and(|it| !it.played.is_empty()),
            });
        }
        results
    }

    /// Returns a warning for each unsolved exercise at which the student may have seen another run.
    fn doubts(&self, answers: &Answers) -> Vec<String> {
        let mut doubts = Vec::new();
        for Task { marker, place, .. } in tasks(&self.lesson.course.chapters) {
            if self.given_up.contains(&place) {
                let events = counted(self.lesson.course.grading_budget(), "event");
                let moves = counted(MAX_MOVES, "line");
                doubts.push(format!(
                    "grading gave up on the cluster of {marker}, at the limit of {events} or \
                     {moves}"
                ));
                continue;
            }
            if self.missing.get(&place).is_none_or(Vec::is_empty) {
                continue;
            }
            match answers.by_task.get(&place).and_then(|answer| answer.passed) {
                Some(Passed::Solved) => {
                    doubts.push(format!("{marker} is marked as solved, but misses these goals"));
                }
                None if answers.go_on(place, self.last_on_cluster(place)) => doubts.push(format!(
                    "the file does not say how {marker} ended, so no solution was played for it"
                )),
                _ => {}
            }
        }
        doubts
    }

    fn last_on_cluster(&self, (chapter, _): Place) -> usize {
        chapters::last_on_cluster(&self.lesson.course.chapters, chapter)
    }
}

/// Returns each statement with the number of its line.
fn statements(lines: &[Line]) -> impl Iterator<Item = (u64, Input)> {
    lines.iter().flat_map(|line| parse_line(&line.bytes).map(|input| (line.number, input)))
}

/// Returns the result of each question. A script without markers has none.
fn judge_questions(
    answers: &mut Answers,
    chapters: &[Chapter],
) -> Result<Vec<QuestionResult>, String> {
    let mut results = Vec::new();
    if !answers.has_markers {
        return Ok(results);
    }
    for Task { place, step, .. } in tasks(chapters) {
        let ChapterStep::Question(question) = step else { continue };
        let lines = answers.by_task.get(&place).map_or(&[][..], |answer| &answer.lines);
        let choice = choice_in(lines, question)?;
        if let Some(choice) = choice {
            answers.warnings.extend(contradiction(&lines[0], choice, question));
        }
        results.push(QuestionResult {
            question: question.text.clone(),
            choice: choice.map(letter),
            right: question.correct.map(|correct| choice == Some(correct)),
        });
    }
    Ok(results)
}

/// Returns the choice that the `lines` under a question's marker make, if they make one.
fn choice_in(lines: &[Line], question: &QuizQuestion) -> Result<Option<usize>, String> {
    let mut statements = statements(lines);
    let Some((line, input)) = statements.next() else { return Ok(None) };
    if let Some((line, _)) = statements.next() {
        return Err(format!("line {line}: a question takes only one answer"));
    }
    match parse_choice(&input.typed.text, Some(question)) {
        Some(choice) if choice < question.choices.len() => Ok(Some(choice)),
        _ => {
            let last = letter(question.choices.len() - 1);
            Err(format!("line {line}: the answer must be a letter from a to {last}"))
        }
    }
}

/// Returns a warning unless the comment after the letter of `choice` begins with its text. Either
/// the student has edited the letter, or the teacher has changed the choices.
fn contradiction(line: &Line, choice: usize, question: &QuizQuestion) -> Option<String> {
    let (_, comment) = str::from_utf8(&line.bytes).ok()?.split_once('#')?;
    let comment = comment.trim();
    let is_meant = |text: &String| text.eq_ignore_ascii_case(comment);
    let begins_alike = comment.to_lowercase().starts_with(&question.choices[choice].to_lowercase());
    let text = match question.choices.iter().position(is_meant) {
        _ if is_meant(&question.choices[choice]) => return None,
        Some(other) => format!("that of choice {}", letter(other)),
        None if begins_alike => return None,
        None => format!("'{}'", escape::abbreviated(comment.as_bytes())),
    };
    Some(format!("line {}: graded as {}, but its text is {text}", line.number, letter(choice)))
}

/// The goals are checked after each line, also after one that is refused or undone.
const MAX_MOVES: u64 = 10_000;
/// A grade names only the first refused moves. A file of prose would have one in each line.
const MAX_REFUSED: usize = 20;
