//! A reference implementation of the ring: sort all tokens, walk from the key's hash, and take each
//! new node unless its zone has had its turn. It is deliberately simple and shares no code with
//! [`Ring`](super::Ring). Tests use it as an oracle, and ring changes use it to report the
//! `minimum` that had to be copied.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::{Member, Zone};
use crate::types::{MAX_REPLICAS, NodeId, Replicas, Token};

/// Sorted tokens of some members, walked afresh for every key.
#[derive(Debug)]
pub struct NaiveRing {
    circle: Vec<(u64, NodeId)>,
    zones: BTreeMap<NodeId, Zone>,
    /// For each rank, the number of a key's replicas that have it. That is the same for all keys.
    replicas_by_rank: [usize; MAX_REPLICAS],
}

impl NaiveRing {
    /// Places the members' tokens. Their names must differ, as those of a topology do.
    pub fn new(members: &[Member], replicas: u8) -> NaiveRing {
        let mut claims = Vec::new();
        for member in members {
            for vnode in 0..member.vnodes {
                let bytes = [member.name.as_bytes(), &[0], &vnode.to_le_bytes()].concat();
                claims.push((xxh3_64(&bytes), member));
            }
        }
        NaiveRing::place(&claims, replicas)
    }

    /// Places the given tokens. If two members claim the same token, the smaller name gets it.
    pub(super) fn place(claims: &[(u64, &Member)], replicas: u8) -> NaiveRing {
        let mut holders: BTreeMap<u64, &Member> = BTreeMap::new();
        for (token, claimant) in claims {
            let holder = holders.entry(*token).or_insert(claimant);
            if claimant.name < holder.name {
                *holder = claimant;
            }
        }

        let mut zones = BTreeMap::new();
        let mut nodes_by_zone: BTreeMap<&Zone, BTreeSet<NodeId>> = BTreeMap::new();
        for holder in holders.values() {
            zones.insert(holder.id, holder.zone.clone());
            nodes_by_zone.entry(&holder.zone).or_default().insert(holder.id);
        }

        // A zone of n nodes has the ranks 0 to n - 1, and the replicas have the lowest of all.
        let mut ranks: Vec<_> = nodes_by_zone.values().flat_map(|nodes| 0..nodes.len()).collect();
        ranks.sort_unstable();
        let mut replicas_by_rank = [0; MAX_REPLICAS];
        for rank in ranks.into_iter().take(usize::from(replicas).clamp(1, MAX_REPLICAS)) {
            replicas_by_rank[rank] += 1;
        }

        let circle = holders.into_iter().map(|(token, holder)| (token, holder.id)).collect();
        NaiveRing { circle, zones, replicas_by_rank }
    }

    /// Returns the number of tokens before `token`. Keys at the same position have the same owners.
    pub fn position(&self, token: Token) -> usize {
        self.circle.partition_point(|(other, _)| *other < token.0)
    }

    /// Returns the highest token with the same position as `token`.
    pub fn arc_end(&self, token: Token) -> Token {
        match self.circle.get(self.position(token)) {
            Some(&(next_token, _)) => Token(next_token),
            None => Token(u64::MAX),
        }
    }

    /// Returns the replicas of `token`, in clockwise order. Takes O(tokens).
    pub fn owners(&self, token: Token) -> Replicas {
        let start = self.position(token);
        let mut missing_by_rank = self.replicas_by_rank;
        let mut owners = Replicas::NONE;
        for (_, node) in self.circle[start..].iter().chain(&self.circle[..start]) {
            if missing_by_rank == [0; MAX_REPLICAS] {
                break;
            }
            // Counting only replicas suffices: once a zone is skipped, all its later nodes are too.
            let zone = &self.zones[node];
            let rank = owners.as_slice().iter().filter(|owner| self.zones[owner] == *zone).count();
            if missing_by_rank[rank] > 0 && owners.push(*node) {
                missing_by_rank[rank] -= 1;
            }
        }
        owners
    }
}
