//! Live nodes as a session's subject.

use std::io;

use super::interrupt::CtrlC;
use super::session::Session;
use super::subject::{SessionContext, Subject, TypedCommand};
use super::{LineSource, OutputFormat, Printer, SessionStatus, ShellError, detect_terminal, run_to_the_end};
use crate::command::{CommandError, Response};
use crate::serve::client::{ClientSettings, LiveClient};

/// What a session on live nodes is to do.
#[derive(Clone, Debug)]
pub struct LiveOptions {
    /// Whom it asks, and how.
    pub settings: ClientSettings,
    /// Text or JSON.
    pub format: OutputFormat,
    /// Whether a script stops at its first error.
    pub bail: bool,
    /// Where the lines come from.
    pub input: LineSource,
}

/// Runs a session on live nodes.
pub fn run_live(options: &LiveOptions) -> Result<SessionStatus, ShellError> {
    let (mut output, interactive) = detect_terminal(options.format, &options.input);
    let (mut client, opening) = LiveClient::connect(options.settings.clone())?;
    output.notice(&opening);
    client.take_notes().iter().for_each(|note| output.note(note));
    if interactive {
        output.notice(client.suggestions());
    }
    run_to_the_end(Session::new(Box::new(client), output), &options.input, options.bail, interactive)
}

impl Subject for LiveClient {
    fn heed(&mut self, interrupt: &CtrlC) {
        self.set_interrupt(interrupt.flag());
    }

    fn nodes(&self) -> Vec<String> {
        LiveClient::nodes(self)
    }

    fn count(&mut self) -> Result<u64, CommandError> {
        Ok(LiveClient::count(self)?)
    }

    fn perform(&mut self, asked: TypedCommand, desk: SessionContext<'_>) -> Result<Option<Response>, CommandError> {
        let TypedCommand { name, command, .. } = asked;
        let as_answer = |loaded| Response::Live(Box::new(Response::Loaded(loaded)));
        self.execute(name, command, &mut |milestone| desk.output.progress(milestone, as_answer)).map(Some)
    }

    /// Who did not answer.
    fn tell_the_rest(&mut self, output: &mut Printer) -> io::Result<()> {
        self.take_notes().iter().for_each(|note| output.note(note));
        Ok(())
    }

    /// The nodes have done so before they answered.
    fn settle(&mut self) -> Result<(), CommandError> {
        Ok(())
    }

    fn close(self: Box<Self>) -> Result<Option<String>, ShellError> {
        Ok(None)
    }
}
