//! The kinds of requests that no well-behaved client makes.

use crate::types::named_enum;

named_enum! {
    /// Why a request was refused, or its connection cut, before the node had to do with it.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum HostileKind {
        /// Its head was not complete in time.
        SlowHead = "slow_head",
        /// Its body was not complete in time.
        SlowBody = "slow_body",
        /// Its answer was not read in time.
        SlowReader = "slow_reader",
        /// Its head or its body is longer than any may be.
        TooLarge = "too_large",
        /// It has more header fields than any may have.
        TooManyHeaders = "too_many_headers",
        /// It is no HTTP, or can be read in more than one way.
        Malformed = "malformed",
        /// The connection ended in the middle of it.
        Truncated = "truncated",
        /// It is for another host: a page of the web that has its own name point here (DNS rebinding).
        ForeignHost = "foreign_host",
        /// A page of another site sent it, and it would change something.
        ForeignOrigin = "foreign_origin",
    }
}
