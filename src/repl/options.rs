//! The settings of a session, as the command line gives them.

use std::path::PathBuf;

use super::{LineSource, OutputFormat, Printer, editor, is_on_terminal};
use crate::command::CommandError;
use crate::session::save::SaveTarget;
use crate::session::simulation::SimulationOptions;

/// The settings of a session.
#[derive(Clone, Debug, Default)]
pub struct SessionOptions {
    /// The settings of a simulated cluster.
    pub simulation: SimulationOptions,
    /// The data directory; `None` keeps the data in memory.
    pub directory: Option<PathBuf>,
    /// `--ephemeral`: the session leaves nothing on disk, not even its history.
    pub is_ephemeral: bool,
    /// True if `KVSIM_DATA_DIR` is set, but does not apply because the session is a script.
    pub ignores_environment: bool,
    /// Text or JSON.
    pub format: OutputFormat,
    /// True to stop a script at its first error.
    pub bail: bool,
    /// The source of the lines.
    pub input: LineSource,
    /// True for a command from the shell that changes no key. It creates no data directory.
    pub only_reads: bool,
    /// True if the user has named the directory. Such a command then fails without a cluster,
    /// instead of finding no key.
    pub has_named_directory: bool,
    /// `--save`: the file that the session is saved in at its end.
    pub save: Option<PathBuf>,
    /// `--trust`: scripts and lessons may use any file.
    pub trusts_scripts: bool,
}

impl SessionOptions {
    /// Returns true if a person types the lines at a prompt.
    pub(crate) fn is_interactive(&self) -> bool {
        matches!(self.input, LineSource::Prompt)
            || matches!(self.input, LineSource::Standard) && is_on_terminal()
    }

    /// Returns true for a single command from the shell.
    pub(crate) fn is_shell_command(&self) -> bool {
        matches!(self.input, LineSource::Shell(_))
    }

    pub(crate) fn printer(&self) -> Printer {
        Printer::standard(self.format, self.is_interactive())
    }

    /// Checks the file of `--save`, if there is one.
    pub(crate) fn save_target(&self) -> Result<Option<SaveTarget>, CommandError> {
        let Some(path) = &self.save else { return Ok(None) };
        SaveTarget::from_flag(path, self.directory.as_deref(), editor::confirm).map(Some)
    }
}
