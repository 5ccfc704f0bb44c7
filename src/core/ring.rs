//! The consistent-hash ring, which decides where each key is stored. [`topology`] adds epochs and
//! ring changes.
//!
//! Each node hashes its label to `vnodes` *tokens* (virtual nodes) on a circle of 2^64 positions. A
//! key's replicas are the first distinct nodes at or after the key's xxh3 hash ([`Ring::owners`];
//! Karger et al. 1997; DeCandia et al., "Dynamo", 2007). Tokens depend only on labels and weights,
//! never on the join order (RING-1).
//!
//! A joining node adds its tokens and moves no others, so keys move only to that node: about 1/n of
//! the data, if it is one of n equal nodes. [`Ring::diff`] computes exactly those ranges. With one
//! replica per key:
//!
//! ```text
//! before   ---A-----------B-------C---     B owns the range (A, B]
//! D joins  ---A-----D-----B-------C---     (A, D] moves from B to D; nothing else moves
//! ```
//!
//! Replica lists are precomputed in linear time by walking the circle backwards: a token's replicas
//! are its own node, followed by those of the next token. A lookup indexes by the top bits of the
//! hash, then checks a token or two.
//!
//! Caveats: a token costs about 45 bytes, so the largest cluster (1,024 nodes of 4,096 vnodes) has
//! a ring of 180 MB. If the tokens of two members collide, the smaller label wins, and the other
//! member has one token less.
//!
//! Tests: `ring/tests.rs` compares the ring with the plain model in `ring/naive.rs`;
//! `benches/parts/ring.rs` measures it.

pub mod naive;
#[cfg(test)]
mod tests;
pub mod topology;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::types::{
    DEFAULT_COPIES, DEFAULT_VNODES, MAX_COPIES, MAX_VNODES, NodeId, Replicas, Token, TokenRange,
};

/// Places keys on named nodes by consistent hashing. It stores no keys.
///
/// When a node is added, keys move only to that node. When one is removed, only its keys move.
/// Placement depends on the names, weights, replica count and virtual node count, but not on
/// insertion order or platform. A cluster with the same nodes and settings places keys identically.
/// So does a [`KeyValueStore`](crate::KeyValueStore), which defaults to 150 virtual nodes.
///
/// ```
/// use kvsim_core::Ring;
///
/// let before = Ring::new(["a", "b", "c"]).with_replicas(2);
/// assert_eq!(before.replicas("apple").count(), 2);
///
/// let mut after = before.clone();
/// after.add_node("d", 2.0); // twice the share of each other node
/// for key in ["apple", "banana", "cherry"] {
///     assert!(after.primary(key) == before.primary(key) || after.primary(key) == Some("d"));
/// }
/// ```
///
/// A lookup takes expected constant time. Each change rebuilds the ring in O(t log t) for t virtual
/// nodes, so prefer passing all nodes to [`Ring::new`] or [`Ring::weighted`].
#[derive(Clone, PartialEq)]
pub struct Ring {
    /// Sorted and unique.
    tokens: Box<[Token]>,
    /// For each token, the replicas of the keys after the previous token and up to this one. The
    /// first replica is the node that the token belongs to.
    owners: Box<[Replicas]>,
    index: PrefixIndex,
    /// Sorted by id.
    nodes: Box<[WeightedNode]>,
    copies: u8,
    /// Virtual nodes per unit of weight.
    vnodes: u16,
}

impl Ring {
    /// Returns a ring of nodes of weight 1, with 3 replicas of each key and 128 virtual nodes per
    /// node. A repeated name counts once.
    pub fn new(names: impl IntoIterator<Item = impl AsRef<str>>) -> Ring {
        Ring::weighted(names.into_iter().map(|name| (name, 1.0)))
    }

    /// Like [`Ring::new`], with a [weight](Ring::add_node) for each name. A repeated name keeps its
    /// first weight.
    pub fn weighted(nodes: impl IntoIterator<Item = (impl AsRef<str>, f64)>) -> Ring {
        let nodes = nodes.into_iter().map(|(name, weight)| (Arc::from(name.as_ref()), weight));
        Ring::of_weights(nodes, DEFAULT_COPIES, DEFAULT_VNODES)
    }

    /// Sets the number of replicas per key, clamped to `1..=7`.
    #[must_use]
    pub fn with_replicas(self, replicas: u8) -> Ring {
        Ring::of_weights(self.weights(), replicas, self.vnodes)
    }

    /// Sets the number of virtual nodes per unit of weight, clamped to `1..=4096`. More spread the
    /// keys more evenly.
    #[must_use]
    pub fn with_vnodes(self, vnodes: u16) -> Ring {
        Ring::of_weights(self.weights(), self.copies, vnodes.clamp(1, MAX_VNODES))
    }

    /// Adds a node. Returns false, and changes nothing, if the ring has a node of that name.
    ///
    /// The node's share of the keys is proportional to its `weight`, normally 1. It gets `weight`
    /// times [`vnodes`](Ring::with_vnodes) virtual nodes, rounded and clamped to `1..=4096`.
    pub fn add_node(&mut self, name: &str, weight: f64) -> bool {
        let is_new = !self.contains(name);
        if is_new {
            *self = Ring::of_weights(
                self.weights().chain([(name.into(), weight)]),
                self.copies,
                self.vnodes,
            );
        }
        is_new
    }

    /// Removes a node. Returns false if the ring has no node of that name.
    pub fn remove_node(&mut self, name: &str) -> bool {
        let is_known = self.contains(name);
        if is_known {
            let others = self.weights().filter(|(label, _)| **label != *name);
            *self = Ring::of_weights(others, self.copies, self.vnodes);
        }
        is_known
    }

    /// Returns the names of the nodes, sorted.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &str> {
        self.nodes.iter().map(|node| &*node.label)
    }

    /// Returns the first replica of `key`, or `None` if the ring has no nodes.
    pub fn primary(&self, key: impl AsRef<[u8]>) -> Option<&str> {
        self.label(*self.owners(Token::of(key.as_ref())).as_slice().first()?)
    }

    /// Returns the distinct nodes that hold `key`, in preference order. A ring with fewer nodes
    /// than replicas returns all its nodes.
    pub fn replicas(&self, key: impl AsRef<[u8]>) -> impl Iterator<Item = &str> + Clone {
        let owners = self.owners(Token::of(key.as_ref()));
        owners.as_slice().iter().filter_map(|id| self.label(*id))
    }

    fn contains(&self, name: &str) -> bool {
        self.nodes().any(|label| label == name)
    }

    fn weights(&self) -> impl Iterator<Item = (Arc<str>, f64)> {
        self.nodes.iter().map(|node| (Arc::clone(&node.label), node.weight))
    }

    #[inline]
    fn label(&self, id: NodeId) -> Option<&str> {
        // Fast path: in a ring built by `of_weights`, a node's id is its index.
        let guess = self.nodes.get(id.0 as usize).filter(|node| node.id == id);
        let node = guess.or_else(|| self.nodes.iter().find(|node| node.id == id))?;
        Some(&node.label)
    }

    /// Builds a ring from labels and weights. Ids are assigned in label order, so the same nodes
    /// give equal rings.
    fn of_weights(weights: impl Iterator<Item = (Arc<str>, f64)>, copies: u8, vnodes: u16) -> Ring {
        let mut by_label = BTreeMap::new();
        for (label, weight) in weights {
            // This turns NaN into 0, so that a ring equals itself.
            by_label.entry(label).or_insert(weight.max(0.0));
        }

        let node = |((label, weight), id)| WeightedNode { id: NodeId(id), label, weight };
        let nodes: Box<[WeightedNode]> = by_label.into_iter().zip(0..).map(node).collect();
        let members = Vec::from_iter(nodes.iter().map(|node| node.member(vnodes)));
        Ring { nodes, vnodes, ..Ring::of_members(&members, copies) }
    }
}

/// A ring without nodes, with the settings of [`Ring::new`].
impl Default for Ring {
    fn default() -> Ring {
        Ring::of_members(&[], DEFAULT_COPIES)
    }
}

/// Omits the tokens, which are derived from the other fields and number in the thousands.
impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = Vec::from_iter(self.weights());
        f.debug_struct("Ring")
            .field("nodes", &nodes)
            .field("replicas", &self.copies)
            .field("vnodes", &self.vnodes)
            .finish()
    }
}

/// A node as the ring sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The node's id.
    pub id: NodeId,
    /// The node's name. Its tokens are hashed from this.
    pub label: Arc<str>,
    /// The number of its tokens: `--vnodes` times its weight.
    pub vnodes: u16,
}

/// A range of tokens whose replica *set* differs between two rings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RangeMove {
    /// The tokens.
    pub range: TokenRange,
    /// The replicas in the old ring.
    pub old: Replicas,
    /// The replicas in the new ring.
    pub new: Replicas,
}

/// A node with its weight, which determines its tokens for any `vnodes` setting.
#[derive(Clone, PartialEq)]
struct WeightedNode {
    id: NodeId,
    label: Arc<str>,
    weight: f64,
}

impl WeightedNode {
    fn of(member: &Member) -> WeightedNode {
        let weight = f64::from(member.vnodes) / f64::from(DEFAULT_VNODES);
        WeightedNode { id: member.id, label: Arc::clone(&member.label), weight }
    }

    fn member(&self, vnodes: u16) -> Member {
        Member {
            id: self.id,
            label: Arc::clone(&self.label),
            vnodes: weighted_vnodes(vnodes, self.weight),
        }
    }
}

// The interface for clusters, which identify nodes by id and keys by token.
impl Ring {
    /// Builds the ring of `members`, with each key on `copies` distinct nodes, or on all if there
    /// are fewer. `copies` is clamped to 1 to [`MAX_COPIES`]. Takes O(t log t) for t tokens.
    ///
    /// A member without vnodes gets no keys. If members share a label, the one with the lowest id
    /// gets the tokens of that label, and the tokens of the others depend on their ids too.
    #[doc(hidden)]
    pub fn of_members(members: &[Member], copies: u8) -> Ring {
        let mut lowest_ids: BTreeMap<&str, NodeId> = BTreeMap::new();
        for member in members {
            let lowest = lowest_ids.entry(&member.label).or_insert(member.id);
            *lowest = member.id.min(*lowest);
        }

        let claims = members.iter().flat_map(|member| {
            let owns_label = lowest_ids.get(&*member.label) == Some(&member.id);
            member_tokens(member, owns_label).map(move |token| (token, member))
        });
        let mut nodes: Box<[WeightedNode]> = members.iter().map(WeightedNode::of).collect();
        nodes.sort_by_key(|node| node.id);
        Ring { nodes, ..Ring::place(claims.collect(), copies) }
    }

    /// Builds a ring from the members' tokens, given in any order. Leaves `nodes` empty.
    fn place(mut claims: Vec<(Token, &Member)>, copies: u8) -> Ring {
        // A token that several members claim goes to the smallest label, regardless of who joined
        // first.
        claims.sort_unstable_by_key(|&(token, member)| (token, &member.label, member.id));
        claims.dedup_by_key(|(token, _)| *token);

        let tokens: Box<[Token]> = claims.iter().map(|(token, _)| *token).collect();
        let copies = copies.clamp(1, MAX_COPIES as u8);
        let owners = replicas_by_token(&claims, copies.into());
        Ring {
            index: PrefixIndex::new(&tokens),
            tokens,
            owners,
            nodes: Box::default(),
            copies,
            vnodes: DEFAULT_VNODES,
        }
    }

    /// Returns the distinct nodes that hold `token`, in preference order; none only if the ring has
    /// no tokens. Takes expected O(1).
    #[doc(hidden)]
    pub fn owners(&self, token: Token) -> &Replicas {
        let start = self.index.position(token);
        let passed = self.tokens[start..].iter().take_while(|at| **at < token).count();
        // Past the last token, wrap around to the first.
        self.owners.get(start + passed).or(self.owners.first()).unwrap_or(&Replicas::NONE)
    }

    /// Returns true if `node` is a replica of every token of `range`.
    pub(crate) fn owns_all(&self, node: NodeId, range: TokenRange) -> bool {
        // Each arc ends at a token of the ring.
        let first = self.tokens.partition_point(|token| *token < range.first);
        let arc_ends = self.tokens[first..].iter().take_while(|token| **token < range.last);
        arc_ends.chain([&range.last]).all(|token| self.owners(*token).contains(node))
    }

    /// Returns the ranges whose replica set differs in `next`, ascending. This is the minimum that
    /// a join or removal must move: each range is copied to the nodes that gain it, and discarded
    /// by the nodes that lose it.
    ///
    /// Adjacent identical moves are merged, and a change of preference order alone is ignored.
    /// O(tokens of both rings).
    #[doc(hidden)]
    pub fn diff(&self, next: &Ring) -> Vec<RangeMove> {
        let mut moves = Vec::new();
        let mut olds = self.ranges();
        let mut news = next.ranges();
        let mut old = olds.next();
        let mut new = news.next();
        // Both lists cover all tokens in order, so the two current ranges always overlap. In that
        // overlap neither ring changes its replicas.
        while let (Some((old_range, old_owners)), Some((new_range, new_owners))) = (old, new) {
            let last = old_range.last.min(new_range.last);
            if !old_owners.same_set(new_owners) {
                let range = TokenRange { first: old_range.first.max(new_range.first), last };
                push_joined(&mut moves, RangeMove { range, old: *old_owners, new: *new_owners });
            }

            if old_range.last == last {
                old = olds.next();
            }
            if new_range.last == last {
                new = news.next();
            }
        }
        moves
    }

    /// Returns the ranges between adjacent tokens with their replicas, ascending. They cover the
    /// ring exactly once; the range that wraps around is split in two. An empty ring yields one
    /// range without replicas.
    #[doc(hidden)]
    pub fn ranges(&self) -> impl Iterator<Item = (TokenRange, &Replicas)> {
        // No range follows a last token of `u64::MAX`.
        let behind_last = self.tokens.last().map_or(Some(0), |last| last.0.checked_add(1));
        let wrapped = behind_last.map(|first| {
            let range = TokenRange { first: Token(first), last: TokenRange::ALL.last };
            (range, self.owners.first().unwrap_or(&Replicas::NONE))
        });

        let mut first = Token(0);
        let between = self.tokens.iter().zip(&self.owners).map(move |(token, owners)| {
            let range = TokenRange { first, last: *token };
            first = Token(token.0.wrapping_add(1));
            (range, owners)
        });
        between.chain(wrapped)
    }

    /// Returns the tokens with the node that each belongs to, ascending.
    #[doc(hidden)]
    pub fn tokens(&self) -> impl Iterator<Item = (Token, NodeId)> {
        self.tokens
            .iter()
            .zip(&self.owners)
            .filter_map(|(token, owners)| Some((*token, *owners.as_slice().first()?)))
    }

    /// Returns a hash of the tokens and owners, to check that nodes at the same epoch agree
    /// (RING-7). O(tokens).
    #[doc(hidden)]
    pub fn fingerprint(&self) -> u64 {
        let mut hash = Xxh3::new();
        for (token, owners) in self.tokens.iter().zip(&self.owners) {
            hash.update(&token.0.to_le_bytes());
            hash.update(&[owners.as_slice().len() as u8]);
            for node in owners.as_slice() {
                hash.update(&node.0.to_le_bytes());
            }
        }
        hash.digest()
    }
}

/// Maps the top bits of a hash to the first token to look at. There are at least as many prefixes
/// as tokens, and hashes are uniform, so few tokens share one.
#[derive(Clone, PartialEq)]
struct PrefixIndex {
    /// For each prefix, the number of tokens with a lower prefix.
    first: Box<[u32]>,
    /// Bits to drop from a hash.
    shift: u32,
}

impl PrefixIndex {
    fn new(tokens: &[Token]) -> PrefixIndex {
        // One bucket would need a shift by all 64 bits, which overflows.
        let buckets = tokens.len().next_power_of_two().max(2);
        let shift = u64::BITS - buckets.trailing_zeros();

        let mut position = 0;
        let first = (0..buckets as u64).map(|bits| {
            while tokens.get(position).is_some_and(|token| token.0 >> shift < bits) {
                position += 1;
            }
            position as u32
        });
        PrefixIndex { first: first.collect(), shift }
    }

    /// Returns the position of the first token whose prefix is at least that of `token`.
    fn position(&self, token: Token) -> usize {
        self.first[(token.0 >> self.shift) as usize] as usize
    }
}

/// Returns `vnodes` times `weight`, rounded and clamped to between 1 and [`MAX_VNODES`].
pub(crate) fn weighted_vnodes(vnodes: u16, weight: f64) -> u16 {
    // The cast saturates, and turns NaN into 0.
    ((f64::from(vnodes) * weight).round() as u16).clamp(1, MAX_VNODES)
}

/// Returns the tokens of one member. Each is the hash of its label, a zero byte and the vnode's
/// number as two little-endian bytes. A higher weight adds tokens and moves none. Changing this
/// moves every key of every cluster.
fn member_tokens(member: &Member, owns_label: bool) -> impl Iterator<Item = Token> {
    let mut bytes = [member.label.as_bytes(), &[0; 3]].concat();
    // Without its id, all its tokens would collide with those of the label's owner, and it would
    // get no keys.
    if !owns_label {
        bytes.extend(member.id.0.to_le_bytes());
    }
    (0..member.vnodes).map(move |vnode| {
        bytes[member.label.len() + 1..][..2].copy_from_slice(&vnode.to_le_bytes());
        Token(xxh3_64(&bytes))
    })
}

/// Returns the first `copies` distinct nodes from each token on, around the circle.
fn replicas_by_token(placed: &[(Token, &Member)], copies: usize) -> Box<[Replicas]> {
    // After the last token come the nodes from the first token on. `push` skips repeated nodes.
    let mut behind = Replicas::NONE;
    for (_, member) in placed {
        if behind.push(member.id) && behind.len() == copies {
            break;
        }
    }

    let mut owners = vec![Replicas::NONE; placed.len()].into_boxed_slice();
    for (replicas, (_, Member { id: node, .. })) in owners.iter_mut().zip(placed).rev() {
        // At most one of the following nodes is this token's own, so enough others remain.
        let others = behind.as_slice().iter().filter(|other| *other != node);
        *replicas = std::iter::once(node).chain(others).take(copies).copied().collect();
        behind = *replicas;
    }
    owners
}

/// Appends `next` to `moves`, or extends the last move if `next` continues it.
fn push_joined(moves: &mut Vec<RangeMove>, next: RangeMove) {
    if let Some(last) = moves.last_mut()
        && last.range.last.0.checked_add(1) == Some(next.range.first.0)
        && (last.old, last.new) == (next.old, next.new)
    {
        last.range.last = next.range.last;
    } else {
        moves.push(next);
    }
}
