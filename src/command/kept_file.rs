//! Keeps what a command has learnt from its file, so that the file is read once, and a replay of
//! the command touches no file.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use super::bulk::{Output, ParsedFile, ParsedTrace, WriteFailure};
use super::grammar::{FileFormat, FileLayout, TraceFile};
use super::response::ProgressFn;
use super::spool::{Spool, SpoolReader};
use super::{CommandBackend, CommandError, escape, files};

/// The file that one command names. The command reaches it only through these methods.
pub(crate) struct CommandFile {
    /// The place for what is read. `None` in a replay, which may open no file.
    spool: Option<Spool>,
    /// The outcome of parsing the file of a `load`, if that was done before the command began.
    pub early_rows: Option<Result<ParsedFile, CommandError>>,
    /// `None` until the command has read or created its file.
    pub kept: Option<KeptFile>,
}

/// All that a replay needs of a command's file.
#[derive(Clone)]
pub(crate) enum KeptFile {
    Rows(Arc<ParsedFile>),
    Trace(Arc<ParsedTrace>),
    /// The text of `latency file:`.
    Text(SpoolReader),
    /// The file of a `dump` was created, but writing it may have failed.
    Output(Option<Arc<WriteFailure>>),
}

/// The spool for what commands read. Those of a session share one, to use one file descriptor.
pub(crate) struct InputSpool(pub Spool);

impl Default for InputSpool {
    fn default() -> InputSpool {
        InputSpool(Spool::new(MAX_INPUT_BYTES_IN_MEMORY))
    }
}

impl CommandFile {
    /// Returns the file of a command's first run.
    pub fn new(InputSpool(spool): &InputSpool) -> CommandFile {
        CommandFile { spool: Some(spool.clone()), early_rows: None, kept: None }
    }

    /// Returns the file of a replay, which has only what the first run has `kept`.
    pub fn replayed(kept: Option<KeptFile>) -> CommandFile {
        CommandFile { spool: None, early_rows: None, kept }
    }

    /// Returns the rows of a `load`. Only the first call parses them.
    pub fn rows(
        &mut self,
        path: &Path,
        layout: &FileLayout,
        backend: &mut dyn CommandBackend,
        progress: ProgressFn<'_>,
    ) -> Result<Arc<ParsedFile>, CommandError> {
        if let Some(KeptFile::Rows(rows)) = &self.kept {
            return Ok(Arc::clone(rows));
        }
        let rows = Arc::new(match self.early_rows.take() {
            Some(rows) => rows?,
            None => {
                let spool = self.spool.as_ref().ok_or_else(|| not_kept(path))?;
                let is_simulated = backend.simulator().is_some();
                let must_stop = || must_stop_reading(backend);
                ParsedFile::read(path, layout, spool, is_simulated, must_stop, progress)?
            }
        });
        self.kept = Some(KeptFile::Rows(Arc::clone(&rows)));
        Ok(rows)
    }

    /// Returns the rows of `clients --trace`. Only the first call parses them.
    pub(super) fn trace(
        &mut self,
        file: &TraceFile,
        backend: &mut dyn CommandBackend,
        progress: ProgressFn<'_>,
    ) -> Result<Arc<ParsedTrace>, CommandError> {
        if let Some(KeptFile::Trace(trace)) = &self.kept {
            return Ok(Arc::clone(trace));
        }
        let spool = self.spool.as_ref().ok_or_else(|| not_kept(&file.path))?;
        let trace =
            Arc::new(ParsedTrace::read(file, spool, || must_stop_reading(backend), progress)?);
        self.kept = Some(KeptFile::Trace(Arc::clone(&trace)));
        Ok(trace)
    }

    /// Returns the whole file, as [`files::read_text`] does.
    pub(super) fn text(&mut self, path: &Path) -> io::Result<String> {
        if let Some(KeptFile::Text(text)) = &self.kept {
            return io::read_to_string(text.clone());
        }
        let spool = self.spool.as_mut().ok_or_else(|| io::Error::other(NOT_KEPT))?;
        let text = files::read_text(path)?;
        let start = spool.size();
        spool.write_all(text.as_bytes()).map_err(|error| {
            io::Error::other(format!("it cannot be kept in a temporary file ({error})"))
        })?;
        self.kept = Some(KeptFile::Text(spool.since(start)));
        Ok(text)
    }

    /// Passes the output of a `dump` to `write`. In a replay that is a sink.
    pub(super) fn write<T>(
        &mut self,
        path: &Path,
        format: Option<FileFormat>,
        write: impl FnOnce(&mut Output) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let mut output = match &self.kept {
            Some(KeptFile::Output(failure)) => Output::sink(path, failure.as_deref().cloned()),
            _ if self.spool.is_none() => Output::sink(path, None),
            _ => Output::create(path, format)?,
        };
        let result = write(&mut output);
        self.kept = Some(KeptFile::Output(output.into_failure().map(Arc::new)));
        result
    }
}

/// Returns true after Ctrl-C. In the simulator this must not count as a poll: a replay reads no
/// file, so its later polls would have other numbers, and it would stop at another point.
fn must_stop_reading(backend: &mut dyn CommandBackend) -> bool {
    match backend.simulator() {
        Some(cluster) => cluster.session().is_ctrl_c_pressed(),
        None => backend.must_stop(),
    }
}

/// Returns the error of a replay on another shape that gets further than the first run did.
fn not_kept(path: &Path) -> CommandError {
    let remedy = "run the command again";
    CommandError::file(&escape::path(path), NOT_KEPT, "the replay lacks its rows", remedy)
}

const NOT_KEPT: &str = "it was not read when the command first ran";
/// So much input needs no temporary file, for which a container may have no place.
const MAX_INPUT_BYTES_IN_MEMORY: usize = 16 << 20;
