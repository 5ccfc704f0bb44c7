//! Runs chapters without a student: as the demo, for a saved page, or to grade a solution.

use super::chapters::{Chapter, ChapterStep};
use super::player::{Course, Lesson, MISSES_GOAL, TYPED_BY_LESSON, print};
use super::{check_chapter, titles};
use crate::command::{CommandError, ParsedCommand, Response};
use crate::repl::console::Console;
use crate::repl::driver::{Driver, not_here};
use crate::repl::editor::{LineEditor, NextChapter, next_chapter};
use crate::repl::lines::{Script, unreadable};
use crate::session::input::parse_line;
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
    let course = Course { chapters: chapters.into(), seed, is_demo: true, records: false };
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
    let course = Course { chapters: chapters.into(), seed, is_demo: false, records: true };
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
            lesson.record_solved();
            for goal in lesson.unmet_goals() {
                warnings.push(format!("{MISSES_GOAL}: {goal}"));
            }
        }
        lesson.play_from(lesson.step + 1, console)?;
    }
    Ok(warnings)
}

/// Skips ahead to an exercise, across chapters if necessary. Returns false if no exercise is left.
pub fn skip_to_exercise(lesson: &mut Lesson, console: &mut Console) -> Result<bool, CommandError> {
    while lesson.exercise().is_none() && (lesson.step().is_some() || lesson.has_next_chapter()) {
        lesson.try_word("next", console)?;
    }
    Ok(lesson.exercise().is_some())
}

/// Runs a script as the solution to the exercises of a lesson, and returns the verdict.
pub fn grade(
    mut lesson: Lesson,
    script: Script,
    console: &mut Console,
) -> Result<Response, CommandError> {
    'lines: for (number, line) in (1..).zip(script.input) {
        let line = line.map_err(|error| unreadable(&script.name, &error, number - 1))?;
        // A script that was saved during a lesson also has the lesson's own commands. Skip them,
        // because the lesson runs them again.
        if line.bytes.trim_ascii_end().ends_with(TYPED_BY_LESSON.as_bytes()) {
            continue;
        }
        for input in parse_line(&line.bytes) {
            lesson.run(input, &mut Solution { line: number }, console)?;
            if console.interrupt.is_set() {
                return Err(CommandError::stopped_unchanged("the grading"));
            }
            if !skip_to_exercise(&mut lesson, console)? {
                break 'lines;
            }
        }
    }

    // The lesson waits at its first unsolved exercise, so all exercises before this step are
    // solved.
    let chapters = &lesson.course.chapters;
    let in_earlier_chapters: usize =
        chapters[..lesson.chapter].iter().map(Chapter::exercises).sum();
    let earlier_steps = &chapters[lesson.chapter].steps[..lesson.step];
    let in_this_chapter =
        earlier_steps.iter().filter(|step| matches!(step, ChapterStep::Exercise(_))).count();

    Ok(Response::Marked {
        solved: in_earlier_chapters + in_this_chapter,
        exercises: chapters.iter().map(Chapter::exercises).sum(),
        unsolved: lesson.exercise().map(|exercise| exercise.text.clone()),
        missing: lesson.unmet_goals(),
    })
}

/// The [`Driver`] of a solution that is being graded. It refuses the commands that need a terminal,
/// run other lines or open a file.
struct Solution {
    /// The number of the script's current line.
    line: u64,
}

impl Driver for Solution {
    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        if parsed.command.needs_terminal() || parsed.command.runs_lines() || parsed.opens_file() {
            return Err(not_here(parsed.spec.name, "a solution"));
        }
        Ok(())
    }

    fn line(&self) -> Option<u64> {
        Some(self.line)
    }
}
