//! Measures how evenly rings with different numbers of virtual nodes spread keys.
//!
//! Each row comes from a [`Ring`] like the one that the nodes use, so it agrees with `stats` and
//! `addnode` on a cluster with those settings. Without keys, the shares are exact fractions of the
//! hash space.
//!
//! The tokens depend only on the nodes' names, so one ring is a single sample, whatever the seed.
//! Further samples come from renaming the nodes.
//!
//! Tests: `tests/integration/cli/balance.rs`.

use std::collections::BTreeMap;

use kvsim_core::ring::{Member, Ring, weighted_vnodes};
use kvsim_core::types::{DEFAULT_REPLICAS, DEFAULT_VNODES, Key, NodeId, Token};
use serde::Serialize;

use super::Error;
use super::fair_share::fair_shares_of_members;
use super::movement::owners_by_modulo;
use super::summary::{copies_by_node, shares, spread_and_maximum};

/// The most rings that one row averages. Their mean is then within about 1% of the true one.
pub const MAX_RINGS: usize = 1_000;

/// The rings to compare. A field that is `None` comes from the cluster.
#[derive(Clone, Debug)]
pub struct BalanceOptions {
    /// Replaces the cluster's nodes with `node1` to `nodeN`. At least 1.
    pub nodes: Option<u16>,
    /// The numbers of virtual nodes per node: at least one, in ascending order.
    pub vnodes: Option<Vec<u16>>,
    /// The number of replicas per key, from 1 to 7.
    pub replicas: Option<u8>,
    /// The number of rings that each row averages, from 1 to [`MAX_RINGS`]. The first has the
    /// nodes' own names.
    pub rings: u16,
}

/// The balance of several rings of the same nodes.
#[derive(Debug, Serialize)]
pub struct BalanceReport {
    /// The names of the nodes.
    pub ids: Vec<String>,
    /// The number of replicas per key.
    pub replicas: u8,
    /// True if every node holds every key. All rings would then look the same, so the rows count
    /// only primaries.
    pub primaries_only: bool,
    /// The number of keys, or `None` if the rows cover the whole hash space.
    pub keys: Option<u64>,
    /// The number of rings that each row averages.
    pub rings: u16,
    /// The node whose join [`BalanceRow::keys_moved`] describes.
    pub joiner: String,
    /// One row for each number of virtual nodes, then one for `hash mod N`.
    pub rows: Vec<BalanceRow>,
    /// The index of the row with the cluster's own number of virtual nodes, or else with the
    /// highest number.
    #[serde(skip)]
    pub main_row: usize,
    /// Names the nodes whose keys could not be counted.
    #[serde(skip)]
    pub notes: Vec<String>,
}

/// The balance of one placement of the keys. With several rings, `spread`, `fullest` and
/// `keys_moved` are their means, and `shares` and `loads` describe the first.
#[derive(Debug, Serialize)]
pub struct BalanceRow {
    /// The virtual nodes of a node of weight 1, or `None` for `hash mod N`.
    pub vnodes: Option<u16>,
    /// The standard deviation of the [`loads`](BalanceRow::loads).
    pub spread: f64,
    /// The highest load.
    pub fullest: f64,
    /// The lowest and the highest `fullest` of a single ring, if there are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fullest_range: Option<(f64, f64)>,
    /// The share of the keys that get a new primary when a node joins, from 0 to 1.
    pub keys_moved: f64,
    /// Each node's share of all copies, in the order of [`BalanceReport::ids`].
    pub shares: Vec<f64>,
    /// Each node's share divided by its fair share, so 1 is a perfect balance.
    #[serde(skip)]
    pub loads: Vec<f64>,
}

impl BalanceRow {
    /// Averages the rows of one or more rings.
    fn mean(mut rings: Vec<BalanceRow>) -> BalanceRow {
        let mean = |value: fn(&BalanceRow) -> f64| {
            rings.iter().map(value).sum::<f64>() / rings.len() as f64
        };
        let fullest = || rings.iter().map(|ring| ring.fullest);
        let range = (fullest().fold(f64::INFINITY, f64::min), fullest().fold(0.0, f64::max));
        BalanceRow {
            spread: mean(|ring| ring.spread),
            fullest: mean(|ring| ring.fullest),
            fullest_range: if rings.len() > 1 { Some(range) } else { None },
            keys_moved: mean(|ring| ring.keys_moved),
            ..rings.swap_remove(0)
        }
    }
}

impl BalanceReport {
    /// Measures rings without a cluster, using the default settings.
    pub fn without_cluster(options: &BalanceOptions) -> Result<BalanceReport, Error> {
        let input = BalanceInput {
            members: Vec::new(),
            vnodes: DEFAULT_VNODES,
            replicas: DEFAULT_REPLICAS,
            keys: Vec::new(),
        };
        input.measure(options, &|| Ok(()))
    }
}

/// The nodes, settings and keys of a cluster.
pub(crate) struct BalanceInput {
    pub members: Vec<Member>,
    /// The virtual nodes of a member of weight 1.
    pub vnodes: u16,
    pub replicas: u8,
    pub keys: Vec<Key>,
}

impl BalanceInput {
    /// Builds and measures each ring. The only errors are those of `check_interrupt`.
    pub fn measure(
        mut self,
        options: &BalanceOptions,
        check_interrupt: &dyn Fn() -> Result<(), Error>,
    ) -> Result<BalanceReport, Error> {
        if options.nodes.is_some() || self.members.is_empty() {
            let nodes = u32::from(options.nodes.unwrap_or(EXAMPLE_NODES));
            self.members = (1..=nodes).map(|number| self.numbered_member(number)).collect();
        }
        self.replicas = options.replicas.unwrap_or(self.replicas);
        let vnode_counts = options.vnodes.clone().unwrap_or_else(|| self.default_vnode_counts());
        let joiner = self.joiner();

        let mut rows = Vec::new();
        for &vnodes in &vnode_counts {
            let rings = (0..options.rings)
                .map(|ring| self.ring_row(vnodes, ring, &joiner, check_interrupt));
            rows.push(BalanceRow::mean(rings.collect::<Result<_, _>>()?));
        }
        rows.push(self.modulo_row(&joiner));

        let cluster_row = vnode_counts.iter().position(|vnodes| *vnodes == self.vnodes);
        Ok(BalanceReport {
            ids: self.members.iter().map(|member| member.name.to_string()).collect(),
            replicas: self.replicas,
            primaries_only: self.is_fully_replicated(),
            keys: if self.keys.is_empty() { None } else { Some(self.keys.len() as u64) },
            rings: options.rings,
            joiner: joiner.name.to_string(),
            rows,
            main_row: cluster_row.unwrap_or(vnode_counts.len() - 1),
            notes: Vec::new(),
        })
    }

    /// Measures ring number `ring`, on which a node of weight 1 has `vnodes` virtual nodes.
    fn ring_row(
        &self,
        vnodes: u16,
        ring: u16,
        joiner: &Member,
        check_interrupt: &dyn Fn() -> Result<(), Error>,
    ) -> Result<BalanceRow, Error> {
        let on_ring = |member| renamed(self.scaled(member, vnodes), ring);
        let mut members: Vec<Member> = self.members.iter().map(on_ring).collect();
        // As in `stats`, a fair share follows from the virtual nodes that a member really gets.
        let fair_shares = fair_shares_of_members(&members, self.counted_replicas().into());
        let fractions = self.key_fractions(&members, self.counted_replicas());
        check_interrupt()?;

        // On a ring, keys move only to the joiner. So the keys with a new primary are those that
        // the joiner holds when each key has one replica.
        members.push(on_ring(joiner));
        let keys_moved = self.key_fractions(&members, 1).get(&joiner.id).copied().unwrap_or(0.0);
        check_interrupt()?;
        Ok(self.row(Some(vnodes), &fractions, &fair_shares, keys_moved))
    }

    /// Returns the fraction of the keys that each node holds on the ring of `members`.
    fn key_fractions(&self, members: &[Member], replicas: u8) -> BTreeMap<NodeId, f64> {
        let ring = Ring::from_members(members, replicas);
        if self.keys.is_empty() {
            return shares(&ring, replicas.into());
        }
        let copies = copies_by_node(&self.keys, &ring, replicas.into());
        copies
            .into_iter()
            .map(|(node, copies)| (node, copies as f64 / self.keys.len() as f64))
            .collect()
    }

    /// Measures `hash mod N` placement, with the nodes in order of their names.
    fn modulo_row(&self, joiner: &Member) -> BalanceRow {
        let mut before = self.members.clone();
        before.sort_by(|one, other| one.name.cmp(&other.name));
        let mut after = before.clone();
        after.insert(before.partition_point(|member| member.name < joiner.name), joiner.clone());

        let tokens: Vec<Token> = if self.keys.is_empty() {
            // The placements on N and N + 1 nodes repeat after N(N + 1) hashes, so these stand for
            // all hashes.
            (0..(before.len() * after.len()) as u64).map(Token).collect()
        } else {
            self.keys.iter().map(Key::token).collect()
        };

        let mut copies = BTreeMap::new();
        let mut moved = 0_u64;
        for &token in &tokens {
            let owners = owners_by_modulo(&before, self.counted_replicas().into(), token);
            for node in owners.as_slice() {
                *copies.entry(*node).or_default() += 1.0;
            }
            if owners_by_modulo(&before, 1, token) != owners_by_modulo(&after, 1, token) {
                moved += 1;
            }
        }

        // `hash mod N` treats all nodes alike.
        let fair_shares = vec![1.0 / self.members.len() as f64; self.members.len()];
        self.row(None, &copies, &fair_shares, moved as f64 / tokens.len() as f64)
    }

    /// Summarizes the amounts that the nodes hold, which may be in any unit.
    fn row(
        &self,
        vnodes: Option<u16>,
        amounts: &BTreeMap<NodeId, f64>,
        fair_shares: &[f64],
        keys_moved: f64,
    ) -> BalanceRow {
        let total: f64 = amounts.values().sum();
        let share_of = |member: &Member| match amounts.get(&member.id) {
            Some(amount) => amount / total,
            None => 0.0,
        };
        let shares: Vec<f64> = self.members.iter().map(share_of).collect();

        let loads: Vec<f64> =
            shares.iter().zip(fair_shares).map(|(share, fair)| share / fair).collect();
        let (spread, fullest) = spread_and_maximum(&loads);
        BalanceRow { vnodes, spread, fullest, fullest_range: None, keys_moved, shares, loads }
    }

    fn is_fully_replicated(&self) -> bool {
        usize::from(self.replicas) >= self.members.len()
    }

    /// See [`BalanceReport::primaries_only`].
    fn counted_replicas(&self) -> u8 {
        if self.is_fully_replicated() { 1 } else { self.replicas }
    }

    fn default_vnode_counts(&self) -> Vec<u16> {
        let mut counts = vec![1, 8, 32, 128, self.vnodes];
        counts.sort_unstable();
        counts.dedup();
        counts
    }

    /// Returns `member` with the same weight, on a ring where weight 1 stands for `vnodes` virtual
    /// nodes.
    fn scaled(&self, member: &Member, vnodes: u16) -> Member {
        let weight = f64::from(member.vnodes) / f64::from(self.vnodes);
        Member { vnodes: weighted_vnodes(vnodes, weight), ..member.clone() }
    }

    /// Returns the next `nodeN` whose name is free.
    fn joiner(&self) -> Member {
        let is_taken =
            |name: &str| self.members.iter().any(|member| member.name.eq_ignore_ascii_case(name));
        let mut number = self.members.len() as u32 + 1;
        while is_taken(&self.numbered_member(number).name) {
            number += 1;
        }
        let highest_id = self.members.iter().map(|member| member.id.0).max().unwrap_or(0);
        Member { id: NodeId(highest_id + 1), ..self.numbered_member(number) }
    }

    fn numbered_member(&self, number: u32) -> Member {
        Member::new(NodeId(number), format!("node{number}"), self.vnodes)
    }
}

/// Returns `member` with its name on ring number `ring`. On ring 0, that is its own.
fn renamed(member: Member, ring: u16) -> Member {
    if ring == 0 {
        return member;
    }
    Member { name: format!("{}/{ring}", member.name).into(), ..member }
}

/// The number of nodes if neither the options nor the cluster have any.
const EXAMPLE_NODES: u16 = 10;
