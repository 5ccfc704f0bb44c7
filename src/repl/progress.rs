//! What a session tells its driver, apart from the result of a command.

use std::io;

use crate::command::response::LoadProgress;
use crate::command::{CommandResult, Milestone, Response};

/// The receiver of news from a running command.
pub trait Progress {
    /// Shows how far the command is.
    fn show(&mut self, milestone: Milestone);

    /// Like [`Progress::show`], but a `load` may acknowledge its lines with `answer`. An error stops the load.
    fn acknowledge(&mut self, milestone: Milestone, answer: fn(LoadProgress) -> Response) -> io::Result<()>;

    /// Shows a report that belongs before the result.
    fn report(&mut self, report: Report) -> io::Result<()>;
}

/// Something that has happened beside a command.
pub enum Report {
    /// A sentence for the user.
    Note(String),
    /// The result of work that has outlived the command of this name: clients, a ring change or a request.
    Ended(&'static str, Box<CommandResult>),
}

/// Ignores all progress.
pub struct NoProgress;

impl Progress for NoProgress {
    fn show(&mut self, _: Milestone) {}

    fn acknowledge(&mut self, _: Milestone, _: fn(LoadProgress) -> Response) -> io::Result<()> {
        Ok(())
    }

    fn report(&mut self, _: Report) -> io::Result<()> {
        Ok(())
    }
}
