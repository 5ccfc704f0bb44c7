//! Keeps what a command has learnt from its file, so that a replay of the command touches no file.

use std::path::Path;
use std::sync::Arc;

use super::CommandError;
use super::bulk::{Output, WriteFailure};
use super::files::OpenFn;
use super::grammar::FileFormat;

/// The file that one command names. The command reaches it only through these methods.
pub(crate) struct CommandFile<'a> {
    pub open_input: OpenFn<'a>,
    pub is_replay: bool,
    /// `None` until the command has opened its file.
    pub kept: Option<KeptFile>,
}

/// All that a replay needs of a command's file.
#[derive(Clone)]
pub(crate) enum KeptFile {
    /// The file of a `dump` was created, but writing it may have failed.
    Output(Option<Arc<WriteFailure>>),
}

impl CommandFile<'_> {
    /// Passes the output of a `dump` to `write`. In a replay that is a sink.
    pub(super) fn write<T>(
        &mut self,
        path: &Path,
        format: Option<FileFormat>,
        write: impl FnOnce(&mut Output) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let mut output = match &self.kept {
            Some(KeptFile::Output(failure)) => Output::sink(path, failure.as_deref().cloned()),
            _ if self.is_replay => Output::sink(path, None),
            _ => Output::create(path, format)?,
        };
        let result = write(&mut output);
        self.kept = Some(KeptFile::Output(output.into_failure().map(Arc::new)));
        result
    }
}
