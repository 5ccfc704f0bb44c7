//! The demo and the lessons: chapters that run real commands on a cluster, with short explanations
//! in between.
//!
//! Each line after `kvsim> ` runs as it would at the prompt, on an in-memory cluster, and its
//! actual response is shown. The same seed gives the same output on every machine. The demo's
//! narration must hold for every seed, so it leaves the numbers to the responses.
//!
//! Tests: `lessons/tests.rs` tries to solve each exercise in every way, and `lessons/tests/` has
//! handouts and the budget. In `tests/integration/cli`, see `demo.rs`, `lessons.rs` and
//! `homework.rs`.

mod answer_file;
mod answers;
mod chapters;
mod exercise;
mod goal;
mod grading;
mod homework;
mod player;
mod resume;
mod screen;
mod shelf;
mod solved;
mod staging;
#[cfg(test)]
mod tests;
mod unattended;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::LazyLock;

pub use self::chapters::{Chapter, ChapterStep, lessons, read};
pub(crate) use self::chapters::{first_on_cluster, handout, is_lesson, read_part, tour};
pub use self::exercise::Exercise;
pub(crate) use self::goal::ExerciseGoal;
pub use self::goal::GoalStatus;
pub(super) use self::grading::grade;
pub(super) use self::player::{Ending, Lesson, SeenSteps};
pub(super) use self::resume::open_handout;
pub(super) use self::shelf::Shelf;
pub(crate) use self::solved::SolvedLessons;
pub(crate) use self::staging::Staging;
pub(super) use self::unattended::{export, play_demo};
use kvsim_sim::api::Error;

use super::console::Console;
use super::lines::unreadable;
use crate::command::paths::file_name;
use crate::command::units::check_range;
use crate::command::wrap::widest;
use crate::command::{CommandError, FileAccess, Response, files};

/// Loads the chapters for `lesson N` or `lesson FILE`. A built-in lesson has one.
pub(crate) fn find_lesson(name: &str, is_trusted: bool) -> Result<Vec<Chapter>, CommandError> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_digit()) {
        return read_chapters(Path::new(name), is_trusted);
    }
    // Digits fail to parse only if the number is too large, and the range check reports that.
    built_in(name.parse().unwrap_or(usize::MAX))
}

/// Returns the only chapter of the built-in lesson with this number.
pub(crate) fn built_in(number: usize) -> Result<Vec<Chapter>, CommandError> {
    check_range("the number of a lesson", number, *LESSON_COUNT)?;
    Ok(vec![lessons().swap_remove(number - 1)])
}

/// Returns the first built-in lesson that is not `solved`.
pub(crate) fn first_unsolved(solved: &BTreeSet<usize>) -> Option<usize> {
    (1..=*LESSON_COUNT).find(|number| !solved.contains(number))
}

/// Reads the chapters of a file. Unless it `is_trusted`, its commands are
/// [confined](FileAccess::Confined) to the files that a script may use.
pub(crate) fn read_chapters(path: &Path, is_trusted: bool) -> Result<Vec<Chapter>, CommandError> {
    let name = file_name(path);
    let text = files::read_text(path).map_err(|error| unreadable(&name, &error, 0))?;
    let remedy = "`kvsim guide demo` and `kvsim guide lessons` describe the format";
    let access = FileAccess::for_script(Some(path), is_trusted);
    let mut chapters = read(&text, &name, &access)
        .map_err(|problem| CommandError::file(&name, &problem, "nothing was shown", remedy))?;
    for chapter in &mut chapters {
        chapter.path = Some(path.to_owned());
    }
    Ok(chapters)
}

/// Lists the built-in lessons by group, and marks those whose numbers are in `solved`. The last
/// line suggests the next one, which the user starts with `command`.
pub(crate) fn list_lessons(solved: &BTreeSet<usize>, command: &str) -> Response {
    let lessons = lessons();
    let width = widest(lessons.iter().map(|lesson| &lesson.group));
    let mut lines = Vec::new();
    let mut last_group = "";
    for (number, Chapter { title, group, .. }) in (1..).zip(&lessons) {
        let heading = if group == last_group { "" } else { group };
        let mark = checkbox(solved.contains(&number));
        lines.push(format!("{heading:width$}  {mark} {number:>2}  {title}"));
        last_group = group;
    }

    lines.push(match first_unsolved(solved) {
        Some(1) => format!("Start with `{command} 1`."),
        Some(number) => format!("Continue with `{command} {number}`."),
        None => "You have solved every lesson.".to_owned(),
    });
    Response::Demonstrated(lines)
}

/// Prints the end of the course: what is solved, what is left, and what to try next.
pub(super) fn print_ending(solved: &BTreeSet<usize>, console: &mut Console) -> io::Result<()> {
    let count = *LESSON_COUNT;
    let unsolved = (1..=count).filter(|number| !solved.contains(number));
    let left: Vec<String> = unsolved.map(|number| number.to_string()).collect();

    let solved = count - left.len();
    screen::print("--- The end of the course ---", console)?;
    screen::print(&format!("You have solved {solved} of {count} lessons."), console)?;
    if let Some(first) = left.first() {
        let numbers = left.join(", ");
        screen::print(&format!("Unsolved: {numbers}. Continue with `lesson {first}`."), console)?;
    }
    screen::print(AFTER_COURSE, console)
}

fn checkbox(is_checked: bool) -> &'static str {
    if is_checked { "[x]" } else { "[ ]" }
}

/// Checks that the selected chapter number, if any, is in range.
pub(crate) fn check_chapter(only: Option<usize>, chapters: &[Chapter]) -> Result<(), Error> {
    check_range("the number of a chapter", only.unwrap_or(1), chapters.len())
}

/// Returns the numbered chapter titles, one per line.
pub(crate) fn titles(chapters: &[Chapter]) -> impl Iterator<Item = String> {
    (1..).zip(chapters).map(|(number, chapter)| format!("{number:>3}  {}", chapter.title))
}

static LESSON_COUNT: LazyLock<usize> = LazyLock::new(|| lessons().len());
const AFTER_COURSE: &str = "Next, try to break a cluster of your own (`kvsim guide faults`), \
                            measure one (`kvsim guide experiments`), or write a lesson \
                            (`kvsim guide lessons`).";
/// The maximum width of a chapter's output, in columns.
pub(crate) const MAX_WIDTH: usize = 80;
/// The default lesson seed. It is independent of the session's seed, so that every student gets the
/// same exercise.
pub(crate) const LESSON_SEED: u64 = 1;
