//! The errors of the library.
//!
//! An [`Error`] wraps the cluster's error, whose message suggests CLI commands and flags. This
//! module rewords those messages to suggest library calls instead.

use std::fmt;

use crate::error::Error as ClusterError;
use crate::error::{known_nodes, reasons, unchanged};
use crate::storage::StorageError;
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
            Origin::Cluster(error) => {
                library_text(error).unwrap_or_else(|| error.diagnostic().without_code())
            }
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

/// Returns the text after the code, or `None` if the CLI's text suits the library too.
fn library_text(error: &ClusterError) -> Option<String> {
    Some(match error {
        ClusterError::Storage(error) => storage_text(error)?,
        ClusterError::Limit(LimitError::Value { len, max }) => format!(
            "the value is too large ({len} bytes, the limit is {max}); \
             raise max_value() (up to 16 MiB), or split the value"
        ),
        ClusterError::Limit(LimitError::Label { label }) => format!(
            "'{label}' is not a valid server name; use 1 to 63 characters from A-Z a-z 0-9 . _ -, \
             starting with a letter or digit (LOCK, FORMAT and PEERS are reserved)"
        ),
        ClusterError::UnknownNode { label, known } if known.is_empty() => {
            format!("unknown server '{label}': the store has no servers; add one with add_server()")
        }
        ClusterError::UnknownNode { label, known } => {
            format!("unknown server '{label}'; {}", known_nodes(known, "server"))
        }
        ClusterError::NodeExists { label } => {
            format!("server '{label}' already exists (names ignore case); choose another name")
        }
        ClusterError::NoNodes => "the store has no servers; add one with add_server()".to_owned(),
        ClusterError::NoQuorum { is_write, needed, reachable, missing, .. }
            if missing.is_empty() =>
        {
            format!(
                "the consistency level needs {needed} servers, the store has {reachable}{}; \
                 add servers, or lower the level",
                unchanged(*is_write)
            )
        }
        ClusterError::NoQuorum { is_write, needed, reachable, missing, .. } => format!(
            "the consistency level needs {needed} servers, {reachable} can answer{}{}; \
             check the disk, then open the store again",
            reasons(missing),
            unchanged(*is_write)
        ),
        ClusterError::WriteTimeout { needed, acks, missing, .. } => format!(
            "the consistency level needs {needed} servers, {} answered{}: the write may or may not \
             take effect; check the disk, then open the store again; \
             retry the write only if it is safe to apply twice",
            acks.len(),
            reasons(missing)
        ),
        ClusterError::ReplicaDisks { is_full, is_write, needed, acks, missing, .. } => format!(
            "the consistency level needs {needed} servers, {} answered{}{}; \
             {}, then open the store again",
            acks.len(),
            reasons(missing),
            if *is_write { ": the write may or may not take effect" } else { "" },
            if *is_full { "free some space" } else { "check the disk" }
        ),
        ClusterError::ReadTimeout { needed, acks, missing, .. } => format!(
            "the consistency level needs {needed} servers, {} answered{}; \
             check the disk, then open the store again",
            acks.len(),
            reasons(missing)
        ),
        ClusterError::NoMajority { of, needed, reachable, missing, is_disk_full, .. } => format!(
            "{of} needs {needed} servers, {reachable} can answer{}: nothing was changed; \
             {}, then open the store again",
            reasons(missing),
            if *is_disk_full { "free some space" } else { "check the disk" }
        ),
        ClusterError::CommitUnknown { missing } => format!(
            "the transaction may or may not have committed{}; check the disk, then open the store \
             again; retry it only if it is safe to apply twice, or if it writes and checks a \
             marker key",
            reasons(missing)
        ),
        ClusterError::ChangeInProgress { percent } => format!(
            "another thread is adding or removing a server ({percent} %): nothing was changed; \
             try again later, or call add_server() or remove_server(), which wait"
        ),
        ClusterError::LastCopy { label, keys } => format!(
            "'{label}' is the last server and holds {keys} {}: nothing was changed; \
             add another server first, or delete the keys",
            if *keys == 1 { "key" } else { "keys" }
        ),
        ClusterError::ChangeAborted { label } => {
            format!(
                "server '{label}' has failed, so the change was rolled back; open the store again"
            )
        }
        _ => return None,
    })
}

/// Like [`library_text`], for storage errors.
fn storage_text(error: &StorageError) -> Option<String> {
    Some(match error {
        StorageError::Damaged { file, offset, why }
        | StorageError::BadCompaction { file, offset, why } => format!(
            "{file} is damaged at byte {offset} ({why}); use recover_prefix(true) to keep the \
             intact part and restore the rest from the other servers"
        ),
        StorageError::DamagedFormat { file } => {
            format!("{file} is damaged; restore it from a backup, or choose another directory")
        }
        StorageError::MissingSegment { directory, .. } => format!(
            "files are missing from {directory}; put them back, or restore the server from the \
             others with recover_prefix(true)"
        ),
        StorageError::AllWalsGone { directory } => {
            format!(
                "the files of all servers in {directory} are missing; \
                 put them back, or choose another directory"
            )
        }
        StorageError::NothingIntact { label } => format!(
            "no part of the log of {label} is usable, and no other server is left to rebuild it \
             from (damaged files are kept as {label}/*.damaged-N); \
             restore the whole directory from a backup, or choose another directory"
        ),
        StorageError::Foreign { file } => format!(
            "'{}' does not belong to the store; move it elsewhere, or choose another directory",
            file.escape_debug()
        ),
        StorageError::NotPlain { file } => format!(
            "'{}' is a link or a special file, and may point outside the directory; \
             replace it with a copy of its content, or choose another directory",
            file.escape_debug()
        ),
        StorageError::NoFormat { directory } => format!(
            "{directory} holds servers but no FORMAT file; \
             restore FORMAT from a backup, or choose another directory"
        ),
        StorageError::OtherNode { file, .. } => {
            format!(
                "{file} is the log of another server or store; \
                 move it out of the directory, and put back the file that belongs there"
            )
        }
        StorageError::FromCopy { label } => format!(
            "the log of {label} has more records than when the store was closed, so it comes from \
             a copy or from another store; move {label} out of the directory, then put back the \
             original, or rebuild the server with recover_prefix(true)"
        ),
        StorageError::OtherClock { directory, .. } => {
            format!("{directory} holds a simulated cluster; choose another directory")
        }
        StorageError::OfLiveNode { directory } => {
            format!(
                "{directory} belongs to a single live node; \
                 start it with kvsim node, or choose another directory"
            )
        }
        StorageError::InUse { directory, pid } => format!(
            "{directory} is in use{}; close the store that has it open, or choose another \
             directory",
            pid.map_or(String::new(), |pid| format!(" (pid {pid})"))
        ),
        StorageError::DiskFull { file } => format!(
            "the disk is full ({file}): the write is not acknowledged, and the server is \
             read-only; free some space, then open the store again"
        ),
        StorageError::NoRoom { path } => {
            format!(
                "cannot create {path}, the disk is full; free some space, or choose another \
                 directory"
            )
        }
        StorageError::FlushFailed { file, why } => format!(
            "writing {file} failed ({why}): the write is not acknowledged, and the server has \
             stopped; check the disk, then open the store again"
        ),
        StorageError::Permission { path, why } => format!(
            "cannot access {path} ({why}); give this user read and write permission, or choose \
             another directory"
        ),
        StorageError::NotMade { path, why } => {
            format!("cannot create {path} ({why}); check the path, or choose another directory")
        }
        StorageError::Contradiction { setting, given, kept, directory } => {
            format!(
                "{directory} was created with {setting}({kept}), not {given}; \
                 omit the setting, or choose another directory"
            )
        }
        StorageError::Newer { .. }
        | StorageError::Older { .. }
        | StorageError::DeferredSync { .. }
        | StorageError::Unreadable { .. }
        | StorageError::Interrupted
        | StorageError::SegmentReplaced { .. }
        | StorageError::RecordTooLarge { .. } => {
            return None;
        }
    })
}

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

/// Unwraps the error for the CLI, whose messages suggest commands and flags.
impl From<Error> for ClusterError {
    fn from(Error(origin): Error) -> ClusterError {
        match origin {
            Origin::Cluster(error) => error,
            Origin::Library(error) => ClusterError::Relayed(error.diagnostic),
        }
    }
}

#[cfg(test)]
mod tests;
