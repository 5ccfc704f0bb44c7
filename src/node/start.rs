//! How a node starts: from its log, or as a new one.

use std::collections::{BTreeMap, BTreeSet};

use super::commit::GroupCommit;
use super::{Node, Now, Replica};
use crate::protocol::agent::{Agent, AgentOptions, DurableState};
use crate::protocol::election::HardState;
use crate::protocol::envelope::RunId;
use crate::protocol::hints::{HintOptions, Hints};
use crate::protocol::hlc::HybridClock;
use crate::storage::StorageError;
use crate::storage::disk::Disk;
use crate::storage::log::SyncPolicy;
use crate::storage::store::{RecoveredState, StoreOptions};
use crate::sync::Arc;
use crate::topology::{Topology, TopologyCache};
use crate::types::rng::Rng;
use crate::types::{NodeId, Time, Version};

/// What a node is started with.
#[derive(Debug)]
pub struct NodeConfig {
    /// Where its log is, in the directory `label`.
    pub disk: Arc<dyn Disk>,
    /// Its number.
    pub id: NodeId,
    /// Its name.
    pub label: Arc<str>,
    /// Tells its log from another of the same name.
    pub uid: u64,
    /// How its log, table and cache are kept.
    pub store: StoreOptions,
    /// What it adopts if its log has no newer one.
    pub topology: Arc<Topology>,
    /// Through whom it joins.
    pub contact: Option<NodeId>,
    /// Of the control plane.
    pub agent: AgentOptions,
    /// Of hinted handoff.
    pub hints: HintOptions,
    /// The newest term that is known, and whether all nodes start at once. A node that has lost its vote votes again after that
    /// term if no vote of its can be under way: when all start at once, or it is the only voter.
    pub newest_term: (u64, bool),
    /// The boot of the machine: see [`Replica::begin_boot`].
    pub boot: u128,
    /// Whether it has never run before. Others may have versions that an earlier run gave last and that the log has lost; the
    /// next must not give them again.
    pub is_first: bool,
    /// No other start may draw the same numbers: the first one becomes its [`RunId`].
    pub rng: Rng,
}

impl Node {
    /// Opens the node's log and starts it. `decoded` is shared by nodes whose logs hold the same topology.
    pub fn open(
        start: NodeConfig,
        now: &Now,
        decoded: &mut TopologyCache,
    ) -> Result<(Node, RecoveredState), StorageError> {
        let NodeConfig { disk, id, label, uid, store, topology, contact, mut rng, .. } = start;
        let acknowledges_unsynced = store.log.sync != SyncPolicy::Always;
        let (replica, mut restored) = Replica::open_with(disk, id, &label, uid, store, topology, decoded)?;
        let (term, all_start) = start.newest_term;
        let mut note_start = || {
            // First, for a node has to know what it may have lost, whether or not its disk takes a note of that.
            replica.begin_boot(start.boot, acknowledges_unsynced)?;
            if all_start || replica.topology().record().voters == [id] {
                replica.replace_lost_vote(&mut restored, term)?;
            }
            Ok(())
        };
        match note_start() {
            // The log takes nothing from here on, so nothing is promised or acknowledged that rests on these notes.
            Err(StorageError::DiskFull { .. }) => {}
            noted => noted?,
        }
        let remembered =
            DurableState { ballot: HardState::from_log(restored.ballot.as_deref()), incarnation: restored.incarnation };
        let run = RunId(rng.next_u64());
        let (adopted, began) = (replica.topology(), now.monotonic);
        let mut clock = HybridClock::new(id);
        clock.observe(adopted.record().cleared_before);
        if !planted!(B12) {
            clock.observe(restored.newest.unwrap_or(Version::ZERO));
            clock.observe(Version { time: restored.clock, ..Version::ZERO });
        }
        if !start.is_first {
            clock.restart(run.0 as u16);
        }
        let mut agent = Agent::new(id, label, remembered, adopted, contact, start.agent, began, &mut || rng.next_u64());
        agent.set_condition(replica.condition());
        let node = Node {
            run,
            replica,
            agent_at: agent.wake_at(),
            agent,
            clock,
            hints: Hints::new(start.hints),
            rng,
            tasks: BTreeMap::new(),
            timers: BTreeSet::new(),
            next_task: 0,
            late_answers: 0,
            fenced_for: None,
            commits: GroupCommit::default(),
            hint_check_at: Time::NEVER,
            maintenance_at: Time::NEVER,
            is_observed: false,
            takes_rare_branches: false,
            asks_all_once: false,
            outputs: Vec::new(),
        };
        Ok((node, restored))
    }
}
