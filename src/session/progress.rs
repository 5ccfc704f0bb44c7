//! Progress updates and background events that a session reports to its driver.

use std::io;

use kvsim_sim::api::ClientsReport;

use crate::command::{self, CommandResult, Hints, Milestone};

/// Receives progress updates from a running command.
pub trait Progress {
    /// Shows the command's progress.
    fn show(&mut self, milestone: Milestone);

    /// Shows a report that belongs before the result.
    fn report(&mut self, report: Report) -> io::Result<()>;
}

/// A background event that occurred during a command.
pub enum Report {
    /// A sentence for the user.
    Note(String),
    /// The result of background work started by the named command: clients, a ring change or a
    /// request.
    Ended(&'static str, Box<CommandResult>),
}

impl Report {
    /// Returns the report of a real cluster's background clients.
    pub fn clients_ended(report: ClientsReport) -> Report {
        Report::Ended("clients", Box::new(Ok(command::clients_ended(report, &Hints::PROMPT))))
    }
}

/// Keeps the reports for later.
impl Progress for Vec<Report> {
    fn show(&mut self, _: Milestone) {}

    fn report(&mut self, report: Report) -> io::Result<()> {
        self.push(report);
        Ok(())
    }
}

/// Ignores all progress.
pub struct NoProgress;

impl Progress for NoProgress {
    fn show(&mut self, _: Milestone) {}

    fn report(&mut self, _: Report) -> io::Result<()> {
        Ok(())
    }
}
