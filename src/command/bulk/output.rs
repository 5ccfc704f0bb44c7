//! The place to which a `dump` writes: a new file, standard output, or a sink in a replay.
//!
//! Nobody sees the lines before [`Output::finish`], so a partial dump is never mistaken for a full
//! one.

use std::io::{self, BufWriter, ErrorKind, Write};
use std::mem;
use std::path::{Path, PathBuf};

use kvsim_core::types::Diagnostic;
use tempfile::NamedTempFile;

use super::shown_name;
use crate::command::grammar::FileFormat;
use crate::command::spool::{Spool, SpoolReader};
use crate::command::{CommandError, files, paths};

pub(crate) struct Output {
    path: PathBuf,
    target: Target,
    /// The size of the lines that it has taken.
    bytes: u64,
    failure: Option<WriteFailure>,
}

enum Target {
    /// A temporary file, which gets its name at the end.
    File(BufWriter<NamedTempFile>),
    /// The lines of `dump -` wait here, because a pipe's reader could not detect a truncated dump.
    Stream(BufWriter<Spool>),
    Sink,
}

/// The error with which an [`Output`] has ended a dump, such as a full disk.
#[derive(Clone)]
pub(crate) struct WriteFailure {
    /// The size of the lines that it had taken before.
    bytes: u64,
    error: Diagnostic,
}

impl Output {
    /// Opens a new file, or standard output for `-`.
    pub fn create(path: &Path, format: Option<FileFormat>) -> Result<Output, CommandError> {
        if format.is_none()
            && let Some(remedy) = unsupported_format_hint(path)
        {
            return Err(not_written(path, "kvsim cannot write this format", remedy));
        }

        let target = if paths::is_stream(path) {
            Target::Stream(BufWriter::new(Spool::default()))
        } else if path.symlink_metadata().is_ok() {
            // Refuse it before any key is read. The final rename checks again.
            return Err(write_error(path, &ErrorKind::AlreadyExists.into()));
        } else {
            let file = files::temporary_beside(path).map_err(|error| write_error(path, &error))?;
            Target::File(BufWriter::new(file))
        };
        Ok(Output { path: path.to_owned(), target, bytes: 0, failure: None })
    }

    /// Returns an output that drops its lines. It repeats the `failure` of an earlier output at the
    /// same line, so that a replay sends no read that the first run did not.
    pub fn sink(path: &Path, failure: Option<WriteFailure>) -> Output {
        Output { path: path.to_owned(), target: Target::Sink, bytes: 0, failure }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn write(&mut self, line: &[u8]) -> Result<(), CommandError> {
        let bytes = self.bytes + line.len() as u64;
        if let Some(failure) = &self.failure
            && bytes > failure.bytes
        {
            return Err(CommandError::Session(failure.error.clone()));
        }

        let result = match &mut self.target {
            Target::File(file) => file.write_all(line).map_err(|it| write_error(&self.path, &it)),
            Target::Stream(spool) => spool.write_all(line).map_err(|it| spool_error(&it)),
            Target::Sink => Ok(()),
        };
        result.inspect_err(|error| self.note_failure(error))?;
        self.bytes = bytes;
        Ok(())
    }

    /// Gives the file its name, durably. For `-`, returns the lines instead.
    pub fn finish(&mut self) -> Result<Option<SpoolReader>, CommandError> {
        if let Some(failure) = &self.failure {
            return Err(CommandError::Session(failure.error.clone()));
        }

        let result = match mem::replace(&mut self.target, Target::Sink) {
            Target::File(file) => persist(file, &self.path).map(|()| None),
            Target::Stream(mut spool) => match spool.flush() {
                Ok(()) => Ok(Some(spool.get_ref().since(0))),
                Err(error) => Err(spool_error(&error)),
            },
            Target::Sink => Ok(None),
        };
        result.inspect_err(|error| self.note_failure(error))
    }

    /// Deletes an unfinished file, and returns the failure for [`Output::sink`].
    pub fn into_failure(self) -> Option<WriteFailure> {
        self.failure
    }

    fn note_failure(&mut self, error: &CommandError) {
        self.failure = Some(WriteFailure { bytes: self.bytes, error: error.diagnostic() });
    }
}

fn persist(file: BufWriter<NamedTempFile>, path: &Path) -> Result<(), CommandError> {
    let failed = |error: io::Error| write_error(path, &error);
    let file = file.into_inner().map_err(|error| failed(error.into_error()))?;
    // Fsync before renaming, or a power loss could leave a partial dump at `path`.
    file.as_file().sync_all().map_err(failed)?;
    files::persist_new(file, path).map_err(failed)?;
    files::sync_name(path)
}

/// Returns a hint if the extension promises a well-known format that `dump` does not write.
fn unsupported_format_hint(path: &Path) -> Option<&'static str> {
    match path.extension()?.to_ascii_lowercase().to_str()? {
        "json" => Some("dump to a .jsonl file, which has one JSON object per line"),
        "xlsx" | "xls" | "ods" => Some("dump to a .csv file, which spreadsheets open"),
        "xml" | "html" | "yaml" | "yml" | "toml" | "pdf" | "parquet" | "sql" | "sqlite" | "rdb"
        | "zip" | "tar" | "gz" | "bz2" | "xz" | "zst" => {
            Some("dump to a .tsv, .csv or .jsonl file")
        }
        _ => None,
    }
}

/// Returns the error of a dump that leaves nothing behind.
pub(super) fn not_written(path: &Path, problem: &str, remedy: &'static str) -> CommandError {
    CommandError::file(&shown_name(path), problem, "no file was written", remedy)
}

fn write_error(path: &Path, error: &io::Error) -> CommandError {
    let (problem, remedy) = match error.kind() {
        ErrorKind::AlreadyExists => ("the file already exists", "choose another name"),
        ErrorKind::NotFound => ("its directory does not exist", "check the path"),
        _ => (&*error.to_string(), "check the name, the permissions and the free space"),
    };
    not_written(path, problem, remedy)
}

fn spool_error(error: &io::Error) -> CommandError {
    let problem = format!("its lines cannot be kept in a temporary file ({error})");
    let remedy = "dump to a file, or set `TMPDIR` to a directory with enough space";
    not_written(Path::new("-"), &problem, remedy)
}
