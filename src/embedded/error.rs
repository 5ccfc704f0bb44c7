//! The errors of the library.
//!
//! Inside it is the error that a cluster gives. That one advises a user of the program, by commands and flags; here the
//! same error advises a program that calls the library.

use std::fmt;

use crate::error::{Error as ClusterError, known_nodes, reasons, unchanged};
use crate::storage::StorageError;
use crate::types::LimitError;

/// Why a call failed. Its text says what happened and what to do.
///
/// ```
/// use kvsim::{ErrorKind, KeyValueStore};
///
/// let error = KeyValueStore::new().set("apple", "red").unwrap_err();
/// assert_eq!(error.kind(), ErrorKind::NoServer);
/// assert_eq!(error.to_string(), "KV-E135 the store has no server; add one by add_server()");
/// ```
pub struct Error(ClusterError);

/// What went wrong, for callers who act on it. Unless said otherwise nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// E130, E131, E132, E401: a key, value, name or setting is outside its limits. E140: a setting is not that of the
    /// directory.
    InvalidArgument,
    /// E133, E135: there is no server of that name, or none at all.
    NoServer,
    /// E134: another server has this name.
    NameTaken,
    /// E137: the value is not a whole number of 64 bits, or would not be one.
    NotANumber,
    /// E201: fewer servers than the level needs can answer.
    NoQuorum,
    /// E202: fewer servers than the level needs have answered. A write may or may not take effect.
    Timeout,
    /// E301: another thread is adding or removing a server.
    ChangeInProgress,
    /// E302: the last server holds keys.
    LastServer,
    /// E136: a server that is needed has failed.
    ServerFailed,
    /// E101 to E107: files of the directory are damaged, missing or not those of this store.
    Damaged,
    /// E110: the directory is open already.
    InUse,
    /// E111: this process is a fork of the one that opened the store.
    Forked,
    /// E120: the disk is full. A write may or may not take effect.
    DiskFull,
    /// E121, E122: the system refuses to write or read. A write may or may not take effect.
    Io,
}

impl Error {
    /// What went wrong.
    pub fn kind(&self) -> ErrorKind {
        match self.code() {
            "KV-E130" | "KV-E131" | "KV-E132" | "KV-E140" | "KV-E401" => ErrorKind::InvalidArgument,
            "KV-E133" | "KV-E135" => ErrorKind::NoServer,
            "KV-E134" => ErrorKind::NameTaken,
            "KV-E137" => ErrorKind::NotANumber,
            "KV-E201" => ErrorKind::NoQuorum,
            "KV-E202" => ErrorKind::Timeout,
            "KV-E301" => ErrorKind::ChangeInProgress,
            "KV-E302" => ErrorKind::LastServer,
            "KV-E110" => ErrorKind::InUse,
            "KV-E111" => ErrorKind::Forked,
            "KV-E120" => ErrorKind::DiskFull,
            "KV-E121" | "KV-E122" => ErrorKind::Io,
            code if code.starts_with("KV-E10") => ErrorKind::Damaged,
            _ => ErrorKind::ServerFailed,
        }
    }

    /// The code that the text begins with, to search for: `KV-E201`.
    pub fn code(&self) -> &'static str {
        self.0.code()
    }
}

impl std::error::Error for Error {}

/// The text: it is what a `main` that returns the error prints.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let code = self.code();
        match &self.0 {
            ClusterError::Limit(error) => limit(error, f),
            ClusterError::Storage(error) => storage(error, f),
            ClusterError::UnknownNode { label, known } if known.is_empty() => {
                write!(f, "{code} there is no server '{label}', nor any other; add one by add_server()")
            }
            ClusterError::UnknownNode { label, known } => {
                write!(f, "{code} there is no server '{label}'; {}", known_nodes(known))
            }
            ClusterError::NodeExists { label } => write!(
                f,
                "{code} there is a server '{label}', and names that differ in case alone are one; choose another name"
            ),
            ClusterError::NoNodes => write!(f, "{code} the store has no server; add one by add_server()"),
            ClusterError::NoQuorum { is_write, needed, reachable, missing } if missing.is_empty() => write!(
                f,
                "{code} the level needs {needed} servers, the store has {reachable}{}; add servers, or lower the level",
                unchanged(*is_write)
            ),
            ClusterError::NoQuorum { is_write, needed, reachable, missing } => write!(
                f,
                "{code} the level needs {needed} servers, {reachable} can answer{}{}; check the disk, then open the store again",
                reasons(missing),
                unchanged(*is_write)
            ),
            ClusterError::WriteTimeout { needed, acks, missing } => write!(
                f,
                "{code} the level needs {needed} servers, {} answered{}: the write may or may not take effect; check the disk, open the store again, then read the key, or write it again",
                acks.len(),
                reasons(missing)
            ),
            ClusterError::ReadTimeout { needed, acks, missing } => write!(
                f,
                "{code} the level needs {needed} servers, {} answered{}; check the disk, then open the store again",
                acks.len(),
                reasons(missing)
            ),
            ClusterError::ChangeInProgress { percent } => write!(
                f,
                "{code} another thread is adding or removing a server ({percent} %): nothing was changed; try again later, or call add_server() or remove_server(), which wait"
            ),
            ClusterError::LastCopy { label, keys } => write!(
                f,
                "{code} '{label}' is the last server and holds {keys} {}: nothing was changed; add another server first, or delete the keys",
                if *keys == 1 { "key" } else { "keys" }
            ),
            ClusterError::ChangeAborted { label } => write!(
                f,
                "{code} server '{label}' has failed, and the change needs it: the servers are as before; open the store again"
            ),
            other => write!(f, "{other}"),
        }
    }
}

fn limit(error: &LimitError, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let code = error.code();
    match error {
        LimitError::Value { len, max } => write!(
            f,
            "{code} a value has at most {max} bytes, this one {len}; raise max_value() (to 16 MiB at most), or split the value"
        ),
        LimitError::Label { label } => write!(
            f,
            "{code} '{label}' cannot name a server; use 1 to 63 of A-Z a-z 0-9 . _ -, the first a letter or digit, and not LOCK, FORMAT or PEERS"
        ),
        LimitError::Key { .. } => write!(f, "{error}"),
    }
}

fn storage(error: &StorageError, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let code = error.code();
    match error {
        StorageError::Damaged { file, offset, why } | StorageError::BadMerge { file, offset, why } => write!(
            f,
            "{code} {file} is damaged at byte {offset} ({why}); restore it from a backup, or keep what precedes the damage by recover_prefix(true)"
        ),
        StorageError::DamagedFormat { file } => {
            write!(f, "{code} {file} is damaged; restore it from a backup, or choose another directory")
        }
        StorageError::MissingSegment { directory, .. } => write!(
            f,
            "{code} files of {directory} are missing; put them back, or let the server recover from the others by recover_prefix(true)"
        ),
        StorageError::AllLogsGone { directory } => write!(
            f,
            "{code} {directory} had servers, and the files of all of them are gone; put them back, or choose another directory"
        ),
        StorageError::Foreign { file } => write!(
            f,
            "{code} '{}' is not a file of a store; move it elsewhere, or choose another directory",
            file.escape_debug()
        ),
        StorageError::NoFormat { directory } => write!(
            f,
            "{code} {directory} holds servers but no FORMAT file; restore FORMAT from a backup, or choose another directory"
        ),
        StorageError::OtherNode { file, .. } => {
            write!(f, "{code} {file} is of another server's log; put it back where it was")
        }
        StorageError::OtherClock { directory, .. } => {
            write!(f, "{code} {directory} holds a simulated cluster; choose another directory")
        }
        StorageError::InUse { directory, pid } => write!(
            f,
            "{code} {directory} is in use{}; close the store that has it, or choose another directory",
            pid.map_or(String::new(), |pid| format!(" (pid {pid})"))
        ),
        StorageError::DiskFull { file } => write!(
            f,
            "{code} the disk is full ({file}): the write is not acknowledged, and the server takes no more; free some space, then open the store again"
        ),
        StorageError::NoRoom { path } => {
            write!(f, "{code} the disk is full, {path} cannot be made; free some space, or choose another directory")
        }
        StorageError::FlushFailed { file, why } => write!(
            f,
            "{code} writing {file} failed ({why}): the write is not acknowledged, and the server takes no more; check the disk, then open the store again"
        ),
        StorageError::Permission { path, why } => write!(
            f,
            "{code} no permission for {path} ({why}); allow this user to read and write there, or choose another directory"
        ),
        StorageError::NotMade { path, why } => {
            write!(f, "{code} {path} cannot be made ({why}); check the path, or choose another directory")
        }
        StorageError::Contradiction { flag, given, kept, directory } => {
            let setting = if *flag == "--replicas" { "copies" } else { "tokens" };
            write!(
                f,
                "{code} {directory} was made with {setting}({kept}), not {given}; leave the setting out, or choose another directory"
            )
        }
        StorageError::Newer { .. } | StorageError::SegmentReplaced { .. } | StorageError::RecordTooLarge { .. } => {
            write!(f, "{error}")
        }
    }
}

impl From<ClusterError> for Error {
    fn from(error: ClusterError) -> Error {
        Error(error)
    }
}

impl From<LimitError> for Error {
    fn from(error: LimitError) -> Error {
        Error(error.into())
    }
}

impl From<StorageError> for Error {
    fn from(error: StorageError) -> Error {
        Error(error.into())
    }
}

/// For the program, whose users have its flags.
impl From<Error> for ClusterError {
    fn from(Error(error): Error) -> ClusterError {
        error
    }
}

#[cfg(test)]
mod tests;
