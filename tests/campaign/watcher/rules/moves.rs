//! RING-6 and MOVE-1 to MOVE-5: the rules of a ring change. Each committed topology follows from
//! the one before, and enough owners hold a version when it is acknowledged, when reads begin to
//! ask the new owners, and when a copy of it is dropped.
//!
//! The owners of a key are computed with the naive ring, not with the one that nodes use.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::ring::Member;
use kvsim_core::ring::naive::NaiveRing;
use kvsim_core::ring::topology::{Stage, TopologyRecord};
use kvsim_core::types::{Epoch, Invariant, Level, NodeId, Replicas, Token, Version, Violation};
use kvsim_sim::check::rules::moves::wrong_step;
use kvsim_sim::check::rules::{Holds, shortfall, shown};

use super::QuorumClaim;

/// Checks ring changes against the chain of topologies that were committed since checking began.
#[derive(Debug, Default)]
pub struct RebalanceChecker {
    chain: BTreeMap<Epoch, CommittedRings>,
    /// The number of topologies checked.
    pub agreed: u64,
    /// The number of acknowledged writes checked (MOVE-1).
    pub writes: u64,
    /// The number of versions checked at the end of copying (MOVE-2).
    pub copied: u64,
    /// The number of dropped copies checked (MOVE-3).
    pub dropped: u64,
}

/// A topology, its ring, and during a change the next ring.
type CommittedRings = (TopologyRecord, Arc<NaiveRing>, Option<Arc<NaiveRing>>);

impl RebalanceChecker {
    /// Adds a topology to the chain without checking it: the one in force when checking begins.
    pub fn insert(&mut self, record: &TopologyRecord) {
        let next =
            record.change.as_ref().map(|(_, members)| self.ring_of(members, record.replicas));
        let ring = self.ring_of(&record.members, record.replicas);
        self.chain.insert(record.epoch, (record.clone(), ring, next));
    }

    /// Adds a topology without checking it, and forgets those that it takes the place of.
    pub fn begin_at(&mut self, record: &TopologyRecord) {
        self.chain.retain(|epoch, _| *epoch < record.epoch);
        self.insert(record);
    }

    /// Returns the ring of these members. Mostly it is shared with the epoch before.
    fn ring_of(&self, members: &[Member], replicas: u8) -> Arc<NaiveRing> {
        if let Some((record, ring, next)) = self.chain.values().next_back()
            && record.replicas == replicas
        {
            if record.members == members {
                return Arc::clone(ring);
            }
            if let Some((_, coming)) = &record.change
                && coming == members
                && let Some(next) = next
            {
                return Arc::clone(next);
            }
        }
        Arc::new(NaiveRing::new(members, replicas))
    }

    /// Returns the committed topology of an epoch.
    pub fn record(&self, epoch: Epoch) -> Option<&TopologyRecord> {
        self.chain.get(&epoch).map(|(record, ..)| record)
    }

    /// Returns true if `epoch` is older than the chain.
    pub fn precedes_chain(&self, epoch: Epoch) -> bool {
        self.chain.first_key_value().is_some_and(|(first, _)| epoch < *first)
    }

    /// Returns true if the topology of `epoch` aborts a change, and restores the old ring.
    pub fn is_abort(&self, epoch: Epoch) -> bool {
        let before = epoch.0.checked_sub(1).and_then(|before| self.record(Epoch(before)));
        let (Some(before), Some(record)) = (before, self.record(epoch)) else { return false };
        before.change.is_some() && record.change.is_none() && record.members == before.members
    }

    /// Checks a topology that `node` knows to be committed: it is the only one of its epoch, and
    /// follows from the newest.
    pub fn on_agreed(&mut self, node: NodeId, record: &TopologyRecord) -> Option<Violation> {
        self.agreed += 1;
        if let Some(known) = self.record(record.epoch) {
            if known == record {
                return None;
            }
            let subject = format!("commits epoch {}", record.epoch.0);
            return Some(
                Violation::new(Invariant::Elect1, subject, "two different topologies", "one")
                    .by(&[node]),
            );
        }
        if self.precedes_chain(record.epoch) {
            return None;
        }

        let wrong =
            self.chain.values().next_back().and_then(|(newest, ..)| wrong_step(newest, record));
        self.insert(record);
        wrong.map(|finding| finding.by(&[node]))
    }

    /// Returns the owners of a token; `None` if the ring changes at this epoch.
    pub fn stable_owners(&self, epoch: Epoch, token: Token) -> Option<Replicas> {
        let Some((_, ring, None)) = self.chain.get(&epoch) else { return None };
        Some(ring.owners(token))
    }

    /// Returns the sets of replicas that take writes of a token: the old and the new owners while
    /// its range moves, else one set. An unknown epoch has none.
    pub fn write_sets(&self, epoch: Epoch, token: Token) -> impl Iterator<Item = Replicas> {
        let rings = match self.chain.get(&epoch) {
            // In the last stage only the new owners take writes.
            Some((record, _, next)) if matches!(record.change, Some((Stage::Retiring, _))) => {
                [None, next.as_ref()]
            }
            Some((_, ring, next)) => [Some(ring), next.as_ref()],
            None => [None, None],
        };
        rings.into_iter().flatten().map(move |ring| ring.owners(token))
    }

    /// Returns the [write sets](RebalanceChecker::write_sets) of `epoch` and of all later ones.
    pub fn owners_since(&self, epoch: Epoch, token: Token) -> impl Iterator<Item = Replicas> {
        self.chain.range(epoch..).flat_map(move |(epoch, _)| self.write_sets(*epoch, token))
    }

    /// RING-6: checks that a node which has stored a version is in a write set of its token.
    pub fn on_taken(&self, node: NodeId, epoch: Epoch, token: Token) -> Option<Violation> {
        // An unknown epoch has no write sets, so every node would seem to be at fault.
        self.record(epoch)?;
        if self.write_sets(epoch, token).any(|owners| owners.contains(node)) {
            return None;
        }
        let subject = format!("stores a version at epoch {}", epoch.0);
        let found = "a key that it does not own";
        Some(Violation::new(Invariant::Ring6, subject, found, "only its own keys").by(&[node]))
    }

    /// MOVE-1: checks that enough old and enough new owners hold a write that is acknowledged while
    /// its range moves.
    pub fn on_acknowledged(&mut self, write: &QuorumClaim, holds: impl Holds) -> Vec<Violation> {
        let QuorumClaim { node, key, version, epoch: Epoch(epoch), level } = *write;
        let Some((record, old, Some(new))) = self.chain.get(&write.epoch) else {
            return Vec::new();
        };
        // In the last stage the old owners take no more writes.
        if matches!(record.change, Some((Stage::Retiring, _))) {
            return Vec::new();
        }

        self.writes += 1;
        let mut findings = Vec::new();
        for (which, ring) in [("old", old), ("new", new)] {
            if let Some((having, needed)) = shortfall(level, &ring.owners(key.token()), &holds) {
                let subject =
                    format!("acknowledges version {version} of {} at epoch {epoch}", shown(key));
                let found = format!("it on {having} of the {which} replicas");
                findings.push(Violation::new(Invariant::Move1, subject, found, needed).by(&[node]));
            }
        }
        findings
    }

    /// Returns true if the ring changes at `epoch`, and a quorum of the old owners holds a version.
    pub fn is_to_be_copied(&self, epoch: Epoch, token: Token, holds: impl Holds) -> bool {
        let Some((_, old, Some(_))) = self.chain.get(&epoch) else { return false };
        shortfall(Level::Quorum, &old.owners(token), holds).is_none()
    }

    /// MOVE-2: checks that a quorum of the new owners holds a version that was to be copied. Reads
    /// ask them from `epoch` on.
    pub fn on_copied(
        &mut self,
        epoch: Epoch,
        token: Token,
        version: Version,
        holds: impl Holds,
    ) -> Option<Violation> {
        let (_, _, next) = self.chain.get(&epoch)?;
        let owners = next.as_ref()?.owners(token);
        self.copied += 1;
        let (having, needed) = shortfall(Level::Quorum, &owners, holds)?;
        let subject = format!("serve reads from epoch {} on", epoch.0);
        let found = format!("version {version} on {having} of them");
        Some(Violation::new(Invariant::Move2, subject, found, needed).by(owners.as_slice()))
    }

    /// MOVE-3: checks that no read needs a copy that is dropped, and that enough of the remaining
    /// owners hold it durably.
    pub fn on_dropped(&mut self, copy: &QuorumClaim, holds: impl Holds) -> Option<Violation> {
        self.dropped += 1;
        let epoch = copy.epoch.0;
        let mut sets = self.write_sets(copy.epoch, copy.key.token());
        let wrong = |found: &str, expected: &str| {
            let subject =
                format!("drops version {} of {} at epoch {epoch}", copy.version, shown(copy.key));
            Some(Violation::new(Invariant::Move3, subject, found, expected).by(&[copy.node]))
        };
        match (sets.next(), sets.next()) {
            (None, _) => wrong("an uncommitted epoch", "a committed one"),
            (_, Some(_)) => {
                wrong("that the old replicas still serve reads", "that only the new ones do")
            }
            (Some(owners), None) => {
                let (having, needed) = shortfall(copy.level, &owners, &holds)?;
                // A discard may arrive after those owners have handed the range on.
                let (newest, _) = self.chain.last_key_value()?;
                let serving = self.write_sets(*newest, copy.key.token()).next()?;
                shortfall(copy.level, &serving, &holds)?;
                wrong(&format!("it on {having} of {} replicas", owners.len()), &needed.to_string())
            }
        }
    }
}

#[cfg(test)]
mod tests;
