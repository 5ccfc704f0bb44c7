//! The demo and the text of the lessons: chapters that type real commands at a cluster, with a few sentences around
//! them.
//!
//! Each line behind `kvsim> ` is parsed and executed as at the prompt, on a cluster in memory, and its real answer is
//! shown. So the same seed gives the same bytes on every machine. Every chapter has its own cluster and can be shown
//! alone. The sentences must hold for every seed, so they leave the figures to the answers.
//!
//! Tests: `demo/tests.rs`, `tests/cli_demo.rs` and `tests/cli_lessons.rs`.

mod chapters;
mod goal;

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub use self::chapters::{Chapter, ChapterStep, Exercise, is_lesson, lessons, read, tour, verdict};
pub use self::goal::{Baseline, ExerciseGoal};
use crate::cluster::{Backing, Cluster};
use crate::command::render::{TextStyle, fold, text};
use crate::command::{CommandError, FileAccess, Response, escape, execute, parse, split};

/// The user's choice after a chapter.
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

/// A player of chapters.
pub struct DemoPlayer<'a> {
    /// The seed of the chapters that name none.
    pub seed: u64,
    /// The columns of the window. At most [`MAX_WIDTH`] are used.
    pub width: usize,
    /// A flag that stops the running command within milliseconds, and the demo with it.
    pub stop: Arc<AtomicBool>,
    /// The stream to write to.
    pub out: &'a mut dyn Write,
}

impl DemoPlayer<'_> {
    /// Shows the chapter `only`, counted from 1. Without it, starts at the first and asks `next` after each.
    ///
    /// # Errors
    /// [`CommandError::Stopped`] once `stop` is set, and [`CommandError::Output`] if `out` fails.
    pub fn play(
        &mut self,
        chapters: &[Chapter],
        only: Option<usize>,
        mut next: impl FnMut() -> NextChapter,
    ) -> Result<(), CommandError> {
        let mut number = only.unwrap_or(1);
        while let Some(chapter) = chapters.get(number.wrapping_sub(1)) {
            self.say(&format!("--- {number} of {}: {} ---", chapters.len(), chapter.title))?;
            self.show(chapter)?;
            number = loop {
                match if only.is_some() { NextChapter::End } else { next() } {
                    NextChapter::Forward => break number + 1,
                    NextChapter::Back => break (number - 1).max(1),
                    NextChapter::Chapter(chosen) if (1..=chapters.len()).contains(&chosen) => break chosen,
                    NextChapter::End => return Ok(()),
                    _ => titles(chapters).try_for_each(|line| self.say(&line))?,
                }
            };
        }
        Ok(CLOSING.lines().try_for_each(|line| self.say(line))?)
    }

    fn show(&mut self, chapter: &Chapter) -> Result<(), CommandError> {
        let (mut cluster, _) = Cluster::open(chapter.config(self.seed), Backing::Memory)?;
        cluster.set_interrupt(Arc::clone(&self.stop));
        for step in &chapter.steps {
            self.check_stop()?;
            step.paragraphs().iter().try_for_each(|text| self.say(text))?;
            match step {
                ChapterStep::Say(_) | ChapterStep::Conclude(_) => {}
                ChapterStep::Type(line, is_quiet) => self.type_line(&mut cluster, line, *is_quiet, &chapter.access)?,
                _ => self.say("[kvsim lesson FILE waits for your answer here]")?,
            }
        }
        writeln!(self.out)?;
        self.check_stop()
    }

    fn check_stop(&self) -> Result<(), CommandError> {
        if self.stop.load(Ordering::Relaxed) { Err(stopped("demo")) } else { Ok(()) }
    }

    fn say(&mut self, text: &str) -> io::Result<()> {
        let lines = fold(&escape::escaped(text.as_bytes()), self.width.min(MAX_WIDTH), 0);
        lines.iter().try_for_each(|line| writeln!(self.out, "{line}"))
    }

    /// Runs the commands of a line and shows their answers as the prompt does, but without colour.
    fn type_line(&mut self, cluster: &mut Cluster, line: &str, is_quiet: bool, access: &FileAccess) -> io::Result<()> {
        let style = TextStyle { terminal: true, color: false, width: self.width.min(MAX_WIDTH) };
        let mut print = |answer: Result<Response, CommandError>| match answer {
            _ if is_quiet => Ok(()),
            Ok(response) => self.out.write_all(&text::render(&response, style)),
            Err(error) => self.out.write_all(&text::error(&error, None, style)),
        };
        let statements = match split::statements(line.as_bytes()) {
            Ok(statements) => statements,
            Err(error) => return print(Err(error.into())),
        };
        for statement in statements {
            let parsed = statement.and_then(parse).map_err(CommandError::from);
            let allowed = parsed.and_then(|parsed| access.check(&parsed).map(|()| parsed));
            print(allowed.and_then(|parsed| execute(cluster, parsed.command, &mut |_| Ok(()))))?;
            cluster.take_clients().map_or(Ok(()), |report| print(Ok(Response::ClientsEnded(report))))?;
        }
        Ok(())
    }
}

/// Returns the numbered titles of the chapters, one a line.
pub fn titles(chapters: &[Chapter]) -> impl Iterator<Item = String> {
    (1..).zip(chapters).map(|(number, chapter)| format!("{number:>3}  {}", chapter.title))
}

/// Returns the error for Ctrl-C during a command that runs on clusters of its own.
pub fn stopped(command: &'static str) -> CommandError {
    CommandError::Stopped { command, holds: ": the cluster is as it was".to_owned() }
}

/// The most columns that a chapter uses.
pub const MAX_WIDTH: usize = 80;

/// The text after the last chapter.
const CLOSING: &str = "\
--- That was it. Now you, at the prompt of kvsim: ---
put apple 1; kill node2; get apple; restart node2
explain get apple     shows every message
addnode node4         moves a share of the keys
help                  lists commands and topics; help quorum explains one";

#[cfg(test)]
mod tests;
