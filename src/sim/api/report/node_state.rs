//! The state of a node and the stage of the ring, for every backend.

use std::fmt;

use kvsim_core::protocol::membership::MemberState;
use kvsim_core::ring::topology::Stage;
use kvsim_core::storage::StorageError;
use kvsim_core::types::{named_enum, serde_by_name};

named_enum! {
    /// The state of a node. If several apply, a report names the worst.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    #[non_exhaustive]
    pub enum NodeState {
        /// It serves requests.
        #[default]
        Up = "up",
        /// Its process is not running.
        Down = "down",
        /// It is not in the ring yet.
        Joining = "joining",
        /// It is being removed. It serves until it is out of the ring.
        Leaving = "leaving",
        /// It may have lost data, and answers no reads until the leader has restored it.
        Recovering = "recovering",
        /// Its disk is full.
        ReadOnly = "read-only",
        /// A write to its disk has failed.
        Stopped = "stopped",
        /// Its process is paused.
        Paused = "paused",
        /// Its process is shutting down.
        Stopping = "stopping",
        /// The reporting node suspects that it has failed.
        Suspect = "suspect",
        /// It has announced its departure to the reporting node.
        Left = "left",
        /// A partition keeps a real node from the majority.
        CutOff = "cut off",
        /// A real node does not answer, for an unknown reason.
        NoAnswer = "no answer",
        /// The address that a real node advertises may lead to another server.
        Unproven = "unproven",
        /// A real node is in no cluster, and waits to be told to found or join one.
        Undecided = "undecided",
    }
}

serde_by_name!(NodeState);

impl NodeState {
    /// Returns the state of a node whose WAL has failed with `failure`.
    pub fn from_failed_log(failure: &StorageError) -> NodeState {
        if matches!(failure, StorageError::DiskFull { .. }) {
            NodeState::ReadOnly
        } else {
            NodeState::Stopped
        }
    }

    /// Returns true if the node is running, but its WAL rejects writes until a restart.
    pub fn has_failed_log(self) -> bool {
        matches!(self, NodeState::ReadOnly | NodeState::Stopped)
    }

    /// Returns true if the node is up according to gossip, but refuses reads or writes.
    pub fn is_outage(self) -> bool {
        self == NodeState::Recovering || self.has_failed_log()
    }
}

/// The state of a node that is known only from gossip.
impl From<MemberState> for NodeState {
    fn from(state: MemberState) -> NodeState {
        match state {
            MemberState::Up => NodeState::Up,
            MemberState::Suspect => NodeState::Suspect,
            MemberState::Down => NodeState::Down,
            MemberState::Left => NodeState::Left,
        }
    }
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns the name of a stage, or `settled` if the ring is not changing.
pub fn stage_name(stage: Option<Stage>) -> &'static str {
    stage.map_or("settled", Stage::name)
}
