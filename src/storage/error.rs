//! Storage errors. Each message has a code to search for, and says what happened and what to do.

use std::io::{self, ErrorKind};

/// An error of the data directory or of a log.
///
/// A failed log returns its error to every later caller, so the error is `Clone` and keeps an I/O error as text.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StorageError {
    /// Durable bytes are not what was written. Nothing was changed. `file` is relative to the data directory.
    #[error(
        "KV-E101 {file} is damaged at byte {offset} ({why}); use --recover prefix to keep the intact part and restore \
         the rest from the other replicas"
    )]
    Damaged { file: String, offset: u64, why: String },
    /// The data directory's FORMAT file is damaged.
    #[error("KV-E101 {file} is damaged: nothing was changed; restore it from a backup, or choose another --data-dir")]
    DamagedFormat { file: String },
    /// A segment file is missing or has lost its end.
    #[error(
        "KV-E102 the log of {directory} is missing a segment after sequence number {after}: nothing was changed; put \
         the file back, or get its data from the other replicas with --recover prefix"
    )]
    MissingSegment { directory: String, after: u64 },
    /// FORMAT says that there are nodes, but none of their logs is left.
    #[error(
        "KV-E102 all node logs in {directory} are missing: nothing was changed; put the node directories back, or \
         choose another --data-dir"
    )]
    AllLogsGone { directory: String },
    /// A merge has moved the record. Users never see this error: look the key up again to get its new location.
    #[error("KV-E102 segment {segment} of {directory} was replaced by a merge; look the record up again")]
    SegmentReplaced { directory: String, segment: u32 },
    /// A file that kvsim did not create is in the data directory. Nothing was changed.
    #[error(
        "KV-E103 '{}' is not a kvsim log file; move it elsewhere, or choose another --data-dir", .file.escape_debug()
    )]
    Foreign { file: String },
    /// A link, a FIFO or a device is in the data directory. Writing to it could change a file elsewhere. Nothing was changed.
    #[error(
        "KV-E103 '{}' is a link or a special file, and may point outside the data directory; replace it with a copy \
         of its content, or choose another --data-dir", .file.escape_debug()
    )]
    NotPlain { file: String },
    /// Logs were found without the FORMAT file that says which cluster they belong to. Nothing was changed.
    #[error(
        "KV-E103 {directory} holds node directories but no FORMAT file; restore FORMAT from a backup, or choose another --data-dir"
    )]
    NoFormat { directory: String },
    /// A newer kvsim wrote the file. Nothing was changed.
    #[error("KV-E104 {file} has format version {found}, but this kvsim supports only up to {known}; use a newer kvsim")]
    Newer { file: String, found: u32, known: u32 },
    /// The file belongs to another node, or to a node of another cluster. Nothing was changed.
    #[error(
        "KV-E105 {file} is the log of another node or of another cluster (uid {found:016x}, expected \
         {expected:016x}); move it out of the data directory, and put back the file that belongs there"
    )]
    OtherNode { file: String, found: u64, expected: u64 },
    /// A node's log holds more than it did when the data directory was closed. Nothing was changed.
    #[error(
        "KV-E105 the log of {label} has more records than when the data directory was closed, so it comes from a copy \
         or from another cluster: nothing was changed; move {label} out of the data directory, then put back the \
         original, or rebuild the node with --recover prefix"
    )]
    FromCopy { label: String },
    /// The directory was created with the other kind of clock. Nothing was changed.
    #[error("KV-E106 {directory} was created for {found} time, not {asked} time; choose another --data-dir")]
    OtherClock { directory: String, found: &'static str, asked: &'static str },
    /// The directory is that of one process in a cluster, and was to be opened as a whole store. Nothing was changed.
    #[error("KV-E106 {directory} belongs to a single live node; start it with kvsim node, or choose another directory")]
    OfLiveNode { directory: String },
    /// A merged segment is damaged, or does not hold what its header says.
    #[error(
        "KV-E107 the merged segment {file} is damaged at byte {offset} ({why}): nothing was changed; use --recover \
         prefix to keep the intact part and restore the rest from the other replicas"
    )]
    BadMerge { file: String, offset: u64, why: String },
    /// Another process has locked the data directory. Nothing was changed, and a later retry may succeed.
    #[error(
        "KV-E110 {directory} is in use by another kvsim{}; stop that process, or choose another \
         --data-dir", .pid.map_or(String::new(), |pid| format!(" (pid {pid})"))
    )]
    InUse { directory: String, pid: Option<u32> },
    /// An append found the disk full. The log accepts no more writes in this process, but can still be read.
    #[error(
        "KV-E120 the disk is full ({file}): the write is not acknowledged and the node is read-only; free some space, then restart the node"
    )]
    DiskFull { file: String },
    /// The disk is too full to create a directory or one of its files.
    #[error(
        "KV-E120 cannot create {path}, the disk is full: nothing was changed; free some space, or choose another \
         --data-dir"
    )]
    NoRoom { path: String },
    /// A write or sync failed. The log accepts no more writes in this process and does not retry: after a failed
    /// sync the system may have dropped the bytes, so a later success would prove nothing.
    #[error(
        "KV-E121 writing {file} failed ({why}): the write is not acknowledged and the node has stopped; check the \
         disk, then restart the node"
    )]
    FlushFailed { file: String, why: String },
    /// The operating system denied access. Nothing was changed.
    #[error(
        "KV-E122 cannot access {path} ({why}); give this user read and write permission, or choose another --data-dir"
    )]
    Permission { path: String, why: String },
    /// A directory or file cannot be created, for a reason other than permission or space. Nothing was changed.
    #[error("KV-E122 cannot create {path} ({why}); check the path, or choose another --data-dir")]
    NotMade { path: String, why: String },
    /// The operating system failed to open or read a file, which may be intact. Nothing was changed, and a retry may
    /// succeed.
    #[error("KV-E123 cannot read {path} ({why}): nothing was changed; fix the cause, then try again")]
    Unreadable { path: String, why: String },
    /// A record exceeds the limit of the format. Values are checked much earlier; this is the log's own guard.
    #[error("KV-E131 the record is too large ({len} bytes, the limit is {max}); write less at once")]
    RecordTooLarge { len: usize, max: usize },
    /// A flag differs from the setting that the directory was created with. Nothing was changed.
    #[error(
        "KV-E140 {flag} {given} conflicts with {directory}, which was created with {kept}; omit the flag, or choose \
         another --data-dir"
    )]
    Contradiction { flag: &'static str, given: u64, kept: u64, directory: String },
}

impl StorageError {
    /// Returns the error code, such as `KV-E101`.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Damaged { .. } | Self::DamagedFormat { .. } => "KV-E101",
            Self::MissingSegment { .. } | Self::AllLogsGone { .. } | Self::SegmentReplaced { .. } => "KV-E102",
            Self::Foreign { .. } | Self::NotPlain { .. } | Self::NoFormat { .. } => "KV-E103",
            Self::Newer { .. } => "KV-E104",
            Self::OtherNode { .. } | Self::FromCopy { .. } => "KV-E105",
            Self::OtherClock { .. } | Self::OfLiveNode { .. } => "KV-E106",
            Self::BadMerge { .. } => "KV-E107",
            Self::InUse { .. } => "KV-E110",
            Self::DiskFull { .. } | Self::NoRoom { .. } => "KV-E120",
            Self::FlushFailed { .. } => "KV-E121",
            Self::Permission { .. } | Self::NotMade { .. } => "KV-E122",
            Self::Unreadable { .. } => "KV-E123",
            Self::RecordTooLarge { .. } => "KV-E131",
            Self::Contradiction { .. } => "KV-E140",
        }
    }

    /// Returns `true` if the files are not what this version wrote, so that a restart cannot help.
    pub fn is_damage(&self) -> bool {
        matches!(self.code(), "KV-E101" | "KV-E102" | "KV-E103" | "KV-E104" | "KV-E105" | "KV-E107")
    }

    /// Creates the error for `file`, whose bytes at `offset` are not what was written.
    pub(super) fn damaged(file: &str, offset: u32, why: impl ToString) -> Self {
        Self::Damaged { file: file.to_owned(), offset: offset.into(), why: why.to_string() }
    }

    /// Converts a failed read. It is never the end of the log: the bytes may have been acknowledged.
    ///
    /// Only a file that is too short or gone is damage. The advice for damage gives up data, which would be wrong for
    /// a lack of file descriptors or of memory.
    pub(super) fn reading(file: &str, offset: u32, error: &io::Error) -> Self {
        match error.kind() {
            ErrorKind::PermissionDenied => Self::Permission { path: file.to_owned(), why: error.to_string() },
            ErrorKind::UnexpectedEof | ErrorKind::NotFound => Self::damaged(file, offset, error),
            _ => Self::Unreadable { path: file.to_owned(), why: error.to_string() },
        }
    }

    /// Converts a failed write, sync, rename or removal.
    pub(crate) fn writing(file: &str, error: &io::Error) -> Self {
        let (file, why) = (file.to_owned(), error.to_string());
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::DiskFull { file },
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Self::Permission { path: file, why },
            _ => Self::FlushFailed { file, why },
        }
    }

    /// Converts a failure to create `path`, or a file in it.
    pub(crate) fn creating(path: &str, error: &io::Error) -> Self {
        Self::writing(path, error).during_creation()
    }

    /// Rewords a write error that happened while a log was created: no node exists yet that could have stopped.
    pub(crate) fn during_creation(self) -> Self {
        match self {
            Self::DiskFull { file } => Self::NoRoom { path: file },
            Self::FlushFailed { file, why } => Self::NotMade { path: file, why },
            other => other,
        }
    }
}

#[cfg(test)]
mod tests;
