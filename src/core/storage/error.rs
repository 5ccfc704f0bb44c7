//! Storage errors. Each has a code to search for, and a message that says what happened.

use std::io::{self, ErrorKind};

use super::disk::SYNC_FAILED;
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
    /// The operating system denied access. A write may have begun before that.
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
            Self::Newer { .. } | Self::Older { .. } => ErrorCode::UnsupportedFormat,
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
    pub(crate) fn missing_wal(name: &str) -> Self {
        Self::MissingSegment { directory: name.to_owned(), after: 0 }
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

    /// Describes what happened.
    pub fn diagnostic(&self) -> Diagnostic {
        let says_unchanged = matches!(
            self,
            Self::DamagedFormat { .. }
                | Self::MissingSegment { .. }
                | Self::AllWalsGone { .. }
                | Self::Older { .. }
                | Self::FromCopy { .. }
                | Self::BadCompaction { .. }
                | Self::NoRoom { .. }
                | Self::Unreadable { .. }
                | Self::Interrupted
        );
        Diagnostic {
            says_unchanged,
            is_indeterminate: self.is_indeterminate(),
            ..Diagnostic::new(self.code(), self.message())
        }
    }

    /// Returns advice that holds for the program and the library alike, because it names no command
    /// and no method. `directory` is what the reader calls the data directory when choosing one.
    #[doc(hidden)]
    pub fn general_advice(&self, directory: &str) -> String {
        let choose = format!("choose another {directory}");
        let or_choose = |remedy: &str| format!("{remedy}, or {choose}");
        match self {
            Self::Damaged { .. }
            | Self::BadCompaction { .. }
            | Self::DamagedFormat { .. }
            | Self::FromCopy { .. } => or_choose("restore it from a backup"),
            Self::NoFormat { .. } => or_choose("restore FORMAT from a backup"),
            Self::NothingIntact { .. } => or_choose("restore the whole directory from a backup"),
            Self::MissingSegment { .. } | Self::AllWalsGone { .. } => {
                or_choose("put the files back")
            }
            Self::Foreign { .. } => or_choose("move it elsewhere"),
            Self::NotPlain { .. } => or_choose("replace it with a copy of its content"),
            Self::Newer { .. } => "use a newer kvsim".to_owned(),
            Self::Older { .. } => {
                format!("{choose}, or export the data with the kvsim that wrote it")
            }
            Self::OtherNode { .. } => {
                "move it out of the directory, and put back the file that belongs there".to_owned()
            }
            Self::OtherClock { .. } | Self::OfLiveNode { .. } => choose,
            Self::InUse { .. } => or_choose("stop that process"),
            Self::DiskFull { .. } | Self::NoRoom { .. } => or_choose("free some space"),
            Self::FlushFailed { .. } => "check the disk".to_owned(),
            Self::Permission { .. } => or_choose("give this user read and write permission"),
            Self::NotMade { why, .. } if why.starts_with(SYNC_FAILED) => {
                "check the disk".to_owned()
            }
            Self::NotMade { .. } => or_choose("check the path"),
            Self::Unreadable { .. } => "fix the cause, then try again".to_owned(),
            Self::Interrupted | Self::SegmentReplaced { .. } => "try again".to_owned(),
            Self::RecordTooLarge { .. } => "split the write into smaller ones".to_owned(),
            Self::Contradiction { .. } => or_choose("omit the setting"),
        }
    }

    fn message(&self) -> String {
        match self {
            Self::Damaged { file, offset, why } => {
                format!("{file} is corrupt at byte {offset} ({why})")
            }
            Self::DamagedFormat { file } => format!("{file} is corrupt"),
            Self::MissingSegment { directory, after } => {
                format!("the log of {directory} is missing a segment after record {after}")
            }
            Self::AllWalsGone { directory } => format!("all logs in {directory} are missing"),
            Self::NothingIntact { label } => format!(
                "the log of {label} is unrecoverable, and no other log is left to rebuild it from \
                 (its files are kept as {label}/*.damaged-N)"
            ),
            Self::SegmentReplaced { directory, segment } => {
                format!("segment {segment} of {directory} was replaced by compaction")
            }
            Self::Foreign { file } => format!("'{}' is not a kvsim log file", file.escape_debug()),
            Self::NotPlain { file } => format!(
                "'{}' is a link or a special file, and may point outside the data directory",
                file.escape_debug()
            ),
            Self::NoFormat { directory } => format!("{directory} holds logs but no FORMAT file"),
            Self::Newer { file, found, known } => format!(
                "{file} has format version {found}, but this kvsim supports only up to {known}"
            ),
            Self::Older { file } => format!("{file} has an old format that this kvsim cannot read"),
            Self::OtherNode { file, found, expected } => format!(
                "{file} belongs to another log (its id is {found:016x}, not {expected:016x})"
            ),
            Self::FromCopy { label } => format!(
                "the log of {label} has more records than when the data directory was closed, so \
                 it comes from a copy or from another cluster"
            ),
            Self::OtherClock { directory, is_simulated: true } => {
                format!("{directory} holds a simulated cluster")
            }
            Self::OtherClock { directory, is_simulated: false } => {
                format!("{directory} holds a store that runs in real time, not a simulated cluster")
            }
            Self::OfLiveNode { directory } => format!("{directory} belongs to `kvsim node`"),
            Self::BadCompaction { file, offset, why } => {
                format!("the compacted segment {file} is corrupt at byte {offset} ({why})")
            }
            Self::InUse { directory, pid: Some(pid) } => {
                format!("{directory} is in use by process {pid}")
            }
            Self::InUse { directory, pid: None } => {
                format!("{directory} is in use by another process")
            }
            Self::DiskFull { file } => format!(
                "the disk is full ({file}), so the write is not acknowledged and the log is \
                 read-only"
            ),
            Self::NoRoom { path } => format!("cannot create {path} because the disk is full"),
            Self::FlushFailed { file, why } => format!(
                "writing {file} failed ({why}), so the write is not acknowledged and the log has \
                 stopped"
            ),
            Self::Permission { path, why } => format!("cannot access {path} ({why})"),
            Self::NotMade { path, why } => format!("cannot create {path} ({why})"),
            Self::Unreadable { path, why } => format!("cannot read {path} ({why})"),
            Self::Interrupted => "reading was interrupted".to_owned(),
            Self::RecordTooLarge { len, max } => {
                format!("the record is too large ({len} bytes, the limit is {max})")
            }
            Self::Contradiction { setting, given, kept, directory } => {
                format!("{directory} was created with {setting} = {kept}, not {given}")
            }
        }
    }
}

#[cfg(test)]
mod tests;
