//! The cluster that `balance` and `plan` analyse: the session's, or one that the flags of `balance` describe.

use std::sync::Arc;

use kvsim_core::ring::Member;
use kvsim_core::types::{MAX_NODES, MAX_VNODES, NodeId, TokenRange};
use kvsim_sim::api::summary::fair_shares;
use kvsim_sim::cluster::Cluster;

use super::QueryContext;
use crate::command::UsageError;
use crate::command::numbers::grouped;

/// Nodes with their labels and weights. A node's number is its position.
#[derive(Clone)]
pub struct NodeLayout {
    pub labels: Vec<Arc<str>>,
    pub weights: Vec<f64>,
}

impl NodeLayout {
    /// Returns `node1`, `node2` and so on, each of weight 1.
    pub fn numbered(count: u64) -> NodeLayout {
        let labels = (1..=count).map(|number| format!("node{number}").into()).collect();
        NodeLayout { labels, weights: vec![1.0; count as usize] }
    }

    /// Returns the members of a cluster's ring.
    pub fn of(cluster: &Cluster) -> NodeLayout {
        // A member has no weight, but its virtual nodes are in proportion to it.
        let node =
            |member: &Member| (member.label.clone(), f64::from(member.vnodes) / f64::from(cluster.config().vnodes));
        let (labels, weights) = cluster.world_view().ring_members().iter().map(node).unzip();
        NodeLayout { labels, weights }
    }

    pub fn len(&self) -> usize {
        self.labels.len()
    }

    /// Returns true if a node has this label, ignoring case.
    pub fn has(&self, label: &str) -> bool {
        self.labels.iter().any(|known| known.eq_ignore_ascii_case(label))
    }

    /// Returns the layout with one more node. Its default label is the next free `nodeN`.
    pub fn with(mut self, label: Option<String>, weight: f64) -> NodeLayout {
        let mut numbered = (self.len() + 1..).map(|number| format!("node{number}"));
        let label = label.or_else(|| numbered.find(|label| !self.has(label))).unwrap_or_default();
        self.labels.push(label.into());
        self.weights.push(weight);
        self
    }

    /// Returns each node's fair share of all copies, given `copies` replicas per key.
    pub fn fair_shares(&self, copies: u8) -> Vec<f64> {
        fair_shares(&self.weights, copies.into())
    }

    /// Returns each node's number of tokens, for one of [`NodeLayout::vnodes`].
    pub fn tokens(&self, vnodes: u64) -> impl Iterator<Item = u64> {
        self.weights.iter().map(move |weight| (weight * vnodes as f64).round() as u64)
    }

    /// Returns the members of a ring, for one of [`NodeLayout::vnodes`].
    pub fn members(&self, vnodes: u64) -> Vec<Member> {
        let nodes = (0..).zip(self.labels.iter().cloned()).zip(self.tokens(vnodes));
        nodes.map(|((id, label), tokens)| Member { id: NodeId(id), label, vnodes: tokens as u16 }).collect()
    }

    /// Returns the members of the `nth` random ring: the same nodes with different names, and thus different tokens.
    pub fn random_members(&self, vnodes: u64, seed: u64, nth: usize) -> Vec<Member> {
        let rename = |member: Member| Member { label: format!("{seed} {nth} {}", member.id.0).into(), ..member };
        self.members(vnodes).into_iter().map(rename).collect()
    }

    /// Returns how many random rings to average over. Large rings are slow to build, but vary little.
    pub fn rings_for_mean(&self, vnodes: u64) -> usize {
        (500_000 / self.tokens(vnodes).sum::<u64>()).clamp(1, 2_000) as usize
    }

    /// Returns how many random rings to build for a 99 % interval, or `None` if they would take more than seconds.
    pub fn rings_for_interval(&self, vnodes: u64) -> Option<usize> {
        (self.tokens(vnodes).sum::<u64>() <= MAX_INTERVAL_TOKENS).then(|| self.rings_for_mean(vnodes).max(200))
    }

    /// Returns the numbers of virtual nodes to compare, at least one: `--vnodes`, or the session's and valid defaults.
    pub fn vnodes(&self, context: &QueryContext<'_>, defaults: &[u64]) -> Result<Vec<u64>, UsageError> {
        let check = |vnodes: &u64| -> Result<(), UsageError> {
            for weight in &self.weights {
                UsageError::check_weight(*weight, *vnodes as u16)?;
            }
            if self.tokens(*vnodes).sum::<u64>() > MAX_TOKENS {
                let problem = format!("a ring has at most {} tokens", grouped(MAX_TOKENS));
                return Err(context.query.error(problem, "use fewer --vnodes"));
            }
            Ok(())
        };

        let valid_defaults = defaults.iter().copied().filter(|vnodes| check(vnodes).is_ok());
        let given = context.query.counts("--vnodes", 1..=MAX_VNODES.into())?;
        let mut list = given.unwrap_or_else(|| valid_defaults.chain(session_vnodes(context)).collect());
        if list.is_empty() {
            // No default is valid. Add one so that the check below reports why.
            list.push(defaults[0]);
        }
        list.sort_unstable();
        list.dedup();

        for vnodes in &list {
            check(vnodes)?;
        }
        Ok(list)
    }
}

/// Returns the index of the vnode count to feature in the headline: the session's, or else the last.
pub fn featured(context: &QueryContext<'_>, vnodes: &[u64]) -> usize {
    vnodes.iter().position(|count| Some(*count) == session_vnodes(context)).unwrap_or(vnodes.len() - 1)
}

/// Returns the default for `--replicas`.
pub fn default_copies(context: &QueryContext<'_>) -> u64 {
    context.cluster.map_or(3, |cluster| cluster.config().replicas.into())
}

/// Returns a range's share of the hash space.
pub fn width(range: TokenRange) -> f64 {
    // Both ends belong to the range. The 1 is added as a float, because the whole ring would overflow a `u64`.
    ((range.last.0 - range.first.0) as f64 + 1.0) / u64::MAX as f64
}

/// Returns each amount as a share of their sum.
pub fn normalized(amounts: &[f64]) -> Vec<f64> {
    let total: f64 = amounts.iter().sum();
    amounts.iter().map(|amount| amount / total).collect()
}

fn session_vnodes(context: &QueryContext<'_>) -> Option<u64> {
    context.cluster.map(|cluster| cluster.config().vnodes.into())
}

/// The maximum ring size, in tokens, for which an interval is computed.
pub const MAX_INTERVAL_TOKENS: u64 = 50_000;
/// The maximum number of nodes that flags can describe. Node numbers fit in a `u16`.
pub const MAX_DESCRIBED_NODES: u64 = 10_000;
/// The token count of the largest real cluster. Its ring takes 180 MB.
pub const MAX_TOKENS: u64 = MAX_NODES as u64 * MAX_VNODES as u64;
