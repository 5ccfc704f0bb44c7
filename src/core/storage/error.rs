//! Storage errors. Each message has a code to search for, and says what happened and what to do.

use std::io::{self, ErrorKind};

use crate::types::{Diagnostic, ErrorCode, error_with_diagnostic};

/// An error in the data directory or in a WAL.
///
/// A failed WAL returns its error to every later caller, so the error is `Clone` and keeps an I/O
/// error as text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StorageError {
    /// Data on disk is corrupt. Nothing was changed. `file` is relative to the data directory.
    Damaged { file: String, offset: u64, why: String },
    /// The data directory's FORMAT file is corrupt.
    DamagedFormat { file: String },
    /// A segment file is missing or truncated.
    MissingSegment { directory: String, after: u64 },
    /// FORMAT says that there are nodes, but none of their WALs is left.
    AllWalsGone { directory: String },
    /// `--recover prefix` truncated the WAL of `label` before its first topology, and no other WAL
    /// has one.
    NothingIntact { label: String },
    /// A compaction has moved the record. Users never see this error: look the key up again to get
    /// its new location.
    SegmentReplaced { directory: String, segment: u32 },
    /// A file that kvsim did not create is in the data directory. Nothing was changed.
    Foreign { file: String },
    /// A link, a FIFO or a device is in the data directory. Writing to it could change a file
    /// elsewhere. Nothing was changed.
    NotPlain { file: String },
    /// WALs were found without the FORMAT file that says which cluster they belong to. Nothing was
    /// changed.
    NoFormat { directory: String },
    /// A newer kvsim wrote the file. Nothing was changed.
    Newer { file: String, found: u32, known: u32 },
    /// An older kvsim wrote the file, in a format that is no longer supported. Nothing was changed.
    Older { file: String },
    /// An older kvsim crashed and left this marker file: its WAL may claim fsyncs that did not
    /// happen. Nothing was changed.
    DeferredSync { file: String },
    /// The file belongs to another node, or to a node of another cluster. Nothing was changed.
    OtherNode { file: String, found: u64, expected: u64 },
    /// A node's WAL has grown since the data directory was closed. Nothing was changed.
    FromCopy { label: String },
    /// The directory was created with the other kind of clock. Nothing was changed.
    OtherClock { directory: String, is_simulated: bool },
    /// The directory belongs to a single live node, but was opened as a whole store. Nothing was
    /// changed.
    OfLiveNode { directory: String },
    /// A compacted segment is corrupt, or does not hold what its header says.
    BadCompaction { file: String, offset: u64, why: String },
    /// Another process has locked the data directory. Nothing was changed, and a later retry may
    /// succeed.
    InUse { directory: String, pid: Option<u32> },
    /// An append found the disk full. The WAL accepts no more writes in this process, but can still
    /// be read.
    DiskFull { file: String },
    /// The disk is too full to create a directory or one of its files.
    NoRoom { path: String },
    /// A write or fsync failed. The WAL accepts no more writes in this process and does not retry:
    /// after a failed fsync the OS may have dropped the bytes, so a later success would prove
    /// nothing.
    FlushFailed { file: String, why: String },
    /// The operating system denied access. Nothing was changed.
    Permission { path: String, why: String },
    /// A directory or file cannot be created, for a reason other than permission or space. Nothing
    /// was changed.
    NotMade { path: String, why: String },
    /// The operating system failed to open or read a file, which may be intact. Nothing was
    /// changed, and a retry may succeed.
    Unreadable { path: String, why: String },
    /// The user has interrupted a long read, such as the replay of a WAL. Nothing was changed.
    Interrupted,
    /// A record exceeds the limit of the format. Values are checked much earlier; this is the WAL's
    /// own guard.
    RecordTooLarge { len: usize, max: usize },
    /// A flag differs from the setting that the directory was created with. Nothing was changed.
    Contradiction { setting: &'static str, given: u64, kept: u64, directory: String },
}

error_with_diagnostic!(StorageError);

impl StorageError {
    /// Returns the error code, such as `KV-E101`.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Damaged { .. } | Self::DamagedFormat { .. } => ErrorCode::Damaged,
            Self::MissingSegment { .. }
            | Self::AllWalsGone { .. }
            | Self::NothingIntact { .. }
            | Self::SegmentReplaced { .. } => ErrorCode::MissingFiles,
            Self::Foreign { .. } | Self::NotPlain { .. } | Self::NoFormat { .. } => {
                ErrorCode::ForeignFile
            }
            Self::Newer { .. } | Self::Older { .. } | Self::DeferredSync { .. } => {
                ErrorCode::UnsupportedFormat
            }
            Self::OtherNode { .. } | Self::FromCopy { .. } => ErrorCode::WrongWal,
            Self::OtherClock { .. } | Self::OfLiveNode { .. } => ErrorCode::WrongDirectoryKind,
            Self::BadCompaction { .. } => ErrorCode::DamagedCompaction,
            Self::InUse { .. } => ErrorCode::InUse,
            Self::DiskFull { .. } | Self::NoRoom { .. } => ErrorCode::DiskFull,
            Self::FlushFailed { .. } => ErrorCode::WriteFailed,
            Self::Permission { .. } | Self::NotMade { .. } => ErrorCode::AccessDenied,
            Self::Unreadable { .. } | Self::Interrupted => ErrorCode::ReadFailed,
            Self::RecordTooLarge { .. } => ErrorCode::TooLarge,
            Self::Contradiction { .. } => ErrorCode::SettingConflict,
        }
    }

    /// Returns `true` if the files are corrupt, missing, foreign or unsupported, so a restart
    /// cannot help.
    pub fn is_damage(&self) -> bool {
        matches!(
            self.code(),
            ErrorCode::Damaged
                | ErrorCode::MissingFiles
                | ErrorCode::ForeignFile
                | ErrorCode::UnsupportedFormat
                | ErrorCode::WrongWal
                | ErrorCode::DamagedCompaction
        )
    }

    /// Returns `true` if a write may have failed partway, leaving some bytes on disk.
    pub fn is_indeterminate(&self) -> bool {
        matches!(self, Self::DiskFull { .. } | Self::FlushFailed { .. } | Self::Permission { .. })
    }

    /// Creates the error for corruption at `offset` in `file`.
    pub(super) fn damaged(file: &str, offset: u32, why: impl ToString) -> Self {
        Self::Damaged { file: file.to_owned(), offset: offset.into(), why: why.to_string() }
    }

    /// Creates the error for a member whose whole WAL is gone.
    pub(crate) fn missing_wal(label: &str) -> Self {
        Self::MissingSegment { directory: label.to_owned(), after: 0 }
    }

    /// Converts a failed read. It must not be treated as the end of the WAL, because the data may
    /// be acknowledged.
    ///
    /// Only a short or missing file counts as corruption. The hint for corruption discards data,
    /// which would be wrong when the process has only run out of file descriptors or memory.
    pub(super) fn reading(file: &str, offset: u32, error: &io::Error) -> Self {
        match error.kind() {
            ErrorKind::PermissionDenied => {
                Self::Permission { path: file.to_owned(), why: error.to_string() }
            }
            ErrorKind::UnexpectedEof | ErrorKind::NotFound => Self::damaged(file, offset, error),
            _ => Self::Unreadable { path: file.to_owned(), why: error.to_string() },
        }
    }

    /// Converts a failed write, sync, rename or removal.
    #[doc(hidden)]
    pub fn writing(file: &str, error: &io::Error) -> Self {
        let file = file.to_owned();
        let why = error.to_string();
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::DiskFull { file },
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                Self::Permission { path: file, why }
            }
            _ => Self::FlushFailed { file, why },
        }
    }

    /// Converts a failure to create `path`, or a file in it.
    #[doc(hidden)]
    pub fn creating(path: &str, error: &io::Error) -> Self {
        Self::writing(path, error).during_creation()
    }

    /// Rewords a write error during WAL creation, when there is no node yet that could have
    /// stopped.
    #[doc(hidden)]
    pub fn during_creation(self) -> Self {
        match self {
            Self::DiskFull { file } => Self::NoRoom { path: file },
            Self::FlushFailed { file, why } => Self::NotMade { path: file, why },
            other => other,
        }
    }

    /// Describes the error for a user.
    pub fn diagnostic(&self) -> Diagnostic {
        let error = |message: String| Diagnostic::new(self.code(), message);
        let diagnostic = match self {
            Self::Damaged { file, offset, why } => {
                error(format!("{file} is damaged at byte {offset} ({why})")).hint(
                    "use --recover prefix to keep the intact part and restore the rest from the \
                     other replicas",
                )
            }
            Self::DamagedFormat { file } => error(format!("{file} is damaged"))
                .unchanged()
                .hint("restore it from a backup, or choose another --data-dir"),
            Self::MissingSegment { directory, after } => error(format!(
                "the log of {directory} is missing a segment after sequence number {after}"
            ))
            .unchanged()
            .hint(
                "put the file back, or get its data from the other replicas with --recover prefix",
            ),
            Self::AllWalsGone { directory } => {
                error(format!("all node logs in {directory} are missing"))
                    .unchanged()
                    .hint("put the node directories back, or choose another --data-dir")
            }
            Self::NothingIntact { label } => error(format!(
                "the log of {label} is unrecoverable, and no other log is left to rebuild it from \
                 (damaged files are kept as {label}/*.damaged-N)"
            ))
            .hint("restore the whole directory from a backup, or choose another --data-dir"),
            Self::SegmentReplaced { directory, segment } => {
                error(format!("segment {segment} of {directory} was replaced by compaction"))
                    .hint("look the record up again")
            }
            Self::Foreign { file } => {
                error(format!("'{}' is not a kvsim log file", file.escape_debug()))
                    .hint("move it elsewhere, or choose another --data-dir")
            }
            Self::NotPlain { file } => error(format!(
                "'{}' is a link or a special file, and may point outside the data directory",
                file.escape_debug()
            ))
            .hint("replace it with a copy of its content, or choose another --data-dir"),
            Self::NoFormat { directory } => {
                error(format!("{directory} holds node directories but no FORMAT file"))
                    .hint("restore FORMAT from a backup, or choose another --data-dir")
            }
            Self::Newer { file, found, known } => error(format!(
                "{file} has format version {found}, but this kvsim supports only up to {known}"
            ))
            .hint("use a newer kvsim"),
            Self::Older { file } => {
                error(format!("{file} has an old format that this kvsim cannot read"))
                    .unchanged()
                    .hint(
                        "choose a new directory; to keep the data, export it with the kvsim that \
                         wrote it",
                    )
            }
            Self::DeferredSync { file } => {
                error(format!("an older kvsim crashed with unsynced writes and left {file}"))
                    .unchanged()
                    .hint(
                        "open the directory once with that kvsim, or delete the file (a torn write \
                         then counts as corruption)",
                    )
            }
            Self::OtherNode { file, found, expected } => error(format!(
                "{file} is the log of another node or of another cluster (uid {found:016x}, \
                 expected {expected:016x})"
            ))
            .hint("move it out of the data directory, and put back the file that belongs there"),
            Self::FromCopy { label } => error(format!(
                "the log of {label} has more records than when the data directory was closed, so \
                 it comes from a copy or from another cluster"
            ))
            .unchanged()
            .hint(format!(
                "move {label} out of the data directory, then put back the original, or rebuild \
                 the node with --recover prefix"
            )),
            Self::OtherClock { directory, is_simulated: true } => {
                error(format!("{directory} was created for virtual time, not wall-clock time"))
                    .hint("choose another --data-dir")
            }
            Self::OtherClock { directory, is_simulated: false } => {
                error(format!("{directory} was created for wall-clock time, not virtual time"))
                    .hint(
                        "open it with the library (kvsim guide library) or kvsim node, or choose \
                         another --data-dir",
                    )
            }
            Self::OfLiveNode { directory } => {
                error(format!("{directory} belongs to a single live node"))
                    .hint("start it with kvsim node, or choose another directory")
            }
            Self::BadCompaction { file, offset, why } => {
                error(format!("the compacted segment {file} is damaged at byte {offset} ({why})"))
                    .unchanged()
                    .hint(
                        "use --recover prefix to keep the intact part and restore the rest from \
                         the other replicas",
                    )
            }
            Self::InUse { directory, pid } => {
                let process = pid.map_or(String::new(), |pid| format!(" (pid {pid})"));
                error(format!("{directory} is in use by another kvsim{process}"))
                    .hint("stop that process, or choose another --data-dir")
            }
            Self::DiskFull { file } => error(format!(
                "the disk is full ({file}): the write is not acknowledged and the node is read-only"
            ))
            .hint("free some space, then restart the node"),
            Self::NoRoom { path } => error(format!("cannot create {path}, the disk is full"))
                .unchanged()
                .hint("free some space, or choose another --data-dir"),
            Self::FlushFailed { file, why } => error(format!(
                "writing {file} failed ({why}): the node has stopped and acknowledges no \
                 more writes"
            ))
            .hint("check the disk, then restart the node"),
            Self::Permission { path, why } => error(format!("cannot access {path} ({why})"))
                .hint("give this user read and write permission, or choose another --data-dir"),
            Self::NotMade { path, why } => error(format!("cannot create {path} ({why})"))
                .hint("check the path, or choose another --data-dir"),
            Self::Unreadable { path, why } => error(format!("cannot read {path} ({why})"))
                .unchanged()
                .hint("fix the cause, then try again"),
            Self::Interrupted => {
                error("reading was interrupted".to_owned()).unchanged().hint("try again")
            }
            Self::RecordTooLarge { len, max } => {
                error(format!("the record is too large ({len} bytes, the limit is {max})"))
                    .hint("split the write into smaller ones")
            }
            Self::Contradiction { setting, given, kept, directory } => error(format!(
                "--{setting} {given} conflicts with {directory}, which was created with {kept}"
            ))
            .hint("omit the flag, or choose another --data-dir"),
        };
        Diagnostic { is_indeterminate: self.is_indeterminate(), ..diagnostic }
    }
}

#[cfg(test)]
mod tests;
