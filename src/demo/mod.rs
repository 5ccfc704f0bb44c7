//! The walkthrough: chapters that type real commands at a scratch cluster, with a few sentences around them.
//!
//! Nothing in it is made up. Each line behind `kvsim> ` is parsed and executed as one typed at the prompt, on a cluster
//! in memory in virtual time, and what stands below it is what the command answered. So the same seed gives the same
//! bytes on every machine, and a figure that has changed shows in the test that compares them. Every chapter begins
//! with a cluster of its own: each can be shown alone.
//!
//! Caveat: sentences must hold for every seed; figures are left to the answers.

mod chapters;
mod goal;

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::cluster::{Backing, Cluster};
use crate::command::render::{TextStyle, fold, text};
use crate::command::{CommandError, Response, escape, execute, parse, split};
use crate::error::Error;
use chapters::CLOSING;
pub use chapters::{Chapter, ChapterStep, Exercise, is_lesson, lessons, read, tour, verdict};
pub use goal::{Baseline, ExerciseGoal};

/// What to show.
#[derive(Clone, Copy, Debug)]
pub struct DemoSettings {
    /// One chapter, the first is 1; all without it.
    pub only: Option<usize>,
    /// Where all randomness comes from, unless a chapter says otherwise.
    pub seed: u64,
    /// Columns of the window; beyond [`MAX_WIDTH`] they are not used.
    pub width: usize,
}

/// What comes after a chapter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NextChapter {
    /// The next one.
    Forward,
    /// The one before.
    Back,
    /// A list of all, and the same question again.
    List,
    /// This one; the first is 1.
    Chapter(usize),
    /// Nothing.
    End,
}

/// How it ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DemoStatus {
    /// All was shown, or all that was wanted.
    Shown,
    /// Ctrl-C.
    Stopped,
}

/// What ends it before its end.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    /// A scratch cluster cannot be made.
    #[error(transparent)]
    Cluster(#[from] Error),
    /// What is shown cannot be written.
    #[error(transparent)]
    Output(#[from] io::Error),
}

/// Shows chapters on `out`. After each of them `next` is asked what to show; `stop`, once it is set, ends a command that runs
/// within milliseconds, and the walkthrough with it.
pub fn run(
    chapters: &[Chapter],
    settings: DemoSettings,
    stop: &Arc<AtomicBool>,
    next: &mut dyn FnMut() -> NextChapter,
    out: &mut dyn Write,
) -> Result<DemoStatus, DemoError> {
    let mut stage = DemoTerminal { settings, stop, out };
    let mut number = settings.only.unwrap_or(1);
    while let Some(chapter) = number.checked_sub(1).and_then(|at| chapters.get(at)) {
        stage.show((number, chapters.len()), chapter)?;
        if stop.load(Ordering::Relaxed) {
            return Ok(DemoStatus::Stopped);
        }
        if settings.only.is_some() {
            return Ok(DemoStatus::Shown);
        }
        number = loop {
            match next() {
                NextChapter::Forward => break number + 1,
                NextChapter::Back => break number.saturating_sub(1).max(1),
                NextChapter::Chapter(chosen) if (1..=chapters.len()).contains(&chosen) => break chosen,
                NextChapter::List | NextChapter::Chapter(_) => stage.list(chapters)?,
                NextChapter::End => return Ok(DemoStatus::Shown),
            }
        };
    }
    CLOSING.iter().try_for_each(|text| stage.say(text))?;
    Ok(DemoStatus::Shown)
}

/// Where it is shown.
struct DemoTerminal<'a> {
    settings: DemoSettings,
    stop: &'a Arc<AtomicBool>,
    out: &'a mut dyn Write,
}

impl DemoTerminal<'_> {
    fn show(&mut self, (number, all): (usize, usize), chapter: &Chapter) -> Result<(), DemoError> {
        self.say(&format!("--- {number} of {all}: {} ---", chapter.title))?;
        let (mut cluster, _) = Cluster::open(chapter.config(self.settings.seed), Backing::Memory)?;
        cluster.set_interrupt(Arc::clone(self.stop));
        for step in &chapter.steps {
            if self.stop.load(Ordering::Relaxed) {
                return Ok(());
            }
            step.paragraphs().iter().try_for_each(|text| self.say(text))?;
            match step {
                ChapterStep::Say(_) | ChapterStep::Conclude(_) => {}
                ChapterStep::Question(_) | ChapterStep::Exercise(_) => {
                    self.say("[kvsim lesson FILE waits for your answer here]")?
                }
                ChapterStep::Type(line, is_quiet) => self.type_line(&mut cluster, line, *is_quiet)?,
            }
        }
        Ok(writeln!(self.out)?)
    }

    fn list(&mut self, chapters: &[Chapter]) -> io::Result<()> {
        let mut numbered = chapters.iter().enumerate();
        numbered.try_for_each(|(at, chapter)| self.say(&format!("{:>3}  {}", at + 1, chapter.title)))
    }

    fn say(&mut self, text: &str) -> io::Result<()> {
        fold(&escape::escaped(text.as_bytes()), self.look().width, 0)
            .iter()
            .try_for_each(|line| writeln!(self.out, "{line}"))
    }

    fn type_line(&mut self, cluster: &mut Cluster, line: &str, is_quiet: bool) -> io::Result<()> {
        let look = self.look();
        let out = &mut *self.out;
        perform(cluster, line, &mut |answer| match answer {
            _ if is_quiet => Ok(()),
            Ok(response) => out.write_all(&text::render(&response, look)),
            Err(error) => out.write_all(&text::error(&error, None, look)),
        })
    }

    /// As at a prompt, but without colour, and no wider than everybody's window.
    fn look(&self) -> TextStyle {
        TextStyle { terminal: true, color: false, width: self.settings.width.min(MAX_WIDTH) }
    }
}

/// Runs the commands of a line as the prompt does, and gives each answer to `tell`.
fn perform(
    cluster: &mut Cluster,
    line: &str,
    tell: &mut dyn FnMut(Result<Response, CommandError>) -> io::Result<()>,
) -> io::Result<()> {
    // A line that cannot be read is a mistake in a chapter, and is shown as one.
    let statements = match split::statements(line.as_bytes()) {
        Ok(statements) => statements,
        Err(error) => return tell(Err(error.into())),
    };
    for statement in statements {
        let parsed = statement.map_err(CommandError::from).and_then(|statement| Ok(parse(statement)?));
        tell(parsed.and_then(|parsed| execute(cluster, parsed.command, &mut |_| Ok(()))))?;
        if let Some(report) = cluster.take_clients() {
            tell(Ok(Response::ClientsEnded(report)))?;
        }
    }
    Ok(())
}

/// The width it is set in where there is room.
pub const MAX_WIDTH: usize = 80;

#[cfg(test)]
mod tests;
