//! What a session tells its driver, apart from the result of a command.

use std::io;

use crate::command::{CommandResult, Milestone};

/// The receiver of news from a running command.
pub trait Progress {
    /// Shows how far the command is.
    fn show(&mut self, milestone: Milestone);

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

    fn report(&mut self, _: Report) -> io::Result<()> {
        Ok(())
    }
}
