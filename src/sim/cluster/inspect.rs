//! Read-only queries about keys, nodes and the ring. They take no virtual time.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use kvsim_core::error::first_names;
use kvsim_core::types::{Key, NodeId, Time, Value, Version};

use super::view::WorldView;
use super::world::World;
use super::{Cluster, ClusterConfig};
use crate::api::summary::copies_by_node;
use crate::api::{
    CopyState, Error, Fault, InFlightReport, NodeReport, OpenTransactions, Placement, ReplicaCopy, RingReport,
    StatsReport, StoredKeys,
};

/// The most nodes that one note names.
const NAMED_NODES: usize = 3;

impl Cluster {
    /// Returns the configuration. In a recovered cluster, `replicas` and `vnodes` come from the directory.
    #[doc(hidden)]
    pub fn config(&self) -> &ClusterConfig {
        &self.world.config
    }

    /// Returns the virtual time.
    pub fn now(&self) -> Time {
        self.world.now
    }

    /// Returns a read-only view of the hosts, the network and the disks.
    #[doc(hidden)]
    pub fn world_view(&self) -> WorldView<'_> {
        WorldView::new(&self.world, &self.observers.checkers, &self.observers.metrics)
    }

    /// Returns the prompt's open transactions.
    #[doc(hidden)]
    pub fn transactions(&self) -> &OpenTransactions {
        &self.transactions
    }

    /// Describes the requests that stopped commands have left in flight, oldest first.
    #[doc(hidden)]
    pub fn requests_in_flight(&self) -> Vec<InFlightReport> {
        self.replies.describe_in_flight(&self.world, &self.observers.trace)
    }

    /// Returns the labels of all nodes, sorted.
    pub fn members(&self) -> Vec<String> {
        self.world.members()
    }

    /// Returns the active faults: network faults first, then each node's.
    #[doc(hidden)]
    pub fn faults(&self) -> Vec<Fault> {
        self.world.faults()
    }

    /// Returns the current ring: each member's share, and every token. O(tokens).
    #[doc(hidden)]
    pub fn ring(&self) -> RingReport {
        self.world.ring()
    }

    /// Returns the hash, the token and the preference list of a key.
    pub fn locate(&self, key: &[u8]) -> Result<Placement, Error> {
        self.world.locate(key)
    }

    /// Returns the keys with a visible value on `node`, or on all nodes that are up, in byte order.
    ///
    /// # Errors
    /// The node is unknown or down, or an [interrupt](Cluster::set_interrupt) has ended the listing.
    #[doc(hidden)]
    pub fn keys(&self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        self.world.keys(node)
    }

    /// Returns the number of distinct keys with a visible value on the nodes that are up.
    #[doc(hidden)]
    pub fn count(&self) -> u64 {
        self.world.count()
    }

    /// Returns the value of `key` on one node, without side effects. Returns `Some(None)` if the node has no value, and
    /// `None` if the node is not running or is still writing the value.
    pub fn peek(&self, node: &str, key: &[u8]) -> Option<Option<Value>> {
        self.world.peek(node, key)
    }

    /// Returns the nodes with their states, sorted by label.
    #[doc(hidden)]
    pub fn nodes(&self) -> Vec<NodeReport> {
        self.stats().nodes
    }

    /// Returns balance, cache and WAL statistics. O(keys).
    #[doc(hidden)]
    pub fn stats(&self) -> StatsReport {
        stats_of(&self.world, &self.world.stored_keys())
    }
}

pub(super) fn stats_of(world: &World, stored: &StoredKeys) -> StatsReport {
    let members = world.topology.nodes();
    let nodes = world.nodes.iter().map(|(&id, host)| {
        let tokens = members.iter().find(|member| member.id == id).map_or(0, |member| member.vnodes);
        let replica = host.process.as_ref().map(|process| process.replica());
        let report = NodeReport::of(world.label(id), world.state(id), tokens, replica);
        (id, NodeReport { faults: world.faults_of(id), ..report })
    });
    StatsReport::of(nodes, stored, world.topology.ring(), world.clients.counts())
}

/// Says which running nodes do not have one copy of each of their keys, and why.
pub(super) fn notes_on_copies(world: &World, stored: &StoredKeys) -> Vec<String> {
    if world.topology.stage().is_some() {
        return vec!["copies are in flight: a ring change is in progress".to_owned()];
    }

    let owned = copies_by_node(&stored.keys, world.topology.ring(), usize::MAX);
    let mut by_reason = BTreeMap::<_, Vec<String>>::new();
    for (id, label, _) in world.running() {
        let [owned, held] = [&owned, &stored.copies].map(|counts| counts.get(&id).copied().unwrap_or(0));
        let copies = if owned.abs_diff(held) == 1 { "copy" } else { "copies" };
        let difference = match held.cmp(&owned) {
            Ordering::Less => format!("{label} lacks {} {copies}", owned - held),
            Ordering::Greater => format!("{label} has {} outdated {copies}", held - owned),
            Ordering::Equal => continue,
        };
        by_reason.entry(why_behind(world, id)).or_default().push(difference);
    }
    by_reason.into_iter().map(|(why, nodes)| format!("{}: {why}", first_names(&nodes, NAMED_NODES))).collect()
}

fn why_behind(world: &World, id: NodeId) -> String {
    let is_for_it = |key: &Key| world.topology.is_replica(id, key.token());
    let sender = world.processes().find(|(_, process)| {
        let mut unconfirmed = process.node.tasks().filter(|task| !task.has_confirmed(id));
        unconfirmed.any(|task| task.write().is_some() && is_for_it(task.key()))
            || process.node.hints().targets().any(|target| target == id)
    });
    let sender = sender.map(|(sender, _)| sender);

    match world.commands_to_reach(&[id], sender) {
        commands if !commands.is_empty() => format!("a fault holds writes up (at the prompt: {commands})"),
        _ if world.is_recovering(id) => "the leader has not yet restored lost data".to_owned(),
        _ if sender.is_some() => "writes are in flight, or wait as hints (at the prompt: advance 2s)".to_owned(),
        _ => "writes were missed, and no hint is left (at the prompt: repair)".to_owned(),
    }
}

/// Returns what each replica of a key holds, in preference order. Unlike a read, this changes nothing.
///
/// # Errors
/// E130 for an invalid key, E135 if there are no nodes.
pub(super) fn copies_of(world: &World, key: &[u8]) -> Result<Vec<ReplicaCopy>, Error> {
    world.locate(key)?;
    let key = Key::new(key)?;

    // A replica that a write is about to reach should not be shown as missing the key.
    let mut writes: Vec<(NodeId, Version)> = Vec::new();
    for (coordinator, process) in world.processes() {
        for task in process.node.tasks() {
            if let Some((written, version)) = task.write()
                && *written == key
            {
                writes.push((coordinator, version));
            }
        }
    }

    let copy = |&id: &NodeId| {
        let node = world.label(id);
        let held = world.held_of(id, &key);
        let is_sent = |&(from, version): &(NodeId, Version)| {
            held.map(|(held, _)| held) < Some(version) && world.is_responsive(id) && !world.are_partitioned(from, id)
        };

        // A version that is only staged would not survive a kill.
        let is_arriving = match held {
            Some((_, is_written)) => !is_written,
            None => writes.iter().any(is_sent),
        };
        if is_arriving {
            return ReplicaCopy { node, state: CopyState::Arriving, value: None, version: None, intent: None };
        }
        ReplicaCopy::of(node, world.store(id).and_then(|store| store.peek(&key).ok()), world.now)
    };
    Ok(world.topology.replicas(key.token()).as_slice().iter().map(copy).collect())
}
