//! The consistent-hash ring: maps tokens to their owners, and computes the difference of two rings. Epochs and ring
//! changes belong to `topology`.
//!
//! A member puts `vnodes` tokens (virtual nodes) on a circle of 2^64 positions. A key belongs to the first token at or
//! after its hash, and its replicas are the first distinct nodes from there on (Karger et al. 1997; DeCandia et al.,
//! "Dynamo", 2007). Tokens depend only on labels and weights, never on the order of joining (RING-1).
//!
//! Owners are computed once, backwards around the circle: the replicas of a token are its own node, then the replicas of
//! the next token. That takes linear time, however the weights are spread. A lookup uses the top bits of a hash as an
//! index, and then looks at a token or two.
//!
//! Caveats: a token costs about 45 bytes, so the largest cluster (1,024 nodes of 4,096 vnodes) has a ring of 180 MB. If
//! the tokens of two members collide, the smaller label wins, and the other member has one token less.
//!
//! Tests: `ring/tests.rs` compares the ring with the plain model in `ring/naive.rs`; `benches/ring.rs` measures it.

pub(crate) mod naive;
#[cfg(test)]
mod tests;
pub(crate) mod topology;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use crate::types::{MAX_COPIES, NodeId, Replicas, Token, TokenRange};

/// A node as the ring sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The node's number.
    pub id: NodeId,
    /// The node's name. Its tokens are hashed from this.
    pub label: Arc<str>,
    /// The number of its tokens: `--vnodes` times its weight.
    pub vnodes: u16,
}

/// The tokens of all members, with their owners precomputed.
///
/// ```
/// use kvsim::ring::{Member, Ring};
/// use kvsim::{Key, NodeId};
///
/// let member = |id, label: &str| Member { id: NodeId(id), label: label.into(), vnodes: 128 };
/// let three = Ring::new(&[member(1, "a"), member(2, "b"), member(3, "c")], 2);
/// let key = Key::new(*b"apple")?;
/// assert_eq!(three.owners(key.token()).len(), 2);
///
/// // Whatever moves when a fourth joins, moves to it.
/// let four = Ring::new(&[member(1, "a"), member(2, "b"), member(3, "c"), member(4, "d")], 2);
/// for moved in three.diff(&four) {
///     assert_eq!(moved.new.without(&moved.old).as_slice(), [NodeId(4)]);
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(PartialEq, Eq, Debug)]
pub struct Ring {
    /// Ascending, each once.
    tokens: Box<[Token]>,
    /// For each token, the replicas of the keys after the previous token and up to this one. The first replica is the node
    /// that the token belongs to.
    owners: Box<[Replicas]>,
    index: PrefixIndex,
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

impl Ring {
    /// Builds the ring of `members`, with each key on `copies` distinct nodes, or on all if there are fewer. `copies` is
    /// clamped to 1 to [`MAX_COPIES`]. Takes O(t log t) for t tokens.
    ///
    /// A member without vnodes gets no keys. If members share a label, the one with the lowest id gets the tokens of that
    /// label, and the tokens of the others depend on their ids too.
    pub fn new(members: &[Member], copies: u8) -> Ring {
        let mut lowest_ids: BTreeMap<&str, NodeId> = BTreeMap::new();
        for member in members {
            let lowest = lowest_ids.entry(&member.label).or_insert(member.id);
            *lowest = member.id.min(*lowest);
        }

        let claims = members.iter().flat_map(|member| {
            let owns_label = lowest_ids.get(&*member.label) == Some(&member.id);
            member_tokens(member, owns_label).map(move |token| (token, member))
        });
        Ring::place(claims.collect(), copies)
    }

    /// Builds the ring from the tokens that members claim, in any order.
    fn place(mut claims: Vec<(Token, &Member)>, copies: u8) -> Ring {
        // A token that several members claim goes to the smallest label, regardless of who joined first.
        claims.sort_unstable_by_key(|&(token, member)| (token, &member.label, member.id));
        claims.dedup_by_key(|(token, _)| *token);

        let tokens: Box<[Token]> = claims.iter().map(|(token, _)| *token).collect();
        let owners = replicas_by_token(&claims, usize::from(copies).clamp(1, MAX_COPIES));
        Ring { index: PrefixIndex::new(&tokens), tokens, owners }
    }

    /// Returns the distinct nodes that hold `token`, in preference order; none only if the ring has no member. Takes
    /// expected O(1).
    pub fn owners(&self, token: Token) -> &Replicas {
        let start = self.index.position(token);
        let passed = self.tokens[start..].iter().take_while(|at| **at < token).count();
        // After the last token the circle closes: the first token owns the rest.
        self.owners.get(start + passed).or(self.owners.first()).unwrap_or(&Replicas::NONE)
    }

    /// Returns the ranges whose replica set differs in `next`, ascending. Neighbours with equal old and new replicas are
    /// joined. A change of preference order alone is no move. Takes O(tokens of both rings).
    pub fn diff(&self, next: &Ring) -> Vec<RangeMove> {
        let mut moves = Vec::new();
        let mut olds = self.ranges();
        let mut news = next.ranges();
        let mut old = olds.next();
        let mut new = news.next();
        // Both lists cover all tokens in order, so the two current ranges always overlap. In that overlap neither ring
        // changes its replicas.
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

    /// Returns the ranges between neighbouring tokens with their replicas, ascending, covering every token once. The range
    /// that crosses zero comes as two. A ring without members is one range without replicas.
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
    pub fn tokens(&self) -> impl Iterator<Item = (Token, NodeId)> {
        self.tokens.iter().zip(&self.owners).filter_map(|(token, owners)| Some((*token, *owners.as_slice().first()?)))
    }

    /// Returns the bytes of memory that the ring's tables take.
    pub fn bytes(&self) -> usize {
        size_of_val(&*self.tokens) + size_of_val(&*self.owners) + size_of_val(&*self.index.first)
    }

    /// Returns a hash of tokens and owners, which is equal on all nodes at equal epochs (RING-7). Takes O(tokens).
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

/// Maps the top bits of a hash to the first token to look at. There are at least as many prefixes as tokens, and hashes
/// are uniform, so few tokens share one.
#[derive(PartialEq, Eq, Debug)]
struct PrefixIndex {
    /// For each value of the top bits, how many tokens have lower ones.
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

/// Returns the tokens of one member. Each is the hash of its label, a zero byte (no label has one) and the vnode's number
/// as two little-endian bytes. A higher weight adds tokens and moves none. Changing this moves every key of every cluster.
fn member_tokens(member: &Member, owns_label: bool) -> impl Iterator<Item = Token> {
    let mut bytes = [member.label.as_bytes(), &[0; 3]].concat();
    // Without its id, all its tokens would collide with those of the label's owner, and it would get no keys.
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
