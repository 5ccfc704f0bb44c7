//! The requests that simulated clients send, in a given order.

use std::fmt;
use std::iter::Peekable;

use kvsim_core::types::{Diagnostic, Key};

use crate::api::workload::{Slot, TracedRequest};

type Requests = Box<dyn Iterator<Item = Result<TracedRequest, Diagnostic>> + Send + Sync>;

/// The requests of a trace that the clients have not begun. They are fetched one at a time, because
/// a trace may not fit into memory.
pub struct Trace {
    requests: Peekable<Requests>,
    /// The keys that it expects to find, each with the size of its value.
    pub(super) expected: Vec<(Key, usize)>,
}

impl Trace {
    /// An error among the `requests` ends the run. Those of the `expected` keys that the cluster
    /// lacks are preloaded, each with a value of its size.
    pub fn new(
        requests: impl Iterator<Item = Result<TracedRequest, Diagnostic>> + Send + Sync + 'static,
        expected: Vec<(Key, usize)>,
    ) -> Trace {
        Trace { requests: (Box::new(requests) as Requests).peekable(), expected }
    }

    /// Returns the next request, or `None` after the last.
    pub(super) fn take(&mut self) -> Result<Option<TracedRequest>, Diagnostic> {
        self.requests.next().transpose()
    }

    /// Returns the slot of the next request, or `None` after the last. An error is due at once.
    pub(super) fn next_slot(&mut self) -> Option<Slot> {
        self.requests.peek()?.as_ref().map_or(Some(Slot::default()), |request| request.slot)
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Trace").finish_non_exhaustive()
    }
}
