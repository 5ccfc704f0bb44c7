//! Builds reports from rings and replicas. All backends share this code, so their numbers are
//! comparable.

use std::collections::BTreeMap;

use kvsim_core::node::Replica;
use kvsim_core::ring::topology::Topology;
use kvsim_core::ring::{Member, Ring, Zone, has_zones};
use kvsim_core::types::prose::list;
use kvsim_core::types::{Entry, Epoch, Key, NodeId, Time};

use super::Error;
use super::fair_share::fair_shares;
use super::report::{
    CopyState, NodeReport, NodeState, OperationCounts, OwnerReport, Placement, ReplicaCopy,
    RingReport, StatsReport, StatusReport, TokenReport,
};

/// A `replica_count` that includes every replica of a key.
pub(crate) const ALL_REPLICAS: usize = usize::MAX;

/// The keys on the nodes that are up.
#[derive(Debug, Default)]
pub struct StoredKeys {
    /// Distinct keys with a visible value, in no order.
    pub keys: Vec<Key>,
    /// The number of copies with a visible value on each node.
    pub copies: BTreeMap<NodeId, u64>,
}

/// The numbers of keys with a visible value on the nodes that are up.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct KeyCounts {
    /// The distinct keys.
    pub keys: u64,
    /// Those keys by their primary.
    pub primaries: BTreeMap<NodeId, u64>,
    /// The copies on each node.
    pub copies: BTreeMap<NodeId, u64>,
}

impl StatsReport {
    /// Counts the copies and primaries of `nodes`, and sums them up. O(keys).
    pub fn new(
        nodes: impl Iterator<Item = (NodeId, NodeReport)>,
        stored: &StoredKeys,
        ring: &Ring,
        operations: OperationCounts,
    ) -> StatsReport {
        let counts = KeyCounts {
            keys: stored.keys.len() as u64,
            primaries: copies_by_node(&stored.keys, ring, 1),
            copies: stored.copies.clone(),
        };
        StatsReport::from_counts(nodes, &counts, ring, operations)
    }

    /// Like [`StatsReport::new`], for keys that are counted already.
    #[doc(hidden)]
    pub fn from_counts(
        nodes: impl Iterator<Item = (NodeId, NodeReport)>,
        counts: &KeyCounts,
        ring: &Ring,
        operations: OperationCounts,
    ) -> StatsReport {
        let mut down_ids = Vec::new();
        let mut reports = Vec::new();
        for (id, node) in nodes {
            if node.state == NodeState::Down {
                down_ids.push(id);
            }
            let keys = counts.copies.get(&id).copied().unwrap_or(0);
            let primaries = counts.primaries.get(&id).copied().unwrap_or(0);
            let share = primaries as f64 / counts.keys.max(1) as f64;
            reports.push(NodeReport { keys, primaries, share, ..node });
        }
        let mut nodes = reports;
        nodes.sort_by(|one, other| one.id.cmp(&other.id));

        // A node without tokens has no share, so it is left out.
        let members = nodes.iter().filter(|node| node.tokens > 0);
        let loads = members.map(|node| NodeLoad {
            tokens: node.tokens,
            zone: node.zone.as_ref(),
            copies: node.keys,
            is_up: node.state != NodeState::Down,
        });
        // All ranges have the same number of replicas.
        let replicas = ring.ranges().next().map_or(1, |(_, owners)| owners.len());
        let (cv, max_over_mean) = balance(loads, replicas);

        let is_down = |id: &NodeId| down_ids.contains(id);
        let is_partial = ring.ranges().any(|(_, owners)| owners.as_slice().iter().all(is_down));
        let notes = stats_notes(&nodes, is_partial);

        let copies = nodes.iter().map(|node| node.keys).sum();
        StatsReport {
            keys: counts.keys,
            is_partial,
            copies,
            nodes,
            cv,
            max_over_mean,
            operations,
            availability: None,
            notes,
        }
    }
}

/// Explains how the nodes that are down affect the numbers of a [`StatsReport`].
fn stats_notes(nodes: &[NodeReport], is_partial: bool) -> Vec<String> {
    let down_nodes = nodes.iter().filter(|node| node.state == NodeState::Down);
    let down_names: Vec<String> = down_nodes.map(|node| node.id.clone()).collect();

    let effect = if is_partial {
        "copies are not counted, nor are keys whose replicas are all down"
    } else {
        "copies are not counted"
    };
    let mut notes = down_note(&down_names, &format!("its {effect}"), &format!("their {effect}"));

    if !down_names.is_empty() && nodes.iter().any(|node| node.store.tombstones > 0) {
        notes.push("no tombstone is purged until every node is up or removed".to_owned());
    }
    notes
}

impl NodeReport {
    /// Reports a node's cache and log; a node that is down has no `replica`. [`StatsReport::new`]
    /// counts its keys.
    pub fn new(
        name: String,
        state: NodeState,
        tokens: u16,
        replica: Option<&Replica>,
    ) -> NodeReport {
        let stats = replica.map(|replica| replica.store().stats()).unwrap_or_default();
        NodeReport { id: name, state, tokens, store: stats.counters, ..NodeReport::default() }
    }
}

impl ReplicaCopy {
    /// Reports the entry that a replica has at the time `now`. `found` is `None` if the replica
    /// cannot be read, and `Some(None)` if it lacks the key.
    pub(crate) fn new(name: String, found: Option<Option<Entry>>, now: Time) -> ReplicaCopy {
        let state = match &found {
            None => CopyState::Unknown,
            Some(None) => CopyState::Missing,
            Some(Some(Entry { value: None, .. })) => CopyState::Deleted,
            Some(Some(entry)) if entry.visible(now).is_none() => CopyState::Expired,
            Some(Some(_)) => CopyState::Stored,
        };

        let entry = found.flatten();
        let value = entry.as_ref().and_then(|entry| entry.visible(now).cloned());
        let intent = entry.as_ref().and_then(Entry::intent).map(|intent| intent.value.clone());
        ReplicaCopy { node: name, state, value, version: entry.map(|entry| entry.version), intent }
    }
}

impl StatusReport {
    /// Reports a node with its share of `ring`, and leaves the other fields empty. A node that is
    /// still joining has no share.
    pub fn new(host_id: u64, node: NodeReport, ring: &RingReport) -> StatusReport {
        let owner = ring.owners.iter().find(|owner| owner.id == node.id);
        let owns = owner.map_or(0.0, |owner| owner.effective);
        StatusReport { node, owns, host_id, ..StatusReport::default() }
    }
}

impl RingReport {
    /// Reports the ring of these members. O(tokens).
    pub fn new(members: &[Member], ring: &Ring, epoch: Epoch) -> RingReport {
        let as_primary = primary_shares(ring);
        let as_replica = shares(ring, ALL_REPLICAS);
        let has_zones = has_zones(members);
        let owners = members.iter().map(|member| {
            let primary = as_primary.get(&member.id).copied().unwrap_or_default();
            let effective = as_replica.get(&member.id).copied().unwrap_or_default();
            let zone = if has_zones { Some(member.zone.clone()) } else { None };
            OwnerReport {
                id: member.name.to_string(),
                zone,
                tokens: member.vnodes,
                primary,
                effective,
            }
        });
        let mut owners: Vec<OwnerReport> = owners.collect();
        owners.sort_by(|one, other| one.id.cmp(&other.id));

        let names: BTreeMap<NodeId, &str> =
            members.iter().map(|member| (member.id, &*member.name)).collect();
        let mut tokens = Vec::new();
        for (token, _) in ring.tokens() {
            let ids = ring.owners(token).as_slice();
            let replicas = ids.iter().filter_map(|id| names.get(id)).map(|name| name.to_string());
            tokens.push(TokenReport { token: token.0, replicas: replicas.collect() });
        }
        RingReport { owners, tokens, epoch, hash: ring.fingerprint() }
    }
}

impl Placement {
    /// Locates `key` in the ring of `topology`. Fails if the ring is empty. O(tokens).
    pub(crate) fn new(key: &Key, topology: &Topology) -> Result<Placement, Error> {
        let ring = topology.ring();
        // The ring wraps around: a key past the last token belongs to the first.
        let owner =
            ring.tokens().find(|(token, _)| *token >= key.token()).or_else(|| ring.tokens().next());
        let (token, _) = owner.ok_or(Error::NoNodes)?;

        let nodes = topology.nodes();
        let replicas: Vec<&Member> = topology
            .replicas(key.token())
            .as_slice()
            .iter()
            .filter_map(|id| nodes.iter().find(|node| node.id == *id))
            .collect();
        let mut zones = Vec::new();
        if has_zones(&nodes) {
            zones.extend(replicas.iter().map(|replica| replica.zone.to_string()));
        }
        Ok(Placement {
            hash: key.token().0,
            token: token.0,
            replicas: replicas.iter().map(|replica| replica.name.to_string()).collect(),
            zones,
        })
    }
}

/// Adds up counts that nodes have reported. The sum saturates, because a faulty node may report any
/// number.
pub fn saturating_sum(counts: impl IntoIterator<Item = u64>) -> u64 {
    counts.into_iter().fold(0, u64::saturating_add)
}

/// Returns a note that names the nodes which are down, followed by the text for `one` or for
/// `several` of them.
pub fn down_note(down: &[String], one: &str, several: &str) -> Vec<String> {
    match down {
        [] => Vec::new(),
        [name] => vec![format!("{name} is down, so {one}")],
        names => vec![format!("{} are down, so {several}", list(names))],
    }
}

/// The note on a listing that was made while the cluster was rebalancing.
pub const REBALANCING_NOTE: &str = "keys were moving between nodes, so some may be missing";

/// Returns a note if the node runs, but refuses requests.
pub fn outage_note(name: &str, state: NodeState) -> Option<String> {
    if state.is_outage() { Some(format!("{name} is running, but {state}")) } else { None }
}

/// Returns the share of the hash space for which each node is the primary, from 0 to 1.
pub fn primary_shares(ring: &Ring) -> BTreeMap<NodeId, f64> {
    shares(ring, 1)
}

/// Returns the share of the hash space for which each node is among the first `replica_count`
/// replicas.
pub(super) fn shares(ring: &Ring, replica_count: usize) -> BTreeMap<NodeId, f64> {
    let mut hashes: BTreeMap<NodeId, u128> = BTreeMap::new();
    for (range, owners) in ring.ranges() {
        // A range includes both ends. The whole ring has 2^64 hashes, which is one more than a u64
        // holds.
        let span = u128::from(range.last.0 - range.first.0) + 1;
        for node in owners.as_slice().iter().take(replica_count) {
            *hashes.entry(*node).or_default() += span;
        }
    }
    hashes.into_iter().map(|(node, span)| (node, span as f64 / (1u128 << 64) as f64)).collect()
}

/// Returns the number of `keys` for which each node is among the first `replica_count` replicas.
pub fn copies_by_node(keys: &[Key], ring: &Ring, replica_count: usize) -> BTreeMap<NodeId, u64> {
    let mut counts = BTreeMap::new();
    for key in keys {
        for node in ring.owners(key.token()).as_slice().iter().take(replica_count) {
            *counts.entry(*node).or_default() += 1;
        }
    }
    counts
}

/// A member's weight and zone, which decide its fair share, and the copies that it holds.
pub(super) struct NodeLoad<'a> {
    pub tokens: u16,
    pub zone: Option<&'a Zone>,
    pub copies: u64,
    pub is_up: bool,
}

/// Returns the [spread and the maximum](spread_and_maximum) of the nodes' loads. A node's load is
/// the number of its copies divided by its fair number, so 1 is even. Nodes that are down are
/// skipped.
pub(super) fn balance<'a>(
    members: impl Iterator<Item = NodeLoad<'a>>,
    replicas: usize,
) -> (f64, f64) {
    // Compute the fair shares over all members, and only then skip the nodes that are down.
    let members: Vec<NodeLoad> = members.collect();
    let claims: Vec<_> = members.iter().map(|node| (f64::from(node.tokens), node.zone)).collect();
    let mut copies = Vec::new();
    let mut shares = Vec::new();
    for (node, share) in members.iter().zip(fair_shares(&claims, replicas)) {
        if node.is_up {
            copies.push(node.copies as f64);
            shares.push(share);
        }
    }

    let counted_copies: f64 = copies.iter().sum();
    if counted_copies <= 0.0 {
        return (0.0, 0.0);
    }

    // Estimate the total number of copies. If the nodes that are up have 3/4 of the shares, they
    // are assumed to hold 3/4 of the copies.
    let total = counted_copies / shares.iter().sum::<f64>();
    let loads: Vec<f64> =
        copies.iter().zip(shares).map(|(copies, share)| copies / (share * total)).collect();
    spread_and_maximum(&loads)
}

/// Returns the standard deviation of `loads` from the fair load of 1, and the highest load.
pub(super) fn spread_and_maximum(loads: &[f64]) -> (f64, f64) {
    let variance =
        loads.iter().map(|load| (load - 1.0) * (load - 1.0)).sum::<f64>() / loads.len() as f64;
    (variance.sqrt(), loads.iter().copied().fold(0.0, f64::max))
}
