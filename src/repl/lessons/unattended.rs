//! Runs chapters without a student: as the demo, or for a saved page.

use super::chapters::Chapter;
use super::player::{Course, Lesson, MISSES_GOAL};
use super::screen::print;
use super::{check_chapter, titles};
use crate::command::CommandError;
use crate::repl::console::Console;
use crate::repl::editor::{LineEditor, NextChapter, next_chapter};
use crate::session::progress::NoProgress;
use crate::session::save::SessionExport;

/// Runs the demo, or just chapter `only`, counted from 1. With an `editor`, prompts between
/// chapters.
pub fn play_demo(
    chapters: Vec<Chapter>,
    only: Option<usize>,
    seed: u64,
    mut editor: Option<&mut LineEditor>,
    console: &mut Console,
) -> Result<(), CommandError> {
    check_chapter(only, &chapters)?;
    let count = chapters.len();
    let course = Course { seed, is_demo: true, ..Course::new(chapters) };
    let mut demo = course.open(only.unwrap_or(1) - 1, console)?;

    while only.is_none() && demo.has_next_chapter() {
        match next_chapter(editor.as_deref_mut()) {
            NextChapter::Forward => demo.go_to_chapter(demo.chapter + 1, console)?,
            NextChapter::Back => demo.go_to_chapter(demo.chapter.saturating_sub(1), console)?,
            NextChapter::Chapter(number) if (1..=count).contains(&number) => {
                demo.go_to_chapter(number - 1, console)?
            }
            NextChapter::End => break,
            // An unknown chapter number also gets the list.
            NextChapter::List | NextChapter::Chapter(_) => {
                for title in titles(&demo.course.chapters) {
                    print(&title, console)?;
                }
            }
        }
    }
    Ok(())
}

/// Runs all chapters with their solutions, and exports them for `--save`. Also returns a warning
/// per unmet goal.
pub fn export(
    chapters: Vec<Chapter>,
    seed: u64,
    console: &mut Console,
) -> Result<(SessionExport, Vec<String>), CommandError> {
    let course = Course { seed, records: true, ..Course::new(chapters) };
    let mut lesson = course.open(0, console)?;
    let mut earlier_recordings = Vec::new();
    let mut warnings = Vec::new();
    loop {
        warnings.extend(solve_chapter(&mut lesson, console)?);

        let Some(next) = lesson.course.chapters.get(lesson.chapter + 1) else { break };
        // A recording covers all chapters on one cluster. Save it before the cluster is replaced.
        if !next.continues {
            earlier_recordings.push(lesson.simulation.recording());
        }
        lesson.go_to_chapter(lesson.chapter + 1, console)?;
    }

    let mut export = lesson.simulation.export(&mut NoProgress)?;
    if !earlier_recordings.is_empty() {
        export.recordings.splice(..0, earlier_recordings);
        export.script = Err("each chapter has its own cluster, and a script has one");
    }
    Ok((export, warnings))
}

/// Plays the rest of the chapter, and runs the solution of each exercise. Returns a warning per
/// goal that a solution misses.
fn solve_chapter(lesson: &mut Lesson, console: &mut Console) -> Result<Vec<String>, CommandError> {
    let mut warnings = Vec::new();
    // The lesson stops at each question and exercise. It has no step left at the chapter's end.
    while lesson.step().is_some() {
        if let Some(exercise) = lesson.exercise() {
            // Without a solution, skip the rest of the chapter, which assumes a solved exercise.
            if exercise.solution.is_empty() {
                break;
            }
            let solution = exercise.solution.clone();
            lesson.say("Pause here to think. A solution follows.", console)?;
            lesson.play_solution(&solution, console)?;
            let is_own = false;
            lesson.record_solved(is_own);
            for goal in lesson.missing_goals()? {
                warnings.push(format!("{MISSES_GOAL}: {goal}"));
            }
        }
        lesson.play_from(lesson.step + 1, console)?;
    }
    Ok(warnings)
}
