//! What judges a run, and what it remembers for that.

use std::sync::Arc;

use super::ack_history::AckHistory;
use super::check::CheckResults;
use super::observer::Observer;
use crate::sim::checkers::values::ValueChecker;
use crate::topology::Topology;
use crate::types::{Epoch, Time};

/// Judges a run from outside: told of every step, it compares what nodes, disks and clients have with what they should.
#[derive(Debug, Default)]
pub(super) struct Checkers {
    /// When the last pass of repair began that left nobody out, and at which epoch.
    pub(super) equal_since: Option<(Time, Epoch)>,
    /// When a replica was last given what it need not have had: by a client, or as a hint.
    pub(super) last_put: Time,
    pub(super) acks: AckHistory,
    /// What a check has found of the ring of a topology.
    pub(super) checked_ring: Option<(Arc<Topology>, CheckResults)>,
    /// Judges what clients are told.
    pub(super) values: ValueChecker,
    /// What judges have found on the way. At most [`MAX_FINDINGS`](super::acks::MAX_FINDINGS): more say nothing new.
    pub(super) violations: Vec<(Time, String)>,
    /// Judges every event, in tests.
    pub(super) observer: Option<Box<Observer>>,
}
