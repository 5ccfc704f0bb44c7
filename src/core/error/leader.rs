//! The reasons why a cluster has no leader.

use serde::Serialize;

/// The reason why a cluster has no leader.
#[derive(Clone, Debug, Serialize)]
pub struct NoLeaderReason {
    /// The cause, such as voters that are down.
    pub why: String,
    /// The nodes that prevent an election.
    #[serde(skip)]
    pub lost: LostMajority,
}

impl NoLeaderReason {
    /// Returns a reason that blames no node.
    #[doc(hidden)]
    pub fn new(why: impl Into<String>) -> NoLeaderReason {
        NoLeaderReason { why: why.into(), lost: LostMajority::default() }
    }
}

/// The nodes that prevent a leader election, as far as the caller knows.
#[derive(Clone, Debug, Default)]
pub struct LostMajority {
    /// The members that are down, voters first.
    pub down: Vec<String>,
    /// The members that are up, but lost their vote along with part of their WAL.
    pub without_vote: Vec<String>,
    /// True if a forced removal has appointed new voters, in which case the old ones must not be
    /// restarted.
    pub has_appointment: bool,
}
