//! Structured errors. Each layer has its own error enum, and renders it as a [`Diagnostic`].
//!
//! Code that acts on an error looks at its variant or its [`ErrorCode`], never at its text.

use std::fmt;

use serde::{Serialize, Serializer};

use super::named_enum;

named_enum! {
    /// The kind of an error. Users search for its name, such as `KV-E201`; `kvsim guide errors`
    /// lists them.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    #[non_exhaustive]
    pub enum ErrorCode {
        /// E101: a WAL or the FORMAT file is corrupt.
        Damaged = "KV-E101",
        /// E102: WAL files are missing.
        MissingFiles = "KV-E102",
        /// E103: the data directory holds a file that kvsim did not create, or has lost its FORMAT
        /// file.
        ForeignFile = "KV-E103",
        /// E104: a newer or an older kvsim wrote the files.
        UnsupportedFormat = "KV-E104",
        /// E105: a WAL belongs to another node or cluster.
        WrongWal = "KV-E105",
        /// E106: the directory belongs to another kind of cluster.
        WrongDirectoryKind = "KV-E106",
        /// E107: a compacted segment is corrupt.
        DamagedCompaction = "KV-E107",
        /// E110: another process has the directory open.
        InUse = "KV-E110",
        /// E111: the store was opened before the process forked.
        Forked = "KV-E111",
        /// E120: the disk is full.
        DiskFull = "KV-E120",
        /// E121: a write or fsync failed.
        WriteFailed = "KV-E121",
        /// E122: a file cannot be accessed or created, or a server does not serve this user.
        AccessDenied = "KV-E122",
        /// E123: a file cannot be read.
        ReadFailed = "KV-E123",
        /// E124: a real store is full, or has too little free space for a guest workload.
        NoRoom = "KV-E124",
        /// E130: the key is empty or too long.
        InvalidKey = "KV-E130",
        /// E131: a value or transaction is too large.
        TooLarge = "KV-E131",
        /// E132: the name of a node is invalid.
        InvalidName = "KV-E132",
        /// E133: no node has this name.
        UnknownNode = "KV-E133",
        /// E134: a node with this name already exists.
        NodeExists = "KV-E134",
        /// E135: the cluster has no nodes.
        NoNodes = "KV-E135",
        /// E136: a node is in the wrong state for the request.
        NodeState = "KV-E136",
        /// E137: the value is not an integer, or would overflow.
        NotANumber = "KV-E137",
        /// E138: the key has a value that must not be overwritten.
        KeyExists = "KV-E138",
        /// E139: the condition of a write does not hold.
        ConditionFailed = "KV-E139",
        /// E140: a setting contradicts the data directory.
        SettingConflict = "KV-E140",
        /// E141: an earlier step of the transaction has failed.
        StepFailed = "KV-E141",
        /// E142: the session cannot go back.
        CannotUndo = "KV-E142",
        /// E144: the address cannot be bound.
        CannotListen = "KV-E144",
        /// E145: no node answers.
        NoAnswer = "KV-E145",
        /// E146: the directory belongs to a node that has left.
        NodeLeft = "KV-E146",
        /// E147: this kind of cluster does not support the command.
        Unsupported = "KV-E147",
        /// E148: the node runs in another process.
        AlreadyRunning = "KV-E148",
        /// E149: a real engine's executable is missing, or its process has exited.
        EngineFailed = "KV-E149",
        /// E199: a node has sent an error or a response that this version does not know.
        Unknown = "KV-E199",
        /// E201: too few replicas are reachable.
        NoQuorum = "KV-E201",
        /// E202: too few replicas have answered in time.
        Timeout = "KV-E202",
        /// E203: the request cannot be served now, for example after too many conflicts.
        Unavailable = "KV-E203",
        /// E204: no leader is elected.
        NoLeader = "KV-E204",
        /// E301: a ring change is in progress.
        ChangeInProgress = "KV-E301",
        /// E302: the last node holds keys.
        LastNode = "KV-E302",
        /// E401: the command or an argument is invalid.
        Usage = "KV-E401",
        /// E402: a user-supplied file cannot be read or written.
        File = "KV-E402",
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Compares with a name: `code == "KV-E201"`.
impl PartialEq<&str> for ErrorCode {
    fn eq(&self, name: &&str) -> bool {
        self.name() == *name
    }
}

/// A user-facing error: its code, message and hint.
///
/// It is displayed as one line: `KV-E136 node2 is down; restart it`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Diagnostic {
    /// The code. An interruption and a broken pipe have none.
    pub code: Option<ErrorCode>,
    /// A description of the failure.
    pub message: String,
    /// Advice on what to do next. The program adds it, because it knows what the user can type.
    pub hint: Option<String>,
    /// True if the text adds "nothing was changed". Set only where a user might suspect a partial
    /// change.
    pub says_unchanged: bool,
    /// True if the request may have had an effect, or may still have one.
    pub is_indeterminate: bool,
}

impl Diagnostic {
    /// Creates a diagnostic without a hint.
    #[doc(hidden)]
    pub fn new(code: impl Into<Option<ErrorCode>>, message: impl Into<String>) -> Diagnostic {
        Diagnostic { code: code.into(), message: message.into(), ..Diagnostic::default() }
    }

    /// Sets the hint.
    #[doc(hidden)]
    pub fn hint(self, hint: impl Into<String>) -> Diagnostic {
        Diagnostic { hint: Some(hint.into()), ..self }
    }

    /// Makes the text say that nothing was changed.
    #[doc(hidden)]
    pub fn unchanged(self) -> Diagnostic {
        self.unchanged_if(true)
    }

    /// Sets whether the text says that nothing was changed.
    #[doc(hidden)]
    pub fn unchanged_if(self, says_unchanged: bool) -> Diagnostic {
        Diagnostic { says_unchanged, ..self }
    }

    /// Puts `context` before the message, such as the line of a script.
    #[doc(hidden)]
    pub fn context(self, context: impl fmt::Display) -> Diagnostic {
        Diagnostic { message: format!("{context}: {}", self.message), ..self }
    }

    /// Returns the text without the hint.
    #[doc(hidden)]
    pub fn summary(&self) -> String {
        match self.code {
            Some(code) => format!("{code} {}", self.sentence()),
            None => self.sentence(),
        }
    }

    /// Returns the text without the code. This is the field `message` of an error in JSON.
    #[doc(hidden)]
    pub fn without_code(&self) -> String {
        match &self.hint {
            Some(hint) => format!("{}; {hint}", self.sentence()),
            None => self.sentence(),
        }
    }

    /// Returns the text without the code and the hint.
    #[doc(hidden)]
    pub fn sentence(&self) -> String {
        format!("{}{}", self.message, if self.says_unchanged { UNCHANGED } else { "" })
    }
}

/// Serializes as `code` and `message` (the rest of the text).
impl Serialize for Diagnostic {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let code = self.code.map(ErrorCode::name);
        serializer.collect_map([("code", code), ("message", Some(&self.without_code()))])
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary())?;
        match &self.hint {
            Some(hint) => write!(f, "; {hint}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Diagnostic {}

/// Implements `Display` and `Error` for a type with a method `diagnostic`, and `From` for the
/// errors that it wraps.
#[doc(hidden)]
#[macro_export]
macro_rules! error_with_diagnostic {
    ($type:ident $(, $variant:ident($source:ty))*) => {
        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(&self.diagnostic(), f)
            }
        }

        impl std::error::Error for $type {}

        $(impl From<$source> for $type {
            fn from(error: $source) -> $type {
                $type::$variant(error)
            }
        })*
    };
}

pub use error_with_diagnostic;

const UNCHANGED: &str = "; nothing was changed";
