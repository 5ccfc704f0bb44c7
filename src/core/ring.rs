//! The consistent-hash ring, which decides where each key is stored. [`topology`] adds epochs and
//! ring changes.
//!
//! Each node hashes its name to `vnodes` *tokens* (virtual nodes) on a circle of 2^64 positions. A
//! key's replicas are the first distinct nodes at or after the key's xxh3 hash ([`Ring::owners`];
//! Karger et al. 1997; DeCandia et al., "Dynamo", 2007). Tokens depend only on names and weights,
//! never on the join order (invariant RING-1).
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
//! A key's replicas are spread over the [zones](Zone), so that the key survives the loss of a zone.
//! List the distinct nodes clockwise from the key: a node's *rank* is the number of earlier nodes
//! from its own zone. The replicas are the nodes of the lowest ranks, and the earlier ones among
//! equals. With one zone those are simply the first nodes. A joining node still displaces at most
//! one replica of a key.
//!
//! ```text
//! zone of each node, clockwise   a  a  b  a  c  b
//! rank                           0  1  0  2  0  1
//! three replicas                 *     *     *
//! ```
//!
//! Replica lists are precomputed in linear time by walking the circle backwards: a token's replicas
//! are chosen from its own node, followed by those of the next token. A lookup indexes by the top
//! bits of the hash, then checks a token or two.
//!
//! Caveats: a token costs about 45 bytes, so the largest cluster (1,024 nodes of 4,096 vnodes) has
//! a ring of 180 MB. If the tokens of two members collide, the smaller name wins, and the other
//! member has one token less.
//!
//! Tests: `ring/tests.rs` compares the ring with the plain model in `ring/naive.rs`;
//! `benches/parts/ring.rs` measures it.

pub mod naive;
#[cfg(test)]
mod tests;
pub mod topology;
mod zone;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

pub use self::zone::Zone;
use crate::types::{
    DEFAULT_REPLICAS, DEFAULT_VNODES, MAX_REPLICAS, MAX_VNODES, NodeId, Replicas, Token, TokenRange,
};

/// Places keys on named nodes by consistent hashing. It stores no keys.
///
/// When a node is added, keys move only to that node. When one is removed, only its keys move.
/// Placement depends on the names, weights, [zones](Ring::add_node_in_zone), replica count and
/// virtual node count, but not on insertion order or platform. A cluster with the same nodes and
/// settings places keys identically. So does a [`KeyValueStore`](crate::KeyValueStore), which
/// defaults to 150 virtual nodes.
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
    replicas: u8,
    /// Virtual nodes per unit of weight.
    vnodes: u16,
}

// The interface for clusters, which identify nodes by id and keys by token.
impl Ring {
    /// Returns the distinct nodes that hold `token`, in preference order; none only if the ring has
    /// no tokens. Takes expected O(1).
    #[doc(hidden)]
    pub fn owners(&self, token: Token) -> &Replicas {
        // The index leads close to the first ring token at or after `token`. Scan the rest.
        let start = self.index.position(token);
        let passed = self.tokens[start..].iter().take_while(|at| **at < token).count();
        // Past the last token, wrap around to the first.
        self.owners.get(start + passed).or(self.owners.first()).unwrap_or(&Replicas::NONE)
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
        let mut old_ranges = self.ranges();
        let mut new_ranges = next.ranges();
        let mut old = old_ranges.next();
        let mut new = new_ranges.next();
        // Both lists cover all tokens in order, so the two current ranges always overlap. In that
        // overlap neither ring changes its replicas.
        while let (Some((old_range, old_owners)), Some((new_range, new_owners))) = (old, new) {
            let last = old_range.last.min(new_range.last);
            if !old_owners.same_set(new_owners) {
                let range = TokenRange { first: old_range.first.max(new_range.first), last };
                push_joined(&mut moves, RangeMove { range, old: *old_owners, new: *new_owners });
            }

            if old_range.last == last {
                old = old_ranges.next();
            }
            if new_range.last == last {
                new = new_ranges.next();
            }
        }
        moves
    }

    /// Builds the ring of `members`, with each key on `replicas` distinct nodes, or on all if there
    /// are fewer. `replicas` is clamped to 1 to [`MAX_REPLICAS`]. Takes O(t log t) for t tokens.
    ///
    /// A member without vnodes gets no keys. If members share a name, the one with the lowest id
    /// gets the tokens of that name, and the tokens of the others depend on their ids too.
    #[doc(hidden)]
    pub fn from_members(members: &[Member], replicas: u8) -> Ring {
        let mut lowest_ids: BTreeMap<&str, NodeId> = BTreeMap::new();
        for member in members {
            let lowest = lowest_ids.entry(&member.name).or_insert(member.id);
            *lowest = member.id.min(*lowest);
        }

        let claims = members.iter().flat_map(|member| {
            let owns_name = lowest_ids.get(&*member.name) == Some(&member.id);
            member_tokens(member, owns_name).map(move |token| (token, member))
        });
        let mut nodes: Box<[WeightedNode]> =
            members.iter().map(WeightedNode::from_member).collect();
        nodes.sort_by_key(|node| node.id);
        Ring { nodes, ..Ring::place(claims.collect(), replicas) }
    }

    /// Builds a ring from `claims`: each token, in any order, with the member that hashes to it.
    /// Leaves `nodes` empty.
    fn place(mut claims: Vec<(Token, &Member)>, replicas: u8) -> Ring {
        // A token that several members claim goes to the smallest name, regardless of who joined
        // first.
        claims.sort_unstable_by_key(|&(token, member)| (token, &member.name, member.id));
        claims.dedup_by_key(|(token, _)| *token);

        let tokens: Box<[Token]> = claims.iter().map(|(token, _)| *token).collect();
        let replicas = replicas.clamp(1, MAX_REPLICAS as u8);
        let owners = replicas_by_token(&claims, replicas.into());
        Ring {
            index: PrefixIndex::new(&tokens),
            tokens,
            owners,
            nodes: Box::default(),
            replicas,
            vnodes: DEFAULT_VNODES,
        }
    }

    /// Returns true if `node` is a replica of every token of `range`.
    pub(crate) fn owns_all(&self, node: NodeId, range: TokenRange) -> bool {
        // Owners change only at the ring's tokens, so check those within the range, and its end.
        let first = self.tokens.partition_point(|token| *token < range.first);
        let arc_ends = self.tokens[first..].iter().take_while(|token| **token < range.last);
        arc_ends.chain([&range.last]).all(|token| self.owners(*token).contains(node))
    }

    /// Returns the ranges between adjacent tokens with their replicas, ascending. They cover the
    /// ring exactly once; the range that wraps around is split in two. An empty ring yields one
    /// range without replicas.
    #[doc(hidden)]
    pub fn ranges(&self) -> impl Iterator<Item = (TokenRange, &Replicas)> {
        // The tokens after the last one wrap around, and have the owners of the first.
        let after_last = match self.tokens.last() {
            // No range follows a last token of `u64::MAX`.
            Some(last) => last.0.checked_add(1),
            None => Some(0),
        };
        let wrapped = after_last.map(|first| {
            let range = TokenRange { first: Token(first), last: TokenRange::ALL.last };
            (range, self.owners.first().unwrap_or(&Replicas::NONE))
        });

        // Every other range ends at a token, and begins right after the previous one.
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

// The interface for library users, who identify nodes by name and keys by their bytes.
impl Ring {
    /// Returns a ring of nodes of weight 1, with 3 replicas of each key and 128 virtual nodes per
    /// node. A repeated name counts once.
    pub fn new(names: impl IntoIterator<Item = impl AsRef<str>>) -> Ring {
        Ring::weighted(names.into_iter().map(|name| (name, 1.0)))
    }

    /// Like [`Ring::new`], with a [weight](Ring::add_node) for each name. A repeated name keeps its
    /// first weight.
    pub fn weighted(nodes: impl IntoIterator<Item = (impl AsRef<str>, f64)>) -> Ring {
        let nodes = nodes
            .into_iter()
            .map(|(name, weight)| WeightedNode::new(name.as_ref(), weight, Zone::default()));
        Ring::from_nodes(nodes.collect(), DEFAULT_REPLICAS, DEFAULT_VNODES)
    }

    /// Sets the number of replicas per key, clamped to `1..=7`.
    #[must_use]
    pub fn with_replicas(self, replicas: u8) -> Ring {
        Ring::from_nodes(self.nodes.into(), replicas, self.vnodes)
    }

    /// Sets the number of virtual nodes per unit of weight, clamped to `1..=4096`. More spread the
    /// keys more evenly.
    #[must_use]
    pub fn with_vnodes(self, vnodes: u16) -> Ring {
        Ring::from_nodes(self.nodes.into(), self.replicas, vnodes.clamp(1, MAX_VNODES))
    }

    /// Adds a node to the smallest [zone](Ring::add_node_in_zone). Returns false, and changes
    /// nothing, if the ring has a node of that name.
    ///
    /// The node's share of the keys is proportional to its `weight`, normally 1. It gets `weight`
    /// times [`vnodes`](Ring::with_vnodes) virtual nodes, rounded and clamped to `1..=4096`.
    pub fn add_node(&mut self, name: &str, weight: f64) -> bool {
        self.add_node_in_zone(name, weight, self.smallest_zone().name())
    }

    /// Like [`Ring::add_node`], in a zone that may be new. By default all nodes are in zone `a`.
    ///
    /// A zone is a group of nodes that can fail together, such as a rack. The replicas of a key are
    /// spread as evenly as possible over the zones, so nodes in a small zone hold more keys.
    ///
    /// ```
    /// let mut ring = kvsim_core::Ring::default();
    /// for (name, zone) in [("n1", "east"), ("n2", "east"), ("n3", "west"), ("n4", "north")] {
    ///     ring.add_node_in_zone(name, 1.0, zone);
    /// }
    ///
    /// let mut zones: Vec<_> = ring.replicas("apple").filter_map(|name| ring.zone(name)).collect();
    /// zones.sort();
    /// assert_eq!(zones, ["east", "north", "west"]);
    /// ```
    pub fn add_node_in_zone(&mut self, name: &str, weight: f64, zone: &str) -> bool {
        if self.contains(name) {
            return false;
        }
        let mut nodes = self.nodes.to_vec();
        nodes.push(WeightedNode::new(name, weight, Zone::new(zone)));
        *self = Ring::from_nodes(nodes, self.replicas, self.vnodes);
        true
    }

    /// Removes a node. Returns false if the ring has no node of that name.
    pub fn remove_node(&mut self, name: &str) -> bool {
        if !self.contains(name) {
            return false;
        }
        let others = self.nodes.iter().filter(|node| *node.name != *name);
        *self = Ring::from_nodes(others.cloned().collect(), self.replicas, self.vnodes);
        true
    }

    /// Returns the names of the nodes, sorted.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &str> {
        self.nodes.iter().map(|node| &*node.name)
    }

    /// Returns the zone of a node, or `None` if the ring has no node of that name.
    pub fn zone(&self, name: &str) -> Option<&str> {
        let node = self.nodes.iter().find(|node| *node.name == *name)?;
        Some(node.zone.name())
    }

    /// Returns the first replica of `key`, or `None` if the ring has no nodes.
    pub fn primary(&self, key: impl AsRef<[u8]>) -> Option<&str> {
        let owners = self.owners(Token::from_key(key.as_ref()));
        let first = owners.as_slice().first()?;
        self.name(*first)
    }

    /// Returns the distinct nodes that hold `key`, in preference order. A ring with fewer nodes
    /// than replicas returns all its nodes.
    pub fn replicas(&self, key: impl AsRef<[u8]>) -> impl Iterator<Item = &str> + Clone {
        let owners = self.owners(Token::from_key(key.as_ref()));
        owners.as_slice().iter().filter_map(|id| self.name(*id))
    }

    fn contains(&self, name: &str) -> bool {
        self.nodes().any(|other| other == name)
    }

    /// Returns the zone with the fewest nodes, and among those the first by name.
    pub(crate) fn smallest_zone(&self) -> Zone {
        let mut sizes: BTreeMap<&Zone, usize> = BTreeMap::new();
        for node in &self.nodes {
            *sizes.entry(&node.zone).or_default() += 1;
        }
        match sizes.into_iter().min_by_key(|&(_, size)| size) {
            Some((zone, _)) => zone.clone(),
            None => Zone::default(),
        }
    }

    #[inline]
    fn name(&self, id: NodeId) -> Option<&str> {
        // Fast path: in a ring built by `from_nodes`, a node's id is its index.
        if let Some(node) = self.nodes.get(id.0 as usize)
            && node.id == id
        {
            return Some(&node.name);
        }
        let node = self.nodes.iter().find(|node| node.id == id)?;
        Some(&node.name)
    }

    /// Builds a ring from the first node of each name. Ids are assigned in name order, so the
    /// same nodes give equal rings.
    fn from_nodes(mut nodes: Vec<WeightedNode>, replicas: u8, vnodes: u16) -> Ring {
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        nodes.dedup_by(|one, other| one.name == other.name);
        for (node, id) in nodes.iter_mut().zip(0..) {
            node.id = NodeId(id);
        }

        let members: Vec<_> = nodes.iter().map(|node| node.member(vnodes)).collect();
        Ring { nodes: nodes.into(), vnodes, ..Ring::from_members(&members, replicas) }
    }
}

/// A ring without nodes, with the settings of [`Ring::new`].
impl Default for Ring {
    fn default() -> Ring {
        Ring::from_members(&[], DEFAULT_REPLICAS)
    }
}

/// Omits the tokens, which are derived from the other fields and number in the thousands.
impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes: Vec<_> =
            self.nodes.iter().map(|node| (&node.name, node.weight, node.zone.name())).collect();
        f.debug_struct("Ring")
            .field("nodes", &nodes)
            .field("replicas", &self.replicas)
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
    #[serde(rename = "label")]
    pub name: Arc<str>,
    /// The number of its tokens: `--vnodes` times its weight.
    pub vnodes: u16,
    /// Its zone, which never changes. Serde skips it, because a
    /// [topology](topology::Topology::encode) encodes the zones separately.
    #[serde(skip)]
    pub zone: Zone,
}

impl Member {
    /// Returns a member of the default zone.
    pub fn new(id: NodeId, name: impl Into<Arc<str>>, vnodes: u16) -> Member {
        Member { id, name: name.into(), vnodes, zone: Zone::default() }
    }
}

/// Returns true if any of `members` is outside the default zone.
pub fn has_zones(members: &[Member]) -> bool {
    members.iter().any(|member| !member.zone.is_default())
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
    name: Arc<str>,
    weight: f64,
    zone: Zone,
}

impl WeightedNode {
    /// Returns a node that has no id yet.
    fn new(name: &str, weight: f64, zone: Zone) -> WeightedNode {
        // `max` turns NaN into 0, so that a ring equals itself.
        WeightedNode { id: NodeId(0), name: name.into(), weight: weight.max(0.0), zone }
    }

    fn from_member(member: &Member) -> WeightedNode {
        let weight = f64::from(member.vnodes) / f64::from(DEFAULT_VNODES);
        let Member { id, name, zone, .. } = member.clone();
        WeightedNode { id, name, weight, zone }
    }

    fn member(&self, vnodes: u16) -> Member {
        Member {
            id: self.id,
            name: Arc::clone(&self.name),
            vnodes: weighted_vnodes(vnodes, self.weight),
            zone: self.zone.clone(),
        }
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

        let mut first = Vec::with_capacity(buckets);
        let mut position = 0;
        for prefix in 0..buckets as u64 {
            while position < tokens.len() && tokens[position].0 >> shift < prefix {
                position += 1;
            }
            first.push(position as u32);
        }
        PrefixIndex { first: first.into(), shift }
    }

    /// Returns the position of the first token whose prefix is at least that of `token`.
    fn position(&self, token: Token) -> usize {
        self.first[(token.0 >> self.shift) as usize] as usize
    }
}

/// Returns the number of virtual nodes that `weight` stands for, if weight 1 has `vnodes`.
///
/// The result may be out of range or NaN, so that a caller can reject the weight and say why.
pub fn unclamped_vnodes(vnodes: u16, weight: f64) -> f64 {
    (f64::from(vnodes) * weight).round()
}

/// Like [`unclamped_vnodes`], but clamped to between 1 and [`MAX_VNODES`].
pub fn weighted_vnodes(vnodes: u16, weight: f64) -> u16 {
    // The cast saturates, and turns NaN into 0.
    (unclamped_vnodes(vnodes, weight) as u16).clamp(1, MAX_VNODES)
}

/// Returns the tokens of one member. Each is the hash of its name, a zero byte and the vnode's
/// number as two little-endian bytes. A higher weight adds tokens and moves none. Changing this
/// moves every key of every cluster.
///
/// `owns_name` is false if a member with a lower id has the same name.
fn member_tokens(member: &Member, owns_name: bool) -> impl Iterator<Item = Token> {
    // All tokens share one buffer, in which only the vnode's number changes.
    let mut bytes = [member.name.as_bytes(), &[0; 3]].concat();
    let number_bytes = member.name.len() + 1..member.name.len() + 3;

    // A member that shares its name hashes its id too. Otherwise all its tokens would collide with
    // those of the name's owner, and it would get no keys.
    if !owns_name {
        bytes.extend(member.id.0.to_le_bytes());
    }
    (0..member.vnodes).map(move |vnode| {
        bytes[number_bytes.clone()].copy_from_slice(&vnode.to_le_bytes());
        Token(xxh3_64(&bytes))
    })
}

/// Returns the replicas of each token.
fn replicas_by_token(claims: &[(Token, &Member)], replica_count: usize) -> Box<[Replicas]> {
    // A token's replicas derive from those of the next token, and the last token is followed by the
    // first. So a first lap backwards only finds the replicas of the first token.
    let mut chosen = Vec::new();
    for (_, member) in claims.iter().rev() {
        put_first(&mut chosen, member, replica_count);
    }

    // The second lap continues from there, and records the replicas of every token.
    let mut owners = vec![Replicas::NONE; claims.len()].into_boxed_slice();
    for (replicas, (_, member)) in owners.iter_mut().zip(claims).rev() {
        put_first(&mut chosen, member, replica_count);
        *replicas = chosen.iter().map(|replica| replica.id).collect();
    }
    owners
}

/// Turns the replicas of a token into those of the previous token, which belongs to `first`.
fn put_first<'a>(replicas: &mut Vec<&'a Member>, first: &'a Member, replica_count: usize) {
    replicas.retain(|replica| replica.id != first.id);
    replicas.insert(0, first);

    if replicas.len() > replica_count {
        // Drop the node with the most earlier nodes in its own zone, and the last among equals.
        let rank = |index: usize| {
            replicas[..index].iter().filter(|earlier| earlier.zone == replicas[index].zone).count()
        };
        if let Some(worst) = (0..replicas.len()).max_by_key(|&index| (rank(index), index)) {
            replicas.remove(worst);
        }
    }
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
