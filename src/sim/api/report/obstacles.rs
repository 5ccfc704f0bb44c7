//! The facts from which the prompt chooses the commands that a hint suggests.

use kvsim_core::types::Duration;

/// Everything in a simulated cluster that can keep a request or a ring change from succeeding.
#[derive(Clone, Debug)]
pub struct Obstacles {
    /// All nodes, up or down, in the order in which they joined.
    pub nodes: Vec<NodeObstacles>,
    /// True if any injected fault is active.
    pub has_faults: bool,
    /// True if an injected fault cuts, drops or delays messages.
    pub has_network_fault: bool,
    /// True if messages can outlast the leader's heartbeat interval even without a fault.
    pub has_slow_network: bool,
    /// True if a node's queue has delayed or dropped requests.
    pub is_overloaded: bool,
    /// True if simulated clients are running.
    pub has_clients: bool,
    /// The timeout of a request.
    pub timeout: Duration,
}

/// The obstacles on one node.
#[derive(Clone, Debug)]
pub struct NodeObstacles {
    /// The name of the node.
    pub name: String,
    /// True if it is a member of the ring, or joins it in a change that can no longer abort.
    pub is_member: bool,
    /// True if it has no process.
    pub is_down: bool,
    /// True if an unfinished forced removal has given up on it, so it must not run again.
    pub is_given_up: bool,
    /// True if its process is paused.
    pub is_paused: bool,
    /// True if it was made slow.
    pub is_slow: bool,
    /// True if a partition cuts one of its links.
    pub is_partitioned: bool,
    /// True if an injected disk fault is active.
    pub has_disk_fault: bool,
    /// True if its WAL accepts no writes until a restart.
    pub has_failed_wal: bool,
    /// True if its WAL has failed, and no injected fault explains that.
    pub has_real_disk_failure: bool,
    /// The time until its disk has finished the I/O that it has begun.
    pub disk_busy_for: Duration,
    /// True if it cannot vote, and the other voters are no majority.
    pub is_missing_voter: bool,
    /// True if it has lost its vote along with part of its WAL.
    pub has_lost_vote: bool,
}
