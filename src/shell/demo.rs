//! The text of the demo and of the lessons: chapters that type real commands at a cluster, with a few sentences around
//! them. A session of the shell plays them.
//!
//! Each line behind `kvsim> ` is parsed and executed as at the prompt, on a cluster in memory, and its real answer is
//! shown. So the same seed gives the same bytes on every machine. The demo's sentences must hold for every seed, so
//! they leave the figures to the answers.
//!
//! Tests: `tests/cli/demo.rs` and `tests/cli/lessons.rs`.

mod chapters;
mod goal;

pub use self::chapters::{Chapter, ChapterStep, Exercise, first_on_cluster, is_lesson, lessons, read, tour, verdict};
pub use self::goal::{Baseline, ExerciseGoal};
use crate::command::CommandError;

/// The user's choice after a chapter of the demo.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NextChapter {
    /// Show the next chapter.
    Forward,
    /// Show the previous chapter.
    Back,
    /// List the chapters, and ask again.
    List,
    /// Show this chapter, counted from 1.
    Chapter(usize),
    /// End the demo.
    End,
}

/// Returns the numbered titles of the chapters, one a line.
pub fn titles(chapters: &[Chapter]) -> impl Iterator<Item = String> {
    (1..).zip(chapters).map(|(number, chapter)| format!("{number:>3}  {}", chapter.title))
}

/// Returns the error for Ctrl-C during a command that runs on clusters of its own.
pub fn stopped(command: &'static str) -> CommandError {
    CommandError::Stopped { command, holds: ": your cluster is unchanged".to_owned() }
}

/// The most columns that a chapter uses.
pub const MAX_WIDTH: usize = 80;
