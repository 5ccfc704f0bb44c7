//! The keys that simulated clients read, in a given order.

use std::fmt;

use kvsim_core::types::{Diagnostic, Key};

/// The keys of a trace that the clients have not begun to read. They are fetched one at a time,
/// because a trace may not fit into memory.
pub struct Trace {
    /// Their number.
    pub remaining: u64,
    /// Returns the next of them. An error ends the run.
    pub next_key: Box<dyn FnMut() -> Result<Key, Diagnostic> + Send + Sync>,
}

impl Trace {
    /// Returns the next key, or `None` after the last.
    pub(super) fn take(&mut self) -> Result<Option<Key>, Diagnostic> {
        if self.remaining == 0 {
            return Ok(None);
        }
        self.remaining -= 1;
        (self.next_key)().map(Some)
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "a trace with {} more keys", self.remaining)
    }
}
