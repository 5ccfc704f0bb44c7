//! The data for drawing the ring: its members, a sample of its keys, and the keys that a change
//! moved. The page draws each sampled key as a *dot*, and each node in a *hue*, one of eight
//! colours. A key's *primary* is its first replica.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use kvsim_core::ring::Member;
use kvsim_core::types::{Key, NodeId, Token};
use serde::{Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_64;

use crate::api::RingChangeReport;
use crate::api::movement::{MoveTracker, PrimaryMoves};

/// A member with its colour. In JSON it is `[name, vnodes, hue]`, followed by its zone unless that
/// is the default one.
#[derive(Clone, PartialEq, Debug)]
#[cfg_attr(
    test,
    derive(ts_rs::TS),
    ts(type = "[name: string, vnodes: number, hue: number | null, zone?: string]")
)]
pub struct RingMember {
    pub member: Member,
    /// From 1 to 8; `None` for every member if there are more than eight.
    pub hue: Option<u8>,
}

impl RingMember {
    /// Gives each of `members` a hue that is unique among `all_members`. A node prefers the hue
    /// that follows from its id, so the nodes with ids 1 to 8 always get the same one.
    pub fn all(members: &[Member], all_members: &[Member]) -> Vec<RingMember> {
        Hues::default().paint(members, all_members)
    }
}

/// The last hue of each node, by name: a node that is added again has a new id.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hues(BTreeMap<String, u8>);

impl Hues {
    /// Like [`RingMember::all`], but a node keeps its last hue unless another has taken that since.
    pub fn paint(&mut self, members: &[Member], all_members: &[Member]) -> Vec<RingMember> {
        let mut hues: BTreeMap<NodeId, u8> = BTreeMap::new();
        if all_members.len() <= usize::from(HUES) {
            // Older nodes choose first, so that they keep their hue.
            let by_id: BTreeMap<NodeId, _> = all_members.iter().map(|it| (it.id, it)).collect();
            for (id, member) in by_id {
                let name = member.name.to_string();
                let usual = (id.0.saturating_sub(1) % u32::from(HUES)) as u8 + 1;
                let others = std::iter::once(usual).chain(1..=HUES);
                let unused = others.clone().filter(|hue| self.0.values().all(|old| old != hue));
                let mut candidates =
                    self.0.get(&name).copied().into_iter().chain(unused).chain(others);
                if let Some(hue) = candidates.find(|hue| hues.values().all(|other| other != hue)) {
                    hues.insert(id, hue);
                    // The node that had it last loses its claim, so at most eight are remembered.
                    self.0.retain(|_, old| *old != hue);
                    self.0.insert(name, hue);
                }
            }
        }
        members
            .iter()
            .map(|member| RingMember { member: member.clone(), hue: hues.get(&member.id).copied() })
            .collect()
    }
}

impl Serialize for RingMember {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Member { name, vnodes, zone, .. } = &self.member;
        if zone.is_default() {
            (name, vnodes, self.hue).serialize(serializer)
        } else {
            (name, vnodes, self.hue, zone).serialize(serializer)
        }
    }
}

/// The keys that are drawn: those whose token ends in at least `zeros` zero bits. `zeros` starts at
/// 0, which selects every key, and rises whenever the sample exceeds 2,000 keys.
///
/// Choosing by the token's low bits keeps the sample stable as other keys come and go, and spreads
/// it evenly over the ring.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct KeySample {
    pub keys: BTreeSet<Key>,
    pub zeros: u32,
}

impl KeySample {
    /// Takes the sample of all `keys`.
    pub fn new(keys: &[Key]) -> KeySample {
        let mut sample = KeySample::default();
        for key in keys {
            sample.offer(key);
        }
        sample
    }

    /// Adds a key if it belongs to the sample. Returns true if the sample has changed.
    pub(crate) fn offer(&mut self, key: &Key) -> bool {
        let belongs = |key: &Key, zeros| key.token().0.trailing_zeros() >= zeros;
        let is_new = belongs(key, self.zeros) && !self.keys.contains(key);
        if is_new {
            self.keys.insert(key.clone());
        }

        // Each further zero bit halves the sample.
        while self.keys.len() > MAX_DOTS {
            self.zeros += 1;
            self.keys.retain(|key| belongs(key, self.zeros));
        }
        is_new
    }

    /// Applies a recorded change.
    pub fn apply(&mut self, change: &SampleChange) {
        if change.is_reset {
            self.keys.clear();
        }
        self.zeros = change.zeros;
        for (key, is_present) in &change.keys {
            if *is_present {
                self.keys.insert(key.clone());
            } else {
                self.keys.remove(key);
            }
        }
    }
}

/// The difference between two samples.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SampleChange {
    /// True if the old keys are all gone.
    pub is_reset: bool,
    /// The new [`KeySample::zeros`].
    pub zeros: u32,
    /// The keys that were added (true) or removed (false).
    pub keys: BTreeMap<Key, bool>,
}

/// The keys that got a new primary in a join or a removal.
#[derive(PartialEq, Debug)]
pub struct Movement {
    pub before: Vec<RingMember>,
    pub after: Vec<RingMember>,
    pub replicas: u8,
    /// The number of keys for each pair of old and new primary. It covers all keys, not a sample.
    pub primaries: PrimaryMoves,
    /// False if the comparison with `hash mod N`
    /// [would be meaningless](RingChangeReport::new_primaries).
    pub is_comparable: bool,
    /// The number of copies that reached a new replica, and the number of all copies.
    pub copies: (u64, u64),
    /// The number of keys whose newest version was lost with nodes that were removed by force.
    pub lost_keys: u64,
    /// The token of each sampled key, with two (old primary, new primary) pairs: `[0]` for the
    /// ring, and `[1]` for `hash mod N` placement.
    pub dots: Vec<(Token, [(NodeId, NodeId); 2])>,
    /// The [`KeySample::zeros`] of the sample in `dots`.
    pub zeros: u32,
}

impl Movement {
    /// Describes a completed change, with a `sample` of the keys after it. Returns `None` if it
    /// adds the first node or removes the last.
    pub(crate) fn new(
        tracker: &MoveTracker,
        report: &RingChangeReport,
        sample: &KeySample,
        replicas: u8,
        hues: &mut Hues,
    ) -> Option<Movement> {
        let primaries = tracker.primaries.clone();
        if tracker.rings().iter().any(|members| members.is_empty()) {
            return None;
        }

        let mut dots = Vec::new();
        for key in &sample.keys {
            if let Some(primaries) = tracker.primaries_of(key) {
                dots.push((key.token(), primaries));
            }
        }

        // Choose the hues among the larger ring's members, so that both rings use the same ones.
        let [before, after] = tracker.rings();
        let all_members = if before.len() > after.len() { before } else { after };
        Some(Movement {
            before: hues.paint(before, all_members),
            after: hues.paint(after, all_members),
            replicas,
            primaries,
            is_comparable: report.new_primaries.is_some(),
            copies: (report.copied, report.copies),
            lost_keys: report.lost_keys.unwrap_or(0),
            dots,
            zeros: sample.zeros,
        })
    }

    /// Returns true if there are too few keys for percentages.
    pub fn has_few_keys(&self) -> bool {
        self.primaries.on_ring.values().sum::<u64>() <= MAX_NAMED_KEYS as u64
    }
}

/// Returns a 48-bit hash of the `Debug` output, which the page uses as the cache key of a drawing.
pub(crate) fn content_id(content: &impl Debug) -> String {
    format!("{:012x}", xxh3_64(format!("{content:?}").as_bytes()) >> 16)
}

/// The number of colours that people can tell apart.
const HUES: u8 = 8;
/// Up to this many keys are drawn by name. Percentages would be meaningless for so few.
pub const MAX_NAMED_KEYS: usize = 12;
/// More dots would hide each other.
const MAX_DOTS: usize = 2_000;
