//! Vote counting for operations and elections.
//!
//! A key has N replicas. A write succeeds once W of them have stored it, and a read waits for R of
//! them. If R + W > N, the two groups cannot be disjoint, so every read hears from at least one
//! replica that has the latest acknowledged write, and recognizes that write by its version. With
//! N = 3 and R = W = 2, for example:
//!
//! ```text
//!              node1   node2   node3
//! write (W=2)    x       x
//! read  (R=2)            x       x      node2 is in both, so the read finds the write
//! ```
//!
//! Both still succeed while one replica is down. If R + W <= N, as with R = W = 1, operations wait
//! for fewer replicas, but a read may ask only those that the write has not reached: a stale read.
//! Elections rely on the same overlap, because any two majorities share a voter.
//!
//! The consistency level chooses R or W, which arrives here as a [`Need`]. A vote is won once that
//! many replicas have acknowledged, and lost once so many have failed that too few remain.
//!
//! A [`Tally`] holds the replica sets of one operation and two bits per member: acknowledged and
//! failed. While a key is moving there are two sets, and both need a quorum, so that reads from
//! either find every acknowledged write (MOVE-1). A replica in both sets counts in both, but a new
//! replica never substitutes for an old one. Nothing is allocated.
//!
//! Caveat: the tally counts every vote that it is given. [`Operation`](super::operation::Operation)
//! checks that a node was asked, and that its answer belongs to this operation.

use crate::ring::topology::Need;
use crate::types::NodeId;

#[cfg(test)]
mod tests;

/// The result of the votes so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum VoteResult {
    /// Not decided.
    Pending,
    /// Every set has the acknowledgements it needs.
    Won,
    /// Some set can no longer reach its quorum.
    Lost,
}

/// Votes on one operation, over one replica set or over an old and a new one jointly.
#[derive(Clone, Debug)]
pub(crate) struct Tally {
    current: Votes,
    next: Option<Votes>,
}

impl Tally {
    /// Creates an empty tally. With `next`, both sets need a quorum.
    #[inline]
    pub(crate) fn joint(current: &Need, next: Option<&Need>) -> Tally {
        Tally { current: Votes::new(current), next: next.map(Votes::new) }
    }

    /// Counts the acknowledgement of `node`, once in each set that it belongs to. Replaces an
    /// earlier failure.
    #[inline]
    pub(crate) fn ack(&mut self, node: NodeId) {
        for votes in self.sets_mut() {
            let bit = votes.bit(node);
            votes.acked |= bit;
            votes.failed &= !bit;
        }
    }

    /// Records that `node` will not acknowledge. An earlier acknowledgement still counts.
    pub(crate) fn fail(&mut self, node: NodeId) {
        for votes in self.sets_mut() {
            votes.failed |= votes.bit(node) & !votes.acked;
        }
    }

    /// Returns the result so far. The vote is lost if either set cannot reach its quorum.
    #[inline]
    pub(crate) fn verdict(&self) -> VoteResult {
        let Some(next) = &self.next else {
            return self.current.verdict();
        };
        match (self.current.verdict(), next.verdict()) {
            (VoteResult::Lost, _) | (_, VoteResult::Lost) => VoteResult::Lost,
            (VoteResult::Won, VoteResult::Won) => VoteResult::Won,
            _ => VoteResult::Pending,
        }
    }

    /// Returns the quorum size of the first set that is not won, or `None` if all are.
    pub(crate) fn lacking(&self) -> Option<u8> {
        if self.current.verdict() != VoteResult::Won {
            return Some(self.current.set.need);
        }
        match &self.next {
            Some(next) if next.verdict() != VoteResult::Won => Some(next.set.need),
            _ => None,
        }
    }

    #[inline]
    fn sets_mut(&mut self) -> impl Iterator<Item = &mut Votes> {
        std::iter::once(&mut self.current).chain(self.next.as_mut())
    }
}

/// The votes of one set. Bit i belongs to the i-th replica; no bit is in both masks.
#[derive(Clone, Debug)]
struct Votes {
    set: Need,
    acked: u8,
    failed: u8,
}

/// A mask has a bit for every replica a set can have.
const _: () = assert!(crate::types::MAX_REPLICAS <= u8::BITS as usize);

impl Votes {
    #[inline]
    fn new(set: &Need) -> Votes {
        Votes { set: *set, acked: 0, failed: 0 }
    }

    /// Returns the bit of `node`, or 0 if it is not in the set.
    #[inline]
    fn bit(&self, node: NodeId) -> u8 {
        match self.set.replicas.as_slice().iter().position(|replica| *replica == node) {
            Some(index) => 1 << index,
            None => 0,
        }
    }

    #[inline]
    fn verdict(&self) -> VoteResult {
        let need = u32::from(self.set.need);
        if self.acked.count_ones() >= need {
            VoteResult::Won
        } else if (self.set.replicas.len() as u32) < need + self.failed.count_ones() {
            // Too few would be left, even if every replica that has not failed acknowledged.
            VoteResult::Lost
        } else {
            VoteResult::Pending
        }
    }
}
