//! Hints: entries that a coordinator keeps for replicas that missed them, and delivers when those
//! are back (hinted handoff: DeCandia et al., "Dynamo", 2007, section 4.6).
//!
//! ```text
//! keep --> waiting --replica is up, and pace allows--> in flight --acknowledged--> Delivered
//!             ^--------------no reply in time--------------+
//!
//! either state --> Expired, Superseded, Redirected, Lost or TooOld
//! ```
//!
//! # Guarantees
//! A hint never counts towards a quorum, and is never read. Every hint has exactly one
//! [outcome](HintOutcome), which is counted (HINT-1). Hints are limited in number, in bytes and in
//! age. Per replica and key, only the newest entry is kept.
//!
//! To avoid prolonging an overload, hints are [paced](super::pacing). And if a slow replica replies
//! to the original put after all, that reply [cancels the hint](Hints::answered_by).
//!
//! # Driving it
//! Call [`Hints::keep`] when an operation asks for a hint. Call [`Hints::due`] when a member
//! returns, after each reply, and at [`Hints::next_check`]. Pass each reply to
//! [`Hints::on_answer`], which adjusts the pace. A hint is resent until the caller passes its id
//! to [`Hints::end`].
//!
//! # Caveats
//! Unlike Dynamo, kvsim has no sloppy quorum. Hints live in memory and are lost when their node
//! stops; anti-entropy then repairs the replica.

use std::collections::{BTreeMap, BTreeSet};

use super::envelope::{RequestId, TaskId};
use super::pacing::HintPace;
use crate::ring::topology::Topology;
use crate::types::{Duration, Entry, Key, Limits, NodeId, Time, Version, named_enum};

/// The limits of one node's hints.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HintOptions {
    /// False if the node keeps no hints at all.
    pub is_on: bool,
    /// The maximum number of hints per node.
    pub capacity: usize,
    /// The maximum total size of their keys and values, in bytes.
    pub max_bytes: usize,
    /// The byte limit per replica, so that one dead replica cannot use up the whole quota.
    pub max_bytes_per_target: usize,
    /// How long a hint is kept.
    pub ttl: Duration,
}

impl Default for HintOptions {
    /// 10,000 hints for ten minutes. Anti-entropy runs more often than that. One replica's share
    /// holds the largest value.
    fn default() -> HintOptions {
        HintOptions {
            is_on: true,
            capacity: 10_000,
            max_bytes: 64 << 20,
            max_bytes_per_target: 32 << 20,
            ttl: Duration::from_secs(600),
        }
    }
}

named_enum! {
    /// How a hint ended.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum HintOutcome {
        /// Its replica has this version, or a newer one.
        Delivered = "delivered",
        /// Its TTL has passed.
        Expired = "expired",
        /// A hint with a newer entry for the same key and replica is kept instead.
        Superseded = "superseded",
        /// It would have exceeded a limit of [`HintOptions`].
        NoRoom = "no room",
        /// The replica's [floor](super#terms) has refused it.
        TooOld = "too old",
        /// Its target is no longer a replica of the key. The current replicas got new hints.
        Redirected = "redirected",
        /// The node that kept it has died or left.
        Lost = "lost",
    }
}

/// Hint counters. `created` is the sum of all `ended` and `pending`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HintCounts {
    pub created: u64,
    pub ended: BTreeMap<HintOutcome, u64>,
    pub pending: u64,
}

impl HintCounts {
    /// Returns the number of hints that ended with `outcome`.
    pub fn ended(&self, outcome: HintOutcome) -> u64 {
        self.ended.get(&outcome).copied().unwrap_or(0)
    }

    /// Adds the counts of another node.
    pub fn add(&mut self, other: &HintCounts) {
        self.created += other.created;
        self.pending += other.pending;
        for (outcome, count) in &other.ended {
            *self.ended.entry(*outcome).or_default() += count;
        }
    }
}

/// An entry that is kept for the replica `target`.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Hint {
    pub target: NodeId,
    pub key: Key,
    pub entry: Entry,
    expires: Time,
    /// The original put. If the replica still acknowledges it, the hint is no longer needed.
    put: Option<PutAttempt>,
}

/// A coordinator's task, and the attempt in which it has sent the hint's entry.
pub(crate) type PutAttempt = (TaskId, u8);

impl Hint {
    /// Returns the size of its key and value.
    fn bytes(&self) -> usize {
        self.key.bytes().len() + self.entry.data_bytes()
    }
}

/// The hints of one node. Each has an id; older hints have lower ids.
#[derive(Debug)]
pub struct Hints {
    /// The maximum number of hints in flight to one replica.
    pub window: usize,
    options: HintOptions,
    by_id: BTreeMap<u64, Hint>,
    /// The id of the hint for each target and key.
    by_key: BTreeMap<(NodeId, Key), u64>,
    /// The id of the hint for each target and original put.
    by_put: BTreeMap<(NodeId, PutAttempt), u64>,
    queues: BTreeMap<NodeId, HintQueue>,
    counts: HintCounts,
}

/// The ids of the hints for one replica.
#[derive(Debug, Default)]
struct HintQueue {
    waiting: BTreeSet<u64>,
    /// The unanswered hints, with the time at which they were sent.
    in_flight: BTreeMap<u64, Time>,
    /// The size of all these hints.
    bytes: usize,
    pace: HintPace,
}

impl Hints {
    /// The time after which an unanswered hint is sent again.
    pub const CHECK_EVERY: Duration = Duration::SECOND;

    pub fn new(options: HintOptions) -> Hints {
        Hints {
            window: Limits::DEFAULT.hint_window,
            options,
            by_id: BTreeMap::new(),
            by_key: BTreeMap::new(),
            by_put: BTreeMap::new(),
            queues: BTreeMap::new(),
            counts: HintCounts::default(),
        }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.options.is_on
    }

    /// Keeps the `entry` of `put` for `target`. Returns the hint's outcome if it ends at once.
    /// O(log hints + replicas).
    pub fn keep(
        &mut self,
        target: NodeId,
        key: Key,
        entry: Entry,
        put: PutAttempt,
        now: Time,
    ) -> Option<HintOutcome> {
        self.insert(Hint { target, key, entry, expires: now + self.options.ttl, put: Some(put) })
    }

    /// Queues a hint under a new id. Returns its outcome if it is not kept.
    fn insert(&mut self, hint: Hint) -> Option<HintOutcome> {
        // A hint that ends at once counts as created too, so that the counts add up (HINT-1).
        self.counts.created += 1;
        let id = self.counts.created;

        // Only the newest entry is kept per replica and key.
        let target_and_key = (hint.target, hint.key.clone());
        let old_id = self.by_key.get(&target_and_key).copied();
        let old_hint = old_id.and_then(|old_id| self.by_id.get(&old_id));
        if let Some(old_hint) = old_hint
            && !hint.entry.supersedes(&old_hint.entry)
        {
            return Some(self.count_end(HintOutcome::Superseded));
        }
        if !self.has_room(&hint, old_hint) {
            return Some(self.count_end(HintOutcome::NoRoom));
        }
        // Drop the old hint only after the limit check, or the replica could be left with neither.
        if let Some(old_id) = old_id {
            self.end(old_id, HintOutcome::Superseded);
        }

        self.by_key.insert(target_and_key, id);
        if let Some(put) = hint.put {
            self.by_put.insert((hint.target, put), id);
        }
        let queue = self.queues.entry(hint.target).or_default();
        queue.waiting.insert(id);
        queue.bytes += hint.bytes();
        self.by_id.insert(id, hint);
        None
    }

    /// Returns true if `hint` fits within the limits once `replaced` is removed.
    fn has_room(&self, hint: &Hint, replaced: Option<&Hint>) -> bool {
        // A replacement does not add to the number of hints.
        if replaced.is_none() && self.by_id.len() >= self.options.capacity {
            return false;
        }

        let freed_bytes = replaced.map_or(0, Hint::bytes);
        let target_bytes = self.queues.get(&hint.target).map_or(0, |queue| queue.bytes);
        let total_bytes: usize = self.queues.values().map(|queue| queue.bytes).sum();
        target_bytes - freed_bytes + hint.bytes() <= self.options.max_bytes_per_target
            && total_bytes - freed_bytes + hint.bytes() <= self.options.max_bytes
    }

    /// Returns the ids of the expired hints, which the caller must end. O(hints).
    pub(crate) fn expired(&self, now: Time) -> Vec<u64> {
        self.by_id.iter().filter(|(_, hint)| hint.expires <= now).map(|(id, _)| *id).collect()
    }

    /// Returns the hints to send now, with their ids: each live replica's oldest hints, as many as
    /// pacing allows. A hint without a reply for [`Hints::CHECK_EVERY`] is resent. O(replicas +
    /// hints in flight).
    pub(crate) fn due(&mut self, now: Time, is_up: impl Fn(NodeId) -> bool) -> Vec<(u64, Hint)> {
        let mut due = Vec::new();
        for (&target, queue) in &mut self.queues {
            if !is_up(target) {
                continue;
            }

            // Hints without a reply go back into the queue.
            let timed_out =
                queue.in_flight.extract_if(.., |_, sent| now.since(*sent) >= Hints::CHECK_EVERY);
            for (id, _) in timed_out {
                queue.waiting.insert(id);
                queue.pace.on_silence();
            }

            let window = queue.pace.window(now);
            while queue.in_flight.len() < window
                && let Some(id) = queue.waiting.pop_first()
            {
                queue.in_flight.insert(id, now);
                // The hint stays here until it is answered, because the message may be lost.
                let hint = self.by_id.get(&id).cloned();
                if let Some(hint) = hint {
                    due.push((id, hint));
                }
            }
        }
        due
    }

    /// Returns the next time at which a timer can make hints due. O(replicas).
    pub(crate) fn next_check(&self, now: Time) -> Time {
        let mut next_check = now + Hints::CHECK_EVERY;
        for queue in self.queues.values() {
            let resume_at = queue.pace.resume_at();
            if resume_at > now {
                next_check = next_check.min(resume_at);
            }
        }
        next_check
    }

    /// Records the latency of a reply to a hint. The hint may already have ended.
    pub(crate) fn on_answer(&mut self, now: Time, from: NodeId, sent: Time) {
        if let Some(queue) = self.queues.get_mut(&from) {
            queue.pace.on_answer(now, now.since(sent), self.window);
        }
    }

    /// Returns the id of the hint that a reply to `request` acknowledges. The request is either the
    /// hint itself or the original put to `from`; both carry the same entry.
    pub fn answered_by(&self, from: NodeId, request: RequestId) -> Option<u64> {
        match request {
            RequestId::Hint { id, .. } => Some(id),
            RequestId::Task { task, attempt, .. } => {
                self.by_put.get(&(from, (task, attempt))).copied()
            }
            RequestId::Change { .. } | RequestId::Agent => None,
        }
    }

    /// Makes a hint that is in flight due again at once.
    pub(crate) fn retry(&mut self, id: u64) {
        let Some(hint) = self.by_id.get(&id) else { return };
        let Some(queue) = self.queues.get_mut(&hint.target) else { return };
        if queue.in_flight.remove(&id).is_some() {
            queue.waiting.insert(id);
        }
    }

    /// Removes a hint and counts its outcome. Returns `None` if it has already ended.
    pub(crate) fn end(&mut self, id: u64, outcome: HintOutcome) -> Option<Hint> {
        let hint = self.by_id.remove(&id)?;
        self.count_end(outcome);
        self.by_key.remove(&(hint.target, hint.key.clone()));
        if let Some(put) = hint.put {
            self.by_put.remove(&(hint.target, put));
        }

        let queue = self.queues.entry(hint.target).or_default();
        queue.waiting.remove(&id);
        queue.in_flight.remove(&id);
        queue.bytes -= hint.bytes();
        if queue.waiting.is_empty() && queue.in_flight.is_empty() {
            self.queues.remove(&hint.target);
        }
        Some(hint)
    }

    /// Replaces each hint whose target is no longer a replica of its key by hints for the current
    /// replicas. O(hints).
    pub(crate) fn redirect(&mut self, topology: &Topology) {
        let mut misdirected_ids = Vec::new();
        for (&id, hint) in &self.by_id {
            // If a key has no replicas at all, its hint stays: there is nobody to redirect it to.
            let token = hint.key.token();
            if !topology.replicas(token).is_empty() && !topology.is_replica(hint.target, token) {
                misdirected_ids.push(id);
            }
        }

        for id in misdirected_ids {
            let Some(hint) = self.end(id, HintOutcome::Redirected) else { continue };
            for &target in topology.replicas(hint.key.token()).as_slice() {
                // A reply to the original put must not cancel the new hint. That put is from before
                // the ring change, so the reply does not prove what the replica has now.
                self.insert(Hint { target, put: None, ..hint.clone() });
            }
        }
    }

    /// Ends all hints as lost, because their node stops.
    pub(crate) fn lose_all(&mut self) {
        while let Some((&id, _)) = self.by_id.first_key_value() {
            self.end(id, HintOutcome::Lost);
        }
    }

    /// Returns the target and the key of each hint, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &Key)> {
        self.by_id.values().map(|hint| (hint.target, &hint.key))
    }

    /// Returns the replicas that have hints.
    pub fn targets(&self) -> impl Iterator<Item = NodeId> {
        self.queues.iter().filter(|(_, queue)| queue.bytes > 0).map(|(target, _)| *target)
    }

    /// Returns the target, the key and the version of a hint that has not ended.
    pub fn kept(&self, id: u64) -> Option<(NodeId, &Key, Version)> {
        self.by_id.get(&id).map(|hint| (hint.target, &hint.key, hint.entry.version))
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns `(replica, tracked bytes, recounted bytes)` for each replica that has hints, so that
    /// a test can check that the two sizes agree. O(replicas x hints).
    pub fn recount(&self) -> impl Iterator<Item = (NodeId, usize, usize)> {
        let bytes_for = |target| {
            self.by_id.values().filter(|hint| hint.target == target).map(Hint::bytes).sum()
        };
        self.queues.iter().map(move |(target, queue)| (*target, queue.bytes, bytes_for(*target)))
    }

    pub fn counts(&self) -> HintCounts {
        HintCounts { pending: self.by_id.len() as u64, ..self.counts.clone() }
    }

    /// Counts one more hint as ended with `outcome`, and returns `outcome`.
    fn count_end(&mut self, outcome: HintOutcome) -> HintOutcome {
        *self.counts.ended.entry(outcome).or_default() += 1;
        outcome
    }
}

#[cfg(test)]
mod tests;
