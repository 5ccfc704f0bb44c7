//! Runs chapters without a student: as the demo, for a saved page, or to grade a solution.

use super::chapters::{Chapter, ChapterStep};
use super::player::{Course, Lesson, MISSES_GOAL, TYPED_BY_LESSON, print};
use super::{check_chapter, titles};
use crate::command::{CommandError, ParsedCommand, Response};
use crate::repl::console::Console;
use crate::repl::driver::{Driver, not_here};
use crate::repl::editor::{LineEditor, NextChapter, next_chapter};
use crate::repl::input::parse_line;
use crate::repl::lines::{Script, unreadable};
use crate::repl::progress::NoProgress;
use crate::repl::save::SessionExport;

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
            NextChapter::List | NextChapter::Chapter(_) => {
                titles(&demo.course.chapters).try_for_each(|line| print(&line, console))?;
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
    let mut lesson = Course { chapters: chapters.into(), seed, is_demo: false, records: true }
        .open(0, console)?;
    let mut earlier = Vec::new();
    let mut warnings = Vec::new();
    loop {
        while lesson.step().is_some() {
            if let Some(solution) = lesson.exercise().map(|exercise| exercise.solution.clone()) {
                // Later steps assume that the exercise is solved.
                if solution.is_empty() {
                    break;
                }
                lesson.say("Pause here to think. A solution follows.", console)?;
                lesson.play_solution(&solution, console)?;
                lesson.record_solved();
                warnings.extend(
                    lesson.unmet_goals().iter().map(|goal| format!("{MISSES_GOAL}: {goal}")),
                );
            }
            lesson.play_from(lesson.step + 1, console)?;
        }

        let Some(next) = lesson.course.chapters.get(lesson.chapter + 1) else { break };
        // Chapters on one cluster make one recording.
        if !next.continues {
            earlier.push(lesson.simulation().recording());
        }
        lesson.go_to_chapter(lesson.chapter + 1, console)?;
    }

    let mut export = lesson.simulation().export(&mut NoProgress)?;
    if !earlier.is_empty() {
        export.recordings.splice(..0, earlier);
        export.script = Err("each chapter has its own cluster, and a script has one");
    }
    Ok((export, warnings))
}

/// Skips ahead to an exercise, across chapters if necessary. Returns false if no exercise is left.
pub fn skip_to_exercise(lesson: &mut Lesson, console: &mut Console) -> Result<bool, CommandError> {
    while lesson.exercise().is_none() && (lesson.step().is_some() || lesson.has_next_chapter()) {
        lesson.on_word("next", console)?;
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
        // The lesson types these lines itself, so they would run twice.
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
    let count = |steps: &[ChapterStep]| {
        steps.iter().filter(|step| matches!(step, ChapterStep::Exercise(_))).count()
    };
    let total = |chapters: &[Chapter]| chapters.iter().map(Chapter::exercises).sum::<usize>();
    let solved =
        total(&chapters[..lesson.chapter]) + count(&chapters[lesson.chapter].steps[..lesson.step]);
    let unsolved = lesson.exercise().map(|exercise| exercise.text.clone());
    Ok(Response::Marked {
        solved,
        exercises: total(chapters),
        unsolved,
        missing: lesson.unmet_goals(),
    })
}

/// The driver of a solution that is being graded.
struct Solution {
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
