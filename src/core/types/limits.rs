//! Limits on keys, values, names and clusters, and on how much a node does at once.

use super::{Diagnostic, ErrorCode, error_with_diagnostic};

/// The longest key, in bytes.
pub(super) const MAX_KEY_BYTES: usize = 1_024;
/// The upper bound of `--max-value`, in bytes.
pub const MAX_VALUE_CAP: usize = 16 << 20;
/// The default maximum value size, in bytes.
pub const DEFAULT_MAX_VALUE: usize = 1 << 20;
/// The maximum number of keys in a transaction.
pub(super) const MAX_TRANSACTION_KEYS: usize = 100_000;
/// The maximum total size of a transaction's written keys. The transaction record stores them as
/// one value.
pub(super) const MAX_TRANSACTION_KEY_BYTES: usize = 8 << 20;
/// The maximum total size of the values that a transaction returns.
pub(crate) const MAX_TRANSACTION_READ_BYTES: usize = 32 << 20;
/// The default replication factor.
pub const DEFAULT_REPLICAS: u8 = 3;
/// The default number of virtual nodes per unit of weight.
pub const DEFAULT_VNODES: u16 = 128;
/// The highest replication factor.
pub const MAX_REPLICAS: usize = 7;
/// The maximum number of nodes in a cluster.
pub const MAX_NODES: usize = 1_024;
/// The maximum number of virtual nodes per node.
pub const MAX_VNODES: u16 = 4_096;

/// An input that is outside the limits. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LimitError {
    /// The key is empty or too long. `max` is [`Key::MAX_LEN`](super::Key::MAX_LEN).
    Key { len: usize, max: usize },
    /// The value is too long.
    Value { len: usize, max: usize },
    /// The transaction is too large: `size` exceeds `max`, measured in `unit`.
    Transaction { size: usize, max: usize, unit: &'static str },
    /// The name of a node is invalid.
    Label { label: String },
    /// Windows would change or refuse the name of a new node's directory.
    UnportableLabel { label: String },
    /// A new node is named `all`, which stands for all nodes in a command.
    ReservedLabel,
}

error_with_diagnostic!(LimitError);

impl LimitError {
    /// Returns the error code, such as `KV-E130`.
    pub fn code(&self) -> ErrorCode {
        match self {
            LimitError::Key { .. } => ErrorCode::InvalidKey,
            LimitError::Value { .. } | LimitError::Transaction { .. } => ErrorCode::TooLarge,
            LimitError::Label { .. }
            | LimitError::UnportableLabel { .. }
            | LimitError::ReservedLabel => ErrorCode::InvalidName,
        }
    }

    /// Describes what happened.
    pub fn diagnostic(&self) -> Diagnostic {
        let error = |message: String| Diagnostic::new(self.code(), message);
        match self {
            Self::Key { len, max } => {
                error(format!("a key must be 1 to {max} bytes long, not {len}"))
            }
            Self::Value { len, max } => {
                error(format!("the value is too large ({len} bytes, the limit is {max})"))
            }
            Self::Transaction { size, max, unit } => {
                error(format!("the transaction is too large ({size} {unit}, the limit is {max})"))
                    .unchanged()
            }
            Self::Label { label: name } => error(format!(
                "'{name}' is not a valid name: it must have 1 to 63 characters from A-Z a-z 0-9 . \
                 _ -, start with a letter or digit, and not be LOCK, FORMAT or PEERS"
            )),
            Self::UnportableLabel { label: name } => error(format!(
                "'{name}' is not a valid directory name on Windows, which forbids a final dot and \
                 device names such as AUX, NUL and COM1"
            )),
            Self::ReservedLabel => {
                error("a node cannot be named 'all', because that means every node".to_owned())
            }
        }
    }
}

/// Checks the name of a node, which becomes the name of its directory.
///
/// # Errors
/// E132 unless it matches `[A-Za-z0-9][A-Za-z0-9._-]{0,62}` and differs from the data directory's
/// own file names.
pub fn check_name(name: &str) -> Result<(), LimitError> {
    const RESERVED: [&str; 5] = ["LOCK", "FORMAT", "FORMAT.tmp", "PEERS", "PEERS.tmp"];
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= 63
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        && !RESERVED.iter().any(|file_name| name.eq_ignore_ascii_case(file_name));
    if is_valid { Ok(()) } else { Err(LimitError::Label { label: name.to_owned() }) }
}

/// Checks a new node's name. The rule is the same on all systems, so that scripts and data
/// directories are portable.
///
/// Existing nodes need only pass [`check_name`]: their directories must remain usable.
///
/// # Errors
/// E132 as for [`check_name`], and if the name is `all`, ends in a dot, which Windows drops, or is
/// a Windows device name.
pub fn check_new_name(name: &str) -> Result<(), LimitError> {
    check_name(name)?;
    if name.eq_ignore_ascii_case("all") {
        return Err(LimitError::ReservedLabel);
    }
    // An extension makes no difference: `aux.1` is the device too.
    let stem = name.split('.').next().unwrap_or(name).to_ascii_uppercase();
    let is_device = match stem.as_bytes() {
        [port @ .., b'1'..=b'9'] => matches!(port, b"COM" | b"LPT"),
        other => matches!(other, b"AUX" | b"CON" | b"NUL" | b"PRN"),
    };
    if is_device || name.ends_with('.') {
        return Err(LimitError::UnportableLabel { label: name.to_owned() });
    }
    Ok(())
}

/// The sizes of a node's pages, windows and steps.
///
/// The defaults suit real workloads. Fault campaigns use tiny limits, so that a dozen keys overflow
/// pages and windows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Keys in one page of a transfer, at least 1.
    pub page_keys: usize,
    /// Bytes of keys and values in one page. A larger entry travels alone.
    pub page_bytes: usize,
    /// Bytes that a node reads ahead during a transfer. The read can block for tenths of a second
    /// or more, so this is 0 on threads that also serve real clients.
    pub read_ahead_bytes: usize,
    /// Bytes of keys and values per message: at least a page, and at least the largest entry. The
    /// simulated network drops longer messages. A socket frame fits the default.
    pub frame_bytes: usize,
    /// Transfers that one node sends or receives at once, at least 1: enough to hide the network's
    /// delay, few enough that clients do not wait long behind their pages.
    pub streams: usize,
    /// Hints in flight per replica, at least 1. Kept low to avoid overwhelming a node that has just
    /// recovered.
    pub hint_window: usize,
    /// Keys that a transaction processes concurrently, at least 1. Bounds memory for old values,
    /// and message bursts.
    pub transaction_window: usize,
    /// Parts into which repair splits a differing range, at least 2. With 16, three rounds find one
    /// version in 250,000.
    pub repair_parts: usize,
    /// Repair lists a part instead of splitting it further once it has at most this many versions.
    pub repair_versions: u64,
    /// Ranges in one request for digests, at least 1. Each takes 16 bytes.
    pub digest_ranges: usize,
    /// Records copied per compaction step, at least 1. A thousand take less than a millisecond.
    pub compaction_records: usize,
}

impl Limits {
    /// The limits of a node whose thread also serves real clients.
    pub const REAL_TIME: Limits = Limits { read_ahead_bytes: 0, ..Limits::DEFAULT };

    /// The limits of all other nodes, except in fault campaigns.
    pub const DEFAULT: Limits = Limits {
        page_keys: 500,
        page_bytes: 256 << 10,
        read_ahead_bytes: 32 << 20,
        // An entry with an intent has two values.
        frame_bytes: MAX_KEY_BYTES + 2 * MAX_VALUE_CAP,
        streams: 4,
        hint_window: 16,
        transaction_window: 256,
        repair_parts: 16,
        repair_versions: 64,
        digest_ranges: 1_024,
        compaction_records: 1_000,
    };
}
