//! The checkers. They read the [observations](super::world::observation) of the world, and change nothing in it.
//!
//! | module | checks | when |
//! |---|---|---|
//! | [`observe`] | nothing; it gives each observation to the others | always |
//! | [`answers`], [`losses`] | the answers to clients; they keep the [`ack_history`] | always |
//! | [`watcher`] | each answer, message and event | answers and frame sizes always, the rest after [`Cluster::watch`](super::Cluster::watch) |
//! | [`state`] | the present state | on [`Cluster::check`](super::Cluster::check) |
//! | [`convergence`] | that the cluster has recovered by itself | at the end of a campaign's seed |
//!
//! The [`rules`] are the invariants themselves, apart from any cluster. The [`probes`] count rare situations.

pub(super) mod ack_history;
mod answers;
pub mod convergence;
mod disks;
mod losses;
mod observe;
pub mod probes;
pub mod rules;
pub(super) mod state;
mod watcher;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::ack_history::{AckHistory, MAX_FINDINGS};
use self::observe::{EventNotes, ProcessNotes};
use self::rules::Finding;
use self::rules::values::ValueChecker;
use self::watcher::Watcher;
use super::world::World;
use crate::api::CheckReport;
use crate::ring::topology::Topology;
use crate::types::{Epoch, NodeId, Time};

/// The memory of all checkers.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Checkers {
    /// The start and the epoch of the last repair that reached every node.
    equal_since: Option<(Time, Epoch)>,
    /// The last time that a replica got a write from a client or a hint. Replicas may differ after that. While the
    /// watcher is on, it keeps this time for each key instead.
    last_put: Time,
    /// The time at which no version is ahead any more because of a clear from the future.
    clear_outlived: Time,
    /// The nodes that a forced removal has taken out of the ring, until their data is written off.
    removed_by_force: Vec<NodeId>,
    pub acks: AckHistory,
    /// The last topology whose ring was checked, and the result.
    checked_ring: Option<(Arc<Topology>, CheckReport)>,
    pub values: ValueChecker,
    pub violations: ViolationLog,
    pub watcher: Option<Box<Watcher>>,
    /// The highest incarnation on each disk that was later corrupted or removed. The id of a failed joiner is reused.
    had_incarnations: BTreeMap<NodeId, u64>,
    processes: BTreeMap<NodeId, ProcessNotes>,
    event: EventNotes,
}

/// The first [`MAX_FINDINGS`] violations that were found as they happened, each with its time.
#[derive(Debug, Default)]
pub(in crate::cluster) struct ViolationLog(pub Vec<(Time, String)>);

impl ViolationLog {
    pub fn report(&mut self, world: &World, findings: impl IntoIterator<Item = Finding>) {
        let room = MAX_FINDINGS - self.0.len();
        for finding in findings.into_iter().take(room) {
            self.0.push((world.now, finding.describe(|node| world.label(node))));
        }
    }
}
