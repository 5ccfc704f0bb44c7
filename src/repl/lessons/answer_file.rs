//! The file that keeps a student's answers to a handout. It is rewritten after every move.
//!
//! Each write replaces the file, and a lock would stay with the old one. So the lock is on a hidden
//! file beside it. That does not stop an editor, so a write also checks that the file still has the
//! content which this session last saw.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use crate::command::files::{self, MAX_TEXT_MIB};
use crate::command::{CommandError, escape};
use crate::session::save::{check_outside, resolved, write_atomically};

pub(crate) struct AnswerFile {
    path: PathBuf,
    /// The bytes that the file had when it was last read or written.
    content: Vec<u8>,
    /// `None` while the folder cannot be written.
    lock: Option<Lock>,
    /// The reason why the last write has failed.
    problem: Option<String>,
}

/// A locked file, which is removed when the session ends.
struct Lock {
    path: PathBuf,
    #[expect(dead_code, reason = "closing it releases the lock")]
    file: File,
}

impl AnswerFile {
    /// Takes the file, which need not exist.
    ///
    /// # Errors
    /// Another session has it, or it cannot be read.
    pub(super) fn open(path: &Path) -> Result<AnswerFile, CommandError> {
        check_outside(path, None)?;
        let lock = match Lock::take(path) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                return Err(not_started(path, &error.to_string(), END_OTHER_SESSION));
            }
            lock => lock.ok(),
        };
        let content = read(path).map_err(|error| not_started(path, &error.to_string(), MOVE_IT))?;
        Ok(AnswerFile { path: path.to_owned(), content, lock, problem: None })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path for a message.
    pub fn name(&self) -> String {
        escape::path(&self.path)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.content.is_empty()
    }

    /// Returns the reason why the file lacks the latest answers, if it does.
    pub fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    /// Makes `text` the content of the file. A failure leaves the file as it was, and is its
    /// [problem](AnswerFile::problem) until a later write succeeds.
    pub(super) fn write(&mut self, text: &str) {
        self.problem = self.try_to_write(text.as_bytes()).err().map(|error| reason(&error));
    }

    fn try_to_write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.lock.is_none() {
            self.lock = Some(Lock::take(&self.path)?);
        }
        let present = read(&self.path)?;
        if present != bytes {
            // A file that was deleted has nothing to lose.
            if present != self.content && !present.is_empty() {
                return Err(io::Error::other("another program has changed it"));
            }
            write_atomically(&self.path, bytes, self.path.exists())?;
            kvsim_core::storage::directory::sync_name(&resolved(&self.path))?;
        }
        bytes.clone_into(&mut self.content);
        Ok(())
    }
}

impl Lock {
    fn take(answers: &Path) -> io::Result<Lock> {
        let answers = resolved(answers);
        let mut name = std::ffi::OsString::from(".");
        name.extend([answers.file_name().unwrap_or_default(), ".lock".as_ref()]);
        let path = answers.with_file_name(name);

        // A session that was killed leaves its file, perhaps that of another user.
        let file = match File::create_new(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_file() => {
                File::open(&path)?
            }
            file => file?,
        };
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => {
                Err(io::Error::new(ErrorKind::WouldBlock, "another kvsim has it open"))
            }
            // Some network file systems have no locks. The check of the content still works there.
            Ok(()) | Err(TryLockError::Error(_)) => Ok(Lock { path, file }),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// Returns the bytes of a regular file, or none if it does not exist.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if path.is_file() {
        // One byte more than a file of answers may have is enough to refuse it.
        files::open(path)?.take((MAX_TEXT_MIB << 20) + 1).read_to_end(&mut bytes)?;
    } else if path.symlink_metadata().is_ok() {
        return Err(io::Error::other("it is not a regular file"));
    }
    Ok(bytes)
}

/// The message of the system may name a temporary file, which differs for each attempt.
fn reason(error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::Other | ErrorKind::WouldBlock => error.to_string(),
        ErrorKind::NotFound => "its folder does not exist".to_owned(),
        kind => kind.to_string(),
    }
}

pub(super) fn not_started(path: &Path, problem: &str, remedy: &'static str) -> CommandError {
    CommandError::file(&escape::path(path), problem, "the handout was not started", remedy)
}

pub(super) const MOVE_IT: &str = "rename the file, or keep your answers in another with `--save`";
const END_OTHER_SESSION: &str = "continue in that session, or end it first";
