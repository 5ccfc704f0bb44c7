//! Reads an [answer file](super::answer_file) back, so that a student can go on from it.
//!
//! The file is graded by the handout's goals first. So the screen never says more than the grade
//! will, whatever an editor has done to the file.

use std::path::Path;
use std::rc::Rc;

use super::answer_file::{AnswerFile, MOVE_IT, not_started};
use super::answers::{Answer, Line, Passed};
use super::chapters::{self, Chapter, ChapterStep, parse_choice};
use super::grading::{self, Failure};
use super::homework::{Attempt, Homework, Outcome, Place, Task, tasks};
use super::player::{Course, Lesson};
use crate::command::CommandError;
use crate::repl::console::Console;

/// Opens a handout whose answers go to the file at `path`, and goes on from those that it has.
///
/// # Errors
/// The file is in use, or is no homework for this handout, or rewriting it would drop or change an
/// answer.
pub fn open_handout(
    chapters: Rc<[Chapter]>,
    path: &Path,
    records: bool,
    console: &mut Console,
) -> Result<Lesson, CommandError> {
    let course = Course::new(chapters);
    let file = AnswerFile::open(path)?;
    let work =
        if file.is_empty() { Ok(SavedWork::default()) } else { read(&course, path, console) };
    let SavedWork { homework, place } = work.map_err(|failure| match failure {
        Failure::File(problem) | Failure::Command(CommandError::File { problem, .. }) => {
            not_started(path, &format!("it is no homework for this handout ({problem})"), MOVE_IT)
        }
        Failure::Command(error) => error,
    })?;
    Lesson::with_answers(Course { records, ..course }, file, homework, place, console)
}

/// What the file has.
#[derive(Default)]
struct SavedWork {
    homework: Homework,
    /// The place at which the student goes on, unless no task has an answer.
    place: Option<Place>,
}

fn read(course: &Course, path: &Path, console: &mut Console) -> Result<SavedWork, Failure> {
    let chapters = &course.chapters;
    let mut answers = grading::read(chapters, path)?;
    if !answers.names_a_task {
        return Err(Failure::File("it names none of its tasks".to_owned()));
    }
    let (grade, given_up) =
        console.muted(|console| grading::grade_answers(course.clone(), &mut answers, console))?;
    if let Some(warning) = answers.warnings.first() {
        return Err(Failure::File(warning.clone()));
    }

    let mut work = SavedWork::default();
    work.homework.keep_comments(None, &answers.comments);
    let (mut questions, mut exercises) = (grade.questions.iter(), grade.results.iter());
    for Task { place, step, .. } in tasks(chapters) {
        let (letter, is_solved) = match step {
            ChapterStep::Question(_) => (questions.next().and_then(|it| it.choice), false),
            _ => (None, exercises.next().is_some_and(|it| it.solved)),
        };
        let Some(answer) = answers.by_task.get(&place) else { continue };
        work.homework.keep_comments(Some(place), &answer.comments);
        if answer.is_empty() {
            continue;
        }

        // An exercise that the try has not passed holds the student back by itself.
        work.place = Some((place.0, place.1 + 1));
        match letter.and_then(|letter| parse_choice(&letter.to_string(), None)) {
            Some(choice) => work.homework.choose(place, choice),
            None if matches!(step, ChapterStep::Question(_)) => {}
            None => {
                let mut attempt = attempt(answer, is_solved);
                attempt.is_confirmed &= given_up != Some(place) || is_solved;
                let first = chapters::first_on_cluster(chapters, place.0);
                work.homework.attempt(first, place, attempt);
            }
        }
    }
    work.place = given_up.or(work.place);
    Ok(work)
}

fn attempt(answer: &Answer, is_solved: bool) -> Attempt {
    let texts = |lines: &[Line]| lines.iter().map(Line::text).collect();
    let outcome = match answer.passed {
        Some(Passed::Skipped) => Outcome::Skipped { played: texts(&answer.played) },
        None if !is_solved => Outcome::Open,
        Some(Passed::Solved) | None => Outcome::Solved,
    };
    let is_confirmed = is_solved || outcome != Outcome::Solved;
    Attempt { moves: texts(&answer.lines), outcome, is_confirmed }
}
