//! The errors of the library.
//!
//! An [`Error`] wraps the cluster's error, and adds a hint that suggests library calls.

use std::fmt;

use crate::error::Error as ClusterError;
use crate::storage::StorageError;
use crate::types::prose::first_names;
use crate::types::{Diagnostic, ErrorCode, LimitError};

/// The error of a failed call. Its text says what happened and what to do.
///
/// ```
/// use kvsim_core::{ErrorKind, KeyValueStore};
///
/// let error = KeyValueStore::new().set("apple", "red").unwrap_err();
/// assert_eq!(error.kind(), ErrorKind::NoServer);
/// assert_eq!(error.to_string(), "KV-E135 the store has no servers; add one with add_server()");
/// ```
pub struct Error(Origin);

enum Origin {
    Cluster(ClusterError),
    Library(Box<LibraryError>),
}

/// An error from a transaction or update closure, which has no equivalent in the cluster.
#[derive(Clone, Debug)]
pub(super) struct LibraryError {
    kind: ErrorKind,
    diagnostic: Diagnostic,
}

impl LibraryError {
    /// Returns E141 for a `step` in the closure of `method`. It has the kind of its `cause`, so
    /// that a caller handles a failure in the same way whether or not the closure propagates it.
    pub fn step_failed(method: &str, step: &str, cause: &Error) -> LibraryError {
        let message =
            format!("the {method} is aborted: its step '{step}' failed ({})", cause.code());
        let diagnostic = Diagnostic::new(ErrorCode::StepFailed, message).unchanged();
        LibraryError {
            kind: cause.kind(),
            diagnostic: diagnostic.hint(format!("the cause: {}", cause.text())),
        }
    }

    /// Returns E401 for a `call` on a store in the closure of its `method`.
    pub fn in_closure(method: &str, call: &str) -> LibraryError {
        let message =
            format!("{call}() cannot be called in the closure of {method}() of the same store");
        let hint = "call it outside the closure, or access all keys through the Txn of a single \
                    transaction()";
        LibraryError {
            kind: ErrorKind::InClosure,
            diagnostic: Diagnostic::new(ErrorCode::Usage, message).hint(hint),
        }
    }

    /// Returns E203 for a closure that conflicted in all of its `runs`.
    pub fn too_many_conflicts(runs: u32) -> LibraryError {
        let message =
            format!("the closure ran {runs} times, and each time a key that it had read changed");
        let hint = "move slow or blocking work out of the closure: other writers wait only one \
                    second for it";
        let diagnostic = Diagnostic::new(ErrorCode::Unavailable, message).unchanged().hint(hint);
        LibraryError { kind: ErrorKind::Conflict, diagnostic }
    }
}

/// The category of an [`Error`], for callers that act on it. Nothing was changed, unless the
/// variant says otherwise.
///
/// E141, a failed transaction step, has the category of its cause, but never changes anything.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// E130, E131, E132, E401: a key, value, name or setting is outside its limits. E140: a setting
    /// does not match the directory.
    InvalidArgument,
    /// E133, E135: there is no server of that name, or none at all.
    NoServer,
    /// E134: another server has this name.
    NameTaken,
    /// E137: the value is not a 64-bit integer, or the result would overflow.
    NotANumber,
    /// E201: too few servers are available for the consistency level.
    NoQuorum,
    /// E202: too few servers replied for the consistency level. A write may or may not take effect.
    Timeout,
    /// E203: a transaction or an update conflicted on every attempt.
    Conflict,
    /// E401: a transaction or update closure called its own store.
    InClosure,
    /// E301: another thread is adding or removing a server.
    ChangeInProgress,
    /// E302: the last server holds keys.
    LastServer,
    /// E136: a required server has failed.
    ServerFailed,
    /// E101 to E107: files in the directory are corrupt, missing or from another store.
    Damaged,
    /// E110: the directory is open already.
    InUse,
    /// E111: this process is a fork of the one that opened the store.
    Forked,
    /// E120: the disk is full. A write may or may not take effect.
    DiskFull,
    /// E121, E122, E123: an I/O error. A write may or may not take effect.
    Io,
}

impl Error {
    /// Returns the category of the error.
    pub fn kind(&self) -> ErrorKind {
        let error = match &self.0 {
            Origin::Cluster(error) => error,
            Origin::Library(error) => return error.kind,
        };
        match error.code() {
            ErrorCode::InvalidKey
            | ErrorCode::TooLarge
            | ErrorCode::InvalidName
            | ErrorCode::SettingConflict
            | ErrorCode::Usage => ErrorKind::InvalidArgument,
            ErrorCode::UnknownNode | ErrorCode::NoNodes => ErrorKind::NoServer,
            ErrorCode::NodeExists => ErrorKind::NameTaken,
            ErrorCode::NotANumber => ErrorKind::NotANumber,
            ErrorCode::NoQuorum => ErrorKind::NoQuorum,
            ErrorCode::Timeout => ErrorKind::Timeout,
            ErrorCode::Unavailable => ErrorKind::Conflict,
            ErrorCode::ChangeInProgress => ErrorKind::ChangeInProgress,
            ErrorCode::LastNode => ErrorKind::LastServer,
            ErrorCode::InUse => ErrorKind::InUse,
            ErrorCode::Forked => ErrorKind::Forked,
            ErrorCode::DiskFull => ErrorKind::DiskFull,
            ErrorCode::WriteFailed | ErrorCode::AccessDenied | ErrorCode::ReadFailed => {
                ErrorKind::Io
            }
            ErrorCode::Damaged
            | ErrorCode::MissingFiles
            | ErrorCode::ForeignFile
            | ErrorCode::UnsupportedFormat
            | ErrorCode::WrongWal
            | ErrorCode::WrongDirectoryKind
            | ErrorCode::DamagedCompaction => ErrorKind::Damaged,
            _ => ErrorKind::ServerFailed,
        }
    }

    /// Returns true if the failed write may still take effect, possibly only when the store is
    /// reopened. A read that misses the write therefore does not prove that it failed.
    ///
    /// Fix the disk and reopen the store. Then retry only if the call is idempotent, like
    /// [`set`](super::KeyValueStore::set) or [`remove`](super::KeyValueStore::remove). To apply a
    /// change such as an increment exactly once, use a
    /// [`transaction`](super::KeyValueStore::transaction) that also writes a marker key, and does
    /// nothing if the marker exists. Such a transaction can be retried until it succeeds.
    pub fn is_indeterminate(&self) -> bool {
        matches!(&self.0, Origin::Cluster(error) if error.is_indeterminate())
    }

    /// Returns the code that the text begins with, such as `KV-E201`.
    pub fn code(&self) -> &'static str {
        match &self.0 {
            Origin::Cluster(error) => error.code().name(),
            Origin::Library(error) => error.diagnostic.code.unwrap_or(ErrorCode::Unknown).name(),
        }
    }

    /// Returns the text after the code.
    fn text(&self) -> String {
        match &self.0 {
            Origin::Cluster(error) => diagnose(error).without_code(),
            Origin::Library(error) => error.diagnostic.without_code(),
        }
    }
}

impl std::error::Error for Error {}

/// Prints the same text as `Display`, because an error returned from `main` is printed with
/// `Debug`.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.code(), self.text())
    }
}

/// Describes an error of the cluster to a user of the library, whose word for a node is "server".
fn diagnose(error: &ClusterError) -> Diagnostic {
    let mut diagnostic = error.diagnostic();
    match error {
        ClusterError::UnknownNode { label, .. } => {
            diagnostic.message = format!("there is no server named '{label}'");
        }
        ClusterError::NoNodes => diagnostic.message = "the store has no servers".to_owned(),
        ClusterError::LastCopy { label, .. } => {
            diagnostic.message = format!("{label} is the last server and holds keys");
        }
        _ => {}
    }
    diagnostic.hint(hint(error))
}

fn hint(error: &ClusterError) -> String {
    let hint = match error {
        ClusterError::UnknownNode { known, .. } if !known.is_empty() => {
            return format!("the store has {}", first_names(known, NAMED_SERVERS));
        }
        ClusterError::UnknownNode { .. } | ClusterError::NoNodes => "add one with add_server()",
        ClusterError::Storage(error) => return storage_hint(error),
        ClusterError::Limit(LimitError::Key { .. }) => "choose another key",
        ClusterError::Limit(LimitError::Value { .. }) => {
            "raise max_value() (up to 16 MiB), or split the value"
        }
        ClusterError::Limit(LimitError::Transaction { .. }) => "split it into smaller transactions",
        ClusterError::Limit(_) => "choose another name",
        ClusterError::NodeExists { .. } => "choose a name that differs in more than case",
        ClusterError::CorruptTransaction => "overwrite the key with set()",
        ClusterError::NotANumber { .. } => "set it to an integer, or choose another key",
        ClusterError::Overflow { .. } => "set it to another number first",
        ClusterError::NoQuorum { missing, .. } if missing.is_empty() => {
            "add servers, or lower the consistency level"
        }
        ClusterError::Contended { .. } => "try again, with fewer threads on this key",
        ClusterError::ChangeInProgress { .. } => {
            "try again later, or call add_server() or remove_server(), which wait"
        }
        ClusterError::LastCopy { .. } => "add another server first, or delete the keys",
        ClusterError::Setting { .. } => "choose another value",
        ClusterError::EmptyPath => "specify a directory",
        ClusterError::Forked => "open a store after the fork, in the process that uses it",
        _ if error.code() == ErrorCode::DiskFull => FREE_SPACE,
        // A server of the library stops responding only if its disk fails.
        _ => CHECK_DISK,
    };
    hint.to_owned()
}

fn storage_hint(error: &StorageError) -> String {
    let hint = match error {
        StorageError::Damaged { .. } | StorageError::BadCompaction { .. } => {
            "use recover_prefix(true) to keep the intact part; the rest is lost unless other \
             servers have it"
        }
        StorageError::MissingSegment { .. } => {
            "put the files back, or restore the server from the others with recover_prefix(true)"
        }
        StorageError::FromCopy { .. } => {
            "move that log out of the directory, then put back the original, or rebuild the server \
             with recover_prefix(true)"
        }
        StorageError::InUse { .. } => {
            "close the store that has it open, or choose another directory"
        }
        StorageError::DiskFull { .. } => FREE_SPACE,
        StorageError::FlushFailed { .. } => CHECK_DISK,
        other => return other.general_advice("directory"),
    };
    hint.to_owned()
}

const FREE_SPACE: &str = "free some space, then open the store again";
const CHECK_DISK: &str = "check the disk, then open the store again";
/// The maximum number of servers that a hint lists.
const NAMED_SERVERS: usize = 16;

impl From<ClusterError> for Error {
    fn from(error: ClusterError) -> Error {
        Error(Origin::Cluster(error))
    }
}

impl From<LibraryError> for Error {
    fn from(error: LibraryError) -> Error {
        Error(Origin::Library(Box::new(error)))
    }
}

impl From<LimitError> for Error {
    fn from(error: LimitError) -> Error {
        Error(Origin::Cluster(error.into()))
    }
}

impl From<StorageError> for Error {
    fn from(error: StorageError) -> Error {
        Error(Origin::Cluster(error.into()))
    }
}

/// Unwraps the error for the program, which has its own hints.
impl From<Error> for ClusterError {
    fn from(Error(origin): Error) -> ClusterError {
        match origin {
            Origin::Cluster(error) => error,
            Origin::Library(error) => ClusterError::External(error.diagnostic),
        }
    }
}

#[cfg(test)]
mod tests;
