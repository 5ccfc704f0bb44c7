//! A reference implementation of the ring: sort all tokens, walk from the key's hash, take the
//! first distinct nodes. It is deliberately simple and shares no code with [`Ring`](super::Ring).
//! Tests use it as an oracle, and ring changes use it to report the `minimum` that had to be
//! copied.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::Member;
use crate::types::{MAX_COPIES, NodeId, Replicas, Token};

/// Sorted tokens of some members, walked afresh for every key.
#[derive(Debug)]
pub struct NaiveRing {
    circle: Vec<(u64, NodeId)>,
    /// The replication factor, capped at the number of nodes.
    copies: usize,
}

impl NaiveRing {
    /// Places the members' tokens. Their labels must differ, as those of a topology do.
    pub fn new(members: &[Member], copies: u8) -> NaiveRing {
        let mut claims = Vec::new();
        for member in members {
            for vnode in 0..member.vnodes {
                let name = [member.label.as_bytes(), &[0], &vnode.to_le_bytes()].concat();
                claims.push((xxh3_64(&name), member));
            }
        }
        NaiveRing::place(&claims, copies)
    }

    /// Places the given tokens. If two members claim the same token, the smaller label gets it.
    pub(super) fn place(claims: &[(u64, &Member)], copies: u8) -> NaiveRing {
        let mut held: BTreeMap<u64, &Member> = BTreeMap::new();
        for (token, claimant) in claims {
            let holder = held.entry(*token).or_insert(claimant);
            if claimant.label < holder.label {
                *holder = claimant;
            }
        }

        let circle: Vec<_> = held.into_iter().map(|(token, holder)| (token, holder.id)).collect();
        let nodes: BTreeSet<NodeId> = circle.iter().map(|(_, node)| *node).collect();
        NaiveRing { circle, copies: nodes.len().min(usize::from(copies).clamp(1, MAX_COPIES)) }
    }

    /// Returns the number of tokens before `token`. Keys at the same position have the same owners.
    pub fn position(&self, token: Token) -> usize {
        self.circle.partition_point(|(at, _)| *at < token.0)
    }

    /// Returns the highest token with the same position as `token`.
    pub fn arc_end(&self, token: Token) -> Token {
        Token(self.circle.get(self.position(token)).map_or(u64::MAX, |(at, _)| *at))
    }

    /// Returns the first distinct nodes at or after `token`. Takes O(tokens).
    pub fn owners(&self, token: Token) -> Replicas {
        let start = self.position(token);
        let mut owners = Replicas::NONE;
        for (_, node) in self.circle[start..].iter().chain(&self.circle[..start]) {
            if owners.len() == self.copies {
                break;
            }
            owners.push(*node);
        }
        owners
    }
}
